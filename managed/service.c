/*
 * service.c
 *		The event loop of acemq-relay, and its heartbeat.
 *
 * The link and the scheduler write what they see into an AcemqSlot.  Here that
 * is private memory, and the heartbeat copies it into the database.  The
 * heartbeat also renews the leases and learns of a pause or a fence.
 */
#include "service.h"

#include <poll.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

#include "miscadmin.h"

#include "base/error_texts.h"
#include "base/liveness.h"
#include "base/uuid.h"
#include "config/settings.h"
#include "consumer/consumers.h"
#include "db/database.h"
#include "db/fence.h"
#include "endpoint/endpoint_http.h"
#include "link/send_log.h"
#include "processes.h"
#include "receiver/receiver.h"
#include "scheduler/scheduler.h"
#include "send/outbox_watch.h"
#include "send/sender.h"
#include "takeover.h"
#include "topology/declarations.h"
#include "topology/queues.h"

/* The heartbeat follows the poll interval within these limits.  acemq._best_relay() may miss it after 2 s. */
#define HEARTBEAT_MS     1000
#define HEARTBEAT_MAX_MS 1900
#define PURGE_EVERY_MS   10000
/* What holds up sending for so long is reported. */
#define STUCK_MS 3000
/* After SIGTERM, confirms are awaited for so long. */
#define DRAIN_MS      5000
#define PROBES        (BROKER_MAX_CHANNEL - BROKER_CHANNEL_MAIN)
#define LOGIN_FRESH_S 5
#define FIXED_SOCKETS 5

/* The result of acemq._relay_heartbeat(). */
enum
{
	COL_FENCED,
	COL_PAUSED,
	COL_DATABASE,
	COL_BOOKMARK,
	COL_LASTING_BOOKMARK,
	COL_RENEWED,
	COL_STALL,
	COL_GONE_BACK
};

static volatile sig_atomic_t stopping;
static AcemqSlot slot;
static SenderOptions relay = {.slot = &slot};

static struct
{
	bool sends;
	bool accepted; /* the last heartbeat succeeded */
	int heartbeat_ms;
	TimestampTz heartbeat_at;
	TimestampTz purge_at;
	char *bookmark; /* where claims start; only the database reads it */
	char *lasting_bookmark;
	TimestampTz bookmark_at;
} service;

/* ---- heartbeat ---- */

static void
add_pair(StringInfo pairs, const char *name, const char *value)
{
	if (value[0] == '\0')
		return;
	array_add_text(pairs, name);
	array_add_text(pairs, value);
}

/* Names and values, as jsonb_object() takes them. */
static const char *
counters(void)
{
	StringInfo pairs = array_create();

	for (const SlotCounter *counter = slot_counters; counter->name != NULL; counter++)
		add_pair(pairs, counter->name, psprintf(UINT64_FORMAT, pg_atomic_read_u64(slot_counter(&slot, counter))));
	return pairs->data;
}

/* Of the connection, a message or the database. */
static const char *
last_error(void)
{
	TimestampTz at;
	const char *database = database_last_problem(&at);

	if (link_problem(relay.link)[0] != '\0' || slot.texts.connection_error_at > Max(at, slot.texts.last_error_at))
		return slot.texts.connection_error;
	return at > slot.texts.last_error_at ? database : slot.texts.last_error;
}

/* What keeps a connected relay from sending, or "". */
static const char *
obstacle(void)
{
	TimestampTz since = sender_stuck_since();
	TimestampTz failed_at;
	const char *database = database_last_problem(&failed_at);

	if (since == 0 || Max(since, topology_planned_wait_at()) > after_ms(-STUCK_MS))
		return "";
	return failed_at > since ? psprintf("database: %s", database) : topology_obstacle();
}

