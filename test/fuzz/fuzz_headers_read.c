/*
 * fuzz_headers_read.c
 *		Headers as they come from the wire: what is read goes out again, and
 *		reads the same.
 */
#include "table.h"

void
fuzz_one(Input *input)
{
	amqp_pool_t pool;
	amqp_table_t native;
	WireTable table;
	WireProperties written = {0};
	size_t offset = 0;
	Size len;
	char *bytes = input_bytes(input, input->left, &len);
	char *expected = palloc(len + 4);

	if (!table_read(bytes, len, &table))
		return;
	MUST(wire_headers_problem(&table) == NULL);

	/* The library's decoder and encoder give what ours give, in any combination. */
	init_amqp_pool(&pool, 4096);
	MUST(table_decode(bytes, len, &pool, &native));
	MUST(amqp_encode_table((amqp_bytes_t){len + 4, expected}, &native, &offset) == AMQP_STATUS_OK);
	empty_amqp_pool(&pool);
	properties_set_headers(&written, &table);
	MUST(written.headers.len == len && memcmp(written.headers.data, expected + 4, len) == 0);
	MUST(memcmp(table_encode(&table, &len), expected, offset) == 0);
}
