/*
 * endpoint_store.c
 *		The lookups of keys before the calls of endpoints, and their records afterwards.
 *
 * All endpoints share one connection, for which the loop never waits.  An exchange is one
 * transaction and one round trip, with up to two statements for each consumer:
 *
 *		BEGIN; _consume_admit() ...; _consume_record() ...; _consume_flush(); COMMIT
 *
 * sql/common/consumer/relay_endpoints.sql has the functions.  No call gets its result before the
 * commit is durable.  A failure is never a message's fault, so the calls wait for the next exchange.
 * While keys cannot be recorded, no message is admitted either, which would take effect again later.
 */
#include "endpoint_store.h"

#include "catalog/pg_type_d.h"

#include "base/text.h"
#include "consumer/consumers.h"
#include "consumer/message_value.h"
#include "db/database.h"
#include "wire/label.h"

#define MAX_CALLS  512 /* in a statement */
#define RETRY_MS   500
#define SILENCE_MS 30000

#define ADMIT  "SELECT * FROM acemq._consume_admit($1, $2, $3, $4, $5, $6, $7, $8)"
#define RECORD "SELECT * FROM acemq._consume_record($1, $2, $3, $4)"

/* The columns of ADMIT. */
enum
{
	COL_STATE,
	COL_PROBLEM,
	COL_REQUEST_ID,
	COL_REQUEST_BODY
};

/* The calls of one statement. */
typedef struct Batch
{
	dlist_node node;
	bool admits; /* or else it records */
	pg_uuid_t consumer;
	uint32 generation;
	int64 subjects_digest; /* of the subjects by which its first call was read */
	int count;
	EndpointCall *calls[MAX_CALLS]; /* NULL: it has been taken back meanwhile */
	PGresult *rows;

	/* Arrays, with an element for each call.  A batch that records has only the first two. */
	StringInfo keys;
	StringInfo types;
	StringInfo messages;
	StringInfo payloads;
	StringInfo checks;
} Batch;

static struct
{
	PGconn *conn;
	bool wants_write;
	TimestampTz alive_at;
	char problem[CONSUMER_TEXT]; /* empty if the last exchange has succeeded */
	TimestampTz failed_at;

	/* The exchange. */
	MemoryContext memory;
	dlist_head batches;
	Size bytes;
	bool is_running;
	bool is_doubtful; /* its commit may not have reached the standbys */
} store;

/* ---- the end of an exchange ---- */

static const char *
text_or_null(const PGresult *rows, int row, int column)
{
	return PQgetisnull(rows, row, column) ? NULL : PQgetvalue(rows, row, column);
}

static void
give_admission(EndpointCall *call, const PGresult *rows, int row)
{
	Admission admission = {0};

	if (row < PQntuples(rows))
		admission = (Admission){text_or_null(rows, row, COL_STATE),
		                        text_or_null(rows, row, COL_PROBLEM),
		                        text_or_null(rows, row, COL_REQUEST_ID),
		                        {PQgetvalue(rows, row, COL_REQUEST_BODY), PQgetlength(rows, row, COL_REQUEST_BODY)}};
	endpoint_call_take_admission(call, &admission);
}

/* The rows have the positions of the keys that are claimed. */
static void
give_record(EndpointCall *call, const PGresult *rows, int index)
{
	bool is_claimed = false;

	for (int row = 0; row < PQntuples(rows); row++)
		is_claimed |= result_int(rows, row, 0, 0) == index + 1;
	endpoint_call_take_record(call, is_claimed);
}

static void
end_batch(Batch *batch, bool has_succeeded)
{
	for (int i = 0; i < batch->count; i++)
	{
		EndpointCall *call = batch->calls[i];

		if (call == NULL)
			continue;
		call->awaited_at = NULL;
		if (!has_succeeded)
			call->stage = batch->admits ? STAGE_NEW : STAGE_ACCEPTED;
		else if (batch->admits)
			give_admission(call, batch->rows, i);
		else
			give_record(call, batch->rows, i);
	}
	PQclear(batch->rows);
}

static void
end_exchange(bool has_succeeded)
{
	dlist_iter iter;

	dlist_foreach (iter, &store.batches)
		end_batch(dlist_container(Batch, node, iter.cur), has_succeeded);
	dlist_init(&store.batches);
	MemoryContextReset(store.memory);
	store.bytes = 0;
	store.is_running = store.is_doubtful = false;
	if (has_succeeded)
		store.problem[0] = '\0';
}

