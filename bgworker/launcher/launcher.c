/*-------------------------------------------------------------------------
 *
 * launcher.c
 *		The process that starts and restarts the workers, one per cluster.
 *
 * Connected to no database, so it is in nobody's way.  Each turn it looks at
 * what has changed (databases, requests, holds, workers that ended) and moves
 * every database along the edges drawn in bgworker/README.md; then it sleeps
 * until something is due or its latch is set.
 * pg_database, a shared catalog, is read with the heap's own functions.
 *
 * A worker the server started for us has a handle, and the server tells us
 * when it has ended.  One that outlived an earlier launcher has none: it is
 * known by its process id in the slot.
 *
 * A worker that is to go is asked to; one that does not hear it gets SIGTERM
 * and nothing harder, which the server would take for a crash.  When the launcher itself ends its workers go on, and the next
 * launcher adopts them.
 *
 * May depend on: exporter.h, db.h, slots.h, wait.h, src/shmem/shmem.h, src/config/guc.h.
 *
 *-------------------------------------------------------------------------
 */
#include "base/acemq.h"

#include "config/guc.h"
#include "exporter/exporter.h"
#include "fence/restored.h"
#include "process/db.h"
#include "process/slots.h"
#include "process/wait.h"
#include "shmem/shmem.h"

#include <signal.h>

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define SCAN_INTERVAL_MS 60000
/* pg_database was locked. */
#define RETRY_INTERVAL_MS 5000
/* Things nobody tells us about: a hold whose owner vanished, the end of an adopted worker. */
#define WATCH_INTERVAL_MS 200

/* A worker that ends in error sooner than this is started again with growing delay. */
#define YOUNG_MS       60000
#define FIRST_DELAY_MS 1000
#define LAST_DELAY_MS  30000
/* The same of one that could not even look whether there is an extension: maybe nobody can connect to that database. */
#define LAST_LOOK_DELAY_MS 300000

/* A worker that was asked for by an earlier launcher either attaches within this time or never will. */
#define ADOPTION_MS 10000

/* datconnlimit of a database whose DROP was interrupted; older minor releases do not name it. */
#define CONNLIMIT_OF_INVALID (-2)

/* The states and what leads from one to the other are drawn in bgworker/README.md. */
typedef enum DatabaseState
{
	DATABASE_DUE,       /* a worker is to be started at start_at */
	DATABASE_LAUNCHED,  /* the server was asked for a worker, which has not been seen to end */
	DATABASE_ABSENT,    /* no extension there: until somebody says that there is */
	DATABASE_FENCED,    /* a copy: until somebody says that it may relay */
	DATABASE_OVER_LIMIT /* extension is there, but acemq.max_databases others are served */
} DatabaseState;

typedef struct Database
{
	dlist_node node;
	Oid oid;
	char name[NAMEDATALEN];
	bool listed; /* in pg_database and open to connections when last looked */
	bool held;   /* somebody wants it for himself: as of the last turn */
	DatabaseState state;
	AcemqSlot *slot; /* NULL: none */

	/* while a worker is launched */
	BackgroundWorkerHandle *handle; /* NULL: an earlier launcher started it */
	pid_t adopted_pid;              /* then: its process id as far as known */
	TimestampTz launched_at;
	TimestampTz asked_to_leave_at; /* 0: it has not been, as far as known */
	bool terminated;               /* it got SIGTERM */
	bool asked_again;              /* somebody asked for a worker meanwhile: its finding may be out of date */

	/* while due */
	TimestampTz start_at;
	int young_deaths; /* errors in a row that came soon after a start */

	bool limit_reported;
} Database;

typedef enum LaunchResult
{
	LAUNCH_DONE,     /* DATABASE_LAUNCHED now */
	LAUNCH_NOT_NOW,  /* held, or all slots are taken */
	LAUNCH_EXHAUSTED /* max_worker_processes is reached */
} LaunchResult;

/* In the order of pg_database; entries live in TopMemoryContext. */
static dlist_head databases = DLIST_STATIC_INIT(databases);
static TimestampTz now;
static TimestampTz next_scan = 0;
static TimestampTz wake_at;

