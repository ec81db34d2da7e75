-- The queues whose depths acemq-relay reports.

CREATE OR REPLACE FUNCTION acemq._relay_queues() RETURNS TABLE (name text, optional boolean)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
AS $$
BEGIN
    RETURN QUERY SELECT w.name, w.optional FROM acemq._watched_queues w;
END $$;
COMMENT ON FUNCTION acemq._relay_queues IS 'internal: the queues whose depth acemq-relay reports';

-- An empty report replaces a report, but is not written again and again.
CREATE OR REPLACE FUNCTION acemq._relay_queues_checked(report jsonb) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
AS $$
    INSERT INTO acemq.queue_report (report) SELECT $1 WHERE $1 <> coalesce(acemq._queue_report(), '[]')
    ON CONFLICT (only_row) DO UPDATE SET report = excluded.report;
    -- A malformed report is to fail here, and not in every reader.
    SELECT FROM acemq._queue_depths();
$$;
COMMENT ON FUNCTION acemq._relay_queues_checked IS 'internal: keeps the report of acemq-relay';
