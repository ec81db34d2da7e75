/*
 * outbox_repeat.c
 *		Tells a repeated message from a different one under the same id.
 */
#include "outbox_repeat.h"

#include "claim_check/claim_check_store.h"
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "wire/claim_check_frame.h"

#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/timestamp.h"

/* The casts keep us safe from an owner who has changed a column's type. */
static SavedPlan find_first = {
    "SELECT retired_at IS NOT NULL, exchange = $2 AND routing_key = $3, COALESCE(body::bytea, ''),"
    " created_at::timestamptz, COALESCE(ladder_due_at, not_before, created_at)::timestamptz"
    " FROM acemq.outbox WHERE message_id = $1 AND caller_id",
    3,
    {TEXTOID, TEXTOID, TEXTOID}};

static bool
same_bytes(const bytea *a, const bytea *b)
{
	return datum_image_eq(PointerGetDatum(a), PointerGetDatum(b), false, -1);
}

/* The payload behind a claim check, whose key is new each time; else the body itself. */
static const bytea *
redeemed(const bytea *body)
{
	const bytea *payload = NULL;

	if (claim_check_frame_of(body) == CLAIM_CHECK_CHECKED)
	{
		int len;
		const char *key = claim_check_frame_key(body, &len);

		if (claim_check_is_key(key, len))
			payload = claim_check_store_get(cstring_to_text_with_len(key, len));
	}
	return payload != NULL ? payload : body;
}

/* A repeated schedule_in() computes a slightly later time, so a second is tolerated while the first is not due. */
static bool
same_due_time(const OutboxMessage *message, TimestampTz first_added, TimestampTz first_due)
{
	TimestampTz now = message->created_at;
	TimestampTz due = message->delayed ? message->not_before : now;

	if (message->on_ladder)
		due = message->ladder_due_at;
	if (due <= now)
		return first_due <= first_added || first_due == due;
	return first_due > now && first_due > due - USECS_PER_SEC && first_due < due + USECS_PER_SEC;
}

/* Of the row just found.  It quotes nothing: the caller may have no right to read the outbox. */
static const char *
difference(const OutboxMessage *message)
{
	bool isnull;

	if (spi_bool(0, 1))
		return "is retired and will not be sent";
	if (!spi_bool(0, 2))
		return "has another destination";
	if (!same_due_time(message, spi_int64(0, 4), spi_int64(0, 5)))
		return "has another due time";
	if (!same_bytes(redeemed(DatumGetByteaPP(spi_value(0, 3, &isnull))), redeemed(message->body)))
		return "has another body";
	return NULL;
}

void
outbox_repeat_check(const OutboxMessage *message)
{
	Datum values[] = {PointerGetDatum(message->message_id), PointerGetDatum(message->exchange),
	                  PointerGetDatum(message->routing_key)};
	const char *problem;
	AsOwner save;

	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	saved_plan_run_fresh(&find_first, values, NULL, false);
	problem = SPI_processed > 0 ? difference(message) : NULL;
	SPI_finish();
	as_owner_end(&save);

	if (problem != NULL)
		ereport(WARNING,
		        (errmsg("message \"%s\" was not added because its id is in use", text_to_cstring(message->message_id)),
		         errdetail("The message with this id in the outbox %s.", problem),
		         errhint("Give each message its own message_id, or call acemq.outbox_cancel() first.")));
}
