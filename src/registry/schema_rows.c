/*
 * schema_rows.c
 *		Looking for rows of acemq.schema_registry.
 *
 * The table is read through its indexes directly.  Registering what is known
 * already is what a producer does at every start, or for every message, and
 * must not cost more than the SELECT it would write itself.
 *
 * May depend on: store_table.h.
 */
#include "schema_rows.h"

#include "db/store_table.h"

#include "access/htup_details.h"
#include "access/stratnum.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_index.h"
#include "executor/executor.h"
#include "funcapi.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

/* An index, and with it an order in which rows can be read. */
typedef struct ReadOrder
{
	const char *index;
	int ncolumns;
	AttrNumber columns[3];
} ReadOrder;

static const ReadOrder by_id = {"schema_registry_pkey", 1, {SCHEMA_ID}};
static const ReadOrder by_fingerprint = {"schema_registry_fingerprint", 2, {SCHEMA_SUBJECT, SCHEMA_FINGERPRINT}};
static const ReadOrder by_version = {"schema_registry_version", 3, {SCHEMA_SUBJECT, SCHEMA_VERSION, SCHEMA_ID}};

static Oid
relation_of(const char *name)
{
	Oid schema = get_namespace_oid(ACEMQ_SCHEMA, true);
	Oid relid = OidIsValid(schema) ? get_relname_relid(name, schema) : InvalidOid;

	if (!OidIsValid(relid))
		ereport(ERROR,
		        (errcode(ERRCODE_UNDEFINED_TABLE), errmsg("relation \"%s.%s\" does not exist", ACEMQ_SCHEMA, name),
		         errhint("It is part of the extension %s: put it back as CREATE EXTENSION made it.", ACEMQ_EXTENSION)));
	return relid;
}

static void
key_is_int(ScanKey key, AttrNumber column, int32 value)
{
	ScanKeyInit(key, column, BTEqualStrategyNumber, F_INT4EQ, Int32GetDatum(value));
}

/* ScanKeyInit() leaves the key with the collation of the table's columns, "C". */
static void
key_is_text(ScanKey key, AttrNumber column, text *value)
{
	ScanKeyInit(key, column, BTEqualStrategyNumber, F_TEXTEQ, PointerGetDatum(value));
}

/* The last row of a subject has to be its newest.  0 is ASC NULLS LAST. */
static bool
index_ascends(Relation index)
{
	for (int i = 0; i < index->rd_index->indnkeyatts; i++)
		if (index->rd_indoption[i] != 0)
			return false;
	return true;
}

/*
 * What each of them must have, lest we compare other columns than we mean.
 * (A predicate is not read, because that runs the functions in it.)
 */
static bool
index_is_ours(Relation index, Relation table, const ReadOrder *order)
{
	return index->rd_index->indrelid == RelationGetRelid(table) && index->rd_rel->relam == BTREE_AM_OID &&
	       index->rd_index->indisunique && index->rd_index->indisvalid &&
	       heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, NULL) &&
	       index->rd_index->indnkeyatts == order->ncolumns && index_ascends(index) &&
	       memcmp(index->rd_index->indkey.values, order->columns, order->ncolumns * sizeof(AttrNumber)) == 0;
}

/* After the lock the name is looked up again: REINDEX CONCURRENTLY gives it to another index. */
static Relation
open_index(const char *name)
{
	for (;;)
	{
		Oid index = relation_of(name);

		LockRelationOid(index, AccessShareLock);
		if (relation_of(name) == index)
			return index_open(index, NoLock);
		UnlockRelationOid(index, AccessShareLock);
	}
}

static void
scan_open(SchemaScan *scan, const ReadOrder *order, int nkeys, ScanKey keys)
{
	scan->table = store_table_open(&store_schema_registry, AccessShareLock);
	scan->index = open_index(order->index);
	if (!index_is_ours(scan->index, scan->table, order))
		store_table_refuse(&store_schema_registry);
	scan->snapshot = RegisterSnapshot(GetLatestSnapshot());
	scan->scan = systable_beginscan_ordered(scan->table, scan->index, scan->snapshot, nkeys, keys);
}

static void
scan_close(SchemaScan *scan, LOCKMODE given_back)
{
	systable_endscan_ordered(scan->scan);
	UnregisterSnapshot(scan->snapshot);
	index_close(scan->index, given_back);
	table_close(scan->table, given_back);
}

