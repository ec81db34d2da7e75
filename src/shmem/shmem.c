/*-------------------------------------------------------------------------
 *
 * shmem.c
 *		The seam between ordinary backends and our own processes: making the
 *		shared memory, finding a slot, waking, what a worker shows of itself.
 *
 * May depend on: committing.h, guc.h, text.h.
 *
 *-------------------------------------------------------------------------
 */
#include "shmem.h"

#include "base/text.h"
#include "committing.h"
#include "config/guc.h"

#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/procarray.h"
#include "storage/shmem.h"
#include "utils/timestamp.h"

#define TRANCHE_NAME "acemq"

AcemqShared *acemq_shared = NULL;

static shmem_request_hook_type previous_request_hook = NULL;
static shmem_startup_hook_type previous_startup_hook = NULL;

static void request_memory(void);
static void make_memory(void);
static void first_init(AcemqShared *shared);
static int slot_count(void);
static Size memory_size(void);
static void note_blocked(AcemqSlot *slot, bool begins, TimestampTz now);

void
acemq_shmem_init(void)
{
	previous_request_hook = shmem_request_hook;
	shmem_request_hook = request_memory;
	previous_startup_hook = shmem_startup_hook;
	shmem_startup_hook = make_memory;
}

static void
request_memory(void)
{
	if (previous_request_hook)
		previous_request_hook();
	RequestAddinShmemSpace(memory_size());
	RequestAddinShmemSpace(committing_memory_size());
	RequestNamedLWLockTranche(TRANCHE_NAME, 1);
}

/* After a crash of any backend the postmaster comes here again, with fresh memory. */
static void
make_memory(void)
{
	bool found;

	if (previous_startup_hook)
		previous_startup_hook();

	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	acemq_shared = ShmemInitStruct("acemq", memory_size(), &found);
	if (!found)
		first_init(acemq_shared);
	committing_make_memory();
	LWLockRelease(AddinShmemInitLock);
}

/* Seats for served databases, and room beside them for workers that only look. */
static int
slot_count(void)
{
	return acemq_max_databases + ACEMQ_PROBES;
}

static Size
memory_size(void)
{
	return add_size(offsetof(AcemqShared, slots), mul_size(slot_count(), sizeof(AcemqSlot)));
}

static void
first_init(AcemqShared *shared)
{
	memset(shared, 0, memory_size());
	shared->lock = &GetNamedLWLockTranche(TRANCHE_NAME)->lock;
	pg_atomic_init_u32(&shared->rescan, 0);
	ConditionVariableInit(&shared->worker_gone);
	SpinLockInit(&shared->request_mutex);
	shared->nslots = slot_count();

	for (int i = 0; i < shared->nslots; i++)
	{
		AcemqSlot *slot = &shared->slots[i];

		SpinLockInit(&slot->commits.late_mutex);
		LWLockInitialize(&slot->texts.text_lock, shared->lock->tranche);
		LWLockInitialize(&slot->consumers.lock, shared->lock->tranche);
		ConditionVariableInit(&slot->fetch.fetch_done);
		ConditionVariableInit(&slot->progress);
		acemq_slot_reset(slot);
	}
}

/*
 * A backend of the slot's former database may still hold a pointer to it and
 * read a counter here; it sees the old value or zero, which is why the locks
 * and condition variables are left alone.
 */
