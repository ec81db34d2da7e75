-- For test_drain(): held keys, as in core/receiver/held.c.  sql/common/failure/held.sql explains
-- their rows, which a drain keeps in the same table, so that the views and calls work on them.
--
-- A drain delivers only rows of the outbox.  So a held message that is due gets a copy there, its
-- stand-in.  When the drain removes a stand-in, the held row has had its turn and is deleted too.
-- If the row is to stay, the stand-in is withdrawn first.  None outlasts its drain.

CREATE OR REPLACE FUNCTION acemq._test_place(
    c acemq.consumer, m acemq.message, OUT lane bigint, OUT lane_rule integer, OUT ordering_key text)
    LANGUAGE plpgsql STABLE
AS $$
BEGIN
    SELECT k.lane, k.ordering_key INTO lane, ordering_key FROM acemq._test_ordering_key(c.ordered_by, m) k;
    lane_rule := hashtext('test_drain 2 ' || c.ordered_by);
END $$;
COMMENT ON FUNCTION acemq._test_place IS
    'internal: the lane of a message in a drain, and its ordered_by value; null if it has none';

CREATE OR REPLACE FUNCTION acemq._test_first_held(consumer uuid, lane bigint)
    RETURNS acemq.dead_letter LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN (SELECT d FROM acemq.dead_letter d WHERE d.consumer_id = $1 AND d.lane = $2
            ORDER BY d.consumer_id, d.lane, d.id LIMIT 1);
END $$;
COMMENT ON FUNCTION acemq._test_first_held IS 'internal: the first row of a held key, or null';

CREATE OR REPLACE FUNCTION acemq._test_stand_in_name(d acemq.dead_letter) RETURNS text
    LANGUAGE sql STABLE
AS $$
    SELECT format('acemq.test held %s %s %s', d.consumer_id, d.lane, d.id)
$$;
COMMENT ON FUNCTION acemq._test_stand_in_name IS 'internal: the ordering key of a stand-in';

CREATE OR REPLACE FUNCTION acemq._test_stands_for(
    row_id bigint, OUT consumer uuid, OUT lane bigint, OUT id bigint)
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    SELECT words[3]::uuid, words[4]::bigint, words[5]::bigint INTO consumer, lane, id
    FROM acemq._on_outbox($q$
        SELECT string_to_array(ordering_key, ' ') FROM acemq.outbox
        WHERE id = $1::bigint AND starts_with(ordering_key, 'acemq.test held ') IS TRUE
        $q$, to_jsonb(row_id)) AS (words text[]);
END $$;
COMMENT ON FUNCTION acemq._test_stands_for IS
    'internal: the held row of a stand-in; null for another row of the outbox';

CREATE OR REPLACE FUNCTION acemq._test_withdraw(row_id bigint) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._test_on_outbox('DELETE FROM acemq.outbox WHERE id = $1::bigint', to_jsonb(row_id));
END $$;
COMMENT ON FUNCTION acemq._test_withdraw IS 'internal: deletes a row of the outbox, and nothing else';

CREATE OR REPLACE FUNCTION acemq._test_has_stand_in(d acemq.dead_letter) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN EXISTS (SELECT FROM acemq._on_outbox($q$
        SELECT id FROM acemq.outbox
        WHERE ordering_key = $1 #>> '{}' AND published_at IS NULL AND retired_at IS NULL LIMIT 1
        $q$, to_jsonb(acemq._test_stand_in_name(d))) AS (id bigint));
END $$;
COMMENT ON FUNCTION acemq._test_has_stand_in IS
    'internal: whether a row of the outbox waits in place of a held row';

-- Like the copy for a retry, it has its route and its attempt in its headers.
CREATE OR REPLACE FUNCTION acemq._test_add_stand_in(
    c acemq.consumer, d acemq.dead_letter, due_at timestamptz, OUT row_id bigint)
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    attempt integer;
    route jsonb := '{}'::jsonb;
BEGIN
    SELECT id INTO row_id FROM acemq._on_outbox($q$
        INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, body, properties,
                                  created_at, not_before, ordering_key)
        VALUES ($1 ->> 0, '', $1 ->> 1, '', decode($1 ->> 2, 'hex'), decode($1 ->> 3, 'hex'),
                ($1 ->> 4)::timestamptz, ($1 ->> 5)::timestamptz, $1 ->> 6)
        RETURNING id
        $q$, jsonb_build_array(coalesce(d.message_id, ''), c.queue, encode(d.body, 'hex'),
                               encode(d.properties, 'hex'), coalesce(d.received_at, now()), due_at,
                               acemq._test_stand_in_name(d))) AS (id bigint);
    attempt := ((acemq._test_read(row_id, NULL, false)).message).attempt + d.attempts;
    IF d.exchange <> '' THEN
        route := jsonb_build_object('x-acemq-original-exchange', convert_from(d.exchange, 'UTF8'),
                                    'x-acemq-original-routing-key', convert_from(d.routing_key, 'UTF8'));
    END IF;
    PERFORM acemq._test_on_outbox($q$
        UPDATE acemq.outbox SET properties = decode($1 ->> 1, 'hex') WHERE id = ($1 ->> 0)::bigint
        $q$, jsonb_build_array(row_id, encode(acemq._test_copy_properties(row_id, attempt, route), 'hex')));
