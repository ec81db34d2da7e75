/*
 * subscription.c
 *		One basic.consume on a channel of its own, and its acknowledgements.
 *
 * Handlers commit without waiting for the disk.  Before it acknowledges a batch,
 * the receiver flushes the WAL up to the current insert position and waits for
 * synchronous standbys to confirm it.  That position also covers a duplicate,
 * which writes nothing but relies on the commit of its first copy.
 */
#include "subscription.h"

#include "base/server_text.h"
#include "process/durability.h"

#include "nodes/bitmapset.h"
#include "utils/memutils.h"

#define MAX_CHANNEL   2047
#define MAX_BODY      ((Size) 512 * 1024 * 1024) /* RabbitMQ accepts no more */
#define BATCH_WAIT_MS 10

struct Subscription
{
	void *owner;
	BrokerConn *conn; /* NULL once abandoned */
	int channel;
	char queue[ACEMQ_MAX_SHORTSTR + 1];
	char tag[ACEMQ_MAX_SHORTSTR + 1];
	bool keeps_order;
	bool is_stream;
	bool cancelled;
	int batch_size;

	dlist_head unfinished; /* in order of their tags */
	dlist_head finished;   /* in order of finishing, and so of commit_lsn */
	int in_flight;         /* both lists */
	int unflushed;         /* at the end of `finished` */
	TimestampTz owes_since;
};

static Subscription *by_channel[MAX_CHANNEL + 1];
static Bitmapset *just_closed = NULL; /* channels whose events may still be queued */

/* 0 if there is none. */
static int
free_channel(BrokerConn *conn)
{
	int channel = BROKER_CHANNEL_MAIN;

	while ((channel = broker_unused_channel(conn, channel + 1)) != 0 && channel <= MAX_CHANNEL)
		if (by_channel[channel] == NULL && !bms_is_member(channel, just_closed))
			return channel;
	return 0;
}

/* Open the channel and start to consume. */
static bool
consume(Subscription *subscription, int prefetch, const WireTable *arguments, BrokerDenial *denial)
{
	BrokerConsumer request = {.queue = subscription->queue,
	                          .tag = subscription->tag,
	                          .prefetch = prefetch,
	                          .max_body = MAX_BODY,
	                          .arguments = arguments,
	                          .encoded = true};

	return broker_open_channel(subscription->conn, subscription->channel) &&
	       broker_consume(subscription->conn, subscription->channel, &request, denial) == BROKER_DONE;
}

Subscription *
subscription_open(BrokerConn *conn, const ConsumerSpec *definition, const WireTable *arguments, void *owner,
                  BrokerDenial *denial)
{
	int channel = free_channel(conn);
	Subscription *subscription;

	strlcpy(denial->text, channel == 0 ? "the broker allows no more channels" : "", sizeof(denial->text));
	if (channel == 0)
		return NULL;

	subscription = by_channel[channel] = MemoryContextAlloc(TopMemoryContext, sizeof(Subscription));
	*subscription = (Subscription){.owner = owner,
	                               .conn = conn,
	                               .channel = channel,
	                               .keeps_order = definition->keeps_order,
	                               .is_stream = definition->is_stream,
	                               .batch_size = subscription_batch_size(definition)};
	strlcpy(subscription->queue, definition->wire_queue, sizeof(subscription->queue));
	snprintf(subscription->tag, sizeof(subscription->tag), "acemq-%s", definition->name);
	server_text_mask(subscription->tag);
	dlist_init(&subscription->unfinished);
	dlist_init(&subscription->finished);

	if (consume(subscription, definition->prefetch, arguments, denial))
		return subscription;
	subscription_close(subscription);
	return NULL;
}

/* After a basic.cancel, the next single active consumer would overtake the messages that we still hold. */
void
subscription_cancel(Subscription *subscription)
{
	if (subscription->conn != NULL && !subscription->keeps_order)
		(void) broker_cancel_consumer(subscription->conn, subscription->channel, subscription->tag);
	subscription->cancelled = true;
}

void
subscription_abandon(Subscription *subscription)
{
	MemoryContext caller;

	if (subscription->conn == NULL)
		return;
	if (broker_channel_is_open(subscription->conn, subscription->channel))
		(void) broker_close_channel(subscription->conn, subscription->channel);
	subscription->conn = NULL;
	by_channel[subscription->channel] = NULL;

	caller = MemoryContextSwitchTo(TopMemoryContext);
	just_closed = bms_add_member(just_closed, subscription->channel);
	MemoryContextSwitchTo(caller);
}

/* The delivery of a node of either list. */
static Delivery *
delivery_at(dlist_node *node)
{
	return dlist_container(Delivery, subscription_node, node);
}

