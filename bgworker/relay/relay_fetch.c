/*
 * relay_fetch.c
 *		Table -> memory: the scans, and which of the rows they find are taken in.
 *
 * Six sources, in this order: ranges (late committers, rows given back), lanes of
 * which rows were left in the table, the forward scan, rows that have become due,
 * ordering keys that have no lane, and a sweep over all ids now and then.
 *
 * Whatever is refused must be found by a later scan: because the scan stops
 * before it, because its lane is read again from it on (memory_leave_row), by its
 * due time, or by the list of locked rows.
 */
#include "relay_fetch.h"

#include "utils/snapmgr.h"

#include "config/guc.h"
#include "fence/fence.h"
#include "host/kill_points.h"
#include "process/durability.h"
#include "relay_cursor.h"
#include "relay_due.h"
#include "relay_keys.h"
#include "relay_memory.h"
#include "relay_trust.h"
#include "relay_unread.h"
#include "topology/applier.h"

/* Lanes read per turn. */
#define LANES_PER_TURN 64
/* How often at most new rows are looked for while memory holds enough to send. */
#define LOOK_EVERY_US INT64CONST(3000)

typedef enum FetchSource
{
	SOURCE_RANGE,
	SOURCE_KEYS,
	SOURCE_LANE,
	SOURCE_DUE,
	SOURCE_FORWARD
} FetchSource;

typedef struct FetchState
{
	FetchSource source;
	Lane *lane;             /* SOURCE_LANE: the lane being read */
	bool full;              /* memory is full: no more reading in this turn */
	bool lanes_have_filled; /* with rows that were left; the later scans get a little more room */
	int offered;
	int kept;
	TimestampTz lane_since; /* SOURCE_LANE: of the last row dealt with */
	bool lane_goes_on;      /* SOURCE_LANE: this step does not reach the forward scan */
	bool is_backfilling;    /* SOURCE_DUE: overdue timers of many keys keep the broker busy */
} FetchState;

static struct
{
	TimestampTz look_at;          /* for new rows, while there are others to send */
	TimestampTz scan_waits_since; /* for a lane that has its share, 0: it does not */
	TimestampTz backfill_at;      /* when the scan by due times goes on: see waits_for_list() */
	int64 full_at;                /* the row at which a scan stopped for want of room ... */
	TimestampTz full_since;       /* ... for the first time */
	bool suspects_first;          /* in the last turn: see fetch_lanes() */
	bool skimming;                /* most of what the forward scan reads stays in the table: get past it quickly */
} fetch;

/* ---- when to fetch ---- */

static bool
wants_timers(void)
{
	return due_rows_left() && relay.now >= fetch.backfill_at;
}

/*
 * Reading pays when there is room for a good part of a window.  What has just
 * been committed, or become due, may belong to a lane that has nothing to send so
 * far, and does not wait for the rows of a busy one to go: a look now and then is
 * for it.
 */
static bool
has_room(void)
{
	int waiting = memory_waiting();

	if (!memory_has_entry() || relay.now < memory_full_until() || waiting >= acemq_max_in_flight)
		return false;
	return waiting <= Max(acemq_max_in_flight / 4, memory_stalled_rows()) ||
	       ((cursor_wanted() || wants_timers()) && relay.now >= fetch.look_at);
}

/* Enough of its share is free to read on. */
static bool
lane_wants_rows(const Lane *lane)
{
	return lane->locked_until <= relay.now && !lane_is_stalled_key(lane) &&
	       lane->nwaiting <= memory_lane_share(lane) / 2 && lane->bytes <= memory_lane_share_bytes(lane) / 4 * 3 &&
	       (lane->left_size == 0 || memory_has_bytes_for(lane, lane->left_size));
}

/* Rows that were given new ids: the forward scan comes to them first. */
static bool
lane_may_be_read(const Lane *lane)
{
	return (lane->left_from < cursor_next_id() || cursor_caught_up()) && lane_wants_rows(lane);
}

