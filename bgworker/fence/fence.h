/*
 * fence.h
 *		Reading whether this database may talk to the broker.
 */
#ifndef ACEMQ_FENCE_H
#define ACEMQ_FENCE_H

#include "host/fence_state.h"

/* Inside db_run().  The relay calls it in each of its transactions. */
extern void fence_read(void);

/* Outside a transaction, before the worker serves: see restored.h. */
extern void fence_if_restored(bool has_extension);

/* Outside a transaction.  The next fence_read() finds a copy. */
extern void fence_as_copy(void);

/* Like fence_may_run(), but also while the relay has yet to ask the broker whether this is a copy: see place.h. */
extern bool fence_may_connect(void);

#endif /* ACEMQ_FENCE_H */
