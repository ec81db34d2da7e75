/*
 * queues.h
 *		Keep the view acemq.queues up to date.
 */
#ifndef ACEMQ_QUEUES_H
#define ACEMQ_QUEUES_H

#include "depths/poller.h"

/* Call after poller_init(), in each iteration.  Unless `active`, it keeps away from the broker. */
extern void queues_step(bool active);

/* 0 if there is none. */
extern TimestampTz queues_next_deadline(void);

#endif /* ACEMQ_QUEUES_H */
