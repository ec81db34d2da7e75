/*
 * parameter.h
 *		Parameters in PostgreSQL's binary format.  Text and bytea are just their bytes.
 */
#ifndef ACEMQ_PARAMETER_H
#define ACEMQ_PARAMETER_H

#include "wire/properties.h"

#include "lib/stringinfo.h"

/* Where an array has the number of its elements, and the first of them. */
#define ARRAY_COUNT_AT    12
#define ARRAY_ELEMENTS_AT 20

static inline WireBytes
parameter_of(StringInfo buffer)
{
	return (WireBytes){buffer->data, buffer->len};
}

/* A palloc'd copy, which is never absent. */
static inline WireBytes
parameter_copy(WireBytes bytes)
{
	return (WireBytes){memcpy(palloc(bytes.len), bytes.len > 0 ? bytes.data : "", bytes.len), bytes.len};
}

/* A bigint or a timestamp. */
static inline WireBytes
parameter_int(int64 value)
{
	char *bytes = palloc(sizeof(int64));

	(void) big_endian_put(bytes, value, sizeof(int64));
	return (WireBytes){bytes, sizeof(int64)};
}

static inline void
parameter_append_int(StringInfo out, int64 value, int width)
{
	enlargeStringInfo(out, width);
	(void) big_endian_put(out->data + out->len, value, width);
	out->len += width;
}

/* An interval is its microseconds, days and months. */
static inline WireBytes
parameter_interval(int64 microseconds)
{
	StringInfo out = makeStringInfo();

	parameter_append_int(out, microseconds, 8);
	parameter_append_int(out, 0, 4);
	parameter_append_int(out, 0, 4);
	return parameter_of(out);
}

/* A value with its length, as in a row or an array. */
static inline void
parameter_append(StringInfo out, WireBytes value)
{
	parameter_append_int(out, value.data != NULL ? value.len : -1, 4);
	if (value.len > 0)
		appendBinaryStringInfo(out, value.data, value.len);
}

/* An array of one dimension, without elements so far. */
static inline StringInfo
parameter_array(Oid element_type)
{
	const int64 header[] = {1, 0, element_type, 0, 1};
	StringInfo array = makeStringInfo();

	for (int i = 0; i < lengthof(header); i++)
		parameter_append_int(array, header[i], 4);
	return array;
}

static inline void
parameter_array_add(StringInfo array, WireBytes element)
{
	(void) big_endian_put(array->data + ARRAY_COUNT_AT, big_endian_get(array->data + ARRAY_COUNT_AT, 4) + 1, 4);
	parameter_append(array, element);
}

/* The element of an array that has only one, which is not null. */
static inline WireBytes
parameter_only_element(StringInfo array)
{
	int start = ARRAY_ELEMENTS_AT + (int) sizeof(int32);

	return (WireBytes){array->data + start, array->len - start};
}

/* Whatever was appended since the null that ends at `start` becomes its value. */
static inline void
parameter_fill_null(StringInfo out, int start)
{
	(void) big_endian_put(out->data + start - 4, out->len - start, 4);
}

#endif /* ACEMQ_PARAMETER_H */
