-- Reading the rows of held keys, which held.sql explains.  core/host/held_store.h describes the result.
--
-- The time of a call depends on what it returns, and not on how many rows wait.  So each statement
-- follows an index, and sorting is turned off.

-- The rows of a consumer that was dropped are the front of its queue, so the next consumer of that
-- queue gets them.  Unless `most` is null, it gets only some of them, and must ask again.
CREATE OR REPLACE FUNCTION acemq._held_adopt(c acemq.consumer, most integer) RETURNS boolean
    LANGUAGE plpgsql
AS $$
DECLARE
    owner uuid;
    has_adopted boolean := false;
BEGIN
    SELECT consumer_id INTO owner FROM acemq.dead_letter
    WHERE lane IS NOT NULL ORDER BY consumer_id, lane LIMIT 1;
    WHILE owner IS NOT NULL LOOP
        IF NOT EXISTS (SELECT FROM acemq.consumer WHERE id = owner) THEN
            UPDATE acemq.dead_letter SET consumer_id = c.id, consumer = c.name, run_as = c.run_as
            WHERE id = ANY (ARRAY(SELECT id FROM acemq.dead_letter
                                  WHERE consumer_id = owner AND lane IS NOT NULL
                                    AND (queue = ANY (c.moving_from || c.queue)) IS TRUE
                                  ORDER BY consumer_id, lane LIMIT most))
              AND (consumer_id = owner) IS TRUE;
            has_adopted := has_adopted OR FOUND;
            EXIT WHEN has_adopted AND most IS NOT NULL;
        END IF;
        SELECT consumer_id INTO owner FROM acemq.dead_letter
        WHERE lane IS NOT NULL AND consumer_id > owner ORDER BY consumer_id, lane LIMIT 1;
    END LOOP;
    RETURN has_adopted;
END $$;
COMMENT ON FUNCTION acemq._held_adopt IS
    'internal: gives a consumer rows that dropped consumers of its queue have left; false if there are none';

-- Logical replication copies the rows, but not the sequence, and a low id would reorder a key.
CREATE OR REPLACE FUNCTION acemq._held_advance_sequence() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    last_id constant bigint := (SELECT id FROM acemq.dead_letter ORDER BY id DESC LIMIT 1);
BEGIN
    IF last_id > (SELECT last_value - (NOT is_called)::integer FROM acemq.dead_letter_id_seq) THEN
        PERFORM setval('acemq.dead_letter_id_seq', last_id);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._held_advance_sequence IS
    'internal: makes sure that a new dead letter gets a higher id than all others';

CREATE OR REPLACE FUNCTION acemq._held_has_stale_lanes(consumer uuid, rule integer) RETURNS boolean
    LANGUAGE plpgsql
AS $$
BEGIN
    RETURN coalesce((SELECT lane_rule FROM acemq.dead_letter
                     WHERE consumer_id = $1 AND lane IS NOT NULL AND lane_rule < rule
                     ORDER BY lane_rule LIMIT 1),
                    (SELECT lane_rule FROM acemq.dead_letter
                     WHERE consumer_id = $1 AND lane IS NOT NULL AND lane_rule > rule
                     ORDER BY lane_rule LIMIT 1)) IS NOT NULL;
END $$;
COMMENT ON FUNCTION acemq._held_has_stale_lanes IS
    'internal: whether the lane of one of a consumer''s rows was computed by another rule';

-- A stale row may belong before the later rows of any lane, so those have to be sorted again too.
-- Each call takes the next `most` rows of the table, from the newest back.  So the rows of the lane
-- -1 always come after all others, wherever the work is interrupted.
--
-- The result is the next `before`.  It is null at the end of the table, and null begins anew.
CREATE OR REPLACE FUNCTION acemq._held_forget_lanes(
    consumer uuid, rule integer, before bigint, most integer)
    RETURNS bigint LANGUAGE plpgsql
AS $$
DECLARE
    page constant bigint[] := ARRAY(SELECT id FROM acemq.dead_letter
                                    WHERE id < coalesce(before, 9223372036854775807)
                                    ORDER BY id DESC LIMIT most);
