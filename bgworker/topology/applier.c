/*
 * applier.c
 *		The worker's step that applies the rows of acemq.declaration to the broker.
 *
 * A pass loads the pending and refused declarations, sends them one at a time
 * and records the answers.  The relay waits while a pass has pending ones.  The
 * applier has a connection of its own, because the broker answers some bad
 * declarations by closing it, and keeps it only while there is work.
 *
 * AMQP tells nobody when a binding, an exchange or an unconsumed queue is deleted.
 * So a pass that sends every declaration, a refresh, follows each symptom of that,
 * and also runs once a minute.
 */
#include "applier.h"
#include "declaration_store.h"

#include "base/backoff.h"
#include "db/our_table.h"
#include "link/publisher.h"
#include "process/db.h"
#include "process/fence.h"
#include "topology/declaration.h"

#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define CHANNEL BROKER_CHANNEL_MAIN

/* A migration's next statement can use the same connection. */
#define LINGER_MS 500
/* After a transaction was skipped for a lock. */
#define LOCKED_RETRY_MS 50
#define RETRY_FIRST_MS  1000
#define RETRY_MAX_MS    60000
#define REFRESH_MS      60000
/* A request that stays unanswered so often counts as refused, or it would hold the relay for ever. */
#define MAX_LOSSES 2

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

	Oid table;
	bool changed;    /* the table may differ from what was loaded */
	uint64 connects; /* of the relay, at the last load */
	uint64 ticket;   /* topology_requested at the last load */

	TopologyPass pass; /* its requests are NIL once they are recorded */
	int next;          /* index of the request to send */
	int losses;        /* connections lost during that request */
	int refused_passes;
	uint64 generation;

	Suspicion suspicions[TOPOLOGY_SYMPTOMS];
	bool hold_relay; /* during the next pass */

	/* 0: not set */
	TimestampTz refresh_at;
	TimestampTz retry_at;
	TimestampTz locked_until;
	TimestampTz close_at;
} applier;

static TimestampTz
after_ms(int64 ms)
{
	return TimestampTzPlusMilliseconds(GetCurrentTimestamp(), ms);
}

/* True once, when the timer has expired. */
static bool
expired(TimestampTz *timer)
{
	if (*timer == 0 || GetCurrentTimestamp() < *timer)
		return false;
	*timer = 0;
	return true;
}

static void
table_invalidated(Datum arg, Oid relation)
{
	if (relation == applier.table || !OidIsValid(relation))
		applier.changed = true;
}

void
topology_init(MemoryContext parent, AcemqSlot *slot)
{
	applier.slot = slot;
	applier.context = parent;
	applier.link = link_create(parent, slot, LINK_TOPOLOGY);
	applier.connects = PG_UINT64_MAX;
	CacheRegisterRelcacheCallback(table_invalidated, (Datum) 0);
}

/* The broker may then be another one, or have lost everything. */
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

	if (TimestampDifferenceExceeds(suspicion->due_at, now, REFRESH_MS))
		*suspicion = (Suspicion){now};
	else if (now >= suspicion->due_at)
	{
		int64 pause_ms = backoff_delay_ms(++suspicion->count, RETRY_FIRST_MS, REFRESH_MS);

		suspicion->due_at = Max(now, TimestampTzPlusMilliseconds(suspicion->due_at, pause_ms));
	}
	applier.refresh_at = earlier_deadline(applier.refresh_at, suspicion->due_at);
}

static bool
refresh_is_due(void)
{
	return applier.refresh_at != 0 && GetCurrentTimestamp() >= applier.refresh_at;
}

/* The messages of a migration that is run again wait for its declarations, as they did the first time. */
static void
notice_repeats(void)
{
	if (pg_atomic_exchange_u32(&applier.slot->topology_repeated, 0) == 0)
		return;
	topology_suspect(SYMPTOM_REPEATED);
	if (refresh_is_due())
		applier.changed = applier.hold_relay = true;
}

bool
topology_is_pending(void)
{
	return applier.changed || applier.pass.has_pending || relay_reconnected();
}

bool
topology_is_applied(void)
{
	notice_repeats();
	if (!topology_is_pending() && declaration_is_changing(applier.table) && declarations_any_pending())
		applier.changed = true;
	return !topology_is_pending();
}

uint64
topology_generation(void)
{
	return applier.generation;
}

bool
topology_drops_unroutable(const char *exchange)
{
	ListCell *cell;

	foreach (cell, applier.pass.dropping)
		if (strcmp(lfirst(cell), exchange) == 0)
			return true;
	return false;
}

