-- What acemq-relay calls of sql/common/failure/held.sql and held_read.sql.

-- An open deploy may have locked the consumer's row.  The program cannot wait for that.
CREATE OR REPLACE FUNCTION acemq._consume_held_write(id uuid, request text, bytes bytea) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET lock_timeout = '100ms'
AS $$
BEGIN
    PERFORM acemq._consume_check_owner();
    PERFORM acemq._held_write((acemq._consumer_own(id)).id, request::jsonb, bytes, session_user);
END $$;
COMMENT ON FUNCTION acemq._consume_held_write IS
    'internal: _held_write() for a consumer of this login';

CREATE OR REPLACE FUNCTION acemq._consume_held_read(consumer uuid, request text)
RETURNS TABLE (lane bigint, id bigint, wait_us bigint, retries bigint, received_at timestamptz,
               expires_at timestamptz, exchange bytea, routing_key bytea, properties bytea, body bytea)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET lock_timeout = '100ms'
AS $$
BEGIN
    PERFORM acemq._consume_check_owner();
    -- The last request of a consumer that a deploy has replaced still deletes its finished rows.
    IF request::jsonb - '{finished, returned}'::text[] <> '{}' THEN
        PERFORM acemq._consumer_own($1);
    END IF;
    RETURN QUERY SELECT * FROM acemq._held_read($1, request::jsonb, session_user);
END $$;
COMMENT ON FUNCTION acemq._consume_held_read IS 'internal: _held_read() for a consumer of this login';
