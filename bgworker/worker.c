/*-------------------------------------------------------------------------
 *
 * worker.c
 *		The process that serves one database: from its start to the loop.
 *
 * It first finds out whether there is anything to serve, and tells the
 * launcher.  Then it lets relay, topology, receiver, scheduler, queue
 * depths and housekeeping work in bounded steps and sleeps at the bottom of the
 * loop.  An ERROR anywhere ends the process; the launcher starts another one.
 *
 * May depend on: relay.h, scheduler.h, housekeeping.h, db.h, place.h, slots.h, wait.h, link.h, src/shmem/shmem.h.
 *
 *-------------------------------------------------------------------------
 */
#include "worker.h"

#include "base/compat.h"
#include "depths/depths.h"
#include "depths/poller.h"
#include "fence/fence.h"
#include "fence/place.h"
#include "housekeeping/housekeeping.h"
#include "link/link.h"
#include "process/db.h"
#include "process/slots.h"
#include "process/wait.h"
#include "receiver/receiver.h"
#include "relay/relay.h"
#include "scheduler/scheduler.h"
#include "shmem/shmem.h"
#include "topology/applier.h"

#include <signal.h>
#include <time.h>

#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* While the extension is locked by somebody, or of a version that we cannot serve. */
#define LOOK_AGAIN_MS 1000

/* After SIGTERM, handled messages are acknowledged for so long.  Then the timer raises SIGUSR2. */
#define STOP_S 2
static timer_t stop_timer;

/* Nothing is left to do but saying goodbye. */
static volatile sig_atomic_t leaving = false;

static AcemqSlot *own_slot = NULL;
static emit_log_hook_type next_log_hook = NULL;

static void handle_sigterm(SIGNAL_ARGS);
static void end_at_once(SIGNAL_ARGS);
static void pass_over_own_end(ErrorData *error);
static bool find_extension(AcemqSlot *slot);
static void report_other_version(AcemqSlot *slot);
static void serve(AcemqSlot *slot);
static bool clock_was_set_back(void);
static void sleep_until_needed(void);
static bool told_to_leave(AcemqSlot *slot);

void
acemq_worker_main(Datum arg)
{
	Oid database = DatumGetObjectId(arg);
	AcemqSlot *slot;

	if (timer_create(CLOCK_MONOTONIC, &(struct sigevent){.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGUSR2},
	                 &stop_timer) != 0)
		elog(ERROR, "could not create a timer: %m");
	pqsignal(SIGTERM, handle_sigterm);
	pqsignal(SIGUSR2, end_at_once);
	session_handle_signals();
	broker_process_init();

	slot = slot_attach(database);
	if (slot == NULL)
		proc_exit(0);
	own_slot = slot;
	next_log_hook = emit_log_hook;
	emit_log_hook = pass_over_own_end;

	/* The launcher looks whether connections are allowed; being refused here would be one more error in the log. */
	BackgroundWorkerInitializeConnectionByOid(database, InvalidOid, BGWORKER_BYPASS_ALLOWCONN);
	session_fix_settings();
	session_keep_memory();
	session_name_messages("acemq worker");
	pgstat_report_appname("acemq worker");
	pgstat_report_activity(STATE_IDLE, NULL);

	if (find_extension(slot))
		serve(slot);

	/* Going was asked for, or there is nothing here: no error either way. */
	slot_note_request();
	proc_exit(0);
}

/*
 * A handled message that is not acknowledged takes effect twice if its key
 * expires while the server is off.  So a worker with handler processes leaves
 * in order.  The postmaster sends the signal twice.
 */
static void
handle_sigterm(SIGNAL_ARGS)
{
	int saved_errno = errno;

	slot_note_request();
	if (ShutdownRequestPending)
		return;
	if (own_slot != NULL && pg_atomic_read_u32(&own_slot->consumers.handlers) > 0 &&
	    timer_settime(stop_timer, 0, &(struct itimerspec){.it_value.tv_sec = STOP_S}, NULL) == 0)
		SignalHandlerForShutdownRequest(COMPAT_SIGNAL_ARGS);
	else
		end_at_once(COMPAT_SIGNAL_ARGS);
	errno = saved_errno;
}

/*
 * A call into the client library that is waiting for the broker has to be got
 * out first.  die() does the rest at the next CHECK_FOR_INTERRUPTS, and it is
 * what a wait of the server's own looks for.  It also logs a FATAL, which is
 * not called for when a goodbye that is too long is cut short.
 */
static void
end_at_once(SIGNAL_ARGS)
{
	broker_kick();
	if (!leaving)
		die(COMPAT_SIGNAL_ARGS);
}

/*
 * Told to leave in the middle of a request to the broker, the worker is cut
 * short by a SIGTERM of ours: a FATAL in the log would be an alarm somewhere.
 */
static void
pass_over_own_end(ErrorData *error)
{
	if (error->elevel == FATAL && error->sqlerrcode == ERRCODE_ADMIN_SHUTDOWN && told_to_leave(own_slot))
		error->output_to_server = false;
	if (next_log_hook != NULL)
		next_log_hook(error);
}

