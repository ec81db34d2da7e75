# acemq.metrics for Prometheus, by way of prometheus-postgres-exporter (the Debian
# and Ubuntu package of that name; any version with --extend.query-path).  The names
# are those of the view, with underscores for dots.  README.md says how to set it up.
#
# Every metric has the label datname: one server may relay from several databases.
#
# The setting acemq_scrape.parts makes the view compute only the parts that a query needs:
# relay, problems, events, consumers, queues, dead_letters, held or doctor.  Without it, every query would
# count the dead letters and run the doctor.

# ---- by destination, under the names that the AceMQ libraries use ----

acemq_outbox:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'exchange' AS exchange,
    labels->>'routing.key' AS routing_key, labels->>'outcome' AS outcome, value AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    AND name = 'acemq.outbox.total'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - exchange: {usage: LABEL, description: "Exchange, empty for the default exchange"}
    - routing_key: {usage: LABEL, description: "Routing key"}
    - outcome: {usage: LABEL, description: "published or failed"}
    - total: {usage: COUNTER, description: "Messages that the broker confirmed, and failed attempts"}

acemq_publish:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'exchange' AS exchange,
    labels->>'routing.key' AS routing_key, labels->>'outcome' AS outcome, value AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    AND name = 'acemq.publish.total'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - exchange: {usage: LABEL, description: "Exchange, empty for the default exchange"}
    - routing_key: {usage: LABEL, description: "Routing key"}
    - outcome: {usage: LABEL, description: "confirmed, unroutable, refused or failed"}
    - total: {usage: COUNTER, description: "Publishes"}

acemq_publish_duration:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'exchange' AS exchange,
    labels->>'routing.key' AS routing_key, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.publish.duration.count') AS count,
    sum(value) FILTER (WHERE name = 'acemq.publish.duration.sum') AS sum
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    AND name IN ('acemq.publish.duration.count', 'acemq.publish.duration.sum') GROUP BY labels
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - exchange: {usage: LABEL, description: "Exchange, empty for the default exchange"}
    - routing_key: {usage: LABEL, description: "Routing key"}
    - outcome: {usage: LABEL, description: "confirmed, unroutable, refused or failed"}
    - count: {usage: COUNTER, description: "Publishes whose duration is in the sum"}
    - sum: {usage: COUNTER, description: "Seconds from the publish to the broker's answer"}

acemq_outbox_lag:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'exchange' AS exchange,
    labels->>'routing.key' AS routing_key, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.outbox.lag.count') AS count,
    sum(value) FILTER (WHERE name = 'acemq.outbox.lag.sum') AS sum
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    AND name IN ('acemq.outbox.lag.count', 'acemq.outbox.lag.sum') GROUP BY labels
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - exchange: {usage: LABEL, description: "Exchange, empty for the default exchange"}
    - routing_key: {usage: LABEL, description: "Routing key"}
    - outcome: {usage: LABEL, description: "published"}
    - count: {usage: COUNTER, description: "Messages whose lag is in the sum"}
    - sum: {usage: COUNTER, description: "Seconds from the add, or the due time, to the confirm"}

# ---- states: 1 for the one it is in, 0 for the others; none on a standby, where nothing has to run ----

acemq_relay:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'state' AS state, value AS in_state
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'relay', true)) IS NOT NULL
    AND name = 'acemq.relay.in.state' AND NOT pg_catalog.pg_is_in_recovery()
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - state: {usage: LABEL, description: "As in acemq.status.state"}
    - in_state: {usage: GAUGE, description: "1: the relay is in this state"}

acemq_scheduler:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'state' AS state, value AS in_state
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'relay', true)) IS NOT NULL
    AND name = 'acemq.scheduler.in.state' AND NOT pg_catalog.pg_is_in_recovery()
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - state: {usage: LABEL, description: "As in acemq.status.scheduler"}
    - in_state: {usage: GAUGE, description: "1: the consumer of the ladder is in this state"}

# ---- one number each; none while no worker has had a place in shared memory ----

