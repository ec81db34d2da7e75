/*
 * depths.h
 *		The worker's step that keeps the view acemq.queues up to date.
 */
#ifndef ACEMQ_DEPTHS_H
#define ACEMQ_DEPTHS_H

#include "shmem/shmem.h"

extern void depths_init(AcemqSlot *slot);
extern void depths_step(void);

/* DT_NOEND if there is none. */
extern TimestampTz depths_next_deadline(void);

#endif /* ACEMQ_DEPTHS_H */
