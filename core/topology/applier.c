/*
 * applier.c
 *		Apply the rows of acemq.declaration to the broker, in the worker and in acemq-relay.
 *
 * A pass loads requests, sends them one at a time and records the answers.  The
 * database decides what is sent and in which order: see sql/common/topology/applier.sql.
 * There are at most two passes:
 *
 * The urgent one has the new and changed declarations, or all of them after the
 * relay has connected, because the broker may have lost everything.  Messages
 * wait for it.  It also has the repeated declarations that a message has asked for
 * (holds.h).  If it has only those, other messages do not wait.
 *
 * The background pass repeats declarations, and goes on only while there is no
 * urgent one.  It retries those that were refused.  And since AMQP tells nobody
 * when a binding, an exchange or an unconsumed queue is deleted, it sends all of
 * them, a refresh, after each symptom of that and once a minute.
 *
 * A pass with all declarations first looks for the witnesses, which tell whether the
 * broker has been replaced: see sql/common/topology/broker_loss.sql.
 */
#include "applier.h"
#include "holds.h"
#include "requester.h"
#include "unused.h"

#include "base/backoff.h"
#include "base/error_texts.h"
#include "config/settings.h"
#include "host/fence_state.h"
#include "link/publisher.h"

#include "utils/memutils.h"
#include "utils/timestamp.h"

/* A migration's next statement can use the same connection. */
#define LINGER_MS 500
/* While the store is busy.  The background pass backs off. */
#define BUSY_FIRST_MS  50
#define BUSY_MAX_MS    5000
#define RETRY_FIRST_MS 1000
#define RETRY_MAX_MS   60000
#define REFRESH_MS     60000
/*
 * From a sign of a deletion to its refresh.  If a quorum queue is back within some 30 ms, RabbitMQ 3.10 does not
 * cancel its consumers, but gives them a subscription that never delivers.
 */
#define DELETION_PAUSE_MS 200
/* While a queue that is not available holds messages. */
#define HELD_RETRY_FIRST_MS 250
#define HELD_RETRY_MAX_MS   4000
/* A request that stays unanswered so often counts as refused, or it would hold the relay for ever. */
#define MAX_LOSSES 2
/* The urgent pass waits so long for the answer to a background request. */
#define PREEMPT_MS 250
/* The database relies on these two ages: see acemq._held_unbinds() and acemq._record_answers(). */
#define UNBIND_MAX_AGE_MS 15000
#define PASS_MAX_AGE_MS   (30 * 60 * 1000)

typedef struct Pass
{
	TopologyRequests requests; /* without a context, the pass is not under way */
	DeclarationScope scope;
	bool holds_messages;
	bool witnesses_are_gone; /* and that has yet to be reported */
	bool object_is_missing;  /* the same for what the next request expects */
	TimestampTz began_at;
	int next;   /* index of the request to send */
	int losses; /* of that request */
	int busy;   /* calls of the store in a row that have to be repeated */
	TimestampTz busy_until;
} Pass;

/* Each symptom backs off by itself, so that one which is normal here does not delay the others. */
typedef struct Suspicion
{
	TimestampTz due_at; /* of the refresh that it last asked for */
	int count;
} Suspicion;

static struct
{
	AcemqSlot *slot;
	Link *link;
	MemoryContext context;

	uint64 holds_noticed; /* see notice_unsent_repeats() */

	bool changed;        /* declarations may be pending that the urgent pass does not have */
	bool unknown_broker; /* the next urgent pass has all declarations */
	bool repeated;       /* holds.h may not know of a repeated declaration */
	bool checking;       /* inside declarations_check(), or that has raised an error */
	bool running;        /* it has made a step since it was shut down */
	bool yields;         /* the next step belongs to the background pass */
	bool damaged;        /* the store has said so */
	bool never_borrows;  /* see notice_reconnect() */
	uint64 connects;     /* of the relay */
	uint64 ticket;       /* topology_requested when the last refresh began */

	Pass urgent;
	Pass background;
	Pass *asking; /* whose request was polled last */
	int refused_passes;
	uint64 generation;
	Suspicion suspicions[TOPOLOGY_SYMPTOMS];

	/* 0: not set */
	TimestampTz refresh_at;
	TimestampTz retry_at;
	TimestampTz close_at;
} applier;