acemq:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    sum(value) FILTER (WHERE name = 'acemq.outbox.added.total') AS outbox_added_total,
    sum(value) FILTER (WHERE name = 'acemq.outbox.returned.total') AS outbox_returned_total,
    sum(value) FILTER (WHERE name = 'acemq.outbox.nacked.total') AS outbox_nacked_total,
    sum(value) FILTER (WHERE name = 'acemq.outbox.resent.total') AS outbox_resent_total,
    sum(value) FILTER (WHERE name = 'acemq.outbox.overtaken.total') AS outbox_overtaken_total,
    sum(value) FILTER (WHERE name = 'acemq.outbox.purged.total') AS outbox_purged_total,
    sum(value) FILTER (WHERE name = 'acemq.outbox.pending') AS outbox_pending,
    sum(value) FILTER (WHERE name = 'acemq.outbox.pending.approximate') AS outbox_pending_approximate,
    sum(value) FILTER (WHERE name = 'acemq.outbox.retired') AS outbox_retired,
    sum(value) FILTER (WHERE name = 'acemq.outbox.in.flight') AS outbox_in_flight,
    sum(value) FILTER (WHERE name = 'acemq.outbox.oldest.age') AS outbox_oldest_age,
    sum(value) FILTER (WHERE name = 'acemq.outbox.held.age') AS outbox_held_age,
    sum(value) FILTER (WHERE name = 'acemq.outbox.lag.p50') AS outbox_lag_p50,
    sum(value) FILTER (WHERE name = 'acemq.outbox.lag.p95') AS outbox_lag_p95,
    sum(value) FILTER (WHERE name = 'acemq.outbox.lag.p99') AS outbox_lag_p99,
    sum(value) FILTER (WHERE name = 'acemq.relay.connected') AS relay_connected,
    sum(value) FILTER (WHERE name = 'acemq.relay.reconnects.total') AS relay_reconnects_total,
    sum(value) FILTER (WHERE name = 'acemq.relay.blocked.seconds.total') AS relay_blocked_seconds_total,
    sum(value) FILTER (WHERE name = 'acemq.relay.skipped.turns.total') AS relay_skipped_turns_total,
    sum(value) FILTER (WHERE name = 'acemq.schedule.scheduled.total') AS schedule_scheduled_total,
    sum(value) FILTER (WHERE name = 'acemq.schedule.delivered.total') AS schedule_delivered_total,
    sum(value) FILTER (WHERE name = 'acemq.schedule.hops.total') AS schedule_hops_total,
    sum(value) FILTER (WHERE name = 'acemq.schedule.malformed.total') AS schedule_malformed_total,
    sum(value) FILTER (WHERE name = 'acemq.schedule.ladder.problems') AS schedule_ladder_problems,
    sum(value) FILTER (WHERE name = 'acemq.outbox.lag') AS outbox_lag,
    sum(value) FILTER (WHERE name = 'acemq.outbox.dropped.total') AS outbox_dropped_total,
    sum(value) FILTER (WHERE name = 'acemq.handler.processes') AS handler_processes,
    sum(value) FILTER (WHERE name = 'acemq.topology.refused') AS topology_refused,
    sum(value) FILTER (WHERE name = 'acemq.saga.unresolved') AS saga_unresolved,
    sum(value) FILTER (WHERE name = 'acemq.saga.stalled') AS saga_stalled,
    sum(value) FILTER (WHERE name = 'acemq.saga.failing') AS saga_failing,
    sum(value) FILTER (WHERE name = 'acemq.idempotency.purged.total') AS idempotency_purged_total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'relay problems', true)) IS NOT NULL
    HAVING count(*) FILTER (WHERE name = 'acemq.outbox.pending') > 0
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - outbox_added_total: {usage: COUNTER, description: "Messages committed"}
    - outbox_returned_total: {usage: COUNTER, description: "Failed attempts because no queue was bound"}
    - outbox_nacked_total: {usage: COUNTER, description: "Failed attempts because the broker refused the message"}
    - outbox_resent_total: {usage: COUNTER, description: "Messages put on the wire again after a loss (possible duplicates)"}
    - outbox_overtaken_total: {usage: COUNTER, description: "Messages confirmed while an earlier one of their lane had failed"}
    - outbox_purged_total: {usage: COUNTER, description: "Published messages removed after acemq.outbox_retention"}
    - outbox_pending: {usage: GAUGE, description: "Committed messages neither sent nor retired"}
    - outbox_pending_approximate: {usage: GAUGE, description: "1: not counted yet since the server started"}
    - outbox_retired: {usage: GAUGE, description: "Messages that failed too often and wait for somebody's decision"}
    - outbox_in_flight: {usage: GAUGE, description: "Messages sent whose outcome is not known yet"}
    - outbox_oldest_age: {usage: GAUGE, description: "Age of the oldest unsent message that is due, in seconds"}
    - outbox_held_age: {usage: GAUGE, description: "Age of the oldest message in the lane that is held longest, in seconds"}
    - outbox_lag_p50: {usage: GAUGE, description: "Lag that half of the messages of the last minutes did not exceed, in seconds"}
    - outbox_lag_p95: {usage: GAUGE, description: "The same of 95 percent"}
    - outbox_lag_p99: {usage: GAUGE, description: "The same of 99 percent"}
    - relay_connected: {usage: GAUGE, description: "1: the relay is connected to the broker"}
    - relay_reconnects_total: {usage: COUNTER, description: "Connections made, the first one included"}
    - relay_blocked_seconds_total: {usage: COUNTER, description: "Time for which the broker took no messages"}
    - relay_skipped_turns_total: {usage: COUNTER, description: "Turns of the worker skipped because a lock was not to be had, or broken off by an error"}
    - schedule_scheduled_total: {usage: COUNTER, description: "Messages of this database that went onto the ladder"}
    - schedule_delivered_total: {usage: COUNTER, description: "Messages of the ladder that arrived at their target"}
    - schedule_hops_total: {usage: COUNTER, description: "Times a message was put onto a rung"}
    - schedule_malformed_total: {usage: COUNTER, description: "Messages of the ladder that could not be read and were dropped"}
    - schedule_ladder_problems: {usage: GAUGE, description: "Objects of the ladder that are not as they should be"}
    - idempotency_purged_total: {usage: COUNTER, description: "Expired idempotency claims that the worker removed"}
    - outbox_lag: {usage: GAUGE, description: "The same as acemq_outbox_oldest_age, under the name that the libraries use"}
    - outbox_dropped_total: {usage: COUNTER, description: "Unroutable messages dropped as their exchange was declared to"}
    - handler_processes: {usage: GAUGE, description: "Handler processes"}
    - topology_refused: {usage: GAUGE, description: "Declarations that the broker refused"}
    - saga_unresolved: {usage: GAUGE, description: "Saga runs with a failed compensation"}
    - saga_stalled: {usage: GAUGE, description: "Saga runs that a fault in the code or the installation has stalled"}
    - saga_failing: {usage: GAUGE, description: "Saga steps at which ten runs in a row have failed"}

