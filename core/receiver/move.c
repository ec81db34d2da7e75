/*
 * move.c
 *		Finding out when a consumer has finished the queue that it moves from.
 *
 * The broker counts a queue's ready messages and its subscriptions, but not the
 * messages that those hold.  Another process may hold some, and so may a lost
 * connection.  So every process unsubscribes when it finds the queue empty, and
 * subscribes again if a message turns up.  The queue is finished when it has
 * neither messages nor subscriptions, and the database knows of nothing that is
 * on its way there.  sql/common/consumer_move.sql does the rest.
 */
#include "move.h"

#include "config/link_options.h"
#include "host/move_store.h"

#define LOOK_EVERY_MS 200

/* For a message that the broker has routed before the unbind, and not enqueued yet. */
#define SETTLE_MS 1000

/* A subscription that outlasts this and three heartbeats is alive, and belongs to another application. */
#define MIN_RIVAL_WAIT_MS 10000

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
	finish = move->empty_since != 0 &&
	         (step_elapsed(clock, move->alone_since, SETTLE_MS) ||
	          step_elapsed(clock, move->empty_since, Max(link_heartbeat_s() * INT64CONST(3000), MIN_RIVAL_WAIT_MS)));

	if (!move_store_advance(definition, finish))
		move->empty_since = 0;
	else if (move->empty_since == 0)
		move->empty_since = clock->now;
}

void
move_advance(Move *move, const ConsumerSpec *definition, BrokerConn *conn, void *owner, int in_flight, StepClock *clock)
{
	BrokerDenial denial = {0};
	BrokerRequest result;
	uint32 messages;

	if (move->generation != definition->generation || (move->probe != NULL && !subscription_is_open(move->probe)))
		move_reset(move);
	move->generation = definition->generation;
	if (move->probe == NULL && in_flight == 0 && step_reached(clock, move->look_at))
		move->probe = subscription_open(conn, definition, false, owner);
	if (move->probe == NULL)
		return;

	result = subscription_count(move->probe, &messages, &denial, clock);
	if (result == BROKER_PENDING)
		return;

	/* A queue whose node is down is not found either, but in other words. */
	if (in_flight == 0 && (result == BROKER_DONE ? messages == 0 : strstr(denial.text, "NOT_FOUND - no queue") != NULL))
		take_empty_look(move, definition, clock);
	else
	{
		move->empty_looks = 0;
		move->empty_since = 0;
	}
	close_probe(move);
	move->look_at = TimestampTzPlusMilliseconds(clock->now, LOOK_EVERY_MS);
	step_again_in(clock, LOOK_EVERY_MS);
}
