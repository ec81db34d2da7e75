/*
 * consumer_table.c
 *		Access to acemq.consumer, and the C parts of the functions that
 *		manage and show it.
 */
#include "consumer_table.h"

#include "db/our_table.h"
#include "shared/consumer_stats.h"

#include "access/table.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_call_with_caller);
PG_FUNCTION_INFO_V1(acemq_consumers_changed);
PG_FUNCTION_INFO_V1(acemq_consumer_stats);

Relation
consumer_table_open(void)
{
	Relation table = our_table_open("consumer", AccessShareLock);

	if (!superuser_arg(table->rd_rel->relowner))
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("table acemq.consumer must be owned by a superuser"),
		                errdetail("Its owner can run functions as any role."),
		                errhint("Use ALTER TABLE acemq.consumer OWNER TO.")));
	return table;
}

/* For f(arguments), the function _f(name, arguments) of the same schema and result. */
static Oid
find_implementation(Oid function)
{
	char *name = psprintf("_%s", get_func_name(function));
	Oid types[FUNC_MAX_ARGS + 1] = {NAMEOID};
	Oid *given;
	int count;
	Oid result = get_func_signature(function, &given, &count);
	Oid found;

	memcpy(types + 1, given, count * sizeof(Oid));
	found = GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum(name),
	                        PointerGetDatum(buildoidvector(types, count + 1)),
	                        ObjectIdGetDatum(get_func_namespace(function)));
	if (!OidIsValid(found) || get_func_rettype(found) != result)
		elog(ERROR, "function acemq.%s is missing", name);
	return found;
}

/*
 * A SECURITY DEFINER function cannot tell who has called it.  So the public
 * function is this one, and passes current_user on to an implementation that is
 * granted to nobody.
 */
Datum
acemq_call_with_caller(PG_FUNCTION_ARGS)
{
	LOCAL_FCINFO(call, FUNC_MAX_ARGS);
	FmgrInfo implementation;
	NameData caller;
	Datum result;

	table_close(consumer_table_open(), NoLock);
	fmgr_info(find_implementation(fcinfo->flinfo->fn_oid), &implementation);
	namestrcpy(&caller, GetUserNameFromId(GetUserId(), false));

	InitFunctionCallInfoData(*call, &implementation, PG_NARGS() + 1, InvalidOid, NULL, NULL);
	call->args[0] = (NullableDatum){NameGetDatum(&caller), false};
	memcpy(call->args + 1, fcinfo->args, PG_NARGS() * sizeof(NullableDatum));
	result = FunctionCallInvoke(call);
	fcinfo->isnull = call->isnull;
	return result;
}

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
