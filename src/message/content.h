/*
 * content.h
 *		A received message as SQL values: its body and payload, and acemq.message.
 */
#ifndef ACEMQ_CONTENT_H
#define ACEMQ_CONTENT_H

#include "host/content_reader.h"

/* The step between content_open() and content_parse().  It runs user code, and raises the errors of a store. */
extern void content_fetch(Content *content);

/* All three steps. */
extern void content_read(const Received *message, Content *content);

/* UTF-8 bytes as jsonb, or NULL with the reason in *problem. */
extern Jsonb *content_parse_json(WireBytes json, const char **problem);

/* The OID of acemq.message, or of another type of the extension; needs no privilege on the schema. */
extern Oid message_type(void);
extern Oid message_schema_type(const char *name);

/*
 * `queue` is in the database encoding, or NULL.  `content` may be NULL: then it
 * is read here, and a store that fails only causes a warning.
 */
extern Datum message_value(const Received *message, const Content *content, const char *queue, bool redelivered);

#endif /* ACEMQ_CONTENT_H */
