/*
 * encode.c
 *		jsonb to Avro's binary encoding.
 *
 * JSON does not say which branch of a union a value belongs to.  Unless the key "@type" names
 * it, each branch gets a trial, and the one that changes the value least is then encoded.  A
 * trial keeps no output, and returns false for a value that does not fit instead of raising an error.
 */
#include "codec.h"

#include "base/utf8.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include <math.h>

/* More than a value adds to jsonb besides its own bytes: its key, and a symbol, type name or number. */
#define MAX_JSONB_PER_VALUE (4 * AVRO_MAX_NAME_LEN)

typedef struct EncodeMode
{
	bool trial;
	bool is_default; /* it is in the schema's notation: no logical types, bytes as code points */
	bool strict;     /* refuse a default that is valid, but probably a mistake */
} EncodeMode;

/* The outcome of a trial. */
typedef struct Trial
{
	int branch;
	bool fits;
	int loss;       /* bits of AvroLoss */
	int64 progress; /* values looked at */
} Trial;

/* The best branch of a union for an object or array. */
typedef struct Choice
{
	const void *key[2]; /* the union and the container */
	Trial best;
} Choice;

typedef struct Encoder
{
	StringInfo out;
	int max_size;
	int64 values; /* written so far; bounded, because defaults can multiply at each level */
	int empty_items;
	int depth;
	EncodeMode mode;
	bool has_type_key;     /* the record that is encoded next was chosen by AVRO_TYPE_KEY */
	Trial trial;           /* the innermost one */
	HTAB *choices;         /* made during trials; repeating them would take exponential time */
	MemoryContext scratch; /* reset after each scalar */
} Encoder;

static bool encode(Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path);

static bool
refuse(const Encoder *encoder, const AvroPath *path, const char *problem)
{
	if (!encoder->mode.trial)
		avro_error(encoder->mode.is_default ? AVRO_BAD_DEFAULT : AVRO_BAD_VALUE, path, problem);
	return false;
}

/* Refuse a value of the wrong type or range.  It is not quoted, to keep payloads out of the log. */
static bool
refuse_type(const Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path)
{
	static const char *const forms[] = {
	    [AVRO_DECIMAL] = "a number within that precision and scale",
	    [AVRO_DURATION] = "an interval without negative parts",
	    [AVRO_DATE] = "YYYY-MM-DD",
	    [AVRO_TIME] = "HH:MM:SS",
	    [AVRO_TIMESTAMP] = "YYYY-MM-DDTHH:MM:SS+HH:MM",
	    [AVRO_LOCAL_TIMESTAMP] = "YYYY-MM-DDTHH:MM:SS, without an offset",
	};
	const char *form = forms[type->logical];

	if (encoder->mode.trial)
		return false;
	if (form != NULL && encoder->mode.is_default)
		form = "its underlying type";
	if (encoder->mode.is_default && type->logical == AVRO_DECIMAL)
		avro_error(AVRO_BAD_DECIMAL, path,
		           psprintf("this %s is not the bytes of %s", JsonbTypeName(value), type->label));
	return refuse(encoder, path,
	              psprintf("this %s is not valid for %s%s%s", JsonbTypeName(value), type->label,
	                       form != NULL ? ", which takes " : "", form != NULL ? form : ""));
}

/* A zigzag varint. */
static void
write_long(Encoder *encoder, int64 value)
{
	uint64 bits = value < 0 ? ~((uint64) value << 1) : (uint64) value << 1;

	for (; bits >= 0x80; bits >>= 7)
		appendStringInfoCharMacro(encoder->out, (char) (bits | 0x80));
	appendStringInfoCharMacro(encoder->out, (char) bits);
}

static bool
encode_integer(Encoder *encoder, const AvroType *type, const JsonbValue *value)
{
	bool is_time = type->logical != AVRO_PLAIN && !encoder->mode.is_default;
	int64 number;

	if (value->type == jbvString)
	{
		if (!is_time || !avro_time_from_text(type, avro_string_of(value), &number))
			return false;
	}
	else if (!avro_integer(value->val.numeric, type->kind, &number))
		return false;
	write_long(encoder, number);
	return true;
}

