-- Adding messages, as src/outbox/ does it.
--
-- PL/pgSQL prepares each expression that it reaches again in every transaction.  So the usual call passes a few cheap
-- tests, and only one that fails them runs the checks that name the argument.

CREATE OR REPLACE FUNCTION acemq._body(payload text, content_type text) RETURNS bytea LANGUAGE plpgsql AS $$
BEGIN
    IF content_type <> '' THEN
        content_type := lower(btrim(split_part(content_type, ';', 1), E' \t') COLLATE "C");
        IF content_type ~ '^application/(octet-stream|pdf)$|^avro/binary$|^image/(png|jpeg|gif|webp)$|^(audio|video)/'
           OR content_type ~ '(protobuf|[+]proto|avro|msgpack|cbor|bson|thrift|zip|zstd)$' THEN
            PERFORM acemq._warn(format('argument "payload" is text, not bytea, but content type "%s" is binary', content_type),
                                'Call acemq.outbox_add_bytes(), or cast the payload to bytea.');
        END IF;
        IF content_type !~ '^(application/|text/|.+[+])json$' THEN
            RETURN convert_to(payload, 'UTF8');
        END IF;
    END IF;
    RETURN convert_to(payload::json::text, 'UTF8');
EXCEPTION WHEN invalid_text_representation THEN
    RAISE invalid_text_representation USING MESSAGE = 'argument "payload" is not well-formed JSON',
        HINT = CASE ascii(payload) WHEN 65279 THEN 'Remove the byte order mark (BOM) at its beginning.'
               ELSE 'Pass content_type for text that is not JSON, for example ''text/plain'', or cast other bytes to bytea.' END;
END $$;

-- The overloads let one body serve all types of payload.
CREATE OR REPLACE FUNCTION acemq._body(payload json, content_type text) RETURNS bytea RETURN convert_to(payload::text, 'UTF8');
CREATE OR REPLACE FUNCTION acemq._body(payload jsonb, content_type text) RETURNS bytea RETURN convert_to(payload::text, 'UTF8');
CREATE OR REPLACE FUNCTION acemq._body(payload bytea, content_type text) RETURNS bytea RETURN payload;
COMMENT ON FUNCTION acemq._body(text, text) IS 'internal: the bytes of a payload, which is JSON unless the content type differs';
COMMENT ON FUNCTION acemq._body(json, text) IS 'internal: the bytes of a payload';
COMMENT ON FUNCTION acemq._body(jsonb, text) IS 'internal: the bytes of a payload';
COMMENT ON FUNCTION acemq._body(bytea, text) IS 'internal: the bytes of a payload';

