-- Topology: declarations are rows, which the worker applies after the commit, and again from time to time.

CREATE OR REPLACE VIEW acemq.topology AS
SELECT d.kind, d.name, d.definition,
       CASE WHEN r.revision IS NULL THEN 'pending' WHEN r.error IS NULL THEN 'applied' ELSE 'refused' END AS state,
       r.error
FROM acemq.declaration d LEFT JOIN acemq.declaration_result r ON r.revision = d.revision;
COMMENT ON VIEW acemq.topology IS 'declared exchanges, queues and bindings, and whether the broker has them';
COMMENT ON COLUMN acemq.topology.kind IS 'exchange, queue (streams too) or binding';
COMMENT ON COLUMN acemq.topology.name IS 'as undeclare() takes it';
COMMENT ON COLUMN acemq.topology.definition IS 'the declared values';
COMMENT ON COLUMN acemq.topology.state IS 'pending, applied or refused';
COMMENT ON COLUMN acemq.topology.error IS 'the broker''s reason for refusing it';

CREATE OR REPLACE FUNCTION acemq._check_choice(argument text, value text, VARIADIC choices text[])
RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF value IS NULL OR value COLLATE "C" <> ALL (choices) THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('unrecognized value for argument "%s": "%s"', argument, value),
                  HINT = format('Valid values: "%s".', array_to_string(choices, '", "'));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_choice IS 'internal: raises an error unless the value is one of the choices';

