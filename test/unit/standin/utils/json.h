/*
 * utils/json.h (stand-in)
 *		Building text.  Every argument is read, but nothing is escaped.
 */
#ifndef ACEMQ_STANDIN_JSON_H
#define ACEMQ_STANDIN_JSON_H

#include "postgres.h"

typedef struct StringInfoData
{
	char *data;
	int len;
} StringInfoData;

typedef StringInfoData *StringInfo;

static inline StringInfo
makeStringInfo(void)
{
	StringInfo text = palloc0(sizeof(StringInfoData));

	text->data = pstrdup("");
	return text;
}

static inline char *
appendStringInfo(StringInfo text, const char *format, ...)
{
	va_list arguments;
	char *added;
	int len;

	va_start(arguments, format);
	len = vasprintf(&added, format, arguments);
	va_end(arguments);
	text->data = repalloc(text->data, text->len + len + 1);
	memcpy(text->data + text->len, added, len + 1);
	text->len += len;
	free(added);
	return text->data;
}

#define appendStringInfoString(text, string) appendStringInfo(text, "%s", string)
#define appendStringInfoChar(text, c)        appendStringInfo(text, "%c", c)
#define escape_json(text, string)            appendStringInfo(text, "\"%s\"", string)
#define psprintf(...)                        appendStringInfo(makeStringInfo(), __VA_ARGS__)

#endif /* ACEMQ_STANDIN_JSON_H */
