/*
 * held.c
 *		The ordering keys of a consumer whose messages wait in the database.
 *
 * A message that has to wait becomes a row of acemq.dead_letter, and so do the later ones
 * of its key.  The rows come back as deliveries, without passing the broker.
 *
 * Order rests on one rule: while a key may have rows, no delivery of that key from the
 * broker runs.  A key is forgotten only when a fetch has found it without rows.  It does no
 * harm to take a key for held, so every doubt is settled by a fetch.
 *
 * A message whose key is unknown may belong to any.  If it has to wait, it goes into the
 * unknown lane, and all later ones follow it there.  Those rows are sorted into their lanes
 * from the front.  One whose key stays unknown runs when no other key is held.
 *
 * A fetch marks its rows as taken, which keeps a person from correcting or discarding them.
 * So each row is reported when it leaves the memory, as finished or as returned.
 *
 * A key takes about 100 bytes.  Of the rows, at most a prefetch is in memory.
 */
#include "held.h"

#include "base/json_text.h"
#include "host/consumer_store.h"
#include "host/held_store.h"
#include "host/stop_store.h"
#include "identify.h"
#include "jobs/place.h"
#include "repeats.h"
#include "subscription.h"
#include "timetable.h"

#include "utils/hsearch.h"
#include "utils/memutils.h"

#define UNKNOWN_LANE BACKLOG_UNKNOWN_KEY
#define KEYLESS_LANE UINT64CONST(1) /* for rows that have no key since ordered_by has changed */

/*
 * So many dead letters suggest a bad release, which would otherwise move the whole queue into the table.
 * Messages that wait for a release count too.  As acemq._most_held_keys().
 */
#define MAX_DEAD_LETTERS 10000

/*
 * Finds the rows of a commit whose answer was lost, and the keys whose dead letter was deleted by
 * other means.  It also renews the marks of the taken rows, which last for two minutes.
 */
#define LIST_EVERY_MS 60000
#define LIST_PAGE     2000

#define GATHER_MS       10   /* for more deliveries to append in the same transaction */
#define DELETE_AFTER_MS 100  /* a finished row without an idempotency key would run again after a crash */
#define LOOK_AGAIN_MS   1000 /* at a row whose key is unknown */
#define LOCKED_RETRY_MS 250
#define FAILED_RETRY_MS 2000

/* A row cannot reach its queue's delivery limit.  A message that crashes its process is parked before this. */
#define RETURNS_TO_STORE 8

/* Half of the shortest consumer_timeout that RabbitMQ supports. */
#define SLOW_KEY_MS   30000
#define SLOW_CHECK_MS 500

/*
 * See blocks_others().  A quicker key would be slowed down by its rows, each of which takes up to a millisecond.
 * The stall of a quick one, as behind a lock, can show in one check.
 */
#define BLOCKING_MS         1000
#define BLOCKING_MESSAGE_US 2500
#define BLOCKING_CHECKS     2

/* RabbitMQ takes back a delivery that is unacknowledged for 30 minutes, and would do so until its limit. */
#define MAX_STUCK_MS   600000
#define TRIAL_EVERY_MS 60000

#define BATCH_BYTES    ((Size) 4 * 1024 * 1024)
#define BATCH_MESSAGES 1000
#define PAGE_GROWTH    4

typedef struct HeldKey
{
	uint64 lane;
	TimestampTz due;  /* when to fetch its rows; DT_NOEND: not before something changes */
	int64 after;      /* its rows up to this id are gone, so a fetch need not step over their index entries */
	int loaded;       /* rows in the backlog */
	int page;         /* how many to fetch; it starts small, because the first may fail again */
	uint32 listing;   /* the last that has found it */
	uint32 search;    /* the last for followers that has had to leave one of it out */
	bool is_stale;    /* the loaded rows must not run */
	bool is_ending;   /* they are its last, so new deliveries can wait for them in memory */
	bool awaits_rows; /* it is held only so that its deliveries become rows; a fetch would forget it */
	bool has_dead_letter;
} HeldKey;

struct Held
{
	Backlog *backlog;
	const ConsumerSpec *definition;
	const Borrower *borrower;
	Pacing *pacing;
	ConsumerStatus *status;

	HTAB *keys;
	int count;
	int dead_letters;    /* keys with one */
	Timetable timetable; /* an entry counts only if it has its key's time */
	bool is_blocked;     /* the unknown lane waits for other keys */

	bool is_listed;      /* every key that has rows is known */
	TimestampTz list_at; /* when the next listing begins */
	TimestampTz page_at; /* no page is read before this */
	uint32 listing;
	int64 list_start;    /* the first lane of the next page; PG_INT64_MIN between two listings */
	int64 upkeep_before; /* the id from which SQL goes on giving up stale lanes; 0: from the newest row */

