/*
 * schema_rows.c
 *		Looking for rows of acemq.schema_registry: schema_latest(), schema_by_id() and schema_versions().
 */
#include "schema_rows.h"

#include "base/compat.h"
#include "base/utf8.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "db/store_table.h"

#include "access/detoast.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/resowner.h"

PG_FUNCTION_INFO_V1(acemq_schema_latest);
PG_FUNCTION_INFO_V1(acemq_schema_by_id);
PG_FUNCTION_INFO_V1(acemq_schema_versions);

/* What doubles in a dump (a backslash) must still fit into one field of it. */
#define MAX_DEFINITION_MB 16

text *
schema_definition_arg(FunctionCallInfo fcinfo, int n)
{
	Size size = PG_ARGISNULL(n) ? 0 : toast_raw_datum_size(PG_GETARG_DATUM(n)) - VARHDRSZ;

	if (size > (Size) MAX_DEFINITION_MB * 1024 * 1024)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
		                errmsg("argument \"definition\" has %zu bytes, which is more than the registry keeps", size),
		                errdetail("It keeps up to %d MB.", MAX_DEFINITION_MB),
		                errhint("Register the parts of the schema each by itself.")));
	return arg_filled_text(fcinfo, n, "definition");
}

text *
schema_subject_arg(FunctionCallInfo fcinfo, int n)
{
	return arg_short_text(fcinfo, n, "subject", SCHEMA_MAX_SUBJECT, "Use a shorter name.");
}

text *
fingerprint_of(const text *definition, const char *argument)
{
	text *fingerprint = palloc(VARHDRSZ + FINGERPRINT_LEN);
	int len;
	const char *utf8 = utf8_from_server(VARDATA_ANY(definition), VARSIZE_ANY_EXHDR(definition), &len, argument);
	bytea *bytes = cstring_to_text_with_len(utf8, len);
	bytea *digest = DatumGetByteaP(DirectFunctionCall1(sha256_bytea, PointerGetDatum(bytes)));

	SET_VARSIZE(fingerprint, VARHDRSZ + FINGERPRINT_LEN);
	(void) hex_encode(VARDATA(digest), FINGERPRINT_LEN / 2, VARDATA(fingerprint));
	return fingerprint;
}

#define ROWS "SELECT r.*::acemq.schema_registry FROM ONLY acemq.schema_registry r "

/* Only the primary key gives this order.  With "id = $1", the planner may read all of another index that has the id. */
static SavedPlan by_id = {ROWS "WHERE id BETWEEN $1 AND $1 ORDER BY id", 1, {INT4OID}};
static SavedPlan by_fingerprint = {ROWS "WHERE subject = $1 AND fingerprint = $2", 2, {TEXTOID, TEXTOID}};
static SavedPlan versions = {ROWS "WHERE subject = $1 ORDER BY schema_version, id", 1, {TEXTOID}};
static SavedPlan latest = {ROWS "WHERE subject = $1 ORDER BY schema_version DESC, id DESC LIMIT 1", 1, {TEXTOID}};
static SavedPlan by_version = {
    ROWS "WHERE subject = $1 AND schema_version = $2 ORDER BY id DESC LIMIT 1", 2, {TEXTOID, INT4OID}};
static SavedPlan recent = {ROWS "WHERE subject = $1 ORDER BY schema_version DESC, id DESC LIMIT 20", 1, {TEXTOID}};
static SavedPlan highest = {ROWS "ORDER BY id DESC LIMIT 1", 0, {0}};
static SavedPlan first_avro = {ROWS "WHERE lower(format) = 'avro' ORDER BY id LIMIT 1", 0, {0}};

/* Run a query as the owner and copy its rows into the current memory context. */
static List *
copy_rows(SavedPlan *query, Datum *values)
{
	MemoryContext caller = CurrentMemoryContext;
	List *rows = NIL;
	AsOwner save;
	bool isnull;

	store_table_as_owner(&store_schema_registry, AccessShareLock, &save);
	saved_plan_in_index_order();
	SPI_connect();
	saved_plan_run_fresh(query, values, NULL, true);
	MemoryContextSwitchTo(caller);
	for (uint64 i = 0; i < SPI_processed; i++)
		rows = lappend(rows, DatumGetPointer(datumCopy(spi_value(i, 1, &isnull), false, -1)));
	SPI_finish();
	as_owner_end(&save);
	return rows;
}

/*
 * The rollback releases the locks at once: whoever registers a schema next waits
 * for a stronger one, and must not hold a weaker one meanwhile.
 */
static List *
find_rows(SavedPlan *query, Datum *values)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	List *volatile rows = NIL;
	ErrorData *volatile error = NULL;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		rows = copy_rows(query, values);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
	}
	PG_END_TRY();
	RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	if (error != NULL)
		ReThrowError(error);
	return rows;
}

