/*
 * message_value.c
 *		A received message as the parameter of a statement: acemq-relay's side of content.h.
 *
 * The program decompresses a body and converts it to UTF-8, but only the server
 * parses it.  So a payload may still turn out not to be JSON: see call.c.
 */
#include "message_value.h"

#include <math.h>

#include "catalog/pg_type_d.h"
#include "common/jsonapi.h"
#include "common/shortest_dec.h"
#include "mb/pg_wchar.h"

#include "base/compat.h"
#include "base/json_text.h"
#include "consumers.h"
#include "db/database.h"
#include "host/encoding.h"
#include "message/decode.h"

#define MESSAGE_ATTRIBUTES 20
#define JSONB_VERSION      1

/* Why a statement of ask() has failed; empty if none has. */
static char lookup_error[ACEMQ_ERROR_TEXT];

/* The single value that a statement returns.  Absent if that is null, or if the statement fails. */
static WireBytes
ask(const Statement *statement)
{
	PGresult *result;
	const char *error;
	WireBytes value;

	if (database_try(statement, 1, &result, &error) != STORE_DONE)
	{
		strlcpy(lookup_error, error, sizeof(lookup_error));
		return WIRE_ABSENT;
	}
	value = (WireBytes){result_text(result, 0, 0), PQgetlength(result, 0, 0)};
	PQclear(result);
	return value;
}

void
message_clear_lookup_error(void)
{
	lookup_error[0] = '\0';
}

const char *
message_lookup_error(void)
{
	return lookup_error[0] != '\0' ? pstrdup(lookup_error) : NULL;
}

/* ---- text: the plain SQL install needs a UTF8 database ---- */

int
server_text_encoding(void)
{
	return PG_UTF8;
}

char *
server_text_to_utf8(const char *text)
{
	return pstrdup(text);
}

static bool
is_text(WireBytes bytes)
{
	return pg_encoding_verifymbstr(PG_UTF8, bytes.data, bytes.len) == bytes.len;
}

char *
header_bytes_to_text(const char *data, int len)
{
	char *text;

	if (len == 0 || is_text((WireBytes){data, len}))
		return pnstrdup(len > 0 ? data : "", len);
	text = strcpy(palloc(2 * (Size) len + 3), "\\x");
	for (Size i = 0; i < len; i++)
		sprintf(text + 2 + 2 * i, "%02x", (unsigned char) data[i]);
	return text;
}

/* ---- the body ---- */

bool
content_needs_transaction(const Received *message)
{
	return true;
}

void
content_redeem(Content *content)
{
	WireBytes stored = ask(&(Statement){"SELECT acemq._consume_claim($1)", 1, {wire_bytes(content->claim)}});

	if (stored.data != NULL)
		*content = (Content){.body = stored};
}

void
content_parse_as_avro(const Received *message, Content *content)
{
	content->problem = "Avro needs the acemq extension";
}

/* Is it a sequence of JSON's tokens?  That spares the server an error for most text that is not labelled. */
static bool
has_json_tokens(WireBytes bytes)
{
	JsonLexContext *lexer = compat_json_lexer(bytes.data, bytes.len, PG_UTF8);

	while (json_lex(lexer) == JSON_SUCCESS)
		if (lexer->token_type == JSON_TOKEN_END)
			return bytes.len > 0;
	return false;
}

void
content_parse_as_json(const Received *message, Content *content)
{
	WireBytes json = content->body.data != NULL ? content->body : wire_bytes("");
	bool too_large;

	content->problem = content_decode_json(message, &json, &too_large);
	content->too_large = too_large && content_resembles_json(json);
	if (content->problem != NULL)
		return;
	if (json.len >= UTF8_BOM_LEN && memcmp(json.data, UTF8_BOM, UTF8_BOM_LEN) == 0)
		json = (WireBytes){json.data + UTF8_BOM_LEN, json.len - UTF8_BOM_LEN};
	content->json = json;
	if (!content_type_is_json(message->properties.content_type) && !has_json_tokens(json))
		content->problem = "the body is not JSON";
}

