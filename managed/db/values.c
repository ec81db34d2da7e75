/*
 * values.c
 *		Converts the binary values of libpq results, and builds array parameters.
 */
#include "values.h"

#include <math.h>

#include "common/jsonapi.h"
#include "mb/pg_wchar.h"

#include "base/compat.h"
#include "base/text.h"
#include "host/json_headers.h"

char *
result_text(const PGresult *result, int row, int column)
{
	Size size = PQgetlength(result, row, column) + 1;

	return PQgetisnull(result, row, column) ? NULL : memcpy(palloc(size), PQgetvalue(result, row, column), size);
}

int64
result_int(const PGresult *result, int row, int column, int64 if_null)
{
	const uint8 *bytes = (const uint8 *) PQgetvalue(result, row, column);
	int len = PQgetlength(result, row, column);
	uint64 value = IS_HIGHBIT_SET(bytes[0]) ? PG_UINT64_MAX : 0;

	for (int i = 0; i < len; i++)
		value = value << 8 | bytes[i];
	return len > 0 ? (int64) value : if_null;
}

/* The next token that is not a separator.  The server wrote the text, so it is well-formed. */
static JsonTokenType
next_token(JsonLexContext *lexer)
{
	do
	{
		if (json_lex(lexer) != JSON_SUCCESS)
			elog(ERROR, "the server sent invalid JSON");
	} while (lexer->token_type == JSON_TOKEN_COMMA || lexer->token_type == JSON_TOKEN_COLON);
	return lexer->token_type;
}

/* False: out of range.  jsonb writes no exponents. */
static bool
read_number(const JsonLexContext *lexer, WireField *field)
{
	errno = 0;
	field->kind =
	    memchr(lexer->token_start, '.', lexer->token_terminator - lexer->token_start) ? WIRE_DOUBLE : WIRE_INT64;
	if (field->kind == WIRE_INT64)
		field->value.integer = strtoll(lexer->token_start, NULL, 10);
	else
		field->value.number = strtod(lexer->token_start, NULL);
	return errno == 0 || (field->kind == WIRE_DOUBLE && fpclassify(field->value.number) == FP_SUBNORMAL);
}

static const char *read_members(JsonLexContext *lexer, WireTable *table, int depth);

/* Fill a void field from the current token on. */
static const char *
read_value(JsonLexContext *lexer, WireField *field, int depth)
{
	WireTable inner = {0};
	const char *problem;

	switch (lexer->token_type)
	{
		case JSON_TOKEN_NULL:
			return NULL;
		case JSON_TOKEN_NUMBER:
			return read_number(lexer, field) ? NULL : "a number is out of range";
		case JSON_TOKEN_STRING:
			field->kind = WIRE_STRING;
			field->value.string.data = pstrdup(lexer->strval->data);
			field->value.string.len = lexer->strval->len;
			return NULL;
		case JSON_TOKEN_TRUE:
		case JSON_TOKEN_FALSE:
			field->kind = WIRE_BOOL;
			field->value.boolean = lexer->token_type == JSON_TOKEN_TRUE;
			return NULL;
		default:
			field->kind = lexer->token_type == JSON_TOKEN_OBJECT_START ? WIRE_TABLE : WIRE_ARRAY;
			problem = depth < ACEMQ_MAX_HEADER_DEPTH ? read_members(lexer, &inner, depth + 1) : "nested too deeply";
			field->value.list.items = inner.fields;
			field->value.list.count = inner.count;
			return problem;
	}
}

/* The object or array that the current token opens. */
static const char *
read_members(JsonLexContext *lexer, WireTable *table, int depth)
{
	bool named = lexer->token_type == JSON_TOKEN_OBJECT_START;
	const char *problem = NULL;

	while (problem == NULL && next_token(lexer) != (named ? JSON_TOKEN_OBJECT_END : JSON_TOKEN_ARRAY_END))
	{
		char *name = named ? pstrdup(lexer->strval->data) : NULL;
		int len = named ? lexer->strval->len : 0;

		if (named && (len == 0 || len > ACEMQ_MAX_HEADER_NAME ||
		              (depth == 0 && strncmp(name, ACEMQ_RESERVED_PREFIX, strlen(ACEMQ_RESERVED_PREFIX)) == 0 &&
		               strcmp(name, "x-acemq-claim") != 0)))
			return psprintf("the name \"%s\" is empty, too long or reserved", name);
		if (named && next_token(lexer) == JSON_TOKEN_NULL && depth == 0)
			continue;
		problem = read_value(lexer, wire_table_add(table, name, len, WIRE_VOID), depth);
	}
	return problem;
}

const char *
result_fields(const PGresult *result, int row, int column, WireTable *table)
{
	JsonLexContext *lexer;

	if (PQgetisnull(result, row, column))
		return NULL;
	/* The binary format of jsonb is a version byte and the text. */
	lexer = compat_json_unescaping_lexer(PQgetvalue(result, row, column) + 1, PQgetlength(result, row, column) - 1);
	return next_token(lexer) == JSON_TOKEN_OBJECT_START ? read_members(lexer, table, 0) : "not a JSON object";
}

/* envelope.c refers to it, for an Envelope with headers.  Here result_fields() adds those. */
void
header_json_to_table(Jsonb *headers, WireTable *table)
{
	elog(ERROR, "only the server can read jsonb");
}

StringInfo
array_create(void)
{
	StringInfo array = makeStringInfo();

	appendStringInfoString(array, "{}");
	return array;
}

/* Take back the closing brace. */
static void
array_reopen(StringInfo array)
{
	if (--array->len > 1)
		appendStringInfoChar(array, ',');
}

void
array_add_int(StringInfo array, int64 value)
{
	array_reopen(array);
	appendStringInfo(array, INT64_FORMAT "}", value);
}

void
array_add_text(StringInfo array, const char *value)
{
	char clean[ACEMQ_ERROR_TEXT];

	text_clean(clean, sizeof(clean), value, strlen(value));
	array_reopen(array);
	appendStringInfoChar(array, '"');
	for (const char *c = clean; *c != '\0'; c++)
	{
		if (*c == '"' || *c == '\\')
			appendStringInfoChar(array, '\\');
		appendStringInfoChar(array, *c);
	}
	appendStringInfoString(array, "\"}");
}
