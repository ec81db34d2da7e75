/*
 * receiver.c
 *		The set of consumers, their connection, and the order of a step.
 *
 *		intake.c           one consumer: starting, consuming, stopping
 *		status.c           its state, problem and counters
 *		subscription.c     declarations before subscribing, a channel and its acknowledgements
 *		stream.c           attaching to a stream
 *		stream_cursor.c    the gaps in a stream, the messages that are passed over, and the lag
 *		identify.c         a message's fingerprint and ordering key
 *		delivery.c         its content, in memory or in a file
 *		backlog.c          order by key
 *		held.c             the keys whose messages wait in the database, with timetable.c
 *		redelivery.c       the delivery limit: when to keep messages, and when to copy them
 *		prefetch.c         keeping the order when the prefetch is lowered
 *		move.c             when it has finished the queue that it moves from
 *		pool.c             sharing the handler processes
 *
 * Those are shared with acemq-relay, which has its own version of these:
 *
 *		definitions.c      the rows of acemq.consumer
 *		consumer_store.c   transactions, durability, statistics, temporary files
 *		queue_watch.c      other databases that consume the same queue (the worker only)
 *		handler_process.c  the pipe to a handler process
 */
#include "receiver.h"

#include "config/settings.h"
#include "host/consumer_store.h"
#include "host/fence_state.h"
#include "intake.h"
#include "link/link.h"
#include "pool.h"
#include "topology/applier.h"

#include "utils/memutils.h"

#define READ_AGAIN_MS    250
#define RELEASE_PAUSE_MS 25
#define PUMP_EVERY_MS    500 /* half of the shortest heartbeat */
#define BYTES_PER_PUMP   ((Size) 1024 * 1024)
#define RECONNECT_MS     2000 /* for running handlers, when the settings of the connection have changed */
#define SHORT_LIVED_MS   5000 /* connections that are lost this soon are retried with growing delay */

static struct
{
	AcemqSlot *slot;
	MemoryContext scratch; /* reset after each delivery and each step */
	StepClock clock;
	bool leaving;
	bool alone; /* see receiver_run_alone() */

	Intake **intakes; /* first those that are defined, then those that were dropped and still drain */
	int nintakes;
	int ndefined;        /* the first ones, which have the same index in shared memory */
	bool has_read;       /* until then, the statistics of an earlier worker stay */
	bool list_changed;   /* since the stats were published */
	TimestampTz read_at; /* when to read the definitions; DT_NOEND: when they change */
	uint64 topology_seen;

	Link *link;
	int losses;               /* short-lived connections in a row */
	bool interrupted;         /* consumers were at work when the last connection, or worker, ended */
	TimestampTz resumed_at;   /* see Conditions */
	TimestampTz reconnect_by; /* 0 unless the connection has outdated settings */
} receiver;

void
receiver_init(AcemqSlot *slot)
{
	receiver.slot = slot;
	receiver.interrupted = true;
	receiver.intakes = MemoryContextAlloc(TopMemoryContext, sizeof(Intake *));
	receiver.scratch = AllocSetContextCreate(TopMemoryContext, "acemq receiver step", ALLOCSET_DEFAULT_SIZES);
	receiver.link = link_create(TopMemoryContext, slot, LINK_RECEIVER);
}

void
receiver_run_alone(void)
{
	receiver.alone = true;
}

/* Is that true of some consumer? */
static bool
any_intake(bool (*test)(const Intake *))
{
	for (int i = 0; i < receiver.nintakes; i++)
		if (test(receiver.intakes[i]))
			return true;
	return false;
}

/* ---- the set of consumers ---- */

static void
remove_intake(int index)
{
	memmove(&receiver.intakes[index], &receiver.intakes[index + 1], (--receiver.nintakes - index) * sizeof(Intake *));
}

