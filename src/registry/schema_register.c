/*
 * schema_register.c
 *		Adding rows to acemq.schema_registry (docs/reference/protocol.md, section 5).
 *
 * The row of acemq.schema_registry_seq hands out ids.
 * Not a sequence, because a sequence does not wait: with the lock on the row
 * ids follow the order of commits, the versions of a subject have no gaps, and
 * an id that was rolled back is used again.  The AceMQ libraries lock the same row.
 *
 * Ids are in the bodies of messages, so schema_import() has to
 * give them back unchanged.  What would make one id mean two definitions, or
 * one definition have two ids, is refused.
 */
#include "postgres.h"

#include "base/warning.h"
#include "db/as_owner.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "db/store_table.h"
#include "schema_compatibility.h"
#include "schema_rows.h"

#include "access/htup_details.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/rel.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_schema_registry_seq_insert);
PG_FUNCTION_INFO_V1(acemq_schema_registry_seq_truncate);
PG_FUNCTION_INFO_V1(acemq_schema_register);
PG_FUNCTION_INFO_V1(acemq_schema_lock);
PG_FUNCTION_INFO_V1(acemq_schema_add_version);
PG_FUNCTION_INFO_V1(acemq_schema_import);

#define MAX_FORMAT 32

/* subject, format and definition, from argument `first` on, and the fingerprint of the latter. */
static SchemaEntry
schema_entry_args(FunctionCallInfo fcinfo, int first)
{
	SchemaEntry entry;

	entry.subject = schema_subject_arg(fcinfo, first);
	entry.format = arg_short_text(fcinfo, first + 1, "format", MAX_FORMAT, "Use a shorter name.");
	entry.definition = schema_definition_arg(fcinfo, first + 2);
	entry.fingerprint = fingerprint_of(entry.definition, "definition");
	return entry;
}

static SavedPlan lock_counter = {
    "SELECT last_id::bigint FROM acemq.schema_registry_seq WHERE only_row = 1 FOR UPDATE", 0, {0}};

static SavedPlan raise_counter = {
    "UPDATE acemq.schema_registry_seq SET last_id = greatest(last_id, $1) WHERE only_row = 1", 1, {INT4OID}};

/*
 * The last id that was handed out.  Waits for other transactions that register,
 * and keeps later ones waiting until this (sub)transaction ends.  Error if the
 * row is missing.  SPI is connected, and we are the owner; the same below.
 */
static int32
schema_counter_lock(void)
{
	int32 last_id;

	saved_plan_run_fresh(&lock_counter, NULL, NULL, false);
	if (SPI_processed == 0)
		ereport(ERROR,
		        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		         errmsg("table \"acemq.schema_registry_seq\" has no row"),
		         errdetail("It has one row that counts the ids of schemas."),
		         errhint("Put it back with INSERT INTO acemq.schema_registry_seq SELECT 1, COALESCE(max(id), 0) FROM "
		                 "acemq.schema_registry; or with a higher last_id if schemas were deleted.")));
	last_id = (int32) spi_int64(0, 1);
	SPI_freetuptable(SPI_tuptable);
	return last_id;
}

/* Ids up to this one are never handed out again. */
static void
schema_counter_raise(int32 id)
{
	Datum values[] = {Int32GetDatum(id)};

	saved_plan_run_fresh(&raise_counter, values, NULL, false);
}

/*
 * Before a row is inserted.  CREATE EXTENSION makes the row, and a dump that is
 * restored brings another: the higher of the two counts, since neither may hand
 * out an id again.  What is no such row is left to the constraints.
 */
Datum
acemq_schema_registry_seq_insert(PG_FUNCTION_ARGS)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;
	HeapTuple row;
	TupleDesc desc;
	Datum only_row;
	Datum last_id;
	bool isnull[2];

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_BEFORE(trigger->tg_event) ||
	    !TRIGGER_FIRED_FOR_ROW(trigger->tg_event) || !TRIGGER_FIRED_BY_INSERT(trigger->tg_event))
		ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
		                errmsg("function \"%s\" can only be called as a trigger before insert",
		                       "_schema_registry_seq_insert")));
	if (strcmp(RelationGetRelationName(trigger->tg_relation), store_schema_registry_seq.name) != 0 ||
	    !store_table_is_ours(trigger->tg_relation, &store_schema_registry_seq))
		store_table_refuse(&store_schema_registry_seq);
	row = trigger->tg_trigtuple;
	desc = RelationGetDescr(trigger->tg_relation);
	only_row = heap_getattr(row, 1, desc, &isnull[0]);
	last_id = heap_getattr(row, 2, desc, &isnull[1]);
	if (isnull[0] || isnull[1] || DatumGetInt32(only_row) != 1)
		return PointerGetDatum(row);
	return PointerGetDatum(store_table_write(&store_schema_registry_seq, &raise_counter, &last_id) > 0 ? NULL : row);
}

