/*
 * validator.c
 *		A session's copy of acemq.schema_validator, so that a valid message needs no query.
 *
 * Whatever the copy does not accept is left to the SQL functions that have the rules.  A
 * trigger turns each change of the table into an invalidation, as for the cache of schema_avro.c.
 */
#include "validator.h"

#include "validator_path.h"

#include "db/as_owner.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "wire/body_json.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define VALIDATOR_TABLE "schema_validator"
#define DETAIL_TABLE    "validator_detail"

typedef struct Subject
{
	char name[255 * MAX_MULTIBYTE_CHAR_LEN + 2]; /* a longer type is cut, and still differs from all subjects */
	List *versions;                              /* those that messages have had */
	List *paths;                                 /* one for each of them */
} Subject;

static struct
{
	MemoryContext context;
	HTAB *subjects;
	Oid table;
	Oid signal; /* the table that the trigger invalidates */
	uint64 changes;
	uint64 changes_seen;
} cache = {.changes = 1};

static void
invalidate(Datum unused, Oid table)
{
	if (table == cache.table || table == cache.signal || !OidIsValid(table))
		cache.changes++;
}

/* The values of a query's column, which is of variable length and not null, in the cache's memory. */
static List *
read_column(SavedPlan *query, Datum *values)
{
	Relation table = our_table_open(VALIDATOR_TABLE, AccessShareLock);
	MemoryContext caller = CurrentMemoryContext;
	List *column = NIL;
	AsOwner save;
	bool isnull;

	as_owner_begin_of(&save, table);
	table_close(table, NoLock);
	saved_plan_in_index_order();
	SPI_connect();
	saved_plan_run_fresh(query, values, NULL, true);
	MemoryContextSwitchTo(cache.context);
	for (uint64 i = 0; i < SPI_processed; i++)
		column = lappend(column, PG_DETOAST_DATUM_COPY(spi_value(i, 1, &isnull)));
	SPI_finish();
	MemoryContextSwitchTo(caller);
	as_owner_end(&save);
	return column;
}

static void
load_subjects(void)
{
	static SavedPlan select = {"SELECT DISTINCT subject::text FROM acemq." VALIDATOR_TABLE, 0, {0}};
	HASHCTL options = {.keysize = offsetof(Subject, versions), .entrysize = sizeof(Subject)};
	uint64 changes = cache.changes;
	ListCell *cell;

	if (cache.context == NULL)
	{
		cache.context = AllocSetContextCreate(CacheMemoryContext, "acemq validators", ALLOCSET_SMALL_SIZES);
		CacheRegisterRelcacheCallback(invalidate, 0);
	}
	MemoryContextReset(cache.context);
	options.hcxt = cache.context;
	cache.subjects = hash_create("acemq validators", 16, &options, HASH_ELEM | HASH_CONTEXT | HASH_STRINGS);
	cache.table = our_table_id(VALIDATOR_TABLE);
	cache.signal = our_table_id("schema_compatibility");
	foreach (cell, read_column(&select, NULL))
	{
		Subject *subject = hash_search(cache.subjects, text_to_cstring(lfirst(cell)), HASH_ENTER, NULL);

		subject->versions = subject->paths = NIL;
	}
	cache.changes_seen = changes;
}

bool
validator_any(void)
{
	AcceptInvalidationMessages();
	if (cache.changes_seen != cache.changes)
		load_subjects();
	return hash_get_num_entries(cache.subjects) > 0;
}

bool
validator_exists(const char *subject)
{
	return validator_any() && hash_search(cache.subjects, subject, HASH_FIND, NULL) != NULL;
}

uint64
validator_changes(void)
{
	return cache.changes;
}