static bool
is_due(TimestampTz timer)
{
	return timer != 0 && GetCurrentTimestamp() >= timer;
}

static bool
is_under_way(const Pass *pass)
{
	return pass->requests.context != NULL;
}

static Pass *
current_pass(void)
{
	return is_under_way(&applier.urgent) ? &applier.urgent : &applier.background;
}

/* ---- what asks for a pass ---- */

static void
note_change(void)
{
	applier.changed = true;
}

void
topology_init(MemoryContext parent, AcemqSlot *slot)
{
	applier.slot = slot;
	applier.context = parent;
	applier.link = requester_init(parent, slot);
	applier.unknown_broker = true;
	declarations_init(note_change);
}

static bool
relay_reconnected(void)
{
	return applier.connects != pg_atomic_read_u64(&applier.slot->relay.reconnects);
}

void
topology_suspect(TopologySymptom symptom)
{
	Suspicion *suspicion = &applier.suspicions[symptom];
	TimestampTz now = GetCurrentTimestamp();
	TimestampTz earliest = symptom == SYMPTOM_REPEATED ? now : after_ms(DELETION_PAUSE_MS);

	if (now >= TimestampTzPlusMilliseconds(suspicion->due_at, REFRESH_MS))
		*suspicion = (Suspicion){earliest};
	else if (now >= suspicion->due_at)
	{
		int64 pause_ms = backoff_delay_ms(++suspicion->count, RETRY_FIRST_MS, REFRESH_MS);

		suspicion->due_at = Max(earliest, TimestampTzPlusMilliseconds(suspicion->due_at, pause_ms));
	}
	applier.refresh_at = earlier_deadline(applier.refresh_at, suspicion->due_at);
}

static void
notice_repeats(void)
{
	if (pg_atomic_exchange_u32(&applier.slot->topology_repeated, 0) == 0)
		return;
	applier.repeated = true;
	topology_suspect(SYMPTOM_REPEATED);
}

/* acemq-relay learns of repeats only so.  The worker is told before their commit, so its pass may have missed them. */
static void
notice_unsent_repeats(void)
{
	if (applier.holds_noticed == holds_generation() || is_under_way(current_pass()))
		return;
	applier.holds_noticed = holds_generation();
	if (holds_have_repeats())
		topology_suspect(SYMPTOM_REPEATED);
}

/* ---- what the relay asks ---- */

bool
topology_is_pending(void)
{
	return applier.changed || applier.unknown_broker || applier.urgent.holds_messages || relay_reconnected();
}

bool
topology_is_running(void)
{
	return applier.running && acemq_relay && fence_state() == FENCE_OPEN;
}

/* While the store is busy, nobody knows how long that will take. */
bool
topology_is_unchecked(void)
{
	return topology_is_running() && applier.urgent.busy == 0 &&
	       (link_conn(link_of_relay()) == NULL || applier.unknown_broker || applier.urgent.scope == SCOPE_ALL ||
	        relay_reconnected());
}

bool
topology_is_applied(void)
{
	notice_repeats();
	if (topology_is_pending())
		return false;
	applier.checking = true;
	applier.repeated = declarations_check(applier.repeated);
	applier.checking = false;
	return !topology_is_pending();
}

char *
topology_obstacle(void)
{
	const Pass *pass = current_pass();

	if (applier.urgent.busy > 0)
		return pstrdup(ERROR_TEXT_AWAITS_DECLARATIONS ", whose tables cannot be read or written");
	if (pass->next == pass->requests.count)
		return pstrdup(ERROR_TEXT_AWAITS_DECLARATIONS);
	if (requester_sent_at() == 0 && link_problem(applier.link)[0] != '\0')
		return psprintf(ERROR_TEXT_CANNOT_DECLARE ": %s", link_problem(applier.link));
	return psprintf(ERROR_TEXT_AWAITS_DECLARATIONS ": request %d of %d is about \"%s\"", pass->next + 1,
	                pass->requests.count, pass->requests.items[pass->next].name);
}

TimestampTz
topology_planned_wait_at(void)
{
	return unused_waited_at();
}

uint64
topology_generation(void)
{
	return applier.generation;
}

