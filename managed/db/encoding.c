/*
 * encoding.c
 *		acemq-relay's side of host/encoding.h.
 */
#include "encoding.h"

#include "mb/pg_wchar.h"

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

bool
bytes_are_text(WireBytes bytes)
{
	return pg_encoding_verifymbstr(PG_UTF8, bytes.data, bytes.len) == bytes.len;
}

char *
header_bytes_to_text(const char *data, int len)
{
	char *text;

	if (len == 0 || bytes_are_text((WireBytes){data, len}))
		return pnstrdup(len > 0 ? data : "", len);
	text = strcpy(palloc(2 * (Size) len + 3), "\\x");
	for (Size i = 0; i < len; i++)
		sprintf(text + 2 + 2 * i, "%02x", (unsigned char) data[i]);
	return text;
}
