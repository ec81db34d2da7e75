/*
 * outbox_trigger.c
 *		acemq.outbox_trigger(): a message for each change of a user's table.
 *
 * Rows are rendered by row_to_json() with the writer's privileges, so no column
 * needs an operator.
 */
#include "base/acemq.h"

#include "base/compat.h"
#include "outbox_insert.h"
#include "portable_output.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/sysattr.h"
#include "access/table.h"
#include "catalog/partition.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_trigger.h"
#include "commands/dbcommands.h"
#include "commands/trigger.h"
#include "common/hashfn.h"
#include "executor/spi.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "parser/scansup.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/timestamp.h"
#include "utils/typcache.h"
#include "utils/varlena.h"

PG_FUNCTION_INFO_V1(acemq_outbox_trigger);

/* Begins a list of the columns to send.  A list without it names those to omit. */
#define SEND_ONLY "only:"

/* What a trigger works out once per statement. */
typedef struct Source
{
	text *exchange;
	const char *prefix;
	const char *name;  /* schema.table */
	const char *json;  /* the member "source" */
	TupleDesc sent;    /* the columns that are not omitted */
	int *sent_columns; /* their positions in the table, from 0 */
	int nkeys;
	int key_columns[INDEX_MAX_KEYS]; /* of the primary key, from 0 */
	bool one_lane;
	bool has_money;        /* among the sent columns */
	bool has_object_names; /* regclass and the like */
} Source;

typedef struct Operation
{
	const char *routing_suffix;
	char code; /* Debezium's */
} Operation;

static const Operation op_insert = {"insert", 'c'};
static const Operation op_update = {"update", 'u'};
static const Operation op_delete = {"delete", 'd'};
static const Operation op_truncate = {"truncate", 't'};

/* Refuse a trigger that could publish changes that do not happen, or miss some that do. */
static void
check_definition(FunctionCallInfo fcinfo)
{
	TriggerData *data = (TriggerData *) fcinfo->context;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_AFTER(data->tg_event) ||
	    !(TRIGGER_FIRED_FOR_ROW(data->tg_event) || TRIGGER_FIRED_BY_TRUNCATE(data->tg_event)))
		ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
		                errmsg("acemq.outbox_trigger() must be fired after each row or after TRUNCATE"),
		                errhint("Use AFTER INSERT OR UPDATE OR DELETE ... FOR EACH ROW, or AFTER TRUNCATE.")));
	if (data->tg_trigger->tgnargs < 1 || data->tg_trigger->tgnargs > 3)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("trigger \"%s\" must pass one to three arguments", data->tg_trigger->tgname),
		                errhint("Use acemq.outbox_trigger('exchange' [, 'prefix' [, 'only: columns,to,send']]).")));
}

/* Does a TRUNCATE of this table fire the same function? */
static bool
publishes_truncate(Relation table, const Trigger *trigger)
{
	for (int i = 0; table->trigdesc != NULL && i < table->trigdesc->numtriggers; i++)
		if (table->trigdesc->triggers[i].tgfoid == trigger->tgfoid &&
		    TRIGGER_FOR_TRUNCATE(table->trigdesc->triggers[i].tgtype))
			return true;
	return false;
}

/* The table's trigger of the same name and function, or NULL. */
static const Trigger *
same_trigger(Relation table, const Trigger *trigger)
{
	for (int i = 0; table->trigdesc != NULL && i < table->trigdesc->numtriggers; i++)
		if (strcmp(table->trigdesc->triggers[i].tgname, trigger->tgname) == 0 &&
		    table->trigdesc->triggers[i].tgfoid == trigger->tgfoid)
			return &table->trigdesc->triggers[i];
	return NULL;
}

/* TimescaleDB calls a chunk PREFIX_NUMBER_chunk, and puts it into its own schema.  Users can change either. */
static bool
is_named_like_chunk(Relation table)
{
	const char *name = RelationGetRelationName(table);
	const char *suffix = strrchr(name, '_');

	return (suffix != NULL && suffix > name && strcmp(suffix, "_chunk") == 0 && isdigit((unsigned char) suffix[-1])) ||
	       strcmp(get_namespace_name(RelationGetNamespace(table)), "_timescaledb_internal") == 0;
}

