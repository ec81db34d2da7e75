/*
 * copy_store.h
 *		Where consumers put what they send: copies of deliveries, and replies.
 *
 * Implemented by bgworker/jobs/copy_store.c for the extension,
 * and by managed/consumer/copy_store.c for acemq-relay.
 */
#ifndef ACEMQ_COPY_STORE_H
#define ACEMQ_COPY_STORE_H

#include "message/received.h"

#include "utils/uuid.h"

/* How a transaction of a store has ended. */
typedef enum StoreResult
{
	STORE_DONE,
	STORE_LATER, /* a lock or an outage was in the way */
	STORE_FAILED
} StoreResult;

typedef enum CopyKind
{
	COPY_RETRY,
	COPY_DEAD_LETTER,
	COPY_PARKED,
	COPY_REPLY
} CopyKind;

/* Text is in the database encoding. */
typedef struct Copy
{
	CopyKind kind;
	const pg_uuid_t *consumer;
	const char *queue;       /* the consumer's */
	const Received *message; /* the original, or the request */
	WireBytes id;
	WireBytes properties; /* encoded */
	WireBytes body;
	int64 delay_us;

	/* Of a dead letter or parked message. */
	const text *key; /* its stored idempotency key, or NULL */
	const char *error;
	int sqlerrcode;      /* 0: none */
	const char *context; /* or NULL */
	const char *facts;   /* a JSON object with its cause: see acemq._dead_letter_add() */
	bool needs_row;      /* so it goes to the table, whatever the consumer's options have become */
	bool suspect;        /* reading its body may end the process */

	const char *retry_facts; /* of a retry, a JSON object for the outbox's column `headers`, or NULL */
} Copy;

/* Inside consumer_store_transact() or verdict_store_transact().  The transaction fails if this does. */
extern void copy_store_add(const Copy *copy);

/* The header x-acemq-origin of a reply, in UTF-8. */
extern const char *copy_store_origin(void);

#endif /* ACEMQ_COPY_STORE_H */
