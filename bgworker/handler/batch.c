/*
 * batch.c
 *		One transaction for one or more messages, and what is done if it fails.
 *
 * A handler that takes an array gets what has arrived.  Any other is called for each
 * message, and its batches have only one unless the consumer has a batch_size.
 * After an error, this file gathers the facts and blame.c decides.  An error that is
 * absorbed by a split or a repeat is reported to the receiver.
 */
#include "batch.h"

#include "admit.h"
#include "base/compat.h"
#include "config/guc.h"
#include "consumer/schema_change.h"
#include "definition_cache.h"
#include "encryption/encryption.h"
#include "handler_session.h"
#include "invoke.h"
#include "jobs/job_pipe.h"
#include "message/decode.h"
#include "outbox/outbox_args.h"
#include "outbox/payload.h"
#include "process_span.h"
#include "saga/saga.h"
#include "slip/slip_step.h"
#include "verdict/blame.h"
#include "verdict/log_text.h"
#include "verdict/reply.h"
#include "wire/header_json.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "common/pg_prng.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "tcop/tcopprot.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

/* A claim check or a compressed body is much larger as a value than as a job. */
#define MAX_ARRAY_BYTES (2 * JOB_BATCH_BYTES)

/* An ordinary message fits into the block that a context keeps when it is reset. */
#define KEPT_MEMORY ((Size) 64 * 1024)

/* What lasts for one transaction. */
typedef struct Run
{
	Batch *batch;
	Attempt *attempt; /* the first */
	MemoryContext batch_memory;
	Invocation invocation;
	Admission admission;
	Content content; /* of the message that was admitted last */
	Attempt *called; /* the one for which a handler of single messages is called */
	Datum argument;  /* of that call */
	int position;    /* of the message among several that is being admitted or called, from 1; or 0 */
	OutboxContext inherited;
	bool in_handler;
	bool needs_read_committed; /* nothing has run, because the transaction has another level */
} Run;

static bool session_used;

/* ---- calling the handler ---- */

/* A value that the messages added by the handler inherit, or NULL. */
static const char *
inheritable(WireBytes value)
{
	return value.len > 0 && value.len <= MAX_INHERITED ? header_bytes_to_text(value.data, value.len) : NULL;
}

/* The message that was just admitted, as the type that the handler takes or takes an array of. */
static Datum
value_of(const Attempt *attempt, const Content *content)
{
	if (attempt->consumer->takes_message)
		return message_value(&attempt->message, content, attempt->consumer->queue, attempt->job->header.redelivered);
	if (attempt->consumer->takes_body)
		return PointerGetDatum(cstring_to_text_with_len(content->body.data, content->body.len));
	return PointerGetDatum(content->payload);
}

/* Call the consumer's function with one message. */
static NullableDatum
call_handler(Run *run)
{
	const Received *message = &run->called->message;

	run->inherited = (OutboxContext){inheritable(message->correlation_id), inheritable(message->id),
	                                 inheritable(received_text(message, "traceparent")),
	                                 inheritable(received_text(message, "tracestate"))};
	outbox_context_set(&run->inherited);
	return invoke(&run->invocation, run->argument);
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

	/* A library that also takes plaintext decrypts only what is labelled. */
	if (is_encrypted_frame(body) &&
	    content_type_is(run->called->message.properties.content_type, ENCRYPTED_CONTENT_TYPE))
		*content_type = ENCRYPTED_CONTENT_TYPE;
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
	const char *problem =
	    ack.isnull ? NULL : attempt_take_ack(run->called, ack_attribute(ack.value, 1), ack_attribute(ack.value, 2));

	if (problem != NULL)
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("%s", problem),
		         errhint("Return acemq.accept(), acemq.retry(), acemq.postpone(), acemq.reject() or acemq.park().")));
}

/* Mode serve: the function returns the answer. */
static void
serve(Run *run)
{
	const char *content_type;
	WireBytes answer = call_for_body(run, &content_type);

	reply_add(run->called, answer, content_type, NULL);
}