/* The first table that this one inherits from, or InvalidOid. */
static Oid
inheritance_parent(Relation table)
{
	Relation catalog = table_open(InheritsRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple tuple;
	Oid parent;

	ScanKeyInit(&key, Anum_pg_inherits_inhrelid, BTEqualStrategyNumber, F_OIDEQ,
	            ObjectIdGetDatum(RelationGetRelid(table)));
	scan = systable_beginscan(catalog, InheritsRelidSeqnoIndexId, true, NULL, 1, &key);
	tuple = systable_getnext(scan);
	parent = HeapTupleIsValid(tuple) ? ((Form_pg_inherits) GETSTRUCT(tuple))->inhparent : InvalidOid;
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return parent;
}

/* A chunk inherits from its hypertable, and has a copy of the trigger that is not marked as one.  NULL for other tables. */
static Relation
open_hypertable(Relation table, const Trigger *trigger)
{
	Oid parent = !table->rd_rel->relispartition && is_named_like_chunk(table) ? inheritance_parent(table) : InvalidOid;
	Relation hypertable = OidIsValid(parent) ? table_open(parent, AccessShareLock) : NULL;

	if (hypertable == NULL || same_trigger(hypertable, trigger) != NULL)
		return hypertable;
	table_close(hypertable, AccessShareLock);
	return NULL;
}

/* The table that the user created the trigger on; for a partition or a chunk that may be an ancestor. */
static Relation
open_named_table(const TriggerData *data)
{
	Relation table = open_hypertable(data->tg_relation, data->tg_trigger);
	const Trigger *own;

	if (table != NULL)
		return table;
	table = table_open(RelationGetRelid(data->tg_relation), NoLock);
	while ((own = same_trigger(table, data->tg_trigger)) != NULL && own->tgisclone)
	{
		Oid parent = get_partition_parent(RelationGetRelid(table), true);

		table_close(table, NoLock);
		table = table_open(parent, AccessShareLock);
	}
	return table;
}

/* On a Citus node the trigger fires on a shard, TABLE_SHARDID.  Long names are cut, so ask the catalog. */
static Oid
distributed_table(Relation table)
{
	const char *suffix = strrchr(RelationGetRelationName(table), '_');
	Oid result = RelationGetRelid(table);
	Oid types[] = {INT8OID, REGCLASSOID};
	Datum values[] = {(Datum) 0, ObjectIdGetDatum(result)};
	bool isnull;

	if (suffix == NULL || !isdigit((unsigned char) suffix[1]) ||
	    !OidIsValid(get_relname_relid("pg_dist_shard", PG_CATALOG_NAMESPACE)))
		return result;
	values[0] = Int64GetDatum(strtoi64(suffix + 1, NULL, 10));
	SPI_connect();
	SPI_execute_with_args("SELECT logicalrelid FROM pg_catalog.pg_dist_shard"
	                      " WHERE shardid OPERATOR(pg_catalog.=) $1 AND pg_catalog.relation_is_a_known_shard($2)",
	                      lengthof(values), types, values, NULL, false, 1);
	if (SPI_processed > 0)
		result = DatumGetObjectId(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &isnull));
	SPI_finish();
	return result;
}

/* The table's name as the routing key and the body have it. */
static void
read_names(Source *source, Relation table)
{
	const char *schema = get_namespace_name(RelationGetNamespace(table));
	const char *name = get_rel_name(distributed_table(table));
	StringInfoData json;

	if (name == NULL)
		elog(ERROR, "cache lookup failed for the table of shard %u", RelationGetRelid(table));
	initStringInfo(&json);
	appendStringInfoString(&json, "{\"db\":");
	escape_json(&json, get_database_name(MyDatabaseId));
	appendStringInfoString(&json, ",\"schema\":");
	escape_json(&json, schema);
	appendStringInfoString(&json, ",\"table\":");
	escape_json(&json, name);
	appendStringInfoChar(&json, '}');
	source->json = json.data;
	source->name = psprintf("%s.%s", schema, name);
}

/* Positions of the columns that the third argument leaves out.  A misspelt or renamed secret must not be published. */
static Bitmapset *
omitted_columns(const Trigger *trigger, TupleDesc desc)
{
	Bitmapset *listed = NULL;
	const char *list = trigger->tgnargs > 2 ? trigger->tgargs[2] : "";
	bool sends = strncmp(list, SEND_ONLY, strlen(SEND_ONLY)) == 0;
	List *names = NIL;
	ListCell *cell;

	if (!SplitGUCList(pstrdup(list + (sends ? strlen(SEND_ONLY) : 0)), ',', &names) || (sends && names == NIL))
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		         errmsg("trigger \"%s\" has an invalid list of columns", trigger->tgname),
		         errhint("Separate the names with commas, and double-quote one that contains a blank or a comma.")));
	foreach (cell, names)
	{
		const char *name = lfirst(cell);
		int attnum = SPI_fnumber(desc, name);

		if (attnum <= 0)
			attnum = SPI_fnumber(desc, downcase_truncate_identifier(name, (int) strlen(name), false));
		if (attnum <= 0)
			ereport(ERROR, (errcode(ERRCODE_UNDEFINED_COLUMN),
			                errmsg("column \"%s\", which trigger \"%s\" lists, does not exist", name, trigger->tgname),
			                errhint("Correct the third argument with CREATE OR REPLACE TRIGGER.")));
		listed = bms_add_member(listed, attnum - 1);
	}
	return sends ? bms_del_members(bms_add_range(NULL, 0, desc->natts - 1), listed) : listed;
}

