/*
 * body_json.c
 *		A body's bytes as jsonb.
 *
 * A body can hold any bytes, and is not terminated.  It becomes a C string only after
 * the check of its encoding, which refuses a zero byte.
 */
#include "body_json.h"

#include "mb/pg_wchar.h"
#include "utils/builtins.h"

Jsonb *
body_to_jsonb(WireBytes json)
{
	char *string;

	/* Some .NET publishers begin with a byte order mark, and RFC 8259 lets a parser ignore it. */
	if (json.len >= UTF8_BOM_LEN && memcmp(json.data, UTF8_BOM, UTF8_BOM_LEN) == 0)
		json = (WireBytes){json.data + UTF8_BOM_LEN, json.len - UTF8_BOM_LEN};
	string = pg_any_to_server(json.data, json.len, PG_UTF8);
	if (string == json.data)
		string = pnstrdup(json.data, json.len);
	return DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(string)));
}
