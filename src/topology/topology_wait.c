/*
 * topology_wait.c
 *		acemq.topology_wait(): ask the worker for a pass over the declarations,
 *		and report its result.
 */
#include "declaration.h"

#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "outbox/outbox_sweep.h"
#include "shared/slot_text.h"

#include "utils/timestamp.h"
#include "utils/wait_event.h"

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

	if (declaration_changed_here())
		ereport(WARNING, (errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
		                  errmsg("the declarations of this transaction are not applied until it commits"),
		                  errhint("Call acemq.topology_wait() after the commit.")));
	wait_for_pass(now, TimestampTzPlusMilliseconds(now, timeout_ms));
	report_refused();
	PG_RETURN_VOID();
}
