-- For test_drain() and test_reply(): the outbox stands in for the broker's queues.
--
-- A message is marked as published while it is delivered, and deleted afterwards.  What would wait in a queue or in
-- the receiver is a copy for that queue, which is a row again.  test_held.sql has held keys.  The set tester may call the SECURITY DEFINER functions
-- directly.  So each refuses a database that relays, and they take the id of a row instead of a message to send.
--
-- Tests roll back, so the planner takes the tables for empty.  What runs for each message therefore
-- forbids sequential scans.  _test_drain() cannot do so for all, because handlers would inherit it.

CREATE OR REPLACE FUNCTION acemq._test_on_outbox(statement text, arguments jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM acemq._on_outbox(statement || ' RETURNING id', arguments) AS (id bigint);
END $$;
COMMENT ON FUNCTION acemq._test_on_outbox IS 'internal: writes the outbox as its owner';

-- Time moves forward by moving everything that waits into the past.  Returns the new present.
CREATE OR REPLACE FUNCTION acemq._test_advance(advance interval) RETURNS timestamptz
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    seconds float8 := extract(epoch FROM advance);
    shift interval;
    present timestamptz;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain'), acemq._require('advance', advance);
    IF seconds NOT BETWEEN 0 AND 36525 * 86400.0 THEN
        PERFORM acemq._refuse('22023', 'advance', 'is out of range', 'Pass an interval between 0 and 100 years.');
    END IF;
    -- A saga's month has 30 days, and that of schedule_in() follows the calendar.  Both are to be over.
    seconds := greatest(seconds, extract(epoch FROM now() + advance - now()));
    shift := make_interval(secs => seconds);
    IF seconds > 0 THEN
        PERFORM acemq._test_on_outbox(
            'UPDATE acemq.outbox SET created_at = created_at - shift, not_before = not_before - shift, '
            'ladder_due_at = ladder_due_at - shift FROM make_interval(secs => $1::float8) shift', to_jsonb(seconds));
        UPDATE acemq.saga_run SET waits_until = waits_until - shift, retry_at = retry_at - shift
        WHERE state IN ('running', 'compensating');
        UPDATE acemq.dead_letter SET received_at = received_at - shift, due_at = due_at - shift WHERE lane IS NOT NULL;
    END IF;
    PERFORM acemq._saga_try_due(substr(name, 6), queue, NULL) FROM acemq.consumer WHERE mode = 'saga';
    PERFORM acemq._state_adopt(warns => false); -- a test database is often a copy of a template
    PERFORM acemq._end_readable_stops();
    PERFORM acemq._release_readable(c) FROM acemq.consumer c WHERE NOT acemq._is_endpoint(handler);
    present := clock_timestamp();
    PERFORM acemq._test_release_all(present);
    RETURN present;
END $$;
COMMENT ON FUNCTION acemq._test_advance IS 'internal: lets time pass for scheduled messages, held messages and saga runs';

-- Time stands still during a drain, so that its result does not depend on how long the handlers take.
-- What a stopped consumer has returned is at the head of its queue.
CREATE OR REPLACE FUNCTION acemq._test_due(present timestamptz, after_id bigint, timers boolean) RETURNS bigint[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    RETURN (SELECT ids FROM acemq._on_outbox($q$
        SELECT ARRAY(
            SELECT id FROM acemq.outbox, LATERAL (SELECT greatest(not_before, ladder_due_at)) AS d (due_at)
            WHERE id > ($1 ->> 1)::bigint AND published_at IS NULL AND retired_at IS NULL
              AND CASE WHEN ($1 ->> 2)::boolean THEN due_at > created_at AND due_at <= ($1 ->> 0)::timestamptz
                       ELSE due_at IS NULL OR due_at <= created_at END
            ORDER BY CASE WHEN due_at > created_at THEN due_at END,
                     (ordering_key LIKE 'acemq.test % returned') IS NOT TRUE, id)
        $q$, jsonb_build_array(present, after_id, timers)) AS (ids bigint[]));
END $$;
COMMENT ON FUNCTION acemq._test_due IS 'internal: the rows that had no delay, or else those whose delay is over, in order';

-- As core/message/copy.c.
CREATE OR REPLACE FUNCTION acemq._test_copy_properties(row_id bigint, attempt integer, more_headers jsonb = '{}') RETURNS bytea
    LANGUAGE plpgsql
AS $$
DECLARE
    original constant record := acemq._test_read(row_id, NULL, false);
    headers constant jsonb := jsonb_strip_nulls(jsonb_build_object(
        'x-acemq-original-exchange', (original.message).exchange, 'x-acemq-original-routing-key', (original.message).routing_key)
        || more_headers);
BEGIN
    RETURN coalesce(acemq._amqp_edit_headers(
        original.properties, '{CC, BCC, x-acemq-attempt}'::text[] || ARRAY(SELECT jsonb_object_keys(headers)),
        acemq._amqp_header('x-acemq-attempt', 'I', int4send(attempt))
        || (SELECT string_agg(acemq._amqp_header(key, 'S', convert_to(value, 'UTF8')), '') FROM jsonb_each_text(headers))),
        original.properties);
END $$;
COMMENT ON FUNCTION acemq._test_copy_properties IS 'internal: the encoded properties of a retry or dead letter of a row';

CREATE OR REPLACE FUNCTION acemq._test_body(row_id bigint) RETURNS bytea LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT body FROM acemq._on_outbox('SELECT body FROM acemq.outbox WHERE id = $1::bigint',
                                              to_jsonb(row_id)) AS (body bytea));
END $$;
COMMENT ON FUNCTION acemq._test_body IS 'internal: the body of a row, as it would be on the wire';

-- give_up_after counts from this time, so a copy keeps it as its created_at.
CREATE OR REPLACE FUNCTION acemq._test_first_due(row_id bigint) RETURNS timestamptz LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT at FROM acemq._on_outbox($q$
        SELECT CASE WHEN content_type = '' AND mandatory IS NULL THEN created_at ELSE greatest(created_at, not_before, ladder_due_at) END
        FROM acemq.outbox WHERE id = $1::bigint
        $q$, to_jsonb(row_id)) AS (at timestamptz));
