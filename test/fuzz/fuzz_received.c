/*
 * fuzz_received.c
 *		Encoded properties: the envelope read from them, and their copies.
 */
#include "input.h"

#include "message/copy.h"

static bool
same(WireBytes a, WireBytes b)
{
	return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

/* Read a copy as its next consumer would, and compare it with the original. */
static Received
read_copy(const Received *message, WireBytes encoded)
{
	Received copy;

	MUST(encoded.data != NULL);
	received_read(&copy, wire_bytes(""), wire_bytes("queue"), encoded, message->body);
	MUST(copy.properties.user_id.data == NULL && copy.properties.expiration.data == NULL);
	MUST(same(copy.properties.content_type, message->properties.content_type));
	if (message->unreadable)
		return copy;
	MUST(!copy.unreadable && received_text(&copy, "CC").data == NULL && copy.stream_offset == -1);
	MUST(same(copy.id, message->id) && same(copy.type, message->type) && copy.version == message->version);
	MUST(same(copy.correlation_id, message->correlation_id) && same(copy.reply_to, message->reply_to));
	MUST(same(copy.exchange, message->exchange) && same(copy.routing_key, message->routing_key));
	return copy;
}

void
fuzz_one(Input *input)
{
	const char *exchange = input_byte(input) % 2 == 0 ? "" : "exchange";
	Size len;
	const char *bytes = input_bytes(input, input->left, &len);
	Received message;
	Received retry;
	Received dead;

	received_read(&message, wire_bytes(exchange), wire_bytes("key"), (WireBytes){bytes, (int) len}, WIRE_ABSENT);
	MUST(message.attempt >= 1 && message.version >= 1 && message.type.len > 0);

	dead = read_copy(&message, copy_for_set_aside(&message, "why"));
	if (message.unreadable)
		return;
	MUST(wire_bytes_equal(dead.error, "why") && dead.attempt == message.attempt);
	retry = read_copy(&message, copy_for_retry(&message, 7));
	MUST(retry.attempt == 7 && retry.first_seen == message.first_seen);
}
