-- Which messages a claim of acemq-relay takes, where that program replaces the built-in relay.
--
-- The built-in relay needs no index on all lanes, and each message would pay for one.  So the oldest
-- messages come first here.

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

CREATE OR REPLACE FUNCTION acemq._choose_messages(
    at timestamptz, relay text, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    bookmark jsonb, last_sweep jsonb, OUT ids bigint[], OUT old_leases timestamptz[], OUT sweep jsonb)
LANGUAGE plpgsql AS $$
BEGIN
    sweep := last_sweep; -- there is no search here, so it stays null
    SELECT * INTO ids, old_leases
    FROM acemq._oldest_messages(at, relay, batch, max_bytes, holding, stalled,
                                lower(acemq._bookmarked_ids(bookmark)));
END $$;
COMMENT ON FUNCTION acemq._choose_messages IS
    'internal: the messages that a claim is to lease, in order, and their expired leases';