BEGIN
    UPDATE acemq.dead_letter SET lane = -1, lane_rule = rule
    WHERE id = ANY (page)
      AND (consumer_id = $1 AND num_nonnulls(lane) = 1 AND (lane, lane_rule) <> (-1, rule)) IS TRUE;
    RETURN page[most];
END $$;
COMMENT ON FUNCTION acemq._held_forget_lanes IS
    'internal: has the lanes of a page of rows computed anew, and returns where the next page begins';

-- No lock lasts from a fetch to the end of a call, least of all at an endpoint.  So a fetched row
-- has a `taken_until`, which keeps it from being corrected or discarded.  The receiver renews that
-- every minute.  If it is killed, its calls have ended when the time has passed.
CREATE OR REPLACE FUNCTION acemq._held_taken_until(consumer uuid) RETURNS timestamptz
    LANGUAGE plpgsql
AS $$
BEGIN
    RETURN clock_timestamp() + interval '2 min' + (SELECT timeout FROM acemq.consumer WHERE id = $1);
END $$;
COMMENT ON FUNCTION acemq._held_taken_until IS 'internal: until when a row is taken that is fetched now';

-- Only one receiver serves a consumer, so the other rows were taken by one that has ended.
-- A row that is locked may belong to a running handler.
CREATE OR REPLACE FUNCTION acemq._held_keep_taken(consumer uuid, kept jsonb) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    UPDATE acemq.dead_letter
    SET taken_until = CASE WHEN kept @> to_jsonb(id) THEN (SELECT acemq._held_taken_until($1)) END
    WHERE id = ANY (ARRAY(SELECT id FROM acemq.dead_letter
                          WHERE consumer_id = $1 AND taken_until IS NOT NULL
                          FOR NO KEY UPDATE SKIP LOCKED));
END $$;
COMMENT ON FUNCTION acemq._held_keep_taken IS
    'internal: renews the taken rows that a receiver still has, and frees all others of its consumer';

-- A row that is locked, or has another `version` by now, is being corrected or discarded.
CREATE OR REPLACE FUNCTION acemq._held_take(row_id bigint, version xid, until timestamptz)
    RETURNS boolean LANGUAGE plpgsql
AS $$
BEGIN
    UPDATE acemq.dead_letter SET taken_until = until
    WHERE id = (SELECT id FROM acemq.dead_letter WHERE id = row_id AND xmin = version
                FOR NO KEY UPDATE SKIP LOCKED);
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq._held_take IS 'internal: takes a row for a handler; false if it is being changed';

CREATE OR REPLACE FUNCTION acemq._held_wait(kind text, due_at timestamptz) RETURNS bigint LANGUAGE sql
    RETURN CASE WHEN kind COLLATE "C" <> 'held' THEN -2
                ELSE greatest(ceil(extract(epoch FROM due_at - clock_timestamp()) * 1000000), 0) END;
COMMENT ON FUNCTION acemq._held_wait IS
    'internal: the microseconds until a row is due; -2 if it waits for a person';

CREATE OR REPLACE FUNCTION acemq._held_lanes(consumer uuid, start bigint, most integer)
    RETURNS TABLE (lane bigint, wait_us bigint) LANGUAGE plpgsql
AS $$
BEGIN
    FOR turn IN 1 .. most LOOP
        SELECT d.lane, acemq._held_wait(d.kind, d.due_at) INTO lane, wait_us FROM acemq.dead_letter d
        WHERE d.consumer_id = $1 AND d.lane >= start ORDER BY d.consumer_id, d.lane, d.id LIMIT 1;
        EXIT WHEN NOT FOUND;
        RETURN NEXT;
        EXIT WHEN lane = 9223372036854775807;
        start := lane + 1;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._held_lanes IS
    'internal: a page of the lanes in which a consumer has rows, with the wait for their first row';

