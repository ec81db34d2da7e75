/*-------------------------------------------------------------------------
 *
 * link.c
 *		A connection of the worker to the broker.
 *
 * A refused TCP connection is tried again within a second: a broker that comes
 * back should be noticed at once, and asking costs nothing.  Attempts that took
 * long (a name that does not resolve, a host that does not answer) and refused
 * logins are tried more rarely, because each one keeps this process busy, or
 * makes the broker suspicious.  A connection that is lost is made anew at once,
 * unless several in a row were of no use.
 *
 * A broker may limit connections and channels.  Then the links of a process get
 * them in the order of their roles, so that sending comes first.
 *
 * May depend on: link_options.h, core/amqp/broker.h, src/config/guc.h, src/shmem/shmem.h, core/base/backoff.h.
 *
 *-------------------------------------------------------------------------
 */
#include "link.h"
#include "config/link_options.h"

#include <sys/socket.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/backoff.h"
#include "config/settings.h"

#define RETRY_FIRST_MS              100
#define RETRY_MAX_MS                800
#define RETRY_AFTER_SLOW_ATTEMPT_MS 5000
#define RETRY_BESIDE_RELAY_TIMES    20
#define RETRY_BESIDE_RELAY_MAX_MS   INT64CONST(300000)
#define RETRY_AFTER_REFUSAL_MS      30000
#define RETRY_AT_LIMIT_MS           1000
#define RETRY_AT_LIMIT_MAX_MS       5000
#define RETRY_AFTER_LOSSES_MAX_MS   5000
#define LOSSES_FOR_NOTHING          3
#define SLOW_ATTEMPT_MS             1000
#define LOG_AGAIN_MS                60000

/* The relay's log messages carry no prefix: it is what the worker is for. */
static const struct
{
	const char *name;
	const char *log_prefix;
} roles[] = {
    [LINK_RELAY] = {"relay", ""},
    [LINK_SCHEDULER] = {"scheduler", "scheduler: "},
    [LINK_RECEIVER] = {"receiver", "receiver: "},
    [LINK_TOPOLOGY] = {"topology", "topology: "},
    [LINK_DEPTHS] = {"queue depths", "queue depths: "},
};

struct Link
{
	LinkRole role;
	MemoryContext context;
	MemoryContext config_context; /* endpoints; reset when acemq.url changes */
	AcemqSlot *slot;
	BrokerEndpoint *endpoints;
	int nendpoints;
	int next_endpoint;
	BrokerConn *conn;
	TimestampTz next_try_at;
	TimestampTz tried_at;
	int failures; /* in a row */
	TimestampTz logged_at;
	char *configured; /* what the connection depends on, as one string */
	char problem[ACEMQ_ERROR_TEXT];
	LinkLimit limit;
	TimestampTz reserved_until; /* less important links do not connect */
	bool evicted;               /* its connection is ended, and its owner has yet to notice */
};

static Link *links[lengthof(roles)];

static void read_endpoints(Link *link);
static void show_problem(Link *link, AcemqConnectProblem problem, const char *text);
static void note_failure(Link *link, const BrokerError *error, int64 took_ms);
static void note_connected(Link *link, const BrokerEndpoint *endpoint);

Link *
link_create(MemoryContext parent, AcemqSlot *slot, LinkRole role)
{
	Link *link = MemoryContextAllocZero(parent, sizeof(Link));

	link->context = AllocSetContextCreate(parent, "acemq link", ALLOCSET_DEFAULT_SIZES);
	link->config_context = AllocSetContextCreate(link->context, "acemq endpoints", ALLOCSET_SMALL_SIZES);
	link->slot = slot;
	link->role = role;
	links[role] = link;
	read_endpoints(link);
	return link;
}

Link *
link_of_relay(void)
{
	return links[LINK_RELAY];
}

static const char *
log_prefix(Link *link)
{
	return roles[link->role].log_prefix;
}