static bool
some_lane_may_be_read(bool suspect)
{
	dlist_iter iter;

	dlist_foreach (iter, lanes_left(suspect))
		if (lane_may_be_read(dlist_container(Lane, left, iter.cur)))
			return true;
	return false;
}

/* There is something to read, and reading it would get further. */
static bool
wants_rows(void)
{
	if (cursor_has_work() || keys_want_scan())
		return true;
	/* While they wait for a lane that has its share, not without a pause. */
	if (wants_timers() && (!due_is_waiting() || relay.now >= fetch.look_at))
		return true;
	return some_lane_may_be_read(false) || some_lane_may_be_read(true);
}

bool
fetch_is_due(void)
{
	return relay_may_send() && !topology_is_pending() && wants_rows() && has_room();
}

/* A time that has passed is no deadline. */
static TimestampTz
if_ahead(TimestampTz at)
{
	return at > relay.now ? at : 0;
}

TimestampTz
fetch_next_deadline(void)
{
	TimestampTz at = earlier_deadline(if_ahead(due_next()), if_ahead(memory_full_until()));

	at = earlier_deadline(at, if_ahead(fetch.backfill_at));
	return cursor_wanted() || wants_timers() ? earlier_deadline(at, if_ahead(fetch.look_at)) : at;
}

void
fetch_make_room(void)
{
	if (memory_full_until() != 0 || (!has_room() && wants_rows()))
		memory_relieve();
}

/* ---- one row that a scan has found ---- */

/* Then its timers are known, and noting them would only make the scan by due times begin again. */
static bool
was_surveyed(const FetchState *state, int64 id)
{
	return state->source == SOURCE_FORWARD && id < cursor_first_unseen();
}

/*
 * The scan by due times needs to know the unread rows.  It does not wait for that
 * where a timer may have been the first of its lane before: the rest would pass it.
 */
static bool
waits_for_survey(const OutboxRow *row)
{
	return !unread_is_surveyed() && !due_is_catching_up() && !memory_keeps_its_id(row);
}

/* The earlier timers may be of its lane.  Without room for lanes, they wait for the forward scan instead. */
static bool
waits_for_earlier_timers(const FetchState *state, const OutboxRow *row)
{
	return (state->source == SOURCE_FORWARD || state->source == SOURCE_LANE) && due_may_precede(row) &&
	       lanes_count() <= RELAY_LANES_MAX;
}

/*
 * A lane lists as many timers as it can have had in memory.  Once it has given one
 * a new id, the next ones follow.
 *
 * After a start, later timers may have new ids already.  So the lane must then list all
 * that the last relay had listed, had in memory, or had sent and not yet deleted.
 */
static bool
gets_new_id(const Lane *lane, const OutboxRow *row)
{
	int most = 2 * Max(RELAY_STRICT_ROWS, lane->kind == LANE_ORDERING_KEY ? 0 : acemq_max_in_flight);
	bool is_full = due_is_inherited(row) ? lane->timers.count + lane->nrows >= most + 2 * acemq_max_in_flight
	                                     : lane->timers.count >= most;

	return (lane->requeued || is_full) && !memory_keeps_its_id(row) && !lane_lists_timer(lane, row->id);
}

/*
 * A new id costs more than sending, so the scan of a backfill waits for room in the lane's
 * list.  If only that lane is slow, the others soon run dry, which ends the wait.
 */
static bool
waits_for_list(const FetchState *state, const Lane *lane, const OutboxRow *row)
{
	return state->source == SOURCE_DUE && state->is_backfilling && row_is_overdue(row) && !lane->held &&
	       gets_new_id(lane, row);
}

