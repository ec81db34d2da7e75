/*
 * handler.c
 *		The main loop of a handler process.
 *
 * It takes jobs from the receiver and answers each.  It runs the users' code and
 * has no connection to the broker.
 */
#include "batch.h"
#include "consumer/schema_change.h"
#include "handler_session.h"
#include "jobs/job_pipe.h"
#include "process_span.h"
#include "verdict/verdict.h"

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

/* Carry out the verdicts of a batch and answer its jobs. */
static void
answer(const Batch *batch)
{
	int64 duration_us = 0;
	JobResult result;
	ListCell *cell;

	foreach (cell, batch->attempts)
	{
		const Attempt *attempt = lfirst(cell);
		bool is_first = foreach_current_index(cell) == 0;

		verdict_apply(attempt, &result);
		if (is_first)
			duration_us = (GetCurrentTimestamp() - batch->began) / list_length(batch->attempts);
		result.duration_us = duration_us;
		result.overtaken = batch->overtaken;
		if (result.repeated)
			result.delay_us = batch->yield_us;
		result.batch_passed = is_first ? batch->passed : 0;

		/* A termination must not come between the commit and its report. */
		HOLD_INTERRUPTS();
		if (verdict_is_logged(attempt, &result))
			ereport(LOG, (errmsg("%s", verdict_log_line(attempt, &result)), errhidestmt(true)));
		RESUME_INTERRUPTS();
		job_answer(&result);
	}
	process_span_end(batch, &result);
	job_publish();
}

/* Run a batch.  False if DDL has outdated this session: the receiver sends our other jobs to a new one. */
static bool
run_jobs(const Job *jobs, int njobs)
{
	Batch batch;

	batch_run(&batch, jobs, njobs);
	if (batch.failed)
		process_span_end(&batch, NULL);
	else
		answer(&batch);
	return !schema_has_changed();
}

void
acemq_handler_main(Datum main_arg)
{
	MemoryContext job_memory = AllocSetContextCreate(TopMemoryContext, "acemq job", ALLOCSET_DEFAULT_SIZES);
	Oid database;
	Oid role;
	const Job *jobs;
	int njobs;

	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, die);
	BackgroundWorkerUnblockSignals();
	job_attach(main_arg, &database, &role);
	handler_session_connect(database, role);

	while ((njobs = job_next(&jobs)) > 0)
	{
		MemoryContextSwitchTo(job_memory);
		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
		}
		if (!run_jobs(jobs, njobs))
			break;
		MemoryContextSwitchTo(TopMemoryContext);
		MemoryContextReset(job_memory);

		pgstat_report_stat(false);
		if (!job_is_waiting())
			pgstat_report_activity(STATE_IDLE, NULL);
	}
	job_return_held();
	proc_exit(0);
}