/* ---- beginning and ending a pass ---- */

static void
discard_pass(Pass *pass)
{
	if (applier.asking == pass)
		requester_give_up();
	if (is_under_way(pass))
		MemoryContextDelete(pass->requests.context);
	*pass = (Pass){.busy = pass->busy, .busy_until = pass->busy_until};
}

/* Discard both passes, so that they begin again with what the database says then. */
static void
restart_passes(void)
{
	applier.changed |= is_under_way(&applier.urgent);
	applier.unknown_broker |= applier.urgent.scope == SCOPE_ALL;
	if (is_under_way(&applier.background))
		applier.refresh_at = GetCurrentTimestamp();
	discard_pass(&applier.urgent);
	discard_pass(&applier.background);
}

/* False: the call has to be repeated.  Damaged tables do not hold the relay. */
static bool
take_result(Pass *pass, DeclarationsResult result)
{
	if (result == DECLARATIONS_BUSY)
	{
		pass->busy = pass == &applier.urgent ? 1 : Min(pass->busy + 1, 30);
		pass->busy_until = after_ms(backoff_delay_ms(pass->busy, BUSY_FIRST_MS, BUSY_MAX_MS));
		return false;
	}
	pass->busy = 0;
	applier.damaged = result == DECLARATIONS_DAMAGED;
	if (applier.damaged)
		holds_clear();
	return true;
}

/* A database that declares nothing needs no second connection just for its witness. */
static void
let_witness_borrow(TopologyRequests *requests)
{
	for (int i = 0; i < requests->count; i++)
		if (strstr(requests->items[i].name, "acemq.witness.") != requests->items[i].name)
			return;
	for (int i = 0; i < requests->count; i++)
		requests->items[i].may_borrow = !applier.never_borrows;
}

/* False: the store is busy. */
static bool
begin_pass(Pass *pass, DeclarationScope scope)
{
	uint64 ticket = pg_atomic_read_u64(&applier.slot->topology_requested);
	DeclarationsResult result;

	pass->requests.context = AllocSetContextCreate(applier.context, "acemq topology", ALLOCSET_SMALL_SIZES);
	pass->scope = scope;
	pass->began_at = GetCurrentTimestamp();
	result = declarations_load(&pass->requests, scope, pass == &applier.urgent ? holds_awaited() : "{}");
	if (result != DECLARATIONS_DONE)
		discard_pass(pass);
	if (!take_result(pass, result))
		return false;
	let_witness_borrow(&pass->requests);
	if (scope != SCOPE_PENDING)
		applier.retry_at = 0;
	if (scope == SCOPE_ALL)
	{
		applier.refresh_at = 0;
		applier.ticket = ticket;
	}
	applier.refresh_at = earlier_deadline(applier.refresh_at, after_ms(REFRESH_MS));
	if (pass->requests.count == 0)
		discard_pass(pass);
	return true;
}

static bool
is_unbind(const TopologyRequest *request)
{
	return request->method == METHOD_UNBIND || unused_is_condition_of(request);
}

static bool
is_binding(const TopologyRequest *request)
{
	return request->method == METHOD_BIND || is_unbind(request);
}

/* The background pass is older, and must not undo a bind or an unbind of the urgent one. */
static void
supersede(const TopologyRequest *newer)
{
	for (int i = applier.background.next; i < applier.background.requests.count; i++)
	{
		TopologyRequest *older = &applier.background.requests.items[i];

		if (strcmp(older->name, newer->name) == 0 && is_binding(older) && older->method != newer->method &&
		    strcmp(older->source, newer->source) == 0 && strcmp(older->routing_key, newer->routing_key) == 0)
			older->answer = "";
	}
}

static void
begin_urgent_pass(void)
{
	Pass *pass = &applier.urgent;
	bool holds_messages = applier.changed || applier.unknown_broker;

	/* Before the snapshot: a later commit sets it again. */
	applier.changed = false;
	if (!begin_pass(pass, applier.unknown_broker ? SCOPE_ALL : SCOPE_PENDING))
	{
		applier.changed |= holds_messages;
		return;
	}
	applier.unknown_broker = false;
	holds_forget_awaited();
	if (!is_under_way(pass))
		return;
	pass->holds_messages = holds_messages;
	if (holds_messages)
		applier.refused_passes = 0;
	link_try_now(applier.link);
	for (int i = 0; i < pass->requests.count; i++)
		if (is_binding(&pass->requests.items[i]))
			supersede(&pass->requests.items[i]);
}

