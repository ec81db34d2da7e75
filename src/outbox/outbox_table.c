/*
 * outbox_table.c
 *		The outbox table as this backend finds it.
 *
 * The owner may do to the table what owners do: add a column, an index, a
 * trigger, a rule, a policy, partition it.  Rows then have to go through the
 * executor.  Whether the table is still the one that CREATE EXTENSION made is
 * found out once and forgotten at every relcache invalidation of the table or of one of
 * its indexes, which any such change sends.
 *
 * Where we read the table ourselves, a column that has become something else
 * would be read as what it was, which can crash the server: so its types are
 * compared first.
 *
 * May depend on: as_owner.h, compat.h, our_table.h, wake.h.
 */
#include "outbox_table.h"

#include "base/compat.h"
#include "db/as_owner.h"
#include "db/our_table.h"
#include "shmem/wake.h"

#include "access/genam.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/relcache.h"

PG_FUNCTION_INFO_V1(acemq_outbox_changed);

typedef struct ColumnRule
{
	const char *name;
	Oid type;
	bool not_null;
	bool unset; /* null in a row that was just added */
} ColumnRule;

static const ColumnRule column_rules[OUTBOX_COLUMNS] = {
    [OUTBOX_ID] = {"id", INT8OID, true, false},
    [OUTBOX_CREATED_AT] = {"created_at", TIMESTAMPTZOID, true, false},
    [OUTBOX_ATTEMPTS] = {"attempts", INT4OID, true, false},
    [OUTBOX_VERSION] = {"version", INT4OID, true, false},
    [OUTBOX_PERSISTENT] = {"persistent", BOOLOID, true, false},
    [OUTBOX_CALLER_ID] = {"caller_id", BOOLOID, true, false},
    [OUTBOX_MESSAGE_ID] = {"message_id", TEXTOID, true, false},
    [OUTBOX_EXCHANGE] = {"exchange", TEXTOID, true, false},
    [OUTBOX_ROUTING_KEY] = {"routing_key", TEXTOID, true, false},
    [OUTBOX_CONTENT_TYPE] = {"content_type", TEXTOID, true, false},
    [OUTBOX_BODY] = {"body", BYTEAOID, true, false},
    [OUTBOX_HEADERS] = {"headers", JSONBOID, false, false},
    [OUTBOX_TYPE] = {"type", TEXTOID, false, false},
    [OUTBOX_ORIGIN] = {"origin", TEXTOID, false, false},
    [OUTBOX_CORRELATION_ID] = {"correlation_id", TEXTOID, false, false},
    [OUTBOX_CAUSATION_ID] = {"causation_id", TEXTOID, false, false},
    [OUTBOX_REPLY_TO] = {"reply_to", TEXTOID, false, false},
    [OUTBOX_ORDERING_KEY] = {"ordering_key", TEXTOID, false, false},
    [OUTBOX_EXPIRATION] = {"expiration", INT8OID, false, false},
    [OUTBOX_PRIORITY] = {"priority", INT2OID, false, false},
    [OUTBOX_NOT_BEFORE] = {"not_before", TIMESTAMPTZOID, false, false},
    [OUTBOX_LADDER_DUE_AT] = {"ladder_due_at", TIMESTAMPTZOID, false, false},
    [OUTBOX_NEXT_ATTEMPT_AT] = {"next_attempt_at", TIMESTAMPTZOID, false, true},
    [OUTBOX_RETIRED_AT] = {"retired_at", TIMESTAMPTZOID, false, true},
    [OUTBOX_PUBLISHED_AT] = {"published_at", TIMESTAMPTZOID, false, true},
    [OUTBOX_LEASED_UNTIL] = {"leased_until", TIMESTAMPTZOID, false, true},
    [OUTBOX_LEASED_BY] = {"leased_by", TEXTOID, false, true},
    [OUTBOX_LAST_ERROR] = {"last_error", TEXTOID, false, true},
    [OUTBOX_PROPERTIES] = {"properties", BYTEAOID, false, false},
    [OUTBOX_MANDATORY] = {"mandatory", BOOLOID, false, false},
};