/* Entry point of the process; src/acemq.c registers it by name. */
extern PGDLLEXPORT void acemq_launcher_main(Datum arg);

/* A template is copied, and a database closed to connections is closed for a reason: no worker may sit there. */
static bool
may_connect(Form_pg_database row)
{
	return row->datallowconn && !row->datistemplate && row->datconnlimit != CONNLIMIT_OF_INVALID;
}

static Database *
databases_find(Oid oid)
{
	dlist_iter iter;

	dlist_foreach (iter, &databases)
	{
		Database *database = dlist_container(Database, node, iter.cur);

		if (database->oid == oid)
			return database;
	}
	return NULL;
}

/*
 * Their workers are started in this order: where there is no room for all, a
 * copy must not come before the database that it was made of.
 */
static void
insert_by_age(Database *database)
{
	dlist_iter iter;

	dlist_foreach (iter, &databases)
	{
		if (dlist_container(Database, node, iter.cur)->oid > database->oid)
		{
			dlist_insert_before(iter.cur, &database->node);
			return;
		}
	}
	dlist_push_tail(&databases, &database->node);
}

static Database *
databases_add(Oid oid, const char *name)
{
	Database *database = MemoryContextAllocZero(TopMemoryContext, sizeof(Database));

	database->oid = oid;
	strlcpy(database->name, name, NAMEDATALEN);
	database->state = DATABASE_DUE;
	insert_by_age(database);
	return database;
}

static void
read_pg_database(void)
{
	Relation rel = table_open(DatabaseRelationId, NoLock);
	TableScanDesc scan = table_beginscan_catalog(rel, 0, NULL);
	HeapTuple tuple;
	dlist_iter iter;

	dlist_foreach (iter, &databases)
		dlist_container(Database, node, iter.cur)->listed = false;

	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		Form_pg_database row = (Form_pg_database) GETSTRUCT(tuple);
		Database *database;

		/* A template gets no worker that would take the mark, and its copies are fenced anyway. */
		if (!row->datistemplate)
			restored_mark(row->oid);
		if (!may_connect(row))
			continue;
		database = databases_find(row->oid);
		if (database == NULL)
			database = databases_add(row->oid, NameStr(row->datname));
		database->listed = true;
		strlcpy(database->name, NameStr(row->datname), NAMEDATALEN);
	}

	restored_all_marked();
	table_endscan(scan);
	table_close(rel, NoLock);
}

/*
 * Bring the list up to date with pg_database: new entries are due at once, the others get
 * `listed` right.  False: pg_database is locked by somebody, try again later.
 */
static bool
databases_scan(void)
{
	MemoryContext caller = CurrentMemoryContext;
	bool locked;

	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	locked = ConditionalLockRelationOid(DatabaseRelationId, AccessShareLock);
	if (locked)
		read_pg_database();
	CommitTransactionCommand();
	MemoryContextSwitchTo(caller);
	return locked;
}

static void
databases_remove(Database *database)
{
	dlist_delete(&database->node);
	pfree(database);
}

static bool
register_worker(Database *database)
{
	BackgroundWorker worker;

	memset(&worker, 0, sizeof(worker));
	snprintf(worker.bgw_name, sizeof(worker.bgw_name), "acemq worker %s", database->name);
	strlcpy(worker.bgw_type, "acemq worker", sizeof(worker.bgw_type));
	strlcpy(worker.bgw_library_name, "acemq", sizeof(worker.bgw_library_name));
	strlcpy(worker.bgw_function_name, "acemq_worker_main", sizeof(worker.bgw_function_name));
	worker.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION;
	worker.bgw_start_time = BgWorkerStart_RecoveryFinished;
	worker.bgw_restart_time = BGW_NEVER_RESTART;
	worker.bgw_main_arg = ObjectIdGetDatum(database->oid);
	worker.bgw_notify_pid = MyProcPid;
	return RegisterDynamicBackgroundWorker(&worker, &database->handle);
}

