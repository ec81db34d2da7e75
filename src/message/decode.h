/*
 * decode.h
 *		Undoing the compression and charset that a message declares.
 *
 * Pure, like received.h.  A result is palloc'd, or the input itself.
 */
#ifndef ACEMQ_DECODE_H
#define ACEMQ_DECODE_H

#include "received.h"

typedef enum Expansion
{
	EXPANSION_DONE, /* or not compressed */
	EXPANSION_DAMAGED,
	EXPANSION_TOO_LARGE /* *body is its beginning */
} Expansion;

/* Decompress *body to at most `limit` bytes. */
extern Expansion decode_compression(const Received *message, WireBytes *body, int limit);

/* Convert *body to UTF-8.  Returns NULL, or the name of the charset in which it is invalid. */
extern const char *decode_charset(const Received *message, WireBytes *body);

/* For a decoded body that is not JSON: a likely cause that a parser would not name, or NULL. */
extern const char *decode_diagnose(const Received *message, WireBytes body);

/* Does the content type say JSON?  If not, is it missing, or a default that clients also put on JSON? */
extern bool content_type_is_json(WireBytes content_type);
extern bool content_type_is_generic(WireBytes content_type);

/* Is it this media type, whatever its case and parameters? */
extern bool content_type_is(WireBytes content_type, const char *media_type);

#endif /* ACEMQ_DECODE_H */
