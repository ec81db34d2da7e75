-- The doctor as a gauge.

-- A check that raises an error or waits for a lock must not fail the scrape.  The gauge is absent
-- then, which the alert AcemqDoctorSilent reports.  A standby leaves the checks to its primary.
CREATE OR REPLACE FUNCTION acemq._doctor_metrics()
RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms'
AS $$
BEGIN
    RETURN QUERY
    SELECT 'acemq.doctor.failing', jsonb_build_object('check', "check"),
           (ok IS FALSE)::int::float8
    FROM acemq.doctor() WHERE NOT pg_is_in_recovery();
    -- The rows stay, and the locks are released, which a scrape's transaction would otherwise keep.
    RAISE transaction_rollback USING MESSAGE = 'the checks are done', HINT = 'This error is caught.';
EXCEPTION WHEN OTHERS THEN
    RETURN;
END $$;
COMMENT ON FUNCTION acemq._doctor_metrics IS 'internal: the checks of doctor(), as metrics';
