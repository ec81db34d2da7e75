/*
 * declaration.c
 *		Access to acemq.declaration, and how its writers tell the worker and wait for it.
 *
 * The relay must not read a message before the declarations committed with it
 * are applied.  A flag set in a commit callback would come too late, because the
 * commit is visible before that, and would miss COMMIT PREPARED.  So writers do
 * what DDL does: they hold a lock and queue a relcache invalidation, which is
 * sent before the lock is released.  It is an object lock, so that the worker's
 * test neither meets autovacuum nor scans every backend's fast-path locks.
 */
#include "declaration.h"

#include "base/warning.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "outbox/outbox_sweep.h"
#include "shmem/shmem.h"
#include "shmem/wake.h"
#include "wire/header_json.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_class.h"
#include "commands/trigger.h"
#include "storage/lmgr.h"
#include "utils/inval.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

PG_FUNCTION_INFO_V1(acemq_declaration_changed);
PG_FUNCTION_INFO_V1(acemq_declaration_repeated);
PG_FUNCTION_INFO_V1(acemq_check_arguments);

/* The broker client sends no more. */
#define MAX_ARGUMENTS_SIZE 4096

static TransactionId last_writer = InvalidTransactionId;
static bool has_repeated = false; /* a declaration, in this transaction */

void
declaration_as_owner(AsOwner *save)
{
	Relation table = our_table_open("declaration", AccessShareLock);

	as_owner_begin_of(save, table);
	table_close(table, NoLock);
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

/* Before the commit, so that the worker knows before it can see a message of this transaction. */
static void
report_repeat(XactEvent event, void *arg)
{
	bool commits = event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE;
	AcemqSlot *slot = has_repeated && commits ? acemq_my_slot() : NULL;

	has_repeated = false;
	if (slot == NULL)
		return;
	pg_atomic_write_u32(&slot->topology_repeated, 1);
	acemq_ask_worker(slot);
}

/* The lock tells the worker when the rows of acemq.declaration_repeat have become visible. */
Datum
acemq_declaration_repeated(PG_FUNCTION_ARGS)
{
	static bool registered = false;

	if (!registered)
		RegisterXactCallback(report_repeat, NULL);
	registered = has_repeated = true;
	LockDatabaseObject(RelationRelationId, our_table_id("declaration"), 0, RowExclusiveLock);
	PG_RETURN_VOID();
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

/* ---- topology_wait() ---- */

PG_FUNCTION_INFO_V1(acemq_topology_wait);

/* A worker that starts or stops sends no broadcast. */
#define POLL_MS 100

/* Bindings last: they are often refused only because their queue or exchange was. */
static SavedPlan find_refused = {"SELECT d.kind::text, d.name::text, r.error::text"
                                 " FROM acemq.declaration d JOIN acemq.declaration_result r USING (revision)"
                                 " WHERE r.error IS NOT NULL ORDER BY d.kind = 'binding', d.kind, d.name LIMIT 1"};

/* Raise AQ004, with the connection error if there was one during the wait. */
static void
report_timeout(AcemqSlot *slot, TimestampTz began)
{
	SlotTexts texts = {0};

	if (slot != NULL)
		texts = slot_texts(slot);
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE), errmsg("could not apply the declarations in time"),
	                texts.connection_error_at >= began ? errdetail_internal("%s", texts.connection_error) : 0,
	                errhint("They are applied as soon as the broker answers. See acemq.topology and acemq.doctor().")));
}

/* Wait for the end of a pass that began after this call. */
static void
wait_for_pass(TimestampTz began, TimestampTz deadline)
{
	AcemqSlot *asked = NULL;
	uint64 ticket = 0;

	for (;;)
	{
		AcemqSlot *slot = acemq_my_slot();
		long left = TimestampDifferenceMilliseconds(GetCurrentTimestamp(), deadline);

		outbox_require_relay(began, deadline);
		if (slot != NULL && slot != asked)
		{
			asked = slot;
			ticket = pg_atomic_add_fetch_u64(&slot->topology_requested, 1);
			pg_atomic_write_u32(&slot->retry_now, 1);
			acemq_ask_worker(slot);
		}
		if (slot != NULL && pg_atomic_read_u64(&slot->topology_served) >= ticket)
			break;
		if (left == 0)
			report_timeout(slot, began);
		(void) ConditionVariableTimedSleep(slot != NULL ? &slot->progress : &acemq_shared->worker_gone,
		                                   Min(left, POLL_MS), PG_WAIT_EXTENSION);
	}
	ConditionVariableCancelSleep();
}

/* Raise AQ006 if a declaration was refused. */
static void
report_refused(void)
{
	AsOwner save;

	declaration_as_owner(&save);
	SPI_connect();
	saved_plan_run_fresh(&find_refused, NULL, NULL, true);
	if (SPI_processed > 0)
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_DECLARATION_REFUSED),
		                errmsg("the broker refused %s \"%s\": %s", spi_text(0, 1), spi_text(0, 2), spi_text(0, 3)),
		                errhint("Declare it with other values, or call acemq.undeclare(). "
		                        "acemq.topology lists all refused declarations.")));
	SPI_finish();
	as_owner_end(&save);
}

Datum
acemq_topology_wait(PG_FUNCTION_ARGS)
{
	int64 timeout_ms = arg_interval_ms(fcinfo, 0, "timeout", 1);
	TimestampTz now = GetCurrentTimestamp();

	if (TransactionIdIsCurrentTransactionId(last_writer))
		warn_caller(ERRCODE_ACTIVE_SQL_TRANSACTION,
		            "the declarations of this transaction are not applied until it commits", NULL,
		            "Call acemq.topology_wait() after the commit.");
	wait_for_pass(now, TimestampTzPlusMilliseconds(now, timeout_ms));
	report_refused();
	PG_RETURN_VOID();
}
