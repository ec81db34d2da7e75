/*
 * intake.c
 *		One consumer at work in the receiver: starting, consuming, stopping.
 *
 * A consumer goes through the phases below in order.  Whatever interrupts it (a
 * pause, a new definition, a problem, a lost connection) leads to DRAINING and
 * from there to IDLE.  So it subscribes only when it is able to work, and never
 * while a handler still runs a message of an earlier subscription.
 */
#include "intake.h"

#include "backlog.h"
#include "base/backoff.h"
#include "base/server_text.h"
#include "config/guc.h"
#include "config/link_options.h"
#include "identify.h"
#include "jobs/crashes.h"
#include "stream.h"
#include "topology/applier.h"

#include "mb/pg_wchar.h"
#include "utils/memutils.h"

#define RETRY_FIRST_MS    250
#define RETRY_MAX_MS      5000
#define DRAIN_TIMEOUT_MS  20000 /* for a standby; a running handler is bounded by its own timeout */
#define REPORT_AFTER_MS   5000  /* a wait this long is shown as a problem */
#define HUNG_QUEUE_MS     60000
#define RECOVERY_MS       3000
#define MIN_RIVAL_WAIT_MS 10000

/* With several processes, each is sent about this much work ahead, so that slow jobs are spread evenly. */
#define WORK_AHEAD_US 10000

/* This much of a consumer's backlog stays in memory even if others have used up the budget. */
#define RESERVED_BYTES ((Size) 64 * 1024)

typedef enum Phase
{
	PHASE_IDLE,
	PHASE_REREADING, /* its role and its stream position may have changed */
	PHASE_PREFLIGHT,
	PHASE_CHECKING, /* a handler process runs JOB_CHECK */
	PHASE_SUBSCRIBING,
	PHASE_CONSUMING,
	PHASE_DRAINING
} Phase;

struct Intake
{
	ConsumerSpec definition;
	bool dropped;
	Phase phase;
	TimestampTz phase_since;

	char stop_reason[CONSUMER_TEXT]; /* "" unless it is stopped */
	int failures;                    /* since it last worked */
	TimestampTz retry_at;            /* no start and no dispatch before this */
	bool requeued;                   /* it gave its messages back for a JOB_STOP, and has finished none since */
	TimestampTz rivals_since;        /* see must_wait_for_rivals(); 0: it is not waiting */

	bool refused; /* by the broker, for the first time; see intake_take_refusal() */

	Preflight preflight;
	Delivery *check;
	Backlog *backlog;
	Borrower borrower;
	int64 typical_us; /* moving average of the duration of a job */
	int nsubscriptions;
	Subscription *subscriptions[ACEMQ_MAX_HANDLERS];
	bool attaching; /* a stream reader that has not got its first message */

	ConsumerStats stats;
	bool stats_changed;
};

/* ---- changing phase ---- */

/* The next step acts on the new phase. */
static void
enter(Intake *intake, Phase phase, StepClock *clock)
{
	intake->phase = phase;
	intake->phase_since = clock->now;
	step_again_in(clock, 0);
}

/* Start no more jobs.  advance_draining() does the rest. */
static void
drain(Intake *intake, StepClock *clock)
{
	if (intake->phase == PHASE_IDLE || intake->phase == PHASE_DRAINING)
		return;
	pool_withdraw(&intake->borrower);
	for (int i = 0; i < intake->nsubscriptions; i++)
		subscription_cancel(intake->subscriptions[i]);
	enter(intake, PHASE_DRAINING, clock);
}

/* Delay the next try, longer each time. */
static void
back_off(Intake *intake, StepClock *clock)
{
	intake->failures = Min(intake->failures + 1, 10);
	intake->retry_at =
	    TimestampTzPlusMilliseconds(clock->now, backoff_delay_ms(intake->failures, RETRY_FIRST_MS, RETRY_MAX_MS));
}

/* Give up the subscriptions and start again later.  Without a reason, it is not shown as stopped. */
static void
stop(Intake *intake, const char *reason, StepClock *clock)
{
	copy_clipped(intake->stop_reason, sizeof(intake->stop_reason), reason);
	back_off(intake, clock);
	drain(intake, clock);
}

