/*
 * process_span.c
 *		The span of the batch that this process is handling.
 *
 * The span of one message is a child of that message's context.  Several messages
 * have no common parent, so their span begins a trace and links to theirs.  What
 * their handler adds is sampled only if they all are, or one would sample hundreds.
 *
 * Calls that share a transaction have a span each, which lasts until the commit.
 */
#include "process_span.h"

#include "base/error_texts.h"
#include "base/server_text.h"
#include "saga/saga.h"
#include "trace/span.h"

#include "access/xact.h"
#include "utils/timestamp.h"

typedef struct OpenSpan
{
	bool is_open;
	TraceContext context;
	TraceContext parent;
	TraceContext passed_on; /* to the messages that are added */
	TimestampTz start;
	int sqlerrcode; /* 0: the handler has raised no error */

	/* UTF-8, converted while there is a transaction */
	char queue[ACEMQ_MAX_SHORTSTR + 1];
	char reason[ACEMQ_ERROR_TEXT];
	char pipeline[ACEMQ_MAX_SHORTSTR + 1];
	char step[ACEMQ_MAX_SHORTSTR + 1];

	const char *run_outcome; /* NULL unless the message has ended a pipeline's run */
	int64 run_age_us;

	Attempt *attempt; /* of one that is held */
} OpenSpan;

static OpenSpan current;
static List *held; /* of the calls that share this transaction, in their attempts' memory */

static bool
context_of(const Attempt *attempt, TraceContext *context)
{
	return trace_context_from_properties(&attempt->message.properties, context);
}

/* The context of the first message that is sampled. */
static bool
find_sampled(const Batch *batch, TraceContext *context)
{
	ListCell *cell;

	foreach (cell, batch->attempts)
		if (context_of(lfirst(cell), context) && trace_context_is_sampled(context))
			return true;
	return false;
}

static bool
all_are_sampled(const Batch *batch)
{
	TraceContext context;
	ListCell *cell;

	foreach (cell, batch->attempts)
		if (!context_of(lfirst(cell), &context) || !trace_context_is_sampled(&context))
			return false;
	return true;
}

void
process_span_begin(const Batch *batch)
{
	const Attempt *first = linitial(batch->attempts);
	bool is_single = list_length(batch->attempts) == 1;

	current.run_outcome = NULL;

	/* A transaction that is repeated after a conflict stays in its span. */
	if (current.is_open && is_single)
		return;
	if (!spans_are_exported() || !find_sampled(batch, &current.parent))
	{
		/* A saga adds its compensation after the handler's transaction, where nothing would be inherited. */
		if (first->consumer->mode == MODE_SAGA && context_of(first, &current.parent))
			trace_context_activate(&current.parent);
		return;
	}
	current.is_open = true;
	current.context = trace_context_child(is_single ? &current.parent : NULL, trace_random_id());
	current.start = GetCurrentTransactionStartTimestamp();
	current.sqlerrcode = 0;
	strlcpy(current.queue, server_text_to_utf8(first->consumer->queue), sizeof(current.queue));
	current.passed_on = all_are_sampled(batch) ? current.context : trace_context_unsampled(current.context);
	trace_context_activate(&current.passed_on);
}

void
process_span_begin_call(Attempt *attempt)
{
	process_span_begin(&(Batch){.attempts = list_make1(attempt)});
	if (current.is_open)
		current.start = GetCurrentTimestamp();
}

void
process_span_hold(Attempt *attempt)
{
	MemoryContext caller;

	if (!current.is_open)
		return;
	current.attempt = attempt;
	caller = MemoryContextSwitchTo(attempt->memory);
	held = lappend(held, memcpy(palloc(sizeof(current)), &current, sizeof(current)));
	MemoryContextSwitchTo(caller);
	current.is_open = false;
	trace_context_activate(NULL);
}

void
process_span_note_run_end(const RunEnd *end)
{
	if (!current.is_open || end->outcome == NULL)
		return;
	current.run_outcome = end->outcome;
	current.run_age_us = end->age_us;
	strlcpy(current.pipeline, server_text_to_utf8(end->pipeline), sizeof(current.pipeline));
	strlcpy(current.step, server_text_to_utf8(end->step), sizeof(current.step));
}

void
process_span_note_error(const ErrorData *error)
{
	current.sqlerrcode = error->sqlerrcode;
}

/* Only the text that a handler has chosen is repeated.  Any other can quote the payload or a header. */
void
process_span_note_cause(const Attempt *attempt, const char *heading)
{
	int code = current.sqlerrcode;

	if (!current.is_open)
		return;
	if (code != 0 && code != ERRCODE_RAISE_EXCEPTION && code != ERRCODE_ACEMQ_REJECT)
		snprintf(current.reason, sizeof(current.reason), "%s: SQLSTATE %s", heading, unpack_sql_state(code));
	else if (cause_is_refusal(attempt->cause))
		strlcpy(current.reason, attempt->verdict == VERDICT_EXPIRED ? ERROR_TEXT_EXPIRED : heading,
		        sizeof(current.reason));
	else
		snprintf(current.reason, sizeof(current.reason), "%s: %s", heading, server_text_to_utf8(attempt->reason));
}