static bool
encode_float(Encoder *encoder, const AvroType *type, const JsonbValue *value)
{
	bool is_string = value->type == jbvString;
	char *digits =
	    is_string ? pnstrdup(value->val.string.val, value->val.string.len) : numeric_normalize(value->val.numeric);
	int len = type->kind == AVRO_FLOAT ? 4 : 8;
	double number = len == 4 ? strtof(digits, NULL) : strtod(digits, NULL);
	char bytes[8];

	if (is_string)
	{
		if (strcmp(digits, "NaN") != 0 && strcmp(digits, "Infinity") != 0 && strcmp(digits, "-Infinity") != 0)
			return false;
	}
	else if (isinf(number))
		return false;
	avro_put_little_endian(
	    bytes, len, len == 4 ? (AvroFloat){.value4 = (float) number}.bits4 : (AvroFloat){.value8 = number}.bits8);
	appendBinaryStringInfo(encoder->out, bytes, len);
	return true;
}

static AvroBytes
utf8_of(AvroBytes string)
{
	string.data = utf8_from_server(string.data, string.len, &string.len, "value");
	return string;
}

/* A string with protected escapes: UTF-8 for a string, else one byte for each code point. */
static bool
bytes_of_default(const AvroType *type, AvroBytes utf8, AvroBytes *bytes)
{
	unsigned char *out = palloc(utf8.len);
	int len = 0;

	for (const char *at = utf8.data; at < utf8.data + utf8.len;)
	{
		pg_wchar code = utf8_to_unicode((const unsigned char *) at);

		if (code == '\\')
			code = avro_unprotect(&at, utf8.data + utf8.len);
		else
			at += pg_utf_mblen((const unsigned char *) at);
		if (type->kind == AVRO_STRING)
			len += pg_utf_mblen(unicode_to_utf8(code, out + len));
		else if (code <= 0xFF)
			out[len++] = code;
		else
			return false;
	}
	*bytes = (AvroBytes){(char *) out, len};
	return true;
}

/* The content of bytes, a fixed or a string. */
static bool
bytes_of(EncodeMode mode, const AvroType *type, const JsonbValue *value, AvroBytes *bytes)
{
	AvroBytes string;
	Datum datum;

	if (value->type == jbvNumeric)
		return avro_decimal_from_numeric(type, value->val.numeric, bytes);
	string = avro_string_of(value);
	if (mode.is_default)
		return bytes_of_default(type, utf8_of(string), bytes);
	if (type->logical == AVRO_UUID)
	{
		if (!avro_try_input(uuid_in, string, &datum))
			return false;
		*bytes = avro_bytes(DatumGetCString(DirectFunctionCall1(uuid_out, datum)));
		return true;
	}
	if (type->kind == AVRO_STRING)
	{
		*bytes = utf8_of(string);
		return true;
	}
	if (type->logical == AVRO_DURATION && (string.len < 2 || memcmp(string.data, "\\x", 2) != 0))
		return avro_duration_from_text(string, bytes);

	/* to_jsonb() follows bytea_output, so the escape format is valid too. */
	if (!avro_try_input(byteain, string, &datum))
		return false;
	*bytes = (AvroBytes){VARDATA(DatumGetPointer(datum)), (int) VARSIZE(DatumGetPointer(datum)) - VARHDRSZ};
	return true;
}

/* Was a number or base64 written where Avro wants bytes?  Real bytes are rarely all printable. */
static bool
resembles_text(AvroBytes bytes)
{
	int numeric = 0;

	for (int i = 0; i < bytes.len; i++)
	{
		unsigned char c = bytes.data[i];

		if (c < ' ' || c > '~')
			return false;
		numeric += strchr("0123456789+-.,", c) != NULL;
	}
	return bytes.len >= 4 || (bytes.len > 0 && numeric == bytes.len);
}

static void
check_decimal_default(const Encoder *encoder, const AvroType *type, AvroBytes bytes, const AvroPath *path)
{
	Numeric number;

	if (resembles_text(bytes))
		avro_error(AVRO_BAD_DECIMAL, path,
		           psprintf("it looks like text, but its characters would be read as the bytes of %s", type->label));
	if (encoder->mode.strict && bytes.len == 0)
		avro_error(AVRO_BAD_DECIMAL, path, psprintf("it is empty, which other readers refuse for %s", type->label));
	if (type->logical != AVRO_DECIMAL)
		return;
	number = avro_decimal_to_numeric(type, bytes);
	if (number == NULL || !avro_decimal_from_numeric(type, number, &bytes))
		avro_error(AVRO_BAD_DECIMAL, path, psprintf("its bytes are a number beyond the precision of %s", type->label));
}

