-- Routing slips and pipelines.  Consumers in mode "step" follow them: see src/slip/.

CREATE OR REPLACE FUNCTION acemq._check_step(valid boolean, step text, problem text, hint text) RETURNS void
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF valid IS NOT TRUE THEN
        RAISE invalid_parameter_value
            USING MESSAGE = concat_ws(': ', 'invalid argument "steps"', step, problem), HINT = hint;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_step IS 'internal: raises an error about a step unless the condition holds';

CREATE OR REPLACE FUNCTION acemq._numbered_steps(steps jsonb) RETURNS TABLE (label text, step jsonb) LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(steps) = 'array' AND steps -> 0 IS NOT NULL AND steps -> 100 IS NULL, NULL,
                              'must be an array of 1 to 100 steps', 'List the steps in the order in which they run.');
    RETURN QUERY SELECT concat('step ', n, ' ("' || acemq._shortened(s ->> 'name', 60) || '")'), s
                 FROM jsonb_array_elements(steps) WITH ORDINALITY AS e (s, n);
END $$;
COMMENT ON FUNCTION acemq._numbered_steps IS 'internal: the elements of a step list, with their names for errors';

CREATE OR REPLACE FUNCTION acemq._check_fields(label text, object jsonb, VARIADIC fields text[]) RETURNS void
LANGUAGE plpgsql STABLE AS $$
DECLARE
    hint constant text := format('Its fields are "%s".', array_to_string(fields, '", "'));
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(object) = 'object', label, 'must be an object', hint);
    PERFORM acemq._check_step(false, label, format('unknown field "%s"', f), hint) FROM jsonb_object_keys(object - fields) f;
END $$;
COMMENT ON FUNCTION acemq._check_fields IS 'internal: raises an error unless a step is an object with known fields';

