/*
 * consumer_stats.c
 *		What backends read of consumers, and what they tell the receiver.
 */
#include "shmem.h"

#include "access/xact.h"
#include "utils/timestamp.h"

static bool changed_in_transaction = false;

void
consumer_stats_worker_ended(ConsumerStatsTable *table)
{
	pg_atomic_write_u32(&table->handlers, 0);
	LWLockAcquire(&table->lock, LW_EXCLUSIVE);
	memset(table->sources, 0, sizeof(table->sources));
	for (int i = 0; i < table->count; i++)
	{
		ConsumerStats *stats = &table->entries[i];

		stats->in_flight = 0;
		if (stats->state == CONSUMER_PAUSED)
			continue;
		if (stats->state != CONSUMER_WAITING)
			stats->state_since = GetCurrentTimestamp();
		stats->state = CONSUMER_WAITING;
		strlcpy(stats->problem, "no worker is running in this database", sizeof(stats->problem));
	}
	LWLockRelease(&table->lock);
}

ConsumerStats *
consumer_stats_copy(int *count)
{
	AcemqSlot *slot = acemq_my_slot();
	ConsumerStats *copy;

	*count = 0;
	if (slot == NULL)
		return NULL;

	LWLockAcquire(&slot->consumers.lock, LW_SHARED);
	*count = slot->consumers.count;
	copy = palloc(*count * sizeof(ConsumerStats));
	memcpy(copy, slot->consumers.entries, *count * sizeof(ConsumerStats));
	LWLockRelease(&slot->consumers.lock);
	return copy;
}

/* Wake the receiver.  After a rolled-back subtransaction it only reads the same definitions again. */
static void
at_transaction_end(XactEvent event, void *arg)
{
	AcemqSlot *slot;

	if (!changed_in_transaction)
		return;
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_PREPARE && event != XACT_EVENT_ABORT)
		return;
	changed_in_transaction = false;
	slot = acemq_my_slot();
	if (slot == NULL || event == XACT_EVENT_ABORT)
		return;
	pg_atomic_write_u32(&slot->consumers.changed, 1);
	acemq_ask_worker(slot);
}

void
consumers_changed_at_commit(void)
{
	static bool registered = false;

	if (!registered)
		RegisterXactCallback(at_transaction_end, NULL);
	registered = true;
	changed_in_transaction = true;
}
