/*
 * dedupe.c
 *		A message's key in acemq.idempotency.
 *
 * The key commits or rolls back with the handler's work, so it is written once,
 * as confirmed, and needs no claim.
 */
#include "dedupe.h"

#include "config/guc.h"
#include "idempotency/idempotency_write.h"
#include "registry/fingerprint.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"

/* An open transaction on the same key is usually another handler, about to commit. */
#define BUSY_WAIT_US USECS_PER_SEC
#define BUSY_POLL_US 1000

/* scope:key, or the key alone for an empty scope. */
static char *
scoped(const char *scope, const char *key)
{
	StringInfoData result;

	initStringInfo(&result);
	appendStringInfoString(&result, scope);
	if (result.len > 0)
		appendStringInfoChar(&result, ':');
	appendStringInfoString(&result, key);
	return result.data;
}

/* The key as the table holds it: hashed, if it is too long. */
static text *
stored_key(const char *scope, const char *key)
{
	const char *whole = scoped(scope, key);

	if (strlen(whole) > ACEMQ_MAX_IDEMPOTENCY_KEY && pg_mbstrlen(whole) > ACEMQ_MAX_IDEMPOTENCY_KEY)
		whole = scoped(scope, text_to_cstring(fingerprint_of(cstring_to_text(key), "key")));
	return cstring_to_text(whole);
}

/* Nearly every key is new, so the insert comes first and the lookup only after a conflict. */
static Dedupe
record(IdempotencyTable *table, text *key)
{
	TimestampTz began = GetCurrentTimestamp();
	IdempotencyRow row = {IDEMPOTENCY_CONFIRMED, NULL, began, began + acemq_idempotency_retention * USECS_PER_SEC};
	IdempotencyLook found = LOOK_NOTHING;

	for (;;)
	{
		TimestampTz now;

		if ((found == LOOK_NOTHING && idempotency_insert(table, key, &row) != WRITE_LOST) ||
		    (found == LOOK_EXPIRED && idempotency_replace(table, key, &row, false) != WRITE_LOST))
			return DEDUPE_FIRST;
		if (found != LOOK_NOTHING)
			pg_usleep(BUSY_POLL_US);
		CHECK_FOR_INTERRUPTS();

		now = GetCurrentTimestamp();
		found = idempotency_look(table, key, now, NULL);
		if (found == LOOK_CONFIRMED)
			return DEDUPE_DUPLICATE;
		if (found == LOOK_CLAIMED || now - began > BUSY_WAIT_US)
			return DEDUPE_IN_PROGRESS;
	}
}

Dedupe
dedupe_record(const char *scope, const char *key)
{
	IdempotencyTable table;
	Dedupe result;

	idempotency_open(&table, RowExclusiveLock);
	result = record(&table, stored_key(scope, key));
	idempotency_close(&table);
	return result;
}
