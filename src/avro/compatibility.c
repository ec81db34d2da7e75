/*
 * compatibility.c
 *		Whether a reader's schema gets every value that a writer's schema can hold.
 *
 * This is stricter than schema resolution, which also allows changes that round a number or
 * give the same bytes another meaning.
 */
#include "codec.h"

#include "miscadmin.h"
#include "utils/hsearch.h"

#define MAX_PROBLEMS 1000

typedef struct Checker
{
	HTAB *seen; /* pairs of records; types can be recursive */
	List *problems;
	StringInfo encoded_default; /* reused */
} Checker;

static void
report_problem(Checker *checker, const AvroPath *path, AvroProblem problem)
{
	if (list_length(checker->problems) == MAX_PROBLEMS)
		return;
	problem.path = avro_path_text(path);
	checker->problems = lappend(checker->problems, memcpy(palloc(sizeof(problem)), &problem, sizeof(problem)));
}

static void
report(Checker *checker, const AvroPath *path, const char *text)
{
	report_problem(checker, path, (AvroProblem){.text = text});
}

/* The reader fills this field with its default.  A schema that was registered without a level may have a bad one. */
static void
check_default(Checker *checker, const AvroMember *field, const AvroPath *path)
{
	MemoryContext context = CurrentMemoryContext;

	if (field->default_value == NULL)
	{
		report(checker, path, AVRO_NO_FIELD);
		return;
	}
	PG_TRY();
	{
		avro_encode_default(field, path, true, AVRO_MAX_DEFAULT, checker->encoded_default);
	}
	PG_CATCH();
	{
		report(checker, path, avro_catch(context)->message);
	}
	PG_END_TRY();
}

/* The reader skips this field of the writer.  Readers ignore a writer's aliases, so they can miss a renamed field. */
static void
check_skipped(Checker *checker, const AvroMember *skipped, const AvroType *reader, const AvroPath *path)
{
	ListCell *alias;

	foreach (alias, skipped->aliases)
	{
		const AvroMember *field = avro_member(reader, avro_bytes(lfirst(alias)));

		if (field != NULL)
			report(checker, &(AvroPath){path, field->name},
			       psprintf("the field is written as \"%s\", which the reader does not know", skipped->name.data));
	}
}

/* Two scalar types that resolve. */
static void
check_scalar(Checker *checker, const AvroType *writer, const AvroType *reader, const AvroPath *path)
{
	bool uuid_as_text = writer->logical == AVRO_UUID && reader->meaning == AVRO_PLAIN;
	const char *reason = NULL;
	AvroHarm harm = AVRO_HARM_OTHER;

	if (!uuid_as_text &&
	    (writer->meaning != reader->meaning || writer->logical != reader->logical || writer->unit != reader->unit))
		reason = "";
	else if ((writer->kind == AVRO_INT && reader->kind == AVRO_FLOAT) ||
	         (writer->kind == AVRO_LONG && reader->kind != AVRO_LONG))
	{
		reason = " without rounding large values";
		harm = reader->kind == AVRO_FLOAT ? AVRO_ROUNDED_TO_FLOAT : AVRO_ROUNDED_TO_DOUBLE;
	}
	else if (writer->kind == AVRO_BYTES && reader->kind == AVRO_STRING)
		reason = " unless they are UTF-8";
	if (reason != NULL)
		report_problem(checker, path,
		               (AvroProblem){NULL, psprintf(AVRO_NO_TYPE "%s", writer->label, reader->label, reason), harm,
		                             writer, reader});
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
	{
		if (targets[i] != NULL)
			check(checker, writer->members[i].type, targets[i]->type, &(AvroPath){path, targets[i]->name});
		else
			check_skipped(checker, &writer->members[i], reader, path);
	}
	foreach (cell, missing)
	{
		const AvroMember *field = lfirst(cell);

		check_default(checker, field, &(AvroPath){path, field->name});
	}
}

/* Two types that resolve, neither of them a union. */
static void
check_resolved(Checker *checker, const AvroType *source, const AvroType *target, const AvroPath *path)
{
	if (source->kind == AVRO_RECORD)
		check_record(checker, source, target, path);
	else if (source->items != NULL)
	{
		AvroPath items = avro_every_item(source, path);

		check(checker, source->items, target->items, &items);
	}
	else if (source->kind == AVRO_ENUM)
	{
		for (int i = 0; i < source->count; i++)
			if (avro_resolve_symbol(&source->members[i], target) == NULL)
				report(checker, path, psprintf(AVRO_NO_SYMBOL, source->members[i].name.data));
	}
	else
		check_scalar(checker, source, target, path);
}

static void
check(Checker *checker, const AvroType *writer, const AvroType *reader, const AvroPath *path)
{
	int branches = avro_branch_count(writer);
	const char *ambiguity = reader->kind == AVRO_UNION ? avro_ambiguity(writer, reader) : NULL;

	check_stack_depth();
	if (ambiguity != NULL)
		report(checker, path, ambiguity);
	for (int i = 0; i < branches && list_length(checker->problems) < MAX_PROBLEMS; i++)
	{
		const AvroType *source = avro_branch(writer, i);
		const AvroType *target = avro_resolve_type(source, writer, reader);

		CHECK_FOR_INTERRUPTS();
		if (target == NULL)
			report_problem(checker, path,
			               (AvroProblem){NULL, psprintf(AVRO_NO_TYPE, source->label, reader->label), AVRO_UNREADABLE,
			                             source, reader});
		else
			check_resolved(checker, source, target, path);
	}
}

List *
avro_problems(const AvroType *writer, const AvroType *reader)
{
	HASHCTL pairs = {.keysize = 2 * sizeof(writer), .entrysize = 2 * sizeof(writer), .hcxt = CurrentMemoryContext};
	Checker checker = {hash_create("Avro record pairs", 16, &pairs, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT), NIL,
	                   makeStringInfo()};

	check(&checker, writer, reader, NULL);
	hash_destroy(checker.seen);
	return checker.problems;
}

/* A type without a name stands at only one place of its schema, whatever the other schema calls that field. */
static bool
is_same_place(const AvroType *a, const AvroType *b)
{
	return a != NULL && a == b && a->full_name == NULL;
}

static bool
covers(const AvroProblem *accepted, const AvroProblem *problem)
{
	bool same_text = strcmp(accepted->text, problem->text) == 0;

	if (!is_same_place(accepted->writer, problem->writer) && !is_same_place(accepted->reader, problem->reader))
		return same_text && strcmp(accepted->path, problem->path) == 0;
	return same_text || (problem->harm != AVRO_HARM_OTHER && problem->harm == accepted->harm) ||
	       (problem->harm == AVRO_ROUNDED_TO_DOUBLE && accepted->harm == AVRO_ROUNDED_TO_FLOAT);
}

List *
avro_added_problems(List *problems, List *accepted)
{
	ListCell *cell;
	ListCell *known;

	/* A list that was cut short may lack just the new ones. */
	if (list_length(problems) == MAX_PROBLEMS)
		return problems;
	foreach (known, accepted)
		foreach (cell, problems)
			if (covers(lfirst(known), lfirst(cell)))
				problems = foreach_delete_current(problems, cell);
	return problems;
}
