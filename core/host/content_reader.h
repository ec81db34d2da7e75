/*
 * content_reader.h
 *		The parts of reading a body that need the database or a JSON parser.
 *
 * Implemented by src/message/content.c for the extension,
 * and by managed/consumer/content.c and managed/consumer/consumers.c for acemq-relay.
 */
#ifndef ACEMQ_CONTENT_READER_H
#define ACEMQ_CONTENT_READER_H

#include "message/content_rules.h"

/* Do the steps of reading this message need a transaction and a snapshot? */
extern bool content_needs_transaction(const Received *message);

/* In place of content_parse(): read the body as JSON whatever its content type. */
extern void content_parse_as_json(const Received *message, Content *content);

/* The parts of those steps: look content->claim up in the table; read the body as Avro. */
extern void content_redeem(Content *content);
extern void content_parse_as_avro(const Received *message, Content *content);

/* Are messages of this type checked against a JSON schema? */
extern bool content_has_schema(const Received *message);

/* A field of the payload as text, like #>>; NULL if it is missing, null or empty. */
extern char *content_field(const Content *content, char *const *path, int depth);

/* A field of an Avro payload as JSON in UTF-8, as json_field() would find it; absent if it is missing. */
extern WireBytes content_field_as_json(const Content *content, char *const *path, int depth);

#endif /* ACEMQ_CONTENT_READER_H */
