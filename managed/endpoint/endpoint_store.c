/*
 * endpoint_store.c
 *		The lookups of keys before the calls of endpoints, and their records afterwards.
 *
 * All endpoints share one connection, for which the loop never waits.  An exchange is one
 * round trip with up to two transactions.  Their statements each serve one consumer:
 *
 *		BEGIN; _consume_admit() ...; _consume_record() ...; _consume_flush(); COMMIT
 *		BEGIN; SET LOCAL statement_timeout; _consume_admit(); ...; COMMIT
 *
 * No call of the first gets its result before the commit is durable.  A failure is never a message's
 * fault, so the calls wait for the next exchange.  While keys cannot be recorded, no message is
 * admitted either, which would take effect again later.
 *
 * The second admits the messages that must fit a schema, and only reads.  A check can take as long as
 * its consumer's timeout.  So if one is slow, its connection is set aside for that endpoint, and the
 * others go on with another.  Their checks that stood behind the slow one are sent again.
 */
#include "endpoint_store.h"

#include "base/libpq_input.h"
#include "base/text.h"
#include "store_batch.h"

#define RETRY_MS   500
#define SLOW_MS    250 /* for the checks of one endpoint in an exchange */
#define SILENCE_MS 30000

/* A new connection's first checks are slow.  On a busy server, each would be set aside for yet another new one. */
#define SPARE_MS 10000

/* A connection, and its exchange. */
typedef struct Session
{
	PGconn *conn;
	bool wants_write;
	TimestampTz alive_at;

	MemoryContext memory;
	dlist_head batches; /* of the first transaction, until that has ended */
	dlist_head checks;  /* of the second, without those that have ended */
	Size bytes;
	TimestampTz sent_at;        /* 0: no exchange runs */
	TimestampTz checking_since; /* for the consumer of the first of `checks` */
	bool is_doubtful;           /* its commit may not have reached the standbys */

	bool is_aside;
	pg_uuid_t aside_for; /* the consumer */
} Session;

static struct
{
	/* One is shared.  The others are set aside, or are spare. */
	Session *sessions[STORE_SOCKETS];
	int count;

	char problem[CONSUMER_TEXT]; /* empty if the last exchange has succeeded */
	TimestampTz failed_at;
} store;

static Batch *
first_of(dlist_head *batches)
{
	return dlist_is_empty(batches) ? NULL : dlist_head_element(Batch, node, batches);
}

static bool
is_for(const Batch *batch, const pg_uuid_t *consumer)
{
	return memcmp(&batch->consumer, consumer, UUID_LEN) == 0;
}

/* The batch whose checks the server is busy with, or NULL. */
static Batch *
running_check(Session *session)
{
	return session->sent_at != 0 && dlist_is_empty(&session->batches) ? first_of(&session->checks) : NULL;
}

/* ---- the end of an exchange ---- */

static void
end_batch(Batch *batch, bool has_succeeded)
{
	if (has_succeeded)
		batch_succeed(batch);
	else
		batch_release(batch);
	PQclear(batch->rows);
	dlist_delete(&batch->node);
}

static void
end_batches(dlist_head *batches, bool has_succeeded)
{
	while (!dlist_is_empty(batches))
		end_batch(first_of(batches), has_succeeded);
}

static void
end_exchange(Session *session)
{
	end_batches(&session->batches, false);
	end_batches(&session->checks, false);
	MemoryContextReset(session->memory);
	session->bytes = 0;
	session->sent_at = 0;
	session->is_doubtful = session->is_aside = false;
}

static void
disconnect(Session *session)
{
	PQfinish(session->conn);
	session->conn = NULL;
	session->wants_write = false;
	end_exchange(session);
}

static void
remove_session(int index)
{
	Session *session = store.sessions[index];

	disconnect(session);
	MemoryContextDelete(session->memory);
	pfree(session);
	store.count--;
	memmove(&store.sessions[index], &store.sessions[index + 1], (store.count - index) * sizeof(Session *));
}

void
store_close(void)
{
	while (store.count > 0)
		remove_session(store.count - 1);
}

/* A new connection may reach a new primary. */
static void
fail(Session *session, const char *reason)
{
	const char *problem = psprintf("could not look up or record idempotency keys: %s", reason);

	text_clean(store.problem, sizeof(store.problem), problem, strlen(problem));
	store.failed_at = GetCurrentTimestamp();
	disconnect(session);
}

/* ---- results ---- */

/* Give rows to the first batch that lacks them.  False if they are those of the flush. */
static bool
keep_rows(Session *session, PGresult *rows)
{
	dlist_iter iter;

	dlist_foreach (iter, &session->batches)
	{
		Batch *batch = dlist_container(Batch, node, iter.cur);

		if (batch->rows == NULL)
		{
			batch->rows = rows;
			return true;
		}
	}
	return false;
}

static void
take_check(Session *session, Batch *batch, PGresult *rows)
{
	const Batch *next;

	batch->rows = rows;
	end_batch(batch, true);
	next = first_of(&session->checks);
	if (next == NULL || is_for(next, &batch->consumer))
		return;
	session->checking_since = GetCurrentTimestamp();

	/* Nobody waits for the rest, which may be slow too. */
	if (session->is_aside)
		disconnect(session);
}

