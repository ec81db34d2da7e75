-- For an application's own tests, as src/testing/ does it.  The functions raise 55000 in a database that relays.

CREATE OR REPLACE FUNCTION acemq._json_payload(body bytea, content_type text) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    RETURN CASE WHEN acemq._is_json_type(content_type) OR acemq._is_generic_type(content_type)
                THEN ltrim(convert_from(body, 'UTF8'), chr(65279))::jsonb END;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._json_payload IS 'internal: a body as JSON, or null if it is none';

CREATE OR REPLACE FUNCTION acemq._wire_properties(o acemq.outbox) RETURNS bytea LANGUAGE plpgsql AS $$
BEGIN
    o.ladder_due_at := NULL;
    o.headers := acemq._with_ordering_key(o.headers, o.ordering_key);
    o.priority := acemq._sent_priority(o.priority, o.ordering_key);
    RETURN coalesce(o.properties, acemq._amqp_properties(jsonb_build_object(
        'content_type', o.content_type, 'message_id', o.message_id, 'reply_to', o.reply_to, 'priority', o.priority,
        'delivery_mode', CASE WHEN o.persistent THEN 2 ELSE 1 END, 'expiration', o.expiration::text,
        'correlation_id', CASE WHEN octet_length(o.correlation_id) <= 255 THEN o.correlation_id END), acemq._wire_headers(o)));
END $$;
COMMENT ON FUNCTION acemq._wire_properties IS 'internal: the encoded properties with which a row would be sent';

-- Each field of the envelope falls back to a standard property, as in core/message/received.c.
CREATE OR REPLACE FUNCTION acemq._as_received(o acemq.outbox) RETURNS acemq.message LANGUAGE plpgsql AS $$
DECLARE
    body constant bytea := CASE WHEN substr(o.body, 1, 3) = decode('ac0100', 'hex') THEN substr(o.body, 4)
                                ELSE acemq._redeemed(o.body) END;
    p jsonb;
    h jsonb;
    death jsonb;
BEGIN
    SELECT * INTO p, h FROM acemq._amqp_read_properties(acemq._wire_properties(o));
    -- The route by which it was first published, as follow_records() finds it.
    FOR i IN 0 .. 2147483647 LOOP
        IF o.exchange = '' AND concat(h ->> 'x-acemq-original-exchange', h ->> 'x-acemq-original-routing-key') <> '' THEN
            o.exchange := concat(h ->> 'x-acemq-original-exchange');
            o.routing_key := concat(h ->> 'x-acemq-original-routing-key');
            EXIT WHEN o.exchange <> 'acemq.dlx';
        END IF;
        death := h -> 'x-death' -> i;
        EXIT WHEN (death ->> 'queue' <> '' AND jsonb_path_exists(death -> 'routing-keys', 'strict $[0]', silent => true))
                  IS NOT TRUE;
        IF o.exchange = 'acemq.dlx' OR o.routing_key = (death ->> 'queue') || '.dlq'
           OR o.exchange = '' AND o.routing_key = death ->> 'queue'
        THEN
            o.exchange := concat(death ->> 'exchange');
            o.routing_key := concat(death -> 'routing-keys' ->> 0);
        END IF;
    END LOOP;
    RETURN acemq.make_message(acemq._json_payload(body, p ->> 'content_type'), body => body, id => p ->> 'message_id',
        exchange => o.exchange, routing_key => o.routing_key, content_type => p ->> 'content_type',
        type => coalesce(h ->> 'x-acemq-type', nullif(p ->> 'type', '')),
        version => coalesce((h -> 'x-acemq-version')::integer, 1),
        attempt => coalesce((h -> 'x-acemq-attempt')::integer, 1), error => h ->> 'x-acemq-error',
        correlation_id => coalesce(h ->> 'x-acemq-correlation', nullif(p ->> 'correlation_id', '')),
        causation_id => h ->> 'x-acemq-causation',
        origin => coalesce(h ->> 'x-acemq-origin', nullif(p ->> 'app_id', '')),
        reply_to => coalesce(h ->> 'acemq-reply-to', nullif(p ->> 'reply_to', '')),
        -- A timestamp beyond the year 10000 is in milliseconds.
        first_seen => coalesce(to_timestamp((h -> 'x-acemq-first-seen')::numeric / 1000),
                               (SELECT to_timestamp(CASE WHEN stamp < 253402300800 THEN stamp ELSE stamp / 1000 END)
                                FROM CAST(p -> 'timestamp' AS numeric) stamp WHERE stamp > 0 AND stamp < 253402300800000),
                               date_trunc('milliseconds', o.created_at)),
        headers => (SELECT jsonb_object_agg(key, value) FROM jsonb_each(h)
                    WHERE key = 'x-acemq-claim' OR NOT starts_with(key, 'x-acemq-')),
        properties => jsonb_strip_nulls(p || jsonb_build_object(
            'route', h -> 'x-acemq-route', 'route_position', h -> 'x-acemq-route-position', 'route_id', h -> 'x-acemq-route-id')));
END $$;
COMMENT ON FUNCTION acemq._as_received IS 'internal: a row of the outbox as a handler would receive it';

CREATE OR REPLACE FUNCTION acemq.test_messages() RETURNS SETOF acemq.message
    LANGUAGE plpgsql ROWS 10 SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_messages');
    RETURN QUERY SELECT m.* FROM acemq.outbox o, acemq._as_received(o) m ORDER BY o.id;
END $$;
COMMENT ON FUNCTION acemq.test_messages() IS
    'returns the messages in the outbox, oldest first, as a handler would receive them';
