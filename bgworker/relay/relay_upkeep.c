/*
 * relay_upkeep.c
 *		What the relay does once per poll while something happens: kept
 *		messages are purged, rows counted, prepared transactions looked for.
 *		Also what acemq.status shows of the relay.
 */
#include "relay_upkeep.h"

#include "config/guc.h"
#include "fence/fence.h"
#include "relay_context.h"
#include "relay_cursor.h"
#include "relay_due.h"
#include "relay_keys.h"
#include "relay_memory.h"
#include "relay_progress.h"
#include "relay_publish.h"
#include "relay_settle.h"
#include "topology/applier.h"

#include "access/twophase.h"

/* Counting takes no more than a twentieth of the time. */
#define COUNT_AGAIN_MS    INT64CONST(10000)
#define COUNT_PAUSE       20
#define COUNT_PREPARED_MS INT64CONST(600000)
#define PURGE_BATCH       1000
/* For rows that were passed over because somebody had locked them. */
#define PURGE_AGAIN_MS INT64CONST(86400000)
#define COUNT_STEP     50000

static struct
{
	bool due;                  /* a step was asked for, or the last one has not come to the end */
	TimestampTz oldest_unread; /* since when the first unread row could have gone out; 0: none is known */
	TimestampTz oldest_stuck;  /* such a copy holds no lane, and looks as if it were not due */

	TimestampTz purge_again_at; /* from the beginning: at a start, a reload, once a day */
	TimestampTz purged_upto;
	bool purge_all; /* whatever acemq.outbox_retention is now: rows that an earlier value has kept */
	bool purging;   /* the current transaction has begun to */
	int purged;     /* by the current transaction */

	bool prepared;           /* a transaction was prepared at the last poll ... */
	bool prepared_announced; /* ... and one was being prepared */
	bool prepared_known;     /* there was a first look */
	bool prepared_counted;   /* some that may still be prepared have rows that are counted already */

	bool counting;
	int64 count_next;
	int64 count_pending;
	int64 count_retired;
	uint64 count_changes; /* of the counters when the count began */
	TimestampTz count_began_at;
	TimestampTz count_again_at;
} upkeep;

/* Rows are not read while they would have to wait for declarations. */
static bool
has_read_all(void)
{
	return cursor_has_read_all() && !topology_is_pending();
}

/* In steps, since before it there may be millions that wait for their time, or are kept. */
static TimestampTz
oldest_undated(void)
{
	int64 from = cursor_first_unread();
	TimestampTz oldest = store_oldest(from, from + RELAY_ID_STEP - 1);
	int64 next = oldest == 0 ? store_any_id(from + RELAY_ID_STEP) : 0;

	if (next != 0)
	{
		cursor_set_first_unread(next);
		upkeep.due = true;
	}
	return oldest;
}

/* Of the rows that have not been read: since when the first of them could have gone out. */
static TimestampTz
oldest_unread(void)
{
	TimestampTz oldest = oldest_undated();
	TimestampTz due = store_next_due(DT_NOBEGIN);

	return due != 0 && due <= relay.now && (oldest == 0 || due < oldest) ? due : oldest;
}

/*
 * Rows of a prepared transaction were counted at its PREPARE, as if it were to
 * be committed for certain; a count of the table cannot see them.  So there is
 * none, as a rule, until no transaction is prepared any more, and then there is.
 *
 * Those that have nothing to do with the outbox are none of our business.
 */
static void
look_for_prepared(void)
{
	bool announced = pg_atomic_exchange_u32(&relay.slot->commits.prepared, 0) != 0;
	bool any;

	/* Before anything can fail. */
	upkeep.prepared_counted |= announced;
	any = store_prepared() != NIL;
	upkeep.prepared_counted |= any && !upkeep.prepared_known; /* after a start nobody knows whose they are */
	upkeep.prepared_known = true;
	if (!upkeep.prepared_counted)
		return;

	upkeep.prepared = any;
	upkeep.prepared_announced = announced;
	pg_atomic_write_u32(&relay.slot->backlog.pending_approximate, 1);
	if (!any)
	{
		upkeep.prepared_counted = announced;
		upkeep.count_changes = PG_UINT64_MAX; /* a count that is under way may have missed them */
	}
}

