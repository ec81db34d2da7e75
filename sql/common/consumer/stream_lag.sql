-- How far stream readers are behind.  core/receiver/stream_cursor.c measures that, and a reader's
-- report then has these keys:
--
--   is_at_end    the broker has nothing more for it
--   read_until   otherwise: it has handled the messages that were sent before this time
--   moved_at     since when it has had the same next message

CREATE OR REPLACE FUNCTION acemq._stream_lag(report jsonb) RETURNS interval
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN report @> '{"is_at_end": true}' THEN interval '0'
                WHEN report ->> 'read_until' IS NOT NULL
                THEN greatest(clock_timestamp() - (report ->> 'read_until')::timestamptz, '0') END
$$;
COMMENT ON FUNCTION acemq._stream_lag IS 'internal: the lag in the report of a stream reader; null if it has none';

-- Only the process that serves a reader measures it.  If none does, the lag grows from the last
-- report of the one that did.
CREATE OR REPLACE FUNCTION acemq._reported_progress(id uuid) RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((
        SELECT CASE WHEN is_live
                    THEN jsonb_build_object('is_at_end', is_at_end, 'read_until', r.report -> 'read_until',
                                            'moved_at', r.report -> 'moved_at')
                    WHEN is_at_end THEN jsonb_build_object('read_until', r.seen_at)
                    ELSE jsonb_build_object('read_until', r.report -> 'read_until') END
        FROM acemq._renewed_reports r,
             LATERAL (SELECT r.report @> '{"is_at_end": true}',
                             EXISTS (SELECT FROM acemq._live_reports l
                                     WHERE l.consumer = id AND l.process = r.process)) f (is_at_end, is_live)
        WHERE r.consumer = id AND (is_at_end OR r.report ->> 'read_until' IS NOT NULL)
        ORDER BY is_live DESC, r.seen_at DESC LIMIT 1), '{}');
END $$;
COMMENT ON FUNCTION acemq._reported_progress IS
    'internal: the keys of a report that tell the lag of a stream reader which acemq-relay serves';
