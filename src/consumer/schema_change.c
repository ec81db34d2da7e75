/*
 * schema_change.c
 *		Tells a handler process which migrations concern its session or its call.
 *
 * PL/pgSQL keeps the types of variables and record fields for the life of a
 * session, and other languages keep more.  And a call that began before a
 * migration goes on with its old code, or its old snapshot, on the new tables.
 *
 * Cache invalidations cannot say when either has happened: temporary tables,
 * autovacuum and the handler itself send them too, and their queue overflows.
 * So the session that runs the DDL lists the changed objects in shared memory,
 * at its commit and before it releases its locks.  COMMIT PREPARED runs no
 * callback; a prepared transaction invalidates a view of ours instead, which
 * stands for a change of everything.
 *
 * A call's locks say which relations it has used.  Nothing says which functions it
 * has used: they may be inlined, folded into constants or fired by triggers.  So
 * a change of any function concerns every call that is running.
 */
#include "schema_change.h"

#include "base/compat.h"
#include "shmem/shmem.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/twophase.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

typedef struct PendingChange
{
	Oid database; /* InvalidOid: all */
	SchemaChange change;
	bool creates; /* the relation */
} PendingChange;

static object_access_hook_type next_hook;
static List *pending; /* the changes of this transaction, in its memory */

/* In a handler process. */
static ConsumerStatsTable *shared;
static Oid session_role;
static uint32 changes_read;
static bool is_outdated;  /* since the session began, something has changed that it may have cached */
static bool has_prepared; /* a prepared transaction may hold changes */

/* Since the present call began. */
static struct
{
	List *changed_relations; /* these lists are of OIDs, in TopMemoryContext */
	List *changed_storage;
	bool consumers_changed;
	bool overflowed;     /* the queue of invalidations */
	bool unknown_change; /* of something that any call may have used */
} call;

/* ---- in the session that runs DDL ---- */

static bool
is_same_change(const PendingChange *a, const PendingChange *b)
{
	return a->database == b->database && a->change.kind == b->change.kind && a->change.object == b->change.object;
}

/* Announce a change if this transaction commits. */
static void
add_pending(Oid database, SchemaChangeKind kind, Oid object)
{
	PendingChange entry = {database, {kind, object}};
	MemoryContext caller;

	/* Without the preload there is no handler process to tell, and no callback that would forget the list. */
	if (acemq_shared == NULL)
		return;
	if (pending != NIL && is_same_change(llast(pending), &entry))
		return;
	caller = MemoryContextSwitchTo(TopTransactionContext);
	pending = lappend(pending, memcpy(palloc(sizeof(entry)), &entry, sizeof(entry)));
	MemoryContextSwitchTo(caller);
}

void
schema_change_note_consumers(void)
{
	add_pending(MyDatabaseId, CHANGE_CONSUMERS, InvalidOid);
}

/* Can a function's variables depend on the columns of this relation, in another session too? */
static bool
has_shared_row_type(Oid id, bool is_new)
{
	Relation relation;
	bool result;

	if (!is_new)
		return OidIsValid(get_rel_type_id(id)) && get_rel_persistence(id) != RELPERSISTENCE_TEMP;

	/* Its catalog row is not visible yet. */
	relation = RelationIdGetRelation(id);
	if (!RelationIsValid(relation))
		return false;
	result = OidIsValid(relation->rd_rel->reltype) && relation->rd_rel->relpersistence != RELPERSISTENCE_TEMP;
	RelationClose(relation);
	return result;
}

/* A copy of an object's catalog row, or NULL.  The catalog cache does not show what the current command has written. */
static HeapTuple
own_row(Relation catalog, Oid id)
{
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple row;

	ScanKeyInit(&key, get_object_attnum_oid(RelationGetRelid(catalog)), BTEqualStrategyNumber, F_OIDEQ,
	            ObjectIdGetDatum(id));
	scan = systable_beginscan(catalog, get_object_oid_index(RelationGetRelid(catalog)), true, SnapshotSelf, 1, &key);
	row = heap_copytuple(systable_getnext(scan));
	systable_endscan(scan);
	return row;
}

/* A function with a new name cannot have been called, but an overload may take over the calls of another. */
static void
note_function(Form_pg_proc function)
{
	CatCList *namesakes = SearchSysCacheList1(PROCNAMEARGSNSP, NameGetDatum(&function->proname));
	bool is_known = namesakes->n_members > 0 || SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(function->oid));

	ReleaseSysCacheList(namesakes);
	add_pending(MyDatabaseId, is_known ? CHANGE_UNKNOWN : CHANGE_NAME, InvalidOid);
}

