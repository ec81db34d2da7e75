/*
 * reply.h
 *		A responder's replies, added to the outbox in the current transaction.
 */
#ifndef ACEMQ_HANDLER_REPLY_H
#define ACEMQ_HANDLER_REPLY_H

#include "message/received.h"

/* Why this request cannot be answered, or NULL if it can. */
extern const char *reply_obstacle(const Received *request);

/* An absent body is JSON null, or names the error.  `error` (UTF-8) is NULL unless the responder has failed. */
extern void reply_add(const Received *request, WireBytes body, const char *content_type, const char *error);

#endif /* ACEMQ_HANDLER_REPLY_H */