/* After TRUNCATE: the row as CREATE EXTENSION makes it.  schema_next_id() skips ids that are still in use. */
Datum
acemq_schema_registry_seq_truncate(PG_FUNCTION_ARGS)
{
	static SavedPlan add_counter = {"INSERT INTO acemq.schema_registry_seq (only_row, last_id) VALUES (1, 0)", 0, {0}};

	(void) store_table_write(&store_schema_registry_seq, &add_counter, NULL);
	return PointerGetDatum(NULL);
}

#define MAX_ROUNDS 5

static SavedPlan insert_row = {
    "INSERT INTO acemq.schema_registry (id, subject, schema_version, format, definition, fingerprint, registered_at)"
    " VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING",
    7,
    {INT4OID, TEXTOID, INT4OID, TEXTOID, TEXTOID, TEXTOID, TIMESTAMPTZOID}};

/* Of the counter and the table, since somebody may have written past the counter. */
static int32
schema_next_id(int32 last_id)
{
	int32 last = Max(last_id, schema_max_id());

	if (last == PG_INT32_MAX)
		ereport(ERROR, (errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED), errmsg("there are no ids left for schemas"),
		                errdetail("The last one, %d, is the highest an id can be.", last),
		                errhint("Look for a wrong last_id in acemq.schema_registry_seq, or for a schema that was "
		                        "imported with a high id.")));
	return last + 1;
}

static int32
schema_next_version(text *subject)
{
	int32 last = schema_max_version(subject);

	if (last == PG_INT32_MAX)
		ereport(ERROR, (errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
		                errmsg("there are no versions left for subject \"%s\"", text_to_cstring(subject)),
		                errhint("Look for a schema that was imported with a high version.")));
	return last + 1;
}

/*
 * Add a row, unless one is in its way: false.  Waits for a transaction that is
 * adding such a one.  SPI is connected, and we are the owner.
 */
static bool
schema_insert(const SchemaEntry *entry, int32 id, int32 version, TimestampTz registered_at)
{
	Datum values[] = {Int32GetDatum(id),
	                  PointerGetDatum(entry->subject),
	                  Int32GetDatum(version),
	                  PointerGetDatum(entry->format),
	                  PointerGetDatum(entry->definition),
	                  PointerGetDatum(entry->fingerprint),
	                  TimestampTzGetDatum(registered_at)};

	saved_plan_run_fresh(&insert_row, values, NULL, false);
	return SPI_processed > 0;
}

/*
 * Error if `round`, counted from 1, is one too many.  Rows are in the way again and again
 * only if somebody writes the table without taking the counter's row.
 */
static void
schema_check_round(int round, const SchemaEntry *entry)
{
	if (round > MAX_ROUNDS)
		ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
		                errmsg("could not add a schema of subject \"%s\"", text_to_cstring(entry->subject)),
		                errdetail("A row with its id was in the way %d times.", MAX_ROUNDS),
		                errhint("Try again; what writes acemq.schema_registry itself should lock the row of "
		                        "acemq.schema_registry_seq first.")));
}

/* What is found is found again by the caller, outside SPI's memory. */
static bool
is_registered(const SchemaEntry *entry)
{
	Datum row;

	return schema_find_entry(entry, &row);
}

/* Some drivers send bytes as the text \x7b22...  As acemq._refuse_hex_definition(). */
static void
refuse_hex(const SchemaEntry *entry)
{
	const char *format;

	if (VARSIZE_ANY_EXHDR(entry->definition) < 2 || memcmp(VARDATA_ANY(entry->definition), "\\x", 2) != 0)
		return;
	format = TextDatumGetCString(DirectFunctionCall3(translate, PointerGetDatum(entry->format),
	                                                 CStringGetTextDatum("-_ "), CStringGetTextDatum("")));
	if (pg_strcasecmp(format, "avro") == 0 || pg_strcasecmp(format, "json") == 0 ||
	    pg_strcasecmp(format, "jsonschema") == 0)
		ereport(ERROR, (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION),
		                errmsg("argument \"definition\" is hexadecimal, not JSON"),
		                errhint("Pass it as a string.  Some drivers send bytes in this form.")));
}

