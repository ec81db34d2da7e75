/*
 * store_table.h
 *		The tables of the stores, and acemq.identity, checked: what we read by position, and whose
 *		triggers we run, must be what CREATE EXTENSION made.
 *
 * May depend on: as_owner.h, compat.h, saved_plan.h.
 */
#ifndef ACEMQ_STORE_TABLE_H
#define ACEMQ_STORE_TABLE_H

#include "as_owner.h"
#include "base/acemq.h"
#include "base/compat.h"
#include "saved_plan.h"

#include "storage/lockdefs.h"
#include "utils/rel.h"

typedef struct StoreColumn
{
	Oid type;
	bool not_null;
} StoreColumn;

typedef struct StoreTable
{
	const char *name;
	int ncolumns; /* the first ones; an owner's own come after them */
	StoreColumn columns[7];
	bool of_superuser; /* it stays with a superuser when the outbox is transferred */
} StoreTable;

extern const StoreTable store_idempotency;
extern const StoreTable store_schema_registry;
extern const StoreTable store_schema_registry_seq;
extern const StoreTable store_claim_check;
extern const StoreTable store_identity;

/* Are its first columns and its storage what they should be?  Enough to read it without running anything of its owner's. */
extern bool store_table_has_form(Relation rel, const StoreTable *table);

/* Are its first columns, its storage and its owner (that of acemq.outbox) what they should be? */
extern bool store_table_is_ours(Relation rel, const StoreTable *table);

/* Error if there is no such table, or it is not ours.  The lock is kept to the end of the transaction. */
extern Relation store_table_open(const StoreTable *table, LOCKMODE lockmode);
/* The same before statements on the table: become its owner, until as_owner_end().  The lock is as in as_owner_begin(). */
extern void store_table_as_owner(const StoreTable *table, LOCKMODE lockmode, AsOwner *save);
/* The same before statements that name another table too: it has to be of the owner that we have become. */
extern void store_table_check(const StoreTable *table, LOCKMODE lockmode);

/* Run one statement as its owner, with a fresh snapshot.  Returns how many rows it has written. */
extern uint64 store_table_write(const StoreTable *table, SavedPlan *statement, Datum *values);

/* The error of a table that is not ours. */
pg_noreturn extern void store_table_refuse(const StoreTable *table);

#endif /* ACEMQ_STORE_TABLE_H */
