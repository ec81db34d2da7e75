/*
 * relay_presence.h
 *		Fencing a disk snapshot that was started beside its original.
 */
#ifndef ACEMQ_RELAY_PRESENCE_H
#define ACEMQ_RELAY_PRESENCE_H

#include "relay/relay_context.h"

/* Outside a transaction, after the connection was read. */
extern void presence_step(void);
/* 0: none. */
extern TimestampTz presence_next_deadline(void);

#endif /* ACEMQ_RELAY_PRESENCE_H */