CREATE OR REPLACE FUNCTION acemq._store_declaration(kind text, name text, definition jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    spellings constant text[] := CASE kind WHEN 'binding' THEN acemq._other_spellings(definition, definition @> '{"bound": false}') END;
BEGIN
    -- The broker must not get both a bind and an unbind for what is one binding to it.
    IF spellings <> '{}' THEN
        DELETE FROM acemq.declaration d WHERE d.kind = 'binding' AND d.name = ANY (spellings);
    END IF;
    INSERT INTO acemq.declaration AS d (kind, name, definition) VALUES (kind, name, definition)
    ON CONFLICT ON CONSTRAINT declaration_pkey
    DO UPDATE SET definition = excluded.definition, revision = excluded.revision, changed_in = excluded.changed_in,
                  deploy = CASE WHEN NOT excluded.definition @> '{"bound": false}' THEN d.deploy END;
END $$;
COMMENT ON FUNCTION acemq._store_declaration IS 'internal: writes a declaration, so that the broker gets it';

CREATE OR REPLACE FUNCTION acemq._declare(kind text, name text, definition jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._check_arguments(definition -> 'arguments'), acemq._deploy_note(kind, name);
    -- Repeating a declaration takes no row lock.  Compared as text, because 1 and 1.0 differ in AMQP.
    PERFORM FROM acemq.declaration d
    WHERE d.kind = _declare.kind AND d.name = _declare.name AND d.definition::text = _declare.definition::text;
    IF FOUND THEN
        PERFORM acemq._note_repeat(kind, name, definition);
    ELSE
        PERFORM acemq._store_declaration(kind, name, definition);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._declare IS 'internal: adds or replaces a declaration';

CREATE OR REPLACE FUNCTION acemq.declare_exchange(name text, type text = 'topic', arguments jsonb = NULL, unroutable text = 'retry')
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    type := lower(coalesce(type, 'topic') COLLATE "C");
    unroutable := lower(coalesce(unroutable, 'retry') COLLATE "C");
    PERFORM acemq._check_broker_name('name', name), acemq._check_choice('unroutable', unroutable, 'retry', 'drop');
    -- Only the broker knows which types its plugins add.
    IF type COLLATE "C" LIKE 'x-%' THEN
        PERFORM acemq._check_broker_name('type', type);
    ELSE
        PERFORM acemq._check_choice('type', type, 'topic', 'direct', 'fanout', 'headers', 'x-...');
    END IF;
    PERFORM acemq._declare('exchange', name COLLATE "default",
        jsonb_build_object('type', type, 'unroutable', unroutable, 'arguments', coalesce(arguments, '{}')));
END $$;
COMMENT ON FUNCTION acemq.declare_exchange IS 'declares a durable exchange when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.declare_queue(name text, type text = 'quorum', dead_letter boolean = true, arguments jsonb = NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    old_limit constant jsonb := (SELECT d.definition #> '{arguments, x-delivery-limit}'
                                 FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = $1 COLLATE "C");
BEGIN
    type := lower(coalesce(type, 'quorum') COLLATE "C");
    dead_letter := coalesce(dead_letter, true);
    PERFORM acemq._check_broker_name('name', name, max_bytes => CASE WHEN dead_letter THEN 251 ELSE 255 END),
            acemq._check_choice('type', type, 'quorum', 'classic'), acemq._check_arguments(arguments);
    IF arguments ->> 'x-queue-type' <> type COLLATE "C" THEN
        RAISE invalid_parameter_value USING MESSAGE = '"x-queue-type" in argument "arguments" conflicts with argument "type"',
            HINT = 'Choose the type with argument "type", or call acemq.declare_stream().';
    END IF;
    arguments := coalesce(arguments, '{}') || jsonb_build_object('x-queue-type', type);
    IF dead_letter THEN
        IF jsonb_exists_any(arguments, '{x-dead-letter-exchange,x-dead-letter-routing-key}') THEN
            RAISE invalid_parameter_value USING MESSAGE = 'argument "arguments" conflicts with argument "dead_letter"',
                HINT = 'Pass dead_letter => false to use your own dead-letter exchange.';
        END IF;
        arguments := arguments
            || jsonb_build_object('x-dead-letter-exchange', 'acemq.dlx', 'x-dead-letter-routing-key', name || '.dlq');
    END IF;
    PERFORM acemq._declare('queue', name COLLATE "default",
        jsonb_build_object('type', type, 'dead_letter', dead_letter, 'arguments', arguments));
    IF arguments -> 'x-delivery-limit' IS DISTINCT FROM old_limit THEN
        PERFORM acemq._warn_of_delivery_limit(name COLLATE "default");
    END IF;
END $$;
COMMENT ON FUNCTION acemq.declare_queue IS
    'declares a durable queue, by default with a dead-letter queue, when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.declare_stream(name text, max_age interval = NULL, max_bytes bigint = NULL, segment_bytes bigint = NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    seconds bigint;
BEGIN
    PERFORM acemq._check_broker_name('name', name);
    IF max_age NOT BETWEEN '1 second' AND '100 years' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "max_age" is out of range',
            HINT = 'Pass 1 second to 100 years, or NULL for no limit.';
    ELSIF max_bytes <= 0 OR segment_bytes <= 0 THEN
        RAISE invalid_parameter_value USING HINT = 'Pass NULL for the broker''s default.', MESSAGE =
            format('argument "%s" must be positive', CASE WHEN max_bytes <= 0 THEN 'max_bytes' ELSE 'segment_bytes' END);
    END IF;
    seconds := ceil(extract(epoch FROM max_age));
    PERFORM acemq._declare('queue', name COLLATE "default", jsonb_build_object('type', 'stream', 'arguments', jsonb_strip_nulls(
        jsonb_build_object(
            'x-queue-type', 'stream', 'x-max-length-bytes', max_bytes, 'x-stream-max-segment-size-bytes', segment_bytes,
            -- The broker compares the text, so it has to be the one that the AceMQ libraries write.
            'x-max-age', CASE WHEN seconds % 86400 = 0 THEN seconds / 86400 || 'D'
                              WHEN seconds % 3600 = 0 THEN seconds / 3600 || 'h'
                              WHEN seconds % 60 = 0 THEN seconds / 60 || 'm'
                              ELSE seconds || 's' END))));
END $$;
COMMENT ON FUNCTION acemq.declare_stream IS 'declares a stream when this transaction commits';

-- A stored key, so it must not depend on the server's keywords as quote_ident() does.
CREATE OR REPLACE FUNCTION acemq._binding_name(definition jsonb) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN format(CASE WHEN jsonb_exists(definition, 'queue') THEN '%s -> %s (%s)' ELSE '%s => %s (%s)' END,
                  replace(definition ->> 'exchange', ' ', '  '),
                  replace(coalesce(definition ->> 'queue', definition ->> 'destination'), ' ', '  '), definition ->> 'routing_key')
        || CASE WHEN definition -> 'arguments' = '{}' THEN ''
                ELSE ' ' || left(encode(sha256(convert_to((definition -> 'arguments')::text, 'UTF8')), 'hex'), 16) END;
END $$;
COMMENT ON FUNCTION acemq._binding_name IS 'internal: the name of a binding''s declaration';

-- A null argument is not sent, and 1.5 is sent as 1.50 is.  But 1 and 1.0 have different types, although jsonb calls them equal.
CREATE OR REPLACE FUNCTION acemq._binding_as_sent(definition jsonb) RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT jsonb_build_array(definition -> 'routing_key', sent, regexp_replace(sent::text, '[.][0-9]+', '.', 'g'))
    FROM (SELECT jsonb_object_agg(key, value) FROM jsonb_each(definition -> 'arguments') WHERE value <> 'null') AS s (sent)
$$;
COMMENT ON FUNCTION acemq._binding_as_sent IS 'internal: equal for the keys and arguments of bindings that the broker cannot tell apart';

-- Their names differ only in the hash at the end.
CREATE OR REPLACE FUNCTION acemq._other_spellings(binding jsonb, bound boolean) RETURNS text[]
LANGUAGE plpgsql STABLE SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
    own_name constant text := acemq._binding_name(binding);
    stem constant text := acemq._binding_name(binding || '{"arguments": {}}');
BEGIN
    RETURN ARRAY(SELECT name FROM acemq.declaration
                 WHERE kind = 'binding' AND name >= stem AND name < stem || '!' AND name <> own_name
                   AND definition -> 'bound' = to_jsonb(bound) AND acemq._binding_as_sent(definition) = acemq._binding_as_sent(binding));
END $$;
COMMENT ON FUNCTION acemq._other_spellings IS 'internal: the other binds, or unbinds, that are the same binding to the broker';

-- An unbind that stays in a file runs in every deploy, also after another service has made that binding.
CREATE OR REPLACE FUNCTION acemq._warn_of_foreign_unbind(name text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    this constant acemq.deploy := acemq._open_deploy();
BEGIN
    IF this.name IS NULL OR this.is_ending THEN
        RETURN;
    END IF;
    PERFORM acemq._warn(format('the file unbinds "%s", which deploy "%s" binds', $1, min(deploy)),
                        'If the unbind is left from an earlier release, delete it.  Otherwise remove the '
                        'binding from that deploy''s file first.')
    FROM (SELECT d.deploy FROM acemq.declaration d WHERE d.kind = 'binding' AND d.name = $1
          UNION ALL
          SELECT c.deploy FROM acemq.deploy_claim c JOIN acemq.declaration d USING (kind, name)
          WHERE c.kind = 'binding' AND c.name = $1 AND d.deploy IS NOT NULL) binders
    WHERE deploy <> this.name HAVING count(*) > 0;
END $$;
COMMENT ON FUNCTION acemq._warn_of_foreign_unbind IS 'internal: warns if a file removes a binding of another deploy';

CREATE OR REPLACE FUNCTION acemq._declare_binding(
    target text, source text, routing_key text, arguments jsonb, bound boolean, to_exchange boolean
) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target_field constant text := CASE WHEN to_exchange THEN 'destination' ELSE 'queue' END;
    binding constant jsonb := jsonb_build_object(target_field, target, 'exchange', source, 'bound', bound,
                                                 'routing_key', coalesce(routing_key, ''), 'arguments', coalesce(arguments, '{}'));
    -- See consumer_move.sql.  A deploy does this once for all its calls.
    has_stand_in constant boolean := (acemq._open_deploy()).name IS NULL
        AND EXISTS (SELECT FROM acemq.consumer WHERE queue = ANY (moving_from) AND target COLLATE "C" = ANY (moving_from));
BEGIN
    PERFORM acemq._check_broker_name(target_field, target),
            acemq._check_broker_name(CASE WHEN to_exchange THEN 'source' ELSE 'exchange' END, source),
            acemq._check_broker_name('routing_key', coalesce(routing_key, ''), may_be_empty => true);
    IF (acemq._open_deploy()).is_ending AND acemq._other_spellings(binding, bound => true) <> '{}' THEN
        -- The deploy omits only one spelling of a binding that is still wanted.
        DELETE FROM acemq.declaration WHERE kind = 'binding' AND name = acemq._binding_name(binding);
        RETURN;
    END IF;
    PERFORM acemq._warn_of_foreign_unbind(acemq._binding_name(binding)) WHERE NOT bound;
    PERFORM acemq._undo_stand_ins() WHERE has_stand_in;
    PERFORM acemq._declare('binding', acemq._binding_name(binding), binding);
    PERFORM acemq._make_stand_ins() WHERE has_stand_in;
END $$;
COMMENT ON FUNCTION acemq._declare_binding IS 'internal: records that a binding is to be added or removed';

CREATE OR REPLACE FUNCTION acemq.bind(queue text, exchange text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, true, to_exchange => false)';
COMMENT ON FUNCTION acemq.bind IS 'binds a queue to an exchange when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.unbind(queue text, exchange text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, false, to_exchange => false)';
COMMENT ON FUNCTION acemq.unbind IS 'removes a binding, in the broker too, when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.bind_exchange(destination text, source text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(destination, source, routing_key, arguments, true, to_exchange => true)';
COMMENT ON FUNCTION acemq.bind_exchange IS 'binds an exchange to another when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(destination, source, routing_key, arguments, false, to_exchange => true)';
COMMENT ON FUNCTION acemq.unbind_exchange IS
    'removes a binding between exchanges, in the broker too, when this transaction commits';

-- The doctor goes on watching a queue that is undeclared, until it is undeclared again or has left the broker.
CREATE OR REPLACE FUNCTION acemq._note_former_queue(queue text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM acemq.former_queue WHERE name = ANY (ARRAY(
        SELECT name FROM acemq.former_queue
        WHERE name = queue OR since < now() - interval '1 day' AND EXISTS (SELECT FROM acemq._queue_depths())
                              AND name NOT IN (SELECT name FROM acemq._queue_depths())
        FOR UPDATE SKIP LOCKED));
    -- A saga's queue is left with nothing but late replies and timeouts, or belongs to the original of this database.
    -- The keys in a view's queue are of no use to anybody else.
    INSERT INTO acemq.former_queue (name, definition, by_deploy)
    SELECT name, definition - 'meant_for', (acemq._open_deploy()).is_ending IS TRUE
    FROM acemq.declaration WHERE kind = 'queue' AND name = queue AND name !~ '^acemq[.](saga|state)[.]'
    ON CONFLICT DO NOTHING;
END $$;
COMMENT ON FUNCTION acemq._note_former_queue IS 'internal: updates acemq.former_queue for a queue that is about to be undeclared';

CREATE OR REPLACE FUNCTION acemq.undeclare(kind text, name text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    kind := lower(kind COLLATE "C");
    PERFORM acemq._check_choice('kind', kind, 'exchange', 'queue', 'stream', 'binding'),
            acemq._check_broker_name('name', name, max_bytes => 2000);
    kind := replace(kind COLLATE "C", 'stream', 'queue');
    PERFORM acemq._note_former_queue(name COLLATE "default") WHERE kind COLLATE "C" = 'queue';
    -- Waits for whoever is replacing the declaration, so that the next statement sees the new row.
    PERFORM FROM acemq.declaration d WHERE d.kind = undeclare.kind COLLATE "C" AND d.name = undeclare.name COLLATE "C" FOR UPDATE;
    -- The bindings that deploy_end() has not removed itself are still wanted, or belong to somebody else.
    IF (acemq._open_deploy()).is_ending THEN
        DELETE FROM acemq.declaration d WHERE d.kind = undeclare.kind COLLATE "C" AND d.name = undeclare.name COLLATE "C";
        RETURN FOUND;
    END IF;
    -- An unbind that is still pending stays, because the broker keeps the queue and the exchange.
    DELETE FROM acemq.declaration d
    WHERE d.kind = undeclare.kind COLLATE "C" AND d.name = undeclare.name COLLATE "C"
       OR acemq._without_stand_ins(d.definition) @> jsonb_build_object(undeclare.kind, undeclare.name, 'bound', true)
       OR undeclare.kind COLLATE "C" = 'exchange' AND d.definition @> jsonb_build_object('destination', undeclare.name, 'bound', true);
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.undeclare IS 'forgets a declaration and its bindings, without deleting anything in the broker';
