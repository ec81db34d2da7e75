/*
 * outage.c
 *		The messages of an endpoint that wait because something behind its route is down.
 *
 * A route says so with 503 and Retry-After.  Its other messages may need no provider and succeed, so only the fate of
 * each refused message shows whether the outage lasts.  That message waits in the database or in its queue, and is
 * recognized by its key when it comes again.
 */
#include "outage.h"

#include "utils/memutils.h"

/* A message beyond these is noted at a later 503.  Those that have waited longer stand for it until then. */
#define MAX_WAITING 50000

typedef struct Waiting
{
	uint64 key_hash;
	TimestampTz since;
	TimestampTz due_at;
	dlist_node node;
} Waiting;

static Waiting *
find(Outage *outage, uint64 key_hash)
{
	return outage->by_key != NULL ? hash_search(outage->by_key, &key_hash, HASH_FIND, NULL) : NULL;
}

/* NULL if there is no room. */
static Waiting *
add(Outage *outage, uint64 key_hash, TimestampTz now)
{
	HASHCTL control = {.keysize = sizeof(uint64), .entrysize = sizeof(Waiting), .hcxt = TopMemoryContext};
	Waiting *message;

	if (outage->by_key == NULL)
	{
		outage->by_key = hash_create("acemq outage", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
		dlist_init(&outage->waiting);
	}
	if (hash_get_num_entries(outage->by_key) >= MAX_WAITING)
		return NULL;
	message = hash_search(outage->by_key, &key_hash, HASH_ENTER, NULL);
	message->since = now;
	dlist_push_tail(&outage->waiting, &message->node);
	return message;
}

static void
forget(Outage *outage, Waiting *message)
{
	dlist_delete(&message->node);
	(void) hash_search(outage->by_key, &message->key_hash, HASH_REMOVE, NULL);
	if (!dlist_is_empty(&outage->waiting))
		return;
	hash_destroy(outage->by_key);
	outage->by_key = NULL;
}

static Waiting *
oldest(Outage *outage)
{
	return outage->by_key != NULL ? dlist_head_element(Waiting, node, &outage->waiting) : NULL;
}

void
outage_take_result(Outage *outage, const JobResult *result, TimestampTz now)
{
	bool comes_again = result->outcome == CONSUME_IN_PROGRESS || result->outcome == CONSUME_RETRIED;
	Waiting *message = find(outage, result->key_hash);

	if (comes_again && result->is_unavailable)
	{
		strlcpy(outage->answer, result->error, sizeof(outage->answer));
		if (message == NULL)
			message = add(outage, result->key_hash, now);
	}
	if (message != NULL && comes_again)
		message->due_at = now + result->delay_us;
	else if (message != NULL)
		forget(outage, message);
}

void
outage_doubt(Outage *outage, TimestampTz now)
{
	dlist_iter iter;

	if (outage->by_key == NULL)
		return;
	dlist_foreach (iter, &outage->waiting)
	{
		Waiting *message = dlist_container(Waiting, node, iter.cur);

		message->due_at = Min(message->due_at, now);
	}
}

/* Only the oldest one counts, so the others are judged when they have become that. */
void
outage_forget(Outage *outage, TimestampTz due_before)
{
	Waiting *message;

	while ((message = oldest(outage)) != NULL && message->due_at < due_before)
		forget(outage, message);
}

TimestampTz
outage_since(Outage *outage)
{
	const Waiting *message = oldest(outage);

	return message != NULL ? message->since : DT_NOEND;
}

const char *
outage_answer(const Outage *outage)
{
	return outage->answer;
}
