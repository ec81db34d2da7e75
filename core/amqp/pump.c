/*
 * pump.c
 *		Everything that arrives: frames in, events out.
 *
 * A frame is valid until the next is read: whatever is to survive has been
 * copied by then.  A frame we have no use for is passed over.
 *
 * May depend on: conn_internal.h, core/base/text.h.
 */
#include "conn_internal.h"

#include "base/text.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* Every publish has three at most; deliveries are not counted. */
#define MAX_EVENTS (4 * ACEMQ_MAX_IN_FLIGHT)

/* Frames in a row that are no news: a returned body of 128 MB has a third of them. */
#define MAX_IDLE_FRAMES 100000

/* ---- the queue of events, until the caller takes them ---- */

#define FIRST_CAPACITY 256

void
events_init(EventQueue *queue, MemoryContext parent)
{
	memset(queue, 0, sizeof(*queue));
	queue->context = parent;
	queue->texts = AllocSetContextCreate(parent, "acemq broker event texts", ALLOCSET_SMALL_SIZES);
	queue->capacity = FIRST_CAPACITY;
	queue->items = MemoryContextAlloc(parent, FIRST_CAPACITY * sizeof(BrokerEvent));
}

static void
grow(EventQueue *queue)
{
	int capacity = queue->capacity * 2;
	BrokerEvent *items = MemoryContextAlloc(queue->context, capacity * sizeof(BrokerEvent));

	for (int i = 0; i < queue->count; i++)
		items[i] = queue->items[(queue->head + i) % queue->capacity];
	pfree(queue->items);
	queue->items = items;
	queue->capacity = capacity;
	queue->head = 0;
}

BrokerEvent *
events_push(EventQueue *queue, BrokerEventKind kind, int channel, const char *text)
{
	BrokerEvent *event;

	if (queue->count == queue->capacity)
		grow(queue);
	event = &queue->items[(queue->head + queue->count) % queue->capacity];
	memset(event, 0, sizeof(*event));
	event->kind = kind;
	event->channel = channel;
	event->text = text != NULL && text[0] != '\0' ? MemoryContextStrdup(queue->texts, text) : "";
	queue->count++;
	return event;
}

bool
events_next(EventQueue *queue, BrokerEvent *event)
{
	if (queue->count == 0)
		return false;
	*event = queue->items[queue->head];
	queue->head = (queue->head + 1) % queue->capacity;
	queue->count--;
	return true;
}

/* ---- confirms ---- */

static void
report(BrokerConn *conn, BrokerEventKind kind, int channel, const WindowEntry *entry, TimestampTz now)
{
	BrokerEvent *event = events_push(&conn->events, kind, channel, NULL);

	event->token = entry->token;
	event->sent_at = entry->sent_at;
	event->answered_at = now;
}

static void
settle(BrokerConn *conn, int channel, uint64 tag, bool multiple, BrokerEventKind kind)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	TimestampTz now = GetCurrentTimestamp();
	const WindowEntry *entry;

	if (ch == NULL || !ch->open)
		return;
	while ((entry = window_settle(&ch->window, tag, multiple)) != NULL)
		report(conn, kind, channel, entry, now);
}

/* ---- returned messages ---- */

static void
begin_return(BrokerConn *conn, int channel, const amqp_basic_return_t *method)
{
	BrokerChannel *ch = conn_channel(conn, channel);

	if (ch == NULL || !ch->open)
		return;
	ch->returning.step = RETURN_WANTS_HEADER;
	ch->returning.code = method->reply_code;
	text_reason(ch->returning.text, sizeof(ch->returning.text), method->reply_text.bytes, method->reply_text.len);
	ch->returning.key = return_key_begin(method->exchange, method->routing_key);
}

/* After a frame of a return: if it was the last, find the publish. */
static void
continue_return(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	const WindowEntry *entry;

	ch->returning.step = ch->returning.body_left > 0 ? RETURN_WANTS_BODY : RETURN_NONE;
	if (ch->returning.step != RETURN_NONE)
		return;

	entry = window_mark_returned(&ch->window, return_key_value(&ch->returning.key));
	if (entry != NULL)
	{
		BrokerEvent *event = events_push(&conn->events, BROKER_EVENT_RETURNED, channel, ch->returning.text);

		event->token = entry->token;
		event->sent_at = entry->sent_at;
		event->code = ch->returning.code;
	}
	else
	{
		/*
		 * The ack that follows would be taken for a confirm of a message that
		 * reached no queue.  Losing the connection sends it again instead.
		 */
		conn_lost(conn, "the broker returned a message that is not in flight");
	}
}

