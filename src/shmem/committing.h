/*
 * committing.h
 *		The outbox ids of transactions that are committing, or prepared.
 */
#ifndef ACEMQ_COMMITTING_H
#define ACEMQ_COMMITTING_H

#include "stats/slot.h"

#include "utils/snapshot.h"

/* A transaction that runs for long between others' rows keeps its ids in that many ranges at most. */
#define TRANSACTION_RANGES 16

typedef struct TransactionRows
{
	Oid database;
	int nranges;
	AcemqRange ranges[TRANSACTION_RANGES];
} TransactionRows;

typedef void (*RowsReader)(const TransactionRows *rows);

/* For the shmem hooks. */
extern Size committing_memory_size(void);
extern void committing_make_memory(void);

/* List this transaction before its commit, and remove it once it has reported or aborted.  Neither raises an error. */
extern void committing_begin(const AcemqRange *ranges, int nranges);
extern void committing_end(void);

/* List this transaction, which has just been prepared.  If an ended one has to give way, `displaced` gets it first. */
extern void committing_prepared(const AcemqRange *ranges, int nranges, RowsReader displaced);

/* For the worker: remove this database's transactions that have ended for the snapshot, and pass them to `reader`. */
extern void committing_take_ended(Snapshot snapshot, RowsReader reader);
extern bool committing_lists(TransactionId xid);

#endif /* ACEMQ_COMMITTING_H */
