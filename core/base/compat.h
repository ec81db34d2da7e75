/*
 * compat.h
 *		Every difference between the PostgreSQL versions we support (15 to 19).
 *		PG_VERSION_NUM appears nowhere else.
 *
 * May depend on: nothing of ours.
 */
#ifndef ACEMQ_COMPAT_H
#define ACEMQ_COMPAT_H

#include "postgres.h"

#if PG_VERSION_NUM < 150000
#error "acemq needs PostgreSQL 15 or later"
#endif

#if PG_VERSION_NUM >= 160000
#include "varatt.h"
#endif

/* Infinite intervals came with 17. */
#if PG_VERSION_NUM < 170000
#define INTERVAL_NOT_FINITE(interval) ((void) (interval), false)
#endif

/* 17 can fill a lexer that the caller owns; identity sequences are found from the open table. */
#if PG_VERSION_NUM >= 170000
#define compat_json_lexer(json, len, encoding)  makeJsonLexContextCstringLen(NULL, json, len, encoding, false)
#define compat_json_unescaping_lexer(json, len) makeJsonLexContextCstringLen(NULL, json, len, PG_UTF8, true)
#define compat_identity_sequence(rel, attnum)   getIdentitySequence(rel, attnum, true)
#else
#define compat_json_lexer(json, len, encoding)                                                                         \
	makeJsonLexContextCstringLen(unconstify(char *, json), len, encoding, false)
#define compat_json_unescaping_lexer(json, len) makeJsonLexContextCstringLen(json, len, PG_UTF8, true)
#define compat_identity_sequence(rel, attnum)   getIdentitySequence(RelationGetRelid(rel), attnum, true)
#endif

/* Up to 17 it is called pg_attribute_noreturn() and may stand behind a declaration too. */
#if PG_VERSION_NUM < 180000
#define pg_noreturn pg_attribute_noreturn()
#endif

/* In 18 a NOT NULL may be one that older rows need not fulfil: such a column is neither. */
#if PG_VERSION_NUM >= 180000
#define compat_never_null(desc, i) (TupleDescCompactAttr(desc, i)->attnullability == ATTNULLABLE_VALID)
#else
#define compat_never_null(desc, i) (TupleDescAttr(desc, i)->attnotnull)
#endif
#define compat_null_rule_is(desc, i, not_null)                                                                         \
	((not_null) ? compat_never_null(desc, i) : !TupleDescAttr(desc, i)->attnotnull)

/* 18 lets a module tell its name and version. */
#if PG_VERSION_NUM >= 180000
#define compat_module_magic PG_MODULE_MAGIC_EXT(.name = "acemq", .version = ACEMQ_VERSION)
#else
#define compat_module_magic PG_MODULE_MAGIC
#endif

/* 16 has one ownership check for all kinds of objects. */
#if PG_VERSION_NUM >= 160000
#define compat_owns_database(database) object_ownercheck(DatabaseRelationId, database, GetUserId())
#else
#define compat_owns_database(database) pg_database_ownercheck(database, GetUserId())
#endif

/* 16 separates the right to SET ROLE from membership. */
#if PG_VERSION_NUM >= 160000
#define compat_check_can_set_role(member, role) check_can_set_role(member, role)
#else
#define compat_check_can_set_role(member, role) check_is_member_of_role(member, role)
#endif

/* From 17 the test for a lock can include the stronger modes. */
#if PG_VERSION_NUM >= 170000
#define compat_lock_held_by_me(tag, mode) LockHeldByMe(tag, mode, false)
#else
#define compat_lock_held_by_me(tag, mode) LockHeldByMe(tag, mode)
#endif

/* 17 derives a PGPROC's number from its address, and 19 finds a prepared transaction by its full id. */
#if PG_VERSION_NUM >= 170000
#define compat_proc_number(proc) GetNumberFromPGProc(proc)
#else
#define compat_proc_number(proc) ((proc)->pgprocno)
#endif
#if PG_VERSION_NUM >= 190000
#define compat_prepared_proc(fxid) TwoPhaseGetDummyProc(fxid, false)
#else
#define compat_prepared_proc(fxid) TwoPhaseGetDummyProc(XidFromFullTransactionId(fxid), false)
#endif

/* From 17 a wait event set belongs to a resource owner (none: the session) and an extension names its waits. */
#if PG_VERSION_NUM >= 170000
#define compat_wait_event_set(nevents) CreateWaitEventSet(NULL, nevents)
#define compat_wait_event(name)        WaitEventExtensionNew(name)
#else
#define compat_wait_event_set(nevents) CreateWaitEventSet(TopMemoryContext, nevents)
#define compat_wait_event(name)        PG_WAIT_EXTENSION
#endif

