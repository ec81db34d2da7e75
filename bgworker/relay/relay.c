/*-------------------------------------------------------------------------
 *
 * relay.c
 *		The relay's turn: signals from backends, the broker, the table, and
 *		when to be called again.
 *
 *		relay_connection.c  the connection
 *		relay_fetch.c       table  -> memory
 *		relay_admit.c       which rows of a scan are taken in
 *		relay_due.c         rows with a due time
 *		relay_memory.c      what is in memory
 *		relay_holders.c     lanes whose failed row is gone
 *		relay_keys.c        ordering keys without a lane
 *		relay_publish.c     memory -> broker
 *		relay_pace.c        how many rows of a lane at a time
 *		relay_trust.c       which destinations may share a channel
 *		relay_ladder.c      rows that wait in the broker
 *		relay_outcome.c     broker -> memory
 *		relay_settle.c      memory -> table
 *		relay_upkeep.c      purging and counting
 *		relay_state.c       what status shows
 *
 * Glossary.  On the wire: published, no outcome yet.  Window: rows on the wire
 * and confirmed rows whose delete is not flushed.  Lane: see lanes.h.  Left:
 * rows of a lane that were passed over and have to be read again.
 *
 * May depend on: relay_internal.h, outbox_store.h, durability.h.
 *
 *-------------------------------------------------------------------------
 */
#include "relay_internal.h"

#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "config/guc.h"
#include "process/durability.h"
#include "relay/table/outbox_store.h"

#define POLL_STRETCH_MAX 10
#define SWEEP_EVERY_MS   600000

static void take_wake_up(Relay *relay);
static void read_late(Relay *relay, bool keep);
static void take_freed(Relay *relay);
static bool poll_is_due(Relay *relay);
static void release_lanes(Relay *relay);
static void resume_probes(Relay *relay);
static bool database_turn_is_due(Relay *relay, bool polled);
static void ms_after(TimestampTz *at, TimestampTz now, int64 ms);

Relay *
relay_create(MemoryContext parent, AcemqSlot *slot)
{
	MemoryContext context = AllocSetContextCreate(parent, "acemq relay", ALLOCSET_DEFAULT_SIZES);
	Relay *relay = MemoryContextAllocZero(context, sizeof(Relay));

	relay->context = context;
	relay->turn_context = AllocSetContextCreate(context, "acemq turn", ALLOCSET_DEFAULT_SIZES);
	relay->slot = slot;
	relay->link = link_create(context, slot, LINK_RELAY);
	relay->lanes = lanes_create(context);
	relay_memory_init(relay);
	relay_trust_init(relay);

	relay->next_id = 1;
	relay->fetch_wanted = true;
	relay->due_read = (DuePlace){PG_INT64_MIN + 1, PG_INT64_MAX};
	relay_falls_behind(relay, true);
	relay->poll_delay_ms = acemq_poll_interval;
	relay->sweep_at = GetCurrentTimestamp() + SWEEP_EVERY_MS * INT64CONST(1000);
	pg_atomic_write_u32(&slot->pending_approximate, 1);
	pg_atomic_write_u64(&slot->in_flight, 0);
	acemq_slot_note_settings(slot);
	return relay;
}

bool
relay_fence_known(Relay *relay)
{
	return relay->fence_known;
}

bool
relay_fence_allows_broker(Relay *relay)
{
	return relay->fence_known && relay->fence != FENCE_COPY;
}

bool
relay_may_run(const Relay *relay)
{
	return acemq_relay && relay->fence_known && relay->fence == FENCE_OPEN;
}

static bool
may_send(Relay *relay)
{
	return relay_may_run(relay) && link_takes_messages(relay->link);
}

bool
relay_may_fetch(Relay *relay)
{
	return may_send(relay) && relay_wants_rows(relay) && relay_has_room(relay);
}

bool
relay_has_read_all(Relay *relay)
{
	return relay->caught_up && may_send(relay);
}

