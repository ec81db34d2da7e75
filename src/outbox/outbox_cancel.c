/*
 * outbox_cancel.c
 *		acemq.outbox_cancel(): take a message back before the relay has it.
 *
 * May depend on: as_owner.h, saved_plan.h, sql_args.h, identity.h, fetched.h, wake.h.
 */
#include "postgres.h"

#include "base/ids.h"
#include "config/guc.h"
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "fence/identity.h"
#include "outbox_table.h"
#include "shmem/fetched.h"
#include "shmem/wake.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "utils/resowner.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_outbox_cancel);
PG_FUNCTION_INFO_V1(acemq_cancel_by_caller_id);
PG_FUNCTION_INFO_V1(acemq_outbox_lock_forgotten);

/*
 * Each condition is the predicate of the index that serves it; WAITING has
 * none, and is for an id that may be a generated one, when the others have found
 * nothing.  One snapshot serves them all.  A row that is gone once we get its lock
 * has nulls behind its id.
 *
 * A row kept after it was published, or leased to a relay outside the server, can
 * no longer be taken back: `out` says so.  An expired lease counts too, because
 * nobody knows what its holder did before it vanished.
 */
#define IDS(condition) "(SELECT array_agg(id) FROM acemq.outbox WHERE message_id = $1 AND " condition ")"
#define INDEXED        "NOT caller_id AND (not_before IS NOT NULL OR retired_at IS NOT NULL)"
#define WAITING        "NOT caller_id AND not_before IS NULL AND retired_at IS NULL AND published_at IS NULL"
#define INSERTED       WAITING " AND (properties IS NULL OR mandatory) AND message_id NOT LIKE '" OUTBOX_GENERATED_ID "'"
#define NO_COPY        " AND NOT " OUTBOX_IS_COPY
#define WAITING_IDS                                                                                                    \
	"CASE WHEN $1 LIKE '" OUTBOX_GENERATED_ID "' THEN " IDS(WAITING NO_COPY) " ELSE " IDS(INSERTED) " END"
#define ALL_IDS "coalesce(" IDS("caller_id") " || " IDS(INDEXED NO_COPY) ", " WAITING_IDS ")"
/* The relay may have sent the row before $2.  An early try (retry_early.sql) ignores the back-off. */
#define WAS_DUE                                                                                                        \
	"retired_at IS NULL AND CASE WHEN attempts < 0 THEN created_at "                                                   \
	"ELSE greatest(created_at, not_before, next_attempt_at) END < $2"
#define LOOKUP(ids)                                                                                                    \
	"SELECT * FROM unnest(" ids ") seen LEFT JOIN LATERAL (SELECT retired_at IS NOT NULL, "                            \
	"published_at IS NOT NULL OR leased_until IS NOT NULL, "                                                           \
	"next_attempt_at IS NOT NULL OR ordering_key IS NOT NULL, " WAS_DUE " "                                            \
	"FROM acemq.outbox WHERE id = seen FOR UPDATE) locked ON true"

/* A consumer's copy has the id of a message that was published long ago: it is not the caller's to cancel. */
static SavedPlan lookup = {LOOKUP(ALL_IDS), 2, {TEXTOID, TIMESTAMPTZOID}};
static SavedPlan lookup_caller_id = {LOOKUP(IDS("caller_id")), 2, {TEXTOID, TIMESTAMPTZOID}};
static SavedPlan lock_forgotten = {"SELECT id FROM acemq.outbox WHERE id = ANY (" ALL_IDS ") AND (" WAS_DUE
                                   " AND num_nonnulls(published_at, leased_by) = 0) IS TRUE FOR UPDATE",
                                   2,
                                   {TEXTOID, TIMESTAMPTZOID}};
static SavedPlan delete_row = {"DELETE FROM acemq.outbox WHERE id = $1", 1, {INT8OID}};

typedef struct MessageRow
{
	int64 id;
	bool retired;
	bool out;
	bool holds_lane; /* it may: it has failed, or the worker has found it locked */
	bool forgotten;  /* it was due before forgotten_before() */
} MessageRow;

typedef struct Cancelled
{
	int pending;
	int retired;
} Cancelled;

/*
 * The worker sends a row without a write, so a restart or failover forgets what had no
 * answer yet.  That can be any row that was due before this time, until an attempt fails.
 */
static TimestampTz
forgotten_before(void)
{
	return acemq_relay && acemq_url != NULL && acemq_url[0] != '\0' ? fetched_known_since() : DT_NOBEGIN;
}

/*
 * Lock every row of that message id: a List of MessageRow.  There is one, except
 * that a caller may have given the id of a scheduled message to another one, and
 * that rows written past outbox_add() may share one; then all of them are the
 * message.
 *
 * Whoever has deleted a row while we waited may have added the message again, so
 * look until none is gone.  One that is gone twice is hidden from locks by a policy.
 */
