/*
 * intake.h
 *		One consumer at work in the receiver: starting, consuming, stopping.
 */
#ifndef ACEMQ_INTAKE_H
#define ACEMQ_INTAKE_H

#include "conditions.h"
#include "subscription.h"

typedef struct Intake Intake;

/* `inherited`: what an earlier worker has counted for it, or NULL. */
extern Intake *intake_create(const ConsumerSpec *definition, const ConsumerStats *inherited);
/* Call after each read of the definitions; with NULL if the consumer was dropped. */
extern void intake_define(Intake *intake, const ConsumerSpec *definition, StepClock *clock);
/* It cannot start until the definitions are read again. */
extern bool intake_needs_definition(const Intake *intake);
extern bool intake_needs_connection(const Intake *intake);
/* It has no subscription and no job.  Only then may it be freed, with pfree(). */
extern bool intake_is_idle(const Intake *intake);
/* Does the broker hold messages for it, or may it be about to? */
extern bool intake_is_subscribed(const Intake *intake);
/* What stopped it may have been fixed. */
extern void intake_try_now(Intake *intake);
/* Has the broker newly refused it access?  True once. */
extern bool intake_take_refusal(Intake *intake);

/* Events. */
extern void intake_take_delivery(Subscription *subscription, const BrokerDelivery *message, StepClock *clock);
extern void intake_take_result(void *owner, Delivery *delivery, const JobResult *result, StepClock *clock);
extern void intake_lose_subscription(Subscription *subscription, const char *reason, StepClock *clock);
extern void intake_lose_connection(Intake *intake, StepClock *clock);

/* The two halves of a step.  Jobs are sent between them, so that handlers work while the WAL is flushed. */
extern void intake_dispatch(Intake *intake, const Conditions *conditions, StepClock *clock);
extern void intake_advance(Intake *intake, const Conditions *conditions, StepClock *clock);

extern const ConsumerStats *intake_stats(const Intake *intake);
/* Have they changed since the last call? */
extern bool intake_stats_changed(Intake *intake);

/* UTF-8 from the broker as text of this database, outside a transaction; palloc'd. */
extern char *intake_broker_text(const char *utf8);

#endif /* ACEMQ_INTAKE_H */
