/*
 * relay_settle.c
 *		Memory -> table: remove what was confirmed, write down what failed.
 *
 * Deletes are gathered for a few milliseconds, so that one flush serves
 * hundreds of rows.  A row leaves memory only when its change is committed.
 */
#include "relay_settle.h"

#include "base/backoff.h"
#include "config/guc.h"
#include "host/kill_points.h"
#include "link/send_log.h"
#include "message/received.h"
#include "relay_due.h"
#include "relay_memory.h"
#include "relay_progress.h"
#include "relay_trust.h"
#include "topology/applier.h"

/* Settle when so many are confirmed, or the first of them has waited so long. */
#define SETTLE_BATCH_MAX 512
#define SETTLE_DELAY_US  INT64CONST(10000)
/* A failed row that somebody has locked is tried again after so long. */
#define LOCKED_DELAY_US INT64CONST(110000)

typedef struct FailedRow
{
	dlist_node node;
	OutboxRow *row;
	StoreFailure failure;
	bool written; /* by the current transaction */
	char error[ACEMQ_ERROR_TEXT];
} FailedRow;

static struct
{
	/* They are part of the window, so there are no more than acemq.max_in_flight. */
	OutboxRow *confirmed[ACEMQ_MAX_IN_FLIGHT];
	bool removed[ACEMQ_MAX_IN_FLIGHT]; /* by the current transaction, if `removing` */
	bool removing;
	int nremoved; /* without those that somebody else had deleted */
	int nconfirmed;
	TimestampTz confirmed_due_at;

	dlist_head failed; /* FailedRow.node */
	TimestampTz failed_due_at;
} settle;

void
settle_reset(void)
{
	while (!dlist_is_empty(&settle.failed))
		pfree(dlist_container(FailedRow, node, dlist_pop_head_node(&settle.failed)));
	settle.nconfirmed = 0;
}

void
settle_confirmed(OutboxRow *row)
{
	Lane *lane = row->lane;

	if (settle.nconfirmed == 0)
		settle.confirmed_due_at = relay.now + SETTLE_DELAY_US;
	settle.confirmed[settle.nconfirmed++] = row;
	progress_note_sent(row_since(row));
	trust_probe_ends(row);
	memory_leave_lane(row);
	lane_forget_if_unused(lane);
}

/* Is it a hop of a routing slip, whose attempt of this number is its last? */
static bool
hop_is_undeliverable(const OutboxRow *row, int attempts)
{
	return row->is_copy && row->envelope.reply_to != NULL && attempts >= acemq_max_attempts;
}

/*
 * What a failed attempt makes of the row.  A consumer's copy is never retired:
 * where another row would be, it only stops holding its lane.  Nor is a row with an
 * ordering key, whose later rows would overtake it.  A row for the ladder
 * that went straight to its target becomes an ordinary row.
 */
static StoreFailure
failure_of(const OutboxRow *row, const char *error)
{
	int attempts = Min(row->attempts, PG_INT32_MAX - 1) + 1;
	int64 delay_ms = backoff_delay_ms(attempts, acemq_retry_delay, acemq_retry_delay_max);
	TimestampTz again = row->planned_at != 0 ? row->planned_at : relay.now + delay_ms * 1000;

	return (StoreFailure){.id = row->id,
	                      .attempts = attempts,
	                      .error = error,
	                      .maybe_delivered = row->maybe_delivered,
	                      .next_attempt_at = hop_is_undeliverable(row, attempts) ? relay.now : again,
	                      .retire = attempts >= acemq_max_attempts && !row->is_copy && row->ordering_key == NULL,
	                      .postpone = attempts >= acemq_max_attempts && row->is_copy,
	                      .off_ladder = row->ladder_due_at != 0 && row->rung == NULL};
}

/* The caller fills in what is to be written. */
static FailedRow *
add_failed(OutboxRow *row)
{
	FailedRow *failed = MemoryContextAlloc(relay.context, sizeof(FailedRow));

	failed->row = row;
	if (dlist_is_empty(&settle.failed))
		settle.failed_due_at = relay.now + SETTLE_DELAY_US;
	dlist_push_tail(&settle.failed, &failed->node);
	trust_probe_ends(row);
	return failed;
}

