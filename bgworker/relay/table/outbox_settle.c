/*-------------------------------------------------------------------------
 *
 * outbox_settle.c
 *		Writing to the outbox: what became of a row.
 *
 * A confirmed row is deleted, and the age of its claim check is reset.  A
 * row that somebody else has locked must not hold up the worker: the plain
 * statement runs into lock_timeout (a few ms, set in worker.c), the turn is
 * skipped, and the next one takes the careful statement, which asks for each
 * row lock first and leaves out what it cannot have.
 *
 * May depend on: outbox_store.h, db.h, src/config/guc.h, src/base/ids.h, src/base/server_text.h.
 *
 *-------------------------------------------------------------------------
 */
#include "outbox_store.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "base/ids.h"
#include "base/server_text.h"
#include "config/guc.h"

/* Set before a plain settle and cleared after it: still set means that the last one did not come to its end. */
static bool be_careful = false;

static int lock_rows(const int64 *ids, int count, int64 *locked);
static void mark_absent_done(const int64 *ids, int count, bool *done);
static int remove_rows(const int64 *ids, int count);
static void require_removed(const int64 *ids, int count);

int
store_settle(const int64 *ids, int count, bool *done)
{
	int removed;

	if (be_careful)
	{
		int64 *locked = palloc(sizeof(int64) * count);
		int nlocked = lock_rows(ids, count, locked);

		removed = remove_rows(locked, nlocked);
		mark_absent_done(ids, count, done);
		be_careful = false;
		return removed;
	}

	be_careful = true;
	removed = remove_rows(ids, count);
	be_careful = false;
	memset(done, true, sizeof(bool) * count);
	return removed;
}

/* The owner of the outbox may not call our internal functions.  This one uses the tables as that owner. */
static void
keep_payloads(Datum *ids)
{
	static SavedPlan statement = {"SELECT acemq._keep_sent_payloads($1)", 1, {INT8ARRAYOID}};
	Oid owner;
	int context;

	GetUserIdAndSecContext(&owner, &context);
	SetUserIdAndSecContext(GetSessionUserId(), context);
	saved_plan_run(&statement, ids, NULL);
	SetUserIdAndSecContext(owner, context);
}

static int
remove_rows(const int64 *ids, int count)
{
	static SavedPlan delete_rows = {
	    "DELETE FROM acemq.outbox WHERE id OPERATOR(pg_catalog.=) ANY ($1)", 1, {INT8ARRAYOID}};
	/* A row that store_requeue_due() has moved gets its due time back, by which outbox_resend() orders it. */
	static SavedPlan mark_rows = {
	    "UPDATE acemq.outbox SET published_at = pg_catalog.clock_timestamp(), next_attempt_at = NULL,"
	    " not_before = COALESCE(not_before, CASE WHEN attempts OPERATOR(pg_catalog.=) 0 THEN next_attempt_at END),"
	    " attempts = pg_catalog.abs(attempts)"
	    " WHERE id OPERATOR(pg_catalog.=) ANY ($1) AND published_at IS NULL",
	    1,
	    {INT8ARRAYOID}};
	Datum values[] = {ids_array(ids, count)};
	uint64 removed;

	if (acemq_claim_check_retention >= 0)
		keep_payloads(values);
	if (acemq_outbox_retention > 0)
		removed = saved_plan_run(&mark_rows, values, NULL);
	else
		removed = saved_plan_run(&delete_rows, values, NULL);
	if (removed < (uint64) count)
		require_removed(ids, count);
	return (int) removed;
}

/* Fewer than there were: somebody else has removed the others, or a trigger has kept them, and they would be sent again. */
static void
require_removed(const int64 *ids, int count)
{
	bool *done = palloc(sizeof(bool) * count);

	mark_absent_done(ids, count, done);
	for (int i = 0; i < count; i++)
		if (!done[i])
			ereport(ERROR, (errcode(ERRCODE_TRIGGERED_DATA_CHANGE_VIOLATION),
			                errmsg("a trigger has kept the published row with id " INT64_FORMAT, ids[i])));
	pfree(done);
}

static int
lock_rows(const int64 *ids, int count, int64 *locked)
{
	static SavedPlan statement = {
	    "SELECT id FROM acemq.outbox WHERE id OPERATOR(pg_catalog.=) ANY ($1) ORDER BY id FOR UPDATE SKIP LOCKED",
	    1,
	    {INT8ARRAYOID}};
	Datum values[] = {ids_array(ids, count)};
	int nlocked = (int) saved_plan_run(&statement, values, NULL);

	for (int i = 0; i < nlocked; i++)
		locked[i] = spi_int64(i, 1);
	SPI_freetuptable(SPI_tuptable);
	return nlocked;
}

/* Done is what is not pending any more: removed by us just now, or gone before. */
static void
mark_absent_done(const int64 *ids, int count, bool *done)
{
	static SavedPlan statement = {
	    "SELECT id FROM acemq.outbox WHERE id OPERATOR(pg_catalog.=) ANY ($1) AND published_at IS NULL",
	    1,
	    {INT8ARRAYOID}};
	Datum values[] = {ids_array(ids, count)};
	uint64 nleft = saved_plan_run(&statement, values, NULL);

	memset(done, true, sizeof(bool) * count);
	for (uint64 left = 0; left < nleft; left++)
	{
		int64 id = spi_int64(left, 1);

		for (int i = 0; i < count; i++)
			if (ids[i] == id)
				done[i] = false;
	}
}

