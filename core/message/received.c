/*
 * received.c
 *		A received message and its envelope, read leniently.
 *
 * Most publishers are not AceMQ libraries, so each envelope field falls back to
 * the standard AMQP property, and a header of an unusable kind counts as missing.
 */
#include "received.h"

#include <time.h>

#include "utils/timestamp.h"

#define MS_FROM_1970_TO_10000 INT64_C(253402300800000)
#define MAX_EXACT_DOUBLE      9007199254740992.0
#define MAX_DIGITS            18 /* so many cannot overflow an int64 */
#define INT64_TEXT            21

#define DEAD_LETTER_EXCHANGE "acemq.dlx"

bool
received_parse_integer(WireBytes text, int64 *value)
{
	const char *digits = text.data;
	int len = text.len;
	int start = len > 0 && digits[0] == '-' ? 1 : 0;

	if (len == start || len - start > MAX_DIGITS)
		return false;
	*value = 0;
	for (int i = start; i < len; i++)
	{
		if (digits[i] < '0' || digits[i] > '9')
			return false;
		*value = *value * 10 + (digits[i] - '0');
	}
	if (start > 0)
		*value = -*value;
	return true;
}

/* JavaScript clients send large integers as doubles. */
static bool
whole_number(double number, int64 *value)
{
	if (!(number >= -MAX_EXACT_DOUBLE && number <= MAX_EXACT_DOUBLE))
		return false;
	*value = (int64) number;
	return (double) *value == number;
}

/* The integer that a header of any kind stands for. */
static bool
field_integer(const WireField *field, int64 *value)
{
	switch (field->kind)
	{
		case WIRE_INT8:
		case WIRE_UINT8:
		case WIRE_INT16:
		case WIRE_UINT16:
		case WIRE_INT32:
		case WIRE_UINT32:
		case WIRE_INT64:
			*value = field->value.integer;
			return true;
		case WIRE_UINT64:
			*value = (int64) field->value.big_unsigned;
			return true;
		case WIRE_FLOAT:
			return whole_number(field->value.real, value);
		case WIRE_DOUBLE:
			return whole_number(field->value.number, value);
		case WIRE_STRING:
		case WIRE_BYTES:
			return received_parse_integer((WireBytes){field->value.string.data, field->value.string.len}, value);
		default:
			return false;
	}
}

int64
received_integer(const Received *message, const char *header, int64 fallback)
{
	const WireField *field = wire_table_find(&message->headers, header);
	int64 value;

	return field != NULL && field_integer(field, &value) ? value : fallback;
}

/* The first of two texts that is not empty. */
static WireBytes
either(WireBytes first, WireBytes second)
{
	if (first.len > 0)
		return first;
	return second.len > 0 ? second : WIRE_ABSENT;
}

WireBytes
received_text(const Received *message, const char *header)
{
	return received_field_text(wire_table_find(&message->headers, header));
}

WireBytes
received_field_text(const WireField *field)
{
	int64 value;
	char *digits;

	if (field == NULL)
		return WIRE_ABSENT;
	if (field->kind == WIRE_STRING || field->kind == WIRE_BYTES)
		return either((WireBytes){field->value.string.data, field->value.string.len}, WIRE_ABSENT);
	if (!field_integer(field, &value))
		return WIRE_ABSENT;
	digits = palloc(INT64_TEXT);
	return (WireBytes){digits, snprintf(digits, INT64_TEXT, "%lld", (long long) value)};
}

/* A header that counts from 1. */
static int32
read_counter(const Received *message, const char *header)
{
	int64 value = received_integer(message, header, 1);

	return (int32) Min(Max(value, 1), INT32_MAX);
}