void
store_close(void)
{
	PQfinish(store.conn);
	store.conn = NULL;
	store.wants_write = false;
	if (store.is_running)
		end_exchange(false);
}

/* A new connection may reach a new primary. */
static void
fail(const char *reason)
{
	const char *problem = psprintf("could not look up or record idempotency keys: %s", reason);

	text_clean(store.problem, sizeof(store.problem), problem, strlen(problem));
	store.failed_at = GetCurrentTimestamp();
	store_close();
}

/* Give rows to the first batch that lacks them.  False if they are those of the flush. */
static bool
keep_rows(PGresult *rows)
{
	dlist_iter iter;

	dlist_foreach (iter, &store.batches)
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
take_result(PGresult *result)
{
	ExecStatusType status = PQresultStatus(result);

	if (status == PGRES_TUPLES_OK && keep_rows(result))
		return;
	if (status == PGRES_FATAL_ERROR)
	{
		const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);

		if (result_sqlerrcode(result) == ERRCODE_READ_ONLY_SQL_TRANSACTION)
			database_handler_is_read_only();
		fail(message != NULL ? message : PQresultErrorMessage(result));
	}
	else if (status == PGRES_PIPELINE_SYNC && store.is_doubtful)
		fail("the commit may not have reached the synchronous standbys");
	else if (status == PGRES_PIPELINE_SYNC)
		end_exchange(true);
	PQclear(result);
}

/* Has the socket something for us, or room for what we have yet to send? */
static bool
is_ready(void)
{
	struct pollfd socket = store_socket();

	return poll(&socket, 1, 0) > 0;
}

void
store_pump(void)
{
	bool is_connected;

	if (store.conn == NULL || !is_ready())
	{
		if (store.is_running && has_passed(store.alive_at, SILENCE_MS))
			fail("the server does not answer, or a pooler has no free connection");
		return;
	}
	store.alive_at = GetCurrentTimestamp();
	is_connected = PQconsumeInput(store.conn);
	store.wants_write = is_connected && PQflush(store.conn) == 1;
	while (is_connected && store.is_running && !PQisBusy(store.conn))
	{
		PGresult *result = PQgetResult(store.conn);

		if (result != NULL)
			take_result(result);
		else
			is_connected = PQstatus(store.conn) == CONNECTION_OK;
	}
	if (!is_connected && store.is_running)
		fail(PQerrorMessage(store.conn));
	else if (!is_connected)
		store_close();
}

/* ---- its beginning ---- */

bool
store_is_idle(void)
{
	return !store.is_running && has_passed(store.failed_at, RETRY_MS);
}

/* The batch for this call, which has room for it. */
static Batch *
batch_for(const EndpointCall *call, bool admits)
{
	const JobHeader *job = &call->delivery->job;
	dlist_iter iter;
	Batch *batch;

	dlist_reverse_foreach(iter, &store.batches)
	{
		batch = dlist_container(Batch, node, iter.cur);
		if (batch->admits == admits && batch->generation == job->generation && batch->count < MAX_CALLS &&
		    memcmp(&batch->consumer, &job->consumer, UUID_LEN) == 0)
			return batch;
	}
	batch = palloc(sizeof(Batch));
	*batch = (Batch){.admits = admits,
	                 .consumer = job->consumer,
	                 .generation = job->generation,
	                 .subjects_digest = consumers_setup()->subjects_digest,
	                 .keys = parameter_array(TEXTOID),
	                 .types = parameter_array(TEXTOID),
	                 .messages = parameter_array(consumers_setup()->message_type),
	                 .payloads = parameter_array(BYTEAOID),
	                 .checks = parameter_array(BYTEAOID)};
	dlist_push_tail(&store.batches, &batch->node);
	return batch;
}

