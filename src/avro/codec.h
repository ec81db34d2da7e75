/*
 * codec.h
 *		The parsed schema, and what else the files of the codec share.
 */
#ifndef ACEMQ_AVRO_CODEC_H
#define ACEMQ_AVRO_CODEC_H

#include "avro.h"

#include "mb/pg_wchar.h"

#include <ctype.h>

#define AVRO_MAX_DEPTH       1000
#define AVRO_MAX_EMPTY_ITEMS 100000 /* array items that take no bytes, in one value */
#define AVRO_MAX_PRECISION   1000
#define AVRO_MAX_NAME_LEN    1000
#define AVRO_MAX_DEFAULT     (1024 * 1024) /* bytes, when a default is checked */
#define AVRO_DURATION_SIZE   12

/* The key by which an object names its record among the branches of a union. */
#define AVRO_TYPE_KEY "@type"

/* Primitive types first, and numbers in the order of promotion. */
typedef enum AvroKind
{
	AVRO_NULL,
	AVRO_BOOLEAN,
	AVRO_INT,
	AVRO_LONG,
	AVRO_FLOAT,
	AVRO_DOUBLE,
	AVRO_BYTES,
	AVRO_STRING,
	AVRO_FIXED,
	AVRO_ENUM,
	AVRO_RECORD,
	AVRO_ARRAY,
	AVRO_MAP,
	AVRO_UNION
} AvroKind;

/* Dates and times last. */
typedef enum AvroLogical
{
	AVRO_PLAIN,
	AVRO_DECIMAL,
	AVRO_BIG_DECIMAL,
	AVRO_UUID,
	AVRO_DURATION,
	AVRO_DATE,
	AVRO_TIME,
	AVRO_TIMESTAMP,
	AVRO_LOCAL_TIMESTAMP
} AvroLogical;

/*
 * Ways in which a value can differ after it is encoded and decoded, from the least to the most
 * serious.  They are bits, so that sets of them can be compared as numbers.
 */
typedef enum AvroLoss
{
	AVRO_LOSS_NONE = 0,
	AVRO_LOSS_NEAR_DOUBLE = 1 << 0, /* 1e30 prints as it was sent, but is another whole number */
	AVRO_LOSS_NEAR_FLOAT = 1 << 1,  /* 19.99 prints as it was sent, but not once it is widened to a double */
	AVRO_LOSS_SPELLING = 1 << 2,    /* such as upper case in a UUID */
	AVRO_LOSS_DEFAULTS = 1 << 3,    /* fields are added */
	AVRO_LOSS_ROUNDED = 1 << 4,
	AVRO_LOSS_ROUNDED_FLOAT = 1 << 5,
	AVRO_LOSS_MEANING = 1 << 6 /* text becomes bytes, or a number becomes a time */
} AvroLoss;

/* Bytes or text, not always terminated. */
typedef struct AvroBytes
{
	const char *data;
	int len;
} AvroBytes;

/* A field of a record, a symbol of an enum or a branch of a union. */
typedef struct AvroMember
{
	AvroBytes name; /* terminated */
	int rank;       /* its index in AvroType.sorted */
	const AvroType *type;
	List *aliases;
	JsonbValue *default_value; /* strings have protected escapes: see definition.c */
} AvroMember;

struct AvroType
{
	AvroKind kind;
	AvroLogical meaning; /* the logical type */
	AvroLogical logical; /* the same, or AVRO_PLAIN if its JSON is that of the underlying type */
	const char *label;   /* for messages */

	const char *full_name; /* NULL unless it is a named type */
	const char *name;
	List *aliases; /* full names */

	int count;
	AvroMember *members;
	AvroMember **sorted; /* in the order of jsonb's keys */
	const AvroMember *default_symbol;
	const AvroType *items; /* of an array or a map */
	int size;              /* of a fixed */

	int precision; /* of a decimal */
	int scale;
	int unit; /* of a time or timestamp, in microseconds; 0 for nanoseconds */
};

/* A position in a value or schema.  NULL is the top. */
typedef struct AvroPath
{
	const struct AvroPath *parent;
	AvroBytes key; /* data is NULL for an array item */
	int index;     /* -1: every item */
} AvroPath;

/* The bits of a float or a double. */
typedef union AvroFloat
{
	float value4;
	double value8;
	uint32 bits4;
	uint64 bits8;
} AvroFloat;

/* A type that is no union counts as its own only branch. */
static inline int
avro_branch_count(const AvroType *type)
{
	return type->kind == AVRO_UNION ? type->count : 1;
}

static inline const AvroType *
avro_branch(const AvroType *type, int index)
{
	return type->kind == AVRO_UNION ? type->members[index].type : type;
}

static inline uint64
avro_get_little_endian(const char *bytes, int len)
{
	uint64 value = 0;

	while (len-- > 0)
		value = value << 8 | (uint8) bytes[len];
	return value;
}

static inline void
avro_put_little_endian(char *bytes, int len, uint64 value)
{
	for (int i = 0; i < len; i++, value >>= 8)
		bytes[i] = (char) value;
}

/* The path of all items of an array or a map. */
static inline AvroPath
avro_every_item(const AvroType *type, const AvroPath *path)
{
	return (AvroPath){path, {type->kind == AVRO_MAP ? "*" : NULL, 1}, -1};
}

static inline AvroBytes
avro_bytes(const char *string)
{
	return (AvroBytes){string, (int) strlen(string)};
}

static inline AvroBytes
avro_string_of(const JsonbValue *value)
{
	return (AvroBytes){value->val.string.val, value->val.string.len};
}

