/*
 * outbox_context.h
 *		What a message added inside a handler inherits from the message being handled.
 */
#ifndef ACEMQ_OUTBOX_CONTEXT_H
#define ACEMQ_OUTBOX_CONTEXT_H

#include "outbox_args.h"

/* In the database encoding.  NULL or empty: nothing to inherit. */
typedef struct OutboxContext
{
	const char *correlation_id;
	const char *causation_id; /* the id of the message being handled */
	const char *traceparent;
	const char *tracestate;
} OutboxContext;

/*
 * Nothing is copied: the struct and its strings must live until the next call.
 * Pass NULL once the transaction has ended (deferred triggers inherit too).
 */
extern void outbox_context_set(const OutboxContext *context);

/* Fill in what the caller has not given. */
extern void outbox_context_inherit(OutboxMessage *message);

#endif /* ACEMQ_OUTBOX_CONTEXT_H */
