/*
 * decode.h
 *		Undoing the compression and charset that a message declares.
 *
 * Pure, like received.h.  A result is palloc'd, or the input itself.
 */
#ifndef ACEMQ_DECODE_H
#define ACEMQ_DECODE_H

#include "received.h"
#include "wire/label.h"

typedef enum Expansion
{
	EXPANSION_DONE, /* or not compressed */
	EXPANSION_DAMAGED,
	EXPANSION_TOO_LARGE /* *body is its beginning */
} Expansion;

/* Decompress *body to at most `limit` bytes. */
[[nodiscard]] extern Expansion decode_compression(const Received *message, WireBytes *body, int limit);

/* Convert *body to UTF-8.  Returns NULL, or the name of the charset in which it is invalid. */
[[nodiscard]] extern const char *decode_charset(const Received *message, WireBytes *body);

/* For a decoded body that is not JSON: a likely cause that a parser would not name, or NULL. */
extern const char *decode_diagnose(const Received *message, WireBytes body);

#endif /* ACEMQ_DECODE_H */
