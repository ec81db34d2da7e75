/*
 * resolve.c
 *		Schema resolution: what in a reader's schema stands for what in a writer's.
 *
 * The decoder and the compatibility check share these rules, so they cannot disagree.
 */
#include "codec.h"

#include "miscadmin.h"

/* From worst to best. */
typedef enum Match
{
	MATCH_NONE,
	MATCH_PROMOTED,
	MATCH_NAMESAKE,  /* the same name in another namespace */
	MATCH_OLD_ALIAS, /* an alias of a type that the writer has too */
	MATCH_EXACT,
	MATCH_ALIAS
} Match;

static int
compare_name(const void *name, const void *member)
{
	return avro_compare_keys(*(const AvroBytes *) name, (*(AvroMember *const *) member)->name);
}

/* The field, symbol or branch of that name, or NULL. */
const AvroMember *
avro_member(const AvroType *type, AvroBytes name)
{
	AvroMember *const *found = bsearch(&name, type->sorted, type->count, sizeof(AvroMember *), compare_name);

	return found != NULL ? *found : NULL;
}

static bool
is_promotion(AvroKind from, AvroKind to)
{
	return (AVRO_INT <= from && from < to && to <= AVRO_DOUBLE) || (from == AVRO_STRING && to == AVRO_BYTES) ||
	       (from == AVRO_BYTES && to == AVRO_STRING);
}

static bool
has_alias(List *aliases, const char *name)
{
	ListCell *alias;

	foreach (alias, aliases)
		if (strcmp(lfirst(alias), name) == 0)
			return true;
	return false;
}

/* How many branches of a type, or the type itself, have the full name of `named`, or only its name. */
static int
count_named(const AvroType *type, const AvroType *named, bool full)
{
	int count = 0;

	if (type->kind != AVRO_UNION)
		return type->kind == named->kind &&
		       (full ? strcmp(type->full_name, named->full_name) : strcmp(type->name, named->name)) == 0;
	for (int i = 0; i < type->count; i++)
		count += count_named(type->members[i].type, named, full);
	return count;
}

/* Compare two types without descending into them.  `writer` is `source` or its union. */
static Match
match(const AvroType *source, const AvroType *writer, const AvroType *target)
{
	if (source->kind != target->kind)
		return is_promotion(source->kind, target->kind) ? MATCH_PROMOTED : MATCH_NONE;
	if (source->size != target->size)
		return MATCH_NONE;
	if (source->full_name == NULL || strcmp(source->full_name, target->full_name) == 0)
		return MATCH_EXACT;
	if (has_alias(target->aliases, source->full_name))
		return count_named(writer, target, true) > 0 ? MATCH_OLD_ALIAS : MATCH_ALIAS;
	return strcmp(source->name, target->name) == 0 ? MATCH_NAMESAKE : MATCH_NONE;
}

/* Would the target take the source's bytes for a quite different value? */
static bool
misreads(const AvroType *source, const AvroType *target)
{
	if (source->meaning == AVRO_PLAIN || target->meaning == AVRO_PLAIN)
		return source->kind != target->kind && (avro_is_decimal(source) || avro_is_decimal(target));

	/* The decoder follows the writer's unit. */
	if (avro_is_time(source) && avro_is_time(target))
		return false;
	return source->meaning != target->meaning || source->unit != target->unit ||
	       (source->meaning == AVRO_DECIMAL &&
	        (source->scale != target->scale || source->precision > target->precision));
}

/*
 * The reader's type, or its branch, for `source`, which is the writer's type or its branch; NULL
 * if there is none.  The closest branch wins, as in Java: the first to match would round a long
 * in ["float", "long"].
 */
const AvroType *
avro_resolve_type(const AvroType *source, const AvroType *writer, const AvroType *reader)
{
	int branches = avro_branch_count(reader);
	const AvroType *target = NULL;
	Match best = MATCH_NONE;

	for (int i = 0; i < branches; i++)
	{
		const AvroType *branch = avro_branch(reader, i);
		Match quality = match(source, writer, branch);

		if (quality > best)
		{
			best = quality;
			target = branch;
		}
	}

	/* Where a union has both user.Created and order.Created, the name alone identifies neither. */
	if (best == MATCH_NAMESAKE && (count_named(writer, source, false) > 1 || count_named(reader, source, false) > 1))
		return NULL;
	return target != NULL && !misreads(source, target) ? target : NULL;
}

/* The reader's symbol for a writer's, or NULL. */
const AvroMember *
avro_resolve_symbol(const AvroMember *symbol, const AvroType *reader)
{
	const AvroMember *same = avro_member(reader, symbol->name);

	return same != NULL ? same : reader->default_symbol;
}

/* The writer's field with the name of this one of the reader.  Most fields keep their position. */
static const AvroMember *
same_field(const AvroType *writer, const AvroType *reader, const AvroMember *field)
{
	ptrdiff_t position = field - reader->members;

	if (position < writer->count && avro_compare_keys(writer->members[position].name, field->name) == 0)
		return &writer->members[position];
	return avro_member(writer, field->name);
}

/* The writer's field that one of this field's aliases names, unless it is taken. */
static const AvroMember *
renamed_from(const AvroType *writer, const AvroMember *field, const AvroMember **targets)
{
	ListCell *alias;

	foreach (alias, field->aliases)
	{
		const AvroMember *source = avro_member(writer, avro_bytes(lfirst(alias)));
		const AvroMember *same = avro_member(writer, field->name);

		CHECK_FOR_INTERRUPTS();

		/* If the writer has the alias too, the field was renamed before that version. */
		if (source != NULL && targets[source - writer->members] == NULL &&
		    (same == NULL || !has_alias(same->aliases, source->name.data)))
			return source;
	}
	return NULL;
}

/*
 * For each of the writer's fields the reader's, or NULL.  The reader's other fields are
 * appended to *missing.
 *
 * Aliases come first, so that a renamed field keeps its data when a new field takes its old
 * name.  But a field whose own name is still free in the writer reads that, and drops its alias.
 */
const AvroMember **
avro_resolve_fields(const AvroType *writer, const AvroType *reader, List **missing)
{
	const AvroMember **targets = palloc0((writer->count + reader->count) * sizeof(AvroMember *));
	const AvroMember **sources = targets + writer->count;

	for (int i = 0; i < reader->count; i++)
		if (reader->members[i].aliases != NIL &&
		    (sources[i] = renamed_from(writer, &reader->members[i], targets)) != NULL)
			targets[sources[i] - writer->members] = &reader->members[i];
	for (int i = 0; i < reader->count; i++)
	{
		const AvroMember *field = &reader->members[i];
		const AvroMember *same;

		while (field != NULL && (same = same_field(writer, reader, field)) != NULL &&
		       targets[same - writer->members] == NULL)
		{
			const AvroMember *dropped = sources[field - reader->members];

			sources[field - reader->members] = same;
			targets[same - writer->members] = field;
			if (dropped == NULL)
				break;

			/* That frees a name for the field that has it. */
			targets[dropped - writer->members] = NULL;
			field = avro_member(reader, dropped->name);
		}
	}
	for (int i = 0; i < reader->count; i++)
		if (sources[i] == NULL)
			*missing = lappend(*missing, &reader->members[i]);
	return targets;
}
