-- A claim's choice without regard to fairness.  It needs no index on lanes, which the extension
-- lacks.  Programs before 0.9.0 get it too, because they do not keep the position of a sweep.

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

-- It stops at another relay's lease, so that a second relay does not read the whole backlog.
CREATE OR REPLACE FUNCTION acemq._oldest_messages(
    at timestamptz, relay text, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    start bigint, OUT ids bigint[], OUT old_leases timestamptz[])
LANGUAGE plpgsql AS $$
DECLARE
    latest constant timestamptz := acemq._latest_back_off(at);
    held jsonb;
    wanted integer := CASE WHEN max_bytes > 0 THEN batch ELSE 0 END;
    locked_lanes text[];
    bytes bigint;
    due record;
    relay_has_locks boolean;
BEGIN
    SELECT jsonb_object_agg(acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key), true) INTO held
    FROM (SELECT * FROM acemq.outbox WHERE next_attempt_at > at AND next_attempt_at <= latest AND attempts >= 0
          UNION ALL SELECT * FROM acemq.outbox WHERE id = ANY (stalled)) holders;
    -- Somebody's row lock holds that row and the rest of its ordering key.  If such rows leave the batch short, look
    -- at four times as many, without the keys whose first row is locked.
    <<widen>>
    LOOP
        ids := NULL;
        old_leases := NULL;
        locked_lanes := '{}';
        bytes := 0;
        relay_has_locks := NULL;
        FOR due IN
            SELECT *, ordering_key IS NOT NULL AND bool_or(locked) OVER of_key AS key_locked, first_value(n) OVER of_key AS first_n
            FROM (SELECT *, row_number() OVER () AS n,
                         leased_until > at AND leased_by IS DISTINCT FROM relay COLLATE "C" AS of_another,
                         CASE WHEN locker = '0' OR leased_until > at
                                   AND leased_by IS DISTINCT FROM relay COLLATE "C" THEN false
                              ELSE acemq._is_locked(d.id) END AS locked
                  FROM acemq._due_rows(at, wanted, holding, held, start) d) probed
            WINDOW of_key AS (PARTITION BY ordering_key COLLATE "C" ORDER BY n) ORDER BY n
        LOOP
            EXIT widen WHEN due.of_another;
            IF due.locked AND due.ordering_key IS NULL AND due.leased_until IS NOT NULL THEN
                relay_has_locks := coalesce(relay_has_locks, acemq._relay_has_row_locks());
                EXIT widen WHEN relay_has_locks OR NOT acemq._is_still_locked(due.id, due.locker);
            END IF;
            IF due.key_locked AND due.n = due.first_n THEN
                locked_lanes := array_append(locked_lanes, acemq._lane(due.ordering_key, NULL, NULL, NULL));
            END IF;
            CONTINUE WHEN due.locked OR due.key_locked;
            ids := array_append(ids, due.id);
            old_leases := array_append(old_leases, due.leased_until);
            bytes := bytes + due.size;
            EXIT widen WHEN cardinality(ids) >= batch OR bytes >= max_bytes;
        END LOOP;
        EXIT WHEN NOT FOUND;
        EXIT WHEN due.n < wanted;
        wanted := 4 * wanted;
        held := coalesce(held, '{}') || jsonb_object(locked_lanes, locked_lanes);
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._oldest_messages IS
    'internal: the oldest messages that can be sent, in order, and their expired leases';