static bool
may_count(void)
{
	TimestampTz at = upkeep.count_again_at;

	/* The first count after a start does not wait; later ones not for ever. */
	if (upkeep.prepared_counted && upkeep.prepared && at != 0)
		at += COUNT_PREPARED_MS * 1000;
	return relay.now >= at;
}

/* Rows that came past outbox_add come and leave without having been counted. */
static bool
count_looks_wrong(void)
{
	int64 pending = (int64) pg_atomic_read_u64(&relay.slot->backlog.pending);
	bool nothing_left =
	    !cursor_has_work() && memory_rows() == 0 && due_next() == 0 && !keys_wait() && lanes_count() == 0;

	return pending < 0 || (pending == 0 && upkeep.oldest_unread != 0) ||
	       (nothing_left && pending > 0 && fence_state() == FENCE_OPEN);
}

static uint64
count_changes(void)
{
	AcemqSlot *slot = relay.slot;

	return pg_atomic_read_u64(&slot->backlog.changes) + pg_atomic_read_u64(&slot->relay.published) +
	       pg_atomic_read_u64(&slot->relay.failed) + settle_confirmed_rows();
}

/*
 * `pending` and `retired` are counted at commit; after a start they are counted
 * once from the table, in steps.  If nothing was added or removed meanwhile the
 * count is exact, otherwise it is taken as an approximation and repeated.
 */
static void
count_step(void)
{
	AcemqSlot *slot = relay.slot;
	int64 pending;
	int64 retired;

	if (count_looks_wrong())
		pg_atomic_write_u32(&slot->backlog.pending_approximate, 1);
	if (!upkeep.counting)
	{
		if (pg_atomic_read_u32(&slot->backlog.pending_approximate) == 0 || !may_count())
			return;
		upkeep.count_began_at = relay.now;
		upkeep.count_pending = upkeep.count_retired = 0;
		upkeep.count_changes = count_changes(); /* before any row is looked at */
		upkeep.count_next = store_any_id(1);
		upkeep.counting = true;
	}

	if (upkeep.count_next > 0)
	{
		int64 upto = upkeep.count_next + COUNT_STEP - 1;
		int64 next = store_any_id(upto + 1);

		store_count(upkeep.count_next, upto, &pending, &retired);
		upkeep.count_pending += pending;
		upkeep.count_retired += retired;
		upkeep.count_next = next;
	}
	if (upkeep.count_next > 0)
	{
		upkeep.due = true;
		return;
	}
	upkeep.counting = false;
	upkeep.count_again_at = relay.now + COUNT_PAUSE * (GetCurrentTimestamp() - upkeep.count_began_at);
	pg_atomic_write_u64(&slot->backlog.pending, (uint64) upkeep.count_pending);
	pg_atomic_write_u64(&slot->backlog.retired, (uint64) upkeep.count_retired);
	if (upkeep.count_changes == count_changes() && !upkeep.prepared_counted)
		pg_atomic_write_u32(&slot->backlog.pending_approximate, 0);
	else
		upkeep.count_again_at = Max(upkeep.count_again_at, relay.now + COUNT_AGAIN_MS * 1000);
}

void
upkeep_step(void)
{
	upkeep.due = false;
	if (relay.now >= upkeep.purge_again_at)
	{
		upkeep.purge_all = true;
		upkeep.purged_upto = 0;
		upkeep.purge_again_at = relay.now + PURGE_AGAIN_MS * 1000;
	}
	if (acemq_outbox_retention > 0 || upkeep.purge_all)
	{
		upkeep.purging = true;
		upkeep.purged = store_purge_published(&upkeep.purged_upto, PURGE_BATCH);
		upkeep.due = upkeep.purged == PURGE_BATCH;
		/* Without retention there is nothing new to purge, once what an earlier setting has kept is gone. */
		upkeep.purge_all = upkeep.due;
	}
	upkeep.oldest_unread = has_read_all() ? 0 : oldest_unread();
	upkeep.oldest_stuck = store_oldest_stuck();
	if (max_prepared_xacts > 0)
		look_for_prepared();
	count_step();
}

