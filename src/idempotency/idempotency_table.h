/*
 * idempotency_table.h
 *		The table acemq.idempotency, and what is known of a key right now.
 *
 * May depend on: acemq.h.
 */
#ifndef ACEMQ_IDEMPOTENCY_TABLE_H
#define ACEMQ_IDEMPOTENCY_TABLE_H

#include "base/acemq.h"

#include "executor/tuptable.h"
#include "utils/rel.h"
#include "utils/snapshot.h"
#include "utils/timestamp.h"

/* Columns in the order of the table, attribute number minus one.  The owner's own come after them. */
typedef enum IdempotencyColumn
{
	IDEMPOTENCY_KEY,
	IDEMPOTENCY_STATE,
	IDEMPOTENCY_CLAIMED_BY,
	IDEMPOTENCY_RECORDED_AT,
	IDEMPOTENCY_EXPIRES_AT,
	IDEMPOTENCY_COLUMNS
} IdempotencyColumn;

#define IDEMPOTENCY_CLAIMED   "CLAIMED"
#define IDEMPOTENCY_CONFIRMED "CONFIRMED"

/* How the owner of a claim begins that was made without one.  The session's UUID follows. */
#define IDEMPOTENCY_UNNAMED "acemq-session/"

typedef struct IdempotencyTable
{
	Relation rel;
	Oid primary_key;
	LOCKMODE lockmode;
	TupleTableSlot *row;        /* what was found last; as long as it is there, its place is not used for another row */
	struct RowWriter *inserter; /* see idempotency_expect_inserts(); NULL: none */
	bool ignores_expiry;        /* of a confirmed key, as a consumer does: see expired_keys.sql */
} IdempotencyTable;

/*
 * Open it; the lock is kept to the end of the transaction.  Error if there is
 * no such table, or if its first columns or its primary key are not ours.
 */
extern void idempotency_open(IdempotencyTable *table, LOCKMODE lockmode);
extern void idempotency_close(IdempotencyTable *table);

typedef enum IdempotencyLook
{
	LOOK_NOTHING,
	LOOK_BUSY,    /* a transaction that is open has written the row: nobody knows what will become of it */
	LOOK_CLAIMED, /* and the lease holds */
	LOOK_CONFIRMED /* and the retention holds, even if somebody is changing the row */,
	LOOK_EXPIRED
} IdempotencyLook;

/* The transaction that makes a row busy. */
typedef struct IdempotencyBusy
{
	TransactionId xid;
	uint32 speculative_token; /* not zero: it is only trying whether the key is free */
	ItemPointerData tid;
} IdempotencyBusy;

/*
 * What is known of the key: what is committed now, at every isolation level,
 * and what this transaction has done itself.  Neither waits nor writes.  The
 * last three leave the row in table->row; `busy` (may be NULL) is filled in for LOOK_BUSY.
 */
extern IdempotencyLook idempotency_look(IdempotencyTable *table, text *key, TimestampTz now, IdempotencyBusy *busy);

/* Of the row that is visible to an ordinary snapshot taken now: is it confirmed and not expired? */
extern bool idempotency_is_confirmed(IdempotencyTable *table, text *key, TimestampTz now);

/* A unique index of it on the key alone?  REINDEX CONCURRENTLY makes a second one for a while. */
extern bool idempotency_index_is_of_key(Relation table, Relation index);

/* Of table->row.  Without `owner`: is it a claim that was made without one? */
extern bool idempotency_row_is_claim_of(IdempotencyTable *table, const text *owner);

/* A copy of claimed_by in table->row, or NULL. */
extern text *idempotency_row_claimed_by(IdempotencyTable *table);

typedef struct IdempotencyState
{
	bool exists;
	bool in_force; /* its lease or retention has not ended */
	bool is_confirmed;
	TimestampTz recorded_at;
} IdempotencyState;

/* The state of table->row. */
extern IdempotencyState idempotency_row_state(IdempotencyTable *table, TimestampTz now);

/* The state of a key at the active snapshot. */
extern IdempotencyState idempotency_state(text *key);

typedef struct IdempotencyRow
{
	const char *state;
	const text *claimed_by; /* NULL: nobody */
	TimestampTz recorded_at;
	TimestampTz expires_at;
} IdempotencyRow;

typedef enum IdempotencyWrite
{
	WRITE_DONE,
	WRITE_LOST,      /* somebody else was there first; nothing was changed */
	WRITE_SUPPRESSED /* a trigger of the owner's did not let it happen */
} IdempotencyWrite;

/*
 * Let the following inserts share the executor's state, if the table allows it.
 * They are visible to idempotency_look() at once, but to statements only after
 * idempotency_end_inserts(), which must come before idempotency_close().
 */
extern void idempotency_expect_inserts(IdempotencyTable *table);
extern void idempotency_end_inserts(IdempotencyTable *table);

/* For a key that has no row.  Waits for nobody, unless the owner has put rules or forced policies on the table. */
extern IdempotencyWrite idempotency_insert(IdempotencyTable *table, const text *key, const IdempotencyRow *row);

/*
 * For the row that idempotency_look() has left in table->row.  `wait`: for
 * whoever is changing it; if not, that means WRITE_LOST.
 */
extern IdempotencyWrite idempotency_replace(IdempotencyTable *table, const text *key, const IdempotencyRow *row,
                                            bool wait);

#endif /* ACEMQ_IDEMPOTENCY_TABLE_H */
