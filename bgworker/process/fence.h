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

#endif /* ACEMQ_FENCE_H */
