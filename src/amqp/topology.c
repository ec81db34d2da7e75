/*
 * topology.c
 *		Exchanges, queues and bindings: making them, and looking whether they are
 *		there.
 *
 * May depend on: conn_internal.h.
 */
#include "conn_internal.h"

static bool
too_long(const char *name)
{
	return strlen(name) > ACEMQ_MAX_SHORTSTR;
}

/* Poll a request after putting `arguments` into the `table` of its method. */
static BrokerRequest
poll_with_arguments(BrokerConn *conn, int channel, const Rpc *rpc, const WireTable *arguments, amqp_table_t *table,
                    BrokerDenial *denial)
{
	const char *problem = rpc_arguments(conn, arguments, table);

	return problem != NULL ? rpc_refuse(denial, problem) : rpc_poll(conn, channel, rpc, denial);
}

BrokerRequest
broker_declare_exchange(BrokerConn *conn, int channel, const char *name, const char *type, BrokerDenial *denial)
{
	return broker_declare_exchange_with(conn, channel, name, type, NULL, denial);
}

BrokerRequest
broker_declare_exchange_with(BrokerConn *conn, int channel, const char *name, const char *type,
                             const WireTable *arguments, BrokerDenial *denial)
{
	amqp_exchange_declare_t method = {.exchange = rpc_bytes(name), .type = rpc_bytes(type), .durable = 1};
	const Rpc rpc = {AMQP_EXCHANGE_DECLARE_METHOD, &method, AMQP_EXCHANGE_DECLARE_OK_METHOD, "declare an exchange"};

	if (too_long(name) || too_long(type))
		return rpc_refuse(denial, "a name is longer than 255 bytes");
	return poll_with_arguments(conn, channel, &rpc, arguments, &method.arguments, denial);
}

static BrokerRequest
declare_queue(BrokerConn *conn, int channel, amqp_queue_declare_t *method, const char *what, BrokerDenial *denial)
{
	const Rpc rpc = {AMQP_QUEUE_DECLARE_METHOD, method, AMQP_QUEUE_DECLARE_OK_METHOD, what};

	if (method->queue.len > ACEMQ_MAX_SHORTSTR)
		return rpc_refuse(denial, "queue name is longer than 255 bytes");
	return rpc_poll(conn, channel, &rpc, denial);
}

BrokerRequest
broker_declare_queue(BrokerConn *conn, int channel, const char *name, const WireTable *arguments, BrokerDenial *denial)
{
	amqp_queue_declare_t method = {.queue = rpc_bytes(name), .durable = 1};
	const char *problem = rpc_arguments(conn, arguments, &method.arguments);

	if (problem != NULL)
		return rpc_refuse(denial, problem);
	return declare_queue(conn, channel, &method, "declare a queue", denial);
}

/*
 * With no-wait the broker does not ask the queue for its counts, and answers only a
 * refusal.  A channel works in order, so the answer to basic.qos shows that there was none.
 */
BrokerRequest
broker_ensure_queue(BrokerConn *conn, int channel, const char *name, const WireTable *arguments, BrokerDenial *denial)
{
	amqp_queue_declare_t method = {.queue = rpc_bytes(name), .durable = 1, .nowait = 1};
	amqp_basic_qos_t unlimited = {0};
	const Rpc declare = {AMQP_QUEUE_DECLARE_METHOD, &method, 0, "declare a queue"};
	const Rpc barrier = {AMQP_BASIC_QOS_METHOD, &unlimited, AMQP_BASIC_QOS_OK_METHOD, declare.what, &declare};

	if (too_long(name))
		return rpc_refuse(denial, "queue name is longer than 255 bytes");
	return poll_with_arguments(conn, channel, &barrier, arguments, &method.arguments, denial);
}

BrokerRequest
broker_bind_queue(BrokerConn *conn, int channel, const char *queue, const char *exchange, const char *routing_key,
                  BrokerDenial *denial)
{
	return broker_bind(conn, channel, &(BrokerBinding){queue, exchange, routing_key}, denial);
}

static BrokerRequest
poll_binding(BrokerConn *conn, int channel, const Rpc *rpc, const BrokerBinding *binding, amqp_table_t *table,
             BrokerDenial *denial)
{
	if (too_long(binding->queue) || too_long(binding->exchange) || too_long(binding->routing_key))
		return rpc_refuse(denial, "a name is longer than 255 bytes");
	return poll_with_arguments(conn, channel, rpc, binding->arguments, table, denial);
}

BrokerRequest
broker_bind(BrokerConn *conn, int channel, const BrokerBinding *binding, BrokerDenial *denial)
{
	amqp_queue_bind_t method = {.queue = rpc_bytes(binding->queue),
	                            .exchange = rpc_bytes(binding->exchange),
	                            .routing_key = rpc_bytes(binding->routing_key)};
	const Rpc rpc = {AMQP_QUEUE_BIND_METHOD, &method, AMQP_QUEUE_BIND_OK_METHOD, "bind a queue"};

	return poll_binding(conn, channel, &rpc, binding, &method.arguments, denial);
}

BrokerRequest
broker_unbind(BrokerConn *conn, int channel, const BrokerBinding *binding, BrokerDenial *denial)
{
	amqp_queue_unbind_t method = {.queue = rpc_bytes(binding->queue),
	                              .exchange = rpc_bytes(binding->exchange),
	                              .routing_key = rpc_bytes(binding->routing_key)};
	const Rpc rpc = {AMQP_QUEUE_UNBIND_METHOD, &method, AMQP_QUEUE_UNBIND_OK_METHOD, "unbind a queue"};

	return poll_binding(conn, channel, &rpc, binding, &method.arguments, denial);
}

BrokerRequest
broker_inspect_queue(BrokerConn *conn, int channel, const char *name, uint32 *consumers, BrokerDenial *denial)
{
	amqp_queue_declare_t method = {.queue = rpc_bytes(name), .passive = 1};
	BrokerRequest result = declare_queue(conn, channel, &method, "look at a queue", denial);

	*consumers = result == BROKER_DONE ? conn->question.consumers : 0;
	return result;
}

uint32
broker_inspected_messages(BrokerConn *conn)
{
	return conn->question.messages;
}

BrokerRequest
broker_declare_exclusive_queue(BrokerConn *conn, int channel, const char *name, BrokerDenial *denial)
{
	amqp_queue_declare_t method = {.queue = rpc_bytes(name), .exclusive = 1, .auto_delete = 1};

	return declare_queue(conn, channel, &method, "declare a queue", denial);
}
