-- acemq.queues: how many messages wait in the broker.
--
-- The worker, or acemq-relay, asks the broker about the queues of _watched_queues and leaves a report, which
-- _queue_report() returns.  Nothing here uses the network.

-- A stream keeps the messages that were read, so its length is no backlog.  A name that is too long for the broker
-- cannot exist.  A paused consumer may not have declared its .dlq and .parked yet.
CREATE OR REPLACE VIEW acemq._watched_queues AS
SELECT q.name || suffix AS name, pg_catalog.bool_and(suffix <> ALL (q.expected)) AS optional, pg_catalog.bool_or(q.listed) AS listed
FROM (SELECT name, true AS listed, definition ->> 'type' = 'stream' AS is_stream,
             CASE WHEN definition ->> 'dead_letter' = 'true' THEN '{"", .dlq}'::text[] ELSE '{""}' END AS expected
      FROM acemq.declaration WHERE kind = 'queue'
      UNION ALL
      SELECT queue, true, stream_offset IS NOT NULL, CASE WHEN paused THEN '{""}'::text[] ELSE '{"", .dlq, .parked}' END
      FROM acemq.consumer
      UNION ALL
      SELECT pg_catalog.unnest(moving_from), true, false, '{}' FROM acemq.consumer
      UNION ALL
      -- undeclare() takes a queue out of acemq.queues, but not from the doctor.  Asking for one with x-expires would keep it alive.
      SELECT name, by_deploy, false, '{}' FROM acemq.former_queue
      WHERE definition ->> 'type' <> 'stream' AND definition -> 'arguments' -> 'x-expires' IS NULL) q,
     (VALUES (''), ('.dlq'), ('.parked')) AS suffixes (suffix)
WHERE (suffix = '' OR q.name !~ '[.](dlq|parked)$' OR suffix = ANY (q.expected))
  AND (suffix = '' OR q.listed) AND pg_catalog.octet_length(pg_catalog.convert_to(q.name || suffix, 'UTF8')) <= 255
GROUP BY q.name || suffix
HAVING pg_catalog.bool_or(q.is_stream AND suffix = '') IS NOT TRUE;
COMMENT ON VIEW acemq._watched_queues IS 'internal: the queues of acemq.queues, and whether it is normal that they do not exist';

-- core/depths/poller.c writes the report.
CREATE OR REPLACE FUNCTION acemq._queue_depths()
RETURNS TABLE (name text, messages bigint, consumers integer, checked_at timestamptz, stalled boolean)
    LANGUAGE plpgsql ROWS 20 SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT convert_from(decode(q.name, 'hex'), 'UTF8'), q.messages, q.consumers, to_timestamp(unix_us / 1e6), q.stalled
    FROM jsonb_to_recordset(acemq._queue_report())
         AS q (name text, messages bigint, consumers integer, unix_us bigint, stalled boolean);
END $$;
COMMENT ON FUNCTION acemq._queue_depths IS 'internal: what the broker last said about each queue';

CREATE OR REPLACE VIEW acemq.queues AS
SELECT w.name, d.messages, d.consumers, d.checked_at
FROM acemq._watched_queues w LEFT JOIN acemq._queue_depths() d ON d.name = w.name
WHERE w.listed AND (NOT w.optional OR d.name IS NOT NULL);
COMMENT ON VIEW acemq.queues IS 'the queues that this database declares or consumes, and those that a deploy has removed, with their .dlq and .parked queues';
COMMENT ON COLUMN acemq.queues.name IS 'the name in the broker';
COMMENT ON COLUMN acemq.queues.messages IS 'ready messages, without those that a consumer holds; null: missing, or not checked yet';
COMMENT ON COLUMN acemq.queues.consumers IS 'subscriptions, of any client';
COMMENT ON COLUMN acemq.queues.checked_at IS 'when the broker was asked for these counts';

CREATE OR REPLACE FUNCTION acemq._recent_queue_depths() RETURNS TABLE (name text, messages bigint, stalled boolean)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT name, messages, stalled FROM acemq._queue_depths() WHERE checked_at > clock_timestamp() - interval '1 minute'
$$;
COMMENT ON FUNCTION acemq._recent_queue_depths IS 'internal: the counts that are recent enough for metrics and doctor';

CREATE OR REPLACE FUNCTION acemq._queue_metrics() RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'acemq.queue.messages', jsonb_build_object('queue', name), messages::float8 FROM acemq._recent_queue_depths()
    UNION ALL
    -- The broker does not say why a message is in a responder's dead-letter queue, so all count as refused requests.
    SELECT 'acemq.queue.refused.messages', jsonb_build_object('queue', name), messages FROM acemq._recent_queue_depths()
    WHERE name IN (SELECT queue || '.dlq'
                   FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS (queue text, mode text, dead_letters text)
                   GROUP BY queue HAVING bool_and(mode = 'serve' AND dead_letters = 'queue'))
$$;
COMMENT ON FUNCTION acemq._queue_metrics IS 'internal: the metrics of the queues';

CREATE OR REPLACE FUNCTION acemq._check_queues() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'queue backlog', count(*) = 0,
        acemq._findings_text(count(*), 'with a backlog that has not shrunk for five minutes', min(
            CASE WHEN d.stalled THEN format('consumer "%s" is %s, and queue "%s" holds %s', c.name, c.state, c.queue, d.messages)
                 ELSE format('reader "%s" has been paused since %s, and may be behind stream "%s"', c.name, c.since, c.queue) END)),
        'See acemq.queues and acemq.consumers.  Resume a paused consumer with acemq.consumer_resume().  For a slow one, '
        'look for "acemq handler" in pg_stat_activity, or raise its concurrency.'
    FROM jsonb_to_recordset(acemq._read_counters() -> 'consumers') AS c (name text, queue text, state text, since text)
    LEFT JOIN acemq._recent_queue_depths() d ON d.name = c.queue
    -- The broker does not tell where a stream ends, so every paused reader counts.
    WHERE d.stalled OR CASE WHEN c.state = 'paused' AND c.name IN (
                                SELECT name FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS (name text, stream_offset text)
                                WHERE stream_offset IS NOT NULL)
                            THEN c.since::timestamptz < clock_timestamp() - interval '5 minutes' END;
END $$;
COMMENT ON FUNCTION acemq._check_queues IS 'internal: checks that the consumers keep up with their queues';
