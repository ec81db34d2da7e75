/*
 * relay_keys.c
 *		Ordering keys that wait without a lane of their own.
 *
 * A lane is kept in memory for each ordering key that has something waiting.
 * Where an exchange is missing for a night, that may be millions.  Beyond a
 * limit the rows of further keys stay in the table, and all that is remembered is
 * the first of them.  As long as there are such rows, the table is asked for each
 * row with a key whether an earlier one of that key is among them.
 *
 * They are read again, all of them in the order of their ids, when there is room
 * for lanes again, or when a destination has taken its first message.  When the
 * holds change (holds.h), which can be with every transaction, the reading begins
 * at the first row that has waited for one.
 */
#include "relay_keys.h"

#include "relay/table/outbox_store.h"
#include "relay_cursor.h"
#include "relay_memory.h"
#include "relay_routes.h"
#include "relay_trust.h"

/* Rows of a key looked at, to find one that waits. */
#define EARLIER_MAX 100

/* Reading them again takes no more than a twentieth of the time. */
#define AGAIN_PAUSE  20
#define AGAIN_MIN_US INT64CONST(1000000)

static struct
{
	int64 from;           /* from here on there are rows whose keys have no lane; 0: none */
	int64 next;           /* they are being read again and this one is next; 0: they are not */
	int64 left;           /* the first of them that stays all the same, 0: none so far */
	int64 held_from;      /* the first of them that waits for a hold; 0: none */
	int64 wanted_from;    /* they are to be read again now, from this id on; 0: they are not */
	bool reads_all;       /* the last reading began at `from` */
	TimestampTz began_at; /* the last reading */
	TimestampTz again_at; /* the next one */
} keys;

void
keys_reset(void)
{
	memset(&keys, 0, sizeof(keys));
}

/* 0 is none. */
static int64
lower_id(int64 a, int64 b)
{
	return a == 0 || (b != 0 && b < a) ? b : a;
}

/* At the moment, whatever key it has. */
static bool
is_taken(const OutboxRow *row)
{
	return (trust_shares_channel(row) || trust_allows_probe(row)) && !outbox_row_is_held(row) && !routes_is_silent(row);
}

/*
 * The first row of the key that stays before this one, 0: none does.  Those in
 * memory do not count, and those from left_from on come with their lane.
 */
static int64
earlier_one(const Lane *lane, const OutboxRow *row)
{
	int64 before = lane->left_from != 0 ? Min(row->id, lane->left_from) : row->id;
	int64 ids[EARLIER_MAX];
	int count;

	if (keys.from == 0 || before <= keys.from)
		return 0;
	count = store_key_ids(lane->name, keys.from, before, ids, EARLIER_MAX);
	for (int i = 0; i < count; i++)
		if (!memory_has(ids[i]))
			return ids[i];
	return count == EARLIER_MAX ? ids[count - 1] : 0;
}

static void
note_that_it_stays(const OutboxRow *row, bool rescan)
{
	bool passed = rescan || row->id < keys.next;

	if (keys.from == 0)
		keys.wanted_from = 0;
	keys.from = lower_id(keys.from, row->id);
	if (keys.next != 0 && passed)
		keys.left = lower_id(keys.left, row->id);
	if (outbox_row_is_held(row))
		keys.held_from = lower_id(keys.held_from, row->id);
}

/* Where there is a lane, or room for one, it is read from the earlier row on. */
bool
keys_row_stays(Lane *lane, const OutboxRow *row, bool rescan)
{
	bool one_more = lane_is_unused(lane) && lanes_count() > RELAY_LANES_MAX;
	int64 earlier;

	if (lane->kind != LANE_ORDERING_KEY)
		return false;
	earlier = one_more && !is_taken(row) ? row->id : earlier_one(lane, row);
	if (earlier == 0)
		return false;
	if (one_more)
		note_that_it_stays(row, rescan);
	else
		lane_leave_from(lane, earlier, row_since(row));
	return one_more;
}

bool
keys_wait(void)
{
	return keys.from != 0;
}

void
keys_try_again(void)
{
	keys.wanted_from = 1;
}

void
keys_note_new_holds(void)
{
	keys.wanted_from = lower_id(keys.wanted_from, keys.held_from);
	keys.held_from = 0;
}

static bool
has_room_for_lanes(void)
{
	return relay.now >= keys.again_at && lanes_count() < RELAY_LANES_MAX / 4 * 3;
}

bool
keys_want_scan(void)
{
	if (keys.next != 0)
		return true;
	return keys.from != 0 && (keys.wanted_from != 0 || has_room_for_lanes());
}

int64
keys_scan_from(void)
{
	if (keys.next != 0)
		return keys.next;
	keys.reads_all = keys.wanted_from <= keys.from || has_room_for_lanes();
	keys.next = keys.reads_all ? keys.from : keys.wanted_from;
	keys.left = keys.reads_all ? 0 : keys.from;
	keys.wanted_from = 0;
	keys.began_at = relay.now;
	return keys.next;
}

void
keys_scanned(int64 next)
{
	keys.next = next;
	/* Timers that have stayed can be ahead of the forward scan. */
	if (next < (cursor_caught_up() ? cursor_next_id() : cursor_first_unseen()))
		return;
	/* All have been read again; some may have stayed. */
	keys.from = keys.left;
	keys.next = 0;
	if (keys.reads_all)
		keys.again_at = relay.now + Max(AGAIN_MIN_US, AGAIN_PAUSE * (relay.now - keys.began_at));
}
