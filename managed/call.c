/*
 * call.c
 *		One call of a handler as one SQL statement, and whose fault it is if that fails.
 *
 * This is to acemq-relay what admit.c and batch.c are to a handler process, and
 * sql/plain/consume.sql is its other half.  An error does not say where in the
 * statement it arose.  So the database examines the message afterwards, and only
 * what it cannot explain is blamed on the handler.
 */
#include "call.h"

#include "catalog/pg_type_d.h"
#include "common/pg_prng.h"

#include "base/compat.h"
#include "base/json_text.h"
#include "consumers.h"
#include "host/encoding.h"
#include "message/decode.h"
#include "message_value.h"
#include "schema_watch.h"
#include "verdict/reply.h"

/* Before a call is repeated because the database could not be asked, or the definition was out of date. */
#define OUTAGE_PAUSE_US  250000
#define CHANGED_PAUSE_US 20000

#define BEGIN_CALL "acemq._consume_begin($2, $3, $4, $5, $6)"

/* The columns of acemq._consume_examine(). */
enum
{
	COL_STATE,
	COL_PROBLEM,
	COL_SITE,
	COL_SCHEMA /* and those of acemq._consume_schema() */
};

/* A pooler's backends may be older than a migration that ran before this program began. */
static bool has_doubted_sessions;

/* ---- the statement ---- */

static bool
needs_payload(const Attempt *attempt)
{
	return content_type_is_json(attempt->message.properties.content_type) ||
	       !(attempt->consumer->takes_message || attempt->consumer->takes_body);
}

/* Read a message and check it.  Its verdict is accept if the handler may be called. */
static Attempt *
admit(Delivery *delivery, const Definition *consumer, Content *content, const char **key)
{
	Job *job = palloc(sizeof(Job));
	Attempt *attempt;

	job_unpack(job, &delivery->job, delivery_load(delivery));
	attempt = attempt_create(job);
	attempt->consumer = consumer;
	*content = (Content){0};
	*key = NULL;
	if (consumer == NULL || job->header.kind == JOB_CHECK || !attempt_check_envelope(attempt))
		return attempt;
	content_open(&attempt->message, content);
	if (!consumer->takes_body || selector_reads_payload(consumer->key))
		content_parse(&attempt->message, content);
	if (delivery->not_json)
		content->json = WIRE_ABSENT;
	*key = attempt_key(attempt, content);
	(void) attempt_check_content(attempt, content, *key);
	return attempt;
}

/* Add the value that the handler takes to its argument, which may be an array. */
static void
append_value(StringInfo out, const Attempt *attempt, const Content *content)
{
	int start;

	if (attempt->consumer->takes_array)
		parameter_array_add(out, WIRE_ABSENT);
	start = out->len;
	if (attempt->consumer->takes_message)
		message_append(out, &attempt->message, content, attempt->consumer->queue, attempt->job->header.redelivered);
	else if (attempt->consumer->takes_body)
		appendBinaryStringInfo(out, content->body.data != NULL ? content->body.data : "", content->body.len);
	else
		payload_append(out, content);
	if (attempt->consumer->takes_array)
		parameter_fill_null(out, start);
}

static void
put_inherited(StringInfo json, const char *name, WireBytes value)
{
	if (value.len > 0 && value.len <= MAX_INHERITED)
		put_text(json, name, header_bytes_to_text(value.data, value.len));
}

/* What the messages that the handler adds inherit: see sql/plain/inheritance.sql. */
static WireBytes
inherited(const Received *message)
{
	StringInfo json = makeStringInfo();

	put(json, NULL, "{");
	put_inherited(json, "correlation_id", message->correlation_id);
	put_inherited(json, "causation_id", message->id);
	put_inherited(json, "traceparent", received_text(message, "traceparent"));
	put_inherited(json, "tracestate", received_text(message, "tracestate"));
	appendStringInfoChar(json, '}');
	return parameter_of(json);
}

/* The statement for a responder.  Both forms of the reply must have one id, so the second is an edit of the first. */
static void
serve(Statement *statement, const Attempt *attempt, const char *handler)
{
	Copy reply = reply_make(attempt, wire_bytes(""), "application/json", NULL);
	WireProperties as_bytes;

	(void) properties_read(reply.properties.data, reply.properties.len, &as_bytes);
	as_bytes.content_type = wire_bytes("application/octet-stream");
	statement->sql = psprintf("SELECT coalesce(" BEGIN_CALL ", acemq._consume_end("
	                          "acemq._consume_answer(%s, $2, $7, $8, $9, $10)::text))::text",
	                          handler);
	statement->values[statement->count++] = reply.id;
	statement->values[statement->count++] = attempt->message.reply_to;
	statement->values[statement->count++] = reply.properties;
	statement->values[statement->count++] = properties_write(&as_bytes);
}

