/*
 * properties.c
 *		Reading, editing and writing the encoded properties of a message
 *		(AMQP 0-9-1 sections 4.2.5.5 and 4.2.6.1, with RabbitMQ's field kinds).
 *
 * rabbitmq-c can only decode all headers or none: before 0.14 it recurses
 * without a limit, and later versions refuse the whole frame.
 */
#include "properties.h"

#define FIRST_FLAG 0x8000

/* The flags, ten short strings, two octets, a timestamp and the length of the headers. */
#define MAX_SIZE_WITHOUT_HEADERS (2 + 10 * (1 + ACEMQ_MAX_SHORTSTR) + 2 + 8 + 4)

/* Input that is being read.  After a failure nothing is left, and every read gives nothing. */
typedef struct Reader
{
	const char *next;
	Size left;
	bool failed;
} Reader;

/* The property list that is being written, in the order of its flags. */
typedef struct Writer
{
	char *next;
	unsigned flags;
	unsigned next_flag;
	bool failed;
} Writer;

WireBytes
wire_bytes(const char *text)
{
	return (WireBytes){text, text != NULL ? (int) strlen(text) : 0};
}

bool
wire_bytes_equal(WireBytes bytes, const char *text)
{
	return bytes.data != NULL && strlen(text) == bytes.len && memcmp(bytes.data, text, bytes.len) == 0;
}

/* ---- reading ---- */

static Reader
reader_of(WireBytes bytes)
{
	return (Reader){bytes.data, bytes.len, false};
}

/* The next `len` bytes; absent if there are fewer. */
static WireBytes
take(Reader *reader, Size len)
{
	WireBytes bytes = {reader->next, (int) len};

	if (reader->failed || len > reader->left)
	{
		reader->failed = true;
		reader->left = 0;
		return WIRE_ABSENT;
	}
	reader->next += len;
	reader->left -= len;
	return bytes;
}

static uint64
take_number(Reader *reader, int width)
{
	WireBytes bytes = take(reader, width);

	return bytes.data != NULL ? big_endian_get(bytes.data, width) : 0;
}

/* Bytes that follow their length, which is `width` bytes wide. */
static WireBytes
take_counted(Reader *reader, int width)
{
	return take(reader, take_number(reader, width));
}

/* Is the next property present? */
static bool
take_flag(unsigned *flags)
{
	bool present = (*flags & FIRST_FLAG) != 0;

	*flags <<= 1;
	return present;
}

static WireBytes
take_property(Reader *reader, unsigned *flags, int width)
{
	return take_flag(flags) ? take_counted(reader, width) : WIRE_ABSENT;
}

void
properties_init(WireProperties *properties)
{
	*properties = (WireProperties){.delivery_mode = -1, .priority = -1};
}

bool
properties_read(const char *data, Size len, WireProperties *properties)
{
	Reader reader = {data, len, false};
	unsigned flags = (unsigned) take_number(&reader, 2);

	properties->content_type = take_property(&reader, &flags, 1);
	properties->content_encoding = take_property(&reader, &flags, 1);
	properties->headers = take_property(&reader, &flags, 4);
	properties->delivery_mode = take_flag(&flags) ? (int) take_number(&reader, 1) : -1;
	properties->priority = take_flag(&flags) ? (int) take_number(&reader, 1) : -1;
	properties->correlation_id = take_property(&reader, &flags, 1);
	properties->reply_to = take_property(&reader, &flags, 1);
	properties->expiration = take_property(&reader, &flags, 1);
	properties->message_id = take_property(&reader, &flags, 1);
	properties->has_timestamp = take_flag(&flags);
	properties->timestamp = properties->has_timestamp ? take_number(&reader, 8) : 0;
	properties->type = take_property(&reader, &flags, 1);
	properties->user_id = take_property(&reader, &flags, 1);
	properties->app_id = take_property(&reader, &flags, 1);
	properties->cluster_id = take_property(&reader, &flags, 1);

	/* Like RabbitMQ, ignore the two unused flags. */
	if (!reader.failed && reader.left == 0)
		return true;
	properties_init(properties);
	return false;
}

static bool
is_list(const WireField *field)
{
	return field->kind == WIRE_TABLE || field->kind == WIRE_ARRAY;
}