/* Should it be consuming, as far as its definition says? */
static bool
is_enabled(const Intake *intake)
{
	return !intake->dropped && !intake->definition.paused && !intake->definition.halted;
}

/* ---- definition ---- */

Intake *
intake_create(const ConsumerSpec *definition, const ConsumerStats *inherited)
{
	Intake *intake = MemoryContextAllocZero(TopMemoryContext, sizeof(Intake));

	crashes_open();
	if (inherited != NULL)
		intake->stats = *inherited;
	else
		intake->stats.state_since = GetCurrentTimestamp();
	intake->stats.id = definition->id;
	intake->definition = *definition;
	return intake;
}

void
intake_define(Intake *intake, const ConsumerSpec *definition, StepClock *clock)
{
	intake->dropped = definition == NULL;
	if (definition == NULL || definition->shape != intake->definition.shape)
		drain(intake, clock);
	if (definition == NULL)
		return;

	if (definition->generation != intake->definition.generation || definition->shape != intake->definition.shape)
	{
		intake->retry_at = 0;
		intake->failures = 0;
		intake->requeued = false;
		intake->stop_reason[0] = '\0';
	}
	intake->definition = *definition;
	strlcpy(intake->stats.name, definition->name, sizeof(intake->stats.name));
	strlcpy(intake->stats.queue, definition->queue, sizeof(intake->stats.queue));

	if (intake->phase == PHASE_REREADING && definition->problem[0] != '\0')
		stop(intake, definition->problem, clock);
	else if (intake->phase == PHASE_REREADING)
	{
		preflight_begin(&intake->preflight, definition->wire_queue);
		enter(intake, PHASE_PREFLIGHT, clock);
	}
}

bool
intake_needs_definition(const Intake *intake)
{
	return intake->phase == PHASE_REREADING;
}

bool
intake_needs_connection(const Intake *intake)
{
	return is_enabled(intake) || !intake_is_idle(intake);
}

bool
intake_is_idle(const Intake *intake)
{
	return intake->phase == PHASE_IDLE;
}

void
intake_try_now(Intake *intake)
{
	if (intake->retry_at != DT_NOEND)
		intake->retry_at = 0;
}

/* ---- events ---- */

char *
intake_broker_text(const char *utf8)
{
	char *text = pstrdup(utf8);

	if (server_text_encoding() != PG_UTF8)
		server_text_mask(text);
	return text;
}

/* A job of this consumer, without a message. */
static JobHeader
new_job(const Intake *intake, JobKind kind)
{
	return (JobHeader){.kind = kind,
	                   .consumer = intake->definition.id,
	                   .stream_offset = -1,
	                   .stream_epoch = intake->definition.position.epoch};
}

/* Examine the first message from a stream.  True if it is to be handled. */
static bool
attach_to_stream(Intake *intake, Delivery *delivery, StepClock *clock)
{
	const StreamPosition *position = &intake->definition.position;
	const char *problem = stream_check_first(position, &delivery->job);

	intake->attaching = false;
	if (problem != NULL)
	{
		stop(intake, problem, clock);
		intake->retry_at = DT_NOEND;
	}
	else if (!stream_pin_start(position, &delivery->job))
		stop(intake, "", clock);
	else if (delivery->job.stream_offset == position->handled)
		subscription_finish(delivery, clock);
	else
		return true;
	return false;
}

void
intake_take_delivery(Subscription *subscription, const BrokerDelivery *message, StepClock *clock)
{
	Intake *intake = subscription_owner(subscription);
	JobHeader job = new_job(intake, JOB_HANDLE);
	Size bytes = backlog_bytes(intake->backlog) + message->properties.len + message->body_len;
	Delivery *delivery;

	identify_message(&intake->definition, message, &job);
	delivery = delivery_create(&job, message, bytes > RESERVED_BYTES);
	subscription_add(subscription, delivery);

	if (intake->phase == PHASE_DRAINING)
		return;
	if (message->state != BROKER_DELIVERY_WHOLE)
		stop(intake, "a message is too large for the worker's memory", clock);
	else if (!intake->attaching || attach_to_stream(intake, delivery, clock))
		backlog_add(intake->backlog, delivery, identify_ordering_key(&intake->definition, message));
}

