/*
 * send_log.c
 *		Report a problem of sending, in the worker and in acemq-relay.
 *
 * One cause can make thousands of messages fail, so the log has a rate limit.
 */
#include "send_log.h"

#include "utils/timestamp.h"

#define PROBLEM_EVERY_MS 10000
#define STALL_EVERY_MS   60000

/* True at most once in so long. */
static bool
may_log(TimestampTz *next_at, int every_ms)
{
	TimestampTz now = GetCurrentTimestamp();

	if (now < *next_at)
		return false;
	*next_at = TimestampTzPlusMilliseconds(now, every_ms);
	return true;
}

void
send_log(const char *problem)
{
	static TimestampTz next_at = 0;
	static uint64 left_out = 0;

	if (!may_log(&next_at, PROBLEM_EVERY_MS))
	{
		left_out++;
		return;
	}
	ereport(LOG,
	        (errmsg("acemq: %s", problem),
	         left_out > 0 ? errdetail("Failures since the last such line: %llu.", (unsigned long long) left_out) : 0));
	left_out = 0;
}

void
send_log_stall(AcemqSlot *slot, const char *cause)
{
	static TimestampTz next_at = 0;

	acemq_slot_set_error(slot, cause);
	if (may_log(&next_at, STALL_EVERY_MS))
		ereport(LOG, (errmsg("acemq: %s", cause), errhint("See the check \"sending\" of acemq.doctor().")));
}