# ---- consumers and patterns: one query for each set of labels ----

acemq_consume:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.consume.total') AS total,
    sum(value) FILTER (WHERE name = 'acemq.consume.duration.count') AS duration_count,
    sum(value) FILTER (WHERE name = 'acemq.consume.duration.sum') AS duration_sum
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - outcome: {usage: LABEL, description: "Outcome"}
    - total: {usage: COUNTER, description: "Attempts"}
    - duration_count: {usage: COUNTER, description: "Attempts whose duration is in the sum"}
    - duration_sum: {usage: COUNTER, description: "Their seconds"}

acemq_consume_attempts:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.attempts.count') AS count,
    sum(value) FILTER (WHERE name = 'acemq.consume.attempts.sum') AS sum
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.attempts.count')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - count: {usage: COUNTER, description: "Attempts"}
    - sum: {usage: COUNTER, description: "Sum of their attempt numbers"}

acemq_consume_batch_size:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.batch.size.count') AS count,
    sum(value) FILTER (WHERE name = 'acemq.consume.batch.size.sum') AS sum
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.batch.size.count')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - count: {usage: COUNTER, description: "Calls of a batch handler, without those that were split"}
    - sum: {usage: COUNTER, description: "Messages in those calls"}

acemq_consume_in:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.in.flight') AS flight
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.in.flight')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - flight: {usage: GAUGE, description: "Deliveries not acknowledged yet"}

acemq_consume_duration:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue, labels->>'le' AS le, value AS bucket
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    AND name = 'acemq.consume.duration.bucket'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - le: {usage: LABEL, description: "Upper bound in seconds"}
    - bucket: {usage: COUNTER, description: "Attempts that took at most that long"}

acemq_consume_duplicates:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.duplicates.total') AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.duplicates.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - total: {usage: COUNTER, description: "Duplicates skipped"}

acemq_consume_passed_over:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.passed.over.total') AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.passed.over.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - total: {usage: COUNTER, description: "Messages that a stream reader left out because of its option events"}

acemq_stream:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.stream.lag') AS lag
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.stream.lag')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - lag: {usage: GAUGE, description: "Age of the oldest message that a stream reader has not handled, in seconds"}

acemq_consume_unkeyed:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.unkeyed.total') AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.unkeyed.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - total: {usage: COUNTER, description: "Messages without an idempotency key"}

acemq_consume_answered:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.answered.total') AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.answered.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - total: {usage: COUNTER, description: "Requests answered"}

