/*
 * throttle.c
 *		How long an endpoint gets no request after it has asked for fewer.
 *
 * Each refusal doubles a pause between requests, and each other answer halves it.  So the pause settles where about
 * half of the requests pass, and a few messages that are always refused do not slow the others down.
 *
 * Some limiters count the requests that they refuse, so even the longest pause may keep their limit from ending.
 * After a series of refusals that have come faster than their Retry-After asks, the endpoint gets a rest.
 * But the refusals may also be meant for those messages alone, with others waiting behind them.  So if a rest has not
 * helped, the next one needs a series of twice the length.
 */
#include "throttle.h"

/* With a longer pause, a prefetch of some hundred messages would outlast the broker's consumer_timeout. */
#define FIRST_PAUSE_US 1000
#define MAX_PAUSE_US   USECS_PER_SEC
#define TIGHT_PAUSE_US (MAX_PAUSE_US / 10)

/* Each rest in a row doubles both of these, so many times. */
#define REFUSALS_BEFORE_REST 10
#define MAX_REST_US          (120 * USECS_PER_SEC)
#define MAX_DOUBLINGS        4

static int
refusals_before_rest(int rests)
{
	return REFUSALS_BEFORE_REST << Min(rests, MAX_DOUBLINGS);
}

/*
 * A sliding window also weighs the requests of the window before it, and Retry-After may name only the end of one.
 * And if a rest is longer than the series before it, the rests of two relays overlap.
 */
int64
throttle_rest_us(int64 limit_us, int rests)
{
	return Min(2 * Max(limit_us, refusals_before_rest(rests) * MAX_PAUSE_US), MAX_REST_US << Min(rests, MAX_DOUBLINGS));
}

void
throttle_slow_down(Throttle *throttle, int64 limit_us, TimestampTz now)
{
	bool is_early =
	    limit_us > 0 && throttle->pause_us == MAX_PAUSE_US && now < throttle->refused_at + throttle->limit_us;

	throttle->pause_us = Min(Max(2 * throttle->pause_us, FIRST_PAUSE_US), MAX_PAUSE_US);
	throttle->limit_us = Max(throttle->limit_us, limit_us);
	throttle->refused_at = now;
	throttle->early = is_early ? throttle->early + 1 : 0;
	if (throttle->early < refusals_before_rest(throttle->rests))
		return;
	throttle->rest_until = now + throttle_rest_us(throttle->limit_us, throttle->rests);
	throttle->rests++;
	throttle->early = 0;
}

void
throttle_speed_up(Throttle *throttle)
{
	*throttle = (Throttle){.pause_us = throttle->pause_us > FIRST_PAUSE_US ? throttle->pause_us / 2 : 0};
}

bool
throttle_is_tight(int64 pause_us)
{
	return pause_us >= TIGHT_PAUSE_US;
}