static void
begin_background_pass(void)
{
	Pass *pass = &applier.background;
	bool requested = applier.ticket != pg_atomic_read_u64(&applier.slot->topology_requested);

	if (requested)
		link_try_now(applier.link);
	if (requested || is_due(applier.refresh_at))
		(void) begin_pass(pass, SCOPE_ALL);
	else if (is_due(applier.retry_at))
		(void) begin_pass(pass, SCOPE_REFUSED);
}

static int64
retry_delay_ms(void)
{
	int passes = Max(applier.refused_passes, 1);

	if (holds_have_unavailable())
		return backoff_delay_ms(passes, HELD_RETRY_FIRST_MS, HELD_RETRY_MAX_MS);
	return backoff_delay_ms(passes, RETRY_FIRST_MS, RETRY_MAX_MS);
}

/* Record the answers, and plan another pass if something was refused. */
static void
finish_pass(Pass *pass)
{
	const char *refusal = NULL;
	bool applied = false;

	if (!take_result(pass, declarations_record(&pass->requests)))
		return;
	for (int i = pass->requests.count - 1; i >= 0; i--)
	{
		const char *answer = pass->requests.items[i].answer;

		applied |= answer != NULL && answer[0] == '\0';
		if (answer != NULL && answer[0] != '\0' && strcmp(answer, ERROR_TEXT_UNBIND_SPARED) != 0)
			refusal = answer;
	}
	if (refusal != NULL && applier.refused_passes++ == 0)
		ereport(LOG, (errmsg("acemq: the broker refused a declaration: %s", refusal), errhint("See acemq.topology.")));
	if (refusal != NULL)
		applier.retry_at = earlier_deadline(applier.retry_at, after_ms(retry_delay_ms()));
	else if (pass->scope != SCOPE_PENDING && applier.retry_at == 0)
		applier.refused_passes = 0;
	applier.generation += applied && (pass->holds_messages || pass->scope == SCOPE_REFUSED);
	applier.close_at = after_ms(LINGER_MS);
	/* An application that repeats a declaration before each message must not keep the other pass from its turn. */
	applier.yields = pass == &applier.urgent && !pass->holds_messages;
	discard_pass(pass);
}

/* ---- a replaced broker ---- */

static bool
looks_for_witness(const Pass *pass)
{
	TopologyMethod method;

	if (pass->next >= pass->requests.count)
		return false;
	method = pass->requests.items[pass->next].method;
	return method == METHOD_FIND_EXCHANGE || method == METHOD_FIND_QUEUE;
}

static bool
says_missing(RequestState state, const char *reason)
{
	return state == REQUEST_REFUSED && strstr(reason, "404 NOT_FOUND - no ") == reason;
}

/* One witness that may be there ends the search. */
static void
take_witness(Pass *pass, RequestState state, const char *reason)
{
	bool is_gone = says_missing(state, reason);

	pass->next++;
	while (!is_gone && looks_for_witness(pass))
		pass->next++;
	pass->witnesses_are_gone = is_gone && !looks_for_witness(pass);
}

/*
 * False: the pass has to wait.  If a refresh misses the witnesses while the relay's connection works, somebody has
 * deleted them.  If that connection is dead, declaring them now would hide the loss from the pass after the reconnect.
 */
static bool
report_broker_loss(Pass *pass)
{
	if (pass == &applier.background)
		return requester_relay_is_alive();
	if (GetCurrentTimestamp() < pass->busy_until || !take_result(pass, declarations_record_broker_loss()))
		return false;
	ereport(WARNING, (errmsg("acemq: the broker has lost what was declared, so it may have been replaced"),
	                  errhint("Messages wait for five minutes, and earlier ones may be missing. "
	                          "See the check \"replaced broker\" of acemq.doctor().")));
	return true;
}

/* ---- expected objects: see sql/common/topology/expected.sql ---- */

static bool
is_expectation(const TopologyRequest *request)
{
	return request->method == METHOD_EXPECT_EXCHANGE || request->method == METHOD_EXPECT_QUEUE ||
	       request->method == METHOD_EXPECT_MESSAGE;
}

