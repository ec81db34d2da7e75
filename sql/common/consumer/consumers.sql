-- acemq.consumers: each consumer's options, state and counters.

CREATE OR REPLACE VIEW acemq.consumers AS
SELECT c.name, c.queue, c.handler, c.concurrency, c.prefetch, c.max_attempts, c.retry_delay, c.retry_backoff,
       c.retry_delay_max, c.give_up_after, c.timeout, c.idempotency_key, c.idempotency_scope, c.ordered_by, c.run_as,
       c.log, c.mode, c.pipeline, c.slip_form, c.stream_offset, c.on_error,
       CASE WHEN c.stopped IS NOT NULL AND NOT c.paused THEN 'stopped'
            ELSE coalesce(s.state, CASE WHEN c.paused THEN 'paused' ELSE 'waiting' END) END AS state,
       CASE WHEN c.stopped IS NOT NULL AND NOT c.paused THEN c.stopped ->> 'problem'
            WHEN s.id IS NULL AND NOT c.paused THEN 'no worker has started it; if this lasts, see acemq.doctor()'
            ELSE s.problem END AS problem,
       coalesce(s.in_flight, 0) AS in_flight,
       coalesce(s.acked, 0) AS acked,
       coalesce(s.duplicates, 0) AS duplicates,
       coalesce(s.unkeyed, 0) AS unkeyed,
       coalesce(s.retried, 0) AS retried,
       coalesce(s.rejected, 0) AS rejected,
       coalesce(s.dead_lettered, 0) AS dead_lettered,
       coalesce(s.parked, 0) AS parked,
       coalesce(s.skipped, 0) AS skipped,
       coalesce(s.answered, 0) AS answered,
       coalesce(s.unanswerable, 0) AS unanswerable,
       p.handled AS stream_position, s.last_error, s.last_error_at,
       coalesce(c.batch_size, c.shared_calls) AS batch_size, c.moving_from, c.dead_letters, c.stop_after
FROM acemq.consumer c
LEFT JOIN acemq._consumer_stats() s ON s.id = c.id
LEFT JOIN acemq.consumer_position p ON p.consumer = c.id;

COMMENT ON VIEW acemq.consumers IS 'the consumers: their options, their state, and counters since the server''s start';
COMMENT ON COLUMN acemq.consumers.state IS 'consuming, paused, waiting, or stopped by a problem of its own';
COMMENT ON COLUMN acemq.consumers.problem IS 'why it is waiting or stopped, or cannot acknowledge';
COMMENT ON COLUMN acemq.consumers.in_flight IS 'messages delivered and not yet acknowledged';
COMMENT ON COLUMN acemq.consumers.acked IS 'messages that the handler accepted';
COMMENT ON COLUMN acemq.consumers.duplicates IS 'messages that had taken effect already';
COMMENT ON COLUMN acemq.consumers.unkeyed IS 'messages handled without an idempotency key';
COMMENT ON COLUMN acemq.consumers.retried IS 'failed attempts that were followed by another';
COMMENT ON COLUMN acemq.consumers.rejected IS 'messages that were rejected, and so dead-lettered at once';
COMMENT ON COLUMN acemq.consumers.dead_lettered IS 'messages dead-lettered after their last attempt';
COMMENT ON COLUMN acemq.consumers.parked IS 'messages that were parked, in a queue or in acemq.dead_letters';
COMMENT ON COLUMN acemq.consumers.skipped IS 'failed messages that a stream reader skipped';
COMMENT ON COLUMN acemq.consumers.answered IS 'requests that a responder answered';
COMMENT ON COLUMN acemq.consumers.unanswerable IS 'requests without a reply address';
COMMENT ON COLUMN acemq.consumers.stream_position IS 'the offset of the last message that a stream reader handled';
COMMENT ON COLUMN acemq.consumers.last_error IS 'the latest failure';
COMMENT ON COLUMN acemq.consumers.last_error_at IS 'when it happened';

-- The options are described once, on the table.
DO $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT format('COMMENT ON COLUMN acemq.consumers.%I IS %L', attname, col_description(t.attrelid, t.attnum))
        FROM pg_catalog.pg_attribute t JOIN pg_catalog.pg_attribute v USING (attname)
        WHERE t.attrelid = 'acemq.consumer'::regclass AND v.attrelid = 'acemq.consumers'::regclass
    LOOP
        EXECUTE command;
    END LOOP;
END
$$;