static void
take_commit(Session *session)
{
	if (session->is_doubtful)
	{
		fail(session, "the commit may not have reached the synchronous standbys");
		return;
	}
	end_batches(&session->batches, true);
	session->checking_since = GetCurrentTimestamp();
	store.problem[0] = '\0';
}

static void
take_error(Session *session, const PGresult *error)
{
	const char *message = PQresultErrorField(error, PG_DIAG_MESSAGE_PRIMARY);
	int code = result_sqlerrcode(error);
	Batch *check = running_check(session);

	/* pg_cancel_backend() gives the same code. */
	if (code == ERRCODE_QUERY_CANCELED && check != NULL && has_passed(session->sent_at, batch_limit_ms(check)))
	{
		batch_time_out(check);
		disconnect(session);
		return;
	}
	if (code == ERRCODE_READ_ONLY_SQL_TRANSACTION)
		database_handler_is_read_only();
	fail(session, message != NULL ? message : PQresultErrorMessage(error));
}

static void
take_result(Session *session, PGresult *result)
{
	ExecStatusType status = PQresultStatus(result);
	Batch *check = running_check(session);

	if (status == PGRES_TUPLES_OK && check != NULL)
	{
		take_check(session, check, result);
		return;
	}
	if (status == PGRES_TUPLES_OK && keep_rows(session, result))
		return;
	if (status == PGRES_FATAL_ERROR)
		take_error(session, result);
	else if (status == PGRES_COMMAND_OK && strcmp(PQcmdStatus(result), "COMMIT") == 0)
		take_commit(session);
	else if (status == PGRES_PIPELINE_SYNC)
		end_exchange(session);
	PQclear(result);
}

static struct pollfd
socket_of(const Session *session)
{
	return (struct pollfd){PQsocket(session->conn), session->wants_write ? POLLIN | POLLOUT : POLLIN};
}

/* Has the socket something for us, or room for what we have yet to send? */
static bool
is_ready(const Session *session)
{
	struct pollfd socket = socket_of(session);

	return poll(&socket, 1, 0) > 0;
}

static bool
is_silent(Session *session)
{
	const Batch *check = running_check(session);

	return session->sent_at != 0 &&
	       has_passed(session->alive_at, SILENCE_MS + (check != NULL ? batch_limit_ms(check) : 0));
}

static void
pump(Session *session)
{
	bool is_connected;

	if (session->conn == NULL || !is_ready(session))
	{
		if (is_silent(session))
			fail(session, "the server does not answer, or a pooler has no free connection");
		return;
	}
	session->alive_at = GetCurrentTimestamp();
	is_connected = libpq_consume_input(session->conn);
	session->wants_write = is_connected && PQflush(session->conn) == 1;
	while (is_connected && session->sent_at != 0 && !PQisBusy(session->conn))
	{
		PGresult *result = PQgetResult(session->conn);

		if (result != NULL)
			take_result(session, result);
		else
			is_connected = PQstatus(session->conn) == CONNECTION_OK;
	}
	if (!is_connected && session->sent_at != 0)
		fail(session, PQerrorMessage(session->conn));
	else if (!is_connected)
		disconnect(session);
}

/* ---- slow checks ---- */

/* Of those that are not set aside, the one whose exchange runs, or else the oldest.  NULL if there is none. */
static Session *
shared_session(void)
{
	Session *shared = NULL;

	for (int i = 0; i < store.count; i++)
		if (!store.sessions[i]->is_aside && (shared == NULL || store.sessions[i]->sent_at != 0))
			shared = store.sessions[i];
	return shared;
}

/* When the shared session is to be set aside; 0 if it is not checking, or if there is no room for another. */
static TimestampTz
slow_at(void)
{
	Session *session = shared_session();

	if (session == NULL || running_check(session) == NULL || store.count == STORE_SOCKETS)
		return 0;
	return TimestampTzPlusMilliseconds(session->checking_since, SLOW_MS);
}

static void
set_aside(Session *session)
{
	dlist_iter iter;

	session->is_aside = true;
	session->aside_for = running_check(session)->consumer;
	dlist_foreach (iter, &session->checks)
	{
		Batch *batch = dlist_container(Batch, node, iter.cur);

		if (!is_for(batch, &session->aside_for))
			batch_release(batch);
	}
}

bool
store_holds_back(const EndpointCall *call)
{
	for (int i = 0; i < store.count; i++)
		if (store.sessions[i]->is_aside &&
		    memcmp(&store.sessions[i]->aside_for, &call->delivery->job.consumer, UUID_LEN) == 0)
			return true;
	return false;
}

static bool
is_needless(const Session *session)
{
	if (session->conn == NULL)
		return true;
	return session->sent_at == 0 && session != shared_session() && has_passed(session->alive_at, SPARE_MS);
}

void
store_pump(void)
{
	for (int i = store.count - 1; i >= 0; i--)
	{
		pump(store.sessions[i]);
		if (is_needless(store.sessions[i]))
			remove_session(i);
	}
	if (slow_at() != 0 && GetCurrentTimestamp() >= slow_at())
		set_aside(shared_session());
}

