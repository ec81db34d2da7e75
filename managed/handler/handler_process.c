/*
 * handler_process.c
 *		The process that calls SQL handlers, which is a libpq connection.
 *
 * Jobs are sent in rounds.  A round is one pipeline, and takes one round trip:
 *
 *		BEGIN; _consume_open(); COMMIT
 *		BEGIN; _consume_quit_if_outdated()
 *		SET LOCAL statement_timeout; the call; COMMIT AND CHAIN     once for each call
 *		(sync)
 *		ROLLBACK; flush
 *		(sync)
 *
 * After an error the server skips everything up to the sync, so no call overtakes
 * one that has failed.  A transaction is open at the first sync, so a pooler gives
 * the whole round to one backend.  sql/plain/host/handler_session.sql has the functions.
 * The opening checks the catalogs for migrations, unless catalog_checks.c knows of a check that serves.
 *
 * The calls commit without waiting for the disk, and the flush waits once for them
 * all.  Until that has succeeded on the same backend, no job counts as done.  If the
 * connection is lost, the jobs are run again, and their keys find the duplicates.
 * If a handler was the cause, each of them then gets a round of its own, which shows whose it was.
 */
#include "handlers.h"

#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/latch.h"

#include "base/libpq_input.h"
#include "base/text.h"
#include "call.h"
#include "catalog_checks.h"
#include "host/crash_counts.h"
#include "lost_session.h"
#include "verdict/verdict.h"

#define MAX_LOAD  16384
#define MAX_CALLS 256

/* A round cannot be recalled.  So it is planned to take this long, and its calls are handed back after the limit. */
#define ROUND_US       25000
#define ROUND_LIMIT_MS 200

/* A round of shared transactions is planned longer, so that it has several of them. */
#define SHARED_ROUND_US 50000

/* The longest time between two looks at the backend of a slow round, and how long it may seem to do nothing. */
#define WATCH_MS   250
#define SILENCE_MS 30000

/* If the loop has stood still for so long, the server probably has too, and that explains a timeout. */
#define STANDSTILL_MS 1000

/* A look is missed if it is this late.  The loop comes by more often unless it waits for the database. */
#define MISSED_LOOK_MS 50

/* Before a job is tried again whose round could not begin, or whose result could not be recorded. */
#define OUTAGE_PAUSE_MS 250

/* How long the first connection is kept without work.  Some gateways silently drop one after four minutes. */
#define KEEP_FIRST_MS 180000

/* A smaller round is no sign of a backlog. */
#define BACKLOG_JOBS 8

/* Each prepared statement makes the flush a little slower, so most of them are left to backlogs. */
#define MAX_PREPARED                 256
#define MAX_PREPARED_WITHOUT_BACKLOG 16

/* What the program knows of earlier checks holds only on the server that has made them. */
#define OPEN                                                                                                           \
	"SELECT backend, began_at, outdated_at, is_outdated,"                                                              \
	" pg_catalog.statement_timestamp(), pg_catalog.pg_postmaster_start_time()"                                         \
	" FROM acemq._consume_open($1, $2::int8 <> 0 OR $3 <> pg_catalog.pg_postmaster_start_time())"
#define FLUSH "SELECT pg_backend_pid(), clock_timestamp(), acemq._consume_flush()"

#define STATEMENTS_BEFORE_CALLS 5
#define STATEMENTS_PER_CALL     3

/* The columns of OPEN. */
enum
{
	COL_BACKEND,
	COL_BEGAN_AT,
	COL_OUTDATED_AT,
	COL_IS_OUTDATED,
	COL_CALLED_AT,
	COL_SERVER
};

/* What follows from the flush at the end of a round. */
typedef enum RoundOutcome
{
	ROUND_DURABLE,
	ROUND_REPEAT, /* the commits may not be durable, so the jobs run again */
	ROUND_STOP    /* the flush has failed for a lasting reason, so the consumer cannot work */
} RoundOutcome;

