/*
 * attempt.c
 *		One attempt at a message, and whose fault it is if it fails.
 *
 * An error before the handler is called stops the consumer, so no content of a
 * message may raise one there.  From the call on, commit included, an error
 * costs the message an attempt, unless it is a conflict with another
 * transaction, the call has overlapped a migration, or the consumer turns out
 * to be broken.
 */
#include "attempt.h"

#include "base/compat.h"
#include "base/server_text.h"
#include "config/guc.h"
#include "consumer/schema_change.h"
#include "handler_session.h"
#include "idempotency/idempotency_table.h"
#include "invoke.h"
#include "jobs/stream_position.h"
#include "message/content.h"
#include "outbox/outbox_args.h"
#include "outbox/payload.h"
#include "registry/schema_rows.h"
#include "reply.h"
#include "saga/saga.h"
#include "slip/slip_step.h"
#include "wire/header_json.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "common/pg_prng.h"
#include "executor/executor.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

/* The AceMQ libraries begin x-acemq-error with the same words, and replay filters match them. */
#define CAUSE_UNDECODABLE "could not be decoded"
#define CAUSE_REJECTED    "the handler rejected it"
#define CAUSE_PARKED      "the handler parked it"
#define CAUSE_UNUSABLE    "could not be handled"

/* After a conflict.  The random pause grows by this step. */
#define MAX_REPEATS   100
#define PAUSE_STEP_US 4000

/* Of VERDICT_REPEAT.  With the default timeout a message waits for a lock for about 10 minutes. */
#define MAX_OVERLAPS 20

/* An open transaction on the same key is usually another handler, about to commit. */
#define BUSY_WAIT_US USECS_PER_SEC
#define BUSY_POLL_US 1000

/* A longer value could make the handler's outbox_add() fail on the size of its headers. */
#define MAX_INHERITED 1024

#define MAX_REASON 900 /* bytes */

/* An ordinary message fits into the block that a context keeps when it is reset. */
#define KEPT_MEMORY ((Size) 64 * 1024)

/* What lasts for one transaction. */
typedef struct Run
{
	Attempt *attempt;
	Invocation invocation;
	Content content;
	OutboxContext inherited;
	bool in_handler;
} Run;

static bool session_used;

char *
log_text_clip(const char *text, int limit)
{
	return pnstrdup(text, pg_encoding_verifymbstr(server_text_encoding(), text, (int) strnlen(text, limit)));
}

char *
log_text_quote(WireBytes bytes)
{
	StringInfoData quoted;

	initStringInfo(&quoted);
	appendStringInfoChar(&quoted, '"');
	for (int i = 0; i < Min(bytes.len, ACEMQ_MAX_SHORTSTR); i++)
	{
		unsigned char c = bytes.data[i];

		if (c < ' ' || c > '~' || c == '"' || c == '\\')
			appendStringInfo(&quoted, "\\x%02x", c);
		else
			appendStringInfoChar(&quoted, (char) c);
	}
	appendStringInfoChar(&quoted, '"');
	return quoted.data;
}

/* Record a verdict other than accept.  Returns false, for "do not go on". */
static bool
decide(Attempt *attempt, Verdict verdict, const char *cause, const char *reason)
{
	attempt->verdict = verdict;
	attempt->cause = cause;
	attempt->reason = log_text_clip(reason != NULL ? reason : "", MAX_REASON);
	if (attempt->reason[0] == '\0')
		attempt->reason = "no reason given";
	return false;
}

/* scope:key, or the key alone for an empty scope. */
static char *
scoped(const char *scope, const char *key)
{
	StringInfoData result;

	initStringInfo(&result);
	appendStringInfoString(&result, scope);
	if (result.len > 0)
		appendStringInfoChar(&result, ':');
	appendStringInfoString(&result, key);
	return result.data;
}