END $$;
COMMENT ON FUNCTION acemq._test_first_due IS 'internal: when the message in a row first fell due';

CREATE OR REPLACE FUNCTION acemq._test_add_copy(row_id bigint, queue text, properties bytea, due_at timestamptz, lane text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._test_on_outbox($q$
        INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, body, properties, created_at, not_before, ordering_key)
        SELECT message_id, '', $1 ->> 1, '', body, decode($1 ->> 2, 'hex'), ($1 ->> 3)::timestamptz, ($1 ->> 4)::timestamptz, $1 ->> 5
        FROM acemq.outbox WHERE id = ($1 ->> 0)::bigint
        $q$, jsonb_build_array(row_id, queue, encode(properties, 'hex'), acemq._test_first_due(row_id), due_at, lane));
END $$;
COMMENT ON FUNCTION acemq._test_add_copy IS 'internal: adds a copy of a row for one queue';

-- A queue gives a message to one of its consumers, and a stream to all.  A lane names the consumer that holds a copy.
CREATE OR REPLACE FUNCTION acemq._test_take(row_id bigint) RETURNS SETOF acemq.consumer
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    o record;
    m acemq.message;
    routed text[];
    reached acemq.consumer[];
    is_delivered boolean;
    is_taken boolean;
    holder uuid;
    c acemq.consumer;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    SELECT * INTO o FROM acemq._on_outbox(
        'SELECT exchange, routing_key, ordering_key FROM acemq.outbox WHERE id = $1::bigint AND published_at IS NULL FOR UPDATE',
        to_jsonb(row_id)) AS (exchange text, routing_key text, lane text);
    IF NOT FOUND THEN
        RETURN;
    END IF;
    IF acemq._test_is_held(o.lane) THEN
        holder := (acemq._test_stands_for(row_id)).consumer;
    END IF;
    m := (acemq._test_read(row_id, NULL, false)).message;
    routed := acemq._routed_queues(o.exchange, o.routing_key, m.headers);
    reached := ARRAY(
        SELECT DISTINCT ON (t.queue, CASE WHEN t.stream_offset IS NOT NULL THEN t.name END) t
        FROM acemq.consumer t
        WHERE (t.queue || t.moving_from) && routed AND NOT acemq._is_endpoint(t.handler) AND t.id = coalesce(holder, t.id)
          AND (t.stream_offset IS NULL OR coalesce(substring(o.lane FROM '^acemq[.]test ([^ ]+)') = t.id::text, true))
        ORDER BY t.queue, CASE WHEN t.stream_offset IS NOT NULL THEN t.name END,
                 t.paused OR t.stopped IS NOT NULL, t.name);
    is_delivered := EXISTS (SELECT FROM unnest(reached) WHERE NOT paused AND stopped IS NULL);
    -- A stopped consumer gets copies of all its messages, or those without one would overtake the others.
    is_taken := is_delivered
        OR NOT acemq._test_is_held(o.lane) AND EXISTS (SELECT FROM unnest(reached) WHERE stopped IS NOT NULL);

    -- For test_queue(); _test_hold() adds the message.  A row that an earlier drain has left in the outbox
    -- keeps its place.  The id of one that it has taken recurs if a test library has restarted the sequence.
    INSERT INTO acemq.test_arrival AS a (row_id, queues, place)
    SELECT row_id, CASE WHEN is_taken THEN routed ELSE '{}' END,
           (SELECT coalesce(max(place), 0) + 1 FROM acemq.test_arrival)
    WHERE NOT acemq._test_is_held(o.lane)
    ON CONFLICT ON CONSTRAINT test_arrival_pkey DO UPDATE
    SET queues = excluded.queues, place = CASE WHEN a.queues = '{}' THEN a.place ELSE excluded.place END
    WHERE is_taken OR a.queues <> '{}';
    IF NOT is_taken THEN
        PERFORM acemq._test_withdraw(row_id) WHERE holder IS NOT NULL;
        RETURN;
    END IF;

    -- Its id is free again, as it is after sending.
    PERFORM acemq._test_on_outbox('UPDATE acemq.outbox SET published_at = now(), caller_id = false WHERE id = $1::bigint',
                                  to_jsonb(row_id));
    FOREACH c IN ARRAY reached LOOP
        IF c.paused OR c.stopped IS NOT NULL THEN
            PERFORM acemq._test_add_copy(row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt), NULL,
                                         'acemq.test ' || c.id || ' paused');
        ELSE
            RETURN NEXT c;
        END IF;
    END LOOP;
    PERFORM acemq._test_remove(row_id) WHERE NOT is_delivered;
