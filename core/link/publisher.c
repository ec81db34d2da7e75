/*
 * publisher.c
 *		Publishing with confirms: channels, outcomes and timeouts.
 *
 * The broker closes a channel for one bad message and says nothing about the
 * others on it.  So a message that may be bad goes alone on a probe channel:
 * the first one to an exchange, and any that the caller doubts.  All others
 * share the main channel.
 *
 * A connection can stay open and yet be useless: its token has expired, or its
 * node is cut off from the cluster.  The publisher then ends it, so that the
 * link logs in again, or goes to the next URL.
 */
#include "publisher.h"

#include "common/hashfn.h"
#include "utils/hsearch.h"
#include "utils/timestamp.h"

#include "base/backoff.h"
#include "config/settings.h"

#define TIMEOUT_CHECK_US INT64CONST(500000)
/* After a publish the broker either answers within so long, or is busy. */
#define FIRST_ANSWER_US INT64CONST(50000)
#define PROVEN_MAX      10000
/* For the first probes of other destinations. */
#define PROBES_KEPT_FREE 3
/* Rounds of refusals, with no confirm in between, after which the next URL is tried. */
#define REFUSALS_MAX 3
/* If that does not help either, as with a full queue, it is done less and less often. */
#define FAILOVER_PAUSE_MS     1000
#define FAILOVER_PAUSE_MAX_MS 60000
/* Before a connection is left, messages in flight are waited for so long, to spare duplicates. */
#define DRAIN_US INT64CONST(2000000)

/* What ends with the connection. */
typedef struct Session
{
	dlist_head publishes;
	int in_flight;
	Publish *probes[BROKER_MAX_CHANNEL + 1]; /* by channel */
	bool socket_full;
	TimestampTz unanswered_at; /* of the last publish, unless an outcome has come since */
	TimestampTz channel_at;    /* a message waits until then for its channel to be opened */
	uint32 wanted_channels;    /* a bit for each channel that a message has waited for */
	TimestampTz check_at;      /* for timeouts */
	uint64 bytes_taken;        /* by the broker, at the last check */
	TimestampTz first_used_at;
	TimestampTz leave_at; /* at the latest; nothing more is sent.  0: it is to stay */
	bool login_stale;     /* it is left for a 403 */
	bool ending;
	bool cause_found;
} Session;

/* What has happened since the last confirm. */
typedef struct Failures
{
	TimestampTz since;
	int refusals; /* rounds of them */
	TimestampTz refused_at;
	int failovers;
	TimestampTz next_failover_at;
} Failures;

struct Publisher
{
	MemoryContext context;
	Link *link;
	int nprobes;
	int login_fresh_s;
	bool login_renewed;        /* this connection replaces one that was left for a 403 */
	TimestampTz now;           /* of the last poll */
	TimestampTz timeouts_from; /* no confirm was to be expected before */
	HTAB *proven;              /* hashes of exchange names */
	int close_code;            /* of the channel that was closed last */
	char close_text[ACEMQ_ERROR_TEXT];
	char end_text[ACEMQ_ERROR_TEXT]; /* why the connection ends; "": for no error */
	Session session;
	Failures failures;
};

/* ---- proven exchanges ---- */