/* Run a transaction.  A damaged table is reported and does not hold the relay. */
static DbResult
run_transaction(void (*work)(void *pass), TopologyPass *pass)
{
	DbResult result = db_run(work, pass, "acemq: declarations");

	if (result == DB_FAILED)
	{
		ereport(WARNING, (errmsg("acemq: could not apply declarations: %s", db_failure()),
		                  errhint("Undo changes to the tables acemq.declaration and acemq.declaration_result.")));
		applier.retry_at = after_ms(RETRY_MAX_MS);
		applier.table = InvalidOid;
	}
	else if (result != DB_DONE)
		applier.locked_until = after_ms(LOCKED_RETRY_MS);
	return result;
}

static void
load_work(void *pass)
{
	applier.table = our_table_id("declaration");
	declarations_load(pass, relay_reconnected());
	/* A pause may have been committed with them, after the relay's last transaction. */
	if (fence_may_run() && ((TopologyPass *) pass)->requests != NIL)
		fence_read();
}

static void
record_work(void *pass)
{
	declarations_record(pass);
}

/* Replace the pass by what the table says now. */
static void
begin_pass(void)
{
	TopologyPass pass = {AllocSetContextCreate(applier.context, "acemq topology", ALLOCSET_SMALL_SIZES)};
	uint64 ticket = pg_atomic_read_u64(&applier.slot->topology_requested);

	pass.refresh =
	    refresh_is_due() || ticket != applier.ticket || (applier.pass.refresh && applier.pass.requests != NIL);
	/* Before the snapshot: a later commit sets it again. */
	applier.changed = false;
	if (run_transaction(load_work, &pass) != DB_DONE)
		pass = (TopologyPass){pass.context, pass.refresh};
	if (applier.locked_until != 0)
	{
		applier.changed = true;
		MemoryContextDelete(pass.context);
		return;
	}
	if (applier.pass.context != NULL)
		MemoryContextDelete(applier.pass.context);
	if (pass.has_pending)
		applier.refused_passes = 0;
	if (ticket != applier.ticket || relay_reconnected())
		link_try_now(applier.link);
	if (pass.refresh)
		applier.refresh_at = 0;
	pass.has_pending |= applier.hold_relay && pass.requests != NIL;
	applier.hold_relay = false;
	applier.pass = pass;
	applier.next = applier.losses = 0;
	applier.ticket = ticket;
	applier.connects = pg_atomic_read_u64(&applier.slot->relay.reconnects);
}

/* Record the answers, and plan another pass if something was refused. */
static void
finish_pass(void)
{
	bool refused = false;
	bool applied = false;
	ListCell *cell;

	(void) run_transaction(record_work, &applier.pass);
	if (applier.locked_until != 0)
		return;
	foreach (cell, applier.pass.requests)
	{
		const TopologyRequest *request = lfirst(cell);

		refused |= request->error != NULL && request->revision != NULL;
		applied |= request->error == NULL && !request->was_applied;
	}
	if (refused)
		applier.retry_at = after_ms(backoff_delay_ms(++applier.refused_passes, RETRY_FIRST_MS, RETRY_MAX_MS));
	applier.refresh_at = earlier_deadline(applier.refresh_at, after_ms(REFRESH_MS));
	applier.generation += applied;
	applier.pass.requests = NIL;
	applier.pass.has_pending = false;
	applier.close_at = after_ms(LINGER_MS);
}

/* While the relay cannot connect, a second attempt would only block the worker. */
static bool
may_connect(void)
{
	uint32 state = pg_atomic_read_u32(&applier.slot->state);

	return fence_may_run() &&
	       (state == ACEMQ_STATE_RELAYING || state == ACEMQ_STATE_IDLE || state == ACEMQ_STATE_BLOCKED);
}

/* Connect if it is time to.  A failure holds the relay, so acemq.status shows it. */
static bool
ensure_connection(void)
{
	TimestampTz tried_at = link_tried_at(applier.link);
	char problem[ACEMQ_ERROR_TEXT];

	if (link_conn(applier.link) != NULL || (may_connect() && link_ensure(applier.link, GetCurrentTimestamp())))
		return true;
	if (link_tried_at(applier.link) != tried_at)
	{
		snprintf(problem, sizeof(problem), "could not apply declarations: %s", link_problem(applier.link));
		acemq_slot_set_connection_error(applier.slot, problem);
	}
	return false;
}