	bool must_mark; /* Delivery.is_held is set for some, or may have to be */
	uint32 search;
	TimestampTz rest_until; /* after a failure of the store */
	TimestampTz slow_at;    /* see hold_slow() */
	int blocking_checks;    /* see hold_blocking() */
	bool has_finished;      /* a delivery, since the last of them */
	TimestampTz stuck_at;   /* see held_is_stuck() */

	dlist_head loaded; /* by Delivery.subscription_node */
	int nloaded;
	Size loaded_bytes;
	StringInfoData finished; /* the ids of the rows to delete, as the elements of a JSON array */
	StringInfoData returned; /* the same for those that have left the memory without having had their turn */
	TimestampTz unreported_since;
};

/* Deliveries from the broker that are to become rows. */
typedef struct Followers
{
	Held *held;
	Delivery *deliveries[BATCH_MESSAGES];
	int count;
	int first_unknown; /* from this one on they go into the unknown lane */
} Followers;

/* Rows of the unknown lane. */
typedef struct Sorting
{
	Held *held;
	const HeldRow *rows;
	int count;
	uint64 *lanes;
	int known; /* how many at the front have got a lane */
} Sorting;

/* ---- keys ---- */

static HeldKey *
find_key(const Held *held, uint64 lane)
{
	return held->count > 0 ? hash_search(held->keys, &lane, HASH_FIND, NULL) : NULL;
}

static HeldKey *
hold_key(Held *held, uint64 lane)
{
	bool found;
	HeldKey *key = hash_search(held->keys, &lane, HASH_ENTER, &found);

	if (!found)
	{
		*key = (HeldKey){.lane = lane, .due = DT_NOEND, .page = 1};
		held->count++;
		held->must_mark = true;
	}
	return key;
}

static void
forget_key(Held *held, uint64 lane)
{
	(void) hash_search(held->keys, &lane, HASH_REMOVE, NULL);
	held->count--;
	held->is_blocked &= lane != UNKNOWN_LANE;
}

/* Fetch a key's rows no later than this.  While some are loaded, the end of those does it. */
static void
fetch_by(Held *held, HeldKey *key, TimestampTz due)
{
	if (key->loaded > 0 || due >= key->due)
		return;
	key->due = due;
	timetable_add(&held->timetable, (Appointment){due, key->lane});
}

/* A key may have got rows, or its rows may have changed. */
static HeldKey *
doubt_key(Held *held, uint64 lane, StepClock *clock)
{
	HeldKey *key = hold_key(held, lane);

	key->is_ending = false;
	fetch_by(held, key, clock->now);
	return key;
}

/* Take the row that has the state of a key. */
static void
take_state(Held *held, HeldKey *key, const HeldRow *state)
{
	bool has_dead_letter = state->wait_us == HELD_BY_DEAD_LETTER;

	held->dead_letters += has_dead_letter - key->has_dead_letter;
	key->has_dead_letter = has_dead_letter;
	if (state->wait_us >= 0)
		fetch_by(held, key, GetCurrentTimestamp() + state->wait_us);
}

/* ---- requests ---- */

static bool
has_unreported(const Held *held)
{
	return held->finished.len > 0 || held->returned.len > 0;
}

/* Add a row to Held.finished or Held.returned. */
static void
report_row(Held *held, StringInfo list, int64 id, StepClock *clock)
{
	if (!has_unreported(held))
		held->unreported_since = clock->now;
	put_int(list, NULL, id);
}

static void
forget_reported(Held *held)
{
	resetStringInfo(&held->finished);
	resetStringInfo(&held->returned);
}

/* Each request deletes the finished rows first, so that none is fetched again or taken for an original. */
static StringInfo
begin_request(const Held *held)
{
	StringInfo request = makeStringInfo();

	put(request, NULL, "{");
	if (held->finished.len > 0)
		put(request, "finished", psprintf("[%s]", held->finished.data));

	/* Another process may have taken them by now. */
	if (held->returned.len > 0 && !held->definition->standby)
		put(request, "returned", psprintf("[%s]", held->returned.data));
	return request;
}

/* Take the result of a request.  True if it has succeeded. */
static bool
end_request(Held *held, StoreResult result, const char *error, StepClock *clock)
{
	step_again_in(clock, 0);
	if (result == STORE_DONE)
		return true;
	if (result == STORE_FAILED)
		status_note_error(held->status, psprintf("could not store or read held messages: %s", error), clock);
	held->rest_until =
	    TimestampTzPlusMilliseconds(clock->now, result == STORE_FAILED ? FAILED_RETRY_MS : LOCKED_RETRY_MS);
	return false;
}

