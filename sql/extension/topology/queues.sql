-- The extension's side of acemq.queues.  See sql/common/topology/queues.sql.

-- bgworker/depths/depths.c writes the file.  There is none without a worker, and a power failure may leave a damaged one.
CREATE OR REPLACE FUNCTION acemq._queue_report() RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN pg_read_file(format('pg_stat_tmp/acemq_%s.queues', oid))::jsonb FROM pg_database WHERE datname = current_database();
EXCEPTION WHEN undefined_file OR insufficient_privilege OR data_exception THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._queue_report IS 'internal: the last report on the depths of the queues';
