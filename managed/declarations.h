/*
 * declarations.h
 *		acemq-relay's side of applier.h, which the scheduler calls too.
 */
#ifndef ACEMQ_DECLARATIONS_H
#define ACEMQ_DECLARATIONS_H

#include "topology/applier.h"

/* Apply the pending and refused declarations, or all of them, before more rows are claimed. */
extern void declarations_request(bool all);

#endif /* ACEMQ_DECLARATIONS_H */