void
settle_postponed(OutboxRow *row, TimestampTz until)
{
	add_failed(row)->failure =
	    (StoreFailure){.id = row->id, .attempts = row->attempts, .next_attempt_at = until, .postpone = true};
}

/* Its lane goes no further until the attempt is written down. */
void
settle_failed(OutboxRow *row, const char *error)
{
	FailedRow *failed = add_failed(row);

	strlcpy(failed->error, error, sizeof(failed->error));
	failed->failure = failure_of(row, failed->error);
	pg_atomic_fetch_add_u64(&relay.slot->relay.failed, 1);
	acemq_slot_note_failed(relay.slot, row->exchange, row->routing_key);
	acemq_slot_set_error(relay.slot, error);
	send_log(psprintf("could not publish message \"%s\": %s", row->message_id, error));
	lane_suspect(row->lane);
	lane_hold(row->lane, row, HELD_UNTIL_WRITTEN);
	memory_give_back(row->lane);
	KILL_POINT(RELAY_FAILED);
}

int
settle_confirmed_rows(void)
{
	return settle.nconfirmed;
}

TimestampTz
settle_due_at(void)
{
	return earlier_deadline(settle.nconfirmed > 0 ? settle.confirmed_due_at : 0,
	                        dlist_is_empty(&settle.failed) ? 0 : settle.failed_due_at);
}

bool
settle_is_due(void)
{
	TimestampTz due_at = settle_due_at();

	return (due_at != 0 && due_at <= relay.now) ||
	       settle.nconfirmed >= Min(SETTLE_BATCH_MAX, Max(1, acemq_max_in_flight / 2));
}

/* ---- in the transaction ---- */

static void
remove_confirmed(void)
{
	int64 *ids = palloc(sizeof(int64) * settle.nconfirmed);

	for (int i = 0; i < settle.nconfirmed; i++)
		ids[i] = settle.confirmed[i]->id;
	KILL_POINT(RELAY_SETTLING);
	settle.nremoved = store_settle(ids, settle.nconfirmed, settle.removed);
	KILL_POINT(RELAY_DELETED);
}

/* Say in the hop why it comes back, for which slip_step.c has left room, and if it fits where it was to go. */
static void
dead_letter_hop(const OutboxRow *row, const char *error)
{
	WireProperties properties;
	WireTable headers = {0};
	WireTable route = {0};
	WireBytes encoded;
	WireBytes with_route;

	(void) properties_read(row->properties.data, row->properties.len, &properties);
	wire_table_add_string(&headers, HEADER_ERROR, psprintf("could not reach the next step: %s", error));
	wire_table_add_string(&headers, HEADER_UNDELIVERED_BY, row->envelope.reply_to);
	properties_set_headers(&properties, &headers);
	encoded = properties_write(&properties);
	if (encoded.data == NULL)
		encoded = row->properties;

	wire_table_add_string(&route, HEADER_ORIGINAL_EXCHANGE, row->exchange);
	wire_table_add_string(&route, HEADER_ORIGINAL_ROUTING_KEY, row->routing_key);
	properties_set_headers(&properties, &route);
	with_route = properties_write(&properties);
	store_dead_letter(row->id, with_route.data != NULL ? with_route : encoded);
	ereport(LOG, (errmsg("acemq: hop %s goes to queue \"%s.dlq\": %s", row->message_id, row->envelope.reply_to, error),
	              errhint("Fix the cause and call acemq.replay().")));
}

void
settle_write(void)
{
	dlist_iter iter;

	settle.removing = settle.nconfirmed > 0 && settle_is_due();
	if (settle.removing)
		remove_confirmed();
	dlist_foreach (iter, &settle.failed)
	{
		FailedRow *failed = dlist_container(FailedRow, node, iter.cur);

		failed->written = store_fail(&failed->failure);
		if (failed->written && failed->failure.error != NULL &&
		    hop_is_undeliverable(failed->row, failed->failure.attempts))
			dead_letter_hop(failed->row, failed->error);
		KILL_POINT(RELAY_FAILURE_WRITTEN);
	}
}

/* ---- after the commit ---- */

