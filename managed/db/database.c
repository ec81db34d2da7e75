/*
 * database.c
 *		Calls of SQL functions over libpq.
 *
 * A call is one transaction and one round trip.  Behind a pooler it leaves nothing
 * in the session, so each may go to another backend.  A direct connection keeps
 * prepared statements, and can listen.  Any failure closes the connection: the
 * next one may reach a new primary.
 *
 * While it waits, the broker still gets its heartbeats.  If it dropped us, it
 * would count a return for each message that a consumer holds.  Its answers are
 * read meanwhile too, or the wait for a distant database would count as the
 * broker's time, and a queue's counts are distrusted if they come late.
 * So no connection blocks, and every wait goes through await_socket().
 */
#include "database.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <unistd.h>

#include "common/hashfn.h"

#include "amqp/broker.h"
#include "base/error_texts.h"
#include "base/libpq_input.h"
#include "base/liveness.h"
#include "base/text.h"

/* A connection that stays silent for so long counts as lost. */
#define SILENCE_S         30
#define HURRIED_SILENCE_S 3
#define KEEP_ALIVE_MS     25
#define RETRY_MS          500
#define LOG_AGAIN_MS      60000

/* How long a further connection for handlers may take to answer, and how long it then is until the next try. */
#define FURTHER_ANSWER_MS 500
#define FURTHER_RETRY_MS  10000

#define READ_ONLY_PROBLEM "the database is read-only"
#define FULL_POOL_PROBLEM "it does not answer; a pooler may have no free connection"

static volatile sig_atomic_t silence_s = SILENCE_S;

static struct
{
	const char *dbname;
	void (*on_wait)(void);
	PGconn *conn;
	TimestampTz failed_at;
	TimestampTz warned_of_crash_at;
	TimestampTz kept_alive_at;
	bool try_now;
	char problem[ACEMQ_ERROR_TEXT]; /* of the current call */
	char logged[ACEMQ_ERROR_TEXT];
	TimestampTz logged_at;
	bool announced;     /* success has been logged since */
	bool met_read_only; /* a session has turned out to be read-only, although libpq had accepted it */
	bool met_pooler;    /* prepared statements have shown that a session was shared, although it looked direct */

	TimestampTz handler_failed_at;
	TimestampTz pool_full_at;
	char handler_problem[ACEMQ_ERROR_TEXT];
} database;

typedef enum Listening
{
	LISTEN_IMPOSSIBLE,
	LISTEN_POSSIBLE,
	LISTEN_ACTIVE
} Listening;

/* What ends with database.conn. */
static struct
{
	bool is_direct;
	Listening listening;
	bool is_notified;
	uint64 prepared[32]; /* hashes of the statements, which are also their names */
	int prepared_count;
} session;

/* One host of the connection string.  NULL stands for what the string says. */
typedef struct Host
{
	const char *name;
	const char *address;
	const char *port;
} Host;

/* An attempt to connect.  It runs in a thread, because only libpq's blocking call moves on from a silent host. */
typedef struct Connecting
{
	const char *application;
	const Host *host; /* take this one, whatever it says of itself; NULL: libpq chooses */
	PGconn *conn;
	int done[2]; /* a pipe */
} Connecting;

void
database_init(const char *dbname)
{
	database.dbname = dbname;
}

void
database_on_wait(void (*callback)(void))
{
	database.on_wait = callback;
}

void
database_close(void)
{
	PQfinish(database.conn);
	database.conn = NULL;
	memset(&session, 0, sizeof(session));
}

void
database_hurry(void)
{
	silence_s = HURRIED_SILENCE_S;
}

bool
database_is_hurried(void)
{
	return silence_s == HURRIED_SILENCE_S;
}

/* Keep the first problem of a call.  Returns false. */
static bool
fail(const char *problem)
{
	if (database.problem[0] == '\0')
		text_reason(database.problem, sizeof(database.problem), problem, strlen(problem));
	return false;
}

