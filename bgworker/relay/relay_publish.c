/*
 * relay_publish.c
 *		Memory -> broker: which row goes out next, on which channel, and
 *		what follows from the answer.
 *
 * Lanes take turns.  A pipelined lane may have most of the window on the wire,
 * never all of it, so that a queue which does not confirm leaves room for the
 * others (pace_window()); a lane with an ordering key has one row.
 *
 * A row for the ladder goes onto a rung, or straight to its target when it is
 * due.  From the rung on it is the scheduler's.
 */
#include "relay_publish.h"

#include "base/error_texts.h"
#include "config/guc.h"
#include "host/kill_points.h"
#include "lanes.h"
#include "process/durability.h"
#include "relay_context.h"
#include "relay_fetch.h"
#include "relay_keys.h"
#include "relay_memory.h"
#include "relay_routes.h"
#include "relay_settle.h"
#include "relay_trace.h"
#include "relay_trust.h"
#include "topology/applier.h"

/* ---- what the broker said (docs/reference/protocol.md, section 2.3) ---- */

/*
 * An attempt is charged only for what is pinned on the record itself: it was
 * returned, nacked, refused by the client, or it closed a channel that it had
 * for itself.  A lost connection, a closed main channel, a confirm that does
 * not come cost nobody an attempt: those rows are sent again.
 */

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
	acemq_slot_note_published(relay.slot, row->exchange, row->routing_key, lag, row->publish_us);
	publish_span_end(row, "confirmed", NULL);
	settle_confirmed(row);
}

/* Charge the row an attempt. */
static void
fail(OutboxRow *row, PublishFailure failure, const char *error)
{
	acemq_slot_note_unconfirmed(relay.slot, row->exchange, row->routing_key, failure,
	                            failure == PUBLISH_REFUSED ? 0 : row->publish_us);
	publish_span_end(row, publish_failure_names[failure], error);
	settle_failed(row, error);
}

/* The publish got no answer.  It is repeated as the same attempt, and in the same span. */
static void
send_again(OutboxRow *row)
{
	acemq_slot_note_unconfirmed(relay.slot, row->exchange, row->routing_key, PUBLISH_FAILED, row->publish_us);
	memory_enqueue(row);
}

/* To be said behind the broker's words; nothing of a row that was not for a rung. */
static const char *
rung_missing(const OutboxRow *row)
{
	return row->rung ? "; the ladder is missing: set acemq.scheduler = on, or start the scheduler of another AceMQ "
	                   "library, which declares it, or see scheduler_problem in acemq.status"
	                 : "";
}

/* Nobody wants the message, and that is no failure. */
static void
drop(OutboxRow *row, const Outcome *outcome)
{
	pg_atomic_fetch_add_u64(&relay.slot->relay.dropped, 1);
	acemq_slot_note_unconfirmed(relay.slot, row->exchange, row->routing_key, PUBLISH_UNROUTABLE, row->publish_us);
	publish_span_end(row, publish_failure_names[PUBLISH_UNROUTABLE], NULL);
	pace_confirmed(row->lane, outcome->sent_at);
	(void) lane_confirmed(row->lane, row);
	settle_confirmed(row);
}

/* No queue has the name of the reply address, so send the reply again to "exchange/key". */
static void
split_address(OutboxRow *row)
{
	char *slash = strchr(row->routing_key, '/');

	*slash = '\0';
	row->exchange = row->routing_key;
	row->routing_key = slash + 1;
	row->address_split = true;
	row->was_sent = row->maybe_delivered;
	memory_enqueue(row);
}

static void
returned(OutboxRow *row, const Outcome *outcome)
{
	char failure[ACEMQ_ERROR_TEXT];

	pg_atomic_fetch_add_u64(&relay.slot->relay.returned, 1);
	if (row->rung == NULL && topology_drops_unroutable(row->exchange))
	{
		topology_suspect(SYMPTOM_DROPPED);
		drop(row, outcome);
		return;
	}
	snprintf(failure, sizeof(failure), ERROR_TEXT_RETURNED ": %d %s (exchange \"%s\", routing key \"%s\")%s",
	         outcome->code, outcome->text, row_wire_exchange(row), row_wire_routing_key(row), rung_missing(row));
	fail(row, PUBLISH_UNROUTABLE, failure);
}