typedef struct Round
{
	bool running;
	Call calls[MAX_CALLS];
	int ncalls;
	int max_jobs;
	Size bytes;
	TimestampTz not_after; /* calls other than the first are handed back after this time of the server */
	bool is_planned;       /* it gets no further call */
	bool prepares;         /* its statements */
	int committed;         /* calls */
	int received;          /* results, counted from that of the first call's first statement */
	int syncs;
	bool opened;        /* the session has been found fit for calls */
	bool reached_calls; /* the statements before them have succeeded */
	PGresult *error;    /* of the opening, or else of the call after the committed ones */
	RoundOutcome outcome;
	const char *flush_error; /* for ROUND_STOP */

	/* The opening checks the catalogs if it is told to, or if it reaches another server than the expected one. */
	bool checks;
	TimestampTz server;
	uint64 latest_arrival;

	/* From the server; the times are by its clock. */
	int backend;
	TimestampTz began_at;
	int64 duration_us;
	TimestampTz outdated_at;
	bool is_outdated; /* the backend is about to end itself */

	TimestampTz sent_at;
	TimestampTz watch_at;
	TimestampTz alive_at;
	bool stood_still;
	int looks;         /* that found a call running */
	int looks_blocked; /* and waiting for a lock */

	/* Once it has ended: the attempts that have a verdict, and the next one to report. */
	int decided; /* calls */
	int next_call;
	int next_attempt;
} Round;

typedef struct Handler
{
	PGconn *conn; /* NULL: it has ended */
	int position;
	int blocker; /* of the last round that was slow, until a call commits */
	bool wants_write;
	bool begun;
	bool recalled;
	LossCause loss; /* of a connection that has ended in a round */
	LostSession lost;

	bool may_prepare;       /* a round has shown that there is no pooler, and no handler has dropped our statements */
	bool has_lost_prepared; /* a handler has done that at some time */
	uint64 prepared[MAX_PREPARED]; /* hashes of the statements, which are also their names */
	int nprepared;                 /* -1: it is not known which the session has */

	Delivery *jobs[MAX_LOAD]; /* those before `taken` are answered, and those before `sent` are in the round */
	int taken;
	int sent;
	int assigned;
	Size bytes;

	MemoryContext memory; /* of the round */
	Round round;
	JobResult report;      /* of an absorbed error */
	int window;            /* calls in the next round */
	TimestampTz resume_at; /* no round before this */
	int64 clock_offset;    /* from sending a round to its beginning on the server */
	TimestampTz direct_at; /* when it was last seen to reach its backend without a pooler; 0: never */
} Handler;

static Handler *by_position[ACEMQ_MAX_HANDLERS];

static int
handler_load(const void *self)
{
	const Handler *process = self;

	return process->assigned - process->taken;
}

/* ---- the connection ---- */

static void
receive_notice(void *arg, const PGresult *notice)
{
	Handler *process = arg;

	if (notice_doubts_commit(notice))
		process->round.outcome = ROUND_REPEAT;
	process->lost.was_warned |= notice_ends_server(notice);
}

static bool
has_connections(void)
{
	for (int i = 0; i < ACEMQ_MAX_HANDLERS; i++)
		if (by_position[i] != NULL && by_position[i]->conn != NULL)
			return true;
	return false;
}

/* The role is always that of the login.  The program never switches roles, because a handler could switch back. */
static void *
handler_start(int position)
{
	PGconn *conn = database_connect_handler(has_connections());
	Handler *process;

	if (conn == NULL)
		return NULL;
	process = by_position[position] = MemoryContextAllocZero(TopMemoryContext, sizeof(Handler));
	process->conn = conn;
	process->position = position;
	process->memory = AllocSetContextCreate(TopMemoryContext, "round", ALLOCSET_DEFAULT_SIZES);
	process->window = 1;
	process->blocker = -1;
	PQsetNoticeReceiver(conn, receive_notice, process);
	return process;
}

static void
handler_dismiss(void *self)
{
	Handler *process = self;

	PQfinish(process->conn);
	process->conn = NULL;
	process->recalled = true;
	SetLatch(MyLatch);
}

/*
 * A new backend costs the server several times as much as a message, so one is kept for the next message.  A pooler
 * keeps its backends itself, and others may be waiting for ours.  And if the program's other connection has failed
 * since the last round, this one may lead to a server that is gone.
 */
static int
handler_idle_timeout_ms(const void *self)
{
	const Handler *process = self;
	TimestampTz failed_at;

	(void) database_last_problem(&failed_at);
	return process->position == 0 && process->direct_at > failed_at ? KEEP_FIRST_MS : PROCESS_IDLE_MS;
}