static inline bool
avro_is_object(const JsonbValue *value)
{
	return value->type == jbvBinary && JsonContainerIsObject(value->val.binary.data);
}

static inline bool
avro_is_array(const JsonbValue *value)
{
	return value->type == jbvBinary && JsonContainerIsArray(value->val.binary.data);
}

static inline JsonbValue
avro_json_root(Jsonb *json)
{
	JsonbValue value;

	if (!JsonbExtractScalar(&json->root, &value))
		JsonbToJsonbValue(json, &value);
	return value;
}

/* NULL if the object has no such key. */
static inline JsonbValue *
avro_attribute(const JsonbValue *object, const char *key)
{
	return getKeyJsonValueFromContainer(object->val.binary.data, key, strlen(key), NULL);
}

static inline bool
avro_is_named(AvroKind kind)
{
	return kind == AVRO_RECORD || kind == AVRO_ENUM || kind == AVRO_FIXED;
}

/* Is its JSON a date, time or timestamp? */
static inline bool
avro_is_time(const AvroType *type)
{
	return type->logical >= AVRO_DATE;
}

static inline bool
avro_is_decimal(const AvroType *type)
{
	return type->meaning == AVRO_DECIMAL || type->meaning == AVRO_BIG_DECIMAL;
}

/* The value of two hex digits. */
static inline int
avro_hex_byte(const char *digits)
{
	return (int) strtol((char[]){digits[0], digits[1], '\0'}, NULL, 16);
}

/* [A-Za-z_][A-Za-z0-9_]* */
static inline bool
avro_is_identifier(AvroBytes name)
{
	for (int i = 0; i < name.len; i++)
	{
		unsigned char c = name.data[i];

		if (IS_HIGHBIT_SET(c) || !(c == '_' || isalpha(c) || (i > 0 && isdigit(c))))
			return false;
	}
	return name.len > 0;
}

/* The order of jsonb's keys. */
static inline int
avro_compare_keys(AvroBytes a, AvroBytes b)
{
	return a.len != b.len ? a.len - b.len : memcmp(a.data, b.data, a.len);
}

/* Problems that several files report. */
#define AVRO_NO_TYPE        "%s cannot be read as %s"
#define AVRO_NO_FIELD       "the field is missing and has no default"
#define AVRO_NO_SYMBOL      "symbol \"%s\" is unknown and the enum has no default"
#define AVRO_TOO_MANY_EMPTY "more than " CppAsString2(AVRO_MAX_EMPTY_ITEMS) " array items that take no bytes"

/* errors.c */
typedef enum AvroError
{
	AVRO_BAD_SCHEMA,
	AVRO_UNDEFINED,
	AVRO_BAD_DEFAULT,
	AVRO_BAD_DECIMAL,
	AVRO_BAD_VALUE,
	AVRO_BAD_DATA,
	AVRO_BAD_TEXT,
	AVRO_UNRESOLVED,
	AVRO_TOO_LARGE
} AvroError;

pg_noreturn extern void avro_error(AvroError error, const AvroPath *path, const char *problem);
extern char *avro_path_text(const AvroPath *path);
extern void avro_check_depth(int depth, const AvroPath *path);

/* definition.c */
extern Jsonb *avro_read_definition(const char *definition, const char *what);
extern pg_wchar avro_unprotect(const char **at, const char *end);
extern char *avro_name_of(const JsonbValue *string, const AvroPath *path);
extern void avro_append_json(StringInfo out, JsonbValue *value);

/* schema.c */
extern AvroKind avro_kind_of(const char *name);
extern const char *avro_qualify(const char *name, const char *namespace);

/* resolve.c */
extern const AvroMember *avro_member(const AvroType *type, AvroBytes name);
extern const AvroType *avro_resolve_type(const AvroType *source, const AvroType *writer, const AvroType *reader);
extern const AvroMember *avro_resolve_symbol(const AvroMember *symbol, const AvroType *reader);
extern const AvroMember **avro_resolve_fields(const AvroType *writer, const AvroType *reader, List **missing);

/* ambiguity.c */
extern char *avro_ambiguity(const AvroType *writer, const AvroType *reader);

/* encode.c */
extern void avro_encode_default(const AvroMember *field, const AvroPath *path, bool strict, int max_size,
                                StringInfo out);
extern bool avro_takes_type_key(const AvroType *type);
extern const AvroType *avro_chosen_branch(const AvroType *type, Jsonb *value);

/* loss.c */
extern AvroLoss avro_loss(const AvroType *type, const JsonbValue *value, AvroBytes bytes);

/* logical.c */
[[nodiscard]] extern bool avro_try_input(PGFunction input, AvroBytes string, Datum *result);
[[nodiscard]] extern bool avro_integer(Numeric value, AvroKind kind, int64 *result);
extern Numeric avro_float_to_numeric(double value, AvroKind kind);
extern Numeric avro_decimal_to_numeric(const AvroType *type, AvroBytes bytes);
[[nodiscard]] extern bool avro_decimal_from_numeric(const AvroType *type, Numeric value, AvroBytes *bytes);
extern char *avro_time_to_text(const AvroType *type, int64 value);
[[nodiscard]] extern bool avro_time_from_text(const AvroType *type, AvroBytes string, int64 *value);
extern char *avro_duration_to_text(AvroBytes bytes);
[[nodiscard]] extern bool avro_duration_from_text(AvroBytes string, AvroBytes *bytes);

#endif /* ACEMQ_AVRO_CODEC_H */
