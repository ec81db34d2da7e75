/*
 * outbox_retired.c
 *		What an operator does with rows that failed: retired ones go back into
 *		their lane, or away; one that backs off is tried now.  Also the purge.
 */
#include "base/acemq.h"

#include "base/ids.h"
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "outbox_table.h"
#include "shared/wake.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

/* ---- changing a thousand rows at a time, to bound memory and serve interrupts ---- */

#define BATCH_ROWS 1000

static Datum
spi_id_array(void)
{
	int64 *ids = palloc(sizeof(int64) * Max(SPI_processed, 1));
	Datum array;

	for (uint64 i = 0; i < SPI_processed; i++)
		ids[i] = spi_int64(i, 1);
	array = ids_array(ids, (int) SPI_processed);
	pfree(ids);
	return array;
}

static uint64
change_batch(SavedPlan *change, void (*each)(int64 id))
{
	Datum values[] = {spi_id_array()};
	uint64 changed;

	SPI_freetuptable(SPI_tuptable);
	saved_plan_run_fresh(change, values, NULL, false);
	changed = SPI_processed;
	if (each != NULL)
		for (uint64 i = 0; i < changed; i++)
			each(spi_int64(i, 1));
	SPI_freetuptable(SPI_tuptable);
	pfree(DatumGetPointer(values[0]));
	return changed;
}

/*
 * `find` yields ids and locks nothing; it is read once, through a cursor, so
 * that rows already dealt with are not walked over again.  `change` takes an
 * array of ids as its only parameter and returns the ids it changed, and `each`
 * (may be NULL) is called for those.  Returns how many there were.  Snapshots
 * are as in saved_plan_run_fresh().  SPI is connected, and we are the owner.
 */
static int64
run_in_batches(SavedPlan *find, Datum *values, const char *nulls, SavedPlan *change, void (*each)(int64 id))
{
	Portal portal;
	int64 changed = 0;

	PushActiveSnapshot(GetLatestSnapshot());
	portal = SPI_cursor_open(NULL, saved_plan(find), values, nulls, true);
	PopActiveSnapshot();
	for (;;)
	{
		CHECK_FOR_INTERRUPTS();
		SPI_cursor_fetch(portal, true, BATCH_ROWS);
		if (SPI_processed == 0)
			break;
		changed += change_batch(change, each);
	}
	SPI_cursor_close(portal);
	return changed;
}

/* ---- releasing and discarding ---- */

PG_FUNCTION_INFO_V1(acemq_outbox_release);
PG_FUNCTION_INFO_V1(acemq_outbox_release_all);
PG_FUNCTION_INFO_V1(acemq_outbox_discard);

/* Spelled out twice so that each half is served by a partial index. */
#define RETIRED_BY_MESSAGE_ID                                                                                          \
	"SELECT id FROM acemq.outbox WHERE message_id = $1 AND caller_id AND retired_at IS NOT NULL "                      \
	"UNION ALL "                                                                                                       \
	"SELECT id FROM acemq.outbox WHERE message_id = $1 AND NOT caller_id AND retired_at IS NOT NULL"

/* A stuck copy has its back-off in not_before too. */
#define MAKE_PENDING                                                                                                   \
	"UPDATE acemq.outbox SET attempts = 0, last_error = NULL, retired_at = NULL, next_attempt_at = NULL, "             \
	"not_before = NULLIF(not_before, next_attempt_at) "

static SavedPlan release_one = {MAKE_PENDING "WHERE id = ANY (ARRAY(" RETIRED_BY_MESSAGE_ID
                                             ")) AND retired_at IS NOT NULL RETURNING id",
                                1,
                                {TEXTOID}};

/*
 * Of the rows that wait only those that back off: another one gains nothing.
 * From cheap to dear, as in outbox_cancel: a generated id has no index while its
 * row waits.
 */
#define BACKS_OFF "retired_at IS NULL AND published_at IS NULL AND attempts > 0 AND next_attempt_at > clock_timestamp()"

static SavedPlan retry_one[] = {
    {MAKE_PENDING "WHERE message_id = $1 AND caller_id AND " BACKS_OFF " RETURNING id", 1, {TEXTOID}},
    {MAKE_PENDING "WHERE message_id = $1 AND NOT caller_id AND not_before IS NOT NULL AND " BACKS_OFF " RETURNING id",
     1,
     {TEXTOID}},
    {MAKE_PENDING "WHERE message_id = $1 AND NOT caller_id AND not_before IS NULL AND " BACKS_OFF " RETURNING id",
     1,
     {TEXTOID}}};

static SavedPlan find_backing_off = {
    "SELECT id FROM acemq.outbox WHERE " BACKS_OFF " AND ($1 IS NULL OR exchange = $1) ORDER BY id", 1, {TEXTOID}};

static SavedPlan retry_many = {MAKE_PENDING "WHERE id = ANY ($1) AND " BACKS_OFF " RETURNING id", 1, {INT8ARRAYOID}};

static SavedPlan find_retired = {
    "SELECT id FROM acemq.outbox WHERE retired_at IS NOT NULL AND ($1 IS NULL OR exchange = $1) ORDER BY id",
    1,
    {TEXTOID}};

static SavedPlan release_many = {
    MAKE_PENDING "WHERE id = ANY ($1) AND retired_at IS NOT NULL RETURNING id", 1, {INT8ARRAYOID}};

