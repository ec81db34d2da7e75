/*
 * outbox_sweep.c
 *		acemq.outbox_sweep(): wake the relay and wait until everything that was
 *		committed and due is sent.
 */
#include "outbox_sweep.h"

#include "base/compat.h"
#include "base/ids.h"
#include "db/as_owner.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "db/store_table.h"
#include "fence/identity.h"
#include "outbox_table.h"
#include "shmem/shmem.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "common/hashfn.h"
#include "datatype/timestamp.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

/* ---- the rows to wait for ---- */

/*
 * Ten million waiting rows must not cost ten million entries: ids are kept as
 * runs, because rows that wait are mostly neighbours.  They leave roughly from
 * the front, so looking again means finding the first one that is still there,
 * and the table is read about once in all.
 *
 * The table is read through its primary key directly: the transaction that
 * wrote a version is part of the question, and a result of SPI would hold all
 * of it in memory.  No right of the caller's is used or needed: nothing of the
 * table but counts and the failed row's own words gets out.
 */

typedef enum WaitedOutcome
{
	WAITED_STILL, /* at least one is still waiting */
	WAITED_GONE,  /* all have been sent, or taken back */
	WAITED_FAILED /* one has failed since we began: see the two texts */
} WaitedOutcome;

/* Some milliseconds' worth of reading. */
#define ROWS_PER_LOOK_AT_CLOCK 10000

typedef struct IdRun
{
	int64 lo;
	int64 hi;
} IdRun;

typedef struct Tried
{
	int64 id;
	int32 attempts;
} Tried;

typedef struct WaitedRows
{
	IdRun *runs;
	int64 nruns;
	int64 runs_size;
	int64 first; /* runs before this one are gone, and so is ... */
	int64 next;  /* ... every id below this one */
	int64 count;
	Tried *tried; /* those that had failed before we came, in order of id */
	int64 ntried;
	int64 tried_size;
	int64 *moving; /* hashed message ids of those with not_before: see follow_moved() */
	int64 nmoving;
	int64 moving_size;
	char *failed_message;
	char *failed_reason;
} WaitedRows;

/* ---- reading the table in order of id ---- */

typedef struct OutboxReader
{
	Relation table;
	Relation index;
	Snapshot snapshot;
	SysScanDesc scan;
	AttrNumber id;
	AttrNumber message_id;
	AttrNumber attempts;
	AttrNumber not_before;
	AttrNumber retired_at;
	AttrNumber published_at;
} OutboxReader;

static void
reader_open(OutboxReader *reader, int64 from)
{
	Relation table = our_table_open("outbox", AccessShareLock);
	Oid relid = RelationGetRelid(table);
	ScanKeyData key;

	reader->table = table;
	reader->index = outbox_table_open_key(table);
	reader->id = get_attnum(relid, "id");
	reader->message_id = get_attnum(relid, "message_id");
	reader->attempts = get_attnum(relid, "attempts");
	reader->not_before = get_attnum(relid, "not_before");
	reader->retired_at = get_attnum(relid, "retired_at");
	reader->published_at = get_attnum(relid, "published_at");

	reader->snapshot = RegisterSnapshot(GetLatestSnapshot());
	ScanKeyInit(&key, reader->id, BTGreaterEqualStrategyNumber, F_INT8GE, Int64GetDatum(from));
	reader->scan = systable_beginscan_ordered(reader->table, reader->index, reader->snapshot, 1, &key);
}

static void
reader_close(OutboxReader *reader)
{
	systable_endscan_ordered(reader->scan);
	UnregisterSnapshot(reader->snapshot);
	index_close(reader->index, AccessShareLock);
	table_close(reader->table, AccessShareLock);
}

static Datum
reader_value(OutboxReader *reader, HeapTuple row, AttrNumber column, bool *isnull)
{
	return heap_getattr(row, column, RelationGetDescr(reader->table), isnull);
}

