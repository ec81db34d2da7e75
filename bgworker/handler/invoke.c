/*
 * invoke.c
 *		Finding and calling a consumer's function.
 *
 * The name is resolved for every message.  That costs a few system cache hits,
 * and follows every rename, replacement and revoked privilege.
 */
#include "invoke.h"

#include "message/content.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "parser/parse_func.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"
#include "utils/syscache.h"

/* A session outlives the drop of its role and the loss of LOGIN; a consumer must not. */
static void
check_role(const char *name)
{
	Oid role = get_role_oid(name, false);
	HeapTuple tuple = SearchSysCache1(AUTHOID, ObjectIdGetDatum(role));
	bool can_login = HeapTupleIsValid(tuple) && ((Form_pg_authid) GETSTRUCT(tuple))->rolcanlogin;

	if (HeapTupleIsValid(tuple))
		ReleaseSysCache(tuple);
	if (role != GetAuthenticatedUserId())
		elog(ERROR, "the handler process is not connected as role \"%s\"", name);
	if (!can_login)
		ereport(ERROR, (errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
		                errmsg("role \"%s\" is not permitted to log in", name), errhint("Use ALTER ROLE ... LOGIN.")));
}

/* The rule of acemq._consumer_checked(), again: the function may have been replaced since. */
static bool
result_fits(HandlerMode mode, Oid type)
{
	if (type == VOIDOID)
		return mode != MODE_SERVE;
	if (mode == MODE_SERVE || mode == MODE_STEP)
		return type == JSONBOID || type == JSONOID || type == BYTEAOID;
	return type == message_schema_type("ack");
}

void
invoke_prepare(Invocation *invocation, const Definition *consumer)
{
	CaseTestExpr *argument = makeNode(CaseTestExpr); /* a placeholder that invoke() fills in */
	Oid function;

	check_role(consumer->run_as);
	if (XactReadOnly)
		ereport(ERROR, (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION), errmsg("the database is read-only"),
		                errhint("Turn off default_transaction_read_only for the consumer's role.")));

	argument->typeId = consumer->takes_message ? message_type() : consumer->takes_body ? BYTEAOID : JSONBOID;
	argument->typeMod = -1;
	function = LookupFuncName(consumer->handler, 1, &argument->typeId, false);
	invocation->function = function;
	invocation->result_type = get_func_rettype(function);
	if (get_func_prokind(function) != PROKIND_FUNCTION || get_func_retset(function) ||
	    !result_fits(consumer->mode, invocation->result_type))
		ereport(ERROR, (errcode(ERRCODE_INVALID_FUNCTION_DEFINITION),
		                errmsg("%s cannot be a handler", format_procedure(function)),
		                errhint("Give the function its former result type, or use acemq.consumer_alter().")));

	/* The executor checks EXECUTE here, and counts the call for track_functions. */
	invocation->call = ExecInitExpr((Expr *) makeFuncExpr(function, invocation->result_type, list_make1(argument),
	                                                      InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL),
	                                NULL);
}

NullableDatum
invoke(const Invocation *invocation, Datum argument)
{
	ExprContext context = {.type = T_ExprContext,
	                       .ecxt_per_query_memory = CurrentMemoryContext,
	                       .ecxt_per_tuple_memory = CurrentMemoryContext,
	                       .caseValue_datum = argument};
	NullableDatum result;

	result.value = ExecEvalExpr(invocation->call, &context, &result.isnull);
	result.isnull |= invocation->result_type == VOIDOID;
	CommandCounterIncrement();
	return result;
}