static void
fail_with_result(const PGresult *result)
{
	const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
	const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
	const char *hint = PQresultErrorField(result, PG_DIAG_MESSAGE_HINT);
	const char *misfit;

	if (state == NULL || message == NULL)
	{
		fail(PQresultErrorMessage(result));
		return;
	}
	database.met_read_only |= result_sqlerrcode(result) == ERRCODE_READ_ONLY_SQL_TRANSACTION;
	database.met_pooler |= result_sqlerrcode(result) == ERRCODE_UNDEFINED_PSTATEMENT ||
	                       result_sqlerrcode(result) == ERRCODE_DUPLICATE_PSTATEMENT;

	/* The error of _relay_heartbeat() takes OLDEST_SCHEMA for our version, and its hint names no command. */
	misfit = strstr(message, ERROR_TEXT_OLD_SCHEMA);
	if (misfit != NULL)
		message = psprintf(PROGRAM_NAME " " ACEMQ_VERSION " %s", misfit);
	if (strcmp(state, "3F000") == 0 || strcmp(state, "42883") == 0 || misfit != NULL)
		hint = "Run \"" PROGRAM_NAME " sql | psql\" as the database's owner, or with the extension run "
		       "\"ALTER EXTENSION acemq UPDATE\".  A running relay then continues by itself.";
	else if (strcmp(state, "42501") == 0)
		hint = "Call acemq.grant_access(role, 'operator') for a role that sends with \"run\", or "
		       "acemq.grant_access(role, 'consumer') for one that only uses \"consume\".";
	fail(psprintf("%s. %s", message, hint != NULL ? hint : ""));
}

/*
 * A commit whose wait for a synchronous standby was cancelled succeeds, with only a warning.  That has no SQLSTATE of
 * its own, and its text may be translated.  Other warnings are harmless, and are in the server's log.
 */
bool
notice_doubts_commit(const PGresult *notice)
{
	const char *severity = PQresultErrorField(notice, PG_DIAG_SEVERITY_NONLOCALIZED);
	const char *function = PQresultErrorField(notice, PG_DIAG_SOURCE_FUNCTION);

	return severity != NULL && strcmp(severity, "WARNING") == 0 && function != NULL &&
	       strcmp(function, "SyncRepWaitForLSN") == 0;
}

bool
notice_ends_server(const PGresult *notice)
{
	const char *function = PQresultErrorField(notice, PG_DIAG_SOURCE_FUNCTION);

	return function != NULL && strcmp(function, "quickdie") == 0;
}

/* Between calls, libpq also takes the error that ends the session for a notice. */
static void
receive_notice(void *arg, const PGresult *notice)
{
	const char *severity = PQresultErrorField(notice, PG_DIAG_SEVERITY_NONLOCALIZED);

	if (result_sqlerrcode(notice) == ERRCODE_CRASH_SHUTDOWN)
		database.warned_of_crash_at = GetCurrentTimestamp();
	if (notice_doubts_commit(notice) || (severity != NULL && strcmp(severity, "FATAL") == 0))
		fail_with_result(notice);
}

int
result_sqlerrcode(const PGresult *error)
{
	const char *state = PQresultErrorField(error, PG_DIAG_SQLSTATE);

	return state != NULL && strlen(state) == 5 ? MAKE_SQLSTATE(state[0], state[1], state[2], state[3], state[4]) : 0;
}

/* An error of libpq has no severity, and one of a pooler may lack the field that is not translated. */
bool
result_ends_session(const PGresult *error)
{
	const char *severity = PQresultErrorField(error, PG_DIAG_SEVERITY_NONLOCALIZED);

	return severity == NULL || strcmp(severity, "ERROR") != 0;
}

