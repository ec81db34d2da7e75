/*
 * scheduler_move.c
 *		Deliveries of the control queue: taken in, published again, settled
 *		(docs/reference/protocol.md, section 8).
 *
 * A delivery stays unsettled until what was published for it is confirmed, so
 * whatever happens in between the broker still has it.  What cannot be read is
 * dropped: it would come back for ever.
 *
 * What follows from an outcome:
 *
 *		                       hop                          delivery to its target
 *		confirmed              settled                      settled
 *		returned               ladder declared again,       once more around the ladder
 *		                       a second later again;
 *		                       then onto another rung
 *		nacked                 onto another rung            once more around the ladder;
 *		                                                    its target is left alone for
 *		                                                    a while
 *		closed the channel     as returned (404),           once more around the ladder;
 *		that it had for itself else later again             too big (406): later again
 *		on a channel that      alone                        alone
 *		several shared
 *		ended the connection   -                            its target is left alone for
 *		that it had for itself                              a while
 */
#include "scheduler_move.h"

#include "common/hashfn.h"
#include "utils/timestamp.h"

#include "base/uuid.h"
#include "host/kill_points.h"
#include "scheduler_ladder.h"
#include "scheduler_targets.h"
#include "topology/applier.h"
#include "topology/holds.h"

#define PUBLISHES_PER_TURN 50
#define REQUEUE_EVERY_MS   50
#define NO_MEMORY_MS       INT64CONST(5000)
/* With more than this held, what goes back into the queue might come in vain. */
#define REQUEUE_BESIDE_MAX ((Size) 1024 * 1024)
/* So many to one exchange may be without a confirm for so long before the others go around. */
#define STUCK_MAX    (SCHEDULER_PREFETCH / 4)
#define STUCK_MS     INT64CONST(2000)
#define HOP_AGAIN_MS INT64CONST(1000)
/* A delivery that waits for the applier looks so often, and is reported when it is so late. */
#define APPLIER_POLL_MS INT64CONST(20)
#define APPLIER_LATE_MS INT64CONST(10000)
/* Each costs the way of its body here and back again: so long, and so much longer for each that is aside. */
#define LATER_MS      INT64CONST(10000)
#define LATER_EACH_MS INT64CONST(2000)
/* RabbitMQ ends a consumer that leaves a delivery unsettled for half an hour. */
#define LATER_MAX_MS INT64CONST(600000)
/* A message has 90 detours in which to meet the scheduler that drops it, among all those of the virtual host. */
#define SENDER_DROPS_WITHIN_MS INT64CONST(900000)
/* A delivery waits in memory for its due time so long at most. */
#define WAIT_MAX_MS 10
#define REFUSED     "the broker refused it (basic.nack)"

typedef enum SendResult
{
	SEND_DONE,
	SEND_NOT_YET, /* its turn comes when a probe channel is free, or the wire */
	SEND_STOP     /* the socket is full, the connection is lost, or the next one waits for an empty wire */
} SendResult;

typedef enum MoveState
{
	MOVE_READY,   /* to be published, from `not_before` on */
	MOVE_ON_WIRE, /* published, no outcome yet */
	MOVE_ASIDE    /* its body is not kept: back into the queue from `not_before` on, when there is room */
} MoveState;

/* A delivery of the control queue that is not settled, in the delivery's own memory. */
typedef struct Move
{
	dlist_node node;
	BrokerDelivery *delivery;
	WaitingMessage waiting;
	MessageKey key;
	MoveState state;
	TimestampTz not_before;
	bool refused;           /* it is aside because nobody takes it */
	bool returned;          /* by a rung, once */
	bool detour;            /* its target did not take it: once more around the ladder */
	bool suspect;           /* was on a channel that died, or closed one before it came back: goes alone */
	bool orphan;            /* the broker has it in the queue again: nothing is left to settle */
	const LadderRung *rung; /* what is on the wire is a hop onto it; NULL: to its target */
} Move;

static struct
{
	dlist_head list; /* Move.node, in the order they came */
	int count;
	int naside;
	Size held;   /* memory of the others */
	int careful; /* so many more go alone on the connection: one of them may have ended the last one */
	TimestampTz requeue_at;
} moves;

/* ---- taking in and letting go ---- */

