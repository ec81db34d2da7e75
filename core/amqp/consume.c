/*
 * consume.c
 *		Consumers: their deliveries, put together from frames, and how those are settled.
 *
 * What the header frame says of the length of the body is a claim: memory is
 * taken only within the consumer's limits, and a body that turns out longer
 * than it was said to be loses the connection.
 *
 * May depend on: conn_internal.h.
 */
#include "conn_internal.h"

#include "utils/memutils.h"

/* What a delivery takes besides its headers and its body, roughly. */
#define DELIVERY_OVERHEAD 2048

/* Above whatever several consumers in a row may have been given. */
#define MAX_DELIVERIES 10000

static Consumption *
consumption(BrokerConn *conn, int channel)
{
	return &conn_channel(conn, channel)->consuming;
}

/* In the current context, and never absent. */
static WireBytes
copy_bytes(const void *data, Size len)
{
	char *copy = palloc(len);

	if (len > 0)
		memcpy(copy, data, len);
	return (WireBytes){copy, (int) len};
}

/* ---- method ---- */

static BrokerDelivery *
make_delivery(BrokerConn *conn, int channel, const amqp_basic_deliver_t *method)
{
	MemoryContext context = AllocSetContextCreate(conn->context, "acemq delivery", ALLOCSET_SMALL_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(context);
	BrokerDelivery *delivery = palloc0(sizeof(BrokerDelivery));

	delivery->context = context;
	delivery->memory = DELIVERY_OVERHEAD;
	delivery->channel = channel;
	delivery->tag = DELIVERY_TAG(conn->channels[channel]->opening, method->delivery_tag);
	delivery->redelivered = method->redelivered;
	delivery->exchange = copy_bytes(method->exchange.bytes, method->exchange.len);
	delivery->routing_key = copy_bytes(method->routing_key.bytes, method->routing_key.len);
	delivery->priority = -1;
	MemoryContextSwitchTo(caller);
	return delivery;
}

void
delivery_begin(BrokerConn *conn, int channel, const amqp_basic_deliver_t *method)
{
	BrokerChannel *ch = conn_channel(conn, channel);

	if (ch == NULL || !ch->open)
		return;
	if (!ch->consuming.started || method->delivery_tag > DELIVERY_TAG_MAX)
	{
		conn_lost(conn, "the broker delivered a message that nobody had asked for");
		return;
	}
	if (!ch->consuming.encoded && ch->consuming.count >= MAX_DELIVERIES)
	{
		conn_lost(conn, "the broker delivered more messages than were asked for");
		return;
	}
	ch->consuming.delivery = make_delivery(conn, channel, method);
	ch->consuming.count++;
	ch->consuming.held += ch->consuming.delivery->memory;
	ch->consuming.step = DELIVERY_WANTS_HEADER;
}

/* ---- end ---- */

static void
free_delivery(BrokerConn *conn, BrokerDelivery *delivery)
{
	Consumption *consuming = consumption(conn, delivery->channel);

	consuming->count--;
	consuming->held -= delivery->memory;
	if (consuming->large == delivery)
		consuming->large = NULL;
	MemoryContextDelete(delivery->context);
}

void
broker_delivery_free(BrokerConn *conn, BrokerDelivery *delivery)
{
	conn->deliveries--;
	conn->delivery_bytes -= DELIVERY_OVERHEAD + delivery->wanted;
	free_delivery(conn, delivery);
}

void
broker_limit_deliveries(BrokerConn *conn, Size bytes)
{
	conn->delivery_limit = bytes;
}

bool
broker_wants_input(BrokerConn *conn)
{
	return conn->delivery_limit == 0 || conn->delivery_bytes < conn->delivery_limit;
}

void
broker_delivery_drop_body(BrokerConn *conn, BrokerDelivery *delivery)
{
	Consumption *consuming = consumption(conn, delivery->channel);

	if (consuming->large == delivery)
		consuming->large = NULL;
	else
	{
		consuming->held -= delivery->body_len;
		delivery->memory -= delivery->body_len;
	}
	pfree(unconstify(char *, delivery->body));
	delivery->body = NULL;
	delivery->body_len = 0;
	delivery->state = BROKER_DELIVERY_OVER_BUDGET;
}

void
delivery_drop(BrokerConn *conn, int channel)
{
	Consumption *consuming = consumption(conn, channel);

	if (consuming->step != DELIVERY_NONE)
		free_delivery(conn, consuming->delivery);
	consuming->delivery = NULL;
	consuming->step = DELIVERY_NONE;
}

/* There it is. */
static void
hand_over(BrokerConn *conn, int channel)
{
	Consumption *consuming = consumption(conn, channel);

	events_push(&conn->events, BROKER_EVENT_DELIVERY, channel, NULL)->delivery = consuming->delivery;
	conn->deliveries++;
	conn->delivery_bytes += DELIVERY_OVERHEAD + consuming->delivery->wanted;
	consuming->delivery = NULL;
	consuming->step = DELIVERY_NONE;
}

/* ---- header ---- */

static WireBytes
copy_property(WireBytes value)
{
	return value.data != NULL ? copy_bytes(value.data, value.len) : WIRE_ABSENT;
}

static void
copy_properties(BrokerDelivery *delivery, const WireProperties *properties)
{
	delivery->ids.message_id = copy_property(properties->message_id);
	delivery->ids.correlation_id = copy_property(properties->correlation_id);
	delivery->ids.reply_to = copy_property(properties->reply_to);
	delivery->priority = properties->priority;
	delivery->persistent = properties->delivery_mode == PROPERTIES_PERSISTENT;
}

/* Set aside what headers and body take.  For a large one there might never be room while small ones come and go. */
static bool
within_budget(Consumption *consuming, Size memory)
{
	BrokerDelivery *delivery = consuming->delivery;

	delivery->large = memory > consuming->budget / 4 * 3;
	if (delivery->large)
	{
		if (consuming->large != NULL)
			return false;
		consuming->large = delivery;
		return true;
	}
	if (consuming->held > consuming->budget || memory > consuming->budget - consuming->held)
		return false;
	delivery->memory += memory;
	consuming->held += memory;
	return true;
}

/* Take the memory for the body, if it is kept, and copy the encoded properties. */
static BrokerDeliveryState
take_in(Consumption *consuming, amqp_bytes_t raw)
{
	BrokerDelivery *delivery = consuming->delivery;

	if (consuming->body_left <= consuming->max_body)
	{
		delivery->body = palloc_extended(Max(consuming->body_left, 1), MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
		if (delivery->body == NULL)
			return BROKER_DELIVERY_OVER_BUDGET;
	}
	delivery->properties = copy_bytes(raw.bytes, raw.len);
	return delivery->body != NULL ? BROKER_DELIVERY_WHOLE : BROKER_DELIVERY_TOO_LONG;
}

/* The same with decoded properties and headers, if the budget allows. */
static BrokerDeliveryState
take_in_decoded(Consumption *consuming, amqp_bytes_t raw)
{
	BrokerDelivery *delivery = consuming->delivery;
	WireProperties properties;
	int fields = properties_read(raw.bytes, raw.len, &properties) ? properties_count_fields(&properties) : -1;
	BrokerDeliveryState state;

	copy_properties(delivery, &properties);
	if (fields < 0)
		return BROKER_DELIVERY_UNREADABLE;
	delivery->wanted += fields * sizeof(WireField);
	state = within_budget(consuming, delivery->wanted) ? take_in(consuming, raw) : BROKER_DELIVERY_OVER_BUDGET;
	if (state != BROKER_DELIVERY_OVER_BUDGET)
	{
		/* The headers must point into the copy. */
		(void) properties_read(delivery->properties.data, delivery->properties.len, &properties);
		(void) properties_decode_headers(&properties, &delivery->headers);
	}
	return state;
}

void
delivery_header(BrokerConn *conn, int channel, const amqp_frame_t *frame)
{
	amqp_bytes_t raw = frame->payload.properties.raw;
	Consumption *consuming = consumption(conn, channel);
	BrokerDelivery *delivery = consuming->delivery;
	MemoryContext caller = MemoryContextSwitchTo(delivery->context);

	consuming->body_left = frame->payload.properties.body_size;
	delivery->wanted = raw.len + (consuming->body_left <= consuming->max_body ? (Size) consuming->body_left : 0);
	delivery->state = consuming->encoded ? take_in(consuming, raw) : take_in_decoded(consuming, raw);
	consuming->step = DELIVERY_WANTS_BODY;
	MemoryContextSwitchTo(caller);
	if (consuming->encoded && delivery->state == BROKER_DELIVERY_OVER_BUDGET)
		conn_lost(conn, "out of memory");
	else if (consuming->body_left == 0)
		hand_over(conn, channel);
}

/* ---- body ---- */

void
delivery_body(BrokerConn *conn, int channel, const amqp_frame_t *frame)
{
	Consumption *consuming = consumption(conn, channel);
	BrokerDelivery *delivery = consuming->delivery;
	amqp_bytes_t fragment = frame->payload.body_fragment;

	if (fragment.len > consuming->body_left)
	{
		conn_lost(conn, "the broker sent more of a message than it had announced");
		return;
	}
	if (delivery->body != NULL && fragment.len > 0)
	{
		memcpy(unconstify(char *, delivery->body) + delivery->body_len, fragment.bytes, fragment.len);
		delivery->body_len += fragment.len;
	}
	consuming->body_left -= fragment.len;
	if (consuming->body_left == 0)
		hand_over(conn, channel);
}

/* ---- the consumer ---- */

BrokerRequest
broker_consume(BrokerConn *conn, int channel, const BrokerConsumer *consumer, BrokerDenial *denial)
{
	amqp_basic_qos_t qos = {.prefetch_count = consumer->prefetch};
	amqp_basic_consume_t consume = {.queue = amqp_cstring_bytes(consumer->queue),
	                                .consumer_tag = amqp_cstring_bytes(consumer->tag),
	                                .no_ack = consumer->no_ack,
	                                .exclusive = consumer->exclusive};
	const Rpc limit = {AMQP_BASIC_QOS_METHOD, &qos, AMQP_BASIC_QOS_OK_METHOD, "limit a consumer"};
	const Rpc start = {AMQP_BASIC_CONSUME_METHOD, &consume, AMQP_BASIC_CONSUME_OK_METHOD, "consume a queue", &limit};
	BrokerChannel *ch = conn_channel(conn, channel);
	const char *problem = rpc_arguments(conn, consumer->arguments, &consume.arguments);
	BrokerRequest result;

	if (problem != NULL)
		return rpc_refuse(denial, problem);
	if (consume.queue.len > ACEMQ_MAX_SHORTSTR || consume.consumer_tag.len > ACEMQ_MAX_SHORTSTR)
		return rpc_refuse(denial, "a name is longer than 255 bytes");
	result = ch != NULL && ch->independent ? BROKER_DONE : rpc_request(conn, channel, &limit, denial);
	if (result != BROKER_DONE)
		return result;

	/* Before the request: the first deliveries may be read together with its answer. */
	ch->consuming.max_body = consumer->max_body;
	ch->consuming.budget = consumer->body_budget;
	ch->consuming.encoded = consumer->encoded;
	ch->consuming.started = true;
	return (ch->independent ? rpc_poll : rpc_request)(conn, channel, &start, denial);
}

bool
broker_cancel_consumer(BrokerConn *conn, int channel, const char *tag)
{
	amqp_basic_cancel_t method = {.consumer_tag = amqp_cstring_bytes(tag), .nowait = true};

	if (!broker_channel_is_open(conn, channel))
		return !conn->lost;
	return conn_may_send(conn) && conn_send_method(conn, channel, AMQP_BASIC_CANCEL_METHOD, &method, "end a consumer");
}

void
broker_get(BrokerConn *conn, int channel, const char *queue)
{
	amqp_basic_get_t method = {.queue = amqp_cstring_bytes(queue)};
	BrokerChannel *ch = conn_channel(conn, channel);

	if (!conn_may_send(conn) || ch == NULL || !ch->open)
		return;
	ch->consuming.max_body = BROKER_MAX_BODY;
	ch->consuming.encoded = ch->consuming.started = true;
	(void) conn_send_method(conn, channel, AMQP_BASIC_GET_METHOD, &method, "read a queue");
}

int
broker_take_empty_gets(BrokerConn *conn, int channel)
{
	Consumption *consuming = &conn_channel(conn, channel)->consuming;
	int count = consuming->empty_gets;

	consuming->empty_gets = 0;
	return count;
}

/* What it had delivered before may still be settled, and what is on its way may still come. */
void
consumer_cancelled(BrokerConn *conn, int channel, const amqp_basic_cancel_t *method)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	amqp_basic_cancel_ok_t answer = {.consumer_tag = method->consumer_tag};

	if (ch == NULL || !ch->open)
		return;
	(void) events_push(&conn->events, BROKER_EVENT_CONSUMER_CANCELLED, channel, NULL);
	if (!method->nowait)
		(void) conn_send_method(conn, channel, AMQP_BASIC_CANCEL_OK_METHOD, &answer, "answer the end of a consumer");
}

/*
 * Whether the broker still waits for it: not after the channel has been closed
 * or opened anew, where the same number would mean another delivery, or none,
 * for which the broker closes the channel.
 */
static bool
still_owed(BrokerConn *conn, int channel, uint64 tag)
{
	BrokerChannel *ch = conn_channel(conn, channel);

	return ch != NULL && ch->open && ch->opening == DELIVERY_TAG_OPENING(tag);
}

static bool
settle(BrokerConn *conn, int channel, uint64 tag, amqp_method_number_t id, void *method, const char *what)
{
	return conn_may_send(conn) &&
	       (!still_owed(conn, channel, tag) || conn_send_method(conn, channel, id, method, what));
}

bool
broker_ack(BrokerConn *conn, int channel, uint64 tag)
{
	amqp_basic_ack_t method = {.delivery_tag = DELIVERY_TAG_NUMBER(tag)};

	return settle(conn, channel, tag, AMQP_BASIC_ACK_METHOD, &method, "acknowledge a message");
}

bool
broker_ack_through(BrokerConn *conn, int channel, uint64 tag)
{
	amqp_basic_ack_t method = {.delivery_tag = DELIVERY_TAG_NUMBER(tag), .multiple = 1};

	return settle(conn, channel, tag, AMQP_BASIC_ACK_METHOD, &method, "acknowledge messages");
}

bool
broker_requeue_through(BrokerConn *conn, int channel, uint64 tag)
{
	amqp_basic_nack_t method = {.delivery_tag = DELIVERY_TAG_NUMBER(tag), .multiple = 1, .requeue = 1};

	return settle(conn, channel, tag, AMQP_BASIC_NACK_METHOD, &method, "requeue messages");
}

/*
 * A quorum queue throws a message away that has failed 20 times.  Since RabbitMQ
 * 4.3 basic.reject counts as a failure and basic.nack does not.
 */
bool
broker_reject(BrokerConn *conn, int channel, uint64 tag, bool requeue)
{
	amqp_basic_reject_t drop = {.delivery_tag = DELIVERY_TAG_NUMBER(tag)};
	amqp_basic_nack_t give_back = {.delivery_tag = DELIVERY_TAG_NUMBER(tag), .requeue = 1};

	return requeue ? settle(conn, channel, tag, AMQP_BASIC_NACK_METHOD, &give_back, "give a message back")
	               : settle(conn, channel, tag, AMQP_BASIC_REJECT_METHOD, &drop, "reject a message");
}