/* The other columns of acemq.status, and facts for the doctor. */
static const char *
status(const char *state)
{
	static const int percentiles[] = {50, 95, 99};
	const char *unconfirmed = sender_unconfirmed(STUCK_MS);
	StringInfo pairs = array_create();

	add_pair(pairs, "state", state);
	add_pair(pairs, "broker", slot.texts.broker);
	add_pair(pairs, "vhost", link_conn(relay.link) != NULL ? broker_vhost_identity(link_conn(relay.link)) : "");
	add_pair(pairs, "in_flight", psprintf("%d", publisher_in_flight(relay.publisher)));
	add_pair(pairs, "last_error", last_error());
	add_pair(pairs, "obstacle", obstacle());
	add_pair(pairs, "unconfirmed", unconfirmed != NULL ? unconfirmed : "");
	add_pair(pairs, "scheduler", acemq_scheduler_state_name(pg_atomic_read_u32(&slot.scheduler.scheduler_state)));
	add_pair(pairs, "scheduler_problem", slot.texts.scheduler_problem);
	add_pair(pairs, "ladder_problems", psprintf("%u", pg_atomic_read_u32(&slot.scheduler.ladder_problems)));
	for (int chore = 0; chore < CHORES; chore++)
		add_pair(pairs, chore_facts[chore], slot.texts.chore_errors[chore]);
	for (int i = 0; i < lengthof(percentiles); i++)
	{
		double lag = acemq_slot_lag_quantile(&slot, percentiles[i] / 100.0);

		add_pair(pairs, psprintf("lag_p%d", percentiles[i]), lag >= 0 ? psprintf("%g", lag) : "");
	}
	return pairs->data;
}

static AcemqState
current_state(void)
{
	if (link_conn(relay.link) == NULL)
		return link_tried_at(relay.link) == 0 ? ACEMQ_STATE_STARTING : ACEMQ_STATE_DISCONNECTED;
	if (!link_takes_messages(relay.link))
		return ACEMQ_STATE_BLOCKED;
	return sender_count() > 0 ? ACEMQ_STATE_RELAYING : ACEMQ_STATE_IDLE;
}

/* Only a part of it is valid after a failed call: a crash of the server can set ids back. */
static const char *
bookmark(void)
{
	TimestampTz failed_at;

	(void) database_last_problem(&failed_at);
	return service.bookmark_at > failed_at ? service.bookmark : service.lasting_bookmark;
}

/* Without a state nothing is recorded. */
static void
heartbeat(const char *state)
{
	const char *values[] = {OLDEST_SCHEMA, relay.name, relay.lease, sender_ids(), state ? status(state) : NULL,
	                        counters(),    bookmark()};
	TimestampTz renewed_until = after_ms(relay.lease_ms / 2);
	FenceState before = fence_state();
	PGresult *result;

	/* It has to get through while other calls keep failing, to report just that. */
	database_try_now();
	result = database_call("SELECT *" NO_FLUSH " FROM acemq._relay_heartbeat($1, $2, $3, $4, $5, $6, $7)",
	                       lengthof(values), values);
	declarations_forget_drops();
	service.heartbeat_at = after_ms(service.heartbeat_ms);
	service.accepted = result != NULL;
	if (result == NULL)
		return;
	fence_note(result_int(result, 0, COL_FENCED, true)   ? FENCE_COPY
	           : result_int(result, 0, COL_PAUSED, true) ? FENCE_PAUSED
	                                                     : FENCE_OPEN);
	MyDatabaseId = (Oid) result_int(result, 0, COL_DATABASE, 0); /* for the connections' names */
	sender_renewed(result_int(result, 0, COL_RENEWED, false) ? renewed_until : 0);
	if (!PQgetisnull(result, 0, COL_STALL) && link_takes_messages(relay.link))
		send_log_stall(&slot, PQgetvalue(result, 0, COL_STALL));
	free(service.bookmark);
	service.bookmark = strdup(PQgetvalue(result, 0, COL_BOOKMARK));
	free(service.lasting_bookmark);
	service.lasting_bookmark = strdup(PQgetvalue(result, 0, COL_LASTING_BOOKMARK));
	service.bookmark_at = GetCurrentTimestamp();
	if (fence_state() != before && !PQgetisnull(result, 0, COL_GONE_BACK))
		log_line("the database has gone back by %s, as after the restore of a backup.  "
		         "See docs/operating/backups.md#resume-an-old-backup",
		         PQgetvalue(result, 0, COL_GONE_BACK));
	PQclear(result);
	if (fence_state() != before && fence_state() != FENCE_OPEN)
		log_line("%s, so nothing is sent until acemq.relay_resume() is called",
		         fence_state() == FENCE_COPY ? "this database is a copy of another one" : "relaying is paused");
}