/* Remove the intake of a definition from the list, or create one. */
static Intake *
extract_intake(const ConsumerSpec *definition)
{
	ConsumerStatsTable *table = &receiver.slot->consumers;

	for (int i = 0; i < receiver.nintakes; i++)
	{
		Intake *intake = receiver.intakes[i];

		if (memcmp(&intake_stats(intake)->id, &definition->id, UUID_LEN) == 0)
		{
			remove_intake(i);
			return intake;
		}
	}
	/* We are the only writer, so this needs no lock. */
	for (int i = 0; i < table->count; i++)
		if (memcmp(&table->entries[i].id, &definition->id, UUID_LEN) == 0)
			return intake_create(definition, &table->entries[i]);
	return intake_create(definition, NULL);
}

/* Make the list of intakes follow the definitions. */
static void
apply_definitions(const Definitions *definitions)
{
	int count = definitions->count;
	Intake **intakes = MemoryContextAlloc(TopMemoryContext, (count + receiver.nintakes) * sizeof(Intake *));

	for (int i = 0; i < count; i++)
		intakes[i] = extract_intake(&definitions->rows[i]);
	memcpy(intakes + count, receiver.intakes, receiver.nintakes * sizeof(Intake *));
	pfree(receiver.intakes);

	receiver.intakes = intakes;
	receiver.nintakes += count;
	receiver.ndefined = count;
	receiver.has_read = receiver.list_changed = true;
	receiver.interrupted &= count > 0;
	for (int i = 0; i < receiver.nintakes; i++)
		intake_define(intakes[i], i < count ? &definitions->rows[i] : NULL, &receiver.clock);
}

static void
read_again_in(int ms)
{
	receiver.read_at = TimestampTzPlusMilliseconds(receiver.clock.now, ms);
	step_again_in(&receiver.clock, ms);
}

/* Read the definitions if they have changed, or a consumer is about to start. */
static void
refresh_definitions(void)
{
	Definitions definitions;
	bool done;

	if (pg_atomic_exchange_u32(&receiver.slot->consumers.changed, 0) != 0 ||
	    (receiver.read_at == DT_NOEND && any_intake(intake_needs_definition)))
		receiver.read_at = 0;
	if (!step_reached(&receiver.clock, receiver.read_at))
		return;

	done = definitions_read(&definitions);
	if (done)
		apply_definitions(&definitions);
	receiver.read_at = DT_NOEND;
	if (done && definitions.is_releasing)
		read_again_in(RELEASE_PAUSE_MS);
	else if (!done || definitions.being_edited || definitions.awaits_release)
		read_again_in(READ_AGAIN_MS);
}

/*
 * For pool_collect().  Reading the definitions also looks after the messages that wait for a release, and
 * is repeated while there are any.  A process may have stored such a message just before it crashed.
 */
static void
take_result(void *owner, Delivery *delivery, const JobResult *result, StepClock *clock)
{
	if ((result->awaits_release || result->status == JOB_CRASHED) && receiver.read_at == DT_NOEND)
		read_again_in(READ_AGAIN_MS);
	intake_take_result(owner, delivery, result, clock);
}

/* Show what has changed. */
static void
publish_stats(void)
{
	ConsumerStatsTable *table = &receiver.slot->consumers;
	const ConsumerStats *entries[ACEMQ_MAX_CONSUMERS];

	pg_atomic_write_u32(&table->handlers, pool_size());
	for (int i = 0; i < receiver.ndefined; i++)
	{
		Intake *intake = receiver.intakes[i];

		entries[i] = intake_stats_changed(intake) || receiver.list_changed ? intake_stats(intake) : NULL;
	}
	if (receiver.has_read)
		consumer_store_publish(table, entries, receiver.ndefined, link_conn(receiver.link));
	receiver.list_changed = false;
}

/* ---- the connection ---- */

/* Was the connection made more than a moment ago? */
static bool
connection_is_old(void)
{
	return receiver.clock.now >= TimestampTzPlusMilliseconds(link_tried_at(receiver.link), SHORT_LIVED_MS);
}