static bool
reader_is_null(OutboxReader *reader, HeapTuple row, AttrNumber column)
{
	return heap_attisnull(row, column, RelationGetDescr(reader->table));
}

static int64
reader_id(OutboxReader *reader, HeapTuple row)
{
	bool isnull;

	return DatumGetInt64(reader_value(reader, row, reader->id, &isnull));
}

static int32
reader_attempts(OutboxReader *reader, HeapTuple row)
{
	bool isnull;

	return DatumGetInt32(reader_value(reader, row, reader->attempts, &isnull));
}

static bool
reader_is_due(OutboxReader *reader, HeapTuple row, TimestampTz now)
{
	bool isnull;
	Datum not_before = reader_value(reader, row, reader->not_before, &isnull);

	/* A stuck copy was due; its not_before is only its back-off. */
	return isnull || DatumGetTimestampTz(not_before) <= now || reader_attempts(reader, row) > 0;
}

static bool
reader_is_pending(OutboxReader *reader, HeapTuple row)
{
	return reader_is_null(reader, row, reader->retired_at) && reader_is_null(reader, row, reader->published_at);
}

/* 64 bits of hash are 8 bytes for an id of any length; two that collide make us wait for one row too many. */
static int64
reader_message_hash(OutboxReader *reader, HeapTuple row)
{
	bool isnull;
	Datum value = reader_value(reader, row, reader->message_id, &isnull);
	text *message_id;

	if (isnull) /* its owner has made that possible */
		return 0;
	message_id = DatumGetTextPP(value);
	return (int64) hash_bytes_extended((const unsigned char *) VARDATA_ANY(message_id), VARSIZE_ANY_EXHDR(message_id),
	                                   0);
}

/* ---- collecting ---- */

/*
 * Room for one more.  Doubling with the huge allocator: in the worst case,
 * every second row waiting, a run stands for one row.
 */
static void *
room_for_one(void *array, int64 used, int64 *size, Size element)
{
	if (used < *size)
		return array;
	*size = *size * 2;
	return repalloc_huge(array, *size * element);
}

static void
collect_one(WaitedRows *waited, int64 id, int32 attempts)
{
	IdRun *last = waited->nruns > 0 ? &waited->runs[waited->nruns - 1] : NULL;

	if (last != NULL && last->hi == id - 1)
		last->hi = id;
	else
	{
		waited->runs = room_for_one(waited->runs, waited->nruns, &waited->runs_size, sizeof(IdRun));
		waited->runs[waited->nruns++] = (IdRun){id, id};
	}
	if (attempts > 0)
	{
		waited->tried = room_for_one(waited->tried, waited->ntried, &waited->tried_size, sizeof(Tried));
		waited->tried[waited->ntried++] = (Tried){id, attempts};
	}
}

static void
collect_moving(WaitedRows *waited, int64 hash)
{
	waited->moving = room_for_one(waited->moving, waited->nmoving, &waited->moving_size, sizeof(int64));
	waited->moving[waited->nmoving++] = hash;
}

static WaitedRows *
waited_rows_make(void)
{
	WaitedRows *waited = palloc0(sizeof(WaitedRows));

	waited->runs_size = 64;
	waited->runs = palloc(waited->runs_size * sizeof(IdRun));
	waited->tried_size = 64;
	waited->tried = palloc(waited->tried_size * sizeof(Tried));
	waited->moving_size = 64;
	waited->moving = palloc(waited->moving_size * sizeof(int64));
	return waited;
}

/*
 * Everything committed and due now, seen with a fresh snapshot.  Rows of the
 * current transaction, rows not due yet and retired rows do not belong to it.
 * Allocated in the current memory context.  NULL if a large table is not read to its
 * end by the deadline.
 */