CREATE OR REPLACE FUNCTION acemq._check_destination(label text, destination jsonb) RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM acemq._check_step(false, label, format('field "%s" must be a string of at most 255 bytes', key),
                              'Write it in double quotes.')
    FROM jsonb_each(jsonb_strip_nulls(destination))
    WHERE jsonb_typeof(value) <> 'string' OR octet_length(convert_to(value #>> '{}', 'UTF8')) > 255;
    PERFORM acemq._check_step(concat(destination ->> 'exchange', destination ->> 'routing_key') <> '', label,
                              'field "routing_key" is missing', 'Without "exchange", it is the name of a queue.');
END $$;
COMMENT ON FUNCTION acemq._check_destination IS 'internal: raises an error unless a step says where a message goes';

CREATE OR REPLACE FUNCTION acemq.slip_start(
    steps jsonb, payload jsonb, type text = NULL, headers jsonb = NULL, message_id text = NULL,
    correlation_id text = NULL, causation_id text = NULL, version integer = 1
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    label text;
    step jsonb;
    stops json[];
BEGIN
    FOR label, step IN SELECT * FROM acemq._numbered_steps(steps) LOOP
        PERFORM acemq._check_fields(label, step, 'exchange', 'routing_key', 'name');
        PERFORM acemq._check_destination(label, step);
        stops := stops || json_build_object('exchange', concat(step ->> 'exchange'),
            'routingKey', concat(step ->> 'routing_key'), 'name', nullif(step ->> 'name', ''));
    END LOOP;
    headers := coalesce(nullif(nullif(headers, 'null'), '[]'), '{}')
        || jsonb_build_object('acemq-routing-slip', json_strip_nulls(json_build_object('steps', stops))::text);
    RETURN acemq.outbox_add(stops[1] ->> 'exchange', stops[1] ->> 'routingKey', payload, type, headers, message_id,
                            correlation_id, causation_id, version);
END $$;
COMMENT ON FUNCTION acemq.slip_start IS 'adds a message with a routing slip to the outbox, and returns its id';

CREATE OR REPLACE FUNCTION acemq.declare_pipeline(name text, steps text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    label text;
    step text;
    seen text[] := '{}';
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 246);
    FOR label, step IN SELECT s.label, s.step #>> '{}' FROM acemq._numbered_steps(to_jsonb(steps)) s LOOP
        label := format('%s ("%s")', label, acemq._shortened(step, 60));
        PERFORM acemq._check_step(step COLLATE "default" ~ '^[A-Za-z0-9][A-Za-z0-9._-]*$', label, 'invalid name',
                                  'Begin with a letter or digit, and go on with those, ".", "-" or "_".'),
                acemq._check_step(octet_length(convert_to(name || '.' || step, 'UTF8')) <= 248, label, 'name is too long',
                                  'The names of pipeline and step may have 247 bytes together.'),
                acemq._check_step(step COLLATE "C" <> ALL (seen), label, 'name is used twice', 'Give each step its own name.');
        seen := seen || step;
        PERFORM acemq.declare_queue(name || '.' || step, dead_letter => false), acemq.bind(name || '.' || step, name, step);
    END LOOP;
    PERFORM acemq._declare('exchange', name COLLATE "default", jsonb_build_object(
        'type', 'direct', 'unroutable', 'retry', 'arguments', '{}'::jsonb, 'route', array_to_string(seen, ',')));
END $$;
COMMENT ON FUNCTION acemq.declare_pipeline IS
    'declares a direct exchange and a queue for each step when this transaction commits';

CREATE OR REPLACE FUNCTION acemq.pipeline_start(
    name text, payload jsonb, type text = NULL, headers jsonb = NULL, message_id text = NULL,
    correlation_id text = NULL, causation_id text = NULL, version integer = 1
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    route constant text := (SELECT d.definition ->> 'route' FROM acemq.declaration d
                            WHERE d.kind = 'exchange' AND d.name = pipeline_start.name COLLATE "C");
BEGIN
    IF route IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('pipeline "%s" does not exist', name),
            HINT = 'Call acemq.declare_pipeline() in this database first.';
    END IF;
    RETURN acemq._pipeline_add(route, name, split_part(route COLLATE "default", ',', 1), payload, type, headers,
                               message_id, correlation_id, causation_id, version);
END $$;
COMMENT ON FUNCTION acemq.pipeline_start IS
    'adds a message for the first step of a pipeline to the outbox, and returns the id of the run';

CREATE OR REPLACE FUNCTION acemq.slip(m acemq.message)
RETURNS TABLE ("position" integer, name text, exchange text, routing_key text, done boolean, completed_at timestamptz)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET TimeZone = 'UTC' SET DateStyle = 'ISO, MDY' AS $$
DECLARE
    itinerary jsonb;
    finished jsonb;
BEGIN
    itinerary := (m.headers ->> 'acemq-routing-slip')::jsonb;
    finished := coalesce(nullif(itinerary -> 'done', 'null'), '[]');
    IF itinerary IS NOT NULL THEN
        RETURN QUERY
        SELECT n::integer - 1, s ->> 'name', s ->> 'exchange', s ->> 'routingKey', n <= jsonb_array_length(finished),
               nullif(s ->> 'completedAt', '')::timestamptz
        FROM jsonb_array_elements(finished || (itinerary -> 'steps')) WITH ORDINALITY AS e (s, n);
    ELSE
        RETURN QUERY
        SELECT n::integer - 1, s[1], nullif(m.exchange, ''), s[1],
               n <= coalesce(substring(m.properties ->> 'route_position' FROM '^[0-9]+$')::numeric, 0), NULL::timestamptz
        FROM regexp_matches(m.properties ->> 'route', E'([^,\\s]([^,]*[^,\\s]){0,1})', 'g')
             WITH ORDINALITY AS e (s, n);
    END IF;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
    -- A malformed slip must not fail a query over a dead-letter queue; m.error has the reason.
    RETURN;
END $$;
COMMENT ON FUNCTION acemq.slip IS 'returns the steps of the routing slip of a message, and which of them are done';