bool
store_fail(const StoreFailure *failure)
{
	static SavedPlan statement = {
	    "UPDATE acemq.outbox SET last_error = COALESCE($3, last_error), next_attempt_at = $4,"
	    /* A declaration has come during an early try, which is therefore repeated (retry_early.sql). */
	    " attempts = CASE WHEN attempts OPERATOR(pg_catalog.<) 0 AND last_error IS NULL THEN attempts ELSE $2 END,"
	    /* This lease says that a queue may have the message already, as outbox_resend() and _relay_report() do. */
	    " leased_until = CASE WHEN $8 OR leased_until OPERATOR(pg_catalog.=) 'epoch'"
	    " THEN 'epoch'::pg_catalog.timestamptz END,"
	    " leased_by = NULL, not_before = CASE WHEN $7 THEN $4 ELSE not_before END,"
	    " retired_at = CASE WHEN $5 THEN pg_catalog.clock_timestamp() END,"
	    " ladder_due_at = CASE WHEN NOT $6 THEN ladder_due_at END WHERE id OPERATOR(pg_catalog.=) $1",
	    8,
	    {INT8OID, INT4OID, TEXTOID, TIMESTAMPTZOID, BOOLOID, BOOLOID, BOOLOID, BOOLOID}};
	Datum values[] = {Int64GetDatum(failure->id),
	                  Int32GetDatum(failure->attempts),
	                  failure->error ? CStringGetTextDatum(server_text(failure->error)) : (Datum) 0,
	                  TimestampTzGetDatum(failure->next_attempt_at),
	                  BoolGetDatum(failure->retire),
	                  BoolGetDatum(failure->off_ladder),
	                  BoolGetDatum(failure->postpone),
	                  BoolGetDatum(failure->maybe_delivered)};
	const char nulls[] = {' ', ' ', failure->error ? ' ' : 'n', failure->retire ? 'n' : ' ', ' ', ' ', ' ', ' '};
	int64 locked;

	if (lock_rows(&failure->id, 1, &locked) == 0)
	{
		bool gone;

		mark_absent_done(&failure->id, 1, &gone);
		return gone;
	}
	if (saved_plan_run(&statement, values, nulls) == 0)
		ereport(ERROR, (errcode(ERRCODE_TRIGGERED_DATA_CHANGE_VIOLATION),
		                errmsg("a trigger has kept the failed attempt of the row with id " INT64_FORMAT " from being "
		                       "written down",
		                       failure->id)));
	return true;
}

void
store_dead_letter(int64 id, WireBytes properties)
{
	static SavedPlan statement = {
	    "UPDATE acemq.outbox SET exchange = '', routing_key = pg_catalog.concat(reply_to, '.dlq'), reply_to = NULL,"
	    " properties = $2, attempts = 0, last_error = NULL WHERE id OPERATOR(pg_catalog.=) $1",
	    2,
	    {INT8OID, BYTEAOID}};
	Datum values[] = {Int64GetDatum(id), PointerGetDatum(cstring_to_text_with_len(properties.data, properties.len))};

	saved_plan_run(&statement, values, NULL);
}

void
store_requeue_due(const int64 *ids, int count)
{
	static SavedPlan statement = {
	    "UPDATE acemq.outbox SET id = CASE WHEN " OUTBOX_IS_ORDINARY " THEN id"
	    " ELSE (ARRAY(SELECT pg_catalog.nextval('acemq.outbox_id_seq'::pg_catalog.regclass)"
	    " FROM pg_catalog.unnest($1)))[pg_catalog.array_position($1, id)] END,"
	    " not_before = NULL, next_attempt_at = not_before WHERE id OPERATOR(pg_catalog.=) ANY ($1)",
	    1,
	    {INT8ARRAYOID}};

	/*
	 * The scan has just found them unlocked, and a lock since then only costs this turn.  A lock
	 * of ours would stay in the new rows' xmax, so that every scan had to lock them again.
	 */
	saved_plan_run(&statement, (Datum[]){ids_array(ids, count)}, NULL);
}

int
store_purge_published(TimestampTz *from, int limit)
{
	static SavedPlan statement = {
	    "DELETE FROM acemq.outbox WHERE id OPERATOR(pg_catalog.=) ANY (ARRAY(SELECT id FROM acemq.outbox"
	    " WHERE published_at OPERATOR(pg_catalog.>=) $1 AND published_at OPERATOR(pg_catalog.<) $2"
	    " ORDER BY published_at LIMIT $3 FOR UPDATE SKIP LOCKED)) RETURNING published_at",
	    3,
	    {TIMESTAMPTZOID, TIMESTAMPTZOID, INT8OID}};
	TimestampTz before = GetCurrentTimestamp() - (int64) acemq_outbox_retention * USECS_PER_SEC;
	Datum values[] = {TimestampTzGetDatum(*from), TimestampTzGetDatum(before), Int64GetDatum(limit)};
	int purged = (int) saved_plan_run(&statement, values, NULL);
	bool isnull;

	for (int i = 0; i < purged; i++)
		*from = Max(*from, DatumGetTimestampTz(spi_value(i, 1, &isnull)));
	return purged;
}
