/*
 * declaration.c
 *		Access to acemq.declaration, and how its writers tell the worker.
 *
 * The relay must not read a message before the declarations committed with it
 * are applied.  A flag set in a commit callback would come too late, because the
 * commit is visible before that, and would miss COMMIT PREPARED.  So writers do
 * what DDL does: they hold a lock and queue a relcache invalidation, which is
 * sent before the lock is released.  It is an object lock, so that the worker's
 * test neither meets autovacuum nor scans every backend's fast-path locks.
 */
#include "declaration.h"

#include "db/our_table.h"
#include "shared/wake.h"
#include "wire/header_json.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_class.h"
#include "commands/trigger.h"
#include "storage/lmgr.h"
#include "utils/inval.h"

PG_FUNCTION_INFO_V1(acemq_declaration_changed);
PG_FUNCTION_INFO_V1(acemq_check_arguments);

/* The broker client sends no more. */
#define MAX_ARGUMENTS_SIZE 4096

static TransactionId last_writer = InvalidTransactionId;

void
declaration_as_owner(AsOwner *save)
{
	Relation table = our_table_open("declaration", AccessShareLock);

	as_owner_begin_of(save, table);
	table_close(table, NoLock);
}

bool
declaration_changed_here(void)
{
	return TransactionIdIsCurrentTransactionId(last_writer);
}

bool
declaration_is_changing(Oid table)
{
	if (!ConditionalLockDatabaseObject(RelationRelationId, table, 0, ShareLock))
		return true;
	UnlockDatabaseObject(RelationRelationId, table, 0, ShareLock);
	return false;
}

/* The row trigger of acemq.declaration. */
Datum
acemq_declaration_changed(PG_FUNCTION_ARGS)
{
	Relation table;

	if (!CALLED_AS_TRIGGER(fcinfo))
		elog(ERROR, "acemq._declaration_changed() was not called as a trigger");
	table = ((TriggerData *) fcinfo->context)->tg_relation;
	LockDatabaseObject(RelationRelationId, RelationGetRelid(table), 0, RowExclusiveLock);
	CacheInvalidateRelcache(table);
	ask_worker_at_commit();
	last_writer = GetCurrentTransactionId();
	return PointerGetDatum(NULL);
}

/* Refuse at the call what the worker could not send. */
Datum
acemq_check_arguments(PG_FUNCTION_ARGS)
{
	Jsonb *arguments = PG_GETARG_JSONB_P(0);
	WireTable table = {0};

	if (!JB_ROOT_IS_OBJECT(arguments))
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"arguments\" must be a JSON object"),
		         errhint("For example: {\"x-max-length\": 1000}.")));
	header_json_to_table(arguments, &table);
	if (wire_table_size(&table) > MAX_ARGUMENTS_SIZE)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED), errmsg("argument \"arguments\" is too large"),
		                errhint("Use at most %d bytes.", MAX_ARGUMENTS_SIZE)));
	PG_RETURN_VOID();
}
