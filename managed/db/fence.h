/*
 * fence.h
 *		What the database has last said about its fence.
 */
#ifndef ACEMQ_FENCE_H
#define ACEMQ_FENCE_H

#include "host/fence_state.h"

/* The event loop calls this after a heartbeat, or after a poll of the consumers. */
extern void fence_note(FenceState state);

#endif /* ACEMQ_FENCE_H */
