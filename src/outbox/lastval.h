/*
 * lastval.h
 *		Keep lastval() for a writer whose trigger adds a message, which takes an id from a sequence.
 */
#ifndef ACEMQ_LASTVAL_H
#define ACEMQ_LASTVAL_H

#include "base/acemq.h"

/* Null outside a trigger, where adding a message changes lastval() like any insert. */
extern NullableDatum lastval_save(void);
extern void lastval_restore(NullableDatum saved);

#endif /* ACEMQ_LASTVAL_H */