/* Tell the receiver of an error that costs no attempt. */
static void
report_error(Handler *process, const char *error)
{
	process->report = (JobResult){.absorbed = 1};
	text_reason(process->report.error, sizeof(process->report.error), error, strlen(error));
}

/* Before its first call and after its last, a round runs no handler. */
static void
note_loss(Handler *process)
{
	const Round *round = &process->round;

	process->loss = round->opened && round->syncs == 0 ? LOSS_UNEXPLAINED : LOSS_BY_OUTAGE;
	process->lost.server = round->server;
	process->lost.began_at = round->began_at;
	process->lost.sent_at = round->sent_at;
	process->lost.lost_at = GetCurrentTimestamp();
}

/* The running calls may or may not have committed. */
static void
lose_connection(Handler *process, const char *reason)
{
	if (process->round.running && !process->round.is_outdated)
	{
		report_error(process, reason);
		note_loss(process);
		for (int i = process->taken; i < process->sent; i++)
			process->jobs[i]->job.redelivered = true;
	}
	if (process->round.is_outdated)
		for (int i = process->taken; i < process->sent; i++)
			process->jobs[i]->checked = true;
	process->round.running = false;
	handler_dismiss(process);
}

static void
handler_free(void *self)
{
	Handler *process = self;

	PQfinish(process->conn);
	PQclear(process->round.error);
	by_position[process->position] = NULL;
	MemoryContextDelete(process->memory);
	pfree(process);
}

int
handlers_sockets(struct pollfd *sockets)
{
	int count = 0;

	for (int i = 0; i < ACEMQ_MAX_HANDLERS; i++)
		if (by_position[i] != NULL && by_position[i]->conn != NULL)
			sockets[count++] = (struct pollfd){PQsocket(by_position[i]->conn),
			                                   by_position[i]->wants_write ? POLLIN | POLLOUT : POLLIN};
	return count;
}

/* ---- the end of a round ---- */

/* A call that times out gets several looks. */
static int64
watch_interval_ms(const Round *round)
{
	return Min(WATCH_MS, round->calls[0].attempts[0]->consumer->timeout / 1000 / 4);
}

/*
 * The error of a timeout does not say what the call was doing.  As in the extension, it counts as
 * blocked if it has waited most of the time.  If the loop could not look, the message is not blamed.
 */
static bool
was_blocked(const Round *round)
{
	if (round->stood_still)
		return true;
	if (round->looks == 0)
		return round->sent_at < after_ms(-watch_interval_ms(round) - MISSED_LOOK_MS);
	return 2 * round->looks_blocked >= round->looks;
}

/* Find out what became of the call after the committed ones. */
static void
judge(Handler *process)
{
	Round *round = &process->round;
	Call *call = &round->calls[round->committed];
	CallFailure failure = {round->error, round->error != NULL && was_blocked(round), round->duration_us,
	                       round->outdated_at};
	uint64 latest_arrival = delivery_latest_number();

	if (call_judge(call, &failure, &process->report) == CALL_DECIDED)
	{
		call->count = 1;
		round->decided++;
	}
	if (call->has_checked_catalogs)
		checks_finish(latest_arrival, call->examined_on, GetCurrentTimestamp());
	process->resume_at = GetCurrentTimestamp() + process->report.delay_us;
	process->report.delay_us = 0;
}

/*
 * A handler may have dropped our prepared statements, or have left one of its own for the next call.  The failed
 * call is then made again, as the first of a round and without prepared statements.
 */
static bool
is_due_to_round(const Round *round)
{
	int code = result_sqlerrcode(round->error);

	return (code == ERRCODE_UNDEFINED_PSTATEMENT && round->prepares) ||
	       (code == ERRCODE_DUPLICATE_PSTATEMENT && (round->committed > 0 || !round->reached_calls));
}

static void
stop_consumer(Round *round, const char *problem)
{
	attempt_decide(round->calls[0].attempts[0], VERDICT_CANNOT_WORK, problem);
	round->calls[0].count = 1;
	round->decided = 1;
}

