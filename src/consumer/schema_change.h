/*
 * schema_change.h
 *		Tells a handler process which migrations concern its session or its call.
 */
#ifndef ACEMQ_SCHEMA_CHANGE_H
#define ACEMQ_SCHEMA_CHANGE_H

#include "base/acemq.h"

/* From _PG_init() while preloading. */
extern void schema_change_init(void);

/* This transaction changes the definition of a consumer. */
extern void schema_change_note_consumers(void);

/* ---- in a handler process ---- */

/* Call the first before connecting, and the second in the first transaction. */
extern void schema_change_watch(Oid database, Oid role);
extern void schema_change_watch_prepared(void);

/* Has DDL been committed since then?  Needs no transaction. */
extern bool schema_has_changed(void);

/* The same, or has any table been truncated or rewritten during the call?  A failed call has no locks left to tell. */
extern bool schema_may_explain_failure(void);

/* Before the transaction of a call.  True if something has changed since the previous one began. */
extern bool schema_change_begin_call(void);

/*
 * At the end of that transaction: has another one changed a relation that it has
 * locked, or anything that is used without a lock, such as a function?
 */
extern bool schema_changed_under_call(void);

/* Has any consumer been altered since it began? */
extern bool consumers_changed_under_call(void);

#endif /* ACEMQ_SCHEMA_CHANGE_H */
