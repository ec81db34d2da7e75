/*
 * reply.h
 *		A responder's replies, added to the outbox in the current transaction.
 */
#ifndef ACEMQ_HANDLER_REPLY_H
#define ACEMQ_HANDLER_REPLY_H

#include "attempt.h"
#include "host/copy_store.h"

/* An absent body is JSON null, or names the error.  `error` (UTF-8) is NULL unless the responder has failed. */
extern Copy reply_make(const Attempt *attempt, WireBytes body, const char *content_type, const char *error);
extern void reply_add(const Attempt *attempt, WireBytes body, const char *content_type, const char *error);

#endif /* ACEMQ_HANDLER_REPLY_H */
