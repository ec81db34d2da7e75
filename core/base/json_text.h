/*
 * json_text.h
 *		Writing JSON text, inside the server or outside it.
 *
 * An empty text and a time of zero get no key, so SQL sees them as NULL.
 */
#ifndef ACEMQ_JSON_TEXT_H
#define ACEMQ_JSON_TEXT_H

#include "acemq.h"

#include "lib/stringinfo.h"
#include "utils/timestamp.h"

/* Append a string with its quotes. */
static inline void
json_text_quote(StringInfo json, const char *text)
{
	appendStringInfoChar(json, '"');
	for (const char *c = text; *c != '\0'; c++)
	{
		if ((unsigned char) *c < ' ' || *c == '"' || *c == '\\')
			appendStringInfo(json, *c < ' ' ? "\\u%04x" : "\\%c", *c);
		else
			appendStringInfoCharMacro(json, *c);
	}
	appendStringInfoChar(json, '"');
}

/* Append a value or an opening bracket: to an object if there is a key, else to an array. */
static inline void
put(StringInfo json, const char *key, const char *value)
{
	if (json->len > 0 && strchr("{[", json->data[json->len - 1]) == NULL)
		appendStringInfoChar(json, ',');
	if (key != NULL)
		appendStringInfo(json, "\"%s\":", key);
	appendStringInfoString(json, value);
}

static inline void
put_text(StringInfo json, const char *key, const char *value)
{
	if (value[0] == '\0')
		return;
	put(json, key, "");
	json_text_quote(json, value);
}

static inline void
put_bool(StringInfo json, const char *key, bool value)
{
	put(json, key, value ? "true" : "false");
}

static inline void
put_int(StringInfo json, const char *key, int64 value)
{
	put(json, key, "");
	appendStringInfo(json, INT64_FORMAT, value);
}

static inline void
put_time(StringInfo json, const char *key, TimestampTz value)
{
	if (value != 0)
		put_text(json, key, timestamptz_to_str(value));
}

#endif /* ACEMQ_JSON_TEXT_H */
