/*-------------------------------------------------------------------------
 *
 * scheduler_move.c
 *		Deliveries of the control queue: taken in, published again, settled
 *		(docs/protocol.md, section 8).
 *
 * A delivery stays unsettled until what was published for it is confirmed, so
 * whatever happens in between the broker still has it.  What cannot be read is
 * dropped: it would come back for ever.
 *
 * Several share the main channel.  Alone on a probe channel goes what may make
 * the broker close it: the first message to an exchange, and whatever was on a
 * channel that died.  Alone on the connection goes what may make the broker end
 * that.
 *
 * May depend on: scheduler_internal.h, src/base/uuid.h.
 *
 *-------------------------------------------------------------------------
 */
#include "scheduler_internal.h"

#include "common/hashfn.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/uuid.h"
#include "process/kill_points.h"

#define PUBLISHES_PER_TURN 50
#define REQUEUE_EVERY_MS   50
#define NO_MEMORY_MS       INT64CONST(5000)
/* With more than this held, what goes back into the queue might come in vain. */
#define REQUEUE_BESIDE_MAX ((Size) 1024 * 1024)
/* So many to one exchange may be without a confirm for so long before the others go around. */
#define STUCK_MAX (SCHEDULER_PREFETCH / 4)
#define STUCK_MS  INT64CONST(2000)

/* Nothing fits, so the socket is not asked again in this turn. */
typedef enum SendResult
{
	SEND_DONE,
	SEND_NOT_YET, /* its turn comes when a probe channel is free, or the wire */
	SEND_STOP     /* the socket is full, the connection is lost, or the next one waits for an empty wire */
} SendResult;

static const char *read_waiting(Move *move);
static void drop_malformed(Scheduler *scheduler, Move *move, const char *reason);
static Move *move_to_requeue(Scheduler *scheduler);
static SendResult send_move(Scheduler *scheduler, Move *move);
static const LadderRung *choose_rung(Scheduler *scheduler, const Move *move, const char **away);
static bool others_are_stuck(Scheduler *scheduler, const Move *move);
static int choose_channel(Scheduler *scheduler, const Move *move, bool hop);
static int free_probe(Scheduler *scheduler, const Move *move, bool hop, bool proven);
static bool same_exchange(const Move *a, const Move *b, bool hop);
static int64 now_ms(Scheduler *scheduler);

/* ---- taking in and letting go ---- */

void
scheduler_take_delivery(Scheduler *scheduler, BrokerDelivery *delivery)
{
	Move *move = MemoryContextAllocZero(delivery->context, sizeof(Move));
	const char *problem = NULL;
	const char *why;
	TimestampTz until;

	move->delivery = delivery;
	move->state = delivery->state == BROKER_DELIVERY_OVER_BUDGET ? MOVE_ASIDE : MOVE_READY;
	dlist_push_tail(&scheduler->moves, &move->node);
	scheduler->nmoves++;
	if (move->state == MOVE_ASIDE)
	{
		scheduler->naside++;
		/* It had all the room there is: there was no memory for it. */
		if (scheduler->naside == scheduler->nmoves)
			move->not_before = scheduler->now + NO_MEMORY_MS * 1000;
		return;
	}
	scheduler->held += delivery->memory;

	if (delivery->state == BROKER_DELIVERY_TOO_LONG)
		problem = "its body is longer than 128 MB";
	else if (delivery->state == BROKER_DELIVERY_UNREADABLE)
		problem = "its headers are nested too deep";
	else
		problem = read_waiting(move);
	KILL_POINT(SCHEDULER_DELIVERED);
	if (problem != NULL)
	{
		drop_malformed(scheduler, move, problem);
		return;
	}
	move->suspect = message_goes_alone(scheduler, move);
	if ((until = message_is_away(scheduler, move, &why)) != 0)
		scheduler_put_aside(scheduler, move, until, why);
}

