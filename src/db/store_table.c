/*
 * store_table.c
 *		The tables of the stores, and acemq.identity, checked.
 *
 * Their owner may alter them.  A column that has become something else would
 * be read as what it was, which can crash the server; and a table that has been
 * given to another role than the outbox has triggers that must not run with
 * the rights of the outbox's owner.
 *
 * May depend on: as_owner.h, our_table.h.
 */
#include "store_table.h"

#include "as_owner.h"
#include "our_table.h"

#include "access/table.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"

const StoreTable store_idempotency = {
    "idempotency",
    5,
    {{VARCHAROID, true}, {VARCHAROID, true}, {VARCHAROID, false}, {TIMESTAMPTZOID, true}, {TIMESTAMPTZOID, true}}};

const StoreTable store_schema_registry = {"schema_registry",
                                          7,
                                          {{INT4OID, true},
                                           {VARCHAROID, true},
                                           {INT4OID, true},
                                           {VARCHAROID, true},
                                           {TEXTOID, true},
                                           {VARCHAROID, true},
                                           {TIMESTAMPTZOID, true}}};

const StoreTable store_schema_registry_seq = {"schema_registry_seq", 2, {{INT4OID, true}, {INT4OID, true}}};

const StoreTable store_claim_check = {"claim_check", 3, {{TEXTOID, true}, {BYTEAOID, false}, {TIMESTAMPTZOID, true}}};

const StoreTable store_identity = {"identity", 3, {{INT8OID, true}, {OIDOID, true}, {BOOLOID, true}}};

bool
store_table_has_form(Relation rel, const StoreTable *table)
{
	TupleDesc desc = RelationGetDescr(rel);

	if (rel->rd_rel->relkind != RELKIND_RELATION || rel->rd_rel->relam != HEAP_TABLE_AM_OID ||
	    desc->natts < table->ncolumns)
		return false;
	for (int i = 0; i < table->ncolumns; i++)
	{
		Form_pg_attribute attribute = TupleDescAttr(desc, i);

		if (attribute->attisdropped || attribute->atttypid != table->columns[i].type ||
		    !compat_null_rule_is(desc, i, table->columns[i].not_null))
			return false;
	}
	return true;
}

bool
store_table_is_ours(Relation rel, const StoreTable *table)
{
	Oid owner = rel->rd_rel->relowner;

	return (table->of_superuser ? superuser_arg(owner) : owner == as_owner_role()) && store_table_has_form(rel, table);
}

void
store_table_refuse(const StoreTable *table)
{
	ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
	                errmsg("table \"%s.%s\" has been changed", ACEMQ_SCHEMA, table->name),
	                errhint("Give its columns, its indexes, its storage and its owner (%s) back the form in "
	                        "which the extension created them.",
	                        table->of_superuser ? "a superuser" : "that of " ACEMQ_SCHEMA ".outbox")));
}

Relation
store_table_open(const StoreTable *table, LOCKMODE lockmode)
{
	Relation rel = our_table_open(table->name, lockmode);

	if (!store_table_is_ours(rel, table))
		store_table_refuse(table);
	return rel;
}

void
store_table_check(const StoreTable *table, LOCKMODE lockmode)
{
	Relation rel = our_table_open(table->name, lockmode);

	if (rel->rd_rel->relowner != GetUserId() || !store_table_has_form(rel, table))
		store_table_refuse(table);
	table_close(rel, NoLock);
}

/* The outbox need not be locked for it: these functions go on while somebody has it for himself. */
void
store_table_as_owner(const StoreTable *table, LOCKMODE lockmode, AsOwner *save)
{
	Relation rel = store_table_open(table, lockmode);

	as_owner_begin_of(save, rel);
	table_close(rel, NoLock);
}

uint64
store_table_write(const StoreTable *table, SavedPlan *statement, Datum *values)
{
	AsOwner save;
	uint64 rows;

	store_table_as_owner(table, RowExclusiveLock, &save);
	SPI_connect();
	(void) saved_plan_run_fresh(statement, values, NULL, false);
	rows = SPI_processed;
	SPI_finish();
	as_owner_end(&save);
	return rows;
}
