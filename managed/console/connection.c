/*
 * connection.c
 *		One connection of the console to a database, and the transaction of each call.
 *
 * Every wait has an end, after which the connection is closed, so a frozen server
 * gives an error like any other.  This runs in libmicrohttpd's threads, and so must
 * not use palloc(), elog() or managed/db, which does.
 */
#include "connection.h"

#include <poll.h>
#include <time.h>

#include "base/libpq_input.h"
#include "base/text.h"

/* How long the answer to a statement may take, which is a little more than its statement_timeout. */
#define ANSWER_S 20
/* The same for BEGIN and ROLLBACK, which do no work. */
#define CONTROL_S 5

/* SET LOCAL, so that the other clients of a pooler get none of it. */
#define SETTINGS                                                                                                       \
	"SET LOCAL search_path = pg_catalog, pg_temp; SET LOCAL statement_timeout = '15s'; "                               \
	"SET LOCAL lock_timeout = '3s'; SET LOCAL idle_in_transaction_session_timeout = '30s'; SET LOCAL jit = off; "      \
	"SET LOCAL max_parallel_workers_per_gather = 0; SET LOCAL client_min_messages = warning; "                         \
	"SET LOCAL datestyle = ISO; SET LOCAL intervalstyle = postgres; SET LOCAL timezone = UTC; "                        \
	"SET LOCAL standard_conforming_strings = on"

#define CONNECTION_FAILURE "08006"
#define OUTCOME_UNKNOWN    "08007"
#define NO_PRIVILEGE       "42501"
#define WRONG_STATE        "55000"

static void
set_text(char target[static FAILURE_TEXT_SIZE], const char *value)
{
	text_clean(target, FAILURE_TEXT_SIZE, value != NULL ? value : "", value != NULL ? strlen(value) : 0);
}

static void
fail(ConsoleConnection *connection, const char *code, const char *message, const char *detail, const char *hint)
{
	strlcpy(connection->failure.code, code, sizeof(connection->failure.code));
	set_text(connection->failure.message, message);
	set_text(connection->failure.detail, detail);
	set_text(connection->failure.hint, hint);
}

void
connection_close(ConsoleConnection *connection)
{
	PQfinish(connection->conn);
	connection->conn = NULL;
}

static void
keep_warning(void *argument, const PGresult *notice)
{
	ConsoleConnection *connection = argument;

	if (connection->warning[0] == '\0')
		set_text(connection->warning, PQresultErrorField(notice, PG_DIAG_MESSAGE_PRIMARY));
}

/* ---- one exchange with the server ---- */

static double
monotonic_seconds(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (double) now.tv_sec + (double) now.tv_nsec / 1e9;
}

/* Send and read until PQgetResult() would not block.  Returns why that has failed, or NULL. */
[[nodiscard]] static const char *
await_result(PGconn *conn, double deadline)
{
	while (PQisBusy(conn))
	{
		int unsent = PQflush(conn);
		struct pollfd waited = {.fd = PQsocket(conn), .events = unsent > 0 ? POLLIN | POLLOUT : POLLIN};

		if (unsent < 0)
			return PQerrorMessage(conn);
		if (monotonic_seconds() > deadline)
			return "the database does not answer";
		if (PQisBusy(conn) && poll(&waited, 1, 1000) > 0 && !libpq_consume_input(conn))
			return PQerrorMessage(conn);
	}
	return PQstatus(conn) == CONNECTION_OK ? NULL : PQerrorMessage(conn);
}

/* The last result of what has been sent, or NULL if that is an error.  A connection that is lost gets closed. */
[[nodiscard]] static PGresult *
receive(ConsoleConnection *connection, bool is_sent, int seconds)
{
	double began = monotonic_seconds();
	const char *loss = is_sent ? NULL : PQerrorMessage(connection->conn);
	PGresult *last = NULL;
	PGresult *next;
	const char *code;

	while (loss == NULL && (loss = await_result(connection->conn, began + seconds)) == NULL &&
	       (next = PQgetResult(connection->conn)) != NULL)
	{
		PQclear(last);
		last = next;
	}
	connection->exchange_ms = 1000 * (monotonic_seconds() - began);
	code = PQresultErrorField(last, PG_DIAG_SQLSTATE);
	if (loss == NULL && (PQresultStatus(last) == PGRES_TUPLES_OK || PQresultStatus(last) == PGRES_COMMAND_OK))
		return last;
	if (loss == NULL && code != NULL)
		fail(connection, code, PQresultErrorField(last, PG_DIAG_MESSAGE_PRIMARY),
		     PQresultErrorField(last, PG_DIAG_MESSAGE_DETAIL), PQresultErrorField(last, PG_DIAG_MESSAGE_HINT));
	else
	{
		fail(connection, CONNECTION_FAILURE, loss != NULL ? loss : PQerrorMessage(connection->conn), NULL, NULL);
		connection_close(connection);
	}
	PQclear(last);
	return NULL;
}

[[nodiscard]] static PGresult *
query(ConsoleConnection *connection, const char *sql, int seconds)
{
	return receive(connection, PQsendQuery(connection->conn, sql), seconds);
}

[[nodiscard]] static bool
command(ConsoleConnection *connection, const char *sql, int seconds)
{
	PGresult *result = query(connection, sql, seconds);
	bool is_done = result != NULL;

	PQclear(result);
	return is_done;
}

/* ---- connecting ---- */

