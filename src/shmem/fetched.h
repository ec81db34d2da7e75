/*
 * fetched.h
 *		Which rows the relay holds in memory, seen by a backend that has just
 *		locked some.
 *
 * The relay marks the time it spends reading rows with an odd epoch and lists
 * what it holds afterwards; it does not send a row whose xmax is a transaction
 * in progress.  So a backend that locks a row first and looks here afterwards
 * finds it in the list, or the relay finds the lock.  Nothing is written per
 * row for this, and the relay never waits.
 *
 * May depend on: shmem.h.
 */
#ifndef ACEMQ_FETCHED_H
#define ACEMQ_FETCHED_H

#include "shmem.h"

typedef struct FetchedIds
{
	int count;
	int64 *ids; /* ascending, palloc'd */
} FetchedIds;

/*
 * What the relay of this database holds; with `sent_before` also what it has given
 * back but may have sent.  Call it after the rows in question are locked.  Waits,
 * interruptibly, while the relay is reading rows, which is short.
 */
extern FetchedIds fetched_now(bool sent_before);

extern bool fetched_contains(const FetchedIds *fetched, int64 id);

/*
 * The list begins empty after a restart or failover.  So it says nothing about a
 * row that was due before this time, which the relay may have sent all the same.
 */
extern TimestampTz fetched_known_since(void);

/*
 * If the current (sub)transaction aborts, the worker looks at that row again.
 *
 * The relay does not wait for a lock: it passes over a row that somebody is
 * cancelling or leasing.  When that comes to nothing the relay has to be told,
 * or the row would wait for its next sweep through the table.
 */
extern void given_back_on_abort(int64 id);

#endif /* ACEMQ_FETCHED_H */
