/*
 * body_json.c
 *		A body's bytes as jsonb.
 *
 * A body can hold any bytes, and is not terminated.  It becomes a C string only after
 * the check of its encoding, which refuses a zero byte.
 */
#include "body_json.h"

#include "wire/label.h"

#include "mb/pg_wchar.h"
#include "utils/builtins.h"

Jsonb *
body_to_jsonb(WireBytes json)
{
	char *string;

	json = content_without_bom(json);
	string = pg_any_to_server(json.data, json.len, PG_UTF8);
	if (string == json.data)
		string = pnstrdup(json.data, json.len);
	return DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(string)));
}
