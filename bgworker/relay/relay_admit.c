/*-------------------------------------------------------------------------
 *
 * relay_admit.c
 *		One row that a scan has found: does it come into memory now, or when
 *		is it found again?
 *
 * Whatever is refused must be found by a later scan: because the scan stops
 * before it, because its lane is read again from it on (lane_leave_from), by its
 * due time, or by the list of locked rows.
 *
 * May depend on: relay_internal.h, outbox_store.h.
 *
 *-------------------------------------------------------------------------
 */
#include "relay_internal.h"

#include "relay/table/outbox_store.h"
#include "utils/hsearch.h"

#include "config/guc.h"

/* The one on the wire and the next. */
#define PROBE_ROWS_PER_LANE 2
/* Rows of a paced lane in memory: fewer would have it wait for the next read. */
#define LANE_SHARE_MIN 64

static bool waits_for_due_scan(const FetchState *state, const OutboxRow *row);
static bool stays_in_table(FetchState *state, Lane *lane, const OutboxRow *row);
static bool lane_allows(FetchState *state, Lane *lane, const OutboxRow *row, bool *dealt_with);
static bool probes_allow(Relay *relay, Lane *lane, const OutboxRow *row);
static bool stops_for_room(FetchState *state, const Lane *lane, const OutboxRow *row);
static void keep_row(FetchState *state, Lane *lane, const OutboxRow *row);

bool
relay_keeps_its_id(Relay *relay, const OutboxRow *row)
{
	return row->attempts > 0 || hash_search(relay->sent_before, &row->id, HASH_FIND, NULL) != NULL;
}

/* The scan by due times has dealt with it. */
static bool
was_due_before(const Relay *relay, const OutboxRow *row)
{
	DuePlace place = {row->not_before, row->id};

	return !due_place_before(relay->due_read, place);
}

/*
 * Rows with a due time leave in the order of these, also when many of them have
 * become due by the time we see them first: after a start, or a pause.  So only
 * the scan in this order takes them in; those that it has dealt with and that
 * came back to the table since come with their lane.
 */
static bool
waits_for_due_scan(const FetchState *state, const OutboxRow *row)
{
	if (row->not_before == 0 || state->source == SOURCE_DUE)
		return false;
	return state->source != SOURCE_LANE || !was_due_before(state->relay, row);
}

/* One that the scan by due times meets for the first time. */
static bool
becomes_due(const FetchState *state, const Lane *lane, const OutboxRow *row)
{
	bool will_be_read = lane->left_from != 0 && lane->left_from <= row->id;

	return state->source == SOURCE_DUE && !relay_keeps_its_id(state->relay, row) &&
	       (!was_due_before(state->relay, row) || !will_be_read);
}

/*
 * It stays in the table and is read again with its lane.  Lanes are read in the
 * order of ids: a row that has become due is given the next one, as if it had
 * been added now, at the end of this turn.
 */
static void
leave_row(FetchState *state, Lane *lane, const OutboxRow *row)
{
	Relay *relay = state->relay;

	if (becomes_due(state, lane, row))
	{
		relay->requeue[relay->nrequeue++] = row->id;
		lane_leave_from(relay->lanes, lane, relay->next_id, row_since(row));
		lane->requeued = true;
	}
	else
		lane_leave_from(relay->lanes, lane, row->id, row_since(row));
	if (state->source == SOURCE_FORWARD && lane->kind != LANE_ORDERING_KEY)
		relay->lanes->backlog = lane;
}

/*
 * It is looked at again with the next poll, or when whoever has locked it says
 * that it is given back.  Rows with the same ordering key wait for that, and so
 * does the lane of one that has failed: behind it they would be overtaking it if
 * it is there still.
 */
static bool
pass_over_locked(FetchState *state, Lane *lane, const OutboxRow *row)
{
	Relay *relay = state->relay;

	relay_note_locked(relay, row->id);
	if (row->ordering_key == NULL && row->attempts == 0)
	{
		lane_forget_if_unused(relay->lanes, lane);
		return true;
	}
	lane_leave_from(relay->lanes, lane, row->id, row_since(row));
	/* A lane that is held is read anew when that is over; where the reading of this lane stops here, it would again. */
	if (!lane->held && (state->source == SOURCE_LANE || row->id == lane->left_from))
		lane->locked_until = relay->poll_at;
	return state->source != SOURCE_LANE;
}

/* Keys that had no lane are many at once, and leave room for others. */
static int
most_waiting(const FetchState *state)
{
	return state->source == SOURCE_KEYS ? Max(acemq_max_in_flight / 4 * 3, 1) : acemq_max_in_flight;
}

