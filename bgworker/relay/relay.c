/*
 * relay.c
 *		The relay's loop iteration: signals from backends, the broker's answers,
 *		one transaction, then publishing.
 *
 * A worker has one relay.  Each module keeps its state to itself and calls only
 * modules below it in this list:
 *
 *		relay_presence.c whether the original of this database is connected too (in ../fence)
 *		relay_upkeep.c   purging, counting, and what acemq.status shows
 *		relay_publish.c  memory -> broker, and its answers
 *		relay_settle.c   memory -> table
 *		relay_progress.c whether the oldest due message is stuck
 *		relay_fetch.c    table  -> memory
 *		relay_holders.c  lanes whose failed row is gone
 *		relay_keys.c     ordering keys without a lane
 *		relay_unread.c   lanes with rows ahead of the forward scan
 *		relay_due.c      rows with a due time
 *		relay_memory.c   the rows in memory
 *		relay_trust.c    which rows need a probe channel
 *		relay_routes.c   the share of many ordering keys on one route
 *		relay_cursor.c   which ids are still to be read
 *		lanes.c          the lanes
 *		relay_context.c  slot, publisher and clock
 *		table/           the statements
 *
 * Glossary.  On the wire: published, no outcome yet.  Window: rows on the wire
 * and confirmed rows whose delete is not flushed.  Lane: see lanes.h.  Left:
 * rows of a lane that were passed over and have to be read again.
 */
#include "relay.h"

#include "utils/memutils.h"

#include "base/backoff.h"
#include "base/error_texts.h"
#include "fence/fence.h"
#include "fence/relay_presence.h"
#include "host/kill_points.h"
#include "outbox/outbox_table.h"
#include "process/durability.h"
#include "relay_cursor.h"
#include "relay_due.h"
#include "relay_fetch.h"
#include "relay_holders.h"
#include "relay_keys.h"
#include "relay_memory.h"
#include "relay_progress.h"
#include "relay_publish.h"
#include "relay_routes.h"
#include "relay_settle.h"
#include "relay_trust.h"
#include "relay_upkeep.h"
#include "topology/applier.h"

#define ROUTED_MS 1000

#define RETRY_DB_MS 100
/* After an error that will come again: so long, doubled each time, and at most so long. */
#define FAILED_TURN_MS     1000
#define FAILED_TURN_MAX_MS 30000

typedef struct Transaction
{
	bool fetch;
	XLogRecPtr horizon; /* past the commits of the rows fetched */
	bool table_replaced;
} Transaction;

static MemoryContext step_context;

static struct
{
	Oid file;             /* of acemq.outbox when we last looked */
	int failures;         /* transactions in a row that ended with an error of the table */
	TimestampTz retry_at; /* 0: the last one was committed */
} table;

/* Nothing is known of the table. */
static void
reset_modules(void)
{
	lanes_reset();
	routes_reset();
	cursor_reset();
	due_reset();
	keys_reset();
	upkeep_recount();
}

void
relay_init(AcemqSlot *slot)
{
	MemoryContext caller =
	    MemoryContextSwitchTo(AllocSetContextCreate(TopMemoryContext, "acemq relay", ALLOCSET_DEFAULT_SIZES));

	step_context = AllocSetContextCreate(CurrentMemoryContext, "acemq turn", ALLOCSET_DEFAULT_SIZES);
	relay_context_init(slot);
	memory_init();
	trust_init();
	reset_modules();
	pg_atomic_write_u64(&slot->relay.in_flight, 0);
	acemq_slot_note_settings(slot);
	MemoryContextSwitchTo(caller);
}

/* ---- the connection ---- */

static void
hang_up(const char *reason)
{
	publisher_hang_up(relay.publisher, reason);
	(void) outcomes_take();
}

/* Paused, what is on the wire is waited for.  A copy must not talk to the broker at all. */
static void
keep_connection(void)
{
	if (fence_may_connect())
		link_ensure(relay.link, relay.now);
	else if (fence_state() == FENCE_COPY || publisher_in_flight(relay.publisher) == 0)
		hang_up(NULL);
	publisher_poll(relay.publisher);
	(void) outcomes_take();
}

