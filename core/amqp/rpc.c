/*
 * rpc.c
 *		Requests that the broker answers.
 *
 * Those to which it has the answer at hand (opening a channel, consuming) are
 * waited for.  Others it passes on to the queue, which may be busy for seconds:
 * the caller polls for those.  The pump finds the answers to both.
 *
 * May depend on: conn_internal.h, core/base/text.h.
 */
#include "conn_internal.h"

#include <poll.h>

#include "base/text.h"
#include "message.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* Of the arguments of a method; more fits into a frame, and nobody needs it. */
#define MAX_ARGUMENTS_SIZE 4096

/* Well below the broker's 250 ms, because the round trip may be overestimated. */
#define DOUBTFUL_AFTER_US 180000

static void
note_denial(BrokerDenial *denial, const amqp_channel_close_t *close)
{
	char words[ACEMQ_MAX_SHORTSTR + 1];

	text_reason(words, sizeof(words), close->reply_text.bytes, close->reply_text.len);
	denial->code = close->reply_code;
	snprintf(denial->text, sizeof(denial->text), "%d %s", denial->code, words);
}

/* End a request: what became of it. */
static BrokerRequest
fetch_answer(Question *question, BrokerDenial *denial)
{
	question->answer = 0;
	if (!question->answered)
		return BROKER_REQUEST_LOST;
	question->answered = false;
	if (question->result == BROKER_DENIED)
		*denial = question->denial;
	return question->result;
}

BrokerRequest
rpc_ask(BrokerConn *conn, int channel, const Rpc *rpc, BrokerDenial *denial)
{
	bool was_corked = conn->corked;
	int64 deadline = 0;
	TimestampTz began = GetCurrentTimestamp();

	if (conn->call.answer != 0)
		conn_lost(conn, "could not %s: an earlier request was interrupted", rpc->what);
	if (!conn_may_send(conn))
		return BROKER_REQUEST_LOST;

	/* The broker must see what it is asked at once: a corked request would wait for the kernel's timer. */
	broker_uncork(conn);
	conn->call = (Question){.channel = channel, .answer = rpc->answer};
	if (rpc->request != 0)
		(void) conn_send_method(conn, channel, rpc->request, rpc->method, rpc->what);
	for (pump_frames(conn); !conn->lost && !conn->call.answered; pump_frames(conn))
		(void) transport_wait(conn, POLLIN, &deadline, rpc->what);
	if (rpc->request != 0 && (conn->round_trip_us == 0 || GetCurrentTimestamp() - began < conn->round_trip_us))
		conn->round_trip_us = GetCurrentTimestamp() - began;
	if (was_corked)
		broker_cork(conn);
	return fetch_answer(&conn->call, denial);
}

BrokerRequest
rpc_request(BrokerConn *conn, int channel, const Rpc *rpc, BrokerDenial *denial)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	BrokerRequest result;

	if (conn->lost)
		return BROKER_REQUEST_LOST;
	if (ch == NULL || !ch->open || conn->blocked)
		return BROKER_REQUEST_BLOCKED;
	result = rpc_ask(conn, channel, rpc, denial);
	pump_frames(conn);
	return conn->lost && result == BROKER_DONE ? BROKER_REQUEST_LOST : result;
}

static bool
send_request(BrokerConn *conn, int channel, const Rpc *rpc)
{
	return conn_may_send(conn) && conn_send_method(conn, channel, rpc->request, rpc->method, rpc->what);
}

/* Where the polled request of a channel is kept. */
static Question *
question_of(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = conn_channel(conn, channel);

	return ch != NULL && ch->independent ? &ch->question : &conn->question;
}

static BrokerRequest
ask(BrokerConn *conn, int channel, const Rpc *rpc)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	TimestampTz asked_at = GetCurrentTimestamp(); /* before sending, so that no answer seems quicker than it was */

	if (ch == NULL || !ch->open || conn->blocked)
		return BROKER_REQUEST_BLOCKED;
	if ((rpc->before != NULL && !send_request(conn, channel, rpc->before)) || !send_request(conn, channel, rpc))
		return BROKER_REQUEST_LOST;
	*question_of(conn, channel) = (Question){
	    .channel = channel,
	    .answer = rpc->answer,
	    .asked_at = asked_at,
	    .deadline = ch->independent ? INT64_MAX : GetCurrentTimestamp() + (int64) conn->io_timeout_ms * 1000};
	return BROKER_PENDING;
}

BrokerRequest
rpc_poll(BrokerConn *conn, int channel, const Rpc *rpc, BrokerDenial *denial)
{
	Question *question = question_of(conn, channel);

	if (conn->lost)
		return BROKER_REQUEST_LOST;
	if (question->answer == 0)
		return ask(conn, channel, rpc);
	Assert(question->channel == channel && question->answer == rpc->answer);
	if (!question->answered)
	{
		/* Blocked, the broker listens to nobody. */
		if (conn->blocked || GetCurrentTimestamp() < question->deadline)
			return BROKER_PENDING;
		(void) conn_check(conn, AMQP_STATUS_TIMEOUT, GUARD_TIMED_OUT, rpc->what);
		return BROKER_REQUEST_LOST;
	}
	return fetch_answer(question, denial);
}

