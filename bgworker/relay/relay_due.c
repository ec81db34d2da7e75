/*-------------------------------------------------------------------------
 *
 * relay_due.c
 *		Rows with a due time: when they are read, and where their place is
 *		among rows without one.
 *
 * A row is ordered as if it had been added when it became due.  While all that
 * is older has been read, that is simple: it is due, so it is taken in.  Where its
 * lane is busy it is given the next id, at that moment.  The same happens to what
 * becomes due while nothing can be sent (behind_since).  What becomes due while a
 * backlog is being read does not wait for it, unless its ordering key has older rows there.
 *
 * May depend on: relay_internal.h, outbox_store.h.
 *
 *-------------------------------------------------------------------------
 */
#include "relay_internal.h"

#include "utils/hsearch.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "config/guc.h"
#include "relay/table/outbox_store.h"

/* Behind what there is now: found out by the next turn at the database. */
#define BEHIND_ALL PG_INT64_MIN

/* Connecting takes less, and then no row needs a new id. */
#define PLACE_AFTER_US INT64CONST(100000)
/* Due for less than that, a row belongs behind nearly all that has been added. */
#define JUST_DUE_US INT64CONST(1000000)
/* Each commit of new places is flushed, and nothing is sent meanwhile. */
#define PLACE_PAUSE_US INT64CONST(20000)

static void know_behind(Relay *relay);
static void requeue_row(Relay *relay, int64 id);

bool
relay_due_scan_waits(const Relay *relay)
{
	int64 waited = relay->now - relay->due_waits_since;

	return relay->due_waits_since != 0 && (waited < RELAY_SCAN_WAIT_US || relay->due_kept * RELAY_REQUEUE_US > waited);
}

/*
 * Rows that became due before that are taken in.  The clock may be set back: what
 * was due once stays due, so this never falls.
 */
static TimestampTz
due_upto(const Relay *relay)
{
	TimestampTz upto = relay->behind_since != 0 ? Min(relay->now, relay->behind_since) : relay->now;

	return Max(upto, relay->due_read.not_before);
}

bool
relay_due_rows_left(const Relay *relay)
{
	return relay->next_due != 0 && relay->next_due <= due_upto(relay);
}

/*
 * Where rows that are due are being read from the first one on already, this is
 * done once more afterwards: to begin again each time would never come to those
 * that are due now.
 */
void
relay_note_first_due(Relay *relay)
{
	TimestampTz first;

	relay->due_again = relay->next_due != 0 && relay->next_due <= relay->due_read.not_before;
	if (relay->due_again)
		return;
	first = store_next_due(PG_INT64_MIN + 1);
	if (first != 0 && (relay->next_due == 0 || first < relay->next_due))
		relay_due_from(relay, first);
}

/* The same for a stretch of ids of which rows with a due time have been passed over. */
void
relay_note_due_among(Relay *relay, int64 from, int64 upto)
{
	TimestampTz first = store_first_due(from, upto);

	if (first == 0)
		return;
	if (relay->next_due != 0 && relay->next_due <= relay->due_read.not_before)
		relay->due_again = true;
	else
		relay_due_from(relay, first);
}

/*
 * What was added and became due while nothing was read goes before what was added
 * after that: it has to be known before the forward scan comes to either.
 */
void
relay_look_for_due(Relay *relay)
{
	TimestampTz first;

	know_behind(relay);
	/* Behind what is being read there may be some that are due before: they do not wait for that. */
	if (relay->due_known && (relay->behind_since != 0 || (relay->caught_up && relay->nranges == 0)))
		return;
	first = store_next_due(relay->due_read.not_before);
	if (first != 0)
		relay_due_from(relay, first);
	relay->due_known = true;
}

void
relay_due_from(Relay *relay, TimestampTz not_before)
{
	if (relay->next_due != 0 && not_before > relay->next_due)
		return;
	relay->next_due = not_before;
	relay->due_after_id = 0;
}

void
relay_fetch_due(FetchState *state)
{
	Relay *relay = state->relay;
	TimestampTz upto = due_upto(relay);
	TimestampTz from = relay->next_due == 1 ? 0 : relay->next_due; /* a stored 0 is read as 1 */
	int limit = relay_rows_that_fit(relay);
	StoreScan scan;

	if (relay->next_due == 0 || relay->next_due > upto)
		return;
	state->source = SOURCE_DUE;
	state->due_reached = relay->next_due;
	state->due_done = 0;
	if (relay->next_due < relay->due_read.not_before)
		limit = RELAY_ROWS_PER_SCAN; /* most of them are in memory already */
	else if (relay->due_waits_since != 0)
		limit = relay_due_scan_waits(relay) ? Min(limit, 2 * RELAY_ROWS_PER_SCAN_MIN) : RELAY_MAX_REQUEUED;
	scan = store_scan_due(from, relay->due_after_id, upto, limit, relay_admit_row, state);
	if (scan.complete)
	{
		relay->due_waits_since = 0;
		relay->due_read = (DuePlace){upto, PG_INT64_MAX};
		relay->next_due = store_next_due(upto);
		relay->due_after_id = 0;
		if (relay->due_again)
			relay_note_first_due(relay);
	}
	else if (state->due_done != 0)
	{
		DuePlace done = {state->due_reached, state->due_done == state->due_reached ? state->due_done_id : 0};

		if (due_place_before(relay->due_read, done))
			relay->due_read = done;
		relay->next_due = done.not_before;
		relay->due_after_id = done.id;
	}
}