/* ---- the transaction ---- */

static bool
transaction_is_due(void)
{
	bool freed = holders_take_freed();

	if (table.retry_at != 0)
		return relay.now >= table.retry_at;
	return freed || upkeep_is_due() || settle_is_due() || due_wants_places() || fetch_is_due();
}

/* Inside db_run(): remove what was confirmed, write down what failed, read what is next. */
static void
do_transaction(void *arg)
{
	Transaction *transaction = arg;
	bool was_copy = fence_state() == FENCE_COPY;
	bool polled = upkeep_is_due();
	Oid file = store_table_file();

	fence_read();
	/* A dump was restored here: rows came past outbox_add. */
	if (was_copy != (fence_state() == FENCE_COPY))
		upkeep_recount();
	transaction->table_replaced = OidIsValid(table.file) && file != table.file;
	table.file = file;
	if (transaction->table_replaced)
		return;

	outbox_table_lock_columns(NoLock); /* db_run() has locked the table */
	/* First, since it counts rows: what this turn removes is taken off when it is committed. */
	if (polled)
		upkeep_step();
	settle_write();
	holders_check(polled);
	if (transaction->fetch && fence_state() == FENCE_OPEN)
	{
		transaction->horizon = fetch_rows();
		KILL_POINT(RELAY_FETCHED);
	}
	if (due_wants_places())
		due_place();
}

/*
 * The table was truncated or rewritten.  Rows in memory may be gone, and their
 * ids may belong to others soon: what the broker says of them must not be
 * believed, so the connection goes too.
 */
static void
start_over(void)
{
	hang_up(ERROR_TEXT_OUTBOX_TABLE " was truncated or rewritten");
	settle_reset();
	memory_reset();
	reset_modules();
	upkeep_want();
}

/*
 * A trigger of the owner's, most likely.  What was published keeps its place in
 * the window, and is not published again.
 */
static void
put_off_after_failure(void)
{
	table.failures = Min(table.failures + 1, 30);
	table.retry_at =
	    relay.now + backoff_delay_ms(table.failures, FAILED_TURN_MS, FAILED_TURN_MAX_MS) * INT64CONST(1000);
	acemq_slot_set_error(relay.slot, psprintf(ERROR_TEXT_OUTBOX_TABLE ": %s", db_failure()));
	ereport(WARNING,
	        (errmsg("acemq: rows can neither be read nor removed: %s", db_failure()),
	         errhint("Look at what has been put on table acemq.outbox. Messages that were published stay in it "
	                 "until then, and no others are.")));
}

/* Rows read before the transaction broke off were really there; what it wrote is undone. */
static void
after_rollback(Transaction *transaction, DbResult result)
{
	pg_atomic_fetch_add_u64(&relay.slot->relay.skipped_turns, 1);
	if (pg_atomic_read_u64(&relay.slot->relay.shut_out_since) == 0)
		pg_atomic_write_u64(&relay.slot->relay.shut_out_since, (uint64) relay.now);
	table.retry_at = relay.now + RETRY_DB_MS * INT64CONST(1000);
	if (result == DB_FAILED)
		put_off_after_failure();
	if (transaction->fetch)
		cursor_want();
	transaction->horizon = durability_horizon();
	/* Whoever dropped it may not have been able to tell (COMMIT PREPARED): a new worker finds out what is here. */
	if (result == DB_GONE)
		pg_atomic_write_u32(&relay.slot->leave, 1);
}

static void
run_transaction(void)
{
	Transaction transaction = {.fetch = fetch_is_due()};
	DbResult result = db_run(do_transaction, &transaction, "acemq: settling and reading rows");

	cursor_end_fetch();
	due_end_transaction(result == DB_DONE);
	upkeep_end_transaction(result);
	if (transaction.table_replaced)
		start_over();
	else if (result != DB_DONE)
		after_rollback(&transaction, result);
	else
	{
		table.failures = 0;
		table.retry_at = 0;
		pg_atomic_write_u64(&relay.slot->relay.shut_out_since, 0);
		settle_committed();
	}
	/* A transaction that only reads has flushed nothing. */
	if (memory_note_horizon(transaction.horizon))
	{
		KILL_POINT(RELAY_UNFLUSHED);
		durability_flush(transaction.horizon);
	}
	relay_read_clock();
}

