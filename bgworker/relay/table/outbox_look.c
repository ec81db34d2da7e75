/*-------------------------------------------------------------------------
 *
 * outbox_look.c
 *		Single facts about the outbox that the relay asks for: the next due
 *		time, the first and last id, how many rows there are.
 *
 * May depend on: db.h, outbox_store.h, core/base/compat.h, src/base/ids.h, src/db/our_table.h, src/outbox/outbox_table.h, src/db/store_table.h.
 *
 *-------------------------------------------------------------------------
 */
#include "outbox_store.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "base/compat.h"
#include "base/ids.h"
#include "db/our_table.h"
#include "outbox/outbox_table.h"

/* The first column of the first row; 0 when there is none, or it is null. */
static TimestampTz
look_up_time(SavedPlan *statement, Datum *values)
{
	bool isnull = true;
	Datum value = saved_plan_run(statement, values, NULL) > 0 ? spi_value(0, 1, &isnull) : (Datum) 0;

	if (isnull)
		return 0;
	return DatumGetTimestampTz(value) != 0 ? DatumGetTimestampTz(value) : 1; /* as read_time() does */
}

TimestampTz
store_next_due(TimestampTz after)
{
	static SavedPlan statement = {
	    "SELECT not_before FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL"
	    " AND not_before OPERATOR(pg_catalog.>) $1 ORDER BY not_before LIMIT 1",
	    1,
	    {TIMESTAMPTZOID}};
	Datum values[] = {TimestampTzGetDatum(after)};

	return look_up_time(&statement, values);
}

TimestampTz
store_last_failed_due(TimestampTz after, TimestampTz upto)
{
	static SavedPlan statement = {
	    "SELECT not_before FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL"
	    " AND not_before OPERATOR(pg_catalog.>) $1 AND not_before OPERATOR(pg_catalog.<=) $2"
	    " AND attempts OPERATOR(pg_catalog.<>) 0 ORDER BY not_before DESC LIMIT 1",
	    2,
	    {TIMESTAMPTZOID, TIMESTAMPTZOID}};
	Datum values[] = {TimestampTzGetDatum(after), TimestampTzGetDatum(upto)};

	return look_up_time(&statement, values);
}

TimestampTz
store_oldest_stuck(void)
{
	static SavedPlan statement = {"SELECT created_at FROM acemq.outbox WHERE " OUTBOX_IS_STUCK
	                              " ORDER BY created_at LIMIT 1"};

	return look_up_time(&statement, NULL);
}

TimestampTz
store_first_due(int64 from, int64 upto)
{
	/* In the order of ids, or all that waits for its time would be gone through. */
	static SavedPlan statement = {
	    "SELECT pg_catalog.min(not_before) FROM (SELECT not_before FROM acemq.outbox"
	    " WHERE retired_at IS NULL AND published_at IS NULL AND NOT " OUTBOX_IS_ORDINARY
	    " AND id OPERATOR(pg_catalog.>=) $1 AND id OPERATOR(pg_catalog.<=) $2 ORDER BY id OFFSET 0) stretch",
	    2,
	    {INT8OID, INT8OID}};
	Datum values[] = {Int64GetDatum(from), Int64GetDatum(upto)};

	return look_up_time(&statement, values);
}

/* When a row that has no due time (any more) could have gone out. */
#define SINCE "GREATEST(created_at, CASE WHEN attempts OPERATOR(pg_catalog.=) 0 THEN next_attempt_at END)"

TimestampTz
store_newest(void)
{
	/* A timer with a new id loses its due time when it is tried.  A time that is too late does no harm. */
	static SavedPlan statement = {"SELECT GREATEST(" SINCE ", published_at,"
	                              " CASE WHEN attempts OPERATOR(pg_catalog.<>) 0 THEN pg_catalog.now() END)"
	                              " FROM acemq.outbox ORDER BY id DESC LIMIT 1",
	                              0,
	                              {0}};

	return look_up_time(&statement, NULL);
}

