-- What sql/common/relay/relay_program.sql needs from the plain SQL install.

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

CREATE OR REPLACE FUNCTION acemq._is_transferred() RETURNS boolean LANGUAGE sql AS $$ SELECT false $$;
COMMENT ON FUNCTION acemq._is_transferred IS 'internal: whether a table of the relay has another owner';

CREATE OR REPLACE FUNCTION acemq._relay_check_allowed() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$ BEGIN END $$;
COMMENT ON FUNCTION acemq._relay_check_allowed IS 'internal: raises an error unless acemq-relay may serve this database';

CREATE OR REPLACE FUNCTION acemq._relay_queues() RETURNS TABLE (name text, optional boolean)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
AS $$
BEGIN
    RETURN QUERY SELECT w.name, w.optional FROM acemq._watched_queues w;
END $$;
COMMENT ON FUNCTION acemq._relay_queues IS 'internal: the queues whose depth acemq-relay reports';

-- An empty report replaces a report, but is not written again and again.
CREATE OR REPLACE FUNCTION acemq._relay_queues_checked(report jsonb) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
AS $$
    INSERT INTO acemq.queue_report (report) SELECT $1 WHERE $1 <> coalesce(acemq._queue_report(), '[]')
    ON CONFLICT (only_row) DO UPDATE SET report = excluded.report;
    -- A malformed report is to fail here, and not in every reader.
    SELECT FROM acemq._queue_depths();
$$;
COMMENT ON FUNCTION acemq._relay_queues_checked IS 'internal: keeps the report of acemq-relay';

-- The broker confirms a message that has reached any queue.  One that came between two bindings would
-- miss the second, although it had waited for both.  So where messages have failed for want of a
-- route, pending declarations wait until no relay has a message for that exchange.  No claim gets
-- one meanwhile, and it tells the relay to release those that it has not published.
CREATE OR REPLACE FUNCTION acemq._declarations_that_wait() RETURNS uuid[]
LANGUAGE plpgsql SET enable_sort = off SET jit = off AS $$
DECLARE
    pending constant uuid[] := ARRAY(
        SELECT revision FROM acemq.declaration EXCEPT SELECT revision FROM acemq.declaration_result);
    relays constant text[] := ARRAY(SELECT name FROM acemq.relays);
    exchanges text[];
    is_leased boolean;
    has_keys boolean;
BEGIN
    IF pending <> '{}' THEN
        SELECT array_agg(DISTINCT exchange), bool_or(leased_until > now() AND leased_by = ANY (relays)),
               bool_or(ordering_key IS NOT NULL)
        INTO exchanges, is_leased, has_keys FROM acemq.outbox
        WHERE next_attempt_at IS NOT NULL
          AND ((attempts < 0 OR last_error ~ 'NO_ROUTE|NOT_FOUND') AND exchange IN (
              SELECT exchange FROM acemq._routes_to(pending) WHERE exchange <> '')) IS TRUE;
    END IF;
    -- A lane without a key is leased from its failed message on.  Other keys may be at their first try,
    -- so this reads all due messages.
    IF has_keys AND is_leased IS NOT TRUE THEN
        is_leased := EXISTS (
            SELECT FROM acemq._due_after(acemq._bookmarked_ids(NULL), acemq._bookmarked_times(NULL), now(), NULL)
            WHERE (leased_until > now() AND leased_by = ANY (relays) AND exchange = ANY (exchanges)) IS TRUE);
    END IF;
    RETURN CASE WHEN is_leased THEN pending END;
END $$;
COMMENT ON FUNCTION acemq._declarations_that_wait IS
    'internal: the pending declarations, if they could catch a leased message halfway';