/* ---- what the worker calls ---- */

bool
relay_step(void)
{
	MemoryContext caller = MemoryContextSwitchTo(step_context);
	bool polled;
	bool more;

	relay_read_clock();
	/* A row that holds a lane may be deleted by hand. */
	polled = cursor_poll(memory_rows() > 0 || upkeep_awaits_prepared() || !dlist_is_empty(lanes_holding()) ||
	                     lanes_wait_for_routes());
	if (polled)
	{
		due_look_for_places();
		upkeep_want();
	}
	keep_connection();
	presence_step();
	lanes_release();
	trust_resume_probes();
	routes_check();
	if (!relay_may_send())
		due_falls_behind(!fence_may_run());
	fetch_make_room();
	if (transaction_is_due())
		run_transaction();
	holders_resume_routes(polled);
	publish_rows();
	/* Long bodies read what has come meanwhile: no socket would announce it again. */
	more = outcomes_take();
	state_show();

	MemoryContextSwitchTo(caller);
	MemoryContextReset(step_context);
	/* Rows came while they could not be sent, and now they can be: nobody signals that again. */
	return more || transaction_is_due() || (relay_may_send() && pg_atomic_read_u32(&relay.slot->wake) != 0);
}

/*
 * The broker confirms a message that has reached any queue.  One that came between two bindings
 * would miss the second, although it had waited for both.  So nothing is published while
 * declarations are pending, and they wait for what is in flight.  A message that has had no
 * confirm for ROUTED_MS is in a queue that hangs, and has been routed.
 */
bool
relay_may_apply_declarations(void)
{
	return !topology_is_pending() || !link_takes_messages(relay.link) || publisher_in_flight(relay.publisher) == 0 ||
	       publisher_is_overdue(relay.publisher,
	                            dlist_tail_element(Publish, node, publisher_publishes(relay.publisher)), ROUTED_MS);
}

TimestampTz
relay_next_deadline(void)
{
	TimestampTz at = earlier_deadline(cursor_poll_at(), publisher_next_deadline(relay.publisher));

	if (fence_may_connect())
		at = earlier_deadline(at, link_next_try_at(relay.link));
	if (link_conn(relay.link))
	{
		at = earlier_deadline(at, lanes_next_release_at());
		at = earlier_deadline(at, trust_resume_at());
		at = earlier_deadline(at, routes_check_at());
		at = earlier_deadline(at, fetch_next_deadline());
	}
	at = earlier_deadline(at, presence_next_deadline());
	at = earlier_deadline(at, progress_next_deadline());
	if (publish_waits_for_standby())
		at = earlier_deadline(at, relay.now + DURABILITY_POLL_MS * INT64CONST(1000));
	if (table.retry_at != 0)
		return earlier_deadline(at, table.retry_at);
	return earlier_deadline(at, earlier_deadline(settle_due_at(), due_next_place_at()));
}

pgsocket
relay_socket(void)
{
	return link_socket(relay.link);
}

bool
relay_wants_write(void)
{
	return publisher_wants_write(relay.publisher);
}

void
relay_config_changed(void)
{
	if (link_settings_changed(relay.link) && link_conn(relay.link))
	{
		/* Our own decision and no error: the log says it, status does not. */
		ereport(LOG, (errmsg("acemq: connecting again, because settings of the connection have changed")));
		hang_up(NULL);
	}
	link_reread_settings(relay.link);
	acemq_slot_note_settings(relay.slot);
	upkeep_purge_all();
	cursor_poll_now();
}

void
relay_try_now(void)
{
	link_try_now(relay.link);
	table.retry_at = Min(table.retry_at, relay.now);
}

void
relay_expect_confirms_anew(void)
{
	publisher_restart_timeouts(relay.publisher);
}

void
relay_shutdown(void)
{
	link_drop(relay.link, NULL, true);
}
