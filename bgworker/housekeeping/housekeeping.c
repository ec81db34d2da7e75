/*-------------------------------------------------------------------------
 *
 * housekeeping.c
 *		What the worker does now and then whether it relays or not: remove
 *		expired keys of the idempotency store and the rows whose retention has
 *		passed, and look after overdue saga steps.
 *
 * A step is one batch.  After a full one the next may come four times as long
 * after it as it took: so a million expired rows go in a few minutes, and
 * the relay has the worker, and the disk, for most of the time.
 *
 *-------------------------------------------------------------------------
 */
#include "housekeeping.h"

#include "base/compat.h"
#include "consumer/consumer_table.h"
#include "db/store_table.h"
#include "process/db.h"
#include "retention.h"
#include "shmem/shmem.h"

#include "access/genam.h"
#include "access/relscan.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "catalog/pg_index.h"
#include "catalog/pg_type.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

typedef enum PurgeResult
{
	PURGE_NOTHING,    /* or the table was locked */
	PURGE_LAST_BATCH, /* it was not full */
	PURGE_MORE,       /* there may be more */
	PURGE_FAILED      /* something of the owner's stands in the way; it has been logged */
} PurgeResult;

/* The relay waits for a turn, and where a snapshot is held vacuum leaves entries of rows that are gone by the million. */
#define ENTRIES_PER_TURN 10000

typedef struct PurgeTurn
{
	int limit;
	TimestampTz *from;
	TimestampTz upto;
	bool more; /* there are expired entries beyond upto */
	PurgeResult result;
	int64 purged;
} PurgeTurn;

/*
 * The next stretch of the index: turn->from becomes the first row that is there,
 * turn->upto the end.  One without a row ends where the time changes, so that the
 * next can begin behind it.  The heap is not asked any more after the first row.
 */
static bool
walk(IndexScanDesc scan, TupleTableSlot *slot, PurgeTurn *turn)
{
	TimestampTz last = *turn->from;
	bool found = false;

	for (int entries = 0; index_getnext_tid(scan, ForwardScanDirection) != NULL; entries++)
	{
		bool isnull;
		TimestampTz at = DatumGetTimestampTz(index_getattr(scan->xs_itup, 1, scan->xs_itupdesc, &isnull));

		if (entries >= ENTRIES_PER_TURN && (found || at != last))
		{
			turn->upto = last;
			turn->more = true;
			break;
		}
		last = at;
		if (!found && index_fetch_heap(scan, slot))
		{
			found = true;
			*turn->from = at;
		}
	}
	return found;
}

/*
 * Is there anything to remove?  Asked of the index itself, because an idle
 * worker asks for ever.  Without that index (its owner may have dropped it) the
 * statement has to find out.
 */
static bool
anything_expired(Oid table, Oid expiry, PurgeTurn *turn)
{
	Relation rel = table_open(table, NoLock);
	Relation index = index_open(expiry, AccessShareLock);
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	IndexScanDesc scan = compat_index_beginscan(rel, index, GetActiveSnapshot(), 2);
	ScanKeyData between[2];
	bool found;

	ScanKeyInit(&between[0], 1, BTGreaterEqualStrategyNumber, F_TIMESTAMPTZ_GE, TimestampTzGetDatum(*turn->from));
	ScanKeyInit(&between[1], 1, BTLessEqualStrategyNumber, F_TIMESTAMPTZ_LE, TimestampTzGetDatum(turn->upto));
	scan->xs_want_itup = true;
	index_rescan(scan, between, 2, NULL, 0);
	found = walk(scan, slot, turn);
	index_endscan(scan);
	ExecDropSingleTupleTableSlot(slot);
	index_close(index, NoLock);
	table_close(rel, NoLock);
	return found;
}

/* Whoever calls a function of the store is told what is wrong with it. */
static bool
is_ours(Oid table)
{
	Relation rel = try_table_open(table, NoLock);
	bool ours = rel != NULL && store_table_is_ours(rel, &store_idempotency);

	if (rel != NULL)
		table_close(rel, NoLock);
	return ours;
}

/* It may be another index of that name by now, or one that is not finished. */
static bool
is_expiry_index(Oid table, Oid expiry)
{
	Relation index;
	bool is;

	if (!OidIsValid(expiry) || !ConditionalLockRelationOid(expiry, AccessShareLock) ||
	    get_rel_relkind(expiry) != RELKIND_INDEX)
		return false;
	index = index_open(expiry, NoLock);
	is = index->rd_index->indrelid == table && index->rd_rel->relam == BTREE_AM_OID && index->rd_index->indisvalid &&
	     RelationGetIndexPredicate(index) == NIL && index->rd_index->indkey.values[0] != 0 &&
	     (index->rd_indoption[0] & INDOPTION_DESC) == 0 &&
	     get_atttype(table, index->rd_index->indkey.values[0]) == TIMESTAMPTZOID &&
	     strcmp(get_attname(table, index->rd_index->indkey.values[0], false), "expires_at") == 0;
	index_close(index, NoLock);
	return is;
}

