-- Which messages a claim of acemq-relay takes.  _choose_messages(), at the end of this file, takes
-- the first of these three paths that applies.  Only `front` can be combined with another.  The terms
-- are explained below the table.
--
-- Path    It applies if                     It reads at most           Its test
-- ------  --------------------------------  -------------------------  ----------------------------
-- front   nothing is stalled, the last      six windows of messages    test_the_front_of_a_backlog_
--         claim was full, more than 2/9     and one of timers.  The    keeps_each_lane_in_order
--         of the window is free, and the    path `lanes` runs too,
--         oldest messages that can go       unless its search rests
--         fill over half of the room
--
-- few     nothing is stalled, `front` was   200 messages beside those  test_the_shortcut_for_a_few_
--         not tried, no timer is due, and   that the relay has, and    messages_takes_what_the_
--         the waiting messages have no      one timer                  lanes_would_give
--         obstacle, need less than a fifth
--         of the batch, and fewer than 200
--         of them are new
--
-- lanes   no other path does                64 messages and 64         test_a_relay_always_has_the_
--                                           timers, a step of the      beginning_of_a_lane
--                                           search if there are as
--                                           many, and the beginning
--                                           of each lane that it finds
--
-- `front` is tried if its first three conditions hold.  It cannot take an ordering key that has more
-- than 16 of the oldest messages.  It gives up if those messages have half of `max_bytes`, or if
-- enough earlier timers are due to fill the room.
--
-- `front` and `few` are in shortcuts.sql, and `lanes` is in this file.  Their tests are in
-- test/managed/test_managed_lane_claims.py.
--
-- Terms
--
--   lane      the messages that must stay in order: those of one ordering key, or else those of one
--             exchange, or of one queue of the default exchange.  _facts() in lanes.sql has the rule
--   route     an exchange and a routing key
--   timer     a scheduled message, whose due time was still ahead when it was added
--   window    the most messages that a relay may have at one time.  It has `holding` already
--   batch     the free part of the window.  `max_bytes` is the same in bytes
--   room      the batch, less a ninth of the window
--   search    how `lanes` finds lanes if 64 or more messages, or as many timers, are due (sweep.sql).
--             Beside `front` it *rests* for a second once it has found nothing (shortcuts.sql)
--   stalled   the messages that get no confirm, or that the relay cannot send on their route now
--   full      said of a claim that has searched or rested, and filled over half of its room
--   held      said of a lane whose next message cannot go: it is stalled or locked, waits for a
--             retry, or is leased to another relay.  Any other lane is *free*
--   obstacle  a message that may hold its lane.  _front() in shortcuts.sql has the rule
--
-- Why the order is kept
--
-- A lane is in the order of its ids, and a timer counts as added when it fell due.  Claims run one
-- at a time, and a relay sends each lane in the order of the claims' results.  So it is enough that
-- a claim takes a message only if all before it in its lane are in this relay's window, or earlier
-- in this result.
--
--   front   reads from the first id on, and leaves out each lane with an obstacle or an earlier timer
--   few     takes all waiting messages by id, and has found no obstacle and no due timer
--   lanes   reads each lane from its first message, and closes it at the first that it leaves out
--
-- There is one exception.  A message without an ordering key is passed while a user has locked it.
--
-- The path `lanes`
--
-- 1. Find lanes.  Usually few messages are due, and the claim looks at all of them.  Otherwise it
--    searches (sweep.sql), and finds every free lane within one round of that search.  Which lanes
--    it finds decides who waits, but never the order within a lane.
-- 2. Read each of those lanes from its first message (lanes.sql).
-- 3. Share out the batch.  The claim takes the first message of each lane, then the second, and so
--    on.  The more a lane has in the window, the more room it must leave to the others.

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

-- The path `lanes`.  If it runs beside the path `front`, then `front` and `lanes` are the result of
-- _take_front(), and it serves the other messages.  Otherwise `front` is NULL.
CREATE OR REPLACE FUNCTION acemq._take_lanes(
    c acemq._claim, max_bytes bigint, stalled bigint[], bookmark jsonb, last_sweep jsonb,
    front bigint[], lanes bigint[], OUT ids bigint[], OUT old_leases timestamptz[], OUT sweep jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    many constant integer := 64; -- so many due messages of a kind need a sweep
    whole_round constant jsonb := jsonb '2'; -- see `rounds` in sweep.sql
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
        search := acemq._find_lanes(c, many, (bookmark ->> 'settled')::bigint, last_sweep,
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
        'may_rest', ids IS NULL AND least(immediate.state -> 'rounds',
                                          scheduled.state -> 'rounds') >= whole_round));
END $$;
COMMENT ON FUNCTION acemq._take_lanes IS 'internal: finds free lanes, and takes their first messages';

-- Chooses the path.  The bookmark has the ranges of ids and due times in which messages can be.  The
-- relay keeps `sweep`, whose keys are listed in sweep.sql, and returns it as `last_sweep`.
CREATE OR REPLACE FUNCTION acemq._choose_messages(
    at timestamptz, relay text, batch integer, max_bytes bigint, holding bigint[], stalled bigint[],
    bookmark jsonb, last_sweep jsonb, OUT ids bigint[], OUT old_leases timestamptz[], OUT sweep jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    -- The front leaves a ninth of the window free, as step 3 does if all messages have one route.
    room constant integer := batch - (batch + cardinality(holding) + 8) / 9;
    c acemq._claim := ROW(
        at, relay, batch, holding, NULL, NULL, NULL,
        acemq._bookmarked_ids(bookmark),
        acemq._bookmarked_times(bookmark) * multirange(tstzrange(NULL, at + '1 us')));
    front bigint[];
    lanes bigint[];
BEGIN
    IF batch < 1 OR max_bytes < 1 THEN
        RETURN;
    END IF;

    IF stalled = '{}' AND last_sweep -> 'was_full' = 'true' AND room > batch / 2 THEN
        -- The path `front`.  If it applies, it leaves half of the batch to `lanes`.
        SELECT * INTO front, lanes FROM acemq._take_front(c, max_bytes / 2, room);
        IF front IS NOT NULL THEN
            c.batch := batch / 2;
            max_bytes := max_bytes / 2;
        END IF;
    ELSIF stalled = '{}' THEN
        -- The path `few`.
        ids := acemq._take_all(c, max_bytes);
        IF ids IS NOT NULL THEN
            RETURN;
        END IF;
    END IF;

    IF front IS NOT NULL AND acemq._search_rests(c, last_sweep) THEN
        sweep := last_sweep;
    ELSE
        -- The path `lanes`.
        SELECT * INTO ids, old_leases, sweep
        FROM acemq._take_lanes(c, max_bytes, stalled, bookmark, last_sweep, front, lanes);
    END IF;

    -- The front fills the rest of the room.  Both lists begin each lane at its first message, so
    -- joining them and cutting off the end keeps the order.
    IF front IS NOT NULL THEN
        ids := (ids || ARRAY(SELECT id FROM unnest(front) id
                             WHERE id NOT IN (SELECT unnest(ids)) ORDER BY id))[1 : room];
    END IF;
    sweep := sweep || jsonb_build_object('was_full', cardinality(ids) > room / 2);
END $$;
COMMENT ON FUNCTION acemq._choose_messages IS
    'internal: the messages that a claim is to lease, in order, and their expired leases';
