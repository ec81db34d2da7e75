/*
 * pacing.h
 *		How much work a consumer's processes get at once: the size of batches, the jobs sent ahead, and pauses.
 */
#ifndef ACEMQ_PACING_H
#define ACEMQ_PACING_H

#include "host/definitions.h"
#include "pool.h"
#include "throttle.h"

typedef struct Pacing
{
	int64 typical_us;   /* moving average of the duration of a job */
	int64 successes;    /* since the last failure */
	int64 previous_run; /* successes between the two failures before that */
	int suspects;       /* so many more messages may have been in a batch that crashed the server */

	JobResult split;       /* the latest one that is yet to be judged */
	int unproven;          /* its parts have succeeded after so many more successes; 0: there is none */
	int ceiling;           /* for the size of batches; 0: none */
	TimestampTz grow_from; /* when the ceiling begins to rise */
	bool deadlocked;       /* a deadlock has set it */

	Throttle throttle; /* of an endpoint */
} Pacing;

/* When the consumer starts. */
extern void pacing_begin(Pacing *pacing);

/* Set the batch limit of a message that has arrived. */
extern void pacing_limit(Pacing *pacing, const ConsumerSpec *definition, JobHeader *job);

/* Learn from a result.  May lower the job's batch limit. */
extern void pacing_take_result(Pacing *pacing, JobHeader *job, const JobResult *result);

/* Learn from a report of absorbed errors. */
extern void pacing_take_absorbed(Pacing *pacing, const JobResult *report);

/* Tell the pool the size of batches, the pause between jobs, how many a process may have, and how often it reports. */
extern void pacing_apply(Pacing *pacing, const ConsumerSpec *definition, int prefetch, Borrower *borrower);

#endif /* ACEMQ_PACING_H */