/* Close a request and send it. */
static bool
read_rows(Held *held, StringInfo request, HeldRows *found, StepClock *clock)
{
	const char *error = NULL;
	StoreResult result;

	appendStringInfoChar(request, '}');
	result = held_store_read(&held->definition->id, request->data, found, &error);
	if (result == STORE_DONE)
		forget_reported(held);
	return end_request(held, result, error, clock);
}

static bool
transact(Held *held, void (*work)(void *), void *argument, const char *activity, StepClock *clock)
{
	const char *error = NULL;
	StoreResult result = consumer_store_transact(work, argument, activity, &error);

	return end_request(held, result, error, clock);
}

/* ---- beginning and end ---- */

/* Rows may be in lanes that are not held, so nothing may run until a new listing has ended. */
static void
discard_listing(Held *held)
{
	held->is_listed = false;
	held->list_at = held->page_at = 0;
	held->list_start = PG_INT64_MIN;
}

Held *
held_create(Backlog *backlog, const ConsumerSpec *definition, const Borrower *borrower, Pacing *pacing,
            ConsumerStatus *status)
{
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
	Held *held = palloc(sizeof(Held));
	HASHCTL control = {.keysize = sizeof(uint64), .entrysize = sizeof(HeldKey), .hcxt = TopMemoryContext};

	*held = (Held){backlog, definition, borrower, pacing, status};
	held->keys = hash_create("acemq held keys", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	dlist_init(&held->loaded);
	initStringInfo(&held->finished);
	initStringInfo(&held->returned);
	discard_listing(held);
	MemoryContextSwitchTo(caller);
	return held;
}

void
held_free(Held *held)
{
	StepClock clock = {.now = GetCurrentTimestamp()};

	while (!dlist_is_empty(&held->loaded))
	{
		Delivery *delivery = dlist_container(Delivery, subscription_node, dlist_pop_head_node(&held->loaded));

		report_row(held, &held->returned, delivery->job.row, &clock);
		delivery_free(delivery);
	}

	/* If this fails, the finished rows come again, like deliveries whose acknowledgement was lost. */
	if (has_unreported(held))
		(void) read_rows(held, begin_request(held), &(HeldRows){0}, &clock);
	timetable_clear(&held->timetable);
	hash_destroy(held->keys);
	pfree(held->finished.data);
	pfree(held->returned.data);
	pfree(held);
}

void
held_doubt(Held *held, bool has_new_rule)
{
	dlist_iter iter;

	/*
	 * A retry or a discard adds no key, so the free keys go on.  A listing that has begun is
	 * finished first, or frequent calls would keep each one from its end.
	 */
	held->list_at = 0;
	if (has_new_rule)
		discard_listing(held);

	/* A loaded row may have been discarded or corrected. */
	dlist_foreach (iter, &held->loaded)
		find_key(held, dlist_container(Delivery, subscription_node, iter.cur)->job.lane)->is_stale = true;
	held->must_mark = true;
}

/* ---- deliveries ---- */

void
held_take_delivery(Held *held, Delivery *delivery, uint64 key)
{
	if (held->definition->ordered_by == NULL)
		return;
	delivery->job.lane = key;
	delivery->job.lane_rule = held->definition->lane_rule;
	if (held->count > 0 && !held->must_mark)
		held->must_mark = key == UNKNOWN_LANE || find_key(held, key) != NULL;
}

/* Free the delivery of a row, which has left the backlog. */
static void
unload(Held *held, Delivery *delivery, StepClock *clock)
{
	HeldKey *key = find_key(held, delivery->job.lane);

	held->nloaded--;
	held->loaded_bytes -= delivery->size;
	dlist_delete(&delivery->subscription_node);
	delivery_free(delivery);
	if (--key->loaded > 0)
		return;
	key->is_stale = false;

	/* The deliveries that wait in memory must not wait for all other keys that are due. */
	fetch_by(held, key, key->is_ending ? DT_NOBEGIN : clock->now);
	step_again_in(clock, 0);
}

void
held_take_doubtful(Held *held, const Delivery *delivery, StepClock *clock)
{
	HeldKey *key;

	if (delivery->job.lane == BACKLOG_NO_KEY)
		return;
	key = doubt_key(held, delivery->job.lane, clock);
	key->is_stale = key->loaded > 0;
	key->page = 1;
	held->must_mark = true;
}

void
held_take_finished(Held *held, Delivery *delivery, JobStatus status, StepClock *clock)
{
	held->has_finished = true;
	if (status == JOB_HELD)
		held_take_doubtful(held, delivery, clock);
	if (delivery->job.row == 0)
	{
		subscription_finish(delivery, clock);
		return;
	}
	if (status == JOB_DONE)
	{
		HeldKey *key = find_key(held, delivery->job.lane);

		report_row(held, &held->finished, delivery->job.row, clock);
		key->after = key->is_stale ? 0 : delivery->job.row;
	}
	unload(held, delivery, clock);
}

/* Set Delivery.is_held anew, and drop the stale rows that no process has. */
static void
mark_deliveries(Held *held, StepClock *clock)
{
	bool follows_unknown = find_key(held, UNKNOWN_LANE) != NULL;
	bool has_marked = false;
	Delivery *next;

	for (Delivery *delivery = backlog_next(held->backlog, NULL); delivery != NULL; delivery = next)
	{
		uint64 lane = delivery->job.lane;

		next = backlog_next(held->backlog, delivery);
		if (delivery->job.row != 0)
			delivery->is_held = find_key(held, lane)->is_stale;
		else if (lane != BACKLOG_NO_KEY)
		{
			follows_unknown |= lane == UNKNOWN_LANE && held->count > 0;
			delivery->is_held = follows_unknown || find_key(held, lane) != NULL;
		}
		has_marked |= delivery->is_held;
		if (delivery->job.row != 0 && delivery->is_held && delivery->process == NULL)
		{
			backlog_remove(held->backlog, delivery);
			report_row(held, &held->returned, delivery->job.row, clock);
			unload(held, delivery, clock);
		}
	}
	held->must_mark = has_marked || follows_unknown;
}

/* ---- listing the keys ---- */

/* The keys that a listing has not found seem to have no rows left. */
static void
end_listing(Held *held, StepClock *clock)
{
	HASH_SEQ_STATUS scan;
	HeldKey *key;

	hash_seq_init(&scan, held->keys);
	while ((key = hash_seq_search(&scan)) != NULL)
	{
		key->after = 0; /* a deploy may have brought older rows */
		if (key->listing != held->listing)
		{
			take_state(held, key, &(HeldRow){.wait_us = HELD_NO_MORE});
			fetch_by(held, key, clock->now);
		}
	}
	held->is_listed = true;
	held->list_start = PG_INT64_MIN;

	/* A consumer without ordered_by adds no rows, and has none unless it has inherited them. */
	if (held->definition->ordered_by == NULL && held->count == 0 && held->list_at != 0)
		held->list_at = DT_NOEND;
}

/* The first page of a listing also puts the consumer's rows in order. */
static void
put_upkeep(Held *held, StringInfo request)
{
	dlist_iter iter;

	if (held->definition->ordered_by != NULL)
		put_int(request, "rule", held->definition->lane_rule);
	if (held->upkeep_before != 0)
		put_int(request, "before", held->upkeep_before);
	put(request, "kept", "[");
	dlist_foreach (iter, &held->loaded)
		put_int(request, NULL, dlist_container(Delivery, subscription_node, iter.cur)->job.row);
	appendStringInfoChar(request, ']');
}

/* Take the answer to a first page.  False if it has changed rows instead of listing them. */
static bool
begin_listing(Held *held, const HeldRows *found, StepClock *clock)
{
	if (found->count > 0 && found->rows[0].wait_us == HELD_LIST_AGAIN)
	{
		held->upkeep_before = found->rows[0].id;
		discard_listing(held);
		return false;
	}
	held->upkeep_before = 0;
	held->list_at = TimestampTzPlusMilliseconds(clock->now, LIST_EVERY_MS);
	held->listing++;
	return true;
}

/* Is a listing under way, or due? */
static bool
must_list(const Held *held, StepClock *clock)
{
	return held->list_start != PG_INT64_MIN || step_reached(clock, held->list_at);
}

static void
list_page(Held *held, StepClock *clock)
{
	bool is_first = held->list_start == PG_INT64_MIN;
	TimestampTz began = GetCurrentTimestamp();
	StringInfo request = begin_request(held);
	HeldRows found;

	put_int(request, "list", LIST_PAGE);
	if (is_first)
		put_upkeep(held, request);
	else
		put_int(request, "start", held->list_start);
	if (!read_rows(held, request, &found, clock) || (is_first && !begin_listing(held, &found, clock)))
		return;

	/* While keys run, they get at least half of the time. */
	if (held->is_listed)
		held->page_at = 2 * GetCurrentTimestamp() - began;

	for (const HeldRow *state = found.rows; state < found.rows + found.count; state++)
	{
		HeldKey *key = hold_key(held, state->lane);

		key->listing = held->listing;
		take_state(held, key, state);
		if (key->lane == UNKNOWN_LANE)
			fetch_by(held, key, clock->now);
	}
	if (found.count < LIST_PAGE || (int64) found.rows[LIST_PAGE - 1].lane == PG_INT64_MAX)
		end_listing(held, clock);
	else
		held->list_start = (int64) found.rows[LIST_PAGE - 1].lane + 1;
}

/* ---- out of the table ---- */

static void
load(Held *held, HeldKey *key, const HeldRow *row)
{
	const ConsumerSpec *definition = held->definition;
	BrokerDelivery message = {.exchange = row->exchange,
	                          .routing_key = row->routing_key,
	                          .properties = row->properties,
	                          .body = row->body.data,
	                          .body_len = row->body.len};
	JobHeader job = {.kind = JOB_HANDLE, .consumer = definition->id, .stream_offset = -1};
	Delivery *delivery;

	identify_message(definition, &message, &job);
	repeats_recall(&job, false);
	job.row = row->id;
	job.lane = row->lane;
	job.lane_rule = definition->lane_rule;
	job.retries = row->retries;
	job.received_at = row->received_at != 0 ? row->received_at : job.received_at;
	job.expires_at = row->expires_at;

	/* For its pacing a row counts as redelivered, because it may have been in a batch that crashed the server. */
	job.redelivered = true;
	pacing_limit(held->pacing, definition, &job);
	if (row->retries > 0)
		job.batch_limit = 1;

	delivery = delivery_create(&job, &message, false, NULL);
	delivery_number(delivery);
	backlog_add(held->backlog, delivery, row->lane);
	dlist_push_tail(&held->loaded, &delivery->subscription_node);
	key->loaded++;
	held->nloaded++;
	held->loaded_bytes += delivery->size;
}

/* Take the fetched messages of a key, which are followed by its state. */
static void
take_page(Held *held, HeldKey *key, const HeldRow *rows, int count)
{
	for (int i = 0; i < count; i++)
		load(held, key, &rows[i]);
	take_state(held, key, &rows[count]);
	key->is_ending = rows[count].wait_us == HELD_NO_MORE;
	if (count > 0)
		key->page = Min(PAGE_GROWTH * key->page, BATCH_MESSAGES);
	else if (key->is_ending)
		forget_key(held, key->lane);
}

/* Add a row to a request if its key is known, and return its lane. */
static uint64
put_sorted_row(StringInfo request, const ConsumerSpec *definition, const HeldRow *row)
{
	const Selector *ordered_by = definition->ordered_by;
	Received message;
	uint64 lane;

	received_read(&message, row->exchange, row->routing_key, row->properties, row->body);
	lane = ordered_by != NULL ? selector_hash(ordered_by, &message) : SELECTOR_NO_ORDER;
	if (lane == UNKNOWN_LANE)
		return lane;
	if (lane == SELECTOR_MISSING || lane == SELECTOR_NO_ORDER)
		lane = KEYLESS_LANE;
	put(request, NULL, "{");
	put_int(request, "id", row->id);
	put_int(request, "lane", (int64) lane);
	place_put_ordering_key(request, ordered_by, &message);
	place_put_key(request, definition->key, &message);
	appendStringInfoChar(request, '}');
	return lane;
}

/* For consumer_store_transact().  Each row may redeem a large claim check. */
static void
write_lanes(void *arg)
{
	Sorting *sorting = arg;
	const ConsumerSpec *definition = sorting->held->definition;
	StringInfo request = begin_request(sorting->held);
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "acemq sorting", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);

	put(request, "sorted", "[");
	for (; sorting->known < sorting->count; sorting->known++)
	{
		sorting->lanes[sorting->known] = put_sorted_row(request, definition, &sorting->rows[sorting->known]);
		if (sorting->lanes[sorting->known] == UNKNOWN_LANE)
			break;
		MemoryContextReset(scratch);
	}
	appendStringInfoString(request, "]}");
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	if (sorting->known > 0)
		held_store_write(&definition->id, request->data, wire_bytes(""));
}