acemq_consume_unanswerable:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.unanswerable.total') AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.unanswerable.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - total: {usage: COUNTER, description: "Requests without a reply address"}

acemq_consume_unordered:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue, value AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    AND name = 'acemq.consume.unordered.total'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - total: {usage: COUNTER, description: "Messages that lacked the key of ordered_by"}

acemq_consume_crashes:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.crashes.total') AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.crashes.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - total: {usage: COUNTER, description: "Handler processes that ended during a message"}

acemq_consume_absorbed_errors:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.consume.absorbed.errors.total') AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consume.absorbed.errors.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - total: {usage: COUNTER, description: "Errors that led to a repeat or a split, and cost no attempt"}

acemq_messages:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    sum(value) FILTER (WHERE name = 'acemq.messages.retried.total') AS retried_total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.messages.retried.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - retried_total: {usage: COUNTER, description: "Retries"}

acemq_messages_set_aside:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    coalesce(labels->>'target', '') AS target, value AS failed
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    AND name = 'acemq.messages.set.aside.failed'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - target: {usage: LABEL, description: "Queue that the copy was for, empty for the total"}
    - failed: {usage: COUNTER, description: "Copies that could not be written"}

acemq_messages_dead_lettered:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.messages.dead.lettered.total') AS total,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.messages.dead.lettered.refused.total'), 0) AS refused_total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.messages.dead.lettered.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - outcome: {usage: LABEL, description: "Outcome"}
    - total: {usage: COUNTER, description: "Messages dead-lettered or parked"}
    - refused_total: {usage: COUNTER, description: "Those that are requests which a responder refused"}

acemq_consumer:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'consumer' AS consumer, labels->>'queue' AS queue, labels->>'state' AS state,
    sum(value) FILTER (WHERE name = 'acemq.consumer.in.state') AS in_state
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'consumers', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.consumer.in.state')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - state: {usage: LABEL, description: "State"}
    - in_state: {usage: GAUGE, description: "1: the consumer is in this state"}

acemq_request:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'routing.key' AS routing_key, labels->>'message.type' AS message_type, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.request.total') AS total,
    sum(value) FILTER (WHERE name = 'acemq.request.duration.count') AS duration_count,
    sum(value) FILTER (WHERE name = 'acemq.request.duration.sum') AS duration_sum
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.request.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - routing_key: {usage: LABEL, description: "Routing key"}
    - message_type: {usage: LABEL, description: "Message type"}
    - outcome: {usage: LABEL, description: "Outcome"}
    - total: {usage: COUNTER, description: "Requests"}
    - duration_count: {usage: COUNTER, description: "Requests whose duration is in the sum"}
    - duration_sum: {usage: COUNTER, description: "Their seconds"}

acemq_request_duration:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'routing.key' AS routing_key, labels->>'message.type' AS message_type, labels->>'outcome' AS outcome,
    labels->>'le' AS le, value AS bucket
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    AND name = 'acemq.request.duration.bucket'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - routing_key: {usage: LABEL, description: "Routing key"}
    - message_type: {usage: LABEL, description: "Message type"}
    - outcome: {usage: LABEL, description: "Outcome"}
    - le: {usage: LABEL, description: "Upper bound in seconds"}
    - bucket: {usage: COUNTER, description: "Requests that took at most that long"}

acemq_spans:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    sum(value) FILTER (WHERE name = 'acemq.spans.exported.total') AS exported_total,
    sum(value) FILTER (WHERE name = 'acemq.spans.dropped.total') AS dropped_total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'relay', true)) IS NOT NULL
    HAVING bool_or(name = 'acemq.spans.exported.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - exported_total: {usage: COUNTER, description: "Spans that were exported"}
    - dropped_total: {usage: COUNTER, description: "Spans that were dropped"}

acemq_queue:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'queue' AS queue, value AS messages
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'queues', true)) IS NOT NULL
    AND name = 'acemq.queue.messages'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - queue: {usage: LABEL, description: "Queue"}
    - messages: {usage: GAUGE, description: "Messages that are ready in the queue"}

acemq_queue_refused:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'queue' AS queue, value AS messages
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'queues', true)) IS NOT NULL
    AND name = 'acemq.queue.refused.messages'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - queue: {usage: LABEL, description: "Queue"}
    - messages: {usage: GAUGE, description: "Messages in the dead-letter queue of a responder"}

