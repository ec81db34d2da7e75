/*
 * subscription.c
 *		One basic.consume on a channel of its own, and its acknowledgements.
 *
 * Handlers commit without waiting for the disk.  Before it acknowledges a batch,
 * the receiver has those commits flushed, and waits until they are durable.
 *
 * RabbitMQ confirms no acknowledgement.  While a quorum queue has 32 commands of a
 * channel to write, the channel holds further ones back, and loses them if it is
 * closed.  No request waits for them without taking or requeueing a message.  So
 * a subscription stays open for a moment after the queue was seen to respond, and
 * then until the queue has filled its prefetch again, if it can.
 */
#include "subscription.h"

#include "base/text.h"
#include "host/consumer_store.h"

#include "utils/memutils.h"

#define MAX_CHANNEL      2047
#define CHANNEL_LIMIT_MS 600000 /* how long a limit holds that the broker did not announce */
#define BATCH_WAIT_MS    10
#define STANDBY_POLL_MS  10
#define ANSWER_POLL_MS   50 /* the socket does not announce an answer that was read during another connection's wait */
#define VERIFY_FIRST_MS  2000
#define VERIFY_AGAIN_MS  60000

/* If a quorum queue takes longer to answer, as while it replays its log, the broker reports no consumers. */
#define QUORUM_STAT_TIMEOUT_MS 250

/* See subscription_may_close(). */
#define ACKS_NEVER_HELD_BACK 32
#define LINGER_MS            250
#define MAX_LINGER_MS        5000

#define DEAD_LETTER_EXCHANGE "acemq.dlx"

/* The source queue comes first, so that a misspelt name declares nothing. */
typedef enum PreflightStep
{
	INSPECT_SOURCE,
	DECLARE_EXCHANGE,
	DECLARE_DLQ,
	BIND_DLQ,
	DECLARE_PARKED,
	BIND_PARKED,
	PREFLIGHT_DONE
} PreflightStep;

struct Subscription
{
	void *owner;
	BrokerConn *conn; /* NULL once abandoned */
	int channel;
	char queue[ACEMQ_MAX_SHORTSTR + 1];
	char tag[ACEMQ_MAX_SHORTSTR + 1];
	bool keeps_order;
	bool is_stream;
	bool consuming;  /* confirmed by the broker, and not cancelled */
	bool takes_more; /* no basic.cancel was sent */
	int prefetch;
	int batch_size;

	PreflightStep preflight;
	TimestampTz asked_at;
	uint32 consumers;      /* that the queue had when it was last inspected */
	bool doubtful;         /* the broker may have made that number up */
	uint32 messages;       /* that were ready at the preflight */
	bool proven;           /* a delivery has arrived */
	TimestampTz verify_at; /* see subscription_is_forgotten() */
	bool type_asked;       /* see subscription_may_count_returns() */
	bool is_classic;

	dlist_head unfinished; /* in order of their tags */
	dlist_head finished;   /* in order of finishing, and so of commit_lsn */
	int in_flight;         /* both lists */
	int unflushed;         /* at the end of `finished` */
	TimestampTz owes_since;

	int64 acks;               /* commands sent, each for one delivery or for many */
	TimestampTz acked_at;     /* the latest */
	TimestampTz responded_at; /* the queue, since then; 0: not yet */
	bool had_ready;           /* messages, in that response */
};

static Subscription *by_channel[MAX_CHANNEL + 1];
static bool just_closed[MAX_CHANNEL + 1]; /* channels whose events may still be queued */
static int channel_limit;
static TimestampTz channel_limit_until = 0;

/* ---- starting ---- */

/* 0 if there is none. */
static int
free_channel(BrokerConn *conn, bool additional)
{
	int limit = GetCurrentTimestamp() < channel_limit_until ? channel_limit : broker_max_channel(conn);
	int channel = BROKER_CHANNEL_MAIN;

	while ((channel = broker_unused_channel(conn, channel + 1)) != 0 &&
	       channel <= Min(additional ? limit / 2 : limit, MAX_CHANNEL))
		if (by_channel[channel] == NULL && !just_closed[channel])
			return channel;
	return 0;
}

