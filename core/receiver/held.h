/*
 * held.h
 *		The ordering keys of a consumer whose messages wait in the database.
 */
#ifndef ACEMQ_HELD_H
#define ACEMQ_HELD_H

#include "backlog.h"
#include "pacing.h"
#include "status.h"

typedef struct Held Held;

typedef enum HeldState
{
	HELD_READY,  /* the deliveries without Delivery.is_held may run */
	HELD_UNSURE, /* none may, because it is not known which keys are held */
	HELD_STOPPED /* it has changed the consumer's row, to stop it */
} HeldState;

/* It lasts as long as the backlog.  The other arguments must last as long, and may change. */
extern Held *held_create(Backlog *backlog, const ConsumerSpec *definition, const Borrower *borrower, Pacing *pacing,
                         ConsumerStatus *status);
/* Frees the deliveries that have come from rows.  No process may have one. */
extern void held_free(Held *held);

/* The consumer's row has changed, and with it perhaps the held messages, or their ConsumerSpec.lane_rule. */
extern void held_doubt(Held *held, bool has_new_rule);

/* A delivery from the broker has joined the backlog with this key. */
extern void held_take_delivery(Held *held, Delivery *delivery, uint64 key);
/* A job has come back, and its process may have stored a row for it. */
extern void held_take_doubtful(Held *held, const Delivery *delivery, StepClock *clock);
/* A delivery has left the backlog with JOB_DONE or JOB_HELD.  It is acknowledged, or its row is deleted. */
extern void held_take_finished(Held *held, Delivery *delivery, JobStatus status, StepClock *clock);

/* Store and fetch messages.  Call it before each backlog_dispatch(), while the consumer is subscribed. */
[[nodiscard]] extern HeldState held_step(Held *held, StepClock *clock);

/* Call this instead while the consumer is subscribed, but paused or stopped. */
extern void held_rest(Held *held, StepClock *clock);

/* After held_step(): must the deliveries return to their queue, because for too long none could become a row? */
extern bool held_is_stuck(Held *held, StepClock *clock);
/* Could a row be written now? */
extern bool held_can_store(const ConsumerSpec *definition);

/* Why all keys wait, or NULL. */
extern const char *held_problem(const Held *held);

#endif /* ACEMQ_HELD_H */