/* Show an error as the consumer's last one. */
static void
note_error(Intake *intake, const char *error, StepClock *clock)
{
	copy_clipped(intake->stats.last_error, sizeof(intake->stats.last_error), error);
	intake->stats.last_error_at = clock->now;
	intake->stats_changed = true;
}

/* Count an attempt, which also shows that the consumer works. */
static void
count_attempt(Intake *intake, const JobResult *result)
{
	ConsumerCounters *counters = &intake->stats.counters;

	counters->outcomes[result->outcome]++;
	counters->duration_us[result->outcome] += result->duration_us;
	counters->attempts += result->attempt;
	counters->unkeyed += result->unkeyed;
	counters->answered += result->answered;
	counters->unanswerable += result->unanswerable;
	intake->typical_us += (result->duration_us - intake->typical_us) / 8;

	if (intake->phase == PHASE_CONSUMING)
	{
		intake->failures = 0;
		intake->requeued = false;
		intake->stop_reason[0] = '\0';
	}
}

/*
 * A handler process cannot work.  If the check passes and messages still fail,
 * as on a full disk, keep them: every requeue may count towards the queue's
 * delivery limit.
 */
static void
take_stop(Intake *intake, const JobResult *result, StepClock *clock)
{
	intake->stats.counters.set_aside_failed += result->set_aside_failed;
	if (intake->phase == PHASE_DRAINING)
		return;
	if (intake->phase == PHASE_CONSUMING && intake->requeued)
	{
		copy_clipped(intake->stop_reason, sizeof(intake->stop_reason), result->error);
		back_off(intake, clock);
		pool_withdraw(&intake->borrower);
		return;
	}
	intake->requeued |= intake->phase == PHASE_CONSUMING;
	stop(intake, result->error, clock);
}

/* A job is done: the check, or a message. */
static void
take_done(Intake *intake, Delivery *delivery, const JobResult *result, StepClock *clock)
{
	backlog_remove(intake->backlog, delivery);
	if (delivery != intake->check)
	{
		count_attempt(intake, result);
		crashes_forget(delivery->job.fingerprint);
		subscription_finish(delivery, clock);
	}
	else if (intake->phase == PHASE_CHECKING)
		enter(intake, PHASE_SUBSCRIBING, clock);
}

void
intake_take_result(void *owner, Delivery *delivery, const JobResult *result, StepClock *clock)
{
	Intake *intake = owner;
	TimestampTz not_before = 0;

	intake->stats_changed = true;
	if (result->status != JOB_NOT_RUN && result->error[0] != '\0')
		note_error(intake, result->error, clock);

	switch (result->status)
	{
		case JOB_DONE:
			take_done(intake, delivery, result, clock);
			return;
		case JOB_RETRY:
			count_attempt(intake, result);
			delivery->job.retries += result->outcome == CONSUME_RETRIED;
			not_before = GetCurrentTimestamp() + result->delay_us;
			break;
		case JOB_STOP:
			take_stop(intake, result, clock);
			break;
		case JOB_HALT:
			/* The next start finds the reason in the table. */
			crashes_forget(delivery->job.fingerprint);
			drain(intake, clock);
			break;
		case JOB_CRASHED:
			intake->stats.counters.crashes++;
			delivery->job.redelivered = true;
			if (delivery->job.kind == JOB_HANDLE)
				crashes_add(delivery->job.fingerprint);
			else
				take_stop(intake, result, clock);
			break;
		case JOB_NOT_RUN:
			delivery->job.repeats += result->repeated;
			break;
	}
	backlog_put_back(intake->backlog, delivery, not_before);
}

void
intake_lose_subscription(Subscription *subscription, const char *reason, StepClock *clock)
{
	Intake *intake = subscription_owner(subscription);

	topology_suspect(SYMPTOM_NO_QUEUE);
	subscription_abandon(subscription);
	note_error(intake, intake_broker_text(reason), clock);
	if (intake->phase != PHASE_DRAINING)
		stop(intake, intake->stats.last_error, clock);
}

