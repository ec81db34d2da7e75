/*
 * relay_outcome.h
 *		Broker -> memory.
 */
#ifndef ACEMQ_RELAY_OUTCOME_H
#define ACEMQ_RELAY_OUTCOME_H

#include "relay_context.h"

/* Act on all outcomes that the publisher has; true if there were any. */
extern bool outcomes_take(void);
/* The broker has answered lately: it is worth waiting for. */
extern bool outcomes_arrive(void);

#endif /* ACEMQ_RELAY_OUTCOME_H */