/* Mode step: the function returns the payload for the next step. */
static void
step(Run *run)
{
	const Definition *consumer = run->attempt->consumer;
	const char *problem;
	const char *content_type;
	SlipStep *slip =
	    slip_step_read(&run->called->message, consumer->queue, consumer->pipeline, consumer->slip_form, &problem);
	WireBytes output;
	RunEnd end;

	if (slip == NULL)
	{
		attempt_refuse(run->called, CAUSE_UNUSABLE, problem);
		return;
	}
	if (slip_step_resend(slip))
		return;
	output = call_for_body(run, &content_type);
	end = slip_step_forward(slip, output, content_type);
	process_span_note_run_end(&end);
}

/* Call a handler of single messages, and deal with its result. */
static void
call_in_mode(Run *run, Attempt *attempt, Datum argument)
{
	run->called = attempt;
	run->argument = argument;
	run->in_handler = true;
	if (attempt->consumer->mode == MODE_SERVE)
		serve(run);
	else if (attempt->consumer->mode == MODE_STEP)
		step(run);
	else
		handle(run);
}

/* Handle a single message.  False if it was not admitted. */
static bool
handle_one(Run *run)
{
	Datum argument;

	process_span_begin(run->batch);
	admit_first(&run->admission, run->attempt, &run->content);
	admit_end(&run->admission);
	if (run->attempt->verdict != VERDICT_ACCEPT)
		return false;
	argument = value_of(run->attempt, &run->content);
	run->batch->passed = run->attempt->consumer->batch_size > 1;
	handler_session_limit(run->attempt->consumer->timeout);
	call_in_mode(run, run->attempt, argument);
	return true;
}

/* Does a transaction that ends with this verdict commit? */
static bool
commits(Verdict verdict)
{
	return verdict == VERDICT_ACCEPT || verdict == VERDICT_DUPLICATE;
}

/* Add the next job to the batch.  NULL if the batch ends before it. */
static const Attempt *
extend(Run *run)
{
	Batch *batch = run->batch;
	const Definition *consumer = run->attempt->consumer;
	int count = list_length(batch->attempts);
	MemoryContext caller;
	Attempt *attempt;
	bool is_admitted;

	if (count >= Min(batch->njobs, consumer->batch_size) || !commits(run->attempt->verdict))
		return NULL;
	caller = MemoryContextSwitchTo(run->batch_memory);
	attempt = attempt_create(&batch->jobs[count]);
	attempt->consumer = consumer;
	batch->attempts = lappend(batch->attempts, attempt);
	MemoryContextSwitchTo(caller);

	run->position = count + 1;
	is_admitted = admit_next(&run->admission, attempt, &run->content);
	run->position = 0;
	if (is_admitted)
		return attempt;
	batch->attempts = list_truncate(batch->attempts, count);
	return NULL;
}

/* Admit as many messages as possible, and return the values of those that are no duplicates. */
static ArrayBuildState *
gather(Run *run)
{
	Oid type = run->invocation.element_type;
	MemoryContext memory = CurrentMemoryContext;
	MemoryContext scratch = AllocSetContextCreate(memory, "acemq message", KEPT_MEMORY, KEPT_MEMORY, KEPT_MEMORY);
	ArrayBuildState *array = initArrayResult(type, memory, true);
	const Attempt *attempt = run->attempt;
	Size bytes = 0;

	admit_first(&run->admission, run->attempt, &run->content);
	MemoryContextSwitchTo(scratch);
	while (attempt != NULL)
	{
		if (attempt->verdict == VERDICT_ACCEPT)
		{
			Datum value = value_of(attempt, &run->content);

			bytes += VARSIZE(DatumGetPointer(value));
			(void) accumArrayResult(array, value, false, type, memory);
		}
		MemoryContextReset(scratch);
		attempt = bytes < MAX_ARRAY_BYTES ? extend(run) : NULL;
	}
	MemoryContextSwitchTo(memory);
	admit_end(&run->admission);
	run->batch->passed = array->nelems;
	return array;
}