static LaunchResult
launch_worker(Database *database)
{
	bool was_assigned = database->slot != NULL;
	AcemqSlot *slot = slot_begin_launch(database->oid);
	bool on_request;

	if (slot == NULL)
		return LAUNCH_NOT_NOW;

	database->slot = slot;
	if (!register_worker(database))
	{
		(void) slot_end_launch(slot, &on_request);
		if (!was_assigned)
		{
			slot_free(slot);
			database->slot = NULL;
		}
		return LAUNCH_EXHAUSTED;
	}
	database->state = DATABASE_LAUNCHED;
	database->launched_at = now;
	return LAUNCH_DONE;
}

/* Workers that have not yet reported whether there is an extension. */
static int
launch_count_probes(void)
{
	int count = 0;

	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	for (int i = 0; i < acemq_shared->nslots; i++)
		if (acemq_shared->slots[i].launched && acemq_shared->slots[i].finding == ACEMQ_FOUND_NOTHING_YET)
			count++;
	LWLockRelease(acemq_shared->lock);
	return count;
}

/* After it has detached it is still a session of its database for a moment. */
static bool
adopted_is_running(Database *database)
{
	pid_t pid;

	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	pid = database->slot->worker_pid;
	if (database->slot->last_pid != 0)
		database->adopted_pid = database->slot->last_pid; /* perhaps it ended together with the launcher before us */
	LWLockRelease(acemq_shared->lock);

	if (pid != 0)
		return true;
	if (database->adopted_pid != 0)
		return BackendPidGetProc(database->adopted_pid) != NULL;
	return GetCurrentTimestamp() < TimestampTzPlusMilliseconds(database->launched_at, ADOPTION_MS);
}

static bool
launch_is_running(Database *database)
{
	pid_t pid;

	if (database->handle == NULL)
		return adopted_is_running(database);
	/* Stopped may also mean that it could not be forked: it has ended, and is tried again like any other. */
	return GetBackgroundWorkerPid(database->handle, &pid) != BGWH_STOPPED;
}

/*
 * A worker that is there has been asked to leave, by whomever.
 * One that has not attached yet will begin by clearing the flag, which then is of an earlier one.
 */
static bool
launch_is_leaving(Database *database)
{
	AcemqSlot *slot = database->slot;
	bool leaving;

	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	leaving = slot->worker_pid != 0 && pg_atomic_read_u32(&slot->leave) != 0;
	LWLockRelease(acemq_shared->lock);
	return leaving;
}

static void
ask_to_leave(AcemqSlot *slot)
{
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	slot->ended_on_request = true;
	acemq_ask_to_leave(slot);
	LWLockRelease(acemq_shared->lock);
}

/* False: it was started by an earlier launcher and has not attached.  The launcher keeps an eye on those. */
static bool
terminate(Database *database)
{
	pid_t pid;

	if (database->handle != NULL)
	{
		TerminateBackgroundWorker(database->handle);
		return true;
	}
	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	pid = database->slot->worker_pid;
	if (pid != 0)
		(void) kill(pid, SIGTERM);
	LWLockRelease(acemq_shared->lock);
	return pid != 0;
}

/*
 * Ask the worker to leave, and after ACEMQ_LEAVE_MS send it SIGTERM, once.  To
 * be called again at the time returned, if it is not 0.
 */
static TimestampTz
launch_stop(Database *database)
{
	TimestampTz patience;

	if (database->asked_to_leave_at == 0)
	{
		database->asked_to_leave_at = now;
		ask_to_leave(database->slot);
	}
	patience = TimestampTzPlusMilliseconds(database->asked_to_leave_at, ACEMQ_LEAVE_MS);
	if (now >= patience && !database->terminated)
		database->terminated = terminate(database);
	return now < patience ? patience : 0;
}

/* The worker has ended: forget what was known of it. */
static void
launch_forget(Database *database)
{
	if (database->handle != NULL)
		pfree(database->handle);
	database->handle = NULL;
	database->adopted_pid = 0;
	database->asked_to_leave_at = 0;
	database->terminated = false;
	database->asked_again = false;
}

