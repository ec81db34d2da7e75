-- acemq.test_queue(): which messages have reached a queue in an application's test.
--
-- A message that reaches no SQL consumer stays in the outbox, and is routed when the test asks.
-- A drain deletes the others, so it records them in acemq.test_arrival, with the order of both kinds.
-- What no drain has seen comes last, in the order in which a drain would take it.

-- Such a copy stands for a message that has arrived before, and waits for its consumer.
CREATE OR REPLACE FUNCTION acemq._test_is_held(lane text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT starts_with(lane, 'acemq.test ') IS TRUE
$$;
COMMENT ON FUNCTION acemq._test_is_held IS
    'internal: whether a lane has the copies that a drain keeps for a paused or ordered consumer';

CREATE OR REPLACE FUNCTION acemq._test_arrivals(queue text)
RETURNS TABLE (row_id bigint, message acemq.message)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
#variable_conflict use_variable
DECLARE
    present constant timestamptz := clock_timestamp();
    due bigint[];
BEGIN
    PERFORM acemq._refuse_if_relaying('test_queue'), acemq._require('queue', queue);
    -- With a misspelt name, a test that expects no message would always pass.
    IF NOT EXISTS (
        SELECT FROM (SELECT name FROM acemq.declaration WHERE kind = 'queue'
                     UNION ALL
                     SELECT definition ->> 'queue' FROM acemq.declaration
                     WHERE definition @> '{"bound": true}'
                     UNION ALL
                     SELECT unnest(c.moving_from || c.queue) FROM acemq.consumer c) known
        WHERE queue IN (name, name || '.dlq', name || '.parked'))
    THEN
        RAISE undefined_object USING MESSAGE = format('queue "%s" is not declared', queue),
            HINT = 'Name a queue that this database declares, binds or consumes.';
    END IF;

    due := acemq._test_due(present, 0, false) || acemq._test_due(present, 0, true);
    RETURN QUERY
    SELECT arrived.row_id, arrived.message FROM (
        SELECT a.row_id, a.message, a.place, NULL::timestamptz AS due_at
        FROM acemq.test_arrival a WHERE queue = ANY (a.queues)
        UNION ALL
        SELECT o.id, NULL, a.place, o.due_at
        FROM acemq._on_outbox($q$
                 SELECT id, exchange, routing_key, ordering_key,
                        nullif(greatest(not_before, ladder_due_at, created_at), created_at)
                 FROM acemq.outbox WHERE id = ANY (ARRAY(SELECT jsonb_array_elements($1)::bigint))
                 $q$, to_jsonb(due)) AS o (id bigint, exchange text, routing_key text, lane text, due_at timestamptz)
             LEFT JOIN acemq.test_arrival a ON a.row_id = o.id AND a.queues = '{}',
             acemq._test_read(o.id, NULL, false) r
        WHERE NOT acemq._test_is_held(o.lane)
          AND queue = ANY (acemq._routed_queues(o.exchange, o.routing_key, (r.message).headers))) arrived
    ORDER BY arrived.place NULLS LAST, arrived.due_at NULLS FIRST, arrived.row_id;
END $$;
COMMENT ON FUNCTION acemq._test_arrivals IS
    'internal: the rows that have reached a queue, in order, with the message if a drain has taken the row';

-- Not SECURITY DEFINER, because reading a claim-checked payload can run users' code.
CREATE OR REPLACE FUNCTION acemq.test_queue(queue text) RETURNS SETOF acemq.message
    LANGUAGE plpgsql ROWS 10 SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    arrival record;
    m acemq.message;
BEGIN
    FOR arrival IN SELECT * FROM acemq._test_arrivals(queue COLLATE "default") LOOP
        m := coalesce(arrival.message, (acemq._test_read(arrival.row_id, queue, true)).message);
        m.queue := queue;
        RETURN NEXT m;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq.test_queue IS
    'returns the due messages that your bindings route to a queue, in the order of their arrival, including those that test_drain() has delivered';
