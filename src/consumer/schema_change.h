/*
 * schema_change.h
 *		Lets a handler process notice DDL that outdates what its session has cached.
 */
#ifndef ACEMQ_SCHEMA_CHANGE_H
#define ACEMQ_SCHEMA_CHANGE_H

#include "base/acemq.h"

/* From _PG_init() while preloading. */
extern void schema_change_init(void);

/* Call the first before connecting, and the second in the first transaction. */
extern void schema_change_watch(Oid database);
extern void schema_change_watch_prepared(void);

/* Has a change been committed since then?  Needs no transaction. */
extern bool schema_has_changed(void);

/* Is it time to end this session, although no call has failed? */
extern bool schema_needs_new_session(void);

#endif /* ACEMQ_SCHEMA_CHANGE_H */
