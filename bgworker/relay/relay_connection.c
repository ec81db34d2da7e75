/*-------------------------------------------------------------------------
 *
 * relay_connection.c
 *		The relay's connection: when it is made, and when it is read from.
 *
 * May depend on: relay_internal.h, outbox_store.h.
 *
 *-------------------------------------------------------------------------
 */
#include "relay_internal.h"

#include "utils/timestamp.h"

#include "config/guc.h"
#include "relay/table/outbox_store.h"

/* How often acemq.confirm_timeout is looked after. */
#define CONFIRM_LOOK_US INT64CONST(500000)
/* So long after a publish a confirm that nothing waits for is not listened for. */
#define CONFIRM_REST_US INT64CONST(1000)

/* Heartbeats are sent by reading. */
static TimestampTz
heartbeat_at(const Relay *relay)
{
	return relay->heard_at + (int64) Max(acemq_heartbeat, 1) * USECS_PER_SEC / 2;
}

/*
 * Woken up by a backend while nothing is on the wire, there is nothing to read
 * that the socket would not announce: two system calls less on the way of a
 * message.  With something on the wire it is read before more is sent, since the
 * answer may be another than a confirm.
 */
static void
hear_broker(Relay *relay, bool signalled)
{
	if (signalled && relay->nrows == relay->nconfirmed)
		return;
	relay->heard_late = relay->rests_until != 0;
	link_pump(relay->link);
	relay->heard_at = relay->now;
	relay->unheard_since = 0;
}

void
relay_keep_connection(Relay *relay, bool signalled)
{
	if (relay_may_run(relay))
		link_ensure(relay->link, relay->now);
	else if (link_conn(relay->link) && (relay->fence == FENCE_COPY || relay->on_wire == 0))
	{
		/* Paused: what is on the wire is waited for.  Fenced: this copy must not talk to the broker at all. */
		relay_lost(relay, NULL, 0);
		return;
	}
	if (link_conn(relay->link) == NULL)
		return;

	hear_broker(relay, signalled);
	relay_take_events(relay);
	relay_notice_loss(relay);
	if (link_conn(relay->link) && relay->now >= relay->confirm_look_at)
	{
		relay->confirm_look_at = relay->now + CONFIRM_LOOK_US;
		relay_check_confirm_timeout(relay);
	}
}

/* What came before the end still counts: events first. */
void
relay_notice_loss(Relay *relay)
{
	if (link_conn(relay->link) == NULL || !broker_is_lost(link_conn(relay->link)))
		return;
	relay_take_events(relay);
	if (link_conn(relay->link))
		relay_lost(relay, broker_lost_reason(link_conn(relay->link)), broker_lost_code(link_conn(relay->link)));
}

void
relay_config_changed(Relay *relay)
{
	if (link_settings_changed(relay->link) && link_conn(relay->link))
	{
		/* Our own decision and no error: the log says it, status does not. */
		ereport(LOG, (errmsg("acemq: connecting again, because settings of the connection have changed")));
		relay_lost(relay, NULL, 0);
	}
	link_reread_settings(relay->link);
	acemq_slot_note_settings(relay->slot);
	relay->purge_again_at = 0;
	relay->poll_at = 0;
}

pgsocket
relay_socket(Relay *relay)
{
	return link_socket(relay->link);
}

bool
relay_wants_write(Relay *relay)
{
	return relay->socket_full && link_takes_messages(relay->link);
}

/* Something cannot be sent, or read, before the broker has answered. */
static bool
needs_confirms(Relay *relay)
{
	LaneTable *lanes = relay->lanes;

	return relay_waiting(relay) > 0 || relay_window_is_full(relay) || relay->socket_full || relay_wants_rows(relay) ||
	       lanes->nleft > 0 || !dlist_is_empty(&lanes->probe_backlog) || relay->keys_from != 0;
}

/*
 * A confirm comes together with the delivery.  Woken up by it, we would take the
 * processor from whoever gets the message: so where nothing waits for it, it is
 * not listened for at first.
 */
void
relay_rest(Relay *relay)
{
	relay->rests_until =
	    relay->unheard_since == 0 || needs_confirms(relay) ? 0 : relay->unheard_since + CONFIRM_REST_US;
}

bool
relay_lets_broker_wait(const Relay *relay)
{
	return relay->now < relay->rests_until;
}

TimestampTz
relay_next_read_at(Relay *relay)
{
	TimestampTz at = heartbeat_at(relay);

	if (relay_lets_broker_wait(relay))
		at = Min(at, relay->rests_until);
	if (relay->on_wire > 0)
		at = Min(at, relay->now + CONFIRM_LOOK_US);
	return at;
}