/* NULL if that version has none. */
static ValidatorPath *
path_of(const char *name, int32 version)
{
	static SavedPlan select = {"SELECT ROW(path::jsonpath, measured_above::integer) FROM acemq." VALIDATOR_TABLE
	                           " LEFT JOIN acemq." DETAIL_TABLE " USING (subject, version)"
	                           " WHERE subject = $1 AND version = $2 AND path IS NOT NULL",
	                           2,
	                           {TEXTOID, INT4OID}};
	Subject *subject = validator_any() ? hash_search(cache.subjects, name, HASH_FIND, NULL) : NULL;
	MemoryContext caller;
	List *found;

	for (int i = 0; subject != NULL && i < list_length(subject->versions); i++)
		if (list_nth_int(subject->versions, i) == version)
			return list_nth(subject->paths, i);
	if (subject == NULL ||
	    (found = read_column(&select, (Datum[]){CStringGetTextDatum(name), Int32GetDatum(version)})) == NIL)
		return NULL;
	caller = MemoryContextSwitchTo(cache.context);
	subject->paths = lappend(subject->paths, validator_path_from(linitial(found)));
	subject->versions = lappend_int(subject->versions, version);
	MemoryContextSwitchTo(caller);
	return llast(subject->paths);
}

/* NULL if jsonb cannot hold it.  The parser holds nothing but memory, so its errors need no subtransaction. */
static Jsonb *
parse(WireBytes json)
{
	MemoryContext caller = CurrentMemoryContext;
	Jsonb *volatile payload = NULL;

	PG_TRY();
	{
		payload = body_to_jsonb(json);
	}
	PG_CATCH();
	{
		int category = ERRCODE_TO_CATEGORY(geterrcode());

		MemoryContextSwitchTo(caller);
		if (category == ERRCODE_OPERATOR_INTERVENTION || category == ERRCODE_TRANSACTION_ROLLBACK)
			PG_RE_THROW();
		FlushErrorState();
	}
	PG_END_TRY();
	return payload;
}

bool
validator_accepts(const char *subject, int32 version, WireBytes json, Jsonb *payload)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "acemq validation", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	ValidatorPath *path = json.len <= VALIDATOR_PATH_MAX_PAYLOAD ? path_of(subject, version) : NULL;
	bool accepted =
	    path != NULL && (payload != NULL || (payload = parse(json)) != NULL) && validator_path_accepts(path, payload);

	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	return accepted;
}

/* An attribute of an acemq._refusal, or NULL.  Until ALTER EXTENSION has run, the type may lack it. */
static char *
refusal_field(Datum refusal, AttrNumber number)
{
	HeapTupleHeader row = DatumGetHeapTupleHeader(refusal);
	bool isnull = true;
	Datum value = number <= HeapTupleHeaderGetNatts(row) ? GetAttributeByNum(row, number, &isnull) : 0;

	return isnull ? NULL : TextDatumGetCString(value);
}

static Refusal
refusal_from(Datum result)
{
	const char *state = refusal_field(result, 1);

	if (state == NULL)
		return (Refusal){0};
	return (Refusal){MAKE_SQLSTATE(state[0], state[1], state[2], state[3], state[4]), refusal_field(result, 2),
	                 refusal_field(result, 3), refusal_field(result, 4)};
}

Refusal
validator_ask(const char *name, int nargs, const Oid *types, const NullableDatum *args)
{
	Oid function = our_function_id(name, nargs, types);
	LOCAL_FCINFO(call, FUNC_MAX_ARGS);
	FmgrInfo info;
	Datum result;

	fmgr_info(function, &info);
	InitFunctionCallInfoData(*call, &info, (short) nargs, DEFAULT_COLLATION_OID, NULL, NULL);
	memcpy(call->args, args, nargs * sizeof(NullableDatum));
	/* The registry shows a version that is newer than the transaction's snapshot, so its validator must show too. */
	PushActiveSnapshot(GetLatestSnapshot());
	result = FunctionCallInvoke(call);
	PopActiveSnapshot();
	return call->isnull ? (Refusal){0} : refusal_from(result);
}