static Oid outbox = InvalidOid; /* the table */
static bool shape_known = false;
static uint64 invalidations = 0; /* of any relation */
static OutboxShape shape;
static MemoryContext shape_context = NULL;

static bool
is_part_of_shape(Oid relid)
{
	int i;

	for (i = 0; i < shape.nindexes; i++)
	{
		if (shape.indexes[i].relid == relid)
			return true;
	}
	return relid == outbox;
}

/*
 * Called for every relation that changes, InvalidOid for all of them.  Each one
 * counts: what is just being looked at is not in the shape yet.
 */
static void
forget_shape(Datum arg, Oid relid)
{
	invalidations++;
	if (!OidIsValid(relid) || is_part_of_shape(relid))
		shape_known = false;
}

static bool
column_is_ours(Relation rel, OutboxColumn column)
{
	Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(rel), column);
	const ColumnRule *rule = &column_rules[column];

	return !attribute->attisdropped && strcmp(NameStr(attribute->attname), rule->name) == 0 &&
	       attribute->atttypid == rule->type && compat_null_rule_is(RelationGetDescr(rel), column, rule->not_null) &&
	       attribute->attgenerated == '\0' && (attribute->attidentity != '\0') == (column == OUTBOX_ID);
}

/* A statement trigger.  Our own statements run security-restricted, and report what they change. */
Datum
acemq_outbox_changed(PG_FUNCTION_ARGS)
{
	if (!InSecurityRestrictedOperation())
		wake_note_uncounted();
	return PointerGetDatum(NULL);
}

/* Any but the one above. */
static bool
has_other_triggers(Relation rel)
{
	return rel->trigdesc != NULL && (rel->trigdesc->numtriggers > 1 ||
	                                 strcmp(get_func_name(rel->trigdesc->triggers[0].tgfoid), "_outbox_changed") != 0);
}

/*
 * Apart from indexes, nothing has to happen at an insert but storing the row: no
 * check, trigger, rule or policy, no partition bound.  And each column is
 * where OutboxColumn has it.
 */
static bool
table_is_plain(Relation rel)
{
	TupleDesc desc = RelationGetDescr(rel);
	int i;

	if (rel->rd_rel->relkind != RELKIND_RELATION || rel->rd_rel->relam != HEAP_TABLE_AM_OID ||
	    rel->rd_rel->relpersistence != RELPERSISTENCE_PERMANENT || rel->rd_rel->relispartition)
		return false;
	if (has_other_triggers(rel) || rel->rd_rules != NULL ||
	    (rel->rd_rel->relrowsecurity && rel->rd_rel->relforcerowsecurity))
		return false;
	if (desc->natts != OUTBOX_COLUMNS || (desc->constr != NULL && desc->constr->num_check > 0))
		return false;
	for (i = 0; i < OUTBOX_COLUMNS; i++)
	{
		if (!column_is_ours(rel, i))
			return false;
	}
	return true;
}

/* NULL if there is none; it is looked for from the place on where CREATE EXTENSION has put it. */
static Form_pg_attribute
find_column(TupleDesc desc, OutboxColumn column)
{
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute attribute = TupleDescAttr(desc, (column + i) % desc->natts);

		if (!attribute->attisdropped && strcmp(NameStr(attribute->attname), column_rules[column].name) == 0)
			return attribute;
	}
	return NULL;
}

static bool
is_key_of_id(Relation rel, Relation index)
{
	return index->rd_rel->relam == BTREE_AM_OID &&
	       index->rd_index->indkey.values[0] == find_column(RelationGetDescr(rel), OUTBOX_ID)->attnum;
}

static Expr *
null_test(Relation rel, OutboxColumn column, NullTestType type)
{
	Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(rel), column);
	NullTest *test = makeNode(NullTest);

	test->arg =
	    (Expr *) makeVar(1, attribute->attnum, attribute->atttypid, attribute->atttypmod, attribute->attcollation, 0);
	test->nulltesttype = type;
	test->location = -1;
	return (Expr *) test;
}