/* Like take_page(), for at least one message of the unknown lane. */
static void
take_unknown_page(Held *held, HeldKey *key, const HeldRow *rows, int count, StepClock *clock)
{
	Sorting sorting = {held, rows, count, palloc(count * sizeof(uint64))};
	bool is_last = rows[count].wait_us == HELD_NO_MORE;
	bool is_stored = transact(held, write_lanes, &sorting, "sorting held messages", clock);

	for (int i = 0; i < sorting.known; i++)
		(void) doubt_key(held, sorting.lanes[i], clock);
	key->is_ending = held->is_blocked = false;
	key->page = sorting.known == count ? Min(PAGE_GROWTH * key->page, BATCH_MESSAGES) : 1;
	if (!is_stored)
		fetch_by(held, key, clock->now);
	else if (sorting.known > 0)
	{
		key->after = rows[sorting.known - 1].id;
		key->is_ending = is_last && sorting.known == count;
		fetch_by(held, key, DT_NOBEGIN);
	}
	else if (held->count == 1 && rows[0].wait_us == 0)
	{
		load(held, key, &rows[0]);
		key->is_ending = is_last && count == 1;
	}
	else
	{
		held->is_blocked = held->count > 1;
		fetch_by(held, key, TimestampTzPlusMilliseconds(clock->now, LOOK_AGAIN_MS));
		if (rows[0].wait_us > 0)
			fetch_by(held, key, clock->now + rows[0].wait_us);
	}

	/* Of this lane, a fetch takes only the first row. */
	if (key->loaded == 0)
		report_row(held, &held->returned, rows[0].id, clock);
}

