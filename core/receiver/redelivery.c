/*
 * redelivery.c
 *		Keeps messages from reaching their queue's delivery limit.
 *
 * A quorum queue counts how often a message returns to it, even one that was
 * only prefetched, and drops it at a limit.  Nothing can prevent a return when a
 * connection or the worker ends, so a message with a high count is replaced by a
 * copy, whose count starts at zero.  The receiver writes the copy itself, because
 * a slow or broken handler is the usual reason why the message is still there.
 *
 * A copy loses its place in the queue, its expiration and its user-id.  Where that
 * matters, the consumer avoids returns by keeping its messages, and as a last resort
 * parks them.  A consumer that is to stop instead of giving up then stops as well, so
 * that later messages do not take effect in their place unless a person says so.
 *
 * A message with an ordering key hardly gets that far, because held.c stores it in its place.
 */
#include "redelivery.h"

#include "base/error_texts.h"
#include "host/consumer_store.h"
#include "host/stop_store.h"
#include "message/copy.h"
#include "message/failure.h"
#include "subscription.h"

/* Thresholds for Delivery.returns.  AMQP does not reveal a queue's limit; the default of RabbitMQ 4 is 20. */
#define RETURNS_BEFORE_REQUEUE 1  /* replace it instead of requeueing it again */
#define RETURNS_TO_HOLD        3  /* keep it through a pause if it cannot be replaced */
#define RETURNS_ON_ARRIVAL     8  /* replace it at once; above JOB_MAX_CRASHES, since a copy has a new fingerprint */
#define RETURNS_LAST_CHANCE    19 /* park it if it cannot be replaced */

#define PAUSE_HOLD_MS   300000
#define LOCKED_RETRY_MS 250
#define FAILED_RETRY_MS 5000

#define BATCH_BYTES    ((Size) 4 * 1024 * 1024)
#define BATCH_MESSAGES 1000

#define PARK_REASON ERROR_TEXT_UNUSABLE ": its consumer was interrupted so often that the queue might have dropped it"
#define PARK_PROBLEM                                                                                                   \
	"it has parked messages that its queue might have dropped at the delivery limit; later ones would overtake them"

typedef struct Batch
{
	const ConsumerSpec *definition;
	Delivery **deliveries;
	int count;
	bool halts; /* the consumer */
} Batch;

/* What a message has asked for counts only under the ordered_by that has read it. */
static bool
is_in_order(const ConsumerSpec *definition, const Delivery *delivery)
{
	return definition->keeps_order &&
	       !(delivery->job.asks_no_order && delivery->job.lane_rule == definition->lane_rule);
}

/* A copy joins the end of the queue, which must cost the message neither its order nor a property. */
static bool
may_rejoin_queue(const ConsumerSpec *definition, const Delivery *delivery)
{
	return !is_in_order(definition, delivery) && !delivery->irreplaceable;
}

/* Must the later messages wait if this one is parked? */
static bool
parking_halts(const ConsumerSpec *definition, const Delivery *delivery)
{
	return definition->stops && (!definition->holds || is_in_order(definition, delivery));
}

/* ---- keeping messages ---- */

void
redelivery_define(Redelivery *redelivery, const ConsumerSpec *old, const ConsumerSpec *definition, StepClock *clock)
{
	if (definition->generation != old->generation || definition->shape != old->shape)
		redelivery->requeued = false;
	if (!old->paused && !old->halted)
		redelivery->paused_at = clock->now;
}

/*
 * A handler process cannot work.  Return the messages once, so that another consumer
 * can have them.  If the check passes and they come back and still fail, as on a
 * full disk, keep them.
 */
bool
redelivery_holds_through_stop(Redelivery *redelivery, Backlog *backlog, bool has_failed_before)
{
	bool holds = redelivery->requeued && (has_failed_before || backlog_most_returns(backlog) >= 0);

	redelivery->requeued = true;
	return holds;
}

/* Is there a delivery with so many returns that no copy can stand in for? */
static bool
cannot_replace(Backlog *backlog, const ConsumerSpec *definition, int returns)
{
	if (backlog_most_returns(backlog) < returns)
		return false;
	for (Delivery *delivery = backlog_next(backlog, NULL); delivery != NULL; delivery = backlog_next(backlog, delivery))
		if (delivery->returns >= returns && !may_rejoin_queue(definition, delivery))
			return true;
	return false;
}

bool
redelivery_holds_through_pause(const Redelivery *redelivery, Backlog *backlog, const ConsumerSpec *definition,
                               StepClock *clock)
{
	/* More messages that need parking may be on their way. */
	return (redelivery->has_halted || cannot_replace(backlog, definition, RETURNS_TO_HOLD)) &&
	       !step_elapsed(clock, redelivery->paused_at, PAUSE_HOLD_MS);
}

bool
redelivery_holds_through_resize(Backlog *backlog, const ConsumerSpec *definition)
{
	return cannot_replace(backlog, definition, RETURNS_BEFORE_REQUEUE);
}

/* ---- replacing messages by copies ---- */