bool
relay_step(Relay *relay, bool signalled)
{
	bool polled;
	bool more = false;
	MemoryContext caller;

	MemoryContextReset(relay->turn_context);
	caller = MemoryContextSwitchTo(relay->turn_context);
	relay->now = GetCurrentTimestamp();

	take_wake_up(relay);
	polled = poll_is_due(relay);
	relay_keep_connection(relay, signalled);
	release_lanes(relay);
	resume_probes(relay);
	if (!may_send(relay))
		relay_falls_behind(relay, !relay_may_run(relay));
	if (relay->memory_full || (!relay_has_room(relay) && relay_wants_rows(relay)))
		relay_relieve_memory(relay);

	if (database_turn_is_due(relay, polled))
	{
		relay_database_turn(relay);
		relay->now = GetCurrentTimestamp();
	}

	/* Found out by publishing, of which there may be none in this turn. */
	relay->socket_full = false;
	relay->waits_for_standby = false;
	if (relay_may_run(relay) && link_conn(relay->link))
	{
		relay->confirmed_upto = durability_confirmed();
		relay_publish(relay);
		/* Long bodies read what has come meanwhile: no socket would announce it again. */
		more = relay_take_events(relay);
		relay_notice_loss(relay);
	}
	relay_rest(relay);
	relay_show_state(relay);
	MemoryContextSwitchTo(caller);
	/* Rows came while they could not be sent, and now they can be: nobody signals that again. */
	return more || database_turn_is_due(relay, false) ||
	       (may_send(relay) && pg_atomic_read_u32(&relay->slot->wake) != 0);
}

/*
 * Flag before table: a commit after this sets the flag and the latch again.
 * While rows could not be sent the flag stays until the next poll, so that commits signal no more often than that.
 */
static void
take_wake_up(Relay *relay)
{
	uint32 keep = may_send(relay) || relay->now >= relay->poll_at ? 0 : ACEMQ_WAKE_ROWS;
	uint32 wake = pg_atomic_fetch_and_u32(&relay->slot->wake, keep);

	if (wake != 0)
	{
		relay->fetch_wanted = true;
		relay->poll_delay_ms = acemq_poll_interval;
		relay->poll_at = Min(relay->poll_at, relay->now + relay->poll_delay_ms * 1000);
		/* It may be relay_resume. */
		if ((wake & ACEMQ_WAKE_ASKED) && !relay_may_run(relay))
			relay->poll_at = relay->now;
	}
	read_late(relay, false);
}

void
relay_try_now(Relay *relay)
{
	link_try_now(relay->link);
	relay->retry_db_at = 0;
}

/* With `keep` they are there again for the next turn. */
static void
read_late(Relay *relay, bool keep)
{
	AcemqSlot *slot = relay->slot;
	AcemqRange late[ACEMQ_LATE_RANGES];
	int nlate;

	SpinLockAcquire(&slot->late_mutex);
	nlate = slot->nlate;
	memcpy(late, slot->late, sizeof(AcemqRange) * nlate);
	if (!keep)
	{
		slot->nlate = 0;
		take_freed(relay);
	}
	SpinLockRelease(&slot->late_mutex);
	for (int i = 0; i < nlate; i++)
		relay_add_range(relay, late[i].lo, late[i].hi);
}

/*
 * In the middle of a turn: see relay_fetch().  A transaction that has ended
 * since the snapshot was taken is invisible in it, so what is reported now is
 * read again by the next turn, which the same commit asks for.
 */
void
relay_look_at_late(Relay *relay)
{
	read_late(relay, true);
}

/* When the list is full the last range grows: reading too much is only slower. */
static void
add_range(AcemqRange *ranges, int *count, int max, int64 lo, int64 hi)
{
	if (lo > hi)
		return;
	if (*count == max)
	{
		AcemqRange *last = &ranges[*count - 1];

		last->lo = Min(last->lo, (uint64) lo);
		last->hi = Max(last->hi, (uint64) hi);
		return;
	}
	ranges[*count].lo = lo;
	ranges[*count].hi = hi;
	(*count)++;
}

void
relay_add_range(Relay *relay, int64 lo, int64 hi)
{
	add_range(relay->ranges, &relay->nranges, RELAY_MAX_RANGES, lo, hi);
}

void
relay_sweep(Relay *relay, int64 from)
{
	if (relay->sweep_from != 0)
	{
		relay->sweep_again = relay->sweep_again == 0 ? from : Min(relay->sweep_again, from);
		return;
	}
	relay->sweep_again = 0;
	relay->sweep_from = from;
	relay->sweep_upto = relay->next_id - 1;
}

void
relay_note_locked(Relay *relay, int64 id)
{
	add_range(relay->locked, &relay->nlocked, RELAY_MAX_RANGES, id, id);
	relay->poll_at = Min(relay->poll_at, relay->now + acemq_poll_interval * INT64CONST(1000));
}

