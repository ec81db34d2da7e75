/*
 * test_properties.c
 *		Random properties from rabbitmq-c's encoder: read, written, cut short, edited and copied.
 */
#include "amqp/rabbit.h"
#include "utils/memutils.h"
#include "wire/properties.h"

#include "../fuzz/input.h"
#include "check.h"

static amqp_bytes_t
random_text(void)
{
	static char text[] = "12345application/json\0\xff and more";

	return (amqp_bytes_t){rand() % 17, text + rand() % 8};
}

static amqp_table_t
random_headers(void)
{
	static const char *const names[] = {"x-acemq-id", "x-acemq-attempt", "x-acemq-first-seen", "x-death",
	                                    "CC",         "tenant"};
	static amqp_table_entry_t entries[8];

	for (int i = 0; i < lengthof(entries); i++)
	{
		entries[i].key = amqp_cstring_bytes(names[rand() % lengthof(names)]);
		entries[i].value.kind = "SxIldV"[rand() % 6];
		entries[i].value.value.bytes = random_text();
	}
	return (amqp_table_t){rand() % (int) lengthof(entries), entries};
}

static bool
same(WireBytes ours, amqp_flags_t present, amqp_bytes_t theirs)
{
	return present ? ours.data != NULL && ours.len == theirs.len && memcmp(ours.data, theirs.bytes, ours.len) == 0
	               : ours.data == NULL;
}

static void
compare(const WireProperties *ours, const amqp_basic_properties_t *theirs)
{
	amqp_flags_t flags = theirs->_flags;

	CHECK(same(ours->content_type, flags & AMQP_BASIC_CONTENT_TYPE_FLAG, theirs->content_type));
	CHECK(same(ours->content_encoding, flags & AMQP_BASIC_CONTENT_ENCODING_FLAG, theirs->content_encoding));
	CHECK(same(ours->correlation_id, flags & AMQP_BASIC_CORRELATION_ID_FLAG, theirs->correlation_id));
	CHECK(same(ours->reply_to, flags & AMQP_BASIC_REPLY_TO_FLAG, theirs->reply_to));
	CHECK(same(ours->expiration, flags & AMQP_BASIC_EXPIRATION_FLAG, theirs->expiration));
	CHECK(same(ours->message_id, flags & AMQP_BASIC_MESSAGE_ID_FLAG, theirs->message_id));
	CHECK(same(ours->type, flags & AMQP_BASIC_TYPE_FLAG, theirs->type));
	CHECK(same(ours->user_id, flags & AMQP_BASIC_USER_ID_FLAG, theirs->user_id));
	CHECK(same(ours->app_id, flags & AMQP_BASIC_APP_ID_FLAG, theirs->app_id));
	CHECK(same(ours->cluster_id, flags & AMQP_BASIC_CLUSTER_ID_FLAG, theirs->cluster_id));
	CHECK(ours->delivery_mode == (flags & AMQP_BASIC_DELIVERY_MODE_FLAG ? theirs->delivery_mode : -1));
	CHECK(ours->priority == (flags & AMQP_BASIC_PRIORITY_FLAG ? theirs->priority : -1));
	CHECK(ours->timestamp == (flags & AMQP_BASIC_TIMESTAMP_FLAG ? theirs->timestamp : 0));
	CHECK(properties_count_fields(ours) == (flags & AMQP_BASIC_HEADERS_FLAG ? theirs->headers.num_entries : 0));
}

static void
test_random(unsigned seed)
{
	srand(seed);
	for (int i = 0; i < 1000; i++)
	{
		amqp_basic_properties_t theirs = {rand() & 0xfffc, random_text(), random_text(), random_headers(),
		                                  rand(),          rand(),        random_text(), random_text(),
		                                  random_text(),   random_text(), rand(),        random_text(),
		                                  random_text(),   random_text(), random_text()};
		char input[1024] = {(char) i};
		char *encoded = input + 1;
		int len = amqp_encode_properties(AMQP_BASIC_CLASS, &theirs, (amqp_bytes_t){sizeof(input) - 1, encoded});
		WireProperties ours;
		WireBytes written;

		CHECK(!properties_read(encoded, rand() % len, &ours) && !properties_read(encoded, len + 1, &ours));
		CHECK(properties_read(encoded, len, &ours));
		compare(&ours, &theirs);
		written = properties_write(&ours);
		CHECK(written.len == len && memcmp(written.data, encoded, len) == 0);

		/* fuzz_received.c: a copy has the envelope of its original. */
		fuzz_one(&(Input){(uint8 *) input, len + 1});
	}
}