static SavedPlan discard_one = {"DELETE FROM acemq.outbox WHERE id = ANY (ARRAY(" RETIRED_BY_MESSAGE_ID
                                ")) AND retired_at IS NOT NULL "
                                "RETURNING id, exchange, routing_key, attempts, last_error",
                                1,
                                {TEXTOID}};

static SavedPlan discard_stuck = {"DELETE FROM acemq.outbox WHERE message_id = $1 AND " OUTBOX_IS_STUCK
                                  " RETURNING id, exchange, routing_key, attempts, last_error",
                                  1,
                                  {TEXTOID}};

/*
 * The worker has long read past a row that comes back, so it has to be told
 * like one that was added late.
 */
static void
note_released(int64 id)
{
	wake_note_back(id);
	wake_note_change(1, -1);
}

/* The same for one that backs off; it has been pending all the time. */
static void
note_retried(int64 id)
{
	wake_note_back(id);
	wake_note_freed(id); /* it may be cancelled before the worker has come to it */
}

static uint64
change_one(SavedPlan *statement, Datum *values, void (*each)(int64 id))
{
	uint64 changed;

	saved_plan_run_fresh(statement, values, NULL, false);
	changed = SPI_processed;
	for (uint64 i = 0; i < changed; i++)
		each(spi_int64(i, 1));
	SPI_freetuptable(SPI_tuptable);
	return changed;
}

Datum
acemq_outbox_release(PG_FUNCTION_ARGS)
{
	Datum values[] = {PointerGetDatum(arg_text(fcinfo, 0, "message_id"))};
	AsOwner save;
	uint64 released;

	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	released = change_one(&release_one, values, note_released);
	for (int i = 0; i < lengthof(retry_one) && released == 0; i++)
		released = change_one(&retry_one[i], values, note_retried);
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_BOOL(released > 0);
}

Datum
acemq_outbox_release_all(PG_FUNCTION_ARGS)
{
	Datum values[] = {PG_ARGISNULL(0) ? (Datum) 0 : PointerGetDatum(PG_GETARG_TEXT_PP(0))};
	const char *nulls = PG_ARGISNULL(0) ? "n" : NULL;
	AsOwner save;
	int64 released;

	/* Else it would do where there is nothing to release. */
	PreventCommandIfReadOnly("acemq.outbox_release_all()");
	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	released = run_in_batches(&find_retired, values, nulls, &release_many, note_released);
	released += run_in_batches(&find_backing_off, values, nulls, &retry_many, note_retried);
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_INT64(released);
}

/* One line per row in the server's log: it is all that will be left of the message if the transaction commits. */
static void
log_discarded(const char *state, const char *message_id, const char *reason, Oid role)
{
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		char *error = spi_text(i, 5);

		ereport(LOG,
		        (errmsg("acemq: role \"%s\" discards %s message \"%s\" for exchange \"%s\", routing key \"%s\": %s",
		                GetUserNameFromId(role, false), state, message_id, spi_text(i, 2), spi_text(i, 3), reason),
		         errdetail("It had failed %s times; the last error was: %s", spi_text(i, 4), error ? error : "unknown"),
		         errhidestmt(true)));
	}
}

Datum
acemq_outbox_discard(PG_FUNCTION_ARGS)
{
	text *message_id = arg_text(fcinfo, 0, "message_id");
	char *reason = arg_words(fcinfo, 1, "reason");
	Datum values[] = {PointerGetDatum(message_id)};
	AsOwner save;
	uint64 discarded;
	uint64 stuck = 0;

	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	saved_plan_run_fresh(&discard_one, values, NULL, false);
	discarded = SPI_processed;
	if (discarded == 0 && outbox_table_has_properties())
	{
		saved_plan_run_fresh(&discard_stuck, values, NULL, false);
		for (; stuck < SPI_processed; stuck++)
			wake_note_freed(spi_int64(stuck, 1));
	}
	log_discarded(stuck > 0 ? "stuck" : "retired", TextDatumGetCString(values[0]), reason, save.user);
	SPI_finish();
	as_owner_end(&save);

	if (discarded + stuck > 0)
		wake_note_change(-(int64) stuck, -(int64) discarded);
	PG_RETURN_BOOL(discarded + stuck > 0);
}

/* ---- purging published rows that were kept ---- */

PG_FUNCTION_INFO_V1(acemq_outbox_purge);

/* Published is a row's last state, so a row that was found need not be tested again. */
static SavedPlan find_published = {
    "SELECT id FROM acemq.outbox WHERE published_at < $1 ORDER BY published_at", 1, {TIMESTAMPTZOID}};

/*
 * A row that somebody else is purging, or looking at FOR UPDATE, is passed
 * over: two purges never wait for each other, let alone deadlock.
 */
static SavedPlan delete_published = {
    "DELETE FROM acemq.outbox WHERE id = ANY (ARRAY("
    "SELECT id FROM acemq.outbox WHERE id = ANY ($1) FOR UPDATE SKIP LOCKED)) RETURNING id",
    1,
    {INT8ARRAYOID}};

Datum
acemq_outbox_purge(PG_FUNCTION_ARGS)
{
	int64 older_than_ms = arg_interval_ms(fcinfo, 0, "older_than", 0);
	Datum values[] = {TimestampTzGetDatum(TimestampTzPlusMilliseconds(GetCurrentTimestamp(), -older_than_ms))};
	AsOwner save;
	int64 purged;

	PreventCommandIfReadOnly("acemq.outbox_purge()"); /* also if there is nothing to purge */
	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	purged = run_in_batches(&find_published, values, NULL, &delete_published, NULL);
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_INT64(purged);
}
