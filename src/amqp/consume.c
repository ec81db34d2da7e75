/*
 * consume.c
 *		Consumers: starting one, settling what it got, and its end.
 *
 * May depend on: conn_internal.h.
 */
#include "conn_internal.h"

BrokerRequest
broker_consume(BrokerConn *conn, int channel, const BrokerConsumer *consumer, BrokerDenial *denial)
{
	amqp_basic_qos_t qos = {.prefetch_count = consumer->prefetch};
	amqp_basic_consume_t consume = {.queue = rpc_bytes(consumer->queue),
	                                .consumer_tag = rpc_bytes(consumer->tag),
	                                .no_ack = consumer->no_ack,
	                                .exclusive = consumer->exclusive};
	const Rpc limit = {AMQP_BASIC_QOS_METHOD, &qos, AMQP_BASIC_QOS_OK_METHOD, "limit a consumer"};
	const Rpc start = {AMQP_BASIC_CONSUME_METHOD, &consume, AMQP_BASIC_CONSUME_OK_METHOD, "consume a queue"};
	BrokerChannel *ch = conn_channel(conn, channel);
	const char *problem = rpc_arguments(conn, consumer->arguments, &consume.arguments);
	BrokerRequest result;

	if (problem != NULL)
		return rpc_refuse(denial, problem);
	if (consume.queue.len > ACEMQ_MAX_SHORTSTR || consume.consumer_tag.len > ACEMQ_MAX_SHORTSTR)
		return rpc_refuse(denial, "a name is longer than 255 bytes");
	result = rpc_request(conn, channel, &limit, denial);
	if (result != BROKER_DONE)
		return result;

	/* Before the request: the first deliveries may be read together with its answer. */
	ch->consuming.max_body = consumer->max_body;
	ch->consuming.budget = consumer->body_budget;
	ch->consuming.encoded = consumer->encoded;
	ch->consuming.started = true;
	return rpc_request(conn, channel, &start, denial);
}

bool
broker_cancel_consumer(BrokerConn *conn, int channel, const char *tag)
{
	amqp_basic_cancel_t method = {.consumer_tag = rpc_bytes(tag), .nowait = true};

	if (!broker_channel_is_open(conn, channel))
		return !conn->lost;
	return conn_may_send(conn) && conn_send_method(conn, channel, AMQP_BASIC_CANCEL_METHOD, &method, "end a consumer");
}

void
broker_get(BrokerConn *conn, int channel, const char *queue)
{
	amqp_basic_get_t method = {.queue = rpc_bytes(queue)};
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
