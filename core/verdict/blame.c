/*
 * blame.c
 *		Whose fault a failed call of a handler is, and what follows from that.
 *
 * A message loses an attempt only if it has failed alone, and nothing else explains
 * the failure.  Each explanation that leads to a repeat has a limit, so that a message
 * which always fails is given up in the end.  Only a published view outwaits every lock.
 *
 * The extension and acemq-relay gather the facts in different ways, but both decide here.
 */
#include "blame.h"

#include "jobs/split_limit.h"

/* With each conflict in a row, the pause may be this much longer. */
#define PAUSE_STEP_US 4000

/* After a call has waited for a lock in vain, the messages behind it have this long to pass. */
#define YIELD_US 1000000

bool
is_conflict_code(int sqlerrcode)
{
	return sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED || sqlerrcode == ERRCODE_T_R_SERIALIZATION_FAILURE ||
	       sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE;
}

/* Did the call fail because it waited for somebody else's lock? */
static bool
was_blocked(const FailureFacts *facts)
{
	return facts->waited_for_lock &&
	       (is_conflict_code(facts->sqlerrcode) || facts->sqlerrcode == ERRCODE_QUERY_CANCELED);
}

/* Can the earlier calls of a transaction have caused this error, by the time, locks or memory that they took? */
static bool
is_cumulative(int sqlerrcode)
{
	return sqlerrcode == ERRCODE_QUERY_CANCELED || is_conflict_code(sqlerrcode) ||
	       ERRCODE_TO_CATEGORY(sqlerrcode) == ERRCODE_INSUFFICIENT_RESOURCES;
}

static Blame
split_batch(const FailureFacts *facts)
{
	Blame blame = {BLAME_BATCH};

	/* After a deadlock, only single messages are sure to avoid the next one. */
	blame.deadlock = facts->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED;
	blame.batch_limit = blame.deadlock ? 1 : JOB_SPLIT_LIMIT(facts->messages);

	/* A long lock says nothing about the right size of batches. */
	blame.size_matters = blame.deadlock || !was_blocked(facts);

	blame.suspect = facts->suspect;
	if (facts->suspect > 0 && !is_cumulative(facts->sqlerrcode))
		blame.cleared = facts->suspect - 1;
	return blame;
}

/* The messages behind the suspect are split too.  Otherwise, if all fail, each would be read once for every earlier one. */
int
blame_part_limit(const Blame *blame, int position)
{
	if (position == blame->suspect)
		return 1;
	return position <= blame->cleared ? blame->cleared : blame->batch_limit;
}

Blame
blame_failure(const FailureFacts *facts)
{
	bool may_send_again = facts->overlaps < MAX_OVERLAPS;
	bool may_repeat = facts->conflicts < MAX_CONFLICT_REPEATS && facts->conflict_us < facts->timeout_us;
	Blame conflict = {BLAME_CONFLICT, (int64) facts->conflicts * PAUSE_STEP_US};

	/*
	 * A view's handler soon gives up a wait for a lock, and must come back however long that is held.
	 * Its batch stays whole, so that equal jobs still merge, and other consumers get a turn in between.
	 */
	if (facts->is_view && was_blocked(facts))
		return (Blame){BLAME_BATCH, .batch_limit = facts->messages};
	if (facts->messages > 1)
		return split_batch(facts);

	/* A conflict is repeated in the same session, which must not be outdated. */
	if (facts->session_outdated && may_send_again)
		return (Blame){BLAME_MIGRATION};
	if (is_conflict_code(facts->sqlerrcode) && may_repeat && !facts->session_outdated)
		return conflict;
	if (was_blocked(facts) && may_send_again)
		return (Blame){BLAME_LOCK, YIELD_US};
	if (facts->met_migration && may_send_again)
		return (Blame){BLAME_MIGRATION};
	if (facts->consumer_broken || facts->sqlerrcode == ERRCODE_DISK_FULL)
		return (Blame){BLAME_CONSUMER};
	if (facts->handler_replaced && may_repeat)
		return conflict;
	return (Blame){BLAME_MESSAGE};
}
