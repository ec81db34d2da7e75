/*
 * wire_fields.c
 *		Building and measuring the neutral list of AMQP field values.
 *
 * May depend on: acemq.h.
 */
#include "wire_fields.h"

/* Most messages carry the reserved headers and two or three of the application's. */
#define FIRST_CAPACITY 16

WireField *
wire_table_add(WireTable *table, const char *name, int name_len, WireKind kind)
{
	WireField *field;

	if (table->count == table->capacity)
	{
		int capacity = table->capacity > 0 ? table->capacity * 2 : FIRST_CAPACITY;

		if (table->fields == NULL)
			table->fields = palloc(capacity * sizeof(WireField));
		else
			table->fields = repalloc(table->fields, capacity * sizeof(WireField));
		table->capacity = capacity;
	}

	field = &table->fields[table->count++];
	memset(field, 0, sizeof(*field));
	field->name = name;
	field->name_len = name_len;
	field->kind = kind;
	return field;
}

void
wire_table_add_string(WireTable *table, const char *name, const char *value)
{
	WireField *field = wire_table_add(table, name, (int) strlen(name), WIRE_STRING);

	field->value.string.data = value;
	field->value.string.len = (int) strlen(value);
}

void
wire_table_add_int(WireTable *table, const char *name, WireKind kind, int64 value)
{
	WireField *field;

	Assert(kind == WIRE_INT32 || kind == WIRE_INT64);
	field = wire_table_add(table, name, (int) strlen(name), kind);
	field->value.integer = value;
}

const WireField *
wire_table_find(const WireTable *table, const char *name)
{
	int len = (int) strlen(name);

	for (int i = 0; i < table->count; i++)
	{
		const WireField *field = &table->fields[i];

		if (field->name_len == len && memcmp(field->name, name, len) == 0)
			return field;
	}
	return NULL;
}

static Size list_size(const WireField *items, int count, bool named);

int
wire_kind_width(WireKind kind)
{
	switch (kind)
	{
		case WIRE_INT32:
		case WIRE_UINT32:
		case WIRE_FLOAT:
			return 4;
		case WIRE_INT64:
		case WIRE_UINT64:
		case WIRE_DOUBLE:
		case WIRE_TIMESTAMP:
			return 8;
		case WIRE_INT16:
		case WIRE_UINT16:
			return 2;
		case WIRE_DECIMAL:
			return 5;
		case WIRE_BOOL:
		case WIRE_INT8:
		case WIRE_UINT8:
			return 1;
		case WIRE_VOID:
			return 0;
		default:
			return -1;
	}
}

/* Without the kind byte. */
static Size
value_size(const WireField *field)
{
	if (field->kind == WIRE_STRING || field->kind == WIRE_BYTES)
		return 4 + (Size) field->value.string.len;
	if (field->kind == WIRE_TABLE || field->kind == WIRE_ARRAY)
		return list_size(field->value.list.items, field->value.list.count, field->kind == WIRE_TABLE);
	return wire_kind_width(field->kind);
}

/* Length word, then for each item its name (in a table only), its kind and its value. */
static Size
list_size(const WireField *items, int count, bool named)
{
	Size size = 4;

	for (int i = 0; i < count; i++)
	{
		if (named)
			size += 1 + (Size) items[i].name_len;
		size += 1 + value_size(&items[i]);
	}
	return size;
}

Size
wire_table_size(const WireTable *table)
{
	return list_size(table->fields, table->count, true);
}

bool
header_is_reserved(const char *name, int len)
{
	static const char claim[] = ACEMQ_RESERVED_PREFIX "claim";

	if (len == strlen(claim) && memcmp(name, claim, len) == 0)
		return false;
	return len >= strlen(ACEMQ_RESERVED_PREFIX) &&
	       memcmp(name, ACEMQ_RESERVED_PREFIX, strlen(ACEMQ_RESERVED_PREFIX)) == 0;
}
