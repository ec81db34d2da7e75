/*
 * outbox_hooks.c
 *		What the SQL functions that lease, release, discard and purge messages
 *		need from C.  sql/extension/outbox/hooks.sql describes each function.
 */
#include "base/acemq.h"

#include "base/ids.h"
#include "config/guc.h"
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "fence/identity.h"
#include "outbox/outbox_insert.h"
#include "outbox/outbox_table.h"
#include "shmem/fetched.h"
#include "shmem/wake.h"
#include "wire/envelope.h"
#include "wire/ladder.h"

#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "optimizer/cost.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(acemq_on_outbox);
PG_FUNCTION_INFO_V1(acemq_outbox_add_copy);
PG_FUNCTION_INFO_V1(acemq_settle_leased);
PG_FUNCTION_INFO_V1(acemq_outbox_note);
PG_FUNCTION_INFO_V1(acemq_may_hold_lanes);
PG_FUNCTION_INFO_V1(acemq_outbox_not_fetched);
PG_FUNCTION_INFO_V1(acemq_check_may_claim);
PG_FUNCTION_INFO_V1(acemq_check_stored_headers);
PG_FUNCTION_INFO_V1(acemq_rung_for);

static bool
same_types(TupleDesc a, TupleDesc b)
{
	for (int i = 0; i < Min(a->natts, b->natts); i++)
		if (TupleDescAttr(a, i)->atttypid != TupleDescAttr(b, i)->atttypid)
			return false;
	return a->natts == b->natts;
}

/*
 * Planning costs more than running.  A plan is kept if the caller has ruled out sequential scans, because then it
 * stays good while the table grows.  Those callers have a few constant statements.
 */
static SPIPlanPtr
plan_for(char *query)
{
	static SavedPlan kept[16];
	Oid type = JSONBOID;

	for (int i = 0; i < lengthof(kept) && !enable_seqscan; i++)
	{
		if (kept[i].sql == NULL)
			kept[i] = (SavedPlan){MemoryContextStrdup(TopMemoryContext, query), 1, {JSONBOID}};
		if (strcmp(kept[i].sql, query) == 0)
			return saved_plan(&kept[i]);
	}
	return SPI_prepare(query, 1, &type);
}

Datum
acemq_on_outbox(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	char *query = text_to_cstring(PG_GETARG_TEXT_PP(0));
	Datum argument = PG_GETARG_DATUM(1);
	SPIPlanPtr plan;
	AsOwner save;

	InitMaterializedSRF(fcinfo, 0);
	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	plan = plan_for(query);
	if (SPI_execute_snapshot(plan, &argument, NULL, GetLatestSnapshot(), InvalidSnapshot, false, true, 0) < 0 ||
	    SPI_tuptable == NULL)
		elog(ERROR, "could not run \"%s\"", query);
	if (!same_types(SPI_tuptable->tupdesc, result->setDesc))
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("table \"%s.outbox\" has been changed", ACEMQ_SCHEMA),
		                errhint("Give its columns back the names and types with which the extension created them.")));
	for (uint64 i = 0; i < SPI_tuptable->numvals; i++)
		tuplestore_puttuple(result->setResult, SPI_tuptable->vals[i]);
	SPI_finish();
	as_owner_end(&save);
	return (Datum) 0;
}

Datum
acemq_settle_leased(PG_FUNCTION_ARGS)
{
	static SavedPlan lock = {"SELECT FROM acemq.outbox WHERE id = $1 AND leased_by = $2"
	                         " AND coalesce(retired_at, published_at) IS NULL FOR UPDATE",
	                         2,
	                         {INT8OID, TEXTOID}};
	static SavedPlan remove = {"DELETE FROM acemq.outbox WHERE id = $1", 1, {INT8OID}};
	static SavedPlan keep = {"UPDATE acemq.outbox SET published_at = clock_timestamp(), next_attempt_at = NULL,"
	                         " attempts = abs(attempts), leased_until = NULL, leased_by = NULL WHERE id = $1",
	                         1,
	                         {INT8OID}};
	Datum values[] = {PG_GETARG_DATUM(0), PG_GETARG_DATUM(1)};
	int64 id = PG_GETARG_INT64(0);
	bool held = false;
	AsOwner save;

	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	(void) saved_plan_run_fresh(&lock, values, NULL, false);
	if (SPI_processed > 0)
	{
		FetchedIds fetched;

		given_back_on_abort(id);
		fetched = fetched_now(false);
		held = !fetched_contains(&fetched, id);
	}
	if (held)
	{
		saved_plan_change_row(acemq_outbox_retention > 0 ? &keep : &remove, values, NULL);
		wake_note_freed(id);
		wake_note_change(-1, 0);
	}
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_BOOL(held);
}

/* The callers pass arrays without nulls. */
static const int64 *
ids_argument(FunctionCallInfo fcinfo, int *count)
{
	ArrayType *array = PG_GETARG_ARRAYTYPE_P(0);

	*count = ArrayGetNItems(ARR_NDIM(array), ARR_DIMS(array));
	if (array_contains_nulls(array))
		elog(ERROR, "array of ids contains a null");
	return (const int64 *) ARR_DATA_PTR(array);
}

