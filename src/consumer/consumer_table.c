/*
 * consumer_table.c
 *		Access to acemq.consumer, and the C parts of the functions that
 *		manage and show it.
 */
#include "consumer_table.h"

#include "db/our_table.h"
#include "schema_change.h"
#include "shmem/shmem.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(acemq_call_with_caller);
PG_FUNCTION_INFO_V1(acemq_consumer_guard);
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

void
consumer_table_as_owner(AsOwner *save)
{
	Relation table = consumer_table_open();

	as_owner_begin_of(save, table);
	table_close(table, NoLock);
}

/* The function _NAME beside a public one, a superuser's, with the same result and these argument types; or InvalidOid. */
static Oid
find_with_types(Form_pg_proc function, const Oid *types, int count)
{
	HeapTuple tuple =
	    SearchSysCacheCopy3(PROCNAMEARGSNSP, CStringGetDatum(psprintf("_%s", NameStr(function->proname))),
	                        PointerGetDatum(buildoidvector(types, count)), ObjectIdGetDatum(function->pronamespace));
	Form_pg_proc found = HeapTupleIsValid(tuple) ? (Form_pg_proc) GETSTRUCT(tuple) : NULL;

	return found != NULL && superuser_arg(found->proowner) && found->prorettype == function->prorettype ? found->oid
	                                                                                                    : InvalidOid;
}

/* The same, for a caller of that type and the function's arguments, of which those from *last on may be one jsonb. */
static Oid
find_implementation(Form_pg_proc function, Oid caller_type, int *last)
{
	Oid types[FUNC_MAX_ARGS + 1] = {caller_type};
	Oid found;

	*last = function->pronargs;
	memcpy(types + 1, function->proargtypes.values, *last * sizeof(Oid));
	while (!OidIsValid(found = find_with_types(function, types, *last + 1)) && --*last >= 1)
		types[*last] = JSONBOID;
	return found;
}

/* The arguments from `first` on that are not null, as a jsonb object of strings. */
static Datum
pack_options(FunctionCallInfo fcinfo, int first, const Oid *types, char **names)
{
	Datum pairs[2 * FUNC_MAX_ARGS];
	int count = 0;

	for (int i = first; i < PG_NARGS(); i++)
	{
		Oid output;
		bool is_varlena;

		if (PG_ARGISNULL(i))
			continue;
		getTypeOutputInfo(types[i], &output, &is_varlena);
		pairs[count++] = CStringGetTextDatum(names[i]);
		pairs[count++] = CStringGetTextDatum(OidOutputFunctionCall(output, PG_GETARG_DATUM(i)));
	}
	return DirectFunctionCall1(jsonb_object,
	                           PointerGetDatum(construct_array(pairs, count, TEXTOID, -1, false, TYPALIGN_INT)));
}

/*
 * For f(a, b, c), call _f(current_user, a, b, c), or else one like
 * _f(current_user, a, options jsonb), which gets b and c by name.
 */
static void
call_implementation(FunctionCallInfo fcinfo)
{
	LOCAL_FCINFO(call, FUNC_MAX_ARGS);
	HeapTuple function = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(fcinfo->flinfo->fn_oid));
	Form_pg_proc form;
	Oid caller_type;
	Oid *given;
	char **names;
	char *modes;
	int last;
	Oid found;
	FmgrInfo implementation;
	NameData caller;

	if (!HeapTupleIsValid(function))
		elog(ERROR, "cache lookup failed for function %u", fcinfo->flinfo->fn_oid);
	form = (Form_pg_proc) GETSTRUCT(function);
	(void) get_func_arg_info(function, &given, &names, &modes);
	caller_type = GetSysCacheOid2(TYPENAMENSP, Anum_pg_type_oid, CStringGetDatum("_caller"),
	                              ObjectIdGetDatum(form->pronamespace));
	found = find_implementation(form, caller_type, &last);
	if (!OidIsValid(found))
		elog(ERROR, "function acemq._%s is missing", NameStr(form->proname));
	fmgr_info(found, &implementation);
	namestrcpy(&caller, GetUserNameFromId(GetUserId(), false));

	InitFunctionCallInfoData(*call, &implementation, last + 1, InvalidOid, NULL, NULL);
	call->args[0] = (NullableDatum){NameGetDatum(&caller), false};
	memcpy(call->args + 1, fcinfo->args, last * sizeof(NullableDatum));
	if (last < PG_NARGS())
		call->args[last] = (NullableDatum){pack_options(fcinfo, last - 1, given, names), false};
	(void) FunctionCallInvoke(call);
}

/*
 * The public function is this one, and passes current_user as an acemq._caller
 * to a SECURITY DEFINER implementation.  Unlike a call from SQL, this needs no
 * grant on the implementation.  Both return void.
 */
Datum
acemq_call_with_caller(PG_FUNCTION_ARGS)
{
	/* The caller's values would change what the implementation stores, or look like a restore. */
	static const char *const settings[][2] = {{"quote_all_identifiers", "off"},
	                                          {"extra_float_digits", "1"},
	                                          {"IntervalStyle", "postgres"},
	                                          {"row_security", "on"}};
	MemoryContext memory = CurrentMemoryContext;
	int nest_level = NewGUCNestLevel();

	table_close(consumer_table_open(), NoLock);
	for (int i = 0; i < lengthof(settings); i++)
		(void) set_config_option(settings[i][0], settings[i][1], PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
		                         false);
	PG_TRY();
	{
		call_implementation(fcinfo);
	}
	PG_CATCH();
	{
		ErrorData *error;

		/* A RAISE is about the caller's arguments, so it gets only the caller's CONTEXT. */
		MemoryContextSwitchTo(memory);
		error = CopyErrorData();
		if (error->funcname == NULL || strcmp(error->funcname, "exec_stmt_raise") != 0)
			PG_RE_THROW();
		FlushErrorState();
		error->context = NULL;
		ThrowErrorData(error);
	}
	PG_END_TRY();
	AtEOXact_GUC(true, nest_level);
	PG_RETURN_VOID();
}

/* The triggers "guard" and "guard_rows".  In C because every saga step fires one. */
Datum
acemq_consumer_guard(PG_FUNCTION_ARGS)
{
	if (!CALLED_AS_TRIGGER(fcinfo))
		elog(ERROR, "acemq._consumer_guard() was not called as a trigger");
	if (!superuser())
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
		                errmsg("permission denied to write table acemq.%s",
		                       RelationGetRelationName(((TriggerData *) fcinfo->context)->tg_relation)),
		                errhint("Use the functions of the extension.")));
	return PointerGetDatum(NULL);
}

/* A statement trigger. */
Datum
acemq_consumers_changed(PG_FUNCTION_ARGS)
{
	consumers_changed_at_commit();
	schema_change_note_consumers();
	return PointerGetDatum(NULL);
}

/* In the order of the columns of acemq._all_consumer_stats(). */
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

/* acemq._all_consumer_stats() */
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
