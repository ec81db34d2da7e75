/*
 * findings.c
 *		Problems that only a table records, for acemq.doctor() and acemq.metrics.
 *
 * Monitoring must answer while a migration holds locks, so tables are locked
 * conditionally.
 */
#include "findings.h"

#include "db/as_owner.h"
#include "db/saved_plan.h"

#include "access/table.h"
#include "catalog/namespace.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

/* NULL if the table is missing or locked. */
static Relation
open_without_waiting(const char *name)
{
	Oid relid = get_relname_relid(name, get_namespace_oid(ACEMQ_SCHEMA, true));

	if (!OidIsValid(relid) || !ConditionalLockRelationOid(relid, AccessShareLock) ||
	    get_rel_relkind(relid) != RELKIND_RELATION)
		return NULL;
	return table_open(relid, NoLock);
}

/* Run `query`, which returns a count and an example, as the table's owner. */
static Findings
run_query(SavedPlan *query, Relation table)
{
	MemoryContext caller = CurrentMemoryContext;
	Findings findings = {.known = true};
	AsOwner save;
	char *example;

	if (RelationGetNumberOfBlocks(table) == 0)
		return findings;
	as_owner_begin_of(&save, table);
	SPI_connect();
	saved_plan_run_fresh(query, NULL, NULL, true);
	findings.count = spi_int64(0, 1);
	example = spi_text(0, 2);
	findings.example = MemoryContextStrdup(caller, example ? example : "");
	SPI_finish();
	as_owner_end(&save);
	return findings;
}

static void
close_if_open(Relation table)
{
	if (table != NULL)
		table_close(table, AccessShareLock);
}

Findings
find_refused_declarations(void)
{
	static SavedPlan query = {"SELECT count(*), min(format('%s %L: %s', kind, name, error))"
	                          " FROM acemq.declaration JOIN acemq.declaration_result USING (revision)"
	                          " WHERE error IS NOT NULL"};
	Relation declarations = open_without_waiting("declaration");
	Relation results = open_without_waiting("declaration_result");
	Findings findings = {.known = false};

	if (declarations != NULL && results != NULL && declarations->rd_rel->relowner == results->rd_rel->relowner)
		findings = run_query(&query, declarations);
	close_if_open(declarations);
	close_if_open(results);
	return findings;
}

Findings
find_unresolved_sagas(void)
{
	/* A partial index keeps the cost independent of the finished runs. */
	static SavedPlan query = {"SELECT count(*), min(format('run %s of %L', id, name))"
	                          " FROM acemq.saga_run WHERE state = 'unresolved'"};
	Relation runs = open_without_waiting("saga_run");
	Findings findings = {.known = false};

	if (runs != NULL)
		findings = run_query(&query, runs);
	close_if_open(runs);
	return findings;
}
