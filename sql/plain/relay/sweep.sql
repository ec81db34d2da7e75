-- Step 1 of the path `lanes` (choose_messages.sql) if many messages are due: the search for free lanes.
--
-- The *sweep* is a position that goes round the due messages, a step in each claim.  Where it finds
-- more free messages than a claim is sure to take, it is *crowded*, and stays.  It is *draining* if
-- the claims there take over half of their batch.  Meanwhile a second position, the *scout*, goes
-- round in its place.
--
-- Scheduled messages have a sweep of their own.  With a single one, a crowd of new messages would
-- keep it from the reminders that fell due before them, or the reverse.
--
-- In one claim, the sweep and the scout of each kind read up to 10,000 messages each, and the first
-- message of each lane among them.  _just_added() reads up to 10,000 more, and _just_due() 64.
--
-- The state of the search is a JSON object, which the relay keeps from one claim to the next.  A claim
-- that does not search, and does not rest, returns none.  Each key may be missing.
--
--   at           when the last search ran
--   issued       the last id that the outbox's sequence had given out by then
--   counts       that id, the id up to which all writers had ended, and the number of stalled
--                messages.  Any change in them is news: see _find_lanes()
--   was_full     the last claim was full, so the next one tries the path `front`
--   may_rest     the last search gave its claim no message, and each sweep has made a whole round
--                without news.  See _search_rests()
--   immediate    the state of the sweep over the messages without a due time
--   scheduled    the state of the sweep over the timers
--
-- The last two are objects with these keys:
--
--   sweep        the position of the sweep, as due_after.sql describes it
--   scout        the position of the scout
--   rounds       how often the sweep or scout has reached the end since the last news.  The first
--                of those rounds began anywhere, so 2 means that a whole one has found nothing new
--   long         one id of each long lane that is remembered: see _free_lanes()
--   is_crowded   the sweep has found free messages for over half of a batch, and stays
--   is_draining  it was crowded twice in a row, and the last claim took over half of its batch, with
--                some of those messages

-- The live traffic, which would otherwise wait for the next round.  Each route gets its turn, so
-- that a mail is found between the commits of an import.  `added` counts the ids taken since the
-- last claim.  That claim may have missed as many again, which were not yet committed.
CREATE OR REPLACE FUNCTION acemq._just_added(settled bigint, added bigint) RETURNS bigint[]
LANGUAGE plpgsql AS $$
DECLARE
    wanted constant integer := 64;
    most_rows constant integer := 10000;
BEGIN
    RETURN ARRAY(
        SELECT id FROM (
            SELECT id, hashtextextended(routing_key, hashtext(exchange)) AS route FROM acemq.outbox
            WHERE (not_before IS NULL OR not_before <= created_at) AND id >= coalesce(settled, 0)
              AND retired_at IS NULL AND published_at IS NULL
            ORDER BY id DESC LIMIT least(most_rows, greatest(wanted, 2 * added))) newest
        ORDER BY row_number() OVER (PARTITION BY route ORDER BY id DESC), id DESC LIMIT wanted);
END $$;
COMMENT ON FUNCTION acemq._just_added IS 'internal: the newest messages of each route';

-- The same for a retry or a reminder that falls due behind a backlog of scheduled messages.
CREATE OR REPLACE FUNCTION acemq._just_due(at timestamptz) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    wanted constant integer := 64;
    lately constant timestamptz := at - interval '10 s';
BEGIN
    RETURN ARRAY(SELECT id FROM acemq.outbox
                 WHERE not_before > created_at AND not_before BETWEEN lately AND at
                   AND retired_at IS NULL AND published_at IS NULL
                 ORDER BY not_before DESC LIMIT wanted);
END $$;
COMMENT ON FUNCTION acemq._just_due IS 'internal: the scheduled messages that fell due last';

-- One step.  It reads `most_rows` messages of the ranges after `place`, which is NULL at the
-- beginning and at the end.  A short lane is listed once for each of its messages that was seen.
-- A long one is remembered until it is sent or held.  Otherwise 5,000 messages of one key amid held
-- ones would get only one claim in each round.  It leaves out the messages of `busy_routes` from the
-- id `busy_from` on.
CREATE OR REPLACE FUNCTION acemq._free_lanes(
    c acemq._claim, ids int8multirange, times tstzmultirange, most_rows integer, most_lanes integer,
    INOUT place jsonb, INOUT long_lanes bigint[], OUT short_lanes bigint[],
    busy_routes bigint[] = NULL, busy_from bigint = NULL)
LANGUAGE plpgsql AS $$
DECLARE
    long constant integer := 16; -- messages in one step
    most_remembered constant integer := 16;
