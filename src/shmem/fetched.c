/*
 * fetched.c
 *		For a backend that locks rows: which ones the relay holds, and telling it of an abort.
 *
 * May depend on: shmem.h, ids.h.
 */
#include "fetched.h"

#include "base/ids.h"
#include "wake.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

/* How often a waiter makes sure that the worker it waits for still exists. */
#define LOOK_AGAIN_MS 100

/*
 * A reading that begins after ours sees our locks, so only the one that is
 * under way matters: the wait ends when the epoch has changed, not when it is
 * even.  A worker that died while reading has sent nothing of what it read.
 */
static void
wait_for_reader(AcemqSlot *slot)
{
	uint32 epoch = pg_atomic_read_u32(&slot->fetch.fetch_epoch);

	if ((epoch & 1) == 0)
		return;
	while (pg_atomic_read_u32(&slot->fetch.fetch_epoch) == epoch && slot->worker_pid != 0 &&
	       slot->database == MyDatabaseId)
		ConditionVariableTimedSleep(&slot->fetch.fetch_done, LOOK_AGAIN_MS, PG_WAIT_EXTENSION);
	ConditionVariableCancelSleep();
}

FetchedIds
fetched_now(bool sent_before)
{
	FetchedIds fetched = {0, NULL};
	AcemqSlot *slot;

	/* The caller's locks have to be visible to the relay before we read what it holds. */
	pg_memory_barrier();
	slot = acemq_my_slot();
	if (slot == NULL)
		return fetched;

	wait_for_reader(slot);
	pg_memory_barrier();

	fetched.ids = palloc(sizeof(int64) * ACEMQ_MAX_ROWS_IN_MEMORY);
	for (int i = 0; i < ACEMQ_MAX_ROWS_IN_MEMORY; i++)
	{
		uint64 entry = pg_atomic_read_u64(&slot->fetch.fetched[i]);

		if (entry != 0 && (sent_before || (entry & ACEMQ_FETCHED_BEFORE) == 0))
			fetched.ids[fetched.count++] = (int64) (entry & ~ACEMQ_FETCHED_BEFORE);
	}
	ids_sort(fetched.ids, fetched.count);
	return fetched;
}

bool
fetched_contains(const FetchedIds *fetched, int64 id)
{
	return ids_find(fetched->ids, fetched->count, id) != NULL;
}

TimestampTz
fetched_known_since(void)
{
	TimestampTz since;

	if (acemq_shared == NULL)
		return DT_NOBEGIN;
	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	since = acemq_shared->serving_since;
	LWLockRelease(acemq_shared->lock);
	return since != 0 ? since : GetCurrentTimestamp();
}

typedef struct LockedRow
{
	struct LockedRow *next;
	int nest_level;
	int64 id;
} LockedRow;

/* Innermost level first.  In TopTransactionContext, which outlives the callbacks. */
static LockedRow *locked_rows = NULL;

/* A prepared transaction keeps its locks; the worker's sweep finds what it leaves behind. */
static void
at_transaction_end(XactEvent event, void *arg)
{
	if (event == XACT_EVENT_ABORT)
		for (LockedRow *row = locked_rows; row != NULL; row = row->next)
			wake_report_late(row->id);
	if (event == XACT_EVENT_ABORT || event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE)
		locked_rows = NULL;
}

static void
at_subtransaction_end(SubXactEvent event, SubTransactionId subid, SubTransactionId parent_subid, void *arg)
{
	int nest_level = GetCurrentTransactionNestLevel();
	LockedRow *row = locked_rows;

	if (event == SUBXACT_EVENT_COMMIT_SUB)
	{
		for (; row != NULL && row->nest_level >= nest_level; row = row->next)
			row->nest_level = nest_level - 1;
	}
	else if (event == SUBXACT_EVENT_ABORT_SUB)
	{
		for (; row != NULL && row->nest_level >= nest_level; row = row->next)
			wake_report_late(row->id);
		locked_rows = row;
	}
}

void
given_back_on_abort(int64 id)
{
	static bool registered = false;
	LockedRow *row;

	/* Without shared memory there is no worker to tell. */
	if (acemq_shared == NULL)
		return;
	if (!registered)
	{
		RegisterXactCallback(at_transaction_end, NULL);
		RegisterSubXactCallback(at_subtransaction_end, NULL);
		registered = true;
	}
	row = MemoryContextAlloc(TopTransactionContext, sizeof(LockedRow));
	row->next = locked_rows;
	row->nest_level = GetCurrentTransactionNestLevel();
	row->id = id;
	locked_rows = row;
}