void
intake_lose_connection(Intake *intake, StepClock *clock)
{
	for (int i = 0; i < intake->nsubscriptions; i++)
		subscription_abandon(intake->subscriptions[i]);
	drain(intake, clock);
}

/* ---- phases ---- */

/*
 * A restarted broker accepts connections before its quorum queues have recovered.
 * Until then a queue reports an old state, and a subscription gets ahead of the
 * return of the messages that we held.  AMQP has no request that waits for the
 * recovery without taking a message, so an ordered consumer allows it some time.
 */
static bool
may_start(const Intake *intake, const Conditions *conditions, StepClock *clock)
{
	if (!conditions->may_run || conditions->conn == NULL || !is_enabled(intake) ||
	    !step_reached(clock, intake->retry_at))
		return false;
	return intake->definition.ordered_by == NULL || step_elapsed(clock, conditions->resumed_at, RECOVERY_MS);
}

/*
 * The broker may not have noticed yet that our previous connection is dead.  It
 * would then send us the messages behind those that it still holds for that
 * connection.  So an ordered consumer waits for other consumers of its queue to
 * go, until missed heartbeats would have removed a dead one.
 */
static bool
must_wait_for_rivals(Intake *intake, StepClock *clock)
{
	if (intake->definition.ordered_by != NULL &&
	    (intake->preflight.doubtful || intake->preflight.consumers > subscriptions_to(intake->preflight.queue)))
	{
		if (intake->rivals_since == 0)
			intake->rivals_since = clock->now;
		if (!step_elapsed(clock, intake->rivals_since, Max(link_heartbeat_s() * INT64CONST(3000), MIN_RIVAL_WAIT_MS)))
			return true;
	}
	intake->rivals_since = 0;
	return false;
}

/* A request to the broker has failed: with a denial, or with the connection. */
static void
fail_to_start(Intake *intake, BrokerConn *conn, const BrokerDenial *denial, StepClock *clock)
{
	const char *reason = intake_broker_text(denial->text);
	bool timed_out = broker_is_lost(conn) &&
	                 TimestampDifferenceExceeds(intake->phase_since, GetCurrentTimestamp(), acemq_io_timeout);

	if (denial->code == BROKER_REPLY_NOT_FOUND)
		topology_suspect(SYMPTOM_NO_QUEUE);
	intake->refused = denial->code == BROKER_REPLY_ACCESS_REFUSED && strcmp(reason, intake->stop_reason) != 0;
	stop(intake, timed_out ? "its queue does not answer" : reason, clock);

	/* Each try costs the other consumers their connection. */
	if (timed_out && intake->failures > 1)
		intake->retry_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), HUNG_QUEUE_MS);
}

bool
intake_take_refusal(Intake *intake)
{
	bool refused = intake->refused;

	intake->refused = false;
	return refused;
}

/* Have a handler process find out whether the consumer can work. */
static void
begin_check(Intake *intake, StepClock *clock)
{
	static const BrokerDelivery nothing = {.exchange = "", .routing_key = ""};
	JobHeader job = new_job(intake, JOB_CHECK);

	intake->borrower =
	    (Borrower){.owner = intake, .role = intake->definition.role, .max_processes = intake->definition.concurrency};
	intake->typical_us = WORK_AHEAD_US;
	intake->backlog = backlog_create();
	intake->check = delivery_create(&job, &nothing, false);
	backlog_add(intake->backlog, intake->check, BACKLOG_NO_KEY);
	enter(intake, PHASE_CHECKING, clock);
}

/* Go on with the preflight, once the queues that were declared in SQL exist. */
static void
advance_preflight(Intake *intake, BrokerConn *conn, StepClock *clock)
{
	BrokerDenial denial;

	if (topology_is_pending() && !preflight_is_running(&intake->preflight))
		return;
	switch (preflight_continue(&intake->preflight, conn, &denial))
	{
		case BROKER_DONE:
			if (must_wait_for_rivals(intake, clock))
				stop(intake, "", clock);
			else
				begin_check(intake, clock);
			break;
		case BROKER_DENIED:
			fail_to_start(intake, conn, &denial, clock);
			break;
		case BROKER_REQUEST_LOST:
			fail_to_start(intake, conn, &(BrokerDenial){0}, clock);
			break;
		case BROKER_REQUEST_BLOCKED:
		case BROKER_PENDING:
			break;
	}
}

