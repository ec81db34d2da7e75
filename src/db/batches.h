/*
 * batches.h
 *		Change many rows of the outbox a thousand at a time: bounded memory, and
 *		an interrupt is served between two batches.
 *
 * May depend on: saved_plan.h.
 */
#ifndef ACEMQ_BATCHES_H
#define ACEMQ_BATCHES_H

#include "saved_plan.h"

/*
 * `find` yields ids and locks nothing; it is read once, through a cursor, so
 * that rows already dealt with are not walked over again.  `change` takes an
 * array of ids as its only parameter and returns the ids it changed, and `each`
 * (may be NULL) is called for those.  Returns how many there were.  Snapshots
 * are as in saved_plan_run_fresh().  SPI is connected, and we are the owner.
 */
extern int64 run_in_batches(SavedPlan *find, Datum *values, const char *nulls, SavedPlan *change,
                            void (*each)(int64 id));

#endif /* ACEMQ_BATCHES_H */
