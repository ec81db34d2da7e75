/*
 * selection.c
 *		Which messages of a queue a replay, resend or discard applies to.
 *
 * Ids and errors are compared in the form that acemq.peek() shows, so a value
 * taken from its result always matches.
 */
#include "selection.h"

#include "catalog/pg_collation.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"

#include "db/sql_args.h"
#include "message/content.h"
#include "wire/header_json.h"

void
selection_read_ids(Selection *selection, FunctionCallInfo fcinfo, int ids)
{
	ArrayType *array;
	Datum *elements;

	arg_not_null(fcinfo, ids, "ids");
	array = PG_GETARG_ARRAYTYPE_P(ids);
	if (array_contains_nulls(array))
		ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("argument \"ids\" must not contain nulls"),
		                errhint("Select messages that have no id with \"error_like\" or \"filter\".")));
	deconstruct_array(array, TEXTOID, -1, false, TYPALIGN_INT, &elements, NULL, &selection->id_count);
	if (selection->id_count == 0)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"ids\" must not be empty"),
		                errhint("Pass at least one message id.")));

	/* The default has two dimensions, so that no list of real ids equals it. */
	if (ARR_NDIM(array) == 2 && selection->id_count == 1 && strcmp(TextDatumGetCString(elements[0]), "*") == 0)
		return;
	selection->ids = palloc(selection->id_count * sizeof(char *));
	for (int i = 0; i < selection->id_count; i++)
		selection->ids[i] = TextDatumGetCString(elements[i]);
	qsort(selection->ids, selection->id_count, sizeof(char *), pg_qsort_strcmp);
}

/* The filter runs as the caller, who must be allowed to execute it. */
static FmgrInfo *
read_filter(Oid function)
{
	FmgrInfo *filter = palloc(sizeof(FmgrInfo));
	const char *name = get_func_name(function);
	Oid *types;
	int count;

	if (name == NULL || get_func_signature(function, &types, &count) != BOOLOID || count != 1 ||
	    types[0] != message_type() || get_func_prokind(function) != PROKIND_FUNCTION || get_func_retset(function))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("function %s cannot be a filter", format_procedure(function)),
		                errhint("A filter takes one argument of type acemq.message and returns boolean.")));
	if (!DatumGetBool(
	        DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(function), CStringGetTextDatum("EXECUTE"))))
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_FUNCTION, name);
	fmgr_info(function, filter);
	return filter;
}

void
selection_read_tests(Selection *selection, FunctionCallInfo fcinfo, int error_like, int filter)
{
	text *pattern = arg_text(fcinfo, error_like, "error_like");

	arg_not_null(fcinfo, filter, "filter");
	selection->error_like = strcmp(text_to_cstring(pattern), "*") == 0 ? NULL : pattern;
	selection->filter = OidIsValid(PG_GETARG_OID(filter)) ? read_filter(PG_GETARG_OID(filter)) : NULL;
}

int64
arg_max_messages(FunctionCallInfo fcinfo, int n)
{
	arg_not_null(fcinfo, n, "max_messages");
	if (PG_GETARG_INT64(n) < 1)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("argument \"max_messages\" must be at least 1"), errhint("Leave it out for no limit.")));
	return PG_GETARG_INT64(n);
}

bool
selection_has_condition(const Selection *selection)
{
	return selection->ids != NULL || selection->error_like != NULL || selection->filter != NULL;
}

static bool
id_matches(const Selection *selection, WireBytes id)
{
	const char *shown = id.data != NULL ? header_bytes_to_text(id.data, id.len) : NULL;

	return shown != NULL &&
	       bsearch(&shown, selection->ids, selection->id_count, sizeof(char *), pg_qsort_strcmp) != NULL;
}

static bool
error_matches(WireBytes error, text *pattern)
{
	return error.data != NULL &&
	       DatumGetBool(DirectFunctionCall2Coll(textlike, DEFAULT_COLLATION_OID,
	                                            CStringGetTextDatum(header_bytes_to_text(error.data, error.len)),
	                                            PointerGetDatum(pattern)));
}

/* As in a WHERE clause, a filter that returns null declines. */
bool
selection_matches(const Selection *selection, const Received *message, const char *queue, bool redelivered)
{
	LOCAL_FCINFO(call, 1);
	Datum result;

	if (selection->ids != NULL && !id_matches(selection, message->id))
		return false;
	if (selection->error_like != NULL && !error_matches(message->error, selection->error_like))
		return false;
	if (selection->filter == NULL)
		return true;
	InitFunctionCallInfoData(*call, selection->filter, 1, InvalidOid, NULL, NULL);
	call->args[0] = (NullableDatum){.value = message_value(message, NULL, queue, redelivered)};
	result = FunctionCallInvoke(call);
	return !call->isnull && DatumGetBool(result);
}
