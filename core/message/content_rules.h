/*
 * content_rules.h
 *		How a body is read, and which headers and properties a handler sees.
 */
#ifndef ACEMQ_CONTENT_RULES_H
#define ACEMQ_CONTENT_RULES_H

#include "received.h"

#include "utils/jsonb.h"

#define AVRO_CONTENT_TYPE "application/vnd.acemq.avro"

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
 * is not there from the shared stores (the extension's content_fetch()), and
 * parse the body.  No content raises an error.  The steps need a transaction
 * and a snapshot if content_needs_transaction().
 */
extern void content_open(const Received *message, Content *content);
extern void content_parse(const Received *message, Content *content);

/* The last step for a message that may have ended a process.  Parsing may do that, so a large body gets no payload. */
extern void content_parse_if_small(const Received *message, Content *content);

/* Add the message's content type and encoding to content->problem, if there is one. */
extern void content_name_labels(const Received *message, Content *content);

/* The headers that are not reserved.  Pure. */
extern WireTable message_header_table(const Received *message);

/* The basic properties that are set, and the route of a pipeline, by their names in acemq.message.  Pure. */
extern WireTable message_property_table(const Received *message);

#endif /* ACEMQ_CONTENT_RULES_H */
