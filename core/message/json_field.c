/*
 * json_field.c
 *		Finds a field in a JSON text, without building its value.
 *
 * The tokens come from PostgreSQL's lexer.  Its parser is of no use here: it is recursive, so
 * a deep text would raise an error in the server, and overflow the stack of acemq-relay.
 */
#include "json_field.h"

#include "base/compat.h"

#include "common/jsonapi.h"
#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"

#define UNICODE_ESCAPE_LEN 6

typedef struct Reader
{
	JsonLexContext *lexer;
	JsonTokenType token;
	const char *passed;  /* the end of the token before it */
	StringInfoData open; /* for each open object or array, the token that ends it */
} Reader;

/* One step of a path. */
typedef struct Step
{
	const char *name;
	int64 index; /* in an array; negative if the name is none */
	int members;
	WireBytes found;
} Step;

/* ---- the grammar ---- */

static void
advance(Reader *reader)
{
	reader->passed = reader->lexer->token_terminator;
	reader->token = json_lex(reader->lexer) == JSON_SUCCESS ? reader->lexer->token_type : JSON_TOKEN_INVALID;
}

/* Pass a token if it is of this type. */
static bool
take(Reader *reader, JsonTokenType type)
{
	if (reader->token != type)
		return false;
	advance(reader);
	return true;
}

static bool
take_scalar(Reader *reader)
{
	return take(reader, JSON_TOKEN_STRING) || take(reader, JSON_TOKEN_NUMBER) || take(reader, JSON_TOKEN_TRUE) ||
	       take(reader, JSON_TOKEN_FALSE) || take(reader, JSON_TOKEN_NULL);
}

/* The text from `start` to the end of the last token that was passed. */
static WireBytes
passed_since(const Reader *reader, const char *start)
{
	return (WireBytes){start, (int) (reader->passed - start)};
}

/* Pass the beginning of an object or array. */
static bool
take_opening(Reader *reader)
{
	if (take(reader, JSON_TOKEN_OBJECT_START))
		appendStringInfoChar(&reader->open, JSON_TOKEN_OBJECT_END);
	else if (take(reader, JSON_TOKEN_ARRAY_START))
		appendStringInfoChar(&reader->open, JSON_TOKEN_ARRAY_END);
	else
		return false;
	return true;
}

static JsonTokenType
awaited_closing(const Reader *reader)
{
	return (JsonTokenType) reader->open.data[reader->open.len - 1];
}

/* Pass the end of the innermost one. */
static bool
take_closing(Reader *reader)
{
	if (!take(reader, awaited_closing(reader)))
		return false;
	reader->open.len--;
	return true;
}

/* Pass what precedes a member's value: in an object that is a name and a colon. */
static bool
take_name(Reader *reader, WireBytes *name)
{
	const char *start = reader->lexer->token_start;

	*name = WIRE_ABSENT;
	if (awaited_closing(reader) == JSON_TOKEN_ARRAY_END)
		return true;
	if (!take(reader, JSON_TOKEN_STRING))
		return false;
	*name = passed_since(reader, start);
	return take(reader, JSON_TOKEN_COLON);
}

/* Pass a value of any depth.  Each iteration begins at a value. */
static bool
take_value(Reader *reader)
{
	int level = reader->open.len;
	WireBytes name;

	do
	{
		bool has_opened = take_opening(reader);

		if (has_opened && !take_closing(reader))
			continue;
		if (!has_opened && !take_scalar(reader))
			return false;
		while (reader->open.len > level && take_closing(reader))
			;
		if (reader->open.len == level)
			return true;
		if (!take(reader, JSON_TOKEN_COMMA))
			return false;
	} while (take_name(reader, &name));
	return false;
}

/* The same for one level, whose members are visited. */
static bool
take_members(Reader *reader, MemberVisitor visit, void *argument)
{
	if (!take_opening(reader))
		return take_scalar(reader);
	for (int index = 0; !take_closing(reader); index++)
	{
		WireBytes name;
		const char *start;

		if ((index > 0 && !take(reader, JSON_TOKEN_COMMA)) || !take_name(reader, &name))
			return false;
		start = reader->lexer->token_start;
		if (!take_value(reader))
			return false;
		visit(index, name, passed_since(reader, start), argument);
	}
	return true;
}

