-- Which messages a claim of acemq-relay takes.
--
-- A claim finds lanes (lanes.sql), and reads each from its first message up to one that has to
-- wait.  That alone keeps the order, whichever lanes were found.
--
-- All lanes share the relay's window, and a message that is slow to leave stays in it.  The claim
-- need not know which ones those are: the more its lane, route and exchange have in the window, the
-- more room a message must leave free.  That room is its *reserve*, and messages are taken in the
-- order of their reserves.  Alone, a route gets 8/9 of the window, and an ordering key a quarter.

-- Room is counted in messages, and a large message counts as several.
CREATE OR REPLACE FUNCTION acemq._choose_messages(
    at timestamptz, relay text, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    start bigint, OUT ids bigint[], OUT old_leases timestamptz[])
LANGUAGE plpgsql AS $$
DECLARE
    room_per_byte constant float8 := batch::float8 / greatest(max_bytes, 1);
    origin constant integer := floor((random() - 0.5) * 2 ^ 32);
    depth integer;
BEGIN
    start := coalesce(start, -9223372036854775807);
    -- A glance at the first messages ends an idle poll, and spares reading far into one long key.
    SELECT CASE WHEN count(ordering_key) = 32 AND min(ordering_key) = max(ordering_key)
                THEN 1 + batch / 4 ELSE batch END INTO depth
    FROM ((SELECT ordering_key FROM acemq.outbox
           WHERE (not_before IS NULL OR not_before <= created_at) AND id >= start
             AND retired_at IS NULL AND published_at IS NULL ORDER BY id LIMIT 32)
          UNION ALL
          (SELECT ordering_key FROM acemq.outbox WHERE not_before > created_at AND not_before <= at
             AND retired_at IS NULL AND published_at IS NULL ORDER BY not_before LIMIT 32)) first
    HAVING count(*) > 0;
    IF NOT FOUND OR max_bytes <= 0 THEN
        RETURN;
    END IF;

    -- A hold on a message applies to its whole route, unless the headers CC or BCC give that message
    -- further routing keys (core/topology/holds.c), or it goes onto the ladder.
    WITH skipped AS MATERIALIZED (
        SELECT lane, route, o.id NOT IN (SELECT unnest(holding)) AND ladder_due_at IS NULL
               AND (jsonb_exists_any(headers, '{CC, BCC}') OR position('CC' IN properties) > 0)
                   IS NOT TRUE AS has_hold
        FROM acemq.outbox o, acemq._candidate(o, at, relay) WHERE o.id = ANY (stalled)),
    -- The messages of a lane without a key share their fate, so they count as one route.
    message AS (
        SELECT id, lane, CASE WHEN is_strict THEN route ELSE lane END AS route, exchange,
               greatest(1, size * room_per_byte) AS room, place, turn, is_strict,
               locker <> '0' AS maybe_locked, leased_until, is_strict OR has_failed AS goes_alone,
               waits OR lane IN (SELECT lane FROM skipped)
               OR lane <> 0 AND route IN (SELECT route FROM skipped WHERE has_hold) AS waits
        FROM acemq._candidates(at, relay, depth, batch, holding, origin, start)
        UNION ALL
        -- What the relay has already has no id here, and comes first in each of the sums.
        SELECT NULL, lane, CASE WHEN is_strict THEN route ELSE lane END, c.exchange,
               sum(greatest(1, size * room_per_byte)), '-infinity', 0, NULL, NULL, NULL, false, false
        FROM acemq.outbox o, acemq._candidate(o, at, relay) c
        WHERE o.id = ANY (holding) GROUP BY 2, 3, 4),
    by_lane AS (
        SELECT *, sum(room) OVER so_far - room AS of_lane, bool_or(waits) OVER so_far AS is_held,
               3 * bool_or(goes_alone) OVER so_far::integer AS lane_factor
        FROM message WINDOW so_far AS (
            PARTITION BY lane ORDER BY place, id NULLS FIRST ROWS UNBOUNDED PRECEDING)),
    -- Somebody's row lock holds that message, and the rest of its ordering key.
    probed AS MATERIALIZED (
        SELECT id, lane, route, exchange, room, place, turn, is_strict, leased_until, of_lane,
               lane_factor, CASE WHEN maybe_locked THEN NOT EXISTS (
                   SELECT FROM acemq.outbox WHERE id = m.id FOR UPDATE SKIP LOCKED)
                   ELSE false END AS is_locked
        FROM by_lane m WHERE NOT is_held AND lane_factor * of_lane < batch),
    by_route AS (
        SELECT *, sum(room) FILTER (WHERE NOT is_locked) OVER so_far - room AS of_route
        FROM probed WHERE is_strict OR NOT is_locked WINDOW so_far AS (
            PARTITION BY route ORDER BY id IS NOT NULL, of_lane, turn ROWS UNBOUNDED PRECEDING)),
    by_exchange AS (
        SELECT *, sum(room) FILTER (WHERE NOT is_locked) OVER so_far - room AS of_exchange
        FROM by_route WINDOW so_far AS (
            PARTITION BY exchange ORDER BY id IS NOT NULL, of_route, turn ROWS UNBOUNDED PRECEDING)),
    -- A key can have messages on several routes, and none may be taken without those before it.
    reserved AS (
        SELECT *, max(CASE WHEN is_locked THEN batch
                           ELSE lane_factor * of_lane + ceil(of_route / 10) + of_exchange / 40 END)
                      OVER (PARTITION BY lane ORDER BY of_lane ROWS UNBOUNDED PRECEDING) AS reserve
        FROM by_exchange WHERE id IS NOT NULL),
    placed AS (
        SELECT *, sum(room) OVER so_far - room AS taken FROM reserved
        WINDOW so_far AS (ORDER BY reserve, of_lane, turn ROWS UNBOUNDED PRECEDING))
    SELECT array_agg(id), array_agg(leased_until) INTO ids, old_leases
    FROM (SELECT * FROM placed WHERE taken + reserve < batch ORDER BY place, id) chosen;
END $$;
COMMENT ON FUNCTION acemq._choose_messages IS
    'internal: the messages that a claim is to lease, in order, and their expired leases';
