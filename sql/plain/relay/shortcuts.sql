-- The paths `few` and `front` of a claim.  choose_messages.sql says when each applies.
--
-- The path `lanes` reads lane by lane.  These two read the *front* of the outbox in one pass instead:
-- its first messages without a due time, in the order of their ids.  One snapshot shows each of them
-- with all that comes before it in its lane, except for timers.  So it may go unless that lane has an
-- obstacle there, or an earlier timer.
--
-- Beside the path `front`, the search for other lanes goes on.  What it finds comes first, with up to
-- half of the batch.  Once it has gone round the outbox in vain, it *rests*: it runs only once a
-- second, until a message is added or falls due.

-- An obstacle has failed, or may be locked, or has a lease that this relay does not know of.
-- Like _due_ids(), this function is inlined and needs enable_sort off.
CREATE OR REPLACE FUNCTION acemq._front(c acemq._claim)
RETURNS TABLE (id bigint, lane bigint, size integer, created_at timestamptz, is_strict boolean,
               is_leased boolean, is_obstacle boolean)
LANGUAGE sql STABLE AS $$
    SELECT m.* FROM unnest(c.ids) r, LATERAL (
        SELECT o.id, lane, size, created_at, is_strict, leased_until IS NOT NULL,
               has_failed OR CASE WHEN o.id IN (SELECT unnest(c.holding)) THEN leased_until IS NULL
                                  ELSE leased_until IS NOT NULL OR o.xmax <> '0' END
        FROM acemq.outbox o, acemq._facts(o, c)
        WHERE (not_before IS NULL OR not_before <= created_at)
          AND retired_at IS NULL AND published_at IS NULL
          AND o.id >= lower(r) AND o.id < upper(r) ORDER BY o.id) m
$$;
COMMENT ON FUNCTION acemq._front IS 'internal: the messages without a due time, in order';

-- The path `few`.  A relay that keeps up finds only a few new messages.  The path `lanes` would take
-- them all if none is an obstacle or a timer, and if they are less than a single lane's share.
CREATE OR REPLACE FUNCTION acemq._take_all(c acemq._claim, max_bytes bigint, OUT ids bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    -- They must fit into one of so many parts of the batch.  _share_window() gives a lane a quarter.
    parts constant integer := 5;
    -- With a backlog, a claim reads so many new messages in vain.
    too_many_new constant integer := 200;
    too_many constant integer := least(c.batch / parts, too_many_new + cardinality(c.holding));
BEGIN
    IF cardinality(c.holding) < too_many THEN
        SELECT coalesce(array_agg(id ORDER BY id) FILTER (WHERE NOT is_leased), '{}') INTO ids
        FROM (SELECT id, size, is_leased, is_obstacle FROM acemq._front(c) LIMIT too_many) m
        HAVING count(*) < too_many AND bool_or(is_obstacle) IS NOT TRUE
           AND count(*)::float8 / c.batch + coalesce(sum(size), 0)::float8 / max_bytes
               < 1::float8 / parts
           -- This starts faster than _due_ids().
           AND NOT EXISTS (SELECT FROM unnest(c.times) r, LATERAL (
               SELECT FROM acemq.outbox
               WHERE not_before > created_at AND retired_at IS NULL AND published_at IS NULL
                 AND not_before >= lower(r) AND not_before < upper(r) ORDER BY not_before) timer);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._take_all IS
    'internal: all due messages, or NULL if a claim has to read the lanes';

-- The path `front`: about `wanted` messages of a backlog, with the lane of each.  `ids` is NULL if
-- too few are free, if what was read reaches `max_bytes`, or if `wanted` earlier timers are due.
CREATE OR REPLACE FUNCTION acemq._take_front(
    c acemq._claim, max_bytes bigint, wanted integer, OUT ids bigint[], OUT lanes bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    too_few constant integer := wanted / 2;
    -- The windows of other relays may come first, so each further try reads one window more.
    most_windows constant integer := 3;
    -- An ordering key with more messages is left to _share_window(), which limits it to a quarter.
    most_of_a_key constant integer := least(16, c.batch / 4);
    keys bigint[];
    closed bigint[];
    timers bigint[];
    newest timestamptz;
BEGIN
    FOR windows IN 1 .. most_windows LOOP
        SELECT array_agg(id) FILTER (WHERE NOT is_leased), array_agg(lane) FILTER (WHERE NOT is_leased),
               array_agg(lane) FILTER (WHERE is_strict), array_agg(lane) FILTER (WHERE is_obstacle),
               max(created_at)
        INTO ids, lanes, keys, closed, newest
        FROM (SELECT * FROM acemq._front(c) LIMIT windows * (cardinality(c.holding) + wanted)) m
        HAVING sum(size) < max_bytes;
        EXIT WHEN closed IS NULL OR cardinality(ids) > too_few;
    END LOOP;
    -- A timer that fell due later is behind all these messages.
    timers := ARRAY(SELECT lane FROM acemq._due_after('{}', c.times, newest, NULL) o,
                                     acemq._facts(o, c) LIMIT wanted);
    closed := closed || timers
              || ARRAY(SELECT key FROM unnest(keys) key GROUP BY key HAVING count(*) > most_of_a_key);
    IF closed <> '{}' THEN
        SELECT array_agg(id), array_agg(lane) INTO ids, lanes
        FROM unnest(ids, lanes) m (id, lane) WHERE lane NOT IN (SELECT unnest(closed));
    END IF;
    IF cardinality(ids) <= too_few OR cardinality(timers) = wanted THEN
        ids := NULL;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._take_front IS 'internal: the oldest messages of lanes without an obstacle';

CREATE OR REPLACE FUNCTION acemq._search_rests(c acemq._claim, sweep jsonb) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    longest_rest constant interval := interval '1 s';
BEGIN
    RETURN sweep -> 'may_rest' = 'true'
       AND c.at - (sweep ->> 'at')::timestamptz BETWEEN '0' AND longest_rest
       AND (sweep ->> 'issued')::bigint = pg_sequence_last_value('acemq.outbox_id_seq')
       AND NOT EXISTS (
           SELECT FROM acemq._due_after('{}', c.times, c.at, jsonb_build_array(sweep -> 'at', 0)));
END $$;
COMMENT ON FUNCTION acemq._search_rests IS 'internal: whether a claim may take the front alone';

-- Of the messages that a search has found, those that the path `lanes` still has to serve.  A lane
-- with only a few messages at the front is among them, or it would take as long as the whole backlog.
CREATE OR REPLACE FUNCTION acemq._beyond_front(
    c acemq._claim, INOUT row_ids bigint[], front bigint[], lanes bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    small_share constant integer := cardinality(lanes) / 5; -- of the messages at the front
BEGIN
    IF row_ids <> '{}' THEN
        row_ids := ARRAY(
            SELECT row_id FROM unnest(row_ids) row_id
            WHERE CASE WHEN row_id NOT IN (SELECT unnest(front)) THEN (
                SELECT cardinality(array_positions(lanes, lane)) <= small_share
                FROM acemq.outbox o, acemq._facts(o, c) WHERE o.id = row_id) END);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._beyond_front IS 'internal: leaves out what the front serves';