/* It stays in the table and is read again with its lane.  A new id is written at the end of this turn. */
static void
leave_row(FetchState *state, Lane *lane, const OutboxRow *row)
{
	if (state->source == SOURCE_DUE && gets_new_id(lane, row))
	{
		due_requeue(row->id);
		lane_leave_requeued(lane, cursor_next_id(), row_since(row));
	}
	else
		memory_leave_row(lane, row);
	/* The forward scan may have taken in later rows. */
	if (state->source == SOURCE_DUE && !lane->requeued && lane->nwaiting > 0 &&
	    row_goes_before(row, dlist_tail_element(OutboxRow, node, &lane->waiting)))
		memory_give_back(lane);
	if (state->source == SOURCE_FORWARD && lane->kind != LANE_ORDERING_KEY)
		lanes_set_backlog(lane);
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
	cursor_note_locked(row->id, row_since(row));
	if (row->ordering_key == NULL && row->attempts == 0)
	{
		lane_forget_if_unused(lane);
		return true;
	}
	memory_leave_row(lane, row);
	/* A lane that is held is read anew when that is over; where the reading of this lane stops here, it would again. */
	if (!lane->held && (state->source == SOURCE_LANE || row->id == lane->left_from))
		lane_wait_for_lock(lane, cursor_poll_at());
	return state->source != SOURCE_LANE;
}

/* Rows that may not go out now: of a held lane, behind rows that were left, not to be tried yet, leased to another relay. */
static bool
stays_in_table(FetchState *state, Lane *lane, const OutboxRow *row)
{
	/* Without an attempt next_attempt_at is a time that is past: see row_due(). */
	TimestampTz until = Max(row->attempts > 0 ? row->next_attempt_at : 0, row->leased_until);
	bool reading_lane = state->source == SOURCE_LANE && state->lane == lane;

	if (until > relay.now)
	{
		if (!lane->held || row->id < lane->held_row)
			lane_hold(lane, row, until);
		memory_leave_row(lane, row);
		/* The forward scan may have taken in later rows, which would keep their room from other lanes. */
		if (state->source == SOURCE_DUE)
			memory_give_back(lane);
		lane_suspect(lane);
		return true;
	}
	/* The row that holds its lane has been released by hand: the lane is opened with the next turn. */
	if (lane->held && !lane->slow && row->id == lane->held_row && lane->held_until != HELD_UNTIL_WRITTEN)
		lane_hold(lane, row, relay.now);

	if (!lane->held && (lane->left_from == 0 || reading_lane))
	{
		int share = memory_waiting() < acemq_max_in_flight / 2 ? RELAY_STRICT_ROWS : 1;
		bool has_room = lane->nwaiting < share && lane->bytes < memory_lane_share_bytes(lane);

		/* To wait for room with a row of an ordering key would cost its place: the next ones are read by ids. */
		if (lane->kind != LANE_ORDERING_KEY || reading_lane || has_room)
			return false;
	}

	leave_row(state, lane, row);
	return true;
}

/*
 * A scan waits for a lane that has its share and moves: to leave its rows means
 * to read them twice, and to write them if they have become due.  But not for
 * long: behind them there may be rows of lanes that have nothing else to send.
 */
static bool
scan_waits(FetchSource source)
{
	if (source == SOURCE_DUE)
		return due_wait_for_lane();
	if (fetch.scan_waits_since == 0)
		fetch.scan_waits_since = relay.now;
	return relay.now - fetch.scan_waits_since < RELAY_SCAN_WAIT_US;
}

