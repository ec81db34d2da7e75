/*
 * redelivery.h
 *		Keeps messages from reaching their queue's delivery limit.
 */
#ifndef ACEMQ_REDELIVERY_H
#define ACEMQ_REDELIVERY_H

#include "backlog.h"
#include "definitions.h"

/* Thresholds for Delivery.returns.  AMQP does not reveal a queue's limit; the default of RabbitMQ 4 is 20. */
#define RETURNS_BEFORE_REQUEUE 1  /* replace it instead of requeueing it again */
#define RETURNS_TO_HOLD        3  /* an ordered consumer keeps it through a pause */
#define RETURNS_ON_ARRIVAL     8  /* replace it at once; above JOB_MAX_CRASHES, since a copy has a new fingerprint */
#define RETURNS_LAST_CHANCE    19 /* park it if it cannot be replaced */

typedef enum Replacement
{
	REPLACED_NONE, /* none is due */
	REPLACED_SOME, /* there may be more */
	REPLACE_LATER, /* the outbox is locked */
	REPLACE_FAILED /* see db_failure() */
} Replacement;

/*
 * Copy waiting deliveries with at least so many returns to the outbox, and
 * finish them.  Call it before the step's first subscription_acknowledge().
 */
extern Replacement redelivery_replace(Backlog *backlog, const ConsumerSpec *definition, int min_returns,
                                      ConsumerCounters *counters, StepClock *clock);

#endif /* ACEMQ_REDELIVERY_H */
