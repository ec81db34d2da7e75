/*
 * outbox_schema.h
 *		Which added messages have a JSON schema, and what that adds to them.
 */
#ifndef ACEMQ_OUTBOX_SCHEMA_H
#define ACEMQ_OUTBOX_SCHEMA_H

#include "outbox_args.h"

/* Raises an error if the message breaks its schema.  Returns the message, or a copy with one more header. */
extern const OutboxMessage *outbox_schema_admit(const OutboxMessage *message);

#endif /* ACEMQ_OUTBOX_SCHEMA_H */
