-- For an application's own tests, as src/testing/ does it.  The functions raise 55000 in a database that relays.

-- A relay that is merely stopped leaves real messages behind, so any row counts.  The last one is never purged.
CREATE OR REPLACE FUNCTION acemq._refuse_if_relaying(function_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (TABLE acemq.relays) AND NOT (acemq._fence()).fenced THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = format('acemq.%s() cannot be used in a database that relays', function_name),
                  HINT = 'For a test database, stop acemq-relay and run DELETE FROM acemq.relays.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._refuse_if_relaying IS 'internal: raises an error if acemq-relay has served this database';

-- Messages of outbox_add_raw() and pipeline_start() have their headers only in encoded form.  The next three functions
-- read what wire.sql writes.

CREATE OR REPLACE FUNCTION acemq._amqp_read_integer(encoded bytea, start integer, size integer) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT ('x' || lpad(encode(substr(encoded, start, size), 'hex'), 16, '0'))::bit(64)::bigint
$$;
COMMENT ON FUNCTION acemq._amqp_read_integer IS 'internal: a big-endian number, which is signed only if it has eight bytes';

CREATE OR REPLACE FUNCTION acemq._amqp_read_table(encoded bytea, is_array boolean = false) RETURNS jsonb
LANGUAGE plpgsql SET extra_float_digits = 1 AS $$
DECLARE
    result jsonb := CASE WHEN is_array THEN '[]' ELSE '{}' END;
    at integer := 1;
    name text;
    kind text;
    size integer;
    number bigint;
    value jsonb;
BEGIN
    WHILE at <= octet_length(encoded) LOOP
        IF NOT is_array THEN
            size := acemq._amqp_read_integer(encoded, at, 1);
            name := convert_from(substr(encoded, at + 1, size), 'UTF8');
            at := at + 1 + size;
        END IF;
        kind := chr(get_byte(encoded, at - 1));
        size := CASE WHEN kind = 'V' THEN 0 WHEN kind = 't' THEN 1 WHEN kind IN ('l', 'd') THEN 8 ELSE 4 END;
        number := acemq._amqp_read_integer(encoded, at + 1, size);
        at := at + 1 + size;
        value := CASE kind
            WHEN 'S' THEN to_jsonb(convert_from(substr(encoded, at, number::integer), 'UTF8'))
            WHEN 'F' THEN acemq._amqp_read_table(substr(encoded, at, number::integer))
            WHEN 'A' THEN acemq._amqp_read_table(substr(encoded, at, number::integer), true)
            WHEN 'V' THEN 'null'
            WHEN 't' THEN to_jsonb(number <> 0)
            -- IEEE 754: a sign, 11 bits of exponent, and 52 bits of mantissa after an implied 1.  Adding 0.0 keeps 1.0 from becoming 1.
            WHEN 'd' THEN to_jsonb(0.0 + (CASE WHEN number < 0 THEN -1 ELSE 1 END
                * ((number & 4503599627370495) + least((number >> 52) & 2047, 1) * 4503599627370496)
                * float8 '2' ^ (greatest((number >> 52) & 2047, 1) - 1075))::text::numeric)
            ELSE to_jsonb(number) END;
        at := at + CASE WHEN kind IN ('S', 'F', 'A') THEN number ELSE 0 END;
        result := result || CASE WHEN is_array THEN jsonb_build_array(value) ELSE jsonb_build_object(name, value) END;
    END LOOP;
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._amqp_read_table IS 'internal: the contents of an AMQP table or array as JSON';

CREATE OR REPLACE FUNCTION acemq._amqp_read_properties(encoded bytea, OUT properties jsonb, OUT headers jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    flags bigint := acemq._amqp_read_integer(encoded, 1, 2);
    at integer := 3;
    name text;
    size integer;
    number bigint;
BEGIN
    properties := '{}';
    headers := '{}';
    FOREACH name IN ARRAY '{content_type, content_encoding, headers, delivery_mode, priority, correlation_id, reply_to,
                            expiration, message_id, timestamp, type, user_id, app_id, cluster_id}'::text[] LOOP
        flags := flags << 1;
        CONTINUE WHEN flags & 65536 = 0;
        size := CASE name WHEN 'headers' THEN 4 WHEN 'timestamp' THEN 8 ELSE 1 END;
        number := acemq._amqp_read_integer(encoded, at, size);
        at := at + size;
        IF name IN ('delivery_mode', 'priority', 'timestamp') THEN
            properties := properties || jsonb_build_object(name, number);
            CONTINUE;
        ELSIF name = 'headers' THEN
            headers := acemq._amqp_read_table(substr(encoded, at, number::integer));
        ELSE
            properties := properties || jsonb_build_object(name, convert_from(substr(encoded, at, number::integer), 'UTF8'));
        END IF;
        at := at + number;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._amqp_read_properties IS 'internal: encoded AMQP properties, and the headers among them, as JSON';

CREATE OR REPLACE FUNCTION acemq._json_payload(body bytea, content_type text) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    RETURN CASE WHEN lower(btrim(split_part(concat(content_type), ';', 1)) COLLATE "C")
                     ~ '[/+]json$|^(|text/plain|application/octet-stream|(text|application)/x-json)$'
                THEN ltrim(convert_from(body, 'UTF8'), chr(65279))::jsonb END;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._json_payload IS 'internal: a body as JSON, or null if it is none';

CREATE OR REPLACE FUNCTION acemq._wire_properties(o acemq.outbox) RETURNS bytea LANGUAGE plpgsql AS $$
BEGIN
    o.ladder_due_at := NULL;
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
BEGIN
    SELECT * INTO p, h FROM acemq._amqp_read_properties(acemq._wire_properties(o));
    IF o.exchange = '' AND concat(h ->> 'x-acemq-original-exchange', h ->> 'x-acemq-original-routing-key') <> '' THEN
        o.exchange := concat(h ->> 'x-acemq-original-exchange');
        o.routing_key := concat(h ->> 'x-acemq-original-routing-key');
    END IF;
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

CREATE OR REPLACE FUNCTION acemq.test_reset() RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._refuse_if_relaying('test_reset');
    DELETE FROM acemq.outbox;
    DELETE FROM acemq.idempotency;
    DELETE FROM acemq.claim_check;
    DELETE FROM acemq.dead_letter;
    UPDATE acemq.consumer SET moving_from = NULL WHERE moving_from IS NOT NULL;
    DELETE FROM acemq.former_queue;
$$;
COMMENT ON FUNCTION acemq.test_reset() IS
    'deletes messages, dead letters, idempotency keys, claim checks and saga runs, but keeps definitions';

-- The rest is what sql/common/test_*.sql needs from the plain SQL install.

CREATE OR REPLACE FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean,
    OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    o acemq.outbox;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    SELECT * INTO STRICT o FROM acemq.outbox WHERE id = row_id;
    o.properties := acemq._wire_properties(o);
    properties := o.properties;
    message := acemq._as_received(o);
    message.queue := queue;
    undecodable := message.payload IS NULL AND concat(message.content_type) ~* '^[^;]*[/+]json *(;|$)';
    problem := 'the body is not uncompressed JSON in UTF-8';
END $$;
COMMENT ON FUNCTION acemq._test_read IS 'internal: a row of the outbox as it would be received, and why it has no payload';

-- Not idempotency_claim(), which would hold a lock for each key of the drain.
CREATE OR REPLACE FUNCTION acemq._test_record_key(key text) RETURNS acemq.claim LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acemq.idempotency AS i
    SELECT key, 'CONFIRMED', NULL, at, at + (acemq._settings()).idempotency_retention FROM clock_timestamp() at
    ON CONFLICT (message_id) DO UPDATE
    SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = excluded.recorded_at, expires_at = excluded.expires_at
    WHERE i.expires_at <= excluded.recorded_at;
    RETURN CASE WHEN FOUND THEN 'claimed' WHEN acemq.idempotency_confirmed(key) THEN 'duplicate' ELSE 'in_progress' END;
END $$;
COMMENT ON FUNCTION acemq._test_record_key IS 'internal: stores an idempotency key as confirmed, if it is new';

CREATE OR REPLACE FUNCTION acemq._test_role_problem(role name) RETURNS text LANGUAGE sql AS $$
    SELECT format('role "%s" needs the privilege TEMPORARY on the database for test_drain()', role)
    WHERE NOT has_database_privilege(role, current_database(), 'TEMPORARY')
$$;
COMMENT ON FUNCTION acemq._test_role_problem IS 'internal: why _test_run_as() cannot switch to a role, or null';

-- After SET ROLE alone, a handler could return to the caller's role.  Inside a SECURITY DEFINER function it cannot, so
-- the role gets a temporary one.  It owns that and could alter it, which is why it is made anew for each call.
CREATE OR REPLACE FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message,
                                              correlation_id text, causation_id text, traceparent text, tracestate text)
RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    caller_role constant text := current_setting('role');
    outer_message constant text := current_setting('acemq_handler.message', true);
    switches constant boolean := role <> current_user;
BEGIN
    PERFORM set_config('acemq_handler.message', jsonb_build_object(
        'correlation_id', correlation_id, 'causation_id', causation_id, 'traceparent', traceparent, 'tracestate', tracestate)::text, true);
    PERFORM set_config('role', role, true) WHERE switches;
    EXECUTE format('CREATE FUNCTION pg_temp.acemq_test_call(anyelement) RETURNS void LANGUAGE sql SECURITY DEFINER AS %L', format(
        'SELECT pg_catalog.set_config(''acemq_handler.result'', ARRAY[(%s)]::pg_catalog.text, true); SET CONSTRAINTS ALL IMMEDIATE', query));
    PERFORM set_config('search_path', path, true);
    EXECUTE 'SELECT pg_temp.acemq_test_call($1)' USING m;

    -- A SET in the handler would outlast this function.
    IF pg_catalog.current_setting('search_path') OPERATOR(pg_catalog.<>) path THEN
        PERFORM pg_catalog.set_config('search_path', path, false);
    END IF;
    DROP FUNCTION pg_temp.acemq_test_call(anyelement);
    PERFORM set_config('role', caller_role, true) WHERE switches;
    PERFORM set_config('acemq_handler.message', concat(outer_message), true);
    RETURN (current_setting('acemq_handler.result')::text[])[1];
END $$;
COMMENT ON FUNCTION acemq._test_run_as IS
    'internal: runs a query on a message, and then the deferred triggers, as a role that the caller may become';
