/*
 * backlog.c
 *		A consumer's unfinished deliveries, and which of them may run now.
 *
 * Order rests on one rule: a delivery may go only to the process that has the
 * previous unfinished delivery of its key.  That process runs its jobs in order
 * and returns all that are queued behind a failure.
 */
#include "backlog.h"

#include "host/crash_counts.h"

#include "utils/hsearch.h"
#include "utils/memutils.h"

typedef struct OrderingKey
{
	uint64 hash;
	int deliveries;
	uint64 pass;             /* the last dispatch that met this key */
	HandlerProcess *process; /* of the key's latest delivery in that pass; NULL if that one waits */
} OrderingKey;

struct Backlog
{
	dlist_head deliveries; /* in order of arrival */
	dlist_node *resume;    /* all deliveries before this one have a process; NULL: unknown */
	int unassigned;
	int redelivered;
	int stopped;  /* deliveries with stops */
	int repeated; /* deliveries with repeated_since */
	Size bytes;
	HTAB *keys;
	uint64 pass;
	TimestampTz assigned_at; /* its latest job */
};

Backlog *
backlog_create(void)
{
	Backlog *backlog = MemoryContextAllocZero(TopMemoryContext, sizeof(Backlog));
	HASHCTL control = {.keysize = sizeof(uint64), .entrysize = sizeof(OrderingKey), .hcxt = TopMemoryContext};

	dlist_init(&backlog->deliveries);
	backlog->keys = hash_create("acemq ordering keys", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	return backlog;
}

void
backlog_free(Backlog *backlog)
{
	hash_destroy(backlog->keys);
	pfree(backlog);
}

void
backlog_add(Backlog *backlog, Delivery *delivery, uint64 key)
{
	bool found;

	dlist_push_tail(&backlog->deliveries, &delivery->backlog_node);
	backlog->unassigned++;
	backlog->redelivered += delivery->returns >= 0;
	backlog->bytes += delivery->size;
	if (key == BACKLOG_NO_KEY)
		return;

	delivery->key = hash_search(backlog->keys, &key, HASH_ENTER, &found);
	if (!found)
		*delivery->key = (OrderingKey){.hash = key};
	delivery->key->deliveries++;
}

void
backlog_remove(Backlog *backlog, Delivery *delivery)
{
	if (backlog->resume == &delivery->backlog_node)
		backlog->resume = NULL;
	dlist_delete(&delivery->backlog_node);
	backlog->unassigned -= delivery->process == NULL;
	backlog->redelivered -= delivery->returns >= 0;
	backlog->stopped -= delivery->stops > 0;
	backlog->repeated -= delivery->repeated_since != 0;
	backlog->bytes -= delivery->size;
	if (delivery->key != NULL && --delivery->key->deliveries == 0)
		(void) hash_search(backlog->keys, &delivery->key->hash, HASH_REMOVE, NULL);
}

void
backlog_put_back(Backlog *backlog, Delivery *delivery, TimestampTz not_before)
{
	delivery->process = NULL;
	delivery->not_before = not_before;
	backlog->resume = NULL;
	backlog->unassigned++;
}

Delivery *
backlog_next(Backlog *backlog, Delivery *delivery)
{
	dlist_node *next = delivery != NULL ? delivery->backlog_node.next : backlog->deliveries.head.next;

	return next != &backlog->deliveries.head ? dlist_container(Delivery, backlog_node, next) : NULL;
}

void
backlog_renumber(Backlog *backlog)
{
	dlist_iter iter;

	dlist_foreach (iter, &backlog->deliveries)
		delivery_number(dlist_container(Delivery, backlog_node, iter.cur));
}

/* With a pause between jobs, a few deliveries that cannot work would take every turn.  So each waits for the others. */
static TimestampTz
due_at(const Backlog *backlog, const Delivery *delivery, const Borrower *borrower)
{
	return delivery->not_before + (delivery->stops > 0 ? backlog->stopped * borrower->pause_us : 0);
}

/* Assign a waiting delivery if its key allows it.  False if nothing more can be assigned now. */
static bool
try_to_assign(Backlog *backlog, Delivery *delivery, Borrower *borrower, JobStamp stamp, StepClock *clock)
{
	bool follows = delivery->key != NULL && delivery->key->pass == backlog->pass;
	int followers = delivery->key != NULL ? delivery->key->deliveries - 1 : 0;
	HandlerProcess *process;

	if (borrower->pause_us > 0 &&
	    !step_reached(clock, Max(backlog->assigned_at + borrower->pause_us, borrower->rest_until)))
		return false;
	process = follows ? delivery->key->process : pool_choose(borrower, followers, clock);
	if (process == NULL || !process_has_room(process, borrower->max_load, borrower->max_bytes))
		return follows && (process == NULL || borrower->max_processes > 1);

	if (delivery->job.kind == JOB_HANDLE && crashes_of(delivery->job.fingerprint) >= JOB_MAX_CRASHES)
		delivery->job.kind = JOB_PARK;
	delivery->job.generation = stamp.generation;
	delivery->job.failures = stamp.failures;
	delivery->job.batch_limit = Min(delivery->job.batch_limit, borrower->batch_size);
	delivery->process = process;
	delivery->shares_key = delivery->key != NULL && delivery->key->deliveries > 1;
	backlog->unassigned--;
	backlog->assigned_at = clock->now;
	process_assign(process, delivery);
	return true;
}

void
backlog_dispatch(Backlog *backlog, Borrower *borrower, JobStamp stamp, StepClock *clock)
{
	const dlist_node *end = &backlog->deliveries.head;
	dlist_node *node = end->next;
	bool all_assigned = true;
	bool is_first = true;

	/* Without keys, the thousands of jobs that a batch handler may have are of no interest here. */
	if (backlog->resume != NULL && hash_get_num_entries(backlog->keys) == 0)
		node = backlog->resume;
	backlog->pass++;
	for (; node != end; node = node->next)
	{
		Delivery *delivery = dlist_container(Delivery, backlog_node, node);
		bool runs_alone = delivery->key != NULL && delivery->key->hash == BACKLOG_UNKNOWN_KEY;

		if (all_assigned)
			backlog->resume = node;
		if (delivery->is_held && delivery->process == NULL)
			continue;
		if (backlog->unassigned == 0 || (runs_alone && !is_first))
			return;
		is_first = false;

		/* It waits without a process, which others may need meanwhile.  Those behind it have arrived later. */
		if (delivery->process == NULL && borrower->may_gather &&
		    !step_reached(clock, processes_gather_until(delivery, clock->now)))
			return;
		if (delivery->process == NULL && step_reached(clock, due_at(backlog, delivery, borrower)) &&
		    !try_to_assign(backlog, delivery, borrower, stamp, clock))
			return;
		if (runs_alone)
			return;
		all_assigned &= delivery->process != NULL;
		if (delivery->key != NULL)
		{
			delivery->key->pass = backlog->pass;
			delivery->key->process = delivery->process;
		}
	}
}

int
backlog_count_key(const Delivery *delivery)
{
	return delivery->key != NULL ? delivery->key->deliveries : 0;
}

Size
backlog_bytes(const Backlog *backlog)
{
	return backlog->bytes;
}

int
backlog_count_stop(Backlog *backlog, Delivery *delivery)
{
	backlog->stopped += delivery->stops == 0;
	return ++delivery->stops;
}

bool
backlog_has_stopped(const Backlog *backlog)
{
	return backlog->stopped > 0;
}

void
backlog_note_repeat(Backlog *backlog, Delivery *delivery, TimestampTz began)
{
	if (delivery->repeated_since != 0)
		return;
	backlog->repeated++;
	delivery->repeated_since = began;
}

void
backlog_note_retry(Backlog *backlog, const Delivery *delivery)
{
	dlist_iter iter;

	if (backlog->repeated == 0)
		return;
	dlist_foreach (iter, &backlog->deliveries)
	{
		Delivery *other = dlist_container(Delivery, backlog_node, iter.cur);

		if (other->repeated_since != 0 && (other == delivery || (other->key != NULL && other->key == delivery->key)))
		{
			other->repeated_since = 0;
			backlog->repeated--;
		}
	}
}

TimestampTz
backlog_repeated_since(Backlog *backlog)
{
	TimestampTz earliest = DT_NOEND;
	dlist_iter iter;

	if (backlog->repeated == 0)
		return DT_NOEND;
	dlist_foreach (iter, &backlog->deliveries)
	{
		const Delivery *delivery = dlist_container(Delivery, backlog_node, iter.cur);

		if (delivery->repeated_since != 0)
			earliest = Min(earliest, delivery->repeated_since);
	}
	return earliest;
}

int
backlog_most_returns(Backlog *backlog)
{
	int most = -1;
	dlist_iter iter;

	if (backlog->redelivered > 0)
		dlist_foreach (iter, &backlog->deliveries)
			most = Max(most, dlist_container(Delivery, backlog_node, iter.cur)->returns);
	return most;
}

Delivery **
backlog_returned(Backlog *backlog, int min_returns, int *count)
{
	Delivery **found;
	dlist_iter iter;

	*count = 0;
	if (backlog->redelivered == 0)
		return NULL;
	found = palloc(backlog->redelivered * sizeof(Delivery *));
	dlist_foreach (iter, &backlog->deliveries)
	{
		Delivery *delivery = dlist_container(Delivery, backlog_node, iter.cur);

		if (delivery->process == NULL && delivery->returns >= min_returns)
			found[(*count)++] = delivery;
	}
	return found;
}