/*
 * At the start of a launcher: the workers that outlived an earlier one.
 * The names, and whether the databases are still there, come with the first scan.
 */
static void
launch_adopt_workers(void)
{
	for (int i = 0; i < acemq_shared->nslots; i++)
	{
		AcemqSlot *slot = &acemq_shared->slots[i];
		Database *database;

		if (!OidIsValid(slot->database))
			continue;
		database = databases_add(slot->database, "");
		database->slot = slot;
		database->listed = true; /* until a look at pg_database says otherwise */
		if (slot->launched)
		{
			database->state = DATABASE_LAUNCHED;
			database->launched_at = GetCurrentTimestamp();
		}
	}
}

static void
retire(int code, Datum arg)
{
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	acemq_shared->launcher_pid = 0;
	acemq_shared->launcher_latch = NULL;
	LWLockRelease(acemq_shared->lock);
}

/* Requests are heeded from here on; the latch may be set before the first turn. */
static void
announce(void)
{
	before_shmem_exit(retire, (Datum) 0);
	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	acemq_shared->launcher_pid = MyProcPid;
	if (acemq_shared->serving_since == 0)
		acemq_shared->serving_since = GetCurrentTimestamp();
	acemq_shared->launcher_latch = MyLatch;
	LWLockRelease(acemq_shared->lock);
}

/* They would be late by as much as the clock was set back. */
static void
forget_deadlines(void)
{
	dlist_iter iter;

	next_scan = now;
	dlist_foreach (iter, &databases)
	{
		Database *database = dlist_container(Database, node, iter.cur);

		database->start_at = Min(database->start_at, now);
		database->asked_to_leave_at = Min(database->asked_to_leave_at, now);
	}
}

/* True if a hold has ended since the last turn. */
static bool
note_holds(void)
{
	bool some_ended = false;
	dlist_iter iter;

	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	dlist_foreach (iter, &databases)
	{
		Database *database = dlist_container(Database, node, iter.cur);
		bool was_held = database->held;

		database->held = acemq_is_held(database->oid);
		some_ended |= was_held && !database->held;
	}
	LWLockRelease(acemq_shared->lock);
	return some_ended;
}

/* Somebody there says that a worker would find something to do. */
static void
wanted(Database *database)
{
	database->young_deaths = 0;
	database->start_at = now;
	if (database->state == DATABASE_LAUNCHED)
		database->asked_again = true;
	else
		database->state = DATABASE_DUE;
}

/* More requests than there was room for: everybody may have asked. */
static void
take_requests(void)
{
	Oid requests[ACEMQ_REQUESTS];
	int count;
	dlist_iter iter;

	SpinLockAcquire(&acemq_shared->request_mutex);
	count = acemq_shared->nrequests;
	memcpy(requests, acemq_shared->requests, sizeof(requests));
	acemq_shared->nrequests = 0;
	SpinLockRelease(&acemq_shared->request_mutex);

	if (count > ACEMQ_REQUESTS)
	{
		dlist_foreach (iter, &databases)
			wanted(dlist_container(Database, node, iter.cur));
		return;
	}
	for (int i = 0; i < count; i++)
	{
		Database *database = databases_find(requests[i]);

		if (database != NULL)
			wanted(database);
	}
}

static void
give_up_slot(Database *database)
{
	if (database->slot != NULL)
		slot_free(database->slot);
	database->slot = NULL;
}

/* Once for each database and each time it loses its seat. */
static void
report_over_limit(Database *database)
{
	if (database->limit_reported)
		return;
	database->limit_reported = true;
	ereport(WARNING,
	        (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
	         errmsg("more databases have the extension \"acemq\" than \"acemq.max_databases\" allows"),
	         errdetail("Messages in database \"%s\" wait until there is room.", database->name),
	         errhint("Increase \"acemq.max_databases\", which is %d, and restart the server.", acemq_max_databases)));
}

/*
 * Start again at once after the first death, so that a worker that somebody
 * killed is back in no time; one that keeps dying must not fill the log.
 */
