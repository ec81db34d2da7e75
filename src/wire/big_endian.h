/*
 * big_endian.h
 *		Unsigned integers of up to eight bytes in network byte order, unaligned.
 */
#ifndef ACEMQ_BIG_ENDIAN_H
#define ACEMQ_BIG_ENDIAN_H

#include "base/acemq.h"

static inline uint64
big_endian_get(const char *in, int width)
{
	uint64 value = 0;

	for (int i = 0; i < width; i++)
		value = (value << 8) | (uint8) in[i];
	return value;
}

/* Returns the position after the number. */
static inline char *
big_endian_put(char *out, uint64 value, int width)
{
	for (int shift = 8 * (width - 1); shift >= 0; shift -= 8)
		*out++ = (char) (value >> shift);
	return out;
}

#endif /* ACEMQ_BIG_ENDIAN_H */