/* Call a handler that takes an array, if there is anything to put into it.  What it sends has no single cause. */
static bool
handle_many(Run *run)
{
	Datum array = makeArrayResult(gather(run), CurrentMemoryContext);

	process_span_begin(run->batch);
	if (run->batch->passed == 0)
		return false;
	run->in_handler = true;
	handler_session_limit(run->attempt->consumer->timeout);
	(void) invoke(&run->invocation, array);
	return true;
}

/* Make the calls for a batch of several messages.  Only one that is alone can get a verdict of failure. */
static void
call_each(Run *run, const Datum *values)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "acemq call", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	CommitMode strongest = {0};
	ListCell *cell;

	foreach (cell, run->batch->attempts)
	{
		Attempt *attempt = lfirst(cell);

		run->position = foreach_current_index(cell) + 1;
		process_span_begin_call(attempt);
		if (attempt->verdict == VERDICT_ACCEPT)
		{
			call_in_mode(run, attempt, *values++);
			if (!commits(attempt->verdict))
				ereport(ERROR,
				        (errcode(ERRCODE_RAISE_EXCEPTION), errmsg("the handler did not accept a message of a batch"),
				         errhint("acemq repeats that call alone.")));
			handler_session_end_call(&strongest);
		}
		process_span_hold(attempt);
		MemoryContextReset(scratch);
	}
	run->position = 0;
	handler_session_set_commit_mode(&strongest);
	MemoryContextSwitchTo(caller);
}

/* Call a handler of single messages for as many as can be admitted.  False if there is none. */
static bool
handle_each(Run *run)
{
	const Datum *values = gather(run)->dvalues;
	Batch *batch = run->batch;

	handler_session_limit(run->attempt->consumer->timeout);
	if (list_length(batch->attempts) > 1)
		call_each(run, values);
	else
	{
		process_span_begin(batch);
		if (batch->passed > 0)
			call_in_mode(run, run->attempt, values[0]);
	}
	return batch->passed > 0;
}

/* ---- the transaction ---- */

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

/* Tell the receiver of an error that costs no attempt, with what else `report` says. */
static void
absorb(const char *error, JobResult report)
{
	report.absorbed = 1;
	strlcpy(report.error, log_text_clip(error, sizeof(report.error) - 1), sizeof(report.error));
	job_absorb(&report);
}

/* How often the receiver has sent the batch's first message again after a call like this one. */
static int
count_overlaps(const Batch *batch)
{
	return batch->overtaken ? batch->jobs[0].header.overtakes : batch->jobs[0].header.repeats;
}

/* Have the receiver send the messages again without spending an attempt. */
static void
repeat_later(Batch *batch)
{
	ListCell *cell;

	foreach (cell, batch->attempts)
		((Attempt *) lfirst(cell))->verdict = VERDICT_REPEAT;
}

/* A deploy shows a moment before it is announced, and the old handler must not get the versions that it brings. */
static bool
met_other_handler(const Run *run)
{
	const Attempt *attempt = run->attempt;

	if (!(consumers_changed_under_call() || run->admission.was_unsure) ||
	    !definition_has_other_handler(&attempt->job->header, attempt->consumer))
		return false;
	definition_forget();
	return true;
}

/*
 * A failure may be due to anything that this session has cached.  A success is
 * suspect if a migration may have changed what the call used: then old code may
 * have written to a new table, or an old snapshot have seen it as empty.
 */
static bool
met_migration(const Run *run)
{
	if (commits(run->attempt->verdict))
		AfterTriggerFireDeferred(); /* they are part of the call */
	else if (schema_has_changed())
		return true;
	return schema_changed_under_call() || met_other_handler(run);
}

