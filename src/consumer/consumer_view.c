/*
 * consumer_view.c
 *		The functions of sql/73_consumer_view.sql.
 */
#include "shared/consumer_stats.h"

#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_consumers_changed);
PG_FUNCTION_INFO_V1(acemq_consumer_stats);

/* A statement trigger. */
Datum
acemq_consumers_changed(PG_FUNCTION_ARGS)
{
	consumers_changed_at_commit();
	return PointerGetDatum(NULL);
}

/* In the order of the columns of acemq._consumer_stats(). */
static void
put_row(ReturnSetInfo *result, const ConsumerStats *stats)
{
	const ConsumerCounters *counters = &stats->counters;
	Datum values[] = {UUIDPGetDatum(&stats->id),
	                  CStringGetTextDatum(consumer_state_name(stats->state)),
	                  CStringGetTextDatum(stats->problem),
	                  CStringGetTextDatum(stats->last_error),
	                  TimestampTzGetDatum(stats->last_error_at),
	                  Int64GetDatum(stats->in_flight),
	                  Int64GetDatum(counters->outcomes[CONSUME_ACKED]),
	                  Int64GetDatum(counters->outcomes[CONSUME_DUPLICATE]),
	                  Int64GetDatum(counters->unkeyed),
	                  Int64GetDatum(counters->outcomes[CONSUME_RETRIED]),
	                  Int64GetDatum(counters->outcomes[CONSUME_REJECTED]),
	                  Int64GetDatum(counters->outcomes[CONSUME_DEAD_LETTERED]),
	                  Int64GetDatum(counters->outcomes[CONSUME_PARKED]),
	                  Int64GetDatum(counters->outcomes[CONSUME_SKIPPED]),
	                  Int64GetDatum(counters->answered),
	                  Int64GetDatum(counters->unanswerable)};
	bool no_error = stats->last_error_at == 0;
	bool nulls[lengthof(values)] = {false, false, stats->problem[0] == '\0', no_error, no_error};

	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* acemq._consumer_stats() */
Datum
acemq_consumer_stats(PG_FUNCTION_ARGS)
{
	int count;
	ConsumerStats *stats = consumer_stats_copy(&count);

	InitMaterializedSRF(fcinfo, 0);
	for (int i = 0; i < count; i++)
		put_row((ReturnSetInfo *) fcinfo->resultinfo, &stats[i]);
	return (Datum) 0;
}
