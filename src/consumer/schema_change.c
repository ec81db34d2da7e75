/*
 * schema_change.c
 *		Lets a handler process notice DDL that outdates what its session has cached.
 *
 * PL/pgSQL keeps the types of variables and record fields for the life of a
 * session, and other languages keep more.  Cache invalidations cannot say when
 * that is outdated: temporary tables and autovacuum send them too, and their
 * queue overflows.  So the session that runs the DDL counts its commit in shared
 * memory, before it releases its locks.  COMMIT PREPARED runs no callback; a
 * prepared transaction invalidates a view of ours instead.
 */
#include "schema_change.h"

#include "shared/shmem.h"

#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

/*
 * PostgreSQL follows new tables and replaced functions by itself, with few
 * exceptions.  A session outlives those until it is this old, so that a stream
 * of them does not cost a process per message.
 */
#define MIN_SESSION_MS 1000

static object_access_hook_type next_hook;

/* In this transaction. */
static bool changed_code; /* functions, new tables */
static bool changed_types;
static bool changed_defaults; /* ALTER ROLE or ALTER DATABASE ... SET, which reach other databases */

/* In a handler process. */
static ConsumerStatsTable *shared;
static uint32 code_at_start;
static uint32 types_at_start;
static bool prepared_change_seen;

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

/* The object access hook. */
static void
note_change(ObjectAccessType access, Oid catalog, Oid id, int column, void *detail)
{
	if (next_hook != NULL)
		next_hook(access, catalog, id, column, detail);
	if (!is_ddl(access, detail))
		return;

	if (catalog == ProcedureRelationId)
		changed_code = true;
	else if (catalog == RelationRelationId && access == OAT_POST_CREATE && column == 0)
		changed_code |= has_shared_row_type(id, true);
	else if (catalog == RelationRelationId)
		changed_types |= has_shared_row_type(id, false);
	else if (catalog == TypeRelationId && access != OAT_POST_CREATE)
		changed_types |= !isAnyTempNamespace(GetSysCacheOid1(TYPEOID, Anum_pg_type_typnamespace, ObjectIdGetDatum(id)));
	else if (catalog == NamespaceRelationId && access == OAT_POST_ALTER)
		changed_types = true;
	else if (catalog == DbRoleSettingRelationId)
		changed_defaults = true;
}

/* The view whose invalidation stands for a prepared change, or InvalidOid. */
static Oid
marker_view(void)
{
	return get_relname_relid("consumers", get_namespace_oid(ACEMQ_SCHEMA, true));
}

/* The transaction callback. */
static void
announce(XactEvent event, void *argument)
{
	if (!(changed_code || changed_types || changed_defaults) || event == XACT_EVENT_PRE_COMMIT)
		return;
	if (event == XACT_EVENT_PRE_PREPARE && OidIsValid(marker_view()))
		CacheInvalidateRelcacheByRelid(marker_view());
	for (int i = 0; event == XACT_EVENT_COMMIT && i < acemq_shared->nslots; i++)
	{
		ConsumerStatsTable *table = &acemq_shared->slots[i].consumers;

		if (changed_defaults || acemq_shared->slots[i].database == MyDatabaseId)
			pg_atomic_fetch_add_u32(changed_types || changed_defaults ? &table->type_changes : &table->code_changes, 1);
	}
	changed_code = changed_types = changed_defaults = false;
}

void
schema_change_init(void)
{
	next_hook = object_access_hook;
	object_access_hook = note_change;
	RegisterXactCallback(announce, NULL);
}

void
schema_change_watch(Oid database)
{
	AcemqSlot *slot = acemq_slot_of(database);

	if (slot == NULL)
		elog(FATAL, "the database of this handler process is no longer served");
	shared = &slot->consumers;
	code_at_start = pg_atomic_read_u32(&shared->code_changes);
	types_at_start = pg_atomic_read_u32(&shared->type_changes);
}

/* The relation cache callback. */
static void
note_invalidation(Datum marker, Oid relation)
{
	prepared_change_seen |= relation == DatumGetObjectId(marker);
}

void
schema_change_watch_prepared(void)
{
	CacheRegisterRelcacheCallback(note_invalidation, ObjectIdGetDatum(marker_view()));
}

/* A prepared change may be of either kind. */
static bool
types_have_changed(void)
{
	return prepared_change_seen || pg_atomic_read_u32(&shared->type_changes) != types_at_start;
}

bool
schema_has_changed(void)
{
	return types_have_changed() || pg_atomic_read_u32(&shared->code_changes) != code_at_start;
}

bool
schema_needs_new_session(void)
{
	return types_have_changed() ||
	       (schema_has_changed() &&
	        TimestampDifferenceExceeds(MyStartTimestamp, GetCurrentTimestamp(), MIN_SESSION_MS));
}
