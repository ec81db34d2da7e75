/*
 * relay_cursor.c
 *		Which ids of the outbox are still to be read, and when to poll for more.
 *
 * The forward scan goes up the primary key and never looks back, so a table
 * full of dead rows costs it nothing.  What it passed before it was committed
 * comes back as a late range: a committing backend compares its ids with
 * AcemqCommits.scan_cursor, which is raised to the maximum before the snapshot of
 * a scan is taken.  So a row is either visible to that snapshot, or its
 * backend sees the raised cursor and reports it (shmem.h, wake.h).
 *
 * For the order of a lane that is not enough, because a later snapshot can show
 * the row before the report has come.  committing.c has the ids in that time.
 *
 * outbox_cancel agrees with us through AcemqFetch.fetch_epoch (odd while rows
 * are being read) and AcemqFetch.fetched (ids in memory): it locks its row
 * first and looks at these two afterwards, we make the epoch odd first and look
 * at row locks (xmax) afterwards, so one of us sees the other.
 */
#include "relay_cursor.h"

#include "access/twophase.h"
#include "utils/snapmgr.h"

#include "config/guc.h"
#include "fence/fence.h"
#include "relay/table/outbox_store.h"
#include "shmem/committing.h"
#include "shmem/wake.h"

#define MAX_RANGES       1024
#define POLL_STRETCH_MAX 10
#define SWEEP_EVERY_US   (600 * USECS_PER_SEC)

static struct
{
	bool wanted;
	int64 first_unread;
	int64 next_id;                 /* of the forward scan */
	int64 surveyed;                /* the ids below it have been seen by relay_unread.c */
	bool caught_up;                /* the forward scan has seen everything there was */
	AcemqRange ranges[MAX_RANGES]; /* late committers, rows given back; merged when full */
	int nranges;
	int64 sweep_from; /* 0: no sweep is going on */
	int64 sweep_upto;
	AcemqRange locked[MAX_RANGES]; /* rows somebody had locked: looked at again with the next poll */
	int nlocked;
	TimestampTz oldest_locked;   /* due time of the oldest of them */
	TimestampTz oldest_unlooked; /* the same of earlier polls, until their ranges are read */
	TimestampTz poll_at;
	int64 poll_delay_ms;
	TimestampTz sweep_at;
	List *recovered; /* xids of prepared transactions whose ids are unknown, as after a restart of the server */
	bool recovered_known;
} cursor;

void
cursor_reset(void)
{
	list_free(cursor.recovered);
	memset(&cursor, 0, sizeof(cursor));
	cursor.next_id = 1;
	cursor.poll_delay_ms = acemq_poll_interval;
	cursor.sweep_at = relay.now + SWEEP_EVERY_US;
}

/* ---- signals and polls ---- */

/* With `keep` they are there again for the next turn. */
static void
read_late(bool keep)
{
	AcemqSlot *slot = relay.slot;
	AcemqRange late[ACEMQ_LATE_RANGES];
	int nlate;

	SpinLockAcquire(&slot->commits.late_mutex);
	nlate = slot->commits.nlate;
	memcpy(late, slot->commits.late, sizeof(AcemqRange) * nlate);
	if (!keep)
		slot->commits.nlate = 0;
	SpinLockRelease(&slot->commits.late_mutex);
	for (int i = 0; i < nlate; i++)
		ranges_add(cursor.ranges, &cursor.nranges, MAX_RANGES, late[i].lo, late[i].hi);
}

/*
 * Flag before table: a commit after this sets the flag and the latch again.
 * While rows could not be sent the flag stays until the next poll, so that commits signal no more often than that.
 */
static void
take_wake_up(void)
{
	uint32 keep = relay_may_send() || relay.now >= cursor.poll_at ? 0 : ACEMQ_WAKE_ROWS;
	uint32 wake = pg_atomic_fetch_and_u32(&relay.slot->wake, keep);

	if (wake != 0)
	{
		cursor.wanted = true;
		cursor.poll_delay_ms = acemq_poll_interval;
		cursor.poll_at = Min(cursor.poll_at, relay.now + cursor.poll_delay_ms * 1000);
		/* It may be relay_resume. */
		if ((wake & ACEMQ_WAKE_ASKED) && !fence_may_run())
			cursor.poll_at = relay.now;
	}
	read_late(false);
}