/* 16 can leave out indexes that an update need not touch. */
#if PG_VERSION_NUM >= 160000
#define CompatUpdateIndexes       TU_UpdateIndexes
#define COMPAT_UPDATE_ALL_INDEXES TU_All
#define COMPAT_UPDATE_NO_INDEXES  TU_None
#else
#define CompatUpdateIndexes       bool
#define COMPAT_UPDATE_ALL_INDEXES true
#define COMPAT_UPDATE_NO_INDEXES  false
#endif
#if PG_VERSION_NUM >= 190000
#define compat_insert_index_tuples(rel, slot, estate, no_dup_err, conflict, arbiters, which)                           \
	ExecInsertIndexTuples(rel, estate,                                                                                 \
	                      ((no_dup_err) ? EIIT_NO_DUPE_ERROR : 0) |                                                    \
	                          ((which) == TU_Summarizing ? EIIT_ONLY_SUMMARIZING : 0),                                 \
	                      slot, arbiters, conflict)
#elif PG_VERSION_NUM >= 160000
#define compat_insert_index_tuples(rel, slot, estate, no_dup_err, conflict, arbiters, which)                           \
	ExecInsertIndexTuples(rel, slot, estate, false, no_dup_err, conflict, arbiters, (which) == TU_Summarizing)
#else
#define compat_insert_index_tuples(rel, slot, estate, no_dup_err, conflict, arbiters, which)                           \
	ExecInsertIndexTuples(rel, slot, estate, false, no_dup_err, conflict, arbiters)
#endif

/* 18 knows deferrable primary keys. */
#if PG_VERSION_NUM >= 180000
#define compat_primary_key(rel) RelationGetPrimaryKeyIndex(rel, false)
#else
#define compat_primary_key(rel) RelationGetPrimaryKeyIndex(rel)
#endif

/* 18 counts index searches, and 19 takes flags. */
#if PG_VERSION_NUM >= 190000
#define compat_index_beginscan(rel, index, snapshot, nkeys) index_beginscan(rel, index, snapshot, NULL, nkeys, 0, 0)
#elif PG_VERSION_NUM >= 180000
#define compat_index_beginscan(rel, index, snapshot, nkeys) index_beginscan(rel, index, snapshot, NULL, nkeys, 0)
#else
#define compat_index_beginscan(rel, index, snapshot, nkeys) index_beginscan(rel, index, snapshot, nkeys, 0)
#endif

/* In 19 scans and updates of a table take flags, and pruning pins a page of the visibility map. */
#if PG_VERSION_NUM >= 190000
#define compat_table_beginscan(rel, snapshot) table_beginscan(rel, snapshot, 0, NULL, 0)
#define compat_tuple_update(rel, tid, slot, cid, failure, mode, indexes)                                               \
	table_tuple_update(rel, tid, slot, cid, 0, GetActiveSnapshot(), InvalidSnapshot, true, failure, mode, indexes)
#define compat_prune_page(rel, buffer)                                                                                 \
	do                                                                                                                 \
	{                                                                                                                  \
		Buffer map_page = InvalidBuffer;                                                                               \
		heap_page_prune_opt(rel, buffer, &map_page, false);                                                            \
		if (BufferIsValid(map_page))                                                                                   \
			ReleaseBuffer(map_page);                                                                                   \
	} while (0)
#else
#define compat_table_beginscan(rel, snapshot) table_beginscan(rel, snapshot, 0, NULL)
#define compat_tuple_update(rel, tid, slot, cid, failure, mode, indexes)                                               \
	table_tuple_update(rel, tid, slot, cid, GetActiveSnapshot(), InvalidSnapshot, true, failure, mode, indexes)
#define compat_prune_page(rel, buffer) heap_page_prune_opt(rel, buffer)
#endif

/*
 * In 19 a signal handler has a second argument to pass on, a jsonb is built in another struct (initialize it with {0}),
 * and a tuple descriptor that was filled by hand must be finalized.  Forgetting that compiles, and reads wrong values.
 */
#if PG_VERSION_NUM >= 190000
#define COMPAT_SIGNAL_ARGS            postgres_signal_arg, pg_siginfo
#define CompatJsonbState              JsonbInState
#define compat_jsonb_push(state, ...) (pushJsonbValue(state, __VA_ARGS__), (state)->result)
#else
#define COMPAT_SIGNAL_ARGS            postgres_signal_arg
#define CompatJsonbState              JsonbParseState *
#define compat_jsonb_push(state, ...) pushJsonbValue(state, __VA_ARGS__)
#define TupleDescFinalize(desc)       ((void) (desc))
#endif

/* For a definition of the function that a failed Assert() calls.  16 removed a parameter. */
#if PG_VERSION_NUM >= 160000
#define compat_exceptional_condition(condition, file, line)                                                            \
	ExceptionalCondition(const char *condition, const char *file, int line)
#else
#define compat_exceptional_condition(condition, file, line)                                                            \
	ExceptionalCondition(const char *condition, const char *errorType, const char *file, int line)
#endif

#endif /* ACEMQ_COMPAT_H */
