/*
 * sender.c
 *		Lease rows of the outbox, publish them and report the outcomes
 *		(docs/reference/protocol.md, sections 2.3 and 2.4).
 *
 * A claim may bring several rows of one ordering key; each is published only
 * after the one before it is confirmed.  Whenever a row cannot go on, the
 * waiting rows of its lane are released with it, and all reports are committed
 * before the next claim.  So the table alone decides what is sent next, and
 * another relay can take over at any moment.
 *
 * The relay offers each claim all the room in its window, and the database shares
 * that out among the lanes (sql/plain/relay/choose_messages.sql).
 *
 * A row is published only while its lease is known to last.  The database says
 * how long that is, and we count it from before the call, so that a relay that
 * was frozen at any point errs on the safe side.
 */
#include "sender.h"

#include "common/hashfn.h"
#include "utils/hsearch.h"

#include "base/error_texts.h"
#include "claim_timer.h"
#include "config/settings.h"
#include "db/database.h"
#include "link/send_log.h"
#include "outbox_watch.h"
#include "topology/declarations.h"
#include "wire/envelope.h"
#include "wire/ladder.h"

/* A lane that waits so long for a confirm leaves the window to others. */
#define STALLED_MS 2000
/* Below this share of the window, a claim has cut no lane short.  An ordering key gets nearly a quarter. */
#define FULL_SHARE 0.2

/* The result of acemq._relay_claim(). */
enum
{
	COL_NEXT_SWEEP,
	COL_MUST_DECLARE,
	COL_ID,
	COL_LANE,
	COL_STRICT,
	COL_DOUBTED,
	COL_LEASED_BEFORE,
	COL_NOW,
	COL_CREATED_AT,
	COL_DUE_AT,
	COL_LADDER_DUE_AT,
	COL_MESSAGE_ID,
	COL_EXCHANGE,
	COL_ROUTING_KEY,
	COL_CONTENT_TYPE,
	COL_TYPE,
	COL_VERSION,
	COL_CORRELATION_ID,
	COL_CAUSATION_ID,
	COL_ORIGIN,
	COL_REPLY_TO,
	COL_PRIORITY,
	COL_EXPIRATION,
	COL_PERSISTENT,
	COL_MANDATORY,
	COL_HEADERS,
	COL_PROPERTIES,
	COL_BODY,
	COL_HOLDS_CHANGED /* added by fetch_rows() */
};

typedef struct Lane
{
	uint64 key; /* hash of its name */
	int messages;
	int in_flight;
	bool exclusive;     /* the message in flight must be confirmed before the next is sent */
	uint64 passed_over; /* the round in which an earlier message had to wait */
	uint64 broken_at;   /* messages of this and earlier claims are released, not sent */
} Lane;

typedef struct Message
{
	dlist_node node;
	MemoryContext context;
	int64 id;
	uint64 claim;
	Lane *lane;
	bool strict;
	Doubt doubt;
	bool in_flight;
	bool maybe_sent;           /* an attempt that is over may have put it into a queue */
	TimestampTz leased_until;  /* by our clock, at least */
	TimestampTz due_at;        /* by our clock */
	TimestampTz ladder_due_at; /* by our clock; 0: not for the ladder */
	TimestampTz due_since;     /* by the database's clock */
	bool on_rung;
	bool ambiguous; /* a reply to "a/b", which is a queue or else an exchange and a key */
	bool split;     /* it is no queue */
	Size size;
	WireTable headers;
	BrokerMessage wire;
	const char *problem; /* why it cannot be encoded */
	const char *outcome; /* as acemq._relay_report() names it; NULL: none yet */
	const char *reason;
} Message;

static const char PUBLISHED[] = "published";

static SenderOptions options;

static struct
{
	dlist_head messages; /* in the order of publishing */
	int count;
	int finished; /* those with an outcome */
	Size bytes;
	Size finished_bytes;
	HTAB *lanes;
	uint64 claims;
	uint64 rounds;
	uint64 broken_at;  /* as that of a lane, for all of them */
	int alone;         /* so many go one at a time, to find the one that ends the connection */
	int losses;        /* connections lost in a row without a confirm */
	int last_claimed;  /* messages that the last claim has brought */
	int last_finished; /* those of them with an outcome */
	bool active;
	bool may_claim;
	TimestampTz report_at; /* not after; 0: nothing to report */
	TimestampTz stuck_since;
	StringInfoData held;     /* ids of the rows that were released because of a hold, each after a comma */
	uint64 holds_generation; /* of those holds */
	char *sweep;             /* where the claims have got to; only the database reads it */
} sender;

