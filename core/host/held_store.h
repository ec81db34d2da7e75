/*
 * held_store.h
 *		The rows in which the messages of held keys wait.
 *
 * The requests are JSON in the database encoding.  sql/common/failure/held.sql and
 * held_read.sql describe them.
 *
 * Implemented by bgworker/jobs/dead_letter.c and bgworker/receiver/consumer_store.c for the
 * extension, and by managed/consumer/copy_store.c and managed/consumer/consumer_store.c for acemq-relay.
 */
#ifndef ACEMQ_HELD_STORE_H
#define ACEMQ_HELD_STORE_H

#include "copy_store.h"

/* The negative values of HeldRow.wait_us. */
#define HELD_NO_MORE        (-1)
#define HELD_BY_DEAD_LETTER (-2)
#define HELD_LIST_AGAIN     (-3) /* the only row of a list that has changed rows instead; its id is the next `before` */

/*
 * A row of acemq._held_read(): a message, or with the id 0 the state of a lane.  A list has
 * only states.  In a fetch, the messages of each lane are followed by its state after them.
 */
typedef struct HeldRow
{
	uint64 lane;
	int64 id;
	int64 wait_us; /* until this message, or the lane's next one, is due */
	int32 retries;
	TimestampTz received_at;
	TimestampTz expires_at;
	WireBytes exchange;
	WireBytes routing_key;
	WireBytes properties;
	WireBytes body;
} HeldRow;

typedef struct HeldRows
{
	HeldRow *rows;
	int count;
} HeldRows;

/* Call acemq._held_read() in a transaction of its own, which need not be durable.  The rows are palloc'd. */
[[nodiscard]] extern StoreResult held_store_read(const pg_uuid_t *consumer, const char *request, HeldRows *result,
                                                 const char **error);

/* Call acemq._held_write(), inside consumer_store_transact() or verdict_store_transact(). */
extern void held_store_write(const pg_uuid_t *consumer, const char *request, WireBytes bytes);

#endif /* ACEMQ_HELD_STORE_H */