/* The commit has flushed the deletes: the rows give up their places in the window. */
static void
release_confirmed(void)
{
	int kept = 0;

	KILL_POINT(RELAY_SETTLED);
	for (int i = 0; i < settle.nconfirmed; i++)
	{
		if (settle.removed[i])
			memory_forget(settle.confirmed[i]);
		else
			settle.confirmed[kept++] = settle.confirmed[i];
	}
	pg_atomic_fetch_sub_u64(&relay.slot->backlog.pending, settle.nremoved);
	settle.nconfirmed = kept;
	settle.confirmed_due_at = relay.now + SETTLE_DELAY_US;
	ConditionVariableBroadcast(&relay.slot->progress);
}

static void
retired(const OutboxRow *row, const StoreFailure *failure)
{
	ereport(
	    LOG,
	    (errmsg("acemq: message %s retired after %d attempts: %s", row->message_id, failure->attempts, failure->error),
	     errhint("Mend the cause and call acemq.outbox_release('%s'), or acemq.outbox_discard().", row->message_id)));
	pg_atomic_fetch_add_u64(&relay.slot->backlog.retired, 1);
	pg_atomic_fetch_sub_u64(&relay.slot->backlog.pending, 1);
}

/* The row has left the ladder: the lane of the target waits for the row as for any other. */
static void
hold_target(const OutboxRow *row, TimestampTz until)
{
	OutboxRow ordinary = *row;
	Lane *lane;

	ordinary.ladder_due_at = 0;
	lane = lane_of_row(&ordinary);
	lane_suspect(lane);
	memory_leave_row(lane, row);
	/* Another row of it may have failed before, and wait to be written down. */
	if (!lane->held || (lane->held_until != HELD_UNTIL_WRITTEN && row->id < lane->held_row))
		lane_hold(lane, row, until);
	memory_give_back(lane);
}

/*
 * The lane goes on when the row may be tried again, or at once without it when
 * it is retired or belongs to another lane now.  Of several failed rows of a lane the first one counts; the
 * others hold the lane themselves when it comes to them.
 */
static void
after_failure(OutboxRow *row, const StoreFailure *failure)
{
	Lane *lane = row->lane;
	TimestampTz again = failure->next_attempt_at;
	bool leaves = failure->retire || failure->postpone || (failure->off_ladder && row->ordering_key == NULL);

	topology_suspect(SYMPTOM_FAILED);
	if (failure->retire)
		retired(row, failure);
	else if (failure->postpone)
		due_from(again);
	else if (leaves)
		hold_target(row, again);
	if (leaves)
	{
		if (lane->held_row == row->id || lane->held_until == HELD_UNTIL_WRITTEN)
			lane_hold(lane, row, relay.now);
	}
	else
	{
		memory_leave_row(lane, row);
		if (lane->held_until == HELD_UNTIL_WRITTEN || row->id <= lane->held_row)
			lane_hold(lane, row, again);
	}
	pg_atomic_fetch_add_u64(&relay.slot->relay.failures_written, 1);
	if (row->alone && !failure->retire)
		memory_set_aside(row); /* goes alone the next time too */
	else
		memory_forget(row);
}

/* It is found again by its new due time. */
static void
after_postponing(OutboxRow *row, TimestampTz until)
{
	Lane *lane = row->lane;

	due_from(until);
	memory_set_aside(row);
	lane_forget_if_unused(lane);
}

static void
release_failed(void)
{
	dlist_mutable_iter iter;

	KILL_POINT(RELAY_FAILURE_COMMITTED);
	dlist_foreach_modify (iter, &settle.failed)
	{
		FailedRow *failed = dlist_container(FailedRow, node, iter.cur);

		if (!failed->written)
			continue;
		if (failed->failure.error != NULL)
			after_failure(failed->row, &failed->failure);
		else
			after_postponing(failed->row, failed->failure.next_attempt_at);
		dlist_delete(&failed->node);
		pfree(failed);
	}
	settle.failed_due_at = relay.now + LOCKED_DELAY_US;
	ConditionVariableBroadcast(&relay.slot->progress);
}

void
settle_committed(void)
{
	if (settle.removing)
		release_confirmed();
	if (!dlist_is_empty(&settle.failed))
		release_failed();
}
