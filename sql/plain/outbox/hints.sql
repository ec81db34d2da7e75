-- A notification makes an idle acemq-relay claim at once.  It is only a hint: without it, the next
-- poll finds the message.
--
-- Commits that notify take turns at flushing the WAL, on the whole server, so they must be rare.
-- A poll that finds nothing requests one hint, and the first writer that sees the request uses it
-- up.  A relay that is busy, frozen or gone makes no requests, and its last one expires.
--
-- The request is the value of a sequence, which other sessions see at once.  It must be a logged
-- one: a promotion can damage an unlogged sequence, and then every add would fail.

-- The planner inlines this function and the next two.  A commit that notifies fails if the server's
-- queue is full.
CREATE OR REPLACE FUNCTION acemq._request_hint(ms integer) RETURNS bigint LANGUAGE sql AS $$
    SELECT CASE WHEN pg_notification_queue_usage() < 0.5 THEN
        setval('acemq.hint_until', (date_part('epoch', clock_timestamp()) * 1000)::bigint + ms) END
$$;
COMMENT ON FUNCTION acemq._request_hint IS
    'internal: makes the next writer within this time notify, in the plain SQL install only';

CREATE OR REPLACE FUNCTION acemq._needs_hint_request(ms integer) RETURNS boolean LANGUAGE sql AS $$
    SELECT coalesce(pg_sequence_last_value('acemq.hint_until'), 1)
           < (date_part('epoch', clock_timestamp()) * 1000)::bigint + ms
$$;
COMMENT ON FUNCTION acemq._needs_hint_request IS
    'internal: whether no request covers this time, in the plain SQL install only';

-- Every add pays for this, so it leaves the time to _send_hint().  The value 1 is no request.
CREATE OR REPLACE FUNCTION acemq._is_hint_requested() RETURNS boolean LANGUAGE sql AS $$
    SELECT pg_sequence_last_value('acemq.hint_until') > 1
$$;
COMMENT ON FUNCTION acemq._is_hint_requested IS 'internal: whether there is a request, which may have expired';

-- A transaction that has notified cannot be prepared, whether by its client or by Citus.  No relay
-- makes a request on a server that allows that, but one can be left from before a restart.
CREATE OR REPLACE FUNCTION acemq._send_hint(not_before timestamptz) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    until constant timestamptz := to_timestamp(pg_sequence_last_value('acemq.hint_until') / 1000.0);
BEGIN
    IF not_before > clock_timestamp() AND until > clock_timestamp() THEN
        RETURN;
    END IF;
    PERFORM setval('acemq.hint_until', 1);
    IF until > clock_timestamp() AND current_setting('max_prepared_transactions') = '0' THEN
        NOTIFY acemq_relay;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._send_hint IS 'internal: notifies the relays at the commit, if a message is due';
