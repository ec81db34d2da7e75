/*
 * fence_state.h
 *		Whether this database may talk to the broker.
 *
 * Implemented by bgworker/fence/fence.c for the extension,
 * and by managed/db/fence.c for acemq-relay.
 */
#ifndef ACEMQ_FENCE_STATE_H
#define ACEMQ_FENCE_STATE_H

#include "base/acemq.h"

typedef enum FenceState
{
	FENCE_UNKNOWN, /* not known yet */
	FENCE_OPEN,
	FENCE_PAUSED, /* by acemq.relay_pause() */
	FENCE_COPY    /* of another database: it must keep away from the broker */
} FenceState;

/* As last read. */
extern FenceState fence_state(void);

/* Neither a copy nor paused, and acemq.relay is on. */
extern bool fence_may_run(void);

#endif /* ACEMQ_FENCE_STATE_H */
