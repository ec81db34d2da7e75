-- Bindings that are declared for one queue and meant for another.  consumer_move.sql explains why.

CREATE OR REPLACE FUNCTION acemq._without_stand_ins(definition jsonb) RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN NOT jsonb_exists(definition, 'meant_for') THEN definition
                WHEN jsonb_exists(definition, 'queue')
                THEN definition - 'meant_for' || jsonb_build_object('queue', definition -> 'meant_for') END
$$;
COMMENT ON FUNCTION acemq._without_stand_ins IS 'internal: a declaration as it would be without stand-ins; null for a stand-in itself';

CREATE OR REPLACE FUNCTION acemq._is_bound(queue text) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT EXISTS (SELECT FROM acemq.declaration WHERE kind = 'binding' AND definition ->> 'queue' = queue AND definition -> 'bound' = 'true')
$$;
COMMENT ON FUNCTION acemq._is_bound IS 'internal: whether a binding is declared for the queue';

CREATE OR REPLACE FUNCTION acemq._rebind(binding acemq.declaration, queue text, meant_for text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    old constant jsonb := binding.definition - 'meant_for';
    new constant jsonb := old || jsonb_strip_nulls(jsonb_build_object('queue', queue, 'meant_for', meant_for));
BEGIN
    PERFORM acemq._store_declaration('binding', binding.name, old || '{"bound": false}'),
            acemq._store_declaration('binding', acemq._binding_name(new), new);
    UPDATE acemq.declaration SET deploy = binding.deploy WHERE kind = 'binding' AND name = acemq._binding_name(new);
END
$$;
COMMENT ON FUNCTION acemq._rebind IS 'internal: replaces a binding by the same one for another queue';

-- Whoever changes bindings calls this before, and _make_stand_ins() afterwards.  No other transaction sees the time between.
CREATE OR REPLACE FUNCTION acemq._undo_stand_ins() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM FROM acemq.consumer WHERE queue = ANY (moving_from) ORDER BY name FOR UPDATE;
    PERFORM acemq._rebind(d, definition ->> 'meant_for', NULL)
    FROM acemq.declaration d WHERE kind = 'binding' AND jsonb_exists(definition, 'meant_for');
    DELETE FROM acemq.declaration WHERE kind = 'queue' AND jsonb_exists(definition, 'meant_for');
END
$$;
COMMENT ON FUNCTION acemq._undo_stand_ins IS 'internal: gives all bindings back to the queues that they are meant for';

CREATE OR REPLACE FUNCTION acemq._make_stand_ins() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    wanted text;
    stand_in text;
BEGIN
    FOR wanted, stand_in IN
        SELECT queue, moving_from[cardinality(moving_from)] FROM acemq.consumer WHERE queue = ANY (moving_from)
        ORDER BY name FOR UPDATE
    LOOP
        CONTINUE WHEN stand_in = wanted OR acemq._is_bound(stand_in) OR EXISTS (SELECT FROM acemq.consumer WHERE queue = stand_in);
        PERFORM acemq._rebind(d, stand_in, wanted)
        FROM acemq.declaration d WHERE kind = 'binding' AND definition @> jsonb_build_object('queue', wanted, 'bound', true);
        -- The rollback has undeclared it, perhaps before the broker had it.
        INSERT INTO acemq.declaration (kind, name, definition)
        SELECT 'queue', name, definition || jsonb_build_object('meant_for', wanted) FROM acemq.former_queue WHERE name = stand_in
        ON CONFLICT DO NOTHING;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._make_stand_ins IS 'internal: keeps new messages out of the queues that consumers are moving back to';