static List *
lock_rows(SavedPlan *find, text *message_id)
{
	/* A saga withdraws its request in any case, because it copes with one that has arrived. */
	TimestampTz before = find == &lookup_caller_id ? DT_NOBEGIN : forgotten_before();
	Datum values[] = {PointerGetDatum(message_id), TimestampTzGetDatum(before)};
	int64 gone = 0;
	int64 gone_before;
	List *rows;

	do
	{
		gone_before = gone;
		rows = NIL;
		saved_plan_run_fresh(find, values, NULL, false);
		for (uint64 n = 0; n < SPI_processed; n++)
		{
			MessageRow *row = palloc(sizeof(MessageRow));
			bool is_gone;

			(void) spi_value(n, 2, &is_gone);
			*row = (MessageRow){spi_int64(n, 1), spi_bool(n, 2), spi_bool(n, 3), spi_bool(n, 4), spi_bool(n, 5)};
			if (is_gone)
				gone = row->id;
			else
				rows = lappend(rows, row);
			given_back_on_abort(row->id);
		}
	} while (gone != gone_before);
	return rows;
}

/* Unless there are none, or the relay or another one has some of them. */
static bool
delete_rows(List *rows, Cancelled *cancelled)
{
	FetchedIds fetched;
	ListCell *cell;

	if (rows == NIL)
		return false;
	fetched = fetched_now(true);
	foreach (cell, rows)
	{
		MessageRow *row = lfirst(cell);

		if (row->out || fetched_contains(&fetched, row->id))
			return false;
		/* The original of a copy may have sent any row.  To refuse would only send it again after a resume. */
		if (row->forgotten && !identity_read().fenced)
			return false;
	}
	foreach (cell, rows)
	{
		MessageRow *row = lfirst(cell);
		Datum values[] = {Int64GetDatum(row->id)};

		if (row->retired)
			cancelled->retired++;
		else
			cancelled->pending++;
		if (row->holds_lane)
			wake_note_freed(row->id);
		saved_plan_change_row(&delete_row, values, NULL);
	}
	return true;
}

/*
 * In a subtransaction, so that a refusal gives the row lock back at once: the
 * relay passes over a row that is locked.  Returns the error that has ended it, NULL if none has.
 */
static ErrorData *
try_to_cancel(SavedPlan *find, text *message_id, Cancelled *cancelled, bool *done)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	ErrorData *volatile error = NULL;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		*done = delete_rows(lock_rows(find, message_id), cancelled);
		if (*done)
			ReleaseCurrentSubTransaction();
		else
			RollbackAndReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return error;
}

/*
 * At REPEATABLE READ a row that the relay deletes while we wait for its lock is
 * an error.  A second look has a snapshot in which it is gone.
 */
static bool
cancel_rows(SavedPlan *find, text *message_id, Cancelled *cancelled)
{
	bool done = false;
	ErrorData *error = try_to_cancel(find, message_id, cancelled, &done);

	if (error != NULL && error->sqlerrcode == ERRCODE_T_R_SERIALIZATION_FAILURE)
		error = try_to_cancel(find, message_id, cancelled, &done);
	if (error != NULL)
		ReThrowError(error);
	return done;
}

static bool
cancel(text *message_id, bool is_caller_id)
{
	SavedPlan *find = &lookup_caller_id;
	Cancelled cancelled = {0, 0};
	AsOwner save;
	bool done;

	as_owner_begin(&save, RowExclusiveLock);
	saved_plan_in_index_order();
	SPI_connect();
	if (!is_caller_id)
		find = &lookup;
	done = cancel_rows(find, message_id, &cancelled);
	SPI_finish();
	as_owner_end(&save);

	if (done)
		wake_note_change(-cancelled.pending, -cancelled.retired);
	return done;
}

Datum
acemq_outbox_cancel(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(cancel(arg_text(fcinfo, 0, "message_id"), false));
}

Datum
acemq_cancel_by_caller_id(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(cancel(arg_text(fcinfo, 0, "message_id"), true));
}

/* For outbox_discard(): the rows that outbox_cancel() refuses because they may have been sent before a restart. */
Datum
acemq_outbox_lock_forgotten(PG_FUNCTION_ARGS)
{
	Datum values[] = {PG_GETARG_DATUM(0), TimestampTzGetDatum(forgotten_before())};
	AsOwner save;
	int64 *ids;
	int count;

	as_owner_begin(&save, RowExclusiveLock);
	saved_plan_in_index_order();
	SPI_connect();
	saved_plan_run_fresh(&lock_forgotten, values, NULL, false);
	count = (int) SPI_processed;
	ids = SPI_palloc(sizeof(int64) * count);
	for (int i = 0; i < count; i++)
		ids[i] = spi_int64(i, 1);
	SPI_finish();
	as_owner_end(&save);
	return ids_array(ids, count);
}
