/*
 * validator_path.c
 *		The quick proof that a small payload fits its JSON schema.
 *
 * This is acemq._validator_proves() without the cost of a call of SQL.  The variables of a path are
 * explained in json_schema_compile.sql.
 */
#include "validator_path.h"

#include "executor/executor.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/numeric.h"

#include "base/compat.h"

#define MAX_LONG_STRINGS 64

struct ValidatorPath
{
	Datum path;
	int32 measured_above;
	Jsonb *no_long_strings; /* the variables for most payloads */
};

static void
push_key(CompatJsonbState *state, const char *key)
{
	JsonbValue name = {.type = jbvString, .val.string = {.len = (int) strlen(key), .val = (char *) key}};

	(void) compat_jsonb_push(state, WJB_KEY, &name);
}

/* In SQL_ASCII a text has one character for each byte, but a payload is still UTF-8. */
static int
count_characters(const JsonbValue *string)
{
	int encoding = GetDatabaseEncoding() == PG_SQL_ASCII ? PG_UTF8 : GetDatabaseEncoding();
	int count = 0;

	for (int at = 0; at < string->val.string.len; count++)
		at += IS_HIGHBIT_SET(string->val.string.val[at]) ? pg_encoding_mblen(encoding, string->val.string.val + at) : 1;
	return count;
}

static Jsonb *
variables(const List *long_strings)
{
	CompatJsonbState state = {0};
	ListCell *cell;

	(void) compat_jsonb_push(&state, WJB_BEGIN_OBJECT, NULL);
	push_key(&state, "doubt");
	(void) compat_jsonb_push(&state, WJB_VALUE, &(JsonbValue){.type = jbvBool, .val.boolean = false});
	push_key(&state, "long");
	(void) compat_jsonb_push(&state, WJB_BEGIN_ARRAY, NULL);
	foreach (cell, long_strings)
	{
		JsonbValue length = {.type = jbvNumeric, .val.numeric = int64_to_numeric(count_characters(lfirst(cell)))};

		(void) compat_jsonb_push(&state, WJB_BEGIN_OBJECT, NULL);
		push_key(&state, "text");
		(void) compat_jsonb_push(&state, WJB_VALUE, lfirst(cell));
		push_key(&state, "length");
		(void) compat_jsonb_push(&state, WJB_VALUE, &length);
		(void) compat_jsonb_push(&state, WJB_END_OBJECT, NULL);
	}
	(void) compat_jsonb_push(&state, WJB_END_ARRAY, NULL);
	return JsonbValueToJsonb(compat_jsonb_push(&state, WJB_END_OBJECT, NULL));
}

/* As acemq._json_long_strings(). */
static List *
long_strings(Jsonb *payload, int32 measured_above)
{
	JsonbIterator *iterator = JsonbIteratorInit(&payload->root);
	JsonbIteratorToken token;
	JsonbValue value;
	List *strings = NIL;

	while ((token = JsonbIteratorNext(&iterator, &value, false)) != WJB_DONE)
		if ((token == WJB_VALUE || token == WJB_ELEM) && value.type == jbvString &&
		    value.val.string.len > measured_above)
			strings = lappend(strings, memcpy(palloc(sizeof(value)), &value, sizeof(value)));
	return strings;
}

ValidatorPath *
validator_path_from(HeapTupleHeader row)
{
	ValidatorPath *validator = palloc(sizeof(ValidatorPath));
	bool isnull;
	Datum measured_above = GetAttributeByNum(row, 2, &isnull);

	validator->measured_above = isnull ? PG_INT32_MAX : DatumGetInt32(measured_above);
	validator->path = PointerGetDatum(PG_DETOAST_DATUM(GetAttributeByNum(row, 1, &isnull)));
	validator->no_long_strings = variables(NIL);
	return validator;
}

bool
validator_path_accepts(const ValidatorPath *validator, Jsonb *payload)
{
	int32 size = (int32) VARSIZE(payload);
	List *strings = NIL;

	if (size > VALIDATOR_PATH_MAX_PAYLOAD)
		return false;
	if (size > validator->measured_above)
		strings = long_strings(payload, validator->measured_above);
	return list_length(strings) <= MAX_LONG_STRINGS &&
	       DatumGetBool(DirectFunctionCall4(
	           jsonb_path_exists, JsonbPGetDatum(payload), validator->path,
	           JsonbPGetDatum(strings == NIL ? validator->no_long_strings : variables(strings)), BoolGetDatum(false)));
}