static WaitedRows *
waited_rows_collect(TimestampTz deadline)
{
	WaitedRows *waited = waited_rows_make();
	TimestampTz now = GetCurrentTimestamp();
	OutboxReader reader;
	HeapTuple row;
	int64 nread = 0;

	reader_open(&reader, PG_INT64_MIN);
	while ((row = systable_getnext_ordered(reader.scan, ForwardScanDirection)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		if (++nread % ROWS_PER_LOOK_AT_CLOCK == 0 && GetCurrentTimestamp() >= deadline)
		{
			reader_close(&reader);
			return NULL;
		}
		if (!reader_is_pending(&reader, row) || !reader_is_due(&reader, row, now) ||
		    TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(row->t_data)))
			continue;
		collect_one(waited, reader_id(&reader, row), reader_attempts(&reader, row));
		waited->count++;
		if (!reader_is_null(&reader, row, reader.not_before))
			collect_moving(waited, reader_message_hash(&reader, row));
	}
	reader_close(&reader);

	ids_sort(waited->moving, waited->nmoving);
	if (waited->nruns > 0)
		waited->next = waited->runs[0].lo;
	return waited;
}

/* ---- looking again ---- */

static int
compare_tried(const void *a, const void *b)
{
	int64 x = ((const Tried *) a)->id;
	int64 y = ((const Tried *) b)->id;

	return (x > y) - (x < y);
}

static bool
has_failed_since(const WaitedRows *waited, int64 id, int32 attempts)
{
	Tried key = {id, 0};
	Tried *before;

	if (attempts == 0)
		return false;
	before = bsearch(&key, waited->tried, waited->ntried, sizeof(Tried), compare_tried);
	return attempts > (before ? before->attempts : 0);
}

static char *
column_text(OutboxReader *reader, HeapTuple row, const char *column)
{
	AttrNumber attno = get_attnum(RelationGetRelid(reader->table), column);
	bool isnull;
	Datum value = reader_value(reader, row, attno, &isnull);

	return isnull ? "" : TextDatumGetCString(value);
}

static WaitedOutcome
keep_failure(WaitedRows *waited, OutboxReader *reader, HeapTuple row)
{
	waited->failed_message = column_text(reader, row, "message_id");
	waited->failed_reason = column_text(reader, row, "last_error");
	return WAITED_FAILED;
}

/* Moves *run to the first one that ends at or after `id`; is the id in it? */
static bool
is_waited(const WaitedRows *waited, int64 *run, int64 id)
{
	while (*run < waited->nruns && waited->runs[*run].hi < id)
		(*run)++;
	return *run < waited->nruns && waited->runs[*run].lo <= id;
}

static WaitedOutcome
look(WaitedRows *waited, OutboxReader *reader, bool all)
{
	WaitedOutcome outcome = WAITED_GONE;
	int64 run = waited->first;
	HeapTuple row;

	while ((row = systable_getnext_ordered(reader->scan, ForwardScanDirection)) != NULL)
	{
		int64 id = reader_id(reader, row);

		CHECK_FOR_INTERRUPTS();
		if (!is_waited(waited, &run, id))
		{
			if (run >= waited->nruns)
				break;
			continue;
		}
		if (!reader_is_null(reader, row, reader->published_at))
			continue;
		if (has_failed_since(waited, id, reader_attempts(reader, row)))
			return keep_failure(waited, reader, row);
		if (!reader_is_null(reader, row, reader->retired_at))
			continue;
		if (outcome == WAITED_GONE)
		{
			outcome = WAITED_STILL;
			waited->first = run;
			waited->next = id;
		}
		if (!all)
			break;
	}
	return outcome;
}

static bool
is_moving(const WaitedRows *waited, OutboxReader *reader, HeapTuple row)
{
	return ids_find(waited->moving, waited->nmoving, reader_message_hash(reader, row)) != NULL;
}

/*
 * The relay may give a due row of a busy lane the next id, so that it waits as
 * if it had been added when it became due.  Such rows look gone, but are behind
 * everything we have seen; once, since a row moves only once.
 */
