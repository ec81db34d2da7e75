/*
 * handler.c
 *		The main loop of a handler process.
 *
 * It takes jobs from the receiver and answers each.  It runs the users' code and
 * has no connection to the broker.
 */
#include "attempt.h"
#include "consumer/schema_change.h"
#include "handler_session.h"
#include "verdict.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

extern PGDLLEXPORT void acemq_handler_main(Datum main_arg);

/* The line of option "log". */
static void
log_delivery(const Attempt *attempt, const JobResult *result)
{
	static const char *const outcomes[CONSUME_OUTCOMES] = {
	    [CONSUME_ACKED] = "acked",       [CONSUME_DUPLICATE] = "duplicate",
	    [CONSUME_RETRIED] = "retried",   [CONSUME_IN_PROGRESS] = "in_progress",
	    [CONSUME_REJECTED] = "rejected", [CONSUME_DEAD_LETTERED] = "dead_lettered",
	    [CONSUME_PARKED] = "parked",     [CONSUME_SKIPPED] = "skipped"};
	bool stopped = result->status == JOB_STOP || result->status == JOB_HALT;

	ereport(LOG, (errmsg("acemq consumer \"%s\": id=%s type=%s attempt=%d outcome=%s duration=%.3f ms",
	                     attempt->consumer->name, log_text_quote(attempt->message.id),
	                     log_text_quote(attempt->message.type), attempt->message.attempt,
	                     stopped ? "stopped" : outcomes[result->outcome], result->duration_us / 1000.0),
	              errhidestmt(true)));
}

/* Do a job and answer it.  False if DDL has outdated this session: the receiver sends our other jobs to a new one. */
static bool
run_job(const Job *job)
{
	Attempt attempt;
	JobResult result;

	attempt_run(&attempt, job);
	verdict_apply(&attempt, &result);
	result.duration_us = GetCurrentTimestamp() - attempt.began;
	if (job->header.kind != JOB_CHECK && result.status != JOB_NOT_RUN && attempt.consumer != NULL &&
	    attempt.consumer->log)
		log_delivery(&attempt, &result);
	job_finish(&result);
	return !(result.repeated ? schema_has_changed() : schema_needs_new_session());
}

void
acemq_handler_main(Datum main_arg)
{
	MemoryContext job_memory = AllocSetContextCreate(TopMemoryContext, "acemq job", ALLOCSET_DEFAULT_SIZES);
	Oid database;
	Oid role;
	Job job;

	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, die);
	BackgroundWorkerUnblockSignals();
	job_attach(main_arg, &database, &role);
	handler_session_connect(database, role);

	while (job_next(&job))
	{
		MemoryContextSwitchTo(job_memory);
		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
		}
		if (!run_job(&job))
			break;
		MemoryContextSwitchTo(TopMemoryContext);
		MemoryContextReset(job_memory);

		pgstat_report_stat(false);
		if (!job_is_waiting())
			pgstat_report_activity(STATE_IDLE, NULL);
	}
	proc_exit(0);
}
