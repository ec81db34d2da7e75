/*
 * saga.c
 *		The parts of sagas that PL/pgSQL cannot do.  The logic is in sql/extension/saga/saga_engine.sql.
 */
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "outbox/outbox_args.h"
#include "shmem/shmem.h"

#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_saga_count);
PG_FUNCTION_INFO_V1(acemq_saga_runs_exist);
PG_FUNCTION_INFO_V1(acemq_saga_inherited_correlation);
PG_FUNCTION_INFO_V1(acemq_saga_is_unsent);
PG_FUNCTION_INFO_V1(acemq_saga_redirect);

#define MESSAGE_ROW " FROM acemq.outbox WHERE caller_id AND message_id = $1"

static SavedPlan find_unsent = {"SELECT" MESSAGE_ROW " AND published_at IS NULL", 1, {TEXTOID}};
/* With IS NOT NULL, the planner could read the index of all published rows.  PostgreSQL 19 sees through IS TRUE there. */
static SavedPlan find_retained = {"SELECT" MESSAGE_ROW " AND num_nonnulls(published_at) = 1", 1, {TEXTOID}};
static SavedPlan delete_retained = {"DELETE" MESSAGE_ROW " AND num_nonnulls(published_at) = 1", 1, {TEXTOID}};
static SavedPlan redirect = {
    "UPDATE acemq.outbox SET routing_key = $2 WHERE exchange = '' AND routing_key = $1", 2, {TEXTOID, TEXTOID}};

/* Count a finished run for acemq.metrics. */
Datum
acemq_saga_count(PG_FUNCTION_ARGS)
{
	long duration_ms = TimestampDifferenceMilliseconds(PG_GETARG_TIMESTAMPTZ(2), GetCurrentTimestamp());

	series_add(SERIES_SAGA, text_to_cstring(PG_GETARG_TEXT_PP(0)), NULL, text_to_cstring(PG_GETARG_TEXT_PP(1)), 1,
	           duration_ms * INT64CONST(1000));
	PG_RETURN_VOID();
}

/* NULL outside a handler. */
Datum
acemq_saga_inherited_correlation(PG_FUNCTION_ARGS)
{
	const OutboxContext *context = outbox_context();

	if (context == NULL || context->correlation_id == NULL)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(context->correlation_id));
}

/* With a new snapshot, as a foreign key would check it. */
Datum
acemq_saga_runs_exist(PG_FUNCTION_ARGS)
{
	static SavedPlan find_run = {"SELECT FROM acemq.saga_run WHERE name = $1 LIMIT 1", 1, {TEXTOID}};
	static SavedPlan find_open_run = {"SELECT FROM acemq.saga_run WHERE name = $1"
	                                  " AND state IN ('running', 'compensating', 'unresolved') LIMIT 1",
	                                  1,
	                                  {TEXTOID}};
	Datum name = PG_GETARG_DATUM(0);
	bool only_open = PG_GETARG_BOOL(1);
	bool found;

	SPI_connect();
	(void) saved_plan_run_fresh(only_open ? &find_open_run : &find_run, &name, NULL, false);
	found = SPI_processed > 0;
	SPI_finish();
	PG_RETURN_BOOL(found);
}

/* Run a statement as the owner of the outbox, who may not be the extension's.  True if it found a row. */
static bool
run_on_outbox(SavedPlan *statement, Datum *values)
{
	AsOwner save;
	bool found;

	as_owner_begin(&save, RowExclusiveLock);
	saved_plan_in_index_order();
	SPI_connect();
	found = saved_plan_run(statement, values, NULL) > 0;
	SPI_finish();
	as_owner_end(&save);
	return found;
}

/* Does the message wait in the outbox?  A row that acemq.outbox_retention keeps would suppress a repetition. */
Datum
acemq_saga_is_unsent(PG_FUNCTION_ARGS)
{
	Datum id = PG_GETARG_DATUM(0);
	bool will_repeat = PG_GETARG_BOOL(1);

	/* Even a DELETE of no rows makes the worker count the outbox again. */
	if (will_repeat && run_on_outbox(&find_retained, &id))
		(void) run_on_outbox(&delete_retained, &id);
	PG_RETURN_BOOL(run_on_outbox(&find_unsent, &id));
}

/* Readdress the outbox rows for one queue to another. */
Datum
acemq_saga_redirect(PG_FUNCTION_ARGS)
{
	Datum queues[] = {PG_GETARG_DATUM(0), PG_GETARG_DATUM(1)};

	(void) run_on_outbox(&redirect, queues);
	PG_RETURN_VOID();
}