/* Unless the caller gave it, a message's id is a generated one.  Only a consumer's copy keeps any other. */
static Expr *
has_generated_id_or_is_copy(Relation rel)
{
	Var *id = makeVar(1, OUTBOX_MESSAGE_ID + 1, TEXTOID, -1, C_COLLATION_OID, 0);
	Var *mandatory = makeVar(1, OUTBOX_MANDATORY + 1, BOOLOID, -1, InvalidOid, 0);
	Const *pattern =
	    makeConst(TEXTOID, -1, DEFAULT_COLLATION_OID, -1, CStringGetTextDatum(OUTBOX_GENERATED_ID), false, false);
	Expr *is_generated =
	    make_opclause(OID_TEXT_LIKE_OP, BOOLOID, false, (Expr *) id, (Expr *) pattern, InvalidOid, C_COLLATION_OID);
	Expr *is_not_raw =
	    make_orclause(list_make2(null_test(rel, OUTBOX_MANDATORY, IS_NULL), make_notclause((Expr *) mandatory)));
	Expr *is_copy = make_andclause(list_make2(null_test(rel, OUTBOX_PROPERTIES, IS_NOT_NULL), is_not_raw));

	return make_orclause(list_make2(is_generated, is_copy));
}

/* What is true of every row of the class, as clauses the planner can reason with. */
static List *
class_clauses(Relation rel, int row_class)
{
	Var *caller_id = makeVar(1, OUTBOX_CALLER_ID + 1, BOOLOID, -1, InvalidOid, 0);
	List *clauses = list_make2(makeBoolExpr(NOT_EXPR, list_make1(caller_id), -1), has_generated_id_or_is_copy(rel));
	int i;

	for (i = 0; i < OUTBOX_COLUMNS; i++)
	{
		if (column_rules[i].unset)
			clauses = lappend(clauses, null_test(rel, i, IS_NULL));
	}
	clauses = lappend(clauses, null_test(rel, OUTBOX_ORDERING_KEY, row_class & ROW_ORDERED ? IS_NOT_NULL : IS_NULL));
	return lappend(clauses, null_test(rel, OUTBOX_NOT_BEFORE, row_class & ROW_DELAYED ? IS_NOT_NULL : IS_NULL));
}

/* We can put an entry into it as the executor would: no expressions to compute, nothing to check later. */
static bool
index_is_simple(Relation index, const IndexInfo *info)
{
	return index->rd_rel->relam == BTREE_AM_OID && info->ii_Expressions == NIL && !index->rd_index->indisexclusion &&
	       (!info->ii_Unique || index->rd_index->indimmediate);
}

/*
 * Note which classes of rows the index holds.  Where that depends on more than
 * the class, rows of the class are for the executor.  An index that is still
 * being built gets its entries from the building.
 */
static void
add_index(OutboxShape *found, Relation rel, Relation index)
{
	OutboxIndex *entry = &found->indexes[found->nindexes];
	bool simple;
	int c;

	entry->relid = RelationGetRelid(index);
	entry->info = BuildIndexInfo(index);
	simple = index_is_simple(index, entry->info);
	memset(entry->holds, false, sizeof(entry->holds));
	found->nindexes++;
	for (c = 0; c < ROW_CLASSES && entry->info->ii_ReadyForInserts; c++)
	{
		List *clauses = class_clauses(rel, c);
		List *predicate = entry->info->ii_Predicate;

		entry->holds[c] = simple && (predicate == NIL || predicate_implied_by(predicate, clauses, false));
		if (!entry->holds[c] && (predicate == NIL || !predicate_refuted_by(predicate, clauses, true)))
			found->direct[c] = false;
	}
}

static void
look_at_indexes(OutboxShape *found, Relation rel)
{
	List *indexes = RelationGetIndexList(rel);
	ListCell *cell;

	foreach (cell, indexes)
	{
		Relation index;

		if (found->nindexes >= OUTBOX_MAX_INDEXES)
		{
			memset(found->direct, false, sizeof(found->direct));
			break;
		}
		index = index_open(lfirst_oid(cell), AccessShareLock);
		add_index(found, rel, index);
		index_close(index, AccessShareLock);
	}
	list_free(indexes);
}

/*
 * Expressions and predicates of indexes are simplified when they are read,
 * which runs the functions in them: as the owner, who has put them there.
 */