/* See expired_keys.sql.  The turn ends with the last key that this has looked at. */
static void
spare_keys(PurgeTurn *turn)
{
	static SavedPlan statement = {"SELECT acemq._spare_keys($1, $2, $3)", 3, {TIMESTAMPTZOID, TIMESTAMPTZOID, INT4OID}};
	Datum values[] = {TimestampTzGetDatum(*turn->from), TimestampTzGetDatum(turn->upto), Int32GetDatum(turn->limit)};
	TimestampTz upto;
	AsOwner save;

	consumer_table_as_owner(&save);
	saved_plan_run(&statement, values, NULL);
	upto = spi_int64(0, 1);
	as_owner_end(&save);
	turn->more |= upto < turn->upto;
	turn->upto = upto;
}

/* What is locked is being taken over, or confirmed late. */
static void
delete_batch(PurgeTurn *turn)
{
	static SavedPlan statement = {
	    "WITH gone AS (DELETE FROM ONLY acemq.idempotency WHERE ctid OPERATOR(pg_catalog.=) ANY (ARRAY("
	    "SELECT ctid FROM ONLY acemq.idempotency WHERE expires_at OPERATOR(pg_catalog.>=) $1"
	    " AND expires_at OPERATOR(pg_catalog.<=) $2 ORDER BY expires_at LIMIT $3 FOR UPDATE SKIP LOCKED))"
	    " RETURNING expires_at) SELECT pg_catalog.count(*), pg_catalog.max(expires_at) FROM gone",
	    3,
	    {TIMESTAMPTZOID, TIMESTAMPTZOID, INT8OID}};
	Datum values[] = {TimestampTzGetDatum(*turn->from), TimestampTzGetDatum(turn->upto), Int64GetDatum(turn->limit)};
	bool isnull;
	int64 count;
	Datum last;

	saved_plan_run(&statement, values, NULL);
	count = spi_int64(0, 1);
	last = spi_value(0, 2, &isnull);
	if (!isnull)
		*turn->from = DatumGetTimestampTz(last);
	turn->purged = count;
	turn->result = count == turn->limit ? PURGE_MORE : count > 0 ? PURGE_LAST_BATCH : PURGE_NOTHING;
}

static void
purge(void *arg)
{
	PurgeTurn *turn = arg;
	Oid schema = get_namespace_oid(ACEMQ_SCHEMA, true);
	Oid table = OidIsValid(schema) ? get_relname_relid("idempotency", schema) : InvalidOid;
	Oid expiry;

	retention_look_for_rows();
	if (!OidIsValid(table) || !ConditionalLockRelationOid(table, RowExclusiveLock) ||
	    get_relname_relid("idempotency", schema) != table)
		return;
	expiry = get_relname_relid("idempotency_expiry", schema);
	if (!is_ours(table))
		return;
	if (is_expiry_index(table, expiry) && !anything_expired(table, expiry, turn))
		return;
	db_commit_may_be_lost();
	spare_keys(turn);
	delete_batch(turn);
}

/* Nothing is left of the stretch but what is locked; a later sweep finds that. */
static void
go_on_behind(PurgeTurn *turn)
{
	*turn->from = turn->upto + 1;
	turn->result = PURGE_MORE;
}

/*
 * In a transaction of its own.  Rows that expired before *from are left out;
 * *from moves up as they are removed, or found to be gone.  Where nothing has
 * expired this is a look into the index: no statement, no transaction id, no WAL.
 */
static PurgeResult
idempotency_purge_batch(int limit, TimestampTz *from)
{
	PurgeTurn turn = {limit, from, GetCurrentTimestamp(), false, PURGE_NOTHING, 0};
	AcemqSlot *slot = acemq_my_slot();
	DbResult result = db_run(purge, &turn, "acemq: removing expired rows of the idempotency store");

	db_report(CHORE_PURGE_KEYS, result);
	/* A foreign key on the table, or a trigger, may refuse. */
	if (result == DB_FAILED)
	{
		ereport(
		    WARNING,
		    (errmsg("acemq: expired rows of the idempotency store are not removed: %s", db_failure()),
		     errhint(
		         "Look at what has been put on table acemq.idempotency; acemq.idempotency_purge() shows the error.")));
		return PURGE_FAILED;
	}
	/* A turn that was skipped comes again like one that found nothing. */
	if (result == DB_DONE && slot != NULL)
		pg_atomic_fetch_add_u64(&slot->housekeeping.claims_purged, turn.purged);
	if (turn.more && (turn.result == PURGE_NOTHING || turn.result == PURGE_LAST_BATCH))
		go_on_behind(&turn);
	return turn.result;
}

/* Between two looks: longer each time nothing was found, so that an idle worker stays idle. */
#define LOOK_AFTER_MS     10000
#define LOOK_AFTER_MS_MAX 600000
#define AFTER_TROUBLE_MS  600000
#define SWEEP_EVERY_MS    600000
#define BATCH_ROWS        500
#define PAUSE_PER_WORK    4