/* True: dealt with (in memory, or to be found again later); false: no room, stop before this row. */
static bool
deal_with(FetchState *state, const OutboxRow *row)
{
	Relay *relay = state->relay;
	Lane *lane;
	bool dealt_with;

	if (hash_search(relay->by_id, &row->id, HASH_FIND, NULL) != NULL)
		return true;
	if (state->source == SOURCE_DUE && relay->nrequeue == RELAY_MAX_REQUEUED)
		return false;
	if (waits_for_due_scan(state, row))
	{
		state->saw_dated = true;
		relay_due_from(relay, row->not_before);
		return true;
	}

	lane = lane_of_row(relay->lanes, row);
	if (relay_key_stays(state, lane, row))
	{
		lane_forget_if_unused(relay->lanes, lane);
		return true;
	}
	if (row->locked)
		return pass_over_locked(state, lane, row);
	if (row->id == lane->left_from)
		lane->locked_until = 0;
	if (becomes_due(state, lane, row) && relay_due_is_behind(relay, lane, row))
	{
		leave_row(state, lane, row);
		return true;
	}
	if (stays_in_table(state, lane, row))
		return state->source != SOURCE_LANE || !lane->held;
	if (!lane_allows(state, lane, row, &dealt_with))
		return dealt_with;
	if (!probes_allow(relay, lane, row))
	{
		leave_row(state, lane, row);
		lane_wait_for_probe(relay->lanes, lane, relay_destination(row));
		return state->source != SOURCE_LANE;
	}
	if (relay->nfree_entries == 0 || relay_waiting(relay) >= most_waiting(state) || stops_for_room(state, lane, row))
	{
		state->full = true;
		lane_forget_if_unused(relay->lanes, lane);
		return false;
	}
	if (!relay_has_bytes_for(relay, lane, row->size))
	{
		leave_row(state, lane, row);
		if (state->source == SOURCE_LANE || lane->left_from == row->id)
			lane->left_size = row->size;
		return state->source != SOURCE_LANE;
	}
	keep_row(state, lane, row);
	state->kept++;
	if (state->source == SOURCE_DUE)
		relay->due_kept++;
	return true;
}

bool
relay_admit_row(void *arg, const OutboxRow *row)
{
	FetchState *state = arg;

	state->offered++;
	state->due_reached = row->not_before;
	if (!deal_with(state, row))
		return false;
	state->due_done = row->not_before;
	state->due_done_id = row->id;
	state->lane_since = row_since(row);
	return true;
}

/* Rows that may not go out now: of a held lane, behind rows that were left, not to be tried yet, leased to another relay. */
static bool
stays_in_table(FetchState *state, Lane *lane, const OutboxRow *row)
{
	Relay *relay = state->relay;
	/* Without an attempt next_attempt_at is a time that is past: see row_due(). */
	TimestampTz until = Max(row->attempts > 0 ? row->next_attempt_at : 0, row->leased_until);
	bool reading_lane = state->source == SOURCE_LANE && state->lane == lane;

	if (until > relay->now)
	{
		if (!lane->held || row->id < lane->held_row)
			lane_hold(relay->lanes, lane, row, until);
		lane_leave_from(relay->lanes, lane, row->id, row_since(row));
		lane->suspect = true;
		return true;
	}
	/* The row that holds its lane has been released by hand: the lane is opened with the next turn. */
	if (lane->held && !lane->slow && row->id == lane->held_row && lane->held_until != PG_INT64_MAX)
		lane_hold(relay->lanes, lane, row, relay->now);

	if (!lane->held && (lane->left_from == 0 || reading_lane))
	{
		bool has_room = lane->nwaiting < RELAY_STRICT_ROWS && lane->bytes < relay_lane_share_bytes(relay, lane);

		/* To wait for room with a row of an ordering key would cost its place: the next ones are read by ids. */
		if (lane->kind != LANE_ORDERING_KEY || reading_lane || has_room)
			return false;
	}

	leave_row(state, lane, row);
	return true;
}

/* One row at a time, or no outcome for a while. */
bool
relay_lane_lags(Relay *relay, const Lane *lane)
{
	return lane->slow || lane->suspect || !relay_lane_moves(relay, lane);
}

/* Of a lane that is paced, no more than it sends between two reads: a light lane's rows wait for the turn that reads them. */
int
relay_lane_share(Relay *relay, const Lane *lane)
{
	if (relay_lane_lags(relay, lane))
		return relay_stalled_rows();
	if (lane->kind == LANE_ORDERING_KEY)
		return RELAY_STRICT_ROWS;
	return Min(Max(acemq_max_in_flight / 2, 1), Max(LANE_SHARE_MIN, 2 * relay_lane_window(relay, lane)));
}