/* Close a channel, and keep its number out of use while its events may be queued. */
static void
close_channel(BrokerConn *conn, int channel)
{
	(void) broker_close_channel(conn, channel);
	just_closed[channel] = true;
}

Subscription *
subscription_open(BrokerConn *conn, const ConsumerSpec *definition, bool additional, void *owner)
{
	int channel = free_channel(conn, additional);
	Subscription *subscription;

	if (channel == 0)
		return NULL;
	subscription = by_channel[channel] = MemoryContextAlloc(TopMemoryContext, sizeof(Subscription));
	*subscription = (Subscription){.owner = owner,
	                               .conn = conn,
	                               .channel = channel,
	                               .keeps_order = definition->keeps_order,
	                               .is_stream = definition->is_stream};
	strlcpy(subscription->queue, definition->wire_queue, sizeof(subscription->queue));
	snprintf(subscription->tag, sizeof(subscription->tag), "acemq-%s", definition->name);
	server_text_mask(subscription->tag);
	dlist_init(&subscription->unfinished);
	dlist_init(&subscription->finished);
	(void) broker_open_independent_channel(conn, channel);
	return subscription;
}

/* Note whether a request is pending. */
static BrokerRequest
track(Subscription *subscription, BrokerRequest result, StepClock *clock)
{
	if (result != BROKER_PENDING)
		subscription->asked_at = 0;
	else
	{
		if (subscription->asked_at == 0)
			subscription->asked_at = GetCurrentTimestamp();
		step_again_in(clock, ANSWER_POLL_MS);
	}
	return result;
}

/* Ask for the number of the queue's consumers, or poll for the answer. */
static BrokerRequest
inspect(Subscription *subscription, BrokerDenial *denial)
{
	BrokerConn *conn = subscription->conn;
	int channel = subscription->channel;
	BrokerRequest result = broker_inspect_queue(conn, channel, subscription->queue, &subscription->consumers, denial);

	subscription->doubtful =
	    result == BROKER_DONE && broker_inspection_us(conn, channel) / 1000 >= QUORUM_STAT_TIMEOUT_MS;
	return result;
}

/* Send the request of the present step, or poll for its answer. */
static BrokerRequest
request_step(Subscription *subscription, BrokerDenial *denial)
{
	char *name = psprintf("%s.%s", subscription->queue, subscription->preflight < DECLARE_PARKED ? "dlq" : "parked");
	BrokerConn *conn = subscription->conn;
	WireTable classic = {0};

	wire_table_add_string(&classic, "x-queue-type", "classic"); /* whatever the default of the virtual host */
	switch (subscription->preflight)
	{
		case INSPECT_SOURCE:
			return inspect(subscription, denial);
		case DECLARE_EXCHANGE:
			return broker_declare_exchange(conn, subscription->channel, DEAD_LETTER_EXCHANGE, "direct", NULL, denial);
		case DECLARE_DLQ:
		case DECLARE_PARKED:
			return broker_ensure_queue(conn, subscription->channel, name, &classic, denial);
		default:
			return broker_bind(conn, subscription->channel, &(BrokerBinding){name, DEAD_LETTER_EXCHANGE, name}, denial);
	}
}

/*
 * The object exists with other arguments, as a quorum queue for example, and serves
 * as well.  Or it is on a node that is down: copies wait in the outbox meanwhile.
 */
static bool
is_harmless(const BrokerDenial *denial, PreflightStep step)
{
	return denial->code == BROKER_REPLY_PRECONDITION || (denial->code == BROKER_REPLY_NOT_FOUND && step >= DECLARE_DLQ);
}

BrokerRequest
subscription_preflight(Subscription *subscription, BrokerDenial *denial, StepClock *clock)
{
	for (; subscription->preflight < PREFLIGHT_DONE; subscription->preflight++)
	{
		BrokerDenial answer = {0};
		BrokerRequest result = track(subscription, request_step(subscription, &answer), clock);

		if (result == BROKER_DONE && subscription->preflight == INSPECT_SOURCE)
			subscription->messages = broker_inspected_messages(subscription->conn, subscription->channel);

		/* A denial closes the channel. */
		if (result == BROKER_DENIED && is_harmless(&answer, subscription->preflight))
			(void) broker_open_independent_channel(subscription->conn, subscription->channel);
		else if (result != BROKER_DONE)
		{
			*denial = answer;
			return result;
		}
	}
	return BROKER_DONE;
}

