-- Fencing a database that has gone back in time under a running acemq-relay.
--
-- Some providers restore a backup over the running server.  The database keeps its identity and its
-- address, and would send messages that were cancelled since.  Only the relay knows better: it has
-- seen later heartbeats committed than the one that is stored now.  A failover can lose the last
-- moments too and must go on, so only a loss of over a minute counts.
--
-- Stored times are compared with each other, and never with a clock.  The relay carries them in the
-- key `heartbeats` of its bookmark, which _write_heartbeat() advances:
--
--   latest     its last stored heartbeat
--   gap_at     the first one after an outage, a lock on acemq.relays or a step of the clock.  If a
--              failover lost just that one, the database would seem to have lost the whole gap
--   reached    the time to compare with.  It is `latest`, but stays before a gap for a minute

-- The result is the time that the database has lost, or null.
CREATE OR REPLACE FUNCTION acemq._fence_if_gone_back(relay text, heartbeats jsonb) RETURNS interval
LANGUAGE plpgsql SET row_security = on AS $$
DECLARE
    lost interval;
BEGIN
    IF heartbeats ->> 'reached' IS NULL THEN
        RETURN NULL;
    END IF;
    lost := (heartbeats ->> 'reached')::timestamptz - acemq._stored_heartbeat(relay);
    IF lost > '1 min' THEN
        -- The row of another database fences this one until relay_resume() deletes it.
        INSERT INTO acemq.identity SELECT 0, 0 FROM acemq._fence() WHERE NOT fenced ON CONFLICT DO NOTHING;
        RETURN lost;
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._fence_if_gone_back IS
    'internal: fences the database if it lacks over a minute of the heartbeats that a relay has written';
