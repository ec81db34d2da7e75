/*
 * schema.c
 *		Parsing an Avro schema.
 */
#include "codec.h"

#include "miscadmin.h"

#include <math.h>

/* Names are looked up in a list. */
#define MAX_NAMED_TYPES 10000

#define MAX_LABEL_BRANCHES 4
#define UUID_SIZE          16

typedef struct Parser
{
	bool strict;
	int depth;
	const char *namespace; /* of the enclosing named type; "" if it has none */
	List *named;
	List *fields; /* those with a default, which is checked once all types are complete */
	List *field_paths;
} Parser;

static const char *const kind_names[] = {"null",   "boolean", "int",  "long",   "float", "double", "bytes",
                                         "string", "fixed",   "enum", "record", "array", "map",    "union"};

static const struct
{
	const char *name;
	AvroKind kind;
	AvroLogical logical;
	int unit;
	bool unconverted; /* its JSON is that of the underlying type */
} logical_types[] = {
    {"decimal", AVRO_BYTES, AVRO_DECIMAL},
    {"decimal", AVRO_FIXED, AVRO_DECIMAL},
    {"uuid", AVRO_STRING, AVRO_UUID},
    {"duration", AVRO_FIXED, AVRO_DURATION},
    {"date", AVRO_INT, AVRO_DATE},
    {"time-millis", AVRO_INT, AVRO_TIME, 1000},
    {"time-micros", AVRO_LONG, AVRO_TIME, 1},
    {"timestamp-millis", AVRO_LONG, AVRO_TIMESTAMP, 1000},
    {"timestamp-micros", AVRO_LONG, AVRO_TIMESTAMP, 1},
    {"local-timestamp-millis", AVRO_LONG, AVRO_LOCAL_TIMESTAMP, 1000},
    {"local-timestamp-micros", AVRO_LONG, AVRO_LOCAL_TIMESTAMP, 1},
    {"timestamp-nanos", AVRO_LONG, AVRO_TIMESTAMP, .unconverted = true},
    {"local-timestamp-nanos", AVRO_LONG, AVRO_LOCAL_TIMESTAMP, .unconverted = true},
    {"big-decimal", AVRO_BYTES, AVRO_BIG_DECIMAL, .unconverted = true},
    {"uuid", AVRO_FIXED, AVRO_UUID, .unconverted = true},
};

static const AvroType *parse_type(Parser *parser, const JsonbValue *json, const AvroPath *path);

#define invalid(path, ...) avro_error(AVRO_BAD_SCHEMA, path, psprintf(__VA_ARGS__))

/* Some generators write null for an attribute that they leave out. */
static bool
has_attribute(const JsonbValue *object, const char *key)
{
	JsonbValue *value = avro_attribute(object, key);

	return value != NULL && value->type != jbvNull;
}

static JsonbValue *
required(const JsonbValue *object, const char *key, const AvroPath *path)
{
	JsonbValue *value = avro_attribute(object, key);

	if (value == NULL)
		invalid(path, "\"%s\" is missing", key);
	return value;
}

/* The value, or an item, of attribute `key` as a name. */
static char *
as_name(const JsonbValue *value, const char *key, const AvroPath *path)
{
	if (value->type != jbvString)
		invalid(path, "expected a string in \"%s\"", key);
	if (value->val.string.len > AVRO_MAX_NAME_LEN)
		invalid(path, "a name in \"%s\" is longer than %d bytes", key, AVRO_MAX_NAME_LEN);
	return avro_name_of(value, path);
}

static char *
name_attribute(const JsonbValue *object, const char *key, const AvroPath *path)
{
	return as_name(required(object, key, path), key, path);
}

static JsonbContainer *
array_attribute(const JsonbValue *object, const char *key, const AvroPath *path)
{
	JsonbValue *value = required(object, key, path);

	if (!avro_is_array(value))
		invalid(path, "\"%s\" must be an array", key);
	return value->val.binary.data;
}

/* Negative unless the attribute is a whole number that an int holds. */
static int
int_attribute(const JsonbValue *object, const char *key)
{
	JsonbValue *value = avro_attribute(object, key);
	int64 number;

	if (value == NULL || value->type != jbvNumeric || !avro_integer(value->val.numeric, AVRO_INT, &number))
		return -1;
	return (int) number;
}

