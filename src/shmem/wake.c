/*
 * wake.c
 *		What a backend remembers of its transaction, and what it tells the
 *		worker at commit.
 *
 * The commit callback runs when the commit can no longer fail, so nothing in
 * it may: it writes to shared memory that is there already, and all memory it
 * needs was allocated when the rows were added.  A prepared transaction is
 * counted, and the worker is told that there is one; if another backend commits
 * it, the worker's next fetch finds its rows in the list of committing.c.
 *
 * May depend on: committing.h, shmem.h.
 */
#include "wake.h"

#include "committing.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"

/* Reading a few rows twice is cheaper than remembering one more range. */
#define RANGE_SLACK 32

/* One level of the stack of subtransactions that have something to tell. */
typedef struct WakeLevel
{
	struct WakeLevel *parent;
	int nest_level;
	int64 added;
	int64 pending; /* change beyond the rows added */
	int64 retired;
	bool uncounted;
	bool ask_worker;
	bool wake_launcher;
	int nranges;
	AcemqRange ranges[TRANSACTION_RANGES];
	int nfreed;
	AcemqRange freed[TRANSACTION_RANGES];
} WakeLevel;

/* Innermost level first.  In TopTransactionContext, which outlives the callbacks. */
static WakeLevel *levels = NULL;

/* What is left to tell when the transaction that this session prepared last is committed. */
static WakeLevel prepared;

static void
extend_range(AcemqRange *range, uint64 lo, uint64 hi)
{
	range->lo = Min(range->lo, lo);
	range->hi = Max(range->hi, hi);
}

/* How many ids that are not ours the range would cover if it took in lo..hi. */
static uint64
range_growth(const AcemqRange *range, uint64 lo, uint64 hi)
{
	if (lo > range->hi)
		return lo - range->hi;
	if (hi < range->lo)
		return range->lo - hi;
	return 0;
}

void
ranges_add(AcemqRange *ranges, int *nranges, int max, uint64 lo, uint64 hi)
{
	int nearest = *nranges - 1;
	int i;

	if (nearest >= 0 && range_growth(&ranges[nearest], lo, hi) <= RANGE_SLACK)
	{
		extend_range(&ranges[nearest], lo, hi);
		return;
	}
	if (*nranges < max)
	{
		ranges[*nranges].lo = lo;
		ranges[*nranges].hi = hi;
		(*nranges)++;
		return;
	}
	for (i = 0; i < max; i++)
	{
		if (range_growth(&ranges[i], lo, hi) < range_growth(&ranges[nearest], lo, hi))
			nearest = i;
	}
	extend_range(&ranges[nearest], lo, hi);
}

/*
 * Ids that the worker's scan may have passed already.  The rows were made
 * visible before this reads the cursor, and the worker raises the cursor before
 * it takes a snapshot; with a full barrier on both sides one of the two sees the other.
 */
static void
report_late(AcemqSlot *slot, const AcemqRange *ranges, int nranges)
{
	uint64 cursor;
	int i;

	pg_memory_barrier();
	cursor = pg_atomic_read_u64(&slot->commits.scan_cursor);
	for (i = 0; i < nranges; i++)
	{
		uint64 lo = ranges[i].lo;
		uint64 hi = Min(ranges[i].hi, cursor);

		if (lo > cursor)
			continue; /* the scan will come to it */
		SpinLockAcquire(&slot->commits.late_mutex);
		ranges_add(slot->commits.late, &slot->commits.nlate, ACEMQ_LATE_RANGES, lo, hi);
		SpinLockRelease(&slot->commits.late_mutex);
	}
}

/* Whatever the cursor says: what holds a lane has been read once, and the scan does not come to a row that is gone. */
static void
report_freed(AcemqSlot *slot, const WakeLevel *level)
{
	SpinLockAcquire(&slot->commits.late_mutex);
	for (int i = 0; i < level->nfreed; i++)
		ranges_add(slot->commits.freed, &slot->commits.nfreed, ACEMQ_FREED_RANGES, level->freed[i].lo,
		           level->freed[i].hi);
	SpinLockRelease(&slot->commits.late_mutex);
}

void
wake_report_late(int64 id)
{
	AcemqSlot *slot = acemq_my_slot();

	if (slot == NULL || slot->database != MyDatabaseId)
		return;
	SpinLockAcquire(&slot->commits.late_mutex);
	ranges_add(slot->commits.late, &slot->commits.nlate, ACEMQ_LATE_RANGES, id, id);
	SpinLockRelease(&slot->commits.late_mutex);
	acemq_wake_worker(slot);
}

static void
count_level(AcemqSlot *slot, const WakeLevel *level)
{
	if (level->added > 0)
		pg_atomic_fetch_add_u64(&slot->backlog.added, level->added);
	if (level->added + level->pending != 0)
		pg_atomic_fetch_add_u64(&slot->backlog.pending, level->added + level->pending);
	if (level->added > 0 || level->pending != 0 || level->retired != 0 || level->uncounted)
		pg_atomic_fetch_add_u64(&slot->backlog.changes, 1);
	if (level->uncounted)
		pg_atomic_write_u32(&slot->backlog.pending_approximate, 1);
	if (level->retired != 0)
		pg_atomic_fetch_add_u64(&slot->backlog.retired, level->retired);
}

static void
tell_worker(const WakeLevel *level)
{
	AcemqSlot *slot = acemq_my_slot();

	if (slot == NULL || slot->database != MyDatabaseId)
		return;

	if (level->nranges > 0)
		report_late(slot, level->ranges, level->nranges);
	if (level->nfreed > 0)
		report_freed(slot, level);
	count_level(slot, level);
	if (level->nranges > 0 || level->nfreed > 0 || level->uncounted)
		acemq_wake_worker(slot);
	if (level->ask_worker)
		acemq_ask_worker(slot);
}

