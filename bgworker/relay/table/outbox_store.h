/*
 * outbox_store.h
 *		The relay's statements: reading rows, settling them, writing down
 *		failed attempts.  All of them run inside db_run().
 *
 * Database column: knows no broker and no lane.
 * May depend on: db.h, outbox_row.h.
 */
#ifndef ACEMQ_OUTBOX_STORE_H
#define ACEMQ_OUTBOX_STORE_H

#include "outbox_row.h"
#include "process/db.h"

/*
 * With this condition, only the index on lanes gives ORDER BY ordering_key, id.  With a plain
 * equality the primary key does too, and after one long key the statistics would favour it.
 */
#define STORE_OF_KEY " AND ordering_key OPERATOR(pg_catalog.=) ANY (ARRAY[$1])"

/*
 * What a reader is called with for each row, in order.  The row is a
 * temporary one without headers and body, but with their size; the reader returns false to stop.  To keep a
 * row it calls store_keep_row(), which copies it and fetches the body.
 */
typedef bool (*StoreReader)(void *arg, const OutboxRow *row);

typedef struct StoreScan
{
	int64 last_id; /* of the last row offered, 0 when none was */
	bool complete; /* the reader took all there was, none was left out by the limit */
} StoreScan;

/* Pending rows with from <= id <= upto in id order, at most `limit`. */
extern StoreScan store_scan_ids(int64 from, int64 upto, int limit, StoreReader reader, void *arg);

/*
 * The same without timers, and without those of one lane if
 * it is named (as in store_scan_exchange; otherwise both are NULL).
 */
extern StoreScan store_scan_undated(int64 from, int64 upto, const char *but_exchange, const char *but_queue, int limit,
                                    StoreReader reader, void *arg);

/*
 * The same for one ordering key, and for the rows without ordering key of one lane (an exchange, with or without a
 * routing key).  Rows for the ladder count as rows of its exchange.  The listed timers that are due by `due` are
 * offered in their places (row_goes_before), and those that the reader takes leave the list.  The result is about the
 * other rows.
 */
extern StoreScan store_scan_key(const char *ordering_key, int64 from, int64 upto, TimestampTz due, LaneTimers *timers,
                                int limit, StoreReader reader, void *arg);
extern StoreScan store_scan_exchange(const char *exchange, const char *queue, int64 from, int64 upto, TimestampTz due,
                                     LaneTimers *timers, int limit, StoreReader reader, void *arg);

/* Pending rows that are due after (from, after_id) and not after `upto`, in the order of due time and id. */
extern StoreScan store_scan_due(TimestampTz from, int64 after_id, TimestampTz upto, int limit, StoreReader reader,
                                void *arg);
/* The next not_before after that time, 0 when there is none. */
extern TimestampTz store_next_due(TimestampTz after);
/* The last not_before in (after, upto] of a row that has failed, 0 when there is none. */
extern TimestampTz store_last_failed_due(TimestampTz after, TimestampTz upto);
/* The first not_before among the timers with from <= id <= upto, 0 when there is none. */
extern TimestampTz store_first_due(int64 from, int64 upto);

/* When the oldest copy that the broker has refused was added, 0 when there is none. */
extern TimestampTz store_oldest_stuck(void);

/* When the row with the highest id could have gone out, or later if it has been tried; 0: the table is empty. */
extern TimestampTz store_newest(void);

/* From inside a StoreReader: a copy in `context` with its body; one palloc chunk, freed with pfree(). */
extern OutboxRow *store_keep_row(const OutboxRow *row, MemoryContext context);

/* Until when rows are not to be sent, for a failed attempt or a lease. */
#define STORE_ROW_GONE PG_INT64_MIN       /* or published, or retired */
#define STORE_ROW_FREE (PG_INT64_MIN + 1) /* nothing keeps it */
extern void store_kept_until(const int64 *ids, int count, TimestampTz *until);

/* The first pending rows of this key with from <= id < before, without those that are not due: how many. */
extern int store_key_ids(const char *ordering_key, int64 from, int64 before, int64 *ids, int max);

/* False if this key has no pending ordinary row with from <= id.  It is true behind 200 timers too. */
extern bool store_may_have_key(const char *ordering_key, int64 from);
/* Report each lane without a key that has such rows with from <= id <= upto. */
extern void store_keyless_lanes(int64 from, int64 upto,
                                void (*note)(const char *exchange, const char *queue, int64 last_id));

/* When the first pending ordinary row with from <= id <= upto was added, 0 when there is none. */
extern TimestampTz store_oldest(int64 from, int64 upto);

/*
 * Delete confirmed rows (or mark them published while acemq.outbox_retention
 * keeps them).  done[i] is set for each row that is settled now or gone; rows
 * that somebody else has locked stay undone and are tried again.  Returns how many
 * it has settled itself.
 */
extern int store_settle(const int64 *ids, int count, bool *done);

/* store_fail(): write down a failed attempt.  False: the row is locked by somebody else, try again. */
typedef struct StoreFailure
{
	int64 id;
	int attempts;
	const char *error; /* NULL: there was no attempt, it is only postponed */
	TimestampTz next_attempt_at;
	bool maybe_delivered;
	bool retire;
	bool postpone;   /* not due before its next attempt, so that it does not hold its lane */
	bool off_ladder; /* it was to go to its target and from now on is an ordinary row */
} StoreFailure;

extern bool store_fail(const StoreFailure *failure);
/* After that, for a hop: readdress it to its step's dead-letter queue, with these properties. */
extern void store_dead_letter(int64 id, WireBytes properties);

/* Give due rows of busy lanes the next ids, in this order, so that they wait as if they were added now. */
extern void store_requeue_due(const int64 *ids, int count);

/*
 * Remove published rows older than acemq.outbox_retention, at most `limit`; returns
 * how many.  *from is where to begin and, afterwards, to go on: not before what has
 * been removed, since as long as a snapshot is held all of that is still in the index.
 */
extern int store_purge_published(TimestampTz *from, int limit);

/* Changes when the table is truncated or rewritten: nothing we remember of its rows is true then. */
extern Oid store_table_file(void);

/* Count rows with from <= id <= upto. */
extern void store_count(int64 from, int64 upto, int64 *pending, int64 *retired);
/*
 * The first id >= from that the index has, 0 when there is none.  Whatever has become
 * of its row: the next pending one may be behind millions that are kept, or dead
 * while a snapshot is held, and the sockets wait.
 */
extern int64 store_any_id(int64 from);
/* The highest id that the active snapshot shows, 0 when the table is empty. */
extern int64 store_last_id(void);

/* The xids of this database's prepared transactions, as a list of OIDs. */
extern List *store_prepared(void);

#endif /* ACEMQ_OUTBOX_STORE_H */
