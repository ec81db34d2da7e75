/*
 * saga.c
 *		The parts of sagas that PL/pgSQL cannot do.  The logic is in sql/76_saga_engine.sql.
 */
#include "saga.h"

#include "consumer/consumer_table.h"
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "shared/series.h"
#include "wire/header_json.h"

#include "access/table.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_saga_set_timeout);
PG_FUNCTION_INFO_V1(acemq_saga_count);

static SavedPlan record_failure = {"SELECT acemq._saga_message_failed($1, $2, $3)", 3, {TEXTOID, TEXTOID, BOOLOID}};

bool
saga_step_failed(const Received *message, const char *reason, bool final)
{
	WireBytes token = message->correlation_id.data != NULL ? message->correlation_id : wire_bytes("");
	Datum values[] = {CStringGetTextDatum(header_bytes_to_text(token.data, token.len)), CStringGetTextDatum(reason),
	                  BoolGetDatum(final)};
	Relation consumers = consumer_table_open();
	AsOwner save;
	bool recorded;

	as_owner_begin_of(&save, consumers);
	table_close(consumers, NoLock);
	SPI_connect();
	saved_plan_run(&record_failure, values, NULL);
	recorded = spi_bool(0, 1);
	SPI_finish();
	as_owner_end(&save);
	return recorded;
}

/* Replace the consumer's timeout by the step's. */
Datum
acemq_saga_set_timeout(PG_FUNCTION_ARGS)
{
	enable_timeout_after(STATEMENT_TIMEOUT, PG_GETARG_INT32(0));
	PG_RETURN_VOID();
}

/* Count a finished run for acemq.metrics. */
Datum
acemq_saga_count(PG_FUNCTION_ARGS)
{
	long duration_ms = TimestampDifferenceMilliseconds(PG_GETARG_TIMESTAMPTZ(2), GetCurrentTimestamp());

	series_add(SERIES_SAGA, text_to_cstring(PG_GETARG_TEXT_PP(0)), NULL, text_to_cstring(PG_GETARG_TEXT_PP(1)), 1,
	           duration_ms * INT64CONST(1000));
	PG_RETURN_VOID();
}