/* 0 if the message does not say. */
static TimestampTz
read_first_seen(const Received *message)
{
	const WireProperties *properties = &message->properties;
	int64 ms = received_integer(message, HEADER_FIRST_SEEN, 0);

	/* Many clients write milliseconds.  As seconds, any since 1978 would lie beyond the year 10000. */
	if (ms <= 0 && properties->has_timestamp && properties->timestamp < MS_FROM_1970_TO_10000)
		ms = (int64) properties->timestamp * (properties->timestamp < MS_FROM_1970_TO_10000 / 1000 ? 1000 : 1);
	if (ms <= 0 || ms >= MS_FROM_1970_TO_10000)
		return 0;
	return (ms - MS_FROM_1970_TO_2000) * 1000;
}

/* A header such as 2026-03-01T09:30:00.125Z in milliseconds since 1970; 0 if it is missing or has another form. */
static int64
read_time_ms(const Received *message, const char *header)
{
	WireBytes text = received_text(message, header);
	struct tm time = {0};
	char *rest = text.data != NULL ? strptime(pnstrdup(text.data, text.len), "%Y-%m-%dT%H:%M:%S", &time) : NULL;
	int64 fraction = 0;

	if (rest == NULL)
		return 0;
	for (int i = 1, unit = 100; rest[0] == '.' && rest[i] >= '0' && rest[i] <= '9'; i++, unit /= 10)
		fraction += (int64) (rest[i] - '0') * unit;
	return (int64) timegm(&time) * 1000 + fraction;
}

/* A replay without a restart leaves the error on the message, and does not make it young again. */
TimestampTz
received_age_start(const Received *message)
{
	int64 ms = Max(received_integer(message, "x-acemq-due-at", 0),
	               message->error.data == NULL ? read_time_ms(message, "acemq-replayed-at") : 0);

	if (ms <= received_first_seen_ms(message) || ms >= MS_FROM_1970_TO_10000)
		return message->first_seen;
	return (ms - MS_FROM_1970_TO_2000) * 1000;
}

bool
event_is_among(const WireTable *events, WireBytes event)
{
	for (int i = 0; i < events->count && event.len > 0; i++)
	{
		const WireField *named = &events->fields[i];

		if ((int) named->value.string.len == event.len && memcmp(named->value.string.data, event.data, event.len) == 0)
			return true;
	}
	return false;
}

bool
received_is_expired(const Received *message, TimestampTz time)
{
	return message->expires_at != 0 && time >= message->expires_at;
}

int64
received_first_seen_ms(const Received *message)
{
	return message->first_seen / 1000 + MS_FROM_1970_TO_2000;
}

/* Only a copy has it, which comes through the default exchange. */
static TimestampTz
read_expires_at(const Received *message, WireBytes exchange)
{
	int64 ms = exchange.len == 0 ? received_integer(message, HEADER_EXPIRES_AT, 0) : 0;

	return ms > MS_FROM_1970_TO_2000 && ms < MS_FROM_1970_TO_10000 ? (ms - MS_FROM_1970_TO_2000) * 1000 : 0;
}

/*
 * ---- the route by which it was first published ----
 *
 * A copy of ours travels by the default exchange, and records its first route in
 * two headers.  When the broker dead-letters a message, it adds the route by which
 * it had come to the front of the header x-death.
 *
 * Applications pass headers on to other messages, so a record counts only if it
 * explains the route by which this message has arrived.
 */

/* An entry of x-death. */
typedef struct Death
{
	WireBytes queue;
	WireBytes exchange;
	WireBytes routing_key;
} Death;

static void
set_route(Received *message, WireBytes exchange, WireBytes routing_key)
{
	message->exchange = exchange.len > 0 ? exchange : wire_bytes("");
	message->routing_key = routing_key.len > 0 ? routing_key : wire_bytes("");
	message->is_rerouted = true;
}

