/*
 * verdict.h
 *		Carrying out the verdict of an attempt: the retry policy, and copies for
 *		the queue itself, its dead-letter queue and its parked queue.
 */
#ifndef ACEMQ_VERDICT_H
#define ACEMQ_VERDICT_H

#include "attempt.h"

/* Outside a transaction; raises no error.  Fills in all of the result but its duration. */
extern void verdict_apply(const Attempt *attempt, JobResult *result);

/* Does the option "log" ask for a line about this result?  And that line. */
extern bool verdict_is_logged(const Attempt *attempt, const JobResult *result);
extern char *verdict_log_line(const Attempt *attempt, const JobResult *result);

#endif /* ACEMQ_VERDICT_H */
