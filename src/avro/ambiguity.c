/*
 * ambiguity.c
 *		Whether a change of a union makes the same JSON stand for another record.
 *
 * An object without AVRO_TYPE_KEY gets the record that changes it least, and of equals the first:
 * see encode.c.  Its meaning thus depends on the order of the records and on their fields.  This
 * check errs on the safe side: where two records can hold the same object, it accepts only the
 * changes that are sure to leave the choice between them as it was.
 */
#include "codec.h"

#include "miscadmin.h"

/* Records that are nested more deeply are assumed to have a value in common. */
#define MAX_OVERLAP_DEPTH 2

#define JSON_BIT(type) (1U << (type))

/* A record of the writer, and another record of the reader that might take its objects. */
typedef struct Rivals
{
	const AvroType *record;
	const AvroType *rival;
} Rivals;

/* The JSON types that a type takes, as bits of the AvroKind that stands for each. */
static uint32
json_types(const AvroType *type)
{
	uint32 types = 0;

	switch (type->kind)
	{
		case AVRO_UNION:
			for (int i = 0; i < type->count; i++)
				types |= json_types(type->members[i].type);
			return types;
		case AVRO_INT:
		case AVRO_LONG:
			return JSON_BIT(AVRO_DOUBLE) | (avro_is_time(type) ? JSON_BIT(AVRO_STRING) : 0);
		case AVRO_FLOAT:
		case AVRO_DOUBLE:
			return JSON_BIT(AVRO_DOUBLE) | JSON_BIT(AVRO_STRING); /* "NaN" */
		case AVRO_BYTES:
		case AVRO_FIXED:
		case AVRO_ENUM:
			return JSON_BIT(type->logical == AVRO_DECIMAL ? AVRO_DOUBLE : AVRO_STRING);
		case AVRO_MAP:
			return JSON_BIT(AVRO_RECORD);
		default:
			return JSON_BIT(type->kind);
	}
}

/* False only if no value fits both types. */
static bool
may_overlap(const AvroType *a, const AvroType *b, int depth)
{
	CHECK_FOR_INTERRUPTS();
	if (a->kind == AVRO_ENUM && b->kind == AVRO_ENUM)
	{
		for (int i = 0; i < a->count; i++)
			if (avro_member(b, a->members[i].name) != NULL)
				return true;
		return false;
	}
	if (a->kind != AVRO_RECORD || b->kind != AVRO_RECORD || depth > MAX_OVERLAP_DEPTH)
		return (json_types(a) & json_types(b)) != 0;
	for (int i = 0; i < b->count; i++)
		if (b->members[i].default_value == NULL && avro_member(a, b->members[i].name) == NULL)
			return false;
	for (int i = 0; i < a->count; i++)
	{
		const AvroMember *field = &a->members[i];
		const AvroMember *other = avro_member(b, field->name);
		bool required = field->default_value == NULL || (other != NULL && other->default_value == NULL);

		if (required && (other == NULL || !may_overlap(field->type, other->type, depth + 1)))
			return false;
	}
	return true;
}

/* Do two types take the same values, with the same loss?  *seen has the named types of `a` that were compared. */
static bool
is_same(const AvroType *a, const AvroType *b, List **seen)
{
	check_stack_depth();
	CHECK_FOR_INTERRUPTS();
	if (a == b)
		return true;
	if (a->kind != b->kind || a->logical != b->logical || a->count != b->count || a->size != b->size ||
	    a->precision != b->precision || a->scale != b->scale || a->unit != b->unit)
		return false;
	if (a->full_name != NULL)
	{
		if (strcmp(a->full_name, b->full_name) != 0)
			return false;
		if (list_member_ptr(*seen, a))
			return true;
		*seen = lappend(*seen, unconstify(AvroType *, a));
	}
	for (int i = 0; i < a->count; i++)
	{
		const AvroMember *member = &a->members[i];
		const AvroMember *other = a->kind == AVRO_UNION ? &b->members[i] : avro_member(b, member->name);

		if (other == NULL || (member->default_value == NULL) != (other->default_value == NULL) ||
		    (a->kind != AVRO_ENUM && !is_same(member->type, other->type, seen)))
			return false;
	}
	return a->items == NULL || is_same(a->items, b->items, seen);
}

