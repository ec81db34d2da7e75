/*
 * unpack.h
 *		A body as the bytes that a host parses, within the limits of the settings.
 */
#ifndef ACEMQ_UNPACK_H
#define ACEMQ_UNPACK_H

#include "received.h"

/* Decompress a body within the limits, and for JSON also convert it to UTF-8.  Return NULL, or the problem. */
[[nodiscard]] extern const char *content_unpack(const Received *message, WireBytes *bytes, bool *too_large);
[[nodiscard]] extern const char *content_decode_json(const Received *message, WireBytes *bytes, bool *too_large);

/* Does it begin like a JSON object, array or string? */
extern bool content_resembles_json(WireBytes bytes);

#endif /* ACEMQ_UNPACK_H */