END $$;
COMMENT ON FUNCTION acemq._test_take IS 'internal: the consumers that a row reaches; if there are any, it counts as published';

CREATE OR REPLACE FUNCTION acemq._test_remove(row_id bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    held record;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    held := acemq._test_stands_for(row_id);
    PERFORM acemq._test_withdraw(row_id);
    IF held.id IS NOT NULL THEN
        DELETE FROM acemq.dead_letter WHERE id = held.id AND (kind = 'held') IS TRUE;
        PERFORM acemq._test_release(held.consumer, held.lane, NULL);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_remove IS 'internal: deletes a row that has been delivered or answered, and the held row that it stands for';

-- As core/verdict/reply.c.  Other clients than AceMQ's ignore the header, and so get the error in the body too.
CREATE OR REPLACE FUNCTION acemq._test_add_reply(row_id bigint, body bytea, content_type text, error text) RETURNS void
    LANGUAGE plpgsql
AS $$
DECLARE
    request constant record := acemq._test_read(row_id, NULL, false);
    m constant acemq.message := request.message;
BEGIN
    IF body IS NULL THEN
        content_type := 'application/json';
        body := convert_to(CASE WHEN error IS NULL OR position('x-acemq-id' IN request.properties) > 0 THEN 'null'
                                ELSE jsonb_build_object('error', error, 'err', error)::text END, 'UTF8');
    END IF;
    PERFORM acemq.outbox_add_bytes('', m.reply_to, body, type => m.type, content_type => content_type,
        correlation_id => m.correlation_id, causation_id => m.id, headers => jsonb_strip_nulls(jsonb_build_object(
            'acemq-is-reply', 'true',
            'acemq-error', error, 'traceparent', m.headers -> 'traceparent', 'tracestate', m.headers -> 'tracestate')));
END $$;
COMMENT ON FUNCTION acemq._test_add_reply IS 'internal: adds the reply to the request in a row';
