/*
 * content.h
 *		A received message as SQL values: its body and payload, and acemq.message.
 *
 * content_rules.c is shared with acemq-relay.  What needs the database is in
 * content.c, and as far as the program needs it in managed/content.c.
 */
#ifndef ACEMQ_CONTENT_H
#define ACEMQ_CONTENT_H

#include "message/received.h"

#include "utils/jsonb.h"

typedef struct Content
{
	WireBytes body;      /* never decompressed; as received, if a claim check could not be redeemed */
	Jsonb *payload;      /* NULL unless it is JSON or Avro */
	WireBytes json;      /* what acemq-relay has in its place: UTF-8, which the server has yet to parse */
	const char *problem; /* why there is no payload; database encoding */
	const char *claim;   /* the key of a claim check that has not been found */
	bool undecodable;    /* it should have a payload and has none, or its claim check is not redeemed */
	bool too_large;      /* for a setting or for this process's memory */
	bool failed_avro;    /* a later attempt may succeed, once the schema is imported */
} Content;

/*
 * Reading has three steps: redeem a claim check from the table, fetch one that
 * is not there from the shared stores, and parse the body.  No content raises
 * an error, but content_fetch() runs user code and raises the errors of a store.
 * They need a transaction and a snapshot if content_needs_transaction().
 */
extern void content_open(const Received *message, Content *content);
extern void content_fetch(Content *content);
extern void content_parse(const Received *message, Content *content);
extern bool content_needs_transaction(const Received *message);

/* In place of content_parse(): read the body as JSON whatever its content type. */
extern void content_parse_as_json(const Received *message, Content *content);

/* The parts of those steps: look content->claim up in the table; read the body as Avro. */
extern void content_redeem(Content *content);
extern void content_parse_as_avro(const Received *message, Content *content);

/* Decompress a body within the limits, and for JSON also convert it to UTF-8.  Return NULL, or the problem. */
extern const char *content_unpack(const Received *message, WireBytes *bytes, bool *too_large);
extern const char *content_decode_json(const Received *message, WireBytes *bytes, bool *too_large);

/* Add the message's content type and encoding to content->problem, if there is one. */
extern void content_name_labels(const Received *message, Content *content);

/* Does it begin like a JSON object, array or string? */
extern bool content_resembles_json(WireBytes bytes);

/* A field of the payload as text, like #>>; NULL if it is missing, null or empty. */
extern char *content_field(const Content *content, char *const *path, int depth);

/* All three steps. */
extern void content_read(const Received *message, Content *content);

/* UTF-8 bytes as jsonb, or NULL with the reason in *problem. */
extern Jsonb *content_parse_json(WireBytes json, const char **problem);

/* The headers that are not reserved.  Pure. */
extern WireTable message_header_table(const Received *message);

/* The basic properties that are set, and the route of a pipeline, by their names in acemq.message.  Pure. */
extern WireTable message_property_table(const Received *message);

/* The OID of acemq.message, or of another type of the extension; needs no privilege on the schema. */
extern Oid message_type(void);
extern Oid message_schema_type(const char *name);

/*
 * `queue` is in the database encoding, or NULL.  `content` may be NULL: then it
 * is read here, and a store that fails only causes a warning.
 */
extern Datum message_value(const Received *message, const Content *content, const char *queue, bool redelivered);

#endif /* ACEMQ_CONTENT_H */