static void
fail_for_privilege(ConsoleConnection *connection)
{
	const char *role = PQuser(connection->conn);
	char message[FAILURE_TEXT_SIZE];
	char hint[FAILURE_TEXT_SIZE];
	char *literal = PQescapeLiteral(connection->conn, role, strlen(role));

	snprintf(message, sizeof(message), "role \"%s\" lacks the privilege set \"operator\"", role);
	snprintf(hint, sizeof(hint), "Let acemq's owner call acemq.grant_access(%s, 'operator').",
	         literal != NULL ? literal : "ROLE");
	PQfreemem(literal);
	fail(connection, NO_PRIVILEGE, message, NULL, hint);
}

/* The statements are written for one release, whose patch number does not matter. */
static bool
is_our_release(const char *version)
{
	const char *ours = ACEMQ_VERSION;

	return strncmp(version, ours, strrchr(ours, '.') + 1 - ours) == 0;
}

/* The views hide rows from a role that is no operator, and the pages would show that as health. */
[[nodiscard]] static bool
check_install(ConsoleConnection *connection)
{
	PGresult *facts = query(connection,
	                        "SET LOCAL search_path = pg_catalog, pg_temp; "
	                        "SELECT split_part(acemq.version(), 'SQL ', 2), "
	                        "       has_function_privilege('acemq.relay_pause()', 'EXECUTE')",
	                        ANSWER_S);
	const char *code = connection->failure.code;
	char message[FAILURE_TEXT_SIZE];
	bool suits = false;

	if (facts == NULL)
	{
		if (strcmp(code, NO_PRIVILEGE) == 0)
			fail_for_privilege(connection);
		else if (strcmp(code, "3F000") == 0 || strcmp(code, "42883") == 0) /* no such schema or function */
			fail(connection, WRONG_STATE, "acemq is not installed in this database", NULL, "Check --dbname.");
	}
	else if (!is_our_release(PQgetvalue(facts, 0, 0)))
	{
		snprintf(message, sizeof(message), PROGRAM_NAME " " ACEMQ_VERSION " does not fit schema version %s",
		         PQgetvalue(facts, 0, 0));
		fail(connection, WRONG_STATE, message, NULL, "Use the program of the schema's version, or upgrade the schema.");
	}
	else if (PQgetvalue(facts, 0, 1)[0] != 't')
		fail_for_privilege(connection);
	else
		suits = true;
	PQclear(facts);
	return suits;
}

bool
connection_open(ConsoleConnection *connection)
{
	/* What stands before "dbname" is a default, and what follows it overrides the user's string. */
	const char *const names[] = {
	    "fallback_application_name", "connect_timeout", "target_session_attrs", "dbname", "client_encoding", NULL};
	const char *const values[] = {"acemq-console", "5", "primary", connection->dbname, "UTF8", NULL};

	if (connection->conn != NULL)
		return true;
	connection->conn = PQconnectdbParams(names, values, true);
	PQsetNoticeReceiver(connection->conn, keep_warning, connection);
	if (PQstatus(connection->conn) != CONNECTION_OK || PQsetnonblocking(connection->conn, true) != 0)
		fail(connection, CONNECTION_FAILURE, PQerrorMessage(connection->conn), NULL, NULL);
	else if (check_install(connection))
		return true;
	connection_close(connection);
	return false;
}

/* ---- a call ---- */

/* The server may have closed an idle connection.  Only this step is ever repeated, because it has no effect. */
[[nodiscard]] static bool
begin(ConsoleConnection *connection, bool writes)
{
	const char *sql = writes ? "BEGIN ISOLATION LEVEL READ COMMITTED; " SETTINGS
	                         : "BEGIN ISOLATION LEVEL READ COMMITTED, READ ONLY; " SETTINGS;

	if (connection->conn != NULL && command(connection, sql, CONTROL_S))
		return true;
	connection_close(connection);
	return connection_open(connection) && command(connection, sql, ANSWER_S);
}

/*
 * SQL_ASCII counts bytes, so a text that SQL has shortened can end within a character.  The server would refuse to
 * send that as UTF8.  So it is to send its bytes unchecked, and answer_string() replaces the invalid ones.
 */
[[nodiscard]] static bool
accept_any_bytes(ConsoleConnection *connection)
{
	const char *encoding = PQparameterStatus(connection->conn, "server_encoding");

	if (encoding == NULL || strcmp(encoding, "SQL_ASCII") != 0)
		return true;
	if (command(connection, "SET LOCAL client_encoding = SQL_ASCII", CONTROL_S))
		return true;
	connection_close(connection);
	return false;
}

static void
roll_back(ConsoleConnection *connection)
{
	CallFailure cause = connection->failure;

	/* An upgrade or a REVOKE gives an error of the class 42, which the checks of a new connection explain. */
	if (connection->conn == NULL || strncmp(cause.code, "42", 2) == 0 || !command(connection, "ROLLBACK", CONTROL_S))
		connection_close(connection);
	connection->failure = cause;
}

PGresult *
connection_run(ConsoleConnection *connection, const NamedStatement *statement, int count, const char *const *values)
{
	PGresult *rows;
	double round_trip_ms;

	connection->work_ms = 0;
	if (!begin(connection, statement->writes) || !accept_any_bytes(connection))
		return NULL;
	round_trip_ms = connection->exchange_ms;
	connection->warning[0] = '\0';
	rows = receive(connection, PQsendQueryParams(connection->conn, statement->sql, count, NULL, values, NULL, NULL, 0),
	               ANSWER_S);
	connection->work_ms = Max(connection->exchange_ms - round_trip_ms, 0);
	if (rows == NULL)
	{
		roll_back(connection);
		return NULL;
	}
	if (command(connection, "COMMIT", ANSWER_S))
		return rows;
	if (statement->writes && connection->conn == NULL)
	{
		CallFailure cause = connection->failure;

		fail(connection, OUTCOME_UNKNOWN, "the call may or may not have taken effect", cause.message,
		     "Look again before you repeat it.");
	}
	PQclear(rows);
	return NULL;
}
