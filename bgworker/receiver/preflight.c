/*
 * preflight.c
 *		The requests that precede a subscription.
 *
 * The source queue comes first, so that a misspelt name declares nothing.
 */
#include "preflight.h"

#include "utils/timestamp.h"

/* If a quorum queue takes longer to answer, as while it replays its log, the broker reports no consumers. */
#define QUORUM_STAT_TIMEOUT_MS 250

#define DEAD_LETTER_EXCHANGE "acemq.dlx"

enum
{
	INSPECT_SOURCE,
	DECLARE_EXCHANGE,
	DECLARE_DLQ,
	BIND_DLQ,
	DECLARE_PARKED,
	BIND_PARKED,
	ALL_DONE
};

static const Preflight *running = NULL;

void
preflight_begin(Preflight *preflight, const char *wire_queue)
{
	strlcpy(preflight->queue, wire_queue, sizeof(preflight->queue));
	preflight->next_request = INSPECT_SOURCE;
}

/* Send the next request, or poll for its answer. */
static BrokerRequest
request(Preflight *preflight, BrokerConn *conn, BrokerDenial *denial)
{
	char *name = psprintf("%s.%s", preflight->queue, preflight->next_request < DECLARE_PARKED ? "dlq" : "parked");

	switch (preflight->next_request)
	{
		case INSPECT_SOURCE:
			if (running == NULL)
				preflight->asked_at = GetCurrentTimestamp();
			preflight->doubtful =
			    TimestampDifferenceExceeds(preflight->asked_at, GetCurrentTimestamp(), QUORUM_STAT_TIMEOUT_MS);
			return broker_inspect_queue(conn, BROKER_CHANNEL_MAIN, preflight->queue, &preflight->consumers, denial);
		case DECLARE_EXCHANGE:
			return broker_declare_exchange(conn, BROKER_CHANNEL_MAIN, DEAD_LETTER_EXCHANGE, "direct", denial);
		case DECLARE_DLQ:
		case DECLARE_PARKED:
			return broker_ensure_queue(conn, BROKER_CHANNEL_MAIN, name, NULL, denial);
		default:
			return broker_bind_queue(conn, BROKER_CHANNEL_MAIN, name, DEAD_LETTER_EXCHANGE, name, denial);
	}
}

BrokerRequest
preflight_continue(Preflight *preflight, BrokerConn *conn, BrokerDenial *denial)
{
	if (running != NULL && running != preflight)
		return BROKER_PENDING;

	for (; preflight->next_request < ALL_DONE; preflight->next_request++)
	{
		BrokerRequest result;

		/* A denial closes the channel. */
		if (running == NULL && !broker_channel_is_open(conn, BROKER_CHANNEL_MAIN) &&
		    !broker_open_channel(conn, BROKER_CHANNEL_MAIN))
			return BROKER_REQUEST_LOST;
		result = request(preflight, conn, denial);
		running = result == BROKER_PENDING ? preflight : NULL;

		/* It exists with other arguments, as a quorum queue for example, and serves as well. */
		if (result == BROKER_DENIED && denial->code == BROKER_REPLY_PRECONDITION)
			continue;
		/* It exists on a node that is down.  Its copies wait in the outbox, and consuming goes on. */
		if (result == BROKER_DENIED && denial->code == BROKER_REPLY_NOT_FOUND && preflight->next_request >= DECLARE_DLQ)
			continue;
		if (result != BROKER_DONE)
			return result;
	}
	return BROKER_DONE;
}

bool
preflight_is_running(const Preflight *preflight)
{
	return running == preflight;
}

void
preflight_connection_ended(void)
{
	running = NULL;
}
