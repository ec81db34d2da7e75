-- What sql/common/fence/gone_back.sql needs from the plain SQL install.

-- A backup may be older than the relay, so the newest heartbeat of any other stands in for its own.
-- A lock on the table must not hold up claims.
CREATE OR REPLACE FUNCTION acemq._stored_heartbeat(relay text) RETURNS timestamptz
    LANGUAGE plpgsql SET lock_timeout = '1ms'
AS $$
BEGIN
    RETURN (SELECT coalesce(max(seen_at) FILTER (WHERE name = relay COLLATE "C"), max(seen_at))
            FROM acemq.relays WHERE NOT jsonb_exists(status, 'is_disowned'));
EXCEPTION WHEN lock_not_available THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._stored_heartbeat IS 'internal: the time of a relay''s last heartbeat; null if it is not known';

-- A copy has the heartbeats of its original.  A running relay that reaches it only after it was
-- resumed would take them for a restore, and fence it again.  The rows stay for their counters, and
-- a relay's next heartbeat replaces the mark.  The row of one that has seen the fence is left alone,
-- so that its heartbeats do not wait for this transaction.
CREATE OR REPLACE FUNCTION acemq._disown_heartbeats() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE acemq.relays SET status = status || '{"is_disowned": true}'
    WHERE NOT (status @> '{"state": "fenced"}' AND seen_at > now() - interval '15 s');
END $$;
COMMENT ON FUNCTION acemq._disown_heartbeats IS
    'internal: keeps the heartbeats that a copy has inherited from counting as its own';