/* The round has failed before its first call. */
static void
end_unopened_round(Handler *process)
{
	Round *round = &process->round;
	const char *error = PQresultErrorField(round->error, PG_DIAG_MESSAGE_PRIMARY);

	if (!result_is_passing(round->error))
	{
		stop_consumer(round, error);
		return;
	}
	report_error(process, error);
	process->resume_at = after_ms(OUTAGE_PAUSE_MS);

	/* A new connection may reach the new primary. */
	if (result_sqlerrcode(round->error) == ERRCODE_READ_ONLY_SQL_TRANSACTION)
	{
		database_handler_is_read_only();
		handler_dismiss(process);
	}
}

static void
end_round(Handler *process)
{
	Round *round = &process->round;
	int64 call_us = Max(round->duration_us / Max(round->committed, 1), 1);
	int64 planned_us = round->calls[0].is_shared ? SHARED_ROUND_US : ROUND_US;
	bool is_direct = round->backend == PQbackendPID(process->conn);
	/* After a failure the next round should reach the next one, since each round costs a flush. */
	int most_calls = round->error != NULL ? 2 * (round->committed + 1) : 4 * process->window;

	round->running = false;
	if (round->prepares && (!round->reached_calls || is_due_to_round(round)))
		process->nprepared = -1;
	if (!round->opened)
	{
		end_unopened_round(process);
		return;
	}
	if (!is_direct)
		database_warn_of_pooler();
	process->direct_at = is_direct ? round->sent_at : 0;
	process->may_prepare = is_direct && !is_due_to_round(round);
	process->has_lost_prepared |= is_due_to_round(round);
	if (round->committed > 0)
		process->blocker = -1;
	process->clock_offset = round->began_at - round->sent_at;
	process->window = (int) Max(Min(planned_us / call_us, most_calls), 1);
	process->window = Min(process->window, MAX_CALLS);
	if (round->outcome == ROUND_DURABLE)
	{
		round->decided = round->committed;
		if (round->error != NULL && !is_due_to_round(round))
			judge(process);
	}
	else if (round->outcome == ROUND_STOP)
		stop_consumer(round, round->flush_error);
}

/* Take the row of acemq._consume_open(). */
static void
take_opening(Round *round, const PGresult *row)
{
	TimestampTz server = result_int(row, 0, COL_SERVER, 0);

	round->backend = (int) result_int(row, 0, COL_BACKEND, 0);
	round->began_at = result_int(row, 0, COL_BEGAN_AT, 0);
	round->outdated_at = result_int(row, 0, COL_OUTDATED_AT, 0);
	round->is_outdated = result_int(row, 0, COL_IS_OUTDATED, false);
	round->checks |= server != round->server;
	round->server = server;
	if (round->checks)
		checks_note_cost(round->began_at - result_int(row, 0, COL_CALLED_AT, 0));
}

/* Take a result from before the first sync.  True if it is kept. */
static bool
take_call_result(Round *round, PGresult *result)
{
	int index = round->received++;

	round->reached_calls |= index >= 0 && round->error == NULL;
	if (PQresultStatus(result) == PGRES_FATAL_ERROR)
		round->error = result;
	else if (PQresultStatus(result) == PGRES_TUPLES_OK && round->backend == 0)
		take_opening(round, result);
	else if (round->checks && round->backend != 0)
	{
		/* This is the COMMIT after the opening. */
		checks_finish(round->latest_arrival, round->server, GetCurrentTimestamp());
		round->checks = false;
	}
	else if (PQresultStatus(result) == PGRES_TUPLES_OK && index < 0)
		round->opened = true;
	else if (PQresultStatus(result) == PGRES_TUPLES_OK)
		call_take_row(&round->calls[round->committed], result);
	else if (PQresultStatus(result) == PGRES_COMMAND_OK && index % STATEMENTS_PER_CALL == STATEMENTS_PER_CALL - 1)
		round->committed++;
	return round->error == result;
}

/* An error at a COMMIT ends the transaction, and then a pooler may send the flush to another backend. */
static void
take_flush_result(Round *round, const PGresult *result)
{
	if (PQresultStatus(result) == PGRES_FATAL_ERROR)
	{
		round->outcome = result_is_passing(result) ? ROUND_REPEAT : ROUND_STOP;
		if (round->outcome == ROUND_STOP)
			round->flush_error = pstrdup(PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY));
	}
	else if (PQresultStatus(result) == PGRES_TUPLES_OK)
	{
		round->duration_us = Max(result_int(result, 0, 1, 0) - round->began_at, 0);
		if (result_int(result, 0, 0, 0) != round->backend && round->committed > 0)
			round->outcome = ROUND_REPEAT;
	}
}

