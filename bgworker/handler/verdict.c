/*
 * verdict.c
 *		Carrying out the verdict of an attempt.
 *
 * A consumer never publishes.  After the handler's work is rolled back, a second
 * transaction adds the copy to the outbox, and the original is acknowledged when
 * that is durable.  If it fails, the consumer stops and the original stays.
 */
#include "verdict.h"

#include <math.h>

#include "base/server_text.h"
#include "dead_letter/dead_letter.h"
#include "error_site.h"
#include "handler_session.h"
#include "jobs/stream_position.h"
#include "message/copy.h"
#include "message/failure.h"
#include "outbox/outbox_insert.h"
#include "process_span.h"
#include "reply.h"
#include "saga/saga.h"
#include "wire/header_json.h"

#include "common/pg_prng.h"
#include "mb/pg_wchar.h"
#include "utils/timestamp.h"

/* As in the AceMQ libraries. */
#define JITTER               0.2
#define IN_PROGRESS_DELAY_US (5 * USECS_PER_SEC)

/* Of a message that waits in place.  RabbitMQ takes back one that is unacknowledged for 30 minutes. */
#define MAX_HOLD_MINUTES 10

/* How often the transaction that records a failure is repeated. */
#define MAX_CONFLICTS 20

typedef struct Failure
{
	const Attempt *attempt;
	JobResult *result;
} Failure;

/* What the view acemq.consumers shows as last_error or problem. */
static void
set_error(JobResult *result, const char *error)
{
	strlcpy(result->error, log_text_clip(error, sizeof(result->error) - 1), sizeof(result->error));
}

/* Add a copy of the message for the consumer's queue with this suffix. */
static void
add_copy(const Attempt *attempt, const char *suffix, WireBytes properties, int64 delay)
{
	const Received *message = &attempt->message;

	outbox_record_encoded(&(EncodedMessage){
	    .exchange = "",
	    .routing_key = psprintf("%s%s", attempt->consumer->queue, suffix),
	    .message_id = message->id.data != NULL ? header_bytes_to_text(message->id.data, message->id.len) : NULL,
	    .properties = properties.data,
	    .properties_len = properties.len,
	    .body = message->body.data,
	    .body_len = message->body.len,
	    .not_before = delay > 0 ? GetCurrentTimestamp() + delay : 0,
	});
}

/* Tell the requester, so that it need not wait for its timeout. */
static void
answer_with_error(const Attempt *attempt, JobResult *result)
{
	result->unanswerable = reply_obstacle(&attempt->message) != NULL;
	result->answered = !result->unanswerable;
	if (result->answered)
		reply_add(&attempt->message, WIRE_ABSENT, NULL, server_text_to_utf8(attempt->reason));
	if (result->outcome == CONSUME_DEAD_LETTERED)
		result->outcome = CONSUME_REJECTED;
}

/* Keep the message as a row, or else as a copy for the dead-letter or parked queue. */
static void
set_aside(const Attempt *attempt, bool parked, const char *error)
{
	const char *site = error_site(attempt->context);
	DeadLetter letter = {.consumer = &attempt->job->header.consumer,
	                     .queue = attempt->consumer->queue,
	                     .message = &attempt->message,
	                     .parked = parked,
	                     .suspect = attempt->job->header.kind == JOB_PARK,
	                     .error = error,
	                     .sqlerrcode = attempt->sqlerrcode,
	                     .context = site};

	letter.properties = failure_set_headers(copy_for_set_aside(&attempt->message, server_text_to_utf8(error)),
	                                        attempt->sqlerrcode, site != NULL ? server_text_to_utf8(site) : NULL);
	if (!dead_letter_add(&letter))
		add_copy(attempt, parked ? ".parked" : ".dlq", letter.properties, 0);
}

/* There will be no further attempt. */
static void
give_up(const Attempt *attempt, JobResult *result, ConsumeOutcome outcome, const char *cause)
{
	const Definition *consumer = attempt->consumer;
	const char *error = psprintf("%s: %s", cause, attempt->reason);

	set_error(result, error);
	process_span_note_cause(attempt, cause);
	result->outcome = consumer->on_error == ON_ERROR_SKIP ? CONSUME_SKIPPED : outcome;
	if (consumer->on_error == ON_ERROR_STOP)
	{
		stream_position_halt(&attempt->job->header, error);
		result->status = JOB_HALT;
		return;
	}
	if (consumer->is_stream && !stream_position_advance(&attempt->job->header))
	{
		result->outcome = CONSUME_DUPLICATE;
		return;
	}
	if (consumer->mode == MODE_SAGA &&
	    saga_step_failed(&attempt->message, attempt->reason, outcome != CONSUME_DEAD_LETTERED))
	{
		result->outcome = CONSUME_ACKED;
		return;
	}

	/* The sender of an expired request may have sent it again, and would take an error for the answer to that. */
	if (consumer->mode == MODE_SERVE && attempt->verdict != VERDICT_EXPIRED)
		answer_with_error(attempt, result);
	if (consumer->on_error == ON_ERROR_DEAD_LETTER)
		set_aside(attempt, outcome == CONSUME_PARKED, error);
}