/*
 * Nobody of us can add a row while we have the counter's, so what we find after
 * we have it is the truth.  Others may: then their row counts, or its id is
 * passed over.  The counter follows theirs, so that no id is handed out again even if they delete it.
 */
static void
add_row(const SchemaEntry *entry, int32 version, int32 *reverted_version)
{
	int32 last_id = schema_counter_lock();

	for (int round = 1; !is_registered(entry); round++)
	{
		int32 new_version = version != 0 ? version : schema_next_version(entry->subject);

		schema_check_round(round, entry);
		schema_require_level(entry, new_version);
		refuse_hex(entry);
		*reverted_version = new_version > schema_max_version(entry->subject) ? schema_reverted_version(entry) : 0;
		if (schema_insert(entry, schema_next_id(last_id), new_version, GetCurrentTimestamp()))
			break;
	}
	if (schema_max_id() > last_id)
		schema_counter_raise(schema_max_id());
}

/* Version 0 is the subject's next one. */
static Datum
register_new(const SchemaEntry *entry, int32 version)
{
	AsOwner save;
	int32 reverted_version = 0;
	Datum row;

	PreventCommandIfReadOnly("acemq.schema_register() of a definition that is not registered yet");
	store_table_as_owner(&store_schema_registry_seq, RowExclusiveLock, &save);
	store_table_check(&store_schema_registry, RowExclusiveLock);
	SPI_connect();
	add_row(entry, version, &reverted_version);
	SPI_finish();
	as_owner_end(&save);
	if (reverted_version != 0)
		warn_caller(ERRCODE_WARNING,
		            psprintf("the new latest version of subject \"%s\" differs from version %d only in layout",
		                     text_to_cstring(entry->subject), reverted_version),
		            "acemq.avro_encode() uses the latest version by default.",
		            "If that is not intended, roll back, or register the wanted definition with a space appended.");
	if (!schema_find_entry(entry, &row))
		elog(ERROR, "a schema of subject \"%s\" is gone right after it was registered",
		     text_to_cstring(entry->subject));
	return row;
}

/* Have messages checked against this row, if it is a JSON schema. */
static Datum
enforced(Datum row)
{
	Oid types[] = {HeapTupleHeaderGetTypeId(DatumGetHeapTupleHeader(row)), BOOLOID};

	OidFunctionCall2Coll(our_function_id("_schema_enforce", 2, types), DEFAULT_COLLATION_OID, row, BoolGetDatum(false));
	return row;
}

Datum
acemq_schema_register(PG_FUNCTION_ARGS)
{
	SchemaEntry entry = schema_entry_args(fcinfo, 0);
	Datum row;

	return enforced(schema_find_entry(&entry, &row) ? row : register_new(&entry, 0));
}

Datum
acemq_schema_lock(PG_FUNCTION_ARGS)
{
	AsOwner save;
	int32 last_id;

	PreventCommandIfReadOnly("a change of the schema registry");
	store_table_as_owner(&store_schema_registry_seq, RowExclusiveLock, &save);
	SPI_connect();
	last_id = schema_counter_lock();
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_INT32(last_id);
}

Datum
acemq_schema_add_version(PG_FUNCTION_ARGS)
{
	SchemaEntry entry = schema_entry_args(fcinfo, 0);

	PG_RETURN_INT32(schema_row_int(register_new(&entry, PG_GETARG_INT32(3)), SCHEMA_ID));
}

typedef struct Import
{
	int32 id;
	SchemaEntry entry;
	int32 version; /* 0: the next one */
	TimestampTz registered_at;
} Import;

static int32
positive_arg(FunctionCallInfo fcinfo, int n, const char *name)
{
	int32 value = PG_GETARG_INT32(n);

	if (value < 1)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("argument \"%s\" must be at least 1, not %d", name, value),
		                errhint("Pass the number that the other registry gave.")));
	return value;
}

