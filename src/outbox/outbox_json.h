/*
 * outbox_json.h
 *		The JSON that a receiver will find in an added message.
 */
#ifndef ACEMQ_OUTBOX_JSON_H
#define ACEMQ_OUTBOX_JSON_H

#include "outbox_args.h"

#include "wire/properties.h"

extern bool outbox_has_header(const OutboxMessage *message, const char *name);
extern bool outbox_is_labelled_json(const OutboxMessage *message);

/* The UTF-8 that must fit the message's schema.  Absent if the body is not JSON, or is left to the receiver. */
extern WireBytes outbox_json_to_check(const OutboxMessage *message);

#endif /* ACEMQ_OUTBOX_JSON_H */
