/*
 * outbox_table.h
 *		The outbox table as this backend finds it: its columns, and whether
 *		rows may be put into it without the executor.
 *
 * May depend on: compat.h.
 */
#ifndef ACEMQ_OUTBOX_TABLE_H
#define ACEMQ_OUTBOX_TABLE_H

#include "base/acemq.h"

#include "nodes/execnodes.h"
#include "utils/rel.h"

/* Columns in the order of the table, attribute number minus one. */
typedef enum OutboxColumn
{
	OUTBOX_ID,
	OUTBOX_CREATED_AT,
	OUTBOX_ATTEMPTS,
	OUTBOX_VERSION,
	OUTBOX_PERSISTENT,
	OUTBOX_CALLER_ID,
	OUTBOX_MESSAGE_ID,
	OUTBOX_EXCHANGE,
	OUTBOX_ROUTING_KEY,
	OUTBOX_CONTENT_TYPE,
	OUTBOX_BODY,
	OUTBOX_HEADERS,
	OUTBOX_TYPE,
	OUTBOX_ORIGIN,
	OUTBOX_CORRELATION_ID,
	OUTBOX_CAUSATION_ID,
	OUTBOX_REPLY_TO,
	OUTBOX_ORDERING_KEY,
	OUTBOX_EXPIRATION,
	OUTBOX_PRIORITY,
	OUTBOX_NOT_BEFORE,
	OUTBOX_LADDER_DUE_AT,
	OUTBOX_NEXT_ATTEMPT_AT,
	OUTBOX_RETIRED_AT,
	OUTBOX_PUBLISHED_AT,
	OUTBOX_LEASED_UNTIL,
	OUTBOX_LEASED_BY,
	OUTBOX_LAST_ERROR,
	OUTBOX_PROPERTIES,
	OUTBOX_MANDATORY,
	OUTBOX_COLUMNS
} OutboxColumn;

/*
 * A consumer's retry, dead letter, reply or hop.  Rows of outbox_add_raw() have
 * properties too, and are the only ones that set `mandatory` to true.
 */
#define OUTBOX_IS_COPY "(properties IS NOT NULL AND mandatory IS NOT TRUE)"
/* A LIKE pattern that every generated message id matches.  The index outbox_inserted_id has it too. */
#define OUTBOX_GENERATED_ID "________-____-4___-____-____________"
/* One that the broker has refused: the predicate of the index outbox_stuck. */
#define OUTBOX_IS_STUCK OUTBOX_IS_COPY " AND last_error IS NOT NULL AND retired_at IS NULL AND published_at IS NULL"

/*
 * Rows without a message id of the caller's, by what decides in which partial
 * indexes they belong.
 */
#define ROW_ORDERED 1 /* bit: ordering_key is given */
#define ROW_DELAYED 2 /* bit: not_before is given */
#define ROW_CLASSES 4

#define OUTBOX_MAX_INDEXES 16

typedef struct OutboxIndex
{
	Oid relid;
	bool holds[ROW_CLASSES];
	IndexInfo *info;
} OutboxIndex;

typedef struct OutboxShape
{
	bool direct[ROW_CLASSES]; /* such a row may go straight into the heap and into the indexes that hold it */
	Oid sequence;
	int nindexes;
	OutboxIndex indexes[OUTBOX_MAX_INDEXES];
} OutboxShape;

/*
 * Open acemq.outbox with RowExclusiveLock, which is kept to the end of the
 * transaction.  Error if there is no such table.
 *
 * *shape is valid until the next call.  A row that may go straight into the table
 * runs no function that could make one: no trigger, no expression or predicate of an index.
 */
extern Relation outbox_table_open(const OutboxShape **shape);

/*
 * Error (55000) unless every column of ours is there, by name, with a type that
 * is read as what we take it for.  The lock is kept, NoLock means that the caller
 * has one: as long as it is held, no statement finds other columns.
 */
extern void outbox_table_lock_columns(LOCKMODE lock);
/* The same of the open table, and its primary key, by which it can be scanned in order of id without the executor. */
extern Relation outbox_table_open_key(Relation rel);

#endif /* ACEMQ_OUTBOX_TABLE_H */