bool
content_has_schema(const Received *message)
{
	const WireTable *subjects = &consumers_setup()->subjects;

	for (int i = 0; i < subjects->count; i++)
		if (wire_bytes_equal(message->type, subjects->fields[i].value.string.data))
			return true;
	return false;
}

/* Take the scalar at the lexer as a key.  False if its text is not what the server would make of it. */
static bool
read_key(const JsonLexContext *lexer, char **key)
{
	char *token;

	if (lexer->token_type == JSON_TOKEN_STRING)
	{
		*key = lexer->strval->len > 0 ? header_bytes_to_text(lexer->strval->data, lexer->strval->len) : NULL;
		return true;
	}
	token = pnstrdup(lexer->token_start, lexer->token_terminator - lexer->token_start);
	*key = lexer->token_type != JSON_TOKEN_NULL ? token : NULL;
	if (lexer->token_type == JSON_TOKEN_NUMBER)
		return strpbrk(token, "eE") == NULL && strncmp(token, "-0", 2) != 0;
	return lexer->token_type != JSON_TOKEN_OBJECT_START && lexer->token_type != JSON_TOKEN_ARRAY_START;
}

/* Follow a path through objects, without recursion.  Of equal names the last counts.  False: ask the server. */
static bool
find_key(WireBytes json, char *const *path, int depth, char **key)
{
	JsonLexContext *lexer = compat_json_unescaping_lexer(unconstify(char *, json.data), json.len);
	int level = 0;       /* the open objects and arrays */
	int matched = 0;     /* how many of those, from the outside, are on the path */
	bool named = false;  /* the previous token equals the path's next step */
	bool on_path = true; /* this token begins a value on the path */

	while (json_lex(lexer) == JSON_SUCCESS)
	{
		JsonTokenType token = lexer->token_type;

		if (token == JSON_TOKEN_END)
			return true;
		if (on_path)
			*key = NULL;
		if (on_path && (matched == depth ? !read_key(lexer, key) : token == JSON_TOKEN_ARRAY_START))
			return false;
		matched += on_path && token == JSON_TOKEN_OBJECT_START;
		level += token == JSON_TOKEN_OBJECT_START || token == JSON_TOKEN_ARRAY_START;
		if (token == JSON_TOKEN_OBJECT_END || token == JSON_TOKEN_ARRAY_END)
			matched -= level-- == matched;
		on_path = named && token == JSON_TOKEN_COLON;
		named = token == JSON_TOKEN_STRING && level == matched && level > 0 &&
		        strcmp(lexer->strval->data, path[level - 1]) == 0;
	}
	return false;
}

char *
content_field(const Content *content, char *const *path, int depth)
{
	StringInfo steps;
	char *key = NULL;

	if (content->json.data == NULL || content->problem != NULL || find_key(content->json, path, depth, &key))
		return key;
	steps = parameter_array(TEXTOID);
	for (int i = 0; i < depth; i++)
		parameter_array_add(steps, wire_bytes(path[i]));
	return unconstify(
	    char *, ask(&(Statement){"SELECT acemq._consume_field($1, $2)", 2, {content->json, parameter_of(steps)}}).data);
}

/* ---- acemq.message ---- */

static void
append_fraction(StringInfo json, const char *digits, bool finite)
{
	appendStringInfo(json, !finite ? "\"%s\"" : strpbrk(digits, ".e") != NULL ? "%s" : "%s.0", digits);
}