/* A row type changes with its relation, and an array type with its element type. */
static void
note_type(Form_pg_type type, ObjectAccessType access)
{
	bool is_in_use = (type->typtype == TYPTYPE_DOMAIN && access != OAT_POST_CREATE) ||
	                 (type->typtype == TYPTYPE_ENUM && access == OAT_POST_ALTER);

	if (!OidIsValid(type->typrelid) && !IsTrueArrayType(type))
		add_pending(MyDatabaseId, is_in_use ? CHANGE_UNKNOWN : CHANGE_NAME, InvalidOid);
}

/* A cast has no schema, and is temporary if one of its types is. */
static Oid
schema_of(Relation catalog, HeapTuple row)
{
	Form_pg_cast cast = (Form_pg_cast) GETSTRUCT(row);
	bool isnull;

	if (RelationGetRelid(catalog) == CastRelationId)
		return GetSysCacheOid1(TYPEOID, Anum_pg_type_typnamespace,
		                       ObjectIdGetDatum(Max(cast->castsource, cast->casttarget)));
	return DatumGetObjectId(
	    heap_getattr(row, get_object_attnum_namespace(RelationGetRelid(catalog)), RelationGetDescr(catalog), &isnull));
}

/* Note the change of an object that an expression can refer to, unless it is temporary. */
static void
note_object(ObjectAccessType access, Oid catalog_id, Oid id)
{
	Relation catalog = table_open(catalog_id, AccessShareLock);
	HeapTuple row = own_row(catalog, id);
	bool is_shared = row != NULL && !isAnyTempNamespace(schema_of(catalog, row));

	table_close(catalog, AccessShareLock);
	if (!is_shared)
		return;
	if (catalog_id == ProcedureRelationId)
		note_function((Form_pg_proc) GETSTRUCT(row));
	else if (catalog_id == TypeRelationId)
		note_type((Form_pg_type) GETSTRUCT(row), access);
	else if ((catalog_id == CastRelationId || catalog_id == OperatorRelationId) && access != OAT_POST_CREATE)
		add_pending(MyDatabaseId, CHANGE_UNKNOWN, InvalidOid);
	else
		add_pending(MyDatabaseId, CHANGE_NAME, InvalidOid);
}

/* What it means to alter or drop a relation.  Dropping a partition concerns only the calls that have used it. */
static SchemaChangeKind
relation_change(ObjectAccessType access, Oid id)
{
	if (get_rel_relkind(id) == RELKIND_COMPOSITE_TYPE)
		return CHANGE_UNKNOWN;
	return access == OAT_DROP && get_rel_relispartition(id) ? CHANGE_STORAGE : CHANGE_RELATION;
}

/* Is this a change that a user has asked for, rather than a step of VACUUM FULL or the like? */
static bool
is_ddl(ObjectAccessType access, const void *detail)
{
	if (access == OAT_POST_CREATE)
		return !((const ObjectAccessPostCreate *) detail)->is_internal;
	if (access == OAT_POST_ALTER)
		return !((const ObjectAccessPostAlter *) detail)->is_internal;
	return access == OAT_DROP && (((const ObjectAccessDrop *) detail)->dropflags & PERFORM_DELETION_INTERNAL) == 0;
}

/* Note a change, unless no other session can depend on the object. */
static void
note_ddl(ObjectAccessType access, Oid catalog, Oid id, int column, const void *detail)
{
	bool is_new = access == OAT_POST_CREATE && column == 0;

	if (catalog == ProcedureRelationId || catalog == TypeRelationId || catalog == CastRelationId ||
	    catalog == OperatorRelationId || catalog == CollationRelationId || catalog == TSConfigRelationId ||
	    catalog == TSDictionaryRelationId)
		note_object(access, catalog, id);
	else if (catalog == RelationRelationId && has_shared_row_type(id, is_new))
	{
		add_pending(MyDatabaseId, is_new ? CHANGE_RELATION : relation_change(access, id), id);
		if (is_new)
			((PendingChange *) llast(pending))->creates = true;
	}
	else if (catalog == NamespaceRelationId && access == OAT_POST_ALTER)
		add_pending(MyDatabaseId, CHANGE_UNKNOWN, InvalidOid);
	else if (catalog == DbRoleSettingRelationId && access == OAT_POST_ALTER)
		add_pending(id, CHANGE_DEFAULTS, ((const ObjectAccessPostAlter *) detail)->auxiliary_id);
}