static void
test_edits(void)
{
	WireProperties properties;
	WireTable added = {0};

	properties_init(&properties);
	properties_remove_header(&properties, "k");
	CHECK(properties.headers.data == NULL);

	/* A name that occurs twice, a boolean that is neither 0 nor 1, and a kind that does not exist. */
	properties.headers = wire_bytes("\1kV\1mt\7\1kV\1z?rest");
	wire_table_add(&added, "k", 1, WIRE_INT8)->value.integer = -1;
	properties_set_headers(&properties, &added);
	CHECK(wire_bytes_equal(properties.headers, "\1mt\7\1kb\377\1z?rest"));
	properties_remove_header(&properties, "m");
	CHECK(wire_bytes_equal(properties.headers, "\1kb\377\1z?rest"));
}

static void
test_limits(void)
{
	static char zeros[PROPERTIES_MAX_SIZE];
	WireProperties properties;

	properties_init(&properties);
	properties.type = (WireBytes){zeros, 256};
	CHECK(properties_write(&properties).data == NULL);
	properties.type.len = 255;
	properties.headers = (WireBytes){zeros, PROPERTIES_MAX_SIZE - 2 - 256 - 4};
	CHECK(properties_write(&properties).len == PROPERTIES_MAX_SIZE);
	properties.headers.len++;
	CHECK(properties_write(&properties).data == NULL);
}

/* Whatever the sizes: it fits, keeps the envelope, and each header is either there or named. */
static void
test_fit(unsigned seed)
{
	static char filling[200000];
	static char names[300][8];
	WireProperties properties;
	WireTable headers = {0};
	WireField note = {.value.string.data = ""};
	WireField field;
	const char *omitted;
	int max_size;
	int count;

	srand(seed);
	max_size = rand() % 2 == 0 ? 4000 : PROPERTIES_MAX_SIZE;
	count = rand() % lengthof(names);
	wire_table_add_string(&headers, "x-acemq-id", "longer than many of the others");
	for (int i = 0; i < count; i++)
	{
		WireField *added = wire_table_add(&headers, names[i], sprintf(names[i], "<%u>", i % 1000U), WIRE_STRING);

		added->value.string.data = filling;
		added->value.string.len = rand() % (sizeof(filling) >> (seed % 8 + rand() % 9));
	}
	properties_init(&properties);
	properties_set_headers(&properties, &headers);
	CHECK(properties_fit(&properties, max_size));
	CHECK(properties_write(&properties).data != NULL && properties_write(&properties).len <= max_size);
	CHECK(properties_count_fields(&properties) > 0 && properties_find_header(&properties, "x-acemq-id", &field));
	if (properties_find_header(&properties, HEADER_OMITTED, &field))
		note = field;
	omitted = pnstrdup(note.value.string.data, note.value.string.len);
	for (int i = 0; i < count; i++)
	{
		bool named = strstr(omitted, names[i]) != NULL;

		CHECK(properties_find_header(&properties, names[i], &field) ? !named : named || strstr(omitted, "...") != NULL);
	}
}

int
main(void)
{
	MemoryContextSwitchTo(AllocSetContextCreate(NULL, "test", ALLOCSET_DEFAULT_SIZES));
	RUN(test_edits());
	RUN(test_limits());
	for (unsigned seed = 1; seed <= 3; seed++)
		RUN(test_random(seed));
	for (unsigned seed = 1; seed <= 32; seed++)
		RUN(test_fit(seed));
	return check_report();
}
