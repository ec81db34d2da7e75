/*
 * step_clock.h
 *		The time of one step of the receiver, and when the next one is due.
 */
#ifndef ACEMQ_STEP_CLOCK_H
#define ACEMQ_STEP_CLOCK_H

#include "base/acemq.h"

#include "access/xlogdefs.h"
#include "utils/timestamp.h"

typedef struct StepClock
{
	TimestampTz now;
	TimestampTz next;   /* DT_NOEND: nothing is due */
	XLogRecPtr flushed; /* how far this step has flushed the WAL; invalid if it has not */
} StepClock;

/* Ask for another step within so many milliseconds. */
static inline void
step_again_in(StepClock *clock, int64 ms)
{
	clock->next = Min(clock->next, TimestampTzPlusMilliseconds(clock->now, ms));
}

/* Has that time come?  If not, ask for a step then. */
static inline bool
step_reached(StepClock *clock, TimestampTz time)
{
	if (clock->now >= time)
		return true;
	clock->next = Min(clock->next, time);
	return false;
}

/* The same for so many milliseconds after `since`. */
static inline bool
step_elapsed(StepClock *clock, TimestampTz since, int64 ms)
{
	return step_reached(clock, TimestampTzPlusMilliseconds(since, ms));
}

#endif /* ACEMQ_STEP_CLOCK_H */