END $$;
COMMENT ON FUNCTION acemq._test_add_stand_in IS 'internal: copies a held row into the outbox';

CREATE OR REPLACE FUNCTION acemq._test_is_due(d acemq.dead_letter, present timestamptz)
    RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$
    SELECT d.kind = 'held' AND (d.due_at IS NULL OR d.due_at <= present) IS TRUE
$$;
COMMENT ON FUNCTION acemq._test_is_due IS
    'internal: whether a row is a held message that is due; without a time, one that has no delay';

-- Gives the rows of the lane -1 their own lanes, up to the first one whose key stays unknown.
CREATE OR REPLACE FUNCTION acemq._test_sort(c acemq.consumer) RETURNS SETOF bigint
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    d acemq.dead_letter;
    row_id bigint;
    m acemq.message;
    place record;
BEGIN
    LOOP
        d := acemq._test_first_held(c.id, -1);
        EXIT WHEN d.id IS NULL OR acemq._test_has_stand_in(d);
        row_id := acemq._test_add_stand_in(c, d, NULL);
        m := (acemq._test_read(row_id, NULL, false)).message;
        m.payload := d.payload;
        m.body := d.body;
        PERFORM acemq._test_withdraw(row_id);
        place := acemq._test_place(c, m);
        EXIT WHEN place.lane = -1;
        -- A row that has lost its key gets a lane of its own.
        place.lane := coalesce(place.lane, d.id);
        UPDATE acemq.dead_letter r SET lane = place.lane, ordering_key = place.ordering_key
        WHERE r.id = d.id;
        RETURN NEXT place.lane;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._test_sort IS 'internal: sorts rows into their lanes, and returns those';

CREATE OR REPLACE FUNCTION acemq._test_holds_known_key(consumer uuid) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN EXISTS (SELECT FROM acemq.dead_letter d WHERE d.consumer_id = $1 AND d.lane < -1)
        OR EXISTS (SELECT FROM acemq.dead_letter d WHERE d.consumer_id = $1 AND d.lane > -1);
END $$;
COMMENT ON FUNCTION acemq._test_holds_known_key IS 'internal: whether a consumer has rows outside the lane -1';

-- A message whose key is unknown waits for all keys, and all later ones wait behind it.
CREATE OR REPLACE FUNCTION acemq._test_lane_to_join(consumer uuid, own_lane bigint) RETURNS bigint
    LANGUAGE sql
AS $$
    SELECT CASE WHEN own_lane IS NULL THEN NULL
                WHEN (acemq._test_first_held(consumer, -1)).id IS NOT NULL THEN -1
                WHEN (acemq._test_first_held(consumer, own_lane)).id IS NOT NULL THEN own_lane
                WHEN own_lane = -1 AND acemq._test_holds_known_key(consumer) THEN -1 END
$$;
COMMENT ON FUNCTION acemq._test_lane_to_join IS
    'internal: the lane in which a new message has to wait; null if it need not';

-- All due rows get their stand-ins at once, or a long key would look like an endless loop.  Those that
-- still have one from before the first row's failure get a new one, behind that row's.
CREATE OR REPLACE FUNCTION acemq._test_release(consumer uuid, lane bigint, present timestamptz)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    c acemq.consumer;
    d acemq.dead_letter := acemq._test_first_held(consumer, lane);
    due_at timestamptz;
