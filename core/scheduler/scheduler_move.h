/*
 * scheduler_move.h
 *		Deliveries of the control queue that are not settled.
 */
#ifndef ACEMQ_SCHEDULER_MOVE_H
#define ACEMQ_SCHEDULER_MOVE_H

#include "scheduler_state.h"

/* Act on any outcome of the publisher. */
extern void moves_take_outcome(const Outcome *outcome);
/* Back into the queue what is aside, one at a time. */
extern void moves_requeue(void);
/* True: there is more to publish at once. */
extern bool moves_publish(void);

extern int moves_count(void);
extern bool moves_are_stuck(void);
extern TimestampTz moves_next_deadline(void);

#endif /* ACEMQ_SCHEDULER_MOVE_H */