/* Set a value of fixed width from its encoded bits. */
static void
value_from_bits(WireField *field, uint64 bits, int width)
{
	uint32 low = (uint32) bits;

	if (field->kind == WIRE_INT8 || field->kind == WIRE_INT16 || field->kind == WIRE_INT32)
	{
		uint64 sign = (UINT64CONST(1) << (8 * width)) / 2;

		field->value.integer = (int64) (bits ^ sign) - (int64) sign;
	}
	else if (field->kind == WIRE_BOOL)
		field->value.boolean = bits != 0;
	else if (field->kind == WIRE_FLOAT)
		memcpy(&field->value.real, &low, sizeof(low));
	else if (field->kind == WIRE_DECIMAL)
	{
		field->value.decimal.scale = (uint8) (bits >> 32);
		field->value.decimal.value = low;
	}
	else
		field->value.big_unsigned = bits; /* shares its bits with integer and number */
}

/* Read one field; the items of a list stay encoded in *items.  False at the end, or if it is malformed. */
static bool
take_field(Reader *reader, bool named, WireField *field, WireBytes *items)
{
	WireBytes name;
	int width;

	if (reader->left == 0)
		return false;
	name = named ? take_counted(reader, 1) : WIRE_ABSENT;
	*field = (WireField){.name = name.data, .name_len = name.len, .kind = (WireKind) take_number(reader, 1)};
	*items = WIRE_ABSENT;
	width = wire_kind_width(field->kind);

	if (width >= 0)
		value_from_bits(field, take_number(reader, width), width);
	else if (is_list(field))
		*items = take_counted(reader, 4);
	else if (field->kind == WIRE_STRING || field->kind == WIRE_BYTES)
	{
		WireBytes string = take_counted(reader, 4);

		field->value.string.data = string.data;
		field->value.string.len = string.len;
	}
	else
		reader->failed = true;
	return !reader->failed;
}

/* Add the fields of a list and of all lists in it to *count.  False: malformed or too deep. */
static bool
count_fields(WireBytes list, bool named, int depth, int *count)
{
	Reader reader = reader_of(list);
	WireField field;
	WireBytes items;

	if (depth > ACEMQ_MAX_HEADER_DEPTH)
		return false;
	while (take_field(&reader, named, &field, &items))
	{
		(*count)++;
		if (is_list(&field) && !count_fields(items, field.kind == WIRE_TABLE, depth + 1, count))
			return false;
	}
	return !reader.failed;
}

int
properties_count_fields(const WireProperties *properties)
{
	int count = 0;

	return count_fields(properties->headers, true, 0, &count) ? count : -1;
}

/* Decode a list that count_fields() has accepted. */
static WireField *
decode_list(WireBytes list, bool named, int *count)
{
	Reader reader = reader_of(list);
	WireField *fields;
	WireField field;
	WireBytes items;

	*count = 0;
	while (take_field(&reader, named, &field, &items))
		(*count)++;
	if (*count == 0)
		return NULL;

	fields = palloc(*count * sizeof(WireField));
	reader = reader_of(list);
	for (int i = 0; take_field(&reader, named, &field, &items); i++)
	{
		if (is_list(&field))
			field.value.list.items = decode_list(items, field.kind == WIRE_TABLE, &field.value.list.count);
		fields[i] = field;
	}
	return fields;
}

bool
properties_decode_headers(const WireProperties *properties, WireTable *table)
{
	*table = (WireTable){0};
	if (properties_count_fields(properties) < 0)
		return false;
	table->fields = decode_list(properties->headers, true, &table->count);
	table->capacity = table->count;
	return true;
}

bool
properties_find_header(const WireProperties *properties, const char *name, WireField *field)
{
	Reader reader = reader_of(properties->headers);
	WireBytes items;

	while (take_field(&reader, true, field, &items))
	{
		if (wire_bytes_equal((WireBytes){field->name, field->name_len}, name))
			return true;
	}
	return false;
}

/* ---- writing ---- */

static char *
put_bytes(char *out, const char *data, Size len)
{
	if (len > 0)
		memcpy(out, data, len);
	return out + len;
}

static char *
put_counted(char *out, const char *data, Size len, int width)
{
	return put_bytes(big_endian_put(out, len, width), data, len);
}