/* Note the rare types whose text depends on settings that are costly to change. */
static void
note_type(Source *source, Oid type)
{
	static const Oid object_names[] = {REGCLASSOID,     REGCOLLATIONOID, REGCONFIGOID,   REGDICTIONARYOID,
	                                   REGNAMESPACEOID, REGOPEROID,      REGOPERATOROID, REGPROCOID,
	                                   REGPROCEDUREOID, REGROLEOID,      REGTYPEOID};

	check_stack_depth();
	type = getBaseType(type);
	source->has_money |= type == MONEYOID;
	for (int i = 0; i < (int) lengthof(object_names); i++)
		source->has_object_names |= type == object_names[i];
	if (type_is_array(type))
		note_type(source, get_element_type(type));
	else if (type_is_rowtype(type))
	{
		TupleDesc desc = lookup_rowtype_tupdesc_copy(type, -1);

		for (int i = 0; i < desc->natts; i++)
			if (!TupleDescAttr(desc, i)->attisdropped)
				note_type(source, TupleDescAttr(desc, i)->atttypid);
	}
}

/* The row type of "before" and "after".  A trigger sees no value for a virtual generated column. */
static void
read_columns(Source *source, TupleDesc desc, const Bitmapset *omitted)
{
	int count = 0;

	source->sent_columns = palloc(sizeof(int) * desc->natts);
	for (int i = 0; i < desc->natts; i++)
		if (!TupleDescAttr(desc, i)->attisdropped && TupleDescAttr(desc, i)->attgenerated != 'v' &&
		    !bms_is_member(i, omitted))
			source->sent_columns[count++] = i;
	source->sent = CreateTemplateTupleDesc(count);
	for (int i = 0; i < count; i++)
	{
		TupleDescCopyEntry(source->sent, (AttrNumber) (i + 1), desc, (AttrNumber) (source->sent_columns[i] + 1));
		note_type(source, TupleDescAttr(source->sent, i)->atttypid);
	}
	TupleDescFinalize(source->sent);
	BlessTupleDesc(source->sent);
}

/* A deferrable primary key does not count: two rows may have the same one for a while. */
static void
read_key(Source *source, Relation table)
{
	Bitmapset *key;

	if (!OidIsValid(compat_primary_key(table)))
		return;
	key = RelationGetIndexAttrBitmap(table, INDEX_ATTR_BITMAP_PRIMARY_KEY);
	for (int i = bms_next_member(key, -1); i >= 0; i = bms_next_member(key, i))
		source->key_columns[source->nkeys++] = i + FirstLowInvalidHeapAttributeNumber - 1;
}

/* Everything that depends only on the trigger and its table. */
static Source *
read_source(const TriggerData *data, MemoryContext context)
{
	MemoryContext caller = MemoryContextSwitchTo(context);
	const Trigger *trigger = data->tg_trigger;
	TupleDesc desc = RelationGetDescr(data->tg_relation);
	Source *source = palloc0(sizeof(Source));
	Relation named = open_named_table(data);

	read_names(source, named);
	read_columns(source, desc, omitted_columns(trigger, desc));
	read_key(source, data->tg_relation);
	source->exchange = cstring_to_text(trigger->tgargs[0]);
	source->prefix = trigger->tgnargs > 1 && trigger->tgargs[1][0] != '\0' ? pstrdup(trigger->tgargs[1]) : source->name;
	/* A TRUNCATE has its place among the changes of every row, and lanes overtake each other. */
	source->one_lane = source->nkeys == 0 || publishes_truncate(named, trigger);
	table_close(named, NoLock);
	MemoryContextSwitchTo(caller);
	return source;
}

/* Compared as stored, which needs no operator. */
static bool
same_key(const Source *source, TupleTableSlot *before, TupleTableSlot *after)
{
	slot_getallattrs(before);
	slot_getallattrs(after);
	for (int i = 0; i < source->nkeys; i++)
	{
		int column = source->key_columns[i];
		Form_pg_attribute attribute = TupleDescAttr(before->tts_tupleDescriptor, column);

		if (!datum_image_eq(before->tts_values[column], after->tts_values[column], attribute->attbyval,
		                    attribute->attlen))
			return false;
	}
	return true;
}

/*
 * The table and a hash of the row's key, whose text would depend on the session's
 * time zone and might be too long.  Rows whose hashes collide, or whose key has no
 * hash function, share a lane.
 */