static void
died(Database *database, bool on_request, int64 last_delay_ms)
{
	int64 delay_ms = 0;

	if (on_request)
		return;
	if (now - database->launched_at >= YOUNG_MS * INT64CONST(1000))
		database->young_deaths = 0;
	if (database->young_deaths > 0)
		delay_ms = Min((int64) FIRST_DELAY_MS << Min(database->young_deaths - 1, 10), last_delay_ms);
	database->young_deaths++;
	database->start_at = TimestampTzPlusMilliseconds(now, delay_ms);

	if (delay_ms > 0)
		ereport(LOG, (errmsg("acemq worker of database \"%s\" ended %d times in a row soon after its start",
		                     database->name, database->young_deaths),
		              errdetail("It is started again in %d s.", (int) (delay_ms / 1000))));
}

static void
worker_ended(Database *database)
{
	bool on_request;
	AcemqFinding finding = slot_end_launch(database->slot, &on_request);
	bool asked_again = database->asked_again;

	launch_forget(database);
	database->start_at = now;
	database->state = DATABASE_DUE;

	switch (finding)
	{
		case ACEMQ_FOUND_ABSENT:
			give_up_slot(database);
			/* It may have looked before the commit of whoever asked. */
			if (!asked_again)
				database->state = DATABASE_ABSENT;
			break;
		case ACEMQ_FOUND_FENCED:
			if (!asked_again)
				database->state = DATABASE_FENCED;
			break;
		case ACEMQ_FOUND_OVER_LIMIT:
			give_up_slot(database);
			database->state = DATABASE_OVER_LIMIT;
			report_over_limit(database);
			break;
		case ACEMQ_FOUND_SERVED:
			database->limit_reported = false;
			died(database, on_request || asked_again, LAST_DELAY_MS);
			break;
		default:
			/* It did not get as far as looking: leave the slot to others while this one waits. */
			give_up_slot(database);
			died(database, on_request || asked_again, LAST_LOOK_DELAY_MS);
			break;
	}
}

static void
wake_by(TimestampTz when)
{
	wake_at = Min(wake_at, when);
}

static void
stop_worker(Database *database)
{
	TimestampTz again = launch_stop(database);

	if (again != 0)
		wake_by(again);
}

/* Everything that may happen to one database, but for starting its worker. */
static void
attend(Database *database)
{
	if (database->state == DATABASE_LAUNCHED)
	{
		if (!launch_is_running(database))
			worker_ended(database);
		else if (database->held || !database->listed || launch_is_leaving(database))
			stop_worker(database);
	}
	if (database->state == DATABASE_OVER_LIMIT && slot_free_seats() > 0)
		database->state = DATABASE_DUE;
	if (database->held || (database->state == DATABASE_LAUNCHED && database->handle == NULL))
		wake_by(TimestampTzPlusMilliseconds(now, WATCH_INTERVAL_MS));

	/* Dropped, or closed to connections. */
	if (!database->listed && database->state != DATABASE_LAUNCHED)
	{
		give_up_slot(database);
		databases_remove(database);
	}
}

static void
attend_all(void)
{
	dlist_mutable_iter iter;

	dlist_foreach_modify (iter, &databases)
		attend(dlist_container(Database, node, iter.cur));
}

/* So that a fenced copy can show its state without a slot. */
static void
publish_fenced(void)
{
	dlist_iter iter;

	LWLockAcquire(acemq_shared->lock, LW_EXCLUSIVE);
	acemq_shared->nfenced = 0;
	dlist_foreach (iter, &databases)
	{
		Database *database = dlist_container(Database, node, iter.cur);

		if (database->state == DATABASE_FENCED && acemq_shared->nfenced < ACEMQ_MAX_FENCED)
			acemq_shared->fenced[acemq_shared->nfenced++] = database->oid;
	}
	LWLockRelease(acemq_shared->lock);
}