/* The key as the table holds it: hashed, if it is too long. */
static text *
stored_key(const char *scope, const char *key)
{
	const char *whole = scoped(scope, key);

	if (strlen(whole) > ACEMQ_MAX_IDEMPOTENCY_KEY && pg_mbstrlen(whole) > ACEMQ_MAX_IDEMPOTENCY_KEY)
		whole = scoped(scope, text_to_cstring(fingerprint_of(cstring_to_text(key), "key")));
	return cstring_to_text(whole);
}

/* Nearly every key is new, so the insert comes first and the lookup only after a conflict. */
static Verdict
write_key(IdempotencyTable *table, text *key)
{
	TimestampTz began = GetCurrentTimestamp();
	IdempotencyRow row = {IDEMPOTENCY_CONFIRMED, NULL, began, began + acemq_idempotency_retention * USECS_PER_SEC};
	IdempotencyLook found = LOOK_NOTHING;

	for (;;)
	{
		TimestampTz now;

		if ((found == LOOK_NOTHING && idempotency_insert(table, key, &row) != WRITE_LOST) ||
		    (found == LOOK_EXPIRED && idempotency_replace(table, key, &row, false) != WRITE_LOST))
			return VERDICT_ACCEPT;
		if (found != LOOK_NOTHING)
			pg_usleep(BUSY_POLL_US);
		CHECK_FOR_INTERRUPTS();

		now = GetCurrentTimestamp();
		found = idempotency_look(table, key, now, NULL);
		if (found == LOOK_CONFIRMED)
			return VERDICT_DUPLICATE;
		if (found == LOOK_CLAIMED || now - began > BUSY_WAIT_US)
			return VERDICT_IN_PROGRESS;
	}
}

/*
 * Record the message's key.  False if it is not new.  The key commits or rolls
 * back with the handler's work, so it is written once, as confirmed.
 */
static bool
record_key(Attempt *attempt, const char *key)
{
	IdempotencyTable table;
	Verdict verdict;

	idempotency_open(&table, RowExclusiveLock);
	verdict = write_key(&table, stored_key(attempt->consumer->scope, key));
	idempotency_close(&table);
	return verdict == VERDICT_ACCEPT || decide(attempt, verdict, NULL, "its idempotency key is claimed");
}

/* Redeem a claim check, and parse the body if the consumer needs a payload. */
static void
read_content(Run *run)
{
	const Definition *consumer = run->attempt->consumer;

	content_open(&run->attempt->message, &run->content);
	if (run->content.claim != NULL)
	{
		/* A shared store may fail for one key alone, so its errors count like the handler's. */
		run->in_handler = true;
		handler_session_limit(consumer->timeout);
		content_fetch(&run->content);
	}
	if (!consumer->takes_body || selector_reads_payload(consumer->key))
		content_parse(&run->attempt->message, &run->content);
}

/* Is the message new and fit for the handler?  If not, the verdict says why. */
static bool
admit(Run *run)
{
	Attempt *attempt = run->attempt;
	const Content *content = &run->content;
	const Definition *consumer = attempt->consumer;
	bool key_in_payload = selector_reads_payload(consumer->key);
	const char *key;
	const char *obstacle;

	if (consumer->is_stream && !stream_position_advance(&attempt->job->header))
		return decide(attempt, VERDICT_DUPLICATE, NULL, NULL);
	if (attempt->job->header.kind == JOB_PARK)
		return decide(attempt, VERDICT_PARK, CAUSE_UNUSABLE,
		              "it ended the handler process " CppAsString2(JOB_MAX_CRASHES) " times");
	if (attempt->message.unreadable)
		return decide(attempt, VERDICT_PARK, CAUSE_UNDECODABLE, "the headers are malformed or nested too deeply");

	/* A duplicate is not parked for its content: the first copy's handler may have deleted the claim check. */
	if (key_in_payload)
		read_content(run);
	key = consumer->key != NULL ? selector_key(consumer->key, &attempt->message, content->payload) : NULL;
	if (key != NULL && !record_key(attempt, key))
		return false;
	if (!key_in_payload)
		read_content(run);
	if (content->undecodable || (content->payload == NULL && !consumer->takes_message && !consumer->takes_body))
		return decide(attempt, VERDICT_PARK, CAUSE_UNDECODABLE, content->problem);

	attempt->unkeyed = consumer->key != NULL && key == NULL;
	if (attempt->unkeyed && selector_names_field(consumer->key))
		return decide(attempt, VERDICT_REJECT, CAUSE_UNUSABLE,
		              psprintf("its idempotency key %s is missing", consumer->key_text));
	obstacle = consumer->mode == MODE_SERVE ? reply_obstacle(&attempt->message) : NULL;
	return obstacle == NULL || decide(attempt, VERDICT_REJECT, CAUSE_UNUSABLE, obstacle);
}

