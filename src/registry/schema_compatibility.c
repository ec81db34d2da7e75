/*
 * schema_compatibility.c
 *		What sql/common/registry/schema_levels.sql needs in C: the table of levels, and Avro's comparison.
 */
#include "schema_compatibility.h"

#include "avro/avro.h"
#include "db/as_owner.h"
#include "db/our_table.h"
#include "db/saved_plan.h"

#include "access/table.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(acemq_schema_level);
PG_FUNCTION_INFO_V1(acemq_schema_store_level);
PG_FUNCTION_INFO_V1(acemq_avro_problems);

#define MAX_PARSED_VALUES 2000000

/* Run a statement on the table of levels, as its owner and with a fresh snapshot; the level that it returns. */
static Datum
query_level(SavedPlan *statement, Datum *values, LOCKMODE lock)
{
	Relation table = our_table_open(SCHEMA_LEVEL_TABLE, lock);
	MemoryContext caller = CurrentMemoryContext;
	const char *name;
	AsOwner save;

	as_owner_begin_of(&save, table);
	table_close(table, NoLock);
	SPI_connect();
	saved_plan_run_fresh(statement, values, NULL, lock == AccessShareLock);
	MemoryContextSwitchTo(caller);
	name = SPI_processed > 0 ? spi_text(0, 1) : NULL;
	SPI_finish();
	as_owner_end(&save);
	return CStringGetTextDatum(name != NULL ? name : "none");
}

static Datum
level_of(Datum subject)
{
	static SavedPlan select = {"SELECT level::text FROM acemq." SCHEMA_LEVEL_TABLE " WHERE subject = $1", 1, {TEXTOID}};

	return query_level(&select, &subject, AccessShareLock);
}

Datum
acemq_schema_level(PG_FUNCTION_ARGS)
{
	return level_of(PG_GETARG_DATUM(0));
}

void
schema_require_level(const SchemaEntry *entry, int32 version)
{
	Datum subject = PointerGetDatum(entry->subject);

	if (strcmp(TextDatumGetCString(level_of(subject)), "none") != 0)
		OidFunctionCall4Coll(our_function_id("_schema_require_level", 4, (Oid[]){TEXTOID, TEXTOID, TEXTOID, INT4OID}),
		                     DEFAULT_COLLATION_OID, subject, PointerGetDatum(entry->format),
		                     PointerGetDatum(entry->definition), Int32GetDatum(version));
}

Datum
acemq_schema_store_level(PG_FUNCTION_ARGS)
{
	static SavedPlan upsert = {"INSERT INTO acemq." SCHEMA_LEVEL_TABLE " (subject, level) VALUES ($1, $2)"
	                           " ON CONFLICT (subject) DO UPDATE SET level = excluded.level RETURNING level::text",
	                           2,
	                           {TEXTOID, TEXTOID}};

	(void) query_level(&upsert, (Datum[]){PG_GETARG_DATUM(0), PG_GETARG_DATUM(1)}, RowExclusiveLock);
	PG_RETURN_VOID();
}

/* The arguments of acemq._avro_problems().  The last two are in the order of its directions. */
enum
{
	AVRO_DEFINITION,
	AVRO_OTHER,
	AVRO_LATEST,
	AVRO_BACKWARD,
	AVRO_FORWARD
};

static void
report(FunctionCallInfo fcinfo, int direction, const char *path, const char *problem, const char *hint)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	Datum values[] = {Int32GetDatum(direction), CStringGetTextDatum(path != NULL ? path : "$"),
	                  CStringGetTextDatum(problem), hint != NULL ? CStringGetTextDatum(hint) : 0};

	tuplestore_putvalues(result->setResult, result->setDesc, values,
	                     (bool[]){direction == 0, false, false, hint == NULL});
}

/* NULL if the argument is null or invalid.  An invalid latest version is reported when its own turn comes. */
static const AvroType *
parse(FunctionCallInfo fcinfo, int n, bool strict)
{
	MemoryContext caller = CurrentMemoryContext;
	const AvroType *volatile type = NULL;

	if (PG_ARGISNULL(n))
		return NULL;
	PG_TRY();
	{
		type = avro_parse(text_to_cstring(PG_GETARG_TEXT_PP(n)), strict);
	}
	PG_CATCH();
	{
		ErrorData *error = avro_catch(caller);

		if (n != AVRO_LATEST)
			report(fcinfo, 0, error->column_name, error->message, error->hint);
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
Datum
acemq_avro_problems(PG_FUNCTION_ARGS)
{
	const AvroType *new;
	const AvroType *old;

	InitMaterializedSRF(fcinfo, 0);
	new = parse(fcinfo, AVRO_DEFINITION, PG_ARGISNULL(AVRO_OTHER));
	old = new != NULL ? parse(fcinfo, AVRO_OTHER, false) : NULL;
	for (int n = AVRO_BACKWARD; n <= AVRO_FORWARD && old != NULL; n++)
	{
		List *problems = PG_GETARG_BOOL(n) ? problems_between(old, new, n == AVRO_BACKWARD) : NIL;
		const AvroType *latest = problems != NIL ? parse(fcinfo, AVRO_LATEST, false) : NULL;
		ListCell *cell;

		if (latest != NULL)
			problems = avro_added_problems(problems, problems_between(old, latest, n == AVRO_BACKWARD));
		foreach (cell, problems)
		{
			const AvroProblem *problem = lfirst(cell);

			report(fcinfo, n - AVRO_BACKWARD + 1, problem->path, problem->text, NULL);
		}
	}
	return (Datum) 0;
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
