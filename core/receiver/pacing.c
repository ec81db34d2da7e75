/*
 * pacing.c
 *		How much work a consumer's processes get at once: the size of batches, the jobs sent ahead, and pauses.
 *
 * One bad message wastes the work on its whole batch.  So while failures are
 * frequent, batches are kept near the square root of the number of messages between
 * two of them, which balances that waste against the cost of more transactions.
 * A consumer whose messages all fail handles them one by one.
 *
 * A batch can also fail although no message is bad: it deadlocks with another
 * one, or takes too long.  Its parts then succeed, and batches are kept to their
 * size for ten times as long as the failure has taken.  So such failures cost
 * about a tenth of the time.
 *
 * When a batch crashes the server, only the consumer is known afterwards.  The
 * messages that come back are then handled one by one, which finds the culprit.
 *
 * The pauses are those of an endpoint, and throttle.c chooses them.
 */
#include "pacing.h"

#include <math.h>

#include "host/crash_counts.h"
#include "jobs/job.h"
#include "subscription.h"

/*
 * With several processes, each is sent about this much work ahead, so that slow jobs are spread evenly.  It is enough
 * for two rounds of acemq-relay.  With less, the rounds would shrink until their own cost outweighed the added processes.
 */
#define WORK_AHEAD_US 50000

/* Jobs that a process is sent ahead at most, unless that is less than two batches. */
#define JOBS_AHEAD                256
#define JOBS_AHEAD_IN_LONG_ROUNDS 800

/* With a failure in every 1,000 messages, this gives batches of about 100. */
#define ROOT_FACTOR 3

/* How long a ceiling stays, and how fast it doubles afterwards. */
#define HOLD_FACTOR 10
#define MAX_HOLD_US (5 * USECS_PER_MINUTE)
#define DOUBLING_US 250000

void
pacing_begin(Pacing *pacing)
{
	*pacing = (Pacing){.typical_us = WORK_AHEAD_US, .successes = PG_INT32_MAX};
}

/* The size of batches that suits the recent distance between failures. */
static int32
size_between_failures(const Pacing *pacing, int batch_size)
{
	double run = (double) Max(pacing->successes, pacing->previous_run);
	double size = Min(run / 2, ROOT_FACTOR * sqrt(run));

	return (int32) Min(Max(size, 1), batch_size);
}

void
pacing_limit(Pacing *pacing, const ConsumerSpec *definition, JobHeader *job)
{
	job->batch_limit = definition->batch_size > 1 ? size_between_failures(pacing, definition->batch_size) : 1;
	if (definition->batch_size == 1 || !(job->redelivered || definition->is_stream))
		return;

	if (crashes_of(crashes_batch_fingerprint(&definition->id)) > 0)
	{
		crashes_forget(crashes_batch_fingerprint(&definition->id));
		pacing->suspects = definition->prefetch * (definition->keeps_order ? 1 : definition->concurrency);
	}
	if (pacing->suspects > 0 || crashes_of(job->fingerprint) > 0)
		job->batch_limit = 1;
	pacing->suspects = Max(pacing->suspects - 1, 0);
}

/* Keep batches to the size of the parts of one that has failed. */
static void
shrink(Pacing *pacing, const JobResult *split)
{
	TimestampTz now = GetCurrentTimestamp();
	bool is_held = pacing->ceiling > 0 && now < pacing->grow_from;

	pacing->grow_from = Min((is_held ? pacing->grow_from : now) + HOLD_FACTOR * split->duration_us, now + MAX_HOLD_US);
	pacing->ceiling = is_held ? Min(pacing->ceiling, split->batch_limit) : split->batch_limit;
	pacing->deadlocked = split->deadlock || (is_held && pacing->deadlocked);
}

/* Each deadlock takes a second, so do not wait for proof that no message is to blame. */
void
pacing_take_absorbed(Pacing *pacing, const JobResult *report)
{
	if (report->deadlock)
		shrink(pacing, report);
	else if (report->split > 0)
	{
		pacing->split = *report;
		if (pacing->unproven == 0)
			pacing->unproven = report->split;
	}
}

void
pacing_take_result(Pacing *pacing, JobHeader *job, const JobResult *result)
{
	if (result->batch_limit > 0)
		job->batch_limit = result->batch_limit;
	else if (result->status != JOB_NOT_RUN && result->status != JOB_DONE)
		job->batch_limit = 1;
	if (result->slows)
		throttle_slow_down(&pacing->throttle, result->limit_us, GetCurrentTimestamp());
	if (!job_has_message(job) || (!job_is_finished(result) && result->status != JOB_RETRY))
		return;

	if (!result->slows && pacing->throttle.pause_us > 0)
		throttle_speed_up(&pacing->throttle);
	pacing->typical_us += (result->duration_us - pacing->typical_us) / 8;
	if (result->outcome == CONSUME_ACKED || result->outcome == CONSUME_DUPLICATE)
	{
		pacing->successes++;
		if (pacing->unproven > 0 && --pacing->unproven == 0)
			shrink(pacing, &pacing->split);
	}
	else
	{
		/* This message explains the recent splits. */
		pacing->previous_run = pacing->successes;
		pacing->successes = pacing->unproven = 0;
		if (!pacing->deadlocked)
			pacing->ceiling = 0;
	}
}

/* The largest batch that may be formed now. */
static int
allowed_size(Pacing *pacing, int batch_size)
{
	int64 doublings;

	if (pacing->ceiling == 0)
		return batch_size;
	doublings = Min(Max(GetCurrentTimestamp() - pacing->grow_from, 0) / DOUBLING_US, 16);
	if (pacing->ceiling << doublings < batch_size)
		return pacing->ceiling << doublings;
	pacing->ceiling = 0;
	return batch_size;
}

void
pacing_apply(Pacing *pacing, const ConsumerSpec *definition, int prefetch, Borrower *borrower)
{
	const Throttle *throttle = &pacing->throttle;
	int batch_size = allowed_size(pacing, definition->batch_size);
	int64 load = definition->long_rounds ? JOBS_AHEAD_IN_LONG_ROUNDS : JOBS_AHEAD;

	/* The jobs that were sent ahead would still form large batches, or run with too short a pause. */
	if (batch_size < borrower->batch_size || throttle->pause_us > borrower->pause_us)
		pool_withdraw(borrower);
	borrower->pause_us = throttle->pause_us;
	borrower->rest_until = throttle->rest_until;
	if (borrower->max_processes > 1)
		load = Min(Max(WORK_AHEAD_US / Max(pacing->typical_us, 1), 1), load);
	borrower->batch_size = batch_size;
	borrower->max_load = (int) (batch_size > 1 ? Max(load, 2 * batch_size) : load);
	borrower->max_bytes = batch_size > 1 ? 2 * JOB_BATCH_BYTES : JOB_PIPE_BYTES;
	borrower->wake_every = Min(subscription_batch_size(prefetch), borrower->max_load / 2);
}