/*
 * What was found is a copy, so the locks go at once: whoever registers a schema
 * next waits for a stronger one, and must not hold a weaker one meanwhile.
 */
static void
look_close(SchemaScan *scan)
{
	scan_close(scan, AccessShareLock);
}

/* Large definitions have not been fetched yet: the locks are kept, as those of a SELECT are. */
void
schema_versions_close(SchemaScan *scan)
{
	scan_close(scan, NoLock);
}

void
schema_versions_open(SchemaScan *scan, text *subject)
{
	ScanKeyData key;

	key_is_text(&key, SCHEMA_SUBJECT, subject);
	scan_open(scan, &by_version, 1, &key);
}

bool
schema_versions_next(SchemaScan *scan, Datum *values, bool *isnull)
{
	HeapTuple tuple = systable_getnext_ordered(scan->scan, ForwardScanDirection);

	if (tuple != NULL)
		heap_deform_tuple(tuple, RelationGetDescr(scan->table), values, isnull);
	return tuple != NULL;
}

/*
 * Not a copy of the stored row: one that is older than a column that the owner
 * has added does not have it.  A large definition is not fetched from where it is
 * kept if the caller has the same bytes: that would cost more than the rest.
 */
static Datum
row_as_value(HeapTuple tuple, TupleDesc desc, text *definition)
{
	Datum *values = palloc(desc->natts * sizeof(Datum));
	bool *isnull = palloc(desc->natts * sizeof(bool));

	heap_deform_tuple(tuple, desc, values, isnull);
	if (definition != NULL)
		values[SCHEMA_DEFINITION - 1] = PointerGetDatum(definition);
	return HeapTupleGetDatum(heap_form_tuple(desc, values, isnull));
}

/* The last row in the order of the index, as a value. */
static bool
find_last(const ReadOrder *order, int nkeys, ScanKey keys, Datum *row)
{
	SchemaScan scan;
	HeapTuple tuple;

	scan_open(&scan, order, nkeys, keys);
	tuple = systable_getnext_ordered(scan.scan, BackwardScanDirection);
	if (tuple != NULL)
		*row = row_as_value(tuple, RelationGetDescr(scan.table), NULL);
	look_close(&scan);
	return tuple != NULL;
}

/* One of its columns only, which spares a large definition the way out of its own table. */
static int32
find_last_int(const ReadOrder *order, int nkeys, ScanKey keys, AttrNumber column)
{
	SchemaScan scan;
	HeapTuple tuple;
	int32 value = 0;
	bool isnull;

	scan_open(&scan, order, nkeys, keys);
	tuple = systable_getnext_ordered(scan.scan, BackwardScanDirection);
	if (tuple != NULL)
		value = DatumGetInt32(heap_getattr(tuple, column, RelationGetDescr(scan.table), &isnull));
	look_close(&scan);
	return value;
}

bool
schema_find_id(int32 id, Datum *row)
{
	ScanKeyData key;

	key_is_int(&key, SCHEMA_ID, id);
	return find_last(&by_id, 1, &key, row);
}

bool
schema_find_latest(text *subject, Datum *row)
{
	ScanKeyData key;

	key_is_text(&key, SCHEMA_SUBJECT, subject);
	return find_last(&by_version, 1, &key, row);
}

bool
schema_find_entry(const SchemaEntry *entry, Datum *row)
{
	ScanKeyData keys[2];
	SchemaScan scan;
	HeapTuple tuple;

	key_is_text(&keys[0], SCHEMA_SUBJECT, entry->subject);
	key_is_text(&keys[1], SCHEMA_FINGERPRINT, entry->fingerprint);
	scan_open(&scan, &by_fingerprint, 2, keys);
	tuple = systable_getnext_ordered(scan.scan, ForwardScanDirection);
	if (tuple != NULL)
		*row = row_as_value(tuple, RelationGetDescr(scan.table), entry->definition);
	look_close(&scan);
	return tuple != NULL;
}

int32
schema_max_id(void)
{
	return find_last_int(&by_id, 0, NULL, SCHEMA_ID);
}

int32
schema_max_version(text *subject)
{
	ScanKeyData key;

	key_is_text(&key, SCHEMA_SUBJECT, subject);
	return find_last_int(&by_version, 1, &key, SCHEMA_VERSION);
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
