/*
 * move.h
 *		Finding out when a consumer has finished the queue that it moves from.
 */
#ifndef ACEMQ_MOVE_H
#define ACEMQ_MOVE_H

#include "subscription.h"

/* All zero is a valid state. */
typedef struct Move
{
	uint32 generation;   /* of the definition that the rest is about */
	Subscription *probe; /* the channel of an unanswered look at the queue; it does not consume */
	TimestampTz look_at;
	int empty_looks;              /* in a row */
	TimestampTz empty_since;      /* since when the queue is empty and can get no more; 0: it is not */
	TimestampTz alone_since;      /* since when it has no subscription either */
	bool has_rival;               /* the last look has counted a subscription */
	TimestampTz unanswered_since; /* the first look since the queue last answered; 0: there is none */
} Move;

/* Call it in each step while the consumer moves and may run.  `in_flight` counts its unacknowledged messages. */
extern void move_advance(Move *move, const ConsumerSpec *definition, BrokerConn *conn, void *owner, bool subscribed,
                         int in_flight, StepClock *clock);
/* Call it otherwise, and before the connection is dropped. */
extern void move_reset(Move *move);
/* Must the consumer be without subscriptions now? */
extern bool move_wants_silence(const Move *move);
/* What has kept it from leaving the queue for some time, or NULL. */
extern const char *move_problem(const Move *move, StepClock *clock);

#endif /* ACEMQ_MOVE_H */