/* Add the copy of one delivery to the outbox. */
static void
add_copy(const ConsumerSpec *definition, Delivery *delivery)
{
	bool rejoins = may_rejoin_queue(definition, delivery);
	Received message;
	WireBytes properties;
	Job job;

	job_unpack(&job, &delivery->job, delivery_load(delivery));
	received_read(&message, job.exchange, job.routing_key, (WireBytes){job.properties, (int) job.header.properties_len},
	              (WireBytes){job.body, (int) job.header.body_len});
	properties = rejoins ? copy_for_retry(&message, message.attempt)
	                     : failure_set_headers(copy_for_set_aside(&message, PARK_REASON), 0, NULL);
	copy_store_add(&(Copy){rejoins ? COPY_RETRY : COPY_PARKED, &definition->id, definition->queue, &message, message.id,
	                       properties, message.body, .error = rejoins ? NULL : PARK_REASON,
	                       .facts = "{\"cause\": \"crashed\"}", .suspect = true});
	delivery_unload(delivery);
}

/* For consumer_store_transact(). */
static void
add_copies(void *arg)
{
	const Batch *batch = arg;

	for (int i = 0; i < batch->count; i++)
		add_copy(batch->definition, batch->deliveries[i]);
	if (batch->halts)
		stop_store_add(&batch->definition->id, ANY_GENERATION,
		               "{\"cause\": \"crashed\", \"problem\": \"" PARK_PROBLEM "\"}");
}

/* Might the queue drop it soon?  A classic queue counts nothing, so its header was forwarded from another queue. */
static bool
is_last_chance(Delivery *delivery)
{
	if (delivery->returns >= RETURNS_LAST_CHANCE && !subscription_may_count_returns(delivery->subscription))
		delivery->returns = 0;
	return delivery->returns >= RETURNS_LAST_CHANCE;
}

static bool
will_become_row(const ConsumerSpec *definition, const Delivery *delivery, bool draining)
{
	return delivery->job.lane != BACKLOG_NO_KEY && !definition->is_stream && !draining && !definition->paused &&
	       !definition->halted;
}

/* As many deliveries with so many returns as one transaction should copy. */
static Batch
choose(Backlog *backlog, const ConsumerSpec *definition, bool draining)
{
	int min_returns = draining ? RETURNS_BEFORE_REQUEUE : RETURNS_ON_ARRIVAL;
	int candidates;
	Batch batch = {definition, backlog_returned(backlog, min_returns, &candidates)};
	Size bytes = 0;

	for (int i = 0; i < candidates && batch.count < BATCH_MESSAGES && bytes < BATCH_BYTES; i++)
	{
		Delivery *delivery = batch.deliveries[i];

		if (subscription_is_open(delivery->subscription) && !will_become_row(definition, delivery, draining) &&
		    (may_rejoin_queue(definition, delivery) || is_last_chance(delivery)))
		{
			batch.deliveries[batch.count++] = delivery;
			batch.halts |= !may_rejoin_queue(definition, delivery) && parking_halts(definition, delivery);
			bytes += delivery->size;
		}
	}
	return batch;
}

bool
redelivery_replace(Redelivery *redelivery, Backlog *backlog, const ConsumerSpec *definition, bool draining,
                   ConsumerStatus *status, StepClock *clock)
{
	Batch batch = {0};
	StoreResult result;
	const char *error;

	redelivery->busy = false;
	if (step_reached(clock, redelivery->replace_at))
		batch = choose(backlog, definition, draining);
	if (batch.count == 0)
		return false;

	result = consumer_store_transact(add_copies, &batch, "replacing redelivered messages", &error);
	redelivery->busy = result == STORE_DONE;
	redelivery->failed = result == STORE_FAILED;
	step_again_in(clock, 0);
	if (redelivery->failed)
	{
		bool rejoins = may_rejoin_queue(definition, batch.deliveries[0]);

		status_counters(status)->set_aside_failed[rejoins ? CONSUME_RETRIED : CONSUME_PARKED]++;
		status_note_error(status, psprintf("could not copy a redelivered message: %s", error), clock);
	}
	if (result != STORE_DONE)
	{
		redelivery->replace_at =
		    TimestampTzPlusMilliseconds(clock->now, redelivery->failed ? FAILED_RETRY_MS : LOCKED_RETRY_MS);
		return false;
	}

	for (int i = 0; i < batch.count; i++)
	{
		status_counters(status)->outcomes[CONSUME_PARKED] += !may_rejoin_queue(definition, batch.deliveries[i]);
		backlog_remove(backlog, batch.deliveries[i]);
		subscription_finish(batch.deliveries[i], clock);
	}
	redelivery->has_halted |= batch.halts;
	return batch.halts;
}

void
redelivery_rest(Redelivery *redelivery)
{
	redelivery->busy = false;
}

bool
redelivery_is_busy(const Redelivery *redelivery)
{
	return redelivery->busy;
}

bool
redelivery_release(Redelivery *redelivery, Backlog *backlog)
{
	bool at_risk = redelivery->failed && backlog_most_returns(backlog) >= RETURNS_LAST_CHANCE;

	redelivery->failed = redelivery->has_halted = false;
	redelivery->replace_at = 0;
	return !at_risk;
}
