/*
 * catalog_checks.c
 *		Which messages need a check for migrations, and when the next check is due.
 *
 * A message must meet the migrations that were committed before it was sent, and looking
 * for those takes longer with each table and function.  A check records in the database
 * which sessions are outdated.  So it covers all messages that had arrived when it began,
 * of any consumer and in any session of that server.
 *
 * Checks begin at intervals of CHECK_SHARE times their cost, and messages gather meanwhile.
 * Idle time earns up to SAVED_CHECKS checks without that wait, for a burst or a short chain.
 * Gathering is of no use if the senders wait for their replies, since no more will come.
 * Such senders are assumed when each check covers the same number of new messages.  Then
 * the next begins as soon as so many have arrived.
 */
#include "catalog_checks.h"

#define CHECK_SHARE     10
#define MAX_INTERVAL_MS 200
#define SAVED_CHECKS    10

/* This limits how long after a migration an earlier message can still meet the old code. */
#define COVERS_FOR_MS 200

/* Random arrivals seldom give so many groups of one size in a row. */
#define EQUAL_GROUPS 8

static struct
{
	uint64 begun; /* the last message of the latest check */
	TimestampTz next_at;
	TimestampTz paid_at; /* like next_at, less what idle time has earned */
	int64 cost_us;

	uint64 group;    /* the new messages of the latest check */
	int groups_left; /* so many more of that size show that the senders wait */

	uint64 covered; /* the last message of the latest check that has committed */
	TimestampTz covered_until;
	TimestampTz server;
} checks = {.group = 1};

void
checks_begin(uint64 latest, TimestampTz now)
{
	uint64 group = latest - checks.begun;
	int64 interval = Min(CHECK_SHARE * checks.cost_us, MAX_INTERVAL_MS * 1000);

	checks.begun = latest;
	checks.next_at = now + interval;
	checks.paid_at = Min(Max(checks.paid_at, now - SAVED_CHECKS * interval) + interval, checks.next_at);
	if (group == 0)
		return;
	checks.groups_left = group == checks.group ? Max(checks.groups_left - 1, 0) : EQUAL_GROUPS;
	checks.group = group;
}

/* The estimate rises slowly, because a new session, a lock or a busy server makes single checks slow. */
void
checks_note_cost(int64 cost_us)
{
	checks.cost_us = Max(Min(cost_us, checks.cost_us * 9 / 8 + 100), 0);
}

void
checks_finish(uint64 latest, TimestampTz server, TimestampTz now)
{
	if (latest < checks.covered)
		return;
	checks.covered = latest;
	checks.covered_until = TimestampTzPlusMilliseconds(now, COVERS_FOR_MS);
	checks.server = server;
}

bool
checks_cover(uint64 message, TimestampTz now)
{
	return message <= checks.covered && now < checks.covered_until;
}

TimestampTz
checks_server(void)
{
	return checks.server;
}

/* One that is lost or slow is given up when the next is due. */
static bool
is_running(TimestampTz now)
{
	return checks.begun > checks.covered && now < checks.next_at;
}

bool
checks_will_cover(uint64 message, TimestampTz now)
{
	return is_running(now) && message <= checks.begun && !checks_cover(message, now);
}

TimestampTz
checks_gather_until(uint64 message, uint64 latest, TimestampTz now)
{
	if (checks_cover(message, now))
		return 0;

	/* No handler has been called since the check began, so this sender has not waited for one. */
	if (is_running(now) && message > checks.begun)
		checks.groups_left = EQUAL_GROUPS;
	return checks.groups_left == 0 && latest - checks.begun >= checks.group ? 0 : checks.paid_at;
}