void
link_require_no_transaction(const char *what)
{
	if (IsTransactionState())
		elog(ERROR, "acemq: %s inside a transaction", what);
}

static void
read_endpoints(Link *link)
{
	MemoryContext caller;
	const char *problem = NULL;

	MemoryContextReset(link->config_context);
	caller = MemoryContextSwitchTo(link->config_context);
	link->nendpoints = broker_url_parse(acemq_url ? acemq_url : "", &link->endpoints, &problem);
	link->configured = link_settings();
	MemoryContextSwitchTo(caller);

	link->next_endpoint = 0;
	link->next_try_at = 0;
	link->failures = 0;
	link->logged_at = 0;
	show_problem(link, ACEMQ_CONNECT_FINE, NULL);
	if (link->nendpoints < 0)
	{
		link->nendpoints = 0;
		show_problem(link, ACEMQ_CONNECT_MISCONFIGURED, psprintf("acemq.url: %s", problem));
	}
	if (link->nendpoints == 0 && link->role == LINK_RELAY)
		acemq_slot_set_broker(link->slot, "");
}

/* Record the text of a problem where the link's owner shows it. */
static void
show_problem_text(Link *link, const char *text)
{
	strlcpy(link->problem, text, sizeof(link->problem));
	if (link->role == LINK_RELAY)
		acemq_slot_set_connection_error(link->slot, text);
	else if (link->role == LINK_SCHEDULER)
		acemq_slot_set_scheduler_problem(link->slot, text);
}

/* Without a text the last one stays in the slot, with the time it is from. */
static void
show_problem(Link *link, AcemqConnectProblem problem, const char *text)
{
	if (text)
		show_problem_text(link, text);
	else
		link->problem[0] = '\0';
	if (link->role == LINK_RELAY)
		pg_atomic_write_u32(&link->slot->relay.connect_problem, problem);
}

const char *
link_problem(Link *link)
{
	return link->problem;
}

bool
link_has_endpoint(Link *link)
{
	return link->nendpoints > 0;
}

bool
link_settings_changed(Link *link)
{
	char *now_configured = link_settings();
	bool changed = strcmp(now_configured, link->configured) != 0;

	explicit_bzero(now_configured, strlen(now_configured));
	pfree(now_configured);
	return changed;
}

/* Without a connection the next attempt is made at once: somebody has just mended something. */
void
link_reread_settings(Link *link)
{
	if (link_settings_changed(link))
		read_endpoints(link);
	else if (link->conn == NULL)
		link->next_try_at = 0;
}

/* From the first endpoint's turn on: a list of several is tried once through before a refusal counts. */
void
link_try_now(Link *link)
{
	if (link->conn != NULL)
		return;
	link->next_try_at = Min(link->next_try_at, link->tried_at + RETRY_MAX_MS * INT64CONST(1000));
	link->failures = 0;
}

TimestampTz
link_tried_at(Link *link)
{
	return link->tried_at;
}

BrokerConn *
link_conn(Link *link)
{
	return link->conn;
}

pgsocket
link_socket(Link *link)
{
	return link->conn ? broker_socket(link->conn) : PGINVALID_SOCKET;
}

bool
link_takes_messages(Link *link)
{
	return link->conn && !broker_is_blocked(link->conn);
}

TimestampTz
link_next_try_at(Link *link)
{
	if (link->conn || link->nendpoints == 0)
		return 0;
	return Max(link->next_try_at, 1);
}

LinkLimit
link_limit(Link *link)
{
	return link->limit;
}

/* The owner of the other link finds its connection lost, as after a network failure. */
void
link_make_room(Link *link)
{
	link->reserved_until = Max(link->next_try_at, GetCurrentTimestamp()) + 2 * RETRY_AT_LIMIT_MS * INT64CONST(1000);
	for (int role = LINK_DEPTHS; role > (int) link->role; role--)
	{
		Link *other = links[role];

		if (other == NULL || other->conn == NULL || other->evicted)
			continue;
		ereport(LOG, (errmsg("acemq: %sdisconnecting, because the broker's limit leaves no room for the %s",
		                     log_prefix(other), roles[link->role].name)));
		(void) shutdown(broker_socket(other->conn), SHUT_RDWR);
		other->evicted = true;
		return;
	}
}