static bool
expects_message(const TopologyRequest *request)
{
	return request->method == METHOD_EXPECT_MESSAGE;
}

/*
 * False: the pass has to wait.  A new broker means a new connection of the relay, so a message that goes missing
 * while the old one works has only expired.  A short time to live must not cause one refresh of the views after another.
 */
static bool
report_missing(Pass *pass, const TopologyRequest *request)
{
	bool follows_connect = pass == &applier.urgent && pass->scope == SCOPE_ALL;

	if (expects_message(request) && !follows_connect)
		return requester_relay_is_alive();
	return GetCurrentTimestamp() >= pass->busy_until && take_result(pass, declarations_record_missing(request->name));
}

/* False: it waits.  Without an answer the object counts as missing, which costs a needless refresh or wait at worst. */
static bool
search(Pass *pass, const TopologyRequest *request)
{
	if (!pass->object_is_missing)
	{
		const char *reason;
		RequestState state = requester_poll(request, pass == &applier.urgent, &reason);

		if (state == REQUEST_WAITS)
			return false;
		pass->object_is_missing = state == REQUEST_LOST || state == REQUEST_EMPTY || says_missing(state, reason);
	}
	if (pass->object_is_missing && !report_missing(pass, request))
		return false;
	/* The next request would add another one. */
	if (expects_message(request) && !pass->object_is_missing)
		pass->next++;
	pass->object_is_missing = false;
	pass->next++;
	return true;
}

/* ---- the step ---- */

/* While the relay cannot connect, a second attempt would only block the process. */
static bool
may_send(void)
{
	return acemq_relay && fence_state() == FENCE_OPEN && link_conn(link_of_relay()) != NULL;
}

/* Is the next request answered already, or an unbind that has waited for too long?  That one is loaded again. */
static bool
is_to_be_skipped(const Pass *pass, const TopologyRequest *request)
{
	return requester_sent_at() == 0 &&
	       (request->answer != NULL || (is_unbind(request) && pass->began_at < after_ms(-UNBIND_MAX_AGE_MS)));
}

/* Advance the pass's current request.  False: it waits for the broker. */
static bool
apply_next(Pass *pass)
{
	TopologyRequest *request = &pass->requests.items[pass->next];
	const char *reason = NULL;
	RequestState state = REQUEST_UNSAFE;

	if (pass->witnesses_are_gone && !report_broker_loss(pass))
		return false;
	pass->witnesses_are_gone = false;
	applier.asking = pass;
	if (is_expectation(request))
		return search(pass, request);
	if (!is_to_be_skipped(pass, request))
		state = unused_is_condition_of(request) ? unused_poll(request, pass->began_at, pass == &applier.urgent, &reason)
		                                        : requester_poll(request, pass == &applier.urgent, &reason);
	if (state == REQUEST_WAITS)
		return false;
	if (state == REQUEST_LOST && ++pass->losses < MAX_LOSSES)
		return true;
	pass->losses = 0;
	if (looks_for_witness(pass))
	{
		take_witness(pass, state, reason);
		return true;
	}
	if (state != REQUEST_UNSAFE)
		request->answer = state == REQUEST_DONE ? "" : MemoryContextStrdup(pass->requests.context, reason);
	pass->next++;
	return true;
}

/* False: it waits. */
static bool
advance(Pass *pass)
{
	if (pass->next == pass->requests.count)
	{
		if (GetCurrentTimestamp() < pass->busy_until)
			return false;
		finish_pass(pass);
		return true;
	}
	if (!may_send())
		return false;
	if (requester_sent_at() == 0 || applier.asking == pass)
		return apply_next(pass);
	if (requester_sent_at() > after_ms(-PREEMPT_MS))
		return apply_next(&applier.background);
	requester_give_up();
	return true;
}

/* Read what has arrived, and close the connection if it is no longer needed. */
static void
maintain_connection(void)
{
	BrokerConn *conn = link_conn(applier.link);
	BrokerEvent event;

	if (conn == NULL)
		return;
	link_pump(applier.link);
	while (broker_next_event(conn, &event))
		continue;
	if (!may_send() ||
	    (!is_under_way(current_pass()) && (GetCurrentTimestamp() >= applier.close_at || broker_is_lost(conn))))
		link_drop(applier.link, NULL, requester_sent_at() == 0);
}

