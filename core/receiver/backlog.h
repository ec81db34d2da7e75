/*
 * backlog.h
 *		A consumer's unfinished deliveries, and which of them may run now.
 */
#ifndef ACEMQ_BACKLOG_H
#define ACEMQ_BACKLOG_H

#include "pool.h"

#define BACKLOG_NO_KEY      UINT64CONST(0)
#define BACKLOG_UNKNOWN_KEY PG_UINT64_MAX /* runs after all before it, and before all after it */

typedef struct Backlog Backlog;

extern Backlog *backlog_create(void);
/* Does not free the deliveries. */
extern void backlog_free(Backlog *backlog);

/* Deliveries of one key finish in the order in which they are added. */
extern void backlog_add(Backlog *backlog, Delivery *delivery, uint64 key);
/* A delivery is finished, or has come back from its process to be run again. */
extern void backlog_remove(Backlog *backlog, Delivery *delivery);
extern void backlog_put_back(Backlog *backlog, Delivery *delivery, TimestampTz not_before);
/* The delivery after this one, or with NULL the first.  NULL at the end. */
extern Delivery *backlog_next(Backlog *backlog, Delivery *delivery);
/* Call delivery_number() for all. */
extern void backlog_renumber(Backlog *backlog);

/* What a job learns when it is assigned: see JobHeader. */
typedef struct JobStamp
{
	uint32 generation;
	int32 failures;
} JobStamp;

/* Assign to handler processes what may run.  It ignores the deliveries with is_held. */
extern void backlog_dispatch(Backlog *backlog, Borrower *borrower, JobStamp stamp, StepClock *clock);

/* How many deliveries have the key of this one. */
extern int backlog_count_key(const Delivery *delivery);
extern Size backlog_bytes(const Backlog *backlog);
/* Count a JOB_CANNOT_WORK of this delivery; how many it has had. */
extern int backlog_count_stop(Backlog *backlog, Delivery *delivery);
extern bool backlog_has_stopped(const Backlog *backlog);

/* Note that a call which began then has to be repeated, or that the delivery and those behind it wait for a retry. */
extern void backlog_note_repeat(Backlog *backlog, Delivery *delivery, TimestampTz began);
extern void backlog_note_retry(Backlog *backlog, const Delivery *delivery);
/* The earliest Delivery.repeated_since; DT_NOEND if none has one. */
extern TimestampTz backlog_repeated_since(Backlog *backlog);

/* The highest Delivery.returns, or -1; the deliveries with at least so many that no process has. */
extern int backlog_most_returns(Backlog *backlog);
extern Delivery **backlog_returned(Backlog *backlog, int min_returns, int *count);

#endif /* ACEMQ_BACKLOG_H */
