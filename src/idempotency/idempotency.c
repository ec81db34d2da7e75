/*
 * idempotency.c
 *		The SQL functions of the idempotency store.
 */
#include "idempotency_table.h"

#include "base/compat.h"
#include "base/uuid.h"
#include "config/guc.h"
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "db/store_table.h"
#include "results.h"

#include "access/htup_details.h"
#include "catalog/pg_enum.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_idempotency_claim);
PG_FUNCTION_INFO_V1(acemq_idempotency_first_time);
PG_FUNCTION_INFO_V1(acemq_idempotency_confirm);
PG_FUNCTION_INFO_V1(acemq_idempotency_begin);
PG_FUNCTION_INFO_V1(acemq_idempotency_finish);
PG_FUNCTION_INFO_V1(acemq_idempotency_forget);
PG_FUNCTION_INFO_V1(acemq_idempotency_confirmed);
PG_FUNCTION_INFO_V1(acemq_idempotency_purge);

#define MIN_SPAN_MS      1
#define MAX_RESULT_BYTES (1024 * 1024)

static text *
idempotency_key_arg(FunctionCallInfo fcinfo)
{
	return arg_short_text(fcinfo, 0, "key", ACEMQ_MAX_IDEMPOTENCY_KEY,
	                      "Use a hash of a longer key, for example encode(sha256(convert_to(key, 'UTF8')), 'hex').");
}

/* Static and not in a transaction's memory: the owner of a claim must be able to come back to it after a rollback. */
static const char *
session_owner(void)
{
	static char owner[sizeof(IDEMPOTENCY_UNNAMED) + UUID_TEXT_LEN] = IDEMPOTENCY_UNNAMED;
	char *uuid = owner + strlen(IDEMPOTENCY_UNNAMED);

	if (acemq_owner[0] != '\0')
		return acemq_owner;
	if (uuid[0] == '\0')
		uuid_v4(uuid);
	return owner;
}

/* NULL: acemq.owner, or if that is empty a UUID that stays the same as long as the session. */
static text *
idempotency_owner_arg(FunctionCallInfo fcinfo, int n)
{
	if (PG_ARGISNULL(n))
	{
		const char *name = session_owner();

		/* Nobody has verified the bytes of a setting: it may come from a file, or from a database of another encoding. */
		(void) pg_verify_mbstr(GetDatabaseEncoding(), name, strlen(name), false);
		return cstring_to_text(name);
	}

	return arg_short_text(fcinfo, n, "owner", ACEMQ_MAX_OWNER, "Name the attempt, for example by a UUID.");
}

/* NULL if the call names nobody.  It then takes any claim that did not, because a pool changes the session. */
static text *
named_owner_arg(FunctionCallInfo fcinfo, int n)
{
	return PG_ARGISNULL(n) && acemq_owner[0] == '\0' ? NULL : idempotency_owner_arg(fcinfo, n);
}

static TimeOffset
idempotency_lease_arg(FunctionCallInfo fcinfo, int n)
{
	int64 ms = PG_ARGISNULL(n) ? acemq_idempotency_lease : arg_interval_ms(fcinfo, n, "lease", MIN_SPAN_MS);

	return ms * 1000;
}

static TimeOffset
idempotency_retention_arg(FunctionCallInfo fcinfo, int n)
{
	if (PG_ARGISNULL(n))
		return acemq_idempotency_retention * USECS_PER_SEC;
	return arg_interval_ms(fcinfo, n, "retention", MIN_SPAN_MS) * 1000;
}

/*
 * acemq.idempotency_claim(), acemq.idempotency_first_time(): may I do the
 * work of this key?
 *
 * The answer never waits for another transaction.  A key that somebody is at,
 * whatever will come of it, is in progress; that answer cannot lose the
 * message, because its caller tries again.
 */

typedef enum Claim
{
	CLAIMED,
	DUPLICATE,
	IN_PROGRESS
} Claim;

static const char *const labels[] = {[CLAIMED] = "claimed", [DUPLICATE] = "duplicate", [IN_PROGRESS] = "in_progress"};

/*
 * The time is taken after the look: a claim must not begin before the one it
 * follows has ended.
 */
