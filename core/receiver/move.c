/*
 * move.c
 *		Finding out when a consumer has finished the queue that it moves from.
 *
 * The broker counts a queue's ready messages and its subscriptions, but not the
 * messages that those hold.  Another process may hold some, and so may a lost
 * connection.  So every process unsubscribes when it finds the queue empty, and
 * subscribes again if a message turns up.  The queue is finished when it has
 * neither messages nor subscriptions, and the database knows of nothing that is
 * on its way there.  sql/common/consumer/consumer_move.sql does the rest.
 *
 * If a quorum queue does not answer, the broker reports no messages and no
 * subscriptions in its place.  Such an answer proves nothing.  So a process takes
 * the queue for empty only when the same answer has counted a subscription, which
 * is usually its own, and it disregards later answers that may be made up.
 */
#include "move.h"

#include "config/link_options.h"
#include "host/move_store.h"

#define LOOK_EVERY_MS 200

/* For a message that the broker has routed before the unbind, and not enqueued yet. */
#define SETTLE_MS 1000

/* A wait this long is shown as a problem. */
#define REPORT_AFTER_MS 5000

typedef enum Look
{
	LOOK_MESSAGES,
	LOOK_EMPTY,
	LOOK_NO_ANSWER /* or one that proves nothing */
} Look;

static void
close_probe(Move *move)
{
	if (move->probe != NULL)
		subscription_close(move->probe);
	move->probe = NULL;
}

void
move_reset(Move *move)
{
	close_probe(move);
	*move = (Move){0};
}

bool
move_wants_silence(const Move *move)
{
	return move->empty_since != 0;
}

const char *
move_problem(const Move *move, StepClock *clock)
{
	if (move->unanswered_since != 0 && step_elapsed(clock, move->unanswered_since, REPORT_AFTER_MS))
		return "its old queue does not answer, and may still have messages";
	if (move->empty_since != 0 && move->has_rival && step_elapsed(clock, move->empty_since, REPORT_AFTER_MS))
		return "its old queue has another consumer, which may still hold messages";
	return NULL;
}

/* The queue has no ready message, and this process holds none. */
static void
take_empty_look(Move *move, const ConsumerSpec *definition, StepClock *clock)
{
	bool finish;

	/* At the first look, deliveries may still be on their way to us. */
	if (++move->empty_looks < 2)
		return;
	if (move->empty_since == 0 || subscription_rival(move->probe) != NULL)
		move->alone_since = clock->now;

	/* A subscription that outlasts a dead connection belongs to another application. */
	finish = move->empty_since != 0 && (step_elapsed(clock, move->alone_since, SETTLE_MS) ||
	                                    step_elapsed(clock, move->empty_since, link_dead_connection_ms()));

	if (!move_store_advance(definition, finish))
		move->empty_since = 0;
	else if (move->empty_since == 0)
		move->empty_since = clock->now;
}

/* Time without an answer does not count as time in which the queue was empty. */
static void
take_no_answer(Move *move, StepClock *clock)
{
	if (move->empty_since != 0)
		move->empty_since = move->alone_since = clock->now;
}

static Look
classify(const Move *move, BrokerRequest result, const QueueCounts *counts, const BrokerDenial *denial)
{
	/* A queue whose node is down is not found either, but in other words. */
	if (result != BROKER_DONE)
		return strstr(denial->text, "NOT_FOUND - no queue") != NULL ? LOOK_EMPTY : LOOK_NO_ANSWER;
	if (counts->messages > 0)
		return LOOK_MESSAGES;
	if (counts->consumers > 0)
		return LOOK_EMPTY;
	return move_wants_silence(move) && !counts->may_be_made_up ? LOOK_EMPTY : LOOK_NO_ANSWER;
}

void
move_advance(Move *move, const ConsumerSpec *definition, BrokerConn *conn, void *owner, bool subscribed, int in_flight,
             StepClock *clock)
{
	BrokerDenial denial = {0};
	BrokerRequest result;
	QueueCounts counts;
	Look look;

	if (move->generation != definition->generation || (move->probe != NULL && !subscription_is_open(move->probe)))
		move_reset(move);
	move->generation = definition->generation;
	if (in_flight > 0)
		move->unanswered_since = 0;
	if (move->probe == NULL && in_flight == 0 && step_reached(clock, move->look_at))
		move->probe = subscription_open(conn, definition, false, owner);
	if (move->probe == NULL)
		return;

	if (move->unanswered_since == 0)
		move->unanswered_since = clock->now;
	result = subscription_count(move->probe, &counts, &denial, clock);
	if (result == BROKER_PENDING)
		return;

	look = in_flight > 0 ? LOOK_MESSAGES : classify(move, result, &counts, &denial);
	move->has_rival = counts.consumers > 0;
	/* Zeros are no problem while the consumer has yet to subscribe. */
	if (look != LOOK_NO_ANSWER || (result == BROKER_DONE && !counts.may_be_made_up && !subscribed))
		move->unanswered_since = 0;
	switch (look)
	{
		case LOOK_EMPTY:
			take_empty_look(move, definition, clock);
			break;
		case LOOK_NO_ANSWER:
			take_no_answer(move, clock);
			break;
		case LOOK_MESSAGES:
			move->empty_looks = 0;
			move->empty_since = 0;
			break;
	}
	close_probe(move);
	move->look_at = TimestampTzPlusMilliseconds(clock->now, LOOK_EVERY_MS);
	step_again_in(clock, LOOK_EVERY_MS);
}
