-- Which messages are due, and whether somebody has locked one.

-- The first rows in the order of publishing: by id, and a scheduled row as if it had been added when it became due.
CREATE OR REPLACE FUNCTION acemq._due_rows(at timestamptz, batch integer, except_ids bigint[], except_lanes jsonb, start bigint = NULL)
RETURNS TABLE (id bigint, ordering_key text, leased_by text, leased_until timestamptz, size integer, locker xid)
LANGUAGE sql STABLE AS $$
    WITH pending AS NOT MATERIALIZED (
        SELECT id, ordering_key, leased_by, leased_until, created_at, not_before, xmax AS locker,
               octet_length(body) + coalesce(
                   CASE WHEN pg_column_compression(headers) IS NULL THEN pg_column_size(headers)
                        ELSE octet_length(headers::text) END, octet_length(properties), 0) AS size
        FROM acemq.outbox
        WHERE retired_at IS NULL AND published_at IS NULL AND id NOT IN (SELECT unnest(except_ids))
          AND (except_lanes IS NULL OR NOT jsonb_exists(except_lanes, acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key))))
    SELECT id, ordering_key, leased_by, leased_until, size, locker
    FROM ((SELECT *, max(created_at) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS place FROM pending
           WHERE (not_before IS NULL OR not_before <= created_at) AND id >= coalesce(start, -9223372036854775807)
           ORDER BY id LIMIT batch)
          UNION ALL
          (SELECT *, not_before FROM pending
           WHERE not_before > created_at AND not_before <= at ORDER BY not_before, id LIMIT batch)) due
    ORDER BY place, id LIMIT batch
$$;
COMMENT ON FUNCTION acemq._due_rows IS 'internal: the next messages that are due, in order';

CREATE OR REPLACE FUNCTION acemq._is_locked(row_id bigint) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN NOT EXISTS (SELECT FROM acemq.outbox WHERE id = row_id FOR UPDATE SKIP LOCKED);
END $$;
COMMENT ON FUNCTION acemq._is_locked IS 'internal: whether another transaction has locked a message';

-- A lane without a key goes on past a message that a user has locked.  It must not pass one that a
-- relay's report or renewal has locked, because that message may come back to be sent.  A row lock
-- does not say whose it is, so while such a call is open, it counts as the locker of every leased
-- row.  Ask this after reading the rows: it then covers each locker that they have shown.
CREATE OR REPLACE FUNCTION acemq._relay_has_row_locks() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM pg_locks
        WHERE relation = 'acemq._claim_lock'::regclass AND mode = 'RowShareLock'
          AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
          AND pid IS DISTINCT FROM pg_backend_pid());
END $$;
COMMENT ON FUNCTION acemq._relay_has_row_locks IS
    'internal: whether a report or a renewal of leases is in progress';

CREATE OR REPLACE FUNCTION acemq._is_still_locked(row_id bigint, locker xid) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF NOT acemq._is_locked(row_id) THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM acemq.outbox WHERE id = row_id AND xmax = locker);
END $$;
COMMENT ON FUNCTION acemq._is_still_locked IS
    'internal: whether a message is locked by the transaction that was seen in its xmax';