static void
forget_move(Move *move)
{
	dlist_delete(&move->node);
	moves.count--;
	if (move->state == MOVE_ASIDE)
		moves.naside--;
	else
		moves.held -= move->delivery->memory;
	broker_delivery_free(link_conn(scheduler.link), move->delivery);
}

static void
settle_move(Move *move)
{
	if (!move->orphan)
		(void) link_ack(scheduler.link, move->delivery->channel, move->delivery->tag);
	KILL_POINT(SCHEDULER_SETTLED);
	forget_move(move);
}

static void
drop_malformed(Move *move, const char *reason)
{
	pg_atomic_fetch_add_u64(&scheduler.slot->scheduler.ladder_malformed, 1);
	scheduler_note_malformed(reason);
	KILL_POINT(SCHEDULER_MALFORMED);
	if (!move->orphan)
		(void) link_reject(scheduler.link, move->delivery->channel, move->delivery->tag, false);
	forget_move(move);
}

/* Nobody takes it: it costs no memory until then, and is tried again. */
static void
put_aside(Move *move, TimestampTz until, const char *why)
{
	scheduler_note_trouble("a message cannot be passed on and is tried again", why);
	moves.held -= move->delivery->memory;
	broker_delivery_drop_body(link_conn(scheduler.link), move->delivery);
	moves.naside++;
	scheduler_count_refused();
	move->refused = true;
	move->state = MOVE_ASIDE;
	move->not_before = until;
}

/* NULL, or why it is malformed.  One without an id gets another one each time it comes, so it is known by its body. */
static const char *
read_waiting(Move *move)
{
	const BrokerDelivery *delivery = move->delivery;
	MemoryContext caller = MemoryContextSwitchTo(delivery->context);
	const char *problem = waiting_message_read(delivery, &move->waiting);

	if (problem == NULL && move->waiting.ids.message_id.data == NULL)
	{
		char *id = palloc(UUID_TEXT_LEN + 1);

		uuid_v4(id);
		move->waiting.ids.message_id = wire_bytes(id);
		move->key = hash_bytes_extended((const unsigned char *) delivery->body, (int) delivery->body_len,
		                                move->waiting.due_at_ms);
	}
	else if (problem == NULL)
		move->key = hash_bytes_extended((const unsigned char *) move->waiting.ids.message_id.data,
		                                move->waiting.ids.message_id.len, move->waiting.due_at_ms);
	MemoryContextSwitchTo(caller);
	return problem;
}

static void
take_delivery(BrokerDelivery *delivery)
{
	Move *move = MemoryContextAllocZero(delivery->context, sizeof(Move));
	const char *problem = NULL;
	const LadderRung *full;
	const char *why;
	TimestampTz until;

	move->delivery = delivery;
	move->state = delivery->state == BROKER_DELIVERY_OVER_BUDGET ? MOVE_ASIDE : MOVE_READY;
	dlist_push_tail(&moves.list, &move->node);
	moves.count++;
	if (move->state == MOVE_ASIDE)
	{
		moves.naside++;
		/* It had all the room there is: there was no memory for it. */
		if (moves.naside == moves.count)
			move->not_before = scheduler.now + NO_MEMORY_MS * 1000;
		return;
	}
	moves.held += delivery->memory;

	if (delivery->state == BROKER_DELIVERY_TOO_LONG)
		problem = "its body is longer than 128 MB";
	else if (delivery->state == BROKER_DELIVERY_UNREADABLE)
		problem = "its headers are malformed or nested too deeply";
	else
		problem = read_waiting(move);
	KILL_POINT(SCHEDULER_DELIVERED);
	if (problem != NULL)
	{
		drop_malformed(move, problem);
		return;
	}
	if ((full = waiting_message_overflowed(delivery)) != NULL)
		scheduler_rung_overflows(full);
	move->suspect = message_goes_alone(move->key);
	if ((until = message_is_away(move->key, &why)) != 0)
		put_aside(move, until, why);
}

/* What goes back comes again at once: only with room for it, or it would be thrown to and fro. */
static Move *
move_to_requeue(void)
{
	bool large = false;
	dlist_iter iter;

	if (moves.naside == 0)
		return NULL;
	dlist_foreach (iter, &moves.list)
	{
		const Move *move = dlist_container(Move, node, iter.cur);

		large |= move->state != MOVE_ASIDE && move->delivery->large;
	}
	dlist_foreach (iter, &moves.list)
	{
		Move *move = dlist_container(Move, node, iter.cur);

		if (move->state == MOVE_ASIDE && move->not_before <= scheduler.now &&
		    (move->delivery->large ? !large : moves.held <= REQUEUE_BESIDE_MAX))
			return move;
	}
	return NULL;
}

