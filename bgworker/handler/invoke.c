/*
 * invoke.c
 *		Finding and calling a consumer's function.
 *
 * The name is resolved again after any catalog change, so a call follows every
 * rename, replacement and revoked privilege.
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
#include "storage/sinval.h"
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
result_fits(const Definition *consumer, Oid type)
{
	HandlerMode mode = consumer->mode;

	if (consumer->takes_array)
		return type == VOIDOID && mode == MODE_HANDLE;
	if (type == VOIDOID)
		return mode != MODE_SERVE;
	if (mode == MODE_SERVE || mode == MODE_STEP)
		return type == JSONBOID || type == JSONOID || type == BYTEAOID;
	return type == message_schema_type("ack");
}

/* Check the role and find the function. */
static ResolvedHandler
resolve(const Definition *consumer)
{
	ResolvedHandler found = {.invalidations = SharedInvalidMessageCounter};

	check_role(consumer->run_as);
	found.element_type = consumer->takes_message ? message_type() : consumer->takes_body ? BYTEAOID : JSONBOID;
	found.argument_type = consumer->takes_array ? get_array_type(found.element_type) : found.element_type;
	found.function = LookupFuncName(consumer->handler, 1, &found.argument_type, false);
	found.result_type = get_func_rettype(found.function);
	if (get_func_prokind(found.function) != PROKIND_FUNCTION || get_func_retset(found.function) ||
	    !result_fits(consumer, found.result_type))
		ereport(ERROR, (errcode(ERRCODE_INVALID_FUNCTION_DEFINITION),
		                errmsg("%s cannot be a handler", format_procedure(found.function)),
		                errhint("Give the function its former result type, or use acemq.consumer_alter().")));
	return found;
}

void
invoke_prepare(Invocation *invocation, const Definition *consumer)
{
	CaseTestExpr *argument = makeNode(CaseTestExpr); /* a placeholder that invoke() fills in */
	ResolvedHandler *handler = &unconstify(Definition *, consumer)->resolved;

	if (!OidIsValid(handler->function) || handler->invalidations != SharedInvalidMessageCounter)
		*handler = resolve(consumer);
	if (XactReadOnly)
		ereport(ERROR, (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION), errmsg("the database is read-only"),
		                errhint("Turn off default_transaction_read_only for the consumer's role.")));

	argument->typeId = handler->argument_type;
	argument->typeMod = -1;
	invocation->function = handler->function;
	invocation->element_type = handler->element_type;
	invocation->result_type = handler->result_type;

	/* The executor checks EXECUTE here, and counts the call for track_functions. */
	invocation->call =
	    ExecInitExpr((Expr *) makeFuncExpr(handler->function, invocation->result_type, list_make1(argument), InvalidOid,
	                                       InvalidOid, COERCE_EXPLICIT_CALL),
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