/*
 * If our own request has ended the relay's connection, starting again would end the next one too.  One for the
 * witness can do that only by its channel, at the broker's limit.  It starts again, on a connection of its own.
 */
static void
notice_reconnect(void)
{
	if (!relay_reconnected())
		return;
	applier.connects = pg_atomic_read_u64(&applier.slot->relay.reconnects);
	if (requester_lost_borrowed())
	{
		if (!applier.asking->requests.items[applier.asking->next].may_borrow)
			return;
		applier.never_borrows = true;
	}
	topology_shutdown();
	applier.unknown_broker = true;
}

/* Let the callers of topology_wait() go on. */
static void
release_waiters(void)
{
	if (!may_send() || applier.damaged || pg_atomic_read_u64(&applier.slot->topology_served) == applier.ticket)
		return;
	pg_atomic_write_u64(&applier.slot->topology_served, applier.ticket);
	ConditionVariableBroadcast(&applier.slot->progress);
}

static bool
wants_urgent_pass(void)
{
	return !is_under_way(&applier.urgent) &&
	       (applier.changed || applier.unknown_broker || (holds_are_awaited() && !applier.yields));
}

bool
topology_step(void)
{
	bool was_pending = topology_is_pending();
	uint64 holds_seen = holds_generation();
	bool progress = applier.yields;

	notice_reconnect();
	notice_repeats();
	notice_unsent_repeats();
	applier.running = true;
	/* After an error in the relay's transaction, a pass finds out whether the tables are damaged. */
	applier.changed |= applier.checking;
	applier.checking = false;
	/* Another relay may have found the queue to be unavailable. */
	if (holds_have_unavailable() && !is_under_way(current_pass()))
		applier.retry_at = earlier_deadline(applier.retry_at, after_ms(HELD_RETRY_MAX_MS));
	maintain_connection();
	if (is_under_way(current_pass()) && current_pass()->began_at < after_ms(-PASS_MAX_AGE_MS))
		restart_passes();
	if (wants_urgent_pass() && GetCurrentTimestamp() >= applier.urgent.busy_until)
		begin_urgent_pass();
	if (may_send() && !is_under_way(current_pass()) && !wants_urgent_pass() &&
	    GetCurrentTimestamp() >= applier.background.busy_until)
		begin_background_pass();
	applier.yields = false;
	progress |= is_under_way(current_pass()) && advance(current_pass());
	if (!is_under_way(current_pass()) || !may_send())
		acemq_slot_set_chore_error(applier.slot, CHORE_DECLARE, "");
	if (!is_under_way(current_pass()) && !topology_is_pending())
		release_waiters();
	return progress || was_pending != topology_is_pending() || holds_seen != holds_generation();
}

pgsocket
topology_socket(void)
{
	return link_socket(applier.link);
}

TimestampTz
topology_next_deadline(void)
{
	const Pass *pass = current_pass();
	TimestampTz at = earlier_deadline(applier.retry_at, applier.refresh_at);

	/* A later step's transaction may have noticed a change. */
	if (wants_urgent_pass())
		return Max(applier.urgent.busy_until, 1);
	if (is_under_way(pass) && pass->next == pass->requests.count)
		return Max(pass->busy_until, 1);
	if (!may_send())
		return 0;
	/* Often enough for heartbeats, timeouts and attempts to connect. */
	if (is_under_way(pass))
		return after_ms(PREEMPT_MS);
	if (applier.ticket != pg_atomic_read_u64(&applier.slot->topology_requested))
		at = 1;
	return earlier_deadline(at != 0 ? Max(at, pass->busy_until) : 0, link_conn(applier.link) ? applier.close_at : 0);
}

void
topology_config_changed(void)
{
	if (link_settings_changed(applier.link))
		topology_shutdown();
	link_reread_settings(applier.link);
}

void
topology_shutdown(void)
{
	applier.running = false;
	acemq_slot_set_chore_error(applier.slot, CHORE_DECLARE, "");
	restart_passes();
	link_drop(applier.link, NULL, true);
}
