/*
 * pool.h
 *		The handler processes of a database, shared between its consumers.
 *
 * A step of the receiver calls pool_collect(), then pool_choose() for what it
 * has to dispatch, then pool_send().
 */
#ifndef ACEMQ_POOL_H
#define ACEMQ_POOL_H

#include "host/handler_process.h"
#include "step_clock.h"

/* A consumer, as far as the pool knows it. */
typedef struct Borrower
{
	/* Set by the consumer. */
	void *owner;
	ProcessKind kind;
	Oid role;
	int max_processes;
	int batch_size;         /* the most messages in one transaction */
	int max_load;           /* jobs per process */
	Size max_bytes;         /* of those */
	int wake_every;         /* results */
	bool may_gather;        /* see processes_gather_until() */
	int64 pause_us;         /* between two jobs; 0: none */
	TimestampTz rest_until; /* it gets no job before this */

	/* Set by the pool. */
	int processes;
	TimestampTz waiting_since; /* for its first process; 0: it is not waiting */
	dlist_node waiting_node;
} Borrower;

typedef void (*PoolResultCallback)(void *owner, Delivery *delivery, const JobResult *result, StepClock *clock);

/* Report results, then lend the processes that have become free to those who wait. */
extern void pool_collect(PoolResultCallback callback, StepClock *clock);

/* A process with room for a job of this borrower, or NULL.  So many `followers` must later go to the same one. */
extern HandlerProcess *pool_choose(Borrower *borrower, int followers, StepClock *clock);

/* Would a job with a new key get a process to itself? */
extern bool pool_has_spare(const Borrower *borrower);

/* Send the jobs that were assigned, and dismiss idle processes. */
extern void pool_send(StepClock *clock);

/* Stop waiting and recall all jobs.  The borrower may be freed once it has no processes. */
extern void pool_withdraw(Borrower *borrower);

/* See process_blocker(): of any process that is lent to this borrower. */
extern int pool_blocker(const Borrower *borrower);

/* The earliest time since which one of its processes has had jobs and answered none; DT_NOEND if none has jobs. */
extern TimestampTz pool_silent_since(const Borrower *borrower);

extern int pool_size(void);

/* Is the pool smaller than it may be, because the server has no free background worker slot? */
extern bool pool_lacks_slots(void);

#endif /* ACEMQ_POOL_H */