bool
result_is_passing(const PGresult *error)
{
	int code = result_sqlerrcode(error);

	return ERRCODE_TO_CATEGORY(code) == ERRCODE_TRANSACTION_ROLLBACK || code == ERRCODE_LOCK_NOT_AVAILABLE ||
	       code == ERRCODE_QUERY_CANCELED || code == ERRCODE_READ_ONLY_SQL_TRANSACTION;
}

/* Wait a moment for one of these events of poll().  False if none has come. */
static bool
await_socket(int socket, short events)
{
	bool is_ready = poll(&(struct pollfd){socket, events}, 1, KEEP_ALIVE_MS) > 0;

	/* Short waits add up. */
	if (!is_ready || has_passed(database.kept_alive_at, KEEP_ALIVE_MS))
	{
		if (database.on_wait != NULL)
			database.on_wait();
		broker_keep_alive();
		database.kept_alive_at = GetCurrentTimestamp();
	}
	liveness_beat();
	return is_ready;
}

/* The same for an answer, or for room to send the rest of the request. */
static bool
await_server(PGconn *conn)
{
	short events = PQflush(conn) == 1 ? POLLIN | POLLOUT : POLLIN;

	/* A flush that cannot write reads instead, and may have got the answer. */
	return !PQisBusy(conn) || await_socket(PQsocket(conn), events);
}

/* The connection string overrides what stands before "dbname". */
static void *
connect_in_thread(void *argument)
{
	Connecting *connecting = argument;
	Host host = connecting->host != NULL ? *connecting->host : (Host){0};
	const char *names[] = {"fallback_application_name",
	                       "connect_timeout",
	                       "tcp_user_timeout",
	                       "target_session_attrs",
	                       "dbname",
	                       "client_encoding",
	                       "host",
	                       "hostaddr",
	                       "port",
	                       "target_session_attrs",
	                       NULL};
	const char *values[] = {connecting->application,
	                        getenv("PGCONNECT_TIMEOUT") ? NULL : "10",
	                        "30000",
	                        getenv("PGTARGETSESSIONATTRS") ? NULL : "read-write",
	                        database.dbname,
	                        "UTF8",
	                        host.name,
	                        host.address,
	                        host.port,
	                        connecting->host != NULL ? "any" : NULL,
	                        NULL};

	connecting->conn = PQconnectdbParams(names, values, true);
	close(connecting->done[1]);
	return NULL;
}

/* A connection, whose status may be bad.  The thread blocks the signals, which are for the loop. */
static PGconn *
connect_to(const char *application, const Host *host)
{
	Connecting connecting = {application, host};
	pthread_t thread;
	sigset_t all;
	sigset_t before;

	sigfillset(&all);
	pthread_sigmask(SIG_BLOCK, &all, &before);
	if (pipe(connecting.done) != 0 || (errno = pthread_create(&thread, NULL, connect_in_thread, &connecting)) != 0)
		elog(FATAL, "could not start a thread: %m");
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	while (!await_socket(connecting.done[0], POLLIN))
		continue;
	pthread_join(thread, NULL);
	close(connecting.done[0]);
	return connecting.conn;
}

/* Ask the server for a setting.  Returns "" after an error, and NULL if it does not answer in time. */
static const char *
show(PGconn *conn, const char *setting, int wait_ms)
{
	TimestampTz asked_at = GetCurrentTimestamp();
	const char *answer = NULL;

	if (PQstatus(conn) != CONNECTION_OK || !PQsendQuery(conn, psprintf("SHOW %s", setting)))
		return NULL;
	for (;;)
	{
		PGresult *result;

		while (PQisBusy(conn))
			if (await_server(conn) ? !libpq_consume_input(conn) : asked_at < after_ms(-Min(wait_ms, silence_s * 1000)))
				return NULL;
		result = PQgetResult(conn);
		if (result == NULL)
			return answer;
		answer = PQntuples(result) == 1 ? result_text(result, 0, 0) : "";
		PQclear(result);
	}
}

static bool
is_writable(PGconn *conn)
{
	const char *read_only = show(conn, "transaction_read_only", SILENCE_S * 1000);

	return read_only != NULL && strcmp(read_only, "off") == 0;
}

