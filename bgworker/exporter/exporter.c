/*
 * exporter.c
 *		The process that sends spans to an OpenTelemetry collector.
 *
 * A server has one, and only while acemq.otlp_endpoint is set.  No other process
 * waits for it: while it repeats a request, the buffer fills and then drops.
 */
#include "exporter.h"

#include "base/backoff.h"
#include "otlp_http.h"
#include "process/db.h"
#include "process/wait.h"
#include "trace/span_buffer.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define PROCESS_NAME "acemq exporter"

#define LAUNCH_INTERVAL_MS 2000
#define EXPORT_INTERVAL_MS 500
#define LOG_INTERVAL_MS    60000

#define MAX_REQUESTS   5 /* for the same spans */
#define FIRST_DELAY_MS 500
#define MAX_DELAY_MS   60000

extern PGDLLEXPORT void acemq_exporter_main(Datum arg);

TimestampTz
exporter_launch(TimestampTz now)
{
	static TimestampTz last_try = 0;
	BackgroundWorker worker = {.bgw_name = PROCESS_NAME,
	                           .bgw_type = PROCESS_NAME,
	                           .bgw_library_name = "acemq",
	                           .bgw_function_name = "acemq_exporter_main",
	                           .bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION,
	                           .bgw_start_time = BgWorkerStart_RecoveryFinished,
	                           .bgw_restart_time = BGW_NEVER_RESTART};

	if (!spans_are_exported())
		last_try = 0;
	if (!spans_are_exported() || span_buffer_stats().exporter_pid != 0)
		return DT_NOEND;

	/* If no slot is free, the doctor reports that no exporter runs. */
	if (now < last_try || TimestampDifferenceExceeds(last_try, now, LAUNCH_INTERVAL_MS))
	{
		last_try = now;
		(void) RegisterDynamicBackgroundWorker(&worker, NULL);
	}
	return TimestampTzPlusMilliseconds(last_try, LAUNCH_INTERVAL_MS);
}

/* Serve signals, and exit if the endpoint has been unset.  True after a reload. */
static bool
serve_signals(void)
{
	CHECK_FOR_INTERRUPTS();
	if (!session_reload_if_needed())
		return false;
	if (!spans_are_exported())
		proc_exit(0);
	return true;
}

/* A reload ends the pause, because it may have corrected the endpoint. */
static void
pause_for(int64 delay_ms)
{
	TimestampTz until = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), delay_ms);

	while (!serve_signals() && GetCurrentTimestamp() < until && wait_clock_was_set() == 0)
		wait_for_work(NULL, 0, until);
}

static void
report(const char *error)
{
	static TimestampTz logged_at = 0;
	TimestampTz now = GetCurrentTimestamp();

	span_buffer_set_error(error);
	if (error[0] == '\0' || !TimestampDifferenceExceeds(logged_at, now, LOG_INTERVAL_MS))
		return;
	logged_at = now;
	ereport(LOG, (errmsg("acemq could not export spans: %s", span_buffer_stats().error),
	              errhint("Check the collector, acemq.otlp_endpoint and acemq.otlp_headers_file. Messages are not "
	                      "affected.")));
}

static void
export_spans(StringInfo request)
{
	OtlpResult result;

	for (int requests = 1;; requests++)
	{
		int64 backoff_ms = backoff_jitter_ms(backoff_delay_ms(requests, FIRST_DELAY_MS, MAX_DELAY_MS));

		result = otlp_post(request);
		report(result.error);
		if (!result.may_retry || requests == MAX_REQUESTS)
			break;
		pause_for(Min(Max(backoff_ms, result.retry_after_ms), MAX_DELAY_MS));
	}
	span_buffer_settle(result.lost);
}

void
acemq_exporter_main(Datum arg)
{
	MemoryContext memory = AllocSetContextCreate(TopMemoryContext, PROCESS_NAME, ALLOCSET_DEFAULT_SIZES);
	StringInfo request = makeStringInfo();

	pqsignal(SIGTERM, die);
	session_handle_signals();
	if (!span_buffer_attach())
		proc_exit(0);

	/* Without a database, so that it appears in pg_stat_activity. */
	BackgroundWorkerInitializeConnection(NULL, NULL, 0);
	pgstat_report_appname(PROCESS_NAME);
	otlp_init();

	MemoryContextSwitchTo(memory);
	for (;;)
	{
		(void) serve_signals();
		if (span_buffer_take(request))
			export_spans(request);
		MemoryContextReset(memory);
		wait_for_work(NULL, 0, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), EXPORT_INTERVAL_MS));
	}
}