static void
make_statement(Call *call, StringInfo argument, StringInfo keys, TimestampTz not_after)
{
	const Attempt *first = call->attempts[0];
	const Definition *consumer = first->consumer;
	const char *type = consumer->takes_message ? "acemq.message" : consumer->takes_body ? "bytea" : "jsonb";
	const char *handler = psprintf("%s($1::%s%s)", consumer->function, type, consumer->takes_array ? "[]" : "");

	call->statement =
	    (Statement){NULL,
	                6,
	                {parameter_of(argument), (WireBytes){(const char *) &first->job->header.consumer, UUID_LEN},
	                 parameter_int(first->job->header.generation), parameter_of(keys),
	                 not_after != 0 ? parameter_int(not_after) : WIRE_ABSENT,
	                 consumer->takes_array ? wire_bytes("") : inherited(&first->message)}};
	if (consumer->takes_array)
		call->statement.sql = psprintf(
		    "SELECT coalesce(acemq._consume_end((CASE WHEN d IS NULL THEN %s WHEN cardinality(d) < cardinality($4)"
		    " THEN %s(acemq._consume_without($1, d)) END)::text), d)::text FROM " BEGIN_CALL " d",
		    handler, consumer->function);
	else if (consumer->mode == MODE_SERVE)
		serve(&call->statement, first, handler);
	else
		call->statement.sql = psprintf("SELECT coalesce(" BEGIN_CALL ", acemq._consume_end(%s::text))::text", handler);
}

/* A copy that outlives the next poll, without the selector. */
static const Definition *
keep_definition(const Definition *consumer)
{
	Definition *copy = memcpy(palloc(sizeof(Definition)), consumer, sizeof(Definition));

	copy->name = pstrdup(consumer->name);
	copy->queue = pstrdup(consumer->queue);
	copy->own_queue = pstrdup(consumer->own_queue);
	return copy;
}

/* Add the following deliveries to a batch, up to the first that needs a verdict of its own. */
static void
extend(Call *call, int limit, StringInfo argument, StringInfo keys)
{
	for (; call->count < limit && argument->len < JOB_BATCH_BYTES; call->count++)
	{
		Delivery *delivery = call->deliveries[call->count];
		Attempt *attempt;
		Content content;
		const char *key;

		limit = Min(limit, delivery->job.batch_limit);
		if (call->count >= limit || delivery->job.generation != call->deliveries[0]->job.generation)
			return;
		attempt = call->attempts[call->count] = admit(delivery, call->attempts[0]->consumer, &content, &key);
		if (attempt->verdict != VERDICT_ACCEPT)
			return;
		parameter_array_add(keys, wire_bytes(key));
		append_value(argument, attempt, &content);
	}
}

void
call_prepare(Call *call, Delivery *const *deliveries, int count, TimestampTz not_after)
{
	const Definition *consumer = consumers_find(&deliveries[0]->job);
	int limit = consumer != NULL ? Min(Min(count, consumer->batch_size), deliveries[0]->job.batch_limit) : 1;
	StringInfo keys = parameter_array(TEXTOID);
	StringInfo argument;
	const char *setback;
	Attempt *first;

	(void) message_take_setback();
	*call = (Call){deliveries, palloc(limit * sizeof(Attempt *)), 1};
	first = call->attempts[0] =
	    admit(deliveries[0], consumer != NULL ? keep_definition(consumer) : NULL, &call->content, &call->key);
	if (consumer == NULL)
		attempt_decide(first, VERDICT_NOT_RUN, NULL, NULL);
	else if (first->verdict == VERDICT_ACCEPT && first->job->header.kind != JOB_CHECK)
	{
		argument = consumer->takes_array
		               ? parameter_array(consumer->takes_message ? consumers_setup()->message_type : JSONBOID)
		               : makeStringInfo();
		parameter_array_add(keys, wire_bytes(call->key));
		append_value(argument, first, &call->content);
		extend(call, limit, argument, keys);
		make_statement(call, argument, keys, not_after);
		call->bytes = argument->len;
	}
	setback = message_take_setback();
	if (setback != NULL)
	{
		call->statement.sql = NULL;
		call->count = 1;
		attempt_decide(first, VERDICT_REPEAT, NULL, setback);
	}
}