/* NULL, or why it is malformed.  One without an id gets another one each time it comes, so it is known by its body. */
static const char *
read_waiting(Move *move)
{
	const BrokerDelivery *delivery = move->delivery;
	MemoryContext caller = MemoryContextSwitchTo(delivery->context);
	const char *problem = waiting_message_read(delivery, &move->waiting);

	if (problem == NULL && move->waiting.message_id == NULL)
	{
		char *id = palloc(UUID_TEXT_LEN + 1);

		uuid_v4(id);
		move->waiting.message_id = id;
		move->known_as = psprintf("body " UINT64_FORMAT, hash_bytes_extended((const unsigned char *) delivery->body,
		                                                                     (int) delivery->body_len, 0));
	}
	else
		move->known_as = move->waiting.message_id;
	MemoryContextSwitchTo(caller);
	return problem;
}

void
scheduler_forget_move(Scheduler *scheduler, Move *move)
{
	dlist_delete(&move->node);
	scheduler->nmoves--;
	if (move->state == MOVE_ASIDE)
		scheduler->naside--;
	else
		scheduler->held -= move->delivery->memory;
	broker_delivery_free(link_conn(scheduler->link), move->delivery);
}

void
scheduler_settle(Scheduler *scheduler, Move *move)
{
	if (!move->orphan)
		(void) link_ack(scheduler->link, move->delivery->channel, move->delivery->tag);
	KILL_POINT(SCHEDULER_SETTLED);
	scheduler_forget_move(scheduler, move);
}

static void
drop_malformed(Scheduler *scheduler, Move *move, const char *reason)
{
	pg_atomic_fetch_add_u64(&scheduler->slot->ladder_malformed, 1);
	scheduler_note_malformed(scheduler, reason);
	KILL_POINT(SCHEDULER_MALFORMED);
	if (!move->orphan)
		(void) link_reject(scheduler->link, move->delivery->channel, move->delivery->tag, false);
	scheduler_forget_move(scheduler, move);
}

/* ---- aside ---- */

void
scheduler_put_aside(Scheduler *scheduler, Move *move, TimestampTz until, const char *why)
{
	scheduler_note_trouble(scheduler, "a message cannot be passed on and is tried again", why);
	scheduler->held -= move->delivery->memory;
	broker_delivery_drop_body(link_conn(scheduler->link), move->delivery);
	scheduler->naside++;
	scheduler->nrefused++;
	move->refused = true;
	move->state = MOVE_ASIDE;
	move->not_before = until;
}

/* What goes back comes again at once: only with room for it, or it would be thrown to and fro. */
static Move *
move_to_requeue(Scheduler *scheduler)
{
	bool large = false;
	dlist_iter iter;

	if (scheduler->naside == 0)
		return NULL;
	dlist_foreach (iter, &scheduler->moves)
	{
		const Move *move = dlist_container(Move, node, iter.cur);

		large |= move->state != MOVE_ASIDE && move->delivery->large;
	}
	dlist_foreach (iter, &scheduler->moves)
	{
		Move *move = dlist_container(Move, node, iter.cur);

		if (move->state == MOVE_ASIDE && move->not_before <= scheduler->now &&
		    (move->delivery->large ? !large : scheduler->held <= REQUEUE_BESIDE_MAX))
			return move;
	}
	return NULL;
}

bool
scheduler_may_requeue(Scheduler *scheduler)
{
	return move_to_requeue(scheduler) != NULL;
}

/* One at a time. */
void
scheduler_requeue(Scheduler *scheduler)
{
	Move *move = scheduler->now >= scheduler->requeue_at ? move_to_requeue(scheduler) : NULL;

	if (move == NULL)
		return;
	(void) link_reject(scheduler->link, move->delivery->channel, move->delivery->tag, true);
	scheduler_forget_move(scheduler, move);
	scheduler->requeue_at = scheduler->now + REQUEUE_EVERY_MS * 1000;
}

/* ---- publishing ---- */

