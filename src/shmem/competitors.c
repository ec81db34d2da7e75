/*
 * competitors.c
 *		Other databases of this server that consume the same queues as this one.
 *
 * The broker gives each message to only one consumer of a queue.  If acemq.url
 * is set for the whole server, a test database that runs the application's
 * migrations therefore takes real messages, and they are lost when it is dropped.
 * Each receiver publishes a hash of the queues it consumes (queue_watch.c), and
 * this file compares them.
 */
#include "competitors.h"

#include "shmem.h"

#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"

/* Does a consumer of that table have this source? */
static bool
has_source(const ConsumerStatsTable *table, uint64 source)
{
	for (int i = 0; i < table->count; i++)
		if (table->sources[i] == source)
			return true;
	return false;
}

/* The first of our queues that the slot's database consumes too, or NULL. */
static char *
first_shared_queue(const ConsumerStatsTable *ours, AcemqSlot *slot)
{
	char *queue = NULL;

	LWLockAcquire(&slot->consumers.lock, LW_SHARED);
	for (int i = 0; i < ours->count && queue == NULL; i++)
		if (ours->sources[i] != 0 && has_source(&slot->consumers, ours->sources[i]))
			queue = pstrdup(ours->entries[i].queue);
	LWLockRelease(&slot->consumers.lock);
	return queue;
}

List *
competitors_find(void)
{
	AcemqSlot *own_slot = acemq_my_slot();
	ConsumerStatsTable *ours;
	List *competitors = NIL;

	if (own_slot == NULL)
		return NIL;

	/* Work on a copy, because holding the locks of two slots could deadlock. */
	ours = palloc(sizeof(ConsumerStatsTable));
	LWLockAcquire(&own_slot->consumers.lock, LW_SHARED);
	*ours = own_slot->consumers;
	LWLockRelease(&own_slot->consumers.lock);

	for (AcemqSlot *slot = acemq_shared->slots; slot < acemq_shared->slots + acemq_shared->nslots; slot++)
	{
		Competitor competitor = {.queue = slot != own_slot ? first_shared_queue(ours, slot) : NULL};

		/* The database may just have been dropped. */
		if (competitor.queue != NULL && (competitor.database = get_database_name(slot->database)) != NULL)
			competitors = lappend(competitors, memcpy(palloc(sizeof(Competitor)), &competitor, sizeof(Competitor)));
	}
	pfree(ours);
	return competitors;
}
