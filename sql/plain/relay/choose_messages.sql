-- Which messages a claim of acemq-relay takes.  Every due message of a free lane is found within one
-- round of a sweep, and no backlog makes a claim read more than one step of that round.
--
-- 1. Find lanes.  Usually few messages are due, and the claim looks at all of them.  Otherwise it
--    searches (sweep.sql).  Whichever lanes it finds, the order is safe, because step 2 keeps it.
-- 2. Read each of those lanes from its first message (lanes.sql).
-- 3. Share out the room in the relay's window.  The claim takes the first message of each lane, then
--    the second, and so on.  When it leaves one out, it closes that lane, which keeps the order.
--
-- Most messages take a shortcut past steps 2 and 3 (shortcuts.sql).

-- A hold on a message applies to its whole route, unless the headers CC or BCC give that message
-- further routing keys (core/topology/holds.c), or it goes onto the ladder.
CREATE OR REPLACE FUNCTION acemq._with_holds(INOUT c acemq._claim, stalled bigint[])
LANGUAGE plpgsql AS $$
BEGIN
    SELECT array_agg(lane), array_agg(route) FILTER (
        WHERE o.id NOT IN (SELECT unnest(c.holding)) AND ladder_due_at IS NULL
          AND (jsonb_exists_any(headers, '{CC, BCC}') OR position('CC' IN properties) > 0) IS NOT TRUE)
    INTO c.held_lanes, c.held_routes
    FROM acemq.outbox o, acemq._facts(o, c) WHERE o.id = ANY (stalled);
END $$;
COMMENT ON FUNCTION acemq._with_holds IS
    'internal: notes the lanes and routes that a claim has to skip';

-- Step 3.  A message that is slow to leave stays in the window, and must not fill it.  The claim need
-- not know which ones those are: the more its lane, route and exchange have in the window, the more
-- room a message must leave free.
CREATE OR REPLACE FUNCTION acemq._share_window(
    c acemq._claim, max_bytes bigint, immediate acemq._found, scheduled acemq._found,
    OUT ids bigint[], OUT old_leases timestamptz[], OUT is_full boolean)
LANGUAGE plpgsql AS $$
DECLARE
    -- What each message adds to that reserve.  A lane that sends one message at a time gets a quarter
    -- of the window.  A queue that hangs gets 8/9, and 40/41 if it has many routing keys.
    lane_share constant float8 := 3;
    route_share constant float8 := 0.1;
    exchange_share constant float8 := 0.025;
    closed constant float8 := 'Infinity'::float8;
    of_lane float8[];
    of_route float8[];
    of_exchange float8[];
    free float8 := c.batch;
    m record;
    relay_has_locks boolean;
BEGIN
    FOR m IN SELECT * FROM acemq._read_lanes(c, max_bytes, immediate, scheduled) LOOP
        IF m.id IS NOT NULL THEN
            IF m.waits OR free <= coalesce(of_lane[m.lane], 0) + ceil(coalesce(of_route[m.route], 0))
                                  + coalesce(of_exchange[m.exchange], 0) THEN
                of_lane[m.lane] := closed;
                CONTINUE;
            -- Somebody's row lock holds that message, and the rest of its ordering key.  A relay's
            -- holds any lane.
            ELSIF m.locker <> '0' AND acemq._is_locked(m.id) THEN
                IF m.is_strict THEN
                    of_lane[m.lane] := closed;
                ELSIF m.lease IS NOT NULL THEN
                    relay_has_locks := coalesce(relay_has_locks, acemq._relay_has_row_locks());
                    IF relay_has_locks OR NOT acemq._is_still_locked(m.id, m.locker) THEN
                        of_lane[m.lane] := closed;
                    END IF;
                END IF;
                CONTINUE;
            END IF;
            ids := array_append(ids, m.id);
            old_leases := array_append(old_leases, m.lease);
            free := free - m.room;
        END IF;
        IF m.is_strict OR m.has_failed OR of_lane[m.lane] > 0 THEN
            of_lane[m.lane] := coalesce(of_lane[m.lane], 0) + m.room * lane_share;
        END IF;
        of_route[m.route] := coalesce(of_route[m.route], 0) + m.room * route_share;
        of_exchange[m.exchange] := coalesce(of_exchange[m.exchange], 0) + m.room * exchange_share;
    END LOOP;
    is_full := free < c.batch / 2;
END $$;
COMMENT ON FUNCTION acemq._share_window IS 'internal: takes messages of the lanes that were found';

