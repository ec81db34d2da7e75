/*
 * declarations.h
 *		The topology applier, and what acemq-relay adds to its store.
 */
#ifndef ACEMQ_DECLARATIONS_H
#define ACEMQ_DECLARATIONS_H

#include "topology/applier.h"
#include "topology/holds.h"

/* A claim has found pending declarations. */
extern void declarations_note_pending(void);
/* Bring holds.h up to date.  False: the call has failed. */
[[nodiscard]] extern bool declarations_read_holds(void);
/* Have topology_drops_unroutable() ask the database again, since another relay may have applied a change. */
extern void declarations_forget_drops(void);

#endif /* ACEMQ_DECLARATIONS_H */