/* True when there is an extension that we can and may serve; false when we are to go. */
static bool
find_extension(AcemqSlot *slot)
{
	while (!told_to_leave(slot))
	{
		CHECK_FOR_INTERRUPTS();
		(void) session_reload_if_needed();

		switch (db_check_extension())
		{
			case DB_EXTENSION_PRESENT:
				fence_if_restored(true);
				return slot_take_seat(slot);
			case DB_EXTENSION_ABSENT:
				fence_if_restored(false);
				slot_report(slot, ACEMQ_FOUND_ABSENT);
				return false;
			case DB_EXTENSION_OTHER_VERSION:
				if (!slot_take_seat(slot))
					return false;
				report_other_version(slot);
				break;
			case DB_BUSY:
				slot_report(slot, ACEMQ_FOUND_BUSY);
				break;
		}
		(void) wait_for_work(NULL, 0, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), LOOK_AGAIN_MS));
	}
	return false;
}

static void
report_other_version(AcemqSlot *slot)
{
	if (pg_atomic_read_u32(&slot->state) == ACEMQ_STATE_NEEDS_RESTART)
		return;
	acemq_slot_set_state(slot, ACEMQ_STATE_NEEDS_RESTART);
	ereport(WARNING, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
	                  errmsg("the SQL objects of extension \"acemq\" do not fit the library, which is of version %s",
	                         ACEMQ_VERSION),
	                  errdetail("Nothing is relayed."),
	                  errhint("Run ALTER EXTENSION acemq UPDATE in this database, or restart the server if the library "
	                          "is the older one.")));
}

static void
serve(AcemqSlot *slot)
{
	TimestampTz deadline;

	for (int chore = 0; chore < CHORES; chore++)
		acemq_slot_set_chore_error(slot, chore, "");
	place_init();
	relay_init(slot);
	scheduler_init(slot);

	topology_init(TopMemoryContext, slot);
	receiver_init(slot);
	depths_init(slot);
	while (!told_to_leave(slot) && !clock_was_set_back())
	{
		uint64 connections = pg_atomic_read_u64(&slot->relay.reconnects);
		bool more;

		CHECK_FOR_INTERRUPTS();
		if (session_reload_if_needed())
		{
			receiver_config_changed();
			relay_config_changed();
			scheduler_config_changed();
			topology_config_changed();
			poller_config_changed();
		}
		if (pg_atomic_exchange_u32(&slot->retry_now, 0) != 0)
		{
			receiver_try_now();
			relay_try_now();
			scheduler_try_now();
		}
		housekeeping_step();
		more = relay_step();
		more |= relay_may_apply_declarations() && topology_step();
		/* The broker is there again, so the others need not wait any longer. */
		if (pg_atomic_read_u64(&slot->relay.reconnects) != connections)
		{
			scheduler_try_now();
			receiver_try_now();
		}
		more |= receiver_step();
		more |= scheduler_step();
		depths_step();
		if (more)
			continue;
		/* A copy has nothing to do once it has counted its messages; relay_resume() starts another worker. */
		if (fence_state() == FENCE_COPY)
		{
			place_accept_copy();
			slot_report(slot, ACEMQ_FOUND_FENCED);
			break;
		}
		sleep_until_needed();
	}
	leaving = true;
	/* Running handlers may finish until SIGTERM cancels them, which follows a request to leave after ACEMQ_LEAVE_MS. */
	deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), STOP_S * 1000);
	while (receiver_leave() && GetCurrentTimestamp() < deadline)
		if (!receiver_step())
			wait_for_work(NULL, 0, Min(receiver_next_deadline(), deadline));
	receiver_shutdown();
	relay_shutdown();
	scheduler_shutdown();
	topology_shutdown();
	poller_stop();
}

/*
 * Every deadline we know would be late by as much: the next worker reckons anew.
 * Set forward, what is on the wire seems to have waited for long.
 */
static bool
clock_was_set_back(void)
{
	int step = wait_clock_was_set();

	if (step > 0)
	{
		relay_expect_confirms_anew();
		scheduler_expect_confirms_anew();
	}
	if (step >= 0)
		return false;
	ereport(LOG, (errmsg("acemq worker starts again, because the clock was set back")));
	return true;
}

static void
sleep_until_needed(void)
{
	WaitSocket sockets[] = {{relay_socket(), relay_wants_write()},
	                        {topology_socket()},
	                        {receiver_socket()},
	                        {scheduler_socket(), scheduler_wants_write()}};
	TimestampTz until = Min(relay_next_deadline(), housekeeping_next_deadline());
	TimestampTz scheduled = scheduler_next_deadline();
	TimestampTz declaring = topology_next_deadline();

	until = Min(until, depths_next_deadline());
	if (declaring != 0)
		until = Min(until, declaring);
	if (scheduled != 0)
		until = Min(until, scheduled);
	wait_for_work(sockets, lengthof(sockets), Min(until, receiver_next_deadline()));
}

/* Our successor, if there is to be one, finds out what there is now. */
static bool
told_to_leave(AcemqSlot *slot)
{
	return pg_atomic_read_u32(&slot->leave) != 0 || ShutdownRequestPending;
}
