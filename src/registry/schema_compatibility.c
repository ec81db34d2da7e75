/*
 * schema_compatibility.c
 *		Compatibility levels, and checking a definition against a subject's versions.
 */
#include "schema_compatibility.h"

#include "avro/avro.h"
#include "db/as_owner.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"

#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

PG_FUNCTION_INFO_V1(acemq_schema_check);

typedef struct Level
{
	const char *name;
	bool backward;   /* the definition must read older versions */
	bool forward;    /* they must read the definition */
	bool transitive; /* all of them, not only the latest */
} Level;

static const Level levels[] = {
    {"none", false, false, false},
    {"backward", true, false, false},
    {"forward", false, true, false},
    {"full", true, true, false},
    {"backward_transitive", true, false, true},
    {"forward_transitive", false, true, true},
    {"full_transitive", true, true, true},
};

#define LEVEL_NONE (&levels[0])

typedef struct Problem
{
	int32 version; /* 0: the definition itself is at fault */
	const char *path;
	const char *text;
} Problem;

static const Level *
level_named(const char *name)
{
	for (int i = 0; i < lengthof(levels); i++)
		if (pg_strcasecmp(name, levels[i].name) == 0)
			return &levels[i];
	ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"level\" cannot be \"%s\"", name),
	                errhint("Use none, backward, forward, full, backward_transitive, forward_transitive or "
	                        "full_transitive.")));
}

Oid
schema_level_table(void)
{
	return get_relname_relid(SCHEMA_LEVEL_TABLE, get_namespace_oid(ACEMQ_SCHEMA, false));
}

/* Run a statement on the table of levels, as its owner and with a fresh snapshot; the level that it returns. */
static const Level *
query_level(SavedPlan *statement, Datum *values, LOCKMODE lock)
{
	Relation table = our_table_open(SCHEMA_LEVEL_TABLE, lock);
	const char *name = NULL;
	const Level *level;
	AsOwner save;

	as_owner_begin_of(&save, table);
	table_close(table, NoLock);
	SPI_connect();
	saved_plan_run_fresh(statement, values, NULL, lock == AccessShareLock);
	if (SPI_processed > 0)
		name = spi_text(0, 1);
	level = name != NULL ? level_named(name) : LEVEL_NONE;
	SPI_finish();
	as_owner_end(&save);
	return level;
}

static const Level *
level_of(text *subject)
{
	static SavedPlan select = {"SELECT level::text FROM acemq." SCHEMA_LEVEL_TABLE " WHERE subject = $1", 1, {TEXTOID}};

	if (!OidIsValid(schema_level_table()))
		return LEVEL_NONE;
	return query_level(&select, (Datum[]){PointerGetDatum(subject)}, AccessShareLock);
}

void
schema_store_level(text *subject, const text *name)
{
	static SavedPlan upsert = {"INSERT INTO acemq." SCHEMA_LEVEL_TABLE " (subject, level) VALUES ($1, $2)"
	                           " ON CONFLICT (subject) DO UPDATE SET level = excluded.level RETURNING level::text",
	                           2,
	                           {TEXTOID, TEXTOID}};
	Datum values[] = {PointerGetDatum(subject), CStringGetTextDatum(level_named(text_to_cstring(name))->name)};

	(void) query_level(&upsert, values, RowExclusiveLock);
}

static void
add_problem(List **problems, int32 version, const char *path, const char *text)
{
	Problem *problem = palloc(sizeof(Problem));

	*problem = (Problem){version, path != NULL ? path : "$", text};
	*problems = lappend(*problems, problem);
}

/* Parse a registered version, or strictly the new definition (version 0).  NULL after adding a problem. */
static const AvroType *
parse(const char *format, const char *definition, int32 version, List **problems)
{
	MemoryContext caller = CurrentMemoryContext;
	const AvroType *volatile type = NULL;

	if (!schema_format_is_avro(format))
	{
		add_problem(problems, version, NULL, psprintf("format \"%s\" cannot be checked, only \"avro\"", format));
		return NULL;
	}
	PG_TRY();
	{
		type = avro_parse(definition, version == 0);
	}
	PG_CATCH();
	{
		ErrorData *error = avro_catch(caller);

		add_problem(problems, version, error->column_name, error->message);
	}
	PG_END_TRY();
	return type;
}

