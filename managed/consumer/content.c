/*
 * content.c
 *		acemq-relay's side of content_reader.h.
 *
 * The program decompresses a body and converts it to UTF-8, but only the server
 * parses it.  So a payload may still turn out not to be JSON: see call.c.
 */
#include "content.h"

#include "catalog/pg_type_d.h"
#include "common/jsonapi.h"
#include "mb/pg_wchar.h"

#include "base/compat.h"
#include "db/database.h"
#include "host/encoding.h"
#include "message/decode.h"
#include "message/unpack.h"

/* ---- lookups in the database ---- */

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

WireBytes
content_field_as_json(const Content *content, char *const *path, int depth)
{
	return WIRE_ABSENT;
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
	content->json = content_without_bom(json);
	if (!content_type_is_json(message->properties.content_type) && !has_json_tokens(content->json))
		content->problem = "the body is not JSON";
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
