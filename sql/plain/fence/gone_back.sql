-- What sql/common/fence/gone_back.sql needs from the plain SQL install.

-- A backup may be older than the relay, so the newest heartbeat of any other stands in for its own.
-- A lock on the table must not hold up claims.
CREATE OR REPLACE FUNCTION acemq._stored_heartbeat(relay text) RETURNS timestamptz
    LANGUAGE plpgsql SET lock_timeout = '1ms'
AS $$
BEGIN
    RETURN coalesce((SELECT seen_at FROM acemq.relays WHERE name = relay COLLATE "C"),
                    (SELECT max(seen_at) FROM acemq.relays));
EXCEPTION WHEN lock_not_available THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._stored_heartbeat IS 'internal: the time of a relay''s last heartbeat; null if it is not known';