void
acemq_slot_reset(AcemqSlot *slot)
{
	/* These parts begin as zeros, as in acemq-relay, so that a new counter or gauge needs no line here. */
	memset(&slot->backlog, 0, sizeof(slot->backlog));
	memset(&slot->housekeeping, 0, sizeof(slot->housekeeping));
	memset(&slot->relay, 0, sizeof(slot->relay));
	memset(&slot->scheduler, 0, sizeof(slot->scheduler));
	memset(&slot->lags, 0, sizeof(slot->lags));
	memset(&slot->by_target, 0, sizeof(slot->by_target));
	memset(&slot->series, 0, sizeof(slot->series));
	SpinLockInit(&slot->series.append_mutex);
	pg_atomic_init_u32(&slot->backlog.pending_approximate, 1);

	pg_atomic_init_u64(&slot->commits.scan_cursor, 0);
	pg_atomic_init_u32(&slot->commits.prepared, 0);
	for (int i = 0; i < lengthof(slot->fetch.fetched); i++)
		pg_atomic_init_u64(&slot->fetch.fetched[i], 0);
	pg_atomic_init_u32(&slot->fetch.fetch_epoch, 0);
	pg_atomic_init_u32(&slot->leave, 0);
	pg_atomic_init_u32(&slot->wake, 0);
	pg_atomic_init_u32(&slot->state, ACEMQ_STATE_STARTING);
	pg_atomic_init_u64(&slot->state_since, 0);
	pg_atomic_init_u32(&slot->retry_now, 0);
	pg_atomic_init_u32(&slot->topology_repeated, 0);
	pg_atomic_init_u64(&slot->topology_requested, 0);
	pg_atomic_init_u64(&slot->topology_served, 0);
	pg_atomic_init_u32(&slot->worker_settings, 0);
	pg_atomic_init_u32(&slot->worker_url_hash, 0);

	pg_atomic_init_u32(&slot->consumers.changed, 0);
	pg_atomic_init_u32(&slot->consumers.nchanges, 0);
	pg_atomic_init_u32(&slot->consumers.handlers, 0);
	LWLockAcquire(&slot->consumers.lock, LW_EXCLUSIVE);
	slot->consumers.count = 0;
	LWLockRelease(&slot->consumers.lock);

	SpinLockAcquire(&slot->commits.late_mutex);
	slot->commits.nlate = 0;
	slot->commits.nfreed = 0;
	SpinLockRelease(&slot->commits.late_mutex);

	LWLockAcquire(&slot->texts.text_lock, LW_EXCLUSIVE);
	slot->texts.broker[0] = slot->texts.last_error[0] = slot->texts.connection_error[0] = slot->texts.held_by[0] = '\0';
	slot->texts.scheduler_problem[0] = '\0';
	memset(slot->texts.chore_errors, 0, sizeof(slot->texts.chore_errors));
	slot->texts.last_error_at = slot->texts.connection_error_at = 0;
	slot->texts.blocked_us = 0;
	slot->texts.blocked_at = 0;
	LWLockRelease(&slot->texts.text_lock);
}

AcemqSlot *
acemq_slot_of(Oid database)
{
	if (acemq_shared == NULL || !OidIsValid(database))
		return NULL;
	for (int i = 0; i < acemq_shared->nslots; i++)
		if (acemq_shared->slots[i].database == database)
			return &acemq_shared->slots[i];
	return NULL;
}

/* Looked up again only when the slot was given to another database meanwhile. */
AcemqSlot *
acemq_my_slot(void)
{
	static AcemqSlot *cached = NULL;

	if (cached == NULL || cached->database != MyDatabaseId)
		cached = acemq_slot_of(MyDatabaseId);
	return cached;
}

bool
acemq_is_fenced(void)
{
	AcemqSlot *slot = acemq_my_slot();
	bool fenced = false;

	if (slot != NULL)
		return slot->finding == ACEMQ_FOUND_FENCED;
	if (acemq_shared == NULL)
		return false;
	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	for (int i = 0; i < acemq_shared->nfenced && !fenced; i++)
		fenced = acemq_shared->fenced[i] == MyDatabaseId;
	LWLockRelease(acemq_shared->lock);
	return fenced;
}

AcemqState
acemq_my_state(void)
{
	AcemqSlot *slot = acemq_my_slot();

	if (acemq_shared == NULL)
		return ACEMQ_STATE_NEEDS_RESTART;
	if (slot != NULL && slot->worker_pid != 0)
		return (AcemqState) pg_atomic_read_u32(&slot->state);
	return acemq_is_fenced() ? ACEMQ_STATE_FENCED : ACEMQ_STATE_STARTING;
}

