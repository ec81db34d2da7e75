/*
 * scheduler.c
 *		The scheduler's turn: its connection, its timers, what status shows.
 *
 * Each module keeps its state to itself and calls only modules below it:
 *
 *		scheduler_move.c     deliveries of the control queue -> broker
 *		scheduler_ladder.c   exchange, rungs and control queue; the consumer
 *		scheduler_targets.c  which targets are left alone for a while
 *		scheduler_state.c    slot, publisher and clock; problems for status and the log
 *		scheduler_message.c  what a waiting message says, and what is published for it
 *
 * Glossary.  Move: a delivery of the control queue that is not settled.  Hop:
 * its publish onto a rung; the other kind is the delivery to its target.
 * Detour: the hop of one that is due, but whose target does not take it.
 */
#include "scheduler.h"

#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/backoff.h"
#include "config/settings.h"
#include "host/fence_state.h"
#include "scheduler_ladder.h"
#include "scheduler_move.h"
#include "scheduler_targets.h"

#define RECONNECT_FIRST_MS 1000
#define RECONNECT_MAX_MS   20000
/* With one that the broker has ended for our fault: shorter ones are all the same message's doing. */
#define CONSUMED_WELL_MS INT64CONST(60000)
/* With any other: a shorter one may have been cut because of what it carried. */
#define CONSUMED_MS INT64CONST(1000)

static MemoryContext step_context;

static struct
{
	int losses;     /* of connections, in a row, before anything was consumed */
	TimestampTz at; /* not before */
} reconnect;

void
scheduler_init(AcemqSlot *slot)
{
	MemoryContext caller =
	    MemoryContextSwitchTo(AllocSetContextCreate(TopMemoryContext, "acemq scheduler", ALLOCSET_DEFAULT_SIZES));

	step_context = AllocSetContextCreate(CurrentMemoryContext, "acemq scheduler turn", ALLOCSET_DEFAULT_SIZES);
	scheduler_context_init(slot);
	targets_init();
	scheduler_ladder_init();
	MemoryContextSwitchTo(caller);
	acemq_slot_set_scheduler_state(slot, acemq_scheduler ? ACEMQ_SCHEDULER_DISCONNECTED : ACEMQ_SCHEDULER_OFF);
	acemq_slot_set_scheduler_problem(slot, "");
	pg_atomic_write_u32(&slot->scheduler.ladder_down, acemq_scheduler);
}

/* NULL: it is to run.  "" where nobody has to be told why it does not. */
static const char *
reason_to_be_off(void)
{
	if (!acemq_scheduler)
		return "";
	if (fence_state() == FENCE_COPY)
		return "this database is a copy of another one: acemq.relay_resume() lets it talk to the broker";
	if (!link_has_endpoint(scheduler.link))
		return acemq_url == NULL || acemq_url[0] == '\0' ? "acemq.url is not set" : "acemq.url cannot be used";
	return fence_state() != FENCE_UNKNOWN ? NULL : "";
}

/* ---- connection ---- */

/*
 * One that was lost before it was of any use, or over a request that was not
 * answered, would be lost in the same way again, and each time the relay waits.
 */
static void
delay_reconnect(bool lost, bool blamed, bool found)
{
	bool hung = scheduler_ladder_hangs();
	bool useful = scheduler_has_consumed_for(blamed ? CONSUMED_WELL_MS : CONSUMED_MS);

	if (!lost || (useful && !hung))
		reconnect.losses = 0;
	reconnect.at = 0;
	if (reconnect.losses > 0 || (lost && hung))
		reconnect.at = GetCurrentTimestamp() +
		               backoff_delay_ms(Max(reconnect.losses, 1), RECONNECT_FIRST_MS, RECONNECT_MAX_MS) * 1000;
	/* With the message found that ended it, the next one ends for another reason. */
	if (lost)
		reconnect.losses = found ? 1 : Min(reconnect.losses + 1, 30);
}

/* True if there were any. */
static bool
take_outcomes(void)
{
	Outcome outcome;
	bool any = false;

	while (publisher_next_outcome(scheduler.publisher, &outcome))
	{
		any = true;
		moves_take_outcome(&outcome);
		if (outcome.kind != OUTCOME_DISCONNECTED)
			continue;
		delay_reconnect(outcome.text != NULL, broker_blames_us(outcome.code), outcome.cause_found);
		scheduler_ladder_reset();
		if (outcome.text != NULL)
			scheduler_note_loss(outcome.text);
	}
	return any;
}

