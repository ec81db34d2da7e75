/*
 * deliver.c
 *		A message that the broker delivers, put together from its frames.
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

/* Zero-terminated, in the current context.  A zero byte inside, which no AceMQ library writes, ends it. */
static char *
copy_text(amqp_bytes_t bytes)
{
	char *text = palloc(bytes.len + 1);

	if (bytes.len > 0)
		memcpy(text, bytes.bytes, bytes.len);
	text[bytes.len] = '\0';
	return text;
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
	delivery->exchange = copy_text(method->exchange);
	delivery->routing_key = copy_text(method->routing_key);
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

static char *
copy_property(WireBytes value)
{
	return value.data != NULL ? pnstrdup(value.data, value.len) : NULL;
}

static void
copy_properties(BrokerDelivery *delivery, const WireProperties *properties)
{
	delivery->content_type = copy_property(properties->content_type);
	delivery->message_id = copy_property(properties->message_id);
	delivery->correlation_id = copy_property(properties->correlation_id);
	delivery->reply_to = copy_property(properties->reply_to);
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
	delivery->properties = (WireBytes){copy_text(raw), (int) raw.len};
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