/* The message goes without its payload, which may not be JSON.  Its body is needed only if it may lack a payload. */
static void
add_message(Batch *batch, const EndpointCall *call)
{
	const Attempt *attempt = call->attempt;
	const Content *content = &call->content;
	bool is_sent = attempt->verdict == VERDICT_ACCEPT;
	bool needs_body = !content_type_is_json(attempt->message.properties.content_type);
	int start;

	parameter_array_add(batch->messages, WIRE_ABSENT);
	start = batch->messages->len;
	if (is_sent)
	{
		message_append(batch->messages, &attempt->message, &(Content){.body = needs_body ? content->body : WIRE_ABSENT},
		               attempt->consumer->queue, attempt->job->header.redelivered);
		parameter_fill_null(batch->messages, start);
	}
	parameter_array_add(batch->payloads, is_sent && content->problem == NULL ? content->json : WIRE_ABSENT);
	parameter_array_add(batch->checks, is_sent ? attempt_json_to_check(attempt, content) : WIRE_ABSENT);
	store.bytes += Max(content->body.len, content->json.len) + attempt->job->header.properties_len;
}

static void
add_call(EndpointCall *call, bool admits)
{
	MemoryContext caller;
	Batch *batch;

	if (store.memory == NULL)
		store.memory = AllocSetContextCreate(TopMemoryContext, "endpoint store", ALLOCSET_DEFAULT_SIZES);
	caller = MemoryContextSwitchTo(store.memory);
	batch = batch_for(call, admits);
	call->awaited_at = &batch->calls[batch->count++];
	*call->awaited_at = call;
	parameter_array_add(batch->keys, wire_bytes(call->key));
	parameter_array_add(batch->types, admits || call->was_posted ? wire_bytes(call->key_type) : WIRE_ABSENT);
	if (admits)
		add_message(batch, call);
	MemoryContextSwitchTo(caller);
}

void
store_admit(EndpointCall *call)
{
	if (store.bytes < JOB_BATCH_BYTES && endpoint_call_read(call))
		add_call(call, true);
}

void
store_record(EndpointCall *call)
{
	call->stage = STAGE_RECORDING;
	add_call(call, false);
}

static void
receive_notice(void *argument, const PGresult *notice)
{
	store.is_doubtful |= notice_doubts_commit(notice);
}

static bool
send_text(const char *sql)
{
	return statement_send(store.conn, &(Statement){sql}, NULL);
}

static bool
send_batch(const Batch *batch)
{
	WireBytes consumer = {(const char *) &batch->consumer, UUID_LEN};
	Statement admit = {ADMIT,
	                   8,
	                   {consumer, parameter_int(batch->generation), parameter_of(batch->keys),
	                    parameter_of(batch->types), parameter_of(batch->messages), parameter_of(batch->payloads),
	                    parameter_of(batch->checks), parameter_int(batch->subjects_digest)}};
	Statement record = {RECORD,
	                    4,
	                    {consumer, parameter_of(batch->keys), parameter_of(batch->types),
	                     parameter_interval(consumers_setup()->retention_us)}};

	return statement_send(store.conn, batch->admits ? &admit : &record, NULL);
}

/* The flush also makes the application's commits durable, and those of a duplicate's first copy. */
static bool
send_batches(void)
{
	bool sent = send_text("BEGIN ISOLATION LEVEL READ COMMITTED");
	bool records = false;
	dlist_iter iter;

	dlist_foreach (iter, &store.batches)
	{
		const Batch *batch = dlist_container(Batch, node, iter.cur);

		sent = sent && send_batch(batch);
		records |= !batch->admits;
	}
	if (records)
		sent = sent && send_text("SELECT acemq._consume_flush()");
	return sent && send_text("COMMIT") && PQpipelineSync(store.conn);
}

void
store_send(void)
{
	if (dlist_is_empty(&store.batches))
		return;
	store.is_running = true;
	if (store.conn == NULL)
		store.conn = database_connect_handler(false);
	if (store.conn == NULL)
	{
		fail(database_connect_problem());
		return;
	}
	PQsetNoticeReceiver(store.conn, receive_notice, NULL);
	store.alive_at = GetCurrentTimestamp();
	if (send_batches())
		store.wants_write = PQflush(store.conn) == 1;
	else
		fail(PQerrorMessage(store.conn));
}

const char *
store_problem(TimestampTz *time)
{
	*time = store.failed_at;
	return store.problem[0] != '\0' ? store.problem : NULL;
}

struct pollfd
store_socket(void)
{
	return (struct pollfd){PQsocket(store.conn), store.wants_write ? POLLIN | POLLOUT : POLLIN};
}