/* A table or an array as JSON text, by the rules of header_table_to_json(). */
static void
append_fields(StringInfo json, const WireField *fields, int count, bool named)
{
	appendStringInfoChar(json, named ? '{' : '[');
	for (const WireField *field = fields; field < fields + count; field++)
	{
		if (field > fields)
			appendStringInfoChar(json, ',');
		if (named)
		{
			json_text_quote(json, header_bytes_to_text(field->name, field->name_len));
			appendStringInfoChar(json, ':');
		}
		if (field->kind == WIRE_STRING || field->kind == WIRE_BYTES)
			json_text_quote(json, header_bytes_to_text(field->value.string.data, field->value.string.len));
		else if (field->kind == WIRE_TABLE || field->kind == WIRE_ARRAY)
			append_fields(json, field->value.list.items, field->value.list.count, field->kind == WIRE_TABLE);
		else if (field->kind == WIRE_DOUBLE)
			append_fraction(json, double_to_shortest_decimal(field->value.number), isfinite(field->value.number));
		else if (field->kind == WIRE_FLOAT)
			append_fraction(json, float_to_shortest_decimal(field->value.real), isfinite(field->value.real));
		else if (field->kind == WIRE_UINT64 || field->kind == WIRE_TIMESTAMP)
			appendStringInfo(json, UINT64_FORMAT, field->value.big_unsigned);
		else if (field->kind == WIRE_DECIMAL)
			appendStringInfo(json, "%de-%d", (int32) field->value.decimal.value, field->value.decimal.scale);
		else if (field->kind == WIRE_BOOL || field->kind == WIRE_VOID)
			appendStringInfoString(json, field->kind == WIRE_VOID ? "null" : field->value.boolean ? "true" : "false");
		else
			appendStringInfo(json, INT64_FORMAT, field->value.integer);
	}
	appendStringInfoChar(json, named ? '}' : ']');
}

void
payload_append(StringInfo out, const Content *content)
{
	appendStringInfoChar(out, JSONB_VERSION);
	appendBinaryStringInfo(out, content->json.data, content->json.len);
}

/* An attribute of a row is its type, its length and its bytes. */
static void
add(StringInfo row, Oid type, WireBytes value)
{
	parameter_append_int(row, type, 4);
	parameter_append(row, value);
}

static void
add_int(StringInfo row, Oid type, int64 value, int width)
{
	char bytes[sizeof(int64)];

	add(row, type, (WireBytes){bytes, (int) (big_endian_put(bytes, value, width) - bytes)});
}

static void
add_text(StringInfo row, WireBytes bytes)
{
	add(row, TEXTOID,
	    bytes.data == NULL || is_text(bytes) ? bytes : wire_bytes(header_bytes_to_text(bytes.data, bytes.len)));
}

/* With `table` the attribute is that table, and otherwise the payload. */
static void
add_jsonb(StringInfo row, const WireTable *table, const Content *content)
{
	int start;

	add(row, JSONBOID, WIRE_ABSENT);
	start = row->len;
	if (table != NULL)
	{
		appendStringInfoChar(row, JSONB_VERSION);
		append_fields(row, table->fields, table->count, true);
	}
	else if (content->json.data != NULL && content->problem == NULL)
		payload_append(row, content);
	if (row->len > start)
		parameter_fill_null(row, start);
}

void
message_append(StringInfo out, const Received *message, const Content *content, const char *queue, bool redelivered)
{
	WireTable headers = message_header_table(message);
	WireTable properties = message_property_table(message);

	parameter_append_int(out, MESSAGE_ATTRIBUTES, 4);
	add_text(out, message->id);
	add_text(out, message->type);
	add_int(out, INT4OID, message->version, 4);
	add_text(out, message->correlation_id);
	add_text(out, message->causation_id);
	add_int(out, INT4OID, message->attempt, 4);
	add_int(out, TIMESTAMPTZOID, message->first_seen, 8);
	add_text(out, message->origin);
	add_text(out, message->exchange);
	add_text(out, message->routing_key);
	add(out, TEXTOID, wire_bytes(queue));
	add_int(out, BOOLOID, redelivered, 1);
	add_text(out, message->properties.content_type);
	add_text(out, message->reply_to);
	add_text(out, message->error);
	add(out, INT8OID, WIRE_ABSENT);
	add_jsonb(out, &headers, content);
	add_jsonb(out, &properties, content);
	add(out, BYTEAOID, content->body.data != NULL ? content->body : wire_bytes(""));
	add_jsonb(out, NULL, content);
}
