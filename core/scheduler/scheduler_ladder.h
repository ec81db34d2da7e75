/*
 * scheduler_ladder.h
 *		The ladder at the broker, and the consumer of its control queue.
 *
 * One queue with a TTL per message would not do: RabbitMQ expires messages only at the
 * head of a queue.  On a rung, the head is always the next to expire.
 */
#ifndef ACEMQ_SCHEDULER_LADDER_H
#define ACEMQ_SCHEDULER_LADDER_H

#include "scheduler_state.h"

#define SCHEDULER_PREFETCH 50

/*
 * Each consumer that has ended may leave as many unsettled as it was given; with
 * more than this the connection is made anew.
 */
#define SCHEDULER_MAX_MOVES 1000

extern void scheduler_ladder_init(void);
extern void scheduler_ladder_reset(void);
/* The next request to the broker, if it is time for one and the last one is answered; true: call again at once. */
extern bool scheduler_keep_ladder(void);
/* The rung to take for this one. */
extern const LadderRung *scheduler_usable_rung(const LadderRung *rung);
/* There is one that takes messages, as far as is known. */
extern bool scheduler_rung_is_left(void);
/* Some queue has not answered, and is left out. */
extern bool scheduler_ladder_hangs(void);
extern void scheduler_rung_refuses(const LadderRung *rung);
/* It has pushed a message out early.  That counts as a problem of the ladder for some minutes. */
extern void scheduler_rung_overflows(const LadderRung *rung);
/* As soon as possible: something of it is missing. */
extern void scheduler_declare_again(void);
/* The control queue was there at the last look, and nothing has spoken against it since. */
extern bool scheduler_ladder_is_up(void);
/* What the last pass found; "": nothing. */
extern const char *scheduler_ladder_problem(void);
extern TimestampTz scheduler_ladder_deadline(void);

/* `nmoves` deliveries are not settled. */
extern void scheduler_keep_consumer(int nmoves);
/* The consumer is no more; the channel may be. */
extern void scheduler_consumer_gone(const char *why, const char *detail);
/* A delivery was put aside because nobody takes it. */
extern void scheduler_count_refused(void);
/* The control queue is consumed, and has been for at least so long. */
extern bool scheduler_has_consumed_for(int64 ms);

#endif /* ACEMQ_SCHEDULER_LADDER_H */