static bool
follow_moved(WaitedRows *waited)
{
	int64 beyond = waited->runs[waited->nruns - 1].hi;
	OutboxReader reader;
	HeapTuple row;

	waited->nruns = waited->first = waited->ntried = 0;
	reader_open(&reader, beyond + 1);
	while ((row = systable_getnext_ordered(reader.scan, ForwardScanDirection)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		if (is_moving(waited, &reader, row) && reader_is_null(&reader, row, reader.published_at))
			collect_one(waited, reader_id(&reader, row),
			            reader_is_null(&reader, row, reader.retired_at) ? reader_attempts(&reader, row) : 0);
	}
	reader_close(&reader);
	waited->nmoving = 0;
	waited->next = beyond + 1;
	return waited->nruns > 0;
}

/* Rows with a due time that look gone may have got an id behind everything we have seen: see follow_moved(). */
/* How many of them wait now; counting ends just above `max`. */
static int64
waited_rows_count_left(const WaitedRows *waited, int64 max)
{
	int64 beyond = waited->nruns > 0 ? waited->runs[waited->nruns - 1].hi : 0;
	int64 run = waited->first;
	int64 left = 0;
	OutboxReader reader;
	HeapTuple row;

	if (waited->nruns == 0)
		return 0;
	reader_open(&reader, waited->next);
	while (left <= max && (row = systable_getnext_ordered(reader.scan, ForwardScanDirection)) != NULL)
	{
		int64 id = reader_id(&reader, row);

		CHECK_FOR_INTERRUPTS();
		if (id > beyond && waited->nmoving == 0)
			break;
		if (!reader_is_pending(&reader, row))
			continue;
		if (id > beyond ? is_moving(waited, &reader, row) : is_waited(waited, &run, id))
			left++;
	}
	reader_close(&reader);
	return left;
}

/* Look at the first one still there; with `all` look at every one for a failed attempt. */
static WaitedOutcome
waited_rows_look(WaitedRows *waited, bool all)
{
	OutboxReader reader;
	WaitedOutcome outcome;

	if (waited->nruns == 0)
		return WAITED_GONE;
	reader_open(&reader, waited->next);
	outcome = look(waited, &reader, all);
	reader_close(&reader);
	if (outcome == WAITED_GONE && waited->nmoving > 0 && follow_moved(waited))
		outcome = WAITED_STILL;
	return outcome;
}

/* ---- waiting ---- */

PG_FUNCTION_INFO_V1(acemq_outbox_sweep);

/* A worker that was killed is back within two seconds; without one for so long, none is coming. */
#define NO_WORKER_GRACE_MS 5000

/* Between a change and the worker's following it: it has to be woken, and may be in the middle of a connect. */
#define FOLLOW_GRACE_MS 3000

/* Counting what is left for the error message must not take long either. */
#define COUNT_LEFT_MAX 100000

/* Longest sleep: a state that changes without a broadcast, a slot that gets another owner. */
#define SLEEP_MAX_MS 500

/* Reading the table may take at most one part in so many of our time: the relay reads it too. */
#define REST_FACTOR 4

typedef struct Obstacle
{
	const char *detail;
	const char *hint;
} Obstacle;

static const Obstacle fenced = {"This database is a copy of another one, so its relay is fenced.",
                                "Call acemq.relay_resume() if this copy may send messages."};

typedef struct Sweep
{
	WaitedRows *rows;
	TimestampTz deadline;
	TimestampTz worker_seen;
	TimestampTz no_obstacle; /* when the worker was last seen able to relay */
	bool obstacle;           /* it is not now */
	AcemqSlot *slot;         /* the one the two counters below are of */
	uint64 failed;
	uint64 login_refused;
	int refusals;       /* of logins that began after we came */
	int64 last_look_us; /* what the last look at the table cost */
	MemoryContext look_context;
} Sweep;

static void
no_relay(const char *detail, const char *hint)
{
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_NO_RELAY), errmsg("no relay is running for this database"),
	                errdetail_internal("%s", detail), errhint("%s", hint)));
}

