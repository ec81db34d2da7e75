-- Messages that a consumer cannot read yet, and how they go on.
--
-- Such a message is a row of acemq.dead_letter, or has stopped its consumer.  With either, the host
-- stores what it awaits.  A row that awaits something is no dead letter, whatever its kind.  What it
-- awaits is one of these JSON objects:
--
--   event                              the type or routing key that the consumer defers.
--                                      _awaited_event() explains `is_duplicate`
--   subject, version, oldest_reader    the version that it does not know.  `tried` is the id of the
--                                      schema that the payload did not fit, if there was one
--
-- The hosts poll for the end of the wait.  If a deploy ended it, that would miss the rows which
-- commit after it.  A poll judges each object once, however many rows await it, and reads no payload.
-- A message that is released too early is only refused again.

-- ---- what a message awaits ----

-- The refusal calls this with its own snapshot, so `tried` is the schema that has refused the message.
CREATE OR REPLACE FUNCTION acemq._awaited_schema(
    consumer text, deploy text, subject text, version integer, oldest_reader bigint)
    RETURNS text LANGUAGE plpgsql STABLE
AS $$
BEGIN
    RETURN jsonb_strip_nulls(jsonb_build_object(
        'subject', subject, 'version', version, 'oldest_reader', oldest_reader,
        'tried', acemq._reading_schema(consumer, deploy, subject, version, oldest_reader)));
END $$;
COMMENT ON FUNCTION acemq._awaited_schema IS 'internal: what a message of an unknown version awaits';

-- A deferred event belongs to a later release, whose idempotency_key may name other fields.  So the
-- present one may take it for a duplicate of another event, and must not make it vanish.
CREATE OR REPLACE FUNCTION acemq._may_get_another_key(c acemq.consumer, type text, routing_key text)
    RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$
    SELECT (c.idempotency_key <> 'id'
            AND (jsonb_exists(c.deferred, type) OR jsonb_exists(c.deferred, routing_key))) IS TRUE
$$;
COMMENT ON FUNCTION acemq._may_get_another_key IS
    'internal: whether a message is deferred, and its idempotency key is not its id';

-- Such a duplicate waits like any other message, and its `key` may expire meanwhile.  So its row
-- remembers the verdict, which holds if the release has the same idempotency_key.
CREATE OR REPLACE FUNCTION acemq._awaited_event(awaits jsonb, key text) RETURNS jsonb
    LANGUAGE plpgsql
AS $$
BEGIN
    IF key IS NOT NULL AND acemq._dead_letter_hold_key(key) THEN
        IF acemq._id_conflict(acemq._key_marks(ARRAY[key]) ->> key, NULL) IS NULL THEN
            RETURN awaits || '{"is_duplicate": true}';
        END IF;
    END IF;
    RETURN awaits;
END $$;
COMMENT ON FUNCTION acemq._awaited_event IS
    'internal: what a deferred message awaits, if its idempotency key is not its id';

