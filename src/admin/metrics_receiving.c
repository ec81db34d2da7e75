/*
 * metrics_receiving.c
 *		acemq.metrics: consumers and the patterns built on them.
 */
#include "metrics.h"

#include "findings.h"

/* A timer is a total, and the count and sum of its durations. */
typedef struct TimerNames
{
	const char *total;
	const char *count; /* NULL: durations are not measured */
	const char *sum;
} TimerNames;

static const TimerNames consume_timer = {"acemq.consume.total", "acemq.consume.duration.count",
                                         "acemq.consume.duration.sum"};

static const struct
{
	TimerNames names;
	const char *labels[2];
} series_kinds[] = {
    [SERIES_REQUEST] = {{"acemq.request.total", "acemq.request.duration.count", "acemq.request.duration.sum"},
                        {"routing.key", "message.type"}},
    [SERIES_REPLAY] = {{"acemq.replay.total"}, {"queue"}},
    [SERIES_PIPELINE] = {{"acemq.pipeline.run.total", "acemq.pipeline.run.duration.count",
                          "acemq.pipeline.run.duration.sum"},
                         {"pipeline", "step"}},
    [SERIES_SAGA] = {{"acemq.saga.run.total", "acemq.saga.run.duration.count", "acemq.saga.run.duration.sum"},
                     {"saga"}}};

/* The libraries know these six outcomes; fold_outcome() adds ours to them. */
static const char *const outcome_names[CONSUME_OUTCOMES] = {[CONSUME_ACKED] = "acked",
                                                            [CONSUME_RETRIED] = "retried",
                                                            [CONSUME_IN_PROGRESS] = "in_progress",
                                                            [CONSUME_REJECTED] = "rejected",
                                                            [CONSUME_DEAD_LETTERED] = "dead_lettered",
                                                            [CONSUME_PARKED] = "parked"};

static void
put_timer(ReturnSetInfo *out, const TimerNames *names, const Label *labels, int nlabels, uint64 events,
          uint64 duration_us)
{
	put_labelled(out, names->total, labels, nlabels, (double) events);
	if (names->count == NULL)
		return;
	put_labelled(out, names->count, labels, nlabels, (double) events);
	put_labelled(out, names->sum, labels, nlabels, (double) duration_us / USECS_PER_SEC);
}

static void
put_series(ReturnSetInfo *out, Series *series)
{
	const SeriesKey *key = &series->key;
	const char *const *names = series_kinds[key->kind].labels;
	Label labels[] = {{"outcome", key->outcome}, {names[0], key->labels[0]}, {names[1], key->labels[1]}};

	put_timer(out, &series_kinds[key->kind].names, labels, names[1] != NULL ? 3 : 2,
	          pg_atomic_read_u64(&series->events), pg_atomic_read_u64(&series->duration_us));
}

/* A row of one consumer; `label` may be NULL. */
static void
put_of(ReturnSetInfo *out, const ConsumerStats *consumer, const char *name, const char *label, const char *text,
       int64 value)
{
	Label labels[] = {{"consumer", consumer->name}, {"queue", consumer->queue}, {label, text}};

	put_labelled(out, name, labels, label != NULL ? 3 : 2, (double) value);
}

static void
fold_outcome(ConsumerCounters *counters, ConsumeOutcome from, ConsumeOutcome into)
{
	counters->outcomes[into] += counters->outcomes[from];
	counters->duration_us[into] += counters->duration_us[from];
}

/* Every delivery is counted under exactly one outcome. */
static void
put_deliveries(ReturnSetInfo *out, const ConsumerStats *consumer)
{
	ConsumerCounters counters = consumer->counters;
	int64 deliveries = 0;

	fold_outcome(&counters, CONSUME_DUPLICATE, CONSUME_ACKED);
	fold_outcome(&counters, CONSUME_SKIPPED, CONSUME_REJECTED);
	for (int i = 0; i < CONSUME_OUTCOMES; i++)
	{
		Label labels[] = {{"consumer", consumer->name}, {"queue", consumer->queue}, {"outcome", outcome_names[i]}};

		if (outcome_names[i] == NULL)
			continue;
		put_timer(out, &consume_timer, labels, lengthof(labels), counters.outcomes[i], counters.duration_us[i]);
		deliveries += counters.outcomes[i];
	}
	put_of(out, consumer, "acemq.consume.attempts.count", NULL, NULL, deliveries);
	put_of(out, consumer, "acemq.consume.attempts.sum", NULL, NULL, counters.attempts);
}

static void
put_consumer(ReturnSetInfo *out, const ConsumerStats *consumer)
{
	const ConsumerCounters *counters = &consumer->counters;
	const int64 *outcomes = counters->outcomes;

	put_deliveries(out, consumer);
	put_of(out, consumer, "acemq.consume.in.flight", NULL, NULL, consumer->in_flight);
	put_of(out, consumer, "acemq.consume.duplicates.total", NULL, NULL, outcomes[CONSUME_DUPLICATE]);
	put_of(out, consumer, "acemq.consume.unkeyed.total", NULL, NULL, counters->unkeyed);
	put_of(out, consumer, "acemq.consume.answered.total", NULL, NULL, counters->answered);
	put_of(out, consumer, "acemq.consume.unanswerable.total", NULL, NULL, counters->unanswerable);
	put_of(out, consumer, "acemq.consume.crashes.total", NULL, NULL, counters->crashes);
	put_of(out, consumer, "acemq.messages.retried.total", NULL, NULL, outcomes[CONSUME_RETRIED]);
	put_of(out, consumer, "acemq.messages.set.aside.failed", NULL, NULL, counters->set_aside_failed);
	put_of(out, consumer, "acemq.messages.dead.lettered.total", "outcome", "dead_lettered",
	       outcomes[CONSUME_DEAD_LETTERED] + outcomes[CONSUME_REJECTED]);
	put_of(out, consumer, "acemq.messages.dead.lettered.total", "outcome", "parked", outcomes[CONSUME_PARKED]);
	for (ConsumerState state = CONSUMER_WAITING; state <= CONSUMER_STOPPED; state++)
		put_of(out, consumer, "acemq.consumer.in.state", "state", consumer_state_name(state), state == consumer->state);
}

static void
put_findings(ReturnSetInfo *out, const char *name, Findings findings)
{
	if (findings.known)
		put_labelled(out, name, NULL, 0, (double) findings.count);
}

void
metrics_put_receiving(ReturnSetInfo *out, AcemqSlot *slot)
{
	int nconsumers;
	ConsumerStats *consumers = consumer_stats_copy(&nconsumers);
	uint32 nseries = series_count(&slot->series);

	for (int i = 0; i < nconsumers; i++)
		put_consumer(out, &consumers[i]);
	for (uint32 i = 0; i < nseries; i++)
		put_series(out, &slot->series.entries[i]);
	put_labelled(out, "acemq.handler.processes", NULL, 0, pg_atomic_read_u32(&slot->consumers.handlers));
	put_findings(out, "acemq.topology.refused", find_refused_declarations());
	put_findings(out, "acemq.saga.unresolved", find_unresolved_sagas());
}
