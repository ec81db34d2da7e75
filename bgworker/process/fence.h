/*
 * fence.h
 *		Whether this database may talk to the broker.
 */
#ifndef ACEMQ_FENCE_H
#define ACEMQ_FENCE_H

#include "base/acemq.h"

typedef enum FenceState
{
	FENCE_UNKNOWN, /* not read yet */
	FENCE_OPEN,
	FENCE_PAUSED, /* by acemq.relay_pause() */
	FENCE_COPY    /* of another database: it must keep away from the broker */
} FenceState;

/* Inside db_run().  The relay calls it in each of its transactions. */
extern void fence_read(void);

/* As last read. */
extern FenceState fence_state(void);

/* Neither a copy nor paused, and acemq.relay is on. */
extern bool fence_may_run(void);

#endif /* ACEMQ_FENCE_H */