/* Give up the connection; with a reason if it was lost. */
static void
disconnect(const char *reason)
{
	if (link_conn(receiver.link) == NULL)
		return;
	for (int i = 0; i < receiver.nintakes; i++)
		intake_lose_connection(receiver.intakes[i], &receiver.clock);
	link_drop(receiver.link, reason, reason == NULL);
	receiver.interrupted = reason != NULL;
	if (reason == NULL)
		return;

	if (connection_is_old())
		receiver.losses = 0;
	link_back_off(receiver.link, ++receiver.losses);
}

/* May consumers run in this database? */
static bool
may_run(void)
{
	return fence_may_run() && !receiver.leaving && receiver.reconnect_by == 0;
}

/* For any_intake(). */
static bool
is_busy(const Intake *intake)
{
	return !intake_is_idle(intake);
}

/* For any_intake(). */
static bool
holds_messages(const Intake *intake)
{
	return intake_stats(intake)->in_flight > 0;
}

/*
 * A node that is cut off from its cluster looks like one with empty queues; only
 * the relay notices.  But the relay also leaves a healthy node whose queues are
 * full, so follow it only when that causes no redelivery.
 */
static void
follow_relay(void)
{
	if (may_run() && !any_intake(holds_messages) && link_follow_relay(receiver.link))
		disconnect("the relay has moved to another node");
}

/* Leave a connection with outdated settings once the consumers have acknowledged what they have handled. */
static void
follow_settings(void)
{
	if (receiver.reconnect_by == 0 || (any_intake(is_busy) && !step_reached(&receiver.clock, receiver.reconnect_by)))
		return;
	receiver.reconnect_by = 0;
	disconnect(NULL);
	link_reread_settings(receiver.link);
}

/* Be connected while a consumer needs it.  Connecting blocks the worker, so let the relay find the broker first. */
static void
keep_connection(void)
{
	if (!any_intake(may_run() ? intake_needs_connection : is_busy))
		disconnect(NULL);
	else if (link_conn(receiver.link) == NULL && may_run() &&
	         pg_atomic_read_u32(&receiver.slot->state) != ACEMQ_STATE_DISCONNECTED)
	{
		if (link_ensure(receiver.link, receiver.clock.now))
		{
			broker_limit_deliveries(link_conn(receiver.link), BYTES_PER_PUMP);
			if (receiver.interrupted)
				receiver.resumed_at = GetCurrentTimestamp();
		}
		else if (link_has_endpoint(receiver.link))
			receiver.clock.next = Min(receiver.clock.next, link_next_try_at(receiver.link));
	}
}

/* Pass an event to the consumer whose channel it is about. */
static void
take_event(const BrokerEvent *event)
{
	Subscription *subscription = subscription_on(event->channel);

	if (subscription == NULL)
		return;
	if (event->kind == BROKER_EVENT_DELIVERY)
		intake_take_delivery(subscription, event->delivery, &receiver.clock);
	else if (event->kind == BROKER_EVENT_CHANNEL_CLOSED)
		intake_lose_subscription(subscription, psprintf("the broker closed the channel: %s", event->text),
		                         &receiver.clock);
	else if (event->kind == BROKER_EVENT_CONSUMER_CANCELLED)
		intake_lose_subscription(subscription, "the broker cancelled the subscription", &receiver.clock);
}

/* Take the queued events of the connection.  True if there were any. */
static bool
take_events(void)
{
	BrokerConn *conn = link_conn(receiver.link);
	BrokerEvent event;
	bool any = false;

	if (conn == NULL)
		return false;
	step_again_in(&receiver.clock, broker_wants_input(conn) ? PUMP_EVERY_MS : 0);
	while (broker_next_event(conn, &event))
	{
		take_event(&event);
		if (event.delivery != NULL)
			broker_delivery_free(conn, event.delivery);
		MemoryContextReset(receiver.scratch);
		any = true;
	}
	subscriptions_reuse_channels();
	if (broker_is_lost(conn))
	{
		/* A limit per user or node, unlike channel_max, shows only when it is exceeded. */
		if (broker_lost_code(conn) == BROKER_REPLY_NOT_ALLOWED && strstr(broker_lost_reason(conn), "channels") != NULL)
			subscriptions_lower_limit();
		disconnect(broker_lost_reason(conn));
		step_again_in(&receiver.clock, 0);
	}
	return any;
}