/*
 * Since RabbitMQ 4.3 a nack does not count towards the delivery limit, and a
 * closed channel does.  But only closing keeps a message's place in every queue.
 */
void
subscription_close(Subscription *subscription)
{
	if (subscription->conn != NULL && !subscription->keeps_order && !dlist_is_empty(&subscription->unfinished))
		(void) broker_requeue_through(subscription->conn, subscription->channel,
		                              delivery_at(dlist_tail_node(&subscription->unfinished))->tag);
	subscription_abandon(subscription);

	while (!dlist_is_empty(&subscription->unfinished))
		delivery_free(delivery_at(dlist_pop_head_node(&subscription->unfinished)));
	while (!dlist_is_empty(&subscription->finished))
		delivery_free(delivery_at(dlist_pop_head_node(&subscription->finished)));
	pfree(subscription);
}

Subscription *
subscription_on(int channel)
{
	return channel <= MAX_CHANNEL ? by_channel[channel] : NULL;
}

void *
subscription_owner(const Subscription *subscription)
{
	return subscription->owner;
}

void
subscriptions_reuse_channels(void)
{
	bms_free(just_closed);
	just_closed = NULL;
}

int
subscriptions_to(const char *wire_queue)
{
	int count = 0;

	for (int i = 0; i <= MAX_CHANNEL; i++)
		count += by_channel[i] != NULL && !by_channel[i]->cancelled && strcmp(by_channel[i]->queue, wire_queue) == 0;
	return count;
}

void
subscription_add(Subscription *subscription, Delivery *delivery)
{
	delivery->subscription = subscription;
	dlist_push_tail(&subscription->unfinished, &delivery->subscription_node);
	subscription->in_flight++;
}

void
subscription_finish(Delivery *delivery, StepClock *clock)
{
	Subscription *subscription = delivery->subscription;

	if (dlist_is_empty(&subscription->finished))
		subscription->owes_since = clock->now;
	dlist_delete(&delivery->subscription_node);
	dlist_push_tail(&subscription->finished, &delivery->subscription_node);
	subscription->unflushed++;
}

/*
 * Flush the WAL for the deliveries that have finished since the last time.  The
 * results of one step were all collected before its first flush, so that flush
 * serves every subscription.
 */
static void
flush_finished(Subscription *subscription, StepClock *clock)
{
	dlist_node *node = dlist_tail_node(&subscription->finished);

	if (XLogRecPtrIsInvalid(clock->flushed))
	{
		clock->flushed = durability_horizon();
		durability_flush(clock->flushed);
	}
	for (; subscription->unflushed > 0; subscription->unflushed--, node = node->prev)
		delivery_at(node)->commit_lsn = clock->flushed;
}

/* The lowest tag that must stay unacknowledged. */
static uint64
first_tag_to_keep(Subscription *subscription, XLogRecPtr durable)
{
	uint64 tag = PG_UINT64_MAX;
	dlist_iter iter;

	if (!dlist_is_empty(&subscription->unfinished))
		tag = delivery_at(dlist_head_node(&subscription->unfinished))->tag;
	dlist_reverse_foreach(iter, &subscription->finished)
	{
		if (delivery_at(iter.cur)->commit_lsn <= durable)
			break;
		tag = Min(tag, delivery_at(iter.cur)->tag);
	}
	return tag;
}

/* Send one cumulative acknowledgement for the unbroken run, and single ones for what has overtaken it. */
static void
acknowledge_durable(Subscription *subscription, XLogRecPtr durable)
{
	uint64 keep_from = first_tag_to_keep(subscription, durable);
	uint64 through = 0;
	dlist_mutable_iter iter;

	dlist_foreach_modify (iter, &subscription->finished)
	{
		Delivery *delivery = delivery_at(iter.cur);

		if (delivery->commit_lsn > durable)
			break;
		if (delivery->tag < keep_from)
			through = Max(through, delivery->tag);
		else
		{
			broker_cork(subscription->conn);
			(void) broker_ack(subscription->conn, subscription->channel, delivery->tag);
		}
		dlist_delete(iter.cur);
		delivery_free(delivery);
		subscription->in_flight--;
	}
	if (through != 0)
		(void) broker_ack_through(subscription->conn, subscription->channel, through);
	broker_uncork(subscription->conn);
}