/* One at a time. */
void
moves_requeue(void)
{
	Move *move = scheduler.now >= moves.requeue_at ? move_to_requeue() : NULL;

	if (move == NULL)
		return;
	(void) link_reject(scheduler.link, move->delivery->channel, move->delivery->tag, true);
	forget_move(move);
	moves.requeue_at = scheduler.now + REQUEUE_EVERY_MS * 1000;
}

int
moves_count(void)
{
	return moves.count;
}

/* Is something held that the broker does not take at all? */
bool
moves_are_stuck(void)
{
	dlist_iter iter;

	dlist_foreach (iter, &moves.list)
	{
		if (dlist_container(Move, node, iter.cur)->refused)
			return true;
	}
	return false;
}

TimestampTz
moves_next_deadline(void)
{
	/* The first one, with requeue_at still 0, has not gone out in this turn for want of room: not at once again. */
	TimestampTz at = move_to_requeue() != NULL ? Max(moves.requeue_at, scheduler.now + 1000) : 0;
	dlist_iter iter;

	dlist_foreach (iter, &moves.list)
	{
		const Move *move = dlist_container(Move, node, iter.cur);

		if (move->state != MOVE_ON_WIRE && move->not_before > scheduler.now)
			at = earlier_deadline(at, move->not_before);
	}
	return at;
}

/* ---- publishing ---- */

