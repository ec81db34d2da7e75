/*
 * test_claim_timer.c
 *		Random series of claims, on a clock that the test moves.
 */
#include "../../managed/send/claim_timer.h"

#include <stdlib.h>

#include "check.h"

#define MS ((int64) 1000)

static TimestampTz now = 1;

static void
test_waits(int poll_ms)
{
	ClaimYield previous = CLAIM_FULL;
	int pause_ms = 10;

	claim_timer_init(poll_ms);
	claim_timer_start(previous, now, now);
	for (int i = 0; i < 10000; i++)
	{
		ClaimYield yield = random() % (CLAIM_FULL + 1);
		TimestampTz began = Max(now, claim_timer_due_at());
		int64 took = random() % (60 * MS);
		bool is_steady = yield == CLAIM_SEVERAL || (yield == CLAIM_LONE && previous == CLAIM_SEVERAL);

		now = began + took;
		claim_timer_start(yield, began, now);
		if (yield == CLAIM_EMPTY || yield == CLAIM_FAILED)
		{
			CHECK(claim_timer_due_at() == now + Min(pause_ms, poll_ms) * MS + took * (yield == CLAIM_FAILED ? 2 : 1));
			pause_ms = Min(2 * pause_ms, poll_ms);
		}
		else
		{
			CHECK(claim_timer_due_at() == now + poll_ms * MS);
			claim_timer_note_progress();
			CHECK(claim_timer_due_at() == (is_steady ? Max(now, began + Min(40, poll_ms) * MS) : now));
			pause_ms = 10;
		}
		if (random() % 4 == 0)
		{
			TimestampTz before = claim_timer_due_at();

			claim_timer_note_work();
			CHECK(claim_timer_due_at() == (yield == CLAIM_FAILED ? before : now));
			pause_ms = 10;
		}
		previous = yield;
	}
}

int
main(void)
{
	srandom(1);
	RUN(test_waits(1));
	RUN(test_waits(20));
	RUN(test_waits(100));
	RUN(test_waits(60000));
	return check_report();
}