/*
 * All of its rows in memory, those on the wire too: a lane alone keeps the broker
 * busy with that, and another one finds room beside it.
 */
Size
relay_lane_share_bytes(Relay *relay, const Lane *lane)
{
	if (relay_lane_lags(relay, lane) || lane->kind == LANE_ORDERING_KEY)
		return relay_budget() / 8;
	return relay_budget() / 4 * 3;
}

bool
relay_lane_wants_rows(Relay *relay, const Lane *lane)
{
	return lane->locked_until <= relay->now && lane->nwaiting <= relay_lane_share(relay, lane) / 2 &&
	       lane->bytes <= relay_lane_share_bytes(relay, lane) / 4 * 3 &&
	       (lane->left_size == 0 || relay_has_bytes_for(relay, lane, lane->left_size));
}

static void
stop_until(Relay *relay, TimestampTz until)
{
	relay->memory_full = true;
	relay->full_until = until;
}

/*
 * A scan waits for a lane that has its share and moves: to leave its rows means
 * to read them twice, and to write them if they have become due.  But not for
 * long: behind them there may be rows of lanes that have nothing else to send.
 */
static bool
scan_waits(Relay *relay, FetchSource source)
{
	if (source != SOURCE_DUE)
	{
		if (relay->scan_waits_since == 0)
			relay->scan_waits_since = relay->now;
		return relay->now - relay->scan_waits_since < RELAY_SCAN_WAIT_US;
	}
	if (relay->due_waits_since == 0 || relay->now - relay->due_waits_since >= USECS_PER_SEC)
	{
		relay->due_waits_since = relay->now;
		relay->due_kept = 0;
	}
	return relay_due_scan_waits(relay);
}

/* A lane that lags stops no other one, whatever the scan. */
static bool
lane_allows(FetchState *state, Lane *lane, const OutboxRow *row, bool *dealt_with)
{
	Relay *relay = state->relay;
	bool has_bytes = lane->bytes < relay_lane_share_bytes(relay, lane);

	if (lane->nwaiting < relay_lane_share(relay, lane) && has_bytes)
		return true;
	*dealt_with = state->source != SOURCE_LANE && (relay_lane_lags(relay, lane) || !scan_waits(relay, state->source));
	if (*dealt_with)
		leave_row(state, lane, row);
	else if (state->source != SOURCE_LANE && state->source != SOURCE_DUE && !has_bytes)
		stop_until(relay, relay->scan_waits_since + RELAY_SCAN_WAIT_US);
	return false;
}

/*
 * Rows that will go out one at a time: few of them, and fewer of one lane or to
 * one destination, so that one which does not answer leaves room for those that do.
 */
static bool
probes_allow(Relay *relay, Lane *lane, const OutboxRow *row)
{
	if (!relay_needs_probe(relay, lane, row))
		return true;
	if (lane->nwaiting + lane->on_wire >= PROBE_ROWS_PER_LANE)
		return false;
	if (!relay_trust_allows_probe(relay, row))
		return false;
	return lane->slow ? relay->nslow < RELAY_SLOW_ROWS : relay->nwant_probe < RELAY_PROBE_ROWS;
}

/*
 * Rows of many lanes, more than there is room for in bytes: the scan stops until
 * some are through, or else all that is in the table would be left to its lanes.
 * But not for long at the same row, since what is in memory may have stalled.  A
 * lane that has rows in memory, or a row larger than the budget, stops nobody.
 */
static bool
stops_for_room(FetchState *state, const Lane *lane, const OutboxRow *row)
{
	Relay *relay = state->relay;

	if (relay_has_bytes_for(relay, lane, row->size))
		return false;
	relay->memory_full = true;
	if (state->source == SOURCE_LANE || relay_row_is_big(row) || lane->nwaiting > 0 || lane->on_wire > 0)
		return false;
	if (relay->full_at != row->id)
	{
		relay->full_at = row->id;
		relay->full_since = relay->now;
	}
	if (relay->now - relay->full_since >= RELAY_SCAN_WAIT_US)
		return false;
	stop_until(relay, relay->full_since + RELAY_SCAN_WAIT_US);
	return true;
}

static void
keep_row(FetchState *state, Lane *lane, const OutboxRow *offered)
{
	Relay *relay = state->relay;
	OutboxRow *row = store_keep_row(offered, relay->rows_context);

	row->of_slow_lane = lane->slow;
	if (relay_needs_probe(relay, lane, row))
	{
		row->wants_probe = !lane->slow;
		relay_trust_probe_begins(relay, row);
	}
	relay_take_in(relay, lane, row);
	if (lane->nwaiting == 0 && lane->on_wire == 0)
		lane->last_progress = relay->now;
	lane_insert_in_order(relay->lanes, lane, row);
}
