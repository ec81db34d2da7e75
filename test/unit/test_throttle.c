/*
 * test_throttle.c
 *		Backlogs behind models of rate limiters, on a clock that the test moves.
 */
#include "receiver/throttle.h"

#include "check.h"

#define SECOND     USECS_PER_SEC
#define REQUEST_US 2000
#define BACKLOG    3000

/* What the limiter's Retry-After names. */
typedef enum Advice
{
	WINDOW_END,
	WHOLE_WINDOW,
	FIRST_CHANCE
} Advice;

/* A sliding window that is estimated from two fixed ones, and counts the requests that it refuses. */
typedef struct Limiter
{
	int limit;
	int64 window_us;
	Advice advice;
	int64 window; /* the number of the current one */
	int current;
	int previous;
} Limiter;

static bool
has_room(Limiter *limiter, TimestampTz now)
{
	int64 window = now / limiter->window_us;
	double weight = 1 - (double) (now % limiter->window_us) / (double) limiter->window_us;

	if (window != limiter->window)
	{
		limiter->previous = window == limiter->window + 1 ? limiter->current : 0;
		limiter->current = 0;
		limiter->window = window;
	}
	return limiter->current + limiter->previous * weight + 1 <= limiter->limit;
}

/* 0 if the request passes, and otherwise its Retry-After. */
static int64
request(Limiter *limiter, TimestampTz now)
{
	bool passes = has_room(limiter, now);
	int64 wait_us = SECOND;
	Limiter later;

	limiter->current++;
	if (passes)
		return 0;
	if (limiter->advice == WHOLE_WINDOW)
		return limiter->window_us;
	if (limiter->advice == WINDOW_END)
		return (limiter->window_us - now % limiter->window_us) / SECOND * SECOND + SECOND;
	for (later = *limiter; !has_room(&later, now + wait_us);)
		wait_us += SECOND;
	return wait_us;
}

/* Take the answer to a request, and return the time of the next one. */
static TimestampTz
answer(Throttle *throttle, int64 retry_after_us, TimestampTz now)
{
	if (retry_after_us > 0)
		throttle_slow_down(throttle, retry_after_us, now);
	else
		throttle_speed_up(throttle);
	return Max(now + Max(throttle->pause_us, REQUEST_US), throttle->rest_until);
}

/* The share of the limit that a backlog gets from so many relays; 0 if it is below a hundredth. */
static double
share_of_limit(Limiter limiter, int relays)
{
	Throttle throttles[2] = {0};
	TimestampTz began = random() % limiter.window_us;
	TimestampTz due[2] = {began, began + random() % SECOND};
	double least_us = (double) limiter.window_us * BACKLOG / limiter.limit;
	TimestampTz now = began;

	for (int passed = 0; passed < BACKLOG;)
	{
		int relay = relays > 1 && due[1] < due[0];
		int64 retry_after_us = request(&limiter, now = due[relay]);

		if ((double) (now - began) > 100 * least_us)
			return 0;
		passed += retry_after_us == 0;
		due[relay] = answer(&throttles[relay], retry_after_us, now) + random() % REQUEST_US;
	}
	return least_us / (double) (now - began);
}

static void
test_a_backlog_passes(int limit, int window_s)
{
	for (Advice advice = WINDOW_END; advice <= FIRST_CHANCE; advice++)
		for (int relays = 1; relays <= 2; relays++)
		{
			double share = share_of_limit((Limiter){limit, window_s * SECOND, advice}, relays);

			CHECK(share > (relays == 1 ? 0.25 : 0.1));
		}
}

/* Each comes again when its Retry-After is over. */
static void
test_a_few_refused_messages_cause_no_rest(int messages, int64 retry_after_us)
{
	Throttle throttle = {0};

	for (int round = 0; round < 100; round++)
	{
		TimestampTz now = round * (retry_after_us + (messages + 1) * SECOND);

		for (int i = 0; i < messages; i++)
			now = answer(&throttle, retry_after_us, now);
	}
	CHECK(throttle.rest_until == 0);
}

static void
test_an_outage_causes_no_rest(void)
{
	Throttle throttle = {0};

	for (int i = 0; i < 1000; i++)
		throttle_slow_down(&throttle, 0, i * SECOND);
	CHECK(throttle.rest_until == 0 && throttle.pause_us == SECOND);
}

static void
test_rests_that_do_not_help_become_rare(void)
{
	Throttle throttle = {0};
	TimestampTz now = 0;

	for (int i = 0; i < 1000; i++)
		now = answer(&throttle, 60 * SECOND, now);
	CHECK(now < 3500 * SECOND);
}

int
main(void)
{
	srandom(1);
	RUN(test_a_backlog_passes(5, 10));
	RUN(test_a_backlog_passes(5, 60));
	RUN(test_a_backlog_passes(30, 60));
	RUN(test_a_backlog_passes(100, 60));
	RUN(test_a_backlog_passes(1000, 3600));
	RUN(test_a_few_refused_messages_cause_no_rest(1, 3600 * SECOND));
	RUN(test_a_few_refused_messages_cause_no_rest(10, 60 * SECOND));
	RUN(test_an_outage_causes_no_rest());
	RUN(test_rests_that_do_not_help_become_rare());
	return check_report();
}