/* Have the message come again: held by the receiver if its place matters, else as a copy. */
static void
try_later(const Attempt *attempt, JobResult *result, ConsumeOutcome outcome, int64 delay)
{
	WireBytes properties;

	result->outcome = outcome;
	result->delay_us = delay;
	if (attempt->consumer->retry_in_place)
	{
		result->status = JOB_RETRY;
		return;
	}
	properties = copy_for_retry(&attempt->message, attempt->message.attempt + (outcome == CONSUME_RETRIED ? 1 : 0));
	if (properties.data != NULL)
		add_copy(attempt, "", properties, delay);
	else
		give_up(attempt, result, CONSUME_PARKED, "its headers leave no room to count attempts");
}

/* The wait after the attempt of this number.  Jitter spreads out messages that have failed together. */
static int64
retry_delay(const Definition *consumer, int32 failed)
{
	double delay;

	if (consumer->retry_backoff <= 1 || consumer->retry_delay == 0)
		return consumer->retry_delay;
	delay = fmin((double) consumer->retry_delay * pow(consumer->retry_backoff, failed - 1),
	             (double) consumer->retry_delay_max);
	return (int64) (delay * (1 - JITTER + 2 * JITTER * pg_prng_double(&pg_global_prng_state)));
}

/* Have the message come again, unless it has used up its time. */
static void
try_in_time(const Attempt *attempt, JobResult *result, ConsumeOutcome outcome, int64 delay)
{
	int64 max_age = attempt->consumer->give_up_after;
	TimestampTz now = GetCurrentTimestamp();

	if (max_age > 0 && now - attempt->message.first_seen >= max_age)
		give_up(attempt, result, CONSUME_DEAD_LETTERED,
		        psprintf("exceeded the maximum message age of %.10g s", (double) max_age / USECS_PER_SEC));
	else if (attempt->consumer->mode != MODE_SAGA && received_is_expired(&attempt->message, now + delay))
		give_up(attempt, result, CONSUME_DEAD_LETTERED, "it would expire before its next attempt");
	else
		try_later(attempt, result, outcome, delay);
}

/* Retry, unless the message has used up its attempts. */
static void
follow_policy(const Attempt *attempt, JobResult *result)
{
	int32 failed = attempt->message.attempt;

	set_error(result, attempt->reason);
	if (failed >= attempt->consumer->max_attempts)
		give_up(attempt, result, CONSUME_DEAD_LETTERED,
		        psprintf("exhausted %d %s", failed, failed == 1 ? "attempt" : "attempts"));
	else
		try_in_time(attempt, result, CONSUME_RETRIED, retry_delay(attempt->consumer, failed));
}

/* Retry delays are checked when a consumer is defined.  These are known only now. */
static void
follow_postponement(const Attempt *attempt, JobResult *result)
{
	TimestampTz held_since = attempt->job->header.held_since;
	int64 held = held_since != 0 ? GetCurrentTimestamp() - held_since : 0;

	if (attempt->consumer->retry_in_place && held + attempt->delay_us > MAX_HOLD_MINUTES * USECS_PER_MINUTE)
		give_up(attempt, result, CONSUME_DEAD_LETTERED,
		        "it would be held for more than " CppAsString2(MAX_HOLD_MINUTES) " minutes");
	else
		try_in_time(attempt, result, CONSUME_IN_PROGRESS, attempt->delay_us);
}

/* The transaction that follows a rollback. */
static bool
record_failure(void *argument)
{
	const Attempt *attempt = ((Failure *) argument)->attempt;
	JobResult *result = ((Failure *) argument)->result;

	if (attempt->verdict == VERDICT_RETRY)
		follow_policy(attempt, result);
	else if (attempt->verdict == VERDICT_IN_PROGRESS)
		try_later(attempt, result, CONSUME_IN_PROGRESS, IN_PROGRESS_DELAY_US);
	else if (attempt->verdict == VERDICT_POSTPONE)
		follow_postponement(attempt, result);
	else if (attempt->verdict == VERDICT_EXPIRED)
		give_up(attempt, result, CONSUME_DEAD_LETTERED, attempt->cause);
	else
		give_up(attempt, result, attempt->verdict == VERDICT_PARK ? CONSUME_PARKED : CONSUME_REJECTED, attempt->cause);
	return true;
}

void
verdict_apply(const Attempt *attempt, JobResult *result)
{
	const ErrorData *error;

	*result = (JobResult){.status = JOB_DONE, .attempt = attempt->message.attempt};
	switch (attempt->verdict)
	{
		case VERDICT_ACCEPT:
			result->outcome = CONSUME_ACKED;
			result->unkeyed = attempt->unkeyed;
			result->answered = attempt->consumer->mode == MODE_SERVE && attempt->job->header.kind != JOB_CHECK;
			break;
		case VERDICT_DUPLICATE:
			result->outcome = CONSUME_DUPLICATE;
			break;
		case VERDICT_NOT_RUN:
		case VERDICT_REPEAT:
			result->status = JOB_NOT_RUN;
			result->repeated = attempt->verdict == VERDICT_REPEAT;
			break;
		case VERDICT_STOP:
			result->status = JOB_STOP;
			set_error(result, attempt->reason);
			break;
		default:
			error = handler_session_transact(record_failure, &(Failure){attempt, result});
			for (int i = 0; i < MAX_CONFLICTS && error != NULL && is_conflict(error); i++)
				error = handler_session_transact(record_failure, &(Failure){attempt, result});
			if (error == NULL)
				break;
			*result = (JobResult){.status = JOB_STOP, .set_aside_failed = true};
			set_error(result, psprintf("could not keep a copy of a failed message: %s", error->message));
	}
}