/* Reasons that are the same before and after the wait. */
static void
check_server(void)
{
	if (acemq_shared == NULL)
		no_relay("The library is not preloaded.", "Add acemq to shared_preload_libraries and restart the server.");
	if (RecoveryInProgress())
		no_relay("This server is a standby.", "Call the function on the primary.");
}

/* Why the worker does not relay, as far as its state and its settings tell; NULL: it does, or tries to. */
static const Obstacle *
obstacle_of(AcemqSlot *slot)
{
	static const Obstacle off = {"acemq.relay is off in the worker of this database.",
	                             "Turn acemq.relay on; if that is a setting of the database, call "
	                             "acemq.worker_restart() afterwards."};
	static const Obstacle paused = {"Relaying is paused.", "Call acemq.relay_resume()."};
	static const Obstacle restart = {"The library and the extension are of different versions.",
	                                 "Update the extension with ALTER EXTENSION, or restart the server."};
	static const Obstacle no_url = {"The worker of this database has no broker URL.",
	                                "Set acemq.url; if that is a setting of the database, call "
	                                "acemq.worker_restart() afterwards."};
	uint32 settings = pg_atomic_read_u32(&slot->worker_settings);
	bool settings_known = (settings & ACEMQ_WORKER_READ_SETTINGS) != 0;

	switch ((AcemqState) pg_atomic_read_u32(&slot->state))
	{
		case ACEMQ_STATE_PAUSED:
			return settings_known && (settings & ACEMQ_WORKER_RELAY_ON) == 0 ? &off : &paused;
		case ACEMQ_STATE_FENCED:
			return &fenced;
		case ACEMQ_STATE_NEEDS_RESTART:
			return &restart;
		case ACEMQ_STATE_STARTING:
		case ACEMQ_STATE_DISCONNECTED:
			return settings_known && (settings & ACEMQ_WORKER_HAS_URL) == 0 ? &no_url : NULL;
		case ACEMQ_STATE_RELAYING:
		case ACEMQ_STATE_IDLE:
		case ACEMQ_STATE_BLOCKED:
			break;
	}
	return NULL;
}

/* Paused or fenced also says the table, as committed: then there is nothing for the worker to follow. */
static bool
table_agrees(void)
{
	AcemqState state = acemq_my_state();

	if (state == ACEMQ_STATE_FENCED)
		return identity_read().fenced;
	return state == ACEMQ_STATE_PAUSED && identity_read().paused;
}

/* A worker that has not yet followed a change gets a few seconds, but no more than the caller has. */
static void
check_state(Sweep *sweep, AcemqSlot *slot, TimestampTz now)
{
	const Obstacle *obstacle = obstacle_of(slot);

	sweep->obstacle = obstacle != NULL;
	if (obstacle == NULL)
		sweep->no_obstacle = now;
	else if (now >= sweep->deadline || TimestampDifferenceExceeds(sweep->no_obstacle, now, FOLLOW_GRACE_MS) ||
	         table_agrees())
		no_relay(obstacle->detail, obstacle->hint);
}

static void
try_now(AcemqSlot *slot)
{
	pg_atomic_write_u32(&slot->retry_now, 1);
	acemq_ask_worker(slot);
}

/*
 * Find the worker's slot and see that its worker can do the job.  A worker
 * that is just being restarted gets a few seconds.
 */
static void
check_relay(Sweep *sweep)
{
	AcemqSlot *slot = acemq_my_slot();
	TimestampTz now = GetCurrentTimestamp();

	if (slot != sweep->slot)
	{
		/* In the middle of the wait: any other value, so that every row is looked at. */
		sweep->failed = slot ? pg_atomic_read_u64(&slot->relay.failures_written) + (sweep->rows ? 1 : 0) : 0;
		sweep->slot = slot;
		sweep->login_refused = slot ? pg_atomic_read_u64(&slot->relay.login_refused) : 0;
		sweep->refusals = 0;
		if (slot != NULL)
			try_now(slot);
	}
	if (slot != NULL && slot->worker_pid != 0)
	{
		sweep->worker_seen = now;
		check_state(sweep, slot, now);
		return;
	}
	if (acemq_is_fenced() && table_agrees())
		no_relay(fenced.detail, fenced.hint);
	if (TimestampDifferenceExceeds(sweep->worker_seen, now, NO_WORKER_GRACE_MS))
		no_relay("No worker serves this database.", "See acemq.doctor() and the server's log for the reason.");
}

