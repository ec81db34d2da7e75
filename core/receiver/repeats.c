/*
 * repeats.c
 *		How often a message has been run, over all its deliveries.
 *
 * Repeats, and retries in place, are limited in number.  But together they can
 * outlast the broker's consumer_timeout, after which it delivers the message
 * again.  If the counts began anew then, a failing message would never end.
 */
#include "repeats.h"

/* Messages may displace each other, which gives the forgotten one more calls. */
#define REMEMBERED 16381

typedef struct Counts
{
	uint64 fingerprint;
	int32 retries;
	int16 repeats;
	int16 overtakes;
	int32 refusals;
} Counts;

static Counts remembered[REMEMBERED];

void
repeats_count(JobHeader *job, const JobResult *result)
{
	if (!result->repeated)
		job->retries += result->outcome == CONSUME_RETRIED;
	else if (result->overtaken)
		job->overtakes++;
	else if (result->slows)
		job->refusals++;
	else
		job->repeats++;
	remembered[job->fingerprint % REMEMBERED] =
	    (Counts){job->fingerprint, job->retries, job->repeats, job->overtakes, job->refusals};
}

void
repeats_recall(JobHeader *job, bool with_retries)
{
	const Counts *counts = &remembered[job->fingerprint % REMEMBERED];

	if (counts->fingerprint != job->fingerprint)
		return;
	job->retries = with_retries ? counts->retries : 0;
	job->repeats = counts->repeats;
	job->overtakes = counts->overtakes;
	job->refusals = counts->refusals;
}

void
repeats_forget(const JobHeader *job)
{
	Counts *counts = &remembered[job->fingerprint % REMEMBERED];

	if (counts->fingerprint == job->fingerprint)
		counts->fingerprint = 0;
}
