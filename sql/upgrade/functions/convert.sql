-- An upgrade calls this, and so does relay_resume() in a database that was restored or copied.  Until
-- then such a database is fenced, so nothing is run, released or purged.
--
-- It changes only rows of earlier releases, but reads all dead letters to find them.
CREATE OR REPLACE FUNCTION acemq._convert_rows() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = on SET jit = off
AS $$
BEGIN
    PERFORM acemq._convert_stops();
    PERFORM acemq._convert_saga_runs();
    PERFORM acemq._convert_dead_letters();
END $$;
COMMENT ON FUNCTION acemq._convert_rows IS
    'internal: brings the stops, saga runs and dead letters of earlier releases up to date';