/* Sets *bytes to the content of bytes, a fixed or a string. */
static bool
encode_scalar(Encoder *encoder, const AvroType *type, const JsonbValue *value, const AvroPath *path, AvroBytes *bytes)
{
	EncodeMode mode = encoder->mode;
	const AvroMember *symbol;

	switch (type->kind)
	{
		case AVRO_NULL:
			return true;
		case AVRO_BOOLEAN:
			appendStringInfoChar(encoder->out, value->val.boolean);
			return true;
		case AVRO_INT:
		case AVRO_LONG:
			return encode_integer(encoder, type, value);
		case AVRO_FLOAT:
		case AVRO_DOUBLE:
			return encode_float(encoder, type, value);
		case AVRO_ENUM:
			symbol = avro_member(type, mode.is_default ? avro_bytes(avro_name_of(value, path)) : avro_string_of(value));
			if (symbol != NULL)
				write_long(encoder, symbol - type->members);
			return symbol != NULL;
		default:
			if (!bytes_of(mode, type, value, bytes) || (type->kind == AVRO_FIXED && bytes->len != type->size))
				return false;
			if (mode.is_default && !mode.trial && avro_is_decimal(type))
				check_decimal_default(encoder, type, *bytes, path);

			/* The default "" means zero, but other readers need at least one byte. */
			if (type->logical == AVRO_DECIMAL && type->kind == AVRO_BYTES && bytes->len == 0)
				*bytes = (AvroBytes){"\0", 1};
			if (type->kind != AVRO_FIXED)
				write_long(encoder, bytes->len);
			appendBinaryStringInfo(encoder->out, bytes->data, bytes->len);
			return true;
	}
}

/* Can this Avro type take any value of that JSON type? */
static bool
accepts(EncodeMode mode, const AvroType *type, const JsonbValue *value)
{
	switch (type->kind)
	{
		case AVRO_NULL:
			return value->type == jbvNull;
		case AVRO_BOOLEAN:
			return value->type == jbvBool;
		case AVRO_INT:
		case AVRO_LONG:
		case AVRO_FLOAT:
		case AVRO_DOUBLE:
			return value->type == jbvNumeric || value->type == jbvString;
		case AVRO_RECORD:
		case AVRO_MAP:
			return avro_is_object(value);
		case AVRO_ARRAY:
			return avro_is_array(value);
		default:
			return value->type == (type->logical == AVRO_DECIMAL && !mode.is_default ? jbvNumeric : jbvString);
	}
}

/* Refuse the first key of an object that is no field of the record. */
static bool
check_keys(Encoder *encoder, const AvroType *type, JsonbContainer *object, const AvroPath *path)
{
	JsonbIterator *iterator = JsonbIteratorInit(object);
	JsonbIteratorToken token;
	JsonbValue key;
	bool has_type_key = encoder->has_type_key;

	encoder->has_type_key = false;
	while ((token = JsonbIteratorNext(&iterator, &key, true)) != WJB_DONE)
		if (token == WJB_KEY && avro_member(type, avro_string_of(&key)) == NULL &&
		    !(has_type_key && avro_compare_keys(avro_string_of(&key), avro_bytes(AVRO_TYPE_KEY)) == 0))
		{
			pfree(iterator);
			return refuse(encoder, &(AvroPath){path, avro_string_of(&key)}, "the record has no such field");
		}
	return true;
}

/* Look for a field in an object.  In a default, a key may be spelled with protected escapes. */
static bool
find_field(EncodeMode mode, JsonbContainer *object, AvroBytes name, JsonbValue *value)
{
	JsonbIterator *iterator;
	JsonbIteratorToken token;
	bool found = false;

	if (!mode.is_default || avro_is_identifier(name))
		return getKeyJsonValueFromContainer(object, name.data, name.len, value) != NULL;
	iterator = JsonbIteratorInit(object);
	while ((token = JsonbIteratorNext(&iterator, value, true)) != WJB_DONE && !found)
		found = token == WJB_KEY && strcmp(avro_name_of(value, NULL), name.data) == 0;
	return found;
}

static bool
encode_record(Encoder *encoder, const AvroType *type, JsonbContainer *object, const AvroPath *path)
{
	EncodeMode mode = encoder->mode;
	bool fits = mode.is_default || check_keys(encoder, type, object, path);

	for (int i = 0; fits && i < type->count; i++)
	{
		const AvroMember *field = &type->members[i];
		AvroPath field_path = {path, field->name};
		JsonbValue value;

		if (!find_field(mode, object, field->name, &value))
		{
			if (field->default_value == NULL)
				return refuse(encoder, &field_path, AVRO_NO_FIELD);
			if (mode.trial)
			{
				encoder->trial.loss |= AVRO_LOSS_DEFAULTS;
				continue;
			}
			value = *field->default_value;
			encoder->mode.is_default = true;
		}
		fits = encode(encoder, field->type, &value, &field_path);
		encoder->mode = mode;
	}
	return fits;
}