static void
return_header(BrokerConn *conn, int channel, const amqp_frame_t *frame)
{
	ReturnInProgress *returning = &conn_channel(conn, channel)->returning;
	WireProperties properties;

	(void) properties_read(frame->payload.properties.raw.bytes, frame->payload.properties.raw.len, &properties);
	return_key_add_name(&returning->key, properties.message_id.data, properties.message_id.len);
	returning->body_left = frame->payload.properties.body_size;
	continue_return(conn, channel);
}

static void
return_body(BrokerConn *conn, int channel, const amqp_frame_t *frame)
{
	ReturnInProgress *returning = &conn_channel(conn, channel)->returning;

	returning->body_left -= Min(returning->body_left, frame->payload.body_fragment.len);
	COMP_CRC32C(returning->key.body, frame->payload.body_fragment.bytes, frame->payload.body_fragment.len);
	continue_return(conn, channel);
}

/* ---- the frames that follow a method ---- */

/* While the broker has not heard that a channel is closed, what comes on it has no meaning. */
static void
handle_header(BrokerConn *conn, int channel, const amqp_frame_t *frame)
{
	BrokerChannel *ch = conn_channel(conn, channel);

	if (ch == NULL || !ch->open)
		return;
	if (frame->payload.properties.class_id != AMQP_BASIC_CLASS)
		conn_lost(conn, "the broker sent a message with a header of class %u",
		          (unsigned) frame->payload.properties.class_id);
	else if (ch->returning.step == RETURN_WANTS_HEADER)
		return_header(conn, channel, frame);
	else if (ch->consuming.step == DELIVERY_WANTS_HEADER)
		delivery_header(conn, channel, frame);
	else
		conn_lost(conn, "the broker sent the header of a message that it had not announced");
}

static void
handle_body(BrokerConn *conn, int channel, const amqp_frame_t *frame)
{
	BrokerChannel *ch = conn_channel(conn, channel);

	if (ch == NULL || !ch->open)
		return;
	if (ch->returning.step == RETURN_WANTS_BODY)
		return_body(conn, channel, frame);
	else if (ch->consuming.step == DELIVERY_WANTS_BODY)
		delivery_body(conn, channel, frame);
	else
		conn_lost(conn, "the broker sent more of a message than it had announced");
}

/* ---- the connection is blocked ---- */

static void
set_blocked(BrokerConn *conn, bool blocked, amqp_bytes_t reason)
{
	if (blocked == conn->blocked)
		return;
	conn->blocked = blocked;
	/* It has not been listening. */
	conn->question.deadline = GetCurrentTimestamp() + (int64) conn->io_timeout_ms * 1000;
	text_reason(conn->blocked_reason, sizeof(conn->blocked_reason), reason.bytes, reason.len);
	(void) events_push(&conn->events, blocked ? BROKER_EVENT_BLOCKED : BROKER_EVENT_UNBLOCKED, 0, conn->blocked_reason);
}

/* ---- dispatch ---- */

/* The frames of a message follow each other; only the end of the channel may cut them short. */
static bool
in_the_middle(const BrokerChannel *ch)
{
	return ch != NULL && (ch->returning.step != RETURN_NONE || ch->consuming.step != DELIVERY_NONE);
}

static void
begin_get(BrokerConn *conn, int channel, const amqp_basic_get_ok_t *method)
{
	amqp_basic_deliver_t delivery = {.delivery_tag = method->delivery_tag,
	                                 .redelivered = method->redelivered,
	                                 .exchange = method->exchange,
	                                 .routing_key = method->routing_key};

	delivery_begin(conn, channel, &delivery);
}