#define COUNT(counter) pg_atomic_fetch_add_u64(&options.slot->counter, 1)

void
sender_init(const SenderOptions *given)
{
	HASHCTL info = {.keysize = sizeof(uint64), .entrysize = sizeof(Lane), .hcxt = TopMemoryContext};

	options = *given;
	claim_timer_init(options.poll_ms);
	initStringInfo(&sender.held);
	sender.lanes = hash_create("lanes", acemq_max_in_flight, &info, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

int
sender_count(void)
{
	return sender.count;
}

const char *
sender_ids(void)
{
	StringInfo ids = array_create();
	dlist_iter iter;

	dlist_foreach (iter, &sender.messages)
		array_add_int(ids, dlist_container(Message, node, iter.cur)->id);
	return ids->data;
}

void
sender_renewed(TimestampTz until)
{
	dlist_iter iter;

	dlist_foreach (iter, &sender.messages)
	{
		Message *message = dlist_container(Message, node, iter.cur);

		message->leased_until = until == 0 ? 0 : Max(message->leased_until, until);
	}
}

TimestampTz
sender_stuck_since(void)
{
	return sender.stuck_since;
}

static void
note_stuck(bool stuck)
{
	sender.stuck_since = stuck ? earlier_deadline(sender.stuck_since, GetCurrentTimestamp()) : 0;
}

const char *
sender_unconfirmed(int ms)
{
	Publish *oldest;

	if (publisher_in_flight(options.publisher) == 0)
		return NULL;
	oldest = dlist_head_element(Publish, node, publisher_publishes(options.publisher));
	return publisher_is_overdue(options.publisher, oldest, ms) ? ((Message *) oldest->token)->wire.message_id : NULL;
}

static Size
window_bytes(void)
{
	return (Size) acemq_max_in_flight_bytes * 1024;
}

/* A large message can fill the window alone.  Other lanes then still get a little: see has_room(). */
static Size
free_bytes(void)
{
	return Max((int64) window_bytes() - (int64) sender.bytes, (int64) window_bytes() / 16);
}

/* ---- claiming ---- */

/* The envelope, then the headers of the application. */
static void
read_headers(Message *message, const PGresult *rows, int row)
{
	Envelope envelope = {.message_id = message->wire.message_id,
	                     .routing_key = message->wire.routing_key,
	                     .type = result_text(rows, row, COL_TYPE),
	                     .version = (int32) result_int(rows, row, COL_VERSION, 1),
	                     .correlation_id = result_text(rows, row, COL_CORRELATION_ID),
	                     .causation_id = result_text(rows, row, COL_CAUSATION_ID),
	                     .origin = result_text(rows, row, COL_ORIGIN),
	                     .reply_to = message->wire.reply_to,
	                     .first_seen = result_int(rows, row, COL_CREATED_AT, 0),
	                     .due_at =
	                         Max(result_int(rows, row, COL_DUE_AT, 0), result_int(rows, row, COL_LADDER_DUE_AT, 0))};

	envelope_headers(&envelope, &message->headers);
	message->problem = result_fields(rows, row, COL_HEADERS, &message->headers);
	/* The header takes any length, the property does not. */
	if (PQgetlength(rows, row, COL_CORRELATION_ID) <= ACEMQ_MAX_SHORTSTR)
		message->wire.correlation_id = envelope.correlation_id;
}

/* Target and content type move into the headers; the rung is chosen when it is sent. */
static void
address_to_ladder(Message *message, TimestampTz due_at)
{
	BrokerMessage *wire = &message->wire;

	ladder_headers_add(&message->headers, &(LadderTarget){wire->exchange, wire->routing_key, wire->content_type, due_at,
	                                                      topology_drops_unroutable(wire->exchange)});
	wire->exchange = LADDER_EXCHANGE;
	wire->content_type = LADDER_CONTENT_TYPE;
	wire->persistent = true;
	wire->expiration = NULL;
	message->on_rung = true;
}

static Lane *
join_lane(const char *name)
{
	uint64 key = hash_bytes_extended((const unsigned char *) name, (int) strlen(name), 0);
	bool found;
	Lane *lane = hash_search(sender.lanes, &key, HASH_ENTER, &found);

	if (!found)
		*lane = (Lane){key};
	lane->messages++;
	return lane;
}

/* Copy a claimed row to the end of the list. */
static void
add_message(const PGresult *rows, int row, TimestampTz leased_until)
{
	MemoryContext caller =
	    MemoryContextSwitchTo(AllocSetContextCreate(TopMemoryContext, "message", ALLOCSET_SMALL_SIZES));
	Message *message = palloc(sizeof(Message));
	TimestampTz server_now = result_int(rows, row, COL_NOW, 0);
	TimestampTz ladder_due_at = result_int(rows, row, COL_LADDER_DUE_AT, 0);
	int64 skew = GetCurrentTimestamp() - server_now;

	*message = (Message){.context = CurrentMemoryContext,
	                     .id = result_int(rows, row, COL_ID, 0),
	                     .claim = sender.claims,
	                     .lane = join_lane(PQgetvalue(rows, row, COL_LANE)),
	                     .strict = result_int(rows, row, COL_STRICT, false),
	                     .doubt = result_int(rows, row, COL_DOUBTED, false) ? DOUBT_DESTINATION : DOUBT_NONE,
	                     .maybe_sent = result_int(rows, row, COL_LEASED_BEFORE, false),
	                     .leased_until = leased_until,
	                     .due_at = result_int(rows, row, COL_DUE_AT, 0) + skew,
	                     .due_since = result_int(rows, row, COL_DUE_AT, 0),
	                     .ladder_due_at = ladder_due_at != 0 ? ladder_due_at + skew : 0};
	message->wire =
	    (BrokerMessage){.exchange = result_text(rows, row, COL_EXCHANGE),
	                    .routing_key = result_text(rows, row, COL_ROUTING_KEY),
	                    .message_id = result_text(rows, row, COL_MESSAGE_ID),
	                    .content_type = result_text(rows, row, COL_CONTENT_TYPE),
	                    .reply_to = result_text(rows, row, COL_REPLY_TO),
	                    .expiration = result_text(rows, row, COL_EXPIRATION),
	                    .priority = (int) result_int(rows, row, COL_PRIORITY, -1),
	                    .persistent = result_int(rows, row, COL_PERSISTENT, true),
	                    .not_mandatory = !result_int(rows, row, COL_MANDATORY, true),
	                    .headers = &message->headers,
	                    .properties = {result_text(rows, row, COL_PROPERTIES), PQgetlength(rows, row, COL_PROPERTIES)},
	                    .body = result_text(rows, row, COL_BODY),
	                    .body_len = PQgetlength(rows, row, COL_BODY)};
	message->size = message->wire.body_len + PQgetlength(rows, row, COL_HEADERS);
	message->ambiguous =
	    message->wire.not_mandatory && message->wire.properties.data != NULL && message->wire.exchange[0] == '\0' &&
	    strchr(message->wire.routing_key, '/') != NULL &&
	    strncmp(message->wire.routing_key, BROKER_DIRECT_REPLY_TO, strlen(BROKER_DIRECT_REPLY_TO)) != 0;
	message->wire.not_mandatory &= !message->ambiguous;
	read_headers(message, rows, row);
	if (ladder_due_at > server_now)
		address_to_ladder(message, ladder_due_at);
	dlist_push_tail(&sender.messages, &message->node);
	sender.count++;
	sender.bytes += message->size;
	MemoryContextSwitchTo(caller);
}

/* Break the lanes that get no confirms.  Returns the ids that they wait for. */
static StringInfo
break_stalled_lanes(void)
{
	StringInfo ids = array_create();
	dlist_iter iter;

	dlist_foreach (iter, publisher_publishes(options.publisher))
	{
		Publish *publish = dlist_container(Publish, node, iter.cur);
		Message *message = publish->token;

		if (!publisher_is_overdue(options.publisher, publish, STALLED_MS))
			break;
		message->lane->broken_at = sender.claims;
		array_add_int(ids, message->id);
	}
	return ids;
}

/* The rows whose lanes a claim is to skip: the stalled ones, and those that wait for something on their route. */
static const char *
rows_to_skip(const char *stalled)
{
	if (sender.held.len == 0)
		return stalled;
	return psprintf("%.*s%s}", (int) strlen(stalled) - 1, stalled, sender.held.data + (strcmp(stalled, "{}") == 0));
}

/* The result of a claim, or NULL after a failure.  A relay with little to do first asks a cheaper question. */
static PGresult *
fetch_rows(const char *stalled, const char *bookmark)
{
	const char *values[] = {options.name,
	                        options.lease,
	                        psprintf("%d", acemq_max_in_flight - sender.count),
	                        psprintf("%zu", free_bytes()),
	                        sender_ids(),
	                        rows_to_skip(stalled),
	                        bookmark,
	                        holds_version(),
	                        sender.sweep};

	if (sender.count == 0 && sender.last_claimed <= 1 && sender.sweep == NULL)
	{
		bool has_work;

		if (!outbox_watch_poll(bookmark, &has_work))
			return NULL;
		if (!has_work)
			return PQmakeEmptyPGresult(NULL, PGRES_TUPLES_OK);
	}
	/* The subquery runs after the claim, so it sees the declarations that were repeated with these messages. */
	return database_call("SELECT *, EXISTS (SELECT FROM acemq._relay_holds($8))"
	                     " FROM acemq._relay_claim($1, $2, $3, $4, $5, $6, $7, $9)",
	                     lengthof(values), values);
}

/* Of a claim whose messages have just been added.  A sweep means that it has not looked at all due ones. */
static ClaimYield
yield_of(int messages)
{
	double share = (double) sender.count / acemq_max_in_flight + (double) sender.bytes / (double) window_bytes();

	if (messages == 0)
		return CLAIM_EMPTY;
	if (sender.sweep != NULL || share >= FULL_SHARE)
		return CLAIM_FULL;
	return messages == 1 ? CLAIM_LONE : CLAIM_SEVERAL;
}

static void
keep_sweep(const PGresult *rows)
{
	bool has_sweep = PQntuples(rows) > 0 && !PQgetisnull(rows, 0, COL_NEXT_SWEEP);

	free(sender.sweep);
	sender.sweep = has_sweep ? strdup(PQgetvalue(rows, 0, COL_NEXT_SWEEP)) : NULL;
}

/* True if it found messages, or declarations to apply. */
static bool
claim(const char *stalled, const char *bookmark)
{
	TimestampTz began = GetCurrentTimestamp();
	PGresult *rows = fetch_rows(stalled, bookmark);
	int count = PQntuples(rows);
	int messages = 0;
	bool must_declare;
	bool failed;

	/* As if the answer had been lost: the next claim returns these rows again. */
	if (count > 0 && result_int(rows, 0, COL_HOLDS_CHANGED, true) && !declarations_read_holds())
	{
		PQclear(rows);
		rows = NULL;
		count = 0;
	}
	if (rows != NULL)
		keep_sweep(rows);
	failed = rows == NULL;
	sender.claims++;
	if (failed)
		COUNT(relay.skipped_turns);
	declarations_forget_drops();
	must_declare = count > 0 && result_int(rows, 0, COL_MUST_DECLARE, false);
	if (must_declare)
	{
		declarations_note_pending();
		sender.broken_at = sender.claims; /* they may have to wait for our leases */
	}
	for (int row = 0; row < count; row++)
	{
		if (PQgetisnull(rows, row, COL_ID))
			continue;
		add_message(rows, row, TimestampTzPlusMilliseconds(began, options.lease_ms));
		messages++;
	}
	note_stuck(failed || topology_is_pending());
	PQclear(rows);
	claim_timer_start(failed ? CLAIM_FAILED : yield_of(messages), began, GetCurrentTimestamp());
	sender.last_claimed = messages;
	sender.last_finished = 0;
	return messages > 0 || must_declare;
}

/* ---- outcomes ---- */

static void
finish(Message *message, const char *outcome, const char *reason)
{
	message->outcome = outcome;
	message->reason = reason != NULL ? MemoryContextStrdup(message->context, reason) : "";
	sender.finished_bytes += message->size;
	if (sender.finished++ == 0)
		sender.report_at = after_ms(options.poll_ms);

	/*
	 * Nothing is published during a claim, so it waits for the next poll, or until half of the
	 * work is done.  Older messages may be stuck, so half of the last claim is enough.
	 */
	if (2 * sender.finished >= sender.count ||
	    (message->claim == sender.claims && 2 * ++sender.last_finished >= sender.last_claimed))
	{
		if (outcome == PUBLISHED)
			claim_timer_note_progress();
		else
			claim_timer_note_work(); /* the rest of its lane returns to the outbox */
	}
}

/* Finish a message that has to be sent again before the rest of its lane. */
static void
interrupt(Message *message, const char *outcome, const char *reason)
{
	finish(message, outcome, reason);
	message->lane->broken_at = sender.claims;
}

/*
 * Return a message to the outbox.  This breaks its lane even if that is broken already,
 * because a claim since then may have brought later messages, which would overtake it.
 */
static void
release(Message *message, const char *reason)
{
	interrupt(message, "released", reason);
}

static void
confirmed(Message *message, const Outcome *outcome)
{
	TimestampTz at = outcome->event.answered_at;

	finish(message, PUBLISHED, NULL);
	sender.losses = 0;
	COUNT(relay.published);
	pg_atomic_fetch_add_u64(&options.slot->relay.publish_us, Max(at - outcome->sent_at, 0));
	acemq_slot_note_lag(options.slot, Max(at - message->due_at, 0), at);
	if (message->ladder_due_at == 0)
		return;
	COUNT(scheduler.ladder_scheduled);
	if (message->on_rung)
		COUNT(scheduler.ladder_hops);
	else
		COUNT(scheduler.ladder_delivered);
}

static void
failed(Message *message, const char *reason)
{
	interrupt(message, "failed", reason);
	COUNT(relay.failed);
	acemq_slot_set_error(options.slot, reason);
	send_log(psprintf("could not publish message \"%s\": %s", message->wire.message_id, reason));
}

static void
drop(Message *message)
{
	COUNT(relay.dropped);
	finish(message, PUBLISHED, NULL);
}

static void
returned(Message *message, const Outcome *outcome)
{
	COUNT(relay.returned);
	if (topology_drops_unroutable(message->wire.exchange))
	{
		topology_suspect(SYMPTOM_DROPPED);
		drop(message);
	}
	else
		failed(message, psprintf(ERROR_TEXT_RETURNED ": %d %s (exchange \"%s\", routing key \"%s\")", outcome->code,
		                         outcome->text, message->wire.exchange, message->wire.routing_key));
}

/* No queue has the name of the reply address, so the next round sends the reply to "exchange/key". */
static void
split_address(Message *message)
{
	char *key = strchr(unconstify(char *, message->wire.routing_key), '/');

	*key++ = '\0';
	message->wire.exchange = message->wire.routing_key;
	message->wire.routing_key = key;
	message->wire.not_mandatory = message->split = true;
	message->ambiguous = false;
}

/* Only what is pinned on the message itself costs an attempt. */
static void
take_outcome(Message *message, const Outcome *outcome)
{
	message->in_flight = false;
	message->lane->in_flight--;
	message->maybe_sent |= outcome_may_have_arrived(outcome);
	switch (outcome->kind)
	{
		case OUTCOME_CONFIRMED:
			confirmed(message, outcome);
			break;
		case OUTCOME_RETURNED:
			if (message->ambiguous)
				split_address(message);
			else
				returned(message, outcome);
			break;
		case OUTCOME_NACKED:
			COUNT(relay.nacked);
			failed(message, ERROR_TEXT_NACKED);
			break;
		case OUTCOME_CLOSED_CHANNEL:
			/* It may as well have been a queue whose requester has gone. */
			if (message->split && outcome->code == BROKER_REPLY_NOT_FOUND)
				drop(message);
			else
				failed(message, psprintf(ERROR_TEXT_CHANNEL_CLOSED ": %s", outcome->text));
			break;
		case OUTCOME_ENDED_CONNECTION:
			failed(message, outcome->text);
			break;
		case OUTCOME_SUSPECT:
			message->doubt = DOUBT_MESSAGE;
			break;
		case OUTCOME_STALE_LOGIN:
			release(message, NULL);
			break;
		case OUTCOME_TIMED_OUT:
			interrupt(message, "timed out", outcome->text);
			break;
		default:
			if (outcome->kind == OUTCOME_UNKNOWN && broker_blames_us(outcome->code))
				sender.alone = sender.count;
			release(message, NULL);
	}
}

/* True if there were any. */
static bool
take_outcomes(void)
{
	Outcome outcome;
	bool any = false;

	for (; publisher_next_outcome(options.publisher, &outcome); any = true)
	{
		if (outcome.kind == OUTCOME_DISCONNECTED)
			link_back_off(options.link, ++sender.losses);
		else if (outcome.kind != OUTCOME_EVENT)
			take_outcome(outcome.token, &outcome);
		else if (outcome.event.kind == BROKER_EVENT_BLOCKED)
		{
			char *problem = psprintf("the broker has blocked publishing: %s", outcome.text);

			acemq_slot_set_error(options.slot, problem);
			log_line("%s", problem);
		}
		else if (outcome.event.kind == BROKER_EVENT_CHANNEL_CLOSED && outcome.event.channel == BROKER_CHANNEL_MAIN)
		{
			char *problem = psprintf(ERROR_TEXT_CHANNEL_CLOSED ": %s", outcome.text);

			acemq_slot_set_error(options.slot, problem);
			send_log(problem);
		}
	}
	return any;
}

/* ---- publishing ---- */

/* False: none is short enough, or the control queue is down, so that a rung would drop the message. */
static bool
choose_rung(Message *message)
{
	const LadderRung *rung = ladder_rung_for(ladder_left_ms(message->ladder_due_at, GetCurrentTimestamp()));

	if (rung == NULL || pg_atomic_read_u32(&options.slot->scheduler.ladder_down) != 0)
		return false;
	message->wire.routing_key =
	    ladder_usable_rung(rung, pg_atomic_read_u32(&options.slot->scheduler.rungs_differ))->queue;
	return true;
}

/* False: it stays as it is. */
static bool
send_message(Message *message)
{
	int channel =
	    publisher_choose_channel(options.publisher, message->wire.exchange, message->wire.routing_key, message->doubt);
	bool exclusive = message->strict || channel != BROKER_CHANNEL_MAIN;
	BrokerError error;
	BrokerPublish result;

	if (channel == 0 || (exclusive && message->lane->in_flight > 0))
		return false;
	result = publisher_send(options.publisher, channel, &message->wire, message, &error);
	if (result == BROKER_REFUSED)
		failed(message, error.text);
	if (result != BROKER_SENT)
		return false;
	if (message->maybe_sent)
		COUNT(relay.resent);
	message->in_flight = true;
	message->lane->in_flight++;
	message->lane->exclusive = exclusive;
	sender.alone -= sender.alone > 0;
	return true;
}

static bool
must_wait(const Lane *lane)
{
	return lane->passed_over == sender.rounds || (lane->in_flight > 0 && lane->exclusive) ||
	       publisher_wants_write(options.publisher) || (sender.alone > 0 && publisher_in_flight(options.publisher) > 0);
}

/* Another relay may have sent the message and later ones.  The next claim tells. */
static void
give_up_lease(Message *message)
{
	release(message, NULL);
	acemq_slot_set_error(options.slot, "a lease ended before its message was sent; if this recurs, raise --lease");
}

/* What the message has to wait for, or NULL. */
static const Hold *
find_hold(const Message *message)
{
	bool has_more_keys;

	if (!holds_exist())
		return NULL;
	has_more_keys = wire_table_find(&message->headers, "CC") != NULL ||
	                wire_table_find(&message->headers, "BCC") != NULL ||
	                holds_properties_add_keys(message->wire.properties);
	return holds_find(message->wire.exchange, has_more_keys ? NULL : message->wire.routing_key, message->due_since);
}

/* Release it with the rest of its lane if it has to wait.  Claims skip the lane until the holds change. */
static bool
release_if_held(Message *message)
{
	const Hold *hold = find_hold(message);

	if (hold == NULL)
		return false;
	release(message, hold->since == DT_NOBEGIN ? holds_obstacle() : NULL);
	appendStringInfo(&sender.held, "," INT64_FORMAT, message->id);
	return true;
}

/* Let claims return the rows that had to wait, if the reason may be gone. */
static void
notice_changed_holds(void)
{
	if (sender.holds_generation == holds_generation())
		return;
	if (sender.held.len > 0)
		claim_timer_note_work();
	sender.holds_generation = holds_generation();
	resetStringInfo(&sender.held);
}

/* Send or release each waiting message whose turn it is. */
static void
send_round(bool active)
{
	dlist_iter iter;

	sender.rounds++;
	if (active)
		broker_cork(link_conn(options.link));
	dlist_foreach (iter, &sender.messages)
	{
		Message *message = dlist_container(Message, node, iter.cur);

		if (message->in_flight || message->outcome != NULL)
			continue;
		if (!active || topology_is_unchecked() || message->claim <= Max(sender.broken_at, message->lane->broken_at))
			release(message, NULL);
		else if (GetCurrentTimestamp() >= message->leased_until)
			give_up_lease(message);
		else if (message->problem != NULL && !must_wait(message->lane))
			failed(message, psprintf("message cannot be built: invalid headers: %s", message->problem));
		else if (message->on_rung && !choose_rung(message))
			finish(message, "postponed", NULL);
		else if (must_wait(message->lane) || release_if_held(message) || !send_message(message))
			message->lane->passed_over = sender.rounds;
	}
	if (active)
		broker_uncork(link_conn(options.link));
}

/* ---- reporting ---- */

static void
forget_finished(void)
{
	dlist_mutable_iter iter;

	dlist_foreach_modify (iter, &sender.messages)
	{
		Message *message = dlist_container(Message, node, iter.cur);

		if (message->outcome == NULL)
			continue;
		if (--message->lane->messages == 0)
			(void) hash_search(sender.lanes, message->lane, HASH_REMOVE, NULL);
		dlist_delete(&message->node);
		MemoryContextDelete(message->context);
	}
	sender.count -= sender.finished;
	sender.bytes -= sender.finished_bytes;
	sender.finished = 0;
	sender.finished_bytes = 0;
	sender.report_at = 0;
}

/* A report that may not have arrived is repeated; the second one finds no lease. */
static void
report(void)
{
	StringInfo published = array_create();
	StringInfo ids = array_create();
	StringInfo outcomes = array_create();
	StringInfo reasons = array_create();
	StringInfo in_doubt = array_create();
	PGresult *result;
	dlist_iter iter;

	dlist_foreach (iter, &sender.messages)
	{
		Message *message = dlist_container(Message, node, iter.cur);

		if (message->outcome == PUBLISHED)
			array_add_int(published, message->id);
		else if (message->outcome != NULL)
		{
			array_add_int(ids, message->id);
			array_add_text(outcomes, message->outcome);
			array_add_text(reasons, message->reason);
			array_add_text(in_doubt, message->maybe_sent ? "t" : "f");
		}
	}
	result = database_call(
	    "SELECT acemq._relay_report($1, $2, $3, $4, $5, $6)" NO_FLUSH, 6,
	    (const char *[]){options.name, published->data, ids->data, outcomes->data, reasons->data, in_doubt->data});
	note_stuck(result == NULL);
	/* After the report, because the refresh looks for dead letters whose queue was missing. */
	if (result != NULL && strstr(outcomes->data, "failed") != NULL)
		topology_suspect(SYMPTOM_FAILED);
	if (result != NULL)
		forget_finished();
	else
	{
		COUNT(relay.skipped_turns);
		sender.report_at = after_ms(options.poll_ms);
		claim_timer_rest(sender.report_at);
	}
	PQclear(result);
}

/* ---- the step ---- */

/* Would there be room after a report?  One message of any size does not count. */
static bool
has_room(void)
{
	Size used = sender.bytes - sender.finished_bytes;
	dlist_iter iter;

	if (sender.count - sender.finished >= acemq_max_in_flight)
		return false;
	if (used < window_bytes())
		return true;
	dlist_foreach (iter, &sender.messages)
	{
		Message *message = dlist_container(Message, node, iter.cur);

		if (message->outcome == NULL && used - message->size < window_bytes())
			return true;
	}
	return false;
}

bool
sender_step(bool active, const char *bookmark)
{
	StringInfo stalled;
	bool claim_due;

	publisher_poll(options.publisher);
	(void) take_outcomes();
	sender.active = active = active && link_takes_messages(options.link);
	stalled = break_stalled_lanes();
	notice_changed_holds();
	send_round(active);
	/* Sending reads from the socket too.  No claim before a round has released the lanes that this breaks. */
	if (take_outcomes())
		return true;

	if (sender.finished == 0 && (!active || topology_is_pending()))
		note_stuck(active);
	sender.may_claim = active && !topology_is_pending() && has_room();
	claim_due = sender.may_claim && GetCurrentTimestamp() >= claim_timer_due_at();
	/* A pending declaration may be the cure for a failure, and has to find it in the table. */
	if (sender.finished > 0 &&
	    (claim_due || !active || topology_is_pending() || GetCurrentTimestamp() >= sender.report_at))
		report();
	return claim_due && sender.finished == 0 && claim(stalled->data, bookmark);
}

TimestampTz
sender_next_deadline(void)
{
	TimestampTz at = earlier_deadline(sender.may_claim ? claim_timer_due_at() : 0, sender.report_at);

	return earlier_deadline(at, sender.active ? topology_next_deadline() : 0);
}