/* The row has the positions of the duplicates, as in "{2,5}". */
void
call_take_row(Call *call, const PGresult *row)
{
	char *rest = PQgetvalue(row, 0, 0);

	call->passed = call->attempts[0]->consumer->takes_array ? call->count : 0;
	while (*rest == '{' || *rest == ',')
	{
		long position = strtol(rest + 1, &rest, 10);

		if (position >= 1 && position <= call->count)
			call->attempts[position - 1]->verdict = VERDICT_DUPLICATE;
		call->passed = Max(call->passed - 1, 0);
	}
}

/* ---- after a failure ---- */

static const char *
error_field(const PGresult *error, int field)
{
	const char *value = PQresultErrorField(error, field);

	return value != NULL ? pstrdup(value) : NULL;
}

/* Did one of our functions raise it, to roll the call back?  See consume.sql. */
static bool
is_marked(const PGresult *error, const char *type)
{
	const char *mark = PQresultErrorField(error, PG_DIAG_DATATYPE_NAME);

	return mark != NULL && strcmp(mark, type) == 0;
}

/* For Attempt.key.  Here the database adds the scope. */
static text *
key_as_text(const char *key)
{
	text *value = palloc(VARHDRSZ + strlen(key) + 1);

	SET_VARSIZE(value, VARHDRSZ + strlen(key));
	strcpy(VARDATA(value), key);
	return value;
}

/* Report an error that costs no attempt.  Returns false, for "make the call again". */
static bool
absorb(JobResult *report, const char *error, int64 delay_us)
{
	report->absorbed = 1;
	report->delay_us = delay_us;
	strlcpy(report->error, log_text_clip(error, sizeof(report->error) - 1), sizeof(report->error));
	return false;
}

/* Nobody is blamed for the failure of a batch.  After a deadlock, only single messages are sure to avoid the next. */
static bool
split(Call *call, const CallFailure *failure, JobResult *report)
{
	report->deadlock = result_sqlerrcode(failure->error) == ERRCODE_T_R_DEADLOCK_DETECTED;
	report->batch_limit = report->deadlock ? 1 : JOB_SPLIT_LIMIT(call->count);
	report->duration_us = failure->duration_us;
	report->split = report->deadlock || !failure->blocked ? call->count : 0;
	for (int i = 0; i < call->count; i++)
		call->deliveries[i]->job.batch_limit = report->batch_limit;
	return absorb(report, error_field(failure->error, PG_DIAG_MESSAGE_PRIMARY), 0);
}

/* The payload is not JSON.  True with a verdict; false if the handler is to get the message without it. */
static bool
take_problem(Call *call, const char *problem)
{
	Attempt *attempt = call->attempts[0];
	const char *cause = decode_diagnose(&attempt->message, call->content.json);
	Content failed = {.problem = cause != NULL ? cause : problem};

	content_name_labels(&attempt->message, &failed);
	if (needs_payload(attempt))
		return !attempt_decide(attempt, VERDICT_PARK, CAUSE_UNDECODABLE, failed.problem);
	call->deliveries[0]->not_json = true;
	return false;
}