static void
handle_content_method(BrokerConn *conn, int channel, const amqp_method_t *method)
{
	switch (method->id)
	{
		case AMQP_BASIC_ACK_METHOD:
		{
			const amqp_basic_ack_t *ack = method->decoded;

			settle(conn, channel, ack->delivery_tag, ack->multiple, BROKER_EVENT_CONFIRMED);
			break;
		}
		case AMQP_BASIC_NACK_METHOD:
		{
			const amqp_basic_nack_t *nack = method->decoded;

			settle(conn, channel, nack->delivery_tag, nack->multiple, BROKER_EVENT_NACKED);
			break;
		}
		case AMQP_BASIC_RETURN_METHOD:
			begin_return(conn, channel, method->decoded);
			break;
		case AMQP_BASIC_DELIVER_METHOD:
			delivery_begin(conn, channel, method->decoded);
			break;
		case AMQP_BASIC_GET_OK_METHOD:
			begin_get(conn, channel, method->decoded);
			break;
		case AMQP_BASIC_GET_EMPTY_METHOD:
			if (broker_channel_is_open(conn, channel))
				conn_channel(conn, channel)->consuming.empty_gets++;
			break;
		case AMQP_BASIC_CANCEL_METHOD:
			consumer_cancelled(conn, channel, method->decoded);
			break;
		case AMQP_CHANNEL_CLOSE_OK_METHOD:
			if (conn_channel(conn, channel) != NULL)
				conn_channel(conn, channel)->closing = false;
			(void) rpc_take_answer(conn, channel, method);
			break;
		default:
			(void) rpc_take_answer(conn, channel, method);
			break;
	}
}

static void
handle_method(BrokerConn *conn, int channel, const amqp_method_t *method)
{
	if (in_the_middle(conn_channel(conn, channel)) && method->id != AMQP_CHANNEL_CLOSE_METHOD)
	{
		conn_lost(conn, "the broker sent another method in the middle of a message");
		return;
	}

	switch (method->id)
	{
		case AMQP_CHANNEL_CLOSE_METHOD:
			/* While hanging up nobody is to hear of a message of which he is about to hear that it is lost. */
			if (!conn->hanging_up)
			{
				bool asked = rpc_take_answer(conn, channel, method);

				channel_closed_by_broker(conn, channel, method->decoded, !asked);
			}
			break;
		case AMQP_CONNECTION_CLOSE_METHOD:
			conn_closed_by_broker(conn, method->decoded);
			break;
		case AMQP_CONNECTION_BLOCKED_METHOD:
			set_blocked(conn, true, ((const amqp_connection_blocked_t *) method->decoded)->reason);
			break;
		case AMQP_CONNECTION_UNBLOCKED_METHOD:
			set_blocked(conn, false, amqp_empty_bytes);
			break;
		default:
			handle_content_method(conn, channel, method);
			break;
	}
}

static void
handle_frame(BrokerConn *conn, const amqp_frame_t *frame)
{
	if (frame->channel > conn->max_channel)
	{
		conn_lost(conn, "the broker sent a frame on channel %d, which does not exist", (int) frame->channel);
		return;
	}

	switch (frame->frame_type)
	{
		case AMQP_FRAME_METHOD:
			handle_method(conn, frame->channel, &frame->payload.method);
			break;
		case AMQP_FRAME_HEADER:
			handle_header(conn, frame->channel, frame);
			break;
		case AMQP_FRAME_BODY:
			handle_body(conn, frame->channel, frame);
			break;
		default:
			break;
	}
}

void
pump_frames(BrokerConn *conn)
{
	amqp_frame_t frame;
	int idle = 0;

	while (!conn->lost && !conn->call.answered &&
	       transport_next_frame(conn, conn->call.answer != 0 || broker_wants_input(conn), &frame))
	{
		int known = conn->events.count;

		handle_frame(conn, &frame);
		idle = conn->events.count == known ? idle + 1 : 0;
		if (conn->events.count - conn->deliveries > MAX_EVENTS || idle > MAX_IDLE_FRAMES)
			conn_lost(conn, "the broker sends more than could be an answer to anything");
		CHECK_FOR_INTERRUPTS();
	}
	transport_heartbeat(conn);
}

void
broker_pump(BrokerConn *conn)
{
	/* Events still waiting keep their texts. */
	if (conn->events.count == 0)
		MemoryContextReset(conn->events.texts);
	pump_frames(conn);

	channel_open_wanted(conn);
}
