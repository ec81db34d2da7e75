/*-------------------------------------------------------------------------
 *
 * metrics.c
 *		acemq._metrics(): the numbers of this database's relay, one a row,
 *		under the names that the AceMQ libraries give theirs.
 *
 * Like status it never reads the outbox.  A number that is not known
 * has no row; the states are always there.
 *
 * May depend on: shmem.h, server_text.h.
 *
 *-------------------------------------------------------------------------
 */
#include "metrics.h"

#include "base/server_text.h"
#include "shared/shmem.h"

#include "funcapi.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_metrics);

#define MAX_LABELS 3

typedef struct NumberMetric
{
	const char *name;
	Size offset; /* of a pg_atomic_uint64 in AcemqSlot */
} NumberMetric;

static const NumberMetric numbers[] = {
    {"acemq.outbox.added.total", offsetof(AcemqSlot, backlog.added)},
    {"acemq.outbox.returned.total", offsetof(AcemqSlot, relay.returned)},
    {"acemq.outbox.dropped.total", offsetof(AcemqSlot, relay.dropped)},
    {"acemq.outbox.nacked.total", offsetof(AcemqSlot, relay.nacked)},
    {"acemq.outbox.resent.total", offsetof(AcemqSlot, relay.resent)},
    {"acemq.outbox.overtaken.total", offsetof(AcemqSlot, relay.overtaken)},
    {"acemq.outbox.purged.total", offsetof(AcemqSlot, housekeeping.outbox_purged)},
    {"acemq.outbox.pending", offsetof(AcemqSlot, backlog.pending)},
    {"acemq.outbox.retired", offsetof(AcemqSlot, backlog.retired)},
    {"acemq.outbox.in.flight", offsetof(AcemqSlot, relay.in_flight)},
    {"acemq.relay.reconnects.total", offsetof(AcemqSlot, relay.reconnects)},
    {"acemq.relay.skipped.turns.total", offsetof(AcemqSlot, relay.skipped_turns)},
    {"acemq.schedule.scheduled.total", offsetof(AcemqSlot, scheduler.ladder_scheduled)},
    {"acemq.schedule.delivered.total", offsetof(AcemqSlot, scheduler.ladder_delivered)},
    {"acemq.schedule.hops.total", offsetof(AcemqSlot, scheduler.ladder_hops)},
    {"acemq.schedule.malformed.total", offsetof(AcemqSlot, scheduler.ladder_malformed)},
    {"acemq.idempotency.purged.total", offsetof(AcemqSlot, housekeeping.claims_purged)}};

/* Ages in seconds of times kept in a pg_atomic_uint64; 0 while there is none. */
static const NumberMetric ages[] = {{"acemq.outbox.oldest.age", offsetof(AcemqSlot, backlog.oldest)},
                                    {"acemq.outbox.lag", offsetof(AcemqSlot, backlog.oldest)},
                                    {"acemq.outbox.held.age", offsetof(AcemqSlot, relay.held_since)}};

static void
put(ReturnSetInfo *out, const char *name, double value)
{
	put_labelled(out, name, NULL, 0, value);
}

static pg_atomic_uint64 *
number_at(AcemqSlot *slot, Size offset)
{
	return (pg_atomic_uint64 *) ((char *) slot + offset);
}

/* Commit and settle may be counted in either order, so a gauge can be below zero for a moment. */
static void
put_numbers(ReturnSetInfo *out, AcemqSlot *slot)
{
	for (int i = 0; i < lengthof(numbers); i++)
		put(out, numbers[i].name, Max((int64) pg_atomic_read_u64(number_at(slot, numbers[i].offset)), 0));

	for (int i = 0; i < lengthof(ages); i++)
	{
		TimestampTz since = (TimestampTz) pg_atomic_read_u64(number_at(slot, ages[i].offset));
		int64 age = since == 0 ? 0 : GetCurrentTimestamp() - since;

		put(out, ages[i].name, Max(age, 0) / (double) USECS_PER_SEC);
	}
	put(out, "acemq.outbox.pending.approximate", pg_atomic_read_u32(&slot->backlog.pending_approximate) != 0);
	put(out, "acemq.schedule.ladder.problems", pg_atomic_read_u32(&slot->scheduler.ladder_problems));
	put(out, "acemq.relay.blocked.seconds.total", acemq_slot_blocked_us(slot) / (double) USECS_PER_SEC);
}