/* The batch's transaction.  True to commit. */
static bool
process(void *argument)
{
	Run *run = argument;
	Attempt *attempt = run->attempt;
	bool called;

	/* A session's first job always runs, so that constant DDL stops no consumer. */
	if (session_used && schema_has_changed())
	{
		attempt_decide(attempt, VERDICT_NOT_RUN, NULL);
		return false;
	}
	prepare(run);
	run->needs_read_committed = IsolationUsesXactSnapshot() && definition_is_view(attempt->consumer);
	if (run->needs_read_committed)
		return false;
	if (attempt->consumer->takes_array)
		called = handle_many(run);
	else if (run->batch->njobs > 1)
		called = handle_each(run);
	else
		called = handle_one(run);
	if (called && met_migration(run))
	{
		run->batch->overtaken = commits(attempt->verdict);
		if (count_overlaps(run->batch) < MAX_OVERLAPS)
			repeat_later(run->batch);
		else if (run->batch->overtaken)
			absorb("DDL has overlapped so many calls for one message that the last is committed nevertheless",
			       (JobResult){0});
	}
	return commits(attempt->verdict);
}

/* ---- after an error ---- */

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

/*
 * Find out whether the consumer is to blame for the error of a single message: the function or
 * role may have been dropped, or the consumer altered, while the handler ran.  Returns the error
 * that shows it to be broken, or NULL.
 */
static const ErrorData *
examine_consumer(const Run *run, const ErrorData *error, FailureFacts *facts)
{
	Run again = {run->batch, run->attempt};
	bool stalls_saga = saga_note_error(error);
	bool check_timed_out = run->admission.checked_schema && error->sqlerrcode == ERRCODE_QUERY_CANCELED;
	const ErrorData *problem = error;

	if ((run->in_handler || run->admission.ran_user_code || check_timed_out) &&
	    (error->sqlerrcode != ERRCODE_ACEMQ_KEY_FILE || stalls_saga))
	{
		definition_forget();
		problem = handler_session_transact(prepare, &again);
	}
	facts->consumer_broken = problem != NULL;
	facts->handler_replaced = problem == NULL && again.invocation.function != run->invocation.function;
	return problem;
}

static void
split(Batch *batch, const ErrorData *error, const Blame *blame)
{
	int count = list_length(batch->attempts);

	absorb(error->message, (JobResult){.batch_limit = blame->batch_limit,
	                                   .deadlock = blame->deadlock,
	                                   .split = blame->size_matters ? count : 0,
	                                   .duration_us = GetCurrentTimestamp() - batch->began});
	for (int i = 0; i < count; i++)
		job_split(i, blame_part_limit(blame, i + 1));
	batch->failed = true;
}

/* A view's wait for a lock is too short for the samples that handler_session_was_blocked() counts. */
static bool
is_lock_timeout(const ErrorData *error)
{
	return error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE && error->funcname != NULL &&
	       strcmp(error->funcname, "ProcessInterrupts") == 0;
}

