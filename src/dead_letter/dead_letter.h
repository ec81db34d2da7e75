/*
 * dead_letter.h
 *		Storing a message that a consumer has given up on in acemq.dead_letter.
 */
#ifndef ACEMQ_DEAD_LETTER_H
#define ACEMQ_DEAD_LETTER_H

#include "message/received.h"

#include "utils/array.h"
#include "utils/uuid.h"

/* Text is in the database encoding. */
typedef struct DeadLetter
{
	const pg_uuid_t *consumer;
	const char *queue;
	const Received *message;
	const text *key;      /* as acemq.idempotency would hold it, or NULL */
	WireBytes properties; /* of the copy that would go to the dead-letter or parked queue */
	bool parked;
	bool suspect; /* reading it may have ended a process, or would hold up the worker */
	const char *error;
	int sqlerrcode;      /* 0: none */
	const char *context; /* or NULL */
} DeadLetter;

/* In a transaction with a snapshot.  False if the consumer keeps its dead letters in queues, or has been dropped. */
extern bool dead_letter_add(const DeadLetter *letter);

/* In a handler's transaction that has written these idempotency keys: delete the consumer's rows that have them. */
extern void dead_letter_settle(const char *consumer, ArrayBuildState *keys);

#endif /* ACEMQ_DEAD_LETTER_H */