/* If all slots are taken, take that of the oldest fenced copy, which loses only its counters. */
static void
free_a_slot(void)
{
	Database *copy = NULL;
	int taken = 0;
	dlist_iter iter;

	dlist_foreach (iter, &databases)
	{
		Database *database = dlist_container(Database, node, iter.cur);

		taken += database->slot != NULL;
		if (copy == NULL && database->slot != NULL && database->state == DATABASE_FENCED)
			copy = database;
	}
	if (copy != NULL && taken == acemq_shared->nslots)
		give_up_slot(copy);
}

/* Once when it begins, once when it is over. */
static void
report_exhaustion(Database *refused)
{
	bool exhausted = refused != NULL;

	if (exhausted == acemq_shared->slots_exhausted)
		return;
	acemq_shared->slots_exhausted = exhausted;

	if (exhausted)
		ereport(WARNING,
		        (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
		         errmsg("no background worker is free for the acemq worker of database \"%s\"", refused->name),
		         errdetail("Nothing is relayed there.  The worker starts as soon as one is free."),
		         errhint("Increase \"max_worker_processes\" and restart the server: acemq takes one for its launcher, "
		                 "one for each database with the extension, and one more to look into other databases.")));
	else
		ereport(LOG, (errmsg("background workers for acemq are free again")));
}

/*
 * At most ACEMQ_PROBES workers may be on their way to find out whether there
 * is an extension: a cluster of a thousand databases is looked through
 * without a thousand processes at once.
 */
static void
start_due_workers(void)
{
	int probes = launch_count_probes();
	int max_probes = Min(ACEMQ_PROBES, Max(slot_free_seats(), 1)); /* the last seat is for the first of them */
	bool all_tried = true;
	Database *refused = NULL;
	dlist_iter iter;

	dlist_foreach (iter, &databases)
	{
		Database *database = dlist_container(Database, node, iter.cur);
		bool is_probe = database->slot == NULL;

		if (database->state != DATABASE_DUE || database->held)
			continue;
		if (database->start_at > now)
		{
			wake_by(database->start_at);
			continue;
		}
		if (is_probe && probes >= max_probes)
		{
			all_tried = false;
			continue;
		}
		if (is_probe)
			free_a_slot();
		switch (launch_worker(database))
		{
			case LAUNCH_DONE:
				probes += is_probe;
				break;
			case LAUNCH_NOT_NOW:
				all_tried = false;
				break;
			case LAUNCH_EXHAUSTED:
				refused = database;
				break;
		}
		if (refused != NULL)
			break;
	}

	slot_queue_set(refused != NULL, now);
	if (refused != NULL)
		wake_by(TimestampTzPlusMilliseconds(now, SLOT_QUEUE_RENEW_MS));
	if (refused != NULL || all_tried)
		report_exhaustion(refused);
}

static void
launcher_turn(void)
{
	now = GetCurrentTimestamp();
	if (wait_clock_was_set() < 0)
		forget_deadlines();
	acemq_hold_drop_dead();

	/* Who had a database for himself may have dropped it: what was read before says nothing about it any more. */
	if (note_holds() || pg_atomic_exchange_u32(&acemq_shared->rescan, 0) != 0 || now >= next_scan)
		next_scan = TimestampTzPlusMilliseconds(now, databases_scan() ? SCAN_INTERVAL_MS : RETRY_INTERVAL_MS);
	wake_at = next_scan;

	take_requests();
	attend_all();
	publish_fenced();
	start_due_workers();

	/* If background workers are scarce, messages come before spans. */
	if (!acemq_shared->slots_exhausted)
		wake_by(exporter_launch(now));
}

void
acemq_launcher_main(Datum arg)
{
	pqsignal(SIGTERM, die);
	session_handle_signals();

	announce();
	BackgroundWorkerInitializeConnection(NULL, NULL, 0);
	pgstat_report_appname("acemq launcher");
	launch_adopt_workers();

	for (;;)
	{
		CHECK_FOR_INTERRUPTS();
		(void) session_reload_if_needed();
		launcher_turn();
		(void) wait_for_work(NULL, 0, wake_at);
	}
}