void
relay_requeue_due(Relay *relay)
{
	for (int i = 0; i < relay->nrequeue; i++)
		requeue_row(relay, relay->requeue[i]);
	if (relay->nrequeue > 0)
		relay->caught_up = false;
}

static void
requeue_row(Relay *relay, int64 id)
{
	if (store_requeue_due(id))
		relay->moved++;
	else
		relay_note_locked(relay, id);
}

/*
 * The forward scan may be far behind, and rows of the same key may be ahead of it:
 * the lane does not know of them.  What one turn reads is put in order in memory.
 */
bool
relay_due_is_behind(Relay *relay, const Lane *lane, const OutboxRow *row)
{
	TimestampTz newest;

	/* Who has leased it knows it by its id. */
	if (lane->kind != LANE_ORDERING_KEY || lane->left_from != 0 || row->leased_until > relay->now)
		return false;
	if (store_any_id(relay->next_id + RELAY_ROWS_PER_SCAN_MIN) == 0)
		return false;
	newest = store_since_of_key(lane->name, relay->next_id, true);
	if (newest == 0 || newest <= row->not_before)
		return newest != 0;
	return relay->now - row->not_before < JUST_DUE_US &&
	       store_since_of_key(lane->name, relay->next_id, false) <= row->not_before;
}

/* ---- while there are older rows that have not been read ---- */

void
relay_falls_behind(Relay *relay, bool of_all)
{
	if (relay->behind_since != 0 && !of_all)
		return;
	relay->behind_since = of_all ? BEHIND_ALL : relay->now;
	relay->places_from = relay->now + PLACE_AFTER_US;
	relay->places_missing = false;
	relay_place_again(relay);
}

/*
 * What becomes due from now on does not wait for the backlog that is there: most
 * likely it has nothing to do with it.  For ordering keys see relay_due_is_behind().
 */
void
relay_catches_up(Relay *relay)
{
	if (!relay->places_missing)
		relay->behind_since = 0;
}

void
relay_look_for_places(Relay *relay)
{
	/* Not from the first one on each time: many that keep their ids would hide what is behind them for ever. */
	if (relay->places_missing)
		relay->place_at = 0;
	else
		relay_place_again(relay);
}

void
relay_place_again(Relay *relay)
{
	relay->placed = (DuePlace){relay->behind_since, PG_INT64_MAX};
	relay->place_at = 0;
}

TimestampTz
relay_next_place_at(const Relay *relay)
{
	return relay->behind_since != 0 && relay_may_run(relay) ? Max(relay->place_at, relay->places_from) : 0;
}

bool
relay_places_due(const Relay *relay)
{
	TimestampTz at = relay_next_place_at(relay);

	return at != 0 && at <= relay->now;
}

static void
know_behind(Relay *relay)
{
	if (relay->behind_since != BEHIND_ALL)
		return;
	relay->behind_since = Max(Max(store_newest(), 1), relay->due_read.not_before);
	relay->placed.not_before = relay->behind_since;
}

typedef struct Placing
{
	Relay *relay;
	int64 ids[RELAY_MAX_REQUEUED];
	int count;
} Placing;

/* A StoreReader. */
static bool
place_row(void *arg, const OutboxRow *row)
{
	Placing *placing = arg;
	Relay *relay = placing->relay;

	if (placing->count == RELAY_MAX_REQUEUED)
		return false;
	if (relay_keeps_its_id(relay, row))
		relay->behind_since = Max(relay->behind_since, row->not_before); /* those behind it are given new ids */
	else if (!row->locked && row->leased_until <= relay->now &&
	         hash_search(relay->by_id, &row->id, HASH_FIND, NULL) == NULL)
		placing->ids[placing->count++] = row->id;
	relay->placed = (DuePlace){row->not_before, row->id};
	return true;
}

void
relay_place_due(Relay *relay)
{
	Placing placing = {.relay = relay};
	StoreScan scan;

	know_behind(relay);
	PushActiveSnapshot(GetTransactionSnapshot());
	scan = store_scan_due(relay->placed.not_before, relay->placed.id, relay->now, RELAY_ROWS_PER_SCAN_MIN, place_row,
	                      &placing);
	PopActiveSnapshot();
	for (int i = 0; i < placing.count; i++)
		requeue_row(relay, placing.ids[i]);
	if (placing.count > 0)
		relay->caught_up = false;
	relay->places_missing = !scan.complete;
	if (scan.complete)
	{
		TimestampTz next = store_next_due(relay->now);

		relay->place_at = next == 0 ? PG_INT64_MAX : Max(next, relay->now + PLACE_PAUSE_US);
	}
}