BEGIN
    WITH seen AS MATERIALIZED (
        SELECT o.id, entry, due, lane, f.exchange, route, waits
        FROM acemq._due_after(ids, times, c.at, place) o, acemq._facts(o, c) f
        WHERE o.id NOT IN (SELECT unnest(c.holding)) LIMIT most_rows),
    lane AS (
        SELECT entry, lane, max(id) AS id, min(exchange) AS exchange, min(route) AS route,
               least(sum(n), greatest(long, most_lanes))::integer AS n
        FROM (SELECT id, entry, lane, exchange, route, 1 AS n FROM seen
              WHERE NOT waits AND (route = ANY (busy_routes) AND id >= busy_from) IS NOT TRUE
              UNION ALL
              SELECT o.id, entry, lane, f.exchange, route, long
              FROM acemq.outbox o, acemq._facts(o, c) f WHERE o.id = ANY (long_lanes)) m
        GROUP BY lane, entry),
    -- Each exchange and route gets its turn.  Long lanes come first only within their route, or an
    -- import of many long lanes would hide a mail.  OFFSET 0 sorts before any lane is probed.
    in_turn AS (
        SELECT * FROM lane
        ORDER BY row_number() OVER (PARTITION BY exchange, route ORDER BY n < long, id)
                 + dense_rank() OVER (PARTITION BY exchange ORDER BY route), id OFFSET 0),
    free AS MATERIALIZED (
        SELECT id, n FROM in_turn WHERE EXISTS (
            SELECT FROM acemq._lane_messages(c, entry, lane, 1) head
            WHERE CASE WHEN waits THEN false
                       ELSE NOT (is_strict AND locker <> '0' AND acemq._is_locked(head.id)) END)
        LIMIT most_lanes + most_remembered),
    remembered AS (SELECT id FROM free WHERE n >= long LIMIT most_remembered)
    SELECT (SELECT jsonb_build_array(due, id) FROM (TABLE seen OFFSET most_rows - 1) last),
           ARRAY(TABLE remembered),
           ARRAY(SELECT unnest(array_fill(id, ARRAY[n])) FROM free WHERE id NOT IN (TABLE remembered))
    INTO place, long_lanes, short_lanes;
END $$;
COMMENT ON FUNCTION acemq._free_lanes IS 'internal: the lanes in a part of the outbox that can send';

-- Moves the sweep over these ranges, one of which is empty.  `seconds` have passed since its last step.
CREATE OR REPLACE FUNCTION acemq._sweep(
    c acemq._claim, ids int8multirange, times tstzmultirange, state jsonb, seconds float8,
    has_news boolean, OUT lanes acemq._found)
LANGUAGE plpgsql AS $$
DECLARE
    -- In messages a second.  The idle pace spares the server beside a backlog that stays held.  It
    -- is not 0, because a lock or another relay's lease ends without news.
    full_pace constant integer := 60000;
    idle_pace constant integer := 2000;
    shortest_step constant integer := 64;
    longest_step constant integer := 10000;
    -- Live traffic is news.  At full pace the scout would then cost more than the sending.
    longest_step_of_drain constant integer := greatest(2000, 2 * c.batch);
    scouted_lanes constant integer := least(64, 1 + c.batch / 4);
    many_lanes constant integer := scouted_lanes / 4; -- of one route
    crowd constant integer := c.batch / 2;
    drained constant integer := c.batch - c.batch / 5; -- about what one route gets
    whole_round constant integer := 2; -- see `rounds` above

    rounds integer := coalesce((state -> 'rounds')::integer, 1);
    pace constant integer := CASE WHEN rounds < whole_round THEN full_pace ELSE idle_pace END;
    step integer := greatest(shortest_step, least(longest_step, seconds * pace));
    was_crowded constant boolean := (state -> 'is_crowded')::boolean;
    is_crowded boolean;
    busy_routes bigint[];
    place jsonb;