/* The unknown lane comes last, because sorting adds rows to the others. */
static void
take_pages(Held *held, const HeldRows *found, StepClock *clock)
{
	HeldRows unknown = {0};
	int first = 0;

	for (int end = 0; end < found->count; end++)
	{
		const HeldRow *state = &found->rows[end];

		if (state->id != 0)
			continue;
		if (state->lane == UNKNOWN_LANE && end > first)
			unknown = (HeldRows){&found->rows[first], end - first};
		else
			take_page(held, find_key(held, state->lane), &found->rows[first], end - first);
		first = end + 1;
	}
	if (unknown.count > 0)
		take_unknown_page(held, find_key(held, UNKNOWN_LANE), unknown.rows, unknown.count, clock);
}

/* Add the keys that are due to a request, for at most `room` rows.  Returns how many there are in `chosen`. */
static int
put_due_keys(Held *held, StringInfo request, HeldKey **chosen, int room, StepClock *clock)
{
	int count = 0;

	put(request, "fetch", "[");
	while (room > 0 && timetable_next(&held->timetable) <= clock->now)
	{
		Appointment next = timetable_take(&held->timetable);
		HeldKey *key = find_key(held, next.key);
		int wanted;

		if (key == NULL || key->due != next.due)
			continue;
		wanted = Min(key->page, room);
		put(request, NULL, psprintf("[" INT64_FORMAT ",%d," INT64_FORMAT "]", (int64) key->lane, wanted, key->after));
		room -= wanted;
		key->due = DT_NOEND;
		chosen[count++] = key;
	}
	appendStringInfoChar(request, ']');
	return count;
}

