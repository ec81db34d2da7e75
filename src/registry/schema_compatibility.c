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
#include "utils/memutils.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(acemq_schema_check);

#define MAX_PARSED_VALUES 2000000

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
	const char *hint; /* or NULL */
} Problem;

/* One comparison of a definition with a subject's versions.  Problems are passed on at once, and not collected. */
typedef struct Check
{
	text *subject;
	const Level *level;
	ReturnSetInfo *result;  /* receives the problems; if NULL, the first is raised as an error */
	const AvroType *latest; /* while older versions are compared, if the latest is a valid schema */
} Check;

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
report(const Check *check, Problem problem)
{
	const char *path = problem.path != NULL ? problem.path : "$";
	Datum values[] = {Int32GetDatum(problem.version), CStringGetTextDatum(path), CStringGetTextDatum(problem.text)};
	bool nulls[] = {problem.version == 0, false, false};

	if (check->result == NULL)
		ereport(
		    ERROR,
		    (errcode(ERRCODE_ACEMQ_SCHEMA_REFUSED),
		     errmsg("could not register a schema for subject \"%s\" at compatibility level %s: %s%s",
		            text_to_cstring(check->subject), check->level->name,
		            problem.version != 0 ? psprintf("version %d, %s: ", problem.version, path) : "", problem.text),
		     problem.hint != NULL
		         ? errhint("%s", problem.hint)
		         : errhint("List all problems with acemq.schema_check(). For a breaking change, use a new subject.")));
	tuplestore_putvalues(check->result->setResult, check->result->setDesc, values, nulls);
}

/* Parse a registered version, or strictly the new definition (version 0).  NULL after reporting a problem. */
static const AvroType *
parse(const Check *check, const char *format, const char *definition, int32 version)
{
	MemoryContext caller = CurrentMemoryContext;
	const AvroType *volatile type = NULL;

	if (!schema_format_is_avro(format))
	{
		report(check, (Problem){version, NULL, psprintf("format \"%s\" cannot be checked, only \"avro\"", format)});
		return NULL;
	}
	PG_TRY();
	{
		type = avro_parse(definition, version == 0);
	}
	PG_CATCH();
	{
		ErrorData *error = avro_catch(caller);

		report(check, (Problem){version, error->column_name, error->message, version == 0 ? error->hint : NULL});
	}
	PG_END_TRY();
	return type;
}

static List *
problems_between(const AvroType *old, const AvroType *new, bool backward)
{
	return backward ? avro_problems(old, new) : avro_problems(new, old);
}

/* What the latest version already does to an older one has been accepted, and must not block every later change. */
static void
check_reading(const Check *check, const AvroType *old, const AvroType *new, int32 version, bool backward)
{
	const char *direction = backward ? "new reader, old data" : "old reader, new data";
	List *problems = problems_between(old, new, backward);
	ListCell *cell;

	if (problems != NIL && check->latest != NULL)
		problems = avro_added_problems(problems, problems_between(old, check->latest, backward));
	foreach (cell, problems)
	{
		const AvroProblem *problem = lfirst(cell);

		report(check, (Problem){version, problem->path, psprintf("%s: %s", direction, problem->text)});
	}
}

static const AvroType *
parse_row(const Check *check, Datum row)
{
	return parse(check, schema_row_text(row, SCHEMA_FORMAT), schema_row_text(row, SCHEMA_DEFINITION),
	             schema_row_int(row, SCHEMA_VERSION));
}

static void
check_version(const Check *check, const AvroType *old, const AvroType *new, int32 version)
{
	if (old != NULL && check->level->backward)
		check_reading(check, old, new, version, true);
	if (old != NULL && check->level->forward)
		check_reading(check, old, new, version, false);
}

/* A subject can have thousands of versions, so only one at a time is in memory. */
static void
check_older_versions(const Check *check, const AvroType *new, int32 latest_id)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "acemq schema version", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	int32 version = PG_INT32_MIN;
	int32 id = PG_INT32_MIN;
	Datum row;

	while (schema_find_next(check->subject, version, id, &row))
	{
		version = schema_row_int(row, SCHEMA_VERSION);
		id = schema_row_int(row, SCHEMA_ID);
		if (id != latest_id)
			check_version(check, parse_row(check, row), new, version);
		MemoryContextReset(scratch);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

static void
check_definition(const Check *check, const char *format, const text *definition)
{
	const AvroType *new = parse(check, format, text_to_cstring(definition), 0);
	Check older = *check;
	Datum row;

	if (new == NULL || check->level == LEVEL_NONE || !schema_find_latest(check->subject, &row))
		return;
	older.latest = parse_row(check, row);
	if (check->level->transitive)
		check_older_versions(&older, new, schema_row_int(row, SCHEMA_ID));
	check_version(check, older.latest, new, schema_row_int(row, SCHEMA_VERSION));
}

void
schema_enforce_level(const SchemaEntry *entry, int32 version)
{
	Check check = {entry->subject, level_of(entry->subject)};

	if (check.level == LEVEL_NONE)
		return;
	if (version < schema_max_version(entry->subject))
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		         errmsg("argument \"version\" must be above %d, the latest version of subject \"%s\"",
		                schema_max_version(entry->subject), text_to_cstring(entry->subject)),
		         errdetail("The compatibility level %s checks a version against those before it.", check.level->name),
		         errhint("Register the versions in ascending order, or set the level to none while you add "
		                 "this one.")));
	check_definition(&check, text_to_cstring(entry->format), entry->definition);
}

/* As acemq._is_too_large_to_parse(), which says why. */
static bool
is_too_large_to_parse(const char *definition)
{
	int count = 0;

	for (const char *at = definition; *at != '\0'; at++)
		count += *at == '[' || *at == '{' || *at == ',';
	return count > MAX_PARSED_VALUES;
}

/* NULL if the definition cannot be compared as JSON. */
static Jsonb *
content_of(const char *definition)
{
	return is_too_large_to_parse(definition) ? NULL : avro_definition_json(definition);
}

int32
schema_reverted_version(const SchemaEntry *entry)
{
	Jsonb *new;
	ListCell *cell;

	if (!schema_format_is_avro(text_to_cstring(entry->format)) ||
	    (new = content_of(text_to_cstring(entry->definition))) == NULL)
		return 0;
	foreach (cell, schema_find_recent(entry->subject))
	{
		Datum row = PointerGetDatum(lfirst(cell));
		Jsonb *old = content_of(schema_row_text(row, SCHEMA_DEFINITION));

		if (old != NULL && compareJsonbContainers(&old->root, &new->root) == 0)
			return foreach_current_index(cell) > 0 ? schema_row_int(row, SCHEMA_VERSION) : 0;
	}
	return 0;
}

Datum
acemq_schema_check(PG_FUNCTION_ARGS)
{
	text *subject = schema_subject_arg(fcinfo, 0);
	text *definition = schema_definition_arg(fcinfo, 1);
	const Level *level = PG_ARGISNULL(2) ? level_of(subject) : level_named(text_to_cstring(PG_GETARG_TEXT_PP(2)));

	InitMaterializedSRF(fcinfo, 0);
	check_definition(&(Check){subject, level, (ReturnSetInfo *) fcinfo->resultinfo}, "avro", definition);
	return (Datum) 0;
}
