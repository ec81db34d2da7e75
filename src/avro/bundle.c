/*
 * bundle.c
 *		Joining a schema and the files that define its named types into one definition.
 *
 * Avro wants each named type defined where it is first used, and referred to by name after
 * that.  The work is done on the JSON and not on the parsed schema, so that documentation and
 * unknown attributes are kept.  What is malformed is copied, and the parser then reports it.
 */
#include "codec.h"

#include "miscadmin.h"
#include "utils/json.h"

/* One place where a named type is defined. */
typedef struct Named
{
	const char *full_name;
	const JsonbValue *json;
	bool written;
} Named;

/* What write_type() does with a named type. */
typedef enum Pass
{
	PASS_COLLECT, /* note its definition; the output is not used */
	PASS_OUTLINE, /* write only its name, and no documentation, for comparing two definitions */
	PASS_BUNDLE   /* write its definition the first time */
} Pass;

typedef struct Bundler
{
	Pass pass;
	List *named;
	StringInfo out;
	int depth;
} Bundler;

static void write_type(Bundler *bundler, JsonbValue *json, const char *namespace);

/* NULL unless the attribute is a string. */
static const char *
name_attribute(const JsonbValue *object, const char *key)
{
	JsonbValue *value = avro_attribute(object, key);

	return value != NULL && value->type == jbvString ? avro_name_of(value, NULL) : NULL;
}

static Named *
find_named(const Bundler *bundler, const char *full_name)
{
	ListCell *cell;

	foreach (cell, bundler->named)
		if (strcmp(((Named *) lfirst(cell))->full_name, full_name) == 0)
			return lfirst(cell);
	return NULL;
}

static void
write_key(StringInfo out, JsonbValue *key)
{
	if (out->data[out->len - 1] != '{')
		appendStringInfoString(out, ", ");
	avro_append_json(out, key);
	appendStringInfoString(out, ": ");
}

static void
write_array(Bundler *bundler, const JsonbValue *json, const char *namespace,
            void (*write_item)(Bundler *, JsonbValue *, const char *))
{
	appendStringInfoChar(bundler->out, '[');
	for (int i = 0; i < JsonContainerSize(json->val.binary.data); i++)
	{
		appendStringInfoString(bundler->out, i > 0 ? ", " : "");
		write_item(bundler, getIthJsonbValueFromContainer(json->val.binary.data, i), namespace);
	}
	appendStringInfoChar(bundler->out, ']');
}

static void write_field(Bundler *bundler, JsonbValue *json, const char *namespace);

/* The rest of an object whose beginning is written.  `inner` is the attribute that holds types, or "". */
static void
write_attributes(Bundler *bundler, const JsonbValue *json, const char *namespace, const char *inner, bool is_named)
{
	JsonbIterator *iterator = JsonbIteratorInit(json->val.binary.data);
	JsonbValue key;
	JsonbValue value;

	(void) JsonbIteratorNext(&iterator, &key, true);
	while (JsonbIteratorNext(&iterator, &key, true) == WJB_KEY)
	{
		const char *name = pnstrdup(key.val.string.val, key.val.string.len);

		(void) JsonbIteratorNext(&iterator, &value, true);
		if ((is_named && (strcmp(name, "name") == 0 || strcmp(name, "namespace") == 0)) ||
		    (bundler->pass == PASS_OUTLINE && strcmp(name, "doc") == 0))
			continue;
		write_key(bundler->out, &key);
		if (inner[0] == '\0' || strcmp(name, inner) != 0)
			avro_append_json(bundler->out, &value);
		else if (is_named && avro_is_array(&value))
			write_array(bundler, &value, namespace, write_field);
		else
			write_type(bundler, &value, namespace);
	}
	appendStringInfoChar(bundler->out, '}');
}

static void
write_field(Bundler *bundler, JsonbValue *json, const char *namespace)
{
	if (!avro_is_object(json))
	{
		avro_append_json(bundler->out, json);
		return;
	}
	appendStringInfoChar(bundler->out, '{');
	write_attributes(bundler, json, namespace, "type", false);
}

/* The type keeps its namespace, whichever one it is moved into. */
static void
write_definition(Bundler *bundler, const Named *named, const char *outer_namespace)
{
	const char *dot = strrchr(named->full_name, '.');
	const char *namespace = dot != NULL ? pnstrdup(named->full_name, dot - named->full_name) : "";
	bool is_record = avro_kind_of(name_attribute(named->json, "type")) == AVRO_RECORD;

	appendStringInfoString(bundler->out, "{\"name\": ");
	escape_json(bundler->out, dot != NULL ? dot + 1 : named->full_name);
	if (strcmp(namespace, outer_namespace) != 0)
	{
		appendStringInfoString(bundler->out, ", \"namespace\": ");
		escape_json(bundler->out, namespace);
	}
	write_attributes(bundler, named->json, namespace, is_record ? "fields" : "", true);
}