BEGIN
    lanes.long := coalesce(state ->> 'long', '{}')::bigint[];
    IF state -> 'is_draining' = 'true' THEN
        -- Most of these lanes are free, so it is cheaper to let step 2 find those that are not.
        -- Routes with many lanes here are left to the sweep, if together they have more than the
        -- scout would pick.  Sorting their lanes would be most of the scout's work.
        WITH next AS MATERIALIZED (
            SELECT o.id, lane, route
            FROM acemq._due_after(ids, times, c.at, state -> 'sweep') o, acemq._facts(o, c)
            WHERE o.id NOT IN (SELECT unnest(c.holding)) LIMIT drained)
        SELECT ARRAY(SELECT id FROM next),
               (SELECT array_agg(route) FROM (
                    SELECT route, count(*) FROM (SELECT DISTINCT route, lane FROM next) each_lane
                    GROUP BY route HAVING count(*) > many_lanes) busy
                HAVING sum(count) > scouted_lanes)
        INTO lanes.swept, busy_routes;
        step := least(step, longest_step_of_drain);
    ELSE
        SELECT * INTO place, lanes.long, lanes.swept
        FROM acemq._free_lanes(c, ids, times, CASE WHEN was_crowded THEN c.batch ELSE step END,
                               c.batch, state -> 'sweep', lanes.long);
    END IF;

    -- Without the scout, a slow route with many keys would hide all that lies behind it.
    is_crowded := cardinality(lanes.swept) > crowd;
    IF is_crowded THEN
        SELECT * INTO place, lanes.long, lanes.scouted
        FROM acemq._free_lanes(c, ids, times, step, scouted_lanes, state -> 'scout', lanes.long,
                               busy_routes, lanes.swept[1]);
    END IF;

    -- A lane that was found in passing may have more messages, so that is news too.
    IF has_news OR is_crowded <> was_crowded OR lanes.swept <> '{}' AND NOT is_crowded THEN
        rounds := 0;
    END IF;
    lanes.state := coalesce(state, '{}') || jsonb_build_object(
        CASE WHEN is_crowded THEN 'scout' ELSE 'sweep' END, place,
        'rounds', rounds + (place IS NULL)::integer, 'long', lanes.long::text,
        'is_crowded', is_crowded, 'is_draining', is_crowded AND was_crowded);
END $$;
COMMENT ON FUNCTION acemq._sweep IS 'internal: moves on through the outbox, and returns free lanes';

-- The state of a sweep after its claim.  Other lanes may have filled that, while its own are held.
CREATE OR REPLACE FUNCTION acemq._after_claim(lanes acemq._found, taken bigint[], is_full boolean)
RETURNS jsonb LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN is_full AND lanes.swept && taken THEN lanes.state
                ELSE lanes.state - 'is_draining' END
$$;
COMMENT ON FUNCTION acemq._after_claim IS
    'internal: ends the drain of a sweep unless it makes progress';

-- Sweeps each kind of which `many` messages are due.  *News* is whatever may have freed a lane:
-- a message was added, committed or released, a hold or a back-off has ended, or a message fell due.
CREATE OR REPLACE FUNCTION acemq._find_lanes(
    c acemq._claim, many integer, settled bigint,
    state jsonb, immediate acemq._found, scheduled acemq._found)
RETURNS acemq._search LANGUAGE plpgsql AS $$
DECLARE
    newer_share constant integer := 1 + c.batch / 8; -- what the newer of two drains gets
    last_at constant timestamptz := (state ->> 'at')::timestamptz;
    seconds constant float8 := date_part('epoch', c.at - last_at);
    issued constant bigint := pg_sequence_last_value('acemq.outbox_id_seq');
    counts constant text := ROW(issued, coalesce(settled, issued), cardinality(c.held_lanes))::text;
    has_news boolean := counts <> state ->> 'counts'
        OR EXISTS (SELECT FROM acemq.outbox WHERE next_attempt_at BETWEEN last_at AND c.at);
BEGIN
    IF cardinality(immediate.swept) = many THEN
        immediate := acemq._sweep(c, c.ids, '{}', state -> 'immediate', seconds, has_news);
        immediate.newest := acemq._just_added(settled, issued - (state ->> 'issued')::bigint);
    END IF;
    IF cardinality(scheduled.swept) = many THEN
        has_news := has_news OR EXISTS (
            SELECT FROM acemq._due_after('{}', c.times, c.at, jsonb_build_array(last_at, 0)));
        scheduled := acemq._sweep(c, '{}', c.times, state -> 'scheduled', seconds, has_news);
        scheduled.newest := acemq._just_due(c.at);
    END IF;
    -- Of two drains the older one goes first, as after a pause.  A slow backlog is no drain.
    IF state @> '{"immediate": {"is_draining": true}, "scheduled": {"is_draining": true}}' THEN
        IF (SELECT not_before > created_at FROM acemq.outbox
            WHERE id IN (immediate.swept[1], scheduled.swept[1])
            ORDER BY greatest(created_at, not_before) LIMIT 1) THEN
            immediate.swept := immediate.swept[: newer_share];
        ELSE
            scheduled.swept := scheduled.swept[: newer_share];
        END IF;
    END IF;
    state := jsonb_build_object('at', c.at, 'issued', issued, 'counts', counts);
    RETURN ROW(immediate, scheduled, state);
END $$;
COMMENT ON FUNCTION acemq._find_lanes IS 'internal: searches a backlog for the lanes of one claim';
