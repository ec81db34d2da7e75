/*
 * before_update.c
 *		C symbols that the SQL objects of earlier releases name.
 *
 * These functions are gone, or written in SQL.  The symbols are called only between
 * the server's restart and ALTER EXTENSION acemq UPDATE.
 */
#include "readers.h"

#include "executor/spi.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/timeout.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(acemq_status);
PG_FUNCTION_INFO_V1(acemq_metrics);
PG_FUNCTION_INFO_V1(acemq_doctor);
PG_FUNCTION_INFO_V1(acemq_saga_set_timeout);

/* The worker does nothing before the update, so only its state and the backlog are of interest. */
static const char *const relay_metrics =
    "SELECT 'acemq.relay.in.state', jsonb_build_object('state', state), (state = $1 ->> 'state')::int::float8"
    " FROM unnest('{starting, relaying, idle, disconnected, blocked, paused, fenced, needs restart}'::text[]) state"
    " UNION ALL SELECT name, '{}', value::float8 FROM (VALUES ('acemq.relay.connected', '0'),"
    " ('acemq.outbox.added.total', $1 ->> 'added'), ('acemq.outbox.pending', $1 ->> 'pending'),"
    " ('acemq.outbox.retired', $1 ->> 'retired')) AS numbers (name, value) WHERE value IS NOT NULL";

static const char *const check_versions =
    "SELECT 'versions', false, format('the extension is %s, the library %s', extversion, $1),"
    " 'Run ALTER EXTENSION acemq UPDATE.' FROM pg_extension WHERE extname = 'acemq'";

/* Append the rows of a query with one argument to the function's result. */
static void
return_query(FunctionCallInfo fcinfo, const char *query, Oid type, Datum argument)
{
	int nest_level = NewGUCNestLevel();

	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
	                         false);
	SPI_connect();
	if (SPI_execute_with_args(query, 1, &type, &argument, NULL, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not run \"%s\"", query);
	for (uint64 i = 0; i < SPI_processed; i++)
		tuplestore_puttuple(((ReturnSetInfo *) fcinfo->resultinfo)->setResult, SPI_tuptable->vals[i]);
	SPI_finish();
	AtEOXact_GUC(false, nest_level);
}

/* jsonb_to_record() takes the columns from the function that `flinfo` describes. */
Datum
acemq_status(PG_FUNCTION_ARGS)
{
	return CallerFInfoFunctionCall1(jsonb_to_record, fcinfo->flinfo, InvalidOid, read_relay());
}

Datum
acemq_metrics(PG_FUNCTION_ARGS)
{
	InitMaterializedSRF(fcinfo, 0);
	return_query(fcinfo, relay_metrics, JSONBOID, read_relay());
	return (Datum) 0;
}

/* The worker does nothing before the update, so there is one thing to report. */
Datum
acemq_doctor(PG_FUNCTION_ARGS)
{
	InitMaterializedSRF(fcinfo, 0);
	return_query(fcinfo, check_versions, TEXTOID, CStringGetTextDatum(ACEMQ_VERSION));
	return (Datum) 0;
}

/* Named by the SQL of 0.2.0 only. */
Datum
acemq_saga_set_timeout(PG_FUNCTION_ARGS)
{
	enable_timeout_after(STATEMENT_TIMEOUT, PG_GETARG_INT32(0));
	PG_RETURN_VOID();
}

static Datum
refuse(FunctionCallInfo fcinfo)
{
	ereport(ERROR,
	        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
	         errmsg("cannot call acemq.%s() before the extension is updated", get_func_name(fcinfo->flinfo->fn_oid)),
	         errhint("Run ALTER EXTENSION acemq UPDATE.")));
}

#define NEEDS_UPDATE(symbol)                                                                                           \
	PG_FUNCTION_INFO_V1(symbol);                                                                                       \
	Datum symbol(PG_FUNCTION_ARGS)                                                                                     \
	{                                                                                                                  \
		return refuse(fcinfo);                                                                                         \
	}                                                                                                                  \
	extern int no_such_variable

NEEDS_UPDATE(acemq_grant_access);
NEEDS_UPDATE(acemq_revoke_access);
NEEDS_UPDATE(acemq_outbox_claim);
NEEDS_UPDATE(acemq_outbox_mark_published);
NEEDS_UPDATE(acemq_outbox_mark_failed);
NEEDS_UPDATE(acemq_outbox_release);
NEEDS_UPDATE(acemq_outbox_release_all);
NEEDS_UPDATE(acemq_outbox_discard);
NEEDS_UPDATE(acemq_outbox_purge);
NEEDS_UPDATE(acemq_replay);
NEEDS_UPDATE(acemq_discard);