int64
store_any_id(int64 from)
{
	Relation rel = our_table_open("outbox", AccessShareLock);
	Relation index = outbox_table_open_key(rel);
	IndexScanDesc scan = compat_index_beginscan(rel, index, GetActiveSnapshot(), 1);
	ScanKeyData key;
	int64 id = 0;
	bool isnull;

	ScanKeyInit(&key, 1, BTGreaterEqualStrategyNumber, F_INT8GE, Int64GetDatum(from));
	scan->xs_want_itup = true;
	index_rescan(scan, &key, 1, NULL, 0);
	if (index_getnext_tid(scan, ForwardScanDirection) != NULL)
		id = DatumGetInt64(index_getattr(scan->xs_itup, 1, scan->xs_itupdesc, &isnull));
	index_endscan(scan);
	index_close(index, NoLock);
	table_close(rel, NoLock);
	return id;
}

int
store_key_ids(const char *ordering_key, int64 from, int64 before, int64 *ids, int max)
{
	static SavedPlan statement = {
	    "SELECT id FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL" STORE_OF_KEY
	    " AND id OPERATOR(pg_catalog.>=) $2 AND id OPERATOR(pg_catalog.<) $3"
	    " AND (not_before IS NULL OR not_before OPERATOR(pg_catalog.<=) pg_catalog.clock_timestamp())"
	    " ORDER BY ordering_key, id LIMIT $4",
	    4,
	    {TEXTOID, INT8OID, INT8OID, INT8OID}};
	Datum values[] = {CStringGetTextDatum(outbox_row_name(ordering_key)), Int64GetDatum(from), Int64GetDatum(before),
	                  Int64GetDatum(max)};
	int count = (int) saved_plan_select(&statement, values, NULL);

	for (int i = 0; i < count; i++)
		ids[i] = spi_int64(i, 1);
	SPI_freetuptable(SPI_tuptable);
	return count;
}

bool
store_may_have_key(const char *ordering_key, int64 from)
{
	static SavedPlan statement = {
	    "SELECT FROM (SELECT * FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL" STORE_OF_KEY
	    " AND id OPERATOR(pg_catalog.>=) $2 ORDER BY ordering_key, id LIMIT 200) few"
	    " HAVING pg_catalog.bool_or(" OUTBOX_IS_ORDINARY ") OR pg_catalog.count(*) OPERATOR(pg_catalog.=) 200",
	    2,
	    {TEXTOID, INT8OID}};
	Datum values[] = {CStringGetTextDatum(outbox_row_name(ordering_key)), Int64GetDatum(from)};

	return saved_plan_select(&statement, values, NULL) > 0;
}

void
store_keyless_lanes(int64 from, int64 upto, void (*note)(const char *exchange, const char *queue, int64 last_id))
{
	static SavedPlan statement = {
	    "SELECT pg_catalog.concat(exchange), pg_catalog.concat(queue), pg_catalog.max(id) FROM (SELECT id, exchange,"
	    " CASE WHEN exchange OPERATOR(pg_catalog.=) '' THEN routing_key END AS queue FROM acemq.outbox"
	    " WHERE retired_at IS NULL AND published_at IS NULL AND ordering_key IS NULL AND ladder_due_at IS NULL"
	    " AND NOT " OUTBOX_IS_COPY " AND " OUTBOX_IS_ORDINARY
	    " AND id OPERATOR(pg_catalog.>=) $1 AND id OPERATOR(pg_catalog.<=) $2 ORDER BY id) stretch GROUP BY exchange, "
	    "queue",
	    2,
	    {INT8OID, INT8OID}};
	Datum values[] = {Int64GetDatum(from), Int64GetDatum(upto)};
	uint64 count = saved_plan_select(&statement, values, NULL);
	bool isnull;

	for (uint64 i = 0; i < count; i++)
		note(TextDatumGetCString(spi_value(i, 1, &isnull)), TextDatumGetCString(spi_value(i, 2, &isnull)),
		     spi_int64(i, 3));
}

