/*-------------------------------------------------------------------------
 *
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
 * for lanes again, or when a destination has taken its first message.
 *
 * May depend on: relay_internal.h, outbox_store.h.
 *
 *-------------------------------------------------------------------------
 */
#include "relay_internal.h"

#include "utils/hsearch.h"
#include "utils/timestamp.h"

#include "relay/table/outbox_store.h"

/* About 40 MB.  A build for tests has its own limit. */
#ifndef RELAY_LANES_MAX
#define RELAY_LANES_MAX 100000
#endif

/* Rows of a key looked at, to find one that waits. */
#define EARLIER_MAX 100

/* Reading them again takes no more than a twentieth of the time. */
#define AGAIN_PAUSE  20
#define AGAIN_MIN_US INT64CONST(1000000)

/* At the moment, whatever key it has. */
static bool
is_taken(Relay *relay, const OutboxRow *row)
{
	return relay_is_trusted(relay, row) || relay_trust_allows_probe(relay, row);
}

/*
 * The first row of the key that stays before this one, 0: none does.  Those in
 * memory do not count, and those from left_from on come with their lane.
 */
static int64
earlier_one(Relay *relay, const Lane *lane, const OutboxRow *row)
{
	int64 before = lane->left_from != 0 ? Min(row->id, lane->left_from) : row->id;
	int64 ids[EARLIER_MAX];
	int count;

	if (relay->keys_from == 0 || before <= relay->keys_from)
		return 0;
	count = store_key_ids(lane->name, relay->keys_from, before, ids, EARLIER_MAX);
	for (int i = 0; i < count; i++)
		if (hash_search(relay->by_id, &ids[i], HASH_FIND, NULL) == NULL)
			return ids[i];
	return count == EARLIER_MAX ? ids[count - 1] : 0;
}

static void
note_that_it_stays(FetchState *state, const OutboxRow *row)
{
	Relay *relay = state->relay;
	bool passed = state->source == SOURCE_KEYS || row->id < relay->keys_next;

	if (relay->keys_from == 0)
		relay->keys_wanted = false;
	if (relay->keys_from == 0 || row->id < relay->keys_from)
		relay->keys_from = row->id;
	if (relay->keys_next != 0 && passed && (relay->keys_left == 0 || row->id < relay->keys_left))
		relay->keys_left = row->id;
}

/* Where there is a lane, or room for one, it is read from the earlier row on. */
bool
relay_key_stays(FetchState *state, Lane *lane, const OutboxRow *row)
{
	Relay *relay = state->relay;
	bool one_more = lane_is_unused(lane) && hash_get_num_entries(relay->lanes->lanes) > RELAY_LANES_MAX;
	int64 earlier;

	if (lane->kind != LANE_ORDERING_KEY || state->source == SOURCE_LANE)
		return false;
	earlier = one_more && !is_taken(relay, row) ? row->id : earlier_one(relay, lane, row);
	if (earlier == 0)
		return false;
	if (one_more)
		note_that_it_stays(state, row);
	else
		lane_leave_from(relay->lanes, lane, earlier, row_since(row));
	return one_more;
}

bool
relay_wants_keys(const Relay *relay)
{
	if (relay->keys_next != 0)
		return true;
	return relay->keys_from != 0 &&
	       (relay->keys_wanted || (relay->now >= relay->keys_again_at &&
	                               hash_get_num_entries(relay->lanes->lanes) < RELAY_LANES_MAX / 4 * 3));
}

void
relay_begin_keys(Relay *relay)
{
	relay->keys_next = relay->keys_from;
	relay->keys_left = 0;
	relay->keys_wanted = false;
	relay->keys_began_at = relay->now;
}

/* All have been read again; some may have stayed. */
void
relay_end_keys(Relay *relay)
{
	relay->keys_from = relay->keys_left;
	relay->keys_next = 0;
	relay->keys_again_at = relay->now + Max(AGAIN_MIN_US, AGAIN_PAUSE * (relay->now - relay->keys_began_at));
}
