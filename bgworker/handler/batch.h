/*
 * batch.h
 *		One transaction for one or more messages: their keys, the handler's work
 *		and what the handler sends.
 */
#ifndef ACEMQ_BATCH_H
#define ACEMQ_BATCH_H

#include "verdict/attempt.h"

typedef struct Batch
{
	const Job *jobs;
	int njobs;
	TimestampTz began;
	List *attempts; /* of the jobs that it has dealt with: the first, and perhaps some that follow it */
	int passed;     /* how many of them the handler was given; 0 unless the consumer has a batch_size */
	bool failed;    /* it has several and was rolled back and split; their verdicts mean nothing */
	bool overtaken; /* the call succeeded but met a migration, which casts no doubt on the session */
	int64 yield_us; /* how long VERDICT_REPEAT is to wait */
} Batch;

/*
 * Outside a transaction; raises no error.  Several attempts either have all
 * committed, or all have VERDICT_REPEAT, or have `failed`.  A JOB_CHECK gives
 * VERDICT_ACCEPT or one of the last three verdicts.
 */
extern void batch_run(Batch *batch, const Job *jobs, int njobs);

#endif /* ACEMQ_BATCH_H */
