/*
 * takeover.h
 *		Returning the messages of ordered consumers before a successor passes them.
 */
#ifndef ACEMQ_TAKEOVER_H
#define ACEMQ_TAKEOVER_H

#include "base/runtime.h"

/* Runs consumers_step(), which renews the leases, and returns its result. */
extern bool takeover_step(void);
/* Call this also while the loop waits.  It makes no call to the database. */
extern void takeover_give_way_if_due(void);

#endif /* ACEMQ_TAKEOVER_H */
