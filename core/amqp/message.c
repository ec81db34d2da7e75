/*
 * message.c
 *		A message in the terms of the protocol: its method, properties and
 *		frames.
 *
 * May depend on: message.h, wire_fields.h.
 */
#include "message.h"

#include "wire/wire_fields.h"

/* Complete a frame whose payload already stands behind the space for its head; returns its length. */
static Size
close_frame(char *frame, int type, int channel, Size payload_len)
{
	char *payload = big_endian_put(big_endian_put(big_endian_put(frame, type, 1), channel, 2), payload_len, 4);

	payload[payload_len] = (char) AMQP_FRAME_END;
	return payload_len + RABBIT_FRAME_OVERHEAD;
}

Size
frame_encode(char *buffer, int type, int channel, const char *payload, Size len)
{
	memcpy(buffer + RABBIT_FRAME_HEAD, payload, len);
	return close_frame(buffer, type, channel, len);
}

Size
frame_encode_method(char *buffer, int channel, amqp_method_number_t id, void *method)
{
	char *arguments = big_endian_put(buffer + RABBIT_FRAME_HEAD, id, 4);
	int len = amqp_encode_method(id, method, (amqp_bytes_t){METHOD_FRAME_MAX - RABBIT_FRAME_OVERHEAD - 4, arguments});

	return len >= 0 ? close_frame(buffer, AMQP_FRAME_METHOD, channel, 4 + len) : 0;
}

/* RabbitMQ up to 4.1 both delivers and returns a mandatory direct reply. */
bool
message_is_mandatory(const BrokerMessage *message)
{
	static const char prefix[] = BROKER_DIRECT_REPLY_TO ".";

	return !message->not_mandatory &&
	       !(message->exchange[0] == '\0' && strncmp(message->routing_key, prefix, strlen(prefix)) == 0);
}

WireBytes
message_properties(const BrokerMessage *message)
{
	WireProperties properties;

	if (message->properties.data != NULL)
		return message->properties;
	properties_init(&properties);
	properties_set_headers(&properties, message->headers);
	properties.content_type = wire_bytes(message->content_type);
	properties.delivery_mode = message->persistent ? PROPERTIES_PERSISTENT : 1;
	properties.priority = message->priority;
	properties.correlation_id = wire_bytes(message->correlation_id);
	properties.reply_to = wire_bytes(message->reply_to);
	properties.expiration = wire_bytes(message->expiration);
	properties.message_id = wire_bytes(message->message_id);
	if (message->forwarded != NULL)
	{
		properties.message_id = message->forwarded->message_id;
		properties.correlation_id = message->forwarded->correlation_id;
		properties.reply_to = message->forwarded->reply_to;
	}
	return properties_write(&properties);
}

Size
message_encode_start(char *buffer, int channel, const BrokerMessage *message, WireBytes properties, Size body_len)
{
	amqp_basic_publish_t method = {.exchange = amqp_cstring_bytes(message->exchange),
	                               .routing_key = amqp_cstring_bytes(message->routing_key),
	                               .mandatory = message_is_mandatory(message)};
	Size len = frame_encode_method(buffer, channel, AMQP_BASIC_PUBLISH_METHOD, &method);
	char *payload = buffer + len + RABBIT_FRAME_HEAD;

	payload = big_endian_put(payload, AMQP_BASIC_CLASS, 2);
	payload = big_endian_put(payload, 0, 2);
	payload = big_endian_put(payload, message->body_len, 8);
	memcpy(payload, properties.data, properties.len);
	len += close_frame(buffer + len, AMQP_FRAME_HEADER, channel, RABBIT_CONTENT_HEADER + properties.len);

	if (body_len > 0)
		len += frame_encode(buffer + len, AMQP_FRAME_BODY, channel, message->body, body_len);
	return len;
}

/* ---- tables in the form of the client library; ACEMQ_MAX_HEADER_DEPTH bounds the recursion ---- */

static const char *
list_problem(const WireField *items, int count, int depth)
{
	if (depth > ACEMQ_MAX_HEADER_DEPTH)
		return "headers are nested too deeply";
	for (int i = 0; i < count; i++)
	{
		const char *problem = NULL;

		if (items[i].name_len > ACEMQ_MAX_SHORTSTR)
			return "a header name is longer than 255 bytes";
		if (items[i].kind == WIRE_TABLE || items[i].kind == WIRE_ARRAY)
			problem = list_problem(items[i].value.list.items, items[i].value.list.count, depth + 1);
		if (problem != NULL)
			return problem;
	}
	return NULL;
}

const char *
wire_headers_problem(const WireTable *table)
{
	return list_problem(table->fields, table->count, 0);
}

static amqp_table_t build_table(const WireField *items, int count);
static amqp_array_t build_array(const WireField *items, int count);

static void
build_value(const WireField *field, amqp_field_value_t *value)
{
	value->kind = (uint8_t) field->kind;
	switch (field->kind)
	{
		case WIRE_STRING:
		case WIRE_BYTES:
			value->value.bytes.len = field->value.string.len;
			value->value.bytes.bytes = unconstify(char *, field->value.string.data);
			break;
		case WIRE_INT32:
			value->value.i32 = (int32_t) field->value.integer;
			break;
		case WIRE_INT64:
			value->value.i64 = field->value.integer;
			break;
		case WIRE_DOUBLE:
			value->value.f64 = field->value.number;
			break;
		case WIRE_BOOL:
			value->value.boolean = field->value.boolean;
			break;
		case WIRE_VOID:
			break;
		case WIRE_INT8:
			value->value.i8 = (int8_t) field->value.integer;
			break;
		case WIRE_UINT8:
			value->value.u8 = (uint8_t) field->value.integer;
			break;
		case WIRE_INT16:
			value->value.i16 = (int16_t) field->value.integer;
			break;
		case WIRE_UINT16:
			value->value.u16 = (uint16_t) field->value.integer;
			break;
		case WIRE_UINT32:
			value->value.u32 = (uint32_t) field->value.integer;
			break;
		case WIRE_UINT64:
		case WIRE_TIMESTAMP:
			value->value.u64 = field->value.big_unsigned;
			break;
		case WIRE_FLOAT:
			value->value.f32 = field->value.real;
			break;
		case WIRE_DECIMAL:
			value->value.decimal.decimals = field->value.decimal.scale;
			value->value.decimal.value = field->value.decimal.value;
			break;
		case WIRE_TABLE:
			value->value.table = build_table(field->value.list.items, field->value.list.count);
			break;
		case WIRE_ARRAY:
			value->value.array = build_array(field->value.list.items, field->value.list.count);
			break;
	}
}

static amqp_table_t
build_table(const WireField *items, int count)
{
	amqp_table_t table = amqp_empty_table;

	if (count == 0)
		return table;
	table.num_entries = count;
	table.entries = palloc(count * sizeof(amqp_table_entry_t));
	for (int i = 0; i < count; i++)
	{
		table.entries[i].key.len = items[i].name_len;
		table.entries[i].key.bytes = unconstify(char *, items[i].name);
		build_value(&items[i], &table.entries[i].value);
	}
	return table;
}

static amqp_array_t
build_array(const WireField *items, int count)
{
	amqp_array_t array = amqp_empty_array;

	if (count == 0)
		return array;
	array.num_entries = count;
	array.entries = palloc(count * sizeof(amqp_field_value_t));
	for (int i = 0; i < count; i++)
		build_value(&items[i], &array.entries[i]);
	return array;
}

amqp_table_t
wire_headers_build(const WireTable *table)
{
	return build_table(table->fields, table->count);
}