static bool
try_to_claim(IdempotencyTable *table, text *key, IdempotencyLook found, TimeOffset lease, text *owner, TimestampTz *at)
{
	TimestampTz now = GetCurrentTimestamp();
	IdempotencyRow row = {IDEMPOTENCY_CLAIMED, owner, now, now + lease};

	*at = now;
	if (found == LOOK_NOTHING)
		return idempotency_insert(table, key, &row) == WRITE_DONE;
	return idempotency_replace(table, key, &row, false) == WRITE_DONE;
}

static Claim
claim(text *key, TimeOffset lease, text *owner, TimestampTz *at)
{
	IdempotencyTable table;
	IdempotencyLook found;
	Claim answer = IN_PROGRESS;

	idempotency_open(&table, RowExclusiveLock);
	found = idempotency_look(&table, key, GetCurrentTimestamp(), NULL);
	if (found == LOOK_NOTHING || found == LOOK_EXPIRED)
	{
		if (try_to_claim(&table, key, found, lease, owner, at))
			answer = CLAIMED;
		else
			found = idempotency_look(&table, key, GetCurrentTimestamp(), NULL);
	}
	if (answer != CLAIMED && found == LOOK_CONFIRMED)
		answer = DUPLICATE;
	idempotency_close(&table);
	return answer;
}

static Claim
claim_for_call(FunctionCallInfo fcinfo, const char *function)
{
	text *key = idempotency_key_arg(fcinfo);
	TimeOffset lease = idempotency_lease_arg(fcinfo, 1);
	text *owner = idempotency_owner_arg(fcinfo, 2);
	TimestampTz at;

	PreventCommandIfReadOnly(function);
	return claim(key, lease, owner, &at);
}

/* Looked up by name, because CREATE TYPE gave out the OIDs.  Without `type`, it is the function's result type. */
static Oid
label_oid(FunctionCallInfo fcinfo, Oid type, Claim answer)
{
	Oid *oids = fcinfo->flinfo->fn_extra;

	if (oids == NULL)
		fcinfo->flinfo->fn_extra = oids =
		    MemoryContextAllocZero(fcinfo->flinfo->fn_mcxt, sizeof(Oid) * lengthof(labels));
	if (!OidIsValid(oids[answer]))
		oids[answer] =
		    GetSysCacheOid2(ENUMTYPOIDNAME, Anum_pg_enum_oid,
		                    ObjectIdGetDatum(OidIsValid(type) ? type : get_func_rettype(fcinfo->flinfo->fn_oid)),
		                    CStringGetDatum(labels[answer]));
	if (!OidIsValid(oids[answer]))
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
		                errmsg("type \"acemq.claim\" has no value \"%s\"", labels[answer])));
	return oids[answer];
}

Datum
acemq_idempotency_claim(PG_FUNCTION_ARGS)
{
	PG_RETURN_OID(label_oid(fcinfo, InvalidOid, claim_for_call(fcinfo, "acemq.idempotency_claim()")));
}

Datum
acemq_idempotency_first_time(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(claim_for_call(fcinfo, "acemq.idempotency_first_time()") == CLAIMED);
}

/* The key may have changed since the claim, so the key and its result are read at one snapshot. */
static Claim
answer_repeat(text *key, const text *request, text **result)
{
	IdempotencyState state;

	PushActiveSnapshot(GetLatestSnapshot());
	state = idempotency_state(key);
	if (state.in_force)
		*result = results_get(key, state.recorded_at, request);
	PopActiveSnapshot();
	return state.in_force && state.is_confirmed ? DUPLICATE : IN_PROGRESS;
}

static Datum
claim_and_result(FunctionCallInfo fcinfo, Claim answer, const text *result)
{
	Datum values[2];
	bool nulls[] = {false, result == NULL};
	TupleDesc columns;

	(void) get_call_result_type(fcinfo, NULL, &columns);
	values[0] = ObjectIdGetDatum(label_oid(fcinfo, TupleDescAttr(columns, 0)->atttypid, answer));
	values[1] = PointerGetDatum(result);
	return HeapTupleGetDatum(heap_form_tuple(columns, values, nulls));
}