/* Under late_mutex.  Those of a turn at the database that was skipped are still there. */
static void
take_freed(Relay *relay)
{
	AcemqSlot *slot = relay->slot;

	for (int i = 0; i < slot->nfreed; i++)
		add_range(relay->freed, &relay->nfreed, ACEMQ_FREED_RANGES, slot->freed[i].lo, slot->freed[i].hi);
	slot->nfreed = 0;
}

/*
 * The safety net: prepared transactions, rows that came by replication or by
 * hand, locked rows.  Stretched while nothing happens.
 */
static bool
poll_is_due(Relay *relay)
{
	if (relay->now < relay->poll_at)
		return false;

	relay->fetch_wanted = true;
	for (int i = 0; i < relay->nlocked; i++)
		relay_add_range(relay, relay->locked[i].lo, relay->locked[i].hi);
	if (relay->now >= relay->sweep_at)
	{
		relay_sweep(relay, 1);
		ms_after(&relay->sweep_at, relay->now, SWEEP_EVERY_MS);
	}

	/* A row that holds a lane may be deleted by hand. */
	if (relay->nrows > 0 || relay->nlocked > 0 || relay->prepared != 0 || relay->prepared_announced ||
	    !dlist_is_empty(&relay->lanes->holding))
		relay->poll_delay_ms = acemq_poll_interval;
	else
		relay->poll_delay_ms = Min(relay->poll_delay_ms * 2, (int64) acemq_poll_interval * POLL_STRETCH_MAX);
	relay->nlocked = 0;
	relay_look_for_places(relay);
	relay->upkeep_at = Min(relay->upkeep_at, relay->now);
	ms_after(&relay->poll_at, relay->now, relay->poll_delay_ms);
	return true;
}

static void
release_lanes(Relay *relay)
{
	Lane *lane;

	while ((lane = lanes_next_released(relay->lanes, relay->now)) != NULL)
		lane_forget_if_unused(relay->lanes, lane);
}

/* Lanes whose rows were not taken in for want of a probe channel get a chance again, those of a slow queue among them. */
static void
resume_probes(Relay *relay)
{
	if (dlist_is_empty(&relay->lanes->probe_backlog) || relay->now < relay->resume_at)
		return;
	ms_after(&relay->resume_at, relay->now, RELAY_RESUME_MS);
	lanes_resume_probes(relay->lanes, RELAY_PROBE_ROWS);
}

static bool
database_turn_is_due(Relay *relay, bool polled)
{
	if (relay->db_skipped && relay->now < relay->retry_db_at)
		return false;
	return polled || !relay->fence_known || relay->db_skipped || relay->upkeep_more || relay->nfreed > 0 ||
	       relay_settle_is_due(relay) || relay_places_due(relay) || relay_may_fetch(relay);
}

static void
ms_after(TimestampTz *at, TimestampTz now, int64 ms)
{
	*at = now + ms * 1000;
}

static void
earliest(TimestampTz *deadline, TimestampTz at)
{
	if (at != 0 && at < *deadline)
		*deadline = at;
}

TimestampTz
relay_next_deadline(Relay *relay)
{
	TimestampTz deadline = relay->poll_at;

	if (relay_may_run(relay))
		earliest(&deadline, link_next_try_at(relay->link));
	if (link_conn(relay->link))
	{
		earliest(&deadline, relay_next_read_at(relay));
		earliest(&deadline, lanes_next_release_at(relay->lanes));
		if (!dlist_is_empty(&relay->lanes->probe_backlog))
			earliest(&deadline, Max(relay->resume_at, relay->now + 1000));
		if (relay->next_due > relay->now)
			earliest(&deadline, relay->next_due);
		if (relay->channel_at > relay->now)
			earliest(&deadline, relay->channel_at);
		if (relay->full_until > relay->now)
			earliest(&deadline, relay->full_until);
		if ((relay->fetch_wanted || relay_due_rows_left(relay)) && relay->look_at > relay->now)
			earliest(&deadline, relay->look_at);
	}
	if (relay->db_skipped)
		earliest(&deadline, relay->retry_db_at);
	else
	{
		earliest(&deadline, relay_settle_due_at(relay));
		earliest(&deadline, relay_next_place_at(relay));
	}
	if (relay->waits_for_standby)
		earliest(&deadline, relay->now + DURABILITY_POLL_MS * INT64CONST(1000));
	return deadline;
}

void
relay_shutdown(Relay *relay)
{
	link_drop(relay->link, NULL, true);
	MemoryContextDelete(relay->context);
}
