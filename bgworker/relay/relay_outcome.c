/*
 * relay_outcome.c
 *		What the broker said, and what follows for the row and its lane
 *		(docs/protocol.md, section 2.3).
 *
 * An attempt is charged only for what is pinned on the record itself: it was
 * returned, nacked, refused by the client, or it closed a channel that it had
 * for itself.  A lost connection, a closed main channel, a confirm that does
 * not come cost nobody an attempt: those rows are sent again.
 */
#include "relay_outcome.h"

#include "process/kill_points.h"
#include "relay_fetch.h"
#include "relay_keys.h"
#include "relay_memory.h"
#include "relay_pace.h"
#include "relay_settle.h"
#include "relay_trust.h"
#include "topology/applier.h"

/* With nothing to do, a connection that lasts so long is as good as any. */
#define IDLE_WELL_MS INT64CONST(10000)

static TimestampTz last_outcome_at;
/* Connections in a row that were lost before they were of any use. */
static int losses;

static void
count_scheduled(const OutboxRow *row)
{
	if (row->ladder_due_at == 0)
		return;
	pg_atomic_fetch_add_u64(&relay.slot->scheduler.ladder_scheduled, 1);
	pg_atomic_fetch_add_u64(row->rung ? &relay.slot->scheduler.ladder_hops : &relay.slot->scheduler.ladder_delivered,
	                        1);
}

static void
confirmed(OutboxRow *row, const Outcome *outcome)
{
	int64 lag = relay.now - row_since(row);

	KILL_POINT(RELAY_CONFIRMED);
	pace_confirmed(row->lane, outcome->sent_at);
	if (lane_confirmed(row->lane, row))
		pg_atomic_fetch_add_u64(&relay.slot->relay.overtaken, 1);
	pg_atomic_fetch_add_u64(&relay.slot->relay.published, 1);
	count_scheduled(row);
	acemq_slot_note_lag(relay.slot, Max(lag, 0), relay.now);
	acemq_slot_note_published(relay.slot, row->exchange, row->routing_key, lag);
	settle_confirmed(row);
}

/* To be said behind the broker's words; nothing of a row that was not for a rung. */
static const char *
rung_missing(const OutboxRow *row)
{
	return row->rung ? "; the ladder is missing: set acemq.scheduler = on, or start the scheduler of another AceMQ "
	                   "library, which declares it, or see scheduler_problem in acemq.status"
	                 : "";
}

static void
returned(OutboxRow *row, const Outcome *outcome)
{
	char failure[ACEMQ_ERROR_TEXT];

	pg_atomic_fetch_add_u64(&relay.slot->relay.returned, 1);
	if (row->rung == NULL && topology_drops_unroutable(row->exchange))
	{
		pg_atomic_fetch_add_u64(&relay.slot->relay.dropped, 1);
		pace_confirmed(row->lane, outcome->sent_at);
		(void) lane_confirmed(row->lane, row);
		settle_confirmed(row);
		return;
	}
	snprintf(failure, sizeof(failure), "returned by the broker: %d %s (exchange \"%s\", routing key \"%s\")%s",
	         outcome->code, outcome->text, row_wire_exchange(row), row_wire_routing_key(row), rung_missing(row));
	settle_failed(row, failure);
}

/* The outcome of one row. */
static void
take_outcome(OutboxRow *row, const Outcome *outcome)
{
	last_outcome_at = relay.now;
	memory_note_outcome(row, outcome);
	if (outcome->kind < OUTCOME_ENDED_CONNECTION)
		losses = 0;
	if (outcome->kind <= OUTCOME_NACKED && trust_note_answer(row, outcome->newly_proven))
		keys_try_again();

	switch (outcome->kind)
	{
		case OUTCOME_CONFIRMED:
			confirmed(row, outcome);
			break;
		case OUTCOME_RETURNED:
			returned(row, outcome);
			break;
		case OUTCOME_NACKED:
			pg_atomic_fetch_add_u64(&relay.slot->relay.nacked, 1);
			settle_failed(row, "the broker refused the message (basic.nack)");
			break;
		case OUTCOME_CLOSED_CHANNEL:
			trust_note_closed(row);
			settle_failed(row, psprintf("channel closed by the broker: %s%s", outcome->text,
			                            outcome->code == BROKER_REPLY_NOT_FOUND ? rung_missing(row) : ""));
			break;
		case OUTCOME_ENDED_CONNECTION:
			settle_failed(row, outcome->text);
			break;
		case OUTCOME_SUSPECT:
			lane_suspect(row->lane);
			memory_enqueue(row);
			break;
		case OUTCOME_TIMED_OUT:
			trust_note_silent(row);
			lane_timed_out(row->lane, row);
			memory_enqueue(row);
			break;
		default:
			memory_enqueue(row);
			break;
	}
}

/* Tell the log and acemq.status. */
static void
report_event(const BrokerEvent *event)
{
	if (event->kind == BROKER_EVENT_BLOCKED)
	{
		ereport(LOG, (errmsg("acemq: the broker has blocked publishing: %s", event->text)));
		acemq_slot_set_connection_error(relay.slot, event->text);
	}
	else if (event->kind == BROKER_EVENT_UNBLOCKED)
		ereport(LOG, (errmsg("acemq: the broker takes messages again")));
	else if (event->kind == BROKER_EVENT_CHANNEL_CLOSED && event->channel == BROKER_CHANNEL_MAIN)
	{
		char *text = psprintf("channel closed by the broker: %s", event->text);

		ereport(LOG, (errmsg("acemq: %s", text),
		              errdetail("The messages in flight are sent again one by one to find the cause.")));
		acemq_slot_set_error(relay.slot, text);
	}
	if (event->kind == BROKER_EVENT_CHANNEL_CLOSED)
		KILL_POINT(RELAY_CHANNEL_CLOSED);
}

/*
 * No row waits in memory while there is no broker.  A connection that was lost
 * before it was of any use would be lost in the same way again, each time with
 * copies of what was on the wire.  To have found the row that is to blame is of use.
 */
static void
disconnected(const Outcome *outcome)
{
	bool idled = memory_rows() == 0 && GetCurrentTimestamp() - link_tried_at(relay.link) >= IDLE_WELL_MS * 1000;

	losses = outcome->lost && !outcome->cause_found && !idled ? losses + 1 : 0;
	fetch_undo();
	KILL_POINT(RELAY_LOST);
	link_back_off(relay.link, losses);
}

bool
outcomes_take(void)
{
	Outcome outcome;
	bool any = false;

	while (publisher_next_outcome(relay.publisher, &outcome))
	{
		if (outcome.kind == OUTCOME_EVENT)
			report_event(&outcome.event);
		else if (outcome.kind == OUTCOME_DISCONNECTED)
			disconnected(&outcome);
		else
			take_outcome(outcome.token, &outcome);
		any = true;
	}
	return any;
}

bool
outcomes_arrive(void)
{
	return relay.now - last_outcome_at < RELAY_STALLED_MS * 1000;
}
