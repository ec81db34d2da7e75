/*
 * our_table.c
 *		The extension's tables, by name, and its version.
 *
 * May depend on: acemq.h.
 */
#include "our_table.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_proc.h"
#include "storage/sinval.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

void
our_table_missing(const char *name)
{
	ereport(ERROR, (errcode(ERRCODE_UNDEFINED_TABLE), errmsg("table \"%s.%s\" does not exist", ACEMQ_SCHEMA, name),
	                errhint("Run CREATE EXTENSION %s in this database, or after an upgrade ALTER EXTENSION %s UPDATE.",
	                        ACEMQ_EXTENSION, ACEMQ_EXTENSION)));
}

Oid
our_table_id(const char *name)
{
	Oid schema = get_namespace_oid(ACEMQ_SCHEMA, true);
	Oid relid = OidIsValid(schema) ? get_relname_relid(name, schema) : InvalidOid;

	if (!OidIsValid(relid))
		our_table_missing(name);
	return relid;
}

/* While we wait for the lock the table may be renamed, and another one be put in its place. */
Relation
our_table_open(const char *name, LOCKMODE lock)
{
	for (;;)
	{
		uint64 invalidations = SharedInvalidMessageCounter;
		Relation rel = try_table_open(our_table_id(name), lock);

		if (rel != NULL &&
		    (invalidations == SharedInvalidMessageCounter || RelationGetRelid(rel) == our_table_id(name)))
			return rel;
		if (rel != NULL)
			table_close(rel, lock);
	}
}

Oid
our_function_id(const char *name, int nargs, const Oid *types)
{
	Oid function = GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum(name),
	                               PointerGetDatum(buildoidvector(types, nargs)),
	                               ObjectIdGetDatum(get_namespace_oid(ACEMQ_SCHEMA, false)));

	if (!OidIsValid(function))
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("cannot call acemq.%s() before the extension is updated", name),
		                errhint("Run ALTER EXTENSION acemq UPDATE.")));
	return function;
}

Oid
our_table_owner(Oid table)
{
	HeapTuple tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(table));
	Oid owner;

	if (!HeapTupleIsValid(tuple))
		return InvalidOid;
	owner = ((Form_pg_class) GETSTRUCT(tuple))->relowner;
	ReleaseSysCache(tuple);
	return owner;
}

/* pg_extension has no syscache by oid in all supported versions. */
char *
our_extension_version(Oid extension)
{
	Relation rel = table_open(ExtensionRelationId, AccessShareLock);
	HeapTuple tuple = get_catalog_object_by_oid(rel, Anum_pg_extension_oid, extension);
	bool isnull = true;
	Datum version = 0;

	if (HeapTupleIsValid(tuple))
		version = heap_getattr(tuple, Anum_pg_extension_extversion, RelationGetDescr(rel), &isnull);
	table_close(rel, AccessShareLock);
	return isnull ? NULL : TextDatumGetCString(version);
}
