/*
 * schema_rows.c
 *		Looking for rows of acemq.schema_registry.
 *
 * May depend on: saved_plan.h, store_table.h.
 */
#include "schema_rows.h"

#include "db/saved_plan.h"
#include "db/store_table.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/resowner.h"

#define ROWS "SELECT r.*::acemq.schema_registry FROM ONLY acemq.schema_registry r "

static SavedPlan by_id = {ROWS "WHERE id = $1", 1, {INT4OID}};
static SavedPlan by_fingerprint = {ROWS "WHERE subject = $1 AND fingerprint = $2", 2, {TEXTOID, TEXTOID}};
static SavedPlan versions = {ROWS "WHERE subject = $1 ORDER BY schema_version, id", 1, {TEXTOID}};
static SavedPlan latest = {ROWS "WHERE subject = $1 ORDER BY schema_version DESC, id DESC LIMIT 1", 1, {TEXTOID}};
static SavedPlan highest = {ROWS "ORDER BY id DESC LIMIT 1", 0, {0}};

/* Run a query as the owner and copy its rows into the current memory context. */
static List *
copy_rows(SavedPlan *query, Datum *values)
{
	MemoryContext caller = CurrentMemoryContext;
	List *rows = NIL;
	AsOwner save;
	bool isnull;

	store_table_as_owner(&store_schema_registry, AccessShareLock, &save);
	SPI_connect();
	saved_plan_run_fresh(query, values, NULL, true);
	MemoryContextSwitchTo(caller);
	for (uint64 i = 0; i < SPI_processed; i++)
		rows = lappend(rows, DatumGetPointer(datumCopy(spi_value(i, 1, &isnull), false, -1)));
	SPI_finish();
	as_owner_end(&save);
	return rows;
}

/*
 * The rollback releases the locks at once: whoever registers a schema next waits
 * for a stronger one, and must not hold a weaker one meanwhile.
 */
static List *
find_rows(SavedPlan *query, Datum *values)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	List *volatile rows = NIL;
	ErrorData *volatile error = NULL;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		rows = copy_rows(query, values);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
	}
	PG_END_TRY();
	RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	if (error != NULL)
		ReThrowError(error);
	return rows;
}

static bool
find_row(SavedPlan *query, Datum *values, Datum *row)
{
	List *rows = find_rows(query, values);

	if (rows != NIL)
		*row = PointerGetDatum(linitial(rows));
	return rows != NIL;
}

bool
schema_find_id(int32 id, Datum *row)
{
	return find_row(&by_id, (Datum[]){Int32GetDatum(id)}, row);
}

bool
schema_find_latest(text *subject, Datum *row)
{
	return find_row(&latest, (Datum[]){PointerGetDatum(subject)}, row);
}

bool
schema_find_entry(const SchemaEntry *entry, Datum *row)
{
	return find_row(&by_fingerprint, (Datum[]){PointerGetDatum(entry->subject), PointerGetDatum(entry->fingerprint)},
	                row);
}

List *
schema_find_versions(text *subject)
{
	return find_rows(&versions, (Datum[]){PointerGetDatum(subject)});
}

int32
schema_max_id(void)
{
	Datum row;

	return find_row(&highest, NULL, &row) ? schema_row_int(row, SCHEMA_ID) : 0;
}

int32
schema_max_version(text *subject)
{
	Datum row;

	return schema_find_latest(subject, &row) ? schema_row_int(row, SCHEMA_VERSION) : 0;
}

int32
schema_row_int(Datum row, AttrNumber column)
{
	bool isnull;

	return DatumGetInt32(GetAttributeByNum(DatumGetHeapTupleHeader(row), column, &isnull));
}

char *
schema_row_text(Datum row, AttrNumber column)
{
	bool isnull;

	return TextDatumGetCString(GetAttributeByNum(DatumGetHeapTupleHeader(row), column, &isnull));
}
