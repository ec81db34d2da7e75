-- The rows of acemq.metrics in the extension.  See sql/common/monitoring/metrics.sql.

CREATE OR REPLACE FUNCTION acemq._metrics() RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE plpgsql ROWS 50 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    relay constant jsonb := CASE WHEN acemq._is_scraped('relay') THEN acemq._read_relay() END;
    counters constant jsonb := CASE WHEN acemq._is_scraped('events') OR acemq._is_scraped('consumers') THEN acemq._read_counters() END;
BEGIN
    RETURN QUERY SELECT * FROM acemq._relay_metrics(relay) WHERE acemq._is_scraped('relay');
    RETURN QUERY SELECT * FROM acemq._event_metrics(counters) WHERE acemq._is_scraped('events');
    -- A database without a worker, as on a standby, has no counters.
    RETURN QUERY SELECT * FROM acemq._consumer_metrics(jsonb_build_object(
                     'consumers', acemq._with_endpoints(coalesce(counters -> 'consumers', '[]'))))
                 WHERE acemq._is_scraped('consumers');
    RETURN QUERY SELECT * FROM acemq._queue_metrics() WHERE acemq._is_scraped('queues');
    RETURN QUERY SELECT * FROM acemq._dead_letter_metrics() WHERE acemq._is_scraped('dead_letters');
    RETURN QUERY SELECT * FROM acemq._held_metrics() WHERE acemq._is_scraped('held');
    IF relay ? 'pending' AND acemq._is_scraped('problems') THEN
        RETURN QUERY SELECT 'acemq.topology.refused', '{}'::jsonb, count::float8 FROM acemq._refused_declarations();
        RETURN QUERY SELECT 'acemq.saga.unresolved', '{}'::jsonb, count::float8 FROM acemq._unresolved_sagas();
        RETURN QUERY SELECT 'acemq.saga.stalled', '{}'::jsonb, count::float8 FROM acemq._stalled_sagas();
        RETURN QUERY SELECT 'acemq.saga.failing', '{}'::jsonb, count::float8 FROM acemq._failing_sagas();
    END IF;
    RETURN QUERY SELECT * FROM acemq._doctor_metrics() WHERE acemq._is_scraped('doctor');
END
$$;
COMMENT ON FUNCTION acemq._metrics() IS 'internal: the rows of acemq.metrics';