static const char *
ordering_key(const Source *source, TupleTableSlot *row)
{
	uint32 hash = 0;

	if (source->one_lane || row == NULL)
		return source->name;
	slot_getallattrs(row);
	for (int i = 0; i < source->nkeys; i++)
	{
		int column = source->key_columns[i];
		Form_pg_attribute attribute = TupleDescAttr(row->tts_tupleDescriptor, column);
		FmgrInfo *function = &lookup_type_cache(attribute->atttypid, TYPECACHE_HASH_PROC_FINFO)->hash_proc_finfo;

		if (OidIsValid(function->fn_oid))
			hash = hash_combine(
			    hash, DatumGetUInt32(FunctionCall1Coll(function, attribute->attcollation, row->tts_values[column])));
	}
	return psprintf("%s:%08x", source->name, hash);
}

/* A row as a JSON object, or null. */
static void
append_row(StringInfo body, const Source *source, TupleTableSlot *row)
{
	Datum values[MaxHeapAttributeNumber];
	bool isnull[MaxHeapAttributeNumber];
	text *json;

	if (row == NULL)
	{
		appendStringInfoString(body, "null");
		return;
	}
	slot_getallattrs(row);
	for (int i = 0; i < source->sent->natts; i++)
	{
		values[i] = row->tts_values[source->sent_columns[i]];
		isnull[i] = row->tts_isnull[source->sent_columns[i]];
	}
	json = DatumGetTextPP(
	    DirectFunctionCall1(row_to_json, HeapTupleGetDatum(heap_form_tuple(source->sent, values, isnull))));
	appendBinaryStringInfo(body, VARDATA_ANY(json), (int) VARSIZE_ANY_EXHDR(json));
}

/* The event as a json value. */
static text *
event_body(const Source *source, const Operation *operation, TupleTableSlot *before, TupleTableSlot *after)
{
	long long unix_ms = GetCurrentTimestamp() / 1000 + timestamptz_to_time_t(0) * 1000;
	int level = portable_output_begin(source->has_object_names, source->has_money);
	StringInfoData body;

	initStringInfo(&body);
	appendStringInfoString(&body, "{\"before\":");
	append_row(&body, source, before);
	appendStringInfoString(&body, ",\"after\":");
	append_row(&body, source, after);
	AtEOXact_GUC(true, level);
	appendStringInfo(&body, ",\"op\":\"%c\",\"ts_ms\":%lld,\"source\":%s}", operation->code, unix_ms, source->json);
	return cstring_to_text_with_len(body.data, body.len);
}

/* Add one event, with the checks and defaults of outbox_add(). */
static void
add_event(const Source *source, const Operation *operation, TupleTableSlot *before, TupleTableSlot *after)
{
	const char *key = ordering_key(source, after != NULL ? after : before);
	const void *args[ARG_NOT_BEFORE] = {
	    [ARG_EXCHANGE] = source->exchange,
	    [ARG_ROUTING_KEY] = cstring_to_text(psprintf("%s.%s", source->prefix, operation->routing_suffix)),
	    [ARG_PAYLOAD] = event_body(source, operation, before, after),
	    [ARG_ORDERING_KEY] = cstring_to_text(key),
	};

	outbox_record_json(args);
}

/* A changed key is a delete and an insert, each in the lane of its key. */
static void
add_events(const Source *source, const TriggerData *data)
{
	if (TRIGGER_FIRED_BY_TRUNCATE(data->tg_event))
		add_event(source, &op_truncate, NULL, NULL);
	else if (TRIGGER_FIRED_BY_INSERT(data->tg_event))
		add_event(source, &op_insert, NULL, data->tg_trigslot);
	else if (TRIGGER_FIRED_BY_DELETE(data->tg_event))
		add_event(source, &op_delete, data->tg_trigslot, NULL);
	else if (same_key(source, data->tg_trigslot, data->tg_newslot))
		add_event(source, &op_update, data->tg_trigslot, data->tg_newslot);
	else
	{
		add_event(source, &op_delete, data->tg_trigslot, NULL);
		add_event(source, &op_insert, NULL, data->tg_newslot);
	}
}

/* The writer called none of our functions, so an error must say where it comes from. */
static void
name_trigger(void *arg)
{
	const TriggerData *data = arg;

	errcontext("acemq.outbox_trigger() in trigger \"%s\" on table \"%s\"", data->tg_trigger->tgname,
	           RelationGetRelationName(data->tg_relation));
}

Datum
acemq_outbox_trigger(PG_FUNCTION_ARGS)
{
	TriggerData *data = (TriggerData *) fcinfo->context;
	ErrorContextCallback context = {.previous = error_context_stack, .callback = name_trigger, .arg = data};

	check_definition(fcinfo);
	outbox_refuse_read_only("acemq.outbox_trigger()");
	error_context_stack = &context;
	if (fcinfo->flinfo->fn_extra == NULL)
		fcinfo->flinfo->fn_extra = read_source(data, fcinfo->flinfo->fn_mcxt);
	add_events(fcinfo->flinfo->fn_extra, data);
	error_context_stack = context.previous;
	return PointerGetDatum(NULL);
}