/* A copy of a connection's parameter, or NULL. */
static char *
option_of(PGconn *conn, const char *keyword)
{
	PQconninfoOption *options = PQconninfo(conn);
	char *value = NULL;

	for (const PQconninfoOption *option = options; option != NULL && option->keyword != NULL; option++)
		if (option->val != NULL && strcmp(option->keyword, keyword) == 0)
			value = pstrdup(option->val);
	PQconninfoFree(options);
	return value;
}

/* Ask each of the hosts that `tried` was given.  Returns a connection to the first that is writable, or NULL. */
static PGconn *
find_writable_host(const char *application, PGconn *tried)
{
	char *names = option_of(tried, "host");
	char *addresses = option_of(tried, "hostaddr");
	char *ports = option_of(tried, "port");
	Host host = {0};

	do
	{
		PGconn *conn;

		host.name = strsep(&names, ",");
		host.address = strsep(&addresses, ",");
		if (ports != NULL) /* a single port is for all hosts */
			host.port = strsep(&ports, ",");
		conn = connect_to(application, &host);
		if (is_writable(conn))
			return conn;
		PQfinish(conn);
	} while (names != NULL || addresses != NULL);
	return NULL;
}

/*
 * libpq tells a writable server by what that reports at login.  But a pooler repeats what its first
 * backend has reported, even after a promotion or a demotion.  So is libpq's result in doubt?
 */
static bool
may_be_misled(PGconn *conn)
{
	const char *wanted = option_of(conn, "target_session_attrs");

	if (wanted == NULL || strcmp(wanted, "read-write") != 0)
		return false;
	if (PQstatus(conn) != CONNECTION_OK)
		return strstr(PQerrorMessage(conn), "session is read-only") != NULL;
	return database.met_read_only && !is_writable(conn);
}

/* A connection in pipeline mode that does not block.  With NULL, *problem says why there is none. */
static PGconn *
open_connection(const char *application, const char **problem)
{
	PGconn *conn = connect_to(application, NULL);

	*problem = PQstatus(conn) != CONNECTION_OK ? pstrdup(PQerrorMessage(conn)) : READ_ONLY_PROBLEM;
	if (may_be_misled(conn))
	{
		PGconn *tried = conn;

		conn = find_writable_host(application, tried);
		PQfinish(tried);
	}
	if (PQstatus(conn) == CONNECTION_OK && PQsetnonblocking(conn, true) == 0 && PQenterPipelineMode(conn))
		return conn;
	PQfinish(conn);
	return NULL;
}

static bool
connect_database(void)
{
	const char *problem;

	database.conn = open_connection(PROGRAM_NAME, &problem);
	if (database.conn == NULL)
		return fail(problem);
	PQsetNoticeReceiver(database.conn, receive_notice, NULL);
	return true;
}

bool
statement_send(PGconn *conn, const Statement *statement, const char *name)
{
	const char *values[lengthof(statement->values)];
	int lengths[lengthof(statement->values)];
	int formats[lengthof(statement->values)];

	for (int i = 0; i < statement->count; i++)
	{
		values[i] = statement->values[i].data;
		lengths[i] = statement->values[i].len;
		formats[i] = 1;
	}
	if (name != NULL)
		return PQsendQueryPrepared(conn, name, statement->count, values, lengths, formats, 1);
	return PQsendQueryParams(conn, statement->sql, statement->count, NULL, values, lengths, formats, 1);
}

static bool
send_statement(const char *sql, int count, const char *const *values)
{
	return PQsendQueryParams(database.conn, sql, count, NULL, values, NULL, NULL, 1);
}

/*
 * The same, but a direct connection parses and plans the statement only once.  An error makes the server skip
 * the rest of the pipeline, so this is only for calls whose failure closes the connection.
 */
