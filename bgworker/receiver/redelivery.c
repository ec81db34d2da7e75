/*
 * redelivery.c
 *		Keeps messages from reaching their queue's delivery limit.
 *
 * A quorum queue counts how often a message returns to it, even one that was
 * only prefetched, and drops it at a limit.  Nothing can prevent a return when a
 * connection or the worker ends, so a message with a high count is replaced by a
 * copy, whose count starts at zero.  The receiver writes the copy itself, because
 * a slow or broken handler is the usual reason why the message is still there.
 */
#include "redelivery.h"

#include "message/copy.h"
#include "outbox/outbox_insert.h"
#include "process/db.h"
#include "subscription.h"
#include "wire/header_json.h"

#define BATCH_BYTES    ((Size) 4 * 1024 * 1024)
#define BATCH_MESSAGES 1000
#define ADDED_HEADERS  1024 /* bytes that copy_for_retry() may need */

#define PARK_REASON "could not be handled: its consumer was interrupted so often that the queue might have dropped it"

typedef struct Batch
{
	const ConsumerSpec *definition;
	List *deliveries;
} Batch;

/* A copy joins the end of the queue, which must cost the message neither its order nor a header. */
static bool
may_rejoin_queue(const ConsumerSpec *definition, const Delivery *delivery)
{
	return !definition->keeps_order && delivery->job.properties_len <= PROPERTIES_MAX_SIZE - ADDED_HEADERS;
}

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
	properties = rejoins ? copy_for_retry(&message, message.attempt) : copy_for_set_aside(&message, PARK_REASON);
	outbox_record_encoded(&(EncodedMessage){
	    .exchange = "",
	    .routing_key = rejoins ? definition->queue : psprintf("%s.parked", definition->queue),
	    .message_id = message.id.data != NULL ? header_bytes_to_text(message.id.data, message.id.len) : NULL,
	    .properties = properties.data,
	    .properties_len = properties.len,
	    .body = message.body.data,
	    .body_len = message.body.len,
	});
	delivery_unload(delivery);
}

/* For db_run(). */
static void
add_copies(void *arg)
{
	const Batch *batch = arg;
	ListCell *cell;

	foreach (cell, batch->deliveries)
		add_copy(batch->definition, lfirst(cell));
}

/* As many of these deliveries as one transaction should copy. */
static List *
choose(List *candidates, const ConsumerSpec *definition)
{
	List *chosen = NIL;
	Size bytes = 0;

	for (int i = 0; i < list_length(candidates) && list_length(chosen) < BATCH_MESSAGES && bytes < BATCH_BYTES; i++)
	{
		Delivery *delivery = list_nth(candidates, i);

		if (subscription_is_open(delivery->subscription) &&
		    (may_rejoin_queue(definition, delivery) || delivery->returns >= RETURNS_LAST_CHANCE))
		{
			chosen = lappend(chosen, delivery);
			bytes += delivery->size;
		}
	}
	return chosen;
}

Replacement
redelivery_replace(Backlog *backlog, const ConsumerSpec *definition, int min_returns, ConsumerCounters *counters,
                   StepClock *clock)
{
	Batch batch = {definition, choose(backlog_returned(backlog, min_returns), definition)};
	DbResult result;
	ListCell *cell;

	if (batch.deliveries == NIL)
		return REPLACED_NONE;
	result = db_run(add_copies, &batch, "replacing redelivered messages");
	counters->set_aside_failed += result == DB_FAILED;
	if (result != DB_DONE)
		return result == DB_FAILED ? REPLACE_FAILED : REPLACE_LATER;

	foreach (cell, batch.deliveries)
	{
		counters->outcomes[CONSUME_PARKED] += !may_rejoin_queue(definition, lfirst(cell));
		backlog_remove(backlog, lfirst(cell));
		subscription_finish(lfirst(cell), clock);
	}
	return REPLACED_SOME;
}
