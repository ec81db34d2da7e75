/*
 * repeats.h
 *		How often a message has been run, over all its deliveries.
 */
#ifndef ACEMQ_REPEATS_H
#define ACEMQ_REPEATS_H

#include "jobs/job.h"

/* Count a result of JOB_RETRY, or one that is `repeated`, in the job's header. */
extern void repeats_count(JobHeader *job, const JobResult *result);

/* Restore the counts of a message that has arrived; its attempts only `with_retries`. */
extern void repeats_recall(JobHeader *job, bool with_retries);

/* The message is finished, and will be acknowledged. */
extern void repeats_forget(const JobHeader *job);

#endif /* ACEMQ_REPEATS_H */