-- A request either lists lanes or fetches messages:
--
--   list       how many lanes are wanted, from the lane `start` on, or else from the beginning
--   rule       with the first page of that, the lane_rule of an ordered consumer
--   kept       also with that page, the ids of the rows that the receiver has taken
--   before     also with that page, the id of the last answer if its wait_us was -3
--   fetch      triples of a lane, how many of its messages are wanted, and the id after which they begin
--
-- The first page of a list also adopts rows, and gives up stale lanes.  The receiver's process has
-- other work, such as sending, so one request changes only some rows.  If it has changed any, it lists
-- nothing and answers with a wait_us of -3, and the receiver asks again.
--
-- `finished`, `returned` and `login` are as for _held_write().
CREATE OR REPLACE FUNCTION acemq._held_read(consumer uuid, request jsonb, login name)
RETURNS TABLE (lane bigint, id bigint, wait_us bigint, retries bigint, received_at timestamptz,
               expires_at timestamptz, exchange bytea, routing_key bytea, properties bytea, body bytea)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
    SET enable_bitmapscan = off SET enable_sort = off SET enable_incremental_sort = off SET jit = off
    SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    most_changed constant integer := 500;
    rule constant integer := (request -> 'rule')::integer;
    room bigint := 4000000; -- in bytes
    wanted integer;
    after bigint;
    candidate record;
    until timestamptz;
BEGIN
    PERFORM acemq._held_finish(request, login);
    IF jsonb_exists(request, 'list') THEN
        IF NOT jsonb_exists(request, 'start') THEN
            PERFORM acemq._held_advance_sequence(), acemq._held_keep_taken($1, request -> 'kept');
            wait_us := -3;
            IF (SELECT acemq._held_adopt(c, most_changed) FROM acemq.consumer c WHERE c.id = $1) THEN
                RETURN NEXT;
                RETURN;
            ELSIF acemq._held_has_stale_lanes($1, rule) THEN
                id := acemq._held_forget_lanes($1, rule, (request -> 'before')::bigint, most_changed);
                RETURN NEXT;
                RETURN;
            END IF;
        END IF;
        FOR lane, wait_us IN
            SELECT * FROM acemq._held_lanes(
                $1, coalesce((request -> 'start')::bigint, -9223372036854775808),
                (request -> 'list')::integer)
        LOOP
            RETURN NEXT;
        END LOOP;
    END IF;

    FOR lane, wanted, after IN
        SELECT (triple -> 0)::bigint, (triple -> 1)::integer, (triple -> 2)::bigint
        FROM jsonb_array_elements(request -> 'fetch') triple
    LOOP
        wait_us := -1;
        FOR candidate IN
            SELECT d.id, acemq._held_wait(d.kind, d.due_at) AS wait_us, d.attempts, d.received_at,
                   d.expires_at, d.exchange, d.routing_key, d.queue, d.properties, d.body, d.xmin
            FROM acemq.dead_letter d
            -- With an equal lane, the primary key would give this order too, and might be chosen.
            WHERE d.consumer_id = $1 AND (d.lane, d.id) > (_held_read.lane, after)
              AND d.lane <= _held_read.lane
            ORDER BY d.consumer_id, d.lane, d.id LIMIT wanted + 1
        LOOP
            wait_us := candidate.wait_us;
            -- A row whose key is not known is needed for sorting, even if it is not due.
            EXIT WHEN wanted = 0 OR room < 0 OR wait_us <> 0 AND lane <> -1;
            -- Of such rows, only the first can go to a handler.
            IF wait_us = 0 AND (lane <> -1 OR id IS NULL) THEN
                until := coalesce(until, acemq._held_taken_until($1));
                IF NOT acemq._held_take(candidate.id, candidate.xmin, until) THEN
                    wait_us := 250000;
                    EXIT;
                END IF;
            END IF;
            id := candidate.id;
            retries := candidate.attempts;
            received_at := candidate.received_at;
            expires_at := candidate.expires_at;
            exchange := coalesce(candidate.exchange, '');
            routing_key := coalesce(candidate.routing_key, convert_to(candidate.queue, 'UTF8'));
            properties := candidate.properties;
            body := candidate.body;
            RETURN NEXT;
            wanted := wanted - 1;
            room := room - octet_length(body) - octet_length(properties);
            wait_us := -1;
        END LOOP;
        id := NULL;
        properties := NULL;
        body := NULL;
        RETURN NEXT;
    END LOOP;

    -- A deploy may just have given the rows to a successor, and then their keys are not free.
    IF jsonb_exists(request, 'fetch') AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE c.id = $1) THEN
        RAISE serialization_failure USING MESSAGE = 'the consumer has been dropped',
            HINT = 'The view acemq.consumers lists the consumers.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._held_read IS 'internal: lists the held keys, or returns their next messages';
