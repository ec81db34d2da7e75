/*
 * relay_state.h
 *		What acemq.status shows of the relay.
 */
#ifndef ACEMQ_RELAY_STATE_H
#define ACEMQ_RELAY_STATE_H

#include "relay_context.h"

extern void state_show(void);

#endif /* ACEMQ_RELAY_STATE_H */
