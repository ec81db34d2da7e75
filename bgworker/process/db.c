/*-------------------------------------------------------------------------
 *
 * db.c
 *		The database session and the transaction bracket of our processes.
 *
 * No transaction and no snapshot may be open while bytes travel, and the
 * worker must never wait for a lock that somebody else holds: a user's
 * LOCK TABLE or a DROP EXTENSION in progress makes us skip the turn.  Both
 * rules live here, so that the relay cannot forget them.
 *
 * Holding the extension object itself (AccessShareLock) for the length of the
 * transaction means that the extension cannot vanish under us: DROP EXTENSION
 * takes AccessExclusiveLock on the same object.
 *
 * May depend on: core/base/compat.h, src/db/our_table.h.
 *
 *-------------------------------------------------------------------------
 */
#include "db.h"

#include "base/compat.h"
#include "db/our_table.h"

#ifdef __GLIBC__
#include <malloc.h>
#endif

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

static char failure[ACEMQ_ERROR_TEXT];
static bool commit_may_be_lost; /* that of the present db_run() */

/* Errors that say "not now" about the moment and nothing about the data. */
static bool
is_passing_error(int sqlerrcode)
{
	return sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE || sqlerrcode == ERRCODE_QUERY_CANCELED ||
	       sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED || sqlerrcode == ERRCODE_T_R_SERIALIZATION_FAILURE;
}

/* Lock the extension and the outbox for this transaction. */
static DbExtension
lock_extension(Oid *owner)
{
	static Oid extension = InvalidOid;
	Oid schema;
	Oid outbox;
	const char *version;

	if (!OidIsValid(extension))
		extension = get_extension_oid(ACEMQ_EXTENSION, true);
	if (!OidIsValid(extension))
		return DB_EXTENSION_ABSENT;
	if (!ConditionalLockDatabaseObject(ExtensionRelationId, extension, 0, AccessShareLock))
		return DB_BUSY;
	/* A second look after the lock tells a dropped and recreated extension from the one we found. */
	version = our_extension_version(extension);
	if (version == NULL)
	{
		extension = get_extension_oid(ACEMQ_EXTENSION, true);
		return OidIsValid(extension) ? DB_BUSY : DB_EXTENSION_ABSENT;
	}
	/* The SQL fits when it has the library's own version. */
	if (strcmp(version, ACEMQ_VERSION) != 0)
		return DB_EXTENSION_OTHER_VERSION;

	schema = get_namespace_oid(ACEMQ_SCHEMA, true);
	outbox = OidIsValid(schema) ? get_relname_relid("outbox", schema) : InvalidOid;
	if (!OidIsValid(outbox))
		return DB_BUSY;
	/* By now another table may have the name, and another owner. */
	if (!ConditionalLockRelationOid(outbox, RowExclusiveLock) || get_relname_relid("outbox", schema) != outbox)
		return DB_BUSY;
	/*
	 * Whose rights our statements run with.  The owner of the table and not of the
	 * extension: triggers and index expressions that the owner has put on the table
	 * must not get more than the owner has.
	 */
	*owner = our_table_owner(outbox);
	return OidIsValid(*owner) ? DB_EXTENSION_PRESENT : DB_BUSY;
}

DbExtension
db_check_extension(void)
{
	DbExtension result;
	Oid owner;

	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	result = lock_extension(&owner);
	PopActiveSnapshot();
	CommitTransactionCommand();
	return result;
}

DbResult
db_run(void (*work)(void *arg), void *arg, const char *activity)
{
	MemoryContext caller = CurrentMemoryContext;
	volatile DbResult result = DB_DONE;

	PG_TRY();
	{
		Oid owner = InvalidOid;
		Oid saved_user;
		int saved_context;

		SetCurrentStatementStartTimestamp();
		pgstat_report_activity(STATE_RUNNING, activity);
		StartTransactionCommand();
		PushActiveSnapshot(GetTransactionSnapshot());

		switch (lock_extension(&owner))
		{
			case DB_EXTENSION_PRESENT:
				break;
			case DB_BUSY:
				result = DB_SKIPPED;
				break;
			default:
				result = DB_GONE;
				break;
		}

		if (result == DB_DONE)
		{
			int settings = NewGUCNestLevel();

			commit_may_be_lost = false;
			GetUserIdAndSecContext(&saved_user, &saved_context);
			SetUserIdAndSecContext(owner, saved_context | SECURITY_RESTRICTED_OPERATION);
			SPI_connect();
			work(arg);
			SPI_finish();
			SetUserIdAndSecContext(saved_user, saved_context);
			/* What a trigger of the owner's has SET would stay with this session: no lock_timeout, say. */
			AtEOXact_GUC(false, settings);
			if (commit_may_be_lost)
				(void) set_config_option("synchronous_commit", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL,
				                         true, 0, false);
		}

		PopActiveSnapshot();
		CommitTransactionCommand();
	}
	PG_CATCH();
	{
		ErrorData *error;

		MemoryContextSwitchTo(caller);
		error = CopyErrorData();

		/* AbortCurrentTransaction also restores the user id and closes SPI. */
		FlushErrorState();
		AbortCurrentTransaction();
		ereport(DEBUG1, (errcode(error->sqlerrcode), errmsg_internal("acemq: turn skipped: %s", error->message)));
		result = is_passing_error(error->sqlerrcode) ? DB_SKIPPED : DB_FAILED;
		strlcpy(failure, error->message, sizeof(failure));
		FreeErrorData(error);
	}
	PG_END_TRY();

	QueryCancelPending = false; /* it came too late for this one */
	MemoryContextSwitchTo(caller);
	pgstat_report_stat(false);
	pgstat_report_activity(STATE_IDLE, NULL);
	return result;
}