/*
 * The latch is that of a PGPROC, so one that was just recycled costs somebody
 * a needless wake-up and nothing else.
 */
static void
set_worker_latch(AcemqSlot *slot)
{
	Latch *latch = *(Latch *volatile *) &slot->worker_latch;

	if (latch != NULL)
		SetLatch(latch);
}

/*
 * Only the first of many commits pays for the signal: a flag that is already
 * set will be seen, because the worker clears it before it reads the table.
 * While it has no broker to send to it leaves the flag set, and one commit per poll pays.
 */
void
acemq_wake_worker(AcemqSlot *slot)
{
	if (pg_atomic_fetch_or_u32(&slot->wake, ACEMQ_WAKE_ROWS) == 0)
		set_worker_latch(slot);
}

void
acemq_ask_worker(AcemqSlot *slot)
{
	pg_atomic_fetch_or_u32(&slot->wake, ACEMQ_WAKE_ASKED);
	set_worker_latch(slot);
}

/* Not by way of the wake flag: a worker with nothing to relay does not look at that one. */
void
acemq_ask_to_leave(AcemqSlot *slot)
{
	pg_atomic_write_u32(&slot->leave, 1);
	pg_memory_barrier();
	set_worker_latch(slot);
	acemq_nudge_launcher();
}

void
acemq_wake_launcher(void)
{
	acemq_wake_launcher_for(MyDatabaseId);
}

void
acemq_wake_launcher_for(Oid database)
{
	if (acemq_shared == NULL)
		return;
	if (OidIsValid(database))
	{
		SpinLockAcquire(&acemq_shared->request_mutex);
		if (acemq_shared->nrequests < ACEMQ_REQUESTS)
			acemq_shared->requests[acemq_shared->nrequests] = database;
		if (acemq_shared->nrequests <= ACEMQ_REQUESTS)
			acemq_shared->nrequests++;
		SpinLockRelease(&acemq_shared->request_mutex);
	}
	pg_atomic_write_u32(&acemq_shared->rescan, 1);
	acemq_nudge_launcher();
}

void
acemq_nudge_launcher(void)
{
	Latch *latch;

	/* The change has to be there before the launcher wakes; SetLatch() has a barrier of its own. */
	latch = *(Latch *volatile *) &acemq_shared->launcher_latch;
	if (latch != NULL)
		SetLatch(latch);
}

static void
note_blocked(AcemqSlot *slot, bool begins, TimestampTz now)
{
	LWLockAcquire(&slot->texts.text_lock, LW_EXCLUSIVE);
	if (slot->texts.blocked_at != 0)
		slot->texts.blocked_us += Max(now - slot->texts.blocked_at, 0);
	slot->texts.blocked_at = begins ? now : 0;
	LWLockRelease(&slot->texts.text_lock);
}

int64
acemq_slot_blocked_us(AcemqSlot *slot)
{
	int64 blocked;

	LWLockAcquire(&slot->texts.text_lock, LW_SHARED);
	blocked = slot->texts.blocked_us;
	if (slot->texts.blocked_at != 0)
		blocked += Max(GetCurrentTimestamp() - slot->texts.blocked_at, 0);
	LWLockRelease(&slot->texts.text_lock);
	return blocked;
}

void
acemq_slot_set_state(AcemqSlot *slot, AcemqState state)
{
	AcemqState before = (AcemqState) pg_atomic_read_u32(&slot->state);
	TimestampTz now;

	if (before == state)
		return;
	now = GetCurrentTimestamp();
	if (before == ACEMQ_STATE_BLOCKED || state == ACEMQ_STATE_BLOCKED)
		note_blocked(slot, state == ACEMQ_STATE_BLOCKED, now);
	pg_atomic_write_u64(&slot->state_since, now);
	pg_atomic_write_u32(&slot->state, state);
	ConditionVariableBroadcast(&slot->progress);
}

uint32
acemq_url_hash(void)
{
	const char *url = acemq_url ? acemq_url : "";

	return hash_bytes((const unsigned char *) url, (int) strlen(url));
}

