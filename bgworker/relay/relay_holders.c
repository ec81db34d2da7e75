/*
 * relay_holders.c
 *		Lanes that are held for a row which does not hold them any more:
 *		cancelled, settled by a relay outside the server, deleted or changed by
 *		hand (docs/reference/protocol.md, section 2.2).
 *
 * No scan comes to a row that is gone, so the rows are looked up by their ids:
 * at once those that a backend has reported at its commit, some of all at each
 * poll.  The lane is read again from the row on, and whatever else is in its way
 * holds it anew.  The same goes for lanes that wait for something on their route.
 */
#include "relay_holders.h"

#include "relay/table/outbox_store.h"
#include "relay_keys.h"
#include "shmem/wake.h"
#include "topology/holds.h"

/* What a poll may cost: a lookup by primary key each. */
#define HOLDERS_PER_POLL 1000
/* Freed rows are searched among all held lanes, so with many of those it takes no more than a twentieth of the time. */
#define SEARCH_PAUSE 20

static struct
{
	AcemqRange ranges[ACEMQ_FREED_RANGES];
	int count;
	TimestampTz search_at; /* not before */
} freed;

static uint64 holds_seen;

void
holders_resume_routes(bool polled)
{
	if (holds_seen != holds_generation())
	{
		lanes_resume_routes(INT_MAX);
		keys_note_new_holds();
	}
	else if (polled)
		lanes_resume_routes(HOLDERS_PER_POLL);
	holds_seen = holds_generation();
}

/* One that is put off follows with a later transaction, at the next poll at the latest. */
static bool
search_is_due(void)
{
	return freed.count > 0 && relay.now >= freed.search_at;
}

bool
holders_take_freed(void)
{
	AcemqSlot *slot = relay.slot;

	SpinLockAcquire(&slot->commits.late_mutex);
	for (int i = 0; i < slot->commits.nfreed; i++)
		ranges_add(freed.ranges, &freed.count, ACEMQ_FREED_RANGES, slot->commits.freed[i].lo,
		           slot->commits.freed[i].hi);
	slot->commits.nfreed = 0;
	SpinLockRelease(&slot->commits.late_mutex);
	return search_is_due();
}

static bool
is_freed(int64 id)
{
	for (int i = 0; i < freed.count; i++)
		if ((uint64) id >= freed.ranges[i].lo && (uint64) id <= freed.ranges[i].hi)
			return true;
	return false;
}

/* A failed attempt that is not written down yet is not to be seen in the table. */
static List *
lanes_to_check(bool polled, bool searches)
{
	List *lanes = NIL;
	dlist_iter iter;

	dlist_foreach (iter, lanes_holding())
	{
		Lane *lane = dlist_container(Lane, holding, iter.cur);
		bool in_turn = polled && list_length(lanes) < HOLDERS_PER_POLL;

		if (!in_turn && !searches)
			break;
		if (lane->held_until != HELD_UNTIL_WRITTEN && (in_turn || is_freed(lane->held_row)))
			lanes = lappend(lanes, lane);
	}
	return lanes;
}

/* A queue that does not answer is left alone whatever its row says, unless the row is gone. */
static TimestampTz
hold_ends(const Lane *lane, TimestampTz kept_until)
{
	if (lane->slow && kept_until != STORE_ROW_GONE)
		return lane->held_until;
	return Max(kept_until, relay.now);
}

/* Lanes that were not read on because of a locked row: it is gone now. */
static void
read_behind_freed(bool suspect)
{
	dlist_iter iter;

	dlist_foreach (iter, lanes_left(suspect))
	{
		Lane *lane = dlist_container(Lane, left, iter.cur);

		if (lane->locked_until != 0 && (is_freed(lane->left_from) || lane->timers.count > 0))
			lane_wait_for_lock(lane, 0);
	}
}

void
holders_check(bool polled)
{
	bool searches = search_is_due();
	List *lanes = lanes_to_check(polled, searches);
	int count = list_length(lanes);
	int64 *ids = palloc(sizeof(int64) * count);
	TimestampTz *kept_until = palloc(sizeof(TimestampTz) * count);

	if (searches)
	{
		read_behind_freed(false);
		read_behind_freed(true);
	}
	for (int i = 0; i < count; i++)
		ids[i] = ((Lane *) list_nth(lanes, i))->held_row;
	if (count > 0)
		store_kept_until(ids, count, kept_until);
	for (int i = 0; i < count; i++)
		lane_hold_checked(list_nth(lanes, i), hold_ends(list_nth(lanes, i), kept_until[i]));
	if (!searches)
		return;
	freed.count = 0;
	if (lanes_count() > HOLDERS_PER_POLL)
		freed.search_at = relay.now + SEARCH_PAUSE * (GetCurrentTimestamp() - relay.now);
}