CREATE OR REPLACE FUNCTION acemq._is_readable(c acemq.consumer, awaits jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    reading bigint;
BEGIN
    IF jsonb_exists(awaits, 'event') THEN
        RETURN jsonb_exists(c.deferred, awaits ->> 'event') IS NOT TRUE;
    END IF;
    reading := acemq._reading_schema(
        c.name COLLATE "default", c.deploy COLLATE "default", awaits ->> 'subject',
        (awaits -> 'version')::integer, (awaits -> 'oldest_reader')::bigint);
    RETURN reading IS NOT NULL AND reading IS DISTINCT FROM (awaits -> 'tried')::bigint;
END $$;
COMMENT ON FUNCTION acemq._is_readable IS 'internal: whether a consumer now has what a message awaits';

-- ---- releasing rows ----

-- Unlike a person's retry, this leaves the message its time of expiry.
CREATE OR REPLACE FUNCTION acemq._release_row(c acemq.consumer, d acemq.dead_letter) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    IF jsonb_exists(d.awaits::jsonb, 'is_duplicate') AND d.key_selector = c.idempotency_key THEN
        DELETE FROM acemq.dead_letter WHERE id = d.id;
        RETURN;
    ELSIF d.expires_at IS NOT NULL THEN
        d.properties := coalesce(acemq._amqp_edit_headers(d.properties, '{}', acemq._amqp_header(
            'x-acemq-expires-at', 'l', int8send((extract(epoch FROM d.expires_at) * 1000)::bigint))),
            d.properties);
    END IF;
    IF d.lane IS NOT NULL THEN
        PERFORM acemq._retry_in_place(d);
    ELSE
        DELETE FROM acemq.dead_letter WHERE id = d.id;
        PERFORM acemq._retry_through_outbox(c, d);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._release_row IS 'internal: sends a locked row that has waited to its consumer';

-- The caller has locked the consumer.  A row that is locked is being retried or discarded.
-- A bitmap scan would collect all rows before it returns the first.  `next_id` is null if none is left.
CREATE OR REPLACE FUNCTION acemq._release_page(
    c acemq.consumer, awaits text, first_id bigint, deadline timestamptz,
    OUT next_id bigint, OUT has_freed_key boolean)
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
    SET enable_incremental_sort = off SET jit = off
AS $$
DECLARE
    d acemq.dead_letter;
    is_late boolean := false;
BEGIN
    has_freed_key := false;
    -- With an equal `awaits`, the primary key would give this order too, and might be chosen.
    FOR d IN SELECT * FROM acemq.dead_letter r
             WHERE r.consumer_id = c.id AND (r.awaits, r.id) >= ($2, first_id) AND r.awaits <= $2
             ORDER BY r.consumer_id, r.awaits, r.id FOR UPDATE SKIP LOCKED
    LOOP
        IF is_late THEN
            next_id := d.id;
            RETURN;
        END IF;
        PERFORM acemq._release_row(c, d);
        has_freed_key := has_freed_key OR d.lane IS NOT NULL;
        is_late := clock_timestamp() > deadline;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._release_page IS
    'internal: releases a consumer''s rows that await the same, until the deadline if there is one';

-- For consumer_resume() and test_drain().  The caller has locked the consumer.
CREATE OR REPLACE FUNCTION acemq._release_readable(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    awaited text;
BEGIN
    FOR awaited IN SELECT DISTINCT awaits FROM acemq.dead_letter
                   WHERE consumer_id = c.id AND awaits IS NOT NULL AND c.stream_offset IS NULL
    LOOP
        CONTINUE WHEN NOT acemq._is_readable(c, awaited::jsonb);
        IF (acemq._release_page(c, awaited, 0, NULL)).has_freed_key THEN
            PERFORM acemq._announce_held_change(c.id), acemq._note_freed_key(c.id);
        END IF;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._release_readable IS
    'internal: releases all rows that their consumer has learnt to read';

-- ---- ending stops ----

-- An endpoint waits for consumer_resume(), because the deploy that registers a version runs before the
-- application's old instances have gone.
CREATE OR REPLACE FUNCTION acemq._awaiting_stops()
    RETURNS TABLE (consumer acemq.consumer, generation xid, awaits jsonb) LANGUAGE sql STABLE
AS $$
    SELECT c, c.xmin, halt -> 'awaits'
    FROM acemq.consumer c LEFT JOIN acemq.consumer_position p ON p.consumer = c.id,
         acemq._stop_record(c.stopped, p.error, p.stop) halt
    WHERE (c.stopped IS NOT NULL OR p.error IS NOT NULL) AND NOT acemq._is_endpoint(c.handler)
      AND jsonb_exists(halt, 'awaits')
$$;
COMMENT ON FUNCTION acemq._awaiting_stops IS
    'internal: the consumers that go on by themselves once they can read the message that stopped them';

-- The type of an unreadable message is unknown, so it is never passed over.  A record without the
-- two names ends its stop once: the reader then passes over the message, or stops again and records them.
CREATE OR REPLACE FUNCTION acemq._needless_stops() RETURNS TABLE (id uuid, generation xid)
    LANGUAGE sql STABLE
AS $$
    SELECT c.id, c.xmin
    FROM acemq.consumer c JOIN acemq.consumer_position p ON p.consumer = c.id,
         acemq._stop_record(NULL, p.error, p.stop) halt
    WHERE c.events IS NOT NULL AND p.error IS NOT NULL
      AND jsonb_exists(halt, 'message') AND NOT jsonb_exists(halt, 'unreadable')
      AND acemq._passes_over(c, halt ->> 'type', halt ->> 'routing_key')
$$;
COMMENT ON FUNCTION acemq._needless_stops IS
    'internal: the stream readers that have stopped at a message which their option "events" now leaves out';

CREATE OR REPLACE FUNCTION acemq._end_readable_stops() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    halt record;
BEGIN
    FOR halt IN SELECT (consumer).id, generation FROM acemq._awaiting_stops()
                WHERE acemq._is_readable(consumer, awaits)
                UNION ALL SELECT * FROM acemq._needless_stops()
    LOOP
        UPDATE acemq.consumer SET stopped = NULL WHERE id = (
            SELECT id FROM acemq.consumer WHERE id = halt.id AND xmin = halt.generation
            FOR NO KEY UPDATE SKIP LOCKED);
        IF FOUND THEN
            UPDATE acemq.consumer_position SET error = NULL WHERE consumer = halt.id;
        END IF;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._end_readable_stops IS
    'internal: ends the stops at messages that can now be read or passed over';

-- ---- the poll ----

-- A deploy gives the rows of a removed consumer to its successor, and _held_adopt() takes those with a
-- lane.  The others are for a consumer that was dropped and defined again.
CREATE OR REPLACE FUNCTION acemq._adopt_waiting(former uuid, awaits text) RETURNS void
    LANGUAGE plpgsql
AS $$
DECLARE
    heir uuid;
BEGIN
    SELECT c.id INTO heir
    FROM (SELECT r.consumer, r.run_as, r.queue FROM acemq.dead_letter r
          WHERE r.consumer_id = former AND r.awaits = $2 LIMIT 1) d
    JOIN acemq.consumer c ON c.name = d.consumer AND c.run_as = d.run_as AND c.queue = d.queue;
    IF FOUND THEN
        UPDATE acemq.dead_letter SET consumer_id = heir WHERE id = ANY (ARRAY(
            SELECT r.id FROM acemq.dead_letter r
            WHERE r.consumer_id = former AND r.awaits = $2 AND num_nonnulls(r.lane) = 0
            LIMIT 200 FOR UPDATE SKIP LOCKED));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._adopt_waiting IS
    'internal: gives some waiting rows of a dropped consumer to the one that has its name, role and queue';

-- The rows that await the same get a turn of several polls, with a page in each.  `turn` has the `id`
-- at which the next page begins.  An old snapshot keeps the released rows in the index, so a search
-- from the front could take longer than a poll may.  The result is null when the turn is over.
--
-- The receiver learns of freed keys by a new version of the consumer's row.  That also makes it drop
-- the rows that it has loaded, and fails the calls that acemq-relay has sent.  So only the first
-- and the last page of a turn announce them.
CREATE OR REPLACE FUNCTION acemq._release_next_page(
    c acemq.consumer, awaits text, turn jsonb, deadline timestamptz)
    RETURNS jsonb LANGUAGE plpgsql
AS $$
DECLARE
    most_pages constant integer := 20;
    pages constant integer := coalesce((turn -> 'pages')::integer, 0) + 1;
    has_news boolean := coalesce((turn -> 'has_news')::boolean, false);
    page record;
    is_last boolean;
BEGIN
    page := acemq._release_page(c, awaits, (turn -> 'id')::bigint, deadline);
    has_news := has_news OR page.has_freed_key;
    is_last := page.next_id IS NULL OR pages >= most_pages;
    IF has_news AND (pages = 1 OR is_last) THEN
        PERFORM acemq._announce_held_change(c.id), acemq._note_freed_key(c.id);
        has_news := false;
    END IF;
    RETURN CASE WHEN NOT is_last
                THEN jsonb_build_object('id', page.next_id, 'pages', pages, 'has_news', has_news) END;
END $$;
COMMENT ON FUNCTION acemq._release_next_page IS
    'internal: releases the next rows of a turn, and returns how that continues';

-- An error, such as that of a user's trigger on the outbox, must not keep the host from reading its
-- consumers.  It is logged unless it is the one that was `logged` last.
CREATE OR REPLACE FUNCTION acemq._try_next_page(
    consumer uuid, awaits text, turn jsonb, deadline timestamptz,
    INOUT logged text, OUT has_released boolean, OUT next_turn jsonb)
    LANGUAGE plpgsql
AS $$
DECLARE
    c acemq.consumer;
BEGIN
    has_released := false;
    SELECT * INTO c FROM acemq.consumer WHERE id = $1;
    IF NOT FOUND THEN
        PERFORM acemq._adopt_waiting(consumer, awaits);
    ELSIF c.stream_offset IS NULL AND NOT acemq._is_endpoint(c.handler)
          AND acemq._is_readable(c, awaits::jsonb) THEN
        SELECT * INTO c FROM acemq.consumer WHERE id = $1 FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            next_turn := acemq._release_next_page(c, awaits, turn, deadline);
            has_released := true;
        END IF;
    END IF;
EXCEPTION WHEN lock_not_available THEN
    RETURN;
WHEN OTHERS THEN
    IF SQLERRM IS DISTINCT FROM logged THEN
        RAISE LOG 'acemq: could not release the waiting messages of consumer "%": %', c.name, SQLERRM;
    END IF;
    logged := SQLERRM;
END $$;
COMMENT ON FUNCTION acemq._try_next_page IS
    'internal: _release_next_page(), if the rows can be read and their consumer is not locked';

-- This skips through the index from one awaited object to the next.  If time runs out, the next poll goes
-- on from there, so that each object has its turn however many there are.  `memo` has that place, an
-- unfinished turn, and the last logged error.
CREATE OR REPLACE FUNCTION acemq._release_in_turn(
    deadline timestamptz, INOUT memo jsonb, OUT has_more boolean)
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$
DECLARE
    before_all constant uuid := '00000000-0000-0000-0000-000000000000'::uuid;
    last_consumer uuid := coalesce((memo ->> 'consumer')::uuid, before_all);
    last_awaits text := coalesce(memo ->> 'awaits', '');
    must_wrap boolean := last_awaits <> '';
    turn jsonb := memo -> 'turn';
    logged text := memo ->> 'logged';
    tried record;
BEGIN
    has_more := false;
    LOOP
        IF turn IS NULL THEN
            SELECT consumer_id, awaits, jsonb_build_object('id', id)
            INTO last_consumer, last_awaits, turn FROM acemq.dead_letter
            WHERE awaits IS NOT NULL AND (consumer_id, awaits) > (last_consumer, last_awaits)
            ORDER BY consumer_id, awaits, id LIMIT 1;
        END IF;
        IF turn IS NOT NULL THEN
            tried := acemq._try_next_page(last_consumer, last_awaits, turn, deadline, logged);
            turn := tried.next_turn;
            logged := tried.logged;
            has_more := has_more OR tried.has_released;
            EXIT WHEN turn IS NOT NULL OR clock_timestamp() > deadline;
        ELSE
            EXIT WHEN NOT must_wrap;
            SELECT false, before_all, '' INTO must_wrap, last_consumer, last_awaits;
        END IF;
    END LOOP;
    memo := nullif(jsonb_strip_nulls(jsonb_build_object(
        'consumer', last_consumer, 'awaits', last_awaits, 'turn', turn, 'logged', logged)), '{}');
END $$;
COMMENT ON FUNCTION acemq._release_in_turn IS
    'internal: releases readable rows until the deadline, and tells whether more may follow';

-- The host serves all its consumers from the loop that calls this, so it works for 20 ms at most, and
-- waits for no lock on acemq.dead_letter.  A restore brings the rows before the schemas, and fences
-- the database.  The caller passes the `memo` of one poll to the next.
CREATE OR REPLACE FUNCTION acemq._poll_waiting(
    INOUT memo jsonb = NULL, OUT is_any_waiting boolean, OUT is_releasing boolean)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET lock_timeout = '10ms'
    SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off
AS $$
DECLARE
    has_stops boolean;
    has_rows boolean;
BEGIN
    is_releasing := false;
    has_stops := EXISTS (SELECT FROM acemq._awaiting_stops()) OR EXISTS (SELECT FROM acemq._needless_stops());
    IF has_stops AND NOT acemq._is_fenced() THEN
        PERFORM acemq._end_readable_stops();
    END IF;
    BEGIN
        LOCK acemq.dead_letter IN ACCESS SHARE MODE NOWAIT;
        -- A poll that has run out of time has seen rows, and an old snapshot makes this search slow.
        has_rows := jsonb_exists(memo, 'consumer');
        IF has_rows IS NOT TRUE THEN
            has_rows := EXISTS (SELECT FROM acemq.dead_letter WHERE awaits IS NOT NULL);
        END IF;
    EXCEPTION WHEN lock_not_available THEN
        has_rows := NULL;
    END;
    is_any_waiting := has_stops OR has_rows IS NOT FALSE;
    IF has_rows IS TRUE AND NOT acemq._is_fenced() THEN
        SELECT * INTO memo, is_releasing
        FROM acemq._release_in_turn(clock_timestamp() + interval '20 ms', memo);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._poll_waiting IS
    'internal: lets some messages go on that have become readable, and tells whether to call it again';