/* Add an OID to one of the lists of the call. */
static void
remember(List **list, Oid id)
{
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);

	*list = list_append_unique_oid(*list, id);
	MemoryContextSwitchTo(caller);
}

/* Does this give a relation rows that an older snapshot cannot see, in place of those that it can? */
static bool
replaces_storage(ObjectAccessType access, Oid catalog, const void *detail)
{
	return access == OAT_TRUNCATE ||
	       (access == OAT_POST_ALTER &&
	        (catalog == InheritsRelationId || (catalog == RelationRelationId && !is_ddl(access, detail))));
}

/* The object access hook. */
static void
note_access(ObjectAccessType access, Oid catalog, Oid id, int column, void *detail)
{
	if (next_hook != NULL)
		next_hook(access, catalog, id, column, detail);
	if (replaces_storage(access, catalog, detail) && has_shared_row_type(id, false))
		add_pending(MyDatabaseId, CHANGE_STORAGE, id);
	else if (is_ddl(access, detail))
		note_ddl(access, catalog, id, column, detail);
}

/* The view whose invalidation stands for a prepared change, or InvalidOid. */
static Oid
marker_view(void)
{
	return get_relname_relid("consumers", get_namespace_oid(ACEMQ_SCHEMA, true));
}

/* Append this transaction's changes to the list of a database. */
static void
publish(AcemqSlot *slot)
{
	ConsumerStatsTable *table = &slot->consumers;
	ListCell *cell;

	LWLockAcquire(&table->lock, LW_EXCLUSIVE);
	foreach (cell, pending)
	{
		const PendingChange *entry = lfirst(cell);

		if (!OidIsValid(entry->database) || entry->database == slot->database)
			table->changes[pg_atomic_fetch_add_u32(&table->nchanges, 1) % SCHEMA_CHANGES_KEPT] = entry->change;
	}
	LWLockRelease(&table->lock);
}

/*
 * A new partition has only ever had the columns of its parent, unlike an older table that is attached.
 * But it becomes a partition only after the hook has seen it.
 */
static void
recognize_partitions(void)
{
	List *new_partitions = NIL;
	ListCell *cell;

	foreach (cell, pending)
	{
		PendingChange *entry = lfirst(cell);

		if (entry->creates && get_rel_relispartition(entry->change.object))
			new_partitions = lappend_oid(new_partitions, entry->change.object);
		if (entry->change.kind == CHANGE_RELATION && list_member_oid(new_partitions, entry->change.object))
			entry->change.kind = CHANGE_STORAGE;
	}
	list_free(new_partitions);
}

/* The transaction callback. */
static void
announce(XactEvent event, void *argument)
{
	if (event == XACT_EVENT_PRE_COMMIT)
		recognize_partitions();
	if (pending == NIL || event == XACT_EVENT_PRE_COMMIT)
		return;
	if (event == XACT_EVENT_PRE_PREPARE)
	{
		if (OidIsValid(marker_view()))
			CacheInvalidateRelcacheByRelid(marker_view());
		pending = NIL;
		add_pending(MyDatabaseId, CHANGE_PREPARED, InvalidOid);
		return;
	}
	for (int i = 0; (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE) && i < acemq_shared->nslots; i++)
		publish(&acemq_shared->slots[i]);
	pending = NIL;
}

void
schema_change_init(void)
{
	next_hook = object_access_hook;
	object_access_hook = note_access;
	RegisterXactCallback(announce, NULL);
}

/* ---- in a handler process ---- */

void
schema_change_watch(Oid database, Oid role)
{
	AcemqSlot *slot = acemq_slot_of(database);

	if (slot == NULL)
		elog(FATAL, "the database of this handler process is no longer served");
	shared = &slot->consumers;
	session_role = role;
	changes_read = pg_atomic_read_u32(&shared->nchanges);
}

/*
 * The relation cache callback.  When the queue of invalidations has overflowed, it
 * gets InvalidOid, which may stand for the marker.
 */
static void
note_invalidation(Datum marker, Oid relation)
{
	if (relation == DatumGetObjectId(marker))
		is_outdated = call.unknown_change = true;
	else if (!OidIsValid(relation))
		call.overflowed = true;
}