/* A limit has the reply code of a refused login, so only the text tells them apart. */
static LinkLimit
limit_in(const char *text)
{
	if (strstr(text, "connection limit (") != NULL)
		return LINK_LIMIT_CONNECTIONS;
	return strstr(text, "number of channels opened for user") != NULL ? LINK_LIMIT_CHANNELS : LINK_LIMIT_NONE;
}

static void
react_to_limit(Link *link)
{
	if (link->limit != LINK_LIMIT_NONE && link->role != LINK_TOPOLOGY)
		link_make_room(link);
}

/* Does a more important link wait for a connection or a channel? */
static bool
gives_way(Link *link)
{
	TimestampTz now = GetCurrentTimestamp();

	for (int role = LINK_RELAY; role < (int) link->role; role++)
	{
		if (links[role] == NULL || now >= links[role]->reserved_until)
			continue;
		link->limit = links[role]->limit;
		link->next_try_at = links[role]->reserved_until;
		show_problem_text(link, "the broker's limit of connections or channels is reached");
		return true;
	}
	return false;
}

bool
link_ensure(Link *link, TimestampTz now)
{
	BrokerEndpoint endpoint;
	LinkLogin login;
	BrokerError error = {0};
	char name[NAMEDATALEN + 64];
	TimestampTz started;

	if (link->conn)
		return true;
	if (link->nendpoints == 0 || now < link->next_try_at || gives_way(link))
		return false;

	link_require_no_transaction("connecting to the broker");
	endpoint = link->endpoints[link->next_endpoint];
	link_next_endpoint(link);
	started = link->tried_at = GetCurrentTimestamp();

	snprintf(name, sizeof(name), "acemq %s, database %u", roles[link->role].name, MyDatabaseId);
	if (!link_settings_agree(link->endpoints, link->nendpoints, &error) ||
	    !link_login_begin(&login, &endpoint, name, &error))
	{
		note_failure(link, &error, 0);
		return false;
	}
	link->conn = broker_connect(link->context, &login.endpoint, &login.options, &error);
	link_login_end(&login, &error);
	if (link->conn && broker_open_channel(link->conn, BROKER_CHANNEL_MAIN))
	{
		note_connected(link, &endpoint);
		return true;
	}

	if (link->conn)
	{
		error.kind = BROKER_UNREACHABLE;
		strlcpy(error.text, broker_lost_reason(link->conn), sizeof(error.text));
		broker_disconnect(link->conn, false);
		link->conn = NULL;
	}
	note_failure(link, &error, (GetCurrentTimestamp() - started) / 1000);
	return false;
}

static AcemqConnectProblem
connect_problem(const BrokerError *error)
{
	switch (error->kind)
	{
		case BROKER_LOGIN_REFUSED:
			return ACEMQ_CONNECT_LOGIN_REFUSED;
		case BROKER_MISCONFIGURED:
			return ACEMQ_CONNECT_MISCONFIGURED;
		case BROKER_UNREACHABLE:
			break;
	}
	return ACEMQ_CONNECT_UNREACHABLE;
}

/* While another link tries to connect the relay stands still: where it has work it is to do so for a small part of the time. */
static int64
delay_after_slow_attempt(Link *link, int64 took_ms)
{
	uint32 relay = pg_atomic_read_u32(&link->slot->state);

	if (link->role != LINK_RELAY && (relay == ACEMQ_STATE_RELAYING || relay == ACEMQ_STATE_IDLE))
		return Min(took_ms * RETRY_BESIDE_RELAY_TIMES, RETRY_BESIDE_RELAY_MAX_MS);
	return RETRY_AFTER_SLOW_ATTEMPT_MS;
}