static void
hang_up(const char *reason)
{
	publisher_hang_up(scheduler.publisher, reason);
	(void) take_outcomes();
}

static void
keep_connection(bool wanted)
{
	scheduler_read_clock();
	if (wanted && scheduler.now >= reconnect.at && link_ensure(scheduler.link, scheduler.now))
		scheduler_read_clock();
	publisher_poll(scheduler.publisher);
	(void) take_outcomes();
	/* Switched off: what is on the wire is waited for. */
	if (!wanted && (publisher_in_flight(scheduler.publisher) == 0 || fence_state() == FENCE_COPY))
		hang_up(NULL);
	if (moves_count() > SCHEDULER_MAX_MOVES)
		hang_up("too many deliveries of consumers that were cancelled are not settled");
}

void
scheduler_config_changed(void)
{
	if (link_settings_changed(scheduler.link))
		hang_up(NULL);
	reconnect.at = 0;
	link_reread_settings(scheduler.link);
}

/* What delay_reconnect() wants is waited for all the same: the relay would wait with us. */
void
scheduler_try_now(void)
{
	link_try_now(scheduler.link);
}

void
scheduler_expect_confirms_anew(void)
{
	publisher_restart_timeouts(scheduler.publisher);
}

void
scheduler_shutdown(void)
{
	link_drop(scheduler.link, NULL, true);
}

/* ---- the turn ---- */

static bool
work(void)
{
	bool more = scheduler_keep_ladder();

	if (!broker_is_lost(link_conn(scheduler.link)))
		scheduler_keep_consumer(moves_count());
	if (!broker_is_lost(link_conn(scheduler.link)))
	{
		moves_requeue();
		more |= moves_publish();
	}
	/* Requests and long bodies read what has come meanwhile: no socket would announce it again. */
	return take_outcomes() || more;
}

static AcemqSchedulerState
current_state(const char *off_because)
{
	BrokerConn *conn = link_conn(scheduler.link);

	if (off_because != NULL && !(acemq_scheduler && fence_state() == FENCE_UNKNOWN))
		return ACEMQ_SCHEDULER_OFF;
	if (conn == NULL)
		return ACEMQ_SCHEDULER_DISCONNECTED;
	if (broker_is_blocked(conn))
		return ACEMQ_SCHEDULER_BLOCKED;
	return scheduler_has_consumed_for(0) ? ACEMQ_SCHEDULER_CONSUMING : ACEMQ_SCHEDULER_NOT_CONSUMING;
}

bool
scheduler_step(void)
{
	MemoryContext caller = MemoryContextSwitchTo(step_context);
	const char *off_because = reason_to_be_off();
	bool more;

	keep_connection(off_because == NULL);
	/* A blocked connection is not read: requests would time out. */
	more = off_because == NULL && link_takes_messages(scheduler.link) && work();
	pg_atomic_write_u32(&scheduler.slot->scheduler.ladder_down,
	                    current_state(off_because) != ACEMQ_SCHEDULER_OFF && !scheduler_ladder_is_up());
	scheduler_show_state(current_state(off_because), off_because != NULL ? off_because : scheduler_ladder_problem(),
	                     moves_are_stuck());
	MemoryContextSwitchTo(caller);
	MemoryContextReset(step_context);
	return more;
}

/* ---- what to wait for ---- */

pgsocket
scheduler_socket(void)
{
	return link_socket(scheduler.link);
}

bool
scheduler_wants_write(void)
{
	return publisher_wants_write(scheduler.publisher);
}

TimestampTz
scheduler_next_deadline(void)
{
	bool wanted = reason_to_be_off() == NULL;
	TimestampTz at;

	if (link_conn(scheduler.link) == NULL)
		return wanted ? Max(link_next_try_at(scheduler.link), reconnect.at) : 0;
	at = earlier_deadline(publisher_next_deadline(scheduler.publisher), scheduler_report_expires_at());
	/* Blocked, it sends nothing; the broker's word that it is over wakes us. */
	if (!wanted || !link_takes_messages(scheduler.link))
		return at;
	return earlier_deadline(at, earlier_deadline(scheduler_ladder_deadline(), moves_next_deadline()));
}