/* Gather the facts of an error that follows so many conflicts, and act on the decision. */
static Blame
take_error(const Run *run, const ErrorData *error, int conflicts, int64 conflict_us)
{
	Batch *batch = run->batch;
	Attempt *attempt = run->attempt;
	bool is_view = attempt->consumer != NULL && definition_is_view(attempt->consumer);
	FailureFacts facts = {.sqlerrcode = error->sqlerrcode,
	                      .messages = list_length(batch->attempts),
	                      .suspect = run->position,
	                      .is_view = is_view,
	                      .waited_for_lock = handler_session_was_blocked() || (is_view && is_lock_timeout(error)),
	                      .session_outdated = schema_has_changed(),
	                      .met_migration = schema_may_explain_failure(),
	                      .overlaps = count_overlaps(batch),
	                      .conflicts = conflicts,
	                      .conflict_us = conflict_us,
	                      .timeout_us = attempt->consumer != NULL ? attempt->consumer->timeout : 0};
	const ErrorData *problem = facts.messages == 1 ? examine_consumer(run, error, &facts) : NULL;
	Blame blame = blame_failure(&facts);

	switch (blame.culprit)
	{
		case BLAME_BATCH:
			split(batch, error, &blame);
			break;
		case BLAME_CONFLICT:
			absorb(error->message, (JobResult){0});
			break;
		case BLAME_LOCK:
		case BLAME_MIGRATION:
			repeat_later(batch);
			batch->yield_us = blame.delay_us;
			absorb(error->message, (JobResult){0});
			break;
		case BLAME_CONSUMER:
			attempt_decide(attempt, VERDICT_CANNOT_WORK, problem != NULL ? problem->message : error->message);
			break;
		case BLAME_MESSAGE:
			attempt_take_error(attempt, error->sqlerrcode, error->message, error->context, error->funcname);
			attempt->violated = error->constraint_name != NULL ? error->constraint_name : error->column_name;
			log_error(attempt, error);
			process_span_note_error(error);
			break;
	}
	return blame;
}

/* Run the transaction until there is a verdict, or a batch of several has failed. */
static void
run_to_verdict(Batch *batch)
{
	static MemoryContext memory;
	MemoryContext caller = CurrentMemoryContext;
	Attempt *attempt = linitial(batch->attempts);
	TimestampTz first_error = 0;

	if (memory == NULL)
		memory = AllocSetContextCreate(TopMemoryContext, "acemq attempt", KEPT_MEMORY, KEPT_MEMORY,
		                               ALLOCSET_DEFAULT_MAXSIZE);
	for (int conflicts = 0;; conflicts++)
	{
		Run run = {batch, attempt, caller, .admission.memory = memory};
		const ErrorData *error;
		Blame blame;

		MemoryContextSwitchTo(memory);
		attempt->verdict = VERDICT_ACCEPT;
		batch->overtaken = false;
		saga_begin_transaction(batch->began);
		if (schema_change_begin_call())
			definition_forget();
		error = handler_session_transact(process, &run);
		if (error == NULL && run.needs_read_committed)
		{
			SetConfigOption("default_transaction_isolation", "read committed", PGC_USERSET, PGC_S_SESSION);
			error = handler_session_transact(process, &run);
		}
		if (error == NULL)
			break;
		if (conflicts == 0)
			first_error = GetCurrentTimestamp();
		blame = take_error(&run, error, conflicts, GetCurrentTimestamp() - first_error);
		if (blame.culprit != BLAME_CONFLICT)
			break;
		attempt->reason = NULL;
		MemoryContextReset(memory);
		pg_usleep((long) pg_prng_uint64_range(&pg_global_prng_state, 0, blame.delay_us));
	}
	MemoryContextSwitchTo(caller);
	if (attempt->reason != NULL)
		attempt->reason = pstrdup(attempt->reason);
	if (attempt->context != NULL)
		attempt->context = pstrdup(attempt->context);
	MemoryContextReset(memory);
}

void
batch_run(Batch *batch, const Job *jobs, int njobs)
{
	Attempt *first = attempt_create(jobs);

	*batch = (Batch){jobs, njobs, GetCurrentTimestamp(), list_make1(first)};
	if (jobs->header.kind == JOB_CHECK)
	{
		const ErrorData *error = handler_session_transact(prepare, &(Run){batch, first});

		if (error != NULL && schema_has_changed() && count_overlaps(batch) < MAX_OVERLAPS)
			repeat_later(batch);
		else if (error != NULL)
			attempt_decide(first, VERDICT_CANNOT_WORK, error->message);
		return;
	}
	run_to_verdict(batch);
	while (first->verdict == VERDICT_ACCEPT && saga_continues())
	{
		/* Each step has its own span. */
		process_span_end(batch, &(JobResult){.status = JOB_DONE, .outcome = CONSUME_ACKED});
		run_to_verdict(batch);
	}
}
