/*
 * relay_unread.c
 *		Which lanes have rows that the forward scan has not reached.
 *
 * A timer must wait for those of its own lane, but not for a backlog of other
 * lanes.  Only ordering keys have an index.  So while timers are due, a survey
 * runs ahead of the forward scan, and notes the last row of every other lane.  It
 * also finds the timers that were committed after their time.
 */
#include "relay_unread.h"

#include "common/hashfn.h"

#include "relay_cursor.h"
#include "relay_due.h"

typedef struct UnreadLane
{
	uint64 hash; /* hash key: must be first */
	int64 last_id;
} UnreadLane;

static HTAB *lanes;
static enum { NOT_BEGUN, INCOMPLETE, COMPLETE, NOTHING_UNREAD } survey;

void
unread_begin_fetch(void)
{
	survey = NOT_BEGUN;
}

void
unread_note_none(void)
{
	survey = NOTHING_UNREAD;
	hash_destroy(lanes);
	lanes = NULL;
}

static UnreadLane *
find_lane(const char *exchange, const char *routing_key, HASHACTION action)
{
	HASHCTL control = {.keysize = sizeof(uint64), .entrysize = sizeof(UnreadLane)};
	bool is_queue = exchange[0] == '\0';
	const char *name = is_queue ? routing_key : exchange;
	uint64 hash = hash_bytes_extended((const unsigned char *) name, (int) strlen(name), is_queue);

	if (lanes == NULL)
		lanes = hash_create("acemq unread lanes", 16, &control, HASH_ELEM | HASH_BLOBS);
	return hash_search(lanes, &hash, action, NULL);
}

static void
note_lane(const char *exchange, const char *queue, int64 last_id)
{
	find_lane(exchange, queue, HASH_ENTER)->last_id = last_id;
}

void
unread_survey(void)
{
	int64 last;
	int64 from;

	if (survey != NOT_BEGUN)
		return;
	last = store_last_id();
	from = store_any_id(cursor_first_unseen());
	if (from != 0 && from <= last)
	{
		int64 upto = Min(last, from + RELAY_ID_STEP - 1);

		store_keyless_lanes(from, upto, note_lane);
		due_note_among(from, upto);
		cursor_surveyed(upto + 1);
	}
	if (cursor_next_id() > last)
		survey = NOTHING_UNREAD;
	else
		survey = cursor_first_unseen() > last ? COMPLETE : INCOMPLETE;
}

bool
unread_is_surveyed(void)
{
	return survey >= COMPLETE;
}

bool
unread_may_precede(const OutboxRow *timer)
{
	const UnreadLane *lane;

	/* These have a time only because they were put off. */
	if (timer->is_copy || timer->ladder_due_at != 0)
		return false;
	if (survey != COMPLETE)
		return survey != NOTHING_UNREAD;
	if (timer->ordering_key != NULL)
		return store_may_have_key(timer->ordering_key, cursor_next_id());
	lane = find_lane(outbox_row_name(timer->exchange), outbox_row_name(timer->routing_key), HASH_FIND);
	return lane != NULL && lane->last_id >= cursor_next_id();
}
