/*
 * claim_check_store.c
 *		The table of payloads that are checked in.
 *
 * May depend on: as_owner.h, saved_plan.h, store_table.h.
 */
#include "claim_check_store.h"

#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/store_table.h"

#include "access/detoast.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"

/*
 * As text, which is how pg_dump and most clients read it, a payload is twice as
 * long, and a row of that has to stay below 1 GB.
 */
#define MAX_PAYLOAD_MB 500

static SavedPlan insert_payload = {
    "INSERT INTO acemq.claim_check (key, payload) VALUES ($1, $2)", 2, {TEXTOID, BYTEAOID}};

static SavedPlan find_payload = {"SELECT payload FROM acemq.claim_check WHERE key = $1", 1, {TEXTOID}};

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
	saved_plan_run_fresh(&insert_payload, values, NULL, false);
	/* Only a trigger of the table's owner can do that; the key is on its way to a receiver already. */
	if (SPI_processed != 1)
		ereport(ERROR, (errcode(ERRCODE_TRIGGERED_ACTION_EXCEPTION),
		                errmsg("a trigger or rule of table \"%s.claim_check\" has dropped the payload", ACEMQ_SCHEMA)));
	SPI_finish();
	as_owner_end(&save);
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
	SPI_connect();
	saved_plan_run_fresh(&delete_payload, values, NULL, false);
	deleted = SPI_processed > 0;
	SPI_finish();
	as_owner_end(&save);
	return deleted;
}