/* A value that the messages added by the handler inherit, or NULL. */
static const char *
inheritable(WireBytes value)
{
	return value.len > 0 && value.len <= MAX_INHERITED ? header_bytes_to_text(value.data, value.len) : NULL;
}

/* Call the consumer's function. */
static NullableDatum
call_handler(Run *run)
{
	const Attempt *attempt = run->attempt;
	const Received *message = &attempt->message;
	Datum argument = PointerGetDatum(run->content.payload);

	run->inherited = (OutboxContext){inheritable(message->correlation_id), inheritable(message->id),
	                                 inheritable(received_text(message, "traceparent")),
	                                 inheritable(received_text(message, "tracestate"))};
	outbox_context_set(&run->inherited);
	if (attempt->consumer->takes_message)
		argument = message_value(message, &run->content, attempt->consumer->queue, attempt->job->header.redelivered);
	else if (attempt->consumer->takes_body)
		argument = PointerGetDatum(cstring_to_text_with_len(run->content.body.data, run->content.body.len));
	handler_session_limit(attempt->consumer->timeout);
	return invoke(&run->invocation, argument);
}

/* Call a function that returns a body.  Absent for NULL. */
static WireBytes
call_for_body(Run *run, const char **content_type)
{
	NullableDatum result = call_handler(run);
	Oid type = run->invocation.result_type;
	PayloadKind kind = type == BYTEAOID ? PAYLOAD_BYTEA : type == JSONOID ? PAYLOAD_JSON : PAYLOAD_JSONB;
	bytea *body;

	*content_type = payload_default_content_type(kind);
	if (result.isnull)
		return WIRE_ABSENT;

	/* payload_body() lets a body pass that outbox_add() would check in; this one goes on the wire. */
	body = payload_body(result.value, kind, NULL);
	if (VARSIZE_ANY_EXHDR(body) > (Size) acemq_max_body_size * 1024)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED), errmsg("the handler's result is too large"),
		                errhint("Return less, or raise acemq.max_body_size.")));
	return (WireBytes){VARDATA_ANY(body), (int) VARSIZE_ANY_EXHDR(body)};
}

/* A text attribute of an acemq.ack, or NULL. */
static char *
ack_attribute(Datum ack, AttrNumber number)
{
	bool isnull;
	Datum value = GetAttributeByNum(DatumGetHeapTupleHeader(ack), number, &isnull);

	return isnull ? NULL : TextDatumGetCString(value);
}

/* Mode handle: the function returns nothing, or its verdict. */
static void
handle(Run *run)
{
	NullableDatum ack = call_handler(run);
	const char *kind = ack.isnull ? NULL : ack_attribute(ack.value, 1);

	if (kind == NULL || strcmp(kind, "accept") == 0)
		return;
	if (strcmp(kind, "retry") == 0)
		decide(run->attempt, VERDICT_RETRY, NULL, ack_attribute(ack.value, 2));
	else if (strcmp(kind, "reject") == 0)
		decide(run->attempt, VERDICT_REJECT, CAUSE_REJECTED, ack_attribute(ack.value, 2));
	else if (strcmp(kind, "park") == 0)
		decide(run->attempt, VERDICT_PARK, CAUSE_PARKED, ack_attribute(ack.value, 2));
	else
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("unrecognized kind of ack: \"%s\"", kind),
		                errhint("Return acemq.accept(), acemq.retry(), acemq.reject() or acemq.park().")));
}

