-- Step 2 of the path `lanes` (choose_messages.sql): reading lanes.  The planner inlines these functions.

-- `entry` and `due` are the first two columns of the index outbox_by_lane.  `lane` and `route` are
-- hashes.  Lane 0 has the messages without a key that go onto the ladder, the broker's queues for
-- delays.  A message `is_strict` if it has an ordering key.  It `waits` if its next attempt is not
-- yet due, or if another relay has leased it.
CREATE OR REPLACE FUNCTION acemq._facts(o acemq.outbox, c acemq._claim)
RETURNS TABLE (id bigint, entry text, due timestamptz, lane bigint, exchange integer, route bigint,
               size integer, is_strict boolean, has_failed boolean, waits boolean)
LANGUAGE sql STABLE AS $$
    SELECT o.id, coalesce(o.ordering_key, nullif(o.exchange, ''), ' ' || o.routing_key),
           CASE WHEN o.not_before > o.created_at THEN o.not_before ELSE '-infinity' END,
           CASE WHEN o.ordering_key IS NOT NULL THEN hashtextextended(o.ordering_key, 1)
                WHEN o.ladder_due_at > c.at THEN 0
                WHEN o.exchange <> '' THEN hashtextextended(o.exchange, 2)
                ELSE hashtextextended(o.routing_key, 3) END,
           hashtext(o.exchange), hashtextextended(o.routing_key, hashtext(o.exchange)),
           octet_length(o.body) + coalesce(
               CASE WHEN pg_column_compression(o.headers) IS NULL THEN pg_column_size(o.headers)
                    ELSE octet_length(o.headers::text) END, octet_length(o.properties), 0),
           o.ordering_key IS NOT NULL, o.next_attempt_at IS NOT NULL,
           (o.next_attempt_at IS NOT NULL AND o.attempts >= 0
            AND o.next_attempt_at > c.at AND o.next_attempt_at <= c.latest
            OR o.leased_until > c.at AND o.leased_by IS DISTINCT FROM c.relay) IS TRUE
$$;
COMMENT ON FUNCTION acemq._facts IS 'internal: what a claim needs to know of a message';

-- A scheduled message counts as added when it became due.  greatest() and +id are as in the index.
CREATE OR REPLACE FUNCTION acemq._lane_messages(
    c acemq._claim, of_entry text, of_lane bigint, most bigint)
RETURNS TABLE (id bigint, exchange integer, route bigint, size integer, is_strict boolean,
               has_failed boolean, waits boolean, lease timestamptz, locker xid, place timestamptz)
LANGUAGE sql STABLE AS $$
    WITH lane AS NOT MATERIALIZED (
        SELECT f.*, leased_until, o.xmax, created_at FROM acemq.outbox o, acemq._facts(o, c) f
        WHERE entry COLLATE "C" = of_entry AND lane = of_lane
          AND greatest(retired_at, published_at) IS NULL AND o.id NOT IN (SELECT unnest(c.holding)))
    SELECT id, exchange, route, size, is_strict, has_failed,
           waits OR lane IN (SELECT unnest(c.held_lanes))
           OR lane <> 0 AND route IN (SELECT unnest(c.held_routes)), leased_until, xmax, place
    FROM ((SELECT m.*, max(created_at) OVER (ROWS UNBOUNDED PRECEDING) AS place
           FROM unnest(c.ids) r, LATERAL (
               SELECT * FROM lane WHERE due = '-infinity' AND +id >= lower(r) AND +id < upper(r)
               ORDER BY +id) m LIMIT most)
          UNION ALL
          (SELECT m.*, due FROM unnest(c.times) r, LATERAL (
               SELECT * FROM lane WHERE due > '-infinity' AND due >= lower(r) AND due < upper(r)
               ORDER BY due, +id) m
           WHERE EXISTS (SELECT FROM acemq._due_ids('{}', c.times, c.at)) LIMIT most)
          ORDER BY place, id LIMIT most) first
$$;
COMMENT ON FUNCTION acemq._lane_messages IS 'internal: the next due messages of a lane, in order';

-- The first messages of the lanes that were found, in the order in which step 3 is to take them.
-- Before them come rows without an id, which sum up what the relay has already.  Lanes, routes and
-- exchanges are numbered from 1.  `room` is 1 for a message, or more for a large one.
CREATE OR REPLACE FUNCTION acemq._read_lanes(
    c acemq._claim, max_bytes bigint, immediate acemq._found, scheduled acemq._found)
RETURNS TABLE (id bigint, lane bigint, route bigint, exchange bigint, room float8, is_strict boolean,
               has_failed boolean, waits boolean, lease timestamptz, locker xid)
LANGUAGE sql STABLE AS $$
    -- The long lanes share a budget of further messages.  An ordering key gets a quarter at most.
    WITH list (row_ids, budget) AS (VALUES
        (immediate.swept[1 : c.batch + 64], 0), (immediate.scouted, 0), (immediate.newest, 0),
        (scheduled.swept[1 : c.batch + 64], 0), (scheduled.scouted, 0), (scheduled.newest, 0),
        (immediate.long || scheduled.long, c.batch)),
    found AS MATERIALIZED (
        SELECT entry, lane, min(turn) AS turn,
               least(sum(1 + budget / cardinality(row_ids)),
                     CASE WHEN is_strict THEN 1 + c.batch / 4 ELSE c.batch END) AS wanted
        FROM list, unnest(row_ids) WITH ORDINALITY AS l (row_id, turn), LATERAL (
            SELECT f.* FROM acemq.outbox o, acemq._facts(o, c) f WHERE o.id = row_id LIMIT 1) f
        WHERE NOT waits GROUP BY lane, entry, is_strict),
    -- A lane without a key counts as one route.
    message AS (
        SELECT lane, exchange, CASE WHEN is_strict THEN route ELSE lane END AS route, is_strict,
               has_failed, greatest(1, size::float8 * c.batch / max_bytes) AS room,
               turn, id, place, waits, locker, lease
        FROM found, acemq._lane_messages(c, entry, lane, wanted)
        UNION ALL
        SELECT CASE WHEN lane IN (SELECT lane FROM found) THEN lane END, f.exchange,
               CASE WHEN is_strict THEN route ELSE lane END, is_strict,
               bool_or(has_failed), sum(greatest(1, size::float8 * c.batch / max_bytes)),
               0, NULL, NULL, NULL, NULL, NULL
        FROM acemq.outbox o, acemq._facts(o, c) f WHERE o.id = ANY (c.holding) GROUP BY 1, 2, 3, 4)
    SELECT id, dense_rank() OVER (ORDER BY lane), dense_rank() OVER (ORDER BY exchange, route),
           dense_rank() OVER (ORDER BY exchange), room, is_strict, has_failed, waits, lease, locker
    FROM message
    WINDOW so_far AS (PARTITION BY lane ORDER BY place NULLS FIRST, id ROWS UNBOUNDED PRECEDING)
    -- Without a sweep there are few messages, and the oldest comes first.
    ORDER BY CASE WHEN coalesce(immediate.state, scheduled.state) IS NOT NULL
                  THEN count(id) OVER so_far << 32 | turn END, place NULLS FIRST, id
$$;
COMMENT ON FUNCTION acemq._read_lanes IS 'internal: the messages among which a claim chooses, in order';