/* Why no consumer can run, or "". */
static const char *
obstacle(void)
{
	const char *problem = link_problem(receiver.link);

	if (!acemq_relay)
		return "acemq.relay is off";
	if (!fence_may_run())
		return "the database is paused; call acemq.relay_resume()";
	if (!link_has_endpoint(receiver.link) && problem[0] == '\0')
		return "acemq.url is not set";
	if (link_conn(receiver.link) != NULL)
		return "";
	if (pg_atomic_read_u32(&receiver.slot->state) == ACEMQ_STATE_DISCONNECTED)
		problem = receiver.slot->texts.connection_error;
	return psprintf("not connected to the broker%s%s", problem[0] != '\0' ? ": " : "", intake_broker_text(problem));
}

/* ---- a step ---- */

/* Results in, jobs out, acknowledgements out. */
static void
run_consumers(void)
{
	Conditions conditions = {may_run(),
	                         link_conn(receiver.link),
	                         receiver.nintakes > 0 ? obstacle() : "",
	                         receiver.resumed_at,
	                         consumer_store_lacks_standby(receiver.clock.now),
	                         !receiver.alone && topology_is_pending()};
	bool declared = topology_generation() != receiver.topology_seen;
	bool refused = false;

	pool_collect(take_result, &receiver.clock);
	for (int i = 0; i < receiver.nintakes; i++)
		intake_dispatch(receiver.intakes[i], &conditions, &receiver.clock);
	pool_send(&receiver.clock);

	for (int i = 0; i < receiver.nintakes; i++)
	{
		Intake *intake = receiver.intakes[i];

		if (declared)
			intake_try_now(intake);
		intake_advance(intake, &conditions, &receiver.clock);
		refused |= intake_take_refusal(intake);
		if (i >= receiver.ndefined && intake_is_idle(intake))
		{
			remove_intake(i--);
			pfree(intake);
		}
	}
	receiver.topology_seen = topology_generation();

	/* RabbitMQ 3 keeps a connection open after its OAuth token has expired, and refuses everything on it. */
	if (refused && connection_is_old())
		disconnect("access was refused, so the login may have expired");
}

bool
receiver_step(void)
{
	MemoryContext caller = MemoryContextSwitchTo(receiver.scratch);
	bool more;

	receiver.clock = (StepClock){.now = GetCurrentTimestamp(), .next = DT_NOEND};
	if (!receiver.leaving && (fence_state() == FENCE_OPEN || fence_state() == FENCE_PAUSED))
		refresh_definitions();
	follow_settings();
	follow_relay();
	keep_connection();
	if (link_conn(receiver.link) != NULL)
		link_pump(receiver.link);
	(void) take_events();
	run_consumers();
	/* Sending may have lost the connection. */
	more = take_events();
	publish_stats();

	MemoryContextSwitchTo(caller);
	MemoryContextReset(receiver.scratch);
	return more || receiver.clock.next <= receiver.clock.now;
}

void
receiver_config_changed(void)
{
	if (link_conn(receiver.link) == NULL || !link_settings_changed(receiver.link))
		link_reread_settings(receiver.link);
	else if (receiver.reconnect_by == 0)
		receiver.reconnect_by = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), RECONNECT_MS);
}

void
receiver_try_now(void)
{
	link_try_now(receiver.link);
}

bool
receiver_leave(void)
{
	receiver.leaving = true;
	return any_intake(is_busy);
}

void
receiver_shutdown(void)
{
	disconnect(NULL);
}

bool
receiver_is_subscribed(const pg_uuid_t *consumer)
{
	for (int i = 0; i < receiver.nintakes; i++)
		if (memcmp(&intake_stats(receiver.intakes[i])->id, consumer, UUID_LEN) == 0)
			return intake_is_subscribed(receiver.intakes[i]);
	return false;
}

pgsocket
receiver_socket(void)
{
	return link_socket(receiver.link);
}

TimestampTz
receiver_next_deadline(void)
{
	return receiver.clock.next;
}