static bool
find_row(SavedPlan *query, Datum *values, Datum *row)
{
	List *rows = find_rows(query, values);

	if (rows != NIL)
		*row = PointerGetDatum(linitial(rows));
	return rows != NIL;
}

bool
schema_find_id(int32 id, Datum *row)
{
	return find_row(&by_id, (Datum[]){Int32GetDatum(id)}, row);
}

bool
schema_find_latest(text *subject, Datum *row)
{
	return find_row(&latest, (Datum[]){PointerGetDatum(subject)}, row);
}

bool
schema_find_entry(const SchemaEntry *entry, Datum *row)
{
	return find_row(&by_fingerprint, (Datum[]){PointerGetDatum(entry->subject), PointerGetDatum(entry->fingerprint)},
	                row);
}

List *
schema_find_recent(text *subject)
{
	return find_rows(&recent, (Datum[]){PointerGetDatum(subject)});
}

bool
schema_any_is_avro(void)
{
	return find_rows(&first_avro, NULL) != NIL;
}

int32
schema_max_id(void)
{
	Datum row;

	return find_row(&highest, NULL, &row) ? schema_row_int(row, SCHEMA_ID) : 0;
}

int32
schema_max_version(text *subject)
{
	Datum row;

	return schema_find_latest(subject, &row) ? schema_row_int(row, SCHEMA_VERSION) : 0;
}

int32
schema_row_int(Datum row, AttrNumber column)
{
	bool isnull;

	return DatumGetInt32(GetAttributeByNum(DatumGetHeapTupleHeader(row), column, &isnull));
}

char *
schema_row_text(Datum row, AttrNumber column)
{
	bool isnull;

	return TextDatumGetCString(GetAttributeByNum(DatumGetHeapTupleHeader(row), column, &isnull));
}

/*
 * What a standby does not have may be on its way there, and a consumer must not
 * give up on the message for that.  `standby` is from before the look at the
 * table: it may have been promoted in between.
 */
static void
refuse_on_standby(bool standby, const char *what)
{
	if (standby)
		ereport(ERROR,
		        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE), errmsg("this standby has no schema %s", what),
		         errhint("It may not have arrived here yet: try again later, or ask the primary.")));
}

Datum
schema_get_version(text *subject, int32 version)
{
	bool standby = RecoveryInProgress();
	Datum row;

	if (version != 0 && find_row(&by_version, (Datum[]){PointerGetDatum(subject), Int32GetDatum(version)}, &row))
		return row;
	if (schema_find_latest(subject, &row))
	{
		if (version == 0)
			return row;
		refuse_on_standby(standby, psprintf("of subject \"%s\" with version %d", text_to_cstring(subject), version));
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_SCHEMA_NOT_FOUND),
		                errmsg("subject \"%s\" has no version %d", text_to_cstring(subject), version),
		                errhint("Its latest version is %d.", schema_row_int(row, SCHEMA_VERSION))));
	}
	refuse_on_standby(standby, psprintf("of subject \"%s\"", text_to_cstring(subject)));
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_SCHEMA_NOT_FOUND),
	                errmsg("no schema is registered for subject \"%s\"", text_to_cstring(subject)),
	                errhint("Register one with acemq.schema_register(); subjects are compared byte by byte.")));
}

Datum
schema_get_id(int32 id)
{
	bool standby = RecoveryInProgress();
	Datum row;

	if (schema_find_id(id, &row))
		return row;
	refuse_on_standby(standby, psprintf("with the id %d", id));
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_SCHEMA_NOT_FOUND), errmsg("no schema has the id %d", id),
	                errhint("Ids are those of this database's registry; acemq.schema_import() brings in a schema with "
	                        "the id that it has elsewhere.")));
}

Datum
acemq_schema_latest(PG_FUNCTION_ARGS)
{
	return schema_get_version(arg_text(fcinfo, 0, "subject"), 0);
}

Datum
acemq_schema_by_id(PG_FUNCTION_ARGS)
{
	arg_not_null(fcinfo, 0, "id");
	return schema_get_id(PG_GETARG_INT32(0));
}

Datum
acemq_schema_versions(PG_FUNCTION_ARGS)
{
	text *subject = arg_text(fcinfo, 0, "subject");
	List *rows;
	ListCell *cell;

	/* First, for its lock keeps the columns what they are. */
	table_close(our_table_open("schema_registry", AccessShareLock), NoLock);
	InitMaterializedSRF(fcinfo, 0);
	rows = find_rows(&versions, (Datum[]){PointerGetDatum(subject)});
	foreach (cell, rows)
		result_add_row(fcinfo, PointerGetDatum(lfirst(cell)));
	return (Datum) 0;
}
