/*
 * subscription.h
 *		One basic.consume on a channel of its own, and its acknowledgements.
 */
#ifndef ACEMQ_SUBSCRIPTION_H
#define ACEMQ_SUBSCRIPTION_H

#include "delivery.h"
#include "host/definitions.h"
#include "step_clock.h"

typedef struct QueueCounts
{
	uint32 messages; /* that are ready */
	uint32 consumers;
	bool may_be_made_up; /* see broker_inspection_is_doubtful() */
} QueueCounts;

typedef struct Subscription Subscription;

/* NULL if there is no channel for it.  An `additional` one leaves half of the channels to other consumers. */
extern Subscription *subscription_open(BrokerConn *conn, const ConsumerSpec *definition, bool additional, void *owner);

/*
 * Inspect the queue and declare its .dlq and .parked; start to consume.  Call
 * either again in each step while it is BROKER_PENDING.
 */
[[nodiscard]] extern BrokerRequest subscription_preflight(Subscription *subscription, BrokerDenial *denial,
                                                          StepClock *clock);
[[nodiscard]] extern BrokerRequest subscription_consume(Subscription *subscription, int prefetch,
                                                        const WireTable *arguments, BrokerDenial *denial,
                                                        StepClock *clock);
/* The same for the queue's counts, on one that does not consume. */
[[nodiscard]] extern BrokerRequest subscription_count(Subscription *subscription, QueueCounts *counts,
                                                      BrokerDenial *denial, StepClock *clock);
/* The counts that the preflight has found. */
extern QueueCounts subscription_preflight_counts(const Subscription *subscription);
/* Since when a request is pending; 0 if none is. */
extern TimestampTz subscription_asked_at(const Subscription *subscription);
/* After the preflight or a count: why somebody else may hold earlier messages of the queue, or NULL. */
extern const char *subscription_rival(const Subscription *subscription);
/* Call it in each step while consuming.  True if the queue turns out not to know this subscription. */
extern bool subscription_is_forgotten(Subscription *subscription, StepClock *clock);
/*
 * False if its queue is known to have no delivery limit.  The first call waits for the
 * broker and makes it log an error, so ask only when much depends on the answer.
 */
extern bool subscription_may_count_returns(Subscription *subscription);

/* Ask for no more messages.  Those that it has can still be acknowledged. */
extern void subscription_take_no_more(Subscription *subscription);
/* Its consumer has become an ordered one, so its messages must go back to the head of the queue. */
extern void subscription_keep_order(Subscription *subscription);
/* It is about to be closed: ask for no more messages, where that cannot break their order. */
extern void subscription_cancel(Subscription *subscription);
/* Call it in each step after the last acknowledgement.  False while closing could make the broker lose one. */
extern bool subscription_may_close(Subscription *subscription, StepClock *clock);
/* Return what is unacknowledged to the queue, and free it with all its deliveries. */
extern void subscription_close(Subscription *subscription);
/* Its channel, or the connection, is of no more use: nothing more will be acknowledged. */
extern void subscription_abandon(Subscription *subscription);
extern bool subscription_is_open(const Subscription *subscription);

/* The subscription of a channel, or NULL. */
extern Subscription *subscription_on(int channel);
extern void *subscription_owner(const Subscription *subscription);
/* No event of the connection is queued, so the numbers of closed channels are safe to reuse. */
extern void subscriptions_reuse_channels(void);
/* The broker has closed the connection for having too many channels: use fewer for a while. */
extern void subscriptions_lower_limit(void);

/* Take ownership of a delivery. */
extern void subscription_add(Subscription *subscription, Delivery *delivery);
/* Its transaction has committed. */
extern void subscription_finish(Delivery *delivery, StepClock *clock);
/* Acknowledge finished deliveries once they are durable.  With `more_to_come`, wait briefly for a batch. */
extern void subscription_acknowledge(Subscription *subscription, bool more_to_come, StepClock *clock);

/* How many deliveries share a WAL flush and an acknowledgement, under load. */
extern int subscription_batch_size(int prefetch);
extern int subscription_in_flight(const Subscription *subscription);
/* Since when finished deliveries have waited without any acknowledgement; DT_NOEND if none waits. */
extern TimestampTz subscription_owes_since(const Subscription *subscription);

#endif /* ACEMQ_SUBSCRIPTION_H */