static void
check_reading(const AvroType *writer, const AvroType *reader, int32 version, const char *direction, List **problems)
{
	ListCell *cell;

	foreach (cell, avro_problems(writer, reader))
	{
		const AvroProblem *problem = lfirst(cell);

		add_problem(problems, version, problem->path, psprintf("%s: %s", direction, problem->text));
	}
}

/* The rows that a definition is compared with. */
static List *
versions_to_check(text *subject, const Level *level)
{
	Datum row;

	if (level->transitive)
		return schema_find_versions(subject);
	return level != LEVEL_NONE && schema_find_latest(subject, &row) ? list_make1(DatumGetPointer(row)) : NIL;
}

static List *
find_problems(text *subject, const char *format, const text *definition, const Level *level)
{
	List *problems = NIL;
	const AvroType *new = parse(format, text_to_cstring(definition), 0, &problems);
	ListCell *cell;

	if (new == NULL)
		return problems;
	foreach (cell, versions_to_check(subject, level))
	{
		Datum row = PointerGetDatum(lfirst(cell));
		int32 version = schema_row_int(row, SCHEMA_VERSION);
		const AvroType *old =
		    parse(schema_row_text(row, SCHEMA_FORMAT), schema_row_text(row, SCHEMA_DEFINITION), version, &problems);

		if (old != NULL && level->backward)
			check_reading(old, new, version, "new reader, old data", &problems);
		if (old != NULL && level->forward)
			check_reading(new, old, version, "old reader, new data", &problems);
	}
	return problems;
}

void
schema_enforce_level(const SchemaEntry *entry)
{
	const Level *level = level_of(entry->subject);
	const Problem *first;
	List *problems;

	if (level == LEVEL_NONE)
		return;
	problems = find_problems(entry->subject, text_to_cstring(entry->format), entry->definition, level);
	if (problems == NIL)
		return;
	first = linitial(problems);
	ereport(ERROR,
	        (errcode(ERRCODE_ACEMQ_SCHEMA_REFUSED),
	         errmsg("could not register a schema for subject \"%s\" at compatibility level %s: %s%s",
	                text_to_cstring(entry->subject), level->name,
	                first->version != 0 ? psprintf("version %d, %s: ", first->version, first->path) : "", first->text),
	         errhint("List all problems with acemq.schema_check(). For a breaking change, use a new subject.")));
}

void
schema_warn_if_reverting(const SchemaEntry *entry)
{
	Jsonb *new;
	ListCell *cell;

	if (!schema_format_is_avro(text_to_cstring(entry->format)) ||
	    (new = avro_definition_json(text_to_cstring(entry->definition))) == NULL)
		return;
	foreach (cell, schema_find_recent(entry->subject))
	{
		Datum row = PointerGetDatum(lfirst(cell));
		Jsonb *old = avro_definition_json(schema_row_text(row, SCHEMA_DEFINITION));

		if (old == NULL || compareJsonbContainers(&old->root, &new->root) != 0)
			continue;
		if (foreach_current_index(cell) > 0)
			ereport(
			    WARNING,
			    (errmsg("the new latest version of subject \"%s\" differs from version %d only in layout",
			            text_to_cstring(entry->subject), schema_row_int(row, SCHEMA_VERSION)),
			     errdetail("acemq.avro_encode() uses the latest version by default."),
			     errhint(
			         "If that is not intended, roll back, or register the wanted definition with a space appended.")));
		return;
	}
}

Datum
acemq_schema_check(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	text *subject = schema_subject_arg(fcinfo, 0);
	text *definition = schema_definition_arg(fcinfo, 1);
	const Level *level = PG_ARGISNULL(2) ? level_of(subject) : level_named(text_to_cstring(PG_GETARG_TEXT_PP(2)));
	ListCell *cell;

	InitMaterializedSRF(fcinfo, 0);
	foreach (cell, find_problems(subject, "avro", definition, level))
	{
		const Problem *problem = lfirst(cell);
		Datum values[] = {Int32GetDatum(problem->version), CStringGetTextDatum(problem->path),
		                  CStringGetTextDatum(problem->text)};
		bool nulls[] = {problem->version == 0, false, false};

		tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	}
	return (Datum) 0;
}