/*
 * The safety net: prepared transactions, rows that came by replication or by
 * hand, locked rows.  Stretched while nothing happens.
 */
bool
cursor_poll(bool busy)
{
	take_wake_up();
	if (relay.now < cursor.poll_at)
		return false;

	cursor.wanted = true;
	for (int i = 0; i < cursor.nlocked; i++)
		ranges_add(cursor.ranges, &cursor.nranges, MAX_RANGES, cursor.locked[i].lo, cursor.locked[i].hi);
	if (relay.now >= cursor.sweep_at && cursor.sweep_from == 0)
	{
		cursor.sweep_from = 1;
		cursor.sweep_upto = cursor.next_id - 1;
		cursor.sweep_at = relay.now + SWEEP_EVERY_US;
	}

	if (busy || cursor.nlocked > 0)
		cursor.poll_delay_ms = acemq_poll_interval;
	else
		cursor.poll_delay_ms = Min(cursor.poll_delay_ms * 2, (int64) acemq_poll_interval * POLL_STRETCH_MAX);
	cursor.oldest_unlooked = cursor_oldest_locked();
	cursor.oldest_locked = cursor.nlocked = 0;
	cursor.poll_at = relay.now + cursor.poll_delay_ms * 1000;
	return true;
}

TimestampTz
cursor_poll_at(void)
{
	return cursor.poll_at;
}

void
cursor_poll_now(void)
{
	cursor.poll_at = 0;
}

bool
cursor_wanted(void)
{
	return cursor.wanted;
}

void
cursor_want(void)
{
	cursor.wanted = true;
}

bool
cursor_has_work(void)
{
	return cursor.wanted || !cursor.caught_up || cursor.nranges > 0 || cursor.sweep_from != 0;
}

bool
cursor_has_read_all(void)
{
	return cursor.caught_up && relay_may_send();
}

/* ---- a fetch, as backends see it ---- */

static void
find_recovered(void)
{
	List *prepared = store_prepared();
	MemoryContext caller = MemoryContextSwitchTo(relay.context);
	ListCell *cell;

	foreach (cell, prepared)
		if (!committing_lists(lfirst_oid(cell)))
			cursor.recovered = lappend_oid(cursor.recovered, lfirst_oid(cell));
	MemoryContextSwitchTo(caller);
	cursor.recovered_known = true;
}

void
cursor_begin_fetch(void)
{
	if (!cursor.recovered_known && max_prepared_xacts > 0)
		find_recovered();
	cursor.wanted = false;
	pg_atomic_fetch_add_u32(&relay.slot->fetch.fetch_epoch, 1);
	pg_atomic_write_u64(&relay.slot->commits.scan_cursor, PG_UINT64_MAX);
	pg_memory_barrier();
}

static void
read_again(const TransactionRows *rows)
{
	for (int i = 0; i < rows->nranges; i++)
		if (rows->ranges[i].lo < (uint64) cursor_first_unseen())
			ranges_add(cursor.ranges, &cursor.nranges, MAX_RANGES, rows->ranges[i].lo,
			           Min(rows->ranges[i].hi, (uint64) cursor_first_unseen() - 1));
}

/*
 * A transaction that has ended since the snapshot was taken is invisible in it, so
 * what is reported now is read again by the next fetch, which the same commit asks for.
 */
void
cursor_snapshot_taken(void)
{
	ListCell *cell;

	foreach (cell, cursor.recovered)
	{
		if (XidInMVCCSnapshot(lfirst_oid(cell), GetActiveSnapshot()))
			continue;
		read_again(&(TransactionRows){.nranges = 1, .ranges = {{1, PG_INT64_MAX}}});
		cursor.recovered = foreach_delete_current(cursor.recovered, cell);
	}
	committing_take_ended(GetActiveSnapshot(), read_again);
	read_late(true);
}

