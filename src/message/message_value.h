/*
 * message_value.h
 *		A received message as a value of type acemq.message.
 *
 * In a transaction.  No content raises an error.
 */
#ifndef ACEMQ_MESSAGE_VALUE_H
#define ACEMQ_MESSAGE_VALUE_H

#include "content.h"

/* The OID of acemq.message, or of another type of the extension; needs no privilege on the schema. */
extern Oid message_type(void);
extern Oid message_schema_type(const char *name);

/* `queue` is in the database encoding, or NULL.  `content` may be NULL: then it is read here. */
extern Datum message_value(const Received *message, const Content *content, const char *queue, bool redelivered);

#endif /* ACEMQ_MESSAGE_VALUE_H */
