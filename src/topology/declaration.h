/*
 * declaration.h
 *		Access to acemq.declaration, and how its writers tell the worker.
 */
#ifndef ACEMQ_DECLARATION_H
#define ACEMQ_DECLARATION_H

#include "db/as_owner.h"

/* Become the table's owner until as_owner_end(). */
extern void declaration_as_owner(AsOwner *save);

/*
 * Is a transaction that changes or repeats declarations still running or committing?  If
 * not, the caller has received a relcache invalidation of the table for every
 * change that its snapshots can see.
 */
extern bool declaration_is_changing(Oid table);

#endif /* ACEMQ_DECLARATION_H */