/* Exchange what the socket allows. */
static void
pump(Handler *process)
{
	Round *round = &process->round;
	bool connected = libpq_consume_input(process->conn);

	round->stood_still |= round->running && round->watch_at < after_ms(-STANDSTILL_MS);
	process->wants_write = connected && PQflush(process->conn) == 1;
	while (round->running && process->conn != NULL && !PQisBusy(process->conn))
	{
		PGresult *result = PQgetResult(process->conn);

		if (result == NULL && !connected)
			break;
		if (result == NULL)
			continue;
		round->alive_at = GetCurrentTimestamp();
		if (PQresultStatus(result) == PGRES_FATAL_ERROR && result_ends_session(result))
		{
			/* An error of libpq or of a pooler names no function. */
			process->lost.was_told = PQresultErrorField(result, PG_DIAG_SOURCE_FUNCTION) != NULL;
			lose_connection(process, PQresultErrorMessage(result));
		}
		else if (PQresultStatus(result) == PGRES_PIPELINE_SYNC)
		{
			if (++round->syncs == 2)
				end_round(process);
		}
		else if (round->syncs > 0)
			take_flush_result(round, result);
		else if (take_call_result(round, result))
			continue;
		PQclear(result);
	}
	if (process->conn != NULL && (!connected || PQstatus(process->conn) != CONNECTION_OK))
		lose_connection(process, PQerrorMessage(process->conn));
}

static bool
handler_has_ended(void *self)
{
	Handler *process = self;
	MemoryContext caller = MemoryContextSwitchTo(process->memory);

	if (process->conn != NULL)
		pump(process);
	MemoryContextSwitchTo(caller);
	if (process->loss == LOSS_UNEXPLAINED)
		process->loss = lost_session_explain(&process->lost);
	return process->conn == NULL && process->loss != LOSS_UNEXPLAINED;
}

/* The result of the next attempt that has a verdict. */
static void
carry_out(Handler *process, JobResult *result)
{
	Round *round = &process->round;
	const Call *call = &round->calls[round->next_call];
	const Attempt *attempt = call->attempts[round->next_attempt];

	verdict_apply(attempt, result);
	result->duration_us = round->duration_us / Max(round->decided, 1) / call->count;
	result->batch_passed = round->next_attempt == 0 ? call->passed : 0;
	if (result->repeated)
		result->delay_us = attempt->delay_us;
	else if (result->status == JOB_NOT_RUN && attempt->verdict != VERDICT_NOT_RUN)
		process->resume_at = after_ms(OUTAGE_PAUSE_MS);
	if (verdict_is_logged(attempt, result))
		log_line("%s", verdict_log_line(attempt, result));
	if (++round->next_attempt == call->count)
	{
		round->next_call++;
		round->next_attempt = 0;
	}
}

/*
 * The result of the next job of a round that was lost.  The round counts as one crash, and that counts against a
 * message only if it was alone.  The pause lets other messages pass.
 */
static void
take_lost_job(Handler *process, JobResult *result)
{
	*result = (JobResult){.status = JOB_NOT_RUN, .delay_us = (int64) OUTAGE_PAUSE_MS * 1000};
	if (process->loss != LOSS_BY_HANDLER)
		return;
	process->jobs[process->taken]->was_lost = true;
	if (process->sent > 1)
		result->batch_limit = 1;
	if (process->taken == 0)
	{
		result->status = JOB_CRASHED;
		strlcpy(result->error, process->report.error, sizeof(result->error));
	}
}

static const JobResult *
handler_take_result(void *self, Delivery **delivery)
{
	Handler *process = self;
	static JobResult result;
	Round *round = &process->round;

	*delivery = NULL;
	if (round->running || handler_load(process) == 0)
		return NULL;
	if (process->report.absorbed > 0)
	{
		result = process->report;
		process->report.absorbed = 0;
		return &result;
	}
	if (process->loss == LOSS_UNEXPLAINED)
		return NULL;
	if (round->next_call < round->decided)
		carry_out(process, &result);
	else if (process->loss != LOSS_NONE && process->taken < process->sent)
		take_lost_job(process, &result);
	else if (process->recalled)
		result = (JobResult){.status = JOB_NOT_RUN};
	else
	{
		process->sent = process->taken;
		return NULL;
	}

	*delivery = process->jobs[process->taken++];
	delivery_unload(*delivery);
	process->bytes -= (*delivery)->size;
	process->sent = Max(process->sent, process->taken);

	/* The jobs behind one that is not done must not overtake it. */
	process->recalled |= result.status != JOB_DONE;
	if (handler_load(process) == 0)
	{
		process->taken = process->sent = process->assigned = 0;
		process->recalled = process->begun = false;
	}
	return &result;
}