void
scheduler_publish(Scheduler *scheduler)
{
	BrokerConn *conn = link_conn(scheduler->link);
	dlist_mutable_iter iter;
	int nsent = 0;

	scheduler->more = false;
	broker_cork(conn);
	dlist_foreach_modify (iter, &scheduler->moves)
	{
		Move *move = dlist_container(Move, node, iter.cur);
		SendResult result;

		if (move->state != MOVE_READY || move->not_before > scheduler->now)
			continue;
		if (nsent == PUBLISHES_PER_TURN)
		{
			scheduler->more = true;
			break;
		}
		result = send_move(scheduler, move);
		if (result == SEND_STOP)
			break;
		if (result == SEND_DONE)
			nsent++;
	}
	if (!broker_is_lost(conn))
		broker_uncork(conn);
}

/*
 * What the broker returns is known by its id and its destination: of two with the
 * same ones on a channel, each could be taken for the other.
 */
static bool
namesake_is_on_wire(Scheduler *scheduler, const Move *move, int channel, const LadderRung *rung)
{
	dlist_iter iter;

	if (scheduler->nwire == 0)
		return false;
	dlist_foreach (iter, &scheduler->moves)
	{
		const Move *other = dlist_container(Move, node, iter.cur);

		if (other->state == MOVE_ON_WIRE && other->channel == channel && other->rung == rung &&
		    strcmp(other->waiting.message_id, move->waiting.message_id) == 0 &&
		    (rung != NULL ||
		     (same_exchange(move, other, false) && strcmp(other->waiting.routing_key, move->waiting.routing_key) == 0)))
			return true;
	}
	return false;
}

static SendResult
send_move(Scheduler *scheduler, Move *move)
{
	const char *away = NULL;
	const LadderRung *rung = choose_rung(scheduler, move, &away);
	bool hop = rung != NULL;
	bool dangerous =
	    message_may_end_connection(scheduler, move) || (!hop && target_may_end_connection(scheduler, &move->waiting));
	int channel = choose_channel(scheduler, move, hop);
	BrokerMessage message;
	WireTable headers;
	BrokerError error;
	BrokerPublish result;

	if (channel == 0 || (scheduler->nwire > 0 && scheduler->careful > 0) ||
	    namesake_is_on_wire(scheduler, move, channel, rung))
		return SEND_NOT_YET;
	if (scheduler->nwire > 0 && dangerous)
		return SEND_STOP; /* or the wire might never be empty */
	if (!link_open_channel(scheduler->link, channel))
		return SEND_STOP;
	if (hop)
		waiting_message_hop(&message, &headers, move->delivery, &move->waiting, rung);
	else
		waiting_message_deliver(&message, &headers, move->delivery, &move->waiting);

	KILL_POINT(SCHEDULER_PUBLISHING);
	result = link_publish(scheduler->link, channel, &message, (uint64) (uintptr_t) move, &error);
	switch (result)
	{
		case BROKER_SENT:
			KILL_POINT(SCHEDULER_PUBLISHED);
			break;
		case BROKER_AMBIGUOUS:
			return SEND_NOT_YET;
		case BROKER_WOULD_BLOCK:
			scheduler->socket_full = broker_channel_is_open(link_conn(scheduler->link), channel);
			return SEND_STOP;
		case BROKER_REFUSED:
			drop_malformed(scheduler, move, error.text);
			return SEND_DONE;
		case BROKER_LOST:
			break; /* it may be among the events */
	}
	if (away != NULL)
		scheduler_note_detour(scheduler, &move->waiting, away);
	move->state = MOVE_ON_WIRE;
	move->rung = rung;
	move->channel = channel;
	move->sent_at = GetCurrentTimestamp(); /* a long one may have taken a while */
	move->sent_upto = broker_bytes_sent(link_conn(scheduler->link));
	if (scheduler->nwire++ == 0)
		scheduler->confirm_look_at = 0;
	if (dangerous)
		scheduler->careful = Max(scheduler->careful, 1); /* the others wait for its outcome */
	if (channel != BROKER_CHANNEL_MAIN)
		scheduler->probes[channel - BROKER_CHANNEL_PROBE] = move;
	if (!hop)
		target_is_tried(scheduler, &move->waiting);
	return result == BROKER_LOST ? SEND_STOP : SEND_DONE;
}

