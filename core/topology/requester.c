/*
 * requester.c
 *		Send the applier's requests to the broker, one at a time.
 *
 * The broker answers some bad declarations by closing the connection, so they get
 * one of their own.  If the broker's connection limit refuses that, they borrow a
 * channel of the relay's connection, because messages wait for them.  So do
 * those that the applier knows to be harmless.
 */
#include "requester.h"

#include "base/error_texts.h"
#include "config/settings.h"
#include "wire/inequivalent.h"

#include "utils/timestamp.h"

static struct
{
	AcemqSlot *slot;
	Link *own;
	int borrowed_channel;
	BrokerDenial denial;
	RequestState outcome; /* of the last request, if the broker has not refused it */

	/* Of the unanswered request. */
	Link *link; /* NULL: there is none */
	TimestampTz connected_at;
	TimestampTz sent_at;
	bool is_published; /* of METHOD_MESSAGE */
} requester;

Link *
requester_init(MemoryContext parent, AcemqSlot *slot)
{
	requester.slot = slot;
	requester.own = link_create(parent, slot, LINK_TOPOLOGY);
	return requester.own;
}

TimestampTz
requester_sent_at(void)
{
	return requester.link != NULL ? requester.sent_at : 0;
}

static bool
connection_has_ended(void)
{
	return link_conn(requester.link) == NULL || link_tried_at(requester.link) != requester.connected_at;
}

bool
requester_lost_borrowed(void)
{
	return requester.link != NULL && requester.link != requester.own && connection_has_ended();
}

void
requester_give_up(void)
{
	if (requester.link == requester.own)
		link_drop(requester.own, NULL, false);
	else if (requester.link != NULL && !connection_has_ended())
		(void) broker_close_channel(link_conn(requester.link), requester.borrowed_channel);
	requester.link = NULL;
}

/* Above the publisher's channels.  A request that hangs on an independent channel does not end the connection. */
static bool
borrow_channel(BrokerConn *conn)
{
	if (conn == NULL || broker_is_blocked(conn))
		return false;
	if (broker_channel_is_open(conn, requester.borrowed_channel))
		return true;
	requester.borrowed_channel = broker_unused_channel(conn, BROKER_MAX_CHANNEL + 1);
	return broker_open_independent_channel(conn, requester.borrowed_channel);
}

/* Opening a channel is a round trip that waits for its answer. */
bool
requester_relay_is_alive(void)
{
	BrokerConn *conn = link_conn(link_of_relay());
	int channel = broker_unused_channel(conn, BROKER_MAX_CHANNEL + 1);

	if (broker_open_channel(conn, channel))
		(void) broker_close_channel(conn, channel);
	return !broker_is_lost(conn);
}

/* Connect if it is time to.  NULL: no request can be sent now. */
static Link *
choose_link(const TopologyRequest *request, bool urgent)
{
	TimestampTz tried_at = link_tried_at(requester.own);
	char problem[ACEMQ_ERROR_TEXT];

	if (request->may_borrow && borrow_channel(link_conn(link_of_relay())))
		return link_of_relay();
	if (link_ensure(requester.own, GetCurrentTimestamp()))
	{
		/* A refusal closes the channel.  If it cannot be opened, the request finds the connection lost. */
		(void) broker_open_channel(link_conn(requester.own), BROKER_CHANNEL_MAIN);
		return requester.own;
	}
	if (link_limit(requester.own) == LINK_LIMIT_CONNECTIONS && borrow_channel(link_conn(link_of_relay())))
		return link_of_relay();
	if (link_tried_at(requester.own) == tried_at)
		return NULL;
	if (urgent && link_limit(requester.own) == LINK_LIMIT_CHANNELS)
		link_make_room(requester.own);
	snprintf(problem, sizeof(problem), ERROR_TEXT_CANNOT_DECLARE ": %s", link_problem(requester.own));
	acemq_slot_set_connection_error(requester.slot, problem);
	return NULL;
}

/* A queue that does not exist has no consumer. */
static BrokerRequest
look_at_queue(BrokerConn *conn, int channel, const char *queue)
{
	uint32 consumers;
	BrokerRequest result = broker_inspect_queue(conn, channel, queue, &consumers, &requester.denial);

	if (result == BROKER_DONE && (consumers > 0 || broker_inspection_is_doubtful(conn, channel)))
		requester.outcome = REQUEST_IN_USE;
	if (result == BROKER_DENIED && strstr(requester.denial.text, "NOT_FOUND - no queue") != NULL)
		return BROKER_DONE;
	return result;
}

static BrokerRequest
look_for_message(BrokerConn *conn, int channel, const char *queue)
{
	uint32 consumers;
	BrokerRequest result = broker_inspect_queue(conn, channel, queue, &consumers, &requester.denial);

	if (result == BROKER_DONE && broker_inspected_messages(conn, channel) == 0)
		requester.outcome = REQUEST_EMPTY;
	return result;
}

/* Done once the broker has answered in any way.  A later pass finds out whether the queue has it. */
static BrokerRequest
leave_message(BrokerConn *conn, int channel, const char *queue)
{
	static const char text[] = "acemq keeps this message here to notice when the broker loses its messages.";
	const BrokerMessage message = {.exchange = "",
	                               .routing_key = queue,
	                               .message_id = "witness",
	                               .content_type = "text/plain",
	                               .priority = -1,
	                               .persistent = true,
	                               .headers = &(WireTable){0},
	                               .body = text,
	                               .body_len = strlen(text),
	                               .not_mandatory = true};
	BrokerError error;

	if (!requester.is_published)
		(void) broker_publish(conn, channel, &message, 0, &error);
	requester.is_published = true;
	if (broker_is_lost(conn))
		return BROKER_REQUEST_LOST;
	return broker_in_flight(conn, channel) > 0 ? BROKER_PENDING : BROKER_DONE;
}