Datum
acemq_idempotency_begin(PG_FUNCTION_ARGS)
{
	text *key = idempotency_key_arg(fcinfo);
	TimeOffset lease = idempotency_lease_arg(fcinfo, 2);
	text *owner = idempotency_owner_arg(fcinfo, 3);
	text *result = NULL;
	TimestampTz at = 0;
	Claim answer;

	if (PG_ARGISNULL(1))
		ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("argument \"request\" must not be null"),
		                errhint("Pass the request, or an empty text to compare nothing.")));
	PreventCommandIfReadOnly("acemq.idempotency_begin()");
	answer = claim(key, lease, owner, &at);
	if (answer == CLAIMED)
		results_begin(key, at, PG_GETARG_TEXT_PP(1), owner);
	else
		answer = answer_repeat(key, PG_GETARG_TEXT_PP(1), &result);
	PG_RETURN_DATUM(claim_and_result(fcinfo, answer, result));
}

/* What a confirmation has replaced, and when. */
typedef struct Replaced
{
	IdempotencyState state;
	TimestampTz at;
} Replaced;

/* Work that is done stays done: unlike a claim, this has to wait until it can be written. */
static void
wait_for(IdempotencyTable *table, IdempotencyBusy *busy)
{
	if (busy->speculative_token != 0)
		SpeculativeInsertionWait(busy->xid, busy->speculative_token);
	else
		XactLockTableWait(busy->xid, table->rel, &busy->tid, XLTW_Update);
}

/*
 * Whoever holds the claim: the work is done, so nobody must do it again.  The
 * version that is replaced is the one that was looked at, else it is looked at
 * again.  Returns whether that was the owner's claim.  `replaced` may be NULL.
 */
static bool
confirm(IdempotencyTable *table, text *key, TimeOffset retention, text *owner, Replaced *replaced)
{
	for (;;)
	{
		IdempotencyBusy busy;
		IdempotencyLook found = idempotency_look(table, key, GetCurrentTimestamp(), &busy);
		TimestampTz now = GetCurrentTimestamp();
		IdempotencyRow row = {IDEMPOTENCY_CONFIRMED, NULL, now, now + retention};
		bool held = false;
		IdempotencyWrite written;

		CHECK_FOR_INTERRUPTS();
		if (found == LOOK_BUSY)
		{
			wait_for(table, &busy);
			continue;
		}
		if (found == LOOK_NOTHING)
			written = idempotency_insert(table, key, &row);
		else
		{
			held = idempotency_row_is_claim_of(table, owner);
			written = idempotency_replace(table, key, &row, true);
			if (replaced != NULL && written == WRITE_DONE)
				*replaced = (Replaced){idempotency_row_state(table, now), now};
		}
		if (written != WRITE_LOST)
			return held && written == WRITE_DONE;
	}
}

Datum
acemq_idempotency_confirm(PG_FUNCTION_ARGS)
{
	text *key = idempotency_key_arg(fcinfo);
	TimeOffset retention = idempotency_retention_arg(fcinfo, 1);
	text *owner = named_owner_arg(fcinfo, 2);
	IdempotencyTable table;
	bool held;

	PreventCommandIfReadOnly("acemq.idempotency_confirm()");
	idempotency_open(&table, RowExclusiveLock);
	held = confirm(&table, key, retention, owner, NULL);
	idempotency_close(&table);
	PG_RETURN_BOOL(held);
}

Datum
acemq_idempotency_finish(PG_FUNCTION_ARGS)
{
	text *key = idempotency_key_arg(fcinfo);
	text *result = PG_ARGISNULL(1) ? NULL : PG_GETARG_TEXT_PP(1);
	TimeOffset retention = idempotency_retention_arg(fcinfo, 2);
	text *owner = named_owner_arg(fcinfo, 3);
	Replaced replaced = {.state.exists = false};
	IdempotencyTable table;
	bool held;

	if (result != NULL && VARSIZE_ANY_EXHDR(result) > MAX_RESULT_BYTES)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED), errmsg("argument \"result\" is larger than 1 MB"),
		                errhint("Keep the result in a table of your own, and pass its id.")));
	PreventCommandIfReadOnly("acemq.idempotency_finish()");
	idempotency_open(&table, RowExclusiveLock);
	held = confirm(&table, key, retention, owner, &replaced);
	idempotency_close(&table);
	if (replaced.state.exists)
		results_finish(key, &replaced.state, replaced.at, result, owner);
	PG_RETURN_BOOL(held);
}