/* A lane that lags stops no other one, whatever the scan. */
static bool
lane_allows(FetchState *state, Lane *lane, const OutboxRow *row, bool *dealt_with)
{
	bool has_bytes = lane->bytes < memory_lane_share_bytes(lane);

	if (lane->nwaiting < memory_lane_share(lane) && has_bytes)
		return true;
	*dealt_with = state->source != SOURCE_LANE && (lane_lags(lane) || !scan_waits(state->source));
	if (*dealt_with)
		leave_row(state, lane, row);
	else if (state->source != SOURCE_LANE && state->source != SOURCE_DUE && !has_bytes)
		memory_note_full(fetch.scan_waits_since + RELAY_SCAN_WAIT_US);
	return false;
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
	if (memory_has_bytes_for(lane, row->size))
		return false;
	memory_note_full(relay.now);
	if (state->source == SOURCE_LANE || memory_row_is_big(row) || lane->nwaiting > 0 || lane->on_wire > 0)
		return false;
	if (fetch.full_at != row->id)
	{
		fetch.full_at = row->id;
		fetch.full_since = relay.now;
	}
	if (relay.now - fetch.full_since >= RELAY_SCAN_WAIT_US)
		return false;
	memory_note_full(fetch.full_since + RELAY_SCAN_WAIT_US);
	return true;
}

/* Keys that had no lane are many at once, and leave room for others. */
static int
most_waiting(const FetchState *state)
{
	if (state->source == SOURCE_KEYS)
		return Max(acemq_max_in_flight / 4 * 3, 1);
	return acemq_max_in_flight + (state->lanes_have_filled ? acemq_max_in_flight / 8 : 0);
}

/* True: dealt with (in memory, or to be found again later); false: no room, stop before this row. */
static bool
deal_with(FetchState *state, const OutboxRow *row)
{
	Lane *lane;
	bool dealt_with;

	if (memory_has(row->id) || (state->source == SOURCE_DUE && !row_is_timer(row)))
		return true;
	/* Timers leave in the order of their times, so only the scan in that order adds them to a lane. */
	if (row_is_timer(row) && state->source != SOURCE_DUE && state->source != SOURCE_LANE)
	{
		if (!was_surveyed(state, row->id))
			due_from(row->not_before);
		return true;
	}
	if (state->source == SOURCE_DUE && waits_for_survey(row))
		return false;
	if (waits_for_earlier_timers(state, row))
		return false;
	if (row->ends_scan && (state->lane_goes_on || unread_may_precede(row)))
		return false;

	lane = lane_of_row(row);
	if (state->source != SOURCE_LANE && keys_row_stays(lane, row, state->source == SOURCE_KEYS))
	{
		lane_forget_if_unused(lane);
		return true;
	}
	if (row->locked)
		return pass_over_locked(state, lane, row);
	if (row->id == lane->left_from || state->source == SOURCE_DUE)
		lane_wait_for_lock(lane, 0);
	if (waits_for_list(state, lane, row))
	{
		fetch.backfill_at = relay.now + RELAY_SCAN_WAIT_US;
		return false;
	}
	if (stays_in_table(state, lane, row))
		return state->source != SOURCE_LANE || !lane->held;
	if (state->source == SOURCE_DUE && unread_may_precede(row))
	{
		/* Without room for its lane, the timers wait for the forward scan. */
		dealt_with = lanes_count() <= RELAY_LANES_MAX;
		if (dealt_with)
			leave_row(state, lane, row);
		lane_forget_if_unused(lane);
		return dealt_with;
	}
	if (outbox_row_is_held(row))
	{
		leave_row(state, lane, row);
		lane_wait_for_route(lane);
		return state->source != SOURCE_LANE;
	}
	if (!lane_allows(state, lane, row, &dealt_with))
		return dealt_with;
	if (!trust_admits(lane, row))
	{
		leave_row(state, lane, row);
		lane_wait_for_probe(lane, trust_destination(row));
		return state->source != SOURCE_LANE;
	}
	if (!memory_has_entry() || memory_waiting() >= most_waiting(state) || stops_for_room(state, lane, row))
	{
		state->full = true;
		lane_forget_if_unused(lane);
		return false;
	}
	if (!memory_has_bytes_for(lane, row->size))
	{
		leave_row(state, lane, row);
		if (state->source == SOURCE_LANE || lane->left_from == row->id)
			lane_wait_for_bytes(lane, row->size);
		return state->source != SOURCE_LANE;
	}
	memory_take_in(lane, row);
	state->kept++;
	return true;
}