void
upkeep_end_transaction(DbResult result)
{
	if (upkeep.purging)
		db_report(CHORE_PURGE_SENT, result);
	upkeep.purging = false;
	if (result == DB_DONE)
		pg_atomic_fetch_add_u64(&relay.slot->housekeeping.outbox_purged, upkeep.purged);
	else if (upkeep.purged > 0)
		upkeep_purge_all();
	upkeep.purged = 0;
}

void
upkeep_recount(void)
{
	upkeep.counting = false;
	pg_atomic_write_u32(&relay.slot->backlog.pending_approximate, 1);
}

void
upkeep_purge_all(void)
{
	upkeep.purge_again_at = 0;
}

void
upkeep_want(void)
{
	upkeep.due = true;
}

bool
upkeep_is_due(void)
{
	return upkeep.due;
}

bool
upkeep_awaits_prepared(void)
{
	return upkeep.prepared || upkeep.prepared_announced;
}

/* ---- what acemq.status shows ---- */

#define SUMMARY_EVERY_MS 1000

static TimestampTz summary_at;

static char *
held_text(const Lane *lane, int others)
{
	StringInfoData text;

	initStringInfo(&text);
	if (others > 0)
		appendStringInfo(&text, "%d lanes are held, the longest: ", others + 1);
	appendStringInfo(&text, "lane \"%s\", message %s", lane->name, lane->held_message);
	if (lane->held_until != HELD_UNTIL_WRITTEN)
		appendStringInfo(&text, ", until %s", timestamptz_to_str(lane->held_until));
	return text.data;
}

/* The oldest row we know of, and the lane that has been held longest. */
static void
summarize(void)
{
	TimestampTz unread = has_read_all() ? 0 : upkeep.oldest_unread;
	TimestampTz oldest = earlier_deadline(earlier_deadline(unread, upkeep.oldest_stuck), memory_oldest());
	const Lane *longest = lanes_longest_left(true);
	const Lane *longest_open = lanes_longest_left(false);

	summary_at = relay.now + SUMMARY_EVERY_MS * INT64CONST(1000);
	oldest = earlier_deadline(oldest, cursor_oldest_locked());
	oldest = earlier_deadline(oldest, longest ? longest->left_since : 0);
	oldest = earlier_deadline(oldest, longest_open ? longest_open->left_since : 0);
	pg_atomic_write_u64(&relay.slot->backlog.oldest, (uint64) oldest);
	pg_atomic_write_u64(&relay.slot->relay.held_since, longest ? (uint64) longest->left_since : 0);
	acemq_slot_set_held_by(relay.slot, longest ? held_text(longest, lanes_count_held() - 1) : "");
	progress_watch(oldest, publish_waits_for_standby());
}

void
state_show(void)
{
	AcemqState state;

	if (fence_may_connect() && link_conn(relay.link) == NULL)
		state = ACEMQ_STATE_DISCONNECTED;
	else if (fence_state() == FENCE_UNKNOWN)
		state = ACEMQ_STATE_STARTING;
	else if (fence_state() == FENCE_COPY)
		state = ACEMQ_STATE_FENCED;
	else if (!fence_may_run())
		state = ACEMQ_STATE_PAUSED;
	else if (broker_is_blocked(link_conn(relay.link)))
		state = ACEMQ_STATE_BLOCKED;
	else
		state = memory_rows() > 0 ? ACEMQ_STATE_RELAYING : ACEMQ_STATE_IDLE;

	if (pg_atomic_read_u32(&relay.slot->state) != (uint32) state)
	{
		if (state == ACEMQ_STATE_FENCED)
			ereport(WARNING, (errmsg("acemq: this database is a copy of another one and does not relay"),
			                  errhint("Call acemq.relay_resume() if it is meant to talk to the broker.")));
		acemq_slot_set_state(relay.slot, state);
		ConditionVariableBroadcast(&relay.slot->progress);
	}
	pg_atomic_write_u64(&relay.slot->relay.in_flight, publisher_in_flight(relay.publisher));
	/* No confirm would end the alarm once the rows are gone. */
	pg_atomic_write_u64(&relay.slot->relay.unconfirmed_since,
	                    lanes_count() > 0 ? publisher_unconfirmed_since(relay.publisher) : 0);
	if (relay.now >= summary_at || (memory_rows() == 0 && lanes_count() == 0))
		summarize();
}
