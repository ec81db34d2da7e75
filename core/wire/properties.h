/*
 * properties.h
 *		Reading, editing and writing the encoded properties of a message.
 *
 * Encoded properties are the bytes of an AMQP content header from the property
 * flags on.  The headers stay encoded, so an edit keeps every other header byte
 * for byte, however deeply it is nested.  Any input is safe, and no function
 * raises an error other than out of memory.
 */
#ifndef ACEMQ_PROPERTIES_H
#define ACEMQ_PROPERTIES_H

#include "wire_fields.h"

/* Encoded properties must fit into one frame: 128 kB, unless the broker asks for less. */
#define PROPERTIES_MAX_SIZE (131072 - 20)

#define PROPERTIES_PERSISTENT 2 /* delivery_mode */

/* Arbitrary bytes, not terminated.  data == NULL means absent. */
typedef struct WireBytes
{
	const char *data;
	int len;
} WireBytes;

#define WIRE_ABSENT ((WireBytes){NULL, 0})

/* To edit a property, assign to its field. */
typedef struct WireProperties
{
	WireBytes content_type;
	WireBytes content_encoding;
	WireBytes headers; /* the encoded entries of the table, without its length */
	int delivery_mode; /* -1: absent */
	int priority;      /* -1: absent */
	WireBytes correlation_id;
	WireBytes reply_to;
	WireBytes expiration;
	WireBytes message_id;
	bool has_timestamp;
	uint64 timestamp; /* seconds since 1970 */
	WireBytes type;
	WireBytes user_id;
	WireBytes app_id;
	WireBytes cluster_id;
} WireProperties;

/* The bytes of a C string; absent for NULL. */
extern WireBytes wire_bytes(const char *text);
extern bool wire_bytes_equal(WireBytes bytes, const char *text);

/* Make every property absent. */
extern void properties_init(WireProperties *properties);

/*
 * Allocates nothing: the result points into `data`.  Does not look inside the
 * headers.  False, with every property absent, if the bytes are malformed.
 */
[[nodiscard]] extern bool properties_read(const char *data, Size len, WireProperties *properties);

/* Palloc'd.  Absent if a short string exceeds 255 bytes or the result PROPERTIES_MAX_SIZE. */
extern WireBytes properties_write(const WireProperties *properties);

/*
 * Decode all headers; names and strings point into the encoded bytes.  False,
 * with an empty table, if they are malformed or nested deeper than
 * ACEMQ_MAX_HEADER_DEPTH.
 */
[[nodiscard]] extern bool properties_decode_headers(const WireProperties *properties, WireTable *table);

/* How many fields that would decode, nested ones included; -1 if it would fail. */
extern int properties_count_fields(const WireProperties *properties);

/* The first header of this name.  Allocates nothing, so a table or array comes without its items. */
[[nodiscard]] extern bool properties_find_header(const WireProperties *properties, const char *name, WireField *field);

/*
 * Add headers, replacing those of the same name, or remove one.  The new
 * properties->headers is palloc'd.  Entries from a malformed one on are kept as
 * they are.  Names have at most 255 bytes.
 */
extern void properties_set_headers(WireProperties *properties, const WireTable *headers);
extern void properties_remove_header(WireProperties *properties, const char *name);

/* Names what properties_fit() has left out, separated by commas. */
#define HEADER_OMITTED "acemq-omitted-headers"

/*
 * Leave out the largest headers until the encoded properties take at most
 * `max_size` bytes, which is 4,000 or more.  AceMQ's own headers go last: false
 * if the others were not enough.
 */
[[nodiscard]] extern bool properties_fit(WireProperties *properties, int max_size);

#endif /* ACEMQ_PROPERTIES_H */