/* ---- the loop ---- */

/* One batch.  While more has expired, purging takes a fifth of the time.  Its position has the errors. */
static void
purge(void)
{
	TimestampTz began = GetCurrentTimestamp();
	PGresult *result = database_call(
	    "SELECT more, pg_catalog.jsonb_path_query_first("
	    "nullif(pg_catalog.current_setting('acemq_relay.purge', true), '')::jsonb, '$.*.error') ->> 0,"
	    " pg_catalog.current_setting('acemq_relay.watch_error', true)" NO_FLUSH " FROM acemq._relay_purge() more",
	    0, NULL);
	bool more = result != NULL && result_int(result, 0, 0, false);

	if (result != NULL)
	{
		acemq_slot_set_chore_error(&slot, CHORE_PURGE, PQgetvalue(result, 0, 1));
		acemq_slot_set_chore_error(&slot, CHORE_WATCH_VIEWS, PQgetvalue(result, 0, 2));
	}
	service.purge_at = after_ms(more ? 4 * (GetCurrentTimestamp() - began) / 1000 : PURGE_EVERY_MS);
	PQclear(result);
}

/* True: there is more to do at once. */
static bool
send_step(void)
{
	bool active;
	bool more;

	if (GetCurrentTimestamp() >= service.heartbeat_at)
		heartbeat(acemq_state_name(current_state()));
	active = service.accepted && fence_state() == FENCE_OPEN && !stopping;
	if (fence_state() == FENCE_COPY)
		publisher_hang_up(relay.publisher, NULL);
	if (active && link_conn(relay.link) == NULL && link_ensure(relay.link, GetCurrentTimestamp()))
	{
		scheduler_try_now();
		receiver_try_now();
		service.heartbeat_at = GetCurrentTimestamp();
	}
	if (service.accepted && fence_state() != FENCE_COPY && !stopping && GetCurrentTimestamp() >= service.purge_at)
		purge();
	/* Each of the broker connections can take its whole timeout to fail. */
	liveness_beat();
	more = scheduler_step();
	liveness_beat();
	more |= sender_step(active, bookmark());
	pg_atomic_write_u32(&slot.state, current_state());
	queues_step(active && link_conn(relay.link) != NULL);
	liveness_beat();
	if (active)
		return topology_step() || more;
	topology_shutdown();
	return more;
}

/* The same for the consumers.  Without a heartbeat, their poll tells of a pause or a fence. */
static bool
consume_step(void)
{
	if ((!service.sends || fence_state() != FENCE_UNKNOWN) && takeover_step())
	{
		if (!service.sends)
			fence_note(consumers_setup()->fence);
		else if (consumers_setup()->declaring)
			declarations_note_pending();
	}
	liveness_beat();
	return receiver_step();
}

/* Retries have no deadline of their own: the heartbeat comes often enough. */
static void
wait_for_work(void)
{
	struct pollfd sockets[FIXED_SOCKETS + PROCESS_SOCKETS] = {
	    {link_socket(relay.link), publisher_wants_write(relay.publisher) ? POLLIN | POLLOUT : POLLIN},
	    {scheduler_socket(), scheduler_wants_write() ? POLLIN | POLLOUT : POLLIN},
	    {topology_socket(), POLLIN},
	    {receiver_socket(), POLLIN},
	    {outbox_watch_socket(), POLLIN}};
	TimestampTz until = earlier_deadline(receiver_next_deadline(), consumers_next_deadline());

	if (service.sends)
	{
		until = earlier_deadline(until, earlier_deadline(sender_next_deadline(), scheduler_next_deadline()));
		until =
		    earlier_deadline(until, earlier_deadline(service.heartbeat_at, publisher_next_deadline(relay.publisher)));
		until = earlier_deadline(until, queues_next_deadline());
	}
	if (!MyLatch->is_set)
		processes_poll(sockets, FIXED_SOCKETS,
		               (int) Min(Max(until - GetCurrentTimestamp() + 999, 0) / 1000, HEARTBEAT_MS));
	ResetLatch(MyLatch);
}

