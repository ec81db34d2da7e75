/*
 * pacing.c
 *		How much work a consumer's processes get at once: the size of batches, and the jobs sent ahead.
 *
 * One bad message wastes the work on its whole batch.  So while failures are
 * frequent, batches are kept to half the number of messages between two of them,
 * and a consumer whose messages all fail handles them one by one.
 *
 * When a batch crashes the server, only the consumer is known afterwards.  The
 * messages that come back are then handled one by one, which finds the culprit.
 */
#include "pacing.h"

#include "jobs/crashes.h"
#include "jobs/job_pipe.h"
#include "subscription.h"

/* With several processes, each is sent about this much work ahead, so that slow jobs are spread evenly. */
#define WORK_AHEAD_US 10000

/* Jobs that a process is sent ahead at most, unless that is less than two batches. */
#define JOBS_AHEAD 256

void
pacing_begin(Pacing *pacing)
{
	*pacing = (Pacing){.typical_us = WORK_AHEAD_US, .successes = PG_INT32_MAX};
}

void
pacing_limit(Pacing *pacing, const ConsumerSpec *definition, JobHeader *job)
{
	int64 run = Max(pacing->successes, pacing->previous_run);

	job->batch_limit = (int32) Min(Max(run / 2, 1), definition->batch_size);
	if (definition->batch_size == 1 || !(job->redelivered || definition->is_stream))
		return;

	if (crashes_of(crashes_batch_fingerprint(&definition->id)) > 0)
	{
		crashes_forget(crashes_batch_fingerprint(&definition->id));
		pacing->suspects = definition->prefetch * definition->concurrency;
	}
	if (pacing->suspects > 0 || crashes_of(job->fingerprint) > 0)
		job->batch_limit = 1;
	pacing->suspects = Max(pacing->suspects - 1, 0);
}

void
pacing_take_result(Pacing *pacing, JobHeader *job, const JobResult *result)
{
	if (result->batch_limit > 0)
		job->batch_limit = result->batch_limit;
	else if (result->status != JOB_NOT_RUN && result->status != JOB_DONE)
		job->batch_limit = 1;
	if (job->kind == JOB_CHECK || (result->status != JOB_DONE && result->status != JOB_RETRY))
		return;

	pacing->typical_us += (result->duration_us - pacing->typical_us) / 8;
	if (result->outcome == CONSUME_ACKED || result->outcome == CONSUME_DUPLICATE)
		pacing->successes++;
	else
	{
		pacing->previous_run = pacing->successes;
		pacing->successes = 0;
	}
}

void
pacing_apply(const Pacing *pacing, const ConsumerSpec *definition, int prefetch, Borrower *borrower)
{
	int batch_size = definition->batch_size;
	int64 load = JOBS_AHEAD;

	if (borrower->max_processes > 1)
		load = Min(Max(WORK_AHEAD_US / Max(pacing->typical_us, 1), 1), load);
	borrower->batch_size = batch_size;
	borrower->max_load = (int) (batch_size > 1 ? Max(load, 2 * batch_size) : load);
	borrower->max_bytes = batch_size > 1 ? 2 * JOB_BATCH_BYTES : JOB_PIPE_BYTES;
	borrower->wake_every = Min(subscription_batch_size(prefetch), borrower->max_load / 2);
}