QueueCounts
subscription_preflight_counts(const Subscription *subscription)
{
	return (QueueCounts){subscription->messages, subscription->consumers, subscription->doubtful};
}

BrokerRequest
subscription_count(Subscription *subscription, QueueCounts *counts, BrokerDenial *denial, StepClock *clock)
{
	BrokerRequest result = track(subscription, inspect(subscription, denial), clock);

	*counts = (QueueCounts){0};
	if (result == BROKER_DONE)
	{
		counts->messages = broker_inspected_messages(subscription->conn, subscription->channel);
		counts->consumers = subscription->consumers;
		counts->may_be_made_up = broker_inspection_is_doubtful(subscription->conn, subscription->channel);
	}
	return result;
}

const char *
subscription_rival(const Subscription *subscription)
{
	uint32 ours = 0;

	if (subscription->doubtful)
		return "the queue is slow to answer and may still be recovering";
	for (int i = 0; i <= MAX_CHANNEL; i++)
		ours +=
		    by_channel[i] != NULL && by_channel[i]->consuming && strcmp(by_channel[i]->queue, subscription->queue) == 0;
	if (subscription->consumers > ours)
		return "the queue has another consumer, which may be a lost connection that still holds earlier messages";
	return NULL;
}

BrokerRequest
subscription_consume(Subscription *subscription, int prefetch, const WireTable *arguments, BrokerDenial *denial,
                     StepClock *clock)
{
	BrokerConsumer request = {.queue = subscription->queue,
	                          .tag = subscription->tag,
	                          .prefetch = prefetch,
	                          .max_body = BROKER_MAX_BODY,
	                          .arguments = arguments,
	                          .encoded = true};
	BrokerRequest result = broker_consume(subscription->conn, subscription->channel, &request, denial);

	subscription->prefetch = prefetch;
	subscription->batch_size = subscription_batch_size(prefetch);
	subscription->consuming = subscription->takes_more = result == BROKER_DONE;
	subscription->verify_at = TimestampTzPlusMilliseconds(clock->now, VERIFY_FIRST_MS);
	return track(subscription, result, clock);
}

TimestampTz
subscription_asked_at(const Subscription *subscription)
{
	return subscription->asked_at;
}

/* RabbitMQ may confirm a subscription to a queue that is just being deleted, and never cancel it. */
bool
subscription_is_forgotten(Subscription *subscription, StepClock *clock)
{
	BrokerDenial denial;
	BrokerRequest result;

	if (subscription->asked_at == 0 &&
	    (subscription->proven || subscription->is_stream || !step_reached(clock, subscription->verify_at)))
		return false;
	result = track(subscription, inspect(subscription, &denial), clock);
	subscription->verify_at = TimestampTzPlusMilliseconds(clock->now, VERIFY_AGAIN_MS);
	if (result == BROKER_DENIED)
		return true;
	return result == BROKER_DONE && subscription->consumers == 0 && !subscription->doubtful && !subscription->proven;
}

/*
 * AMQP has no request for a queue's type.  But RabbitMQ names it when it refuses an
 * argument that only streams take, and does so without waiting for the queue.
 * Its text is cut off if queue and virtual host have over about 140 bytes; the queue
 * then counts as not classic, so its messages are parked rather than dropped.
 */
static bool
ask_if_classic(BrokerConn *conn, const char *queue)
{
	int channel = free_channel(conn, false);
	WireTable arguments = {0};
	BrokerConsumer request = {
	    .queue = queue, .tag = "acemq-type", .prefetch = 1, .arguments = &arguments, .encoded = true};
	BrokerDenial denial;
	BrokerRequest result;

	if (channel == 0 || !broker_open_channel(conn, channel))
		return false;
	wire_table_add_string(&arguments, "x-stream-offset", "next");
	result = broker_consume(conn, channel, &request, &denial);
	close_channel(conn, channel);
	return result == BROKER_DENIED && strstr(denial.text, "of queue type rabbit_classic_queue") != NULL;
}

