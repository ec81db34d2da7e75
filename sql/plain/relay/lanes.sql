-- Finding the lanes that have messages, and reading them, at a cost that no backlog raises.
--
-- The planner inlines all of these functions into the one statement of _choose_messages().

CREATE OR REPLACE FUNCTION acemq._lane_hash(o acemq.outbox, at timestamptz) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN o.ordering_key IS NOT NULL THEN hashtextextended(o.ordering_key, 1)
                WHEN o.ladder_due_at > at THEN 0
                WHEN o.exchange <> '' THEN hashtextextended(o.exchange, 2)
                ELSE hashtextextended(o.routing_key, 3) END
$$;
COMMENT ON FUNCTION acemq._lane_hash IS 'internal: a number for the lane that _lane() names';

-- This and the next function are the first two columns of the index outbox_by_lane.
CREATE OR REPLACE FUNCTION acemq._lane_entry(o acemq.outbox) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT coalesce(o.ordering_key, nullif(o.exchange, ''), ' ' || o.routing_key)
$$;
COMMENT ON FUNCTION acemq._lane_entry IS 'internal: the name under which a message''s lane is indexed';

CREATE OR REPLACE FUNCTION acemq._scheduled_for(o acemq.outbox) RETURNS timestamptz
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN o.not_before > o.created_at THEN o.not_before ELSE '-infinity' END
$$;
COMMENT ON FUNCTION acemq._scheduled_for IS
    'internal: when a scheduled message is due; -infinity for any other';

-- The index outbox_by_route is a tree with three levels: exchange, routing key and ordering key.
-- Failed and scheduled messages have a tree of their own, where they do not hide the others.
--
-- This jumps from one branch of a node to the next, in a circle that begins at the hash `origin`.
-- It goes backward, because a branch begins with the dead rows of messages that were sent.
CREATE OR REPLACE FUNCTION acemq._branches(
    level integer, is_ordinary boolean, of_exchange integer, of_routing_key integer, most bigint,
    origin integer, at timestamptz)
RETURNS TABLE (branch integer, entry text, lane bigint, total bigint) LANGUAGE sql STABLE AS $$
    WITH RECURSIVE found (branch, entry, lane) AS (
        SELECT origin, NULL::text COLLATE "C", NULL::bigint
        UNION
        SELECT previous.* FROM found f, LATERAL (
            SELECT last.* FROM (VALUES (f.branch::bigint), (2147483648)) bounds (bound), LATERAL (
                SELECT hash, acemq._lane_entry(o), acemq._lane_hash(o, at)
                FROM acemq.outbox o, LATERAL (SELECT hashtext(CASE level
                         WHEN 1 THEN exchange WHEN 2 THEN routing_key ELSE ordering_key END)) h (hash)
                WHERE least(retired_at, published_at) IS NULL
                  AND (coalesce(next_attempt_at, not_before) IS NULL) = is_ordinary
                  AND (level < 2 OR hashtext(exchange) = of_exchange)
                  AND (level < 3 OR hashtext(routing_key) = of_routing_key)
                  AND hash < bound
                ORDER BY hash DESC LIMIT 1) last
            LIMIT 1) previous)
    SELECT *, count(*) OVER () FROM (TABLE found OFFSET 1 LIMIT most) first
$$;
COMMENT ON FUNCTION acemq._branches IS
    'internal: branches that have messages, with the last lane of each, and their number';

-- The newest messages lead to the live traffic, and the tree leads to the lanes in between.  If a
-- node has more branches than one claim looks at, the next `origin` gives others their turn.
--
--   wanted   how many messages of the lane are worth reading
--   turn     among lanes that are otherwise equal, the lower one is served first
CREATE OR REPLACE FUNCTION acemq._lanes_behind(
    at timestamptz, batch integer, holding bigint[], origin integer, start bigint)
RETURNS TABLE (entry text, lane bigint, wanted bigint, turn bigint) LANGUAGE sql STABLE AS $$
    WITH waiting AS NOT MATERIALIZED (
        SELECT id, created_at, not_before, next_attempt_at, acemq._lane_entry(o) AS entry,
               acemq._lane_hash(o, at) AS lane
        FROM acemq.outbox o
        WHERE retired_at IS NULL AND published_at IS NULL AND id NOT IN (SELECT unnest(holding))),
    newest AS (
        (SELECT * FROM waiting WHERE (not_before IS NULL OR not_before <= created_at) AND id >= start
         ORDER BY id DESC LIMIT 64)
        UNION ALL
        (SELECT * FROM waiting WHERE not_before > created_at AND not_before <= at
         ORDER BY not_before DESC, id DESC LIMIT 64)
        UNION ALL
        (SELECT * FROM waiting WHERE next_attempt_at <= at ORDER BY next_attempt_at DESC LIMIT 16)),
    seen (entry, lane, wanted, turn) AS (
        SELECT entry, lane, 1, row_number() OVER () FROM newest
        WHERE (next_attempt_at > at) IS NOT TRUE
        UNION ALL
        SELECT l.entry, l.lane, batch / (e.total * r.total * l.total), l.total
        FROM (VALUES (true), (false)) trees (is_ordinary),
             acemq._branches(1, is_ordinary, NULL, NULL, 16, origin, at) e,
             acemq._branches(2, is_ordinary, e.branch, NULL, 32 / e.total, origin, at) r,
             LATERAL (SELECT r.entry, r.lane, 1 AS total -- the lane without a key, if there is one
                      UNION ALL
                      SELECT entry, lane, total FROM acemq._branches(
                          3, is_ordinary, e.branch, r.branch, 32 / (e.total * r.total), origin, at)) l)
    SELECT entry, lane, least(1 + sum(wanted), batch)::bigint, 1 + min(turn) FROM seen GROUP BY 1, 2