acemq_held:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'consumer' AS consumer, labels->>'queue' AS queue,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.held.keys'), 0) AS keys,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.held.keys.critical'), 0) AS keys_critical,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.held.awaiting'), 0) AS awaiting,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.held.awaiting.critical'), 0) AS awaiting_critical,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.held.postponed'), 0) AS postponed,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.held.postponed.critical'), 0) AS postponed_critical,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.held.messages'), 0) AS messages,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.held.oldest.age'), 0) AS oldest_age
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'held', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name IN ('acemq.held.keys', 'acemq.held.messages'))
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - keys: {usage: GAUGE, description: "Ordering keys that a dead letter holds"}
    - keys_critical: {usage: GAUGE, description: "1: messages wait behind one of those, or the consumer is halfway to its stop"}
    - awaiting: {usage: GAUGE, description: "Messages that wait for a release of the consumer"}
    - awaiting_critical: {usage: GAUGE, description: "1: messages wait behind one of those, or the consumer is halfway to its stop"}
    - postponed: {usage: GAUGE, description: "Ordering keys with messages behind one that has been postponed for five minutes"}
    - postponed_critical: {usage: GAUGE, description: "1: the consumer has accepted nothing while ten of those have waited"}
    - messages: {usage: GAUGE, description: "Rows in acemq.held_messages"}
    - oldest_age: {usage: GAUGE, description: "Seconds for which the oldest of those with an ordering key has waited"}

acemq_dead:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'consumer' AS consumer,
    labels->>'queue' AS queue, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.dead.letters') AS letters,
    coalesce(sum(value) FILTER (WHERE name = 'acemq.dead.letters.refused'), 0) AS letters_refused
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'dead_letters', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.dead.letters')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - consumer: {usage: LABEL, description: "Consumer"}
    - queue: {usage: LABEL, description: "Queue"}
    - outcome: {usage: LABEL, description: "dead_lettered or parked"}
    - letters: {usage: GAUGE, description: "Rows in acemq.dead_letters"}
    - letters_refused: {usage: GAUGE, description: "Those that are requests which a responder refused"}

acemq_replay:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'queue' AS queue, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.replay.total') AS total
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.replay.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - queue: {usage: LABEL, description: "Queue"}
    - outcome: {usage: LABEL, description: "Outcome"}
    - total: {usage: COUNTER, description: "Messages that a replay moved or skipped"}

acemq_pipeline_run:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'pipeline' AS pipeline, labels->>'step' AS step, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.pipeline.run.total') AS total,
    sum(value) FILTER (WHERE name = 'acemq.pipeline.run.duration.count') AS duration_count,
    sum(value) FILTER (WHERE name = 'acemq.pipeline.run.duration.sum') AS duration_sum
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.pipeline.run.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - pipeline: {usage: LABEL, description: "Pipeline"}
    - step: {usage: LABEL, description: "Step"}
    - outcome: {usage: LABEL, description: "Outcome"}
    - total: {usage: COUNTER, description: "Finished runs"}
    - duration_count: {usage: COUNTER, description: "Finished runs whose duration is in the sum"}
    - duration_sum: {usage: COUNTER, description: "Their seconds"}

acemq_saga_run:
  query: >-
    SELECT pg_catalog.current_database() AS datname,
    labels->>'saga' AS saga, labels->>'outcome' AS outcome,
    sum(value) FILTER (WHERE name = 'acemq.saga.run.total') AS total,
    sum(value) FILTER (WHERE name = 'acemq.saga.run.duration.count') AS duration_count,
    sum(value) FILTER (WHERE name = 'acemq.saga.run.duration.sum') AS duration_sum
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'events', true)) IS NOT NULL
    GROUP BY labels HAVING bool_or(name = 'acemq.saga.run.total')
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - saga: {usage: LABEL, description: "Saga"}
    - outcome: {usage: LABEL, description: "Outcome"}
    - total: {usage: COUNTER, description: "Finished runs"}
    - duration_count: {usage: COUNTER, description: "Finished runs whose duration is in the sum"}
    - duration_sum: {usage: COUNTER, description: "Their seconds"}

acemq_doctor:
  query: >-
    SELECT pg_catalog.current_database() AS datname, labels->>'check' AS "check", value AS failing
    FROM acemq.metrics WHERE (SELECT pg_catalog.set_config('acemq_scrape.parts', 'doctor', true)) IS NOT NULL
    AND name = 'acemq.doctor.failing'
  metrics:
    - datname: {usage: LABEL, description: "Database"}
    - check: {usage: LABEL, description: "Check of acemq.doctor()"}
    - failing: {usage: GAUGE, description: "1 while the check fails"}