bool
json_visit_members(WireBytes json, MemberVisitor visit, void *argument)
{
	Reader reader = {compat_json_lexer(json.data, json.len, PG_UTF8)};
	bool is_json;

	initStringInfo(&reader.open);
	advance(&reader);
	is_json = take_members(&reader, visit, argument) && reader.token == JSON_TOKEN_END;
	pfree(reader.open.data);
	pfree(reader.lexer);
	return is_json;
}

/* ---- strings ---- */

/* The number of an escape such as \u00e9. */
static pg_wchar
escaped_unit(const char *escape)
{
	char digits[] = {escape[2], escape[3], escape[4], escape[5], '\0'};

	return (pg_wchar) strtoul(digits, NULL, 16);
}

/* Append the character of the escape at `next`, and return what follows that. */
static const char *
unescape(StringInfo text, const char *next)
{
	static const char letters[] = "bfnrt\"\\/";
	unsigned char utf8[MAX_MULTIBYTE_CHAR_LEN];
	pg_wchar character;

	if (next[1] != 'u')
	{
		appendStringInfoChar(text, "\b\f\n\r\t\"\\/"[strchr(letters, next[1]) - letters]);
		return next + 2;
	}
	character = escaped_unit(next);
	next += UNICODE_ESCAPE_LEN;
	if (is_utf16_surrogate_first(character) && next[0] == '\\' && next[1] == 'u' &&
	    is_utf16_surrogate_second(escaped_unit(next)))
	{
		character = surrogate_pair_to_codepoint(character, escaped_unit(next));
		next += UNICODE_ESCAPE_LEN;
	}
	(void) unicode_to_utf8(character, utf8);
	appendBinaryStringInfo(text, (const char *) utf8, pg_utf_mblen(utf8));
	return next;
}

WireBytes
json_string_text(WireBytes string)
{
	const char *next = string.data + 1;
	const char *end = string.data + string.len - 1;
	StringInfoData text;

	if (memchr(next, '\\', end - next) == NULL)
		return (WireBytes){next, (int) (end - next)};
	initStringInfo(&text);
	while (next < end)
	{
		if (*next == '\\')
			next = unescape(&text, next);
		else
			appendStringInfoChar(&text, *next++);
	}
	return (WireBytes){text.data, text.len};
}

/* ---- paths ---- */

static bool
is_named(WireBytes name, const char *wanted)
{
	WireBytes text = json_string_text(name);
	bool is_equal = wire_bytes_equal(text, wanted);

	/* An object may have millions of names. */
	if (text.data != name.data + 1)
		pfree(unconstify(char *, text.data));
	return is_equal;
}

static void
match_member(int index, WireBytes name, WireBytes value, void *argument)
{
	Step *step = argument;

	step->members++;
	if (name.data != NULL ? is_named(name, step->name) : index == step->index)
		step->found = value;
}

/* Replace *json by its member, which may be absent.  False if it is no JSON. */
static bool
follow_step(WireBytes *json, const char *name)
{
	char *end;
	int64 index = strtoll(name, &end, 10);
	bool is_index = end != name && *end == '\0';
	Step step = {name, is_index ? index : -1};

	if (!json_visit_members(*json, match_member, &step))
		return false;

	/* A negative index counts from the end. */
	if (is_index && index < 0)
	{
		step.index += step.members;
		(void) json_visit_members(*json, match_member, &step);
	}
	*json = step.found;
	return true;
}

static bool
begins_like_container(WireBytes json)
{
	JsonLexContext *lexer = compat_json_lexer(json.data, json.len, PG_UTF8);

	return json_lex(lexer) == JSON_SUCCESS &&
	       (lexer->token_type == JSON_TOKEN_OBJECT_START || lexer->token_type == JSON_TOKEN_ARRAY_START);
}

FieldSearch
json_field(WireBytes json, char *const *path, int depth, WireBytes *field)
{
	*field = json;
	if (pg_encoding_verifymbstr(PG_UTF8, json.data, json.len) != json.len || !follow_step(field, path[0]))
		return begins_like_container(json) ? FIELD_IN_BROKEN_JSON : FIELD_IN_OTHER_TEXT;
	for (int i = 1; i < depth && field->data != NULL && !json_is_null(*field); i++)
		(void) follow_step(field, path[i]);
	return field->data != NULL ? FIELD_FOUND : FIELD_MISSING;
}
