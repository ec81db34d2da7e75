/*
 * consumer_table.c
 *		Access to acemq.consumer, and the entry point of the functions that
 *		manage it.
 */
#include "consumer_table.h"

#include "db/our_table.h"

#include "access/table.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

PG_FUNCTION_INFO_V1(acemq_call_with_caller);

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
