/*
 * decode.c
 *		Avro's binary encoding to jsonb.
 *
 * The data is untrusted.  Every length and count is checked against the bytes that are left and
 * against the size limit before anything is allocated for it.
 *
 * The result is built as a tree of JsonbValue whose strings point into the data and the schema.
 * A reader's type of NULL means that the value is skipped.
 */
#include "codec.h"

#include "lib/qunique.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/memutils.h"

#include <math.h>

#define UUID_TEXT_LEN 36

/* How many times the size limit may be spent on finding out which records need AVRO_TYPE_KEY. */
#define TRIAL_FACTOR 4

typedef struct Decoder
{
	AvroBytes rest;
	int max_size;
	int64 tried;     /* bytes of jsonb that needs_type_key() has looked at */
	int64 room;      /* bytes by which the jsonb may still grow */
	int empty_items; /* that may still follow */
	int depth;
	StringInfo encoded_default; /* reused */
} Decoder;

static void decode(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path,
                   JsonbValue *out);

/* Account for bytes of the result. */
static void
use_room(Decoder *decoder, int64 bytes, const AvroPath *path)
{
	decoder->room -= bytes;
	if (decoder->room < 0)
		avro_error(AVRO_TOO_LARGE, path,
		           psprintf("the value takes more than %d kB as jsonb", decoder->max_size / 1024));
}

static AvroBytes
read_bytes(Decoder *decoder, int64 len, const AvroPath *path)
{
	AvroBytes bytes = {decoder->rest.data, (int) len};

	if (len < 0 || len > decoder->rest.len)
		avro_error(AVRO_BAD_DATA, path, len < 0 ? "a length is negative" : "the body ends too early");
	decoder->rest.data += len;
	decoder->rest.len -= len;
	return bytes;
}

/* A zigzag varint. */
static int64
read_long(Decoder *decoder, const AvroPath *path)
{
	uint64 bits = 0;

	for (int shift = 0;; shift += 7)
	{
		uint8 byte = *read_bytes(decoder, 1, path).data;

		if (shift == 63 && byte > 1)
			avro_error(AVRO_BAD_DATA, path, "a number has more than 64 bits");
		bits |= (uint64) (byte & 0x7F) << shift;
		if (byte < 0x80)
			return (int64) ((bits >> 1) ^ -(bits & 1));
	}
}

/* A symbol or branch, by its index. */
static const AvroMember *
read_member(Decoder *decoder, const AvroType *type, const AvroPath *path)
{
	int64 index = read_long(decoder, path);

	if (index < 0 || index >= type->count)
		avro_error(AVRO_BAD_DATA, path, psprintf("%s has no index " INT64_FORMAT, type->label, index));
	return &type->members[index];
}

static void
set_string(JsonbValue *out, AvroBytes string)
{
	out->type = jbvString;
	out->val.string.val = unconstify(char *, string.data);
	out->val.string.len = string.len;
}

static void
set_number(JsonbValue *out, Numeric number)
{
	out->type = jbvNumeric;
	out->val.numeric = number;
}