/* Send the request, or look for its answer if it was sent. */
static BrokerRequest
poll_request(BrokerConn *conn, const TopologyRequest *request, BrokerDenial *denial)
{
	BrokerBinding binding = {request->queue, request->exchange, request->routing_key, &request->arguments,
	                         request->to_exchange};

	if (broker_request_deadline(conn) == 0 && !broker_channel_is_open(conn, CHANNEL) &&
	    !broker_open_channel(conn, CHANNEL))
		return BROKER_REQUEST_LOST;
	switch (request->method)
	{
		case TOPOLOGY_EXCHANGE:
			return broker_declare_exchange_with(conn, CHANNEL, request->exchange, request->exchange_type,
			                                    &request->arguments, denial);
		case TOPOLOGY_QUEUE:
			return broker_ensure_queue(conn, CHANNEL, request->queue, &request->arguments, denial);
		case TOPOLOGY_BIND:
			return broker_bind(conn, CHANNEL, &binding, denial);
		case TOPOLOGY_UNBIND:
			break;
	}
	return broker_unbind(conn, CHANNEL, &binding, denial);
}

/* Note the answer to the current request and go on to the next. */
static void
answered(TopologyRequest *request, const char *error)
{
	if (error != NULL)
		request->error = MemoryContextStrdup(applier.pass.context, error);
	applier.next++;
	applier.losses = 0;
}

/* Advance the current request.  False: it waits for the broker. */
static bool
apply_next(void)
{
	TopologyRequest *request = list_nth(applier.pass.requests, applier.next);
	BrokerConn *conn = link_conn(applier.link);
	BrokerDenial denial;
	BrokerRequest result = poll_request(conn, request, &denial);

	if (result == BROKER_PENDING || result == BROKER_REQUEST_BLOCKED)
		return false;
	if (result != BROKER_REQUEST_LOST)
	{
		answered(request, result == BROKER_DENIED ? denial.text : NULL);
		return true;
	}
	if (broker_blames_us(broker_lost_code(conn)) || ++applier.losses >= MAX_LOSSES)
		answered(request, broker_lost_reason(conn));
	link_drop(applier.link, NULL, false);
	return true;
}

/* Read what has arrived, and close the connection if it is no longer needed. */
static void
maintain_connection(void)
{
	BrokerConn *conn = link_conn(applier.link);
	bool lingers = applier.close_at != 0 && !expired(&applier.close_at);
	bool unused = applier.next >= list_length(applier.pass.requests);
	BrokerEvent event;

	if (conn == NULL)
		return;
	link_pump(applier.link);
	while (broker_next_event(conn, &event))
		continue;
	if (!fence_may_run() || relay_reconnected() || (unused && (!lingers || broker_is_lost(conn))))
		link_drop(applier.link, NULL, true);
}

/* Let the callers of topology_wait() go on. */
static void
release_waiters(void)
{
	if (!fence_may_run() || !OidIsValid(applier.table) ||
	    pg_atomic_read_u64(&applier.slot->topology_served) == applier.ticket)
		return;
	pg_atomic_write_u64(&applier.slot->topology_served, applier.ticket);
	ConditionVariableBroadcast(&applier.slot->progress);
}

/* A pass that is under way runs to its end first, so that constant changes cannot starve it. */
static bool
needs_new_pass(void)
{
	if (applier.pass.requests != NIL && link_conn(applier.link) != NULL)
		return false;
	return applier.changed || relay_reconnected() ||
	       applier.ticket != pg_atomic_read_u64(&applier.slot->topology_requested) ||
	       (applier.pass.requests == NIL && (expired(&applier.retry_at) || refresh_is_due()));
}

bool
topology_step(void)
{
	bool progress = false;

	maintain_connection();
	notice_repeats();
	if (applier.locked_until != 0 && !expired(&applier.locked_until))
		return false;
	if (needs_new_pass())
	{
		begin_pass();
		progress = true;
	}
	if (applier.locked_until != 0)
		return false;
	if (applier.next < list_length(applier.pass.requests) && fence_may_run() && ensure_connection())
		progress |= apply_next();
	if (applier.pass.requests != NIL && applier.next == list_length(applier.pass.requests))
	{
		finish_pass();
		progress = true;
	}
	if (applier.pass.requests == NIL)
		release_waiters();
	return progress;
}

pgsocket
topology_socket(void)
{
	return link_socket(applier.link);
}

TimestampTz
topology_next_deadline(void)
{
	bool connected = link_conn(applier.link) != NULL;

	if (applier.locked_until != 0)
		return applier.locked_until;
	/* A later step's transaction may have received the invalidation. */
	if (applier.changed && applier.pass.requests == NIL)
		return GetCurrentTimestamp();
	if (applier.pass.requests == NIL)
		return earlier_deadline(connected ? applier.close_at : applier.retry_at, applier.refresh_at);
	/* Often enough for heartbeats and for the request's timeout. */
	if (connected)
		return after_ms(LINGER_MS);
	return may_connect() ? link_next_try_at(applier.link) : 0;
}

void
topology_config_changed(void)
{
	if (link_settings_changed(applier.link))
		link_drop(applier.link, NULL, true);
	link_reread_settings(applier.link);
}

void
topology_shutdown(void)
{
	link_drop(applier.link, NULL, true);
}