/* The handler was called, and the consumer is not broken. */
static bool
blame(Call *call, const CallFailure *failure, const PGresult *facts, JobResult *report)
{
	Attempt *attempt = call->attempts[0];
	Delivery *delivery = call->deliveries[0];
	int code = result_sqlerrcode(failure->error);
	const char *message = error_field(failure->error, PG_DIAG_MESSAGE_PRIMARY);
	bool suspect = code == ERRCODE_DATATYPE_MISMATCH && !has_doubted_sessions;
	bool migrated = schema_take(facts, COL_SCHEMA, suspect).ddl != failure->ddl || suspect;
	bool blocked = failure->blocked && (is_conflict_code(code) || code == ERRCODE_QUERY_CANCELED);

	has_doubted_sessions |= suspect;
	/* DDL shows in the catalogs just before other sessions hear of it, and those then fail with an internal error. */
	migrated |= code == ERRCODE_INTERNAL_ERROR && delivery->job.repeats == 0;
	if (is_conflict_code(code) && delivery->conflicts < MAX_REPEATS &&
	    delivery->conflict_us < attempt->consumer->timeout)
	{
		int64 pause =
		    (int64) pg_prng_uint64_range(&pg_global_prng_state, 0, (uint64) delivery->conflicts++ * PAUSE_STEP_US);

		delivery->conflict_us += failure->duration_us + pause;
		return absorb(report, message, pause);
	}
	delivery->conflict_us = delivery->conflicts = 0;

	if ((blocked || migrated) && delivery->job.repeats < MAX_OVERLAPS)
	{
		attempt->verdict = VERDICT_REPEAT;
		attempt->delay_us = blocked ? YIELD_US : 0;
		return !absorb(report, message, 0);
	}
	if (is_marked(failure->error, "acemq.ack"))
	{
		message = attempt_take_ack(attempt, error_field(failure->error, PG_DIAG_COLUMN_NAME),
		                           error_field(failure->error, PG_DIAG_MESSAGE_DETAIL));
		if (message == NULL && attempt->verdict != VERDICT_ACCEPT)
			return true;
		code = ERRCODE_INVALID_PARAMETER_VALUE;
	}
	attempt_take_error(attempt, code, message, result_text(facts, 0, COL_SITE));
	log_line("acemq consumer \"%s\" failed on message %s, attempt %d: %s", attempt->consumer->name,
	         log_text_quote(attempt->message.id), attempt->message.attempt, attempt->reason);
	return true;
}

/* Decide by the result of acemq._consume_examine(). */
static bool
decide(Call *call, const CallFailure *failure, const PGresult *facts, JobResult *report)
{
	Attempt *attempt = call->attempts[0];
	const char *state = PQgetvalue(facts, 0, COL_STATE);
	const char *problem = result_text(facts, 0, COL_PROBLEM);

	if (strcmp(state, "changed") == 0)
	{
		consumers_poll_soon();
		report->delay_us = CHANGED_PAUSE_US;
		return false;
	}
	if (strcmp(state, "duplicate") == 0)
		return !attempt_decide(attempt, VERDICT_DUPLICATE, NULL, NULL);
	if (strcmp(state, "in_progress") == 0)
		return !attempt_decide(attempt, VERDICT_IN_PROGRESS, NULL, "its idempotency key is claimed");

	/* As in attempt_check_content(), only expiry comes before an unreadable payload. */
	if (problem != NULL && attempt->verdict != VERDICT_EXPIRED &&
	    (needs_payload(attempt) ||
	     (failure->error != NULL && call->content.problem == NULL && !attempt->consumer->takes_body)))
		return take_problem(call, problem);
	return failure->error == NULL || blame(call, failure, facts, report);
}

bool
call_judge(Call *call, const CallFailure *failure, JobResult *report)
{
	Attempt *attempt = call->attempts[0];
	const JobHeader *job = &attempt->job->header;
	const char *error = error_field(failure->error, PG_DIAG_MESSAGE_PRIMARY);
	PGresult *facts;
	StoreResult result;
	bool decided;

	*report = (JobResult){0};
	if (attempt->verdict == VERDICT_NOT_RUN)
		return true;
	if (attempt->verdict == VERDICT_REPEAT)
		return absorb(report, attempt->reason, OUTAGE_PAUSE_US);
	if (is_marked(failure->error, "acemq.consumer") && call->statement.values[4].data != NULL)
		return false;
	if (call->count > 1 && !is_marked(failure->error, "acemq.consumer"))
		return split(call, failure, report);
	if (result_sqlerrcode(failure->error) == ERRCODE_DISK_FULL)
		return !attempt_decide(attempt, VERDICT_STOP, NULL, error);

	attempt->key = call->key != NULL ? key_as_text(call->key) : NULL;
	result =
	    database_try(&(Statement){"SELECT * FROM acemq._consume_examine($1, $2, $3, $4, $5), acemq._consume_schema()",
	                              5,
	                              {(WireBytes){(const char *) &job->consumer, UUID_LEN}, parameter_int(job->generation),
	                               wire_bytes(call->key), call->content.json,
	                               wire_bytes(error_field(failure->error, PG_DIAG_CONTEXT))}},
	                 1, &facts, &error);
	if (result == STORE_LATER)
		return absorb(report, error, OUTAGE_PAUSE_US);
	if (result == STORE_FAILED)
		return !attempt_decide(attempt, VERDICT_STOP, NULL, error);
	decided = decide(call, failure, facts, report);
	PQclear(facts);
	return decided;
}