/* Open one more subscription. */
static void
advance_subscribing(Intake *intake, BrokerConn *conn, StepClock *clock)
{
	const ConsumerSpec *definition = &intake->definition;
	JobHeader job = new_job(intake, JOB_CHECK);
	WireTable arguments = {0};
	BrokerDenial denial = {0};
	Subscription *subscription = NULL;

	if (definition->is_stream)
		stream_add_offset(&definition->position, &arguments);
	if (!definition->is_stream || stream_pin_start(&definition->position, &job))
		subscription = subscription_open(conn, definition, &arguments, intake, &denial);
	if (subscription == NULL)
	{
		fail_to_start(intake, conn, &denial, clock);
		return;
	}
	intake->subscriptions[intake->nsubscriptions++] = subscription;
	intake->attaching = definition->is_stream;
	intake->stop_reason[0] = '\0';
	if (definition->keeps_order || intake->nsubscriptions == definition->concurrency)
		enter(intake, PHASE_CONSUMING, clock);
	step_again_in(clock, 0);
	if (intake->attaching && !stream_pin_last(&definition->position, job, clock->now))
		stop(intake, "", clock);
}

/* Since when acknowledgements are outstanding; DT_NOEND if none is. */
static TimestampTz
owes_since(const Intake *intake)
{
	TimestampTz since = DT_NOEND;

	for (int i = 0; i < intake->nsubscriptions; i++)
		since = Min(since, subscription_owes_since(intake->subscriptions[i]));
	return since;
}

/* Close the subscriptions once the running jobs have ended and are acknowledged. */
static void
advance_draining(Intake *intake, BrokerConn *conn, StepClock *clock)
{
	BrokerDenial denial;

	if (preflight_is_running(&intake->preflight) &&
	    preflight_continue(&intake->preflight, conn, &denial) == BROKER_PENDING)
		return;
	if (intake->borrower.processes > 0)
		return;
	if (owes_since(intake) != DT_NOEND && !step_elapsed(clock, owes_since(intake), DRAIN_TIMEOUT_MS))
		return;

	while (intake->nsubscriptions > 0)
		subscription_close(intake->subscriptions[--intake->nsubscriptions]);
	if (intake->backlog != NULL)
	{
		backlog_free(intake->backlog);
		delivery_free(intake->check);
	}
	intake->backlog = NULL;
	intake->check = NULL;
	intake->attaching = false;
	enter(intake, PHASE_IDLE, clock);
}

/* ---- what acemq.consumers shows ---- */

/* Why it is stopped, or "". */
static const char *
why_stopped(const Intake *intake, StepClock *clock)
{
	if (intake->definition.halted)
		return intake->definition.problem;
	/* For an offset past its end, a stream sends nothing. */
	if (intake->attaching && intake->definition.position.fingerprint != 0 &&
	    step_elapsed(clock, intake->phase_since, REPORT_AFTER_MS))
		return stream_lacks_position(&intake->definition.position);
	return intake->stop_reason;
}

/* What keeps it from starting jobs, or "". */
static const char *
why_waiting(const Intake *intake, const Conditions *conditions, StepClock *clock)
{
	TimestampTz since = intake->borrower.waiting_since;

	if (!conditions->may_run || conditions->conn == NULL)
		return conditions->obstacle;
	if (intake->rivals_since != 0 && intake->preflight.doubtful)
		return "the queue is slow to answer and may still be recovering";
	if (intake->rivals_since != 0)
		return "the queue has another consumer, which may be a lost connection that still holds earlier messages";
	if (since == 0 || (pool_size() > 0 && !step_elapsed(clock, since, REPORT_AFTER_MS)))
		return "";
	return pool_lacks_slots() ? "no background worker is free for a handler process; increase max_worker_processes"
	                          : "all handler processes are busy; consider increasing acemq.max_handlers";
}