/* `separators` may stand between the parts of the name. */
static void
check_spelling(const Parser *parser, const char *name, const char *separators, const AvroPath *path)
{
	const char *part = name;

	if (!parser->strict)
		return;
	do
	{
		int len = strcspn(part, separators);

		if (!avro_is_identifier((AvroBytes){part, len}))
			invalid(path, "name \"%s\" must match [A-Za-z_][A-Za-z0-9_]*", name);
		part += len;
	} while (*part++ != '\0');
}

/* The full name that a name stands for in a namespace. */
const char *
avro_qualify(const char *name, const char *namespace)
{
	if (name[0] == '.')
		return name + 1;
	return strchr(name, '.') != NULL || namespace[0] == '\0' ? name : psprintf("%s.%s", namespace, name);
}

/* AVRO_UNION, which cannot be named, if there is no such kind. */
AvroKind
avro_kind_of(const char *name)
{
	AvroKind kind = AVRO_NULL;

	if (strcmp(name, "error") == 0)
		return AVRO_RECORD;
	while (kind < AVRO_UNION && strcmp(name, kind_names[kind]) != 0)
		kind++;
	return kind;
}

static const AvroType *
find_named(const Parser *parser, const char *full_name)
{
	ListCell *cell;

	foreach (cell, parser->named)
	{
		const AvroType *type = lfirst(cell);

		if (strcmp(type->full_name, full_name) == 0)
			return type;
	}
	return NULL;
}

static const AvroType *
parse_reference(const Parser *parser, const char *name, const AvroPath *path)
{
	const AvroType *type = find_named(parser, avro_qualify(name, parser->namespace));

	if (type == NULL)
		type = find_named(parser, name);
	if (type == NULL && avro_kind_of(name) != AVRO_UNION)
		invalid(path, "type \"%s\" needs an object of its own: {\"type\": \"%s\", ...}", name, name);
	if (type == NULL)
		avro_error(AVRO_UNDEFINED, path, psprintf("type \"%s\" is not defined", name));
	return type;
}

static List *
parse_aliases(const JsonbValue *json, const char *namespace, const AvroPath *path)
{
	JsonbContainer *array;
	List *aliases = NIL;

	if (!has_attribute(json, "aliases"))
		return NIL;
	array = array_attribute(json, "aliases", path);
	if (JsonContainerSize(array) > MAX_NAMED_TYPES)
		invalid(path, "more than %d aliases", MAX_NAMED_TYPES);
	for (int i = 0; i < JsonContainerSize(array); i++)
	{
		const char *alias = avro_qualify(as_name(getIthJsonbValueFromContainer(array, i), "aliases", path), namespace);

		aliases = lappend(aliases, unconstify(char *, alias));
	}
	return aliases;
}

/* Define a named type, and enter its namespace. */
static void
parse_name(Parser *parser, AvroType *type, const JsonbValue *json, const AvroPath *path)
{
	const char *dot;

	if (has_attribute(json, "namespace"))
		parser->namespace = name_attribute(json, "namespace", path);
	type->full_name = avro_qualify(name_attribute(json, "name", path), parser->namespace);
	dot = strrchr(type->full_name, '.');
	type->name = dot != NULL ? dot + 1 : type->full_name;
	parser->namespace = dot != NULL ? pnstrdup(type->full_name, dot - type->full_name) : "";
	type->aliases = parse_aliases(json, parser->namespace, path);
	type->label = psprintf("%s %s", type->label, type->full_name);

	check_spelling(parser, type->full_name, ".", path);
	if (avro_kind_of(parser->strict ? type->name : type->full_name) <= AVRO_STRING ||
	    find_named(parser, type->full_name))
		invalid(path, "type \"%s\" is already defined", type->full_name);
	if (list_length(parser->named) == MAX_NAMED_TYPES)
		invalid(path, "more than %d named types", MAX_NAMED_TYPES);
	parser->named = lappend(parser->named, type);
}