/* ---- the beginning of a round ---- */

/* A message that was delivered again is known only by its count. */
static bool
is_suspect(const Delivery *delivery)
{
	return delivery->was_lost || crashes_of(delivery->job.fingerprint) > 0;
}

/* Prepare one more call, unless the round is full, or the next job needs none.  Such a job has a round of its own. */
static void
plan_call(Handler *process)
{
	Round *round = &process->round;
	Call *call = &round->calls[round->ncalls];

	round->is_planned = process->sent >= Min(process->assigned, round->max_jobs) || round->ncalls >= process->window ||
	                    round->bytes >= JOB_BATCH_BYTES;
	if (!round->is_planned && round->ncalls > 0)
		round->is_planned = is_suspect(process->jobs[0]) || is_suspect(process->jobs[process->sent]);
	if (round->is_planned)
		return;
	call_prepare(call, &process->jobs[process->sent], process->assigned - process->sent,
	             round->ncalls > 0 ? round->not_after : 0);
	round->is_planned = call->statement.sql == NULL;
	if (round->is_planned)
		return;
	round->ncalls++;
	process->sent += call->count;
	round->bytes += call->bytes;
}

static bool
is_covered(const Handler *process, int job)
{
	return checks_cover(process->jobs[job]->number, GetCurrentTimestamp());
}

/*
 * The server can begin a shared transaction while the next is being planned.  The opening then serves all assigned
 * jobs, which must not cost a check that the planned ones do without.  And there must be no pooler, because planning a
 * call can need a second backend.
 */
static bool
may_plan_while_sending(const Handler *process)
{
	return process->round.calls[0].is_shared && process->may_prepare && process->sent >= BACKLOG_JOBS &&
	       is_covered(process, process->sent - 1) == is_covered(process, process->assigned - 1) &&
	       !process->jobs[0]->checked;
}

static bool
send_text(PGconn *conn, const char *sql)
{
	return statement_send(conn, &(Statement){sql}, NULL);
}

/*
 * The second argument of acemq._consume_open().  It is false if a check has already ended a session for each job.
 * Otherwise constant DDL would end each new session before its first call.
 */
static WireBytes
plan_check(Handler *process)
{
	Round *round = &process->round;
	bool has_ended_session = true;
	bool covered = true;

	for (int job = 0; job < (round->is_planned ? process->sent : process->assigned); job++)
	{
		has_ended_session &= process->jobs[job]->checked;
		covered &= is_covered(process, job);
	}
	round->server = checks_server();
	round->latest_arrival = delivery_latest_number();
	round->checks = !has_ended_session && !covered;
	if (round->checks)
		checks_begin(round->latest_arrival, round->sent_at);
	return covered && !has_ended_session ? WIRE_ABSENT : parameter_int(round->checks);
}

/* The flush request makes the server say which backend this is before a slow call begins. */
static bool
send_opening(Handler *process)
{
	PGconn *conn = process->conn;
	Statement open = {
	    OPEN, 3, {parameter_int(PQbackendPID(conn)), plan_check(process), parameter_int(checks_server())}};
	const char *read_committed = "BEGIN ISOLATION LEVEL READ COMMITTED";
	bool reads_latest = definition_is_view(process->round.calls[0].attempts[0]->consumer);

	return send_text(conn, read_committed) && statement_send(conn, &open, NULL) && send_text(conn, "COMMIT") &&
	       send_text(conn, reads_latest ? read_committed : "BEGIN") &&
	       send_text(conn, "SELECT acemq._consume_quit_if_outdated()") && PQsendFlushRequest(conn);
}