static bool
send_prepared(const char *sql, int count, const char *const *values)
{
	uint64 hash = hash_bytes_extended((const unsigned char *) sql, (int) strlen(sql), 0);
	const char *name = psprintf("acemq_" UINT64_FORMAT, hash);
	int position = 0;

	while (position < session.prepared_count && session.prepared[position] != hash)
		position++;
	if (!session.is_direct || position == lengthof(session.prepared))
		return send_statement(sql, count, values);
	if (position == session.prepared_count)
	{
		if (!PQsendPrepare(database.conn, name, sql, count, NULL))
			return false;
		session.prepared[session.prepared_count++] = hash;
	}
	return PQsendQueryPrepared(database.conn, name, count, values, NULL, NULL, 1);
}

/* Wait until PQgetResult() would not block. */
static bool
await_result(void)
{
	int silent_ms = 0;

	while (PQisBusy(database.conn))
	{
		silent_ms = await_server(database.conn) ? 0 : silent_ms + KEEP_ALIVE_MS;
		if (silent_ms >= silence_s * 1000)
			return fail("the server does not answer");
		if (!libpq_consume_input(database.conn))
			return fail(PQerrorMessage(database.conn));
	}
	return PQstatus(database.conn) == CONNECTION_OK || fail(PQerrorMessage(database.conn));
}

/*
 * Read results up to the sync, and return the last rows, which are valid only if
 * database.problem stays empty.  With `error`, an error of SQL goes there instead.
 */
static PGresult *
read_results(PGresult **error)
{
	PGresult *rows = NULL;
	ExecStatusType status = PGRES_COMMAND_OK;

	while (database.problem[0] == '\0' && status != PGRES_PIPELINE_SYNC && await_result())
	{
		PGresult *result = PQgetResult(database.conn);

		if (result == NULL)
			continue;
		status = PQresultStatus(result);
		if (status == PGRES_FATAL_ERROR && error != NULL && !result_ends_session(result) &&
		    result_sqlerrcode(result) != ERRCODE_READ_ONLY_SQL_TRANSACTION)
		{
			*error = result;
			continue;
		}
		if (status == PGRES_FATAL_ERROR)
			fail_with_result(result);
		PQclear(status == PGRES_TUPLES_OK ? rows : result);
		if (status == PGRES_TUPLES_OK)
			rows = result;
	}
	return rows;
}

/* End the statements of a call with this one, and read their results. */
static PGresult *
finish(bool sent, const char *last, PGresult **error)
{
	if (database.problem[0] == '\0' && !(sent && send_statement(last, 0, NULL) && PQpipelineSync(database.conn)))
		fail(PQerrorMessage(database.conn));
	return read_results(error);
}

/* Was that less than `ms` ago?  Not if the clock has been set back since. */
static bool
is_recent(TimestampTz time, int ms)
{
	return time > after_ms(-ms) && time <= GetCurrentTimestamp();
}

void
database_try_now(void)
{
	database.try_now = true;
}

/* Is it too early to try again after a failure? */
static bool
must_rest(void)
{
	bool rest = !database.try_now && is_recent(database.failed_at, RETRY_MS);

	database.try_now = false;
	return rest;
}

/* At the login, a pooler makes up a process id.  No writer notifies on a server that allows prepared transactions. */
static bool
examine_session(void)
{
	PGresult *facts = finish(true,
	                         "SELECT pg_catalog.pg_backend_pid(),"
	                         " pg_catalog.current_setting('max_prepared_transactions')",
	                         NULL);
	bool answered = database.problem[0] == '\0';

	session.is_direct = answered && !database.met_pooler && result_int(facts, 0, 0, 0) == PQbackendPID(database.conn);
	if (session.is_direct && strcmp(PQgetvalue(facts, 0, 1), "0") == 0)
		session.listening = LISTEN_POSSIBLE;
	PQclear(facts);
	return answered;
}