/*
 * Another backend may commit the rows and know nothing of them: the worker has
 * to look for itself.  They are counted now, as if that were certain; the worker
 * counts again when no prepared transaction is left.
 */
static void
announce_prepared(const WakeLevel *level)
{
	AcemqSlot *slot = acemq_my_slot();

	if (slot == NULL || slot->database != MyDatabaseId)
		return;
	count_level(slot, level);
	pg_atomic_write_u32(&slot->commits.prepared, 1);
	acemq_wake_worker(slot);
}

/* A prepared transaction of any database, which its worker has not seen end. */
static void
report_displaced(const TransactionRows *rows)
{
	AcemqSlot *slot = acemq_slot_of(rows->database);

	if (slot == NULL)
		return;
	report_late(slot, rows->ranges, rows->nranges);
	acemq_wake_worker(slot);
}

static void
at_transaction_end(XactEvent event, void *arg)
{
	WakeLevel *level = levels;
	bool has_rows = level != NULL && level->nranges > 0;

	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			if (has_rows)
				committing_begin(level->ranges, level->nranges);
			break;
		case XACT_EVENT_COMMIT:
			levels = NULL;
			if (level == NULL)
				return;
			Assert(level->parent == NULL);
			tell_worker(level);
			if (has_rows)
				committing_end();
			if (level->wake_launcher)
				acemq_wake_launcher();
			break;
		case XACT_EVENT_PREPARE:
			levels = NULL;
			if (has_rows)
				committing_prepared(level->ranges, level->nranges, report_displaced);
			if (level != NULL && (has_rows || level->pending != 0 || level->retired != 0 || level->uncounted))
				announce_prepared(level);
			if (level != NULL)
				prepared = *level;
			break;
		case XACT_EVENT_ABORT:
			levels = NULL;
			if (has_rows)
				committing_end();
			break;
		default:
			break;
	}
}

static void
merge_into_parent(WakeLevel *child)
{
	WakeLevel *parent = child->parent;
	int i;

	for (i = 0; i < child->nranges; i++)
		ranges_add(parent->ranges, &parent->nranges, TRANSACTION_RANGES, child->ranges[i].lo, child->ranges[i].hi);
	for (i = 0; i < child->nfreed; i++)
		ranges_add(parent->freed, &parent->nfreed, TRANSACTION_RANGES, child->freed[i].lo, child->freed[i].hi);
	parent->added += child->added;
	parent->pending += child->pending;
	parent->retired += child->retired;
	parent->uncounted |= child->uncounted;
	parent->ask_worker |= child->ask_worker;
	parent->wake_launcher |= child->wake_launcher;
}

static void
at_subtransaction_end(SubXactEvent event, SubTransactionId subid, SubTransactionId parent_subid, void *arg)
{
	WakeLevel *level = levels;

	if (event != SUBXACT_EVENT_COMMIT_SUB && event != SUBXACT_EVENT_ABORT_SUB)
		return;
	if (level == NULL || level->nest_level < GetCurrentTransactionNestLevel())
		return;

	/* Nothing to merge with: the level simply becomes the parent's. */
	if (event == SUBXACT_EVENT_COMMIT_SUB &&
	    (level->parent == NULL || level->parent->nest_level < level->nest_level - 1))
	{
		level->nest_level--;
		return;
	}
	if (event == SUBXACT_EVENT_COMMIT_SUB)
		merge_into_parent(level);
	levels = level->parent;
	pfree(level);
}

/* Once per backend: a registration lasts until the backend ends. */
static void
register_callbacks(void)
{
	static bool registered = false;

	if (registered)
		return;
	RegisterXactCallback(at_transaction_end, NULL);
	RegisterSubXactCallback(at_subtransaction_end, NULL);
	registered = true;
}

static WakeLevel *
current_level(void)
{
	int nest_level = GetCurrentTransactionNestLevel();
	WakeLevel *level = levels;

	if (level != NULL && level->nest_level == nest_level)
		return level;

	register_callbacks();
	level = MemoryContextAllocZero(TopTransactionContext, sizeof(WakeLevel));
	level->nest_level = nest_level;
	level->parent = levels;
	levels = level;
	return level;
}

void
wake_note_added(int64 id)
{
	if (acemq_shared == NULL)
		return;
	current_level()->added++;
	wake_note_back(id);
}

void
wake_note_back(int64 id)
{
	WakeLevel *level;

	if (acemq_shared == NULL)
		return;
	level = current_level();
	ranges_add(level->ranges, &level->nranges, TRANSACTION_RANGES, id, id);
}

void
wake_note_freed(int64 id)
{
	WakeLevel *level;

	if (acemq_shared == NULL)
		return;
	level = current_level();
	ranges_add(level->freed, &level->nfreed, TRANSACTION_RANGES, id, id);
}

void
wake_note_change(int64 pending, int64 retired)
{
	WakeLevel *level;

	if (acemq_shared == NULL)
		return;
	level = current_level();
	level->pending += pending;
	level->retired += retired;
}

void
wake_note_uncounted(void)
{
	if (acemq_shared != NULL)
		current_level()->uncounted = true;
}

void
wake_after_commit_prepared(void)
{
	prepared.added = prepared.pending = prepared.retired = 0; /* counted at PREPARE */
	tell_worker(&prepared);
	if (prepared.wake_launcher)
		acemq_wake_launcher();
	memset(&prepared, 0, sizeof(prepared));
}

void
ask_worker_at_commit(void)
{
	if (acemq_shared != NULL)
		current_level()->ask_worker = true;
}

void
wake_launcher_at_commit(void)
{
	if (acemq_shared != NULL)
		current_level()->wake_launcher = true;
}