/* The StoreReader of every scan. */
static bool
admit_row(void *arg, const OutboxRow *row)
{
	FetchState *state = arg;

	state->offered++;
	if (!deal_with(state, row))
		return false;
	state->lane_since = row_since(row);
	return true;
}

/* ---- sources ---- */

/* Reading a row costs as much as sending it: no more than there is a use for. */
static int
rows_that_fit(void)
{
	int room = acemq_max_in_flight / 2 - memory_waiting();

	return Min(RELAY_ROWS_PER_SCAN, Max(RELAY_ROWS_PER_SCAN_MIN, room));
}

/* A lane that is no ordering key, as the statements name it. */
static void
name_lane(const Lane *lane, const char **exchange, const char **queue)
{
	*exchange = lane->kind == LANE_EXCHANGE ? lane->name : lane->exchange;
	*queue = lane->kind == LANE_ROUTE ? lane->name : NULL;
}

/*
 * A long stretch of ids may be full of rows that wait for next year.  They are
 * left to the index on their due times, so that after a start, and in a sweep, no
 * message has to wait until all of them have been read.
 */
static StoreScan
scan_stretch(int64 from, int64 upto, int limit, const Lane *passed_over, FetchState *state)
{
	const char *exchange = NULL;
	const char *queue = NULL;
	StoreScan scan;

	if (passed_over)
		name_lane(passed_over, &exchange, &queue);
	scan = store_scan_undated(from, upto, exchange, queue, limit, admit_row, state);
	if (!scan.complete)
		upto = scan.last_id;
	if (!was_surveyed(state, upto))
		due_note_among(from, upto);
	return scan;
}

/* One step of a range; where the next one begins, `upto` + 1 when there is none. */
static int64
read_step(FetchState *state, FetchSource source, int64 from, int64 upto)
{
	int64 step = Min(upto, from + RELAY_ID_STEP - 1);
	StoreScan scan;

	if (from > upto)
		return from;
	state->source = source;
	if (upto > step)
		scan = scan_stretch(from, step, RELAY_ROWS_PER_SCAN, NULL, state);
	else
		scan = store_scan_ids(from, step, RELAY_ROWS_PER_SCAN, admit_row, state);
	if (!scan.complete)
		return Max(from, scan.last_id + 1);
	if (step < upto && scan.last_id == 0)
	{
		int64 next = store_any_id(step + 1);

		return next ? Min(next, upto + 1) : upto + 1;
	}
	return step + 1;
}

static void
fetch_ranges(FetchState *state)
{
	while (cursor_ranges() > 0 && !state->full)
	{
		AcemqRange range = cursor_lowest_range();
		int64 next = read_step(state, SOURCE_RANGE, range.lo, range.hi);

		cursor_range_read(next);
		if (next <= (int64) range.hi)
			break; /* no room, or a long one: the sockets wait */
	}
}

/* Where the reading of a lane goes on after a scan of the ids up to `upto`; 0: nothing is left. */
static int64
lane_reads_on_at(const Lane *lane, StoreScan scan, int64 upto)
{
	int64 last = cursor_next_id() - 1;

	/* A row that is not to be sent yet has held the lane. */
	if (lane->held)
		return lane->left_from;
	if (!scan.complete)
		return Max(lane->left_from, scan.last_id + 1);
	if (upto < last)
	{
		int64 next = scan.last_id ? upto + 1 : store_any_id(upto + 1);

		if (next != 0 && next <= last)
			return next;
	}
	/* Of its rows that were given new ids some may be further up than the forward scan has come. */
	return lane->timers.count > 0 || (lane->requeued && !cursor_caught_up()) ? last + 1 : 0;
}

