/*
 * redelivery.h
 *		Keeps messages from reaching their queue's delivery limit.
 */
#ifndef ACEMQ_REDELIVERY_H
#define ACEMQ_REDELIVERY_H

#include "backlog.h"
#include "status.h"

/* Of one consumer; starts as zeros.  Only redelivery.c uses the fields. */
typedef struct Redelivery
{
	bool requeued;          /* it has returned its messages for a JOB_CANNOT_WORK */
	TimestampTz paused_at;  /* or halted */
	bool has_halted;        /* the consumer, by parking messages of the present subscription */
	bool busy;              /* the last step made copies, and more may be due */
	bool failed;            /* the last try to make copies raised an error */
	TimestampTz replace_at; /* no copies before this */
} Redelivery;

/* Call after each read of the definitions. */
extern void redelivery_define(Redelivery *redelivery, const ConsumerSpec *old, const ConsumerSpec *definition,
                              StepClock *clock);

/* Must a subscribed consumer keep its messages, where it would otherwise return them to the queue? */
extern bool redelivery_holds_through_stop(Redelivery *redelivery, Backlog *backlog, bool has_failed_before);
extern bool redelivery_holds_through_pause(const Redelivery *redelivery, Backlog *backlog,
                                           const ConsumerSpec *definition, StepClock *clock);
extern bool redelivery_holds_through_resize(Backlog *backlog, const ConsumerSpec *definition);

/*
 * Copy waiting deliveries that have returned too often to the outbox, and finish
 * them.  Call it in each step, before the first subscription_acknowledge(), or
 * call redelivery_rest() if no copies may be made.  True if it has halted the consumer.
 */
extern bool redelivery_replace(Redelivery *redelivery, Backlog *backlog, const ConsumerSpec *definition, bool draining,
                               ConsumerStatus *status, StepClock *clock);
extern void redelivery_rest(Redelivery *redelivery);
/* More copies may be due, so no delivery may be dispatched or returned in this step. */
extern bool redelivery_is_busy(const Redelivery *redelivery);

/* The backlog is about to return to the queue.  False if one more subscription could make the queue drop a message. */
extern bool redelivery_release(Redelivery *redelivery, Backlog *backlog);

#endif /* ACEMQ_REDELIVERY_H */
