/*
 * results.c
 *		The table acemq.idempotency_result.
 *
 * A row counts only while its key has the same recorded_at, as
 * sql/common/idempotency/idempotency_result.sql explains.  Only the transaction that
 * has written the key writes such a row, so no statement here waits for another.
 * The exception is results_forget_unfinished(), for which a late finish can wait.
 */
#include "results.h"

#include "db/our_table.h"
#include "db/store_table.h"

#include "access/table.h"
#include "catalog/pg_type.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/snapmgr.h"

PG_FUNCTION_INFO_V1(acemq_has_results);
PG_FUNCTION_INFO_V1(acemq_key_recorded_at);

static const StoreTable result_table = {
    "idempotency_result",
    5,
    {{TEXTOID, true}, {TIMESTAMPTZOID, true}, {BYTEAOID, true}, {TEXTOID, false}, {TEXTOID, false}},
    .of_superuser = true};

/* The requests of the key $1 that are remembered without their claim. */
#define UNFINISHED "message_id = $1 AND owner IS NOT NULL AND recorded_at > $2 - interval '24 h'"
#define IS_OURS    "coalesce(owner = $5, starts_with(owner, '" IDEMPOTENCY_UNNAMED "'))"

static void
refuse_other_request(void)
{
	ereport(ERROR,
	        (errcode(ERRCODE_ACEMQ_OTHER_REQUEST), errmsg("argument \"key\" was already used for another request"),
	         errhint("Use a new key for a new request, and repeat a request unchanged.")));
}

static void
begin_statements(AsOwner *save)
{
	store_table_as_owner(&result_table, RowExclusiveLock, save);
	saved_plan_in_index_order();
	SPI_connect();
}

static void
end_statements(AsOwner *save)
{
	SPI_finish();
	as_owner_end(save);
}

void
results_begin(const text *key, TimestampTz recorded_at, const text *request, const text *owner)
{
	static SavedPlan insert = {"INSERT INTO acemq.idempotency_result (message_id, recorded_at, request_hash, owner)"
	                           " SELECT $1, $2, hash, $4 FROM sha256(convert_to($3, 'UTF8')) hash WHERE NOT EXISTS ("
	                           "SELECT FROM acemq.idempotency_result WHERE " UNFINISHED " AND request_hash <> hash)",
	                           4,
	                           {TEXTOID, TIMESTAMPTZOID, TEXTOID, TEXTOID}};
	Datum values[] = {PointerGetDatum(key), TimestampTzGetDatum(recorded_at), PointerGetDatum(request),
	                  PointerGetDatum(owner)};
	AsOwner save;

	begin_statements(&save);
	(void) saved_plan_run_fresh(&insert, values, NULL, false);
	if (SPI_processed == 0)
		refuse_other_request();
	end_statements(&save);
}

void
results_forget(const text *key, TimestampTz recorded_at)
{
	static SavedPlan delete = {"DELETE FROM acemq.idempotency_result WHERE message_id = $1 AND recorded_at = $2",
	                           2,
	                           {TEXTOID, TIMESTAMPTZOID}};
	Datum values[] = {PointerGetDatum(key), TimestampTzGetDatum(recorded_at)};
	AsOwner save;

	if (!results_may_exist())
		return;
	begin_statements(&save);
	(void) saved_plan_run_fresh(&delete, values, NULL, false);
	end_statements(&save);
}

/* The key and its requests are read at one snapshot, so a claim that commits meanwhile keeps its request. */
bool
results_forget_unfinished(text *key)
{
	static SavedPlan select = {
	    "SELECT array_agg(recorded_at) FROM acemq.idempotency_result WHERE message_id = $1 AND owner IS NOT NULL",
	    1,
	    {TEXTOID}};
	static SavedPlan delete = {"DELETE FROM acemq.idempotency_result WHERE ctid = ANY (ARRAY("
	                           "SELECT ctid FROM acemq.idempotency_result WHERE message_id = $1"
	                           " AND recorded_at = ANY ($2) AND owner IS NOT NULL FOR UPDATE SKIP LOCKED))",
	                           2,
	                           {TEXTOID, TIMESTAMPTZARRAYOID}};
	Datum values[2] = {PointerGetDatum(key)};
	bool has_none = true;
	AsOwner save;

	if (!results_may_exist())
		return false;
	PushActiveSnapshot(GetLatestSnapshot());
	if (!idempotency_state(key).in_force)
	{
		begin_statements(&save);
		(void) saved_plan_select(&select, values, NULL);
		values[1] = spi_value(0, 1, &has_none);
		if (!has_none)
		{
			(void) saved_plan_run_fresh(&delete, values, NULL, false);
			has_none = SPI_processed == 0;
		}
		end_statements(&save);
	}
	PopActiveSnapshot();
	return !has_none;
}

