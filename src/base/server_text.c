/*
 * server_text.c
 *		Text of the worker and the broker in the encoding of this database.
 *
 * The worker keeps UTF-8, and what it keeps may hold names of rows that were
 * put in by hand, and a broker's words.  None of it may make a view
 * unreadable, so nothing here is an error.
 *
 * May depend on: acemq.h, the server's encoding functions.
 */
#include "server_text.h"

#include "base/text.h"

#include "catalog/namespace.h"
#include "mb/pg_wchar.h"

char *
server_text_convert(const char *text, int from, int to)
{
	int len = strlen(text);
	Oid conversion;
	char *converted;

	if (len == 0)
		return pstrdup(text);
	conversion = FindDefaultConversionProc(from, to);
	if (!OidIsValid(conversion))
		return NULL;
	converted = palloc(len * MAX_CONVERSION_GROWTH + 1);
	if (pg_do_encoding_conversion_buf(conversion, from, to, (unsigned char *) unconstify(char *, text), len,
	                                  (unsigned char *) converted, len * MAX_CONVERSION_GROWTH + 1, true) == len)
		return converted;
	pfree(converted);
	return NULL;
}

int
server_text_encoding(void)
{
	int encoding = GetDatabaseEncoding();

	return encoding == PG_SQL_ASCII ? PG_UTF8 : encoding;
}

char *
server_text(const char *utf8)
{
	int encoding = GetDatabaseEncoding();
	char *text = NULL;

	/* Nothing converts to SQL_ASCII: names are there as they came, and have to be UTF-8. */
	if (encoding != PG_UTF8 && encoding != PG_SQL_ASCII)
		text = server_text_convert(utf8, PG_UTF8, encoding);
	else if (pg_verify_mbstr(PG_UTF8, utf8, strlen(utf8), true))
		text = pstrdup(utf8);
	if (text == NULL)
	{
		text = pstrdup(utf8);
		server_text_mask(text);
	}
	return text;
}

char *
server_text_to_utf8(const char *text)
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