static const char *
outline(const Bundler *bundler, const Named *named)
{
	Bundler outliner = {PASS_OUTLINE, bundler->named, makeStringInfo()};

	write_definition(&outliner, named, "");
	return outliner.out->data;
}

/* Files often repeat a type.  If they disagree, the order of the files must not decide. */
static void
check_repetitions(const Bundler *bundler, const Named *named)
{
	ListCell *cell;

	foreach (cell, bundler->named)
	{
		const Named *other = lfirst(cell);

		if (other != named && strcmp(other->full_name, named->full_name) == 0 &&
		    strcmp(outline(bundler, other), outline(bundler, named)) != 0)
			avro_error(AVRO_BAD_SCHEMA, NULL, psprintf("type \"%s\" has two different definitions", named->full_name));
	}
}

static void
write_named(Bundler *bundler, Named *named, const char *namespace)
{
	const char *name = named->full_name;

	if (bundler->pass == PASS_BUNDLE && !named->written)
	{
		named->written = true;
		check_repetitions(bundler, named);
		write_definition(bundler, named, namespace);
		return;
	}

	/* A leading dot keeps a name without a namespace from meaning a type of this namespace. */
	if (strcmp(avro_qualify(name, namespace), name) != 0 && find_named(bundler, avro_qualify(name, namespace)) != NULL)
		name = psprintf(".%s", name);
	escape_json(bundler->out, name);
}

/* The named type that this JSON defines or refers to, or NULL.  `type` is the string, or the attribute "type". */
static Named *
named_type(Bundler *bundler, const JsonbValue *json, const char *type, const char *namespace)
{
	AvroKind kind = avro_kind_of(type);
	const char *own_namespace;
	const char *name;
	Named *named;

	if (kind == AVRO_UNION || (kind > AVRO_STRING && !avro_is_object(json)))
	{
		if (bundler->pass == PASS_COLLECT)
			return NULL;
		named = find_named(bundler, avro_qualify(type, namespace));
		return named != NULL ? named : find_named(bundler, type);
	}
	if (!avro_is_named(kind) || (name = name_attribute(json, "name")) == NULL)
		return NULL;
	own_namespace = name_attribute(json, "namespace");
	name = avro_qualify(name, own_namespace != NULL ? own_namespace : namespace);
	if (bundler->pass != PASS_COLLECT)
		return find_named(bundler, name);
	named = palloc(sizeof(Named));
	*named = (Named){name, memcpy(palloc(sizeof(JsonbValue)), json, sizeof(JsonbValue))};
	bundler->named = lappend(bundler->named, named);
	return named;
}

static void
write_type(Bundler *bundler, JsonbValue *json, const char *namespace)
{
	const char *type = NULL;
	Named *named;

	CHECK_FOR_INTERRUPTS();
	avro_check_depth(bundler->depth++, NULL);
	if (avro_is_object(json))
		type = name_attribute(json, "type");
	else if (json->type == jbvString)
		type = avro_name_of(json, NULL);
	named = type != NULL ? named_type(bundler, json, type, namespace) : NULL;

	if (named != NULL && bundler->pass == PASS_COLLECT)
		write_definition(bundler, named, namespace);
	else if (named != NULL)
		write_named(bundler, named, namespace);
	else if (avro_is_array(json))
		write_array(bundler, json, namespace, write_type);
	else if (avro_is_object(json) && type != NULL)
	{
		appendStringInfoChar(bundler->out, '{');
		write_attributes(bundler, json, namespace, avro_kind_of(type) == AVRO_MAP ? "values" : "items", false);
	}
	else
		avro_append_json(bundler->out, json);
	bundler->depth--;
}

char *
avro_bundle(const char *definition, List *others)
{
	Bundler bundler = {PASS_COLLECT, NIL, makeStringInfo()};
	JsonbValue top = avro_json_root(avro_read_definition(definition, "it"));
	ListCell *cell;

	write_type(&bundler, &top, "");
	foreach (cell, others)
	{
		const char *what = psprintf("element %d of argument \"others\"", foreach_current_index(cell) + 1);
		JsonbValue other = avro_json_root(avro_read_definition(lfirst(cell), what));

		resetStringInfo(bundler.out);
		write_type(&bundler, &other, "");
	}
	bundler.pass = PASS_BUNDLE;
	resetStringInfo(bundler.out);
	write_type(&bundler, &top, "");
	(void) avro_parse(bundler.out->data, false);
	return bundler.out->data;
}