/* Since 1970. */
static int64
now_ms(void)
{
	return scheduler.now / 1000 + (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * (SECS_PER_DAY * INT64CONST(1000));
}

/*
 * Behind them it would keep a place among the deliveries that the broker lets us
 * have, and all of these would soon belong to a queue or an exchange that does not
 * answer.  Of a queue that is slow there are half as many at most, so that others
 * of its exchange go on.  Nor does one wait for a wire that will not be empty
 * soon, or for a probe channel if all are taken by such.
 */
static bool
others_are_stuck(const Move *move)
{
	bool proven = target_is_proven(&move->waiting);
	int nold = 0;
	int nprobes = 0;
	int to_exchange = 0;
	int to_place = 0;
	dlist_iter iter;

	dlist_foreach (iter, publisher_publishes(scheduler.publisher))
	{
		const Publish *other = dlist_container(Publish, node, iter.cur);

		if (!publisher_is_overdue(scheduler.publisher, other, STUCK_MS))
			continue;
		nold++;
		if (other->channel != BROKER_CHANNEL_MAIN)
			nprobes++;
		if (strcmp(move->waiting.exchange, other->exchange) != 0)
			continue;
		to_exchange++;
		if (strcmp(move->waiting.routing_key, other->routing_key) == 0)
			to_place++;
	}
	if (nold > 0 && target_may_end_connection(&move->waiting))
		return true;
	if (!proven)
		return to_exchange > 0 || nprobes == SCHEDULER_PROBES;
	return to_place >= STUCK_MAX || to_exchange >= 2 * STUCK_MAX;
}

/*
 * A message that is all but due waits here until its millisecond is over.  Any
 * other takes a rung, even if that makes it late: the broker dead-letters without
 * confirms, so what lingers in the control queue may be lost when it crashes.
 */
static bool
waits_until_due(Move *move)
{
	int64 left_ms = waiting_message_left_ms(&move->waiting, now_ms());

	if (left_ms < 0 || left_ms >= WAIT_MAX_MS)
		return false;
	move->not_before = scheduler.now + (left_ms + 1) * 1000;
	return true;
}

/*
 * A broker that has just started may leave out a queue that it has not restored yet.  The applier finds that out
 * once the relay has connected, so deliveries wait for it, unless the relay has tried since we connected and has failed.
 */
static bool
waits_for_applier(Move *move)
{
	Link *relay = link_of_relay();
	bool relay_has_failed = link_conn(relay) == NULL && link_tried_at(relay) > link_tried_at(scheduler.link);
	int64 left_ms = waiting_message_left_ms(&move->waiting, now_ms());

	if (left_ms >= 0 || relay_has_failed || !topology_is_unchecked())
		return false;
	if (left_ms < -APPLIER_LATE_MS && link_conn(relay) != NULL)
		scheduler_note_trouble("due messages wait until the declarations are applied", NULL);
	link_try_now(relay);
	move->not_before = scheduler.now + APPLIER_POLL_MS * INT64CONST(1000);
	return true;
}

/* NULL: to its target.  `away` is set if it could be tried there and is not, because that would be in vain. */
static const LadderRung *
choose_rung(const Move *move, const char **away)
{
	int64 left_ms = waiting_message_left_ms(&move->waiting, now_ms());

	if (move->detour)
		return scheduler_usable_rung(ladder_detour());
	if (left_ms >= 0)
		return scheduler_usable_rung(ladder_rung_for(Max(left_ms, ladder_rungs[LADDER_RUNGS - 1].wait_ms)));
	*away = target_is_away(&move->waiting);
	if (*away == NULL && topology_is_running() &&
	    holds_find(move->waiting.exchange, move->waiting.routing_key, DT_NOBEGIN) != NULL)
		*away = holds_obstacle();
	if (*away == NULL && others_are_stuck(move))
		*away = "others have not been confirmed for seconds";
	return *away != NULL ? scheduler_usable_rung(ladder_detour()) : NULL;
}

/* 0: none now. */
static int
choose_channel(const Move *move, const LadderRung *rung)
{
	const WaitingMessage *waiting = &move->waiting;
	Doubt doubt = move->suspect ? DOUBT_MESSAGE : DOUBT_NONE;

	if (rung != NULL)
		return publisher_choose_channel(scheduler.publisher, LADDER_EXCHANGE, rung->queue, doubt);
	return publisher_choose_channel(scheduler.publisher, waiting->exchange, waiting->routing_key,
	                                target_is_proven(waiting) ? doubt : DOUBT_DESTINATION);
}

static SendResult
send_move(Move *move)
{
	const char *away = NULL;
	const LadderRung *rung = choose_rung(move, &away);
	bool hop = rung != NULL;
	bool dangerous = message_may_end_connection(move->key) || (!hop && target_may_end_connection(&move->waiting));
	bool busy = publisher_in_flight(scheduler.publisher) > 0;
	int channel = choose_channel(move, rung);
	BrokerMessage message;
	WireTable headers;
	BrokerError error;
	BrokerPublish result;

	if (channel == 0 || (busy && moves.careful > 0))
		return SEND_NOT_YET;
	if (busy && dangerous)
		return SEND_STOP; /* or the wire might never be empty */
	if (hop)
		waiting_message_hop(&message, &headers, move->delivery, &move->waiting, rung);
	else
		waiting_message_deliver(&message, &headers, move->delivery, &move->waiting);

	KILL_POINT(SCHEDULER_PUBLISHING);
	result = publisher_send(scheduler.publisher, channel, &message, move, &error);
	if (result == BROKER_REFUSED)
	{
		drop_malformed(move, error.text);
		return SEND_DONE;
	}
	if (result != BROKER_SENT)
		return result == BROKER_AMBIGUOUS ? SEND_NOT_YET : SEND_STOP;

	KILL_POINT(SCHEDULER_PUBLISHED);
	if (away != NULL)
		scheduler_note_detour(&move->waiting, away);
	move->state = MOVE_ON_WIRE;
	move->rung = rung;
	if (dangerous)
		moves.careful = Max(moves.careful, 1); /* the others wait for its outcome */
	if (!hop)
		target_is_tried(&move->waiting);
	return SEND_DONE;
}

bool
moves_publish(void)
{
	BrokerConn *conn = link_conn(scheduler.link);
	dlist_mutable_iter iter;
	int nsent = 0;

	if (moves.count == 0)
		return false;
	broker_cork(conn);
	dlist_foreach_modify (iter, &moves.list)
	{
		Move *move = dlist_container(Move, node, iter.cur);
		SendResult result;

		if (move->state != MOVE_READY || move->not_before > scheduler.now || waits_until_due(move) ||
		    waits_for_applier(move))
			continue;
		result = send_move(move);
		if (result == SEND_STOP || (result == SEND_DONE && ++nsent == PUBLISHES_PER_TURN))
			break;
	}
	if (!broker_is_lost(conn))
		broker_uncork(conn);
	return nsent == PUBLISHES_PER_TURN;
}

/* ---- outcomes ---- */

static void
take_detour(Move *move, const char *why)
{
	move->detour = true;
	scheduler_note_detour(&move->waiting, why);
}

static void
hop_in_a_second(Move *move)
{
	scheduler_declare_again();
	move->not_before = scheduler.now + HOP_AGAIN_MS * 1000;
}

/* It stays unsettled: nothing that we could publish would be taken. */
static void
later(Move *move, const char *why)
{
	int64 delay_ms = Min(LATER_MS + moves.naside * LATER_EACH_MS, LATER_MAX_MS);

	put_aside(move, scheduler.now + delay_ms * 1000, why);
}

/* Or it would close the channel of the others each time it comes back. */
static void
later_alone(Move *move, const char *why)
{
	later(move, why);
	message_closed_channel(move->key, move->not_before);
}

/* Another rung takes it, so that what is due does not wait behind fifty that nobody takes. */
static void
refused_by_rung(Move *move, const char *how)
{
	scheduler_rung_refuses(move->rung);
	if (!scheduler_rung_is_left())
		later(move, psprintf("no rung of the ladder takes it; the last one %s", how));
	else
		scheduler_note_trouble(psprintf("a rung of the ladder %s, others are taken", how), move->rung->queue);
}

/* Whose delivery the broker has in the queue again is no longer ours to care for. */
static bool
is_given_up(Move *move)
{
	if (!move->orphan)
		return false;
	forget_move(move);
	return true;
}

static void
confirmed(Move *move)
{
	KILL_POINT(SCHEDULER_CONFIRMED);
	if (move->rung != NULL)
		pg_atomic_fetch_add_u64(&scheduler.slot->scheduler.ladder_hops, 1);
	else
	{
		target_took(&move->waiting);
		pg_atomic_fetch_add_u64(&scheduler.slot->scheduler.ladder_delivered, 1);
	}
	settle_move(move);
}

/* Only its sender knows whether it has declared a binding, or changed the exchange, since it was scheduled. */
static bool
is_left_to_sender(const Move *move)
{
	return move->waiting.sender_drops && waiting_message_left_ms(&move->waiting, now_ms()) > -SENDER_DROPS_WITHIN_MS;
}

static void
returned(Move *move, const Outcome *outcome)
{
	bool hop = move->rung != NULL;

	KILL_POINT(SCHEDULER_RETURNED);
	if (!hop)
		target_is_there(&move->waiting);
	if (is_given_up(move))
		return;
	/* It may be another service's.  And while declarations are pending, its binding may be among them. */
	if (!hop && move->waiting.sender_drops && topology_drops_unroutable(move->waiting.exchange) &&
	    !topology_is_pending())
	{
		pg_atomic_fetch_add_u64(&scheduler.slot->relay.dropped, 1);
		settle_move(move);
	}
	else if (!hop && is_left_to_sender(move))
		move->detour = true;
	else if (!hop)
		take_detour(move, psprintf("%d %s", outcome->code, outcome->text));
	else if (move->returned)
		refused_by_rung(move, "returns messages"); /* declaring it has not helped */
	else
	{
		move->returned = true;
		scheduler_note_trouble("a rung of the ladder was missing", outcome->text);
		hop_in_a_second(move);
	}
}

static void
nacked(Move *move, const Outcome *outcome)
{
	bool hop = move->rung != NULL;

	if (!hop)
	{
		target_is_there(&move->waiting);
		/* Of several queues one may have refused it: each of the others gets a copy whenever it is tried. */
		target_failed(&move->waiting, REFUSED, outcome->sent_at);
	}
	if (is_given_up(move))
		return;
	if (hop)
		refused_by_rung(move, "refuses messages (basic.nack)");
	else
		take_detour(move, REFUSED);
}

static void
closed_alone(Move *move, const Outcome *outcome)
{
	/* Longer than the broker takes: on a rung it would fare no better. */
	if (outcome->code == BROKER_REPLY_PRECONDITION)
		later_alone(move, outcome->text);
	else if (move->rung != NULL && outcome->code == BROKER_REPLY_NOT_FOUND)
	{
		scheduler_note_trouble("the exchange of the ladder was missing", outcome->text);
		hop_in_a_second(move);
	}
	else if (move->rung != NULL)
		later_alone(move, outcome->text);
	else
	{
		const char *why = psprintf("%d %s", outcome->code, outcome->text);

		if (outcome->code == BROKER_REPLY_NOT_FOUND)
			target_is_missing(&move->waiting, why);
		else if (outcome->code == BROKER_REPLY_ACCESS_REFUSED)
			target_refuses(&move->waiting, why);
		take_detour(move, why);
		move->suspect = false; /* it was the target that closed the channel */
	}
}

/* The outcome of one move.  If the connection ends, the broker delivers it again, and the cause is left alone. */
static void
take_outcome(Move *move, const Outcome *outcome)
{
	moves.careful = Max(moves.careful - 1, 0);
	move->state = MOVE_READY;
	switch (outcome->kind)
	{
		case OUTCOME_CONFIRMED:
			confirmed(move);
			break;
		case OUTCOME_RETURNED:
			returned(move, outcome);
			break;
		case OUTCOME_NACKED:
			nacked(move, outcome);
			break;
		case OUTCOME_CLOSED_CHANNEL:
		case OUTCOME_SUSPECT:
			move->suspect = true;
			if (!is_given_up(move) && outcome->kind == OUTCOME_CLOSED_CHANNEL)
				closed_alone(move, outcome);
			break;
		case OUTCOME_STALE_LOGIN:
			message_closed_channel(move->key, scheduler.now);
			break;
		case OUTCOME_ENDED_CONNECTION:
			if (move->rung != NULL)
				message_ended_connection(move->key, outcome->text, outcome->sent_at);
			else
				target_ended_connection(&move->waiting, outcome->text, outcome->sent_at);
			break;
		case OUTCOME_TIMED_OUT:
			if (move->rung != NULL)
				scheduler_rung_refuses(move->rung);
			else
				target_is_silent(&move->waiting, outcome->sent_at);
			break;
		default:
			break;
	}
}

/* The broker delivers again all that was not settled; what is on the wire may arrive twice. */
static void
consumer_channel_closed(const BrokerEvent *event)
{
	dlist_mutable_iter iter;

	dlist_foreach_modify (iter, &moves.list)
	{
		Move *move = dlist_container(Move, node, iter.cur);

		move->orphan = true;
		if (move->state != MOVE_ON_WIRE)
			forget_move(move);
	}
	scheduler_consumer_gone("the broker has closed the consumer's channel", event->text);
}

static void
channel_closed(const BrokerEvent *event)
{
	if (event->channel == BROKER_CHANNEL_CONSUME)
		consumer_channel_closed(event);
	else if (event->channel == BROKER_CHANNEL_MAIN)
	{
		scheduler_declare_again();
		ereport(LOG, (errmsg("acemq: scheduler: channel closed by the broker: %s", event->text),
		              errdetail("The messages in flight are sent again one by one to find the cause.")));
	}
}

static void
take_event(const BrokerEvent *event)
{
	switch (event->kind)
	{
		case BROKER_EVENT_DELIVERY:
			take_delivery(event->delivery);
			break;
		case BROKER_EVENT_CHANNEL_CLOSED:
			channel_closed(event);
			break;
		case BROKER_EVENT_CONSUMER_CANCELLED:
			scheduler_consumer_gone("the broker has cancelled the consumer of queue " LADDER_DUE_QUEUE, NULL);
			break;
		case BROKER_EVENT_BLOCKED:
			scheduler_note_trouble("the broker has blocked publishing", event->text);
			break;
		case BROKER_EVENT_UNBLOCKED:
			ereport(LOG, (errmsg("acemq: scheduler: the broker takes messages again")));
			break;
		default:
			break;
	}
}

/*
 * The deliveries were memory of the connection.  If a message ended that, it comes
 * again in its old place: so the next ones go alone, as many as may come with it.
 */
static void
disconnected(const Outcome *outcome)
{
	int careful = broker_blames_us(outcome->code) ? Max(moves.count, SCHEDULER_PREFETCH) : moves.careful;

	memset(&moves, 0, sizeof(moves));
	moves.careful = careful;
}

void
moves_take_outcome(const Outcome *outcome)
{
	if (outcome->kind == OUTCOME_EVENT)
		take_event(&outcome->event);
	else if (outcome->kind == OUTCOME_DISCONNECTED)
		disconnected(outcome);
	else
		take_outcome(outcome->token, outcome);
}
