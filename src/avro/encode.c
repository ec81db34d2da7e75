/*
 * encode.c
 *		jsonb to Avro's binary encoding.
 *
 * JSON does not say which branch of a union a value belongs to, so the branches are tried in
 * turn.  During a trial a value that does not fit returns false; otherwise it raises an error.
 */
#include "codec.h"

#include "base/utf8.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#include <math.h>

typedef struct EncodeMode
{
	bool trial;
	bool exact;        /* the value must decode unchanged: no rounding, no defaults */
	bool is_default;   /* it is in the schema's notation: no logical types, bytes as code points */
	bool first_branch; /* Avro 1.11 wants a default to have the first type of its union */
} EncodeMode;

typedef struct Encoder
{
	StringInfo out;
	int max_size;
	int64 steps; /* bounded, because trials and defaults can multiply at each level */
	int empty_items;
	int depth;
	EncodeMode mode;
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
	else if (!avro_integer(value->val.numeric, type->kind, &number) ||
	         (is_time && encoder->mode.exact && avro_time_to_text(type, number) != NULL))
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
	else if (isinf(number) ||
	         (encoder->mode.exact && strcmp(digits, numeric_normalize(avro_float_to_numeric(number, type->kind))) != 0))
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

/* Undo protect_escapes(): UTF-8 for a string, else one byte for each code point. */
static bool
bytes_of_default(const AvroType *type, AvroBytes utf8, AvroBytes *bytes)
{
	unsigned char *out = palloc(utf8.len);
	int len = 0;

	for (const char *at = utf8.data; at < utf8.data + utf8.len;)
	{
		pg_wchar code = utf8_to_unicode((const unsigned char *) at);

		at += pg_utf_mblen((const unsigned char *) at);
		if (code == '\\')
		{
			code = strtol((char[]){at[0], at[1], '\0'}, NULL, 16);
			at += 2;
		}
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
	bool is_hex;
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
	is_hex = string.len >= 2 && memcmp(string.data, "\\x", 2) == 0;
	if (type->logical == AVRO_DURATION && !is_hex)
		return avro_duration_from_text(string, bytes) &&
		       (!mode.exact || avro_compare_keys(string, avro_bytes(avro_duration_to_text(*bytes))) == 0);

	/* to_jsonb() follows bytea_output, so the escape format is valid too. */
	if ((mode.exact && (!is_hex || type->logical == AVRO_DURATION)) || !avro_try_input(byteain, string, &datum))
		return false;
	*bytes = (AvroBytes){VARDATA(DatumGetPointer(datum)), (int) VARSIZE(DatumGetPointer(datum)) - VARHDRSZ};
	return true;
}

static bool
encode_scalar(Encoder *encoder, const AvroType *type, const JsonbValue *value)
{
	const AvroMember *symbol;
	AvroBytes bytes;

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
			symbol = avro_member(type, avro_string_of(value));
			if (symbol != NULL)
				write_long(encoder, symbol - type->members);
			return symbol != NULL;
		default:
			if (!bytes_of(encoder->mode, type, value, &bytes) || (type->kind == AVRO_FIXED && bytes.len != type->size))
				return false;
			if (type->kind != AVRO_FIXED)
				write_long(encoder, bytes.len);
			appendBinaryStringInfo(encoder->out, bytes.data, bytes.len);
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

	while ((token = JsonbIteratorNext(&iterator, &key, true)) != WJB_DONE)
		if (token == WJB_KEY && avro_member(type, avro_string_of(&key)) == NULL)
		{
			pfree(iterator);
			return refuse(encoder, &(AvroPath){path, avro_string_of(&key)}, "the record has no such field");
		}
	return true;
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

		if (getKeyJsonValueFromContainer(object, field->name.data, field->name.len, &value) == NULL)
		{
			if (field->default_value == NULL || mode.exact)
				return refuse(encoder, &field_path, AVRO_NO_FIELD);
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
		if (encoder->out->len == before && ++encoder->empty_items > AVRO_MAX_EMPTY_ITEMS)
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

/* Encode the first branch that fits.  If none does, *closest is the one that got furthest. */
static bool
try_branches(Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path, bool exact, int *closest)
{
	Encoder before = *encoder;
	int len = encoder->out->len;
	int64 furthest = 0;
	bool fits = false;

	encoder->mode.trial = true;
	encoder->mode.exact = exact;
	for (int i = 0; !fits && i < type->count; i++)
	{
		int64 steps = encoder->steps;

		if (!accepts(encoder->mode, type->members[i].type, value))
			continue;
		/* If a number must be rounded, then as little as possible. */
		if (!exact && !encoder->mode.is_default && type->members[i].type->kind == AVRO_FLOAT &&
		    avro_member(type, avro_bytes("double")) != NULL)
			continue;
		fits = encode_branch(encoder, type, i, value, path);
		if (!fits)
		{
			encoder->out->len = len;
			encoder->empty_items = before.empty_items;
		}
		if (encoder->steps - steps > furthest)
		{
			furthest = encoder->steps - steps;
			*closest = i;
		}
	}
	encoder->mode = before.mode;
	return fits;
}

/* The first branch that holds the value exactly, else the first that fits. */
static bool
encode_union(Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path)
{
	EncodeMode mode = encoder->mode;
	int candidates = 0;
	int branch = 0;

	if (mode.first_branch && type->count > 0)
	{
		if (!accepts(mode, type->members[0].type, value))
			return refuse(encoder, path, "it must have the first type of the union");
		return encode_branch(encoder, type, 0, value, path);
	}
	for (int i = 0; i < type->count; i++)
		if (accepts(mode, type->members[i].type, value) && candidates++ == 0)
			branch = i;
	if (candidates == 0)
		return refuse_type(encoder, type, value, path);
	if (candidates > 1)
	{
		if ((!mode.is_default && try_branches(encoder, type, value, path, true, &branch)) ||
		    (!mode.exact && try_branches(encoder, type, value, path, false, &branch)))
			return true;
		if (mode.trial)
			return false;
		/* Repeat the closest, for its error. */
	}
	return encode_branch(encoder, type, branch, value, path);
}

static bool
encode(Encoder *encoder, const AvroType *type, JsonbValue *value, const AvroPath *path)
{
	bool fits;

	CHECK_FOR_INTERRUPTS();
	if (type->kind == AVRO_UNION)
		return encode_union(encoder, type, value, path);
	if (++encoder->steps > encoder->max_size)
		avro_error(AVRO_TOO_LARGE, path, "the value has too many items, defaults or possible union branches");
	if (!accepts(encoder->mode, type, value))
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

		fits = encode_scalar(encoder, type, value) || refuse_type(encoder, type, value, path);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(encoder->scratch);
	}
	if (encoder->out->len > encoder->max_size)
		avro_error(AVRO_TOO_LARGE, path, "the encoded value is larger than acemq.max_body_size");
	return fits;
}

static void
run(Encoder encoder, const AvroType *type, JsonbValue value, const AvroPath *path)
{
	encoder.scratch = AllocSetContextCreate(CurrentMemoryContext, "Avro encoder", ALLOCSET_SMALL_SIZES);
	(void) encode(&encoder, type, &value, path);
	MemoryContextDelete(encoder.scratch);
}

void
avro_encode(const AvroType *type, Jsonb *value, int max_size, StringInfo out)
{
	run((Encoder){out, max_size}, type, avro_json_root(value), NULL);
}

/* Replace `out` by the field's default, or raise AQ009. */
void
avro_encode_default(const AvroMember *field, const AvroPath *path, bool strict, int max_size, StringInfo out)
{
	resetStringInfo(out);
	run((Encoder){out, max_size, .mode = {.is_default = true, .first_branch = strict}}, field->type,
	    *field->default_value, path);
}
