/*
 * claim_timer.c
 *		When the sender next looks at the outbox.
 *
 * A claim and its report cost the server as much as ten more messages in them would.  So
 * the wait after a claim depends on what it has brought:
 *
 *		a full batch        none, because a backlog is waiting
 *		one message         none, because the next one may be an answer to it
 *		several messages    GATHER_MS, in which steady traffic fills the next claim
 *		nothing             FIRST_PAUSE_MS, and twice as long each time
 *
 * One message right after several still counts as steady traffic, whose arrivals are uneven.
 * After a claim with messages the sender must also be ready for more.  None of these waits
 * is longer than the poll interval.
 */
#include "claim_timer.h"

/* It counts from the start of the claim, so it adds nothing where sending takes that long. */
#define GATHER_MS 40
/* Only one of several overlapping transactions notifies.  The early polls find the others' messages. */
#define FIRST_PAUSE_MS 10

static struct
{
	int poll_ms;
	int pause_ms; /* after the last empty claim; 0: there has been work since */
	ClaimYield last_yield;
	TimestampTz last_ended;
	TimestampTz due_at;
	TimestampTz gathers_until;
	TimestampTz rests_until; /* after a failure */
} timer;

void
claim_timer_init(int poll_ms)
{
	timer.poll_ms = poll_ms;
}

TimestampTz
claim_timer_due_at(void)
{
	return Max(timer.due_at, Max(timer.gathers_until, timer.rests_until));
}

void
claim_timer_start(ClaimYield yield, TimestampTz began, TimestampTz ended)
{
	int64 took = Min(ended - began, USECS_PER_SEC);

	if (yield == CLAIM_SEVERAL || (yield == CLAIM_LONE && timer.last_yield == CLAIM_SEVERAL))
		timer.gathers_until = TimestampTzPlusMilliseconds(began, Min(GATHER_MS, timer.poll_ms));
	timer.last_yield = yield;
	timer.last_ended = ended;
	if (yield != CLAIM_EMPTY && yield != CLAIM_FAILED)
	{
		timer.pause_ms = 0;
		timer.due_at = TimestampTzPlusMilliseconds(ended, timer.poll_ms);
		return;
	}

	/*
	 * A claim that reads far for nothing must not keep a core of the server busy.  After one that has
	 * waited for a lock, the relay backs off, and then the consumers need time to use it.
	 */
	timer.pause_ms = Min(Max(2 * timer.pause_ms, FIRST_PAUSE_MS), timer.poll_ms);
	timer.due_at = TimestampTzPlusMilliseconds(ended, timer.pause_ms) + took;
	if (yield == CLAIM_FAILED)
		claim_timer_rest(timer.due_at + took);
}

void
claim_timer_note_progress(void)
{
	timer.due_at = timer.last_ended;
}

void
claim_timer_note_work(void)
{
	timer.pause_ms = 0;
	timer.gathers_until = 0;
	claim_timer_note_progress();
}

void
claim_timer_rest(TimestampTz until)
{
	timer.due_at = timer.rests_until = until;
}