Datum
acemq_outbox_note(PG_FUNCTION_ARGS)
{
	int count;
	const int64 *ids = ids_argument(fcinfo, &count);

	for (int i = 0; i < count; i++)
	{
		wake_note_freed(ids[i]);
		if (PG_GETARG_BOOL(3))
			wake_note_back(ids[i]);
	}
	wake_note_change(PG_GETARG_INT64(1), PG_GETARG_INT64(2));
	PG_RETURN_VOID();
}

Datum
acemq_may_hold_lanes(PG_FUNCTION_ARGS)
{
	AcemqSlot *slot = acemq_my_slot();

	PG_RETURN_BOOL(slot == NULL || !acemq_relay || pg_atomic_read_u64(&slot->relay.held_since) != 0);
}

Datum
acemq_outbox_not_fetched(PG_FUNCTION_ARGS)
{
	int count;
	const int64 *ids = ids_argument(fcinfo, &count);
	int64 *kept = palloc(sizeof(int64) * count);
	int nkept = 0;
	FetchedIds fetched;

	for (int i = 0; i < count; i++)
		given_back_on_abort(ids[i]);
	fetched = fetched_now(false);
	for (int i = 0; i < count; i++)
		if (!fetched_contains(&fetched, ids[i]))
			kept[nkept++] = ids[i];
	return ids_array(kept, nkept);
}

static bool
server_relays(const Identity *identity)
{
	AcemqSlot *slot = acemq_my_slot();
	uint32 settings;

	if (slot == NULL || slot->worker_pid == 0 || identity->paused ||
	    pg_atomic_read_u32(&slot->state) == ACEMQ_STATE_PAUSED)
		return false;
	/* The worker's setting counts, not ours: it keeps that of the database until it is started again. */
	settings = pg_atomic_read_u32(&slot->worker_settings);
	return settings & ACEMQ_WORKER_READ_SETTINGS ? (settings & ACEMQ_WORKER_RELAY_ON) != 0 : acemq_relay;
}

Datum
acemq_check_may_claim(PG_FUNCTION_ARGS)
{
	Identity identity;
	AsOwner save;

	PreventCommandIfReadOnly("acemq.outbox_claim()");
	as_owner_begin(&save, RowExclusiveLock);
	identity = identity_read();
	as_owner_end(&save);
	if (identity.fenced)
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("this database is a copy of another one, so relaying from it is fenced"),
		                errhint("Call acemq.relay_resume() if this copy may send messages.")));
	if (server_relays(&identity))
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("the relay in the server serves this database"),
		                errhint("Call acemq.relay_pause(), or turn acemq.relay off for this database and call "
		                        "acemq.worker_restart(), before another relay claims messages.")));
	outbox_table_lock_columns(RowExclusiveLock);
	PG_RETURN_VOID();
}

Datum
acemq_check_stored_headers(PG_FUNCTION_ARGS)
{
	Envelope envelope = {.headers = PG_GETARG_JSONB_P(0), .message_id = "", .routing_key = ""};
	WireTable table = {0};

	envelope_headers(&envelope, &table);
	PG_RETURN_VOID();
}

Datum
acemq_rung_for(PG_FUNCTION_ARGS)
{
	AcemqSlot *slot = acemq_my_slot();
	const LadderRung *rung =
	    ladder_rung_for(Max(ladder_left_ms(PG_GETARG_TIMESTAMPTZ(0), PG_GETARG_TIMESTAMPTZ(1)), 1000));

	if (slot != NULL)
		rung = ladder_usable_rung(rung, pg_atomic_read_u32(&slot->scheduler.rungs_differ));
	if (rung == NULL)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(rung->queue));
}

/* acemq._outbox_add_copy(queue, message_id, properties, body), of which only the id may be null. */
Datum
acemq_outbox_add_copy(PG_FUNCTION_ARGS)
{
	bytea *properties;
	bytea *body;

	if (PG_ARGISNULL(0) || PG_ARGISNULL(2) || PG_ARGISNULL(3))
		elog(ERROR, "a copy needs a queue, properties and a body");
	outbox_refuse_read_only("acemq._outbox_add_copy()");
	properties = PG_GETARG_BYTEA_PP(2);
	body = PG_GETARG_BYTEA_PP(3);
	outbox_record_encoded(&(EncodedMessage){
	    .exchange = "",
	    .routing_key = text_to_cstring(PG_GETARG_TEXT_PP(0)),
	    .message_id = PG_ARGISNULL(1) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(1)),
	    .properties = VARDATA_ANY(properties),
	    .properties_len = VARSIZE_ANY_EXHDR(properties),
	    .body = VARDATA_ANY(body),
	    .body_len = VARSIZE_ANY_EXHDR(body),
	});
	PG_RETURN_VOID();
}
