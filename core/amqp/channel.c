/*
 * channel.c
 *		Channels of a connection and their windows.
 *
 * May depend on: conn_internal.h, core/base/text.h.
 */
#include "conn_internal.h"

#include "base/text.h"

/* Of this process, on any connection. */
static uint16 openings = 0;

BrokerChannel *
conn_channel(BrokerConn *conn, int channel)
{
	return channel >= 1 && channel <= conn->last_channel ? conn->channels[channel] : NULL;
}

int
broker_max_channel(BrokerConn *conn)
{
	return conn->max_channel;
}

int
broker_unused_channel(BrokerConn *conn, int first)
{
	for (int i = first; i <= conn->max_channel; i++)
	{
		BrokerChannel *ch = conn_channel(conn, i);

		if (ch == NULL || !(ch->open || ch->wanted || ch->closing))
			return i;
	}
	return 0;
}

static void
report_unsettled(BrokerConn *conn, int channel)
{
	const WindowEntry *entry;

	while ((entry = window_settle(&conn->channels[channel]->window, 0, true)) != NULL)
	{
		BrokerEvent *event = events_push(&conn->events, BROKER_EVENT_UNSETTLED, channel, NULL);

		event->token = entry->token;
		event->sent_at = entry->sent_at;
	}
}

static void
mark_closed(BrokerConn *conn, int channel)
{
	conn->channels[channel]->open = false;
	conn->channels[channel]->returning.step = RETURN_NONE;
	delivery_drop(conn, channel);
	report_unsettled(conn, channel);
}

bool
broker_close_channel(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	amqp_channel_close_t method = {.reply_code = AMQP_REPLY_SUCCESS};

	if (conn->question.channel == channel)
		conn->question = (Question){0};
	if (ch != NULL)
		ch->wanted = false;
	if (ch == NULL || !ch->open)
		return !conn->lost;
	mark_closed(conn, channel);
	ch->closing = true;
	return conn_may_send(conn) &&
	       conn_send_method(conn, channel, AMQP_CHANNEL_CLOSE_METHOD, &method, "close a channel");
}

bool
broker_await_closed(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	const Rpc closing = {0, NULL, AMQP_CHANNEL_CLOSE_OK_METHOD, "close a channel"};
	BrokerDenial denial;

	/* More than once if the broker's own close has crossed ours. */
	while (ch != NULL && ch->closing && !conn->lost)
	{
		(void) rpc_ask(conn, channel, &closing, &denial);
		pump_frames(conn);
	}
	return !conn->lost;
}

void
channel_closed_by_broker(BrokerConn *conn, int channel, const amqp_channel_close_t *method, bool announce)
{
	BrokerChannel *ch = conn_channel(conn, channel);
	amqp_channel_close_ok_t answer = {0};
	char text[ACEMQ_MAX_SHORTSTR + 1];

	text_reason(text, sizeof(text), method->reply_text.bytes, method->reply_text.len);
	if (ch != NULL && ch->open)
	{
		if (announce || ch->window.waiting > 0)
			events_push(&conn->events, BROKER_EVENT_CHANNEL_CLOSED, channel, text)->code = method->reply_code;
		mark_closed(conn, channel);
	}
	(void) conn_send_method(conn, channel, AMQP_CHANNEL_CLOSE_OK_METHOD, &answer, "answer the closing of a channel");
}

/* The broker has no reason to say no to either; if it does, the connection is of no use. */
static bool
ask_to_open(BrokerConn *conn, int channel, const Rpc *rpc)
{
	BrokerDenial denial;
	BrokerRequest outcome = rpc_ask(conn, channel, rpc, &denial);

	if (outcome == BROKER_DENIED)
		conn_lost(conn, "could not %s: %s", rpc->what, denial.text);
	return outcome == BROKER_DONE;
}

static void
mark_open(BrokerChannel *ch, bool independent)
{
	ch->independent = independent;
	ch->question = (Question){0};
	window_init(&ch->window, ch->entries, ch->window.capacity);
	ch->returning.step = RETURN_NONE;
	ch->consuming.started = false;
	ch->consuming.empty_gets = 0;
	ch->opening = ++openings;
	ch->wanted = false;
	ch->open = true;
}

static bool
open_now(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = conn->channels[channel];
	amqp_channel_open_t open = {.out_of_band = amqp_empty_bytes};
	amqp_confirm_select_t select = {0};
	const Rpc opening = {AMQP_CHANNEL_OPEN_METHOD, &open, AMQP_CHANNEL_OPEN_OK_METHOD, "open a channel"};
	const Rpc selecting = {AMQP_CONFIRM_SELECT_METHOD, &select, AMQP_CONFIRM_SELECT_OK_METHOD, "ask for confirms"};

	if (!broker_await_closed(conn, channel) || !ask_to_open(conn, channel, &opening) ||
	    !ask_to_open(conn, channel, &selecting))
		return false;

	mark_open(ch, false);
	pump_frames(conn);
	return !conn->lost;
}

/* NULL if it cannot be opened. */
static BrokerChannel *
channel_to_open(BrokerConn *conn, int channel)
{
	if (channel < 1 || channel > conn->max_channel || conn->lost)
		return NULL;
	if (conn->channels[channel] == NULL)
		conn->channels[channel] = MemoryContextAllocZero(conn->context, sizeof(BrokerChannel));
	conn->last_channel = Max(conn->last_channel, channel);
	return conn->channels[channel];
}

/* A channel works in order, so requests may follow before the broker has answered. */
bool
broker_open_independent_channel(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = channel_to_open(conn, channel);
	amqp_channel_open_t open = {.out_of_band = amqp_empty_bytes};

	if (ch == NULL)
		return false;
	mark_open(ch, true);
	return conn_may_send(conn) && conn_send_method(conn, channel, AMQP_CHANNEL_OPEN_METHOD, &open, "open a channel");
}

bool
broker_open_channel(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = channel_to_open(conn, channel);

	if (ch == NULL)
		return false;
	if (ch->open)
		return true;
	if (conn->blocked)
	{
		/* A blocked connection is not read: the request would sit there until it times out. */
		ch->wanted = true;
		return true;
	}
	return open_now(conn, channel);
}

void
channel_open_wanted(BrokerConn *conn)
{
	for (int i = 1; i <= conn->last_channel; i++)
	{
		if (conn->channels[i] != NULL && conn->channels[i]->wanted && !conn->lost && !conn->blocked)
			(void) open_now(conn, i);
	}
}

bool
broker_channel_is_open(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = conn_channel(conn, channel);

	return ch != NULL && ch->open;
}

int
broker_in_flight(BrokerConn *conn, int channel)
{
	BrokerChannel *ch = conn_channel(conn, channel);

	return ch != NULL ? ch->window.waiting : 0;
}