/* Prepare a statement unless that is done.  *name stays NULL if the session has too many. */
static bool
send_preparation(Handler *process, const char *sql, const char **name)
{
	uint64 hash = hash_bytes_extended((const unsigned char *) sql, (int) strlen(sql), 0);
	int position = 0;

	while (position < process->nprepared && process->prepared[position] != hash)
		position++;
	if (position == process->nprepared &&
	    position >= (process->sent >= BACKLOG_JOBS ? MAX_PREPARED : MAX_PREPARED_WITHOUT_BACKLOG))
		return true;
	*name = psprintf("acemq_" UINT64_FORMAT, hash);
	if (position < process->nprepared)
		return true;
	process->prepared[process->nprepared++] = hash;
	process->round.received--;
	return PQsendPrepare(process->conn, *name, sql, 0, NULL);
}

/* DEALLOCATE ALL never fails, but makes the next check of the catalogs read all columns. */
static bool
send_preparations(Handler *process, const Statement *steps, const char **names)
{
	bool sent = true;

	if (process->nprepared < 0)
	{
		process->nprepared = 0;
		process->round.received--;
		sent = send_text(process->conn, "DEALLOCATE ALL");
	}
	for (int i = 0; i < STATEMENTS_PER_CALL; i++)
		sent = sent && send_preparation(process, steps[i].sql, &names[i]);
	return sent;
}

/*
 * The text of the first call is prepared unless a pooler is in between.  The others have the same text,
 * except that a message which is alone has another than those which share a transaction.
 */
static bool
send_round(Handler *process)
{
	const char *names[STATEMENTS_PER_CALL] = {NULL};
	PGconn *conn = process->conn;
	Round *round = &process->round;
	int64 timeout_ms = round->calls[0].attempts[0]->consumer->timeout / 1000;
	Statement steps[] = {{psprintf("SET LOCAL statement_timeout = " INT64_FORMAT, timeout_ms)},
	                     round->calls[0].statement,
	                     {"COMMIT AND CHAIN"}};
	bool sent = send_opening(process);

	round->received = -STATEMENTS_BEFORE_CALLS;
	round->prepares = process->may_prepare && (process->sent >= BACKLOG_JOBS || !process->has_lost_prepared);
	if (round->prepares)
		sent = sent && send_preparations(process, steps, names);
	for (int call = 0; call < round->ncalls; call++)
	{
		bool is_prepared = strcmp(round->calls[call].statement.sql, round->calls[0].statement.sql) == 0;

		steps[1] = round->calls[call].statement;
		for (int i = 0; i < STATEMENTS_PER_CALL; i++)
			sent = sent && statement_send(conn, &steps[i], is_prepared ? names[i] : NULL);

		/* The server works on this call while the next is planned, which extends the loop. */
		if (sent && call == round->ncalls - 1 && !round->is_planned)
		{
			sent = PQflush(conn) >= 0;
			plan_call(process);
		}
	}
	return sent && PQpipelineSync(conn) && send_text(conn, "ROLLBACK") && send_text(conn, FLUSH) &&
	       PQpipelineSync(conn);
}

static void
begin_round(Handler *process, int max_jobs)
{
	Round *round = &process->round;
	MemoryContext caller = MemoryContextSwitchTo(process->memory);

	PQclear(round->error);
	MemoryContextReset(process->memory);
	*round = (Round){.max_jobs = max_jobs, .not_after = after_ms(ROUND_LIMIT_MS) + process->clock_offset};
	process->assigned -= process->taken;
	memmove(process->jobs, process->jobs + process->taken, process->assigned * sizeof(Delivery *));
	process->taken = process->sent = 0;
	process->begun = true;

	while (!round->is_planned && !may_plan_while_sending(process))
		plan_call(process);
	if (round->ncalls == 0)
	{
		process->sent = 1;
		judge(process);
		SetLatch(MyLatch);
	}
	else
	{
		round->running = true;
		round->sent_at = round->alive_at = GetCurrentTimestamp();
		round->watch_at = after_ms(watch_interval_ms(round));
		if (send_round(process))
			process->wants_write = PQflush(process->conn) == 1;
		else
			lose_connection(process, PQerrorMessage(process->conn));
	}
	MemoryContextSwitchTo(caller);
}

/*
 * Ask on the other connection whether the backend of a slow round still works, and who blocks it.
 * A role that the login has switched to may not see the login's sessions.
 */