/* False if there is no such entry, or it is not of the broker's form. */
static bool
read_death(const Received *message, int position, Death *death)
{
	const WireField *deaths = wire_table_find(&message->headers, HEADER_DEATHS);
	const WireField *entry;
	const WireField *keys;
	WireTable fields;

	if (deaths == NULL || deaths->kind != WIRE_ARRAY || position >= deaths->value.list.count)
		return false;
	entry = &deaths->value.list.items[position];
	if (entry->kind != WIRE_TABLE)
		return false;
	fields = (WireTable){entry->value.list.items, entry->value.list.count};
	keys = wire_table_find(&fields, "routing-keys");
	if (keys == NULL || keys->kind != WIRE_ARRAY || keys->value.list.count == 0)
		return false;

	death->queue = received_field_text(wire_table_find(&fields, "queue"));
	death->exchange = received_field_text(wire_table_find(&fields, "exchange"));
	death->routing_key = received_field_text(&keys->value.list.items[0]); /* the others are those of CC */
	return death->queue.len > 0 && death->routing_key.len <= ACEMQ_MAX_SHORTSTR;
}

static bool
key_names(WireBytes key, WireBytes queue, const char *suffix)
{
	return key.len >= queue.len && memcmp(key.data, queue.data, queue.len) == 0 &&
	       wire_bytes_equal((WireBytes){key.data + queue.len, key.len - queue.len}, suffix);
}

/* Does the route lead to the dead-letter queue of the queue in which it died, or straight back into that queue? */
static bool
explains_route(const Death *death, const Received *message)
{
	return wire_bytes_equal(message->exchange, DEAD_LETTER_EXCHANGE) ||
	       key_names(message->routing_key, death->queue, ".dlq") ||
	       (message->exchange.len == 0 && key_names(message->routing_key, death->queue, ""));
}

/* True if that is the first route.  Releases up to 0.8.0 took the broker's dead-letter route for the first. */
static bool
follow_copy(Received *message)
{
	WireBytes exchange = received_text(message, HEADER_ORIGINAL_EXCHANGE);
	WireBytes key = received_text(message, HEADER_ORIGINAL_ROUTING_KEY);

	if (message->exchange.len > 0 || (exchange.len == 0 && key.len == 0))
		return false;
	set_route(message, exchange, key);
	return !wire_bytes_equal(exchange, DEAD_LETTER_EXCHANGE);
}

static void
follow_records(Received *message)
{
	Death death;

	for (int i = 0; !follow_copy(message) && read_death(message, i, &death); i++)
	{
		if (explains_route(&death, message))
			set_route(message, death.exchange, death.routing_key);
	}
}

/* ---- the whole message ---- */

void
received_read(Received *message, WireBytes exchange, WireBytes routing_key, WireBytes properties, WireBytes body)
{
	const WireProperties *basic = &message->properties;
	int64 offset;

	message->headers = (WireTable){0};
	message->unreadable = !properties_read(properties.data, properties.len, &message->properties) ||
	                      !properties_decode_headers(basic, &message->headers);
	message->body = body.data != NULL ? body : wire_bytes("");
	message->exchange = exchange;
	message->routing_key = routing_key;
	message->is_rerouted = false;
	follow_records(message);

	/* The libraries write the two equal.  If they differ, the headers were copied from another message. */
	message->id = either(basic->message_id, received_text(message, HEADER_ID));
	message->type = either(either(received_text(message, "x-acemq-type"), basic->type),
	                       either(message->routing_key, wire_bytes("message")));
	message->correlation_id =
	    either(received_text(message, "x-acemq-correlation"), either(basic->correlation_id, message->id));
	message->causation_id = received_text(message, "x-acemq-causation");
	message->origin = either(received_text(message, "x-acemq-origin"), basic->app_id);
	message->reply_to = either(received_text(message, "acemq-reply-to"), basic->reply_to);
	message->error = received_text(message, HEADER_ERROR);
	message->version = read_counter(message, "x-acemq-version");
	message->attempt = read_counter(message, HEADER_ATTEMPT);
	message->first_seen = read_first_seen(message);
	message->has_age = message->first_seen != 0;
	if (!message->has_age)
		message->first_seen = GetCurrentTimestamp() / 1000 * 1000;
	message->expires_at = read_expires_at(message, exchange);
	offset = received_integer(message, "x-stream-offset", -1);
	message->stream_offset = Max(offset, -1);
}
