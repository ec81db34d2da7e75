/*
 * retention.c
 *		Decides when the worker deletes rows whose retention has passed.
 *
 * sql/common/relay/retention.sql does the deleting, for acemq-relay too.  While it has
 * more to do, it gets a fifth of the worker's time.  With the default settings
 * it is called only if idempotency keys have results, or a repair was recorded.
 */
#include "retention.h"

#include "config/guc.h"
#include "consumer/consumer_table.h"
#include "idempotency/results.h"
#include "process/db.h"
#include "shmem/shmem.h"

#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/timestamp.h"

#define IDLE_PAUSE     (10 * USECS_PER_SEC)
#define PAUSE_PER_WORK 4

typedef struct Progress
{
	char *places; /* the position of _purge_expired() as JSON, in TopMemoryContext; or NULL */
	bool more;
	char error[ACEMQ_ERROR_TEXT]; /* that it has caught */
} Progress;

static Progress committed;
static TimestampTz next_at;
static bool has_results;
static bool has_repairs;

/* The table is missing until the extension has been updated. */
static bool
repairs_may_exist(void)
{
	Oid id = get_relname_relid("repair", get_namespace_oid(ACEMQ_SCHEMA, true));
	Relation table;
	bool has_pages;

	if (!OidIsValid(id))
		return false;
	if (!ConditionalLockRelationOid(id, AccessShareLock) || (table = try_table_open(id, NoLock)) == NULL)
		return has_repairs;
	has_pages = table->rd_rel->relkind == RELKIND_RELATION && RelationGetNumberOfBlocks(table) > 0;
	table_close(table, NoLock);
	return has_pages;
}

void
retention_look_for_rows(void)
{
	has_results = results_may_exist();
	has_repairs = repairs_may_exist();
}

static bool
keeps_everything(void)
{
	return acemq_saga_retention < 0 && acemq_dead_letter_retention < 0 && acemq_claim_check_retention < 0 &&
	       !has_results && (acemq_repair_retention < 0 || !has_repairs);
}

TimestampTz
retention_next_deadline(void)
{
	return keeps_everything() ? DT_NOEND : next_at;
}

/* For db_run().  Saga runs and dead letters stay with a superuser when the outbox is transferred. */
static void
purge_batch(void *arg)
{
	static SavedPlan purge = {
	    "SELECT coalesce(places, '{}'), more, concat(jsonb_path_query_first(places, '$.*.error') ->> 0)"
	    " FROM acemq._purge_expired($1::jsonb)",
	    1,
	    {TEXTOID}};
	Progress *progress = arg;
	Datum places = CStringGetTextDatum(committed.places != NULL ? committed.places : "{}");
	AsOwner save;

	consumer_table_as_owner(&save);
	saved_plan_run(&purge, &places, NULL);
	as_owner_end(&save);
	progress->places = MemoryContextStrdup(TopMemoryContext, spi_text(0, 1));
	progress->more = spi_bool(0, 2);
	strlcpy(progress->error, spi_text(0, 3), sizeof(progress->error));
	db_commit_may_be_lost();
}

void
retention_step(void)
{
	Progress progress = {0};
	TimestampTz begun;
	DbResult result;
	char *obsolete;

	if (keeps_everything())
		db_report(CHORE_PURGE, DB_DONE);
	if (keeps_everything() || (begun = GetCurrentTimestamp()) < next_at)
		return;
	result = db_run(purge_batch, &progress, "acemq: deleting rows whose retention has passed");
	if (result == DB_DONE)
		acemq_slot_set_chore_error(acemq_my_slot(), CHORE_PURGE, progress.error);
	else
		db_report(CHORE_PURGE, result);
	if (result == DB_FAILED)
		ereport(WARNING, (errmsg("acemq: could not delete rows whose retention has passed: %s", db_failure()),
		                  errhint("See acemq.doctor().")));

	/* A position says which payloads have been made young, so it counts only after the commit. */
	obsolete = result == DB_DONE ? committed.places : progress.places;
	if (obsolete != NULL)
		pfree(obsolete);
	if (result == DB_DONE)
		committed = progress;

	next_at = GetCurrentTimestamp();
	next_at += result == DB_DONE && progress.more ? (next_at - begun) * PAUSE_PER_WORK : IDLE_PAUSE;
}
