/*
 * fuzz_decode.c
 *		Compressions and charsets.  An input is a line each for content type and
 *		content encoding, and then the body.
 */
#include "input.h"

#include "message/decode.h"

#include "mb/pg_wchar.h"

#include <zlib.h>

#define LIMIT 10000

static WireBytes
take_bytes(Input *input, Size len)
{
	const char *bytes = input_bytes(input, len, &len);

	return (WireBytes){bytes, (int) len};
}

static WireBytes
take_line(Input *input)
{
	const uint8 *end = memchr(input->data, '\n', input->left);
	WireBytes line = take_bytes(input, end != NULL ? end - input->data : 0);

	(void) input_byte(input);
	return line.len > 0 ? line : WIRE_ABSENT;
}

/* What zlib compresses comes back whole, at exactly its size and never from a part. */
static void
check_round_trip(WireBytes plain)
{
	Received message = {.properties.content_encoding = wire_bytes("deflate")};
	uLongf len = compressBound(plain.len);
	char *packed = palloc(len);
	WireBytes body;

	MUST(compress((Bytef *) packed, &len, (const Bytef *) plain.data, plain.len) == Z_OK);
	body = (WireBytes){packed, (int) len};
	MUST(decode_compression(&message, &body, plain.len) == EXPANSION_DONE);
	MUST(body.len == plain.len && memcmp(body.data, plain.data, plain.len) == 0);
	MUST(decode_compression(&message, &(WireBytes){packed, (int) len - 1}, plain.len) == EXPANSION_DAMAGED);
	MUST(plain.len == 0 ||
	     decode_compression(&message, &(WireBytes){packed, (int) len}, plain.len - 1) == EXPANSION_TOO_LARGE);
}

void
fuzz_one(Input *input)
{
	Received message = {0};
	WireBytes body;
	WireBytes text;

	message.properties.content_type = take_line(input);
	message.properties.content_encoding = take_line(input);
	message.body = body = take_bytes(input, input->left);
	MUST(!content_type_is_json(message.properties.content_type) ||
	     !content_type_is_generic(message.properties.content_type));
	if (decode_compression(&message, &body, LIMIT) != EXPANSION_DONE)
		return;
	MUST(body.len <= LIMIT || body.data == message.body.data);
	check_round_trip(body);

	text = body;
	if (decode_charset(&message, &text) == NULL && text.data != body.data)
		MUST(pg_verify_mbstr(PG_UTF8, text.data, (int) strnlen(text.data, text.len), true));
	MUST(decode_diagnose(&message, text) != NULL || text.len > 0);
}
