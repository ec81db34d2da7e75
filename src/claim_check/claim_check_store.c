/*
 * claim_check_store.c
 *		The table of payloads that are checked in, and which bodies are.
 *
 * A payload in the shared directory has a row with a NULL payload, by which the
 * purge tells this database's files from those of other services.
 */
#include "claim_check_store.h"

#include "base/compat.h"
#include "base/uuid.h"
#include "claim_check_shared.h"
#include "db/as_owner.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "db/store_table.h"
#include "wire/claim_check_frame.h"

#include "access/detoast.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_claim_check_purge);

static SavedPlan insert_payload = {
    "INSERT INTO acemq.claim_check (key, payload) VALUES ($1, $2)", 2, {TEXTOID, BYTEAOID}};

static SavedPlan find_payload = {
    "SELECT payload FROM acemq.claim_check WHERE key = $1 AND payload IS NOT NULL", 1, {TEXTOID}};

static SavedPlan delete_payload = {"DELETE FROM acemq.claim_check WHERE key = $1", 1, {TEXTOID}};

static void
check_size(Datum payload)
{
	Size size = toast_raw_datum_size(payload) - VARHDRSZ;

	if (size > (Size) MAX_PAYLOAD_MB * 1024 * 1024)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
		                errmsg("argument \"payload\" has %zu bytes, which is more than the claim check keeps", size),
		                errdetail("It keeps up to %d MB, so that every client can read it.", MAX_PAYLOAD_MB),
		                errhint("Check it in as several payloads, or keep it elsewhere and send a reference.")));
}

/*
 * The payload is not detoasted here: what comes out of another table still
 * compressed is stored as it is.
 */
void
claim_check_store_put(const char *key, Datum payload)
{
	Datum values[] = {CStringGetTextDatum(key), payload};
	AsOwner save;

	check_size(payload);
	store_table_as_owner(&store_claim_check, RowExclusiveLock, &save);
	SPI_connect();
	saved_plan_run_fresh(&insert_payload, values, claim_check_has_directory() ? " n" : NULL, false);
	/* Only a trigger of the table's owner can do that; the key is on its way to a receiver already. */
	if (SPI_processed != 1)
		ereport(ERROR, (errcode(ERRCODE_TRIGGERED_ACTION_EXCEPTION),
		                errmsg("a trigger or rule of table \"%s.claim_check\" has dropped the payload", ACEMQ_SCHEMA)));
	SPI_finish();
	as_owner_end(&save);
	if (claim_check_has_directory())
		claim_check_file_put(key, DatumGetByteaPP(payload));
}

/*
 * A large payload is in the TOAST table, and is fetched after the snapshot it
 * was found with is gone.  The caller's own snapshot, which is older, keeps it
 * there until then.
 */
bytea *
claim_check_store_get(text *key)
{
	Datum values[] = {PointerGetDatum(key)};
	MemoryContext caller = CurrentMemoryContext;
	bytea *payload = NULL;
	AsOwner save;

	store_table_as_owner(&store_claim_check, AccessShareLock, &save);
	saved_plan_in_index_order();
	SPI_connect();
	saved_plan_run_fresh(&find_payload, values, NULL, true);
	if (SPI_processed > 0)
	{
		bool isnull;
		Datum value = spi_value(0, 1, &isnull);
		MemoryContext spi = MemoryContextSwitchTo(caller);

		payload = (bytea *) PG_DETOAST_DATUM_COPY(value);
		MemoryContextSwitchTo(spi);
	}
	SPI_finish();
	as_owner_end(&save);
	return payload;
}

bool
claim_check_store_delete(text *key)
{
	Datum values[] = {PointerGetDatum(key)};
	AsOwner save;
	bool deleted;

	store_table_as_owner(&store_claim_check, RowExclusiveLock, &save);
	saved_plan_in_index_order();
	SPI_connect();
	saved_plan_run_fresh(&delete_payload, values, NULL, false);
	deleted = SPI_processed > 0;
	SPI_finish();
	as_owner_end(&save);
	return claim_check_file_delete(text_to_cstring(key)) || deleted;
}

bool
claim_check_offloads(const bytea *body)
{
	return claim_check_reached(VARSIZE_ANY_EXHDR(body)) && claim_check_frame_of(body) == CLAIM_CHECK_UNFRAMED;
}

bytea *
claim_check_offload_frame(char *key)
{
	uuid_v4(key);
	return claim_check_framed(CLAIM_CHECK_CHECKED, key, UUID_TEXT_LEN);
}

/*
 * The keys that rows of the outbox still need; $1 is what begins a checked body.
 *
 * A body that refers to a payload has 4 to 131 bytes.  The length of a body is
 * known without fetching it, and CASE sees to it that only short ones are
 * looked into.  The bytes are escaped, so that a malformed key in a body is none of
 * ours, not an error.  No string with a backslash in here: what it means is the
 * caller's setting.
 */
