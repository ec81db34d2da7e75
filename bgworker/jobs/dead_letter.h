/*
 * dead_letter.h
 *		Storing a message that a consumer has given up on in acemq.dead_letter.
 */
#ifndef ACEMQ_DEAD_LETTER_H
#define ACEMQ_DEAD_LETTER_H

#include "host/copy_store.h"

#include "utils/array.h"

/* In a transaction with a snapshot.  False if the consumer keeps its dead letters in queues, or has been dropped. */
[[nodiscard]] extern bool dead_letter_add(const Copy *letter);

/* In a handler's transaction that has written these idempotency keys: delete the consumer's rows that have them. */
extern void dead_letter_settle(const char *consumer, ArrayBuildState *keys);

#endif /* ACEMQ_DEAD_LETTER_H */
