/*
 * relay_memory.c
 *		The rows that the relay holds in memory: taking them in, letting them
 *		go, and giving them back to the table.
 *
 * Every row in memory has an entry in AcemqFetch.fetched, where outbox_cancel
 * looks.  A row that has been on the wire keeps its entry when it is given
 * back: it may be in the broker, so it must not be cancelled.  A failed attempt
 * stores that fact in the row instead (store_fail).
 */
#include "relay_memory.h"

#include "utils/memutils.h"

#include "config/guc.h"
#include "lanes.h"
#include "relay/table/outbox_store.h"
#include "relay_cursor.h"
#include "relay_trust.h"

#define STALLED_ROWS_MAX 8
/* Rows of a paced lane in memory: fewer would have it wait for the next read. */
#define LANE_SHARE_MIN 64

typedef struct SentBefore
{
	int64 id;  /* hash key: must be first */
	int entry; /* in AcemqFetch.fetched */
	bool alone;
} SentBefore;

static struct
{
	MemoryContext context; /* one chunk per row */
	dlist_head all;        /* OutboxRow.all, in order of admission */
	HTAB *by_id;           /* their ids */
	int nrows;
	int nwaiting;
	Size bytes; /* of those that are not extra */
	int nextra; /* rows that do not fit into the budget: one at a time */
	int nalone; /* rows that go out with nothing else on the wire */
	TimestampTz full_until;
	TimestampTz relieve_at;

	/*
	 * Ids that have been on the wire and were left in the table since (held
	 * or stalled lane, lost connection, a worker before us), with their
	 * entries in AcemqFetch.fetched: outbox_cancel goes on refusing them.
	 */
	HTAB *sent_before;
	int *free_entries; /* of AcemqFetch.fetched */
	int nfree_entries;
} memory;

/* ---- entries in AcemqFetch.fetched ---- */

static void
free_entry(int entry)
{
	pg_atomic_write_u64(&relay.slot->fetch.fetched[entry], 0);
	memory.free_entries[memory.nfree_entries++] = entry;
}

static void
list_sent_before(int64 id, int entry, bool alone)
{
	SentBefore *before = hash_search(memory.sent_before, &id, HASH_ENTER, NULL);

	before->entry = entry;
	before->alone = alone;
	pg_atomic_write_u64(&relay.slot->fetch.fetched[entry], (uint64) id | ACEMQ_FETCHED_BEFORE);
}

static void
reclaim_entries(void)
{
	HASH_SEQ_STATUS status;
	SentBefore *before;

	hash_seq_init(&status, memory.sent_before);
	while ((before = hash_seq_search(&status)) != NULL)
	{
		free_entry(before->entry);
		hash_search(memory.sent_before, &before->id, HASH_REMOVE, NULL);
	}
}

/*
 * Entries are for the rows in memory first, and with fewer than a window of them
 * the relay is held up.  It takes many windows of lost rows to get there.
 */
static void
keep_some_free(void)
{
	if (memory.nfree_entries < acemq_max_in_flight)
		reclaim_entries();
}

/* A worker that died leaves the ids it held, some of which were on the wire. */
static void
inherit_entries(void)
{
	memory.free_entries = MemoryContextAlloc(relay.context, sizeof(int) * ACEMQ_MAX_ROWS_IN_MEMORY);
	for (int i = ACEMQ_MAX_ROWS_IN_MEMORY - 1; i >= 0; i--)
	{
		int64 id = (int64) (pg_atomic_read_u64(&relay.slot->fetch.fetched[i]) & ~ACEMQ_FETCHED_BEFORE);

		if (id != 0 && hash_search(memory.sent_before, &id, HASH_FIND, NULL) == NULL)
			list_sent_before(id, i, false);
		else
			free_entry(i);
	}
	keep_some_free();
}

static int
take_entry(OutboxRow *row)
{
	SentBefore *before = hash_search(memory.sent_before, &row->id, HASH_FIND, NULL);
	int entry;

	if (row->attempts > 0 || row->planned_at != 0)
		row->was_sent = row->maybe_delivered = row->leased_until == SetEpochTimestamp();
	if (before)
	{
		entry = before->entry;
		row->was_sent = row->maybe_delivered = true;
		row->alone = before->alone;
		hash_search(memory.sent_before, &row->id, HASH_REMOVE, NULL);
	}
	else
		entry = memory.free_entries[--memory.nfree_entries];
	pg_atomic_write_u64(&relay.slot->fetch.fetched[entry], (uint64) row->id);
	return entry;
}

/* ---- what is in memory ---- */