static void
parse_field(Parser *parser, AvroMember *field, const JsonbValue *json, const AvroPath *record_path)
{
	AvroPath *path;

	if (!avro_is_object(json))
		invalid(record_path, "a field must be an object");
	field->name = avro_bytes(name_attribute(json, "name", record_path));
	path = palloc(sizeof(AvroPath));
	*path = (AvroPath){record_path, field->name};
	field->type = parse_type(parser, required(json, "type", path), path);
	field->aliases = parse_aliases(json, "", path);
	field->default_value = avro_attribute(json, "default");
	if (parser->strict && field->default_value != NULL)
	{
		parser->fields = lappend(parser->fields, field);
		parser->field_paths = lappend(parser->field_paths, path);
	}
	if (parser->strict && has_attribute(json, "order"))
	{
		const char *order = name_attribute(json, "order", path);

		if (strcmp(order, "ascending") != 0 && strcmp(order, "descending") != 0 && strcmp(order, "ignore") != 0)
			invalid(path, "\"order\" must be ascending, descending or ignore");
	}
}

/* A branch is named by what must be unique within the union. */
static void
parse_branch(Parser *parser, AvroMember *branch, const JsonbValue *json, const AvroPath *path)
{
	const AvroType *type = parse_type(parser, json, path);

	if (type->kind == AVRO_UNION)
		invalid(path, "a union cannot contain a union");
	branch->type = type;
	branch->name = avro_bytes(type->full_name != NULL ? type->label : kind_names[type->kind]);
}

/* Such as [null, string]. */
static char *
union_label(const AvroType *type)
{
	const char *names = "";

	for (int i = 0; i < Min(type->count, MAX_LABEL_BRANCHES); i++)
		names = psprintf("%s%s%s", names, i > 0 ? ", " : "", type->members[i].type->label);
	return psprintf("[%s%s]", names, type->count > MAX_LABEL_BRANCHES ? ", ..." : "");
}

static int
compare_members(const void *a, const void *b)
{
	return avro_compare_keys((*(AvroMember *const *) a)->name, (*(AvroMember *const *) b)->name);
}

/* The fields, symbols or branches of a type. */
static void
parse_members(Parser *parser, AvroType *type, JsonbContainer *array, const AvroPath *path)
{
	type->count = JsonContainerSize(array);
	type->members = palloc0(type->count * sizeof(AvroMember));
	type->sorted = palloc(type->count * sizeof(AvroMember *));
	for (int i = 0; i < type->count; i++)
	{
		JsonbValue *json = getIthJsonbValueFromContainer(array, i);
		AvroMember *member = type->sorted[i] = &type->members[i];

		CHECK_FOR_INTERRUPTS();
		if (type->kind == AVRO_UNION)
		{
			parse_branch(parser, member, json, path);
			continue;
		}
		if (type->kind == AVRO_RECORD)
			parse_field(parser, member, json, path);
		else
			member->name = avro_bytes(as_name(json, "symbols", path));
		check_spelling(parser, member->name.data, "", path);
	}
	qsort(type->sorted, type->count, sizeof(AvroMember *), compare_members);
	for (int i = 0; i < type->count; i++)
	{
		type->sorted[i]->rank = i;
		if (i > 0 && compare_members(&type->sorted[i - 1], &type->sorted[i]) == 0)
			invalid(path, "\"%s\" occurs twice in %s", type->sorted[i]->name.data, type->label);
	}
}

static void
parse_enum(Parser *parser, AvroType *type, const JsonbValue *json, const AvroPath *path)
{
	parse_members(parser, type, array_attribute(json, "symbols", path), path);
	if (!has_attribute(json, "default"))
		return;
	type->default_symbol = avro_member(type, avro_bytes(name_attribute(json, "default", path)));
	if (type->default_symbol == NULL && parser->strict)
		invalid(path, "the default of %s is not one of its symbols", type->label);
}

static bool
is_quoted(const JsonbValue *value)
{
	return value != NULL && value->type == jbvString;
}

/* False if precision or scale are invalid. */
static bool
parse_decimal(const Parser *parser, AvroType *type, const JsonbValue *json, const AvroPath *path)
{
	if (parser->strict && (is_quoted(avro_attribute(json, "precision")) || is_quoted(avro_attribute(json, "scale"))))
		invalid(path, "\"precision\" and \"scale\" must be numbers, without quotes");
	type->precision = int_attribute(json, "precision");
	type->scale = has_attribute(json, "scale") ? int_attribute(json, "scale") : 0;
	if (type->kind == AVRO_FIXED && type->precision > (8.0 * type->size - 1) * log10(2))
		return false;
	return type->precision > 0 && type->scale >= 0 && type->scale <= type->precision;
}