void
acemq_slot_note_settings(AcemqSlot *slot)
{
	uint32 settings = ACEMQ_WORKER_READ_SETTINGS;

	if (acemq_url != NULL && acemq_url[strspn(acemq_url, " \t\r\n")] != '\0')
		settings |= ACEMQ_WORKER_HAS_URL;
	if (acemq_relay)
		settings |= ACEMQ_WORKER_RELAY_ON;
	pg_atomic_write_u32(&slot->worker_url_hash, acemq_url_hash());
	pg_atomic_write_u32(&slot->worker_settings, settings);
	ConditionVariableBroadcast(&slot->progress);
}

/* Masked in any other encoding, whatever converts: a client's own encoding may not have it, and status is for all. */
static char *
to_server(const char *text)
{
	char *copy = pstrdup(text);

	if (GetDatabaseEncoding() != PG_UTF8)
		server_text_mask(copy);
	return copy;
}

SlotTexts
slot_texts(AcemqSlot *slot)
{
	SlotTexts texts;

	LWLockAcquire(&slot->texts.text_lock, LW_SHARED);
	texts.broker = to_server(slot->texts.broker);
	texts.last_error = texts.row_error = to_server(slot->texts.last_error);
	texts.last_error_at = texts.row_error_at = slot->texts.last_error_at;
	texts.connection_error = to_server(slot->texts.connection_error);
	texts.connection_error_at = slot->texts.connection_error_at;
	texts.held_by = to_server(slot->texts.held_by);
	texts.scheduler_problem = to_server(slot->texts.scheduler_problem);
	for (int chore = 0; chore < CHORES; chore++)
		texts.chore_errors[chore] = to_server(slot->texts.chore_errors[chore]);
	LWLockRelease(&slot->texts.text_lock);

	if (texts.connection_error_at > texts.last_error_at)
	{
		texts.last_error = texts.connection_error;
		texts.last_error_at = texts.connection_error_at;
	}
	return texts;
}

/*
 * Holds: a backend asks that a database's worker stays away.
 *
 * The launcher looks for a hold and marks a slot as launched under one lock,
 * so after a hold has been placed either no worker of that database exists
 * and none will, or the slot says there is one to wait for.
 */

bool
acemq_hold_place(Oid database, int nest_level)
{
	AcemqHold *hold = NULL;

	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; i < ACEMQ_HOLDS && hold == NULL; i++)
		if (!OidIsValid(acemq_shared->holds[i].database))
			hold = &acemq_shared->holds[i];
	if (hold != NULL)
	{
		hold->database = database;
		hold->holder = MyProcPid;
		hold->nest_level = nest_level;
	}
	LWLockRelease(acemq_shared->lock);
	return hold != NULL;
}

void
acemq_hold_release(int nest_level)
{
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; i < ACEMQ_HOLDS; i++)
	{
		AcemqHold *hold = &acemq_shared->holds[i];

		if (hold->holder == MyProcPid && hold->nest_level >= nest_level)
			memset(hold, 0, sizeof(*hold));
	}
	LWLockRelease(acemq_shared->lock);
	acemq_nudge_launcher();
}

void
acemq_hold_reparent(int nest_level)
{
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; i < ACEMQ_HOLDS; i++)
	{
		AcemqHold *hold = &acemq_shared->holds[i];

		if (hold->holder == MyProcPid && hold->nest_level >= nest_level)
			hold->nest_level = nest_level - 1;
	}
	LWLockRelease(acemq_shared->lock);
}

bool
acemq_is_held(Oid database)
{
	for (int i = 0; i < ACEMQ_HOLDS; i++)
		if (acemq_shared->holds[i].database == database)
			return true;
	return false;
}

void
acemq_hold_drop_dead(void)
{
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; i < ACEMQ_HOLDS; i++)
	{
		AcemqHold *hold = &acemq_shared->holds[i];

		if (OidIsValid(hold->database) && BackendPidGetProc(hold->holder) == NULL)
			memset(hold, 0, sizeof(*hold));
	}
	LWLockRelease(acemq_shared->lock);
}