static void
handle_stop(int number)
{
	stopping = true;
	database_hurry();
	SetLatch(MyLatch);
}

static void
service_init(void)
{
	char host[256] = "";
	char unique[UUID_TEXT_LEN + 1];

	(void) signal(SIGPIPE, SIG_IGN);
	(void) gethostname(host, sizeof(host) - 1);
	uuid_v4(unique);
	relay.name = psprintf("%s/%.13s", host, unique);
	broker_process_init();
	relay.link = link_create(TopMemoryContext, &slot, LINK_RELAY);
	relay.publisher = publisher_create(relay.link, PROBES, LOGIN_FRESH_S);
}

static bool
is_settled(void)
{
	return sender_count() == 0 && scheduler_socket() == PGINVALID_SOCKET;
}

static void
iterate(void)
{
	bool more;

	liveness_beat();
	outbox_watch_step();
	more = service.sends && send_step();
	more |= consume_step();
	more |= processes_step();
	outbox_watch_step(); /* after the last call to the database */
	if (!more && !(stopping && is_settled() && !receiver_leave()))
		wait_for_work();
	MemoryContextReset(CurrentMemoryContext);
}

/*
 * Let running calls finish, which their timeouts bound.  Await the confirms, report
 * them and release the rest, so that a successor neither waits nor repeats anything.
 */
static bool
stop(void)
{
	TimestampTz deadline = after_ms(DRAIN_MS);

	acemq_scheduler = false;
	while (receiver_leave() || (!is_settled() && GetCurrentTimestamp() < deadline))
		iterate();
	receiver_shutdown();
	consumers_shutdown();
	publisher_hang_up(relay.publisher, NULL);
	if (service.sends)
		(void) sender_step(false, NULL);
	scheduler_shutdown();
	topology_shutdown();
	poller_stop();
	if (service.sends)
		heartbeat("stopped");
	database_close();
	if (sender_count() > 0)
		log_line("could not report %d messages; they are sent again when their lease ends", sender_count());
	log_line("stopped");
	return sender_count() == 0;
}

bool
service_run(bool sends, int poll_ms, int lease_ms, bool wants_hints)
{
	/* A second signal ends the program at once. */
	struct sigaction action = {.sa_handler = handle_stop, .sa_flags = SA_RESTART | SA_RESETHAND};
	struct rlimit files;

	sigaction(SIGTERM, &action, NULL);
	sigaction(SIGINT, &action, NULL);
	/* There is nothing to reload: password and certificate files are read at each connect. */
	(void) signal(SIGHUP, SIG_IGN);
	liveness_init();
	service_init();
	service.heartbeat_ms = Min(Min(Max(poll_ms, HEARTBEAT_MS), HEARTBEAT_MAX_MS), lease_ms / 4);
	relay.lease = psprintf("%d ms", lease_ms);
	relay.lease_ms = lease_ms;
	relay.poll_ms = poll_ms;
	sender_init(&relay);
	outbox_watch_init(poll_ms, wants_hints);
	topology_init(TopMemoryContext, &slot);
	scheduler_init(&slot);
	poller_init(&slot);
	consumers_init(&slot, relay.name, lease_ms, service.heartbeat_ms, !sends);
	if (http_is_configured())
		consumers_serve_endpoints(http_sharing_problem());
	receiver_init(&slot);
	database_on_wait(takeover_give_way_if_due);
	service.sends = sends;
	if (!sends)
		receiver_run_alone();
	/* Each delivery that waits in a temporary file has a descriptor. */
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		(void) setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
	log_line("version " ACEMQ_VERSION " starts as \"%s\"", relay.name);

	MemoryContextSwitchTo(AllocSetContextCreate(TopMemoryContext, "iteration", ALLOCSET_DEFAULT_SIZES));
	while (!stopping)
	{
		iterate();
		/* Every deadline would be late by as much.  The service manager starts us again. */
		if (Max(service.heartbeat_at, consumers_next_deadline()) > after_ms(lease_ms + HEARTBEAT_MAX_MS))
			elog(FATAL, "the clock was set back");
	}
	return stop();
}

