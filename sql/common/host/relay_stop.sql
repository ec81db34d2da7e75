-- What acemq-relay calls of sql/common/consumer/consumer_stop.sql.  An open deploy may have locked
-- the consumer's row.  The program cannot wait for that, and tries the message again later.

CREATE OR REPLACE FUNCTION acemq._consume_stop(id uuid, generation bigint, stop text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET lock_timeout = '100ms'
AS $$
BEGIN
    PERFORM acemq._consumer_stop((acemq._consumer_own(id)).id, generation, stop::jsonb);
END $$;
COMMENT ON FUNCTION acemq._consume_stop IS 'internal: stops a consumer of this login at a message';

CREATE OR REPLACE FUNCTION acemq._consume_use_skip(id uuid, message text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET lock_timeout = '100ms'
AS $$
BEGIN
    IF NOT acemq._consumer_use_skip((acemq._consumer_own(id)).id, message) THEN
        RAISE serialization_failure USING MESSAGE = 'an equal message has been skipped already',
            HINT = 'acemq-relay handles this one as usual.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._consume_use_skip IS
    'internal: forgets that a consumer of this login is to skip a message';