static Import
import_args(FunctionCallInfo fcinfo)
{
	TimestampTz now = GetCurrentTimestamp();
	Import import;

	arg_not_null(fcinfo, 0, "id");
	import.id = positive_arg(fcinfo, 0, "id");
	import.entry = schema_entry_args(fcinfo, 1);
	import.version = PG_ARGISNULL(4) ? 0 : positive_arg(fcinfo, 4, "version");
	import.registered_at = PG_ARGISNULL(5) ? now : PG_GETARG_TIMESTAMPTZ(5);
	arg_check_time(import.registered_at, now, "registered_at");
	return import;
}

static bool
same_definition(const SchemaEntry *entry, Datum row)
{
	return strcmp(schema_row_text(row, SCHEMA_SUBJECT), text_to_cstring(entry->subject)) == 0 &&
	       strcmp(schema_row_text(row, SCHEMA_FINGERPRINT), text_to_cstring(entry->fingerprint)) == 0;
}

/* A row has the id: true if it is the one to be imported, else an error. */
static bool
check_same_row(const Import *import, Datum row)
{
	int32 version = schema_row_int(row, SCHEMA_VERSION);

	/* Confluent's registry gives equal definitions one id, whatever their subjects. */
	if (!same_definition(&import->entry, row) &&
	    strcmp(schema_row_text(row, SCHEMA_FINGERPRINT), text_to_cstring(import->entry.fingerprint)) == 0)
		ereport(ERROR,
		        (errcode(ERRCODE_UNIQUE_VIOLATION), errmsg("the schema id %d is taken", import->id),
		         errdetail("The same definition is version %d of subject \"%s\".", version,
		                   schema_row_text(row, SCHEMA_SUBJECT)),
		         errhint("An id can belong to only one subject. Skip this import, since the id already stands for "
		                 "this definition. To write messages with the id, use the subject and version that have it.")));
	if (!same_definition(&import->entry, row))
		ereport(ERROR,
		        (errcode(ERRCODE_UNIQUE_VIOLATION), errmsg("the schema id %d is taken", import->id),
		         errdetail("It is version %d of subject \"%s\", with fingerprint %s.", version,
		                   schema_row_text(row, SCHEMA_SUBJECT), schema_row_text(row, SCHEMA_FINGERPRINT)),
		         errhint("An id means one definition for ever: import into a registry that has not given it out.")));
	if (import->version != 0 && import->version != version)
		ereport(ERROR,
		        (errcode(ERRCODE_UNIQUE_VIOLATION), errmsg("the schema with id %d has another version", import->id),
		         errdetail("It is version %d, not %d.", version, import->version),
		         errhint("Leave \"version\" out to keep the one it has.")));
	return true;
}

/* Is the schema there already?  Error if something else is in its place. */
static bool
is_there(const Import *import)
{
	Datum row;

	if (schema_find_id(import->id, &row))
		return check_same_row(import, row);
	if (schema_find_entry(&import->entry, &row))
		ereport(ERROR,
		        (errcode(ERRCODE_UNIQUE_VIOLATION),
		         errmsg("this definition is registered for subject \"%s\" under another id",
		                text_to_cstring(import->entry.subject)),
		         errdetail("It has the id %d, not %d.", schema_row_int(row, SCHEMA_ID), import->id),
		         errhint("A definition of a subject has one id for ever: import before anything else is registered.")));
	return false;
}

/* The counter's row is taken first, as by schema_register(), so that nobody of us adds a row meanwhile. */
static void
import_row(const Import *import)
{
	(void) schema_counter_lock();
	for (int round = 1; !is_there(import); round++)
	{
		int32 version = import->version != 0 ? import->version : schema_next_version(import->entry.subject);

		schema_check_round(round, &import->entry);
		if (schema_insert(&import->entry, import->id, version, import->registered_at))
			break;
	}
	schema_counter_raise(import->id);
}

Datum
acemq_schema_import(PG_FUNCTION_ARGS)
{
	Import import = import_args(fcinfo);
	AsOwner save;
	Datum row;

	store_table_as_owner(&store_schema_registry_seq, RowExclusiveLock, &save);
	store_table_check(&store_schema_registry, RowExclusiveLock);
	SPI_connect();
	import_row(&import);
	SPI_finish();
	as_owner_end(&save);
	if (!schema_find_id(import.id, &row))
		elog(ERROR, "the schema with id %d is gone right after it was imported", import.id);
	return enforced(row);
}