/* The specification has an unknown or invalid logical type ignored. */
static void
parse_logical(const Parser *parser, AvroType *type, const JsonbValue *json, const AvroPath *path)
{
	JsonbValue *value = avro_attribute(json, "logicalType");

	if (!is_quoted(value))
		return;
	for (int i = 0; i < lengthof(logical_types); i++)
	{
		const char *name = logical_types[i].name;
		AvroLogical logical = logical_types[i].logical;

		if (logical_types[i].kind != type->kind || avro_compare_keys(avro_string_of(value), avro_bytes(name)) != 0)
			continue;
		if ((logical == AVRO_DECIMAL && !parse_decimal(parser, type, json, path)) ||
		    (logical == AVRO_DURATION && type->size != AVRO_DURATION_SIZE) ||
		    (logical == AVRO_UUID && type->kind == AVRO_FIXED && type->size != UUID_SIZE))
			return;
		if (logical == AVRO_DECIMAL)
			name = psprintf("decimal(%d,%d)", type->precision, type->scale);
		type->meaning = logical;
		if (!logical_types[i].unconverted && type->precision <= AVRO_MAX_PRECISION)
			type->logical = logical;
		type->unit = logical_types[i].unit;
		type->label = type->kind == AVRO_FIXED ? psprintf("%s in %s", name, type->label) : name;
	}
}

/* The attributes of a type that is written as an object. */
static void
parse_attributes(Parser *parser, AvroType *type, const JsonbValue *json, const AvroPath *path)
{
	const char *outer_namespace = parser->namespace;

	if (avro_is_named(type->kind))
		parse_name(parser, type, json, path);
	if (type->kind == AVRO_RECORD)
		parse_members(parser, type, array_attribute(json, "fields", path), path);
	else if (type->kind == AVRO_ENUM)
		parse_enum(parser, type, json, path);
	else if (type->kind == AVRO_FIXED)
	{
		type->size = int_attribute(json, "size");
		if (type->size < 0 || type->size > ACEMQ_BODY_SIZE_LIMIT)
			invalid(path, "\"size\" must be a whole number from 0 to %d", ACEMQ_BODY_SIZE_LIMIT);
		type->label = psprintf("%s of %d bytes", type->label, type->size);
	}
	else if (type->kind == AVRO_ARRAY || type->kind == AVRO_MAP)
	{
		AvroPath *items = palloc(sizeof(AvroPath));

		*items = avro_every_item(type, path);
		type->items = parse_type(parser, required(json, type->kind == AVRO_MAP ? "values" : "items", path), items);
	}
	parse_logical(parser, type, json, path);
	parser->namespace = outer_namespace;
}

static const AvroType *
parse_type(Parser *parser, const JsonbValue *json, const AvroPath *path)
{
	bool is_object = avro_is_object(json);
	AvroKind kind = AVRO_UNION;
	AvroType *type;

	if (is_object || json->type == jbvString)
	{
		const char *name = as_name(is_object ? required(json, "type", path) : json, "type", path);

		kind = avro_kind_of(name);
		if (kind == AVRO_UNION || (kind > AVRO_STRING && !is_object))
			return parse_reference(parser, name, path);
	}
	else if (!avro_is_array(json))
		invalid(path, "a type must be a name in quotes, an object or an array");

	type = palloc(sizeof(AvroType));
	*type = (AvroType){.kind = kind, .label = kind_names[kind]};
	avro_check_depth(parser->depth++, path);
	if (kind == AVRO_UNION)
	{
		parse_members(parser, type, json->val.binary.data, path);
		type->label = union_label(type);
	}
	else if (is_object)
		parse_attributes(parser, type, json, path);
	parser->depth--;
	return type;
}

const AvroType *
avro_parse(const char *definition, bool strict)
{
	Parser parser = {.strict = strict, .namespace = ""};
	JsonbValue json = avro_json_root(avro_read_definition(definition, "it"));
	const AvroType *type = parse_type(&parser, &json, NULL);
	StringInfo encoded = makeStringInfo();

	for (int i = 0; i < list_length(parser.fields); i++)
		avro_encode_default(list_nth(parser.fields, i), list_nth(parser.field_paths, i), true, AVRO_MAX_DEFAULT,
		                    encoded);
	return type;
}