CREATE OR REPLACE FUNCTION acemq._check_names(o acemq.outbox) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._check_broker_name('exchange', o.exchange, true), acemq._check_broker_name('routing_key', o.routing_key, true),
            acemq._check_broker_name('content_type', o.content_type, true), acemq._require('payload', o.body),
            acemq._check_broker_name('message_id', o.message_id), acemq._check_broker_name('reply_to', concat(o.reply_to), true),
            acemq._check_broker_name('ordering_key', concat(o.ordering_key), true), acemq._require_at_least('version', o.version, 1);
    IF o.exchange IN ('amq.default', 'amq.rabbitmq.trace', 'amq.rabbitmq.log', 'amq.rabbitmq.event') THEN
        PERFORM acemq._refuse('22023', 'exchange', format('cannot be "%s"', o.exchange),
                              'Name an exchange of your own, or pass an empty string for the default exchange.');
    ELSIF o.exchange = '' AND o.routing_key = '' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'arguments "exchange" and "routing_key" must not both be empty',
            HINT = 'An empty exchange is the default exchange, where the routing key is the name of a queue.';
    ELSIF starts_with(o.reply_to, 'amq.rabbitmq.reply-to') THEN
        PERFORM acemq._refuse('22023', 'reply_to', 'cannot be RabbitMQ''s direct reply-to', 'Name a queue that you consume.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_names IS 'internal: refuses a message whose names, body or version cannot be sent';

CREATE OR REPLACE FUNCTION acemq._message(
    exchange text, routing_key text, payload anyelement, type text, headers jsonb, message_id text, correlation_id text,
    causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text,
    persistent boolean, ordering_key text, not_before timestamptz, OUT o acemq.outbox)
LANGUAGE plpgsql AS $$
BEGIN
    -- PHP encodes an empty map as [], and many drivers a missing one as JSON null.
    o := ROW(NULL, clock_timestamp(), 0, coalesce(version, 1), persistent IS NOT FALSE, message_id IS NOT NULL,
             coalesce(message_id, gen_random_uuid()::text), exchange, routing_key,
             CASE WHEN content_type <> '' THEN content_type
                  WHEN pg_typeof(payload) = 'bytea'::regtype THEN 'application/octet-stream' ELSE 'application/json' END,
             acemq._body(payload, content_type), nullif(nullif(headers, 'null'), '[]'),
             nullif(nullif(type, ''), coalesce(nullif(routing_key, ''), 'message')),
             CASE WHEN current_setting('acemq.origin', true) <> '' THEN acemq._session_setting('acemq.origin') END,
             nullif(correlation_id, ''), nullif(causation_id, ''),
             nullif(reply_to, ''), ordering_key, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)::acemq.outbox;
    IF (routing_key <> '' AND NOT starts_with(exchange, 'amq.') AND payload IS NOT NULL AND o.message_id <> '' AND version >= 1
        AND reply_to IS NULL AND o.content_type COLLATE "C" NOT ILIKE '%charset%' AND octet_length(concat(exchange, routing_key, content_type, message_id, ordering_key)) <= 255) IS NOT TRUE THEN
        PERFORM acemq._check_names(o);
        PERFORM acemq._check_charset(content_type, payload::text) WHERE content_type <> '' AND pg_typeof(payload) <> 'bytea'::regtype;
    END IF;
    IF priority IS NULL AND expiration IS NULL AND not_before IS NULL THEN
        RETURN;
    ELSIF priority NOT BETWEEN 0 AND 255 THEN
        PERFORM acemq._refuse('22023', 'priority', 'must be between 0 and 255, not ' || priority, 'Leave it out for no priority.');
    ELSIF acemq._milliseconds(expiration) NOT BETWEEN 0 AND 4294967295 THEN
        PERFORM acemq._refuse('22008', 'expiration', 'is out of range', 'Use an interval from 0 to 49 days and 17 hours.');
    END IF;
    PERFORM acemq._require_near('not_before', not_before);
    o.priority := priority;
    o.expiration := ceil(acemq._milliseconds(expiration));
    -- With now() it keeps its place behind what the transaction has added before.
    o.not_before := CASE WHEN not_before >= now() THEN greatest(not_before, o.created_at) ELSE not_before END;
END $$;
COMMENT ON FUNCTION acemq._message IS 'internal: the arguments of outbox_add as a row, checked except for headers and sizes';

CREATE OR REPLACE FUNCTION acemq._check_headers(o acemq.outbox, max_size integer) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    size integer;
BEGIN
    PERFORM acemq._check_header_names('headers', o.headers, o.ladder_due_at IS NOT NULL);
    size := octet_length(acemq._amqp_table(o.headers));
    -- The envelope is built only near the limit.  Its short strings take less than 3 kB.
    IF o.mandatory IS NULL AND size + 3072 + octet_length(concat(o.type, o.correlation_id, o.causation_id, o.origin)) > max_size THEN
        size := octet_length(acemq._amqp_table(acemq._wire_headers(o)));
    END IF;
    IF size > max_size THEN
        PERFORM acemq._refuse('54000', 'headers', format('makes headers of %s bytes, which is over the limit', size),
                              'Move large values into the payload, or raise max_headers_size in acemq.settings.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_headers IS 'internal: refuses headers that cannot be sent';

CREATE OR REPLACE FUNCTION acemq._warn_unless_repeated(o acemq.outbox) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    due constant timestamptz := coalesce(o.ladder_due_at, o.not_before, o.created_at);
    problem text;
BEGIN
    -- A repeated schedule_in() computes a slightly later time.
    SELECT CASE WHEN f.retired_at IS NOT NULL THEN 'is retired and will not be sent'
                WHEN (f.exchange, f.routing_key) <> (o.exchange, o.routing_key) THEN 'has another destination'
                WHEN due <= o.created_at AND first_due > f.created_at AND first_due <> due
                  OR due > o.created_at AND (first_due <= o.created_at OR abs(extract(epoch FROM first_due - due)) >= 1)
                THEN 'has another due time'
                WHEN acemq._redeemed(f.body) <> acemq._redeemed(o.body) THEN 'has another body' END
    INTO problem FROM acemq.outbox f, coalesce(f.ladder_due_at, f.not_before, f.created_at) first_due
    WHERE f.message_id = o.message_id AND f.caller_id;
    IF problem IS NOT NULL THEN
        PERFORM acemq._warn(format('message "%s" was not added because its id is in use', o.message_id),
            detail => format('The message with this id in the outbox %s.', problem),
            hint => 'Give each message its own message_id, or call acemq.outbox_cancel() first.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._warn_unless_repeated IS 'internal: warns if another message has this one''s id';

CREATE OR REPLACE FUNCTION acemq._add(o acemq.outbox) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    s constant acemq.settings := acemq._settings();
    handling constant boolean := current_setting('acemq_handler.message', true) <> '';
    checked_in boolean;
BEGIN
    IF o.properties IS NULL THEN
        IF handling THEN
            o := acemq._with_inherited_ids(o);
        END IF;
        o.origin := coalesce(o.origin, s.origin);
        -- Small, flat headers with ordinary names and numbers need no closer look.  They encode to under twice their text.
        IF 3072 + 2 * octet_length(concat(o.type, o.correlation_id, o.causation_id, o.origin, o.headers)) > s.max_headers_size
           OR o.headers IS NOT NULL AND (o.headers::text ~ '[0-9]{19}|0[.]0{9}' OR o.headers @@ 'strict
               $.keyvalue().key like_regex "^(x-acemq-|x-schedule-|B{0,1}CC$|$|.{33})" flag "s"
               || $.*.type() == "object" || $.*.type() == "array"') IS NOT FALSE THEN
            PERFORM acemq._check_headers(o, s.max_headers_size);
        END IF;
        -- After the check, so that tracing fails no call.
        IF current_setting('acemq.traceparent', true) <> '' THEN
            o.headers := acemq._with_trace_context(o.headers);
        END IF;
        IF handling THEN
            o.headers := acemq._with_inherited_trace(o.headers);
        END IF;
    END IF;
    IF s.claim_check_threshold >= 0 OR octet_length(o.body) > s.max_body_size THEN
        IF s.claim_check_threshold BETWEEN 0 AND octet_length(o.body) AND o.mandatory IS NULL
           AND encode(substr(o.body, 1, 3), 'hex') NOT IN ('ac0100', 'ac0101') THEN
            checked_in := true;
            o.body := acemq.claim_check_encode(o.body, 0);
        ELSIF octet_length(o.body) > s.max_body_size THEN
            PERFORM acemq._refuse('54000', CASE WHEN o.mandatory THEN 'body' ELSE 'payload' END,
                                  format('has %s bytes, which is over the limit', octet_length(o.body)),
                                  'Set claim_check_threshold, or raise max_body_size, in acemq.settings.');
        END IF;
    END IF;
    INSERT INTO acemq.outbox OVERRIDING USER VALUE VALUES (o.*) ON CONFLICT (message_id) WHERE caller_id DO NOTHING;
    IF NOT FOUND THEN
        PERFORM acemq._warn_unless_repeated(o);
        PERFORM acemq.claim_check_delete(acemq._framed_key(o.body)) WHERE checked_in;
    END IF;
    RETURN o.message_id;
END $$;
COMMENT ON FUNCTION acemq._add IS 'internal: checks the headers and the size of a message, inserts it and returns its id';

CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
COMMENT ON FUNCTION acemq.outbox_add(text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'adds a message that is sent if this transaction commits, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';

CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
COMMENT ON FUNCTION acemq.outbox_add(text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'adds a message that is sent if this transaction commits, and returns its id (json payload, its bytes kept)';

CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
COMMENT ON FUNCTION acemq.outbox_add(text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'adds a message that is sent if this transaction commits, and returns its id (jsonb payload, as PostgreSQL renders it)';

CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
COMMENT ON FUNCTION acemq.outbox_add(text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'adds a message that is sent if this transaction commits, and returns its id (bytea payload, as it is)';

CREATE OR REPLACE FUNCTION acemq.outbox_add_bytes(
    exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
COMMENT ON FUNCTION acemq.outbox_add_bytes IS
    'adds a message with a bytea payload. Use it instead of outbox_add() if your driver sends no parameter types';

CREATE OR REPLACE FUNCTION acemq._schedule(due timestamptz, via text, given_type text, o acemq.outbox) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF lower(via COLLATE "C") NOT IN ('outbox', 'ladder') THEN
        PERFORM acemq._refuse('22023', 'via', format('cannot be "%s"', via), 'Use ''outbox'', the default, or ''ladder''.');
    ELSIF lower(via COLLATE "C") = 'ladder' THEN
        IF o.expiration IS NOT NULL THEN
            PERFORM acemq._refuse('22023', 'expiration', 'cannot be given together with via => ''ladder''', 'Leave out via.');
        ELSIF NOT o.persistent THEN
            PERFORM acemq._refuse('22023', 'persistent', 'cannot be false together with via => ''ladder''', 'Leave out via.');
        END IF;
        o.type := CASE WHEN given_type <> '' THEN o.type ELSE 'ScheduledMessage' END;
        o.ladder_due_at := due;
        o.not_before := NULL;
    END IF;
    RETURN acemq._add(o);
END $$;
COMMENT ON FUNCTION acemq._schedule IS 'internal: adds a message that waits for its time in the outbox or on the ladder';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via, type, acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via, type, acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (json payload, its bytes kept)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via, type, acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (jsonb payload, as PostgreSQL renders it)';

CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via, type, acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent at the given time, and returns its id (bytea payload, as it is)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (json payload, its bytes kept)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (jsonb payload, as PostgreSQL renders it)';

CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'adds a message that is sent after the given delay, and returns its id (bytea payload, as it is)';

CREATE OR REPLACE FUNCTION acemq._add_encoded(o acemq.outbox, properties jsonb, headers jsonb) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    o.properties := acemq._amqp_properties(jsonb_build_object('delivery_mode', 2, 'message_id', o.message_id) || properties,
                                           acemq._with_trace_context(headers));
    SELECT '', 1, NULL, NULL, NULL, NULL, NULL, NULL
    INTO o.content_type, o.version, o.headers, o.type, o.origin, o.correlation_id, o.causation_id, o.reply_to;
    RETURN acemq._add(o);
END $$;
COMMENT ON FUNCTION acemq._add_encoded IS 'internal: adds a message with these properties in place of its envelope';

CREATE OR REPLACE FUNCTION acemq.outbox_add_raw(
    exchange text, routing_key text, body bytea, properties jsonb DEFAULT NULL, headers jsonb DEFAULT NULL,
    ordering_key text DEFAULT NULL, not_before timestamptz DEFAULT NULL)
RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    o acemq.outbox;
BEGIN
    PERFORM acemq._require('body', body);
    properties := coalesce(nullif(nullif(properties, 'null'), '[]'), '{}');
    IF jsonb_typeof(properties) <> 'object' THEN
        PERFORM acemq._refuse('22023', 'properties', 'must be a JSON object', 'For example: {"content_type": "text/plain"}.');
    END IF;
    o := acemq._message(exchange, routing_key, body, NULL, headers, acemq._property_text(properties, 'message_id'), NULL, NULL,
                        1, NULL, NULL, NULL, acemq._property_text(properties, 'reply_to'), true, ordering_key, not_before);
    o.mandatory := true;
    PERFORM acemq._check_headers(o, (acemq._settings()).max_headers_size);
    RETURN acemq._add_encoded(o, properties, o.headers);
END $$;
COMMENT ON FUNCTION acemq.outbox_add_raw IS
    'adds a message with exactly these AMQP properties and headers, without the envelope, and returns its id';

CREATE OR REPLACE FUNCTION acemq._pipeline_add(
    route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text,
    correlation_id text, causation_id text, version integer, content_type text = NULL, priority integer = NULL,
    expiration interval = NULL, reply_to text = NULL, persistent boolean = NULL, ordering_key text = NULL
) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    s constant acemq.settings := acemq._settings();
    run_id constant text := gen_random_uuid();
    o acemq.outbox := acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, NULL, NULL, NULL, NULL, true, NULL, NULL);
BEGIN
    o.origin := coalesce(o.origin, s.origin);
    o.caller_id := false;
    o := acemq._with_inherited_ids(o);
    PERFORM acemq._check_headers(o, s.max_headers_size);
    o.headers := acemq._with_inherited_trace(acemq._with_trace_context(o.headers));
    PERFORM acemq._add_encoded(o, jsonb_build_object('content_type', o.content_type), acemq._wire_headers(o) - 'acemq-routing-slip'
        || jsonb_build_object('x-acemq-route', route, 'x-acemq-route-position', 0, 'x-acemq-route-id', run_id));
    RETURN run_id;
END $$;
COMMENT ON FUNCTION acemq._pipeline_add IS 'internal: adds the first message of a run and returns the run id';

-- It runs as the writer, because rendering a row can call a cast that anybody has defined.
CREATE OR REPLACE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
    SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
SET extra_float_digits = 1 SET bytea_output = 'hex'
AS $$
DECLARE
    column_name constant text := E'"(([^"]|"")*)"|([^\\s,"]+)';
    fired pg_trigger;
    source record;
    key_columns text;
    sent_columns text;
    row_keys jsonb[]; -- of the old and the new row
    row_images text[];
    omitted text[] := '{}';
    word text;
    event record;
BEGIN
    IF TG_WHEN <> 'AFTER' OR TG_LEVEL <> 'ROW' AND TG_OP <> 'TRUNCATE' THEN
        RAISE trigger_protocol_violated USING MESSAGE = 'acemq.outbox_trigger() must be fired after each row or after TRUNCATE',
            HINT = 'Use AFTER INSERT OR UPDATE OR DELETE ... FOR EACH ROW, or AFTER TRUNCATE.';
    ELSIF TG_NARGS NOT BETWEEN 1 AND 3 OR regexp_replace(TG_ARGV[2], column_name, 'c', 'g') !~ E'^\\s*(c\\s*(,\\s*c\\s*)*){0,1}$' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('trigger "%s" has invalid arguments', TG_NAME),
            HINT = 'Use acemq.outbox_trigger(''exchange'' [, ''prefix'' [, ''columns,to,omit'']]).';
    END IF;
    -- A misspelt or renamed secret must not be published.
    FOR word IN SELECT coalesce(replace(m[1], '""', '"'), m[3]) FROM regexp_matches(TG_ARGV[2], column_name, 'g') m LOOP
        SELECT omitted || attname::text INTO omitted FROM pg_attribute
        WHERE attrelid = TG_RELID AND attnum > 0 AND attname IN (word, lower(word COLLATE "C")) ORDER BY attname <> word LIMIT 1;
        IF NOT FOUND THEN
            RAISE undefined_column USING MESSAGE = format('column "%s", which trigger "%s" omits, does not exist', word, TG_NAME),
                HINT = 'Correct the third argument with CREATE OR REPLACE TRIGGER.';
        END IF;
    END LOOP;

    -- A partition publishes under the name of the table on which the trigger was created.
    SELECT * INTO fired FROM pg_trigger WHERE tgrelid = TG_RELID AND tgname = TG_NAME;
    WHILE fired.tgparentid <> 0 LOOP
        SELECT * INTO fired FROM pg_trigger WHERE oid = fired.tgparentid;
    END LOOP;
    -- So does a chunk of a TimescaleDB hypertable, whose copy of the trigger is not marked as one.
    IF TG_TABLE_NAME ~ '[0-9]_chunk$' OR TG_TABLE_SCHEMA = '_timescaledb_internal' THEN
        fired := coalesce((SELECT t FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid JOIN pg_trigger t ON tgrelid = inhparent
                           WHERE inhrelid = TG_RELID AND inhseqno = 1 AND NOT relispartition
                             AND tgname = TG_NAME AND tgfoid = fired.tgfoid), fired);
    END IF;
    SELECT current_database() AS db, nspname AS schema, relname AS table INTO STRICT source
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = coalesce(fired.tgrelid, TG_RELID);
    SELECT string_agg(format('(r.whole).%I', attname), ', ') FILTER (WHERE attnum = ANY (conkey)),
           string_agg(format('(r.whole).%I', attname), ', ' ORDER BY attnum) FILTER (WHERE attname <> ALL (omitted) AND attgenerated <> 'v')
    INTO key_columns, sent_columns
    FROM pg_attribute LEFT JOIN pg_constraint ON conrelid = TG_RELID AND contype = 'p' AND NOT condeferrable
    WHERE attrelid = TG_RELID AND attnum > 0 AND NOT attisdropped;

    -- The columns are selected, because the functions that take JSON apart refuse some that a json column can hold.
    IF TG_OP <> 'TRUNCATE' THEN
        EXECUTE format('SELECT array_agg(nullif(to_jsonb(k.*), ''{}'') ORDER BY r.n), array_agg(row_to_json(s.*)::text ORDER BY r.n)
                        FROM (VALUES (1, $1), (2, $2)) AS r (n, whole), LATERAL (SELECT %s) k, LATERAL (SELECT %s) s',
                       key_columns, sent_columns)
        INTO row_keys, row_images USING OLD, NEW;
    END IF;

    -- A changed key is a delete and an insert.  A table that publishes TRUNCATE (bit 32) has one lane.
    FOR event IN
        WITH images AS (
            SELECT 'delete' AS side, row_keys[1] AS row_key, row_images[1] AS image WHERE TG_OP IN ('UPDATE', 'DELETE')
            UNION ALL SELECT 'insert', row_keys[2], row_images[2] WHERE TG_OP IN ('INSERT', 'UPDATE')
            UNION ALL SELECT 'truncate', NULL, NULL WHERE TG_OP = 'TRUNCATE')
        SELECT CASE count(*) WHEN 2 THEN 'update' ELSE min(side) END AS operation,
               min(image) FILTER (WHERE side = 'delete') AS before, min(image) FILTER (WHERE side = 'insert') AS after,
               concat(source.schema, '.', source.table,
                      CASE WHEN NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = fired.tgrelid AND tgfoid = fired.tgfoid AND tgtype & 32 <> 0)
                           THEN ':' || lpad(to_hex(jsonb_hash(row_key)), 8, '0') END) AS lane
        FROM images GROUP BY row_key ORDER BY operation
    LOOP
        PERFORM acemq.outbox_add(TG_ARGV[0],
            coalesce(nullif(TG_ARGV[1], ''), source.schema || '.' || source.table) || '.' || event.operation,
            format('{"before":%s,"after":%s,"op":"%s","ts_ms":%s,"source":%s}', coalesce(event.before, 'null'),
                   coalesce(event.after, 'null'), translate(left(event.operation, 1), 'i', 'c'),
                   floor(extract(epoch FROM clock_timestamp()) * 1000), row_to_json(source))::json,
            headers => jsonb_build_object('ordering-key', event.lane), ordering_key => event.lane);
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq.outbox_trigger() IS
    'adds a message for each change, as an AFTER trigger. The trigger takes the exchange, and optionally a routing key prefix and the columns to omit';

-- FNV-1a with 32 bits.
CREATE OR REPLACE FUNCTION acemq.partition(key text, partitions integer) RETURNS integer
     IMMUTABLE STRICT PARALLEL SAFE
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    bytes constant bytea := convert_to(key, 'UTF8');
    hash bigint := 2166136261;
BEGIN
    IF partitions < 1 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "partitions" must be at least 1, not ' || partitions,
            HINT = 'Use a power of two: for other numbers not all AceMQ libraries find the same partition.';
    END IF;
    FOR i IN 0 .. octet_length(bytes) - 1 LOOP
        hash := ((hash # get_byte(bytes, i)) * 16777619) & 4294967295;
    END LOOP;
    RETURN hash % partitions;
END $$;
COMMENT ON FUNCTION acemq.partition(text, integer) IS
    'returns the partition that a key belongs to, counted from 0. All AceMQ libraries agree on it if partitions is a power of two';

CREATE OR REPLACE FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) RETURNS text
     IMMUTABLE STRICT PARALLEL SAFE
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN base || '.' || acemq.partition(key, partitions);
END $$;
COMMENT ON FUNCTION acemq.partitioned_routing_key(text, text, integer) IS
    'returns the routing key for a key, made of the base, a dot and the number of its partition';
