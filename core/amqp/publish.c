/*
 * publish.c
 *		Publish one message: check it, note it in the window, send its frames.
 *
 * A message of one body frame goes out with a single system call.
 *
 * Every check comes before the first byte.  After it there is no way back: a
 * message cut short makes the broker close the connection, so whatever goes
 * wrong from there on loses the connection, and with it the message's outcome.
 *
 * May depend on: conn_internal.h, message.h.
 */
#include "conn_internal.h"

#include <poll.h>

#include "message.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define FIRST_WINDOW 2048

/*
 * Whether the socket takes more is asked again after this many bytes: less
 * than the kernel still has room for when it says yes.
 */
#define BYTES_PER_POLL 16384

/* ---- checks ---- */

static bool
refuse(BrokerError *error, const char *reason)
{
	return broker_fail(error, BROKER_MISCONFIGURED, "message cannot be sent: %s", reason);
}

static const char *
name_problem(const BrokerMessage *message)
{
	bool encoded = message->properties.data != NULL; /* then only the destination is used */
	const struct
	{
		const char *value;
		const char *problem;
	} names[] = {
	    {message->exchange, "exchange name is longer than 255 bytes"},
	    {message->routing_key, "routing key is longer than 255 bytes"},
	    {message->message_id, "message id is longer than 255 bytes"},
	    {message->correlation_id, "correlation id is longer than 255 bytes"},
	    {message->content_type, "content type is longer than 255 bytes"},
	    {message->reply_to, "reply-to is longer than 255 bytes"},
	    {message->expiration, "expiration is longer than 255 bytes"},
	};

	for (int i = 0; i < (encoded ? 2 : (int) lengthof(names)); i++)
	{
		if (names[i].value != NULL && strlen(names[i].value) > ACEMQ_MAX_SHORTSTR)
			return names[i].problem;
	}
	if (!encoded && message->priority > 255)
		return "priority is above 255";
	return NULL;
}

static Size
frame_payload_max(BrokerConn *conn)
{
	return Min(amqp_get_frame_max(conn->rabbit), RABBIT_FRAME_MAX) - RABBIT_FRAME_OVERHEAD;
}

/* Also encodes the properties, which is safe only once the nesting of the headers is known. */
static bool
check_message(BrokerConn *conn, const BrokerMessage *message, WireBytes *encoded, WireProperties *properties,
              BrokerError *error)
{
	const char *problem = name_problem(message);
	int room = (int) frame_payload_max(conn) - RABBIT_CONTENT_HEADER;
	MemoryContext caller;

	if (problem == NULL && message->properties.data == NULL)
		problem = wire_headers_problem(message->headers);
	if (problem != NULL)
		return refuse(error, problem);

	MemoryContextReset(conn->scratch);
	caller = MemoryContextSwitchTo(conn->scratch);
	*encoded = message_properties(message);
	/* A copy is made without knowing that the broker asks for smaller frames. */
	if (message->properties.data != NULL && encoded->len > room &&
	    properties_read(encoded->data, encoded->len, properties) && properties_fit(properties, room))
		*encoded = properties_write(properties);
	MemoryContextSwitchTo(caller);
	if (encoded->data == NULL || encoded->len > room)
		return refuse(error, "its headers do not fit into one frame");
	if (!properties_read(encoded->data, encoded->len, properties))
		return refuse(error, "its properties are malformed");
	return true;
}

/* ---- window ---- */

static bool
make_room(BrokerConn *conn, BrokerChannel *ch)
{
	int capacity = ch->window.capacity > 0 ? ch->window.capacity * 2 : FIRST_WINDOW;
	WindowEntry *entries;

	if (ch->window.unsettled >= ACEMQ_MAX_IN_FLIGHT)
		return false;
	if (window_make_room(&ch->window))
		return true;
	entries = MemoryContextAlloc(conn->context, capacity * sizeof(WindowEntry));
	window_move(&ch->window, entries, capacity);
	if (ch->entries != NULL)
		pfree(ch->entries);
	ch->entries = entries;
	return true;
}