/* Rows read are in memory and listed: backends that commit or cancel from now on are compared with what is true now. */
void
cursor_end_fetch(void)
{
	AcemqSlot *slot = relay.slot;

	if ((pg_atomic_read_u32(&slot->fetch.fetch_epoch) & 1) == 0)
		return;
	pg_atomic_write_u64(&slot->commits.scan_cursor, (uint64) (cursor_first_unseen() - 1));
	pg_memory_barrier();
	pg_atomic_fetch_add_u32(&slot->fetch.fetch_epoch, 1);
	ConditionVariableBroadcast(&slot->fetch.fetch_done);
}

/* ---- the forward scan ---- */

int64
cursor_next_id(void)
{
	return cursor.next_id;
}

bool
cursor_caught_up(void)
{
	return cursor.caught_up;
}

void
cursor_advance(int64 next_id, bool caught_up)
{
	cursor.next_id = Max(cursor.next_id, next_id);
	cursor.caught_up = caught_up;
}

int64
cursor_first_unread(void)
{
	return Max(cursor.next_id, cursor.first_unread);
}

void
cursor_set_first_unread(int64 id)
{
	cursor.first_unread = id;
}

int64
cursor_first_unseen(void)
{
	return Max(cursor.next_id, cursor.surveyed);
}

void
cursor_surveyed(int64 next_id)
{
	cursor.surveyed = next_id;
}

/* ---- ids behind the forward scan ---- */

void
cursor_read_again(int64 id)
{
	if (id + RELAY_ID_STEP < cursor.next_id)
	{
		ranges_add(cursor.ranges, &cursor.nranges, MAX_RANGES, id, id);
		return;
	}
	cursor.next_id = Min(cursor.next_id, id);
	cursor.first_unread = cursor.surveyed = 0;
	cursor.caught_up = false;
	pg_atomic_write_u64(&relay.slot->commits.scan_cursor, (uint64) (cursor.next_id - 1));
}

void
cursor_note_locked(int64 id, TimestampTz due_since)
{
	cursor.oldest_locked = earlier_deadline(cursor.oldest_locked, due_since);
	ranges_add(cursor.locked, &cursor.nlocked, MAX_RANGES, id, id);
	cursor.poll_at = Min(cursor.poll_at, relay.now + acemq_poll_interval * INT64CONST(1000));
}

TimestampTz
cursor_oldest_locked(void)
{
	return earlier_deadline(cursor.oldest_locked, cursor.nranges > 0 ? cursor.oldest_unlooked : 0);
}

int
cursor_ranges(void)
{
	return cursor.nranges;
}

/* Those that were added first go first. */
static AcemqRange *
lowest_range(void)
{
	AcemqRange *lowest = &cursor.ranges[0];

	for (int i = 1; i < cursor.nranges; i++)
		if (cursor.ranges[i].lo < lowest->lo)
			lowest = &cursor.ranges[i];
	return lowest;
}

AcemqRange
cursor_lowest_range(void)
{
	const AcemqRange *range = lowest_range();

	return (AcemqRange){range->lo, Min(range->hi, (uint64) cursor.next_id - 1)};
}

void
cursor_range_read(int64 next)
{
	AcemqRange *range = lowest_range();

	if (range->hi >= (uint64) cursor.next_id)
		cursor.surveyed = Min(cursor.surveyed, next);
	range->lo = next;
	if (range->lo > range->hi || next >= cursor.next_id)
		*range = cursor.ranges[--cursor.nranges];
	if (cursor.nranges == 0)
		cursor.oldest_unlooked = 0;
}

AcemqRange
cursor_sweep_range(void)
{
	return (AcemqRange){cursor.sweep_from, cursor.sweep_upto};
}

void
cursor_sweep_read(int64 next)
{
	cursor.sweep_from = next <= cursor.sweep_upto ? next : 0;
}