#define KEYS_IN_OUTBOX                                                                                                 \
	"SELECT encode(substr(o.body, 4), 'escape') FROM acemq.outbox o WHERE o.published_at IS NULL"                      \
	" AND CASE WHEN octet_length(o.body) BETWEEN 4 AND 131 THEN substr(o.body, 1, 3) = $1 ELSE false END"

/*
 * The time that a message waits in the outbox is not the payload's age: a
 * message may be sent after days, and its readers need as long as any others.
 * At every purge, however young the payload is: with that, older_than has to
 * exceed the time after sending and the time between two purges, and no more.
 *
 * A payload that somebody is deleting, or another purge has in hand, is passed
 * over, here and below: a purge never waits.  $3 has the keys of dead letters.
 */
static SavedPlan keep_young = {"UPDATE acemq.claim_check SET created_at = clock_timestamp() WHERE key = ANY (ARRAY("
                               "SELECT key FROM acemq.claim_check WHERE key = ANY ($3 || ARRAY(" KEYS_IN_OUTBOX
                               ")) FOR NO KEY UPDATE SKIP LOCKED))",
                               3,
                               {BYTEAOID, TIMESTAMPTZOID, TEXTARRAYOID}};

/* The planner takes any array for short, so it always hashes this one.  A join could read the outbox for each payload. */
#define PURGE(which)                                                                                                   \
	"DELETE FROM acemq.claim_check c WHERE ctid = ANY (ARRAY("                                                         \
	"SELECT ctid FROM acemq.claim_check c WHERE " which " AND c.created_at <= $2"                                      \
	" AND c.key NOT IN (SELECT unnest($3 || ARRAY(" KEYS_IN_OUTBOX ")))"                                               \
	" FOR UPDATE OF c SKIP LOCKED))"

static SavedPlan purge = {PURGE("c.payload IS NOT NULL"), 3, {BYTEAOID, TIMESTAMPTZOID, TEXTARRAYOID}};
static SavedPlan purge_files = {
    PURGE("c.payload IS NULL") " RETURNING c.key", 3, {BYTEAOID, TIMESTAMPTZOID, TEXTARRAYOID}};

/*
 * Rows of the outbox that a policy hides are referred to all the same: better an
 * error than a payload that is missed.  As the owner, whose settings end with as_owner_end().
 */
static void
see_everything(void)
{
	saved_plan_in_index_order();
	(void) set_config_option("row_security", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

/*
 * The keys that dead letters refer to, as an array.  That table stays with a superuser when the others are
 * transferred.  It is read before the outbox, so a row that a retry moves there meanwhile is seen in one of the two.
 */
static Datum
claims_of_dead_letters(void)
{
	static const StoreTable table = {"dead_letter", .of_superuser = true};
	static SavedPlan select_claims = {
	    "SELECT ARRAY(SELECT claim::text FROM acemq.dead_letter WHERE claim IS NOT NULL)"};
	AsOwner save;
	bool isnull;

	store_table_as_owner(&table, AccessShareLock, &save);
	saved_plan_in_index_order();
	saved_plan_run_fresh(&select_claims, NULL, NULL, true);
	as_owner_end(&save);
	return spi_value(0, 1, &isnull);
}

Datum
acemq_claim_check_purge(PG_FUNCTION_ARGS)
{
	int64 older_than_ms = arg_interval_ms(fcinfo, 0, "older_than", 0);
	Datum values[] = {PointerGetDatum(claim_check_framed(CLAIM_CHECK_CHECKED, "", 0)),
	                  TimestampTzGetDatum(TimestampTzPlusMilliseconds(GetCurrentTimestamp(), -older_than_ms)), 0};
	AsOwner save;
	int64 purged;

	SPI_connect();
	values[2] = claims_of_dead_letters();
	as_owner_begin(&save, AccessShareLock);
	store_table_check(&store_claim_check, RowExclusiveLock);
	see_everything();
	/* With snapshots of now: a message that has been committed meanwhile keeps its payload. */
	saved_plan_run_fresh(&keep_young, values, NULL, false);
	saved_plan_run_fresh(&purge, values, NULL, false);
	purged = (int64) SPI_processed;
	if (claim_check_has_directory())
	{
		saved_plan_run_fresh(&purge_files, values, NULL, false);
		for (uint64 i = 0; i < SPI_processed; i++)
		{
			CHECK_FOR_INTERRUPTS();
			(void) claim_check_file_delete(spi_text(i, 1));
		}
		purged += (int64) SPI_processed;
	}
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_INT64(purged);
}
