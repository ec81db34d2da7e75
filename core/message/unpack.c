/*
 * unpack.c
 *		A body as the bytes that a host parses, within the limits of the settings.
 */
#include "unpack.h"

#include "config/settings.h"
#include "decode.h"

const char *
content_unpack(const Received *message, WireBytes *bytes, bool *too_large)
{
	Expansion expansion = decode_compression(message, bytes, acemq_max_body_size * 1024);

	*too_large =
	    expansion == EXPANSION_TOO_LARGE || (expansion == EXPANSION_DONE && bytes->len > acemq_max_payload_size * 1024);
	if (expansion == EXPANSION_DAMAGED)
		return "the compressed body is damaged or incomplete";
	if (expansion == EXPANSION_TOO_LARGE)
		return psprintf("the compressed body expands beyond acemq.max_body_size (%d kB)", acemq_max_body_size);
	if (*too_large)
		return psprintf("the body has %d bytes, more than acemq.max_payload_size (%d kB)", bytes->len,
		                acemq_max_payload_size);
	return NULL;
}

const char *
content_decode_json(const Received *message, WireBytes *bytes, bool *too_large)
{
	const char *problem = content_unpack(message, bytes, too_large);
	const char *charset = problem == NULL ? decode_charset(message, bytes) : NULL;

	return charset != NULL ? psprintf("the body could not be converted from %s", charset) : problem;
}

/* Skips byte order marks and the zeros of UTF-16. */
bool
content_resembles_json(WireBytes bytes)
{
	for (int i = 0; i < bytes.len; i++)
	{
		char c = bytes.data[i];

		if (c == '\0' ? i > 2 : strchr(" \t\r\n\xfe\xff" UTF8_BOM, c) == NULL)
			return c == '{' || c == '[' || c == '"';
	}
	return true;
}