/* Start with an empty set. */
static void
forget_proofs(Publisher *publisher)
{
	HASHCTL control = {.keysize = sizeof(uint64), .entrysize = sizeof(uint64), .hcxt = publisher->context};

	hash_destroy(publisher->proven);
	publisher->proven = hash_create("acemq proven exchanges", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

/* Was the exchange in the set before the action?  The default exchange always is. */
static bool
search_proofs(Publisher *publisher, const char *exchange, HASHACTION action)
{
	uint64 key = hash_bytes_extended((const unsigned char *) exchange, (int) strlen(exchange), 0);
	bool found;

	(void) hash_search(publisher->proven, &key, action, &found);
	return found || exchange[0] == '\0';
}

bool
publisher_is_proven(Publisher *publisher, const char *exchange)
{
	return search_proofs(publisher, exchange, HASH_FIND);
}

bool
publisher_prove(Publisher *publisher, const char *exchange)
{
	if (hash_get_num_entries(publisher->proven) >= PROVEN_MAX)
		forget_proofs(publisher);
	return !search_proofs(publisher, exchange, HASH_ENTER);
}

/* Forget all about the last connection. */
static void
reset_session(Publisher *publisher)
{
	publisher->login_renewed = publisher->session.login_stale;
	memset(&publisher->session, 0, sizeof(Session));
	dlist_init(&publisher->session.publishes);
	forget_proofs(publisher);
}

Publisher *
publisher_create(Link *link, int nprobes, int login_fresh_s)
{
	Publisher *publisher = palloc0(sizeof(Publisher));

	publisher->context = CurrentMemoryContext;
	publisher->link = link;
	publisher->nprobes = nprobes;
	publisher->login_fresh_s = login_fresh_s;
	reset_session(publisher);
	return publisher;
}

/* ---- sending ---- */

/*
 * A doubtful destination (an exchange, or a queue of the default one) gets one probe channel.  That
 * message may wait for a silent queue, so other routing keys get one too if there are channels to spare.
 */
static int
free_probe_channel(const Publisher *publisher, const char *exchange, const char *routing_key, Doubt doubt)
{
	int found = 0;
	int nfree = 0;
	bool has_probe = false;

	for (int channel = BROKER_CHANNEL_PROBE; channel < BROKER_CHANNEL_PROBE + publisher->nprobes; channel++)
	{
		const Publish *other = publisher->session.probes[channel];

		if (other == NULL)
		{
			found = channel;
			nfree++;
		}
		else if (doubt == DOUBT_DESTINATION && strcmp(other->exchange, exchange) == 0)
		{
			if (strcmp(other->routing_key, routing_key) == 0)
				return 0;
			has_probe = exchange[0] != '\0';
		}
	}
	return has_probe && nfree <= PROBES_KEPT_FREE ? 0 : found;
}

int
publisher_choose_channel(Publisher *publisher, const char *exchange, const char *routing_key, Doubt doubt)
{
	Session *session = &publisher->session;
	int channel = BROKER_CHANNEL_MAIN;

	if (session->leave_at != 0)
		return 0;
	if (!publisher_is_proven(publisher, exchange))
		doubt = DOUBT_DESTINATION;
	if (doubt != DOUBT_NONE)
		channel = free_probe_channel(publisher, exchange, routing_key, doubt);

	/*
	 * A broker that is short of memory stops reading with the first message, and
	 * says so at once.  A request to open a channel that was sent meanwhile would
	 * time out and cost the connection: so the first answer is waited for.
	 */
	if (channel != 0 && !broker_channel_is_open(link_conn(publisher->link), channel) &&
	    GetCurrentTimestamp() < session->unanswered_at + FIRST_ANSWER_US)
	{
		session->channel_at = session->unanswered_at + FIRST_ANSWER_US;
		session->wanted_channels |= 1U << channel;
		return 0;
	}
	return channel;
}

/* A busy lane publishes after each answer, so the moment before that is the only one to open another lane's channel. */
static bool
open_wanted_channels(Publisher *publisher)
{
	Session *session = &publisher->session;

	for (int channel = 0; session->wanted_channels != 0 && session->unanswered_at == 0; channel++)
	{
		if ((session->wanted_channels & 1U << channel) != 0 && !link_open_channel(publisher->link, channel))
			return false;
		session->wanted_channels &= ~(1U << channel);
	}
	return true;
}

BrokerPublish
publisher_send(Publisher *publisher, int channel, const BrokerMessage *message, void *token, BrokerError *error)
{
	Session *session = &publisher->session;
	BrokerConn *conn = link_conn(publisher->link);
	Publish *publish;
	BrokerPublish result;

	if (broker_is_lost(conn) || !open_wanted_channels(publisher) || !link_open_channel(publisher->link, channel))
		return BROKER_LOST;
	publish = MemoryContextAlloc(publisher->context, sizeof(Publish));
	result = link_publish(publisher->link, channel, message, (uint64) (uintptr_t) publish, error);
	/* If the connection was lost on the way, the broker may have the message, and it may be the cause. */
	if (result != BROKER_SENT && result != BROKER_LOST)
	{
		session->socket_full = result == BROKER_WOULD_BLOCK;
		pfree(publish);
		return result;
	}

	*publish = (Publish){.token = token,
	                     .exchange = message->exchange,
	                     .routing_key = message->routing_key,
	                     .channel = channel,
	                     .sent_at = GetCurrentTimestamp(),
	                     .sent_upto = broker_bytes_sent(conn)};
	dlist_push_tail(&session->publishes, &publish->node);
	session->in_flight++;
	session->first_used_at = earlier_deadline(session->first_used_at, publish->sent_at);
	session->unanswered_at = publish->sent_at;
	if (channel != BROKER_CHANNEL_MAIN)
		session->probes[channel] = publish;
	return BROKER_SENT;
}

int
publisher_in_flight(const Publisher *publisher)
{
	return publisher->session.in_flight;
}

dlist_head *
publisher_publishes(Publisher *publisher)
{
	return &publisher->session.publishes;
}

/* ---- leaving a connection ---- */

void
publisher_hang_up(Publisher *publisher, const char *reason)
{
	if (link_conn(publisher->link) == NULL)
		return;
	publisher->session.ending = true;
	strlcpy(publisher->end_text, reason != NULL ? reason : "", sizeof(publisher->end_text));
}

/* Hang up once nothing is in flight. */
static void
leave(Publisher *publisher, const char *why)
{
	if (publisher->session.leave_at != 0)
		return;
	publisher->session.leave_at = publisher->now + DRAIN_US;
	ereport(LOG, (errmsg("acemq: connecting again, because %s", why)));
}

/* After a 403: log in again, unless that has just been tried.  The broker does not say whether it would help. */
static bool
renew_login(Publisher *publisher)
{
	Session *session = &publisher->session;

	session->first_used_at = earlier_deadline(session->first_used_at, publisher->now);
	if (publisher->login_renewed && publisher->now - session->first_used_at < publisher->login_fresh_s * USECS_PER_SEC)
		return false;
	session->login_stale = true;
	leave(publisher, "access was refused and the login may have expired");
	return true;
}

/* Count rounds of refusals, and go to the next URL after enough of them. */
static void
count_refusals(Publisher *publisher, TimestampTz sent_at, int rounds)
{
	Failures *failures = &publisher->failures;

	failures->since = earlier_deadline(failures->since, sent_at);
	failures->refusals = Min(failures->refusals + rounds, REFUSALS_MAX);
	failures->refused_at = publisher->now;
	if (failures->refusals < REFUSALS_MAX || publisher->now < failures->next_failover_at ||
	    !link_next_endpoint(publisher->link))
		return;
	failures->failovers = Min(failures->failovers + 1, 30);
	failures->next_failover_at = publisher->now + DRAIN_US +
	                             backoff_delay_ms(failures->failovers, FAILOVER_PAUSE_MS, FAILOVER_PAUSE_MAX_MS) * 1000;
	leave(publisher, "publishing or consuming keeps failing on this node and acemq.url names another");
}

void
publisher_note_denial(Publisher *publisher, int code)
{
	if (code == BROKER_REPLY_ACCESS_REFUSED)
		(void) renew_login(publisher);
	else
		count_refusals(publisher, publisher->now, 1);
}

TimestampTz
publisher_unconfirmed_since(const Publisher *publisher)
{
	return publisher->failures.refusals == REFUSALS_MAX ? publisher->failures.since : 0;
}

/* ---- timeouts ---- */

void
publisher_restart_timeouts(Publisher *publisher)
{
	publisher->timeouts_from = GetCurrentTimestamp();
}

bool
publisher_is_overdue(const Publisher *publisher, const Publish *publish, int64 ms)
{
	return publisher->now - Max(publish->sent_at, publisher->timeouts_from) >= ms * 1000;
}

/* A late confirm would belong to nobody if the message were just sent again: the connection has to go first. */
static void
check_timeouts(Publisher *publisher, BrokerConn *conn)
{
	Session *session = &publisher->session;
	uint64 taken = broker_bytes_taken(conn);
	bool expired = false;
	dlist_iter iter;

	dlist_foreach (iter, &session->publishes)
	{
		Publish *publish = dlist_container(Publish, node, iter.cur);

		/* Still on its way over a slow network link: its time begins when it has arrived. */
		if (taken > session->bytes_taken && publish->sent_upto > taken)
			publish->sent_at = GetCurrentTimestamp();
		publish->timed_out = publisher_is_overdue(publisher, publish, acemq_confirm_timeout);
		expired |= publish->timed_out;
	}
	session->bytes_taken = taken;
	session->check_at = publisher->now + TIMEOUT_CHECK_US;
	if (!expired)
		return;
	count_refusals(publisher, publisher->now - acemq_confirm_timeout * INT64CONST(1000), REFUSALS_MAX);
	publisher_hang_up(publisher, "no confirm within acemq.confirm_timeout");
}

/* ---- outcomes ---- */

bool
outcome_may_have_arrived(const Outcome *outcome)
{
	if (outcome->kind == OUTCOME_CLOSED_CHANNEL)
		return outcome->code != BROKER_REPLY_ACCESS_REFUSED && outcome->code != BROKER_REPLY_NOT_FOUND &&
		       outcome->code != BROKER_REPLY_PRECONDITION;
	return outcome->kind != OUTCOME_RETURNED && outcome->kind != OUTCOME_STALE_LOGIN;
}

void
publisher_poll(Publisher *publisher)
{
	publisher->now = GetCurrentTimestamp();
	publisher->session.socket_full = false;
	publisher->session.channel_at = 0;
	if (link_conn(publisher->link) != NULL)
		link_pump(publisher->link);
}

/* The message is no longer in flight. */
static void
finish(Session *session, Publish *publish, OutcomeKind kind, Outcome *outcome)
{
	outcome->kind = kind;
	outcome->token = publish->token;
	outcome->sent_at = publish->sent_at;
	session->in_flight--;
	session->unanswered_at = 0;
	session->probes[publish->channel] = NULL;
	dlist_delete(&publish->node);
	pfree(publish);
}

/* A confirm, return or nack: each shows that the exchange exists. */
static void
take_answer(Publisher *publisher, Publish *publish, OutcomeKind kind, Outcome *outcome)
{
	if (kind == OUTCOME_CONFIRMED)
		publisher->failures = (Failures){0};
	/* Messages that were in flight together are one round. */
	else if (kind == OUTCOME_NACKED && publish->sent_at > publisher->failures.refused_at)
		count_refusals(publisher, publish->sent_at, 1);
	outcome->newly_proven = publisher_prove(publisher, publish->exchange);
	finish(&publisher->session, publish, kind, outcome);
}

/* The broker closed its channel.  Alone on it, it is the cause; otherwise it is one of the suspects. */
static void
take_unsettled(Publisher *publisher, Publish *publish, Outcome *outcome)
{
	OutcomeKind kind = publish->channel == BROKER_CHANNEL_MAIN ? OUTCOME_SUSPECT : OUTCOME_CLOSED_CHANNEL;

	outcome->code = publisher->close_code;
	outcome->text = publisher->close_text;
	if (outcome->code == BROKER_REPLY_NOT_FOUND)
		(void) search_proofs(publisher, publish->exchange, HASH_REMOVE);
	if (outcome->code == BROKER_REPLY_ACCESS_REFUSED && kind == OUTCOME_CLOSED_CHANNEL && renew_login(publisher))
		kind = OUTCOME_STALE_LOGIN;
	finish(&publisher->session, publish, kind, outcome);
}

/* Turn outcome->event into an outcome. */
static void
take_event(Publisher *publisher, Outcome *outcome)
{
	const BrokerEvent *event = &outcome->event;
	Publish *publish = (Publish *) (uintptr_t) event->token;

	outcome->code = event->code;
	outcome->text = event->text;
	switch (event->kind)
	{
		case BROKER_EVENT_CONFIRMED:
			take_answer(publisher, publish, OUTCOME_CONFIRMED, outcome);
			break;
		case BROKER_EVENT_RETURNED:
			take_answer(publisher, publish, OUTCOME_RETURNED, outcome);
			break;
		case BROKER_EVENT_NACKED:
			take_answer(publisher, publish, OUTCOME_NACKED, outcome);
			break;
		case BROKER_EVENT_UNSETTLED:
			take_unsettled(publisher, publish, outcome);
			break;
		case BROKER_EVENT_CHANNEL_CLOSED:
			publisher->close_code = event->code;
			strlcpy(publisher->close_text, event->text, sizeof(publisher->close_text));
			/* Any of the exchanges may be gone. */
			if (event->channel == BROKER_CHANNEL_MAIN)
				forget_proofs(publisher);
			break;
		case BROKER_EVENT_UNBLOCKED:
			publisher_restart_timeouts(publisher);
			break;
		default:
			break;
	}
}

/* The connection ends: one outcome for each message in flight, then it is dropped. */
static void
take_end(Publisher *publisher, BrokerConn *conn, Outcome *outcome)
{
	Session *session = &publisher->session;

	outcome->code = broker_lost_code(conn);
	outcome->text = publisher->end_text[0] != '\0' ? publisher->end_text : NULL;
	if (session->in_flight > 0)
	{
		Publish *publish = dlist_head_element(Publish, node, &session->publishes);
		OutcomeKind kind = publish->timed_out ? OUTCOME_TIMED_OUT : OUTCOME_UNKNOWN;

		finish(session, publish, session->cause_found ? OUTCOME_ENDED_CONNECTION : kind, outcome);
		return;
	}
	outcome->kind = OUTCOME_DISCONNECTED;
	outcome->lost = broker_is_lost(conn);
	outcome->cause_found = session->cause_found;
	link_drop(publisher->link, outcome->text, outcome->text == NULL);
	reset_session(publisher);
}

/* A message to a silent queue is not worth a pause of all lanes. */
static bool
expects_answers(Publisher *publisher)
{
	dlist_head *publishes = &publisher->session.publishes;

	return !dlist_is_empty(publishes) &&
	       !publisher_is_overdue(publisher, dlist_tail_element(Publish, node, publishes), DRAIN_US / 1000);
}

/* With all events taken: is there a reason to end the connection? */
static void
check_connection(Publisher *publisher, BrokerConn *conn)
{
	Session *session = &publisher->session;

	if (broker_is_lost(conn))
	{
		session->cause_found = session->in_flight == 1 && broker_blames_us(broker_lost_code(conn));
		publisher_hang_up(publisher, broker_lost_reason(conn));
	}
	else if (session->leave_at != 0 && (!expects_answers(publisher) || publisher->now >= session->leave_at))
		publisher_hang_up(publisher, NULL);
	else if (session->in_flight > 0 && publisher->now >= session->check_at && !broker_is_blocked(conn))
		check_timeouts(publisher, conn);
}

bool
publisher_next_outcome(Publisher *publisher, Outcome *outcome)
{
	BrokerConn *conn = link_conn(publisher->link);

	if (conn == NULL)
		return false;
	*outcome = (Outcome){.kind = OUTCOME_EVENT};
	/* What came before the end still counts. */
	if (broker_next_event(conn, &outcome->event))
	{
		take_event(publisher, outcome);
		return true;
	}
	if (!publisher->session.ending)
		check_connection(publisher, conn);
	if (!publisher->session.ending)
		return false;
	take_end(publisher, conn, outcome);
	return true;
}

/* ---- what to wait for ---- */

bool
publisher_wants_write(const Publisher *publisher)
{
	return publisher->session.socket_full && link_takes_messages(publisher->link);
}

TimestampTz
publisher_next_deadline(const Publisher *publisher)
{
	/* Heartbeats are sent by polling. */
	TimestampTz at = publisher->now + (int64) Max(link_shortest_heartbeat_s(), 1) * USECS_PER_SEC / 2;

	if (link_conn(publisher->link) == NULL)
		return 0;
	if (publisher->session.in_flight > 0)
		at = Min(at, publisher->now + TIMEOUT_CHECK_US);
	return earlier_deadline(at, publisher->session.channel_at);
}