/* `send` is send_statement() or send_prepared(). */
static bool
begin_call(bool (*send)(const char *, int, const char *const *))
{
	database.problem[0] = '\0';
	return (database.conn != NULL || (connect_database() && examine_session())) &&
	       send("BEGIN ISOLATION LEVEL READ COMMITTED", 0, NULL) && send("SET LOCAL lock_timeout = '800ms'", 0, NULL);
}

/* libpq would keep them without limit. */
static void
collect_notifications(void)
{
	PGnotify *notification;

	while ((notification = PQnotifies(database.conn)) != NULL)
	{
		session.is_notified = true;
		PQfreemem(notification);
	}
}

/* Returns the rows, or NULL after a failure. */
static PGresult *
end_call(PGresult *rows)
{
	collect_notifications();
	if (database.problem[0] == '\0')
	{
		if (!database.announced)
			log_line("connected to database \"%s\" as \"%s\"", PQdb(database.conn), PQuser(database.conn));
		database.announced = true;
		return rows;
	}
	PQclear(rows);
	database_close();
	database.failed_at = GetCurrentTimestamp();
	if (strcmp(database.problem, database.logged) != 0 || !is_recent(database.logged_at, LOG_AGAIN_MS))
	{
		log_line("database: %s", database.problem);
		strlcpy(database.logged, database.problem, sizeof(database.logged));
		database.logged_at = database.failed_at;
		database.announced = false;
	}
	return NULL;
}

PGresult *
database_call(const char *sql, int count, const char *const *values)
{
	if (must_rest())
		return NULL;
	return end_call(finish(begin_call(send_prepared) && send_prepared(sql, count, values), "COMMIT", NULL));
}

StoreResult
database_try(const Statement *statements, int count, PGresult **rows, const char **error)
{
	StoreResult outcome;
	PGresult *failure = NULL;
	PGresult *result;
	bool sent;

	*error = database.logged;
	if (must_rest())
		return STORE_LATER;
	sent = begin_call(send_statement);
	for (int i = 0; i < count; i++)
		sent = sent && statement_send(database.conn, &statements[i], NULL);
	result = finish(sent, "COMMIT", &failure);
	if (failure != NULL)
		(void) finish(true, "ROLLBACK", NULL);
	result = end_call(result);

	outcome = database.problem[0] != '\0' ? STORE_LATER : STORE_DONE;
	if (outcome == STORE_DONE && failure != NULL)
	{
		outcome = result_is_passing(failure) ? STORE_LATER : STORE_FAILED;
		*error = pstrdup(PQresultErrorField(failure, PG_DIAG_MESSAGE_PRIMARY));
	}
	PQclear(failure);
	if (outcome == STORE_DONE && rows != NULL)
		*rows = result;
	else
		PQclear(result);
	return outcome;
}

static void
fail_for_handlers(const char *problem)
{
	text_reason(database.handler_problem, sizeof(database.handler_problem), problem, strlen(problem));
	database.handler_failed_at = GetCurrentTimestamp();
}

/*
 * A pooler accepts a client although it has no backend for it, and in session mode it frees none while the other
 * connections are open.  Calls cannot be taken back once they are sent, so a query has to be answered first.
 */
static bool
has_backend(PGconn *conn)
{
	if (PQexitPipelineMode(conn) && show(conn, "transaction_read_only", FURTHER_ANSWER_MS) != NULL &&
	    PQenterPipelineMode(conn))
		return true;
	if (!is_recent(database.pool_full_at, LOG_AGAIN_MS))
		log_line("could not open a further connection for handlers: " FULL_POOL_PROBLEM);
	database.pool_full_at = GetCurrentTimestamp();
	return false;
}

