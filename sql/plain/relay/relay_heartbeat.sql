-- What sql/common/relay/relay_heartbeat.sql needs from the plain SQL install.

-- Without pg_read_all_stats a role cannot see when another role's transaction began, so the relays note when they
-- first saw it.  A virtual transaction id names a transaction until the server restarts.
CREATE OR REPLACE FUNCTION acemq._open_transactions() RETURNS TABLE (pid integer, key text, since timestamptz)
LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    SELECT pid, key, coalesce((SELECT min((transactions ->> key)::timestamptz) FROM acemq.relays), now())
    FROM pg_locks l JOIN pg_stat_activity a USING (pid), concat(pid, ' ', virtualxid) AS key
    WHERE virtualxid = virtualtransaction AND datname = current_database() AND pid <> pg_backend_pid()
      AND (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL);
END $$;
COMMENT ON FUNCTION acemq._open_transactions IS 'internal: the transactions that hold vacuum back, and when a relay first saw each';

CREATE OR REPLACE FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF EXISTS (SELECT FROM acemq.relays r
               WHERE (name, r.status, r.counters) = ($1 COLLATE "C", $2, $3)
                 AND seen_at > now() - interval '3 s'
                 AND seen_at > ALL (SELECT s.seen_at FROM acemq.relays s WHERE s.status ->> 'state' = 'stopped')) THEN
        RETURN;
    END IF;
    -- A malformed report is to fail here, and not in every reader.
    PERFORM jsonb_populate_record(NULL::acemq.status, $2 || $3), ARRAY(SELECT value::bigint FROM jsonb_each_text($3));
    INSERT INTO acemq.relays AS r (name, status, counters, last_error_at, transactions)
    VALUES ($1, $2, $3, CASE WHEN jsonb_exists($2, 'last_error') THEN now() END,
            -- Listing them costs more than all the rest, and every three seconds is often enough.
            coalesce((SELECT coalesce(transactions, '{}') FROM acemq.relays
                      WHERE name = $1 COLLATE "C" AND seen_at >= date_bin('3 s', now(), 'epoch')),
                     (SELECT jsonb_object_agg(key, since) FROM acemq._open_transactions())))
    ON CONFLICT (name) DO UPDATE SET seen_at = excluded.seen_at, status = $2, counters = $3, transactions = excluded.transactions,
        since = CASE WHEN r.status -> 'state' = $2 -> 'state' THEN r.since ELSE excluded.since END,
        last_error_at = CASE WHEN r.status -> 'last_error' = $2 -> 'last_error' AND r.counters -> 'failed' = $3 -> 'failed'
                             THEN r.last_error_at ELSE excluded.last_error_at END;

    WITH gone AS (DELETE FROM acemq.relays r WHERE seen_at < now() - interval '1 day' RETURNING r.counters)
    INSERT INTO acemq.relay_totals AS t SELECT key, sum(value::bigint) FROM gone, jsonb_each_text(gone.counters) GROUP BY key
    ON CONFLICT (name) DO UPDATE SET value = t.value + excluded.value;
END $$;
COMMENT ON FUNCTION acemq._relay_record IS 'internal: keeps a heartbeat for acemq.status, in the plain SQL install only';
