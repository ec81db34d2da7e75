/*
 * dead_letter.c
 *		The extension's way into acemq.dead_letter.
 *
 * The logic is in sql/common/failure/dead_letter.sql, which the plain install shares.
 */
#include "dead_letter.h"

#include "db/saved_plan.h"
#include "db/store_table.h"
#include "host/held_store.h"
#include "message/content.h"

#include "access/genam.h"
#include "access/relscan.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

static const StoreTable consumer_table = {"consumer", .of_superuser = true};
static const StoreTable dead_letter_table = {"dead_letter", .of_superuser = true};

/* For dead_letter_settle(), which would spend a quarter of its time on looking these up. */
static struct
{
	Oid table; /* InvalidOid: both have to be looked up */
	Oid key_index;
} known;

static bool
uses_table(const pg_uuid_t *consumer)
{
	static SavedPlan statement = {"SELECT FROM acemq.consumer WHERE id = $1 AND dead_letters = 'table'", 1, {UUIDOID}};
	Datum id = UUIDPGetDatum(consumer);
	AsOwner save;
	bool result;

	store_table_as_owner(&consumer_table, AccessShareLock, &save);
	result = saved_plan_run(&statement, &id, NULL) > 0;
	as_owner_end(&save);
	return result;
}

/* The message as acemq.message.  No store outside the database is asked, because that may be what has failed. */
static Datum
read_message(const Copy *letter)
{
	Content content;

	content_open(letter->message, &content);
	if (letter->suspect)
		content_parse_if_small(letter->message, &content);
	else
		content_parse(letter->message, &content);
	content.body = wire_bytes("");
	return message_value(letter->message, &content, letter->queue, false);
}

static Datum
bytes_datum(WireBytes bytes)
{
	return PointerGetDatum(cstring_to_text_with_len(bytes.data, bytes.len));
}