static TimestampTz next_at = 0;
static int64 look_after_ms = LOOK_AFTER_MS;

/*
 * The batches go up the index and do not walk over the rows that are gone:
 * vacuum may take its time over those.  What they passed, because somebody had
 * locked it or because it was put in with a time long ago, is found by a sweep from the beginning.
 */
static TimestampTz purged_upto = DT_NOBEGIN;
static TimestampTz sweep_at = 0;

TimestampTz
housekeeping_next_deadline(void)
{
	return Min(next_at, retention_next_deadline());
}

/* A statement that is repeated while certain consumers run. */
typedef struct Watch
{
	const char *consumers; /* how their names begin */
	SavedPlan plan;        /* its result, unless empty, is an error that it has caught */
	const char *activity;
	AcemqChore chore;
	const char *failure;
	const char *hint;
	char error[ACEMQ_ERROR_TEXT];
	TimestampTz last_at;
	int64 pause;
} Watch;

static Watch sagas = {
    .consumers = "saga:",
    .plan = {"SELECT acemq._saga_resend_overdue()"},
    .activity = "acemq: looking for overdue saga steps",
    .chore = CHORE_RESEND_STEPS,
    .failure = "could not send overdue saga steps again",
    .hint = "acemq.saga_retry() sends the current step of one run.",
};

static Watch views = {
    .consumers = "state:",
    .plan = {"SELECT current_setting('acemq_relay.watch_error', true) FROM acemq._state_watch()"},
    .activity = "acemq: looking for changed views",
    .chore = CHORE_WATCH_VIEWS,
    .failure = "could not look for changed views",
    .hint = "acemq.state_refresh() refreshes one view.",
};

/* For db_run(). */
static void
run_watch(void *arg)
{
	Watch *watch = arg;
	AsOwner save;
	const char *caught;

	consumer_table_as_owner(&save);
	saved_plan_run(&watch->plan, NULL, NULL);
	if ((caught = spi_text(0, 1)) != NULL)
		strlcpy(watch->error, caught, pg_mbcliplen(caught, (int) strlen(caught), sizeof(watch->error) - 1) + 1);
	as_owner_end(&save);
	db_commit_may_be_lost();
}

/* Run it every 5 s or at the next poll, and for at most a fiftieth of the time. */
static void
watch_step(Watch *watch)
{
	const ConsumerStatsTable *consumers = &acemq_my_slot()->consumers; /* this process is its only writer */
	TimestampTz now = GetCurrentTimestamp();
	bool any = false;
	DbResult result;
	const char *error;

	if (now >= watch->last_at && now < watch->last_at + watch->pause)
		return;
	for (int i = 0; i < consumers->count; i++)
		any |= consumers->entries[i].state == CONSUMER_CONSUMING &&
		       strncmp(consumers->entries[i].name, watch->consumers, strlen(watch->consumers)) == 0;
	watch->error[0] = '\0';
	result = any ? db_run(run_watch, watch, watch->activity) : DB_DONE;
	error = result == DB_FAILED ? db_failure() : watch->error;
	if (result == DB_DONE || result == DB_FAILED)
		acemq_slot_set_chore_error(acemq_my_slot(), watch->chore, error);
	if (error[0] != '\0')
		ereport(WARNING, (errmsg("acemq: %s: %s", watch->failure, error), errhint("%s", watch->hint)));
	watch->last_at = GetCurrentTimestamp();
	watch->pause = Max(5 * USECS_PER_SEC, 50 * (watch->last_at - now));
}

void
housekeeping_step(void)
{
	TimestampTz begun;

	watch_step(&sagas);
	watch_step(&views);
	retention_step();
	begun = GetCurrentTimestamp();

	/* Further away than we ever put it: the clock has been set back. */
	if (begun < next_at && next_at <= TimestampTzPlusMilliseconds(begun, AFTER_TROUBLE_MS))
		return;
	if (begun >= sweep_at || sweep_at > TimestampTzPlusMilliseconds(begun, SWEEP_EVERY_MS))
	{
		purged_upto = DT_NOBEGIN;
		sweep_at = TimestampTzPlusMilliseconds(begun, SWEEP_EVERY_MS);
	}

	switch (idempotency_purge_batch(BATCH_ROWS, &purged_upto))
	{
		case PURGE_MORE:
			next_at = GetCurrentTimestamp();
			next_at += (next_at - begun) * PAUSE_PER_WORK;
			return;
		case PURGE_LAST_BATCH:
			look_after_ms = LOOK_AFTER_MS;
			break;
		case PURGE_NOTHING:
			look_after_ms = Min(look_after_ms * 2, LOOK_AFTER_MS_MAX);
			break;
		case PURGE_FAILED:
			next_at = TimestampTzPlusMilliseconds(begun, AFTER_TROUBLE_MS);
			return;
	}
	next_at = TimestampTzPlusMilliseconds(begun, look_after_ms);
}
