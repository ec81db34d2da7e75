/*
 * place.h
 *		Whether this database was last served somewhere else, as a disk snapshot was.
 */
#ifndef ACEMQ_PLACE_H
#define ACEMQ_PLACE_H

#include "base/acemq.h"

/* Once, before the worker serves. */
extern void place_init(void);

/* Then its original may still be running. */
extern bool place_has_changed(void);
/* The database belongs here from now on. */
extern void place_accept(void);
/* The same for a fenced copy, which also gets a name of its own. */
extern void place_accept_copy(void);

/* A name that the database shares with its standbys and snapshots, but not with a copy that was fenced. */
extern char *place_database_name(void);

#endif /* ACEMQ_PLACE_H */
