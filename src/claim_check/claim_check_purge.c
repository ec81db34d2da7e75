/*
 * claim_check_purge.c
 *		acemq.claim_check_purge(): remove payloads that nobody will ask for.
 *
 * May depend on: as_owner.h, claim_check_frame.h, saved_plan.h, sql_args.h, store_table.h.
 */
#include "base/acemq.h"

#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "db/store_table.h"
#include "wire/claim_check_frame.h"

#include "catalog/pg_type.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_claim_check_purge);

/*
 * The rows of the outbox that still need payload c; $1 is what begins a checked
 * body.
 *
 * A body that refers to a payload has 4 to 131 bytes.  The length of a body is
 * known without fetching it, and CASE sees to it that only short ones are
 * looked into.  Bytes are compared, so that a malformed key in a body is none of
 * ours, not an error.  No string with a backslash in here: what it means is the
 * caller's setting.
 */
#define MESSAGES_THAT_NEED_IT                                                                                          \
	"(SELECT FROM acemq.outbox o WHERE o.published_at IS NULL"                                                         \
	" AND CASE WHEN octet_length(o.body) BETWEEN 4 AND 131 THEN substr(o.body, 1, 3) = $1 ELSE false END"              \
	" AND substr(o.body, 4) = convert_to(c.key, 'SQL_ASCII'))"

/*
 * The time that a message waits in the outbox is not the payload's age: a
 * message may be sent after days, and its readers need as long as any others.
 * At every purge, however young the payload is: with that, older_than has to
 * exceed the time after sending and the time between two purges, and no more.
 *
 * A payload that somebody is deleting, or another purge has in hand, is passed
 * over, here and below: a purge never waits.
 */
static SavedPlan keep_young = {
    "WITH needed AS MATERIALIZED ("
    " SELECT c.key FROM acemq.claim_check c WHERE EXISTS " MESSAGES_THAT_NEED_IT " FOR NO KEY UPDATE OF c SKIP LOCKED) "
    "UPDATE acemq.claim_check c SET created_at = clock_timestamp() FROM needed n WHERE c.key = n.key",
    1,
    {BYTEAOID}};

static SavedPlan purge = {
    "WITH unused AS MATERIALIZED ("
    " SELECT c.key FROM acemq.claim_check c WHERE c.created_at <= $2 AND NOT EXISTS " MESSAGES_THAT_NEED_IT
    " FOR UPDATE OF c SKIP LOCKED) "
    "DELETE FROM acemq.claim_check c USING unused u WHERE c.key = u.key",
    2,
    {BYTEAOID, TIMESTAMPTZOID}};

/*
 * Rows of the outbox that a policy hides are referred to all the same: better an
 * error than a payload that is missed.  Planned at every call: a plan that was made while the outbox was empty would
 * go through all of it for every payload.  As the owner, whose settings end
 * with as_owner_end().
 */
static void
see_everything_and_plan_anew(void)
{
	(void) set_config_option("row_security", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("plan_cache_mode", "force_custom_plan", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true,
	                         0, false);
}

Datum
acemq_claim_check_purge(PG_FUNCTION_ARGS)
{
	int64 older_than_ms = arg_interval_ms(fcinfo, 0, "older_than", 0);
	Datum values[] = {PointerGetDatum(claim_check_framed(CLAIM_CHECK_CHECKED, "", 0)),
	                  TimestampTzGetDatum(TimestampTzPlusMilliseconds(GetCurrentTimestamp(), -older_than_ms))};
	AsOwner save;
	int64 purged;

	as_owner_begin(&save, AccessShareLock);
	store_table_check(&store_claim_check, RowExclusiveLock);
	see_everything_and_plan_anew();
	SPI_connect();
	/* With snapshots of now: a message that has been committed meanwhile keeps its payload. */
	saved_plan_run_fresh(&keep_young, values, NULL, false);
	saved_plan_run_fresh(&purge, values, NULL, false);
	purged = (int64) SPI_processed;
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_INT64(purged);
}
