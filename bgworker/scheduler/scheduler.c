/*-------------------------------------------------------------------------
 *
 * scheduler.c
 *		The scheduler's turn: its connection, its timers, what status shows.
 *
 *		scheduler_ladder.c   exchange, rungs and control queue; the consumer
 *		scheduler_move.c     deliveries of the control queue -> broker
 *		scheduler_outcome.c  what the broker said
 *		scheduler_targets.c  which exchanges may share a channel
 *		scheduler_message.c  what a waiting message says, and what is published for it
 *
 * Glossary.  Move: a delivery of the control queue that is not settled.  Hop:
 * its publish onto a rung; the other kind is the delivery to its target.
 * Detour: the hop of one that is due, but whose target does not take it.
 *
 * May depend on: scheduler_internal.h, src/base/backoff.h, src/config/guc.h.
 *
 *-------------------------------------------------------------------------
 */
#include "scheduler_internal.h"

#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/backoff.h"
#include "config/guc.h"

#define RECONNECT_FIRST_MS 1000
#define RECONNECT_MAX_MS   20000
/* With one that the broker has ended for our fault: shorter ones are all the same message's doing. */
#define CONSUMED_WELL_MS INT64CONST(60000)
/* With any other: a shorter one may have been cut because of what it carried. */
#define CONSUMED_MS INT64CONST(1000)

static bool has_nothing_to_do(Scheduler *scheduler, SchedulerPermission permission);
static const char *reason_to_be_off(Scheduler *scheduler);
static bool keep_connection(Scheduler *scheduler, bool wanted);
static void notice_loss(Scheduler *scheduler);
static void delay_reconnect(Scheduler *scheduler, bool lost, bool blamed, bool found);
static bool work(Scheduler *scheduler);
static void earliest(TimestampTz *deadline, TimestampTz at);