/* The reverse of value_from_bits(). */
static uint64
value_to_bits(const WireField *field)
{
	uint32 low;

	if (field->kind == WIRE_BOOL)
		return field->value.boolean;
	if (field->kind == WIRE_DECIMAL)
		return ((uint64) field->value.decimal.scale << 32) | field->value.decimal.value;
	if (field->kind != WIRE_FLOAT)
		return field->value.big_unsigned;
	memcpy(&low, &field->value.real, sizeof(low));
	return low;
}

/* Encode the items of a table or array, without its length. */
static char *
put_fields(char *out, const WireField *fields, int count, bool named)
{
	for (int i = 0; i < count; i++)
	{
		const WireField *field = &fields[i];
		int width = wire_kind_width(field->kind);

		if (named)
			out = put_counted(out, field->name, field->name_len, 1);
		*out++ = (char) field->kind;
		if (width >= 0)
			out = big_endian_put(out, value_to_bits(field), width);
		else if (is_list(field))
		{
			char *length = out;

			out = put_fields(out + 4, field->value.list.items, field->value.list.count, field->kind == WIRE_TABLE);
			(void) big_endian_put(length, out - length - 4, 4);
		}
		else
			out = put_counted(out, field->value.string.data, field->value.string.len, 4);
	}
	return out;
}

static bool
has_name_of(const WireTable *table, const WireField *field)
{
	for (int i = 0; i < table->count; i++)
	{
		if (table->fields[i].name_len == field->name_len &&
		    memcmp(table->fields[i].name, field->name, field->name_len) == 0)
			return true;
	}
	return false;
}

/* Rewrite the headers without those named in `removed`, and with `added`. */
static void
edit_headers(WireProperties *properties, const WireTable *removed, const WireTable *added)
{
	Reader reader = reader_of(properties->headers);
	Reader rest = reader;
	char *edited = palloc(properties->headers.len + wire_table_size(added));
	char *out = edited;
	WireField field;
	WireBytes items;

	for (; take_field(&reader, true, &field, &items); rest = reader)
	{
		if (!has_name_of(removed, &field))
			out = put_bytes(out, rest.next, rest.left - reader.left);
	}
	out = put_fields(out, added->fields, added->count, true);
	out = put_bytes(out, rest.next, rest.left);
	properties->headers = (WireBytes){edited, (int) (out - edited)};
}

void
properties_set_headers(WireProperties *properties, const WireTable *headers)
{
	edit_headers(properties, headers, headers);
}

void
properties_remove_header(WireProperties *properties, const char *name)
{
	WireField field;

	if (properties_find_header(properties, name, &field))
		edit_headers(properties, &(WireTable){&field, 1, 1}, &(WireTable){0});
}

/* Write the flag of the next property and, if it is present, its number or length. */
static void
put_property(Writer *writer, bool present, uint64 number, int width)
{
	if (present)
	{
		writer->flags |= writer->next_flag;
		writer->next = big_endian_put(writer->next, number, width);
	}
	writer->next_flag >>= 1;
}

static void
put_string_property(Writer *writer, WireBytes value, int width)
{
	if (width == 1 && value.len > ACEMQ_MAX_SHORTSTR)
	{
		writer->failed = true;
		return;
	}
	put_property(writer, value.data != NULL, value.len, width);
	if (value.data != NULL)
		writer->next = put_bytes(writer->next, value.data, value.len);
}

WireBytes
properties_write(const WireProperties *properties)
{
	char *encoded = palloc(MAX_SIZE_WITHOUT_HEADERS + properties->headers.len);
	Writer writer = {.next = encoded + 2, .next_flag = FIRST_FLAG};

	put_string_property(&writer, properties->content_type, 1);
	put_string_property(&writer, properties->content_encoding, 1);
	put_string_property(&writer, properties->headers, 4);
	put_property(&writer, properties->delivery_mode >= 0, properties->delivery_mode, 1);
	put_property(&writer, properties->priority >= 0, properties->priority, 1);
	put_string_property(&writer, properties->correlation_id, 1);
	put_string_property(&writer, properties->reply_to, 1);
	put_string_property(&writer, properties->expiration, 1);
	put_string_property(&writer, properties->message_id, 1);
	put_property(&writer, properties->has_timestamp, properties->timestamp, 8);
	put_string_property(&writer, properties->type, 1);
	put_string_property(&writer, properties->user_id, 1);
	put_string_property(&writer, properties->app_id, 1);
	put_string_property(&writer, properties->cluster_id, 1);
	(void) big_endian_put(encoded, writer.flags, 2);

	if (!writer.failed && writer.next - encoded <= PROPERTIES_MAX_SIZE)
		return (WireBytes){encoded, (int) (writer.next - encoded)};
	pfree(encoded);
	return WIRE_ABSENT;
}