-- The three steps, for all but the result of _take_front(), which may be NULL.
CREATE OR REPLACE FUNCTION acemq._take_lanes(
    c acemq._claim, max_bytes bigint, stalled bigint[], bookmark jsonb, front bigint[], lanes bigint[],
    OUT ids bigint[], OUT old_leases timestamptz[], OUT sweep jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    many constant integer := 64; -- so many due messages of a kind need a sweep
    immediate acemq._found;
    scheduled acemq._found;
    search acemq._search;
    is_full boolean;
BEGIN
    SELECT ARRAY(SELECT id FROM acemq._due_ids(c.ids, '{}', c.at) id
                 WHERE id NOT IN (SELECT unnest(c.holding)) LIMIT many),
           ARRAY(SELECT id FROM acemq._due_ids('{}', c.times, c.at) id
                 WHERE id NOT IN (SELECT unnest(c.holding)) LIMIT many)
    INTO immediate.swept, scheduled.swept;
    IF immediate.swept || scheduled.swept = '{}' THEN
        RETURN;
    END IF;
    c.latest := acemq._latest_back_off(c.at);
    IF stalled <> '{}' THEN
        c := acemq._with_holds(c, stalled);
    END IF;
    IF many IN (cardinality(immediate.swept), cardinality(scheduled.swept)) THEN
        search := acemq._find_lanes(c, many, (bookmark ->> 'settled')::bigint, bookmark -> 'sweep',
                                    immediate, scheduled);
        immediate := search.immediate;
        scheduled := search.scheduled;
    END IF;
    IF front IS NOT NULL THEN
        immediate.swept := acemq._beyond_front(c, immediate.swept, front, lanes);
        immediate.newest := acemq._beyond_front(c, immediate.newest, front, lanes);
        immediate.long := acemq._beyond_front(c, immediate.long, front, lanes);
        scheduled.swept := acemq._beyond_front(c, scheduled.swept, front, lanes);
        scheduled.newest := acemq._beyond_front(c, scheduled.newest, front, lanes);
        scheduled.long := acemq._beyond_front(c, scheduled.long, front, lanes);
    END IF;

    SELECT * INTO ids, old_leases, is_full FROM acemq._share_window(c, max_bytes, immediate, scheduled)
    WHERE immediate.swept || immediate.scouted || immediate.newest || immediate.long
          || scheduled.swept || scheduled.scouted || scheduled.newest || scheduled.long <> '{}';
    is_full := is_full OR front IS NOT NULL;
    sweep := search.state || jsonb_strip_nulls(jsonb_build_object(
        'immediate', acemq._after_claim(search.immediate, ids || front, is_full),
        'scheduled', acemq._after_claim(search.scheduled, ids, is_full),
        'may_rest', ids IS NULL
                    AND least(immediate.state -> 'rounds', scheduled.state -> 'rounds') >= '2'));
END $$;
COMMENT ON FUNCTION acemq._take_lanes IS 'internal: finds free lanes, and takes their first messages';

-- The relay keeps `sweep` for its next claim.
CREATE OR REPLACE FUNCTION acemq._choose_messages(
    at timestamptz, relay text, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    bookmark jsonb, OUT ids bigint[], OUT old_leases timestamptz[], OUT sweep jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    -- The front leaves a ninth of the window free, as step 3 does if all messages have one route.
    room constant integer := batch - (batch + cardinality(holding) + 8) / 9;
    last constant jsonb := bookmark -> 'sweep';
    c acemq._claim := ROW(
        at, relay, batch, holding, NULL, NULL, NULL,
        acemq._bookmarked_ids(bookmark),
        acemq._bookmarked_times(bookmark) * multirange(tstzrange(NULL, at + '1 us')));
    front bigint[];
    lanes bigint[];
BEGIN
    IF stalled = '{}' AND last -> 'was_full' = 'true' AND room > batch / 2 THEN
        SELECT * INTO front, lanes FROM acemq._take_front(c, max_bytes / 2, room);
    ELSIF stalled = '{}' AND max_bytes > 0 THEN
        ids := acemq._take_all(c, max_bytes);
    END IF;
    IF ids IS NOT NULL OR batch < 1 OR max_bytes < 1 THEN
        RETURN;
    ELSIF front IS NOT NULL THEN
        c.batch := batch / 2;
        max_bytes := max_bytes / 2;
    END IF;

    IF front IS NOT NULL AND acemq._search_rests(c, last) THEN
        sweep := last;
    -- PostgreSQL may ignore a new index on lanes until the transactions that are older have ended.
    ELSIF EXISTS (
        SELECT FROM pg_index WHERE indexrelid = to_regclass('acemq.outbox_by_lane') AND indcheckxmin
           AND age(xmin) BETWEEN 0 AND age(pg_snapshot_xmin(pg_current_snapshot())::xid)) THEN
        SELECT * INTO ids, old_leases
        FROM acemq._oldest_messages(at, relay, batch, max_bytes, holding, stalled, lower(c.ids));
        RETURN;
    ELSE
        SELECT * INTO ids, old_leases, sweep
        FROM acemq._take_lanes(c, max_bytes, stalled, bookmark, front, lanes);
    END IF;
    -- Both lists begin each lane at its first message, so this keeps the order.
    IF front IS NOT NULL THEN
        ids := (ids || ARRAY(SELECT id FROM unnest(front) id
                             WHERE id NOT IN (SELECT unnest(ids)) ORDER BY id))[1 : room];
    END IF;
    sweep := sweep || jsonb_build_object('was_full', cardinality(ids) > room / 2);
END $$;
COMMENT ON FUNCTION acemq._choose_messages IS
    'internal: the messages that a claim is to lease, in order, and their expired leases';
