/*
 * relay_presence.c
 *		Fencing a disk snapshot that was started beside its original.
 *
 * A connected relay shows its presence by holding an exclusive queue.  A database whose
 * place has changed (place.h) first looks for that queue, and does nothing else meanwhile.
 * If the disk has only moved, the queue ends with the dead connection, which takes the
 * broker up to three heartbeats.  If it lasts for four, the original is alive.
 *
 * Nothing here may keep a healthy database from sending.  So it goes on if the broker
 * refuses these requests, and they use a channel of their own, which is closed afterwards.
 */
#include "relay_presence.h"

#include "base/backoff.h"
#include "config/link_options.h"
#include "fence.h"
#include "place.h"
#include "relay/relay_upkeep.h"

/* Above those that requester.c borrows, because it keeps their numbers over a reconnect. */
#define PRESENCE_CHANNEL (BROKER_MAX_CHANNEL + 8)
/* Another connection has the exclusive queue. */
#define REPLY_RESOURCE_LOCKED 405

/* Looks are a second apart.  They are counted, so that a step of the clock fences nothing. */
#define LOOK_AGAIN_MS 1000
#define LOOKS_HELD    (4 * link_longest_heartbeat_s() + 2)
/* In a row, because the original may be reconnecting. */
#define LOOKS_ABSENT         3
#define DECLARE_AGAIN_MAX_MS 60000

static struct
{
	TimestampTz connected_at; /* identifies the connection that the next two are about */
	bool is_asking;
	bool is_done;
	TimestampTz ask_at;
	int failures;   /* in a row */
	int times_held; /* answers that said so, since the last declaration that succeeded */
	int looks_absent;
} presence;

static void
back_off(void)
{
	presence.failures = Min(presence.failures + 1, 30);
	presence.ask_at = after_ms(backoff_delay_ms(presence.failures, LOOK_AGAIN_MS, DECLARE_AGAIN_MAX_MS));
}

/* If the last connection ended over a request, this one gets time to send before the next. */
static void
follow_connection(void)
{
	if (presence.connected_at == link_tried_at(relay.link))
		return;
	if (presence.is_asking)
		back_off();
	presence.connected_at = link_tried_at(relay.link);
	presence.is_asking = presence.is_done = false;
}

/* The broker ends a connection that opens too many. */
static bool
has_spare_channel(BrokerConn *conn)
{
	return link_limit(relay.link) != LINK_LIMIT_CHANNELS && broker_max_channel(conn) >= PRESENCE_CHANNEL;
}

static void
take_look(bool is_held)
{
	presence.times_held += is_held ? 1 : 0;
	presence.looks_absent = is_held ? 0 : presence.looks_absent + 1;
	if (presence.looks_absent >= LOOKS_ABSENT)
	{
		place_accept();
		return;
	}
	presence.ask_at = after_ms(LOOK_AGAIN_MS);
	if (is_held && presence.times_held == 1)
		ereport(LOG,
		        (errmsg("acemq: the server has moved, and waits for the end of its former connection to the broker"),
		         errhint("Wait for up to %d seconds.", LOOKS_HELD)));
	if (presence.times_held < LOOKS_HELD)
		return;
	ereport(
	    WARNING,
	    (errmsg("acemq: this database is fenced, because its original is connected to the broker"),
	     errdetail("The server was started from a copy of the original's disk."),
	     errhint("Stop the original, or give this database another broker, before you call acemq.relay_resume().")));
	fence_as_copy();
	upkeep_want(); /* its transaction reads the fence */
}

/*
 * A dead connection of our own may still hold the queue, which is then taken over before a
 * snapshot could find it absent.  Any other refusal, as for a permission, would only be repeated.
 */
static void
take_declaration(bool is_held)
{
	presence.is_done = !is_held;
	if (!is_held)
		presence.failures = presence.times_held = 0;
	else if (++presence.times_held < LOOKS_HELD)
		presence.ask_at = after_ms(LOOK_AGAIN_MS);
	else
		back_off();
}

/* Send the request, or look for its answer. */
static void
ask(BrokerConn *conn)
{
	char *queue = psprintf("acemq.witness.%s", place_database_name());
	BrokerDenial denial;
	BrokerRequest answer = place_has_changed() ? broker_find_queue(conn, PRESENCE_CHANNEL, queue, &denial)
	                                           : broker_declare_exclusive_queue(conn, PRESENCE_CHANNEL, queue, &denial);
	bool is_held = answer == BROKER_DENIED && denial.code == REPLY_RESOURCE_LOCKED;

	if (answer != BROKER_DONE && answer != BROKER_DENIED)
		return;
	presence.is_asking = false;
	(void) broker_close_channel(conn, PRESENCE_CHANNEL);
	if (place_has_changed())
		take_look(is_held);
	else
		take_declaration(is_held);
}

void
presence_step(void)
{
	BrokerConn *conn = link_conn(relay.link);

	if (conn == NULL || !fence_may_connect())
		return;
	follow_connection();
	if (presence.is_done)
		return;
	if (!has_spare_channel(conn))
	{
		if (place_has_changed())
			place_accept();
		presence.is_done = true;
		return;
	}
	if (!presence.is_asking && relay.now >= presence.ask_at && !broker_is_blocked(conn) &&
	    broker_unused_channel(conn, PRESENCE_CHANNEL) == PRESENCE_CHANNEL)
		presence.is_asking = broker_open_independent_channel(conn, PRESENCE_CHANNEL);
	if (presence.is_asking)
		ask(conn);
}

TimestampTz
presence_next_deadline(void)
{
	if (presence.is_done || presence.is_asking || !link_takes_messages(relay.link) || !fence_may_connect())
		return 0;
	/* A time that has passed means that the channel is still closing, or that a look has just ended the doubt. */
	return Max(presence.ask_at, relay.now + 10000);
}