BEGIN
    SELECT * INTO c FROM acemq.consumer t
    WHERE t.id = $1 AND NOT paused AND stopped IS NULL AND NOT acemq._is_endpoint(handler);
    IF NOT FOUND THEN
        RETURN;
    ELSIF lane = -1 THEN
        PERFORM acemq._test_release(consumer, sorted, present) FROM acemq._test_sort(c) sorted;
        d := acemq._test_first_held(consumer, lane);
    ELSIF d.id IS NULL THEN
        PERFORM acemq._test_release(consumer, -1, present);
    END IF;
    IF d.id IS NULL OR NOT acemq._test_is_due(d, present) OR acemq._test_has_stand_in(d)
       OR lane = -1 AND acemq._test_holds_known_key(consumer) THEN
        RETURN;
    END IF;
    PERFORM acemq._test_on_outbox($q$
        DELETE FROM acemq.outbox
        WHERE starts_with(ordering_key, $1 #>> '{}') AND published_at IS NULL AND retired_at IS NULL
        $q$, to_jsonb(rtrim(acemq._test_stand_in_name(d), '0123456789')));
    FOR d IN SELECT * FROM acemq.dead_letter r WHERE r.consumer_id = $1 AND r.lane = $2 ORDER BY r.id LOOP
        EXIT WHEN NOT acemq._test_is_due(d, present);
        due_at := greatest(due_at, d.due_at);
        PERFORM acemq._test_add_stand_in(c, d, due_at);
        EXIT WHEN d.lane = -1;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._test_release IS
    'internal: gives the due rows of a key their stand-ins, unless the first one has its own';

-- The rows may come from another ordered_by, or from the real consumer of a database that was copied.
CREATE OR REPLACE FUNCTION acemq._test_renew_lanes(c acemq.consumer) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    rule constant integer := (acemq._test_place(c, NULL)).lane_rule;
BEGIN
    IF EXISTS (SELECT FROM acemq.dead_letter
               WHERE consumer_id = c.id AND lane IS NOT NULL AND lane_rule <> rule) THEN
        UPDATE acemq.dead_letter SET lane = -1, lane_rule = rule
        WHERE consumer_id = c.id AND lane IS NOT NULL;
        PERFORM acemq._test_sort(c);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_renew_lanes IS 'internal: computes the stale lanes of a consumer anew';

CREATE OR REPLACE FUNCTION acemq._test_release_all(present timestamptz) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    c acemq.consumer;
BEGIN
    IF NOT EXISTS (SELECT FROM acemq.dead_letter WHERE lane IS NOT NULL) THEN
        RETURN;
    END IF;
    FOR c IN SELECT * FROM acemq.consumer WHERE stream_offset IS NULL ORDER BY name LOOP
        PERFORM acemq._held_adopt(c, NULL), acemq._test_renew_lanes(c);
    END LOOP;
    PERFORM acemq._test_release(consumer_id, lane, present)
    FROM (SELECT consumer_id, lane FROM acemq.dead_letter WHERE lane IS NOT NULL
          GROUP BY consumer_id, lane ORDER BY min(id)) lanes;
END $$;
COMMENT ON FUNCTION acemq._test_release_all IS 'internal: begins a drain with the held rows that are due';

-- `failures` is 1 for a message that has just failed its attempt.
CREATE OR REPLACE FUNCTION acemq._test_append(
    row_id bigint, c acemq.consumer, m acemq.message, failures integer, due_at timestamptz,
    error text, code text)
    RETURNS void LANGUAGE plpgsql
AS $$
DECLARE
    d acemq.dead_letter;
BEGIN
    SELECT * INTO d.lane, d.lane_rule, d.ordering_key FROM acemq._test_place(c, m);
    d.lane := coalesce(acemq._test_lane_to_join(c.id, d.lane), d.lane);
    d.message_id := m.id;
    d.correlation_id := m.correlation_id;
    d.type := m.type;
    d.payload_version := m.version;
    d.first_routing_key := m.routing_key;
    d.headers := m.headers;
    d.payload := m.payload;
    d.properties := acemq._test_copy_properties(row_id, m.attempt);
    d.body := acemq._test_body(row_id);
    d.key := acemq._test_stored_key(row_id, c, m);
    d.received_at := acemq._test_first_due(row_id);
    d.attempts := failures;
    d.due_at := due_at;
    d.error := error;
    d.error_code := code;
    PERFORM acemq._held_append(c, ARRAY[d]);
END $$;
COMMENT ON FUNCTION acemq._test_append IS 'internal: adds a row of the outbox to the end of its key';

CREATE OR REPLACE FUNCTION acemq._test_delay(
    row_id bigint, c acemq.consumer, m acemq.message, failures integer, due_at timestamptz,
    error text, code text)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    held constant record := acemq._test_stands_for(row_id);
BEGIN
    IF held.id IS NULL THEN
        PERFORM acemq._test_append(row_id, c, m, failures, due_at, error, code);
    ELSE
        UPDATE acemq.dead_letter d
        SET attempts = d.attempts + failures, due_at = _test_delay.due_at, error = _test_delay.error,
            error_code = code, token = DEFAULT
        WHERE d.id = held.id;
        PERFORM acemq._test_withdraw(row_id);
    END IF;
    PERFORM acemq._test_release(c.id, coalesce(held.lane, (acemq._test_place(c, m)).lane), NULL);
END $$;
COMMENT ON FUNCTION acemq._test_delay IS
    'internal: has a message wait for another attempt, as the first of its key';

CREATE OR REPLACE FUNCTION acemq._test_key_waits(c acemq.consumer, m acemq.message) RETURNS boolean
    LANGUAGE plpgsql
AS $$
DECLARE
    place constant record := acemq._test_place(c, m);
    wanted constant text[] := acemq._test_shown_spelling(place.ordering_key);
BEGIN
    RETURN place.lane IS NOT NULL AND EXISTS (
        SELECT FROM acemq.dead_letter
        WHERE consumer_id = c.id AND lane IS NOT NULL AND (kind <> 'held' OR due_at > clock_timestamp())
          AND (place.lane = -1 OR lane = -1 AND ordering_key IS NULL
               OR acemq._test_shown_spelling(ordering_key) = wanted COLLATE "C"));
END $$;
COMMENT ON FUNCTION acemq._test_key_waits IS
    'internal: whether a dead letter or a delay holds the key of a message';
