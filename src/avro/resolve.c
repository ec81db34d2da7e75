/*
 * resolve.c
 *		Schema resolution: what in a reader's schema stands for what in a writer's.
 *
 * The decoder and the compatibility check share these rules, so they cannot disagree.
 */
#include "codec.h"

#include "miscadmin.h"
#include "utils/hsearch.h"

#define MAX_PROBLEMS 1000

/* From worst to best. */
typedef enum Match
{
	MATCH_NONE,
	MATCH_PROMOTED,
	MATCH_RENAMED,
	MATCH_EXACT
} Match;

typedef struct Checker
{
	HTAB *seen; /* pairs of records; types can be recursive */
	List *problems;
} Checker;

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

/* Compare two types without descending into them. */
static Match
match(const AvroType *writer, const AvroType *reader)
{
	ListCell *alias;

	if (writer->kind != reader->kind)
		return is_promotion(writer->kind, reader->kind) ? MATCH_PROMOTED : MATCH_NONE;
	if (writer->size != reader->size)
		return MATCH_NONE;
	if (writer->logical == AVRO_DECIMAL && reader->logical == AVRO_DECIMAL &&
	    (writer->precision != reader->precision || writer->scale != reader->scale))
		return MATCH_NONE;
	if (writer->full_name == NULL || strcmp(writer->full_name, reader->full_name) == 0)
		return MATCH_EXACT;
	foreach (alias, reader->aliases)
		if (strcmp(lfirst(alias), writer->full_name) == 0)
			return MATCH_RENAMED;
	return strcmp(writer->name, reader->name) == 0 ? MATCH_RENAMED : MATCH_NONE;
}

/*
 * The reader's type, or its branch, for a writer's type that is no union; NULL if there is none.
 * The closest branch wins, as in Java: the first to match would round a long in ["float", "long"].
 */
const AvroType *
avro_resolve_type(const AvroType *writer, const AvroType *reader)
{
	const AvroType *branch = NULL;
	Match best = MATCH_NONE;

	if (reader->kind != AVRO_UNION)
		return match(writer, reader) != MATCH_NONE ? reader : NULL;
	for (int i = 0; i < reader->count && best != MATCH_EXACT; i++)
	{
		Match quality = match(writer, reader->members[i].type);

		if (quality > best)
		{
			best = quality;
			branch = reader->members[i].type;
		}
	}
	return branch;
}

/* The reader's symbol for a writer's, or NULL. */
const AvroMember *
avro_resolve_symbol(const AvroMember *symbol, const AvroType *reader)
{
	const AvroMember *same = avro_member(reader, symbol->name);

	return same != NULL ? same : reader->default_symbol;
}

/*
 * For each of the writer's fields the reader's, or NULL.  The reader's other fields are
 * appended to *missing.  A name takes precedence over an alias.
 */
const AvroMember **
avro_resolve_fields(const AvroType *writer, const AvroType *reader, List **missing)
{
	const AvroMember **targets = palloc0(writer->count * sizeof(AvroMember *));

	for (int i = 0; i < reader->count; i++)
	{
		AvroMember *field = &reader->members[i];
		const AvroMember *source = avro_member(writer, field->name);

		for (int j = 0; source == NULL && j < list_length(field->aliases); j++)
		{
			source = avro_member(writer, avro_bytes(list_nth(field->aliases, j)));
			if (source != NULL && (targets[source - writer->members] != NULL || avro_member(reader, source->name)))
				source = NULL;
		}
		if (source != NULL)
			targets[source - writer->members] = field;
		else
			*missing = lappend(*missing, field);
	}
	return targets;
}

static void
report(Checker *checker, const AvroPath *path, const char *text)
{
	AvroProblem *problem;

	if (list_length(checker->problems) == MAX_PROBLEMS)
		return;
	problem = palloc(sizeof(AvroProblem));
	*problem = (AvroProblem){avro_path_text(path), text};
	checker->problems = lappend(checker->problems, problem);
}

static void check(Checker *checker, const AvroType *writer, const AvroType *reader, const AvroPath *path);

static void
check_record(Checker *checker, const AvroType *writer, const AvroType *reader, const AvroPath *path)
{
	const AvroType *pair[] = {writer, reader};
	const AvroMember **targets;
	List *missing = NIL;
	ListCell *cell;
	bool seen;

	(void) hash_search(checker->seen, pair, HASH_ENTER, &seen);
	if (seen)
		return;
	targets = avro_resolve_fields(writer, reader, &missing);
	for (int i = 0; i < writer->count; i++)
		if (targets[i] != NULL)
			check(checker, writer->members[i].type, targets[i]->type, &(AvroPath){path, targets[i]->name});
	foreach (cell, missing)
	{
		const AvroMember *field = lfirst(cell);

		if (field->default_value == NULL)
			report(checker, &(AvroPath){path, field->name}, AVRO_NO_FIELD);
	}
}

static void
check(Checker *checker, const AvroType *writer, const AvroType *reader, const AvroPath *path)
{
	const AvroType *target;

	check_stack_depth();
	CHECK_FOR_INTERRUPTS();
	if (list_length(checker->problems) == MAX_PROBLEMS)
		return;
	if (writer->kind == AVRO_UNION)
	{
		for (int i = 0; i < writer->count; i++)
			check(checker, writer->members[i].type, reader, path);
		return;
	}
	target = avro_resolve_type(writer, reader);
	if (target == NULL)
		report(checker, path, psprintf(AVRO_NO_TYPE, writer->label, reader->label));
	else if (writer->kind == AVRO_RECORD)
		check_record(checker, writer, target, path);
	else if (writer->items != NULL)
	{
		AvroPath items = avro_every_item(writer, path);

		check(checker, writer->items, target->items, &items);
	}
	else if (writer->kind == AVRO_ENUM)
	{
		for (int i = 0; i < writer->count; i++)
			if (avro_resolve_symbol(&writer->members[i], target) == NULL)
				report(checker, path, psprintf(AVRO_NO_SYMBOL, writer->members[i].name.data));
	}
	/* The specification is silent here, and Apache's readers take milliseconds for microseconds. */
	else if (writer->logical != AVRO_PLAIN && target->logical != AVRO_PLAIN &&
	         (writer->logical != target->logical || writer->unit != target->unit))
		report(checker, path, psprintf(AVRO_NO_TYPE, writer->label, target->label));
}

List *
avro_problems(const AvroType *writer, const AvroType *reader)
{
	HASHCTL pairs = {.keysize = 2 * sizeof(writer), .entrysize = 2 * sizeof(writer), .hcxt = CurrentMemoryContext};
	Checker checker = {hash_create("Avro record pairs", 16, &pairs, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT)};

	check(&checker, writer, reader, NULL);
	hash_destroy(checker.seen);
	return checker.problems;
}