static void
set_float(JsonbValue *out, double value, AvroKind kind)
{
	if (isfinite(value))
		set_number(out, avro_float_to_numeric(value, kind));
	else
		set_string(out, avro_bytes(isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity"));
}

/* Received UTF-8 in the database's encoding. */
static AvroBytes
server_string(AvroBytes utf8, const AvroPath *path)
{
	int valid = pg_encoding_verifymbstr(PG_UTF8, utf8.data, utf8.len);
	const char *converted;

	if (valid < utf8.len && utf8.data[valid] == '\0')
		avro_error(AVRO_BAD_TEXT, path, "jsonb cannot hold the character U+0000");
	if (valid < utf8.len)
		avro_error(AVRO_BAD_DATA, path, "a string is not UTF-8");
	if (GetDatabaseEncoding() == PG_UTF8)
		return utf8;
	converted = pg_any_to_server(utf8.data, utf8.len, PG_UTF8);
	return converted == utf8.data ? utf8 : avro_bytes(converted);
}

static void
decode_integer(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path, JsonbValue *out)
{
	int64 value = read_long(decoder, path);
	const char *time = NULL;

	if (writer->kind == AVRO_INT && value != (int32) value)
		avro_error(AVRO_BAD_DATA, path, "an int has more than 32 bits");
	if (reader == NULL)
		return;

	/* Where both have a logical type, the writer's says what the number means. */
	if (reader->logical != AVRO_PLAIN)
		time = avro_time_to_text(writer->logical != AVRO_PLAIN ? writer : reader, value);
	if (time != NULL)
		set_string(out, avro_bytes(time));
	else if (reader->kind >= AVRO_FLOAT)
		set_float(out, reader->kind == AVRO_FLOAT ? (float) value : (double) value, reader->kind);
	else
		set_number(out, int64_to_numeric(value));
}

static void
decode_float(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path, JsonbValue *out)
{
	AvroBytes bytes = read_bytes(decoder, writer->kind == AVRO_FLOAT ? 4 : 8, path);
	uint64 bits = avro_get_little_endian(bytes.data, bytes.len);

	/* A float keeps its own digits when it is read as a double: 19.99, not 19.989999771118164. */
	if (reader != NULL)
		set_float(out, bytes.len == 4 ? (AvroFloat){.bits4 = bits}.value4 : (AvroFloat){.bits8 = bits}.value8,
		          writer->kind);
}

/* Bytes, a fixed or a string. */
static void
decode_bytes(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path, JsonbValue *out)
{
	AvroBytes bytes = read_bytes(decoder, writer->kind == AVRO_FIXED ? writer->size : read_long(decoder, path), path);
	char *string;

	if (reader == NULL)
		return;
	if (reader->kind == AVRO_STRING)
	{
		bytes = server_string(bytes, path);
		if (reader->logical == AVRO_UUID && bytes.len == UUID_TEXT_LEN)
		{
			string = asc_tolower(bytes.data, bytes.len);
			if (strspn(string, "0123456789abcdef-") == UUID_TEXT_LEN)
				bytes.data = string;
		}
		set_string(out, bytes);
	}
	else if (reader->logical == AVRO_DECIMAL)
	{
		set_number(out, avro_decimal_to_numeric(reader, bytes));
		if (out->val.numeric == NULL)
			avro_error(AVRO_BAD_DATA, path, psprintf("the number is too long for %s", reader->label));
	}
	else if (reader->logical == AVRO_DURATION && (string = avro_duration_to_text(bytes)) != NULL)
		set_string(out, avro_bytes(string));
	else
	{
		int64 len = 2 + 2 * (int64) bytes.len;

		/* decode() accounts for what fits. */
		if (len > decoder->room)
			use_room(decoder, len, path);
		string = palloc(len);
		memcpy(string, "\\x", 2);
		(void) hex_encode(bytes.data, bytes.len, string + 2);
		set_string(out, (AvroBytes){string, (int) len});
	}
}

static void
decode_enum(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path, JsonbValue *out)
{
	const AvroMember *written = read_member(decoder, writer, path);
	const AvroMember *symbol = written;

	if (reader != writer && reader != NULL && (symbol = avro_resolve_symbol(written, reader)) == NULL)
		avro_error(AVRO_UNRESOLVED, path, psprintf(AVRO_NO_SYMBOL, written->name.data));
	set_string(out, symbol->name);
}

/* Decode a value into the place that the reader's field has among the sorted pairs. */
static void
decode_field(Decoder *decoder, const AvroType *writer, const AvroMember *field, const AvroPath *path, JsonbPair *pairs)
{
	use_room(decoder, field->name.len, path);
	set_string(&pairs[field->rank].key, field->name);
	decode(decoder, writer, field->type, &(AvroPath){path, field->name}, &pairs[field->rank].value);
}

/* Encoding a default and decoding it again gives it the same form as any other value. */
static void
decode_default(Decoder *decoder, const AvroMember *field, const AvroPath *path, JsonbPair *pairs)
{
	AvroPath field_path = {path, field->name};
	AvroBytes rest = decoder->rest;
	StringInfo encoded;

	if (field->default_value == NULL)
		avro_error(AVRO_UNRESOLVED, &field_path, AVRO_NO_FIELD);
	if (decoder->encoded_default == NULL)
		decoder->encoded_default = makeStringInfo();
	encoded = decoder->encoded_default;
	avro_encode_default(field, &field_path, false, (int) decoder->room, encoded);
	decoder->rest = (AvroBytes){memcpy(palloc(encoded->len), encoded->data, encoded->len), encoded->len};
	decode_field(decoder, field->type, field, path, pairs);
	decoder->rest = rest;
}

static void
decode_record(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path, JsonbValue *out)
{
	int count = reader != NULL ? reader->count : 0;
	const AvroMember **targets = NULL;
	JsonbPair *pairs;
	List *missing = NIL;
	ListCell *cell;

	/* Skipped fields count too: nested records can have billions in no bytes. */
	use_room(decoder, Max(count, writer->count) * 2 * sizeof(JEntry), path);
	pairs = palloc(count * sizeof(JsonbPair));
	if (reader != writer && reader != NULL)
		targets = avro_resolve_fields(writer, reader, &missing);
	for (int i = 0; i < writer->count; i++)
	{
		const AvroMember *field = &writer->members[i];

		if (reader == writer)
			decode_field(decoder, field->type, field, path, pairs);
		else if (targets != NULL && targets[i] != NULL)
			decode_field(decoder, field->type, targets[i], path, pairs);
		else
			decode(decoder, field->type, NULL, &(AvroPath){path, field->name}, out);
	}
	foreach (cell, missing)
		decode_default(decoder, lfirst(cell), path, pairs);
	list_free(missing);
	*out = (JsonbValue){.type = jbvObject, .val.object = {.nPairs = count, .pairs = pairs}};
}

/* The blocks of an array or a map, and the items read from them. */
typedef struct Blocks
{
	Size item_size;
	char *items;
	int count;
	int capacity;
	int64 left; /* items in this block */
	bool has_size;
	int rest_after; /* if has_size: bytes that follow this block */
} Blocks;

static void
read_block_header(Decoder *decoder, Blocks *blocks, const AvroPath *path)
{
	int64 most = (int64) decoder->rest.len + decoder->empty_items;
	int64 count;

	if (blocks->has_size && blocks->rest_after != decoder->rest.len)
		avro_error(AVRO_BAD_DATA, path, "a block has another size than it claims");
	count = read_long(decoder, path);
	if (count > most || count < -most)
		avro_error(AVRO_BAD_DATA, path, "a block claims more items than the body can hold");
	blocks->left = count < 0 ? -count : count;
	blocks->has_size = count < 0;
	if (blocks->has_size)
	{
		int64 size = read_long(decoder, path);

		blocks->rest_after = size >= 0 && size <= decoder->rest.len ? decoder->rest.len - (int) size : -1;
	}
}

/* Room for the next item, or NULL after the last.  Memory follows the items that were read, not those claimed. */
static void *
next_item(Decoder *decoder, Blocks *blocks, const AvroPath *path)
{
	if (blocks->left == 0)
		read_block_header(decoder, blocks, path);
	if (blocks->left == 0)
		return NULL;
	use_room(decoder, sizeof(JEntry), path);
	if (blocks->items == NULL)
	{
		blocks->capacity = Min(blocks->left, 16);
		blocks->items = palloc(blocks->capacity * blocks->item_size);
	}
	else if (blocks->count == blocks->capacity)
	{
		blocks->capacity *= 2;
		blocks->items = repalloc_huge(blocks->items, blocks->capacity * blocks->item_size);
	}
	blocks->left--;
	return blocks->items + blocks->item_size * blocks->count++;
}

static void
decode_array(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path, JsonbValue *out)
{
	Blocks blocks = {sizeof(JsonbValue)};
	JsonbValue *item;

	while ((item = next_item(decoder, &blocks, path)) != NULL)
	{
		int before = decoder->rest.len;

		decode(decoder, writer->items, reader != NULL ? reader->items : NULL,
		       &(AvroPath){path, .index = blocks.count - 1}, item);
		if (decoder->rest.len == before && --decoder->empty_items < 0)
			avro_error(AVRO_TOO_LARGE, path, AVRO_TOO_MANY_EMPTY);
	}
	*out = (JsonbValue){.type = jbvArray, .val.array = {.nElems = blocks.count, .elems = (JsonbValue *) blocks.items}};
}

static int
compare_pair_keys(const void *a, const void *b)
{
	return avro_compare_keys(avro_string_of(&((const JsonbPair *) a)->key),
	                         avro_string_of(&((const JsonbPair *) b)->key));
}

/* Of equal keys the later comes first, and is the one that is kept. */
static int
compare_pairs(const void *a, const void *b, void *unused)
{
	int order = compare_pair_keys(a, b);

	return order != 0 ? order : (int) ((const JsonbPair *) b)->order - (int) ((const JsonbPair *) a)->order;
}

static void
decode_map(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path, JsonbValue *out)
{
	Blocks blocks = {sizeof(JsonbPair)};
	JsonbPair *pair;

	while ((pair = next_item(decoder, &blocks, path)) != NULL)
	{
		AvroBytes key = read_bytes(decoder, read_long(decoder, path), path);

		key = reader != NULL ? server_string(key, path) : avro_bytes("*");
		use_room(decoder, sizeof(JEntry) + key.len, path);
		set_string(&pair->key, key);
		pair->order = blocks.count;
		decode(decoder, writer->items, reader != NULL ? reader->items : NULL, &(AvroPath){path, key}, &pair->value);
	}
	if (blocks.count > 1)
	{
		qsort_interruptible(blocks.items, blocks.count, sizeof(JsonbPair), compare_pairs, NULL);
		blocks.count = qunique(blocks.items, blocks.count, sizeof(JsonbPair), compare_pair_keys);
	}
	*out = (JsonbValue){.type = jbvObject, .val.object = {.nPairs = blocks.count, .pairs = (JsonbPair *) blocks.items}};
}

static void
decode_container(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path,
                 JsonbValue *out)
{
	avro_check_depth(++decoder->depth, path);
	use_room(decoder, offsetof(JsonbContainer, children), path);
	if (writer->kind == AVRO_RECORD)
		decode_record(decoder, writer, reader, path, out);
	else if (writer->kind == AVRO_ARRAY)
		decode_array(decoder, writer, reader, path, out);
	else
		decode_map(decoder, writer, reader, path, out);
	decoder->depth--;
}

/* Does another branch of the union have a place for each field of the record? */
static bool
has_rival(const AvroType *type, const AvroType *record)
{
	for (int i = 0; i < type->count; i++)
	{
		const AvroType *other = type->members[i].type;
		int shared = 0;

		if (other->kind == AVRO_MAP)
			return true;
		if (other->kind != AVRO_RECORD || other == record || other->count < record->count)
			continue;
		while (shared < record->count && avro_member(other, record->members[shared].name) != NULL)
			shared++;
		if (shared == record->count)
			return true;
	}
	return false;
}

/* Would the encoder take this decoded record for another branch of the union? */
static bool
needs_type_key(Decoder *decoder, const AvroType *type, const AvroType *record, JsonbValue *object)
{
	MemoryContext caller = CurrentMemoryContext;
	const AvroType *chosen;
	Jsonb *json;

	if (!has_rival(type, record) || !avro_takes_type_key(type))
		return false;

	/* Each level of nested unions looks at all that is below it.  A needless key is better than hours of work. */
	if (decoder->tried > TRIAL_FACTOR * (int64) decoder->max_size)
		return true;
	MemoryContextSwitchTo(AllocSetContextCreate(caller, "Avro trial", ALLOCSET_DEFAULT_SIZES));
	json = JsonbValueToJsonb(object);
	decoder->tried += VARSIZE(json);
	chosen = avro_chosen_branch(type, json);
	MemoryContextDelete(MemoryContextSwitchTo(caller));
	return chosen != NULL && chosen != record;
}

/* The pairs must stay sorted. */
static void
add_type_key(Decoder *decoder, const AvroType *record, const AvroPath *path, JsonbValue *object)
{
	int count = object->val.object.nPairs;
	JsonbPair *pairs = palloc((count + 1) * sizeof(JsonbPair));

	use_room(decoder, (int64) (2 * sizeof(JEntry) + strlen(AVRO_TYPE_KEY) + strlen(record->full_name)), path);
	memcpy(pairs, object->val.object.pairs, count * sizeof(JsonbPair));
	set_string(&pairs[count].key, avro_bytes(AVRO_TYPE_KEY));
	set_string(&pairs[count].value, avro_bytes(record->full_name));
	qsort(pairs, count + 1, sizeof(JsonbPair), compare_pair_keys);
	object->val.object.nPairs = count + 1;
	object->val.object.pairs = pairs;
}

static void
decode(Decoder *decoder, const AvroType *writer, const AvroType *reader, const AvroPath *path, JsonbValue *out)
{
	const AvroType *source = writer->kind == AVRO_UNION ? read_member(decoder, writer, path)->type : writer;
	const AvroType *target = reader == writer ? source : NULL;
	uint8 byte;

	CHECK_FOR_INTERRUPTS();
	if (reader != writer && reader != NULL && (target = avro_resolve_type(source, writer, reader)) == NULL)
		avro_error(AVRO_UNRESOLVED, path, psprintf(AVRO_NO_TYPE, source->label, reader->label));
	out->type = jbvNull;
	switch (source->kind)
	{
		case AVRO_NULL:
			break;
		case AVRO_BOOLEAN:
			byte = *read_bytes(decoder, 1, path).data;
			if (byte > 1)
				avro_error(AVRO_BAD_DATA, path, "a boolean is neither 0 nor 1");
			*out = (JsonbValue){.type = jbvBool, .val.boolean = byte};
			break;
		case AVRO_INT:
		case AVRO_LONG:
			decode_integer(decoder, source, target, path, out);
			break;
		case AVRO_FLOAT:
		case AVRO_DOUBLE:
			decode_float(decoder, source, target, path, out);
			break;
		case AVRO_BYTES:
		case AVRO_STRING:
		case AVRO_FIXED:
			decode_bytes(decoder, source, target, path, out);
			break;
		case AVRO_ENUM:
			decode_enum(decoder, source, target, path, out);
			break;
		default:
			decode_container(decoder, source, target, path, out);
			if (target != reader && source->kind == AVRO_RECORD && needs_type_key(decoder, reader, target, out))
				add_type_key(decoder, target, path, out);
	}
	if (out->type == jbvString)
		use_room(decoder, out->val.string.len, path);
	else if (out->type == jbvNumeric)
		use_room(decoder, INTALIGN(VARSIZE(out->val.numeric)), path);
}

Jsonb *
avro_decode(const AvroType *writer, const AvroType *reader, const char *data, int len, int max_size)
{
	Decoder decoder = {
	    .rest = {data, len}, .max_size = max_size, .room = max_size, .empty_items = AVRO_MAX_EMPTY_ITEMS};
	JsonbValue value;

	decode(&decoder, writer, reader, NULL, &value);
	if (decoder.rest.len > 0)
		avro_error(AVRO_BAD_DATA, NULL, psprintf("trailing bytes after the value (%d)", decoder.rest.len));
	return JsonbValueToJsonb(&value);
}