/* NULL: to its target.  `away` is set if it could be tried there and is not, because that would be in vain. */
static const LadderRung *
choose_rung(Scheduler *scheduler, const Move *move, const char **away)
{
	const LadderRung *rung;

	if (move->detour)
		return scheduler_usable_rung(scheduler, ladder_detour());
	rung = ladder_rung_for(waiting_message_left_ms(&move->waiting, now_ms(scheduler)));
	if (rung == NULL)
	{
		*away = target_is_away(scheduler, &move->waiting);
		if (*away == NULL && others_are_stuck(scheduler, move))
			*away = "others have not been confirmed for seconds";
		if (*away != NULL)
			rung = ladder_detour();
	}
	return rung != NULL ? scheduler_usable_rung(scheduler, rung) : NULL;
}

/*
 * Behind them it would keep a place among the deliveries that the broker lets us
 * have, and all of these would soon belong to a queue or an exchange that does not
 * answer.  Of a queue that is slow there are half as many at most, so that others
 * of its exchange go on.  Nor does one wait for a wire that will not be empty
 * soon, or for a probe channel if all are taken by such.
 */
static bool
others_are_stuck(Scheduler *scheduler, const Move *move)
{
	TimestampTz limit = scheduler->now - STUCK_MS * 1000;
	bool proven = target_is_proven(scheduler, &move->waiting);
	int nold = 0;
	int nprobes = 0;
	int to_exchange = 0;
	int to_place = 0;
	dlist_iter iter;

	if (scheduler->nwire == 0 || scheduler->unblocked_at > limit)
		return false;
	dlist_foreach (iter, &scheduler->moves)
	{
		const Move *other = dlist_container(Move, node, iter.cur);

		if (other->state != MOVE_ON_WIRE || other->sent_at >= limit)
			continue;
		nold++;
		if (other->channel != BROKER_CHANNEL_MAIN)
			nprobes++;
		if (other->rung != NULL || !same_exchange(move, other, false))
			continue;
		to_exchange++;
		if (strcmp(move->waiting.routing_key, other->waiting.routing_key) == 0)
			to_place++;
	}
	if (nold > 0 && target_may_end_connection(scheduler, &move->waiting))
		return true;
	if (!proven)
		return to_exchange > 0 || nprobes == SCHEDULER_PROBES;
	return to_place >= STUCK_MAX || to_exchange >= 2 * STUCK_MAX;
}

/* 0: none now. */
static int
choose_channel(Scheduler *scheduler, const Move *move, bool hop)
{
	bool proven = hop ? scheduler->ladder_trusted : target_is_proven(scheduler, &move->waiting);

	if (proven && !move->suspect)
		return BROKER_CHANNEL_MAIN;
	return free_probe(scheduler, move, hop, proven);
}

/* An exchange that has not shown itself has one of them at most, so that the others get theirs. */
static int
free_probe(Scheduler *scheduler, const Move *move, bool hop, bool proven)
{
	int channel = 0;

	for (int i = 0; i < SCHEDULER_PROBES; i++)
	{
		const Move *other = scheduler->probes[i];

		if (other == NULL)
			channel = BROKER_CHANNEL_PROBE + i;
		else if (!proven && same_exchange(move, other, hop))
			return 0;
	}
	return channel;
}

/* As `move` is to be published, and as `other` is. */
static bool
same_exchange(const Move *move, const Move *other, bool hop)
{
	const char *mine = hop ? LADDER_EXCHANGE : move->waiting.exchange;
	const char *theirs = other->rung != NULL ? LADDER_EXCHANGE : other->waiting.exchange;

	return strcmp(mine, theirs) == 0;
}

/* Since 1970. */
static int64
now_ms(Scheduler *scheduler)
{
	return scheduler->now / 1000 + (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * (SECS_PER_DAY * INT64CONST(1000));
}