/* Mode serve: the function returns the answer. */
static void
serve(Run *run)
{
	const char *content_type;
	WireBytes answer = call_for_body(run, &content_type);

	reply_add(&run->attempt->message, answer, content_type, NULL);
}

/* Mode step: the function returns the payload for the next step. */
static void
step(Run *run)
{
	const Definition *consumer = run->attempt->consumer;
	const char *problem;
	const char *content_type;
	SlipStep *slip =
	    slip_step_read(&run->attempt->message, consumer->queue, consumer->pipeline, consumer->slip_form, &problem);
	WireBytes output;

	if (slip == NULL)
	{
		decide(run->attempt, VERDICT_REJECT, CAUSE_UNUSABLE, problem);
		return;
	}
	if (slip_step_resend(slip))
		return;
	output = call_for_body(run, &content_type);
	slip_step_forward(slip, output, content_type);
}

/* Raises an error unless the consumer can work. */
static bool
prepare(void *argument)
{
	Run *run = argument;
	Attempt *attempt = run->attempt;

	session_used = true;
	debug_query_string = NULL; /* the lookup may free the former definition */
	attempt->consumer = NULL;
	attempt->consumer = definition_of(&attempt->job->header);
	debug_query_string = attempt->consumer->activity;
	pgstat_report_activity(STATE_RUNNING, debug_query_string);
	invoke_prepare(&run->invocation, attempt->consumer);
	return true;
}

/* Have the receiver send the message again without spending an attempt.  False if it has done that too often. */
static bool
repeat_later(Attempt *attempt)
{
	if (attempt->job->header.repeats >= MAX_OVERLAPS)
		return false;
	attempt->verdict = VERDICT_REPEAT;
	return true;
}

/*
 * A failure may be due to anything that this session has cached.  A success is
 * suspect only if a migration has changed what the call used: then old code may
 * have written to a new table, or an old snapshot have seen it as empty.
 */
static bool
met_migration(const Attempt *attempt)
{
	if (attempt->verdict == VERDICT_ACCEPT)
		AfterTriggerFireDeferred(); /* they are part of the call */
	else if (schema_has_changed())
		return true;
	return schema_changed_under_call() ||
	       (consumers_changed_under_call() && definition_has_other_handler(&attempt->job->header, attempt->consumer));
}

/* The message's transaction.  True to commit. */
static bool
process(void *argument)
{
	Run *run = argument;
	Attempt *attempt = run->attempt;

	/* A session's first job always runs, so that constant DDL stops no consumer. */
	if (session_used && schema_needs_new_session())
		return decide(attempt, VERDICT_NOT_RUN, NULL, NULL);
	prepare(run);
	if (!admit(run))
		return attempt->verdict == VERDICT_DUPLICATE;
	run->in_handler = true;
	if (attempt->consumer->mode == MODE_SERVE)
		serve(run);
	else if (attempt->consumer->mode == MODE_STEP)
		step(run);
	else
		handle(run);

	if (met_migration(attempt))
		(void) repeat_later(attempt);
	return attempt->verdict == VERDICT_ACCEPT;
}

/* Stop the consumer because of an error that is not the message's. */
static void
stop(Attempt *attempt, const ErrorData *error)
{
	decide(attempt, VERDICT_STOP, NULL, error->message);
}

/* The server log gets the detail and context, which may hold row data and stay out of the message's headers. */
static void
log_error(const Attempt *attempt, const ErrorData *error)
{
	ereport(WARNING, (errcode(error->sqlerrcode),
	                  errmsg("acemq consumer \"%s\" failed on message %s, attempt %d: %s", attempt->consumer->name,
	                         log_text_quote(attempt->message.id), attempt->message.attempt, attempt->reason),
	                  error->detail != NULL ? errdetail_internal("%s", error->detail) : 0,
	                  error->hint != NULL ? errhint("%s", error->hint) : 0,
	                  error->context != NULL ? errcontext("%s", error->context) : 0));
}