/* An array or a map, as one block. */
static bool
encode_items(Encoder *encoder, const AvroType *type, JsonbContainer *container, const AvroPath *path)
{
	static const AvroType key_type = {.kind = AVRO_STRING, .label = "string"};
	JsonbIterator *iterator = JsonbIteratorInit(container);
	int count = JsonContainerSize(container);
	JsonbValue value;
	bool fits = true;

	(void) JsonbIteratorNext(&iterator, &value, true);
	if (count > 0)
		write_long(encoder, count);
	for (AvroPath item = {path}; fits && item.index < count; item.index++)
	{
		int before = encoder->out->len;

		if (JsonbIteratorNext(&iterator, &value, true) == WJB_KEY)
		{
			item.key = avro_string_of(&value);
			(void) encode(encoder, &key_type, &value, &item);
			(void) JsonbIteratorNext(&iterator, &value, true);
		}
		fits = encode(encoder, type->items, &value, &item);
		if (!encoder->mode.trial && encoder->out->len == before && ++encoder->empty_items > AVRO_MAX_EMPTY_ITEMS)
			avro_error(AVRO_TOO_LARGE, path, AVRO_TOO_MANY_EMPTY);
	}
	write_long(encoder, 0);
	pfree(iterator);
	return fits;
}

static bool
encode_branch(Encoder *encoder, const AvroType *type, int branch, JsonbValue *value, const AvroPath *path)
{
	write_long(encoder, branch);
	return encode(encoder, type->members[branch].type, value, path);
}

/*
 * The first of the branches that change the value least, or for a default the first that fits.
 * If none fits, the one that got furthest.
 */
static Trial
try_branches(Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path)
{
	EncodeMode mode = encoder->mode;
	Trial outer = encoder->trial;
	Trial best = {0};

	encoder->mode.trial = true;
	for (int i = 0; i < type->count && !(best.fits && (best.loss == AVRO_LOSS_NONE || mode.is_default)); i++)
	{
		bool fits;

		if (!accepts(mode, type->members[i].type, value))
			continue;
		encoder->trial = (Trial){i};
		fits = encode(encoder, type->members[i].type, value, path);
		encoder->trial.fits = fits;
		if (best.fits ? fits && encoder->trial.loss < best.loss : fits || encoder->trial.progress > best.progress)
			best = encoder->trial;
	}
	encoder->mode = mode;
	encoder->trial = outer;
	return best;
}