Scheduler *
scheduler_create(MemoryContext parent, AcemqSlot *slot)
{
	MemoryContext context = AllocSetContextCreate(parent, "acemq scheduler", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(context);
	Scheduler *scheduler = palloc0(sizeof(Scheduler));

	scheduler->context = context;
	scheduler->turn_context = AllocSetContextCreate(context, "acemq scheduler turn", ALLOCSET_DEFAULT_SIZES);
	scheduler->slot = slot;
	scheduler->link = link_create(context, slot, LINK_SCHEDULER);
	dlist_init(&scheduler->moves);
	initStringInfo(&scheduler->found);
	targets_init(scheduler);
	scheduler_ladder_reset(scheduler);
	MemoryContextSwitchTo(caller);

	acemq_slot_set_scheduler_state(slot, acemq_scheduler ? ACEMQ_SCHEDULER_DISCONNECTED : ACEMQ_SCHEDULER_OFF);
	acemq_slot_set_scheduler_problem(slot, "");
	pg_atomic_write_u64(&slot->ladder_seen_at, 0);
	pg_atomic_write_u32(&slot->rungs_differ, 0);
	pg_atomic_write_u32(&slot->ladder_problems, 0);
	return scheduler;
}

bool
scheduler_step(Scheduler *scheduler, SchedulerPermission permission, bool signalled)
{
	MemoryContext caller;
	const char *off_because;
	bool more = false;

	/* The relay has just sent a message, and a broker on this machine may be waiting for our processor. */
	if (signalled && has_nothing_to_do(scheduler, permission))
		return false;

	MemoryContextReset(scheduler->turn_context);
	caller = MemoryContextSwitchTo(scheduler->turn_context);
	scheduler->now = GetCurrentTimestamp();
	scheduler->permission = permission;
	scheduler->socket_full = false; /* found out by publishing, of which there may be none in this turn */

	off_because = reason_to_be_off(scheduler);
	if (keep_connection(scheduler, off_because == NULL))
	{
		if (off_because == NULL)
			more = work(scheduler);
		else
			scheduler_check_confirm_timeout(scheduler);
	}
	scheduler_show_state(scheduler, off_because);
	MemoryContextSwitchTo(caller);
	return more;
}

/* What a backend tells the worker is for the relay. */
static bool
has_nothing_to_do(Scheduler *scheduler, SchedulerPermission permission)
{
	TimestampTz deadline = scheduler_next_deadline(scheduler);

	return permission == scheduler->permission && (deadline == 0 || GetCurrentTimestamp() < deadline);
}

/* NULL: it is to run.  "" where nobody has to be told why it does not. */
static const char *
reason_to_be_off(Scheduler *scheduler)
{
	const char *why = "";

	if (!acemq_scheduler)
		return "";
	if (scheduler->permission == SCHEDULER_FENCED)
		return "this database is a copy of another one: acemq.relay_resume() lets it talk to the broker";
	if (!broker_may_consume(&why))
		return why;
	if (!link_has_endpoint(scheduler->link))
		return acemq_url == NULL || acemq_url[0] == '\0' ? "acemq.url is not set" : "acemq.url cannot be used";
	return scheduler->permission == SCHEDULER_ALLOWED ? NULL : "";
}

/* ---- connection ---- */

/* True while there is one. */
static bool
keep_connection(Scheduler *scheduler, bool wanted)
{
	bool was_connected = link_conn(scheduler->link) != NULL;

	if (wanted && scheduler->now >= scheduler->reconnect_at && link_ensure(scheduler->link, scheduler->now) &&
	    !was_connected)
	{
		scheduler->now = GetCurrentTimestamp();
		scheduler_ladder_reset(scheduler);
		scheduler->consume_failures = 0;
	}
	if (link_conn(scheduler->link) == NULL)
		return false;

	link_pump(scheduler->link);
	scheduler_take_events(scheduler);
	notice_loss(scheduler);
	/* Switched off: what is on the wire is waited for. */
	if (!wanted && link_conn(scheduler->link) && (scheduler->nwire == 0 || scheduler->permission != SCHEDULER_ALLOWED))
		scheduler_lost(scheduler, NULL, 0);
	return link_conn(scheduler->link) != NULL;
}

/* What came before the end still counts: events first. */
static void
notice_loss(Scheduler *scheduler)
{
	if (link_conn(scheduler->link) == NULL || !broker_is_lost(link_conn(scheduler->link)))
		return;
	scheduler_take_events(scheduler);
	if (link_conn(scheduler->link))
		scheduler_lost(scheduler, broker_lost_reason(link_conn(scheduler->link)),
		               broker_lost_code(link_conn(scheduler->link)));
}

/*
 * One that was lost before it was of any use, or over a request that was not
 * answered, would be lost in the same way again, and each time the relay waits.
 */
static void
delay_reconnect(Scheduler *scheduler, bool lost, bool blamed, bool found)
{
	bool hung = scheduler_ladder_hangs(scheduler);
	bool useful = scheduler->consuming &&
	              scheduler->now - scheduler->consuming_since >= (blamed ? CONSUMED_WELL_MS : CONSUMED_MS) * 1000;

	if (!lost || (useful && !hung))
		scheduler->losses = 0;
	scheduler->reconnect_at = 0;
	if (scheduler->losses > 0 || (lost && hung))
		scheduler->reconnect_at =
		    GetCurrentTimestamp() +
		    backoff_delay_ms(Max(scheduler->losses, 1), RECONNECT_FIRST_MS, RECONNECT_MAX_MS) * 1000;
	/* With the message found that ended it, the next one ends for another reason. */
	if (lost)
		scheduler->losses = found ? 1 : Min(scheduler->losses + 1, 30);
}

void
scheduler_lost(Scheduler *scheduler, const char *reason, int code)
{
	char words[ACEMQ_ERROR_TEXT] = "";
	bool blamed = broker_blames_us(code);

	if (reason != NULL)
		strlcpy(words, reason, sizeof(words)); /* it may be the connection's own memory */
	delay_reconnect(scheduler, reason != NULL, blamed, blamed && scheduler_take_blame(scheduler, words));

	/* The deliveries are memory of the connection. */
	dlist_init(&scheduler->moves);
	scheduler->nmoves = scheduler->naside = scheduler->nwire = 0;
	scheduler->held = 0;
	scheduler->bytes_taken = 0;
	memset(scheduler->probes, 0, sizeof(scheduler->probes));
	scheduler->socket_full = false;
	scheduler->more = false;
	targets_forget_proofs(scheduler);
	scheduler_ladder_reset(scheduler);
	link_drop(scheduler->link, reason != NULL ? words : NULL, reason == NULL);
	if (reason != NULL)
	{
		/* The link has logged it. */
		strlcpy(scheduler->trouble, words, sizeof(scheduler->trouble));
		scheduler->trouble_at = scheduler->trouble_logged_at = scheduler->now;
	}
}

void
scheduler_config_changed(Scheduler *scheduler)
{
	if (link_settings_changed(scheduler->link) && link_conn(scheduler->link))
		scheduler_lost(scheduler, NULL, 0);
	scheduler->reconnect_at = 0;
	link_reread_settings(scheduler->link);
}

/* What delay_reconnect() wants is waited for all the same: the relay would wait with us. */
void
scheduler_try_now(Scheduler *scheduler)
{
	link_try_now(scheduler->link);
}

/* ---- the turn with a connection ---- */

static bool
work(Scheduler *scheduler)
{
	bool more = false;

	if (scheduler->nmoves > SCHEDULER_MAX_MOVES)
	{
		scheduler_lost(scheduler, "too many deliveries of consumers that were cancelled are not settled", 0);
		return true;
	}
	/* A blocked connection is not read: requests would time out.  Neither are confirms to be expected. */
	if (broker_is_blocked(link_conn(scheduler->link)))
		return false;

	more = scheduler_keep_ladder(scheduler);
	if (!broker_is_lost(link_conn(scheduler->link)))
		scheduler_keep_consumer(scheduler);
	if (!broker_is_lost(link_conn(scheduler->link)))
	{
		scheduler_requeue(scheduler);
		scheduler_publish(scheduler);
		scheduler_check_confirm_timeout(scheduler);
	}
	/* Requests and long bodies read what has come meanwhile: no socket would announce it again. */
	if (scheduler_take_events(scheduler))
		more = true;
	notice_loss(scheduler);
	return link_conn(scheduler->link) != NULL && (more || scheduler->more);
}

void
scheduler_shutdown(Scheduler *scheduler)
{
	link_drop(scheduler->link, NULL, true);
	MemoryContextDelete(scheduler->context);
}

/* ---- what to wait for ---- */

pgsocket
scheduler_socket(Scheduler *scheduler)
{
	return link_socket(scheduler->link);
}

bool
scheduler_wants_write(Scheduler *scheduler)
{
	return scheduler->socket_full && link_takes_messages(scheduler->link);
}

static void
earliest(TimestampTz *deadline, TimestampTz at)
{
	if (at != 0 && (*deadline == 0 || at < *deadline))
		*deadline = at;
}

TimestampTz
scheduler_next_deadline(Scheduler *scheduler)
{
	TimestampTz deadline = 0;
	dlist_iter iter;

	if (reason_to_be_off(scheduler) == NULL && link_next_try_at(scheduler->link) != 0)
		earliest(&deadline, Max(link_next_try_at(scheduler->link), scheduler->reconnect_at));
	if (link_conn(scheduler->link) == NULL)
		return deadline;

	earliest(&deadline, scheduler->now + (int64) Max(acemq_heartbeat, 1) * USECS_PER_SEC / 2);
	if (scheduler->trouble_at != 0)
		earliest(&deadline, Max(scheduler->trouble_at + SCHEDULER_TROUBLE_MS * 1000, scheduler->now + USECS_PER_SEC));
	if (scheduler->detour_at != 0)
		earliest(&deadline, Max(scheduler->detour_at + SCHEDULER_TROUBLE_MS * 1000, scheduler->now + USECS_PER_SEC));
	/* Blocked, it neither sends nor expects confirms; the broker's word that it is over wakes us. */
	if (broker_is_blocked(link_conn(scheduler->link)))
		return deadline;
	if (scheduler->nwire > 0)
		earliest(&deadline, Max(scheduler->confirm_look_at, scheduler->now + 1000));
	if (reason_to_be_off(scheduler) != NULL)
		return deadline;

	if (scheduler->asked_at != 0)
		earliest(&deadline, broker_request_deadline(link_conn(scheduler->link)));
	else
		earliest(&deadline, scheduler->declare_at);
	if (!scheduler->consuming && scheduler->ladder_seen && scheduler->hung_until[0] == 0)
		earliest(&deadline, scheduler->consume_at);
	if (scheduler_may_requeue(scheduler))
		/* The first one, with requeue_at still 0, has not gone out in this turn for want of room: not at once again. */
		earliest(&deadline, Max(scheduler->requeue_at, scheduler->now + 1000));
	dlist_foreach (iter, &scheduler->moves)
	{
		const Move *move = dlist_container(Move, node, iter.cur);

		if (move->state != MOVE_ON_WIRE && move->not_before > scheduler->now)
			earliest(&deadline, move->not_before);
	}
	return deadline;
}
