/*
 * definition.c
 *		Reading the text of a schema as jsonb.
 *
 * A default of type bytes is a string of \u0000 to \u00ff.  jsonb refuses the first, and the
 * database's encoding may lack the upper half.  These escapes, and the backslash, are therefore
 * "protected": the parsed string has a backslash and two hex digits for each of them.  Any
 * other escape that the encoding may lack, as in a "doc", stays in the parsed string as written.
 */
#include "codec.h"

#include "base/server_text.h"

#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

/* The value of the escape \uXXXX at `at`, or 0 if there is none. */
static pg_wchar
unit_at(const char *at)
{
	if (at[0] != '\\' || at[1] != 'u')
		return 0;
	for (int i = 2; i < 6; i++)
		if (!isxdigit((unsigned char) at[i]))
			return 0;
	return avro_hex_byte(at + 2) << 8 | avro_hex_byte(at + 4);
}

/* Would jsonb refuse this UTF-16 unit because of the database's encoding? */
static bool
encoding_lacks(pg_wchar unit)
{
	unsigned char utf8[MAX_MULTIBYTE_CHAR_LEN + 1] = {0};

	return unit > 0xFF && GetDatabaseEncoding() != PG_UTF8 &&
	       server_text_convert((char *) unicode_to_utf8(unit, utf8), PG_UTF8, GetDatabaseEncoding()) == NULL;
}

/* Take the protected escape at *at.  Half a surrogate pair becomes U+FFFD. */
pg_wchar
avro_unprotect(const char **at, const char *end)
{
	pg_wchar code = (*at)[1] == 'u' ? unit_at(*at) : avro_hex_byte(*at + 1);

	*at += code > 0xFF ? 6 : 3;
	if (is_utf16_surrogate_first(code) && *at < end && is_utf16_surrogate_second(unit_at(*at)))
	{
		code = surrogate_pair_to_codepoint(code, unit_at(*at));
		*at += 6;
	}
	return is_utf16_surrogate_first(code) || is_utf16_surrogate_second(code) ? 0xFFFD : code;
}

/* Copy the string that begins at `json`, with its escapes protected, and return what follows it. */
static const char *
copy_string(StringInfo out, const char *json)
{
	appendStringInfoChar(out, *json++);
	while (*json != '\0' && *json != '"')
	{
		int code = -1;

		if (strncmp(json, "\\u00", 4) == 0 && isxdigit((unsigned char) json[4]) && isxdigit((unsigned char) json[5]))
			code = avro_hex_byte(json + 4);
		else if (json[0] == '\\' && json[1] == '\\')
			code = '\\';
		if (code == 0 || code == '\\' || code >= 0x80)
		{
			appendStringInfo(out, "\\\\%02x", code);
			json += json[1] == 'u' ? 6 : 2;
			continue;
		}
		if (encoding_lacks(unit_at(json)))
			appendStringInfoChar(out, '\\');
		else if (json[0] == '\\' && json[1] == '"')
			appendStringInfoChar(out, *json++);
		appendStringInfoChar(out, *json++);
	}
	if (*json == '"')
		appendStringInfoChar(out, *json++);
	return json;
}

/* Protect the escapes, and blank out the comments that Java allows.  Line numbers stay the same. */
static char *
plain_json(const char *json)
{
	StringInfoData out;

	initStringInfo(&out);
	while (*json != '\0')
	{
		const char *end = json;

		if (strncmp(json, "//", 2) == 0)
			end = json + strcspn(json, "\r\n");
		else if (strncmp(json, "/*", 2) == 0)
		{
			end = strstr(json + 2, "*/");
			if (end == NULL)
				avro_error(AVRO_BAD_SCHEMA, NULL, "a comment is not closed");
			end += 2;
		}
		if (end > json)
			for (; json < end; json++)
				appendStringInfoChar(&out, *json == '\n' ? '\n' : ' ');
		else if (*json == '"')
			json = copy_string(&out, json);
		else
			appendStringInfoChar(&out, *json++);
	}
	return out.data;
}

/* Shortened, and valid: the JSON parser can quote half a character. */
static char *
first_line(const char *message)
{
	int len = strcspn(message, "\r\n");

	return pnstrdup(message, pg_encoding_verifymbstr(GetDatabaseEncoding(), message, Min(len, 200)));
}

/* Raises AQ009 if the definition is not JSON, and calls it `what` in the message. */
Jsonb *
avro_read_definition(const char *definition, const char *what)
{
	/* The parser leaves many times the size of its result behind. */
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "Avro definition", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	int skip = strncmp(definition, UTF8_BOM, UTF8_BOM_LEN) == 0 ? UTF8_BOM_LEN : 0;
	char *volatile plain = plain_json(definition + skip);
	Jsonb *volatile json = NULL;

	PG_TRY();
	{
		Datum parsed = DirectFunctionCall1(jsonb_in, CStringGetDatum(plain));

		MemoryContextSwitchTo(caller);
		json = DatumGetJsonbPCopy(parsed);
	}
	PG_CATCH();
	{
		ErrorData *error = avro_catch(caller);

		/* The context begins with the line number and an excerpt. */
		if (error->detail != NULL && error->context != NULL)
			avro_error(
			    AVRO_BAD_SCHEMA, NULL,
			    psprintf("%s is not JSON: %s (%s)", what, first_line(error->detail), first_line(error->context)));
		avro_error(AVRO_BAD_SCHEMA, NULL, error->message);
	}
	PG_END_TRY();
	MemoryContextDelete(scratch);
	return json;
}

Jsonb *
avro_definition_json(const char *definition)
{
	MemoryContext context = CurrentMemoryContext;
	Jsonb *volatile json = NULL;

	PG_TRY();
	{
		json = avro_read_definition(definition, "it");
	}
	PG_CATCH();
	{
		(void) avro_catch(context);
	}
	PG_END_TRY();
	return json;
}

/* A string of a definition that is a name, in the database's encoding and without protected escapes. */
char *
avro_name_of(const JsonbValue *string, const AvroPath *path)
{
	char *name = pnstrdup(string->val.string.val, string->val.string.len);
	StringInfoData out;

	if (strchr(name, '\\') == NULL)
		return name;
	initStringInfo(&out);
	for (const char *at = name; *at != '\0';)
	{
		unsigned char utf8[MAX_MULTIBYTE_CHAR_LEN + 1] = {0};

		if (*at != '\\')
			appendStringInfoChar(&out, *at++);
		else if (*unicode_to_utf8(avro_unprotect(&at, name + string->val.string.len), utf8) == '\0')
			avro_error(AVRO_BAD_SCHEMA, path, "a name cannot contain the character U+0000");
		else
			appendStringInfoString(&out, pg_any_to_server((char *) utf8, pg_utf_mblen(utf8), PG_UTF8));
	}
	return out.data;
}

/* Append a part of a definition as JSON, with the escapes that its text had. */
void
avro_append_json(StringInfo out, JsonbValue *value)
{
	Jsonb *json = JsonbValueToJsonb(value);

	for (const char *at = JsonbToCString(NULL, &json->root, VARSIZE(json)); *at != '\0'; at++)
	{
		if (at[0] == '\\' && at[1] == '\\')
		{
			appendStringInfoString(out, at[2] == 'u' ? "\\" : "\\u00");
			at++;
		}
		else
			appendStringInfoChar(out, *at);
	}
}
