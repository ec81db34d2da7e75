/*
 * declarations.h
 *		acemq-relay's side of applier.h, which the scheduler calls too.
 */
#ifndef ACEMQ_DECLARATIONS_H
#define ACEMQ_DECLARATIONS_H

#include "topology/applier.h"

/* Apply the pending and refused declarations, or all of them, before more rows are claimed. */
extern void declarations_request(bool all);
/* Why the broker cannot be reached for them, or "". */
extern const char *declarations_problem(void);

/* Have topology_drops_unroutable() ask the database again, since another relay may have applied a change. */
extern void declarations_forget_drops(void);

#endif /* ACEMQ_DECLARATIONS_H */