/* The state, and the problem that goes with it. */
static ConsumerState
current_state(const Intake *intake, const Conditions *conditions, const char **problem, StepClock *clock)
{
	*problem = "";
	if (intake->definition.paused)
		return intake_is_idle(intake) ? CONSUMER_PAUSED : CONSUMER_WAITING;
	*problem = why_stopped(intake, clock);
	if (**problem != '\0')
		return CONSUMER_STOPPED;
	*problem = why_waiting(intake, conditions, clock);
	if (**problem != '\0' || intake->phase != PHASE_CONSUMING)
		return CONSUMER_WAITING;
	if (owes_since(intake) != DT_NOEND && step_elapsed(clock, owes_since(intake), REPORT_AFTER_MS))
		*problem = "acknowledgements are waiting for a synchronous standby";
	return CONSUMER_CONSUMING;
}

/* Bring the stats up to date, and log a new reason for being stopped. */
static void
show_state(Intake *intake, const Conditions *conditions, StepClock *clock)
{
	ConsumerStats *stats = &intake->stats;
	const char *problem;
	ConsumerState state = current_state(intake, conditions, &problem, clock);
	int in_flight = 0;

	for (int i = 0; i < intake->nsubscriptions; i++)
		in_flight += subscription_in_flight(intake->subscriptions[i]);
	intake->stats_changed |= in_flight != stats->in_flight;
	stats->in_flight = in_flight;
	if (state == stats->state && strcmp(problem, stats->problem) == 0)
		return;

	if (state == CONSUMER_STOPPED)
		ereport(LOG, (errmsg("acemq: consumer \"%s\" is stopped: %s", stats->name, problem),
		              errhint("Its messages stay in queue \"%s\".", stats->queue)));
	if (state != stats->state)
		stats->state_since = clock->now;
	stats->state = state;
	copy_clipped(stats->problem, sizeof(stats->problem), problem);
	intake->stats_changed = true;
}

const ConsumerStats *
intake_stats(const Intake *intake)
{
	return &intake->stats;
}

bool
intake_stats_changed(Intake *intake)
{
	bool changed = intake->stats_changed;

	intake->stats_changed = false;
	return changed;
}

/* ---- a step ---- */

void
intake_dispatch(Intake *intake, const Conditions *conditions, StepClock *clock)
{
	Borrower *borrower = &intake->borrower;

	if (!conditions->may_run || !is_enabled(intake))
	{
		drain(intake, clock);
		intake->rivals_since = 0;
	}
	if ((intake->phase != PHASE_CHECKING && intake->phase != PHASE_CONSUMING) || !step_reached(clock, intake->retry_at))
		return;

	borrower->max_load = PG_INT32_MAX;
	if (borrower->max_processes > 1)
		borrower->max_load = (int) Max(WORK_AHEAD_US / Max(intake->typical_us, 1), 1);
	borrower->wake_every = Min(subscription_batch_size(&intake->definition), borrower->max_load / 2);
	backlog_dispatch(intake->backlog, borrower, intake->definition.generation, clock);
}

void
intake_advance(Intake *intake, const Conditions *conditions, StepClock *clock)
{
	for (int i = 0; i < intake->nsubscriptions; i++)
		subscription_acknowledge(intake->subscriptions[i], intake->borrower.processes > 0, clock);

	/* Lost earlier in this step, and not by this consumer. */
	if (conditions->conn != NULL && broker_is_lost(conditions->conn))
		drain(intake, clock);

	switch (intake->phase)
	{
		case PHASE_IDLE:
			if (may_start(intake, conditions, clock))
				enter(intake, PHASE_REREADING, clock);
			break;
		case PHASE_PREFLIGHT:
			advance_preflight(intake, conditions->conn, clock);
			break;
		case PHASE_SUBSCRIBING:
			advance_subscribing(intake, conditions->conn, clock);
			break;
		case PHASE_DRAINING:
			advance_draining(intake, conditions->conn, clock);
			break;
		case PHASE_REREADING:
		case PHASE_CHECKING:
		case PHASE_CONSUMING:
			break;
	}
	show_state(intake, conditions, clock);
}