void
db_report(AcemqChore chore, DbResult result)
{
	AcemqSlot *slot = acemq_my_slot();

	if (slot != NULL && (result == DB_DONE || result == DB_FAILED))
		acemq_slot_set_chore_error(slot, chore, result == DB_FAILED ? failure : "");
}

void
db_commit_may_be_lost(void)
{
	commit_may_be_lost = true;
}

const char *
db_failure(void)
{
	return failure;
}

/* ---- the session ---- */

typedef struct Setting
{
	const char *name;
	const char *value;
} Setting;

/* Of the database we are connected to.  A rename ends the worker, so it stays right. */
static char database_name[NAMEDATALEN];

/*
 * A worker gets what a user has put on the database or on the superuser's
 * role.  A read-only default, a statement timeout of a millisecond or a
 * search_path must not change what our statements do, and planner switches
 * that somebody turned off for their own queries must not slow them down.
 */
static const Setting settings[] = {
    {"role", "none"},
    {"search_path", ""},
    {"session_replication_role", "origin"},
    {"TimeZone", "UTC"},
    {"DateStyle", "ISO"},
    {"IntervalStyle", "postgres"},
    {"bytea_output", "hex"},
    {"extra_float_digits", "1"},

    /* Locks are taken conditionally; what is left (of tuples, of catalogs) may not keep us waiting. */
    {"lock_timeout", "5ms"},
    {"statement_timeout", "0"},
    {"idle_in_transaction_session_timeout", "0"},
    {"idle_session_timeout", "0"},
    {"transaction_timeout", "0"},

    {"default_transaction_isolation", "read committed"},
    {"default_transaction_read_only", "off"},
    {"default_transaction_deferrable", "off"},

    /* Durable here, but no waiting for a standby: the relay looks itself how far that one is. */
    {"synchronous_commit", "local"},
    {"temp_file_limit", "-1"},
    {"zero_damaged_pages", "off"},

    {"plan_cache_mode", "force_generic_plan"},
    {"jit", "off"},
    {"max_parallel_workers_per_gather", "0"},
    {"force_parallel_mode", "off"},
    {"debug_parallel_query", "off"},

    /*
	 * Our tables go from empty to millions of rows and back while their
	 * statistics say something else, and our plans are kept: every statement is
	 * written for an index that gives its order, so nothing else is to be
	 * considered.
	 */
    {"enable_seqscan", "off"},
    {"enable_bitmapscan", "off"},
    {"enable_sort", "off"},
    {"enable_indexscan", "on"},
    {"enable_indexonlyscan", "on"},
    {"enable_tidscan", "on"},
    {"enable_incremental_sort", "on"},
    {"enable_hashagg", "on"},
    {"enable_hashjoin", "on"},
    {"enable_mergejoin", "on"},
    {"enable_nestloop", "on"},
    {"enable_material", "on"},
    {"enable_memoize", "on"},
};

static void
handle_sigint(SIGNAL_ARGS)
{
	if (IsTransactionState())
		StatementCancelHandler(COMPAT_SIGNAL_ARGS);
}

void
session_handle_signals(void)
{
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGINT, handle_sigint);
	ConfigReloadPending = true;
	BackgroundWorkerUnblockSignals();
}

bool
session_reload_if_needed(void)
{
	if (!ConfigReloadPending)
		return false;
	ConfigReloadPending = false;
	ProcessConfigFile(PGC_SIGHUP);
	return true;
}

/* Not every version of the server knows every one of them. */
void
session_fix_settings(void)
{
	for (int i = 0; i < lengthof(settings); i++)
		if (GetConfigOption(settings[i].name, true, false) != NULL)
			SetConfigOption(settings[i].name, settings[i].value, PGC_SUSET, PGC_S_OVERRIDE);

	/*
	 * Messages are built outside transactions, in UTF-8.  Conversion there is
	 * only possible to the client's encoding, whose functions are looked up
	 * now.
	 */
	StartTransactionCommand();
	SetConfigOption("client_encoding", "UTF8", PGC_SUSET, PGC_S_OVERRIDE);
	CommitTransactionCommand();
}

/* A log_line_prefix cannot: its %d stays empty in a background worker. */
static void
name_database(void *process)
{
	errcontext("%s of database \"%s\"", (const char *) process, database_name);
}

void
session_name_messages(const char *process)
{
	static ErrorContextCallback callback;
	const char *name;

	StartTransactionCommand();
	name = get_database_name(MyDatabaseId);
	strlcpy(database_name, name != NULL ? name : "", sizeof(database_name));
	CommitTransactionCommand();

	callback.callback = name_database;
	callback.arg = unconstify(char *, process);
	callback.previous = error_context_stack;
	error_context_stack = &callback;
}

void
session_keep_memory(void)
{
#ifdef __GLIBC__
	(void) mallopt(M_MMAP_THRESHOLD, 4 * 1024 * 1024);
	(void) mallopt(M_TRIM_THRESHOLD, 8 * 1024 * 1024);
#endif
}
