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