static void
look(OutboxShape *found, Relation rel)
{
	AsOwner save;
	bool plain;

	memset(found, 0, sizeof(*found));
	found->sequence = compat_identity_sequence(rel, OUTBOX_ID + 1);
	plain = OidIsValid(found->sequence) && table_is_plain(rel);
	memset(found->direct, plain, sizeof(found->direct));
	if (plain)
	{
		as_owner_begin_of(&save, rel);
		look_at_indexes(found, rel);
		as_owner_end(&save);
	}
}

/* What the look has allocated lives until the next one; that is rare. */
static void
keep_shape(const OutboxShape *found, MemoryContext context)
{
	MemoryContext old = shape_context;

	MemoryContextSetParent(context, TopMemoryContext);
	shape_context = context;
	shape = *found;
	if (old != NULL)
		MemoryContextDelete(old);
}

/*
 * What we see here is true as long as our lock is held.  After an invalidation
 * in the meantime the next call has to look again.
 *
 * A function of the owner's that runs meanwhile may add a message itself, and
 * so look as well, or fail: nothing is kept before all of it has been seen.
 */
static void
find_out_shape(Relation rel)
{
	static bool registered = false;
	uint64 before = invalidations;
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "acemq outbox table", ALLOCSET_SMALL_SIZES);
	MemoryContext caller;
	OutboxShape found;

	if (!registered)
	{
		CacheRegisterRelcacheCallback(forget_shape, (Datum) 0);
		registered = true;
	}
	caller = MemoryContextSwitchTo(context);
	look(&found, rel);
	MemoryContextSwitchTo(caller);
	keep_shape(&found, context);
	shape_known = before == invalidations;
}

/*
 * The lock comes first: invalidations are received with it, so that what is
 * known afterwards holds as long as the lock does.
 */
Relation
outbox_table_open(const OutboxShape **result)
{
	Relation rel = NULL;

	if (shape_known)
	{
		rel = try_table_open(outbox, RowExclusiveLock);
		if (rel != NULL && !shape_known)
		{
			/* It may have been renamed, and another one be in its place. */
			table_close(rel, NoLock);
			rel = NULL;
		}
	}
	if (rel == NULL)
	{
		rel = our_table_open("outbox", RowExclusiveLock);
		outbox = RelationGetRelid(rel);
		shape_known = false;
	}
	if (!shape_known)
		find_out_shape(rel);
	*result = &shape;
	return rel;
}

/* ---- its columns, by name ---- */

/* A domain is stored like the type it is over, and varchar like text. */
static bool
is_read_as(Oid type, Oid expected)
{
	Oid base = type == expected ? type : getBaseType(type);

	return base == expected || (base == VARCHAROID && expected == TEXTOID);
}

static void
check_columns(Relation rel)
{
	for (int i = 0; i < OUTBOX_COLUMNS; i++)
	{
		const ColumnRule *rule = &column_rules[i];
		Form_pg_attribute attribute = find_column(RelationGetDescr(rel), i);

		if (attribute == NULL || !is_read_as(attribute->atttypid, rule->type))
			ereport(ERROR,
			        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			         errmsg("table \"%s.outbox\" has been changed: it has no column \"%s\" of type %s", ACEMQ_SCHEMA,
			                rule->name, format_type_be(rule->type)),
			         errhint("Give its columns back the names and types with which the extension created them.")));
	}
}

void
outbox_table_lock_columns(LOCKMODE lock)
{
	Relation rel = our_table_open("outbox", lock);

	check_columns(rel);
	table_close(rel, NoLock);
}

/* Not by its name, which the owner may change. */
Relation
outbox_table_open_key(Relation rel)
{
	Relation index = NULL;

	check_columns(rel);
	if (rel->rd_rel->relkind == RELKIND_RELATION && rel->rd_rel->relam == HEAP_TABLE_AM_OID &&
	    OidIsValid(compat_primary_key(rel)))
		index = index_open(compat_primary_key(rel), AccessShareLock);
	if (index == NULL || !is_key_of_id(rel, index))
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("table \"%s.outbox\" has been changed", ACEMQ_SCHEMA),
		                errhint("Give it back the storage and the primary key with which the extension created it.")));
	return index;
}