/* How many rows to fetch.  None until there is room for many, so that they share a statement. */
static int
room_for_rows(const Held *held)
{
	int most = Min(held->definition->prefetch, BATCH_MESSAGES);
	int room = most - held->nloaded;

	return 2 * room >= most && held->loaded_bytes < BATCH_BYTES ? room : 0;
}

static bool
must_report(const Held *held, StepClock *clock)
{
	return has_unreported(held) && step_elapsed(clock, held->unreported_since, DELETE_AFTER_MS);
}

/* Delete the finished rows, and load those that are due. */
static void
fetch(Held *held, StepClock *clock)
{
	int room = room_for_rows(held);
	HeldKey *chosen[BATCH_MESSAGES];
	StringInfo request;
	HeldRows found;
	int nchosen;

	if (!must_report(held, clock) && (room == 0 || !step_reached(clock, timetable_next(&held->timetable))))
		return;
	request = begin_request(held);
	nchosen = put_due_keys(held, request, chosen, room, clock);
	if (!read_rows(held, request, &found, clock))
	{
		for (int i = 0; i < nchosen; i++)
			fetch_by(held, chosen[i], DT_NOBEGIN);
		return;
	}
	take_pages(held, &found, clock);
}

/* ---- into the table ---- */

/* Have the deliveries of a key become rows, although none has failed. */
static void
store_key(Held *held, uint64 lane)
{
	HeldKey *key = find_key(held, lane);

	if (key != NULL)
		key->is_ending = false;
	else if (lane != BACKLOG_NO_KEY)
		hold_key(held, lane)->awaits_rows = true;
}

/* Hold the keys of the deliveries that have returned to their queue too often. */
static void
hold_returned(Held *held)
{
	int count;
	Delivery **returned = backlog_returned(held->backlog, RETURNS_TO_STORE, &count);

	for (int i = 0; i < count; i++)
		store_key(held, returned[i]->job.lane);
}

/* One process handles all messages of a key.  Does this one wait behind more than that process's share of the prefetch? */
static bool
is_crowded(const Held *held, const Delivery *delivery)
{
	int share = Max(held->definition->prefetch / held->definition->concurrency, 1);

	return delivery->job.row == 0 && delivery->process == NULL && backlog_count_key(delivery) > share;
}

/* The default order has a prefetch for each process, so the broker would take a slow key's messages back. */
static void
hold_overdue(Held *held, StepClock *clock)
{
	TimestampTz long_ago = TimestampTzPlusMilliseconds(clock->now, -SLOW_KEY_MS);

	for (Delivery *delivery = backlog_next(held->backlog, NULL); delivery != NULL;
	     delivery = backlog_next(held->backlog, delivery))
		if (is_crowded(held, delivery) && delivery->job.received_at < long_ago)
			store_key(held, delivery->job.lane);
}

