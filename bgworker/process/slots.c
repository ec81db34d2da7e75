/*-------------------------------------------------------------------------
 *
 * slots.c
 *		Who a slot belongs to, and who gets the next free background worker.
 *
 * May depend on: src/shmem/shmem.h, src/config/guc.h.
 *
 *-------------------------------------------------------------------------
 */
#include "slots.h"

#include "config/guc.h"

#include <signal.h>

#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/timestamp.h"

/* A waiter that is stuck, for example while it connects to the broker, must not hold up those behind it. */
#define WAITER_TIMEOUT_MS (5 * SLOT_QUEUE_RENEW_MS)

static AcemqSlot *attached = NULL;
static volatile sig_atomic_t end_was_requested = false;

/* Backends find a slot by its database without a lock, so that is written last. */
static AcemqSlot *
free_slot_for(Oid database)
{
	for (int i = 0; i < acemq_shared->nslots; i++)
	{
		AcemqSlot *slot = &acemq_shared->slots[i];

		if (!OidIsValid(slot->database))
		{
			acemq_slot_reset(slot);
			slot->finding = ACEMQ_FOUND_NOTHING_YET;
			pg_write_barrier();
			slot->database = database;
			return slot;
		}
	}
	return NULL;
}

AcemqSlot *
slot_begin_launch(Oid database)
{
	AcemqSlot *slot = NULL;

	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	if (!acemq_is_held(database))
	{
		slot = acemq_slot_of(database);
		if (slot == NULL)
			slot = free_slot_for(database);
	}
	if (slot != NULL)
	{
		slot->launched = true;
		slot->last_pid = 0;
		slot->ended_on_request = false;
		if (slot->finding != ACEMQ_FOUND_SERVED)
			slot->finding = ACEMQ_FOUND_NOTHING_YET;
	}
	LWLockRelease(acemq_shared->lock);
	return slot;
}

AcemqFinding
slot_end_launch(AcemqSlot *slot, bool *on_request)
{
	AcemqFinding finding;

	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	slot->launched = false;
	*on_request = slot->ended_on_request;
	finding = slot->finding;
	LWLockRelease(acemq_shared->lock);

	ConditionVariableBroadcast(&acemq_shared->worker_gone);
	return finding;
}

void
slot_free(AcemqSlot *slot)
{
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	slot->database = InvalidOid;
	slot->finding = ACEMQ_FOUND_NOTHING_YET;
	LWLockRelease(acemq_shared->lock);

	/* Nobody will settle anything here any more: let those who wait for it look again. */
	ConditionVariableBroadcast(&slot->progress);
}

static int
count_served(void)
{
	int count = 0;

	for (int i = 0; i < acemq_shared->nslots; i++)
		if (OidIsValid(acemq_shared->slots[i].database) && acemq_shared->slots[i].finding == ACEMQ_FOUND_SERVED)
			count++;
	return count;
}

int
slot_free_seats(void)
{
	int result;

	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	result = Max(acemq_max_databases - count_served(), 0);
	LWLockRelease(acemq_shared->lock);
	return result;
}

/*
 * The entries of `fetched` stay: their rows may be on the wire, and until the
 * next worker has looked nobody may be told that they are not.  Reading rows,
 * however, has ended with us.
 */
static void
detach(int code, Datum arg)
{
	AcemqSlot *slot = attached;

	if (slot != NULL)
	{
		attached = NULL;
		LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
		slot->worker_pid = 0;
		slot->worker_latch = NULL;
		acemq_shared->waiters[slot - acemq_shared->slots].ticket = 0;
		slot->ended_on_request |= end_was_requested;
		LWLockRelease(acemq_shared->lock);

		if (pg_atomic_read_u32(&slot->fetch.fetch_epoch) % 2 == 1)
		{
			pg_atomic_fetch_add_u32(&slot->fetch.fetch_epoch, 1);
			ConditionVariableBroadcast(&slot->fetch.fetch_done);
		}
		pg_atomic_write_u64(&slot->relay.in_flight, 0);
		consumer_stats_worker_ended(&slot->consumers);
		pg_atomic_write_u32(&slot->worker_settings, 0); /* the next one may have others */
		if (slot->finding != ACEMQ_FOUND_FENCED)
			acemq_slot_set_state(slot, ACEMQ_STATE_STARTING);
	}
	acemq_nudge_launcher();
}

