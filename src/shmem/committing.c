/*
 * committing.c
 *		The outbox ids of transactions that are committing, or prepared.
 *
 * A commit is visible before its backend can report the ids that the worker's scan
 * has passed (wake.c), and COMMIT PREPARED may not know them at all.  Meanwhile the
 * worker could read and send a later message of the same lane.  So a transaction
 * lists its ids here before it can become visible.  The worker takes each one that
 * its snapshot shows, and waits for none.
 *
 * There is an entry for each PGPROC, which includes those of prepared transactions.
 * Only the owner of that PGPROC writes the rows, and only while the xid is invalid.
 * It reports them as late before it clears a committed xid, so the worker must read
 * those reports after this list.
 */
#include "committing.h"

#include "access/twophase.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "storage/shmem.h"
#include "utils/snapmgr.h"

#include "base/compat.h"

typedef struct Entry
{
	pg_atomic_uint32 xid; /* invalid: the entry is free */
	TransactionRows rows;
} Entry;

static Entry *entries;

static int
entry_count(void)
{
	return MaxBackends + NUM_AUXILIARY_PROCS + max_prepared_xacts;
}

Size
committing_memory_size(void)
{
	return mul_size(entry_count(), sizeof(Entry));
}

void
committing_make_memory(void)
{
	bool found;

	entries = ShmemInitStruct("acemq committing", committing_memory_size(), &found);
	for (int i = 0; !found && i < entry_count(); i++)
		pg_atomic_init_u32(&entries[i].xid, InvalidTransactionId);
}

/* ---- a transaction ---- */

static Entry *
entry_of(const PGPROC *proc)
{
	Assert(compat_proc_number(proc) < entry_count());
	return &entries[compat_proc_number(proc)];
}

/* The exchange is a full barrier. */
static void
clear_entry(Entry *entry)
{
	(void) pg_atomic_exchange_u32(&entry->xid, InvalidTransactionId);
}

static void
fill_entry(Entry *entry, const AcemqRange *ranges, int nranges)
{
	entry->rows.database = MyDatabaseId;
	entry->rows.nranges = nranges;
	memcpy(entry->rows.ranges, ranges, sizeof(AcemqRange) * nranges);
	pg_write_barrier();
	pg_atomic_write_u32(&entry->xid, GetTopTransactionIdIfAny());
}

void
committing_begin(const AcemqRange *ranges, int nranges)
{
	fill_entry(entry_of(MyProc), ranges, nranges);
}

void
committing_end(void)
{
	clear_entry(entry_of(MyProc));
}

/* No session can commit it before our callbacks have run. */
void
committing_prepared(const AcemqRange *ranges, int nranges, RowsReader displaced)
{
	Entry *entry = entry_of(compat_prepared_proc(GetTopFullTransactionIdIfAny()));

	if (TransactionIdIsValid(pg_atomic_read_u32(&entry->xid)))
		displaced(&entry->rows);
	clear_entry(entry);
	fill_entry(entry, ranges, nranges);
}

/* ---- the worker ---- */

void
committing_take_ended(Snapshot snapshot, RowsReader reader)
{
	for (int i = 0; i < entry_count(); i++)
	{
		uint32 xid = pg_atomic_read_u32(&entries[i].xid);
		TransactionRows rows;

		if (!TransactionIdIsValid(xid) || XidInMVCCSnapshot(xid, snapshot))
			continue;
		pg_read_barrier();
		rows = entries[i].rows;
		/* The copy is whole if the xid is still there. */
		if (rows.database == MyDatabaseId &&
		    pg_atomic_compare_exchange_u32(&entries[i].xid, &xid, InvalidTransactionId))
			reader(&rows);
	}
}

bool
committing_lists(TransactionId xid)
{
	for (int i = 0; i < entry_count(); i++)
		if (pg_atomic_read_u32(&entries[i].xid) == xid)
			return true;
	return false;
}
