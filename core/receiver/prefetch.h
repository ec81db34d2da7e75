/*
 * prefetch.h
 *		Lowering the prefetch of an ordered consumer without losing the order.
 */
#ifndef ACEMQ_PREFETCH_H
#define ACEMQ_PREFETCH_H

#include "status.h"
#include "subscription.h"

/* Of one consumer; starts as zeros.  Only prefetch.c uses the fields. */
typedef struct Prefetch
{
	int enlarged;             /* the subscription's prefetch if that is more than was wanted, or 0 */
	bool may_cancel;          /* no single active consumer would take our place */
	bool cancelled;           /* the enlarged subscription */
	int requeued;             /* by the end of the cancelled subscription */
	int64 shape;              /* of the definition that it had */
	TimestampTz delivered_at; /* its latest message; 0: none */
} Prefetch;

/* The prefetch for a subscription that has passed its preflight.  0 if the database cannot tell now. */
extern int prefetch_choose(Prefetch *prefetch, const ConsumerSpec *definition, Subscription *subscription,
                           ConsumerStatus *status, StepClock *clock);
/* Call after subscription_add(). */
extern void prefetch_take_delivery(Prefetch *prefetch, Subscription *subscription, StepClock *clock);
/* Has an enlarged subscription done its job, so that the consumer is to subscribe again? */
extern bool prefetch_may_fall(const Prefetch *prefetch, const Subscription *subscription, StepClock *clock);
/* Call before subscription_close(). */
extern void prefetch_end(Prefetch *prefetch, const Subscription *subscription);
/* Another process may have subscribed since we did. */
extern void prefetch_forget(Prefetch *prefetch);

#endif /* ACEMQ_PREFETCH_H */
