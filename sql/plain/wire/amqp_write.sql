-- AMQP encoding, as core/wire/ does it.  It checks and measures headers, and builds the properties of raw messages.

CREATE OR REPLACE FUNCTION acemq._amqp_short_string(value text) RETURNS bytea LANGUAGE sql STABLE AS $$
    SELECT substr(int4send(octet_length(value)), 4) || convert_to(value, 'UTF8')
$$;
COMMENT ON FUNCTION acemq._amqp_short_string IS 'internal: a length byte and the text';

CREATE OR REPLACE FUNCTION acemq._amqp_table(container jsonb, depth integer = 0) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    name text;
    value jsonb;
    encoded bytea := '';
BEGIN
    IF depth > 32 THEN
        PERFORM acemq._refuse('54000', 'headers', 'is nested too deeply', 'Objects and arrays can be nested up to 32 levels.');
    END IF;
    FOR name, value IN
        SELECT * FROM jsonb_each(CASE jsonb_typeof(container) WHEN 'object' THEN container END)
        UNION ALL SELECT NULL, * FROM jsonb_array_elements(CASE jsonb_typeof(container) WHEN 'array' THEN container END)
    LOOP
        IF octet_length(name) NOT BETWEEN 1 AND 128 THEN
            PERFORM acemq._refuse(CASE name WHEN '' THEN '42602' ELSE '42622' END, 'headers',
                                  format('has a header name of %s bytes', octet_length(name)), 'Use 1 to 128 bytes.');
        END IF;
        CONTINUE WHEN depth = 0 AND value = 'null';
        encoded := encoded || (coalesce(acemq._amqp_short_string(name), '') || CASE jsonb_typeof(value)
            WHEN 'string' THEN 'S' || int4send(octet_length(value #>> '{}')) || convert_to(value #>> '{}', 'UTF8')
            WHEN 'boolean' THEN 't' || boolsend(value::boolean)
            WHEN 'null' THEN 'V'
            WHEN 'object' THEN 'F' || acemq._amqp_table(value, depth + 1)
            WHEN 'array' THEN 'A' || acemq._amqp_table(value, depth + 1)
            ELSE CASE WHEN scale(value::numeric) > 0 THEN 'd' || float8send(value::float8)
                      WHEN depth = 0 AND name IN ('x-acemq-version', 'x-acemq-attempt', 'x-acemq-route-position')
                      THEN 'I' || int4send(value::integer)
                      ELSE 'l' || int8send(value::bigint) END END);
        -- Over any limit: the caller refuses it.
        EXIT WHEN octet_length(encoded) > 128 * 1024;
    END LOOP;
    RETURN int4send(octet_length(encoded)) || encoded;
END $$;
COMMENT ON FUNCTION acemq._amqp_table IS 'internal: a JSON object or array as an AMQP table or array';

CREATE OR REPLACE FUNCTION acemq._check_header_names(argument text, headers jsonb, on_ladder boolean = false) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    name text;
BEGIN
    IF jsonb_typeof(headers) <> 'object' THEN
        PERFORM acemq._refuse('22023', argument, 'must be a JSON object', 'For example: {"tenant": "a", "shard": 7}.');
    END IF;
    FOR name IN SELECT jsonb_object_keys(headers) LOOP
        IF starts_with(name, 'x-acemq-') AND name <> 'x-acemq-claim' THEN
            PERFORM acemq._refuse('42939', argument, format('has the reserved header "%s"', left(name, 60)),
                                  'Use the named arguments for the envelope, and another name for a header of your own.');
        ELSIF name IN ('CC', 'BCC') AND jsonb_typeof(headers -> name) NOT IN ('array', 'null') THEN
            PERFORM acemq._refuse('22023', argument, format('has a header "%s", which must be an array', name),
                                  'RabbitMQ reads it as further routing keys.');
        ELSIF on_ladder AND name ~ '^(x-schedule-|B{0,1}CC$)' AND headers -> name <> 'null' THEN
            PERFORM acemq._refuse('42939', argument, format('has a header "%s", which the ladder cannot carry', left(name, 60)),
                                  'Let the message wait in the outbox (without via).');
        END IF;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._check_header_names IS 'internal: refuses headers that mean something to acemq or the broker';

CREATE OR REPLACE FUNCTION acemq._wire_headers(o acemq.outbox) RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT acemq._envelope(o.headers, o.message_id, o.type, o.version, o.correlation_id, o.causation_id, o.origin,
                           o.reply_to, o.created_at, o.exchange, o.routing_key, o.content_type, o.ladder_due_at)
$$;
COMMENT ON FUNCTION acemq._wire_headers IS 'internal: all headers of a message, with the envelope';

CREATE OR REPLACE FUNCTION acemq._property_text(properties jsonb, name text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF jsonb_typeof(properties -> name) IN ('object', 'array', 'boolean') THEN
        PERFORM acemq._refuse('22023', 'properties', format('must have a string or a number in "%s"', name),
                              'Pass structured values in argument "headers".');
    END IF;
    RETURN CASE jsonb_typeof(properties -> name) WHEN 'number' THEN trim_scale((properties -> name)::numeric)::text
                ELSE properties ->> name END;
END $$;
COMMENT ON FUNCTION acemq._property_text IS 'internal: one property as text';

CREATE OR REPLACE FUNCTION acemq._amqp_properties(properties jsonb, headers jsonb) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    -- In the order of the wire; the headers come third.
    names constant text[] := ARRAY['content_type', 'content_encoding', NULL, 'delivery_mode', 'priority', 'correlation_id', 'reply_to',
                               'expiration', 'message_id', 'timestamp', 'type', 'user_id', 'app_id', 'cluster_id'];
    name text;
    value text;
    bounds numrange;
    field bytea;
    flags integer := 0;
    encoded bytea := '';
BEGIN
    PERFORM acemq._refuse('22023', 'properties', format('has the unrecognized key "%s"', key),
                          format('Valid keys: %s.', array_to_string(names, ', ')))
    FROM jsonb_object_keys(properties - names - '{route, route_position, route_id}'::text[]) key;
    FOREACH name IN ARRAY names LOOP
        value := acemq._property_text(properties, name);
        bounds := CASE name WHEN 'delivery_mode' THEN numrange '[1,2]' WHEN 'priority' THEN '[0,255]'
                            WHEN 'expiration' THEN '[0,4294967295]' WHEN 'timestamp' THEN '[0,9223372036854775]' END;
        IF value IS NOT NULL AND NOT bounds @> coalesce(substring(value FROM '^[0-9]{1,255}$')::numeric, -1) THEN
            PERFORM acemq._refuse('22023', 'properties', format('has an invalid value for "%s"', name),
                                  format('Use a whole number from %s to %s.', lower(bounds), upper(bounds)));
        ELSIF octet_length(value) > 255 THEN
            PERFORM acemq._refuse('22001', 'properties', format('has too long a value for "%s"', name), 'Use at most 255 bytes.');
        END IF;
        field := CASE WHEN name IS NULL AND headers IS NOT NULL THEN acemq._amqp_table(headers)
                      WHEN name IN ('delivery_mode', 'priority') THEN substr(int4send(value::integer), 4)
                      WHEN name = 'timestamp' THEN int8send(value::bigint)
                      ELSE acemq._amqp_short_string(value) END;
        flags := flags * 2 + (field IS NOT NULL)::integer;
        encoded := encoded || coalesce(field, '');
    END LOOP;
    RETURN substr(int4send(flags << 2), 3) || encoded;
END $$;
COMMENT ON FUNCTION acemq._amqp_properties IS 'internal: checked and encoded AMQP properties';