static void
note_failure(Link *link, const BrokerError *error, int64 took_ms)
{
	TimestampTz now = GetCurrentTimestamp();
	int64 delay_ms;

	link->failures++;
	link->limit = limit_in(error->text);
	if (link->limit != LINK_LIMIT_NONE)
		delay_ms = backoff_delay_ms(Min(link->failures, 10), RETRY_AT_LIMIT_MS, RETRY_AT_LIMIT_MAX_MS);
	else if (error->kind != BROKER_UNREACHABLE)
		delay_ms = RETRY_AFTER_REFUSAL_MS;
	else if (took_ms >= SLOW_ATTEMPT_MS)
		delay_ms = delay_after_slow_attempt(link, took_ms);
	else
		delay_ms = backoff_jitter_ms(backoff_delay_ms(Min(link->failures, 10), RETRY_FIRST_MS, RETRY_MAX_MS));

	/* The other endpoints of the list get their turn before anybody waits long. */
	if (link->failures < link->nendpoints && link->limit == LINK_LIMIT_NONE)
		delay_ms = Min(delay_ms, RETRY_FIRST_MS);
	link->next_try_at = now + delay_ms * 1000;
	react_to_limit(link);

	/* Text first: whoever sees the counter grow shows it. */
	show_problem(link, connect_problem(error), error->text);
	if (error->kind == BROKER_LOGIN_REFUSED && link->failures >= link->nendpoints && link->role == LINK_RELAY &&
	    link->limit == LINK_LIMIT_NONE)
		pg_atomic_fetch_add_u64(&link->slot->relay.login_refused, 1);
	ConditionVariableBroadcast(&link->slot->progress);
	if (link->logged_at == 0 || now - link->logged_at >= LOG_AGAIN_MS * INT64CONST(1000))
	{
		ereport(LOG, (errmsg("acemq: %s%s", log_prefix(link), error->text)));
		link->logged_at = now;
	}
}

static void
note_connected(Link *link, const BrokerEndpoint *endpoint)
{
	char *where = broker_endpoint_text(endpoint);
	char *text = psprintf("%s (%s)", where, broker_server_text(link->conn));
	bool routine = link->role == LINK_TOPOLOGY && link->failures == 0; /* it connects every minute */

	if (!routine && acemq_tls_verify == ACEMQ_TLS_VERIFY_NONE && endpoint->tls && !endpoint->tls_verify)
		ereport(WARNING, (errmsg("acemq: the certificate of %s is not verified", where),
		                  errhint("Set acemq.tls_verify to \"full\".")));
	ereport(routine ? DEBUG1 : LOG, (errmsg("acemq: %sconnected to %s", log_prefix(link), text)));
	if (link->role == LINK_RELAY)
	{
		acemq_slot_set_broker(link->slot, text);
		pg_atomic_fetch_add_u64(&link->slot->relay.reconnects, 1);
	}
	show_problem(link, ACEMQ_CONNECT_FINE, NULL);
	link->failures = 0;
	link->logged_at = 0;
	/* The endpoint that works is tried first when the connection is lost. */
	link->next_endpoint = (link->next_endpoint + link->nendpoints - 1) % link->nendpoints;
	pfree(text);
	pfree(where);
}

bool
link_follow_relay(Link *link)
{
	const Link *relay_link = links[LINK_RELAY];

	if (relay_link == NULL || relay_link->conn == NULL || relay_link->tried_at <= link->tried_at ||
	    relay_link->next_endpoint == link->next_endpoint || relay_link->nendpoints != link->nendpoints)
		return false;
	link->next_endpoint = relay_link->next_endpoint;
	return true;
}

