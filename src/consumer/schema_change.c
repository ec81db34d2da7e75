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
 */
#include "schema_change.h"

#include "base/compat.h"
#include "shared/shmem.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

/*
 * PostgreSQL follows new tables and replaced functions by itself, with few
 * exceptions.  A session outlives those until it is this old, so that a stream
 * of them does not cost a process per message.
 */
#define MIN_SESSION_MS 1000

typedef struct PendingChange
{
	Oid database; /* InvalidOid: all */
	SchemaChange change;
} PendingChange;

static object_access_hook_type next_hook;
static List *pending; /* the changes of this transaction, in its memory */

/* In a handler process. */
static ConsumerStatsTable *shared;
static Oid session_role;
static uint32 changes_read;
static bool code_changed;  /* since the session began: functions, new tables */
static bool types_changed; /* anything else that it may have cached */

/* Since the present call began. */
static struct
{
	List *functions_run; /* these lists are of OIDs, in TopMemoryContext */
	List *changed_functions;
	List *changed_relations;
	bool consumers_changed;
	bool unknown_change;
} call;

/* ---- in the session that runs DDL ---- */

/* Announce a change if this transaction commits. */
static void
add_pending(Oid database, SchemaChangeKind kind, Oid object)
{
	PendingChange entry = {database, {kind, object}};
	MemoryContext caller;

	if (pending != NIL && memcmp(llast(pending), &entry, sizeof(entry)) == 0)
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

/* The catalog cache does not show a function that the current command has created. */
static bool
is_temporary_function(Oid id)
{
	Relation catalog = table_open(ProcedureRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple row;
	bool result;

	ScanKeyInit(&key, Anum_pg_proc_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(id));
	scan = systable_beginscan(catalog, ProcedureOidIndexId, true, SnapshotSelf, 1, &key);
	row = systable_getnext(scan);
	result = HeapTupleIsValid(row) && isAnyTempNamespace(((Form_pg_proc) GETSTRUCT(row))->pronamespace);
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return result;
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

	if (catalog == ProcedureRelationId && !is_temporary_function(id))
		add_pending(MyDatabaseId, CHANGE_FUNCTION, id);
	else if (catalog == RelationRelationId && has_shared_row_type(id, is_new))
		add_pending(MyDatabaseId, is_new ? CHANGE_NEW_RELATION : CHANGE_RELATION, id);
	else if (catalog == TypeRelationId && !is_new &&
	         !isAnyTempNamespace(GetSysCacheOid1(TYPEOID, Anum_pg_type_typnamespace, ObjectIdGetDatum(id))))
		add_pending(MyDatabaseId, CHANGE_TYPE, id);
	else if (catalog == NamespaceRelationId && access == OAT_POST_ALTER)
		add_pending(MyDatabaseId, CHANGE_TYPE, InvalidOid);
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

/* The object access hook. */
static void
note_access(ObjectAccessType access, Oid catalog, Oid id, int column, void *detail)
{
	if (next_hook != NULL)
		next_hook(access, catalog, id, column, detail);
	if (access == OAT_FUNCTION_EXECUTE && shared != NULL && id >= FirstNormalObjectId)
		remember(&call.functions_run, id);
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

/* The transaction callback. */
static void
announce(XactEvent event, void *argument)
{
	if (pending == NIL || event == XACT_EVENT_PRE_COMMIT)
		return;
	if (event == XACT_EVENT_PRE_PREPARE && OidIsValid(marker_view()))
		CacheInvalidateRelcacheByRelid(marker_view());
	for (int i = 0; event == XACT_EVENT_COMMIT && i < acemq_shared->nslots; i++)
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

/* The relation cache callback. */
static void
note_invalidation(Datum marker, Oid relation)
{
	if (relation == DatumGetObjectId(marker))
		types_changed = call.unknown_change = true;
}

void
schema_change_watch_prepared(void)
{
	CacheRegisterRelcacheCallback(note_invalidation, ObjectIdGetDatum(marker_view()));
}

/* Note what one change means for this session and its call. */
static void
take_change(SchemaChange change)
{
	switch (change.kind)
	{
		case CHANGE_FUNCTION:
			code_changed = true;
			remember(&call.changed_functions, change.object);
			break;
		case CHANGE_NEW_RELATION:
			code_changed = true;
			remember(&call.changed_relations, change.object);
			break;
		case CHANGE_RELATION:
			types_changed = true;
			remember(&call.changed_relations, change.object);
			break;
		case CHANGE_TYPE:
			types_changed = true;
			break;
		case CHANGE_DEFAULTS:
			types_changed |= !OidIsValid(change.object) || change.object == session_role;
			break;
		case CHANGE_CONSUMERS:
			call.consumers_changed = true;
			break;
	}
}

/* Read what has been added to the shared list. */
static void
read_changes(void)
{
	SchemaChange changes[SCHEMA_CHANGES_KEPT];
	uint32 end;

	if (pg_atomic_read_u32(&shared->nchanges) == changes_read)
		return;
	LWLockAcquire(&shared->lock, LW_SHARED);
	end = pg_atomic_read_u32(&shared->nchanges);
	memcpy(changes, shared->changes, sizeof(changes));
	LWLockRelease(&shared->lock);

	if (end - changes_read > SCHEMA_CHANGES_KEPT)
		types_changed = call.unknown_change = true;
	else
		for (uint32 i = changes_read; i != end; i++)
			take_change(changes[i % SCHEMA_CHANGES_KEPT]);
	changes_read = end;
}

bool
schema_has_changed(void)
{
	read_changes();
	return types_changed || code_changed;
}

bool
schema_needs_new_session(void)
{
	return schema_has_changed() &&
	       (types_changed || TimestampDifferenceExceeds(MyStartTimestamp, GetCurrentTimestamp(), MIN_SESSION_MS));
}

bool
schema_change_begin_call(void)
{
	bool objects_changed;
	bool changed;

	read_changes();
	objects_changed = call.unknown_change || call.changed_functions != NIL || call.changed_relations != NIL;
	changed = objects_changed || call.consumers_changed;

	/* A transaction lists its changes just before it sends its invalidations, so those may be yet to come. */
	if (objects_changed)
		InvalidateSystemCaches();

	list_free(call.functions_run);
	list_free(call.changed_functions);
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

bool
schema_changed_under_call(void)
{
	ListCell *cell;

	AcceptInvalidationMessages(); /* waiting for a row lock reads none */
	read_changes();
	foreach (cell, call.changed_functions)
		if (list_member_oid(call.functions_run, lfirst_oid(cell)))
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