static bool
is_slow(const Held *held, const Delivery *delivery, StepClock *clock)
{
	int64 patience_us = Max(BLOCKING_MS * 1000, (int64) backlog_count_key(delivery) * BLOCKING_MESSAGE_US);

	return is_crowded(held, delivery) && delivery->job.lane != UNKNOWN_LANE &&
	       clock->now - delivery->job.received_at > patience_us;
}

/* Do crowded keys fill most of the prefetch, and is one of them slow?  Other keys may then wait in the queue. */
static bool
blocks_others(const Held *held, StepClock *clock)
{
	int crowded = 0;
	bool has_slow = false;

	for (Delivery *delivery = backlog_next(held->backlog, NULL); delivery != NULL;
	     delivery = backlog_next(held->backlog, delivery))
	{
		crowded += is_crowded(held, delivery);
		has_slow |= is_slow(held, delivery, clock);
	}
	return has_slow && 2 * crowded > held->definition->prefetch;
}

/* Make room in the prefetch for keys that a spare process could handle. */
static void
hold_blocking(Held *held, StepClock *clock)
{
	if (!blocks_others(held, clock))
		held->blocking_checks = 0;
	else if (held->has_finished && pool_has_spare(held->borrower))
		held->blocking_checks++;
	held->has_finished = false;
	if (held->blocking_checks < BLOCKING_CHECKS)
		return;
	held->blocking_checks = 0;
	for (Delivery *delivery = backlog_next(held->backlog, NULL); delivery != NULL;
	     delivery = backlog_next(held->backlog, delivery))
		if (is_slow(held, delivery, clock))
			store_key(held, delivery->job.lane);
}

static void
hold_slow(Held *held, StepClock *clock)
{
	const ConsumerSpec *definition = held->definition;

	if (clock->now < held->slow_at || definition->ordered_by == NULL || backlog_has_stopped(held->backlog))
		return;
	held->slow_at = TimestampTzPlusMilliseconds(clock->now, SLOW_CHECK_MS);
	if (selector_is_default_order(definition->ordered_by))
		hold_overdue(held, clock);
	hold_blocking(held, clock);
}

/* Choose the deliveries of held keys, in their order.  One that must stay keeps the later ones of its key back. */
static void
find_followers(Held *held, Followers *followers)
{
	const HeldKey *unknown = find_key(held, UNKNOWN_LANE);
	bool has_passed_one = false;
	Size bytes = 0;

	if (unknown != NULL && unknown->is_ending)
		return;
	followers->first_unknown = unknown != NULL ? 0 : BATCH_MESSAGES;
	held->search++;
	for (Delivery *delivery = backlog_next(held->backlog, NULL);
	     delivery != NULL && followers->count < BATCH_MESSAGES && bytes < BATCH_BYTES;
	     delivery = backlog_next(held->backlog, delivery))
	{
		HeldKey *key = find_key(held, delivery->job.lane);

		if (delivery->job.row != 0 || delivery->job.lane == BACKLOG_NO_KEY)
			continue;
		if (delivery->job.lane == UNKNOWN_LANE || followers->count >= followers->first_unknown)
		{
			/* An earlier delivery may yet fail, and its row would then come after this one. */
			if (has_passed_one || !delivery->is_held || delivery->process != NULL)
				return;
			followers->first_unknown = Min(followers->first_unknown, followers->count);
		}
		else if (key == NULL || key->is_ending || key->search == held->search || delivery->process != NULL)
		{
			has_passed_one = true;
			if (key != NULL)
				key->search = held->search;
			continue;
		}
		followers->deliveries[followers->count++] = delivery;
		bytes += delivery->size;
	}
}

/* For consumer_store_transact(). */
static void
write_followers(void *arg)
{
	const Followers *followers = arg;
	const ConsumerSpec *definition = followers->held->definition;
	StringInfo request = begin_request(followers->held);
	StringInfo bytes = makeStringInfo();

	put(request, "appended", "[");
	for (int i = 0; i < followers->count; i++)
	{
		Delivery *delivery = followers->deliveries[i];
		Received message;
		Job job;

		job_unpack(&job, &delivery->job, delivery_load(delivery));
		received_read(&message, job.exchange, job.routing_key,
		              (WireBytes){job.properties, (int) job.header.properties_len},
		              (WireBytes){job.body, (int) job.header.body_len});
		place_put_message(request, bytes,
		                  &(Place){.job = &job,
		                           .message = &message,
		                           .queue = definition->queue,
		                           .lane = i < followers->first_unknown ? job.header.lane : UNKNOWN_LANE,
		                           .ordered_by = definition->ordered_by,
		                           .key = definition->key});
		delivery_unload(delivery);
	}
	appendStringInfoString(request, "]}");
	held_store_write(&definition->id, request->data, (WireBytes){bytes->data, bytes->len});
}