/* A transaction that is prepared later is in the shared list. */
void
schema_change_watch_prepared(void)
{
	CacheRegisterRelcacheCallback(note_invalidation, ObjectIdGetDatum(marker_view()));
	if (max_prepared_xacts == 0)
		return;
	PushActiveSnapshot(GetTransactionSnapshot());
	SPI_connect();
	SPI_execute(
	    psprintf("SELECT FROM pg_catalog.pg_prepared_xact() WHERE dbid OPERATOR(pg_catalog.=) '%u'", MyDatabaseId),
	    true, 1);
	has_prepared = SPI_processed > 0;
	SPI_finish();
	PopActiveSnapshot();
}

/* Note what one change means for this session and its call. */
static void
take_change(SchemaChange change)
{
	switch (change.kind)
	{
		case CHANGE_RELATION:
			is_outdated = true;
			remember(&call.changed_relations, change.object);
			break;
		case CHANGE_STORAGE:
			remember(&call.changed_storage, change.object);
			break;
		case CHANGE_NAME:
			is_outdated = true;
			break;
		case CHANGE_UNKNOWN:
			is_outdated = call.unknown_change = true;
			break;
		case CHANGE_PREPARED:
			has_prepared = true;
			break;
		case CHANGE_DEFAULTS:
			is_outdated |= !OidIsValid(change.object) || change.object == session_role;
			break;
		case CHANGE_CONSUMERS:
			call.consumers_changed = true;
			break;
	}
}

/* Take what has been added to the shared list. */
static void
read_list(void)
{
	SchemaChange changes[SCHEMA_CHANGES_KEPT];
	uint32 end;

	LWLockAcquire(&shared->lock, LW_SHARED);
	end = pg_atomic_read_u32(&shared->nchanges);
	memcpy(changes, shared->changes, sizeof(changes));
	LWLockRelease(&shared->lock);

	if (end - changes_read > SCHEMA_CHANGES_KEPT)
		is_outdated = call.unknown_change = true;
	else
		for (uint32 i = changes_read; i != end; i++)
			take_change(changes[i % SCHEMA_CHANGES_KEPT]);
	changes_read = end;
}

/* Bring the state of the session and its call up to date. */
static void
read_changes(void)
{
	if (pg_atomic_read_u32(&shared->nchanges) != changes_read)
		read_list();
	if (call.overflowed && has_prepared)
		is_outdated = call.unknown_change = true;
}

bool
schema_has_changed(void)
{
	read_changes();
	return is_outdated;
}

bool
schema_may_explain_failure(void)
{
	return schema_has_changed() || call.changed_storage != NIL;
}

bool
schema_change_begin_call(void)
{
	bool objects_changed;
	bool changed;

	read_changes();
	objects_changed = call.unknown_change || call.changed_relations != NIL;
	changed = objects_changed || call.consumers_changed;

	/* A transaction lists its changes just before it sends its invalidations, so those may be yet to come. */
	if (objects_changed)
		InvalidateSystemCaches();

	list_free(call.changed_storage);
	list_free(call.changed_relations);
	memset(&call, 0, sizeof(call));
	return changed;
}

/* Does this transaction hold a lock of any mode on the relation? */
static bool
is_locked(Oid relation)
{
	LOCKTAG tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relation);
	for (LOCKMODE mode = AccessShareLock; mode <= MaxLockMode; mode++)
		if (compat_lock_held_by_me(&tag, mode))
			return true;
	return false;
}

/* Handlers that each truncate the same work table must not repeat each other's calls. */
static bool
has_replaced_storage(Oid relation)
{
	PendingChange own = {MyDatabaseId, {CHANGE_STORAGE, relation}};
	ListCell *cell;

	foreach (cell, pending)
		if (is_same_change(lfirst(cell), &own))
			return true;
	return false;
}

bool
schema_changed_under_call(void)
{
	ListCell *cell;

	AcceptInvalidationMessages(); /* waiting for a row lock reads none */
	read_changes();
	foreach (cell, call.changed_storage)
		if (is_locked(lfirst_oid(cell)) && !has_replaced_storage(lfirst_oid(cell)))
			return true;
	foreach (cell, call.changed_relations)
		if (is_locked(lfirst_oid(cell)))
			return true;
	return call.unknown_change;
}

bool
consumers_changed_under_call(void)
{
	read_changes();
	return call.consumers_changed;
}