bool
subscription_may_count_returns(Subscription *subscription)
{
	if (!subscription->type_asked)
		subscription->is_classic = ask_if_classic(subscription->conn, subscription->queue);
	subscription->type_asked = true;
	return !subscription->is_classic;
}

/* ---- ending ---- */

void
subscription_take_no_more(Subscription *subscription)
{
	if (subscription->conn != NULL)
		(void) broker_cancel_consumer(subscription->conn, subscription->channel, subscription->tag);
	subscription->takes_more = false;
}

void
subscription_keep_order(Subscription *subscription)
{
	subscription->keeps_order = true;
}

/* After a basic.cancel, the next single active consumer would overtake the messages that we still hold. */
void
subscription_cancel(Subscription *subscription)
{
	if (!subscription->keeps_order)
		subscription_take_no_more(subscription);
	subscription->consuming = false;
}

/*
 * The answer to an inspection shows that the channel has read the acknowledgements,
 * but a queue also answers while its log writes nothing.  Only a full prefetch
 * proves that it has applied them all.
 */
bool
subscription_may_close(Subscription *subscription, StepClock *clock)
{
	BrokerDenial denial;

	if (subscription->conn == NULL || subscription->is_stream || subscription->acks < ACKS_NEVER_HELD_BACK ||
	    step_elapsed(clock, subscription->acked_at, MAX_LINGER_MS))
		return true;
	while (subscription->responded_at == 0)
	{
		BrokerRequest result = track(subscription, inspect(subscription, &denial), clock);

		if (result != BROKER_DONE)
			return result != BROKER_PENDING;
		subscription->had_ready = broker_inspected_messages(subscription->conn, subscription->channel) > 0;
		if (!subscription->doubtful)
			subscription->responded_at = GetCurrentTimestamp();
	}
	if (!step_elapsed(clock, subscription->responded_at, LINGER_MS))
		return false;
	if (!subscription->takes_more || !subscription->had_ready || subscription->in_flight >= subscription->prefetch)
		return true;

	/* Ask again, because the queue may run empty first. */
	subscription->responded_at = 0;
	step_again_in(clock, 0);
	return false;
}

void
subscription_abandon(Subscription *subscription)
{
	if (subscription->conn == NULL)
		return;
	close_channel(subscription->conn, subscription->channel);
	subscription->conn = NULL;
	by_channel[subscription->channel] = NULL;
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

bool
subscription_is_open(const Subscription *subscription)
{
	return subscription->conn != NULL;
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
	memset(just_closed, 0, sizeof(just_closed));
}

void
subscriptions_lower_limit(void)
{
	channel_limit = MAX_CHANNEL - 1;
	while (channel_limit > BROKER_CHANNEL_MAIN + 1 && by_channel[channel_limit + 1] == NULL)
		channel_limit--;
	channel_limit_until = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), CHANNEL_LIMIT_MS);
}

/* ---- acknowledging ---- */

void
subscription_add(Subscription *subscription, Delivery *delivery)
{
	delivery->subscription = subscription;
	dlist_push_tail(&subscription->unfinished, &delivery->subscription_node);
	subscription->in_flight++;
	subscription->proven = true;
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
		clock->flushed = consumer_store_flush();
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
			subscription->acks++;
		}
		dlist_delete(iter.cur);
		delivery_free(delivery);
		subscription->in_flight--;
	}
	if (through != 0)
	{
		(void) broker_ack_through(subscription->conn, subscription->channel, through);
		subscription->acks++;
	}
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
		durable = consumer_store_durable();
	}
	if (delivery_at(dlist_head_node(&subscription->finished))->commit_lsn <= durable)
	{
		acknowledge_durable(subscription, durable);
		subscription->owes_since = subscription->acked_at = clock->now;
		subscription->responded_at = 0;
	}

	/* Nothing wakes us when a standby confirms, which a healthy one does very soon. */
	if (!dlist_is_empty(&subscription->finished))
		step_again_in(clock, step_elapsed(clock, subscription->owes_since, STANDBY_POLL_MS) ? STANDBY_POLL_MS : 1);
}

/* The rest of the prefetch keeps the handler busy while the broker refills. */
int
subscription_batch_size(int prefetch)
{
	return Max(prefetch / 3, 1);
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