/* The subscription acknowledges the deliveries once this commit is durable. */
static void
append_followers(Held *held, StepClock *clock)
{
	Followers followers = {held};

	find_followers(held, &followers);
	if (followers.count == 0 || (followers.count < subscription_batch_size(held->definition->prefetch) &&
	                             !step_elapsed(clock, followers.deliveries[0]->job.received_at, GATHER_MS)))
		return;
	if (followers.first_unknown < followers.count && find_key(held, UNKNOWN_LANE) == NULL)
		(void) doubt_key(held, UNKNOWN_LANE, clock);
	if (!transact(held, write_followers, &followers, "holding messages", clock))
		return;
	forget_reported(held);
	for (int i = 0; i < followers.count; i++)
	{
		HeldKey *key = find_key(held, followers.deliveries[i]->job.lane);

		if (key != NULL && key->awaits_rows)
		{
			key->awaits_rows = false;
			fetch_by(held, key, clock->now);
		}
		backlog_remove(held->backlog, followers.deliveries[i]);
		subscription_finish(followers.deliveries[i], clock);
	}
	status_note_progress(held->status, clock);
}

/* ---- a step ---- */

/* For consumer_store_transact().  A newer generation may be that of a retry, so it is not stopped. */
static void
write_stop(void *arg)
{
	const ConsumerSpec *definition = ((const Held *) arg)->definition;

	stop_store_add(&definition->id, definition->generation, "{\"cause\": \"held_keys\"}");
}

HeldState
held_step(Held *held, StepClock *clock)
{
	if (held->definition->is_stream)
		return HELD_READY;
	if (must_list(held, clock) && step_reached(clock, Max(held->page_at, held->rest_until)))
		list_page(held, clock);
	if (held->must_mark)
		mark_deliveries(held, clock);
	if (!held->is_listed)
		return held->definition->ordered_by != NULL ? HELD_UNSURE : HELD_READY;

	if (held->dead_letters >= MAX_DEAD_LETTERS && held->definition->stops)
	{
		/* A listing may find that they have been retried or discarded. */
		if (!must_list(held, clock) && step_reached(clock, held->rest_until) &&
		    transact(held, write_stop, held, "stopping a consumer", clock))
			return HELD_STOPPED;
		return HELD_UNSURE;
	}
	if (held->count > 0 && step_reached(clock, held->rest_until))
		fetch(held, clock);
	hold_returned(held);
	hold_slow(held, clock);
	if (held->must_mark)
		mark_deliveries(held, clock);
	if (held->must_mark && step_reached(clock, held->rest_until))
		append_followers(held, clock);
	return HELD_READY;
}

/* The change of the consumer's row has made the loaded rows stale. */
void
held_rest(Held *held, StepClock *clock)
{
	if (held->must_mark)
		mark_deliveries(held, clock);
	if (must_report(held, clock) && step_reached(clock, held->rest_until))
		(void) read_rows(held, begin_request(held), &(HeldRows){0}, clock);
}

/* For consumer_store_transact(). */
static void
write_trial(void *id)
{
	held_store_write(id, "{\"trial\": true}", wire_bytes(""));
}

bool
held_can_store(const ConsumerSpec *definition)
{
	pg_uuid_t id = definition->id;
	const char *error;

	return consumer_store_transact(write_trial, &id, "trying to hold a message", &error) == STORE_DONE;
}

/* A delivery may also wait for slow handlers.  Only a trial tells that from a verdict that cannot be stored. */
bool
held_is_stuck(Held *held, StepClock *clock)
{
	Delivery *oldest;

	if (held->definition->ordered_by == NULL || held->definition->is_stream || !step_reached(clock, held->stuck_at))
		return false;
	oldest = backlog_next(held->backlog, NULL);
	while (oldest != NULL && oldest->job.row != 0)
		oldest = backlog_next(held->backlog, oldest);
	held->stuck_at = TimestampTzPlusMilliseconds(oldest != NULL ? oldest->job.received_at : clock->now, MAX_STUCK_MS);
	if (!step_reached(clock, held->stuck_at))
		return false;
	held->stuck_at = TimestampTzPlusMilliseconds(clock->now, TRIAL_EVERY_MS);
	return clock->now < held->rest_until || !held_can_store(held->definition);
}

const char *
held_problem(const Held *held)
{
	if (held->is_blocked)
		return "a message whose key cannot be read waits until no key is held, and all others wait behind it";
	return NULL;
}
