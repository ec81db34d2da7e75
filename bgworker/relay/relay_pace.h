/*
 * relay_pace.h
 *		How many rows of a lane may be in flight.
 */
#ifndef ACEMQ_RELAY_PACE_H
#define ACEMQ_RELAY_PACE_H

#include "lanes.h"

extern void pace_sent(Lane *lane, const OutboxRow *row);
extern void pace_confirmed(Lane *lane, TimestampTz sent_at);
extern int pace_window(const Lane *lane);

#endif /* ACEMQ_RELAY_PACE_H */