/*
 * Why `check` tests the login for `consume` and not for `run`, or NULL.  Beside the extension's worker, that command
 * serves only endpoints.  The setting acemq.relay counts only where the server has preloaded the library, which is
 * the only way for acemq.max_databases to be defined.
 */
static const char *
why_only_consumes(void)
{
	PGresult *result = database_call(
	    "SELECT pg_catalog.bool_or(proname = '_consume_definitions'), pg_catalog.bool_or(proname = '_relay_heartbeat'),"
	    " EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'acemq')"
	    " AND EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'acemq.max_databases')"
	    " AND pg_catalog.current_setting('acemq.relay', true) = 'on'"
	    " FROM pg_catalog.pg_proc WHERE proname IN ('_consume_definitions', '_relay_heartbeat')"
	    " AND pronamespace = pg_catalog.to_regnamespace('acemq') AND pg_catalog.has_function_privilege(oid, 'EXECUTE')",
	    0, NULL);
	bool role_consumes = result != NULL && result_int(result, 0, 0, false);
	bool role_sends = result != NULL && result_int(result, 0, 1, false);
	bool worker_sends = result != NULL && result_int(result, 0, 2, false);

	PQclear(result);
	if (role_consumes && !role_sends)
		return "this role may not send the outbox with \"run\"";
	if (role_consumes && worker_sends && http_is_configured())
		return "the extension's worker sends the outbox";
	return NULL;
}

/* What heartbeat() tests, for such a login.  It takes no leases. */
static bool
may_consume(void)
{
	const char *values[] = {OLDEST_SCHEMA, relay.name};
	PGresult *result = database_call("SELECT (string_to_array(installed, '.'))[1:2]::int[] <"
	                                 " (string_to_array($1, '.'))[1:2]::int[], installed,"
	                                 " acemq._consume_definitions($2, '0', 'release') -> 'fenced' = 'true'"
	                                 " FROM substring(acemq.version() FROM 'SQL ([^ ]+)') installed",
	                                 lengthof(values), values);
	bool fine = false;

	if (result == NULL)
		return false;
	if (result_int(result, 0, 0, false))
		log_line(PROGRAM_NAME " " ACEMQ_VERSION " " ERROR_TEXT_OLD_SCHEMA " %s.  Run \"" PROGRAM_NAME
		                      " sql | psql\" as the database's owner.",
		         PQgetvalue(result, 0, 1));
	else if (result_int(result, 0, 2, false))
		log_line("this database is a copy of another one, so nothing is consumed until acemq.relay_resume() is called");
	else
		fine = true;
	PQclear(result);
	return fine;
}

bool
service_check(void)
{
	BrokerEndpoint *endpoints;
	const char *problem;
	bool connected = false;
	const char *only_consumes;

	service_init();
	only_consumes = why_only_consumes();
	if (only_consumes != NULL)
		service.accepted = may_consume();
	else
		heartbeat(NULL);
	database_close();
	if (fence_state() == FENCE_COPY)
		return false;
	for (int left = broker_url_parse(acemq_url, &endpoints, &problem); left > 0 && !connected; left--)
		connected = link_ensure(relay.link, DT_NOEND);
	link_drop(relay.link, NULL, true);
	if (service.accepted && connected)
		log_line("database, schema version and broker are fine%s",
		         only_consumes != NULL ? psprintf(" for \"" PROGRAM_NAME " consume\"; %s", only_consumes) : "");
	return service.accepted && connected;
}