/* ---- the beginning of an exchange ---- */

bool
store_is_idle(void)
{
	const Session *session = shared_session();

	return (session == NULL || session->sent_at == 0) && has_passed(store.failed_at, RETRY_MS);
}

static Session *
ensure_shared_session(void)
{
	Session *session = shared_session();

	if (session != NULL)
		return session;
	session = store.sessions[store.count++] = MemoryContextAllocZero(TopMemoryContext, sizeof(Session));
	session->memory = AllocSetContextCreate(TopMemoryContext, "endpoint store", ALLOCSET_DEFAULT_SIZES);
	dlist_init(&session->batches);
	dlist_init(&session->checks);
	return session;
}

void
store_admit(EndpointCall *call)
{
	WireBytes json = WIRE_ABSENT;
	MemoryContext caller;
	Session *session;

	if (store_holds_back(call))
		return;
	session = ensure_shared_session();
	if (session->bytes >= JOB_BATCH_BYTES || !endpoint_call_read(call))
		return;
	caller = MemoryContextSwitchTo(session->memory);
	if (call->attempt->verdict == VERDICT_ACCEPT || attempt_lacks_key(call->attempt))
		json = attempt_json_to_check(call->attempt, &call->content);
	if (json.data != NULL)
		batches_add(&session->checks, BATCH_CHECK, call, json);
	else
		batches_add(&session->batches, BATCH_ADMIT, call, WIRE_ABSENT);
	session->bytes += Max(call->content.body.len, call->content.json.len) + call->attempt->job->header.properties_len;
	MemoryContextSwitchTo(caller);
}

void
store_record(EndpointCall *call)
{
	Session *session = ensure_shared_session();
	MemoryContext caller = MemoryContextSwitchTo(session->memory);

	call->stage = STAGE_RECORDING;
	batches_add(&session->batches, BATCH_RECORD, call, WIRE_ABSENT);
	MemoryContextSwitchTo(caller);
}

static void
receive_notice(void *argument, const PGresult *notice)
{
	Session *session = argument;

	session->is_doubtful |= notice_doubts_commit(notice);
}

static bool
send_text(Session *session, const char *sql)
{
	return statement_send(session->conn, &(Statement){sql}, NULL);
}

/* The flush also makes the application's commits durable, and those of a duplicate's first copy. */
static bool
send_batches(Session *session)
{
	bool sent = send_text(session, "BEGIN ISOLATION LEVEL READ COMMITTED");
	bool records = false;
	dlist_iter iter;

	dlist_foreach (iter, &session->batches)
	{
		const Batch *batch = dlist_container(Batch, node, iter.cur);

		sent = sent && batch_send(batch, session->conn);
		records |= batch->kind == BATCH_RECORD;
	}
	if (records)
		sent = sent && send_text(session, "SELECT acemq._consume_flush()");
	return sent && send_text(session, "COMMIT");
}

/* Without the request before each check, the server would keep the earlier results in its buffer meanwhile. */
static bool
send_checks(Session *session)
{
	bool sent = send_text(session, "BEGIN ISOLATION LEVEL READ COMMITTED");
	bool follows_results = !dlist_is_empty(&session->batches);
	dlist_iter iter;

	dlist_foreach (iter, &session->checks)
	{
		const Batch *batch = dlist_container(Batch, node, iter.cur);

		sent = sent && (!follows_results || PQsendFlushRequest(session->conn)) &&
		       send_text(session, psprintf("SET LOCAL statement_timeout = " INT64_FORMAT, batch_limit_ms(batch))) &&
		       batch_send(batch, session->conn);
		follows_results = true;
	}
	return sent && send_text(session, "COMMIT");
}

void
store_send(void)
{
	Session *session = shared_session();

	if (session == NULL || (dlist_is_empty(&session->batches) && dlist_is_empty(&session->checks)))
		return;
	if (session->conn == NULL)
		session->conn = database_connect_handler(store.count > 1);
	if (session->conn == NULL)
	{
		fail(session, database_connect_problem());
		return;
	}
	PQsetNoticeReceiver(session->conn, receive_notice, session);
	session->sent_at = session->alive_at = session->checking_since = GetCurrentTimestamp();
	if ((dlist_is_empty(&session->batches) || send_batches(session)) &&
	    (dlist_is_empty(&session->checks) || send_checks(session)) && PQpipelineSync(session->conn))
		session->wants_write = PQflush(session->conn) == 1;
	else
		fail(session, PQerrorMessage(session->conn));
}

const char *
store_problem(TimestampTz *time)
{
	*time = store.failed_at;
	return store.problem[0] != '\0' ? store.problem : NULL;
}

int
store_sockets(struct pollfd *sockets, int *timeout_ms)
{
	if (slow_at() != 0)
		*timeout_ms = (int) Min(*timeout_ms, Max(slow_at() - GetCurrentTimestamp() + 999, 0) / 1000);
	for (int i = 0; i < store.count; i++)
		sockets[i] = socket_of(store.sessions[i]);
	return store.count;
}
