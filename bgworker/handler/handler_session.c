/*
 * handler_session.c
 *		The session of a handler process.
 *
 * The process logs in as the consumer's role, so there is no other role to
 * return to and no need for a security-restricted operation, which would forbid
 * temporary tables and deferred constraints.
 */
#include "handler_session.h"

#include "consumer/schema_change.h"
#include "outbox/outbox_args.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "commands/extension.h"
#include "commands/prepare.h"
#include "commands/sequence.h"
#include "commands/trigger.h"
#include "jit/jit.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "replication/slot.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/portal.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#ifdef __GLIBC__
#include <malloc.h>
#endif

#define SAMPLE_MS 20

/* Freed memory that the process keeps for the next transaction. */
#define KEPT_HEAP (16 * 1024 * 1024)

/* Not InvalidOid if the login role has a default for the setting "role". */
static Oid initial_role;

/* A timeout does not say how much of its time was spent waiting for locks, so a timer samples that. */
static TimeoutId sampler;
static volatile sig_atomic_t samples;
static volatile sig_atomic_t samples_blocked;

/* Runs in a signal handler.  Advisory locks are the application's own affair. */
static void
take_sample(void)
{
	uint32 event = *my_wait_event_info; /* the timer can fire during exit, when MyProc is NULL */

	samples++;
	samples_blocked += event >= PG_WAIT_LOCK && event <= (PG_WAIT_LOCK | LOCKTAG_OBJECT);
}

bool
handler_session_was_blocked(void)
{
	return samples_blocked > 0 && 2 * samples_blocked >= samples;
}

void
handler_session_connect(Oid database, Oid role)
{
	bool has_citus;

#ifdef __GLIBC__
	/* By default each batch returns its memory to the kernel, and the next one faults it in again. */
	mallopt(M_MMAP_THRESHOLD, KEPT_HEAP / 2);
	mallopt(M_TRIM_THRESHOLD, KEPT_HEAP);
#endif
	schema_change_watch(database, role);
	BackgroundWorkerInitializeConnectionByOid(database, role, 0);
	initial_role = GetCurrentRoleId();
	sampler = RegisterTimeout(USER_TIMEOUT, take_sample);

	StartTransactionCommand();
	schema_change_watch_prepared();
	has_citus = OidIsValid(get_extension_oid("citus", true));
	CommitTransactionCommand();

	/*
	 * The receiver waits for durability, once for many commits.  A handler's
	 * SET LOCAL overrides this.  But Citus commits on other nodes right after
	 * our commit, so a crash must not be able to undo that.
	 */
	if (!has_citus)
		SetConfigOption("synchronous_commit", "off", PGC_USERSET, PGC_S_OVERRIDE);
	else if (synchronous_commit < SYNCHRONOUS_COMMIT_ON)
		SetConfigOption("synchronous_commit", "on", PGC_USERSET, PGC_S_OVERRIDE);
}

void
handler_session_limit(int64 microseconds)
{
	enable_timeout_after(STATEMENT_TIMEOUT, (int) (microseconds / 1000));
}

/* A timeout or cancel that comes too late must not hit the next transaction. */
static void
forget_cancel(void)
{
	const DisableTimeoutParams timers[] = {{STATEMENT_TIMEOUT, false}, {sampler, false}};

	disable_timeouts(timers, lengthof(timers));
	QueryCancelPending = false;
}

/* The parts of DISCARD ALL that need no transaction, except for advisory locks.  True if the others are needed. */
static inline bool
reset_quickly(void)
{
	outbox_context_set(NULL);
	ResetAllOptions();
	ResetSequenceCaches();
	DropAllPreparedStatements();
	PortalHashTableDeleteAll();
	return (MyXactFlags & XACT_FLAGS_ACCESSEDTEMPNAMESPACE) != 0 || GetSessionUserId() != GetAuthenticatedUserId() ||
	       GetCurrentRoleId() != initial_role;
}

/* The other parts: the role and the temporary objects. */
static void
reset_in_transaction(void)
{
	SetPGVariable("session_authorization", NIL, false);
	SetPGVariable("role", NIL, false);
	PushActiveSnapshot(GetTransactionSnapshot());
	ResetTempTableNamespace();
	PopActiveSnapshot();
}

/* Like DISCARD ALL, but cached plans stay, and the parts that need a transaction run only when needed. */
static void
reset_session(void)
{
	LockReleaseSession(USER_LOCKMETHOD);
	if (!reset_quickly())
		return;

	HOLD_CANCEL_INTERRUPTS();
	StartTransactionCommand();
	reset_in_transaction();
	CommitTransactionCommand();
	RESUME_CANCEL_INTERRUPTS();
}

void
handler_session_end_call(CommitMode *strongest)
{
	/* As at a commit, where a cursor WITH HOLD is read to its end, and may queue more triggers. */
	do
		AfterTriggerFireDeferred();
	while (PreCommit_Portals(false));

	/* Beginning anew forgets SET CONSTRAINTS, and the events that have fired. */
	AfterTriggerEndXact(true);
	AfterTriggerBeginXact();

	if (XactReadOnly)
		ereport(ERROR, (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
		                errmsg("the handler has made the transaction of a batch read-only"),
		                errhint("acemq repeats that call alone.")));
	if (synchronous_commit > strongest->level)
		*strongest = (CommitMode){synchronous_commit, GetConfigOption("synchronous_commit", false, false)};
	if (reset_quickly())
		reset_in_transaction();

	/* A handler that is not VOLATILE takes no snapshot of its own. */
	CommandCounterIncrement();
	PopActiveSnapshot();
	PushActiveSnapshot(GetTransactionSnapshot());
}

void
handler_session_set_commit_mode(const CommitMode *mode)
{
	if (mode->level > synchronous_commit)
		SetConfigOption("synchronous_commit", mode->name, PGC_USERSET, PGC_S_SESSION);
}

/* What a client backend does after an error.  Returns the error, in the current memory context. */
static ErrorData *
recover(void)
{
	ErrorData *error;

	HOLD_INTERRUPTS();
	error = CopyErrorData();
	FlushErrorState();
	AbortOutOfAnyTransaction();
	PortalErrorCleanup();
	if (MyReplicationSlot != NULL)
		ReplicationSlotRelease();
	jit_reset_after_error();
	RESUME_INTERRUPTS();
	return error;
}

ErrorData *
handler_session_transact(bool (*work)(void *), void *argument)
{
	MemoryContext caller = CurrentMemoryContext;
	ErrorData *volatile error = NULL;

	PG_TRY();
	{
		bool commit;

		SetCurrentStatementStartTimestamp();
		samples = samples_blocked = 0;
		enable_timeout_every(sampler, TimestampTzPlusMilliseconds(GetCurrentStatementStartTimestamp(), SAMPLE_MS),
		                     SAMPLE_MS);
		StartTransactionCommand();

		/* Outside a transaction block, Citus commits a single-shard write at once. */
		BeginImplicitTransactionBlock();
		MemoryContextSwitchTo(caller);
		PushActiveSnapshot(GetTransactionSnapshot());
		commit = work(argument);
		PopActiveSnapshot();
		EndImplicitTransactionBlock();
		if (commit)
			CommitTransactionCommand();
		else
			AbortCurrentTransaction();
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(caller);
		error = recover();
	}
	PG_END_TRY();

	forget_cancel();
	reset_session();
	MemoryContextSwitchTo(caller);
	return error;
}