/* During an outage, only the other connection tries. */
PGconn *
database_connect_handler(bool is_further)
{
	PGconn *conn;
	const char *problem;

	if (database.conn == NULL || is_recent(database.handler_failed_at, RETRY_MS) ||
	    (is_further && is_recent(database.pool_full_at, FURTHER_RETRY_MS)))
		return NULL;
	conn = open_connection("acemq handler", &problem);

	/* The first must get its backend before further ones take the rest.  If there is none, it waits in the pooler. */
	if (conn != NULL && !is_further && !has_backend(conn))
	{
		PQfinish(conn);
		conn = open_connection("acemq handler", &problem);
	}
	if (conn != NULL && is_further && !has_backend(conn))
		problem = FULL_POOL_PROBLEM;
	else if (conn != NULL)
		return conn;
	fail_for_handlers(problem);
	PQfinish(conn);
	return NULL;
}

void
database_handler_is_read_only(void)
{
	database.met_read_only = true;
	fail_for_handlers(READ_ONLY_PROBLEM);
}

const char *
database_connect_problem(void)
{
	return database.failed_at > database.handler_failed_at ? database.logged : database.handler_problem;
}

const char *
database_last_problem(TimestampTz *time)
{
	*time = database.failed_at;
	return database.logged;
}

TimestampTz
database_warned_of_crash_at(void)
{
	return database.warned_of_crash_at;
}

/* ---- notifications ---- */

bool
database_listen(void)
{
	if (session.listening == LISTEN_POSSIBLE)
	{
		const char *error;
		StoreResult outcome = database_try(&(Statement){"LISTEN acemq_relay"}, 1, NULL, &error);

		if (outcome == STORE_FAILED)
			log_line("could not listen for commits, so messages wait for the next poll: %s", error);
		if (outcome != STORE_LATER)
			session.listening = outcome == STORE_DONE ? LISTEN_ACTIVE : LISTEN_IMPOSSIBLE;
	}
	return session.listening == LISTEN_ACTIVE;
}

pgsocket
database_listening_socket(void)
{
	return session.listening == LISTEN_ACTIVE ? PQsocket(database.conn) : PGINVALID_SOCKET;
}

bool
database_take_notifications(void)
{
	bool is_notified;

	if (session.listening != LISTEN_ACTIVE)
		return false;
	if (!libpq_consume_input(database.conn))
		fail(PQerrorMessage(database.conn));
	(void) end_call(NULL);
	is_notified = session.is_notified;
	session.is_notified = false;
	return is_notified;
}

/* ---- poolers ---- */

void
database_warn_of_pooler(void)
{
	static bool has_warned;

	if (!has_warned)
		log_line("warning: connected through a pooler or a gateway: the process id given at the login is not the "
		         "backend's.  A provider's gateway looks the same as a pooler, so ignore this if the address is its "
		         "direct one.  Behind a pooler, handlers and other clients can change each other's settings: connect "
		         "directly to PostgreSQL, or else log in as a role that no other client uses.  "
		         "See docs/operating/managed.md#poolers");
	has_warned = true;
}

/* Pgpool-II answers this command itself.  PostgreSQL logs an error for it, which the comment explains to the reader. */
static bool
is_pgpool(PGconn *conn)
{
	const char *version = NULL;

	if (PQexitPipelineMode(conn))
		version = show(conn, "pool_version /* " PROGRAM_NAME " check looks for Pgpool-II; an error is expected */",
		               SILENCE_S * 1000);
	return version != NULL && version[0] != '\0';
}

/* At the login, a pooler makes up a process id.  Pgpool-II, like a TCP proxy, passes on that of the backend. */
void
database_check_for_pooler(void)
{
	PGresult *backend = database_call("SELECT pg_catalog.pg_backend_pid()", 0, NULL);

	if (backend == NULL)
		return;
	if (result_int(backend, 0, 0, 0) != PQbackendPID(database.conn))
		database_warn_of_pooler();
	if (is_pgpool(database.conn))
		log_line("warning: connected through Pgpool-II, which detaches the server for all clients when a handler's "
		         "session is ended.  Connect directly to PostgreSQL.");
	PQclear(backend);
	if (!PQenterPipelineMode(database.conn))
		database_close();
}