/*
 * We have asked the worker to try again: what was mended before the call must
 * count.  It takes that request before it tries, so a refusal that is counted while the
 * request is still there is of an older try.  And the try may have begun a moment
 * before the worker heard of a change of settings, so it takes two.
 */
static void
check_login(Sweep *sweep)
{
	AcemqSlot *slot = sweep->slot;
	uint64 refused;

	if (slot == NULL)
		return;
	refused = pg_atomic_read_u64(&slot->relay.login_refused);
	pg_read_barrier();
	if (refused == sweep->login_refused)
		return;
	sweep->login_refused = refused;
	if (pg_atomic_read_u32(&slot->retry_now) != 0)
		return;
	if (++sweep->refusals > 1)
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE), errmsg("the broker refused the login"),
		                errdetail_internal("%s", slot_texts(slot).connection_error),
		                errhint("Correct acemq.url (or what acemq.password_file names, if it is set); if acemq.url is "
		                        "a setting of the database, call "
		                        "acemq.worker_restart() afterwards.")));
	try_now(slot);
}

static void
message_failed(Sweep *sweep)
{
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_MESSAGE_REFUSED),
	                errmsg("message \"%s\" could not be delivered: %s", sweep->rows->failed_message,
	                       sweep->rows->failed_reason),
	                errhint("It stays in the outbox and is tried again until acemq.max_attempts is reached; see "
	                        "acemq.outbox_pending and acemq.outbox_retired.")));
}

static bool
is_cut_off(AcemqState state)
{
	return state == ACEMQ_STATE_DISCONNECTED || state == ACEMQ_STATE_BLOCKED;
}

/* The connection's error explains a missing connection, and nothing else does. */
static char *
what_the_relay_does(AcemqState state, const SlotTexts *texts)
{
	if (is_cut_off(state) && texts->connection_error_at != 0)
		return psprintf("The relay is in state \"%s\": %s", acemq_state_name(state), texts->connection_error);
	if (!is_cut_off(state) && texts->held_by[0] != '\0')
		return psprintf("The relay is in state \"%s\", and a message that failed or is leased holds its lane: %s",
		                acemq_state_name(state), texts->held_by);
	return psprintf("The relay is in state \"%s\".", acemq_state_name(state));
}

static const char *
what_to_do(AcemqState state, const SlotTexts *texts)
{
	if (!is_cut_off(state) && texts->held_by[0] != '\0')
		return "acemq.outbox_pending shows what has failed and why, and when it is tried again; acemq.outbox_release() "
		       "has it tried at once, acemq.outbox_cancel() gives it up.";
	return "They stay in the outbox and are sent when the broker takes them.";
}

static void
timed_out(Sweep *sweep)
{
	int64 left = waited_rows_count_left(sweep->rows, COUNT_LEFT_MAX);
	AcemqState state = ACEMQ_STATE_STARTING;
	SlotTexts texts = {.held_by = ""};

	if (sweep->slot != NULL)
	{
		state = (AcemqState) pg_atomic_read_u32(&sweep->slot->state);
		texts = slot_texts(sweep->slot);
	}

	ereport(ERROR,
	        (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE),
	         errmsg("not everything was sent in time: %s%lld of %lld messages left",
	                left > COUNT_LEFT_MAX ? "more than " : "", (long long) Min(left, COUNT_LEFT_MAX),
	                (long long) sweep->rows->count),
	         errdetail_internal("%s", what_the_relay_does(state, &texts)), errhint("%s", what_to_do(state, &texts))));
}

