/*
 * relay_publish.h
 *		Memory -> broker.
 */
#ifndef ACEMQ_RELAY_PUBLISH_H
#define ACEMQ_RELAY_PUBLISH_H

#include "relay_context.h"

/* Send what may be sent now. */
extern void publish_rows(void);
/* That has left a row whose commit a synchronous standby has not confirmed yet. */
extern bool publish_waits_for_standby(void);

/* Act on all outcomes that the publisher has; true if there were any. */
extern bool outcomes_take(void);

#endif /* ACEMQ_RELAY_PUBLISH_H */