$$;
COMMENT ON FUNCTION acemq._lanes_behind IS 'internal: lanes that a backlog may be hiding';

-- A claim sorts its candidates several times, so it knows their names only as hashes.
CREATE OR REPLACE FUNCTION acemq._candidate(o acemq.outbox, at timestamptz, relay text)
RETURNS TABLE (id bigint, lane bigint, exchange integer, route bigint, size integer,
               is_strict boolean, has_failed boolean, waits boolean, leased_until timestamptz)
LANGUAGE sql STABLE AS $$
    SELECT o.id, acemq._lane_hash(o, at), hashtext(o.exchange),
           hashtextextended(o.routing_key, hashtext(o.exchange)),
           octet_length(o.body) + coalesce(pg_column_size(o.headers), octet_length(o.properties), 0),
           o.ordering_key IS NOT NULL, o.next_attempt_at IS NOT NULL,
           (o.next_attempt_at > at
            OR o.leased_until > at AND o.leased_by IS DISTINCT FROM relay) IS TRUE,
           o.leased_until
$$;
COMMENT ON FUNCTION acemq._candidate IS 'internal: what a claim needs to know to choose a message';

-- These are the `depth` oldest due messages and, if there are more, the first ones of the lanes
-- behind them.  A lane's messages begin with the first that the relay lacks, and have no gap.
-- Their order is that of `place` and id: a scheduled message counts as added when it became due.
CREATE OR REPLACE FUNCTION acemq._candidates(
    at timestamptz, relay text, depth integer, batch integer, holding bigint[], origin integer,
    start bigint)
RETURNS TABLE (id bigint, lane bigint, exchange integer, route bigint, size integer,
               is_strict boolean, has_failed boolean, waits boolean, leased_until timestamptz,
               locker xid, place timestamptz, turn bigint)
LANGUAGE sql STABLE AS $$
    WITH oldest AS MATERIALIZED (
        SELECT *, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS turn FROM (
            (SELECT c.*, o.xmax, max(created_at) OVER (ORDER BY o.id ROWS UNBOUNDED PRECEDING) AS place
             FROM acemq.outbox o, acemq._candidate(o, at, relay) c
             WHERE (not_before IS NULL OR not_before <= created_at) AND o.id >= start
               AND retired_at IS NULL AND published_at IS NULL AND o.id NOT IN (SELECT unnest(holding))
             ORDER BY o.id LIMIT depth)
            UNION ALL
            (SELECT c.*, o.xmax, not_before FROM acemq.outbox o, acemq._candidate(o, at, relay) c
             WHERE not_before > created_at AND not_before <= at
               AND retired_at IS NULL AND published_at IS NULL AND o.id NOT IN (SELECT unnest(holding))
             ORDER BY not_before, o.id LIMIT depth)
            ORDER BY place, id LIMIT depth) due)
    TABLE oldest
    UNION ALL
    SELECT due.*, l.turn FROM acemq._lanes_behind(at, batch, holding, origin, start) l, LATERAL (
        (SELECT c.*, o.xmax, max(created_at) OVER (ORDER BY +o.id ROWS UNBOUNDED PRECEDING) AS place
         FROM acemq.outbox o, acemq._candidate(o, at, relay) c
         WHERE acemq._lane_entry(o) COLLATE "C" = l.entry AND c.lane = l.lane
           AND acemq._scheduled_for(o) = '-infinity' AND +o.id >= start
           AND greatest(retired_at, published_at) IS NULL AND o.id NOT IN (SELECT unnest(holding))
         ORDER BY +o.id LIMIT wanted)
        UNION ALL
        (SELECT c.*, o.xmax, not_before FROM acemq.outbox o, acemq._candidate(o, at, relay) c
         WHERE acemq._lane_entry(o) COLLATE "C" = l.entry AND c.lane = l.lane
           AND acemq._scheduled_for(o) > '-infinity' AND acemq._scheduled_for(o) <= at
           AND greatest(retired_at, published_at) IS NULL AND o.id NOT IN (SELECT unnest(holding))
         ORDER BY acemq._scheduled_for(o), +o.id LIMIT wanted)
        ORDER BY place, id LIMIT wanted) due
    WHERE (SELECT count(*) FROM oldest) = depth AND l.lane NOT IN (SELECT lane FROM oldest)
$$;
COMMENT ON FUNCTION acemq._candidates IS 'internal: the next due messages of several lanes';
