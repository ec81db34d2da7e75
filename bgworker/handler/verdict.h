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

#endif /* ACEMQ_VERDICT_H */
