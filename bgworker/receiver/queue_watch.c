/*
 * queue_watch.c
 *		Tell other databases which queues this one consumes, and warn if one of them does too.
 *
 * A consumer's source is a hash of the broker, the virtual host and the queue.
 * Each receiver publishes its sources before it compares them (competitors.c),
 * so of two that start together, at least one sees the other.
 */
#include "queue_watch.h"

#include "shmem/competitors.h"

#include "access/xact.h"
#include "common/hashfn.h"

/* A hash of each consumer's queue name; 0 if the consumer takes no messages from others. */
static uint64 queues[ACEMQ_MAX_CONSUMERS];

static uint64
hash_text(const char *text)
{
	return hash_bytes_extended((const unsigned char *) text, (int) strlen(text), 0);
}

void
queue_watch_define(const Definitions *definitions)
{
	for (int i = 0; i < definitions->count; i++)
	{
		const ConsumerSpec *definition = &definitions->rows[i];

		/* Every reader of a stream gets all its messages. */
		queues[i] = definition->paused || definition->is_stream ? 0 : hash_text(definition->wire_queue);
	}
}

bool
queue_watch_publish(ConsumerStatsTable *table, BrokerConn *conn)
{
	uint64 vhost = conn != NULL ? hash_text(broker_vhost_identity(conn)) : 0;
	bool changed = false;

	for (int i = 0; i < table->count; i++)
	{
		uint64 source = conn != NULL && queues[i] != 0 ? hash_combine64(vhost, queues[i]) : 0;

		changed |= source != table->sources[i];
		table->sources[i] = source;
	}
	return changed;
}

void
queue_watch_warn(void)
{
	MemoryContext caller = CurrentMemoryContext;
	List *competitors;
	ListCell *cell;

	StartTransactionCommand();
	competitors = competitors_find();
	foreach (cell, competitors)
	{
		const Competitor *competitor = lfirst(cell);

		ereport(WARNING,
		        (errmsg("database \"%s\" also consumes queue \"%s\"", competitor->database, competitor->queue),
		         errdetail("Each message goes to only one of the two databases."),
		         errhint("Set acemq.url with ALTER DATABASE for the database that should get the messages, not for "
		                 "the whole server.")));
	}
	CommitTransactionCommand();
	MemoryContextSwitchTo(caller);
}
