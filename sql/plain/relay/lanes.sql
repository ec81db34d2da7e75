-- How a claim reads lanes and finds the free ones.  choose_messages.sql explains the whole claim.

-- `entry` and `due` are the first two columns of the index outbox_by_lane.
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
           (o.next_attempt_at IS NOT NULL AND o.early_tries IS NULL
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

-- It reads `most_rows` messages after `place`, which is NULL at the beginning and at the end.  Each
-- exchange and route gets its turn.  A lane is named by the last of its messages that was seen, and
-- one that is not remembered as long is listed once for each of them.
CREATE OR REPLACE FUNCTION acemq._free_lanes(
    c acemq._claim, most_rows integer, most_lanes integer, INOUT place jsonb,
    INOUT long_lanes bigint[], OUT short_lanes bigint[])
LANGUAGE plpgsql AS $$
BEGIN
    WITH seen AS MATERIALIZED (
        SELECT o.id, entry, due, lane, f.exchange, route, waits
        FROM acemq._due_after(c.ids, c.times, c.at, place) o, acemq._facts(o, c) f
        WHERE o.id NOT IN (SELECT unnest(c.holding)) LIMIT most_rows),
    lane AS (
        SELECT entry, lane, max(id) AS id, min(exchange) AS exchange, min(route) AS route,
               least(sum(n), greatest(16, most_lanes))::integer AS n
        FROM (SELECT id, entry, lane, exchange, route, 1 AS n FROM seen WHERE NOT waits
              UNION ALL
              SELECT o.id, entry, lane, f.exchange, route, 16
              FROM acemq.outbox o, acemq._facts(o, c) f WHERE o.id = ANY (long_lanes)) m
        GROUP BY lane, entry),
    free AS MATERIALIZED (
        SELECT id, n FROM (
            SELECT * FROM lane ORDER BY n < 16,
                row_number() OVER (PARTITION BY exchange, route ORDER BY id)
                + dense_rank() OVER (PARTITION BY exchange ORDER BY route), id OFFSET 0) l
        WHERE EXISTS (
            SELECT FROM acemq._lane_messages(c, entry, lane, 1) head
            WHERE CASE WHEN waits THEN false
                       ELSE NOT (is_strict AND locker <> '0' AND acemq._is_locked(head.id)) END)
        LIMIT most_lanes + 16)
    SELECT (SELECT jsonb_build_array(due, id) FROM seen OFFSET most_rows - 1),
           ARRAY(SELECT id FROM free WHERE n >= 16 LIMIT 16),
           ARRAY(SELECT unnest(array_fill(id, ARRAY[n])) FROM free
                 WHERE id NOT IN (SELECT id FROM free WHERE n >= 16 LIMIT 16))
    INTO place, long_lanes, short_lanes;
END $$;
COMMENT ON FUNCTION acemq._free_lanes IS 'internal: the lanes in a part of the outbox that can send';