static bool
take_answer(Question *question, int channel, const amqp_method_t *method)
{
	if (question->answer == 0 || question->channel != channel || question->answered)
		return false;
	if (method->id == AMQP_CHANNEL_CLOSE_METHOD)
	{
		question->result = BROKER_DENIED;
		note_denial(&question->denial, method->decoded);
	}
	else if (method->id == question->answer)
		question->result = BROKER_DONE;
	else
		return false;
	question->answered = true;
	if (method->id == AMQP_QUEUE_DECLARE_OK_METHOD)
	{
		const amqp_queue_declare_ok_t *queue = method->decoded;

		question->answered_at = GetCurrentTimestamp();
		question->messages = queue->message_count;
		question->consumers = queue->consumer_count;
	}
	return true;
}

bool
rpc_take_answer(BrokerConn *conn, int channel, const amqp_method_t *method)
{
	bool polled = take_answer(question_of(conn, channel), channel, method);

	return take_answer(&conn->call, channel, method) || polled;
}

TimestampTz
broker_request_deadline(BrokerConn *conn)
{
	return conn->question.answer != 0 ? conn->question.deadline : 0;
}

BrokerRequest
rpc_refuse(BrokerDenial *denial, const char *problem)
{
	denial->code = 0;
	strlcpy(denial->text, problem, sizeof(denial->text));
	return BROKER_DENIED;
}

const char *
rpc_arguments(BrokerConn *conn, const WireTable *arguments, amqp_table_t *table)
{
	const char *problem;
	MemoryContext caller;

	if (arguments == NULL)
		return NULL;
	problem = wire_headers_problem(arguments);
	if (problem != NULL)
		return problem;
	if (wire_table_size(arguments) > MAX_ARGUMENTS_SIZE)
		return "the arguments are too long";
	MemoryContextReset(conn->scratch);
	caller = MemoryContextSwitchTo(conn->scratch);
	*table = wire_headers_build(arguments);
	MemoryContextSwitchTo(caller);
	return NULL;
}

/* ---- exchanges, queues and bindings ---- */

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

static BrokerRequest
declare_exchange(BrokerConn *conn, int channel, const char *name, const char *type, bool durable,
                 const WireTable *arguments, BrokerDenial *denial)
{
	amqp_exchange_declare_t method = {
	    .exchange = amqp_cstring_bytes(name), .type = amqp_cstring_bytes(type), .durable = durable};
	const Rpc rpc = {AMQP_EXCHANGE_DECLARE_METHOD, &method, AMQP_EXCHANGE_DECLARE_OK_METHOD, "declare an exchange"};

	if (too_long(name) || too_long(type))
		return rpc_refuse(denial, "a name is longer than 255 bytes");
	return poll_with_arguments(conn, channel, &rpc, arguments, &method.arguments, denial);
}

BrokerRequest
broker_declare_exchange(BrokerConn *conn, int channel, const char *name, const char *type, const WireTable *arguments,
                        BrokerDenial *denial)
{
	return declare_exchange(conn, channel, name, type, true, arguments, denial);
}

BrokerRequest
broker_declare_transient_exchange(BrokerConn *conn, int channel, const char *name, const char *type,
                                  const WireTable *arguments, BrokerDenial *denial)
{
	return declare_exchange(conn, channel, name, type, false, arguments, denial);
}

BrokerRequest
broker_find_exchange(BrokerConn *conn, int channel, const char *name, BrokerDenial *denial)
{
	amqp_exchange_declare_t method = {
	    .exchange = amqp_cstring_bytes(name), .type = amqp_cstring_bytes(""), .passive = 1};
	const Rpc rpc = {AMQP_EXCHANGE_DECLARE_METHOD, &method, AMQP_EXCHANGE_DECLARE_OK_METHOD, "look for an exchange"};

	if (too_long(name))
		return rpc_refuse(denial, "a name is longer than 255 bytes");
	return rpc_poll(conn, channel, &rpc, denial);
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
	amqp_queue_declare_t method = {.queue = amqp_cstring_bytes(name), .durable = 1};
	const char *problem = rpc_arguments(conn, arguments, &method.arguments);

	if (problem != NULL)
		return rpc_refuse(denial, problem);
	return declare_queue(conn, channel, &method, "declare a queue", denial);
}

/*
 * With no-wait the broker does not ask the queue for its counts, and answers only a
 * refusal.  A channel works in order, so the answer to basic.qos shows that there was none.
 */
static BrokerRequest
declare_queue_without_counts(BrokerConn *conn, int channel, const char *name, bool passive, const WireTable *arguments,
                             BrokerDenial *denial)
{
	amqp_queue_declare_t method = {.queue = amqp_cstring_bytes(name), .passive = passive, .durable = 1, .nowait = 1};
	amqp_basic_qos_t unlimited = {0};
	const Rpc declare = {AMQP_QUEUE_DECLARE_METHOD, &method, 0, "declare a queue"};
	const Rpc barrier = {AMQP_BASIC_QOS_METHOD, &unlimited, AMQP_BASIC_QOS_OK_METHOD, declare.what, &declare};

	if (too_long(name))
		return rpc_refuse(denial, "queue name is longer than 255 bytes");
	return poll_with_arguments(conn, channel, &barrier, arguments, &method.arguments, denial);
}

