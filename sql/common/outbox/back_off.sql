-- How long a message waits after a failed attempt.  The built-in relay has the same in relay_settle.c.

-- A negative number of attempts marks an early try (retry_early.sql), which leaves the back-off as it was.
CREATE OR REPLACE FUNCTION acemq._back_off_end(
    attempts integer, planned timestamptz, at timestamptz, first_delay interval, longest_delay interval)
RETURNS timestamptz LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN attempts < 0 THEN planned
                ELSE at + make_interval(secs => least(
                    extract(epoch FROM first_delay) * 2 ^ least(attempts, 40),
                    extract(epoch FROM longest_delay))) END
$$;
COMMENT ON FUNCTION acemq._back_off_end IS 'internal: when a message that has just failed is tried again';

-- One that ends later was begun before the clock was set back, and counts as over.  The margin is for
-- failures that are recorded after `at`, while a claim is under way.
CREATE OR REPLACE FUNCTION acemq._latest_back_off(at timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN at + (acemq._relay_settings()).retry_delay_max + interval '5 s';
END $$;
COMMENT ON FUNCTION acemq._latest_back_off IS 'internal: the latest time at which a back-off can end';