text *
results_get(const text *key, TimestampTz recorded_at, const text *request)
{
	static SavedPlan select = {"SELECT request_hash = sha256(convert_to($3, 'UTF8')), result::text"
	                           " FROM acemq.idempotency_result WHERE message_id = $1 AND recorded_at = $2",
	                           3,
	                           {TEXTOID, TIMESTAMPTZOID, TEXTOID}};
	Datum values[] = {PointerGetDatum(key), TimestampTzGetDatum(recorded_at), PointerGetDatum(request)};
	MemoryContext caller = CurrentMemoryContext;
	text *result = NULL;
	AsOwner save;

	begin_statements(&save);
	if (saved_plan_select(&select, values, NULL) > 0)
	{
		bool is_null;
		Datum stored = spi_value(0, 2, &is_null);

		if (!spi_bool(0, 1))
			refuse_other_request();
		MemoryContextSwitchTo(caller);
		result = is_null ? NULL : DatumGetTextPCopy(stored);
	}
	end_statements(&save);
	return result;
}

/*
 * Only the owner that has begun the request stores a result, and only once.  For
 * anybody else the row just follows its key, unless it is a result that has expired.
 * Earlier attempts that died are settled by this one.
 */
void
results_finish(const text *key, const IdempotencyState *before, TimestampTz recorded_at, const text *result,
               const text *owner)
{
	static SavedPlan update = {
	    "WITH earlier AS (DELETE FROM acemq.idempotency_result WHERE " UNFINISHED " AND recorded_at <> $4)"
	    " UPDATE acemq.idempotency_result SET recorded_at = $2, owner = CASE WHEN NOT " IS_OURS " THEN owner END,"
	    " result = CASE WHEN " IS_OURS " THEN $6 ELSE result END"
	    " WHERE message_id = $1 AND recorded_at = $4 AND (owner IS NOT NULL OR $3)",
	    6,
	    {TEXTOID, TIMESTAMPTZOID, BOOLOID, TIMESTAMPTZOID, TEXTOID, TEXTOID}};
	Datum values[] = {PointerGetDatum(key),           TimestampTzGetDatum(recorded_at),
	                  BoolGetDatum(before->in_force), TimestampTzGetDatum(before->recorded_at),
	                  PointerGetDatum(owner),         PointerGetDatum(result)};
	char nulls[] = {' ', ' ', ' ', ' ', owner == NULL ? 'n' : ' ', result == NULL ? 'n' : ' '};
	AsOwner save;

	begin_statements(&save);
	(void) saved_plan_run_fresh(&update, values, nulls, false);
	end_statements(&save);
}

void
results_purge(void)
{
	static SavedPlan purge = {"SELECT acemq._delete_all_orphaned_results()"};

	if (results_may_exist())
		(void) store_table_write(&result_table, &purge, NULL);
}

bool
results_may_exist(void)
{
	Relation table;
	bool has_pages;

	if (!ConditionalLockRelationOid(our_table_id(result_table.name), AccessShareLock))
		return true;
	table = our_table_open(result_table.name, AccessShareLock);
	has_pages = table->rd_rel->relkind == RELKIND_RELATION && RelationGetNumberOfBlocks(table) > 0;
	table_close(table, NoLock);
	return has_pages;
}

Datum
acemq_has_results(PG_FUNCTION_ARGS)
{
	if (!results_may_exist())
		PG_RETURN_BOOL(false);
	table_close(store_table_open(&result_table, RowExclusiveLock), NoLock);
	PG_RETURN_BOOL(true);
}

/* A key that is newer than the caller's snapshot can only show that a row has since become an orphan, or was replaced. */
Datum
acemq_key_recorded_at(PG_FUNCTION_ARGS)
{
	IdempotencyState state;

	PushActiveSnapshot(GetLatestSnapshot());
	state = idempotency_state(PG_GETARG_TEXT_PP(0));
	PopActiveSnapshot();
	if (!state.exists)
		PG_RETURN_NULL();
	PG_RETURN_TIMESTAMPTZ(state.recorded_at);
}