void
memory_init(void)
{
	HASHCTL control = {.keysize = sizeof(int64), .entrysize = sizeof(int64), .hcxt = relay.context};

	memory.context = AllocSetContextCreate(relay.context, "acemq rows", ALLOCSET_DEFAULT_SIZES);
	memory.by_id = hash_create("acemq rows by id", 1024, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	control.entrysize = sizeof(SentBefore);
	memory.sent_before = hash_create("acemq rows sent before", 256, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	inherit_entries();
}

void
memory_reset(void)
{
	while (!dlist_is_empty(&memory.all))
		memory_forget(dlist_head_element(OutboxRow, all, &memory.all));
	memory.nwaiting = 0;
	reclaim_entries();
}

int
memory_rows(void)
{
	return memory.nrows;
}

int
memory_waiting(void)
{
	return memory.nwaiting;
}

int
memory_overdue_rows(void)
{
	dlist_iter iter;
	int count = 0;

	dlist_foreach (iter, &memory.all)
	{
		const OutboxRow *row = dlist_container(OutboxRow, all, iter.cur);

		count += row->ordering_key != NULL && row_is_overdue(row) && row->lane != NULL && !lane_lags(row->lane);
	}
	return count;
}

bool
memory_has(int64 id)
{
	return hash_search(memory.by_id, &id, HASH_FIND, NULL) != NULL;
}

bool
memory_keeps_its_id(const OutboxRow *row)
{
	return row->attempts > 0 || hash_search(memory.sent_before, &row->id, HASH_FIND, NULL) != NULL;
}

bool
memory_knows_of_sent_rows(void)
{
	return hash_get_num_entries(memory.sent_before) > 0;
}

bool
memory_has_alone_rows(void)
{
	return memory.nalone > 0;
}

TimestampTz
memory_oldest(void)
{
	return dlist_is_empty(&memory.all) ? 0 : row_since(dlist_head_element(OutboxRow, all, &memory.all));
}

/* ---- room ---- */

Size
memory_budget(void)
{
	return (Size) acemq_max_in_flight_bytes * 1024;
}

/* Larger than the whole budget: such rows are held one at a time, beside the others, and have the wire for themselves. */
bool
memory_row_is_big(const OutboxRow *row)
{
	return row->size > memory_budget();
}

bool
memory_has_entry(void)
{
	return memory.nfree_entries > 0;
}

/*
 * What does not fit comes beside the budget, one row at a time: a row that is
 * larger than all of it, and the only row of its lane, so that whatever the other
 * lanes have in memory, none waits until they are through.
 */
bool
memory_has_bytes_for(const Lane *lane, Size size)
{
	if (memory.bytes + size <= memory_budget())
		return true;
	return memory.nextra == 0 && (size > memory_budget() || (lane->nwaiting == 0 && lane->on_wire == 0));
}

int
memory_stalled_rows(void)
{
	return Min(STALLED_ROWS_MAX, Max(1, acemq_max_in_flight / 8));
}

/* Of a lane that is paced, no more than it sends between two reads: a light lane's rows wait for the turn that reads them. */
int
memory_lane_share(const Lane *lane)
{
	if (lane_lags(lane))
		return memory_stalled_rows();
	if (lane->kind == LANE_ORDERING_KEY)
		return RELAY_STRICT_ROWS;
	return Min(Max(acemq_max_in_flight / 2, 1), Max(LANE_SHARE_MIN, 2 * pace_window(lane)));
}

/*
 * All of its rows in memory, those on the wire too: a lane alone keeps the broker
 * busy with that, and another one finds room beside it.
 */
Size
memory_lane_share_bytes(const Lane *lane)
{
	if (lane_lags(lane) || lane->kind == LANE_ORDERING_KEY)
		return memory_budget() / 8;
	return memory_budget() / 4 * 3;
}

void
memory_note_full(TimestampTz until)
{
	memory.full_until = Max(memory.full_until, until);
}

TimestampTz
memory_full_until(void)
{
	return memory.full_until;
}

/* Those that have rows waiting in memory; of the others there may be very many. */
static int
lanes_that_wait(Lane **lanes)
{
	dlist_iter iter;
	int count = 0;

	dlist_foreach (iter, &memory.all)
	{
		OutboxRow *row = dlist_container(OutboxRow, all, iter.cur);

		if (row->lane && row->lane->nwaiting > 0 && dlist_head_node(&row->lane->waiting) == &row->node)
			lanes[count++] = row->lane;
	}
	return count;
}

/*
 * Memory is full and there is more to read: lanes that have stalled give back
 * what waits, so that a queue which does not confirm holds up nobody else.
 */
void
memory_relieve(void)
{
	Lane **lanes;
	int count;

	if (relay.now < memory.relieve_at)
		return;
	memory.relieve_at = relay.now + RELAY_STALLED_MS * 1000;
	lanes = palloc(sizeof(Lane *) * Max(memory.nrows, 1));
	count = lanes_that_wait(lanes);
	for (int i = 0; i < count; i++)
	{
		Lane *lane = lanes[i];
		bool has_many = lane->nwaiting > memory_stalled_rows() || lane->bytes > memory_lane_share_bytes(lane);

		if ((has_many && !lane_moves(lane)) || lane_is_stalled_key(lane))
		{
			memory_give_back(lane);
			lane_unmark_ready(lane);
		}
	}
}

/* ---- the life of a row ---- */

void
memory_take_in(Lane *lane, const OutboxRow *offered)
{
	OutboxRow *row = store_keep_row(offered, memory.context);

	trust_row_enters(lane, row);
	hash_search(memory.by_id, &row->id, HASH_ENTER, NULL);
	row->lane = lane;
	row->held_entry = take_entry(row);
	dlist_push_tail(&memory.all, &row->all);
	memory.nrows++;
	lane->nrows++;
	row->extra = memory.bytes + row->size > memory_budget();
	if (row->extra)
		memory.nextra++;
	else
	{
		memory.bytes += row->size;
		lane->bytes += row->size;
	}
	if (row->alone)
		memory.nalone++;
	if (lane->nwaiting == 0 && lane->on_wire == 0)
		lane->last_progress = relay.now;
	memory_enqueue(row);
}

bool
memory_note_horizon(XLogRecPtr horizon)
{
	dlist_iter iter;
	bool fresh = false;

	dlist_reverse_foreach(iter, &memory.all)
	{
		OutboxRow *row = dlist_container(OutboxRow, all, iter.cur);

		if (row->durable_at != 0)
			break;
		row->durable_at = horizon;
		fresh = true;
	}
	return fresh;
}

/* Nearly always it is the last one; late commits, what has become due, and rows of a loss go before others. */
void
memory_enqueue(OutboxRow *row)
{
	Lane *lane = row->lane;
	dlist_iter iter;

	memory.nwaiting++;
	lane->nwaiting++;
	lane_mark_ready(lane);
	dlist_reverse_foreach(iter, &lane->waiting)
	{
		OutboxRow *other = dlist_container(OutboxRow, node, iter.cur);

		if (!row_goes_before(row, other))
		{
			dlist_insert_after(&other->node, &row->node);
			return;
		}
	}
	dlist_push_head(&lane->waiting, &row->node);
}

void
memory_dequeue(OutboxRow *row)
{
	dlist_delete(&row->node);
	memory.nwaiting--;
	row->lane->nwaiting--;
}

void
memory_note_sent(OutboxRow *row, bool on_probe)
{
	row->lane->on_probe = on_probe;
	memory_dequeue(row);
	row->was_sent = true;
	row->lane->wire_bytes += row->size;
	if (row->lane->on_wire++ == 0)
		row->lane->last_progress = relay.now;
}

void
memory_note_outcome(OutboxRow *row, const Outcome *outcome)
{
	OutcomeKind kind = outcome->kind;

	row->lane->on_wire--;
	row->lane->wire_bytes -= row->size;
	row->lane->last_progress = relay.now;
	lane_mark_ready(row->lane);

	row->maybe_delivered |= outcome_may_have_arrived(outcome);
	if (kind == OUTCOME_STALE_LOGIN)
		row->was_sent = row->maybe_delivered; /* so that it can still be cancelled */
	row->suspect |= kind == OUTCOME_SUSPECT;
	if (kind >= OUTCOME_ENDED_CONNECTION && broker_blames_us(outcome->code) && !row->alone)
	{
		row->alone = true;
		memory.nalone++;
	}
}

void
memory_leave_lane(OutboxRow *row)
{
	if (row->lane == NULL)
		return;
	row->lane->nrows--;
	if (!row->extra)
		row->lane->bytes -= row->size;
	row->lane = NULL;
}

/* The part of forgetting that is the same for every row. */
static void
let_go(OutboxRow *row)
{
	hash_search(memory.by_id, &row->id, HASH_REMOVE, NULL);
	dlist_delete(&row->all);
	memory.nrows--;
	memory_leave_lane(row);
	if (row->extra)
		memory.nextra--;
	else
		memory.bytes -= row->size;
	if (row->alone)
		memory.nalone--;
	trust_row_leaves(row);
	memory.full_until = 0;
	pfree(row);
}

void
memory_forget(OutboxRow *row)
{
	free_entry(row->held_entry);
	let_go(row);
}

/* Forget the row, but not that it may be in the broker. */
void
memory_set_aside(OutboxRow *row)
{
	if (!row->was_sent)
	{
		memory_forget(row);
		return;
	}
	list_sent_before(row->id, row->held_entry, row->alone);
	let_go(row);
	keep_some_free();
}

/* A timer's id is not its place, so its lane lists it.  Stuck copies have no order, and can be very many. */
void
memory_leave_row(Lane *lane, const OutboxRow *row)
{
	if (row_is_timer(row) && !(row->is_copy && row->attempts > 0))
		lane_leave_timer(lane, row, cursor_next_id());
	else if (row->not_before == 0 && row_due(row) != 0)
		lane_leave_requeued(lane, row->id, row_since(row));
	else
		lane_leave_from(lane, row->id, row_since(row));
}

void
memory_give_back(Lane *lane)
{
	while (lane->nwaiting > 0)
	{
		OutboxRow *row = dlist_head_element(OutboxRow, node, &lane->waiting);

		memory_dequeue(row);
		memory_leave_row(lane, row);
		memory_set_aside(row);
	}
}