void
subscription_acknowledge(Subscription *subscription, bool more_to_come, StepClock *clock)
{
	XLogRecPtr durable = PG_UINT64_MAX;

	if (subscription->conn == NULL || dlist_is_empty(&subscription->finished))
		return;
	if (more_to_come && subscription->unflushed < subscription->batch_size &&
	    !step_elapsed(clock, subscription->owes_since, BATCH_WAIT_MS))
		return;

	/* A stream keeps what is acknowledged, and a crash takes the position back together with the effects. */
	if (subscription->is_stream)
		subscription->unflushed = 0;
	else
	{
		if (subscription->unflushed > 0)
			flush_finished(subscription, clock);
		durable = durability_confirmed();
	}
	if (delivery_at(dlist_head_node(&subscription->finished))->commit_lsn <= durable)
	{
		acknowledge_durable(subscription, durable);
		subscription->owes_since = clock->now;
	}

	/* Nothing wakes us when a standby confirms, which a healthy one does very soon. */
	if (!dlist_is_empty(&subscription->finished))
		step_again_in(clock,
		              step_elapsed(clock, subscription->owes_since, DURABILITY_POLL_MS) ? DURABILITY_POLL_MS : 1);
}

/* The rest of the prefetch keeps the handler busy while the broker refills. */
int
subscription_batch_size(const ConsumerSpec *definition)
{
	return Max(definition->prefetch / 3, 1);
}

int
subscription_in_flight(const Subscription *subscription)
{
	return subscription->in_flight;
}

TimestampTz
subscription_owes_since(const Subscription *subscription)
{
	bool owes = subscription->conn != NULL && !dlist_is_empty(unconstify(dlist_head *, &subscription->finished));

	return owes ? subscription->owes_since : DT_NOEND;
}

/* ---- the preflight; the source queue comes first, so that a misspelt name declares nothing ---- */

/* If a quorum queue takes longer to answer, as while it replays its log, the broker reports no consumers. */
#define QUORUM_STAT_TIMEOUT_MS 250

#define DEAD_LETTER_EXCHANGE "acemq.dlx"

enum
{
	INSPECT_SOURCE,
	DECLARE_EXCHANGE,
	DECLARE_DLQ,
	BIND_DLQ,
	DECLARE_PARKED,
	BIND_PARKED,
	ALL_DONE
};

static const Preflight *running = NULL;

void
preflight_begin(Preflight *preflight, const char *wire_queue)
{
	strlcpy(preflight->queue, wire_queue, sizeof(preflight->queue));
	preflight->next_request = INSPECT_SOURCE;
}

/* Send the next request, or poll for its answer. */
static BrokerRequest
request(Preflight *preflight, BrokerConn *conn, BrokerDenial *denial)
{
	char *name = psprintf("%s.%s", preflight->queue, preflight->next_request < DECLARE_PARKED ? "dlq" : "parked");

	switch (preflight->next_request)
	{
		case INSPECT_SOURCE:
			if (running == NULL)
				preflight->asked_at = GetCurrentTimestamp();
			preflight->doubtful =
			    TimestampDifferenceExceeds(preflight->asked_at, GetCurrentTimestamp(), QUORUM_STAT_TIMEOUT_MS);
			return broker_inspect_queue(conn, BROKER_CHANNEL_MAIN, preflight->queue, &preflight->consumers, denial);
		case DECLARE_EXCHANGE:
			return broker_declare_exchange(conn, BROKER_CHANNEL_MAIN, DEAD_LETTER_EXCHANGE, "direct", denial);
		case DECLARE_DLQ:
		case DECLARE_PARKED:
			return broker_ensure_queue(conn, BROKER_CHANNEL_MAIN, name, NULL, denial);
		default:
			return broker_bind_queue(conn, BROKER_CHANNEL_MAIN, name, DEAD_LETTER_EXCHANGE, name, denial);
	}
}

BrokerRequest
preflight_continue(Preflight *preflight, BrokerConn *conn, BrokerDenial *denial)
{
	if (running != NULL && running != preflight)
		return BROKER_PENDING;

	for (; preflight->next_request < ALL_DONE; preflight->next_request++)
	{
		BrokerRequest result;

		/* A denial closes the channel. */
		if (running == NULL && !broker_channel_is_open(conn, BROKER_CHANNEL_MAIN) &&
		    !broker_open_channel(conn, BROKER_CHANNEL_MAIN))
			return BROKER_REQUEST_LOST;
		result = request(preflight, conn, denial);
		running = result == BROKER_PENDING ? preflight : NULL;

		/* It exists with other arguments, as a quorum queue for example, and serves as well. */
		if (result == BROKER_DENIED && denial->code == BROKER_REPLY_PRECONDITION)
			continue;
		/* It exists on a node that is down.  Its copies wait in the outbox, and consuming goes on. */
		if (result == BROKER_DENIED && denial->code == BROKER_REPLY_NOT_FOUND && preflight->next_request >= DECLARE_DLQ)
			continue;
		if (result != BROKER_DONE)
			return result;
	}
	return BROKER_DONE;
}

bool
preflight_is_running(const Preflight *preflight)
{
	return running == preflight;
}

void
preflight_connection_ended(void)
{
	running = NULL;
}
