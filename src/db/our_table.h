/*
 * our_table.h
 *		The extension's tables, by name, and its version.
 *
 * May depend on: compat.h.
 */
#ifndef ACEMQ_OUR_TABLE_H
#define ACEMQ_OUR_TABLE_H

#include "base/acemq.h"
#include "base/compat.h"

#include "storage/lockdefs.h"
#include "utils/rel.h"

/* Error if there is no such table. */
extern Oid our_table_id(const char *name);
/* Locked to the end of the transaction, and the one that has the name now. */
extern Relation our_table_open(const char *name, LOCKMODE lock);

/* The error of both. */
pg_noreturn extern void our_table_missing(const char *name);

/* A SQL function of the extension, whatever the caller's privileges.  Error before the update that adds it. */
extern Oid our_function_id(const char *name, int nargs, const Oid *types);

/* InvalidOid if there is no such table. */
extern Oid our_table_owner(Oid table);
/* The version of its SQL objects; NULL if there is no such extension. */
extern char *our_extension_version(Oid extension);

#endif /* ACEMQ_OUR_TABLE_H */
