-- The plain install's side of acemq.queues: acemq-relay keeps its report in a table.  See sql/common/topology/queues.sql.

CREATE OR REPLACE FUNCTION acemq._queue_report() RETURNS jsonb
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT report FROM acemq.queue_report
$$;
COMMENT ON FUNCTION acemq._queue_report IS 'internal: the last report on the depths of the queues';