void
link_drop(Link *link, const char *reason, bool politely)
{
	if (link->conn == NULL)
		return;
	link_require_no_transaction("disconnecting from the broker");
	if (reason)
	{
		ereport(LOG, (errmsg("acemq: %sconnection to the broker given up: %s", log_prefix(link), reason)));
		show_problem_text(link, reason);
	}
	link->limit = limit_in(broker_lost_reason(link->conn));
	broker_disconnect(link->conn, politely);
	link->conn = NULL;
	link->evicted = false;
	link->next_try_at = 0;
	link->failures = 0;
	react_to_limit(link);
}

bool
link_next_endpoint(Link *link)
{
	if (link->nendpoints < 2)
		return false;
	link->next_endpoint = (link->next_endpoint + 1) % link->nendpoints;
	return true;
}

/*
 * The first few cost nothing: a line that was cut may well be cut again before
 * anything has gone over it.  After them the other endpoints get their turn, and
 * with each round there is a longer pause.
 */
void
link_back_off(Link *link, int losses)
{
	int beyond = losses - LOSSES_FOR_NOTHING;
	int64 delay_ms = RETRY_FIRST_MS;

	if (beyond <= 0)
		return;
	link_next_endpoint(link);
	if (beyond % link->nendpoints == 0)
		delay_ms = backoff_delay_ms(beyond / link->nendpoints, RETRY_FIRST_MS, RETRY_AFTER_LOSSES_MAX_MS);
	link->next_try_at = GetCurrentTimestamp() + backoff_jitter_ms(delay_ms) * 1000;
}

void
link_pump(Link *link)
{
	link_require_no_transaction("reading from the broker");
	broker_pump(link->conn);
}

bool
link_open_channel(Link *link, int channel)
{
	link_require_no_transaction("opening a channel");
	return broker_open_channel(link->conn, channel);
}

BrokerPublish
link_publish(Link *link, int channel, const BrokerMessage *message, uint64 token, BrokerError *error)
{
	link_require_no_transaction("publishing");
	return broker_publish(link->conn, channel, message, token, error);
}

BrokerRequest
link_declare_exchange(Link *link, int channel, const char *name, const char *type, BrokerDenial *denial)
{
	link_require_no_transaction("declaring an exchange");
	return broker_declare_exchange(link_conn(link), channel, name, type, NULL, denial);
}

BrokerRequest
link_declare_queue(Link *link, int channel, const char *name, const WireTable *arguments, BrokerDenial *denial)
{
	link_require_no_transaction("declaring a queue");
	return broker_declare_queue(link_conn(link), channel, name, arguments, denial);
}

BrokerRequest
link_bind_queue(Link *link, int channel, const char *queue, const char *exchange, const char *routing_key,
                BrokerDenial *denial)
{
	link_require_no_transaction("binding a queue");
	return broker_bind(link_conn(link), channel, &(BrokerBinding){queue, exchange, routing_key}, denial);
}

BrokerRequest
link_inspect_queue(Link *link, int channel, const char *name, uint32 *consumers, BrokerDenial *denial)
{
	link_require_no_transaction("looking at a queue");
	return broker_inspect_queue(link_conn(link), channel, name, consumers, denial);
}

BrokerRequest
link_consume(Link *link, int channel, const BrokerConsumer *consumer, BrokerDenial *denial)
{
	link_require_no_transaction("consuming");
	return broker_consume(link_conn(link), channel, consumer, denial);
}

bool
link_cancel_consumer(Link *link, int channel, const char *tag)
{
	link_require_no_transaction("ending a consumer");
	return broker_cancel_consumer(link_conn(link), channel, tag);
}

bool
link_ack(Link *link, int channel, uint64 tag)
{
	link_require_no_transaction("acknowledging");
	return broker_ack(link_conn(link), channel, tag);
}

bool
link_reject(Link *link, int channel, uint64 tag, bool requeue)
{
	link_require_no_transaction("rejecting");
	return broker_reject(link_conn(link), channel, tag, requeue);
}
