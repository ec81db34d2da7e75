/*
 * fields_json.c
 *		A table of AMQP fields as JSON text.
 */
#include "fields_json.h"

#include <math.h>

#include "base/json_text.h"
#include "host/encoding.h"

#include "common/shortest_dec.h"

static void
append_fraction(StringInfo json, const char *digits, bool finite)
{
	appendStringInfo(json, !finite ? "\"%s\"" : strpbrk(digits, ".e") != NULL ? "%s" : "%s.0", digits);
}

/* A table or an array as JSON text, by the rules of header_table_to_json(). */
static void
append_fields(StringInfo json, const WireField *fields, int count, bool named)
{
	appendStringInfoChar(json, named ? '{' : '[');
	for (const WireField *field = fields; field < fields + count; field++)
	{
		if (field > fields)
			appendStringInfoChar(json, ',');
		if (named)
		{
			json_text_quote(json, header_bytes_to_text(field->name, field->name_len));
			appendStringInfoChar(json, ':');
		}
		if (field->kind == WIRE_STRING || field->kind == WIRE_BYTES)
			json_text_quote(json, header_bytes_to_text(field->value.string.data, field->value.string.len));
		else if (field->kind == WIRE_TABLE || field->kind == WIRE_ARRAY)
			append_fields(json, field->value.list.items, field->value.list.count, field->kind == WIRE_TABLE);
		else if (field->kind == WIRE_DOUBLE)
			append_fraction(json, double_to_shortest_decimal(field->value.number), isfinite(field->value.number));
		else if (field->kind == WIRE_FLOAT)
			append_fraction(json, float_to_shortest_decimal(field->value.real), isfinite(field->value.real));
		else if (field->kind == WIRE_UINT64 || field->kind == WIRE_TIMESTAMP)
			appendStringInfo(json, UINT64_FORMAT, field->value.big_unsigned);
		else if (field->kind == WIRE_DECIMAL)
			appendStringInfo(json, "%de-%d", (int32) field->value.decimal.value, field->value.decimal.scale);
		else if (field->kind == WIRE_BOOL || field->kind == WIRE_VOID)
			appendStringInfoString(json, field->kind == WIRE_VOID ? "null" : field->value.boolean ? "true" : "false");
		else
			appendStringInfo(json, INT64_FORMAT, field->value.integer);
	}
	appendStringInfoChar(json, named ? '}' : ']');
}

void
fields_append_json(StringInfo json, const WireTable *table)
{
	append_fields(json, table->fields, table->count, true);
}
