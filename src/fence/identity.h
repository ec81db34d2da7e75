/*
 * identity.h
 *		May this database relay?  What acemq.identity says, for ordinary
 *		backends (the worker reads the table itself, without a statement).
 *
 * May depend on: saved_plan.h.
 */
#ifndef ACEMQ_IDENTITY_H
#define ACEMQ_IDENTITY_H

#include "base/acemq.h"

typedef struct Identity
{
	bool fenced; /* our row is missing, or there is another one: a restored copy */
	bool paused; /* relay_pause() */
} Identity;

/* As committed now, whatever the transaction's snapshot.  It does not lock the outbox. */
extern Identity identity_read(void);

/* Fence this database until relay_resume().  It adds the row of no database. */
extern void identity_mark_copy(void);

#endif /* ACEMQ_IDENTITY_H */