bool
is_conflict(const ErrorData *error)
{
	return error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED ||
	       error->sqlerrcode == ERRCODE_T_R_SERIALIZATION_FAILURE || error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE;
}

/* Decide whose fault an error is.  False: nobody's, so repeat the transaction. */
static bool
blame(const Run *run, const ErrorData *error, bool may_repeat)
{
	Attempt *attempt = run->attempt;
	int code = error->sqlerrcode;
	Run again = {attempt};
	const ErrorData *broken = error;

	if (schema_has_changed() && repeat_later(attempt))
		return true;
	if (may_repeat && is_conflict(error) && !schema_has_changed())
		return false;
	if ((is_conflict(error) || code == ERRCODE_QUERY_CANCELED) && handler_session_was_blocked() &&
	    repeat_later(attempt))
		return true;

	/* The function or role may have been dropped, or the consumer altered, while the handler ran. */
	if (run->in_handler && code != ERRCODE_DISK_FULL)
	{
		definition_forget();
		broken = handler_session_transact(prepare, &again);
	}
	if (broken != NULL)
		stop(attempt, broken);
	else if (may_repeat && again.invocation.function != run->invocation.function)
		return false;
	else
	{
		decide(attempt, code == ERRCODE_ACEMQ_REJECT ? VERDICT_REJECT : VERDICT_RETRY, CAUSE_REJECTED, error->message);
		log_error(attempt, error);
	}
	return true;
}

/* Run the message's transaction until it has a verdict. */
static void
run_to_verdict(Attempt *attempt)
{
	static MemoryContext memory;
	MemoryContext caller = CurrentMemoryContext;
	TimestampTz first_error = 0;

	if (memory == NULL)
		memory = AllocSetContextCreate(TopMemoryContext, "acemq attempt", KEPT_MEMORY, KEPT_MEMORY,
		                               ALLOCSET_DEFAULT_MAXSIZE);
	for (int repeats = 0;; repeats++)
	{
		Run run = {attempt};
		const ErrorData *error;

		MemoryContextSwitchTo(memory);
		attempt->verdict = VERDICT_ACCEPT;
		saga_begin_transaction(attempt->began);
		if (schema_change_begin_call())
			definition_forget();
		error = handler_session_transact(process, &run);
		if (error == NULL)
			break;
		if (repeats == 0)
			first_error = GetCurrentTimestamp();
		if (blame(&run, error,
		          repeats < MAX_REPEATS && attempt->consumer != NULL &&
		              GetCurrentTimestamp() - first_error < attempt->consumer->timeout))
			break;
		attempt->reason = NULL;
		MemoryContextReset(memory);
		pg_usleep((long) pg_prng_uint64_range(&pg_global_prng_state, 0, (uint64) repeats * PAUSE_STEP_US));
	}
	MemoryContextSwitchTo(caller);
	if (attempt->reason != NULL)
		attempt->reason = pstrdup(attempt->reason);
	MemoryContextReset(memory);
}

void
attempt_run(Attempt *attempt, const Job *job)
{
	const JobHeader *header = &job->header;
	Received *message = &attempt->message;

	*attempt = (Attempt){.job = job, .began = GetCurrentTimestamp()};
	if (header->kind == JOB_CHECK)
	{
		const ErrorData *error = handler_session_transact(prepare, &(Run){attempt});

		if (error != NULL && !(schema_has_changed() && repeat_later(attempt)))
			stop(attempt, error);
		return;
	}
	received_read(message, job->exchange, job->routing_key, (WireBytes){job->properties, (int) header->properties_len},
	              (WireBytes){job->body, (int) header->body_len});
	message->attempt = (int32) Min((int64) message->attempt + header->retries, PG_INT32_MAX);
	message->stream_offset = header->stream_offset;
	do
		run_to_verdict(attempt);
	while (attempt->verdict == VERDICT_ACCEPT && saga_continues());
}