static void
put_lag_quantiles(ReturnSetInfo *out, AcemqSlot *slot)
{
	static const struct
	{
		const char *name;
		double quantile;
	} quantiles[] = {{"acemq.outbox.lag.p50", 0.50}, {"acemq.outbox.lag.p95", 0.95}, {"acemq.outbox.lag.p99", 0.99}};

	for (int i = 0; i < lengthof(quantiles); i++)
	{
		double lag = acemq_slot_lag_quantile(slot, quantiles[i].quantile);

		if (lag >= 0)
			put(out, quantiles[i].name, lag);
	}
}

static void
put_target(ReturnSetInfo *out, AcemqTarget *target, const char *exchange, const char *routing_key)
{
	Label labels[MAX_LABELS] = {{"exchange", exchange}, {"routing.key", routing_key}, {"outcome", "published"}};
	uint64 published = pg_atomic_read_u64(&target->published);

	put_labelled(out, "acemq.outbox.total", labels, MAX_LABELS, published);
	put_labelled(out, "acemq.outbox.lag.count", labels, MAX_LABELS, published);
	put_labelled(out, "acemq.outbox.lag.sum", labels, MAX_LABELS,
	             pg_atomic_read_u64(&target->lag_us) / (double) USECS_PER_SEC);
	labels[2].value = "failed";
	put_labelled(out, "acemq.outbox.total", labels, MAX_LABELS, pg_atomic_read_u64(&target->failed));
}

static void
put_targets(ReturnSetInfo *out, AcemqSlot *slot)
{
	uint32 count = pg_atomic_read_u32(&slot->by_target.ntargets);

	pg_read_barrier(); /* see target_of() */
	for (uint32 i = 0; i < count; i++)
		put_target(out, &slot->by_target.targets[i], server_text(slot->by_target.targets[i].exchange),
		           server_text(slot->by_target.targets[i].routing_key));
	if (count == ACEMQ_TARGETS)
		put_target(out, &slot->by_target.targets[ACEMQ_TARGET_OTHER], "(other)", "(other)");
}

/* One row per state: 1 for the one that it is in, 0 for the others. */
static void
put_states(ReturnSetInfo *out, AcemqState relay, AcemqSchedulerState scheduler)
{
	for (int state = ACEMQ_STATE_STARTING; state <= ACEMQ_STATE_NEEDS_RESTART; state++)
	{
		Label label = {"state", acemq_state_name((AcemqState) state)};

		put_labelled(out, "acemq.relay.in.state", &label, 1, state == (int) relay);
	}
	for (int state = ACEMQ_SCHEDULER_OFF; state <= ACEMQ_SCHEDULER_BLOCKED; state++)
	{
		Label label = {"state", acemq_scheduler_state_name((AcemqSchedulerState) state)};

		put_labelled(out, "acemq.scheduler.in.state", &label, 1, state == (int) scheduler);
	}
}

/* The same state as acemq.status shows. */
static void
put_processes(ReturnSetInfo *out, AcemqSlot *slot)
{
	AcemqState relay = acemq_my_state();
	AcemqSchedulerState scheduler = ACEMQ_SCHEDULER_OFF;

	if (slot != NULL && slot->worker_pid != 0)
		scheduler = (AcemqSchedulerState) pg_atomic_read_u32(&slot->scheduler.scheduler_state);
	put_states(out, relay, scheduler);
	if (slot != NULL)
		put(out, "acemq.relay.connected",
		    relay == ACEMQ_STATE_RELAYING || relay == ACEMQ_STATE_IDLE || relay == ACEMQ_STATE_BLOCKED);
}

Datum
acemq_metrics(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *out = (ReturnSetInfo *) fcinfo->resultinfo;
	AcemqSlot *slot = acemq_my_slot();

	InitMaterializedSRF(fcinfo, 0);
	put_processes(out, slot);
	if (slot != NULL)
	{
		put_numbers(out, slot);
		put_lag_quantiles(out, slot);
		put_targets(out, slot);
		metrics_put_receiving(out, slot);
	}
	return (Datum) 0;
}