static uint64
return_key_of(const BrokerMessage *message, WireBytes id)
{
	ReturnKey key = return_key_begin(amqp_cstring_bytes(message->exchange), amqp_cstring_bytes(message->routing_key));

	return_key_add_name(&key, id.data, id.len);
	if (message->body_len > 0)
		COMP_CRC32C(key.body, message->body, message->body_len);
	return return_key_value(&key);
}

/* False if a return of it could be taken for that of another message. */
static bool
note_in_window(BrokerChannel *ch, const BrokerMessage *message, WireBytes encoded, WireBytes id, uint64 token)
{
	uint64 key = message_is_mandatory(message) ? return_key_of(message, id) : 0;
	pg_crc32c variant;

	INIT_CRC32C(variant);
	COMP_CRC32C(variant, encoded.data, encoded.len);
	if (window_is_ambiguous(&ch->window, key, variant))
		return false;
	window_push(&ch->window, token, GetCurrentTimestamp(), key, variant);
	return true;
}

/* ---- frames ---- */

/*
 * Between two body frames: wait for the kernel to take more, and read
 * meanwhile, because a long body on a slow line outlasts heartbeats.  False:
 * the rest of the message must not be sent.
 */
static bool
ready_for_more(BrokerConn *conn, BrokerChannel *ch)
{
	int64 deadline = 0;
	short ready = transport_ready(conn, POLLIN | POLLOUT);

	for (;;)
	{
		if (ready & ~POLLOUT)
			pump_frames(conn);
		if (conn->lost || !ch->open)
			return false;
		if (ready & POLLOUT)
			return true;
		ready = transport_wait(conn, POLLIN | POLLOUT, &deadline, "send a message");
	}
}

/* Stops if the channel closes: the message is then among its unsettled ones. */
static void
send_frames(BrokerConn *conn, int channel, const BrokerMessage *message, WireBytes properties)
{
	Size offset = Min(frame_payload_max(conn), message->body_len);
	Size len = message_encode_start(conn->buffer, channel, message, properties, offset);

	while (transport_send(conn, conn->buffer, len, "send a message"))
	{
		Size part = Min(frame_payload_max(conn), message->body_len - offset);

		conn->sent_since_poll += len;
		conn->bytes_sent += len;
		if (part == 0 || !ready_for_more(conn, conn->channels[channel]))
			return;
		CHECK_FOR_INTERRUPTS();
		len = frame_encode(conn->buffer, AMQP_FRAME_BODY, channel, message->body + offset, part);
		offset += part;
	}
}

/* ---- one publish ---- */

/* A socket that is rather full makes the message wait outside, not half-way through. */
static bool
has_room(BrokerConn *conn)
{
	if (conn->sent_since_poll >= BYTES_PER_POLL)
	{
		if (transport_ready(conn, POLLOUT) == 0)
			return false;
		conn->sent_since_poll = 0;
	}
	return true;
}

BrokerPublish
broker_publish(BrokerConn *conn, int channel, const BrokerMessage *message, uint64 token, BrokerError *error)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	WireBytes encoded = WIRE_ABSENT;
	WireProperties properties = {0};

	if (!conn_may_send(conn))
		return BROKER_LOST;
	if (ch == NULL || !ch->open || conn->blocked || !make_room(conn, ch) || !has_room(conn))
		return BROKER_WOULD_BLOCK;

	if (!check_message(conn, message, &encoded, &properties, error))
		return BROKER_REFUSED;
	if (!note_in_window(ch, message, encoded, properties.message_id, token))
		return BROKER_AMBIGUOUS;

	/* Cleared only at the end: an interrupt may take us out of here half-way. */
	conn->mid_message = true;
	send_frames(conn, channel, message, encoded);
	conn->mid_message = false;
	return conn->lost ? BROKER_LOST : BROKER_SENT;
}