static SavedPlan forget_plan = {"DELETE FROM acemq.idempotency WHERE message_id = $1 AND state = 'CLAIMED' AND "
                                "claimed_by = $2 RETURNING recorded_at, expires_at",
                                2,
                                {TEXTOID, TEXTOID}};

Datum
acemq_idempotency_forget(PG_FUNCTION_ARGS)
{
	Datum values[] = {PointerGetDatum(idempotency_key_arg(fcinfo)), PointerGetDatum(idempotency_owner_arg(fcinfo, 1))};
	AsOwner save;
	bool forgotten;
	bool was_running;
	TimestampTz recorded_at;

	PreventCommandIfReadOnly("acemq.idempotency_forget()");
	store_table_as_owner(&store_idempotency, RowExclusiveLock, &save);
	saved_plan_in_index_order();
	SPI_connect();
	(void) saved_plan_run_fresh(&forget_plan, values, NULL, false);
	/* It may have been forgotten and claimed again while we waited. */
	if (SPI_processed == 0)
		(void) saved_plan_run_fresh(&forget_plan, values, NULL, false);
	forgotten = SPI_processed > 0;
	recorded_at = forgotten ? spi_int64(0, 1) : 0;
	was_running = forgotten && spi_int64(0, 2) > GetCurrentTimestamp();
	SPI_finish();
	as_owner_end(&save);
	if (forgotten)
		results_forget(DatumGetTextPP(values[0]), recorded_at);
	if (!was_running && results_forget_unfinished(DatumGetTextPP(values[0])))
		forgotten = true;
	PG_RETURN_BOOL(forgotten);
}

Datum
acemq_idempotency_confirmed(PG_FUNCTION_ARGS)
{
	text *key = idempotency_key_arg(fcinfo);
	IdempotencyTable table;
	bool confirmed;

	idempotency_open(&table, AccessShareLock);
	confirmed = idempotency_is_confirmed(&table, key, GetCurrentTimestamp());
	idempotency_close(&table);
	PG_RETURN_BOOL(confirmed);
}

/*
 * acemq.idempotency_purge(): remove rows that count for nothing any more.
 *
 * The worker does the same in the background, with a statement of its own
 * (bgworker/housekeeping/idempotency_purge.c).
 */

/*
 * A thousand rows at a time, each batch with a snapshot of its own and from
 * where the last one ended, so that it does not walk over the rows that are
 * gone.  What somebody is taking over, or looking at FOR UPDATE, is passed over.
 */
static SavedPlan purge_plan = {
    "WITH gone AS (DELETE FROM ONLY acemq.idempotency WHERE ctid = ANY (ARRAY("
    "SELECT ctid FROM ONLY acemq.idempotency "
    "WHERE expires_at >= $1 AND expires_at <= $2 ORDER BY expires_at LIMIT 1000 FOR UPDATE SKIP LOCKED)) "
    "RETURNING expires_at) SELECT count(*), max(expires_at) FROM gone",
    2,
    {TIMESTAMPTZOID, TIMESTAMPTZOID}};

static int64
purge_expired(void)
{
	Datum values[] = {TimestampTzGetDatum(DT_NOBEGIN), TimestampTzGetDatum(GetCurrentTimestamp())};
	int64 purged = 0;
	int64 batch;

	do
	{
		bool isnull;

		CHECK_FOR_INTERRUPTS();
		(void) saved_plan_run_fresh(&purge_plan, values, NULL, false);
		batch = spi_int64(0, 1);
		purged += batch;
		if (batch > 0)
			values[0] = spi_value(0, 2, &isnull);
		SPI_freetuptable(SPI_tuptable);
	} while (batch > 0);
	return purged;
}

Datum
acemq_idempotency_purge(PG_FUNCTION_ARGS)
{
	AsOwner save;
	int64 purged;

	PreventCommandIfReadOnly("acemq.idempotency_purge()");
	store_table_as_owner(&store_idempotency, RowExclusiveLock, &save);
	saved_plan_in_index_order();
	SPI_connect();
	purged = purge_expired();
	SPI_finish();
	as_owner_end(&save);
	results_purge();
	PG_RETURN_INT64(purged);
}
