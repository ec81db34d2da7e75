/*
 * log_text.c
 *		Text of publishers and handlers, made fit for logs and headers.
 */
#include "log_text.h"

#include "base/server_text.h"

#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"

char *
log_text_clip(const char *text, int limit)
{
	return pnstrdup(text, pg_encoding_verifymbstr(server_text_encoding(), text, (int) strnlen(text, limit)));
}

char *
log_text_quote(WireBytes bytes)
{
	StringInfoData quoted;

	initStringInfo(&quoted);
	appendStringInfoChar(&quoted, '"');
	for (int i = 0; i < Min(bytes.len, ACEMQ_MAX_SHORTSTR); i++)
	{
		unsigned char c = bytes.data[i];

		if (c < ' ' || c > '~' || c == '"' || c == '\\')
			appendStringInfo(&quoted, "\\x%02x", c);
		else
			appendStringInfoChar(&quoted, (char) c);
	}
	appendStringInfoChar(&quoted, '"');
	return quoted.data;
}

char *
log_text_utf8(const char *text)
{
	int encoding = server_text_encoding();
	char *utf8 = encoding == PG_UTF8 ? pstrdup(text) : server_text_convert(text, encoding, PG_UTF8);

	if (utf8 == NULL)
	{
		utf8 = pstrdup(text);
		server_text_mask(utf8);
	}
	return utf8;
}