/* One step through the rows that were left of it. */
static void
fetch_lane(FetchState *state, Lane *lane)
{
	int64 upto = cursor_next_id() - 1;
	const char *exchange;
	const char *queue;
	StoreScan scan;

	lane_wait_for_bytes(lane, 0);
	lane_wait_for_lock(lane, 0);
	state->source = SOURCE_LANE;
	state->lane = lane;
	state->lane_since = 0;
	state->lane_goes_on = lane->kind != LANE_ORDERING_KEY && lane->left_from + RELAY_ID_STEP <= upto;
	if (lane->timers.count > 0)
		unread_survey();
	if (lane->kind == LANE_ORDERING_KEY)
		scan = store_scan_key(lane->name, lane->left_from, upto, due_read_upto(), &lane->timers, RELAY_STRICT_ROWS,
		                      admit_row, state);
	else
	{
		upto = Min(upto, lane->left_from + RELAY_ID_STEP - 1);
		name_lane(lane, &exchange, &queue);
		scan = store_scan_exchange(exchange, queue, lane->left_from, upto, due_read_upto(), &lane->timers,
		                           Max(RELAY_ROWS_PER_SCAN_MIN, memory_lane_share(lane) - lane->nwaiting), admit_row,
		                           state);
	}
	lane_left_read(lane, lane_reads_on_at(lane, scan, upto), state->lane_since);
	if (lane->held)
		memory_give_back(lane);
	lane_forget_if_unused(lane);
}

/* Lanes that have rows left take turns. */
static void
fetch_next_lanes(FetchState *state, bool suspect)
{
	dlist_iter iter;
	int count = 0;

	dlist_foreach (iter, lanes_left(suspect))
		if (++count == LANES_PER_TURN)
			break;
	while (count-- > 0 && !dlist_is_empty(lanes_left(suspect)) && !state->full)
	{
		Lane *lane = lanes_next_left(suspect);

		if (lane_may_be_read(lane))
			fetch_lane(state, lane);
	}
}

/* The two lists take turns at being first, because either may fill memory. */
static void
fetch_lanes(FetchState *state)
{
	fetch.suspects_first = !fetch.suspects_first;
	fetch_next_lanes(state, fetch.suspects_first);
	fetch_next_lanes(state, !fetch.suspects_first);
	/* Many long lanes would fill memory each time, and no scan would reach a new message. */
	state->lanes_have_filled = state->full;
	state->full = false;
}

static void
fetch_due(FetchState *state, int limit)
{
	if (state->full || !due_rows_left())
		return;
	state->is_backfilling = memory_overdue_rows() > Max(acemq_max_in_flight / 2, 2 * RELAY_STRICT_ROWS);
	if (state->is_backfilling && !wants_timers())
		return;
	unread_survey();
	state->source = SOURCE_DUE;
	due_scan(limit, admit_row, state);
}

/*
 * Caught up, what is new is little, and one scan without an upper end finds
 * it.  Otherwise (after a start, or far behind) there may be millions of rows
 * that are published, retired or dead on the way: then in steps of ids.
 *
 * Behind the backlog of a lane there may be rows of others.  The lane comes to
 * its rows later, so they are not even fetched here.
 */
static void
fetch_forward(FetchState *state)
{
	const Lane *backlog = lanes_backlog();
	int64 last = cursor_caught_up() && backlog == NULL ? 0 : store_last_id();
	int64 upto = cursor_next_id() + RELAY_ID_STEP - 1;
	StoreScan scan;

	state->source = SOURCE_FORWARD;
	state->offered = state->kept = 0;
	if (backlog)
	{
		upto = Min(upto, last);
		scan = scan_stretch(cursor_next_id(), upto, RELAY_ROWS_PER_SCAN, backlog, state);
	}
	else
	{
		int limit = fetch.skimming ? RELAY_ROWS_PER_SCAN : rows_that_fit();

		if (last <= upto)
			upto = PG_INT64_MAX;
		scan = upto == PG_INT64_MAX ? store_scan_ids(cursor_next_id(), upto, limit, admit_row, state)
		                            : scan_stretch(cursor_next_id(), upto, limit, NULL, state);
	}

	cursor_advance(scan.last_id + 1, scan.complete && upto >= last);
	if (scan.complete && upto != PG_INT64_MAX)
		cursor_advance(upto >= last ? upto + 1 : Max(store_any_id(upto + 1), upto + 1), upto >= last);
	if (cursor_caught_up())
	{
		fetch.scan_waits_since = 0;
		unread_note_none();
	}

	/* Most of it belongs to lanes that are held: get past them quickly. */
	fetch.skimming = state->kept * 2 < state->offered;
}