static void
add_links(Span *span, const Batch *batch)
{
	TraceContext *links = palloc(sizeof(TraceContext) * list_length(batch->attempts));
	ListCell *cell;

	foreach (cell, batch->attempts)
		if (context_of(lfirst(cell), &links[span->nlinks]))
			span->nlinks++;
	span->links = links;
}

static void
add_run_event(Span *span)
{
	if (current.run_outcome == NULL)
		return;
	span_add_event(span, "pipeline.run_finished");
	span_add_text(span, "pipeline", current.pipeline);
	span_add_text(span, "step", current.step);
	span_add_text(span, "outcome", current.run_outcome);
	span_add_int(span, "messaging.acemq.run_age_ms", current.run_age_us / 1000);
}

/* What has become of a single message. */
static void
add_outcome_event(Span *span, const JobResult *result)
{
	switch (result->outcome)
	{
		case CONSUME_ACKED:
			add_run_event(span);
			return;
		case CONSUME_DUPLICATE:
			span_add_message_event(span, "message.duplicate", NULL);
			return;
		case CONSUME_RETRIED:
			span_add_message_event(span, "message.retried", NULL);
			span_add_int(span, "messaging.acemq.retry_delay_ms", result->delay_us / 1000);
			break;
		case CONSUME_REJECTED:
		case CONSUME_DEAD_LETTERED:
			span_add_message_event(span, "message.dead_lettered", current.reason);
			break;
		case CONSUME_PARKED:
			span_add_message_event(span, "message.parked", current.reason);
			break;
		default:
			return;
	}
	span_add_int(span, "messaging.acemq.attempt", result->attempt);
}

static void
write_span(const Batch *batch, const JobResult *result)
{
	/* The libraries know six outcomes. */
	static const char *const outcomes[CONSUME_OUTCOMES] = {
	    [CONSUME_ACKED] = "acked",       [CONSUME_DUPLICATE] = "acked",
	    [CONSUME_RETRIED] = "retried",   [CONSUME_IN_PROGRESS] = "in_progress",
	    [CONSUME_REJECTED] = "rejected", [CONSUME_DEAD_LETTERED] = "dead_lettered",
	    [CONSUME_PARKED] = "parked",     [CONSUME_SKIPPED] = "rejected"};
	const Attempt *first = linitial(batch->attempts);
	bool is_single = list_length(batch->attempts) == 1;
	bool takes_array = !is_single || (first->consumer != NULL && first->consumer->takes_array);
	bool failed = result == NULL || result->status == JOB_CANNOT_WORK || result->status == JOB_STOP_AT_MESSAGE;
	Span span = {.kind = SPAN_PROCESS,
	             .context = &current.context,
	             .start = current.start,
	             .destination = current.queue,
	             .outcome = failed ? "failed" : outcomes[result->outcome]};

	if (is_single)
	{
		span.parent = &current.parent;
		span.message_id = first->message.id;
		span.correlation_id = first->message.correlation_id;
		span.type = first->message.type;
	}
	if (takes_array)
		add_links(&span, batch);
	span_open(&span);
	if (takes_array)
		span_add_int(&span, "messaging.batch.message_count", list_length(batch->attempts));
	if (is_single)
		span_add_int(&span, "messaging.acemq.attempt", first->message.attempt);
	span_add_text(&span, "messaging.acemq.saga_step", saga_called_step());
	if (current.sqlerrcode != 0)
	{
		span_add_event(&span, "exception");
		span_add_text(&span, "exception.type", unpack_sql_state(current.sqlerrcode));
	}
	if (is_single && !failed)
		add_outcome_event(&span, result);
	span_close(&span, failed || current.sqlerrcode != 0 || result->outcome == CONSUME_DEAD_LETTERED);
}

/* The transaction that the calls have shared has committed. */
static void
write_held_spans(void)
{
	ListCell *cell;

	foreach (cell, held)
	{
		JobResult result = {.status = JOB_DONE};

		current = *(OpenSpan *) lfirst(cell);
		result.outcome = current.attempt->verdict == VERDICT_ACCEPT ? CONSUME_ACKED : CONSUME_DUPLICATE;
		write_span(&(Batch){.attempts = list_make1(current.attempt)}, &result);
	}
}

/* A call that met a migration is no attempt.  Neither is that of a single message whose batch was split. */
static bool
was_attempt(const Batch *batch, const JobResult *result)
{
	const Attempt *first = linitial(batch->attempts);

	return result != NULL ? result->status != JOB_NOT_RUN : first->consumer->takes_array;
}

void
process_span_end(const Batch *batch, const JobResult *result)
{
	if (current.is_open && was_attempt(batch, result))
		write_span(batch, result);
	if (held != NIL && was_attempt(batch, result))
		write_held_spans();
	held = NIL;
	current.is_open = false;
	trace_context_activate(NULL);
}