/* ---- fitting into a frame ---- */

#define MAX_OMITTED_NAMES 512
#define MORE_NAMES        "..."

typedef struct Omission
{
	char *headers; /* edited in place */
	int len;
	int max_len;
	char names[MAX_OMITTED_NAMES + sizeof(MORE_NAMES)];
	int names_len;
	bool more_names;
} Omission;

/* Is it part of the envelope, or of a pattern such as a routing slip? */
static bool
is_acemq_header(const WireField *field)
{
	return (field->name_len > 8 && memcmp(field->name, "x-acemq-", 8) == 0) ||
	       (field->name_len > 6 && memcmp(field->name, "acemq-", 6) == 0);
}

/* Add a name and a comma to the list. */
static void
note_omitted(Omission *omission, const char *name, int len)
{
	if (omission->names_len + len >= MAX_OMITTED_NAMES)
	{
		omission->more_names = true;
		return;
	}
	*put_bytes(omission->names + omission->names_len, name, len) = ',';
	omission->names_len += len + 1;
}

/* Leave out headers of at least `min_size` bytes, as far as needed, and all from a malformed one on. */
static void
omit_headers(Omission *omission, int min_size, bool acemq_too)
{
	Reader reader = reader_of((WireBytes){omission->headers, omission->len});
	char *out = omission->headers;
	WireField field;
	WireBytes items;

	for (const char *start = reader.next; take_field(&reader, true, &field, &items); start = reader.next)
	{
		int size = (int) (reader.next - start);

		if (omission->len > omission->max_len && size >= min_size && (acemq_too || !is_acemq_header(&field)))
		{
			note_omitted(omission, field.name, field.name_len);
			omission->len -= size;
		}
		else
			out = (char *) memmove(out, start, size) + size;
	}
	omission->more_names |= reader.failed;
	omission->len = (int) (out - omission->headers);
}

/* Halving the threshold finds the largest ones without sorting.  True if the rest fits. */
static bool
omit_largest(Omission *omission, bool acemq_too)
{
	for (int size = omission->len; size > 0 && omission->len > omission->max_len; size /= 2)
		omit_headers(omission, size, acemq_too);
	return omission->len <= omission->max_len;
}

bool
properties_fit(WireProperties *properties, int max_size)
{
	Omission omission = {.len = properties->headers.len};
	WireField note;
	bool kept_ours;

	/* The note's name, kind and length take fewer than 32 bytes. */
	omission.max_len = max_size - MAX_SIZE_WITHOUT_HEADERS - (int) sizeof(omission.names) - 32;
	if (omission.len <= Max(omission.max_len, 0))
		return true;
	if (properties_find_header(properties, HEADER_OMITTED, &note) && note.kind == WIRE_STRING)
		note_omitted(&omission, note.value.string.data, note.value.string.len);
	omission.headers = memcpy(palloc(omission.len), properties->headers.data, omission.len);
	kept_ours = omit_largest(&omission, false);
	(void) omit_largest(&omission, true);

	memcpy(omission.names + omission.names_len, MORE_NAMES, sizeof(MORE_NAMES));
	note = (WireField){.name = HEADER_OMITTED, .name_len = sizeof(HEADER_OMITTED) - 1, .kind = WIRE_STRING};
	note.value.string.data = omission.names;
	note.value.string.len = omission.names_len + (omission.more_names ? (int) strlen(MORE_NAMES) : -1);
	properties->headers = (WireBytes){omission.headers, omission.len};
	properties_set_headers(properties, &(WireTable){&note, 1, 1});
	return kept_ours;
}