/* Are they gone?  Every row is looked at only if some row has failed since the last time. */
static bool
look_at_rows(Sweep *sweep)
{
	uint64 failed = sweep->slot ? pg_atomic_read_u64(&sweep->slot->relay.failures_written) : sweep->failed;
	TimestampTz begin = GetCurrentTimestamp();
	MemoryContext old = MemoryContextSwitchTo(sweep->look_context);
	WaitedOutcome outcome = waited_rows_look(sweep->rows, failed != sweep->failed);

	MemoryContextSwitchTo(old);
	if (outcome == WAITED_FAILED)
		message_failed(sweep);
	MemoryContextReset(sweep->look_context);
	sweep->failed = failed;
	sweep->last_look_us = GetCurrentTimestamp() - begin;
	return outcome == WAITED_GONE;
}

/* Interruptible sleep on our own latch, while we are in no condition variable's queue. */
static void
rest(long ms)
{
	(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);
	ResetLatch(MyLatch);
	CHECK_FOR_INTERRUPTS();
}

/*
 * Until the relay reports progress.  At full speed it does so a thousand times
 * a second, hence the rest: a look at a large table must stay rare compared to its cost.
 * We queue up again before the next look, so that no report after it is missed.
 */
static void
wait_for_progress(Sweep *sweep, TimestampTz now)
{
	long left = TimestampDifferenceMilliseconds(now, sweep->deadline);
	long pause = sweep->last_look_us * REST_FACTOR / 1000;

	if (sweep->slot == NULL)
	{
		rest(Min(left, SLEEP_MAX_MS));
		return;
	}
	ConditionVariableTimedSleep(&sweep->slot->progress, Min(left, SLEEP_MAX_MS), PG_WAIT_EXTENSION);
	if (pause > 0)
	{
		ConditionVariableCancelSleep();
		rest(Min(pause, left));
		ConditionVariablePrepareToSleep(&sweep->slot->progress);
	}
}

static void
wait_until_sent(Sweep *sweep)
{
	for (;;)
	{
		/* Before check_relay(), which must also see the deadline as passed to report a missing relay. */
		bool late = GetCurrentTimestamp() >= sweep->deadline;

		check_relay(sweep);
		/* Nothing to wait for is no success where nothing would be sent. */
		if (look_at_rows(sweep) && (sweep->rows->count > 0 || !sweep->obstacle))
			break;
		check_login(sweep);
		if (late)
			timed_out(sweep);
		wait_for_progress(sweep, GetCurrentTimestamp());
	}
	ConditionVariableCancelSleep();
}

Datum
acemq_outbox_sweep(PG_FUNCTION_ARGS)
{
	int64 timeout_ms = arg_interval_ms(fcinfo, 0, "timeout", 0);
	TimestampTz now = GetCurrentTimestamp();
	Sweep sweep = {0};

	sweep.deadline = TimestampTzPlusMilliseconds(now, timeout_ms);
	sweep.worker_seen = sweep.no_obstacle = now;
	sweep.look_context = AllocSetContextCreate(CurrentMemoryContext, "acemq sweep", ALLOCSET_SMALL_SIZES);

	/* Counters first, rows afterwards: what fails in between is seen as a change. */
	check_server();
	check_relay(&sweep);
	sweep.rows = waited_rows_collect(timeout_ms > 0 ? sweep.deadline : DT_NOEND);
	if (sweep.rows == NULL)
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE), errmsg("the outbox is too large to be read in time"),
		                errhint("Pass a longer timeout: messages that are not due yet are read past, too.")));
	if (sweep.slot != NULL)
		try_now(sweep.slot);
	wait_until_sent(&sweep);
	PG_RETURN_INT64(sweep.rows->count);
}

void
outbox_require_relay(TimestampTz began, TimestampTz deadline)
{
	Sweep sweep = {.deadline = deadline, .worker_seen = began, .no_obstacle = began, .slot = acemq_my_slot()};

	check_server();
	check_relay(&sweep);
}