/* try_branches(), but only once for each union and container. */
static Trial
best_branch(Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path)
{
	Choice choice = {{type, value->type == jbvBinary ? value->val.binary.data : NULL}};
	HASHCTL options = {.keysize = sizeof(choice.key), .entrysize = sizeof(choice), .hcxt = CurrentMemoryContext};
	const Choice *known;

	if (encoder->choices != NULL && (known = hash_search(encoder->choices, choice.key, HASH_FIND, NULL)) != NULL)
		return known->best;
	choice.best = try_branches(encoder, type, value, path);
	if (value->type == jbvBinary && encoder->mode.trial)
	{
		if (encoder->choices == NULL)
			encoder->choices = hash_create("Avro union branches", 16, &options, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
		*(Choice *) hash_search(encoder->choices, choice.key, HASH_ENTER, NULL) = choice;
	}
	return choice.best;
}

/* False for a union in which AVRO_TYPE_KEY is an ordinary field.  Only a schema that was never checked has one. */
bool
avro_takes_type_key(const AvroType *type)
{
	for (int i = 0; i < type->count; i++)
		if (type->members[i].type->kind == AVRO_RECORD &&
		    avro_member(type->members[i].type, avro_bytes(AVRO_TYPE_KEY)) != NULL)
			return false;
	return true;
}

/* The record of a union that has this full name, or is the only one with this name; else -1. */
static int
branch_named(const AvroType *type, const JsonbValue *name)
{
	int branch = -1;
	int namesakes = 0;

	for (int i = 0; name->type == jbvString && i < type->count; i++)
	{
		const AvroType *record = type->members[i].type;

		if (record->kind != AVRO_RECORD)
			continue;
		if (avro_compare_keys(avro_string_of(name), avro_bytes(record->full_name)) == 0)
			return i;
		if (avro_compare_keys(avro_string_of(name), avro_bytes(record->name)) == 0 && namesakes++ == 0)
			branch = i;
	}
	return namesakes == 1 ? branch : -1;
}

static bool
encode_union(Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path)
{
	EncodeMode mode = encoder->mode;
	AvroBytes key = avro_bytes(AVRO_TYPE_KEY);
	JsonbValue name;
	int candidates = 0;
	int branch = 0;
	Trial best;

	for (int i = 0; i < type->count; i++)
		if (accepts(mode, type->members[i].type, value) && candidates++ == 0)
			branch = i;
	if (candidates == 0)
		return refuse_type(encoder, type, value, path);
	if (!mode.is_default && avro_is_object(value) && find_field(mode, value->val.binary.data, key, &name) &&
	    avro_takes_type_key(type))
	{
		int named = branch_named(type, &name);

		encoder->has_type_key = named >= 0;
		if (named >= 0)
			return encode_branch(encoder, type, named, value, path);

		/* A map can have any key. */
		if (avro_member(type, avro_bytes("map")) == NULL)
			return refuse(encoder, &(AvroPath){path, key},
			              mode.trial ? "" : psprintf("it must name exactly one record of %s", type->label));
	}
	if (candidates == 1)
		return encode_branch(encoder, type, branch, value, path);
	best = best_branch(encoder, type, value, path);

	/* If no branch fits, the closest raises the error. */
	if (!mode.trial)
		return encode_branch(encoder, type, best.branch, value, path);
	encoder->trial.loss |= best.loss;
	encoder->trial.progress += best.progress;
	return best.fits;
}

static bool
encode(Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path)
{
	EncodeMode mode = encoder->mode;
	int start = encoder->out->len;
	bool fits;

	CHECK_FOR_INTERRUPTS();
	if (type->kind == AVRO_UNION)
		return encode_union(encoder, type, value, path);
	if (mode.trial)
		encoder->trial.progress++;
	else if (++encoder->values > encoder->max_size)
		avro_error(AVRO_TOO_LARGE, path, "the value has too many items or defaults");
	if (!accepts(mode, type, value))
		return refuse_type(encoder, type, value, path);
	if (value->type == jbvBinary)
	{
		avro_check_depth(++encoder->depth, path);
		fits = type->kind == AVRO_RECORD ? encode_record(encoder, type, value->val.binary.data, path)
		                                 : encode_items(encoder, type, value->val.binary.data, path);
		encoder->depth--;
	}
	else
	{
		MemoryContext caller = MemoryContextSwitchTo(encoder->scratch);
		AvroBytes bytes = {0};

		fits = encode_scalar(encoder, type, value, path, &bytes) || refuse_type(encoder, type, value, path);
		if (fits && mode.trial && !mode.is_default)
			encoder->trial.loss |= avro_loss(type, value, bytes);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(encoder->scratch);
	}
	if (mode.trial)
		encoder->out->len = start;
	else if (encoder->out->len > encoder->max_size)
		avro_error(AVRO_TOO_LARGE, path,
		           "the encoded value is larger than acemq.max_body_size or acemq.max_payload_size");
	return fits;
}

static Encoder
begin(StringInfo out, int max_size, EncodeMode mode)
{
	return (Encoder){out, max_size, .mode = mode,
	                 .scratch = AllocSetContextCreate(CurrentMemoryContext, "Avro encoder", ALLOCSET_SMALL_SIZES)};
}

static void
finish(Encoder *encoder)
{
	hash_destroy(encoder->choices);
	MemoryContextDelete(encoder->scratch);
}

int64
avro_encode(const AvroType *type, Jsonb *value, int max_size, StringInfo out)
{
	Encoder encoder = begin(out, max_size, (EncodeMode){0});
	JsonbValue root = avro_json_root(value);

	(void) encode(&encoder, type, &root, NULL);
	finish(&encoder);

	/* Bytes double as hex, and text can double in another encoding. */
	return encoder.values * (int64) MAX_JSONB_PER_VALUE + 2 * (int64) out->len;
}

/* Replace `out` by the field's default, or raise AQ009. */
void
avro_encode_default(const AvroMember *field, const AvroPath *path, bool strict, int max_size, StringInfo out)
{
	Encoder encoder = begin(out, max_size, (EncodeMode){.is_default = true, .strict = strict});

	resetStringInfo(out);
	(void) encode(&encoder, field->type, field->default_value, path);
	finish(&encoder);
}

/* The branch of a union that a value without AVRO_TYPE_KEY would be encoded as, or NULL if none fits. */
const AvroType *
avro_chosen_branch(const AvroType *type, Jsonb *value)
{
	Encoder encoder = begin(makeStringInfo(), 0, (EncodeMode){0});
	JsonbValue root = avro_json_root(value);
	Trial best = try_branches(&encoder, type, &root, NULL);

	finish(&encoder);
	return best.fits ? type->members[best.branch].type : NULL;
}
