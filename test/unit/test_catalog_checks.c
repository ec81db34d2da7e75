/*
 * test_catalog_checks.c
 *		Generated traffic through one connection, on a clock that the test moves.
 */
#include "../../managed/handler/catalog_checks.h"

#include <stdlib.h>

#include "check.h"

#define MS      ((int64) 1000)
#define TICK    50
#define CALL    300
#define REPLY   400 /* from a call to the arrival of its sender's next message */
#define SECONDS 20
#define SERVER  7

typedef struct Outcome
{
	int64 checking;  /* the time that checks have taken */
	int64 gathering; /* the time in which the connection was idle although a message waited */
	int64 longest_gathering;
} Outcome;

static TimestampTz now = 1;
static uint64 latest;
static uint64 handled;

/* Messages come at random times at this rate, and from so many senders that each wait for their last one. */
static Outcome
simulate(int64 cost, int rate, int senders, int seconds)
{
	Outcome outcome = {0};
	TimestampTz end = now + seconds * USECS_PER_SEC;
	TimestampTz check_ends = 0;
	TimestampTz round_ends = 0;
	TimestampTz replies_at = now;
	uint64 in_round = 0;
	int replies = senders;
	int64 gathered = 0;

	for (; now < end || handled < latest; now += TICK)
	{
		bool goes;

		if (check_ends != 0 && now >= check_ends)
		{
			checks_note_cost(cost);
			checks_finish(in_round, SERVER, now);
			CHECK(checks_cover(in_round, now) && !checks_cover(in_round + 1, now));
			check_ends = 0;
		}
		if (round_ends != 0 && now >= round_ends)
		{
			replies += senders > 0 ? (int) (in_round - handled) : 0;
			replies_at = now + REPLY;
			handled = in_round;
			round_ends = 0;
		}
		if (now < end && random() % (USECS_PER_SEC / TICK) < rate)
			latest++;
		if (now < end && replies > 0 && now >= replies_at)
		{
			replies--;
			latest++;
		}
		goes = latest > Max(handled, in_round) && now >= checks_gather_until(latest, latest, now);
		if (round_ends != 0 || latest == handled)
			continue;
		gathered = goes ? 0 : gathered + TICK;
		outcome.gathering += goes ? 0 : TICK;
		outcome.longest_gathering = Max(outcome.longest_gathering, gathered);
		if (!goes)
			continue;
		CHECK(!checks_cover(latest, now));
		checks_begin(in_round = latest, now);
		check_ends = now + cost;
		round_ends = check_ends + CALL * (int64) (latest - handled);
		outcome.checking += cost;
	}
	return outcome;
}

static void
test_random_arrivals(int64 cost, int rate)
{
	Outcome outcome;

	(void) simulate(cost, rate, 0, SECONDS);
	outcome = simulate(cost, rate, 0, SECONDS);
	CHECK(outcome.checking < SECONDS * USECS_PER_SEC / 9);
	CHECK(outcome.longest_gathering <= 9 * cost);
}

/* They wait only for each other's arrival, apart from the first checks. */
static void
test_senders_that_wait(int64 cost, int senders)
{
	Outcome outcome = simulate(cost, 0, senders, SECONDS);

	CHECK(outcome.gathering < 12 * 10 * cost + outcome.checking / cost * senders * TICK);
}

static void
test_one_sender_never_waits(void)
{
	CHECK(simulate(20 * MS, 0, 1, SECONDS).gathering == 0);
}

/* Groups of changing sizes, as from an event that has several subscribers, or from a chain of handlers. */
static void
test_a_burst_after_idle_time_does_not_wait(void)
{
	int checks = 0;

	(void) simulate(4 * MS, 500, 0, SECONDS);
	now += 60 * USECS_PER_SEC;
	for (latest++; checks < 100 && checks_gather_until(latest, latest, now) <= now; latest += 1 + checks % 3)
	{
		checks_begin(latest, now);
		checks_finish(latest, SERVER, now += 4 * MS);
		checks++;
	}
	CHECK(checks >= 10 && checks <= 13);
}

static void
test_checks_that_overlap_or_get_lost(void)
{
	uint64 first = ++latest;
	uint64 second = ++latest;

	checks_begin(first, now);
	CHECK(checks_will_cover(first, now) && !checks_will_cover(second, now) && !checks_cover(first, now));
	now += 200 * MS;
	CHECK(!checks_will_cover(first, now) && checks_gather_until(first, latest, now) <= now);

	checks_begin(second, now);
	checks_finish(second, SERVER + 1, now);
	checks_finish(first, SERVER, now);
	CHECK(checks_cover(second, now) && checks_server() == SERVER + 1);
	CHECK(!checks_cover(first, now + 200 * MS));
}

int
main(void)
{
	srandom(1);
	RUN(test_one_sender_never_waits());
	for (int64 cost = MS; cost < 25 * MS; cost *= 4)
	{
		for (int rate = 5; rate <= 500; rate *= 10)
			RUN(test_random_arrivals(cost, rate));
		for (int senders = 1; senders <= 16; senders *= 2)
			RUN(test_senders_that_wait(cost, senders));
	}
	RUN(test_a_burst_after_idle_time_does_not_wait());
	RUN(test_checks_that_overlap_or_get_lost());
	return check_report();
}