TimestampTz
store_oldest(int64 from, int64 upto)
{
	static SavedPlan statement = {
	    "SELECT " SINCE " FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL AND " OUTBOX_IS_ORDINARY
	    " AND id OPERATOR(pg_catalog.>=) $1 AND id OPERATOR(pg_catalog.<=) $2 ORDER BY id LIMIT 1",
	    2,
	    {INT8OID, INT8OID}};
	Datum values[] = {Int64GetDatum(from), Int64GetDatum(upto)};

	return look_up_time(&statement, values);
}

int64
store_last_id(void)
{
	static SavedPlan statement = {"SELECT id FROM acemq.outbox ORDER BY id DESC LIMIT 1", 0, {0}};

	return saved_plan_select(&statement, NULL, NULL) > 0 ? spi_int64(0, 1) : 0;
}

void
store_kept_until(const int64 *ids, int count, TimestampTz *until)
{
	static SavedPlan statement = {
	    "SELECT id, GREATEST(CASE WHEN attempts OPERATOR(pg_catalog.>=) 0 THEN next_attempt_at END, leased_until)"
	    " FROM acemq.outbox"
	    " WHERE id OPERATOR(pg_catalog.=) ANY ($1) AND retired_at IS NULL AND published_at IS NULL ORDER BY id",
	    1,
	    {INT8ARRAYOID}};
	Datum values[] = {ids_array(ids, count)};
	int nfound = (int) saved_plan_run(&statement, values, NULL);
	int64 *found = palloc(sizeof(int64) * Max(nfound, 1));
	bool isnull;

	for (int i = 0; i < nfound; i++)
		found[i] = spi_int64(i, 1);
	for (int i = 0; i < count; i++)
	{
		const int64 *match = ids_find(found, nfound, ids[i]);
		Datum value;

		until[i] = STORE_ROW_GONE;
		if (match == NULL)
			continue;
		value = spi_value(match - found, 2, &isnull);
		until[i] = isnull ? STORE_ROW_FREE : DatumGetTimestampTz(value);
	}
	SPI_freetuptable(SPI_tuptable);
}

void
store_count(int64 from, int64 upto, int64 *pending, int64 *retired)
{
	static SavedPlan statement = {
	    "SELECT pg_catalog.count(*) FILTER (WHERE retired_at IS NULL),"
	    " pg_catalog.count(*) FILTER (WHERE retired_at IS NOT NULL) FROM acemq.outbox"
	    " WHERE published_at IS NULL AND id OPERATOR(pg_catalog.>=) $1 AND id OPERATOR(pg_catalog.<=) $2",
	    2,
	    {INT8OID, INT8OID}};
	Datum values[] = {Int64GetDatum(from), Int64GetDatum(upto)};

	saved_plan_run(&statement, values, NULL);
	*pending = spi_int64(0, 1);
	*retired = spi_int64(0, 2);
}

List *
store_prepared(void)
{
	static SavedPlan statement = {"SELECT transaction FROM pg_catalog.pg_prepared_xacts"
	                              " WHERE database OPERATOR(pg_catalog.=) pg_catalog.current_database()",
	                              0,
	                              {0}};
	uint64 count = saved_plan_run(&statement, NULL, NULL);
	List *xids = NIL;
	bool isnull;

	for (uint64 i = 0; i < count; i++)
		xids = lappend_oid(xids, DatumGetTransactionId(spi_value(i, 1, &isnull)));
	return xids;
}

Oid
store_table_file(void)
{
	Oid table = get_relname_relid("outbox", get_namespace_oid(ACEMQ_SCHEMA, false));
	HeapTuple tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(table));
	Oid file;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for relation %u", table);
	file = ((Form_pg_class) GETSTRUCT(tuple))->relfilenode;
	ReleaseSysCache(tuple);
	return file;
}
