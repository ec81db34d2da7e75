/*
 * content.h
 *		A received message as SQL values: its body and payload, and acemq.message.
 */
#ifndef ACEMQ_CONTENT_H
#define ACEMQ_CONTENT_H

#include "received.h"

#include "utils/jsonb.h"

typedef struct Content
{
	WireBytes body;      /* as received, if a claim check could not be redeemed */
	Jsonb *payload;      /* NULL unless it is JSON */
	const char *problem; /* why there is no payload; database encoding */
	bool undecodable;    /* labelled JSON and is not, or a claim check that could not be redeemed */
} Content;

/* No content raises an error.  Needs a transaction and a snapshot if content_needs_transaction(). */
extern void content_read(const Received *message, Content *content);
extern bool content_needs_transaction(const Received *message);

/* UTF-8 bytes as jsonb, or NULL with the reason in *problem. */
extern Jsonb *content_parse_json(WireBytes json, const char **problem);

/* The OID of acemq.message, or of another type of the extension; needs no privilege on the schema. */
extern Oid message_type(void);
extern Oid message_schema_type(const char *name);

/* `queue` is in the database encoding, or NULL.  `content` may be NULL: then it is read here. */
extern Datum message_value(const Received *message, const Content *content, const char *queue, bool redelivered);

#endif /* ACEMQ_CONTENT_H */
