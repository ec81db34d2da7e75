/*
 * fuzz_properties.c
 *		Encoded properties: they are written as they were read, an edit touches
 *		nothing else, and headers that can be decoded have a JSON form.
 */
#include "input.h"

#include "mb/pg_wchar.h"
#include "wire/header_json.h"
#include "wire/properties.h"

/* Setting a header and removing it again restores the bytes, malformed ones too. */
static void
check_edit(WireProperties properties, const char *name)
{
	WireTable added = {0};
	WireField field;
	WireBytes before;

	properties_remove_header(&properties, name);
	MUST(!properties_find_header(&properties, name, &field));
	before = properties.headers;

	wire_table_add_int(&added, name, WIRE_INT32, -7);
	properties_set_headers(&properties, &added);
	MUST(properties_find_header(&properties, name, &field) && field.value.integer == -7);
	properties_remove_header(&properties, name);
	MUST(properties.headers.len == before.len);
	MUST(before.len == 0 || memcmp(properties.headers.data, before.data, before.len) == 0);
}

void
fuzz_one(Input *input)
{
	uint8 choice = input_byte(input);
	char name[] = {(char) (choice / 2), '\0'};
	Size len;
	const char *bytes = input_bytes(input, input->left, &len);
	WireProperties properties;
	WireBytes written;
	WireTable headers;

	standin_error_return = NULL; /* an ERROR is a finding */
	standin_database_encoding = choice % 2 != 0 ? PG_LATIN1 : PG_UTF8;
	if (!properties_read(bytes, len, &properties))
		return;
	written = properties_write(&properties);
	MUST(written.len == len && written.data[0] == bytes[0] && written.data[1] == (char) (bytes[1] & ~3));
	MUST(memcmp(written.data + 2, bytes + 2, len - 2) == 0);

	check_edit(properties, name);
	if (properties_decode_headers(&properties, &headers))
	{
		MUST(wire_table_size(&headers) == 4 + (Size) properties.headers.len);
		MUST(header_table_to_json(&headers)->root.count >= 2 + 2 * headers.count);
	}
}
