/*
 * depths.c
 *		The worker's step that keeps the view acemq.queues up to date.
 *
 * An idle worker must write no WAL and should run no statements.  So the list
 * of queues is read only after a change, and the poller's report goes into a
 * file, which acemq._queue_report() reads.
 */
#include "depths.h"
#include "depths/poller.h"

#include <unistd.h>

#include "access/table.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "utils/inval.h"

#include "consumer/consumer_table.h"
#include "db/our_table.h"
#include "fence/fence.h"
#include "process/db.h"
#include "topology/declaration.h"

static struct
{
	AcemqSlot *slot;
	char path[MAXPGPATH];
	Oid declarations;     /* the table */
	bool list_is_current; /* as far as the declarations go */
	uint64 consumers;     /* hash_consumers() when the list was read */
	bool has_queues;
	bool list_failed; /* these two are logged only once in a row */
	bool report_failed;
} depths;

/* A transaction that changes declarations invalidates their table. */
static void
table_invalidated(Datum arg, Oid relation)
{
	if (relation == depths.declarations || !OidIsValid(relation))
		depths.list_is_current = false;
}

/* Also at exit, so that a dropped database leaves no file. */
static void
remove_report(int code, Datum arg)
{
	(void) unlink(depths.path);
}

void
depths_init(AcemqSlot *slot)
{
	depths.slot = slot;
	/* Base backups leave this directory out. */
	snprintf(depths.path, sizeof(depths.path), PG_STAT_TMP_DIR "/acemq_%u.queues", MyDatabaseId);
	remove_report(0, (Datum) 0);
	/* Runs before the slot is released, and so before a successor can write its report. */
	before_shmem_exit(remove_report, (Datum) 0);
	CacheRegisterRelcacheCallback(table_invalidated, (Datum) 0);
	poller_init(slot);
}

/* Changes whenever the consumers' part of the list may have changed. */
static uint64
hash_consumers(void)
{
	const ConsumerStatsTable *consumers = &depths.slot->consumers; /* this process is its only writer */
	uint64 hash = 0;

	for (int i = 0; i < consumers->count; i++)
	{
		const ConsumerStats *consumer = &consumers->entries[i];

		hash = hash_bytes_extended(consumer->id.data, UUID_LEN, hash + (consumer->state == CONSUMER_PAUSED));
		hash = hash_bytes_extended((const unsigned char *) consumer->queue, (int) strlen(consumer->queue), hash);
	}
	return hash;
}

typedef struct QueueList
{
	MemoryContext context;
	QueueName *names;
	int count;
} QueueList;

/* For db_run(). */
static void
select_queues(void *arg)
{
	static SavedPlan select = {"SELECT convert_to(name, 'UTF8'), optional IS TRUE FROM acemq._watched_queues"};
	QueueList *list = arg;
	AsOwner save;

	depths.declarations = our_table_id("declaration");
	table_close(consumer_table_open(), NoLock); /* checks its owner */
	declaration_as_owner(&save);
	list->count = (int) saved_plan_run(&select, NULL, NULL);
	list->names = MemoryContextAllocZero(list->context, list->count * sizeof(QueueName));
	for (int row = 0; row < list->count; row++)
	{
		bool isnull;
		Datum value = spi_value(row, 1, &isnull);
		bytea *name = isnull ? NULL : DatumGetByteaPP(value);

		if (name != NULL)
			memcpy(list->names[row].name, VARDATA_ANY(name), Min(VARSIZE_ANY_EXHDR(name), ACEMQ_MAX_SHORTSTR));
		list->names[row].optional = spi_bool(row, 2);
	}
	as_owner_end(&save);
}

/* If the list cannot be read, the old one serves for another pass. */
static void
update_list(void)
{
	QueueList list = {CurrentMemoryContext};
	uint64 consumers = hash_consumers();
	DbResult result;

	if (depths.list_is_current && depths.consumers == consumers)
		return;
	/* Before the snapshot: a later commit clears it again. */
	depths.list_is_current = true;
	depths.consumers = consumers;
	result = db_run(select_queues, &list, "acemq: listing queues");
	db_report(CHORE_LIST_QUEUES, result);
	if (result == DB_FAILED && !depths.list_failed)
		ereport(LOG, (errmsg("acemq: could not list the queues: %s", db_failure()),
		              errhint("Until this is fixed, acemq.queues has no counts for new queues.")));
	depths.list_failed = result == DB_FAILED;
	if (result == DB_DONE)
	{
		poller_set_queues(list.names, list.count);
		depths.has_queues = list.count > 0;
	}
	else
		depths.list_is_current = false;
	if (list.names != NULL)
		pfree(list.names);
}

/* A reader sees the old file or the new one, never a part.  It need not survive a crash. */
static void
write_report(const char *report)
{
	char temporary[MAXPGPATH + 4];
	ssize_t len = (ssize_t) strlen(report);
	bool written;
	int fd;

	snprintf(temporary, sizeof(temporary), "%s.tmp", depths.path);
	fd = BasicOpenFile(temporary, O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);
	if (fd >= 0)
		errno = ENOSPC; /* a short write sets none */
	written = fd >= 0 && write(fd, report, len) == len && rename(temporary, depths.path) == 0;
	if (!written && !depths.report_failed)
		ereport(LOG, (errcode_for_file_access(), errmsg("could not write file \"%s\": %m", depths.path),
		              errhint("Until this is fixed, acemq.queues is not refreshed.")));
	depths.report_failed = !written;
	acemq_slot_set_chore_error(depths.slot, CHORE_STORE_COUNTS,
	                           written ? "" : "could not write a file in " PG_STAT_TMP_DIR);
	if (fd >= 0)
		close(fd);
	if (!written)
		(void) unlink(temporary);
}

/* While the relay cannot connect, a second attempt would only block the worker. */
static bool
may_poll(void)
{
	uint32 state = pg_atomic_read_u32(&depths.slot->state);

	return fence_may_run() &&
	       (state == ACEMQ_STATE_RELAYING || state == ACEMQ_STATE_IDLE || state == ACEMQ_STATE_BLOCKED);
}

void
depths_step(void)
{
	char *report;

	if (!may_poll())
	{
		poller_stop();
		return;
	}
	if (poller_is_due())
	{
		update_list();
		poller_begin_pass();
	}
	report = poller_step();
	if (report == NULL)
		return;
	if (depths.has_queues)
		write_report(report);
	else
		remove_report(0, (Datum) 0);
	pfree(report);
}

TimestampTz
depths_next_deadline(void)
{
	return may_poll() ? poller_next_deadline() : DT_NOEND;
}