/* Does `record` take every object that fits both rivals, and with the field types of `model`, which is one of them? */
static bool
takes_like(const AvroType *record, const AvroType *model, Rivals rivals)
{
	List *seen = NIL;
	bool takes = true;

	for (int i = 0; takes && i < record->count; i++)
	{
		const AvroMember *a = avro_member(rivals.record, record->members[i].name);
		const AvroMember *b = avro_member(rivals.rival, record->members[i].name);

		takes = record->members[i].default_value != NULL || (a != NULL && a->default_value == NULL) ||
		        (b != NULL && b->default_value == NULL);
	}
	for (int i = 0; takes && i < model->count; i++)
	{
		AvroBytes name = model->members[i].name;
		const AvroMember *field = avro_member(record, name);

		if (avro_member(rivals.record, name) != NULL && avro_member(rivals.rival, name) != NULL)
			takes = field != NULL && is_same(field->type, model->members[i].type, &seen);
	}
	list_free(seen);
	return takes;
}

/* Does the record add a default to every object that fits both rivals? */
static bool
adds_defaults(const AvroType *record, Rivals rivals)
{
	for (int i = 0; i < record->count; i++)
		if (avro_member(rivals.record, record->members[i].name) == NULL ||
		    avro_member(rivals.rival, record->members[i].name) == NULL)
			return true;
	return false;
}

/* Does `first` get every object that fits both rivals, if it stands before `second`, which is one of them? */
static bool
always_wins(const AvroType *first, const AvroType *second, Rivals rivals)
{
	return (!adds_defaults(first, rivals) || adds_defaults(second, rivals)) && takes_like(first, second, rivals);
}

/* Do two versions of a record treat the objects that fit both rivals alike?  `model` is one of the rivals. */
static bool
is_unchanged(const AvroType *record, const AvroType *model, Rivals rivals)
{
	return adds_defaults(record, rivals) == adds_defaults(model, rivals) && takes_like(record, model, rivals);
}

/*
 * Can an object that the writer encodes as its branch `own` become the reader's branch `other`?
 * `target` is the reader's branch for `own`, and `source` the writer's for `other`, or -1.
 */
static bool
can_become(const AvroType *writer, int own, int source, const AvroType *reader, int target, int other)
{
	Rivals rivals = {avro_branch(writer, own), avro_branch(reader, other)};

	if (other == target || rivals.rival->kind != AVRO_RECORD || !may_overlap(rivals.record, rivals.rival, 0))
		return false;
	if (target < other && always_wins(avro_branch(reader, target), rivals.rival, rivals))
		return false;
	if (source < 0)
		return true;
	if (source < own && always_wins(avro_branch(writer, source), rivals.record, rivals))
		return false;
	return (own < source) != (target < other) || !is_unchanged(avro_branch(reader, target), rivals.record, rivals) ||
	       !is_unchanged(avro_branch(writer, source), rivals.rival, rivals);
}

/* How the reader, a union, could take an object without AVRO_TYPE_KEY for another record than the writer; or NULL. */
char *
avro_ambiguity(const AvroType *writer, const AvroType *reader)
{
	int *targets = palloc((avro_branch_count(writer) + reader->count) * sizeof(int));
	int *sources = targets + avro_branch_count(writer);
	char *problem = NULL;

	memset(targets, -1, (avro_branch_count(writer) + reader->count) * sizeof(int));
	for (int i = 0; i < avro_branch_count(writer); i++)
	{
		const AvroType *record = avro_branch(writer, i);
		const AvroType *target = record->kind == AVRO_RECORD ? avro_resolve_type(record, writer, reader) : NULL;

		CHECK_FOR_INTERRUPTS();
		for (int j = 0; target != NULL && j < reader->count; j++)
			if (avro_branch(reader, j) == target)
			{
				targets[i] = j;
				sources[j] = i;
			}
	}
	for (int i = 0; i < avro_branch_count(writer); i++)
		for (int j = 0; problem == NULL && targets[i] >= 0 && j < reader->count; j++)
			if (can_become(writer, i, sources[j], reader, targets[i], j))
				problem = psprintf("without \"" AVRO_TYPE_KEY "\", a value of %s could be taken for %s",
				                   avro_branch(writer, i)->full_name, avro_branch(reader, j)->full_name);
	pfree(targets);
	return problem;
}