/* The statement is not saved, because the OID of acemq.message changes if the extension is created again. */
static bool
insert_row(const Copy *letter)
{
	Oid types[] = {UUIDOID, TEXTOID, message_type(), TEXTOID, TEXTOID, TEXTOID, BYTEAOID, BYTEAOID, TEXTOID, TEXTOID};
	Datum values[] = {UUIDPGetDatum(letter->consumer),
	                  CStringGetTextDatum(letter->kind == COPY_PARKED ? "parked" : "dead_lettered"),
	                  read_message(letter),
	                  CStringGetTextDatum(letter->error),
	                  CStringGetTextDatum(unpack_sql_state(letter->sqlerrcode)),
	                  CStringGetTextDatum(letter->context != NULL ? letter->context : ""),
	                  bytes_datum(letter->properties),
	                  bytes_datum(letter->message->body),
	                  letter->key != NULL ? PointerGetDatum(letter->key) : CStringGetTextDatum(""),
	                  CStringGetTextDatum(letter->facts)};
	AsOwner save;
	bool added;

	store_table_as_owner(&dead_letter_table, RowExclusiveLock, &save);
	if (SPI_execute_with_args(
	        "SELECT acemq._dead_letter_add($1, $2, $3, $4, nullif($5, '00000'), nullif($6, ''), $7, $8,"
	        " nullif($9, ''), $10::jsonb)",
	        lengthof(types), types, values, NULL, false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not store a dead letter");
	added = spi_bool(0, 1);
	as_owner_end(&save);
	return added;
}

bool
dead_letter_add(const Copy *letter)
{
	bool added;

	SPI_connect();
	added = (letter->needs_row || uses_table(letter->consumer)) && insert_row(letter);
	SPI_finish();
	return added;
}

void
held_store_write(const pg_uuid_t *consumer, const char *request, WireBytes bytes)
{
	static SavedPlan statement = {"SELECT acemq._held_write($1, $2::jsonb, $3, '')", 3, {UUIDOID, TEXTOID, BYTEAOID}};
	Datum values[] = {UUIDPGetDatum(consumer), CStringGetTextDatum(request), bytes_datum(bytes)};
	AsOwner save;

	SPI_connect();
	store_table_as_owner(&dead_letter_table, RowExclusiveLock, &save);
	(void) saved_plan_run(&statement, values, NULL);
	as_owner_end(&save);
	SPI_finish();
}

/* For CacheRegisterRelcacheCallback(). */
static void
forget_ids(Datum arg, Oid changed)
{
	if (!OidIsValid(changed) || changed == known.table || changed == known.key_index)
		known.table = InvalidOid;
}

/* Only for reading.  Taking the lock delivers the news of any change to the table. */
static Relation
open_known_table(void)
{
	static bool is_registered = false;
	Relation table;

	if (OidIsValid(known.table))
		LockRelationOid(known.table, AccessShareLock);
	if (OidIsValid(known.table))
		return table_open(known.table, NoLock);

	if (!is_registered)
		CacheRegisterRelcacheCallback(forget_ids, (Datum) 0);
	is_registered = true;
	table = store_table_open(&dead_letter_table, AccessShareLock);
	known.key_index = get_relname_relid("dead_letter_key", RelationGetNamespace(table));
	known.table = OidIsValid(known.key_index) ? RelationGetRelid(table) : InvalidOid;
	return table;
}

/* At REPEATABLE READ, SQL cannot delete a row that is newer than the snapshot, so the call has to be repeated. */
static bool
finds_row(IndexScanDesc scan, Datum key, TupleTableSlot *row)
{
	ScanKeyData condition;
	bool found = false;

	ScanKeyInit(&condition, 1, BTEqualStrategyNumber, F_TEXTEQ, key);
	index_rescan(scan, &condition, 1, NULL, 0);
	while (index_getnext_slot(scan, ForwardScanDirection, row))
	{
		if (IsolationUsesXactSnapshot() &&
		    !table_tuple_satisfies_snapshot(scan->heapRelation, row, GetTransactionSnapshot()))
			ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			                errmsg("could not serialize access due to a concurrent dead letter of the same message"),
			                errhint("acemq repeats the call.")));
		found = true;
	}
	return found;
}

/* Looks into the index directly, because a statement would add a third to the cost of a handler's transaction. */
static bool
may_have_rows(Relation table, const ArrayBuildState *keys)
{
	Relation index;
	IndexScanDesc scan;
	TupleTableSlot *row;
	bool found = false;

	/* A healthy system has no rows, and then the size is cheaper than a lookup. */
	if (RelationGetNumberOfBlocks(table) == 0)
		return false;
	if (!OidIsValid(known.key_index))
		return true;

	index = index_open(known.key_index, AccessShareLock);
	scan = compat_index_beginscan(table, index, SnapshotSelf, 1);
	row = table_slot_create(table, NULL);
	for (int i = 0; i < keys->nelems; i++)
		found |= finds_row(scan, keys->dvalues[i], row);
	ExecDropSingleTupleTableSlot(row);
	index_endscan(scan);
	index_close(index, NoLock);
	return found;
}

/* Every handler's transaction comes here, and hardly ever finds a row. */
void
dead_letter_settle(const char *consumer, ArrayBuildState *keys)
{
	static SavedPlan statement = {"SELECT acemq._dead_letter_settle($1, $2)", 2, {TEXTOID, TEXTARRAYOID}};
	Relation table = open_known_table();

	if (may_have_rows(table, keys))
	{
		Datum values[] = {CStringGetTextDatum(consumer), makeArrayResult(keys, CurrentMemoryContext)};
		AsOwner save;

		store_table_as_owner(&dead_letter_table, AccessShareLock, &save);
		SPI_connect();
		(void) saved_plan_run_fresh(&statement, values, NULL, false);
		SPI_finish();
		as_owner_end(&save);
	}
	table_close(table, NoLock);
}
