/*
 * errors.c
 *		Raising and catching the codec's errors.
 *
 * Path and cause are in the primary message, because that is all a parked message keeps.
 */
#include "codec.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/json.h"

#define MAX_PATH_STEPS 16
#define MAX_KEY_LEN    100

static const struct
{
	int code;
	const char *message;
	const char *hint;
} errors[] = {
    [AVRO_BAD_SCHEMA] = {ERRCODE_ACEMQ_SCHEMA_REFUSED, "invalid Avro schema", "Register a corrected definition."},
    [AVRO_UNDEFINED] = {ERRCODE_ACEMQ_SCHEMA_REFUSED, "invalid Avro schema",
                        "If another file defines the type, pass that file to acemq.avro_bundle()."},
    [AVRO_BAD_DEFAULT] = {ERRCODE_ACEMQ_SCHEMA_REFUSED, "invalid default in Avro schema",
                          "A default has the field's underlying type, or one of the types of its union."},
    [AVRO_BAD_DECIMAL] = {ERRCODE_ACEMQ_SCHEMA_REFUSED, "invalid default in Avro schema",
                          "Write a decimal's default as the bytes of its unscaled value: \"\\u0000\" is zero, and "
                          "\"\\u0007\\u00c6\" (1990) is 19.90 at scale 2."},
    [AVRO_BAD_VALUE] = {ERRCODE_INVALID_PARAMETER_VALUE, "argument \"value\" does not fit the Avro schema",
                        "Correct the value, or register a version of the schema that allows it."},
    [AVRO_BAD_DATA] = {ERRCODE_INVALID_BINARY_REPRESENTATION, "invalid Avro data",
                       "Check that the body is complete, and that its schema id comes from this registry."},
    [AVRO_BAD_TEXT] = {ERRCODE_UNTRANSLATABLE_CHARACTER, "unsupported Avro string",
                       "Decode with a reader's schema that has bytes in place of this string."},
    [AVRO_UNRESOLVED] = {ERRCODE_ACEMQ_SCHEMA_REFUSED, "could not resolve Avro data to the reader's schema",
                         "Pass another version, or no subject to decode by the writer's schema."},
    [AVRO_TOO_LARGE] = {ERRCODE_PROGRAM_LIMIT_EXCEEDED, "Avro limit exceeded", "Split the value into smaller ones."},
};

/* Append the last `steps` steps of a path. */
static void
append_path(StringInfo out, const AvroPath *path, int steps)
{
	char *key;

	if (path == NULL || steps == 0)
	{
		appendStringInfoString(out, path == NULL ? "$" : "$.**");
		return;
	}
	append_path(out, path->parent, steps - 1);
	if (path->key.data == NULL)
	{
		appendStringInfoString(out, path->index < 0 ? "[*]" : psprintf("[%d]", path->index));
		return;
	}
	key = pnstrdup(path->key.data, pg_mbcliplen(path->key.data, path->key.len, MAX_KEY_LEN));
	appendStringInfoChar(out, '.');
	if (path->index < 0 || avro_is_identifier(avro_bytes(key)))
		appendStringInfoString(out, key);
	else
		escape_json(out, key);
}

/* In the syntax of jsonpath: $.lines[2].sku */
char *
avro_path_text(const AvroPath *path)
{
	StringInfoData out;

	initStringInfo(&out);
	append_path(&out, path, MAX_PATH_STEPS);
	return out.data;
}

void
avro_error(AvroError error, const AvroPath *path, const char *problem)
{
	char *where = avro_path_text(path);

	ereport(ERROR, (errcode(errors[error].code), errmsg("%s at %s: %s", errors[error].message, where, problem),
	                errhint("%s", errors[error].hint), err_generic_string(PG_DIAG_COLUMN_NAME, where)));
}

/* Call before descending into a nested value or type. */
void
avro_check_depth(int depth, const AvroPath *path)
{
	check_stack_depth();
	if (depth > AVRO_MAX_DEPTH)
		avro_error(AVRO_TOO_LARGE, path, psprintf("more than %d levels of nesting", AVRO_MAX_DEPTH));
}

ErrorData *
avro_catch(MemoryContext context)
{
	int category = ERRCODE_TO_CATEGORY(geterrcode());
	ErrorData *error;

	/* A Unicode escape is "not supported" in a SQL_ASCII database. */
	if (category != ERRCODE_DATA_EXCEPTION && category != ERRCODE_PROGRAM_LIMIT_EXCEEDED &&
	    category != ERRCODE_FEATURE_NOT_SUPPORTED && geterrcode() != ERRCODE_ACEMQ_SCHEMA_REFUSED)
		PG_RE_THROW();
	MemoryContextSwitchTo(context);
	error = CopyErrorData();
	FlushErrorState();
	return error;
}
