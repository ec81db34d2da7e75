-- Waiting for acemq-relay, for outbox_sweep() and topology_wait().

-- When one relay stops, the others report at once.  One that does not was killed earlier, and must not stand in for it.
CREATE OR REPLACE FUNCTION acemq._best_relay() RETURNS acemq.relays LANGUAGE sql AS $$
    SELECT * FROM acemq.relays WHERE seen_at > clock_timestamp() - interval '20 s' AND status ->> 'state' <> 'stopped'
        AND seen_at > ALL (SELECT seen_at FROM acemq.relays
                           WHERE status ->> 'state' = 'stopped' AND seen_at < clock_timestamp() - interval '2 s')
    ORDER BY seen_at < clock_timestamp() - interval '9 s',
             array_position('{relaying, idle, blocked, disconnected}', status ->> 'state'), seen_at DESC LIMIT 1
$$;
COMMENT ON FUNCTION acemq._best_relay IS 'internal: of the relays that still report, the one in the best state';

-- A visible row whose transaction is in progress is ours.  Subtransactions have ids a little above their parent's.
CREATE OR REPLACE FUNCTION acemq._is_uncommitted(row_xmin xid) RETURNS boolean LANGUAGE sql AS $$
    SELECT CASE WHEN ahead < 1000000 THEN pg_xact_status((own + ahead)::text::xid8) = 'in progress' ELSE false END
    FROM CAST(pg_current_xact_id_if_assigned()::text AS bigint) own, int8and(row_xmin::text::bigint - own, 4294967295) ahead
$$;
COMMENT ON FUNCTION acemq._is_uncommitted IS 'internal: whether this transaction wrote a row';

-- A relay that was started just before the call has 5 s to report.
CREATE OR REPLACE FUNCTION acemq._await_relay(began timestamptz, deadline timestamptz, when_late text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    -- One reading for both errors, so that the deadline cannot pass between their conditions.
    checked_at constant timestamptz := clock_timestamp();
    relay constant acemq.relays := acemq._best_relay();
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE feature_not_supported USING MESSAGE = 'cannot wait for the relay at this isolation level',
            HINT = 'Call it at READ COMMITTED, where the relay''s commits are visible.';
    ELSIF (SELECT fenced OR paused FROM acemq._fence())
          OR relay.name IS NULL AND checked_at >= least(deadline, began + interval '5 s') THEN
        RAISE SQLSTATE 'AQ003' USING MESSAGE = 'no relay is running for this database',
            HINT = 'Start "acemq-relay run", or call acemq.relay_resume(); acemq.doctor() says which.';
    ELSIF checked_at >= deadline THEN
        RAISE SQLSTATE 'AQ004' USING MESSAGE = when_late, HINT = 'See acemq.doctor(), or pass a longer timeout.',
            DETAIL = concat('Relay ', relay.name, ' was ', relay.status ->> 'state', ' at ', relay.seen_at,
                            '. Its last error, at ' || relay.last_error_at || ': ' || (relay.status ->> 'last_error'), '.');
    END IF;
    PERFORM pg_sleep(least(0.01 + extract(epoch FROM clock_timestamp() - began) / 10, 1));
END $$;
COMMENT ON FUNCTION acemq._await_relay IS 'internal: sleeps for a moment, or raises an error if waiting is in vain';