static void
watch(Handler *process)
{
	static const char sql[] =
	    "WITH RECURSIVE chain (pid, depth) AS (SELECT $1::int8::int4, 0 UNION ALL"
	    "  SELECT (pg_blocking_pids(pid))[1], depth + 1 FROM chain WHERE pid > 0 AND depth < 10)"
	    " SELECT (SELECT pid FROM chain WHERE depth > 0 AND pid IS NOT NULL AND wait_event <> 'advisory'"
	    "         ORDER BY depth DESC LIMIT 1), query = '" FLUSH "'"
	    " FROM pg_stat_activity WHERE pid = $1 AND state NOT LIKE 'idle%'";
	Round *round = &process->round;
	Statement statements[] = {{"SET LOCAL ROLE NONE"}, {sql, 1, {parameter_int(round->backend)}}};
	PGresult *result;
	const char *error;

	if (round->backend != 0 && database_try(statements, lengthof(statements), &result, &error) == STORE_DONE)
	{
		if (PQntuples(result) > 0)
			round->alive_at = GetCurrentTimestamp();

		/* The flush says nothing about the call before it. */
		if (PQntuples(result) > 0 && round->error == NULL && !result_int(result, 0, 1, false))
		{
			process->blocker = (int) result_int(result, 0, 0, -1);
			round->looks++;
			round->looks_blocked += process->blocker >= 0;
		}
		PQclear(result);
	}
	round->stood_still |= round->watch_at < after_ms(-STANDSTILL_MS);
	round->watch_at = after_ms(watch_interval_ms(round));
	if (round->alive_at < after_ms(-SILENCE_MS))
		lose_connection(process, round->backend != 0
		                             ? "the server does not answer"
		                             : "the server does not answer, or a pooler has no free connection");
}

/* A few jobs wait for another connection's check instead of making their own.  A backlog does not. */
static bool
awaits_check(const Handler *process, int wake_every, TimestampTz now)
{
	return handler_load(process) < wake_every && checks_will_cover(process->jobs[process->assigned - 1]->number, now);
}

/* A round takes at most about half of the prefetch, so that the broker refills the other half meanwhile. */
static void
handler_send(void *self, int wake_every)
{
	Handler *process = self;
	TimestampTz now = GetCurrentTimestamp();

	if (process->loss == LOSS_UNEXPLAINED)
		return;
	if (process->round.running && now >= process->round.watch_at)
		watch(process);
	else if (!process->round.running && process->recalled)
		SetLatch(MyLatch);
	else if (!process->round.running && now >= process->resume_at && !awaits_check(process, wake_every, now))
		begin_round(process, Max(wake_every * 3 / 2, 1));
}

/* ---- the jobs ---- */

static bool
handler_has_begun(const void *self)
{
	const Handler *process = self;

	return process->begun;
}

static int
handler_blocker(void *self)
{
	Handler *process = self;

	return process->blocker;
}

static int
handler_unsent(const void *self)
{
	const Handler *process = self;

	return process->assigned - process->sent;
}

static bool
handler_has_room(const void *self, int max_load, Size max_bytes)
{
	const Handler *process = self;

	return handler_load(process) < max_load && process->assigned < MAX_LOAD && process->bytes < max_bytes &&
	       !process->recalled;
}

static void
handler_assign(void *self, Delivery *delivery)
{
	Handler *process = self;

	process->jobs[process->assigned++] = delivery;
	process->bytes += delivery->size;
}

static void
handler_recall(void *self)
{
	Handler *process = self;

	process->recalled |= handler_load(process) > 0;
}

static Delivery *
handler_reclaim(void *self)
{
	Handler *process = self;
	Delivery *delivery;

	if (!process->round.running || process->assigned == process->sent)
		return NULL;
	process->recalled = true;
	delivery = process->jobs[--process->assigned];
	process->bytes -= delivery->size;
	return delivery;
}

const ProcessMethods handler_methods = {
    .start = handler_start,
    .dismiss = handler_dismiss,
    .has_ended = handler_has_ended,
    .free = handler_free,
    .idle_timeout_ms = handler_idle_timeout_ms,
    .load = handler_load,
    .has_begun = handler_has_begun,
    .blocker = handler_blocker,
    .unsent = handler_unsent,
    .has_room = handler_has_room,
    .assign = handler_assign,
    .send = handler_send,
    .recall = handler_recall,
    .reclaim = handler_reclaim,
    .take_result = handler_take_result,
};
