/*
 * subscription.h
 *		One basic.consume on a channel of its own, and its acknowledgements.
 */
#ifndef ACEMQ_SUBSCRIPTION_H
#define ACEMQ_SUBSCRIPTION_H

#include "definitions.h"
#include "delivery.h"
#include "step_clock.h"

typedef struct Subscription Subscription;

/* NULL on failure, with the reason in *denial; that is empty if the connection is to blame. */
extern Subscription *subscription_open(BrokerConn *conn, const ConsumerSpec *definition, const WireTable *arguments,
                                       void *owner, BrokerDenial *denial);
/* It is about to be closed: ask for no more messages, where that cannot break their order. */
extern void subscription_cancel(Subscription *subscription);
/* Return what is unacknowledged to the queue, and free it with all its deliveries. */
extern void subscription_close(Subscription *subscription);
/* Its channel, or the connection, is of no more use: nothing more will be acknowledged. */
extern void subscription_abandon(Subscription *subscription);

/* The subscription of a channel, or NULL. */
extern Subscription *subscription_on(int channel);
extern void *subscription_owner(const Subscription *subscription);
/* No event of the connection is queued, so the numbers of closed channels are safe to reuse. */
extern void subscriptions_reuse_channels(void);
/* How many of ours consume that queue and are not cancelled. */
extern int subscriptions_to(const char *wire_queue);

/* Take ownership of a delivery. */
extern void subscription_add(Subscription *subscription, Delivery *delivery);
/* Its transaction has committed. */
extern void subscription_finish(Delivery *delivery, StepClock *clock);
/* Acknowledge finished deliveries once they are durable.  With `more_to_come`, wait briefly for a batch. */
extern void subscription_acknowledge(Subscription *subscription, bool more_to_come, StepClock *clock);

/* How many deliveries share a WAL flush and an acknowledgement, under load. */
extern int subscription_batch_size(const ConsumerSpec *definition);
extern int subscription_in_flight(const Subscription *subscription);
/* Since when finished deliveries have waited without any acknowledgement; DT_NOEND if none waits. */
extern TimestampTz subscription_owes_since(const Subscription *subscription);

/* ---- before a consumer subscribes: inspect its queue, and declare its .dlq and .parked ---- */

typedef struct Preflight
{
	char queue[ACEMQ_MAX_SHORTSTR + 1];
	int next_request;
	uint32 consumers; /* that the queue has */
	bool doubtful;    /* the broker may have made that number up */
	TimestampTz asked_at;
} Preflight;

extern void preflight_begin(Preflight *preflight, const char *wire_queue);

/* Call it after each broker_pump() while it is BROKER_PENDING.  One preflight runs at a time. */
extern BrokerRequest preflight_continue(Preflight *preflight, BrokerConn *conn, BrokerDenial *denial);

/* Does it wait for an answer?  Then it has to be continued to its end, or to that of the connection. */
extern bool preflight_is_running(const Preflight *preflight);
extern void preflight_connection_ended(void);

#endif /* ACEMQ_SUBSCRIPTION_H */