/* Send the request, or look for its answer if it was sent. */
static BrokerRequest
ask(BrokerConn *conn, const TopologyRequest *request)
{
	int channel = requester.link == requester.own ? BROKER_CHANNEL_MAIN : requester.borrowed_channel;
	BrokerBinding binding = {request->name, request->source, request->routing_key, &request->arguments,
	                         request->to_exchange};
	BrokerDenial *denial = &requester.denial;

	requester.outcome = REQUEST_DONE;
	switch (request->method)
	{
		case METHOD_LOOK:
			return look_at_queue(conn, channel, request->name);
		case METHOD_FIND_EXCHANGE:
		case METHOD_EXPECT_EXCHANGE:
			return broker_find_exchange(conn, channel, request->name, denial);
		case METHOD_FIND_QUEUE:
		case METHOD_EXPECT_QUEUE:
			return broker_find_queue(conn, channel, request->name, denial);
		case METHOD_EXPECT_MESSAGE:
			return look_for_message(conn, channel, request->name);
		case METHOD_MESSAGE:
			return leave_message(conn, channel, request->name);
		case METHOD_EXCHANGE:
			return broker_declare_exchange(conn, channel, request->name, request->source, &request->arguments, denial);
		case METHOD_TRANSIENT_EXCHANGE:
			return broker_declare_transient_exchange(conn, channel, request->name, request->source, &request->arguments,
			                                         denial);
		case METHOD_QUEUE:
			return broker_ensure_queue(conn, channel, request->name, &request->arguments, denial);
		case METHOD_BIND:
			return broker_bind(conn, channel, &binding, denial);
		case METHOD_UNBIND:
			return broker_unbind(conn, channel, &binding, denial);
		case METHOD_UNBIND_UNUSED: /* unused.c turns these two into a look and an unbind */
		case METHOD_UNBIND_UNUSED_LATER:
		case METHOD_UNKNOWN:
			break;
	}
	strlcpy(denial->text, "the declaration stands for an unknown request", sizeof(denial->text));
	return BROKER_DENIED;
}

/* May it not borrow the relay's connection? */
static bool
is_unsafe(const TopologyRequest *request, bool urgent)
{
	/* The relay would take the confirm for that of one of its own messages. */
	if (request->method == METHOD_MESSAGE)
		return true;
	/* RabbitMQ 3 closes the connection if it lacks the plugin for an exchange's type. */
	return !urgent && request->method == METHOD_EXCHANGE && strncmp(request->source, "x-", 2) == 0;
}

static RequestState
end_unanswered(RequestState state, const char *reason)
{
	strlcpy(requester.denial.text, reason, sizeof(requester.denial.text));
	requester_give_up();
	return state;
}

RequestState
requester_poll(const TopologyRequest *request, bool urgent, const char **reason)
{
	BrokerConn *conn;
	BrokerRequest result;

	*reason = requester.denial.text;
	if (requester.link == NULL)
	{
		Link *link = choose_link(request, urgent);

		acemq_slot_set_chore_error(requester.slot, CHORE_DECLARE, link == NULL ? link_problem(requester.own) : "");
		if (link == NULL)
			return REQUEST_WAITS;
		if (link != requester.own && is_unsafe(request, urgent))
			return REQUEST_UNSAFE;
		requester.link = link;
		requester.connected_at = link_tried_at(link);
		requester.sent_at = GetCurrentTimestamp();
		requester.is_published = false;
	}
	if (connection_has_ended())
		return end_unanswered(REQUEST_LOST, "the connection ended before the broker answered");
	conn = link_conn(requester.link);
	result = ask(conn, request);
	if (result == BROKER_REQUEST_LOST)
		return end_unanswered(broker_blames_us(broker_lost_code(conn)) ? REQUEST_REFUSED : REQUEST_LOST,
		                      broker_lost_reason(conn));
	/* Other requests would wait behind it until the broker's alarm ends. */
	if (requester.is_published && broker_is_blocked(conn))
		return end_unanswered(REQUEST_UNSAFE, "");
	if (result == BROKER_PENDING && !broker_is_blocked(conn) &&
	    GetCurrentTimestamp() > TimestampTzPlusMilliseconds(requester.sent_at, acemq_io_timeout))
		return end_unanswered(REQUEST_LOST, "the broker did not answer within acemq.io_timeout");
	/* The broker may limit the channels too. */
	if (result != BROKER_PENDING && request->may_borrow && requester.link != requester.own)
		(void) broker_close_channel(conn, requester.borrowed_channel);
	if (result != BROKER_PENDING)
		requester.link = NULL;
	/* A .dlq or .parked queue serves as well with another type. */
	if (result == BROKER_DENIED && inequivalent_is_reason(requester.denial.text) && request->method == METHOD_QUEUE &&
	    (request->source == NULL || request->source[0] == '\0'))
		return REQUEST_DONE;
	return result == BROKER_DONE ? requester.outcome : result == BROKER_DENIED ? REQUEST_REFUSED : REQUEST_WAITS;
}