/* After a forward scan that has caught up, timers need no survey.  But one that is behind must not starve them. */
static void
fetch_forward_and_due(FetchState *state)
{
	int limit = rows_that_fit();

	due_look_ahead();
	if (!cursor_caught_up() || due_is_catching_up())
		fetch_due(state, limit);
	if (!state->full)
		fetch_forward(state);
	due_catches_up();
	fetch_due(state, limit);
}

/* Inside db_run(). */
XLogRecPtr
fetch_rows(void)
{
	FetchState state = {0};
	AcemqRange sweep = cursor_sweep_range();
	XLogRecPtr horizon;

	cursor_begin_fetch();
	unread_begin_fetch();
	fetch.look_at = relay.now + LOOK_EVERY_US;

	/*
	 * One snapshot for all, and what it shows of late committers is taken in
	 * before anything that came after them: whoever saw them committed and added
	 * to the same lane may be visible too.
	 */
	PushActiveSnapshot(GetTransactionSnapshot());
	/* Not at the end: reading also cleans up the table's pages, and that need not be flushed. */
	horizon = durability_horizon();
	KILL_POINT(RELAY_SNAPSHOT_TAKEN);
	cursor_snapshot_taken();
	/* What was due when a visible row was added is due now. */
	relay_read_clock();
	/* The rows that this snapshot shows may need declarations that it shows too, or come from a restore. */
	fence_read();
	if (!fence_may_run() || !topology_is_applied())
	{
		PopActiveSnapshot();
		cursor_want();
		return horizon;
	}
	/* What is due meets the first rows in this turn, and is put in order among them. */
	if (cursor_next_id() == 1)
		cursor_advance(store_any_id(1), cursor_caught_up());
	fetch_ranges(&state);
	if (!state.full && cursor_ranges() == 0)
	{
		fetch_lanes(&state);
		fetch_forward_and_due(&state);
	}
	if (!state.full && cursor_ranges() == 0 && keys_want_scan())
		keys_scanned(read_step(&state, SOURCE_KEYS, keys_scan_from(), cursor_next_id() - 1));
	if (!state.full && cursor_ranges() == 0 && sweep.lo != 0)
		cursor_sweep_read(read_step(&state, SOURCE_RANGE, sweep.lo, sweep.hi));
	PopActiveSnapshot();
	due_write_requeued();
	return horizon;
}

static bool
has_waiting_timer(Lane *lane)
{
	dlist_iter iter;

	dlist_foreach (iter, &lane->waiting)
		if (row_is_timer(dlist_container(OutboxRow, node, iter.cur)))
			return true;
	return false;
}

/* They are found again by id, or with their lane if it will be read anyway or has to put timers in their places. */
void
fetch_undo(void)
{
	HASH_SEQ_STATUS status;
	Lane *lane;

	lanes_begin_scan(&status);
	while ((lane = hash_seq_search(&status)) != NULL)
	{
		if (lane->held || lane->left_from != 0 || has_waiting_timer(lane))
			memory_give_back(lane);
		while (lane->nwaiting > 0)
		{
			OutboxRow *row = dlist_head_element(OutboxRow, node, &lane->waiting);

			cursor_read_again(row->id);
			memory_dequeue(row);
			memory_set_aside(row);
		}
		lane_forget_if_unused(lane);
	}
	due_disconnected();
}