/*
 * Called before the process connects to its database: registered first, the
 * detaching runs last, when the transaction that was open has been aborted.
 * So a successor never meets the locks of its predecessor.
 */
AcemqSlot *
slot_attach(Oid database)
{
	AcemqSlot *slot;

	before_shmem_exit(detach, (Datum) 0);

	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	slot = acemq_slot_of(database);
	if (slot != NULL && slot->launched && slot->worker_pid == 0 && !acemq_is_held(database))
	{
		/* Whatever asked us to look again before this point, we are about to look. */
		pg_atomic_write_u32(&slot->leave, 0);
		/* What was true of the one before it is not of this one. */
		acemq_slot_set_state(slot, ACEMQ_STATE_STARTING);
		acemq_slot_set_scheduler_state(slot, ACEMQ_SCHEDULER_DISCONNECTED);
		slot->worker_latch = MyLatch;
		slot->worker_started_at = GetCurrentTimestamp();
		pg_write_barrier(); /* acemq.doctor() reads the two without the lock */
		slot->worker_pid = slot->last_pid = MyProcPid;
		attached = slot;
	}
	LWLockRelease(acemq_shared->lock);
	return attached;
}

void
slot_note_request(void)
{
	end_was_requested = true;
}

/*
 * The launcher allows only so many workers at a time that have not reported.
 * A database that was served keeps its seat while its extension is busy.
 */
void
slot_report(AcemqSlot *slot, AcemqFinding finding)
{
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	if (finding != ACEMQ_FOUND_BUSY || slot->finding != ACEMQ_FOUND_SERVED)
		slot->finding = finding;
	LWLockRelease(acemq_shared->lock);
	acemq_nudge_launcher();
}

bool
slot_take_seat(AcemqSlot *slot)
{
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	if (slot->finding != ACEMQ_FOUND_SERVED)
		slot->finding = count_served() < acemq_max_databases ? ACEMQ_FOUND_SERVED : ACEMQ_FOUND_OVER_LIMIT;
	LWLockRelease(acemq_shared->lock);
	acemq_nudge_launcher();
	return slot->finding == ACEMQ_FOUND_SERVED;
}

/* This process's entry, which only it writes. */
static AcemqWaiter *
own_waiter(void)
{
	return &acemq_shared->waiters[attached != NULL ? attached - acemq_shared->slots : acemq_shared->nslots];
}

/* The head of the queue, or NULL.  Call with the lock held. */
static AcemqWaiter *
first_waiter(TimestampTz now)
{
	AcemqWaiter *first = NULL;

	for (int i = 0; i <= acemq_shared->nslots; i++)
	{
		AcemqWaiter *waiter = &acemq_shared->waiters[i];

		if (waiter->ticket != 0 && (first == NULL || waiter->ticket < first->ticket) &&
		    !TimestampDifferenceExceeds(waiter->renewed_at, now, WAITER_TIMEOUT_MS))
			first = waiter;
	}
	return first;
}

void
slot_queue_set(bool waiting, TimestampTz now)
{
	AcemqWaiter *own = own_waiter();
	AcemqWaiter *before;
	AcemqWaiter *after;

	if (!waiting && own->ticket == 0)
		return;

	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	before = first_waiter(now);
	if (!waiting)
		own->ticket = 0;
	else if (own->ticket == 0)
		own->ticket = ++acemq_shared->last_ticket;
	own->renewed_at = now;
	after = first_waiter(now);

	/* Wake a new head.  When a queue forms, wake all workers, so that they dismiss their idle handlers. */
	for (int i = 0; i < acemq_shared->nslots && after != before; i++)
		if ((before == NULL || after == &acemq_shared->waiters[i]) && acemq_shared->slots[i].worker_latch != NULL)
			SetLatch(acemq_shared->slots[i].worker_latch);
	LWLockRelease(acemq_shared->lock);
}

bool
slot_queue_must_yield(TimestampTz now)
{
	const AcemqWaiter *first;

	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	first = first_waiter(now);
	LWLockRelease(acemq_shared->lock);
	return first != NULL && first != own_waiter();
}