BrokerRequest
broker_ensure_queue(BrokerConn *conn, int channel, const char *name, const WireTable *arguments, BrokerDenial *denial)
{
	return declare_queue_without_counts(conn, channel, name, false, arguments, denial);
}

BrokerRequest
broker_find_queue(BrokerConn *conn, int channel, const char *name, BrokerDenial *denial)
{
	return declare_queue_without_counts(conn, channel, name, true, NULL, denial);
}

static BrokerRequest
poll_binding(BrokerConn *conn, int channel, const Rpc *rpc, const BrokerBinding *binding, amqp_table_t *table,
             BrokerDenial *denial)
{
	if (too_long(binding->queue) || too_long(binding->exchange) || too_long(binding->routing_key))
		return rpc_refuse(denial, "a name is longer than 255 bytes");
	return poll_with_arguments(conn, channel, rpc, binding->arguments, table, denial);
}

/* exchange.bind and exchange.unbind have the same fields. */
static BrokerRequest
poll_exchange_binding(BrokerConn *conn, int channel, const BrokerBinding *binding, bool bound, BrokerDenial *denial)
{
	amqp_exchange_bind_t method = {.destination = amqp_cstring_bytes(binding->queue),
	                               .source = amqp_cstring_bytes(binding->exchange),
	                               .routing_key = amqp_cstring_bytes(binding->routing_key)};
	const Rpc bind = {AMQP_EXCHANGE_BIND_METHOD, &method, AMQP_EXCHANGE_BIND_OK_METHOD, "bind an exchange"};
	const Rpc unbind = {AMQP_EXCHANGE_UNBIND_METHOD, &method, AMQP_EXCHANGE_UNBIND_OK_METHOD, "unbind an exchange"};

	return poll_binding(conn, channel, bound ? &bind : &unbind, binding, &method.arguments, denial);
}

BrokerRequest
broker_bind(BrokerConn *conn, int channel, const BrokerBinding *binding, BrokerDenial *denial)
{
	amqp_queue_bind_t method = {.queue = amqp_cstring_bytes(binding->queue),
	                            .exchange = amqp_cstring_bytes(binding->exchange),
	                            .routing_key = amqp_cstring_bytes(binding->routing_key)};
	const Rpc rpc = {AMQP_QUEUE_BIND_METHOD, &method, AMQP_QUEUE_BIND_OK_METHOD, "bind a queue"};

	if (binding->to_exchange)
		return poll_exchange_binding(conn, channel, binding, true, denial);
	return poll_binding(conn, channel, &rpc, binding, &method.arguments, denial);
}

BrokerRequest
broker_unbind(BrokerConn *conn, int channel, const BrokerBinding *binding, BrokerDenial *denial)
{
	amqp_queue_unbind_t method = {.queue = amqp_cstring_bytes(binding->queue),
	                              .exchange = amqp_cstring_bytes(binding->exchange),
	                              .routing_key = amqp_cstring_bytes(binding->routing_key)};
	const Rpc rpc = {AMQP_QUEUE_UNBIND_METHOD, &method, AMQP_QUEUE_UNBIND_OK_METHOD, "unbind a queue"};

	if (binding->to_exchange)
		return poll_exchange_binding(conn, channel, binding, false, denial);
	return poll_binding(conn, channel, &rpc, binding, &method.arguments, denial);
}

BrokerRequest
broker_inspect_queue(BrokerConn *conn, int channel, const char *name, uint32 *consumers, BrokerDenial *denial)
{
	amqp_queue_declare_t method = {.queue = amqp_cstring_bytes(name), .passive = 1};
	BrokerRequest result = declare_queue(conn, channel, &method, "look at a queue", denial);

	*consumers = result == BROKER_DONE ? question_of(conn, channel)->consumers : 0;
	return result;
}

uint32
broker_inspected_messages(BrokerConn *conn, int channel)
{
	return question_of(conn, channel)->messages;
}

int64
broker_inspection_us(BrokerConn *conn, int channel)
{
	const Question *question = question_of(conn, channel);

	return question->answered_at - question->asked_at;
}

bool
broker_inspection_is_doubtful(BrokerConn *conn, int channel)
{
	const Question *question = question_of(conn, channel);

	return question->messages == 0 && question->consumers == 0 &&
	       broker_inspection_us(conn, channel) > conn->round_trip_us + DOUBTFUL_AFTER_US;
}

BrokerRequest
broker_declare_exclusive_queue(BrokerConn *conn, int channel, const char *name, BrokerDenial *denial)
{
	amqp_queue_declare_t method = {.queue = amqp_cstring_bytes(name), .exclusive = 1, .auto_delete = 1};

	return declare_queue(conn, channel, &method, "declare a queue", denial);
}
