/*
 * message.c
 *		A message in the terms of the protocol: its method, properties and
 *		frames.
 *
 * May depend on: message.h, big_endian.h.
 */
#include "message.h"

#include "wire/big_endian.h"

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