/* The outcome of one row. */
static void
take_outcome(OutboxRow *row, const Outcome *outcome)
{
	last_outcome_at = relay.now;
	row->publish_us = Max(relay.now - outcome->sent_at, 0);
	memory_note_outcome(row, outcome);
	if (outcome->kind < OUTCOME_ENDED_CONNECTION)
		losses = 0;
	if (outcome->kind <= OUTCOME_NACKED && trust_note_answer(row, outcome->newly_proven))
		keys_try_again();
	if (routes_note_outcome(row, outcome))
		keys_try_again();

	switch (outcome->kind)
	{
		case OUTCOME_CONFIRMED:
			confirmed(row, outcome);
			break;
		case OUTCOME_RETURNED:
			if (row_has_ambiguous_address(row))
				split_address(row);
			else
				returned(row, outcome);
			break;
		case OUTCOME_NACKED:
			pg_atomic_fetch_add_u64(&relay.slot->relay.nacked, 1);
			fail(row, PUBLISH_FAILED, ERROR_TEXT_NACKED);
			break;
		case OUTCOME_CLOSED_CHANNEL:
			/* The publisher itself probes a missing exchange, and only until it is there. */
			if (outcome->code != BROKER_REPLY_NOT_FOUND)
				trust_note_closed(row);
			if (row->address_split && (outcome->code == BROKER_REPLY_NOT_FOUND || row->attempts >= acemq_max_attempts))
				drop(row, outcome); /* it may as well have been a queue whose requester has gone */
			else
				fail(row, PUBLISH_FAILED,
				     psprintf(ERROR_TEXT_CHANNEL_CLOSED ": %s%s", outcome->text,
				              outcome->code == BROKER_REPLY_NOT_FOUND ? rung_missing(row) : ""));
			break;
		case OUTCOME_ENDED_CONNECTION:
			fail(row, PUBLISH_FAILED, outcome->text);
			break;
		case OUTCOME_SUSPECT:
			lane_suspect(row->lane);
			send_again(row);
			break;
		case OUTCOME_TIMED_OUT:
			trust_note_silent(row);
			lane_timed_out(row->lane, row);
			send_again(row);
			break;
		default:
			send_again(row);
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
		char *text = psprintf(ERROR_TEXT_CHANNEL_CLOSED ": %s", event->text);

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

/* The broker has answered lately: it is worth waiting for. */
static bool
outcomes_arrive(void)
{
	return relay.now - last_outcome_at < RELAY_STALLED_MS * 1000;
}

/* ---- sending ---- */

/* Rows one lane sends before the next one has its turn. */
#define LANE_BURST 64
/* Lanes whose confirms timed out may keep a channel for as long again: so many of them at a time. */
#define SLOW_PROBES 2
/* While the ladder is down, a row for it is tried again when it is twice as old, within these bounds. */
#define LADDER_RETRY_MIN_US INT64CONST(100000)
#define LADDER_RETRY_MAX_US USECS_PER_MINUTE

typedef enum SendResult
{
	SEND_DONE,
	SEND_LANE_WAITS, /* until an outcome or a release marks the lane ready again */
	SEND_NOT_YET,    /* probe channels or route busy, or row not durable: stays on the ready list */
	SEND_STOP        /* socket full, connection lost, window full */
} SendResult;

static struct
{
	bool draining;             /* a big row waits for an empty wire: nothing else is sent while it empties */
	XLogRecPtr confirmed_upto; /* by synchronous standbys; read once per turn */
	bool waits_for_standby;
} sending;

/* ---- one row ---- */

/* Target and content type move into the headers. */
static void
put_on_rung(const OutboxRow *row, WireTable *headers, BrokerMessage *message)
{
	LadderTarget target = {.exchange = row->exchange,
	                       .routing_key = row->routing_key,
	                       .content_type = row->content_type,
	                       .due_at = row->ladder_due_at,
	                       .drops_unroutable = topology_drops_unroutable(row->exchange)};

	ladder_headers_add(headers, &target);
	message->content_type = LADDER_CONTENT_TYPE;
	message->persistent = true;
	message->expiration = NULL; /* of a row put in by hand: it would leave the rung too early */
}

static void
build_message(const OutboxRow *row, WireTable *headers, BrokerMessage *message)
{
	const char *correlation_id = row->envelope.correlation_id;

	*message = (BrokerMessage){.exchange = row_wire_exchange(row),
	                           .routing_key = row_wire_routing_key(row),
	                           .message_id = row->message_id,
	                           .content_type = row->content_type,
	                           .reply_to = row->envelope.reply_to,
	                           .priority = row->priority,
	                           .persistent = row->persistent,
	                           .headers = headers,
	                           .properties = row->properties,
	                           .not_mandatory = !row->mandatory && !row_has_ambiguous_address(row),
	                           .body = row->body,
	                           .body_len = row->body_len};
	if (row->encoded)
		return;
	envelope_headers(&row->envelope, headers);
	/* The header takes any length, the property does not. */
	if (correlation_id && correlation_id[0] != '\0' && strlen(correlation_id) <= ACEMQ_MAX_SHORTSTR)
		message->correlation_id = correlation_id;
	if (row->expiration >= 0)
		message->expiration = psprintf(INT64_FORMAT, row->expiration);
	if (row->rung)
		put_on_rung(row, headers, message);
}

/* Rows put in by hand can hold what outbox_add would have refused. */
static bool
try_build_message(const OutboxRow *row, WireTable *headers, BrokerMessage *message, BrokerError *error)
{
	MemoryContext caller = CurrentMemoryContext;

	error->text[0] = '\0';
	PG_TRY();
	{
		build_message(row, headers, message);
		publish_span_inject(row, headers, &message->properties);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(caller);
		snprintf(error->text, sizeof(error->text), "message cannot be built: %s", CopyErrorData()->message);
		FlushErrorState();
	}
	PG_END_TRY();
	return error->text[0] == '\0';
}

static SendResult
send_row(OutboxRow *row, int channel)
{
	WireTable headers = {0};
	BrokerMessage message;
	BrokerError error;
	BrokerPublish result = BROKER_REFUSED;

	KILL_POINT(RELAY_PUBLISHING);
	if (try_build_message(row, &headers, &message, &error))
		result = publisher_send(relay.publisher, channel, &message, row, &error);
	if (result == BROKER_REFUSED)
	{
		memory_dequeue(row);
		fail(row, PUBLISH_REFUSED, error.text);
		return SEND_LANE_WAITS;
	}
	if (result != BROKER_SENT)
		return result == BROKER_AMBIGUOUS ? SEND_NOT_YET : SEND_STOP;

	KILL_POINT(RELAY_PUBLISHED);
	if (row->was_sent)
		pg_atomic_fetch_add_u64(&relay.slot->relay.resent, 1);
	memory_note_sent(row, channel != BROKER_CHANNEL_MAIN);
	routes_note_sent(row);
	pace_sent(row->lane, row);
	return SEND_DONE;
}

/* ---- which row goes next ---- */

/*
 * A row keeps its place from the publish until its delete is flushed: so no
 * loss can ever cause more duplicates than acemq.max_in_flight.
 */
static bool
window_is_full(void)
{
	return publisher_in_flight(relay.publisher) + settle_confirmed_rows() >= acemq_max_in_flight;
}

/* The same share of the bytes as of the rows. */
static Size
lane_window_bytes(void)
{
	return memory_budget() / 8 * 7;
}

/*
 * Two kinds of rows need an empty wire.  While there are rows that may have
 * ended a connection, every row goes alone: nothing is safe until the culprit
 * is found.  A big one (larger than the whole budget) holds up the others while
 * the wire empties, and goes all the same when the wire has stalled: the queue
 * that does not confirm is not its fault.
 */
static bool
may_go_now(Lane *lane, const OutboxRow *row)
{
	if (publisher_in_flight(relay.publisher) == 0)
		return true;
	if (memory_has_alone_rows())
		return false;
	if (!memory_row_is_big(row) || !outcomes_arrive())
		return true;
	sending.draining = true;
	lane_prefer(lane);
	return false;
}

/* Rows in flight of lanes whose confirms timed out. */
static int
slow_probes(void)
{
	dlist_iter iter;
	int count = 0;

	dlist_foreach (iter, publisher_publishes(relay.publisher))
		count += ((OutboxRow *) dlist_container(Publish, node, iter.cur)->token)->lane->slow;
	return count;
}

/*
 * A row for the ladder waits in the table if no rung is short enough, and while
 * the control queue is down: a rung drops what expires meanwhile.
 */
static bool
postpone_ladder_row(OutboxRow *row)
{
	TimestampTz until = row->ladder_due_at;

	if (until <= relay.now || (row->rung != NULL && pg_atomic_read_u32(&relay.slot->scheduler.ladder_down) == 0))
		return false;
	if (row->rung != NULL)
	{
		TimestampTz added = Max(row->created_at, relay.now - LADDER_RETRY_MAX_US);

		until = Min(until, relay.now + Max(relay.now - added, LADDER_RETRY_MIN_US));
	}
	memory_dequeue(row);
	settle_postponed(row, until);
	return true;
}

/* Without a list the route is only busy, and will soon have room. */
static SendResult
wait_for_route(Lane *lane, dlist_head *list)
{
	if (list == NULL)
		return SEND_NOT_YET;
	memory_give_back(lane);
	lane_wait_in(lane, list);
	return SEND_LANE_WAITS;
}

static SendResult
send_next(Lane *lane)
{
	OutboxRow *row;
	Doubt doubt = DOUBT_NONE;
	int channel;

	if (lane->nwaiting == 0 || lane->held || lane->on_wire >= pace_window(lane))
		return SEND_LANE_WAITS;
	/* The broker keeps no order between channels. */
	if (lane->on_wire > 0 && lane->on_probe)
		return SEND_LANE_WAITS;
	if (window_is_full())
		return SEND_STOP;

	row = dlist_head_element(OutboxRow, node, &lane->waiting);
	if (lane->on_wire > 0 && lane->wire_bytes + row->size > lane_window_bytes())
		return SEND_LANE_WAITS;
	if (row->durable_at > sending.confirmed_upto)
	{
		sending.waits_for_standby = true;
		return SEND_NOT_YET;
	}
	if (!may_go_now(lane, row))
		return SEND_STOP;
	row_choose_rung(row, pg_atomic_read_u32(&relay.slot->scheduler.rungs_differ));
	if (postpone_ladder_row(row))
		return SEND_DONE;
	if (!routes_have_room(row))
		return wait_for_route(lane, routes_waiting_list(row));
	if (trust_needs_probe(lane, row))
	{
		if (lane->on_wire > 0)
			return SEND_LANE_WAITS;
		if (lane->slow && slow_probes() >= SLOW_PROBES)
			return SEND_NOT_YET;
		doubt = trust_shares_channel(row) ? DOUBT_MESSAGE : DOUBT_DESTINATION;
	}
	channel = publisher_choose_channel(relay.publisher, row_wire_exchange(row), row_wire_routing_key(row), doubt);
	return channel != 0 ? send_row(row, channel) : SEND_NOT_YET;
}

/* Rows that may have ended a connection go before all others. */
static void
prefer_alone_rows(void)
{
	dlist_iter iter;

	dlist_foreach (iter, lanes_ready())
	{
		Lane *lane = dlist_container(Lane, ready, iter.cur);

		if (lane->nwaiting == 0 || !dlist_head_element(OutboxRow, node, &lane->waiting)->alone)
			continue;
		lane_prefer(lane);
		return;
	}
}

/* Each ready lane has one turn.  True if another round may send more. */
static bool
send_round(void)
{
	bool progress = false;
	dlist_mutable_iter iter;

	dlist_foreach_modify (iter, lanes_ready())
	{
		Lane *lane = dlist_container(Lane, ready, iter.cur);
		SendResult result = SEND_DONE;

		for (int n = 0; n < LANE_BURST && result == SEND_DONE; n++)
		{
			result = send_next(lane);
			progress |= result == SEND_DONE;
		}
		if (result == SEND_LANE_WAITS)
			lane_unmark_ready(lane);
		if (result != SEND_STOP)
			continue;
		/* The next room is for the others first, unless it is to be a wire of its own. */
		if (!sending.draining)
		{
			lane_unmark_ready(lane);
			lane_mark_ready(lane);
		}
		return false;
	}
	return progress;
}

void
publish_rows(void)
{
	sending.waits_for_standby = false;
	/* See relay_may_apply_declarations(). */
	if (topology_is_pending())
		return;
	if (!relay_may_send() || (sending.draining && publisher_in_flight(relay.publisher) > 0 && outcomes_arrive()))
		return;
	sending.draining = false;
	sending.confirmed_upto = durability_confirmed();
	if (memory_has_alone_rows())
		prefer_alone_rows();

	/* One by itself is sooner there without. */
	if (memory_waiting() > 1)
		broker_cork(link_conn(relay.link));
	while (send_round())
		;
	broker_uncork(link_conn(relay.link));
}

bool
publish_waits_for_standby(void)
{
	return sending.waits_for_standby;
}
