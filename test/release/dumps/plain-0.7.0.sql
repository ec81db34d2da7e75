SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA acemq;
ALTER SCHEMA acemq OWNER TO plain_owner;
COMMENT ON SCHEMA acemq IS 'acemq: transactional messaging with RabbitMQ';
CREATE DOMAIN acemq._caller AS name
	CONSTRAINT _caller_check CHECK ((NOT (VALUE IS DISTINCT FROM CURRENT_USER)));
ALTER DOMAIN acemq._caller OWNER TO plain_owner;
COMMENT ON DOMAIN acemq._caller IS 'internal: the name of the role that calls a SECURITY DEFINER function';
CREATE TYPE acemq._check AS (
	name text,
	ok boolean,
	detail text,
	hint text
);
ALTER TYPE acemq._check OWNER TO plain_owner;
COMMENT ON TYPE acemq._check IS 'internal: a row of acemq.doctor()';
CREATE TYPE acemq.ack AS (
	kind text,
	reason text
);
ALTER TYPE acemq.ack OWNER TO plain_owner;
COMMENT ON TYPE acemq.ack IS 'a handler''s decision; made by accept(), retry(), postpone(), reject() and park()';
COMMENT ON COLUMN acemq.ack.kind IS 'accept, retry, postpone, reject or park';
COMMENT ON COLUMN acemq.ack.reason IS 'why it is not accepted; for postpone, the delay in seconds';
CREATE TYPE acemq.claim AS ENUM (
    'claimed',
    'duplicate',
    'in_progress'
);
ALTER TYPE acemq.claim OWNER TO plain_owner;
COMMENT ON TYPE acemq.claim IS 'what idempotency_claim() answers: do the work, it is done, somebody is at it';
CREATE TYPE acemq.message AS (
	id text,
	type text,
	version integer,
	correlation_id text,
	causation_id text,
	attempt integer,
	first_seen timestamp with time zone,
	origin text,
	exchange text,
	routing_key text,
	queue text,
	redelivered boolean,
	content_type text,
	reply_to text,
	error text,
	stream_offset bigint,
	headers jsonb,
	properties jsonb,
	body bytea,
	payload jsonb
);
ALTER TYPE acemq.message OWNER TO plain_owner;
COMMENT ON TYPE acemq.message IS 'a message received from the broker';
COMMENT ON COLUMN acemq.message.id IS 'property message-id, else x-acemq-id, else null';
COMMENT ON COLUMN acemq.message.type IS 'x-acemq-type, else property type, else the routing key, else "message"';
COMMENT ON COLUMN acemq.message.version IS 'x-acemq-version, else 1';
COMMENT ON COLUMN acemq.message.correlation_id IS 'x-acemq-correlation, else property correlation-id, else the id';
COMMENT ON COLUMN acemq.message.causation_id IS 'x-acemq-causation: the id of the message that caused this one';
COMMENT ON COLUMN acemq.message.attempt IS 'which attempt this is, from 1';
COMMENT ON COLUMN acemq.message.first_seen IS 'x-acemq-first-seen, else property timestamp, else the time of receipt';
COMMENT ON COLUMN acemq.message.origin IS 'x-acemq-origin, else property app-id';
COMMENT ON COLUMN acemq.message.exchange IS 'the exchange that the message was first published to';
COMMENT ON COLUMN acemq.message.routing_key IS 'the routing key that the message was first published with';
COMMENT ON COLUMN acemq.message.queue IS 'the queue or stream that the message was read from';
COMMENT ON COLUMN acemq.message.redelivered IS 'the broker has delivered this message before; unrelated to attempt';
COMMENT ON COLUMN acemq.message.content_type IS 'property content-type';
COMMENT ON COLUMN acemq.message.reply_to IS 'acemq-reply-to, else property reply-to';
COMMENT ON COLUMN acemq.message.error IS 'x-acemq-error: why the message was dead-lettered or parked';
COMMENT ON COLUMN acemq.message.stream_offset IS 'the position in a stream; null for a queue';
COMMENT ON COLUMN acemq.message.headers IS 'the application''s headers: all that do not begin with x-acemq-, and x-acemq-claim';
COMMENT ON COLUMN acemq.message.properties IS 'the AMQP basic properties that are set, and the route of a pipeline';
COMMENT ON COLUMN acemq.message.body IS 'the bytes of the message, after redeeming a claim check';
COMMENT ON COLUMN acemq.message.payload IS 'the body as JSON, decompressed and converted from its charset; null unless the content is JSON';
CREATE FUNCTION acemq._access_check_call(role name, access text, function_name text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    valid constant text[] := ARRAY(SELECT s.access FROM acemq._privilege_sets() s WHERE is_marker);
BEGIN
    IF role IS NULL OR access IS NULL THEN
        RAISE null_value_not_allowed USING HINT = 'Pass a role and a privilege set.',
            MESSAGE = format('argument "%s" must not be null', CASE WHEN role IS NULL THEN 'role' ELSE 'access' END);
    ELSIF lower(access COLLATE "C") <> ALL (valid) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('unrecognized value for argument "access": "%s"', access),
            HINT = format('Valid values: "%s".', array_to_string(valid, '", "'));
    END IF;
    PERFORM quote_ident(role)::regrole; -- also refuses "public"
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING HINT = 'Call it on the primary, in a read-write transaction.',
            MESSAGE = format('cannot execute acemq.%s() in a read-only transaction', function_name);
    END IF;
END
$$;
ALTER FUNCTION acemq._access_check_call(role name, access text, function_name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._access_check_call(role name, access text, function_name text) IS 'internal: raises the errors of grant_access and revoke_access';
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE acemq.outbox (
    id bigint NOT NULL,
    created_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    version integer DEFAULT 1 NOT NULL,
    persistent boolean DEFAULT true NOT NULL,
    caller_id boolean DEFAULT false NOT NULL,
    message_id text DEFAULT (gen_random_uuid())::text NOT NULL COLLATE pg_catalog."C",
    exchange text NOT NULL COLLATE pg_catalog."C",
    routing_key text NOT NULL COLLATE pg_catalog."C",
    content_type text DEFAULT 'application/json'::text NOT NULL COLLATE pg_catalog."C",
    body bytea NOT NULL,
    headers jsonb,
    type text COLLATE pg_catalog."C",
    origin text COLLATE pg_catalog."C",
    correlation_id text COLLATE pg_catalog."C",
    causation_id text COLLATE pg_catalog."C",
    reply_to text COLLATE pg_catalog."C",
    ordering_key text COLLATE pg_catalog."C",
    expiration bigint,
    priority smallint,
    not_before timestamp with time zone,
    ladder_due_at timestamp with time zone,
    next_attempt_at timestamp with time zone,
    retired_at timestamp with time zone,
    published_at timestamp with time zone,
    leased_until timestamp with time zone,
    leased_by text COLLATE pg_catalog."C",
    last_error text,
    properties bytea,
    mandatory boolean
)
WITH (autovacuum_vacuum_scale_factor='0.0', autovacuum_vacuum_threshold='20000', autovacuum_vacuum_insert_scale_factor='0.0', autovacuum_vacuum_insert_threshold='200000');
ALTER TABLE acemq.outbox OWNER TO plain_owner;
COMMENT ON TABLE acemq.outbox IS 'messages waiting for the broker, retired ones, and published ones while acemq.outbox_retention keeps them';
COMMENT ON COLUMN acemq.outbox.id IS 'order of adding; rows of a lane leave in this order';
COMMENT ON COLUMN acemq.outbox.created_at IS 'when the message was added; x-acemq-first-seen';
COMMENT ON COLUMN acemq.outbox.attempts IS 'failed ones since it was added or released';
COMMENT ON COLUMN acemq.outbox.version IS 'x-acemq-version: version of the payload''s schema';
COMMENT ON COLUMN acemq.outbox.persistent IS 'true: delivery mode 2; false: 1';
COMMENT ON COLUMN acemq.outbox.caller_id IS 'the message id was given by the caller, so it is unique while the row exists';
COMMENT ON COLUMN acemq.outbox.message_id IS 'property message-id and x-acemq-id';
COMMENT ON COLUMN acemq.outbox.exchange IS 'where the message goes; empty: the default exchange';
COMMENT ON COLUMN acemq.outbox.routing_key IS 'of the message; for the default exchange the name of a queue';
COMMENT ON COLUMN acemq.outbox.content_type IS 'property content-type';
COMMENT ON COLUMN acemq.outbox.body IS 'what is sent, byte by byte; a frame with a key if the claim-check store has the payload';
COMMENT ON COLUMN acemq.outbox.headers IS 'the application''s own headers; the reserved ones are built from the other columns';
COMMENT ON COLUMN acemq.outbox.type IS 'x-acemq-type; null: the routing key';
COMMENT ON COLUMN acemq.outbox.origin IS 'x-acemq-origin; null: no header';
COMMENT ON COLUMN acemq.outbox.correlation_id IS 'x-acemq-correlation and property correlation-id; null: the message id, in the header only';
COMMENT ON COLUMN acemq.outbox.causation_id IS 'x-acemq-causation: the message that caused this one';
COMMENT ON COLUMN acemq.outbox.reply_to IS 'property reply-to and acemq-reply-to; of a hop, the queue of the step that sent it';
COMMENT ON COLUMN acemq.outbox.ordering_key IS 'rows with the same one leave strictly one after the other; null: the lane is that of the exchange';
COMMENT ON COLUMN acemq.outbox.expiration IS 'milliseconds, as the AMQP property';
COMMENT ON COLUMN acemq.outbox.priority IS 'property priority; null: none';
COMMENT ON COLUMN acemq.outbox.not_before IS 'not sent before this time';
COMMENT ON COLUMN acemq.outbox.ladder_due_at IS 'sent at once, onto the ladder of rung queues, which delivers it at this time';
COMMENT ON COLUMN acemq.outbox.next_attempt_at IS 'after a failed attempt: not tried again before this time';
COMMENT ON COLUMN acemq.outbox.retired_at IS 'when the last allowed attempt failed; waits for outbox_release or outbox_discard';
COMMENT ON COLUMN acemq.outbox.published_at IS 'when the broker confirmed it; the row is kept for acemq.outbox_retention';
COMMENT ON COLUMN acemq.outbox.leased_until IS 'a relay outside the server holds the row until then (outbox_claim)';
COMMENT ON COLUMN acemq.outbox.leased_by IS 'the name that the relay outside the server gave';
COMMENT ON COLUMN acemq.outbox.last_error IS 'what the broker said at the last failed attempt';
COMMENT ON COLUMN acemq.outbox.properties IS 'encoded AMQP properties, sent unchanged: of outbox_add_raw, or of a consumer''s retry, dead letter, reply or hop';
COMMENT ON COLUMN acemq.outbox.mandatory IS 'false: the message counts as published even if no queue takes it; true: it was added by outbox_add_raw; null: any other';
CREATE FUNCTION acemq._add(o acemq.outbox) RETURNS text
    LANGUAGE plpgsql
    AS $_$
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
END $_$;
ALTER FUNCTION acemq._add(o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._add(o acemq.outbox) IS 'internal: checks the headers and the size of a message, inserts it and returns its id';
CREATE FUNCTION acemq._add_encoded(o acemq.outbox, properties jsonb, headers jsonb) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
    o.properties := acemq._amqp_properties(jsonb_build_object('delivery_mode', 2, 'message_id', o.message_id) || properties,
                                           acemq._with_trace_context(headers));
    SELECT '', 1, NULL, NULL, NULL, NULL, NULL, NULL
    INTO o.content_type, o.version, o.headers, o.type, o.origin, o.correlation_id, o.causation_id, o.reply_to;
    RETURN acemq._add(o);
END $$;
ALTER FUNCTION acemq._add_encoded(o acemq.outbox, properties jsonb, headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._add_encoded(o acemq.outbox, properties jsonb, headers jsonb) IS 'internal: adds a message with these properties in place of its envelope';
CREATE FUNCTION acemq._advance_bookmark(INOUT bookmark jsonb) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
DECLARE
    issued constant bigint := pg_sequence_last_value('acemq.outbox_id_seq');
    writers text[];
    any_prepared boolean; -- it may be an earlier writer under a new name
BEGIN
    SELECT coalesce(array_agg(virtualtransaction), '{}'), bool_or(pid IS NULL) INTO writers, any_prepared
    FROM pg_locks WHERE relation = 'acemq.outbox'::regclass AND mode = 'RowExclusiveLock';
    IF bookmark ->> 'epoch' IS DISTINCT FROM acemq._outbox_epoch() THEN
        bookmark := jsonb_build_object('epoch', acemq._outbox_epoch());
    END IF;
    IF (any_prepared OR jsonb_exists_any(bookmark -> 'writers', writers)) IS NOT TRUE THEN
        bookmark := bookmark || jsonb_build_object('settled', bookmark -> 'issued', 'issued', issued, 'writers', writers);
    END IF;
    bookmark := bookmark || jsonb_build_object('start', least(
        coalesce((bookmark ->> 'settled')::bigint, 0), issued,
        (SELECT id FROM acemq.outbox WHERE retired_at IS NOT NULL ORDER BY id LIMIT 1),
        (SELECT id FROM acemq.outbox
         WHERE (not_before IS NULL OR not_before <= created_at) AND retired_at IS NULL AND published_at IS NULL ORDER BY id LIMIT 1)));
END $$;
ALTER FUNCTION acemq._advance_bookmark(INOUT bookmark jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._advance_bookmark(INOUT bookmark jsonb) IS 'internal: finds the id at which claims can start';
CREATE FUNCTION acemq._amqp_describe_json(properties bytea) RETURNS bytea
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
    flags constant integer := get_byte(properties, 0);
    content_type bytea := CASE WHEN flags & 128 <> 0 THEN substr(properties, 4, get_byte(properties, 2)) ELSE '' END;
BEGIN
    IF encode(content_type, 'escape') COLLATE "C" !~* '^[^;]*[/+]json *$' THEN
        content_type := 'application/json';
    END IF;
    RETURN acemq._amqp_edit_headers(
        set_byte(substr(properties, 1, 2), 0, (flags | 128) & 191) || substr(int4send(octet_length(content_type)), 4)
        || content_type || substr(properties, acemq._amqp_headers_start(properties) + 1), '{compression, x-acemq-claim}', '');
END $_$;
ALTER FUNCTION acemq._amqp_describe_json(properties bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_describe_json(properties bytea) IS 'internal: encoded properties for a new body of plain JSON in UTF-8; null if they exceed a frame';
CREATE FUNCTION acemq._amqp_edit_headers(properties bytea, removed text[], added bytea) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
    flags constant integer := get_byte(properties, 0);
    start constant integer := acemq._amqp_headers_start(properties);
    finish integer := start;
    entries bytea := '';
BEGIN
    IF flags & 32 <> 0 THEN
        finish := start + 4 + acemq._amqp_length(properties, start);
        entries := substr(properties, start + 5, finish - start - 4);
    END IF;
    entries := added || CASE WHEN cardinality(removed) > 0 THEN acemq._amqp_without_headers(entries, removed) ELSE entries END;
    properties := set_byte(substr(properties, 1, start), 0, flags | 32) || int4send(octet_length(entries)) || entries
                  || substr(properties, finish + 1);
    RETURN acemq._amqp_fitting(properties);
END $$;
ALTER FUNCTION acemq._amqp_edit_headers(properties bytea, removed text[], added bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_edit_headers(properties bytea, removed text[], added bytea) IS 'internal: encoded properties without some headers and with other, encoded ones; null if they exceed a frame';
CREATE FUNCTION acemq._amqp_fitting(properties bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT CASE WHEN octet_length(properties) <= 131072 - 20 THEN properties END
$$;
ALTER FUNCTION acemq._amqp_fitting(properties bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_fitting(properties bytea) IS 'internal: the encoded properties, or null if they exceed a frame';
CREATE FUNCTION acemq._amqp_header(name text, kind text, value bytea) RETURNS bytea
    LANGUAGE sql STABLE
    AS $$
    SELECT substr(int4send(octet_length(name)), 4) || convert_to(name || kind, 'UTF8')
           || CASE kind WHEN 'S' THEN int4send(octet_length(value)) ELSE '' END || value
$$;
ALTER FUNCTION acemq._amqp_header(name text, kind text, value bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_header(name text, kind text, value bytea) IS 'internal: one encoded header with an ASCII name, of a fixed-width kind or a string';
CREATE FUNCTION acemq._amqp_headers_start(properties bytea) RETURNS integer
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
    at integer := 2;
BEGIN
    IF get_byte(properties, 0) & 128 <> 0 THEN
        at := at + 1 + get_byte(properties, at);
    END IF;
    RETURN at + CASE WHEN get_byte(properties, 0) & 64 <> 0 THEN 1 + get_byte(properties, at) ELSE 0 END;
END $$;
ALTER FUNCTION acemq._amqp_headers_start(properties bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_headers_start(properties bytea) IS 'internal: the position of the headers in encoded properties';
CREATE FUNCTION acemq._amqp_length(encoded bytea, at integer) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT (get_byte(encoded, at)::bigint << 24) + (get_byte(encoded, at + 1) << 16)
           + (get_byte(encoded, at + 2) << 8) + get_byte(encoded, at + 3)
$$;
ALTER FUNCTION acemq._amqp_length(encoded bytea, at integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_length(encoded bytea, at integer) IS 'internal: the unsigned number in the four bytes at a position';
CREATE FUNCTION acemq._amqp_properties(properties jsonb, headers jsonb) RETURNS bytea
    LANGUAGE plpgsql
    AS $_$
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
END $_$;
ALTER FUNCTION acemq._amqp_properties(properties jsonb, headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_properties(properties jsonb, headers jsonb) IS 'internal: checked and encoded AMQP properties';
CREATE FUNCTION acemq._amqp_read_integer(encoded bytea, start integer, size integer) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT ('x' || lpad(encode(substr(encoded, start, size), 'hex'), 16, '0'))::bit(64)::bigint
$$;
ALTER FUNCTION acemq._amqp_read_integer(encoded bytea, start integer, size integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_read_integer(encoded bytea, start integer, size integer) IS 'internal: a big-endian number, which is signed only if it has eight bytes';
CREATE FUNCTION acemq._amqp_read_properties(encoded bytea, OUT properties jsonb, OUT headers jsonb) RETURNS record
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._amqp_read_properties(encoded bytea, OUT properties jsonb, OUT headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_read_properties(encoded bytea, OUT properties jsonb, OUT headers jsonb) IS 'internal: encoded AMQP properties, and the headers among them, as JSON';
CREATE FUNCTION acemq._amqp_read_table(encoded bytea, is_array boolean DEFAULT false) RETURNS jsonb
    LANGUAGE plpgsql
    SET extra_float_digits TO '1'
    AS $$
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
ALTER FUNCTION acemq._amqp_read_table(encoded bytea, is_array boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_read_table(encoded bytea, is_array boolean) IS 'internal: the contents of an AMQP table or array as JSON';
CREATE FUNCTION acemq._amqp_short_string(value text) RETURNS bytea
    LANGUAGE sql STABLE
    AS $$
    SELECT substr(int4send(octet_length(value)), 4) || convert_to(value, 'UTF8')
$$;
ALTER FUNCTION acemq._amqp_short_string(value text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_short_string(value text) IS 'internal: a length byte and the text';
CREATE FUNCTION acemq._amqp_table(container jsonb, depth integer DEFAULT 0) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._amqp_table(container jsonb, depth integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_table(container jsonb, depth integer) IS 'internal: a JSON object or array as an AMQP table or array';
CREATE FUNCTION acemq._amqp_without_headers(entries bytea, removed text[]) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
    kept bytea := '';
    kept_until integer := 0;
    at integer := 0;
    value_at integer;
    kind integer;
    next_at bigint;
BEGIN
    WHILE at < octet_length(entries) LOOP
        value_at := at + get_byte(entries, at) + 2;
        EXIT WHEN value_at > octet_length(entries);
        kind := get_byte(entries, value_at - 1);
        next_at := value_at + CASE WHEN kind NOT BETWEEN 1 AND 127 THEN NULL
                                   WHEN strpos('SxFA', chr(kind)) > 0 AND value_at + 4 <= octet_length(entries)
                                   THEN 4 + acemq._amqp_length(entries, value_at)
                                   ELSE ('{0, 1,1,1, 2,2, 4,4,4, 5, 8,8,8,8}'::integer[])[strpos('VtbBsuIifDlLdT', chr(kind))] END;
        EXIT WHEN next_at IS NULL OR next_at > octet_length(entries);
        IF encode(substr(entries, at + 2, value_at - at - 2), 'escape') = ANY (removed) THEN
            kept := kept || substr(entries, kept_until + 1, at - kept_until);
            kept_until := next_at;
        END IF;
        at := next_at;
    END LOOP;
    RETURN kept || substr(entries, kept_until + 1);
END $$;
ALTER FUNCTION acemq._amqp_without_headers(entries bytea, removed text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._amqp_without_headers(entries bytea, removed text[]) IS 'internal: the entries of an AMQP table, without those of these ASCII names';
CREATE FUNCTION acemq._as_received(o acemq.outbox) RETURNS acemq.message
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._as_received(o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._as_received(o acemq.outbox) IS 'internal: a row of the outbox as a handler would receive it';
CREATE FUNCTION acemq._await_relay(began timestamp with time zone, deadline timestamp with time zone, when_late text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    relay constant acemq.relays := acemq._best_relay();
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE feature_not_supported USING MESSAGE = 'cannot wait for the relay at this isolation level',
            HINT = 'Call it at READ COMMITTED, where the relay''s commits are visible.';
    ELSIF (SELECT fenced OR paused FROM acemq._fence())
          OR relay.name IS NULL AND clock_timestamp() >= least(deadline, began + interval '5 s') THEN
        RAISE SQLSTATE 'AQ003' USING MESSAGE = 'no relay is running for this database',
            HINT = 'Start "acemq-relay run", or call acemq.relay_resume(); acemq.doctor() says which.';
    ELSIF clock_timestamp() >= deadline THEN
        RAISE SQLSTATE 'AQ004' USING MESSAGE = when_late, HINT = 'See acemq.doctor(), or pass a longer timeout.',
            DETAIL = concat('Relay ', relay.name, ' was ', relay.status ->> 'state', ' at ', relay.seen_at,
                            '. Its last error, at ' || relay.last_error_at || ': ' || (relay.status ->> 'last_error'), '.');
    END IF;
    PERFORM pg_sleep(least(0.01 + extract(epoch FROM clock_timestamp() - began) / 10, 1));
END $$;
ALTER FUNCTION acemq._await_relay(began timestamp with time zone, deadline timestamp with time zone, when_late text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._await_relay(began timestamp with time zone, deadline timestamp with time zone, when_late text) IS 'internal: sleeps for a moment, or raises an error if waiting is in vain';
CREATE FUNCTION acemq._backlog() RETURNS jsonb
    LANGUAGE plpgsql
    SET lock_timeout TO '100ms'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    RETURN to_jsonb(backlog) FROM (
        WITH pending AS NOT MATERIALIZED (SELECT * FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL),
             unscheduled AS NOT MATERIALIZED (SELECT * FROM pending WHERE not_before IS NULL OR not_before <= created_at),
             scheduled AS NOT MATERIALIZED (SELECT * FROM pending WHERE not_before > created_at)
        SELECT counted = 100000 AS pending_approximate, oldest, at - oldest AS oldest_age, held.*,
               CASE WHEN counted < 100000 OR EXISTS (SELECT FROM acemq.outbox WHERE published_at IS NOT NULL) THEN counted
                    ELSE greatest(counted, pg_stat_get_live_tuples('acemq.outbox'::regclass)) END AS pending,
               (SELECT count(*) FROM acemq.outbox WHERE retired_at IS NOT NULL) AS retired
        FROM (SELECT count(*) AS counted FROM (SELECT FROM unscheduled UNION ALL SELECT FROM scheduled LIMIT 100000) p) c,
             least((SELECT created_at FROM unscheduled ORDER BY id LIMIT 1),
                   (SELECT min(not_before) FROM scheduled WHERE not_before <= at)) oldest
        LEFT JOIN (SELECT greatest(created_at, not_before) AS held_since,
                          format('%s is held by message "%s" until %s: %s', acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key),
                                 message_id, next_attempt_at, last_error) AS held_by
                   FROM acemq.outbox WHERE next_attempt_at IS NOT NULL ORDER BY held_since LIMIT 1) held ON true) backlog;
EXCEPTION WHEN lock_not_available THEN
    RETURN '{}';
END $$;
ALTER FUNCTION acemq._backlog() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._backlog() IS 'internal: how many messages wait or are retired, and which lane is held';
CREATE FUNCTION acemq._backlog_is_old(facts jsonb) RETURNS boolean
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT ((facts ->> 'oldest')::timestamptz < clock_timestamp() - interval '1 minute') IS TRUE
$$;
ALTER FUNCTION acemq._backlog_is_old(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._backlog_is_old(facts jsonb) IS 'internal: whether a message has waited long enough to be reported';
CREATE FUNCTION acemq._begin_claim() RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE NOWAIT;
    -- A producer's commit may not be durable yet.  This one flushes past it, and waits for synchronous standbys.
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        SET LOCAL synchronous_commit = on;
    END IF;
    RETURN true;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END $$;
ALTER FUNCTION acemq._begin_claim() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._begin_claim() IS 'internal: makes this the only claiming transaction; false if there is another';
CREATE TABLE acemq.consumer (
    name text NOT NULL COLLATE pg_catalog."C",
    id uuid NOT NULL,
    queue text NOT NULL COLLATE pg_catalog."C",
    handler text NOT NULL COLLATE pg_catalog."C",
    takes_message boolean NOT NULL,
    run_as name NOT NULL,
    paused boolean NOT NULL,
    concurrency integer NOT NULL,
    prefetch integer NOT NULL,
    max_attempts integer NOT NULL,
    retry_delay interval NOT NULL,
    retry_backoff double precision NOT NULL,
    retry_delay_max interval NOT NULL,
    give_up_after interval,
    timeout interval NOT NULL,
    idempotency_key text NOT NULL,
    idempotency_scope text NOT NULL,
    ordered_by text,
    log boolean NOT NULL,
    mode text NOT NULL,
    pipeline text,
    slip_form text,
    stream_offset text,
    on_error text,
    takes_body boolean DEFAULT false NOT NULL,
    batch_size integer,
    deploy text COLLATE pg_catalog."C",
    moving_from text[] COLLATE pg_catalog."C",
    dead_letters text DEFAULT 'queue'::text NOT NULL
);
ALTER TABLE acemq.consumer OWNER TO plain_owner;
COMMENT ON TABLE acemq.consumer IS 'the definitions of the consumers; the view acemq.consumers adds their state';
COMMENT ON COLUMN acemq.consumer.name IS 'the name of the consumer';
COMMENT ON COLUMN acemq.consumer.id IS 'tells the consumer from an earlier one of the same name';
COMMENT ON COLUMN acemq.consumer.queue IS 'the queue or stream to read';
COMMENT ON COLUMN acemq.consumer.handler IS 'the schema-qualified name of the function';
COMMENT ON COLUMN acemq.consumer.takes_message IS 'whether the handler takes acemq.message, or an array of it';
COMMENT ON COLUMN acemq.consumer.run_as IS 'the role that the handler process connects as';
COMMENT ON COLUMN acemq.consumer.paused IS 'set by consumer_pause(), cleared by consumer_resume()';
COMMENT ON COLUMN acemq.consumer.concurrency IS 'how many handlers may run at once';
COMMENT ON COLUMN acemq.consumer.prefetch IS 'unacknowledged deliveries per subscription';
COMMENT ON COLUMN acemq.consumer.max_attempts IS 'attempts per message, including the first';
COMMENT ON COLUMN acemq.consumer.retry_delay IS 'the wait before the second attempt';
COMMENT ON COLUMN acemq.consumer.retry_backoff IS 'the factor by which each further wait grows';
COMMENT ON COLUMN acemq.consumer.retry_delay_max IS 'the wait does not grow beyond this';
COMMENT ON COLUMN acemq.consumer.give_up_after IS 'a message of this age is not retried; null: no limit';
COMMENT ON COLUMN acemq.consumer.timeout IS 'a handler that runs longer is canceled';
COMMENT ON COLUMN acemq.consumer.idempotency_key IS 'the selector by which duplicates are recognized, or none';
COMMENT ON COLUMN acemq.consumer.idempotency_scope IS 'the prefix of the keys in acemq.idempotency';
COMMENT ON COLUMN acemq.consumer.ordered_by IS 'the selector whose equal values are handled in queue order; null: none';
COMMENT ON COLUMN acemq.consumer.log IS 'whether each delivery is logged';
COMMENT ON COLUMN acemq.consumer.mode IS 'handle, serve (a responder) or step (of a routing slip)';
COMMENT ON COLUMN acemq.consumer.pipeline IS 'mode step: the pipeline that the step belongs to';
COMMENT ON COLUMN acemq.consumer.slip_form IS 'mode step: route or slip converts to that form; null keeps the form';
COMMENT ON COLUMN acemq.consumer.stream_offset IS 'where a stream reader without a position starts; null for a queue';
COMMENT ON COLUMN acemq.consumer.on_error IS 'what a stream reader does after the last attempt: stop, skip or dead_letter';
COMMENT ON COLUMN acemq.consumer.takes_body IS 'whether the handler takes bytea; with neither, it takes jsonb';
COMMENT ON COLUMN acemq.consumer.batch_size IS 'the most messages in one call; null unless the handler takes an array';
COMMENT ON COLUMN acemq.consumer.deploy IS 'the deploy that last named it; null: none';
COMMENT ON COLUMN acemq.consumer.moving_from IS 'the earlier queues that it finishes, in this order, before it reads its queue; null unless it is moving';
COMMENT ON COLUMN acemq.consumer.dead_letters IS 'where dead-lettered and parked messages go: queue (QUEUE.dlq and QUEUE.parked) or table (acemq.dead_letters)';
CREATE FUNCTION acemq._begin_move(c acemq.consumer, was jsonb) RETURNS SETOF text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    old acemq.consumer;
    earlier text;
    queues text[] := '{}';  -- the last one gets the new messages so far
BEGIN
    FOR old IN SELECT * FROM jsonb_populate_recordset(NULL::acemq.consumer, was) LOOP
        IF (old.name, old.queue) <> (c.name, c.queue) AND old.idempotency_scope <> c.idempotency_scope AND c.idempotency_key <> 'none' THEN
            RETURN NEXT acemq._warn(
                format('consumer "%s" has another idempotency_scope than "%s", so it may handle a message again', c.name, old.name),
                format('If it replaces that consumer, give it the option "idempotency_scope": %s.', to_json(old.idempotency_scope)));
        ELSIF old.queue <> c.queue AND coalesce(c.stream_offset, old.stream_offset) IS NULL
              AND (c.idempotency_key = 'none' OR c.idempotency_key <> old.idempotency_key) AND acemq._is_bound(c.queue) THEN
            RETURN NEXT acemq._warn(
                format('consumer "%s" may handle a message again that reaches both "%s" and "%s"', c.name, old.queue, c.queue),
                'Give it an idempotency_key in an earlier deploy, or stop other senders during this one.');
        ELSIF old.id IS NOT NULL THEN
            -- A predecessor.  The consumer's own earlier definition has no id, and was compared when it was replaced.
            PERFORM acemq._warn_of_changed_keys(c, old);
        END IF;
        -- A merge.  Each queue may have messages that are older than some in the other.
        RETURN QUERY SELECT acemq._warn_of_order(
            format('consumer "%s" finishes queue "%s" before queue "%s", and may handle messages out of order',
                   c.name, queues[cardinality(queues)], old.queue))
        WHERE c.ordered_by IS NOT NULL AND coalesce(c.stream_offset, old.stream_offset) IS NULL
          AND old.queue <> queues[cardinality(queues)];
        FOREACH earlier IN ARRAY CASE WHEN old.queue = ANY (old.moving_from) THEN old.moving_from ELSE old.moving_from || old.queue END LOOP
            queues := array_remove(queues, earlier);
            IF earlier = c.queue THEN
                queues := queues || earlier;
            ELSIF coalesce(c.stream_offset, old.stream_offset) IS NOT NULL THEN
                RETURN NEXT acemq._warn(format('consumer "%s" does not finish "%s"', c.name, earlier),
                    'A consumer switches to or from a stream at once.  Let it catch up before such a deploy.');
            ELSIF EXISTS (SELECT FROM acemq.consumer WHERE queue = earlier) THEN
                RETURN NEXT format('it leaves the messages of queue "%s" to the consumer that reads it now', earlier);
                RETURN QUERY SELECT acemq._warn_of_order(
                    format('consumer "%s" leaves queue "%s" unfinished to "%s", so they may handle messages out of order',
                           c.name, earlier, min(name)))
                FROM acemq.consumer WHERE queue = earlier HAVING coalesce(c.ordered_by, min(ordered_by)) IS NOT NULL;
            ELSE
                queues := queues || earlier;
                RETURN QUERY SELECT acemq._warn(
                    format('queue "%s" is still bound, and will have no consumer once "%s" has caught up', earlier, c.name),
                    format('Check the spelling of queue "%s" in the definition of the consumer.  If it is right, remove the bindings '
                           'of "%s" from the file, and call acemq.unbind() for those that belong to no deploy.', c.queue, earlier))
                WHERE earlier = old.queue AND acemq._is_bound(earlier);
                -- AMQP removes one binding at a time.  In between, the old queue misses some messages and gets later ones.
                RETURN QUERY SELECT acemq._warn(
                    format('consumer "%s" may swap messages that are sent while the bindings of queue "%s" are removed one by one',
                           c.name, earlier),
                    'Run such a deploy while nothing is sent to that queue, or first replace its bindings by a single one.')
                FROM acemq.declaration
                WHERE c.ordered_by IS NOT NULL AND earlier = old.queue
                  AND kind = 'binding' AND definition @> jsonb_build_object('queue', earlier, 'bound', false)
                HAVING count(*) > 1;
            END IF;
        END LOOP;
    END LOOP;
    IF c.ordered_by IS NULL OR queues[cardinality(queues)] = c.queue THEN
        queues := array_remove(queues, c.queue);
    END IF;
    IF nullif(queues, '{}') IS DISTINCT FROM c.moving_from THEN
        UPDATE acemq.consumer SET moving_from = nullif(queues, '{}') WHERE name = c.name;
    END IF;
    RETURN QUERY SELECT format('it first finishes "%s"', array_to_string(queues, '", "')) WHERE queues <> '{}';
END
$$;
ALTER FUNCTION acemq._begin_move(c acemq.consumer, was jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._begin_move(c acemq.consumer, was jsonb) IS 'internal: sets the queues that a consumer has to finish, and returns notes on that';
CREATE TABLE acemq.relays (
    name text NOT NULL COLLATE pg_catalog."C",
    seen_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    since timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    last_error_at timestamp with time zone,
    status jsonb NOT NULL,
    counters jsonb NOT NULL,
    transactions jsonb
);
ALTER TABLE acemq.relays OWNER TO plain_owner;
COMMENT ON TABLE acemq.relays IS 'the last heartbeat of each acemq-relay process of the past day';
COMMENT ON COLUMN acemq.relays.transactions IS 'the open transactions of the database, and when a relay first saw each';
CREATE FUNCTION acemq._best_relay() RETURNS acemq.relays
    LANGUAGE sql
    AS $$
    SELECT * FROM acemq.relays WHERE seen_at > clock_timestamp() - interval '20 s' AND status ->> 'state' <> 'stopped'
        AND seen_at > ALL (SELECT seen_at FROM acemq.relays
                           WHERE status ->> 'state' = 'stopped' AND seen_at < clock_timestamp() - interval '2 s')
    ORDER BY seen_at < clock_timestamp() - interval '9 s',
             array_position('{relaying, idle, blocked, disconnected}', status ->> 'state'), seen_at DESC LIMIT 1
$$;
ALTER FUNCTION acemq._best_relay() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._best_relay() IS 'internal: of the relays that still report, the one in the best state';
CREATE FUNCTION acemq._binding_as_sent(definition jsonb) RETURNS jsonb
    LANGUAGE sql STABLE
    AS $$
    SELECT jsonb_build_array(definition -> 'routing_key', sent, regexp_replace(sent::text, '[.][0-9]+', '.', 'g'))
    FROM (SELECT jsonb_object_agg(key, value) FROM jsonb_each(definition -> 'arguments') WHERE value <> 'null') AS s (sent)
$$;
ALTER FUNCTION acemq._binding_as_sent(definition jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._binding_as_sent(definition jsonb) IS 'internal: equal for the keys and arguments of bindings that the broker cannot tell apart';
CREATE FUNCTION acemq._binding_demands(binding jsonb) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    match constant text := binding #>> '{arguments, x-match}';
    type constant text := coalesce(acemq._exchange_type(binding ->> 'exchange'), CASE WHEN match IS NULL THEN 'topic' ELSE 'headers' END);
    words constant text[] := string_to_array(binding ->> 'routing_key', '.');
    gaps constant integer[] := CASE type WHEN 'topic' THEN array_positions(words, '#') ELSE '{}' END;
    least_words constant integer := cardinality(words) - cardinality(gaps);
    demands text[] := ARRAY[]::text[];  -- keys and values in turn
BEGIN
    IF type = 'headers' THEN
        RETURN coalesce((SELECT jsonb_object_agg('header ' || key, value) FROM jsonb_each(binding -> 'arguments')
                         WHERE key NOT LIKE 'x-%' AND value <> 'null' HAVING concat(match) NOT LIKE 'any%' OR count(*) = 1), '{}');
    ELSIF type NOT IN ('direct', 'topic') THEN
        RETURN '{}'::jsonb;
    END IF;
    FOR n IN 1 .. cardinality(words) LOOP
        CONTINUE WHEN words[n] = '*' AND type = 'topic';
        demands := demands || CASE WHEN n < ALL (gaps) THEN ARRAY['word ' || n, words[n]] END
                           || CASE WHEN n > ALL (gaps) THEN ARRAY['word ' || n - cardinality(words) - 1, words[n]] END;
    END LOOP;
    FOR n IN 1 .. least_words + (gaps = '{}')::integer LOOP
        demands := demands || ARRAY['has ' || n, (n <= least_words)::text];
    END LOOP;
    RETURN jsonb_object(demands);
END
$$;
ALTER FUNCTION acemq._binding_demands(binding jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._binding_demands(binding jsonb) IS 'internal: what a message must have to take a binding';
CREATE FUNCTION acemq._binding_heirs(deploy text, old_queues text[]) RETURNS TABLE(old_queue text, queue text, newly boolean)
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT one ->> 'queue', other ->> 'queue', bool_or(other @> '{"is_newcomer": true}')
    FROM acemq._overlapping(
        ARRAY(SELECT before FROM acemq.deploy_item WHERE deploy = $1 AND kind = 'binding' AND before ->> 'queue' = ANY (old_queues)),
        ARRAY(SELECT definition || jsonb_build_object('is_newcomer', is_newcomer)
              FROM acemq.declaration d JOIN acemq.deploy_item i USING (kind, name)
              WHERE i.deploy = $1 AND kind = 'binding' AND definition @> '{"bound": true}' AND old_queues <> '{}'))
    GROUP BY 1, 2
$_$;
ALTER FUNCTION acemq._binding_heirs(deploy text, old_queues text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._binding_heirs(deploy text, old_queues text[]) IS 'internal: the queues of the open deploy that get messages which these got before it';
CREATE FUNCTION acemq._binding_keys(type text, key text) RETURNS TABLE(pattern text, is_topic boolean)
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT CASE WHEN type IN ('direct', 'topic') OR type IS NULL AND key <> '' THEN key ELSE '#' END,
           type IS DISTINCT FROM 'direct'
$$;
ALTER FUNCTION acemq._binding_keys(type text, key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._binding_keys(type text, key text) IS 'internal: the routing keys that could take a binding, as one key or a topic pattern';
CREATE FUNCTION acemq._binding_name(definition jsonb) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN format(CASE WHEN jsonb_exists(definition, 'queue') THEN '%s -> %s (%s)' ELSE '%s => %s (%s)' END,
                  replace(definition ->> 'exchange', ' ', '  '),
                  replace(coalesce(definition ->> 'queue', definition ->> 'destination'), ' ', '  '), definition ->> 'routing_key')
        || CASE WHEN definition -> 'arguments' = '{}' THEN ''
                ELSE ' ' || left(encode(sha256(convert_to((definition -> 'arguments')::text, 'UTF8')), 'hex'), 16) END;
END $$;
ALTER FUNCTION acemq._binding_name(definition jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._binding_name(definition jsonb) IS 'internal: the name of a binding''s declaration';
CREATE FUNCTION acemq._bindings_overlap(a jsonb, b jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    type constant text := coalesce(acemq._exchange_type(a ->> 'exchange'), 'topic');
BEGIN
    IF a ->> 'exchange' <> b ->> 'exchange' THEN
        RETURN false;
    ELSIF type = 'topic' AND concat(a ->> 'routing_key', b ->> 'routing_key') !~ '[*#]' THEN
        RETURN a ->> 'routing_key' = b ->> 'routing_key';
    ELSIF type = 'headers' AND concat(a #>> '{arguments, x-match}', b #>> '{arguments, x-match}') NOT LIKE '%any%' THEN
        RETURN NOT EXISTS (SELECT FROM jsonb_each(a -> 'arguments') x JOIN jsonb_each(b -> 'arguments') y USING (key)
                           WHERE key NOT LIKE 'x-%' AND x.value <> y.value AND 'null' NOT IN (x.value, y.value));
    END IF;
    RETURN (SELECT x.pattern = y.pattern
                OR x.is_topic AND acemq._patterns_overlap(string_to_array(x.pattern, '.'), string_to_array(y.pattern, '.'))
            FROM acemq._binding_keys(type, a ->> 'routing_key') x, acemq._binding_keys(type, b ->> 'routing_key') y);
END $$;
ALTER FUNCTION acemq._bindings_overlap(a jsonb, b jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._bindings_overlap(a jsonb, b jsonb) IS 'internal: whether one message could take both bindings, given as definitions';
CREATE FUNCTION acemq._body(payload bytea, content_type text) RETURNS bytea
    LANGUAGE sql
    RETURN payload;
ALTER FUNCTION acemq._body(payload bytea, content_type text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._body(payload bytea, content_type text) IS 'internal: the bytes of a payload';
CREATE FUNCTION acemq._body(payload json, content_type text) RETURNS bytea
    LANGUAGE sql
    RETURN convert_to((payload)::text, 'UTF8'::name);
ALTER FUNCTION acemq._body(payload json, content_type text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._body(payload json, content_type text) IS 'internal: the bytes of a payload';
CREATE FUNCTION acemq._body(payload jsonb, content_type text) RETURNS bytea
    LANGUAGE sql
    RETURN convert_to((payload)::text, 'UTF8'::name);
ALTER FUNCTION acemq._body(payload jsonb, content_type text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._body(payload jsonb, content_type text) IS 'internal: the bytes of a payload';
CREATE FUNCTION acemq._body(payload text, content_type text) RETURNS bytea
    LANGUAGE plpgsql
    AS $_$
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
END $_$;
ALTER FUNCTION acemq._body(payload text, content_type text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._body(payload text, content_type text) IS 'internal: the bytes of a payload, which is JSON unless the content type differs';
CREATE FUNCTION acemq._busy_relay_hint() RETURNS text
    LANGUAGE sql
    AS $$
    SELECT format('A relay is running, but its call in process %s has not ended: it is slow, or waits for a synchronous standby.  '
                  'Look for that process in pg_stat_activity, and for triggers on acemq.outbox.  Another relay would not help.', pid)
    FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE datname = current_database() AND granted AND mode <> 'AccessShareLock'
      AND (relation = 'acemq._claim_lock'::regclass OR relation = 'acemq.outbox'::regclass AND application_name = 'acemq-relay')
    ORDER BY pid LIMIT 1
$$;
ALTER FUNCTION acemq._busy_relay_hint() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._busy_relay_hint() IS 'internal: the advice for a relay that is silent because a call of its has not ended';
CREATE FUNCTION acemq._catalog_checksum() RETURNS numeric
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN (
        WITH ignored AS (
            SELECT oid FROM pg_namespace WHERE nspname = 'acemq' OR starts_with(nspname, 'pg_temp_') OR starts_with(nspname, 'pg_toast')),
        objects (id, version, schema) AS (
            SELECT oid, xmin, oid FROM pg_namespace
            UNION ALL SELECT oid, xmin, pronamespace FROM pg_proc WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, oprnamespace FROM pg_operator WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, collnamespace FROM pg_collation WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, cfgnamespace FROM pg_ts_config WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, dictnamespace FROM pg_ts_dict WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, typnamespace FROM pg_type WHERE oid >= 16384 AND typrelid = 0 AND typarray <> 0
            UNION ALL SELECT oid, xmin, (SELECT typnamespace FROM pg_type WHERE oid = enumtypid) FROM pg_enum
            UNION ALL SELECT oid, xmin, connamespace FROM pg_constraint WHERE contypid >= 16384
            UNION ALL SELECT oid, xmin, (SELECT typnamespace FROM pg_type WHERE oid = greatest(castsource, casttarget))
                      FROM pg_cast WHERE oid >= 16384
            UNION ALL SELECT setrole, xmin, 0 FROM pg_db_role_setting
                      WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
                        AND (setrole = 0 OR pg_get_userbyid(setrole) IN (SELECT run_as FROM acemq.consumer))),
        versions (id, version) AS (
            SELECT id, version FROM objects WHERE schema NOT IN (TABLE ignored)
            UNION ALL
            SELECT c.oid, part.xmin FROM pg_class c, LATERAL (
                SELECT xmin FROM pg_type WHERE oid = c.reltype
                UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0) part
            WHERE c.oid >= 16384 AND relkind NOT IN ('i', 'I', 't') AND NOT relispartition AND relnamespace NOT IN (TABLE ignored))
        SELECT sum(hashoidextended(id, version::text::bigint)) FROM versions);
END $$;
ALTER FUNCTION acemq._catalog_checksum() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._catalog_checksum() IS 'internal: a number that changes with all that a session may have cached';
CREATE FUNCTION acemq._change_leased(statement text, id bigint, arguments jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $_$
BEGIN
    PERFORM FROM acemq._on_outbox(statement || $q$ WHERE id = ($1 -> 'id')::bigint RETURNING true $q$,
                                  arguments || jsonb_build_object('id', id)) AS r (done boolean);
    IF NOT FOUND THEN
        RAISE triggered_data_change_violation USING HINT = 'Look at what has been put on table acemq.outbox.',
            MESSAGE = 'a trigger on table acemq.outbox has kept a message from being changed or removed';
    END IF;
END $_$;
ALTER FUNCTION acemq._change_leased(statement text, id bigint, arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._change_leased(statement text, id bigint, arguments jsonb) IS 'internal: completes an UPDATE or DELETE for one locked message, and runs it';
CREATE FUNCTION acemq._changed_options(c acemq.consumer) RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT jsonb_object_agg(option, to_jsonb(c) -> option)
    FROM acemq._consumer_defaults(c.name, c.stream_offset IS NOT NULL, c.batch_size) defaults,
         jsonb_object_keys(defaults) option
    WHERE to_jsonb(c) -> option <> to_jsonb(jsonb_populate_record(c, defaults)) -> option
$$;
ALTER FUNCTION acemq._changed_options(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._changed_options(c acemq.consumer) IS 'internal: the options of a consumer that differ from their defaults, and run_as';
CREATE FUNCTION acemq._check_arguments(arguments jsonb) RETURNS void
    LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM acemq._check_header_names('arguments', arguments);
    IF octet_length(acemq._amqp_table(arguments)) > 4096 THEN
        PERFORM acemq._refuse('54000', 'arguments', 'is too large', 'Use at most 4096 bytes.');
    END IF;
END $$;
ALTER FUNCTION acemq._check_arguments(arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_arguments(arguments jsonb) IS 'internal: raises an error unless the value can be sent as AMQP arguments';
CREATE FUNCTION acemq._check_broker(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    state constant text := facts ->> 'state';
    state_since constant text := concat_ws(' since ', state, facts ->> 'since');
    error constant text := 'at ' || (facts ->> 'connection_error_at') || ': ' || (facts ->> 'connection_error');
    cause constant text := CASE WHEN state = 'paused' AND facts ->> 'relay_on' = 'false' THEN 'relay off'
                                WHEN state <> 'disconnected' THEN state
                                WHEN facts ->> 'connect_problem' IS NOT NULL THEN facts ->> 'connect_problem'
                                WHEN facts @> '{"settings_of_worker": true, "has_url": false}' THEN 'no URL'
                                ELSE state END;
BEGIN
    IF state IN ('relaying', 'idle') THEN
        RETURN QUERY SELECT 'broker', true, format('%s, %s', facts ->> 'broker', state_since), NULL;
    ELSIF state = 'paused' AND acemq._relay_is_unwanted(facts) THEN
        RETURN QUERY SELECT 'broker', true, 'not connected: acemq.relay is off', NULL;
    ELSE
        RETURN QUERY SELECT 'broker', false, concat_ws('; ', problem, state_since, evidence), hint
        FROM (VALUES
            ('blocked', 'the broker has blocked publishing', error,
             'It is low on memory or disk space: relaying goes on by itself when that has ended.'),
            ('relay off', 'not connected: acemq.relay is off', NULL, 'See the check "relay on".'),
            ('paused', 'not connected: relaying is paused', NULL, 'Call acemq.relay_resume().'),
            ('fenced', 'not connected: this database is a copy of another one', NULL,
             'Call acemq.relay_resume() if this copy may send messages; leave it alone if it is for tests.'),
            ('needs restart', 'not connected: library and extension do not fit', NULL, 'See the check of the versions.'),
            ('starting', 'not connected: the worker is starting, or none runs', NULL, 'See the check of the worker.'),
            ('no URL', 'not connected: the worker has no broker URL', NULL, 'See the check of the broker URL.'),
            ('login refused', 'the broker refuses the login', error,
             'Correct user, password and virtual host in acemq.url; where acemq.password_file is set, the password is '
             'its first line. The worker tries again twice a minute, and whenever acemq.outbox_sweep() is called.'),
            ('misconfigured', 'not connected: a setting or a file that it names cannot be used', error,
             'Correct it; the worker tries again twice a minute, after a reload, and whenever acemq.outbox_sweep() is '
             'called.'),
            ('unreachable', 'the broker cannot be reached', error,
             'See whether it runs, and whether this server gets to the host and port of acemq.url; what answers '
             'without letting the worker in may be no AMQP broker, or expect TLS (amqps://).  The worker goes on '
             'trying by itself.'),
            ('disconnected', 'not connected', error, 'The worker is about to connect; see the broker''s log if this stays.')
        ) AS causes (name, problem, evidence, hint)
        WHERE name = cause;
    END IF;
    -- A node that is cut off from its cluster keeps the connection open and confirms nothing.
    RETURN QUERY SELECT * FROM acemq._verdict('confirms',
        'nothing has been confirmed since ' || (facts ->> 'unconfirmed_since'), 'none is overdue',
        'Check the broker for a network partition, or a queue that is full or has lost its quorum.  List every node '
        'in acemq.url, so that the relay can move to another one.');
END
$$;
ALTER FUNCTION acemq._check_broker(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_broker(facts jsonb) IS 'internal: checks of the relay''s connection';
CREATE FUNCTION acemq._check_broker_name(argument text, value text, may_be_empty boolean DEFAULT false, max_bytes integer DEFAULT 255) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    IF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument),
            HINT = 'Pass a name.';
    ELSIF value = '' AND NOT may_be_empty THEN
        RAISE invalid_parameter_value USING MESSAGE = format('argument "%s" must not be empty', argument),
            HINT = 'Pass a name.';
    ELSIF octet_length(convert_to(value, 'UTF8')) > max_bytes THEN
        RAISE string_data_right_truncation USING MESSAGE = format('argument "%s" is too long', argument),
            HINT = format('Use at most %s bytes of UTF-8.', max_bytes);
    END IF;
END $$;
ALTER FUNCTION acemq._check_broker_name(argument text, value text, may_be_empty boolean, max_bytes integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_broker_name(argument text, value text, may_be_empty boolean, max_bytes integer) IS 'internal: raises an error unless the value can be a name in the broker';
CREATE FUNCTION acemq._check_catalogs(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    long_ago constant timestamptz := clock_timestamp() - interval '5 minutes';
    outbox constant regclass := 'acemq.outbox'::text;
BEGIN
    RETURN QUERY SELECT * FROM acemq._verdict('old snapshots',
        (SELECT string_agg(held, '; ') FROM (
            -- The owner of a plain install cannot see xact_start or backend_type of other roles.
            SELECT format('process %s (%s) has been in a transaction since %s', pid, coalesce(backend_type, usename), began)
            FROM pg_stat_activity, coalesce(xact_start, (facts -> 'transactions' ->> pid::text)::timestamptz) AS began
            WHERE (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL) AND pid <> pg_backend_pid()
              AND datname = current_database() AND NOT pg_is_in_recovery() AND began < long_ago
              AND coalesce(leader_pid, pid) NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
            UNION ALL
            SELECT format('replication slot %I is %s transactions behind', slot_name, age(xmin))
            FROM pg_replication_slots WHERE age(xmin) > 1000000) AS holders (held)),
        'no session or replication slot holds vacuum back',
        'End that transaction: dead rows of the outbox cannot be removed, and reading it gets slower.');
    RETURN QUERY SELECT * FROM acemq._verdict('prepared transactions',
        (SELECT string_agg(format('%L, prepared %s', gid, prepared), '; ')
         FROM pg_prepared_xacts WHERE database = current_database() AND prepared < long_ago),
        'none is older than five minutes',
        'Commit or roll it back: until then its messages wait, and it holds vacuum back.');
    -- The skipped turns show what a lock has cost that is gone by now.
    RETURN QUERY SELECT * FROM acemq._verdict('locks',
        (SELECT string_agg(CASE WHEN granted THEN format('process %s holds %s', pid, mode)
                                ELSE format('process %s waits for %s behind process %s', pid, mode,
                                            array_to_string(pg_blocking_pids(pid), ', ')) END, '; ')
         FROM pg_locks
         WHERE locktype = 'relation' AND relation = outbox
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
           AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')),
        concat('nobody holds a lock that keeps the worker out, or waits for one',
               '; turns skipped so far: ' || nullif(facts ->> 'skipped_turns', '0')),
        'The worker does not wait for locks, it skips its turn: end that transaction, or the one that it waits for; '
        'pg_terminate_backend() ends a process.');
    RETURN QUERY SELECT * FROM acemq._verdict('permanent tables',
        (SELECT string_agg(oid::regclass::text, ', ')
         FROM pg_class WHERE relkind IN ('r', 'p') AND relnamespace = 'acemq'::regnamespace AND relpersistence <> 'p'),
        'no table of ours is unlogged',
        'Run ALTER TABLE ... SET LOGGED: an unlogged table is empty after a crash.');
    -- FOR ALL TABLES cannot leave the outbox out; where that does harm, the subscriber's doctor says so.
    RETURN QUERY SELECT * FROM acemq._verdict('publication',
        (SELECT string_agg(format('the outbox is in publication %I', pubname), '; ')
         FROM pg_publication p
         WHERE EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = outbox)
            OR EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid AND pnnspid = 'acemq'::regnamespace)),
        'the outbox is in no publication',
        'A subscriber that has the extension would send every message again: leave acemq.outbox out, or set '
        'acemq.relay = off there.');
    RETURN QUERY SELECT * FROM acemq._verdict('subscription',
        (SELECT string_agg(format('the outbox is filled by subscription %I', s.subname), '; ')
         FROM pg_subscription_rel r JOIN pg_subscription s ON s.oid = r.srsubid
         WHERE r.srrelid = outbox
           AND (current_setting('acemq.relay', true) IS DISTINCT FROM 'off' OR to_regclass('acemq.installation') IS NOT NULL)),
        'the outbox is filled by no subscription',
        'These messages are sent by the publisher too: take acemq.outbox out of its publication, or set '
        'acemq.relay = off here.');
END
$$;
ALTER FUNCTION acemq._check_catalogs(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_catalogs(facts jsonb) IS 'internal: checks of transactions, locks and replication';
CREATE FUNCTION acemq._check_charset(content_type text, payload text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    words constant text := regexp_replace(' ' || lower(content_type COLLATE "C") || ' ', E'[ \t,;=":]+', ' ', 'g');
    spelling constant text := (
        SELECT m[1] FROM regexp_matches(words, ' charset ([^ ]*)', 'g') WITH ORDINALITY found (m, n)
        ORDER BY n DESC LIMIT 1);
BEGIN
    -- Text is sent as UTF-8.  UTF-16 differs from that even for ASCII.
    PERFORM acemq._refuse('22023', 'content_type', format('declares charset "%s", but the payload is sent as UTF-8', name),
                          'Leave out the charset, or pass the payload as bytea in that charset, for example with convert_to().')
    FROM (VALUES ('iso-8859-1', 'iso-8859-1 iso8859-1 iso_8859-1 iso8859_1 latin1 latin-1 latin_1'),
                 ('iso-8859-15', 'iso-8859-15 iso8859-15 latin9 latin-9'),
                 ('windows-1252', 'windows-1252 cp1252'),
                 ('utf-16', 'utf-16 utf16 utf_16'),
                 ('utf-16le', 'utf-16le utf-16-le utf16le'),
                 ('utf-16be', 'utf-16be utf-16-be utf16be')) charsets (name, spellings)
    WHERE spelling = ANY (string_to_array(spellings, ' '))
      AND payload COLLATE "C" ~ CASE WHEN name LIKE 'utf%' THEN '.' ELSE E'[^\\x01-\\x7f]' END;
END $$;
ALTER FUNCTION acemq._check_charset(content_type text, payload text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_charset(content_type text, payload text) IS 'internal: refuses text that a consumer would misread because of its content type';
CREATE FUNCTION acemq._check_choice(argument text, value text, VARIADIC choices text[]) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    IF value IS NULL OR value <> ALL (choices) THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('unrecognized value for argument "%s": "%s"', argument, value),
                  HINT = format('Valid values: "%s".', array_to_string(choices, '", "'));
    END IF;
END $$;
ALTER FUNCTION acemq._check_choice(argument text, value text, VARIADIC choices text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_choice(argument text, value text, VARIADIC choices text[]) IS 'internal: raises an error unless the value is one of the choices';
CREATE FUNCTION acemq._check_deploys() RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
BEGIN
    RETURN QUERY SELECT 'duplicate consumers', count = 0, acemq._findings_text(count, 'that handle a message twice', example),
        acemq._duplicate_consumers_hint()
    FROM acemq._find('SELECT finding FROM acemq._duplicate_consumers()', VARIADIC ARRAY['consumer', 'declaration']);
    RETURN QUERY SELECT 'shared scopes', count = 0, acemq._findings_text(count, 'that skip each other''s messages', example),
        acemq._shared_scopes_hint()
    FROM acemq._find('SELECT finding FROM acemq._shared_scopes()', VARIADIC ARRAY['consumer', 'declaration']);
    RETURN QUERY SELECT 'unfinished deploys', count = 0, acemq._findings_text(count, 'left over for lack of deploy_end()', example),
        'Run the whole file again in one transaction, and end it with acemq.deploy_end().'
    FROM acemq._find($q$
        SELECT format('%s "%s" of deploy "%s"', kind, name, deploy) FROM acemq.deploy_item JOIN acemq._deployable USING (deploy, kind, name)
        WHERE NOT is_named AND deploy IN (SELECT name FROM acemq.deploy WHERE open_in IS NOT NULL AND began_at <> now())
        $q$, VARIADIC ARRAY['deploy_item', 'deploy', 'consumer', 'declaration', 'saga']);
END
$_$;
ALTER FUNCTION acemq._check_deploys() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_deploys() IS 'internal: checks for what a wrong definitions file has left running';
CREATE FUNCTION acemq._check_destination(label text, destination jsonb) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    PERFORM acemq._check_step(false, label, format('field "%s" must be a string of at most 255 bytes', key),
                              'Write it in double quotes.')
    FROM jsonb_each(jsonb_strip_nulls(destination))
    WHERE jsonb_typeof(value) <> 'string' OR octet_length(convert_to(value #>> '{}', 'UTF8')) > 255;
    PERFORM acemq._check_step(concat(destination ->> 'exchange', destination ->> 'routing_key') <> '', label,
                              'field "routing_key" is missing', 'Without "exchange", it is the name of a queue.');
END $$;
ALTER FUNCTION acemq._check_destination(label text, destination jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_destination(label text, destination jsonb) IS 'internal: raises an error unless a step says where a message goes';
CREATE FUNCTION acemq._check_fields(label text, object jsonb, VARIADIC fields text[]) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    hint constant text := format('Its fields are "%s".', array_to_string(fields, '", "'));
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(object) = 'object', label, 'must be an object', hint);
    PERFORM acemq._check_step(false, label, format('unknown field "%s"', f), hint) FROM jsonb_object_keys(object - fields) f;
END $$;
ALTER FUNCTION acemq._check_fields(label text, object jsonb, VARIADIC fields text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_fields(label text, object jsonb, VARIADIC fields text[]) IS 'internal: raises an error unless a step is an object with known fields';
CREATE FUNCTION acemq._check_handler(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    argument constant regtype := CASE WHEN c.takes_message THEN 'acemq.message' WHEN c.takes_body THEN 'bytea' ELSE 'jsonb' END
                                 || CASE WHEN c.batch_size IS NULL THEN '' ELSE '[]' END;
    results constant regtype[] := CASE WHEN c.batch_size IS NOT NULL THEN '{void}' WHEN c.mode = 'serve' THEN '{jsonb,json,bytea}'
                                       ELSE '{void,acemq.ack}' END;
    parts constant name[] := parse_ident(c.handler);
    -- The login may have switched to another role, by ALTER ROLE ... SET role or a pooler's SET ROLE.
    caller constant name := coalesce(nullif(current_setting('role'), 'none'), c.run_as);
    f pg_proc;
BEGIN
    SELECT p.* INTO f FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE nspname = parts[1] AND proname = parts[2] AND pronargs = 1 AND proargtypes[0] = argument;
    IF NOT FOUND THEN
        RAISE undefined_function USING MESSAGE = format('function %s(%s) does not exist', c.handler, argument),
            HINT = 'Create it, or use acemq.consumer_alter().';
    ELSIF NOT has_schema_privilege(caller, f.pronamespace, 'USAGE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for schema %s', parts[1]),
            HINT = 'Grant the consumer''s role USAGE on it.';
    ELSIF NOT has_function_privilege(caller, f.oid, 'EXECUTE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for function %s', parts[2]),
            HINT = 'Grant the consumer''s role EXECUTE on it.';
    ELSIF f.prokind <> 'f' OR f.proretset OR f.prorettype <> ALL (results::oid[]) THEN
        RAISE invalid_function_definition USING MESSAGE = format('%s cannot be a handler', f.oid::regprocedure),
            HINT = 'Give the function its former result type, or use acemq.consumer_alter().';
    ELSIF EXISTS (SELECT FROM pg_proc WHERE proname = f.proname AND pronamespace = f.pronamespace AND proargtypes[0] = argument
                                        AND pronargs > 1 AND pronargs - pronargdefaults <= 1) THEN
        -- SQL can call a function only by its name.
        RAISE ambiguous_function USING HINT = 'Drop or rename that function, or remove the default of its second argument.',
            MESSAGE = format('function %s is not unique, because another of that name has default arguments', f.oid::regprocedure);
    ELSIF NOT (SELECT bool_and(has_function_privilege(caller, oid, 'EXECUTE')) FROM pg_proc
               WHERE pronamespace = 'acemq'::regnamespace
                 AND proname IN ('_consume_open', '_consume_outdated_at', '_consume_custom_settings', '_consume_quit_if_outdated',
                                 '_consume_begin', '_consume_begin_single', '_consume_finish', '_consume_without',
                                 '_consume_answer')) THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" lacks a part of the privilege set consumer', caller),
            HINT = 'Call acemq.grant_access() for it again.';
    END IF;
END $$;
ALTER FUNCTION acemq._check_handler(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_handler(c acemq.consumer) IS 'internal: raises an error if a consumer cannot call its handler';
CREATE FUNCTION acemq._check_header_names(argument text, headers jsonb, on_ladder boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    AS $_$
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
END $_$;
ALTER FUNCTION acemq._check_header_names(argument text, headers jsonb, on_ladder boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_header_names(argument text, headers jsonb, on_ladder boolean) IS 'internal: refuses headers that mean something to acemq or the broker';
CREATE FUNCTION acemq._check_headers(o acemq.outbox, max_size integer) RETURNS void
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._check_headers(o acemq.outbox, max_size integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_headers(o acemq.outbox, max_size integer) IS 'internal: refuses headers that cannot be sent';
CREATE FUNCTION acemq._check_identity(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._verdict('identity',
        CASE WHEN facts ->> 'fenced' = 'true' THEN 'fenced: this is a copy of another database, or a dump was loaded here' END,
        'this database may relay',
        'Call acemq.relay_resume() if it may send messages; leave it alone if the original still does.');
    RETURN QUERY SELECT * FROM acemq._verdict('not paused',
        CASE WHEN facts ->> 'paused' = 'true' THEN 'relaying is paused' END, 'relaying is not paused',
        'Call acemq.relay_resume().');
END
$$;
ALTER FUNCTION acemq._check_identity(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_identity(facts jsonb) IS 'internal: checks whether this database may relay';
CREATE FUNCTION acemq._check_left_behind() RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY SELECT 'unread queues', count(*) = 0,
        acemq._findings_text(count(*), 'with messages for five minutes and no consumer',
                             (array_agg(format('queue "%s" holds %s', name, messages) ORDER BY name))[1]),
        (array_agg(cure ORDER BY name))[1]
    FROM acemq._unread_queues();
    -- Every reader of a stream gets all its messages.  A consumer that no deploy names is the likely leftover.
    RETURN QUERY SELECT 'competing consumers', count(*) = 0,
        acemq._findings_text(count(*), 'read by different handlers',
                             (array_agg(format('queue "%s" has the consumers "%s"', queue, array_to_string(names, '", "')) ORDER BY queue))[1]),
        format('Each gets only some of the messages.  If all need every message, give each its own queue.  Otherwise remove '
               'the one that is left over, for example with %s',
               acemq._statement('consumer_drop', acemq._literal((array_agg(names[1] ORDER BY queue))[1])))
    FROM (SELECT queue, array_agg(name ORDER BY deploy IS NOT NULL, name) AS names
          FROM jsonb_to_recordset(acemq._rows_now('consumer'))
               AS (name text, queue text, handler text, paused boolean, stream_offset text, deploy text)
          WHERE NOT paused AND stream_offset IS NULL
          GROUP BY queue HAVING count(DISTINCT handler) > 1) shared;
    RETURN QUERY SELECT * FROM acemq._check_deploys();
END
$$;
ALTER FUNCTION acemq._check_left_behind() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_left_behind() IS 'internal: checks for queues without a consumer, and with competing ones';
CREATE FUNCTION acemq._check_may_claim() RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF (acemq._fence()).fenced THEN
        RAISE object_not_in_prerequisite_state USING HINT = 'Call acemq.relay_resume() if this copy may send messages.',
            MESSAGE = 'this database is a copy of another one, so relaying from it is fenced';
    END IF;
END $$;
ALTER FUNCTION acemq._check_may_claim() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_may_claim() IS 'internal: raises an error unless outbox_claim() may lease messages';
CREATE FUNCTION acemq._check_names(o acemq.outbox) RETURNS void
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._check_names(o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_names(o acemq.outbox) IS 'internal: refuses a message whose names, body or version cannot be sent';
CREATE FUNCTION acemq._check_outbox(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    f record;
BEGIN
    SELECT *, CASE WHEN row_error_at >= shut_out_since AND row_error LIKE 'table %' THEN row_error END AS table_error
    INTO f FROM jsonb_to_record(facts) AS (
        shut_out_since timestamptz, row_error text, row_error_at timestamptz, pending bigint,
        pending_approximate boolean, oldest timestamptz, held_by text, retired bigint);
    RETURN QUERY SELECT * FROM acemq._verdict('access to the outbox',
        CASE WHEN f.shut_out_since < clock_timestamp() - interval '5 s'
             THEN concat('the worker has not got at it since ', f.shut_out_since, ': ' || f.table_error) END,
        'the worker reads and writes it',
        CASE WHEN f.table_error IS NULL THEN 'See the check of the locks.'
             ELSE 'Mend what it names, a trigger on table acemq.outbox for example, then call acemq.outbox_sweep(). '
                  'Do not restart the worker: a new one would send again what has been published.' END);
    RETURN QUERY SELECT 'backlog', NOT acemq._backlog_is_old(facts),
        concat(CASE WHEN f.pending_approximate THEN 'about ' END, f.pending,
               CASE f.pending WHEN 1 THEN ' message is' ELSE ' messages are' END, ' waiting',
               ', the oldest since ' || f.oldest),
        'See the checks of the broker, of the access to the outbox, and of held lanes.  If they pass, look in '
        'acemq.outbox_pending for a retry or dead letter with a last_error; acemq.outbox_discard() removes one.';
    RETURN QUERY SELECT * FROM acemq._verdict('held lanes', f.held_by, 'none',
        'See acemq.outbox_pending, which has each message''s last error: it is tried again by itself.  Once the cause '
        'is mended, acemq.outbox_release() tries it at once; acemq.outbox_cancel() gives it up, unless a queue may '
        'have it already.  For events that may have no subscriber, call acemq.declare_exchange() with '
        'unroutable => ''drop''.');
    RETURN QUERY SELECT 'retired messages', f.retired = 0,
        f.retired || CASE f.retired WHEN 1 THEN ' message' ELSE ' messages' END,
        'See acemq.outbox_retired, then call acemq.outbox_release() or acemq.outbox_discard().';
END
$$;
ALTER FUNCTION acemq._check_outbox(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_outbox(facts jsonb) IS 'internal: checks of the waiting and the retired messages';
CREATE FUNCTION acemq._check_processes(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    f record;
BEGIN
    SELECT * INTO f FROM jsonb_to_record(facts) AS (
        preloaded boolean, launcher_pid int, slots_exhausted boolean, served_elsewhere int, max_databases int,
        state text, worker_pid int, worker_since text);
    RETURN QUERY SELECT 'library preloaded', f.preloaded, CASE WHEN f.preloaded THEN 'yes' ELSE 'no: nothing relays' END,
        'Add acemq to shared_preload_libraries and restart the server.  Until then any role can read acemq.url with '
        'SHOW, the password too.';
    IF NOT f.preloaded THEN
        RETURN;
    ELSIF pg_is_in_recovery() THEN
        RETURN QUERY SELECT 'launcher', true, 'none: this server is a standby', NULL;
        RETURN QUERY SELECT 'worker', true, 'none: a standby relays when it has been promoted', NULL;
        RETURN;
    END IF;
    RETURN QUERY SELECT * FROM acemq._verdict('launcher',
        CASE WHEN f.launcher_pid = 0 THEN 'not running' END, 'process ' || f.launcher_pid,
        'See the server''s log; max_worker_processes may be used up.');
    RETURN QUERY SELECT * FROM acemq._verdict('background worker slots',
        CASE WHEN f.slots_exhausted THEN 'the last worker could not be started: none was free' END, 'available',
        'Raise max_worker_processes and restart the server.');
    IF f.worker_pid IS NOT NULL THEN
        RETURN QUERY SELECT 'worker', true, format('process %s, since %s', f.worker_pid, f.worker_since), NULL;
    ELSIF f.state = 'fenced' THEN
        RETURN QUERY SELECT 'worker', true, 'none: a fenced copy needs no process', NULL;
    ELSIF f.served_elsewhere >= f.max_databases THEN
        RETURN QUERY SELECT 'worker', false,
            format('none: the limit acemq.max_databases = %s is reached by other databases', f.max_databases),
            'Raise acemq.max_databases and restart the server, or drop the extension where it is not used.';
    ELSE
        RETURN QUERY SELECT 'worker', false, 'no worker serves this database',
            'It should start within seconds; if it does not, see the server''s log.';
    END IF;
END
$$;
ALTER FUNCTION acemq._check_processes(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_processes(facts jsonb) IS 'internal: checks of library, launcher and worker';
CREATE FUNCTION acemq._check_queues() RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY SELECT 'queue backlog', count(*) = 0,
        acemq._findings_text(count(*), 'with a backlog that has not shrunk for five minutes', min(
            CASE WHEN d.stalled THEN format('consumer "%s" is %s, and queue "%s" holds %s', c.name, c.state, c.queue, d.messages)
                 ELSE format('reader "%s" has been paused since %s, and may be behind stream "%s"', c.name, c.since, c.queue) END)),
        'See acemq.queues and acemq.consumers.  Resume a paused consumer with acemq.consumer_resume().  For a slow one, '
        'look for "acemq handler" in pg_stat_activity, or raise its concurrency.'
    FROM jsonb_to_recordset(acemq._read_counters() -> 'consumers') AS c (name text, queue text, state text, since text)
    LEFT JOIN acemq._recent_queue_depths() d ON d.name = c.queue
    -- The broker does not tell where a stream ends, so every paused reader counts.
    WHERE d.stalled OR CASE WHEN c.state = 'paused' AND c.name IN (
                                SELECT name FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS (name text, stream_offset text)
                                WHERE stream_offset IS NOT NULL)
                            THEN c.since::timestamptz < clock_timestamp() - interval '5 minutes' END;
END $$;
ALTER FUNCTION acemq._check_queues() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_queues() IS 'internal: checks that the consumers keep up with their queues';
CREATE FUNCTION acemq._check_receiving() RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY SELECT 'topology', count = 0, acemq._findings_text(count, 'refused', example),
        'See acemq.topology.  Declare the object as the broker has it, or call acemq.undeclare().  If messages are held '
        'for a queue, bring its node back; acemq.undeclare() lets them go without that queue, or acemq.unbind() '
        'on RabbitMQ 4.  An unbind that is held back follows by itself once the binding that it names is applied.'
    FROM acemq._refused_declarations();
    RETURN QUERY SELECT 'consumers', count(*) = 0,
        acemq._findings_text(count(*), 'with a problem', min(format('"%s" is %s: %s', name, state, problem))),
        'See columns problem and last_error of acemq.consumers.  A stopped consumer leaves its messages in their queue.  '
        'If messages lack their key, check the spelling in ordered_by.  Once you have dealt with the cause, '
        'acemq.consumer_resume() clears a report of failed or keyless messages, and restarts a stream reader that has '
        'stopped at a message.'
    FROM jsonb_to_recordset(acemq._read_counters() -> 'consumers') AS (name text, state text, problem text)
    WHERE problem IS NOT NULL;
    RETURN QUERY SELECT * FROM acemq._verdict('shared queues',
        coalesce((SELECT string_agg(format('database "%s" also consumes queue "%s"', database, queue), '; ' ORDER BY database)
                  FROM jsonb_to_recordset(acemq._read_setup() -> 'competitors') AS (database text, queue text)),
                 acemq._shared_queues()),
        'nobody else consumes the same queues',
        'Each message goes to only one consumer.  "rabbitmqctl list_consumers" shows them all.  Give the broker''s URL only '
        'to the database that should get the messages: set acemq.url with ALTER DATABASE, not for the whole server.  If '
        'both need every message, give each its own queue.');
    RETURN QUERY SELECT * FROM acemq._check_left_behind();
    RETURN QUERY SELECT 'sagas', count = 0, acemq._findings_text(count, 'unresolved', example),
        'A compensation failed: see acemq.sagas, fix the cause, and call acemq.saga_retry().'
    FROM acemq._unresolved_sagas();
    RETURN QUERY SELECT * FROM acemq._check_sagas();
END
$$;
ALTER FUNCTION acemq._check_receiving() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_receiving() IS 'internal: checks of topology, consumers and sagas';
CREATE FUNCTION acemq._check_sagas() RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY SELECT 'stalled sagas', count = 0, acemq._findings_text(count, 'stalled', example),
        'Fix what column problem of acemq.sagas names.  The runs then go on by themselves.'
    FROM acemq._stalled_sagas();
    RETURN QUERY SELECT 'saga functions', count = 0, acemq._findings_text(count, 'missing', example),
        'A run keeps the steps with which it began.  Create the function again, or the run will stall at that step.'
    FROM acemq._missing_saga_functions();
END $$;
ALTER FUNCTION acemq._check_sagas() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_sagas() IS 'internal: checks for saga runs that are stalled, or are going to be';
CREATE FUNCTION acemq._check_scheduler(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    f record;
BEGIN
    -- While there is no connection, scheduler_problem is about that.
    SELECT *, ladder_problems > 0 AND scheduler NOT IN ('off', 'disconnected') AS is_about_ladder
    INTO f FROM jsonb_to_record(facts) AS (
        state text, scheduler text, scheduler_since text, scheduler_problem text, ladder_problems int, ladder_seen_at text);
    IF f.scheduler = 'off' AND f.scheduler_problem IS NULL THEN
        RETURN QUERY SELECT 'scheduler', true, 'off: acemq.scheduler is off in the worker', NULL;
        RETURN QUERY SELECT 'ladder', true, 'not looked at: acemq.scheduler is off in the worker', NULL;
        RETURN;
    END IF;
    RETURN QUERY SELECT 'scheduler', f.scheduler = 'consuming',
        concat(f.scheduler, ' since ' || f.scheduler_since,
               CASE WHEN NOT f.is_about_ladder THEN '; ' || f.scheduler_problem END),
        CASE WHEN f.scheduler = 'off' AND f.state = 'fenced' THEN 'See the check of the identity.'
             WHEN f.scheduler = 'off' THEN 'Scheduled messages that are due in the broker wait until this is mended, '
                                           'or another AceMQ scheduler takes them.'
             WHEN f.scheduler = 'disconnected' THEN 'See the check of the broker; the worker goes on trying by itself.'
             WHEN f.scheduler = 'blocked' THEN 'The broker is low on memory or disk space: the scheduler goes on by '
                                               'itself when that has ended.'
             WHEN f.ladder_problems > 0 THEN 'See the check of the ladder.'
             ELSE 'The worker declares the control queue and consumes it again by itself; see the broker''s log if '
                  'this stays.' END;
    RETURN QUERY SELECT * FROM acemq._verdict('ladder',
        CASE WHEN f.is_about_ladder AND f.scheduler_problem IS NOT NULL THEN f.scheduler_problem
             WHEN f.ladder_problems > 0
             THEN concat(f.ladder_problems, ' of its objects were not as they should be', ' at ' || f.ladder_seen_at)
             WHEN f.ladder_seen_at IS NULL THEN 'not looked at yet' END,
        'rungs and control queue are as they should be, at ' || f.ladder_seen_at,
        CASE WHEN f.ladder_problems = 0 THEN 'See the check of the scheduler.'
             ELSE E'Delete an object that differs while it is empty: the worker declares it again within seconds.  '
                  'Where access is refused, give the user of acemq.url all permissions on ^acemq\\.schedule, or set '
                  'acemq.scheduler = off.' END);
END
$$;
ALTER FUNCTION acemq._check_scheduler(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_scheduler(facts jsonb) IS 'internal: checks of the scheduler and the ladder';
CREATE FUNCTION acemq._check_sending(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    stall text := CASE WHEN facts ->> 'state' NOT IN ('paused', 'fenced', 'needs restart') THEN acemq._stall(facts) END;
BEGIN
    IF stall IS NOT NULL THEN
        stall := concat_ws('; ', stall, 'the relay is ' || (facts ->> 'state'), acemq._outbox_lockers(facts -> 'transactions'),
                           'last error, at ' || (facts ->> 'last_error_at') || ': ' || (facts ->> 'last_error'));
    END IF;
    RETURN QUERY SELECT * FROM acemq._verdict('sending', stall, 'no due message is stuck',
        'See the other checks that fail, and the first rows of acemq.outbox_pending.  If a process is named, end its '
        'transaction; pg_terminate_backend() ends a process.  The relay continues by itself.');
END $$;
ALTER FUNCTION acemq._check_sending(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_sending(facts jsonb) IS 'internal: checks that sending makes progress';
CREATE FUNCTION acemq._check_settings(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    unwanted constant boolean := acemq._relay_is_unwanted(facts);
    restart_hint constant text := 'If it was set with ALTER DATABASE, call acemq.worker_restart(); settings of a '
        'session or an ordinary role are not the worker''s.';
    f record;
BEGIN
    SELECT *, CASE WHEN settings_of_worker THEN 'in the worker' ELSE 'in this session' END AS place INTO f
    FROM jsonb_to_record(facts) AS (
        settings_of_worker boolean, has_url boolean, url_differs boolean, relay_on boolean, relay_differs boolean);
    -- Any unreadable line or unknown name keeps the whole file from being applied.  A value may hold a password, and
    -- the error of an unreadable line repeats a part of it, so neither is shown.
    IF has_function_privilege('pg_show_all_file_settings()', 'EXECUTE') THEN
        RETURN QUERY SELECT * FROM acemq._verdict('configuration file',
            (SELECT string_agg(format('%s (%s, line %s)', problem, regexp_replace(sourcefile, '^.*/', ''), sourceline),
                               '; ' ORDER BY seqno)
             FROM pg_show_all_file_settings(), coalesce(
                 CASE WHEN name ILIKE 'acemq.url' THEN name || ' cannot be used: ' || acemq._url_problem(setting) END,
                 name || ': ' || error, 'a line that cannot be read') problem
             WHERE error IS NOT NULL AND (name IS NULL OR name ILIKE 'acemq.%' OR error LIKE 'unrecognized%')),
            'nothing of ours in it is refused',
            'Correct the file and call pg_reload_conf(); until then the values of before are in force.');
    END IF;
    -- PostgreSQL refuses an unknown name after "acemq.", but stores one with any other prefix.
    RETURN QUERY SELECT * FROM acemq._verdict('setting names',
        (SELECT string_agg(DISTINCT name || ' is ignored', '; ')
         FROM pg_db_role_setting, unnest(setconfig) setting, lower(split_part(setting, '=', 1)) name
         WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
           AND name ~ '^[acemq]{4,6}[.]' AND split_part(name, '.', 1) NOT IN ('acemq', 'acme')
           AND current_setting('acemq.' || split_part(name, '.', 2), true) IS NOT NULL),
        'none is misspelt',
        'The prefix is "acemq.".  RESET the misspelt name with ALTER DATABASE or ALTER ROLE, SET the right one, and call '
        'acemq.worker_restart().');
    RETURN QUERY SELECT 'broker URL', NOT f.url_differs AND (f.has_url OR unwanted),
        CASE WHEN f.url_differs AND f.has_url THEN 'acemq.url is set in the worker, to another value than in this session'
             WHEN f.url_differs THEN 'acemq.url is empty in the worker, but set in this session'
             WHEN f.has_url THEN 'acemq.url is set ' || f.place
             WHEN unwanted THEN 'acemq.url is empty, and acemq.relay is off'
             ELSE 'acemq.url is empty ' || f.place END,
        CASE WHEN f.url_differs THEN restart_hint
             ELSE 'Set acemq.url with ALTER DATABASE, and call acemq.worker_restart().' END;
    RETURN QUERY SELECT 'relay on', NOT f.relay_differs AND (f.relay_on OR unwanted),
        CASE WHEN f.relay_differs AND f.relay_on THEN 'acemq.relay is on in the worker, but off in this session'
             WHEN f.relay_differs THEN 'acemq.relay is off in the worker, but on in this session'
             WHEN f.relay_on THEN 'acemq.relay is on ' || f.place
             WHEN unwanted THEN 'acemq.relay is off, and no message has waited for long'
             ELSE 'acemq.relay is off ' || f.place END,
        CASE WHEN f.relay_differs THEN restart_hint
             ELSE 'Turn acemq.relay on, unless a relay outside the server sends the messages; if it is a setting of '
                  'the database, call acemq.worker_restart() afterwards.' END;
END
$$;
ALTER FUNCTION acemq._check_settings(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_settings(facts jsonb) IS 'internal: checks of the settings';
CREATE FUNCTION acemq._check_spans(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._check_spans() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._check_spans(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_spans(facts jsonb) IS 'internal: checks the export of spans';
CREATE FUNCTION acemq._check_step(valid boolean, step text, problem text, hint text) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    IF valid IS NOT TRUE THEN
        RAISE invalid_parameter_value
            USING MESSAGE = concat_ws(': ', 'invalid argument "steps"', step, problem), HINT = hint;
    END IF;
END $$;
ALTER FUNCTION acemq._check_step(valid boolean, step text, problem text, hint text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_step(valid boolean, step text, problem text, hint text) IS 'internal: raises an error about a step unless the condition holds';
CREATE FUNCTION acemq._check_stored_headers(headers jsonb) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$
BEGIN
    PERFORM acemq._check_header_names('headers', headers), acemq._amqp_table(headers);
END $$;
ALTER FUNCTION acemq._check_stored_headers(headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_stored_headers(headers jsonb) IS 'internal: raises an error if the headers of a row cannot be sent';
CREATE FUNCTION acemq._check_versions(library text) RETURNS SETOF acemq._check
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT 'versions', extversion = $1,
        CASE extversion WHEN $1 THEN 'library and extension are both ' || $1
                        ELSE format('the extension is %s, the library %s', extversion, $1) END,
        'Run ALTER EXTENSION acemq UPDATE, or restart the server if its files are newer than the library it runs.'
    FROM pg_extension WHERE extname = 'acemq'
$_$;
ALTER FUNCTION acemq._check_versions(library text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_versions(library text) IS 'internal: checks that library and SQL objects have the same version';
CREATE FUNCTION acemq._check_vhosts() RETURNS SETOF acemq._check
    LANGUAGE sql
    AS $_$
    WITH reported (process, place) AS (
        SELECT name, coalesce(status ->> 'vhost', regexp_replace(substring(status ->> 'broker' FROM '//[^/]*(/[^ %]*) '), '^/$', '//'))
        FROM acemq.relays
        WHERE seen_at > clock_timestamp() - interval '9 s' AND status ->> 'state' IN ('idle', 'relaying', 'blocked')
        UNION ALL
        SELECT process, report ->> 'vhost' FROM acemq._live_reports),
    used AS (
        SELECT min(process) AS process, substring(place FROM '/(.*)') AS vhost, substring(place FROM '^([^/@]+)/') AS cluster
        FROM reported WHERE place LIKE '%/%' GROUP BY 2, 3)
    SELECT 'virtual hosts', count(DISTINCT vhost) <= 1 AND count(DISTINCT cluster) <= 1,
        coalesce(string_agg(format('%s uses virtual host "%s"', process, vhost) || coalesce(' of cluster "' || cluster || '"', ''),
                            '; ' ORDER BY vhost, cluster), 'none is in use'),
        'Messages that are sent to one never reach the consumers of the other.  Give every acemq-relay of this database '
        'the same ACEMQ_URL, and then move the messages that have gone astray, for example with a shovel.'
    FROM used
$_$;
ALTER FUNCTION acemq._check_vhosts() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._check_vhosts() IS 'internal: checks that all processes use one virtual host of one broker';
CREATE TABLE acemq.deploy_item (
    deploy text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    is_named boolean NOT NULL,
    before jsonb,
    is_newcomer boolean DEFAULT false NOT NULL
);
ALTER TABLE acemq.deploy_item OWNER TO plain_owner;
COMMENT ON TABLE acemq.deploy_item IS 'the definitions that an open deploy owns or has named';
COMMENT ON COLUMN acemq.deploy_item.deploy IS 'its name';
COMMENT ON COLUMN acemq.deploy_item.kind IS 'exchange, queue, binding, consumer or saga';
COMMENT ON COLUMN acemq.deploy_item.name IS 'of the definition';
COMMENT ON COLUMN acemq.deploy_item.is_named IS 'whether the deploy has named it this time';
COMMENT ON COLUMN acemq.deploy_item.before IS 'the definition before the deploy; null: there was none';
COMMENT ON COLUMN acemq.deploy_item.is_newcomer IS 'the deploy did not own it when it last reached deploy_end()';
CREATE FUNCTION acemq._choose_successors(items acemq.deploy_item[]) RETURNS TABLE(heir text, old jsonb, since timestamp with time zone, rank integer, note text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    pair record;
    f acemq.former_consumer;
    inherited uuid[] := '{}';
    heirs text[] := '{}';
    is_first boolean;
    is_successor boolean;
BEGIN
    RETURN QUERY SELECT name::text, before, timestamptz 'infinity', 0, NULL FROM unnest(items) WHERE is_named AND before IS NOT NULL;
    IF NOT EXISTS (TABLE acemq.former_consumer) AND NOT EXISTS (SELECT FROM unnest(items) WHERE NOT is_named) THEN
        RETURN;
    END IF;
    PERFORM FROM acemq.former_consumer WHERE id IN (SELECT (former).id FROM acemq._succession_pairs(items)) ORDER BY id FOR UPDATE;
    FOR pair IN SELECT * FROM acemq._succession_pairs(items) LOOP
        f := pair.former;
        is_first := pair.is_new AND pair.heir <> ALL (heirs);
        is_successor := f.id <> ALL (inherited);
        CONTINUE WHEN NOT CASE WHEN is_successor THEN is_first OR pair.is_merge ELSE is_first AND pair.is_split END;
        IF pair.was_beside THEN
            f.consumer := f.consumer || '{"paused": false}';
        END IF;
        heir := pair.heir;
        heirs := heirs || heir;
        inherited := inherited || f.id;
        old := CASE WHEN is_successor THEN f.consumer END;
        since := f.removed_at;
        rank := cardinality(heirs);
        note := (SELECT string_agg(n, '; ') FROM acemq._inherit(heir, f, is_successor, pair.is_stated) n);
        RETURN NEXT;
    END LOOP;
END
$$;
ALTER FUNCTION acemq._choose_successors(items acemq.deploy_item[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._choose_successors(items acemq.deploy_item[]) IS 'internal: hands kept state to its heirs, and returns what each consumer was before';
CREATE FUNCTION acemq._claim_candidates(at timestamp with time zone, relay text, batch integer, OUT ids bigint[], OUT lanes text[]) RETURNS record
    LANGUAGE plpgsql
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    wanted bigint := 2 * batch + 50;
    seen bigint;
    held text[] := '{}';
    newly_held text[];
BEGIN
    LOOP
        SELECT * INTO ids, lanes, newly_held, seen FROM acemq._on_outbox($q$
            WITH waiting AS NOT MATERIALIZED (
                SELECT id::bigint, created_at, not_before, ordering_key IS NOT NULL AS is_strict, xmax <> '0' AS maybe_locked,
                       CASE WHEN ordering_key IS NOT NULL THEN 'k' || ordering_key WHEN ladder_due_at IS NOT NULL THEN 'eacemq.schedule'
                            WHEN exchange <> '' THEN 'e' || exchange ELSE 'q' || routing_key END COLLATE "C" AS lane,
                       leased_until > at IS TRUE AS is_leased,
                       (attempts > 0 AND next_attempt_at > at OR leased_until > at AND leased_by IS DISTINCT FROM $1 ->> 'relay') IS TRUE AS waits
                FROM acemq.outbox, (SELECT ($1 ->> 'at')::timestamptz) AS clock (at)
                WHERE retired_at IS NULL AND published_at IS NULL AND properties IS NULL),
            pending AS NOT MATERIALIZED (
                SELECT * FROM waiting WHERE lane NOT IN (SELECT jsonb_array_elements_text($1 -> 'held'))
                                         OR id IN (SELECT jsonb_array_elements_text($1 -> 'free')::bigint)),
            due AS (
                (SELECT *, max(created_at) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS place FROM pending
                 WHERE not_before IS NULL OR not_before <= created_at ORDER BY id LIMIT ($1 -> 'wanted')::bigint)
                UNION ALL
                (SELECT *, not_before FROM pending WHERE not_before > created_at AND not_before <= ($1 ->> 'at')::timestamptz
                 ORDER BY not_before, id LIMIT ($1 -> 'wanted')::bigint)
                ORDER BY place, id LIMIT ($1 -> 'wanted')::bigint),
            probed AS MATERIALIZED (
                SELECT *, waits OR CASE WHEN maybe_locked AND NOT is_leased
                    THEN NOT EXISTS (SELECT FROM acemq.outbox o WHERE o.id = due.id FOR UPDATE SKIP LOCKED) ELSE false END AS holds
                FROM due),
            judged AS (
                SELECT *, NOT (is_leased OR holds) AND bool_or(holds OR is_strict) OVER (
                    PARTITION BY lane ORDER BY place, id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) IS NOT TRUE AS is_free
                FROM probed)
            SELECT array_agg(id ORDER BY place, id) FILTER (WHERE is_free),
                   array_agg(lane ORDER BY place, id) FILTER (WHERE is_free),
                   array_agg(DISTINCT lane) FILTER (WHERE holds OR is_strict), count(*)
            FROM judged
            $q$, jsonb_build_object('at', at, 'relay', relay, 'wanted', wanted, 'held', held, 'free', coalesce(ids, '{}')))
            AS r (ids bigint[], lanes text[], held text[], seen bigint);
        EXIT WHEN seen < wanted OR cardinality(ids) >= batch;
        wanted := 4 * wanted;
        held := held || newly_held;
    END LOOP;
    ids := coalesce(ids[1:batch], '{}');
    lanes := lanes[1:batch];
END $_$;
ALTER FUNCTION acemq._claim_candidates(at timestamp with time zone, relay text, batch integer, OUT ids bigint[], OUT lanes text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._claim_candidates(at timestamp with time zone, relay text, batch integer, OUT ids bigint[], OUT lanes text[]) IS 'internal: the next messages that outbox_claim() may lease, and their lanes';
CREATE FUNCTION acemq._close_to_public() RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF acemq._is_open_to_public() THEN
        REVOKE ALL ON ALL ROUTINES IN SCHEMA acemq FROM PUBLIC;
    END IF;
END $$;
ALTER FUNCTION acemq._close_to_public() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._close_to_public() IS 'internal: revokes what a restore has left to PUBLIC';
CREATE FUNCTION acemq._consume_answer(answer anyelement, id uuid, message_id text, reply_to text, as_json bytea, as_bytes bytea) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    -- The handler may have switched to a role that cannot add the reply.
    IF NOT EXISTS (SELECT FROM pg_proc WHERE proname = '_consume_copy' AND pronamespace = 'acemq'::regnamespace
                                         AND has_function_privilege(oid, 'EXECUTE') AND has_schema_privilege('acemq', 'USAGE')) THEN
        RESET ROLE;
        PERFORM set_config('role', pairs[place][2], true)
        FROM CAST(nullif(current_setting('acemq_handler.settings', true), '') AS text[]) pairs, generate_subscripts(pairs, 1) place
        WHERE pairs[place][1] = 'role';
    END IF;
    IF pg_typeof(answer) = 'bytea'::regtype AND answer IS NOT NULL THEN
        PERFORM acemq._consume_copy(id, 'reply', message_id, as_bytes, answer, 0, reply_to);
    ELSIF pg_typeof(answer) IN ('json'::regtype, 'jsonb'::regtype, 'bytea'::regtype) THEN
        PERFORM acemq._consume_copy(id, 'reply', message_id, as_json, convert_to(coalesce(answer::text, 'null'), 'UTF8'), 0, reply_to);
    ELSE
        RAISE datatype_mismatch USING MESSAGE = 'the handler''s result cannot be a reply', HINT = 'Return jsonb, json or bytea.';
    END IF;
END $$;
ALTER FUNCTION acemq._consume_answer(answer anyelement, id uuid, message_id text, reply_to text, as_json bytea, as_bytes bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_answer(answer anyelement, id uuid, message_id text, reply_to text, as_json bytea, as_bytes bytea) IS 'internal: adds the reply that a responder has returned';
CREATE FUNCTION acemq._consume_begin(id uuid, generation bigint, keys text[], not_after timestamp with time zone, inherited text) RETURNS integer[]
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '1s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true), set_config('acemq_handler.message', inherited, true);
    RETURN acemq._consume_keys(id, generation, keys, not_after);
END $$;
ALTER FUNCTION acemq._consume_begin(id uuid, generation bigint, keys text[], not_after timestamp with time zone, inherited text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_begin(id uuid, generation bigint, keys text[], not_after timestamp with time zone, inherited text) IS 'internal: records the idempotency keys of one call of a handler, and finds the duplicates';
CREATE FUNCTION acemq._consume_begin_single(id uuid, generation bigint, key text, not_after timestamp with time zone, inherited text, retention interval) RETURNS integer[]
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '1s'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
DECLARE
    stored_key text;
    ignored text;  -- an assignment is faster than PERFORM, which starts the executor
BEGIN
    ignored := set_config('synchronous_commit', 'off', true) || set_config('acemq_handler.message', inherited, true);
    IF octet_length(key) <= 127 AND (clock_timestamp() > not_after) IS NOT TRUE
       AND current_setting('transaction_read_only') = 'off' THEN
        INSERT INTO acemq.idempotency
        SELECT c.idempotency_scope || ':' || key, 'CONFIRMED', NULL, CURRENT_TIMESTAMP, CURRENT_TIMESTAMP + retention
        FROM acemq.consumer c
        WHERE c.id = $1 AND c.run_as = session_user AND c.xmin::text::bigint = generation AND c.idempotency_scope <> ''
        ON CONFLICT (message_id) DO NOTHING RETURNING message_id INTO stored_key;
        IF FOUND THEN
            -- This needs a snapshot of its own, because the INSERT may have waited for a dead letter with this key.
            IF EXISTS (SELECT FROM acemq.dead_letter d WHERE d.key = stored_key) THEN
                PERFORM acemq._dead_letter_settle(c.name, ARRAY[stored_key])
                FROM acemq.consumer c WHERE c.id = $1 AND c.dead_letters = 'table';
            END IF;
            RETURN NULL;
        END IF;
    END IF;
    RETURN acemq._consume_keys(id, generation, ARRAY[key], not_after);
END $_$;
ALTER FUNCTION acemq._consume_begin_single(id uuid, generation bigint, key text, not_after timestamp with time zone, inherited text, retention interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_begin_single(id uuid, generation bigint, key text, not_after timestamp with time zone, inherited text, retention interval) IS 'internal: _consume_begin() for a handler of single messages';
CREATE FUNCTION acemq._consume_claim(key text) RETURNS bytea
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
    SELECT payload FROM acemq.claim_check c WHERE c.key = $1 AND EXISTS (SELECT FROM acemq.consumer WHERE run_as = session_user)
$_$;
ALTER FUNCTION acemq._consume_claim(key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_claim(key text) IS 'internal: redeems a claim check for a consumer';
CREATE FUNCTION acemq._consume_copy(id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text, m acemq.message DEFAULT NULL::acemq.message, payload bytea DEFAULT NULL::bytea, error text DEFAULT NULL::text, error_code text DEFAULT NULL::text, error_context text DEFAULT NULL::text, key text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_own(id);
BEGIN
    IF kind IN ('dead_lettered', 'parked') AND c.dead_letters = 'table' THEN
        m.payload := (acemq._parse_payload(payload)).payload;
        key := acemq._scoped_key(c.idempotency_scope, coalesce(key, CASE c.idempotency_key WHEN 'id' THEN m.id END));
        IF acemq._dead_letter_add(id, kind, m, error, error_code, error_context, properties, body, key) THEN
            PERFORM acemq._leave_expired_key(key);
            RETURN;
        END IF;
    ELSIF kind = 'reply' AND c.mode <> 'serve' THEN
        PERFORM acemq._refuse('22023', 'kind', 'cannot be reply for this consumer', 'Only a consumer in mode serve replies.');
    ELSIF kind = 'reply' AND octet_length(body) > greatest(acemq._max_body_size(), 4096) THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the handler''s result is too large',
            HINT = 'Return less, or raise max_body_size in acemq.settings.';
    END IF;
    INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, properties, body, not_before, mandatory)
    VALUES (coalesce(nullif(left(message_id, 255), ''), gen_random_uuid()::text), '',
            CASE kind WHEN 'retry' THEN c.queue WHEN 'dead_lettered' THEN c.queue || '.dlq'
                      WHEN 'parked' THEN c.queue || '.parked' WHEN 'reply' THEN reply_to END,
            '', properties, body, clock_timestamp() + nullif(delay_us, 0) * interval '1 us', CASE kind WHEN 'reply' THEN false END);
    IF NOT FOUND THEN
        RAISE triggered_data_change_violation USING HINT = 'Change the trigger so that it returns the row.',
            MESSAGE = 'a trigger on table acemq.outbox has kept a message from being added';
    END IF;
END $$;
ALTER FUNCTION acemq._consume_copy(id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text, m acemq.message, payload bytea, error text, error_code text, error_context text, key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_copy(id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text, m acemq.message, payload bytea, error text, error_code text, error_context text, key text) IS 'internal: adds a consumer''s retry, dead letter or reply';
CREATE FUNCTION acemq._consume_custom_settings() RETURNS SETOF text
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
    WITH expressions (tree) AS (
        SELECT concat(polqual, polwithcheck) FROM pg_policy
        UNION ALL SELECT adbin::text FROM pg_attrdef
        UNION ALL SELECT ev_action::text FROM pg_rewrite r
                  WHERE oid >= 16384 AND (SELECT relnamespace FROM pg_class WHERE oid = r.ev_class) <> 'acemq'::regnamespace
        UNION ALL SELECT prosqlbody::text FROM pg_proc WHERE oid >= 16384 AND pronamespace <> 'acemq'::regnamespace),
    constants (name) AS (
        SELECT (SELECT string_agg(chr(code::integer), '' ORDER BY place)
                FROM string_to_table(rtrim(parts[2]), ' ') WITH ORDINALITY AS c (code, place))
        FROM (SELECT DISTINCT tree FROM expressions WHERE tree LIKE '%funcid 2077 %' OR tree LIKE '%funcid 3294 %') e,
             regexp_matches(tree, E'\\[ (\\S+ ){4}(([1-9]\\d{1,2} )+)\\]', 'g') parts
        UNION
        SELECT parts[1] FROM pg_proc, regexp_matches(prosrc, E'''(\\w+\\.[\\w.]+)''', 'g') parts
        WHERE oid >= 16384 AND pronamespace <> 'acemq'::regnamespace AND prosrc ILIKE '%current_setting%'
        UNION
        SELECT 'acemq.' || unnest('{origin, owner, idempotency_lease, idempotency_retention}'::text[]))
    SELECT name FROM constants
    WHERE name LIKE '%.%' AND name NOT LIKE E'acemq\\_handler.%'
      AND CASE WHEN 'NO_SHOW_ALL' = ANY (pg_settings_get_flags(name)) THEN current_setting(name) <> '' END
$$;
ALTER FUNCTION acemq._consume_custom_settings() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_custom_settings() IS 'internal: the custom settings of this session that the database''s own code reads';
CREATE FUNCTION acemq._consume_definitions(process text, lease interval, action text) RETURNS jsonb
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '100ms'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
DECLARE
    consumers jsonb;
BEGIN
    IF EXISTS (SELECT FROM acemq.consumer WHERE run_as = session_user AND ordered_by IS NOT NULL) THEN
        PERFORM acemq._consume_lease(process, lease, action);
    END IF;
    SELECT jsonb_agg(to_jsonb(c) || jsonb_build_object(
               'generation', c.xmin::text::bigint,
               'source', coalesce(c.moving_from[1], c.queue),
               'shape', hashtextextended(ROW(coalesce(c.moving_from[1], c.queue), c.ordered_by, r.rolcanlogin)::text, 0),
               'timeout', acemq._microseconds(c.timeout), 'give_up_after', acemq._microseconds(c.give_up_after),
               'retry_delay', acemq._microseconds(c.retry_delay), 'retry_delay_max', acemq._microseconds(c.retry_delay_max),
               'standby', c.ordered_by IS NOT NULL AND l.process IS DISTINCT FROM $1, 'took_over', l.took_over,
               'problem', CASE WHEN NOT r.rolcanlogin THEN format('role "%s" is not permitted to log in', c.run_as) END)
           ORDER BY c.name) INTO consumers
    FROM acemq.consumer c JOIN pg_roles r ON r.rolname = c.run_as LEFT JOIN acemq.consumer_lease l ON l.consumer = c.id
    WHERE c.run_as = session_user;
    RETURN jsonb_build_object(
        'consumers', consumers, 'fenced', f.fenced, 'paused', f.paused, 'origin', s.origin, 'max_body_size', s.max_body_size,
        'database', (SELECT oid::bigint FROM pg_database WHERE datname = current_database()),
        'retention', acemq._microseconds(now() + s.idempotency_retention - now()),
        'message_type', 'acemq.message'::regtype::oid::bigint,
        'declaring', consumers IS NOT NULL
            AND EXISTS (SELECT FROM acemq.declaration WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result)))
    FROM acemq._fence() f, acemq._settings() s;
END $_$;
ALTER FUNCTION acemq._consume_definitions(process text, lease interval, action text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_definitions(process text, lease interval, action text) IS 'internal: the consumers that run as the role of this login, for acemq-relay';
CREATE FUNCTION acemq._consume_duplicates(scope text, keys text[], at timestamp with time zone, until timestamp with time zone) RETURNS integer[]
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    stored constant text[] := ARRAY(SELECT acemq._scoped_key(scope, key) FROM unnest(keys) key);
    duplicates integer[];
    busy boolean;
BEGIN
    UPDATE acemq.idempotency SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = at, expires_at = until
    WHERE message_id = ANY (stored) AND (expires_at <= at) IS TRUE;
    SELECT array_agg(place ORDER BY place) FILTER (WHERE place > first OR i.recorded_at <> at OR age(i.xmin) > 0),
           bool_or(i.state IS DISTINCT FROM 'CONFIRMED') INTO duplicates, busy
    FROM (SELECT key, place::integer, min(place) OVER (PARTITION BY key) AS first
          FROM unnest(stored) WITH ORDINALITY AS k (key, place) WHERE key IS NOT NULL) k
    LEFT JOIN LATERAL (SELECT state, recorded_at, xmin FROM acemq.idempotency WHERE message_id = k.key COLLATE "C" LIMIT 1) i ON true;
    IF busy THEN
        RAISE lock_not_available USING MESSAGE = 'its idempotency key is claimed', HINT = 'acemq-relay tries again later.';
    END IF;
    RETURN duplicates;
END $$;
ALTER FUNCTION acemq._consume_duplicates(scope text, keys text[], at timestamp with time zone, until timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_duplicates(scope text, keys text[], at timestamp with time zone, until timestamp with time zone) IS 'internal: takes over expired keys, and returns the positions of those that are not new';
CREATE FUNCTION acemq._consume_end(result text) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
BEGIN
    RETURN acemq._consume_finish('{{client_encoding, UTF8}}', result);
END $$;
ALTER FUNCTION acemq._consume_end(result text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_end(result text) IS 'internal: _consume_finish() for acemq-relay 0.5.0';
CREATE FUNCTION acemq._consume_examine(id uuid, generation bigint, key text, payload bytea, context text, OUT state text, OUT problem text, OUT site text) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '10ms'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $_$
DECLARE
    c acemq.consumer;
BEGIN
    SELECT * INTO c FROM acemq.consumer t WHERE t.id = $1 AND t.run_as = session_user AND t.xmin::text::bigint = generation;
    IF NOT FOUND THEN
        state := 'changed';
        RETURN;
    END IF;
    PERFORM acemq._check_handler(c);
    problem := (acemq._parse_payload(payload)).problem;
    site := acemq._error_site(context);
    -- Try the key, and undo that.  An error other than a busy key shows that the table cannot be written.
    LOCK acemq.idempotency IN ROW EXCLUSIVE MODE;
    BEGIN
        key := acemq._scoped_key(c.idempotency_scope, key);
        INSERT INTO acemq.idempotency SELECT key, 'CONFIRMED', NULL, now(), now() WHERE key IS NOT NULL
        ON CONFLICT (message_id) DO NOTHING;
        state := coalesce((SELECT CASE WHEN expires_at <= clock_timestamp() THEN NULL WHEN i.state = 'CONFIRMED' THEN 'duplicate'
                                       ELSE 'in_progress' END FROM acemq.idempotency i WHERE message_id = key), 'new');
        RAISE transaction_rollback USING MESSAGE = 'the key was only tried', HINT = 'This error is caught.';
    EXCEPTION WHEN lock_not_available THEN
        state := 'in_progress';
    WHEN transaction_rollback THEN
        IF state IS NULL THEN
            RAISE;
        END IF;
    END;
    IF state = 'duplicate' THEN
        PERFORM acemq._consume_flush();
    END IF;
END $_$;
ALTER FUNCTION acemq._consume_examine(id uuid, generation bigint, key text, payload bytea, context text, OUT state text, OUT problem text, OUT site text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_examine(id uuid, generation bigint, key text, payload bytea, context text, OUT state text, OUT problem text, OUT site text) IS 'internal: whether a consumer can work, and what may explain the failure of a message';
CREATE FUNCTION acemq._consume_field(bytes bytea, path text[]) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    field constant jsonb := (acemq._parse_payload(bytes)).payload #> path;
BEGIN
    RETURN CASE WHEN jsonb_typeof(field) IN ('object', 'array') THEN encode(sha256(convert_to(field::text, 'UTF8')), 'hex')
                ELSE nullif(field #>> '{}', '') END;
END $$;
ALTER FUNCTION acemq._consume_field(bytes bytea, path text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_field(bytes bytea, path text[]) IS 'internal: a field of a payload as a key';
CREATE FUNCTION acemq._consume_finish(settings text, result text) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
DECLARE
    commit_mode constant text := pg_catalog.current_setting('synchronous_commit');
    setting text[];
    ignored text;  -- an assignment is faster than PERFORM, which starts the executor
BEGIN
    IF result <> '' AND result !~ '^[(](accept){0,1},' THEN
        -- The handler may have switched to a role that cannot use this schema.
        RESET ROLE;
        PERFORM set_config('role', pairs[place][2], true)
        FROM CAST(nullif(settings, '') AS text[]) pairs, generate_subscripts(pairs, 1) place WHERE pairs[place][1] = 'role';
        RAISE raise_exception USING DATATYPE = 'acemq.ack', COLUMN = (result::acemq.ack).kind,
            MESSAGE = 'the handler did not accept the message', DETAIL = coalesce((result::acemq.ack).reason, ''),
            HINT = 'acemq-relay carries out its decision.';
    END IF;
    SET CONSTRAINTS ALL IMMEDIATE;
    RESET SESSION AUTHORIZATION;
    RESET ROLE;
    RESET ALL;
    EXECUTE 'CLOSE ALL';
    DISCARD TEMP;
    DISCARD SEQUENCES;
    ignored := pg_advisory_unlock_all();
    IF settings <> '' THEN
        ignored := set_config('acemq_handler.settings', settings, false);
        FOREACH setting SLICE 1 IN ARRAY settings::text[] LOOP
            ignored := set_config(setting[1], setting[2], false);
        END LOOP;
    END IF;
    -- RESET ALL has also undone the choice of how this transaction commits.
    ignored := set_config('synchronous_commit', commit_mode, true);
    RETURN NULL;
END $$;
ALTER FUNCTION acemq._consume_finish(settings text, result text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_finish(settings text, result text) IS 'internal: rolls a call back unless the handler accepted it, and resets the session';
CREATE FUNCTION acemq._consume_flush() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    prepared text;
BEGIN
    FOR prepared IN SELECT name FROM pg_prepared_statements WHERE from_sql LOOP
        EXECUTE format('DEALLOCATE %I', prepared);
    END LOOP;
    DISCARD SEQUENCES;
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        SET LOCAL synchronous_commit = on;
    END IF;
    -- The program has to see the warning of a commit that gave up waiting for a standby.
    SET LOCAL client_min_messages = warning;
    PERFORM setval('acemq.consumer_flush', 1), pg_advisory_unlock_all();
END $$;
ALTER FUNCTION acemq._consume_flush() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_flush() IS 'internal: makes this transaction''s commit wait until all earlier ones are durable';
CREATE FUNCTION acemq._consume_keys(id uuid, generation bigint, keys text[], not_after timestamp with time zone) RETURNS integer[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
DECLARE
    at constant timestamptz := clock_timestamp();
    scope text;
    until timestamptz;
    stored text[];
    added bigint;
    keeps_rows text; -- the name of a consumer that has its dead letters in the table
    duplicates integer[];
BEGIN
    IF current_setting('transaction_read_only') = 'on' THEN
        RAISE object_not_in_prerequisite_state USING DATATYPE = 'acemq.consumer', HINT = 'acemq-relay repeats the call.',
            MESSAGE = 'the transaction is read-only';
    END IF;
    SELECT c.idempotency_scope, at + coalesce((SELECT idempotency_retention FROM acemq.settings), '24 h'),
           CASE c.dead_letters WHEN 'table' THEN c.name END INTO scope, until, keeps_rows
    FROM acemq.consumer c WHERE c.id = $1 AND c.run_as = session_user AND c.xmin::text::bigint = generation;
    IF NOT FOUND OR at > not_after THEN
        RAISE object_not_in_prerequisite_state USING DATATYPE = 'acemq.consumer', HINT = 'acemq-relay repeats the call.',
            MESSAGE = CASE WHEN FOUND THEN 'the calls before this one were slow' ELSE 'the consumer has changed' END;
    END IF;
    stored := ARRAY(SELECT acemq._scoped_key(scope, key) FROM unnest(keys) key);
    -- ON CONFLICT searches the index twice for each key, and most batches have no duplicate.
    IF cardinality(keys) > 1 THEN
        BEGIN
            INSERT INTO acemq.idempotency SELECT unnest(array_remove(stored, NULL)), 'CONFIRMED', NULL, at, until;
            GET DIAGNOSTICS added = ROW_COUNT;
        EXCEPTION WHEN unique_violation THEN
            added := NULL;
        END;
    END IF;
    IF added IS NULL THEN
        INSERT INTO acemq.idempotency SELECT unnest(array_remove(stored, NULL)), 'CONFIRMED', NULL, at, until
        ON CONFLICT (message_id) DO NOTHING;
        GET DIAGNOSTICS added = ROW_COUNT;
    END IF;
    IF added < cardinality(array_remove(stored, NULL)) THEN
        duplicates := acemq._consume_duplicates(scope, keys, at, until);
    END IF;
    IF keeps_rows IS NOT NULL THEN
        PERFORM acemq._dead_letter_settle(
            keeps_rows, CASE WHEN duplicates IS NULL THEN stored ELSE acemq._consume_without(stored, duplicates) END);
    END IF;
    RETURN duplicates;
END $_$;
ALTER FUNCTION acemq._consume_keys(id uuid, generation bigint, keys text[], not_after timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_keys(id uuid, generation bigint, keys text[], not_after timestamp with time zone) IS 'internal: records any keys of any consumer, for _consume_begin()';
CREATE FUNCTION acemq._consume_lease(process text, lease interval, action text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_column
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    IF action = 'release' THEN
        DELETE FROM acemq.consumer_lease l
        WHERE l.process = $1 AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE c.id = l.consumer AND c.run_as <> session_user)
           OR l.until < at - interval '1 day' AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE c.id = l.consumer);
        RETURN;
    END IF;
    INSERT INTO acemq.consumer_lease AS old (consumer, process, until)
    SELECT c.id, $1, at + lease FROM acemq.consumer c LEFT JOIN acemq.consumer_lease l ON l.consumer = c.id
    WHERE c.run_as = session_user AND c.ordered_by IS NOT NULL
      AND (l.consumer IS NULL OR CASE WHEN l.process = $1 THEN l.until < at + lease * 0.75 ELSE l.until < at AND action = 'take' END)
    ORDER BY c.id
    ON CONFLICT (consumer) DO UPDATE SET process = $1, until = excluded.until, took_over = old.took_over OR old.process <> $1
    WHERE old.process = $1 OR old.until < at;
END $_$;
ALTER FUNCTION acemq._consume_lease(process text, lease interval, action text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_lease(process text, lease interval, action text) IS 'internal: takes, renews or releases the leases of a process on ordered consumers';
CREATE FUNCTION acemq._consume_met_migration(since pg_snapshot, handler text, error text) RETURNS boolean
    LANGUAGE sql STRICT SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._consume_outdated_at(true);
    SELECT NOT pg_visible_in_snapshot(changed_in, since) FROM acemq.catalog_state;
$$;
ALTER FUNCTION acemq._consume_met_migration(since pg_snapshot, handler text, error text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_met_migration(since pg_snapshot, handler text, error text) IS 'internal: for acemq-relay 0.6.0, whether a migration was noticed after a snapshot';
CREATE FUNCTION acemq._consume_open(client_pid bigint, may_check boolean DEFAULT true, OUT backend integer, OUT began_at timestamp with time zone, OUT snapshot text, OUT outdated_at timestamp with time zone, OUT is_outdated boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    settings text[] := nullif(current_setting('acemq_handler.settings', true), '');
    names text[] := settings[:][1:1];
BEGIN
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the database is read-only',
            HINT = 'The consumer resumes when acemq-relay reaches a server that it may write to.';
    END IF;
    backend := pg_backend_pid();
    -- A pooler configures a session when it opens it, so the names are searched only once.  The role is set last.
    IF backend <> client_pid THEN
        IF names IS NULL THEN
            names := ARRAY(SELECT name FROM pg_settings
                           WHERE source = 'session' AND 'NO_RESET_ALL' <> ALL (pg_settings_get_flags(name))
                             AND (context = 'user' OR has_parameter_privilege(session_user, name, 'SET')))
                     || ARRAY(SELECT acemq._consume_custom_settings()) || '{session_authorization, role}'::text[];
        END IF;
        settings := ARRAY(SELECT ARRAY[name, current_setting(name)] FROM unnest(names) name);
        PERFORM set_config('acemq_handler.settings', settings::text, false);
    END IF;
    -- If a crash loses what this records, the next round records it again.
    SET LOCAL synchronous_commit = off;
    outdated_at := acemq._consume_outdated_at(false, may_check);
    -- A role that the login has switched to may not see the login's sessions.
    SET LOCAL ROLE NONE;
    is_outdated := (SELECT backend_start < outdated_at FROM pg_stat_get_activity(backend));
    PERFORM set_config('acemq_handler.outdated', is_outdated::text, false);
    snapshot := pg_current_snapshot();
    began_at := clock_timestamp();
END $$;
ALTER FUNCTION acemq._consume_open(client_pid bigint, may_check boolean, OUT backend integer, OUT began_at timestamp with time zone, OUT snapshot text, OUT outdated_at timestamp with time zone, OUT is_outdated boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_open(client_pid bigint, may_check boolean, OUT backend integer, OUT began_at timestamp with time zone, OUT snapshot text, OUT outdated_at timestamp with time zone, OUT is_outdated boolean) IS 'internal: checks the session before a round of calls, and notes its settings';
CREATE FUNCTION acemq._consume_outdated_at(after_failure boolean, may_check boolean DEFAULT true) RETURNS timestamp with time zone
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    SET jit TO 'off'
    AS $$
DECLARE
    allowance constant regclass := CASE WHEN after_failure THEN 'acemq.failure_check_due' ELSE 'acemq.round_check_due' END;
    began constant bigint := extract(epoch FROM clock_timestamp()) * 1e6;
    due bigint := coalesce(pg_sequence_last_value(allowance), 0);
    known acemq.catalog_state;
    definitions_now numeric;
    checksum_now numeric;
BEGIN
    SELECT * INTO known FROM acemq.catalog_state WHERE changed_at <= clock_timestamp();
    SELECT coalesce(sum(hashtextextended(xmin::text, 0)), 0) INTO definitions_now
    FROM (SELECT xmin FROM acemq.consumer UNION ALL SELECT xmin FROM acemq.deploy) written;
    IF due > began + 60e6 THEN
        due := 0;
    END IF;
    IF known.definitions = definitions_now AND (due > began OR NOT may_check) THEN
        RETURN known.changed_at;
    END IF;
    checksum_now := acemq._catalog_checksum();
    due := greatest(least(due, began), began - 4e6) + 20 * (extract(epoch FROM clock_timestamp()) * 1e6 - began);
    PERFORM setval(allowance, due);
    IF checksum_now IS DISTINCT FROM known.checksum THEN
        INSERT INTO acemq.catalog_state AS old VALUES (true, checksum_now, definitions_now, clock_timestamp(), pg_current_xact_id())
        ON CONFLICT (only_row) DO UPDATE
        SET checksum = checksum_now, definitions = definitions_now, changed_at = clock_timestamp(), changed_in = excluded.changed_in
        WHERE old.checksum <> checksum_now OR old.changed_at > clock_timestamp();
    ELSIF definitions_now <> known.definitions THEN
        UPDATE acemq.catalog_state SET definitions = definitions_now;
    END IF;
    RETURN (SELECT changed_at FROM acemq.catalog_state);
END $$;
ALTER FUNCTION acemq._consume_outdated_at(after_failure boolean, may_check boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_outdated_at(after_failure boolean, may_check boolean) IS 'internal: the time before which a session that calls handlers must not have begun';
CREATE FUNCTION acemq._consume_quit_if_outdated() RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF current_setting('acemq_handler.outdated', true) = 'true' THEN
        SET LOCAL ROLE NONE;
        PERFORM pg_terminate_backend(pg_backend_pid());
    END IF;
END $$;
ALTER FUNCTION acemq._consume_quit_if_outdated() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_quit_if_outdated() IS 'internal: ends this session if _consume_open() has found it outdated';
CREATE FUNCTION acemq._consume_renew_reports(process text, handlers integer) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $_$
DECLARE
    at constant timestamptz := clock_timestamp();
    own constant uuid[] := ARRAY(SELECT id FROM acemq.consumer WHERE run_as = session_user);
BEGIN
    UPDATE acemq.consumer_reports r SET seen_at = at, handlers = $2
    WHERE r.process = $1 AND r.consumer = ANY (own) AND (r.handlers <> $2 OR r.seen_at < at - interval '3 s');
    RETURN (SELECT count(*) FROM acemq.consumer_reports r WHERE r.process = $1 AND r.consumer = ANY (own));
END $_$;
ALTER FUNCTION acemq._consume_renew_reports(process text, handlers integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_renew_reports(process text, handlers integer) IS 'internal: records that a process is still running';
CREATE FUNCTION acemq._consume_report(process text, handlers integer, consumers json) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    SET jit TO 'off'
    SET "DateStyle" TO 'iso'
    AS $_$
#variable_conflict use_column
DECLARE
    at constant timestamptz := clock_timestamp();
    r record;
BEGIN
    PERFORM acemq._require_text('process', process, 255);
    FOR r IN
        SELECT c.id, given.report, old.consumer IS NULL AS is_first
        -- The time gets a form that every session reads alike.
        FROM (SELECT e || jsonb_build_object('last_error_at', (e ->> 'last_error_at')::timestamptz)
              FROM jsonb_array_elements(consumers::jsonb) e) AS given (report)
        JOIN acemq.consumer c ON c.id = (given.report ->> 'id')::uuid AND c.run_as = session_user
        LEFT JOIN acemq.consumer_reports old ON old.consumer = c.id AND old.process = $1
        WHERE (old.report = given.report AND old.handlers = $2 AND old.seen_at > at - interval '3 s') IS NOT TRUE
    LOOP
        IF NOT acemq._is_readable_report(r.report) THEN
            PERFORM acemq._refuse('22023', 'consumers', 'has a malformed report', 'Only acemq-relay calls this function.');
        END IF;
        INSERT INTO acemq.consumer_reports (consumer, process, handlers, report) VALUES (r.id, $1, $2, r.report)
        ON CONFLICT ON CONSTRAINT consumer_reports_pkey
        DO UPDATE SET seen_at = excluded.seen_at, handlers = excluded.handlers, report = excluded.report;
        IF r.is_first THEN
            PERFORM acemq._fold_reports(r.id);
        END IF;
    END LOOP;
END $_$;
ALTER FUNCTION acemq._consume_report(process text, handlers integer, consumers json) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_report(process text, handlers integer, consumers json) IS 'internal: records the state and counters of the consumers that a process serves';
CREATE FUNCTION acemq._consume_schema(OUT ddl bigint, OUT session bigint, OUT began_at timestamp with time zone, OUT ended_at timestamp with time zone) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    began_at := clock_timestamp();
    session := extract(epoch FROM acemq._consume_outdated_at(true)) * 1e6;
    ddl := session;
    ended_at := clock_timestamp();
END $$;
ALTER FUNCTION acemq._consume_schema(OUT ddl bigint, OUT session bigint, OUT began_at timestamp with time zone, OUT ended_at timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_schema(OUT ddl bigint, OUT session bigint, OUT began_at timestamp with time zone, OUT ended_at timestamp with time zone) IS 'internal: for acemq-relay 0.5.0, numbers that change with a migration';
CREATE FUNCTION acemq._consume_without(items anyarray, positions integer[]) RETURNS anyarray
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT array_agg(item ORDER BY place)
    FROM (SELECT unnest(items) AS item, generate_series(1, cardinality(items)) AS place) i
    WHERE place NOT IN (SELECT unnest(positions))
$$;
ALTER FUNCTION acemq._consume_without(items anyarray, positions integer[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consume_without(items anyarray, positions integer[]) IS 'internal: a batch without its duplicates';
CREATE FUNCTION acemq._consumer_added(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    -- Whoever has the consumer "saga:NAME" sees the runs of that name, and their keys would count for its own.
    FOR f IN SELECT * FROM acemq.former_consumer WHERE 'saga:' || saga_name = c.name FOR UPDATE LOOP
        PERFORM acemq._rename_kept_runs(f, f.saga_name || ' ' || gen_random_uuid()) WHERE f.run_as <> c.run_as OR f.name <> c.name;
    END LOOP;
    PERFORM acemq._warn_of_kept_state(c), acemq._warn_of_kept_queue(c, is_new => true);
    IF c.mode <> 'saga' THEN
        PERFORM acemq._inherit_by_hand(c.name, NULL);
    END IF;
END
$$;
ALTER FUNCTION acemq._consumer_added(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_added(c acemq.consumer) IS 'internal: gives a new consumer the state that is kept for it, and warns of the state of others';
CREATE FUNCTION acemq._consumer_alter(caller acemq._caller, name text, handler regproc, options jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    stored constant acemq.consumer := acemq._consumer_for_update(caller, name);
    c acemq.consumer := acemq._consumer_with_options(stored, options);
BEGIN
    PERFORM acemq._consumer_require(c.stream_offset IS NOT DISTINCT FROM stored.stream_offset, 'stream_offset',
                                    c.stream_offset, 'Move a stream reader with acemq.consumer_seek().');
    handler := coalesce(handler::oid, acemq._consumer_function(c));
    IF handler IS NULL THEN
        RAISE undefined_function USING MESSAGE = format('function "%s" does not exist', acemq._consumer_signature(c)),
            HINT = 'Create it, or give another function in argument "handler".';
    END IF;
    -- The batch size, and a prefetch that was left at its default, follow a handler of the other kind.
    IF NOT acemq._takes_array(handler) THEN
        c.batch_size := NULL;
    END IF;
    IF NOT jsonb_exists(options, 'prefetch') THEN
        c.prefetch := nullif(c.prefetch, (acemq._consumer_defaults(name, false, stored.batch_size) ->> 'prefetch')::int);
    END IF;
    PERFORM acemq._consumer_update(acemq._consumer_checked(caller, c, handler));
END
$$;
ALTER FUNCTION acemq._consumer_alter(caller acemq._caller, name text, handler regproc, options jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_alter(caller acemq._caller, name text, handler regproc, options jsonb) IS 'internal: consumer_alter() on behalf of the caller';
CREATE FUNCTION acemq._consumer_check_options(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    -- A blank around a name, or a JSONPath, would silently select nothing.  Octal 77 is the question mark.
    part constant text := E'(id|correlation_id|routing_key|header:[^\\s,][^,]*|payload:(\077!\\s|\\$\\.)[^.,]+(\\.[^.,]+)*'
        '|property:(content_type|content_encoding|delivery_mode|priority|correlation_id|reply_to|expiration|message_id'
        '|timestamp|type|user_id|app_id|cluster_id|route|route_position|route_id))(\077<!\\s)';
    selector constant text := format('^%1$s(, *%1$s)*$', part);
    selectors constant text := 'Use id, correlation_id, routing_key, header:NAME, payload:a.b, property:NAME (as in '
        'acemq.message.properties), several of them separated by commas, or none.';
    -- A stored selector may have a comma inside a name.
    stored constant acemq.consumer := (SELECT t FROM acemq.consumer t WHERE t.name = c.name);
    is_stream constant boolean := c.stream_offset IS NOT NULL;
    most_prefetched constant integer := CASE WHEN c.batch_size IS NULL THEN 10000 ELSE 20000 END;
    broken record;
BEGIN
    SELECT * INTO broken
    FROM (VALUES
        ('name', c.name, octet_length(c.name) BETWEEN 1 AND 127, 'Use a name of 1 to 127 bytes.'),
        ('queue', c.queue, octet_length(convert_to(c.queue, 'UTF8')) BETWEEN 1 AND 248,
         'Use a name of 1 to 248 bytes, which leaves room for ".parked".'),
        ('concurrency', c.concurrency::text, c.concurrency BETWEEN 1 AND 64, 'Use a number from 1 to 64.'),
        ('batch_size', c.batch_size::text, coalesce(c.batch_size, 1) BETWEEN 1 AND 10000, 'Use a number from 1 to 10000.'),
        ('prefetch', c.prefetch::text, c.prefetch BETWEEN 1 AND most_prefetched,
         format('Use a number from 1 to %s.', most_prefetched)),
        ('max_attempts', c.max_attempts::text, c.max_attempts >= 1, 'Use 1 or more; the first attempt counts.'),
        ('retry_delay', c.retry_delay::text, c.retry_delay BETWEEN '0' AND '1 year', 'Use 0 to 1 year.'),
        ('retry_backoff', c.retry_backoff::text, c.retry_backoff BETWEEN 1 AND 1000,
         'Use a factor from 1 (a fixed delay) to 1000.'),
        ('retry_delay_max', c.retry_delay_max::text, c.retry_delay_max BETWEEN c.retry_delay AND '1 year',
         'Use at least retry_delay and at most 1 year.'),
        ('give_up_after', c.give_up_after::text, coalesce(c.give_up_after, '0') BETWEEN '0' AND '100 years',
         'Use up to 100 years, or 0 for no limit.'),
        ('timeout', c.timeout::text, c.timeout BETWEEN '1 ms' AND '1 day', 'Use 1 ms to 1 day.'),
        ('idempotency_key', c.idempotency_key, c.idempotency_key IN ('none', stored.idempotency_key)
             OR c.idempotency_key ~ selector AND octet_length(convert_to(c.idempotency_key, 'UTF8')) <= 255, selectors),
        ('idempotency_scope', c.idempotency_scope, octet_length(c.idempotency_scope) <= 127, 'Use at most 127 bytes.'),
        ('ordered_by', c.ordered_by, c.ordered_by IS NULL OR c.ordered_by = stored.ordered_by
             OR c.ordered_by ~ selector AND octet_length(convert_to(c.ordered_by, 'UTF8')) <= 255, selectors),
        ('mode', c.mode, c.mode IN ('handle', 'serve', 'step') OR c.mode = 'saga' AND c.handler = 'acemq._saga_handle',
         'Use handle, serve or step.'),
        ('pipeline', c.pipeline, c.pipeline IS NULL OR c.mode = 'step', 'A pipeline needs mode => ''step''.'),
        ('pipeline', c.pipeline, coalesce(octet_length(convert_to(c.pipeline, 'UTF8')) <= 255, true),
         'Use at most 255 bytes.'),
        ('slip_form', c.slip_form, c.slip_form IS NULL OR c.mode = 'step'
             AND (c.slip_form = 'slip' OR c.slip_form = 'route' AND c.pipeline IS NOT NULL),
         'With mode => ''step'', use slip, or route together with a pipeline.'),
        ('dead_letters', c.dead_letters, c.dead_letters IN ('queue', 'table'), 'Use queue or table.'),
        ('on_error', c.on_error, is_stream OR c.on_error IS NULL, 'Only a stream reader has it: give stream_offset.'),
        ('on_error', c.on_error, NOT is_stream OR c.on_error IN ('stop', 'skip', 'dead_letter'),
         'Use stop, skip or dead_letter.'),
        ('concurrency', c.concurrency::text, NOT is_stream OR c.concurrency = 1,
         'A stream reader has only one process.'),
        ('ordered_by', c.ordered_by, NOT is_stream OR c.ordered_by IS NULL, 'A stream is always read in order.')
    ) AS rule (argument, value, valid, hint)
    WHERE valid IS NOT TRUE LIMIT 1;
    PERFORM acemq._consumer_require(NOT FOUND, broken.argument, broken.value, broken.hint);
END
$_$;
ALTER FUNCTION acemq._consumer_check_options(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_check_options(c acemq.consumer) IS 'internal: checks the range and combination of a consumer''s options';
CREATE FUNCTION acemq._consumer_check_role(caller name, run_as name) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    can_login constant boolean := (SELECT rolcanlogin FROM pg_roles WHERE rolname = run_as);
BEGIN
    IF can_login IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('role "%s" does not exist', run_as),
            HINT = 'Give the name of a role in argument "run_as".';
    ELSIF NOT acemq._may_become(caller, run_as) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied to run a consumer as role "%s"', run_as),
            HINT = 'You must be able to SET ROLE to the role in argument "run_as".';
    ELSIF NOT can_login THEN
        RAISE invalid_parameter_value USING MESSAGE = format('role "%s" cannot log in', run_as),
            DETAIL = 'A handler process connects as the consumer''s role.',
            HINT = format('Give another role in argument "run_as", or run ALTER ROLE %I LOGIN; '
                          'with the extension it needs no password.', run_as);
    ELSIF NOT has_database_privilege(run_as, current_database(), 'CONNECT') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not connect to this database', run_as),
            HINT = format('Run GRANT CONNECT ON DATABASE %I TO %I.', current_database(), run_as);
    END IF;
END
$$;
ALTER FUNCTION acemq._consumer_check_role(caller name, run_as name) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_check_role(caller name, run_as name) IS 'internal: checks that the caller may run a consumer as the role';
CREATE FUNCTION acemq._consumer_check_supported(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    feature constant text := CASE
        WHEN c.mode IN ('step', 'saga') THEN format('mode "%s"', c.mode)
        WHEN c.stream_offset IS NOT NULL THEN 'option "stream_offset"'
        WHEN c.on_error IS NOT NULL THEN 'option "on_error"'
        WHEN c.pipeline IS NOT NULL THEN 'option "pipeline"'
        WHEN c.slip_form IS NOT NULL THEN 'option "slip_form"'
        WHEN EXISTS (SELECT FROM acemq.declaration WHERE kind = 'queue' AND name = c.queue AND definition ->> 'type' = 'stream')
        THEN format('reading stream "%s"', c.queue) END;
BEGIN
    IF feature IS NOT NULL THEN
        RAISE feature_not_supported USING MESSAGE = feature || ' needs the acemq extension',
            HINT = 'This database has the plain SQL install, which has no stream readers, routing slips or sagas: see docs/how-to/managed.md.';
    END IF;
END $$;
ALTER FUNCTION acemq._consumer_check_supported(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_check_supported(c acemq.consumer) IS 'internal: refuses a consumer that acemq-relay cannot serve';
CREATE FUNCTION acemq._consumer_check_waits(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    wait float8 := greatest(extract(epoch FROM c.retry_delay), 0.001);
    total float8 := 0;
BEGIN
    IF c.ordered_by IS NULL AND c.stream_offset IS NULL THEN
        RETURN;
    END IF;
    FOR attempt IN 2 .. c.max_attempts LOOP
        total := total + wait;
        IF total > 600 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'retry delays add up to more than 10 minutes',
                DETAIL = 'An ordered consumer or stream reader holds the message unacknowledged while it waits.',
                HINT = format('Lower max_attempts to %s, or shorten retry_delay or retry_delay_max.', attempt - 1);
        END IF;
        wait := greatest(least(wait * c.retry_backoff, extract(epoch FROM c.retry_delay_max)), wait);
    END LOOP;
END
$$;
ALTER FUNCTION acemq._consumer_check_waits(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_check_waits(c acemq.consumer) IS 'internal: limits how long a message may be retried in place';
CREATE FUNCTION acemq._consumer_checked(caller name, c acemq.consumer, handler regproc) RETURNS acemq.consumer
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    f record;
    takes_array constant boolean := acemq._takes_array(handler);
    results constant regtype[] := CASE c.mode WHEN 'serve' THEN '{jsonb,json,bytea}'
                                              WHEN 'step' THEN '{jsonb,json,bytea,void}' ELSE '{void,acemq.ack}' END;
BEGIN
    SELECT p.oid, prokind, pronargs, proargtypes[0] AS argument, prorettype, proretset, proname, nspname INTO f
    FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE p.oid = handler;
    PERFORM acemq._consumer_require(f.nspname !~ '^pg_temp_', 'handler', handler, 'Name a function that is not temporary.');
    c.handler := format('%I.%I', f.nspname, f.proname);
    c.takes_message := f.argument IN ('acemq.message'::regtype, 'acemq.message[]'::regtype);
    c.takes_body := f.argument = 'bytea'::regtype;
    PERFORM acemq._consumer_require(takes_array OR c.batch_size IS NULL, 'batch_size', c.batch_size,
                                    'Omit it, or name a handler that takes acemq.message[] or jsonb[].');
    c.batch_size := CASE WHEN takes_array THEN coalesce(c.batch_size, 100) END;
    c.prefetch := coalesce(c.prefetch, (acemq._consumer_defaults(c.name, false, c.batch_size) ->> 'prefetch')::int);
    PERFORM acemq._consumer_check_options(c);
    PERFORM acemq._consumer_check_waits(c);
    PERFORM acemq._consumer_check_role(caller, c.run_as);
    IF takes_array AND (c.mode <> 'handle' OR f.prorettype <> 'void'::regtype) THEN
        RAISE invalid_function_definition USING MESSAGE = format('%s cannot be a handler', f.oid::regprocedure),
            HINT = 'A handler that takes an array must return void, and works only in mode handle.';
    ELSIF f.prokind <> 'f' OR f.pronargs <> 1
       OR NOT (c.takes_message OR c.takes_body OR takes_array OR f.argument = 'jsonb'::regtype)
       OR f.proretset OR f.prorettype <> ALL (results::oid[]) THEN
        RAISE invalid_function_definition USING MESSAGE = format('%s cannot be a handler', f.oid::regprocedure),
            HINT = format('In mode %s, a handler is a function that takes acemq.message, jsonb or bytea and returns %s.',
                          c.mode, array_to_string(results, ' or '))
                   || CASE c.mode WHEN 'handle' THEN ' It may also take acemq.message[] or jsonb[].' ELSE '' END;
    ELSIF NOT (has_function_privilege(c.run_as, f.oid, 'EXECUTE') AND has_schema_privilege(c.run_as, f.nspname, 'USAGE')) THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('role "%s" may not execute function %s', c.run_as, f.oid::regprocedure),
            HINT = 'Grant it EXECUTE on the function and USAGE on the function''s schema.';
    END IF;
    RETURN c;
END
$$;
ALTER FUNCTION acemq._consumer_checked(caller name, c acemq.consumer, handler regproc) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_checked(caller name, c acemq.consumer, handler regproc) IS 'internal: checks a consumer''s definition and returns it with its handler';
CREATE FUNCTION acemq._consumer_create(caller acemq._caller, name text, queue text, handler regproc, options jsonb DEFAULT '{}'::jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
#variable_conflict use_variable
DECLARE
    c constant acemq.consumer := acemq._consumer_new(caller, name, queue, handler, options);
    existing acemq.consumer;
BEGIN
    PERFORM acemq._deploy_note('consumer', name);
    -- The existing one may be dropped or replaced while this waits for it.
    FOR look IN 1 .. 2 LOOP
        IF acemq._consumer_insert(c) THEN
            RETURN;
        END IF;
        SELECT * INTO existing FROM acemq.consumer t WHERE t.name = name FOR SHARE;
        EXIT WHEN FOUND;
    END LOOP;
    -- The same definition again changes nothing, so that a migration can be rerun.
    existing.dead_letters := c.dead_letters;  -- only consumer_define() has this option
    IF acemq._consumer_in_place_of(c, existing) IS DISTINCT FROM existing THEN
        RAISE duplicate_object USING MESSAGE = format('consumer "%s" already exists with another definition', name),
            HINT = 'Change it with acemq.consumer_alter(), or replace it with acemq.consumer_define().';
    END IF;
END
$$;
ALTER FUNCTION acemq._consumer_create(caller acemq._caller, name text, queue text, handler regproc, options jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_create(caller acemq._caller, name text, queue text, handler regproc, options jsonb) IS 'internal: consumer_create() on behalf of the caller';
CREATE FUNCTION acemq._consumer_defaults(name text, is_stream boolean, batch_size integer DEFAULT NULL::integer) RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT jsonb_build_object(
        'concurrency', 1, 'batch_size', NULL,
        'prefetch', CASE WHEN batch_size IS NULL THEN 100 ELSE least(greatest(4::bigint * batch_size, 1000), 20000) END,
        'max_attempts', 1, 'retry_delay', '1 s', 'retry_backoff', 2,
        'retry_delay_max', '5 min', 'give_up_after', NULL, 'timeout', '30 s',
        'idempotency_key', CASE WHEN is_stream THEN 'none' ELSE 'id' END, 'idempotency_scope', name, 'ordered_by', NULL,
        'run_as', NULL, 'log', false, 'mode', 'handle', 'pipeline', NULL, 'slip_form', NULL,
        'stream_offset', NULL, 'on_error', CASE WHEN is_stream THEN 'stop' END, 'dead_letters', 'queue')
$$;
ALTER FUNCTION acemq._consumer_defaults(name text, is_stream boolean, batch_size integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_defaults(name text, is_stream boolean, batch_size integer) IS 'internal: all options of a consumer, with their defaults';
CREATE FUNCTION acemq._consumer_define(caller acemq._caller, name text, queue text, handler regproc, options jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    c acemq.consumer := acemq._consumer_new(caller, name, queue, handler, acemq._consumer_given_options(options));
    existing acemq.consumer;
BEGIN
    -- Another queue would strand a saga's runs.  The trigger keep_for_saga refuses the other modes for its consumer.
    PERFORM acemq._consumer_require(c.mode <> 'saga', 'mode', c.mode, 'Define a saga with acemq.saga_define().');
    PERFORM acemq._deploy_note('consumer', name);
    IF acemq._consumer_insert(c) THEN
        RETURN;
    END IF;
    existing := acemq._consumer_for_update(caller, name);
    c := acemq._consumer_in_place_of(c, existing);
    IF c IS NOT DISTINCT FROM existing THEN
        RETURN;
    END IF;
    -- deploy_end() works the move out in full.  This covers a deploy's file that runs with autocommit.
    IF c.deploy IS NOT NULL AND c.queue <> existing.queue AND coalesce(c.stream_offset, existing.stream_offset) IS NULL THEN
        c.moving_from := array_remove(array_remove(c.moving_from, c.queue), existing.queue) || existing.queue;
    END IF;
    PERFORM acemq._consumer_update(c);
    PERFORM acemq._warn_of_kept_queue(c, is_new => false) WHERE c.queue <> existing.queue;
    -- A position is only valid in the stream that it was reached in.  A deploy keeps it for a rollback.
    IF c.stream_offset IS NULL OR c.queue <> existing.queue THEN
        PERFORM acemq._keep_state(existing, has_successor => true) WHERE c.deploy IS NOT NULL;
        DELETE FROM acemq.consumer_position WHERE consumer = c.id;
        PERFORM acemq._inherit_by_hand(name, to_jsonb(existing));
    END IF;
END
$$;
ALTER FUNCTION acemq._consumer_define(caller acemq._caller, name text, queue text, handler regproc, options jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_define(caller acemq._caller, name text, queue text, handler regproc, options jsonb) IS 'internal: consumer_define() on behalf of the caller';
CREATE FUNCTION acemq._consumer_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._statement('consumer_define', acemq._literal(name), acemq._literal(queue),
                            acemq._literal(acemq._consumer_signature(c)) || '::regprocedure',
                            acemq._literal(acemq._changed_options(c)::text))
    FROM acemq.consumer c WHERE mode <> 'saga' AND deploy IS NOT DISTINCT FROM of_deploy ORDER BY name
$$;
ALTER FUNCTION acemq._consumer_definitions(of_deploy text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_definitions(of_deploy text) IS 'internal: the statements that define consumers';
CREATE FUNCTION acemq._consumer_drop(caller acemq._caller, name text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name);
BEGIN
    PERFORM acemq._consumer_removed(c);
    DELETE FROM acemq.consumer t WHERE t.name = c.name;
END
$$;
ALTER FUNCTION acemq._consumer_drop(caller acemq._caller, name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_drop(caller acemq._caller, name text) IS 'internal: consumer_drop() on behalf of the caller';
CREATE FUNCTION acemq._consumer_for_update(caller name, name text, or_operator boolean DEFAULT false) RETURNS acemq.consumer
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer;
BEGIN
    PERFORM acemq._consumer_require(name IS NOT NULL, 'name', name, 'Give the name of a consumer.');
    -- A statement that has waited for a dropped row misses one that was created in its place.
    FOR look IN 1 .. 2 LOOP
        SELECT * INTO c FROM acemq.consumer t WHERE t.name = name FOR UPDATE;
        EXIT WHEN FOUND;
    END LOOP;
    IF c.name IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('consumer "%s" does not exist', name),
            HINT = 'The view acemq.consumers lists the consumers.';
    ELSIF NOT (acemq._may_become(caller, c.run_as)
               OR or_operator AND has_function_privilege(caller, 'acemq.relay_pause'::regproc, 'EXECUTE')) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for consumer "%s"', name),
            HINT = format('You must be able to SET ROLE to "%s", the role that it runs as.', c.run_as);
    END IF;
    RETURN c;
END
$$;
ALTER FUNCTION acemq._consumer_for_update(caller name, name text, or_operator boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_for_update(caller name, name text, or_operator boolean) IS 'internal: locks and returns a consumer that the caller may change';
CREATE FUNCTION acemq._consumer_function(c acemq.consumer) RETURNS oid
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    parts constant name[] := parse_ident(c.handler);
    argument constant regtype := substring(acemq._consumer_signature(c) FROM '[(]([^(]+)[)]$');
BEGIN
    RETURN (SELECT p.oid FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
            WHERE nspname = parts[1] AND proname = parts[2] AND pronargs = 1 AND proargtypes[0] = argument);
END
$_$;
ALTER FUNCTION acemq._consumer_function(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_function(c acemq.consumer) IS 'internal: the function that is a consumer''s handler; null if it does not exist';
CREATE FUNCTION acemq._consumer_given_options(options jsonb) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    known constant text[] := ARRAY(SELECT jsonb_object_keys(acemq._consumer_defaults('', false)) COLLATE "C" ORDER BY 1);
    option text;
    value jsonb;
BEGIN
    -- PHP encodes an empty map as [], and many drivers a missing one as JSON null.
    options := coalesce(nullif(nullif(options, 'null'), '[]'), '{}');
    PERFORM acemq._consumer_require(jsonb_typeof(options) = 'object', 'options', options,
                                    'Pass a JSON object, such as {"max_attempts": 3, "timeout": "10 s"}.');
    FOR option, value IN SELECT * FROM jsonb_each(options) LOOP
        IF option <> ALL (known) THEN
            RAISE invalid_parameter_value USING MESSAGE = format('unrecognized key in argument "options": "%s"', left(option, 100)),
                HINT = format('Valid keys: %s.', array_to_string(known, ', '));
        END IF;
        PERFORM acemq._consumer_require(jsonb_typeof(value) NOT IN ('object', 'array'), option, value,
                                        'Use a string, a number or a boolean.');
        BEGIN
            PERFORM jsonb_populate_record(NULL::acemq.consumer, jsonb_build_object(option, value));
        EXCEPTION WHEN data_exception THEN
            PERFORM acemq._consumer_require(false, option, value #>> '{}', format('Use a value of type %s.', atttypid::regtype))
            FROM pg_attribute WHERE attrelid = 'acemq.consumer'::regclass AND attname = option;
        END;
        IF option IN ('timeout', 'retry_delay', 'retry_delay_max', 'give_up_after') THEN
            PERFORM acemq._warn_without_unit(format('option "%s"', option), value #>> '{}',
                                             CASE option WHEN 'retry_delay' THEN 100 ELSE 1000 END);
        END IF;
    END LOOP;
    RETURN jsonb_strip_nulls(options);
END
$$;
ALTER FUNCTION acemq._consumer_given_options(options jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_given_options(options jsonb) IS 'internal: checks the keys and types of options, and drops those that are null';
CREATE FUNCTION acemq._consumer_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = TG_RELID), 'USAGE') THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied to write table acemq.%s', TG_TABLE_NAME),
            HINT = 'Use the functions of acemq.';
    END IF;
    RETURN NULL;
END $$;
ALTER FUNCTION acemq._consumer_guard() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_guard() IS 'internal: lets only its owner write a table directly';
CREATE FUNCTION acemq._consumer_in_place_of(c acemq.consumer, existing acemq.consumer) RETURNS acemq.consumer
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    c.id := existing.id;
    c.paused := existing.paused;
    c.deploy := existing.deploy;
    c.moving_from := CASE WHEN c.stream_offset IS NULL THEN existing.moving_from END;
    IF acemq._stream_start(c.stream_offset) = acemq._stream_start(existing.stream_offset) THEN
        c.stream_offset := existing.stream_offset;  -- it may be written in another time zone
    END IF;
    RETURN c;
END
$$;
ALTER FUNCTION acemq._consumer_in_place_of(c acemq.consumer, existing acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_in_place_of(c acemq.consumer, existing acemq.consumer) IS 'internal: a new definition with the id and state of an existing consumer';
CREATE FUNCTION acemq._consumer_insert(c acemq.consumer) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    INSERT INTO acemq.consumer SELECT c.* ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF (SELECT count(*) FROM acemq.consumer) > 256 THEN
        RAISE program_limit_exceeded USING MESSAGE = 'a database can have at most 256 consumers',
            HINT = 'Bind several routing keys to one queue, and let its handler tell them apart.';
    END IF;
    PERFORM acemq._consumer_added(c);
    RETURN true;
END
$$;
ALTER FUNCTION acemq._consumer_insert(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_insert(c acemq.consumer) IS 'internal: adds a consumer; false if one of that name exists';
CREATE FUNCTION acemq._consumer_manage(caller acemq._caller, action text, name text, queue text DEFAULT NULL::text, handler regproc DEFAULT NULL::regproc, options jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET quote_all_identifiers TO 'off'
    SET extra_float_digits TO '1'
    SET "IntervalStyle" TO 'postgres'
    AS $$
BEGIN
    -- Operators may call this too, but only in order to pause and resume.
    IF has_function_privilege(caller, to_regproc('acemq.consumer_' || action), 'EXECUTE') IS NOT TRUE THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for function consumer_%s', action),
            HINT = 'The role needs the privilege set consumer.';
    END IF;
    CASE action
        WHEN 'define' THEN PERFORM acemq._consumer_define(caller, name, queue, handler, options);
        WHEN 'create' THEN PERFORM acemq._consumer_create(caller, name, queue, handler, acemq._consumer_given_options(options));
        WHEN 'alter' THEN PERFORM acemq._consumer_alter(caller, name, handler, acemq._consumer_given_options(options));
        WHEN 'pause' THEN PERFORM acemq._consumer_pause(caller, name);
        WHEN 'resume' THEN PERFORM acemq._consumer_resume(caller, name);
        WHEN 'drop' THEN PERFORM acemq._consumer_drop(caller, name);
    END CASE;
END $$;
ALTER FUNCTION acemq._consumer_manage(caller acemq._caller, action text, name text, queue text, handler regproc, options jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_manage(caller acemq._caller, action text, name text, queue text, handler regproc, options jsonb) IS 'internal: one of the functions that manage consumers, on behalf of the caller';
CREATE FUNCTION acemq._consumer_metrics(counters jsonb) RETURNS TABLE(name text, labels jsonb, value double precision)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    WITH consumers AS (
        SELECT c, jsonb_build_object('consumer', c -> 'name', 'queue', c -> 'queue') AS labels
        FROM jsonb_array_elements($1 -> 'consumers') c),
    -- The libraries know six outcomes, so a duplicate counts as acked and a skipped message as rejected.
    outcomes AS (
        SELECT labels, outcome, sum((c -> key)::float8) AS events, sum((c -> (key || '_us'))::float8) / 1e6 AS seconds
        FROM consumers, (VALUES ('acked', 'acked'), ('duplicate', 'acked'), ('retried', 'retried'),
                                ('in_progress', 'in_progress'), ('rejected', 'rejected'), ('skipped', 'rejected'),
                                ('dead_lettered', 'dead_lettered'), ('parked', 'parked')) AS o (key, outcome)
        GROUP BY labels, outcome)
    SELECT name, labels || jsonb_build_object('outcome', outcome), value
    FROM outcomes, LATERAL (VALUES ('acemq.consume.total', events),
                                   ('acemq.consume.duration.count', events),
                                   ('acemq.consume.duration.sum', seconds)) AS m (name, value)
    UNION ALL
    SELECT 'acemq.consume.duration.bucket', labels || jsonb_build_object('le', le, 'step', le), count::float8
    FROM consumers, jsonb_each(c -> 'buckets') AS b (le, count)
    UNION ALL
    SELECT 'acemq.consume.attempts.count', labels, sum(events) FROM outcomes GROUP BY labels
    UNION ALL
    SELECT name, labels, (c -> key)::float8
    FROM consumers, (VALUES ('acemq.consume.attempts.sum', 'attempts'),
                            ('acemq.consume.batch.size.count', 'batches'),
                            ('acemq.consume.batch.size.sum', 'batched'),
                            ('acemq.consume.in.flight', 'in_flight'),
                            ('acemq.consume.duplicates.total', 'duplicate'),
                            ('acemq.consume.unkeyed.total', 'unkeyed'),
                            ('acemq.consume.unordered.total', 'unordered'),
                            ('acemq.consume.answered.total', 'answered'),
                            ('acemq.consume.unanswerable.total', 'unanswerable'),
                            ('acemq.consume.crashes.total', 'crashes'),
                            ('acemq.consume.absorbed.errors.total', 'absorbed'),
                            ('acemq.messages.retried.total', 'retried'),
                            ('acemq.messages.set.aside.failed', 'set_aside_failed')) AS m (name, key)
    UNION ALL
    -- Beside their total, because the exporter queries of earlier releases find only the row without a target.
    SELECT 'acemq.messages.set.aside.failed', labels || jsonb_build_object('target', target, 'step', target), sum(failed)
    FROM consumers, (VALUES ('retried', ''), ('in_progress', ''), ('rejected', '.dlq'), ('dead_lettered', '.dlq'),
                            ('parked', '.parked')) AS o (outcome, suffix),
         concat(c ->> 'queue', suffix) AS target, CAST(c ->> (outcome || '_not_kept') AS float8) AS failed
    WHERE failed > 0 GROUP BY labels, target
    UNION ALL
    SELECT 'acemq.messages.dead.lettered.total', labels || jsonb_build_object('outcome', outcome), value
    FROM consumers, LATERAL (VALUES ('dead_lettered', (c -> 'dead_lettered')::float8 + (c -> 'rejected')::float8),
                                    ('parked', (c -> 'parked')::float8)) AS m (outcome, value)
    UNION ALL
    SELECT 'acemq.messages.dead.lettered.refused.total', labels || jsonb_build_object('outcome', outcome), value
    FROM consumers, LATERAL (VALUES ('dead_lettered', (c -> 'refused')::float8), ('parked', 0)) AS m (outcome, value)
    UNION ALL
    SELECT 'acemq.consumer.in.state', labels || jsonb_build_object('state', state), (state = c ->> 'state')::int
    FROM consumers, unnest('{waiting, consuming, paused, stopped}'::text[]) state
$_$;
ALTER FUNCTION acemq._consumer_metrics(counters jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_metrics(counters jsonb) IS 'internal: the metrics of the consumers';
CREATE FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '100ms'
    SET jit TO 'off'
    AS $$
DECLARE
    c constant acemq.consumer := (SELECT t FROM acemq.consumer t WHERE t.id = _consumer_move.id AND t.xmin::text::bigint = generation);
    old_queue text := c.moving_from[1];
    new_queue constant text := CASE WHEN c.queue = ANY (c.moving_from) THEN c.moving_from[cardinality(c.moving_from)] ELSE c.queue END;
BEGIN
    IF old_queue IS NULL OR NOT acemq._may_become(session_user, c.run_as) THEN
        RETURN false;
    END IF;
    IF EXISTS (SELECT FROM acemq.topology WHERE kind = 'binding' AND state = 'refused' AND definition ->> 'meant_for' = c.queue) THEN
        -- Without its stand-in the queue is never unbound, so give that up.
        old_queue := c.queue;
    ELSIF EXISTS (SELECT FROM acemq.topology WHERE kind = 'binding' AND state <> 'applied'
                                               AND definition @> jsonb_build_object('queue', old_queue, 'bound', false)) THEN
        RETURN false;
    ELSIF (CASE WHEN old_queue <> new_queue THEN acemq._readdress(old_queue, new_queue) END) THEN
        RETURN false;
    ELSIF NOT acemq._is_bound(old_queue)
          -- Another process may have cancelled its subscription and still hold messages.
          AND (NOT finish OR EXISTS (SELECT FROM acemq._consumer_stats() s WHERE s.id = c.id AND s.in_flight > 0)) THEN
        RETURN true;
    END IF;
    UPDATE acemq.consumer t SET moving_from = nullif(array_remove(t.moving_from, old_queue), '{}')
    WHERE t.name = (SELECT l.name FROM acemq.consumer l WHERE l.id = c.id AND l.xmin::text::bigint = generation FOR UPDATE SKIP LOCKED);
    RETURN true;
END
$$;
ALTER FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) IS 'internal: whether a moving consumer may leave its old queue; lets it do so';
CREATE FUNCTION acemq._consumer_moved_back() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF (acemq._open_deploy()).name IS NULL AND (NEW.queue, NEW.moving_from) IS DISTINCT FROM (OLD.queue, OLD.moving_from) THEN
        PERFORM acemq._undo_stand_ins();
        PERFORM acemq._make_stand_ins();
    END IF;
    RETURN NULL;
END
$$;
ALTER FUNCTION acemq._consumer_moved_back() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_moved_back() IS 'internal: the trigger moved_back of acemq.consumer';
CREATE FUNCTION acemq._consumer_new(caller name, name text, queue text, handler regproc, options jsonb) RETURNS acemq.consumer
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
#variable_conflict use_variable
DECLARE
    stream_offset constant text := options ->> 'stream_offset';
    c acemq.consumer := jsonb_populate_record(NULL::acemq.consumer, acemq._consumer_defaults(name, stream_offset IS NOT NULL)
        || jsonb_build_object('name', name, 'id', gen_random_uuid(), 'queue', queue, 'paused', false, 'run_as', caller,
                              'prefetch', NULL));
    is_stream constant boolean :=
        (SELECT d.definition ->> 'type' = 'stream' FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = queue);
BEGIN
    c.retry_delay := greatest(least(c.retry_delay, (options ->> 'retry_delay_max')::interval), '0');
    IF stream_offset IS NOT NULL THEN
        c.stream_offset := acemq._stream_offset(stream_offset);
    END IF;
    c := acemq._consumer_checked(caller, acemq._consumer_with_options(c, options - 'stream_offset'), handler);
    -- Read as a queue, a stream would keep no position and grow by every retry.
    PERFORM acemq._consumer_require(coalesce(is_stream = (stream_offset IS NOT NULL), true), 'stream_offset', stream_offset,
        CASE WHEN is_stream THEN 'The queue is declared as a stream: say where to start, such as ''first'' or ''next''.'
             ELSE 'The queue is not declared as a stream.' END);
    RETURN c;
END
$$;
ALTER FUNCTION acemq._consumer_new(caller name, name text, queue text, handler regproc, options jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_new(caller name, name text, queue text, handler regproc, options jsonb) IS 'internal: the checked row of a new consumer, with defaults for the omitted options';
CREATE FUNCTION acemq._consumer_own(id uuid, OUT c acemq.consumer) RETURNS acemq.consumer
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    SELECT * INTO c FROM acemq.consumer t WHERE t.id = _consumer_own.id;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = 'the consumer has been dropped', HINT = 'The view acemq.consumers lists the consumers.';
    ELSIF c.run_as <> session_user THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for consumer "%s"', c.name),
            HINT = format('Log in as "%s", the role that it runs as.', c.run_as);
    END IF;
END $$;
ALTER FUNCTION acemq._consumer_own(id uuid, OUT c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_own(id uuid, OUT c acemq.consumer) IS 'internal: a consumer that runs as the role of this login';
CREATE FUNCTION acemq._consumer_pause(caller acemq._caller, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = true WHERE name = $2 COLLATE "C";
$_$;
ALTER FUNCTION acemq._consumer_pause(caller acemq._caller, name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_pause(caller acemq._caller, name text) IS 'internal: consumer_pause() on behalf of the caller';
CREATE FUNCTION acemq._consumer_removed(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF (acemq._open_deploy()).is_ending THEN
        PERFORM acemq._keep_state(c, has_successor => false);
    ELSE
        -- Only its own positions in other streams.  Another row of its name is not its state, or it would have got it.
        DELETE FROM acemq.former_consumer WHERE name = c.name AND run_as = c.run_as AND has_successor;
    END IF;
END
$$;
ALTER FUNCTION acemq._consumer_removed(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_removed(c acemq.consumer) IS 'internal: keeps the state of a consumer that deploy_end() drops, and deletes it otherwise';
CREATE FUNCTION acemq._consumer_reports() RETURNS SETOF jsonb
    LANGUAGE sql
    AS $_$
    SELECT acemq._empty_report() || coalesce(best.report, '{}') || totals.report || jsonb_build_object(
               'id', c.id, 'name', c.name, 'queue', c.queue, 'in_flight', live.in_flight, 'subscriptions', lately.subscriptions,
               'state', coalesce(best.report ->> 'state', CASE WHEN c.paused THEN 'paused' ELSE 'waiting' END),
               'problem', CASE WHEN best.report IS NOT NULL OR c.paused THEN coalesce(nullif(best.report ->> 'problem', ''), live.problem, unleased.problem)
                               ELSE format('no process serves it: run "acemq-relay consume" as role %I', c.run_as) END)
    FROM acemq.consumer c
    CROSS JOIN LATERAL (SELECT acemq._sum_reports(array_agg(report)) FROM acemq.consumer_reports WHERE consumer = c.id) AS totals (report)
    CROSS JOIN LATERAL (SELECT least(coalesce(sum((report -> 'in_flight')::numeric), 0), 1e18) AS in_flight,
                               min(format('%s: ', process) || nullif(report ->> 'problem', '')) AS problem
                        FROM acemq._live_reports WHERE consumer = c.id) live
    -- The broker's last count may include a process that has just ended.  acemq-relay 0.5.0 reports no subscriptions.
    CROSS JOIN LATERAL (SELECT CASE WHEN count(n) = count(*) THEN sum(n::integer) END AS subscriptions
                        FROM acemq.consumer_reports, substring(report ->> 'subscriptions' FROM '^[0-9]{1,9}$') n
                        WHERE consumer = c.id AND seen_at > clock_timestamp() - interval '30 s') lately
    LEFT JOIN LATERAL (SELECT report FROM acemq._live_reports WHERE consumer = c.id
                       ORDER BY array_position('{consuming, stopped, paused, waiting}', report ->> 'state'), seen_at DESC LIMIT 1) best ON true
    -- A process without the lease reports no problem, because it expects another one to have it.
    LEFT JOIN LATERAL (SELECT 'no process serves it: none has its lease.  A process gives that up while it cannot reach the broker'
                       WHERE c.ordered_by IS NOT NULL AND NOT c.paused AND best.report ->> 'state' = 'waiting'
                         AND NOT EXISTS (SELECT FROM acemq.consumer_lease WHERE consumer = c.id AND until > clock_timestamp())
                      ) AS unleased (problem) ON true
$_$;
ALTER FUNCTION acemq._consumer_reports() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_reports() IS 'internal: one report for each consumer, made of those of its processes';
CREATE FUNCTION acemq._consumer_require(valid boolean, argument text, value anyelement, hint text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF valid THEN
        RETURN;
    ELSIF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument), HINT = hint;
    END IF;
    RAISE invalid_parameter_value USING
        MESSAGE = format('invalid value for argument "%s": "%s"', argument, left(value::text, 300)), HINT = hint;
END
$$;
ALTER FUNCTION acemq._consumer_require(valid boolean, argument text, value anyelement, hint text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_require(valid boolean, argument text, value anyelement, hint text) IS 'internal: raises the error for an invalid argument';
CREATE FUNCTION acemq._consumer_resume(caller acemq._caller, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = false WHERE name = $2 COLLATE "C";
$_$;
ALTER FUNCTION acemq._consumer_resume(caller acemq._caller, name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_resume(caller acemq._caller, name text) IS 'internal: consumer_resume() on behalf of the caller';
CREATE FUNCTION acemq._consumer_seek(caller acemq._caller, name text, stream_offset text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._consumer_seek() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._consumer_seek(caller acemq._caller, name text, stream_offset text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_seek(caller acemq._caller, name text, stream_offset text) IS 'internal: consumer_seek() on behalf of the caller';
CREATE FUNCTION acemq._consumer_signature(c acemq.consumer) RETURNS text
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT format('%s(%s%s)', c.handler, CASE WHEN c.takes_message THEN 'acemq.message' WHEN c.takes_body THEN 'bytea' ELSE 'jsonb' END,
                  CASE WHEN c.batch_size IS NOT NULL THEN '[]' END)
$$;
ALTER FUNCTION acemq._consumer_signature(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_signature(c acemq.consumer) IS 'internal: the name and argument type of a consumer''s handler';
CREATE FUNCTION acemq._consumer_stats() RETURNS TABLE(id uuid, state text, problem text, last_error text, last_error_at timestamp with time zone, in_flight bigint, acked bigint, duplicates bigint, unkeyed bigint, retried bigint, rejected bigint, dead_lettered bigint, parked bigint, skipped bigint, answered bigint, unanswerable bigint)
    LANGUAGE sql SECURITY DEFINER ROWS 10 PARALLEL RESTRICTED
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
    SELECT r.* FROM acemq._consumer_reports() report, jsonb_to_record(report) AS r (
        id uuid, state text, problem text, last_error text, last_error_at timestamptz, in_flight bigint, acked bigint,
        duplicate bigint, unkeyed bigint, retried bigint, rejected bigint, dead_lettered bigint, parked bigint,
        skipped bigint, answered bigint, unanswerable bigint)
$$;
ALTER FUNCTION acemq._consumer_stats() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_stats() IS 'internal: the state and counters of the consumers, as their processes report them';
CREATE FUNCTION acemq._consumer_update(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    assignments text;
BEGIN
    PERFORM acemq._warn_of_changed_keys(c, old) FROM acemq.consumer old WHERE old.name = c.name;
    -- Assigning "paused" would resume a stream reader that has stopped at an error.
    SELECT string_agg(format('%1$I = ($1).%1$I', key), ', ') INTO assignments FROM jsonb_each(to_jsonb(c) - 'paused');
    EXECUTE format('UPDATE acemq.consumer SET %s WHERE name = ($1).name', assignments) USING c;
END
$_$;
ALTER FUNCTION acemq._consumer_update(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_update(c acemq.consumer) IS 'internal: stores the changed definition of a consumer';
CREATE FUNCTION acemq._consumer_with_options(c acemq.consumer, options jsonb) RETURNS acemq.consumer
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    c := jsonb_populate_record(c, options);
    IF NOT jsonb_exists(options, 'retry_delay_max') THEN
        c.retry_delay_max := greatest(c.retry_delay_max, c.retry_delay);
    END IF;
    c.give_up_after := nullif(c.give_up_after, '0');
    c.ordered_by := nullif(c.ordered_by, 'none');
    c.mode := lower(c.mode COLLATE "C");
    c.pipeline := nullif(c.pipeline, '');
    c.slip_form := nullif(lower(c.slip_form COLLATE "C"), '');
    c.on_error := lower(c.on_error COLLATE "C");
    c.dead_letters := lower(c.dead_letters COLLATE "C");
    PERFORM acemq._consumer_check_supported(c);
    RETURN c;
END
$$;
ALTER FUNCTION acemq._consumer_with_options(c acemq.consumer, options jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumer_with_options(c acemq.consumer, options jsonb) IS 'internal: a consumer with these options, as they are stored';
CREATE FUNCTION acemq._consumers_changed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._consumers_changed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._consumers_changed() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._consumers_changed() IS 'internal: has the receiver read the consumers again after the commit';
CREATE FUNCTION acemq._count_failure(id bigint, attempts integer, reason text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
DECLARE
    next_attempt_at timestamptz;
BEGIN
    SELECT clock_timestamp() + make_interval(secs => least(extract(epoch FROM retry_delay) * 2 ^ least(attempts, 40),
                                                           extract(epoch FROM retry_delay_max)))
    INTO next_attempt_at FROM acemq._relay_settings() WHERE attempts + 1 < max_attempts;
    -- A SQL_ASCII database counts bytes, and must not cut a UTF-8 character.
    reason := left(reason, 1027);
    WHILE octet_length(reason) > 1023 LOOP
        reason := CASE WHEN getdatabaseencoding() <> 'SQL_ASCII' THEN left(reason, -1)
                       ELSE regexp_replace(reason, E'([\\xC0-\\xFF][\\x80-\\xBF]{1,3}|.)$', '') END;
    END LOOP;
    PERFORM acemq._change_leased($q$
        UPDATE acemq.outbox
        SET attempts = attempts + 1, last_error = $1 ->> 'reason', next_attempt_at = ($1 ->> 'next')::timestamptz,
            retired_at = CASE WHEN $1 ->> 'next' IS NULL THEN clock_timestamp() END, leased_until = NULL, leased_by = NULL
        $q$, id, jsonb_build_object('reason', reason, 'next', next_attempt_at));
    PERFORM acemq._outbox_note(ARRAY[id], -(next_attempt_at IS NULL)::integer, (next_attempt_at IS NULL)::integer, false);
END $_$;
ALTER FUNCTION acemq._count_failure(id bigint, attempts integer, reason text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._count_failure(id bigint, attempts integer, reason text) IS 'internal: ends the lease of a locked message with a back-off, or retires it';
CREATE FUNCTION acemq._dead_letter_add(consumer uuid, kind text, m acemq.message, error text, error_code text, error_context text, properties bytea, body bytea, key text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_variable
DECLARE
    replays constant bigint := coalesce(substring(m.headers ->> 'acemq-replay-count' FROM '^[0-9]{1,18}$')::bigint, 0);
    removed constant text[] := '{x-acemq-error, x-acemq-attempt, acemq-error-code, acemq-error-context, acemq-failed-at,
                                 acemq-replayed-from, acemq-replayed-at, acemq-replay-count}';
    stamps constant bytea := acemq._amqp_header('x-acemq-attempt', 'I', int4send(1))
        || acemq._amqp_header('acemq-replayed-from', 'S', 'acemq.dead_letters')
        || acemq._amqp_header('acemq-replay-count', 'I', int4send(least(replays + 1, 2147483647)::integer));
    claim constant text := CASE WHEN substr(body, 1, 3) = decode('ac0101', 'hex') THEN encode(substr(body, 4, 129), 'escape') END;
    claimed_body bytea;
    c acemq.consumer;
BEGIN
    SELECT * INTO c FROM acemq.consumer t WHERE t.id = consumer AND t.dead_letters = 'table';
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    IF key IS NULL AND c.idempotency_key = 'id' THEN
        key := acemq._scoped_key(c.idempotency_scope, m.id);
    END IF;
    IF key IS NOT NULL THEN
        IF acemq._dead_letter_hold_key(key) THEN
            RETURN true;
        -- Another body is another message, which may be the correction of the first.
        ELSIF EXISTS (SELECT FROM acemq.dead_letter d WHERE d.key = key
                      AND (d.consumer = c.name AND (d.consumer_id = c.id OR d.run_as = c.run_as) AND d.body = body) IS TRUE) THEN
            RETURN true;
        END IF;
    END IF;
    -- A view on the store would keep its owner from altering it.
    IF claim IS NOT NULL THEN
        SELECT r.payload INTO claimed_body FROM acemq._on_outbox($q$
            SELECT payload::bytea FROM acemq.claim_check WHERE key = $1 ->> 'key' AND octet_length(payload) <= ($1 -> 'limit')::bigint
            $q$, jsonb_build_object('key', claim, 'limit', acemq._max_body_size())) AS r (payload bytea);
    END IF;
    -- If the received headers nearly fill a frame, ours give way.
    properties := coalesce(acemq._amqp_edit_headers(properties, removed, stamps),
                           acemq._amqp_edit_headers(properties, removed, ''), properties);
    LOOP
        INSERT INTO acemq.dead_letter (consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, type, attempts,
                                       error, error_code, error_context, headers, payload, properties, body, key, claim, claimed_body)
        VALUES (c.id, c.name, c.run_as, coalesce(m.queue, c.queue), kind, m.id, m.correlation_id, m.type, m.attempt,
                error, error_code, error_context, coalesce(m.headers, '{}'), m.payload, properties, body, key, claim, claimed_body)
        ON CONFLICT (id) DO NOTHING;
        IF FOUND THEN
            RETURN true;
        ELSIF NOT EXISTS (SELECT FROM acemq.dead_letter d WHERE d.id = currval('acemq.dead_letter_id_seq')) THEN
            RAISE triggered_data_change_violation USING HINT = 'Change the trigger so that it returns the row.',
                MESSAGE = 'a trigger on table acemq.dead_letter has kept a message from being added';
        END IF;
        -- Logical replication copies the rows, but not the sequence.
        PERFORM setval('acemq.dead_letter_id_seq', max(d.id)) FROM acemq.dead_letter d;
    END LOOP;
END $_$;
ALTER FUNCTION acemq._dead_letter_add(consumer uuid, kind text, m acemq.message, error text, error_code text, error_context text, properties bytea, body bytea, key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_add(consumer uuid, kind text, m acemq.message, error text, error_code text, error_context text, properties bytea, body bytea, key text) IS 'internal: stores a dead letter, unless it is a duplicate; false if its consumer is gone or keeps its dead letters in queues';
CREATE FUNCTION acemq._dead_letter_check_role(caller name, run_as name, id bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF acemq._may_become(caller, run_as) IS NOT TRUE THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for dead letter %s', id),
            HINT = 'You need the privilege set operator, or must be able to SET ROLE to the role of its consumer.';
    END IF;
END $$;
ALTER FUNCTION acemq._dead_letter_check_role(caller name, run_as name, id bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_check_role(caller name, run_as name, id bigint) IS 'internal: raises an error unless the caller may act for a consumer''s role';
CREATE TABLE acemq.dead_letter (
    id bigint NOT NULL,
    failed_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    attempts integer NOT NULL,
    consumer_id uuid NOT NULL,
    consumer text NOT NULL COLLATE pg_catalog."C",
    run_as text NOT NULL COLLATE pg_catalog."C",
    queue text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    message_id text COLLATE pg_catalog."C",
    correlation_id text COLLATE pg_catalog."C",
    type text,
    error text,
    error_code text,
    error_context text,
    key text COLLATE pg_catalog."C",
    claim text COLLATE pg_catalog."C",
    headers jsonb NOT NULL,
    payload jsonb,
    properties bytea NOT NULL,
    body bytea NOT NULL,
    claimed_body bytea
);
ALTER TABLE acemq.dead_letter OWNER TO plain_owner;
COMMENT ON TABLE acemq.dead_letter IS 'the rows of the view acemq.dead_letters, with what a retry sends';
COMMENT ON COLUMN acemq.dead_letter.consumer_id IS 'the id in acemq.consumer, which tells the consumer from a later one of its name';
COMMENT ON COLUMN acemq.dead_letter.run_as IS 'the role of the consumer at the time, which keeps access once the consumer is dropped';
COMMENT ON COLUMN acemq.dead_letter.key IS 'the idempotency key of the message, as acemq.idempotency would hold it';
COMMENT ON COLUMN acemq.dead_letter.claim IS 'the key of the claim check in the body, which claim_check_purge() keeps';
COMMENT ON COLUMN acemq.dead_letter.properties IS 'the encoded AMQP properties of a retry, without the time of that retry';
COMMENT ON COLUMN acemq.dead_letter.body IS 'the body as it was received, which may be a claim check';
COMMENT ON COLUMN acemq.dead_letter.claimed_body IS 'the payload behind that claim check, for the view; null above max_body_size';
CREATE FUNCTION acemq._dead_letter_corrected(caller name, d acemq.dead_letter, payload jsonb) RETURNS acemq.dead_letter
    LANGUAGE plpgsql
    AS $$
BEGIN
    d.body := convert_to(payload::text, 'UTF8');
    d.properties := acemq._amqp_describe_json(d.properties);
    IF octet_length(d.body) > acemq._max_body_size() THEN
        PERFORM acemq._refuse('54000', 'payload', 'is too large', 'Pass a smaller payload, or raise acemq.max_body_size.');
    ELSIF d.properties IS NULL THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the headers of the message leave no room to describe a new payload',
            HINT = 'Send a new message, and remove this one with acemq.dead_letter_discard().';
    END IF;
    -- Nothing in the message shows that its payload is not the publisher's, so the log does.
    RAISE LOG 'acemq: role "%" (session user "%") retries message % of consumer "%" with a new payload',
        caller, session_user, coalesce(to_json(left(d.message_id, 255)), 'null'), d.consumer;
    RETURN d;
END $$;
ALTER FUNCTION acemq._dead_letter_corrected(caller name, d acemq.dead_letter, payload jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_corrected(caller name, d acemq.dead_letter, payload jsonb) IS 'internal: a dead letter with another payload';
CREATE FUNCTION acemq._dead_letter_destination(caller name, d acemq.dead_letter) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
    c record;
BEGIN
    SELECT name, queue, run_as, stream_offset INTO c FROM acemq.consumer
    WHERE name = d.consumer
      AND NOT EXISTS (SELECT FROM acemq.former_consumer f WHERE f.consumer ->> 'id' = d.consumer_id::text AND NOT f.has_successor);
    IF NOT FOUND THEN
        SELECT name, queue, run_as, stream_offset INTO c FROM acemq.consumer WHERE queue = d.queue ORDER BY name LIMIT 1;
    END IF;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('consumer "%s" of dead letter %s does not exist', d.consumer, d.id),
            HINT = format('Define it again, or another consumer of queue "%s", or call acemq.dead_letter_discard().', d.queue);
    ELSIF NOT acemq._is_operator(caller) THEN
        PERFORM acemq._dead_letter_check_role(caller, c.run_as, d.id);
    END IF;
    IF c.stream_offset IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('a retry of dead letter %s would append to stream "%s"', d.id, c.queue),
            DETAIL = 'All its readers would handle the message again.',
            HINT = 'Call the handler with the row''s payload, and acemq.dead_letter_discard() in the same transaction.';
    END IF;
    RETURN c.queue;
END $$;
ALTER FUNCTION acemq._dead_letter_destination(caller name, d acemq.dead_letter) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_destination(caller name, d acemq.dead_letter) IS 'internal: the queue to which the caller may retry a dead letter';
CREATE FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN (acemq._dead_letter_take(caller, id)).id IS NOT NULL;
END $$;
ALTER FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) IS 'internal: dead_letter_discard() on behalf of the caller';
CREATE FUNCTION acemq._dead_letter_hold_key(key text, OUT has_taken_effect boolean) RETURNS boolean
    LANGUAGE plpgsql
    AS $_$
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        INSERT INTO acemq.idempotency AS old (message_id, state, recorded_at, expires_at) VALUES ($1 #>> '{}', 'CLAIMED', now(), now())
        ON CONFLICT (message_id) DO UPDATE SET recorded_at = now() WHERE old.expires_at <= clock_timestamp() RETURNING true
        $q$, to_jsonb(key)) AS r (added boolean);
    SELECT bool_or(confirmed) IS TRUE INTO has_taken_effect FROM acemq._on_outbox(CASE WHEN FOUND
        THEN $q$ DELETE FROM acemq.idempotency WHERE message_id = $1 #>> '{}' RETURNING false $q$
        ELSE $q$ SELECT state = 'CONFIRMED' AND expires_at > clock_timestamp() FROM acemq.idempotency WHERE message_id = $1 #>> '{}' $q$
        END, to_jsonb(key)) AS r (confirmed boolean);
END $_$;
ALTER FUNCTION acemq._dead_letter_hold_key(key text, OUT has_taken_effect boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_hold_key(key text, OUT has_taken_effect boolean) IS 'internal: keeps others from writing an idempotency key until this transaction ends, and tells whether it is confirmed';
CREATE FUNCTION acemq._dead_letter_metrics() RETURNS TABLE(name text, labels jsonb, value double precision)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT name, jsonb_build_object('consumer', consumer, 'queue', queue, 'outcome', kind), value
    FROM acemq._find($q$
             SELECT jsonb_agg(c)::text FROM (
                 SELECT *, CASE WHEN kind = 'dead_lettered' AND consumer IN (SELECT name FROM acemq.consumer WHERE mode = 'serve')
                                THEN (SELECT count(*) FROM acemq.dead_letter d WHERE acemq._is_refusal(error_code)
                                      AND (d.consumer, d.queue, d.kind) = (g.consumer, g.queue, g.kind)) END AS refused
                 FROM (SELECT consumer, queue, kind, count(*) FROM acemq.dead_letter GROUP BY 1, 2, 3) g) c
             $q$, VARIADIC ARRAY['dead_letter', 'consumer']) AS f (found, counts),
         jsonb_to_recordset(counts::jsonb) AS c (consumer text, queue text, kind text, count float8, refused float8),
         LATERAL (VALUES ('acemq.dead.letters', c.count), ('acemq.dead.letters.refused', coalesce(refused, 0))) AS m (name, value)
$_$;
ALTER FUNCTION acemq._dead_letter_metrics() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_metrics() IS 'internal: the number of rows in acemq.dead_letters, as metrics';
CREATE FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    d acemq.dead_letter;
    queue text;
    stamp bytea;
BEGIN
    -- Only a warning, so that a statement can retry all other rows.
    IF EXISTS (SELECT FROM acemq.dead_letter r WHERE r.id = $2 AND starts_with(r.headers ->> 'acemq-reply-to', 'acemq.saga.')) THEN
        PERFORM acemq._warn(format('dead letter %s is the request of a saga, and was not sent again', id),
            detail => 'Its run has already repeated or compensated the step.',
            hint => 'Remove it with acemq.dead_letter_discard().  acemq.saga_retry() repeats a failed compensation.');
        RETURN false;
    END IF;
    d := acemq._dead_letter_take(caller, id);
    IF d.id IS NULL THEN
        RETURN false;
    END IF;
    queue := acemq._dead_letter_destination(caller, d);
    IF payload IS NOT NULL THEN
        d := acemq._dead_letter_corrected(caller, d, payload);
    END IF;
    stamp := convert_to(to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24":"MI":"SS.MS"Z"'), 'UTF8');
    PERFORM acemq._outbox_add_copy(queue, d.message_id, coalesce(
        acemq._amqp_edit_headers(d.properties, '{}', acemq._amqp_header('acemq-replayed-at', 'S', stamp)), d.properties), d.body);
    RETURN true;
END $_$;
ALTER FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) IS 'internal: dead_letter_retry() on behalf of the caller';
CREATE FUNCTION acemq._dead_letter_settle(consumer text, keys text[]) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
BEGIN
    IF EXISTS (SELECT FROM acemq.dead_letter WHERE key = ANY (keys)) THEN
        DELETE FROM acemq.dead_letter WHERE id = ANY (ARRAY(
            SELECT d.id FROM acemq.dead_letter d, acemq.consumer c
            WHERE key = ANY (keys) AND c.name = $1 COLLATE "C"
              AND (d.consumer = $1 AND (d.consumer_id = c.id OR d.run_as = c.run_as)) IS TRUE
            FOR UPDATE OF d SKIP LOCKED));
    END IF;
END $_$;
ALTER FUNCTION acemq._dead_letter_settle(consumer text, keys text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_settle(consumer text, keys text[]) IS 'internal: deletes the dead letters whose keys this transaction has confirmed';
CREATE FUNCTION acemq._dead_letter_take(caller name, id bigint) RETURNS acemq.dead_letter
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    taken acemq.dead_letter;
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._refuse('22004', 'id', 'must not be null', 'Pass an id from the view acemq.dead_letters.');
    END IF;
    DELETE FROM acemq.dead_letter d WHERE d.id = id RETURNING d.* INTO taken;
    IF FOUND AND NOT acemq._is_operator(caller) THEN
        PERFORM acemq._dead_letter_check_role(
            caller, coalesce((SELECT c.run_as FROM acemq.consumer c WHERE c.id = taken.consumer_id), taken.run_as), id);
    END IF;
    RETURN taken;
END $$;
ALTER FUNCTION acemq._dead_letter_take(caller name, id bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._dead_letter_take(caller name, id bigint) IS 'internal: deletes and returns a dead letter that the caller may handle';
CREATE FUNCTION acemq._declaration_changed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._declaration_changed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._declaration_changed() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._declaration_changed() IS 'internal: tells the worker that this transaction changes declarations';
CREATE FUNCTION acemq._declaration_errors(revisions uuid[], errors text[]) RETURNS TABLE(revision uuid, error text)
    LANGUAGE sql STABLE
    AS $_$
    SELECT revision, CASE WHEN acemq._says_unavailable(last_answer) AND NOT definition @> '{"bound": false}'
                          THEN 'messages are held until the queue is available: ' || last_answer
                          WHEN starts_with(r.error, 'messages are held') AND last_answer !~ '^(40[3-6] |$)' THEN r.error
                          ELSE first_error END
    FROM (SELECT revision, (array_agg(error ORDER BY n DESC))[1] AS last_answer,
                 (array_agg(error ORDER BY n) FILTER (WHERE error <> ''))[1] AS first_error
          FROM unnest(revisions, errors) WITH ORDINALITY AS a (revision, error, n) GROUP BY revision) answers
         JOIN acemq.declaration USING (revision) LEFT JOIN acemq.declaration_result r USING (revision)
$_$;
ALTER FUNCTION acemq._declaration_errors(revisions uuid[], errors text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._declaration_errors(revisions uuid[], errors text[]) IS 'internal: the results of declarations, from the answers to their requests';
CREATE FUNCTION acemq._declaration_repeated() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ BEGIN END $$;
ALTER FUNCTION acemq._declaration_repeated() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._declaration_repeated() IS 'internal: asks the worker to apply all declarations again';
CREATE FUNCTION acemq._declaration_requests(also_applied boolean, missing_queues text[]) RETURNS TABLE(revision text, method text, name text, source text, routing_key text, arguments jsonb, to_exchange boolean)
    LANGUAGE sql STABLE
    AS $$
    SELECT d.revision::text, q.method, q.name, q.source, q.routing_key, q.arguments, f.destination IS NOT NULL
    FROM (SELECT revision, kind, name, definition, CASE WHEN definition @> '{"dead_letter": true}' THEN name || '.dlq' END AS dlq
          FROM acemq.declaration LEFT JOIN acemq.declaration_result r USING (revision)
          WHERE (r.revision IS NULL OR also_applied OR NOT also_applied AND error IS NOT NULL
                 OR revision IN (SELECT revision FROM acemq.declaration_repeat WHERE awaited))
            AND (NOT definition @> '{"bound": false}' OR revision NOT IN (SELECT revision FROM acemq._held_unbinds()))
          UNION ALL
          SELECT '00000000-0000-0000-0000-000000000000', NULL, name, '{}', name FROM unnest(missing_queues) name) d,
         jsonb_to_record(definition) AS f (type text, queue text, destination text, exchange text, routing_key text,
                                           bound boolean, arguments jsonb),
         LATERAL (VALUES (1, dlq IS NOT NULL, 'exchange', 'acemq.dlx', 'direct', NULL, NULL),
                         (2, dlq IS NOT NULL, 'queue', dlq, NULL, NULL, coalesce(
                             (SELECT o.definition -> 'arguments' FROM acemq.declaration o WHERE o.kind = 'queue' AND o.name = dlq),
                             '{"x-queue-type": "classic"}')),
                         (3, dlq IS NOT NULL, 'bind', dlq, 'acemq.dlx', dlq, NULL),
                         (4, kind <> 'binding', kind, d.name, f.type, NULL, f.arguments),
                         (5, f.bound, 'bind', coalesce(f.queue, f.destination), f.exchange, f.routing_key, f.arguments),
                         (6, NOT f.bound, concat_ws(' ', 'unbind', definition ->> 'if'), coalesce(f.queue, f.destination),
                          f.exchange, f.routing_key, f.arguments))
             AS q (step, needed, method, name, source, routing_key, arguments)
    WHERE needed
    ORDER BY step, kind, d.name
$$;
ALTER FUNCTION acemq._declaration_requests(also_applied boolean, missing_queues text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._declaration_requests(also_applied boolean, missing_queues text[]) IS 'internal: the requests to the broker that declarations stand for, in order';
CREATE FUNCTION acemq._declare(kind text, name text, definition jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._declare(kind text, name text, definition jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._declare(kind text, name text, definition jsonb) IS 'internal: adds or replaces a declaration';
CREATE FUNCTION acemq._declare_binding(target text, source text, routing_key text, arguments jsonb, bound boolean, to_exchange boolean) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    target_field constant text := CASE WHEN to_exchange THEN 'destination' ELSE 'queue' END;
    binding constant jsonb := jsonb_build_object(target_field, target, 'exchange', source, 'bound', bound,
                                                 'routing_key', coalesce(routing_key, ''), 'arguments', coalesce(arguments, '{}'));
    -- See consumer_move.sql.  A deploy does this once for all its calls.
    has_stand_in constant boolean := (acemq._open_deploy()).name IS NULL
        AND EXISTS (SELECT FROM acemq.consumer WHERE queue = ANY (moving_from) AND target = ANY (moving_from));
BEGIN
    PERFORM acemq._check_broker_name(target_field, target),
            acemq._check_broker_name(CASE WHEN to_exchange THEN 'source' ELSE 'exchange' END, source),
            acemq._check_broker_name('routing_key', coalesce(routing_key, ''), may_be_empty => true);
    IF (acemq._open_deploy()).is_ending AND acemq._other_spellings(binding, bound => true) <> '{}' THEN
        -- The deploy omits only one spelling of a binding that is still wanted.
        DELETE FROM acemq.declaration WHERE kind = 'binding' AND name = acemq._binding_name(binding);
        RETURN;
    END IF;
    PERFORM acemq._undo_stand_ins() WHERE has_stand_in;
    PERFORM acemq._declare('binding', acemq._binding_name(binding), binding);
    PERFORM acemq._make_stand_ins() WHERE has_stand_in;
END $$;
ALTER FUNCTION acemq._declare_binding(target text, source text, routing_key text, arguments jsonb, bound boolean, to_exchange boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._declare_binding(target text, source text, routing_key text, arguments jsonb, bound boolean, to_exchange boolean) IS 'internal: records that a binding is to be added or removed';
CREATE FUNCTION acemq._delete_payloads(keys text[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $_$
DECLARE
    deleted bigint;
    files text[];
BEGIN
    SELECT count(*), array_agg(key) FILTER (WHERE is_file) INTO deleted, files FROM acemq._on_outbox($q$
        DELETE FROM acemq.claim_check WHERE key = ANY (($1 #>> '{}')::text[]) RETURNING key::text, payload IS NULL
        $q$, to_jsonb(keys::text)) AS r (key text, is_file boolean);
    PERFORM acemq.claim_check_delete(key) FROM unnest(files) key;
    RETURN deleted = cardinality(keys);
END $_$;
ALTER FUNCTION acemq._delete_payloads(keys text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._delete_payloads(keys text[]) IS 'internal: deletes payloads and their files; false if a trigger has kept some';
CREATE FUNCTION acemq._deploy_committing() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    this constant text := (acemq._open_deploy()).name;
    leftovers text[];
BEGIN
    IF this IS DISTINCT FROM NEW.name THEN
        RETURN NULL;
    END IF;
    leftovers := ARRAY(SELECT format('%s "%s"', kind, name) FROM acemq.deploy_item WHERE deploy = this AND NOT is_named
                       ORDER BY array_position('{consumer, saga, binding, queue, exchange}', kind), name);
    PERFORM acemq._warn(format('deploy "%s" is committed without acemq.deploy_end()', this),
        detail => CASE WHEN leftovers = '{}' THEN 'It removes nothing.'
                       ELSE format('It has not named %s%s, which it does not remove.', array_to_string(leftovers[1:5], ', '),
                                   CASE WHEN leftovers[6] IS NOT NULL THEN format(' and %s more', cardinality(leftovers) - 5) END) END,
        hint => 'Run the whole file again in one transaction, and end it with acemq.deploy_end().');
    PERFORM acemq._take_named(this);
    PERFORM acemq._warn_of_changes(this, acemq._deploy_successions(this));
    PERFORM acemq._refuse_if_warned(this);
    -- If deploy_end() follows after all, it must not undo the moves that have begun here.
    UPDATE acemq.deploy_item i SET before = before || jsonb_build_object('moving_from', c.moving_from)
    FROM acemq.consumer c WHERE i.deploy = this AND kind = 'consumer' AND c.name = i.name AND c.queue = before ->> 'queue';
    PERFORM acemq._make_stand_ins();
    RETURN NULL;
END
$$;
ALTER FUNCTION acemq._deploy_committing() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._deploy_committing() IS 'internal: lets a deploy that lacks deploy_end() own what it has named, and warns';
CREATE FUNCTION acemq._deploy_finish(kept jsonb) RETURNS TABLE(action text, kind text, name text, detail text)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
    this constant text := (acemq._open_deploy(required => true)).name;
    successions constant jsonb := acemq._deploy_successions(this);
    item acemq.deploy_item;
    owner text;
    after jsonb;
BEGIN
    PERFORM acemq._spare_bindings(this);
    PERFORM acemq._warn_of_changes(this, successions);
    FOR item IN SELECT * FROM acemq.deploy_item WHERE deploy = this
                ORDER BY array_position('{exchange, queue, binding, consumer, saga}', kind), name LOOP
        SELECT deploy, definition INTO owner, after FROM acemq._deployable WHERE kind = item.kind AND name = item.name;
        kind := item.kind;
        name := item.name;
        detail := CASE WHEN item.is_named THEN acemq._differences(item.before, after)
                       WHEN owner <> this THEN format('deploy "%s" names it too', owner)
                       WHEN kind = 'saga' THEN kept ->> name END;
        action := CASE WHEN item.before IS NULL AND after IS NOT NULL THEN 'added'
                       WHEN item.before IS NOT NULL AND after IS NULL THEN 'removed'
                       WHEN detail IS NOT NULL THEN CASE WHEN item.is_named THEN 'changed' ELSE 'kept' END
                       -- A merge, which need not change the definition.
                       WHEN kind = 'consumer' AND successions #> ARRAY[name, 'was', '1'] IS NOT NULL THEN 'changed' END;
        IF kind = 'consumer' THEN
            detail := nullif(concat_ws('; ', detail, nullif(successions -> name ->> 'note', '')), '');
            UPDATE acemq.former_queue SET last_consumer = item.before WHERE name = item.before ->> 'queue' AND since = now();
        ELSIF action = 'removed' AND kind IN ('exchange', 'queue') THEN
            detail := 'it stays in the broker';
        END IF;
        IF action IS NOT NULL THEN
            RETURN NEXT;
        END IF;
    END LOOP;
    PERFORM acemq._refuse_if_warned(this);
    PERFORM set_config('acemq_deploy.warnings', '', true);
    DELETE FROM acemq.deploy_item WHERE deploy = this;
    UPDATE acemq.deploy SET open_in = NULL WHERE name = this;
    PERFORM acemq._make_stand_ins();
    -- While the trigger is pending, this transaction could not truncate or drop the table.
    SET CONSTRAINTS acemq.deploy_committing IMMEDIATE;
END
$$;
ALTER FUNCTION acemq._deploy_finish(kept jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._deploy_finish(kept jsonb) IS 'internal: hands on the state of what the open deploy has removed, ends it, and lists its changes';
CREATE FUNCTION acemq._deploy_is_strict() RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    setting constant text := current_setting('acemq.deploy_strict', true);
BEGIN
    RETURN coalesce(nullif(setting, '')::boolean, false);
EXCEPTION WHEN invalid_text_representation THEN
    RAISE invalid_parameter_value USING MESSAGE = 'parameter "acemq.deploy_strict" requires a Boolean value',
        DETAIL = format('Its value is "%s".', setting), HINT = 'Set it to on or off.';
END
$$;
ALTER FUNCTION acemq._deploy_is_strict() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._deploy_is_strict() IS 'internal: the setting acemq.deploy_strict';
CREATE FUNCTION acemq._deploy_leftovers() RETURNS TABLE(kind text, name text, definition jsonb)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
    this constant text := (acemq._open_deploy(required => true)).name;
    item acemq.deploy_item;
BEGIN
    UPDATE acemq.deploy SET is_ending = true WHERE name = this;
    PERFORM acemq._undo_stand_ins();  -- SET CONSTRAINTS may have run _deploy_committing() early
    PERFORM acemq._take_named(this);
    FOR item IN SELECT * FROM acemq.deploy_item WHERE deploy = this AND NOT is_named
                ORDER BY array_position('{consumer, saga, binding, queue, exchange}', kind), name LOOP
        IF item.kind IN ('consumer', 'saga') THEN
            PERFORM FROM acemq.consumer WHERE name = item.before ->> 'name' AND deploy = this FOR UPDATE;
        ELSE
            PERFORM FROM acemq.declaration WHERE kind = item.kind AND name = item.name AND deploy = this FOR UPDATE;
        END IF;
        IF FOUND THEN
            RETURN QUERY SELECT item.kind::text, item.name::text, item.before WHERE NOT acemq._hand_back(item);
        ELSIF EXISTS (SELECT FROM acemq._deployable WHERE kind = item.kind AND name = item.name) THEN
            DELETE FROM acemq.deploy_item WHERE deploy = this AND kind = item.kind AND name = item.name;
        END IF;
    END LOOP;
    DELETE FROM acemq.deploy_claim WHERE deploy = this;
END
$$;
ALTER FUNCTION acemq._deploy_leftovers() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._deploy_leftovers() IS 'internal: gives the open deploy what it has named, and locks and returns what is to be removed';
CREATE FUNCTION acemq._deploy_note(kind text, name text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    AS $$
#variable_conflict use_variable
DECLARE
    deploy constant text := (acemq._open_deploy()).name;
BEGIN
    -- The caller refuses such a name.
    IF deploy IS NULL OR name IS NULL OR octet_length(name) > 2000 THEN
        RETURN;
    END IF;
    -- Its present owner may be removing it right now.  Consumers are locked by the functions that define them.
    PERFORM FROM acemq.declaration d WHERE d.kind = kind AND d.name = name AND d.deploy IS DISTINCT FROM deploy FOR UPDATE;
    IF kind IN ('consumer', 'saga')
       AND EXISTS (SELECT FROM acemq.deploy_item i WHERE i.deploy = deploy AND i.kind = kind AND i.name = name AND i.is_named) THEN
        PERFORM acemq._warn(format('%s "%s" is defined twice in deploy "%s"', kind, name, deploy),
                            'Only the last definition counts.  Remove one, or give it another name.');
    END IF;
    UPDATE acemq.deploy_item i SET is_named = true WHERE i.deploy = deploy AND i.kind = kind AND i.name = name;
    IF NOT FOUND THEN
        INSERT INTO acemq.deploy_item
        VALUES (deploy, kind, name, true, (SELECT d.definition FROM acemq._deployable d WHERE d.kind = kind AND d.name = name), true);
    END IF;
END
$$;
ALTER FUNCTION acemq._deploy_note(kind text, name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._deploy_note(kind text, name text) IS 'internal: notes that the open deploy, if any, is about to define something';
CREATE FUNCTION acemq._deploy_successions(this text) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'on'
    AS $$
DECLARE
    result constant jsonb := acemq._succeed(ARRAY(SELECT i FROM acemq.deploy_item i WHERE deploy = this AND kind = 'consumer'));
BEGIN
    -- A wrong file has failed to remove the reader that this one replaces.  It must not repeat the whole stream as well.
    PERFORM CASE WHEN acemq._inherit_position(c.name, p) THEN acemq._warn_of_position(c.name, twin.name, p) END
    FROM acemq.deploy_item i JOIN acemq.consumer c USING (name)
    JOIN acemq.consumer twin USING (queue, handler, run_as, idempotency_scope) JOIN acemq.consumer_position p ON p.consumer = twin.id
    WHERE i.deploy = this AND kind = 'consumer' AND before IS NULL AND c.stream_offset IS NOT NULL AND c.idempotency_scope <> '';
    RETURN result;
END
$$;
ALTER FUNCTION acemq._deploy_successions(this text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._deploy_successions(this text) IS 'internal: _succeed() for the consumers of the open deploy';
CREATE FUNCTION acemq._diagram_edges() RETURNS TABLE(source text[], target text[], label text, problem text)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    WITH steps AS (
        SELECT name AS saga, n, step, ARRAY['step', step ->> 'name', name] AS node
        FROM (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC) latest,
             jsonb_array_elements(steps) WITH ORDINALITY AS s (step, n))
    SELECT ARRAY['exchange', exchange],
           CASE WHEN queue IS NULL THEN ARRAY['exchange', destination] ELSE ARRAY['queue', queue] END,
           acemq._mermaid_text(routing_key), CASE state WHEN 'refused' THEN state END
    FROM acemq.topology,
         jsonb_to_record(definition) AS b (exchange text, queue text, destination text, routing_key text, bound boolean)
    WHERE kind = 'binding' AND (bound OR state = 'refused')
    UNION ALL
    SELECT ARRAY['queue', queue], ARRAY['consumer', name], NULL, NULL FROM acemq.consumer WHERE mode <> 'saga'
    UNION ALL
    SELECT ARRAY['consumer', name], ARRAY['function', handler], NULL, NULL FROM acemq.consumer WHERE mode <> 'saga'
    UNION ALL
    SELECT lag(node, 1, ARRAY['saga', saga]) OVER (PARTITION BY saga ORDER BY n), node, NULL, NULL FROM steps
    UNION ALL
    SELECT node, CASE WHEN jsonb_typeof(call) = 'string' THEN ARRAY['function', call #>> '{}']
                      WHEN call ->> 'exchange' <> '' THEN ARRAY['exchange', call ->> 'exchange']
                      ELSE ARRAY['queue', call ->> 'routing_key'] END,
           concat_ws('<br>', field, CASE WHEN call ->> 'exchange' <> '' THEN acemq._mermaid_text(call ->> 'routing_key') END),
           NULL
    FROM steps, jsonb_each(step) AS f (field, call) WHERE field IN ('action', 'compensation') AND call <> 'null'
$$;
ALTER FUNCTION acemq._diagram_edges() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._diagram_edges() IS 'internal: the arrows of diagram()';
CREATE FUNCTION acemq._diagram_nodes() RETURNS TABLE(node text[], note text, is_problem boolean)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    WITH consumers AS (
        SELECT *, CASE mode WHEN 'saga' THEN ARRAY['saga', substring(name FROM '^saga:(.*)')]
                            ELSE ARRAY['consumer', name] END AS node
        FROM acemq.consumers)
    SELECT coalesce(c.node, ARRAY[kind, t.name]), nullif(t.state, 'applied'), t.state = 'refused'
    FROM acemq.topology t LEFT JOIN consumers c ON kind = 'queue' AND c.queue = t.name AND c.mode = 'saga'
    WHERE kind <> 'binding'
    UNION ALL
    SELECT node, CASE WHEN state <> 'consuming' THEN state WHEN problem IS NOT NULL THEN 'has a problem' END,
           problem IS NOT NULL
    FROM consumers
    UNION ALL
    SELECT ARRAY['saga', name], count(*) || ' unresolved', true FROM acemq.saga_run WHERE state = 'unresolved' GROUP BY name
$$;
ALTER FUNCTION acemq._diagram_nodes() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._diagram_nodes() IS 'internal: the nodes of diagram() that have a state';
CREATE FUNCTION acemq._differences(before jsonb, after jsonb) RETURNS text
    LANGUAGE sql STABLE STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT string_agg(format('%s from %s to %s', key, coalesce(b.value, 'null'), coalesce(a.value, 'null')), ', '
                      ORDER BY key COLLATE "C")
    FROM jsonb_each(before) b FULL JOIN jsonb_each(after) a USING (key)
    WHERE key <> 'moving_from' AND b.value::text IS DISTINCT FROM a.value::text
$$;
ALTER FUNCTION acemq._differences(before jsonb, after jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._differences(before jsonb, after jsonb) IS 'internal: describes how a definition has changed; null if it has not';
CREATE FUNCTION acemq._due_rows(at timestamp with time zone, batch integer, except_ids bigint[], except_lanes jsonb, start bigint DEFAULT NULL::bigint) RETURNS TABLE(id bigint, ordering_key text, leased_by text, leased_until timestamp with time zone, size integer, maybe_locked boolean)
    LANGUAGE sql STABLE
    AS $$
    WITH pending AS NOT MATERIALIZED (
        SELECT id, ordering_key, leased_by, leased_until, created_at, not_before, xmax <> '0' AS maybe_locked,
               octet_length(body) + coalesce(pg_column_size(headers), octet_length(properties), 0) AS size
        FROM acemq.outbox
        WHERE retired_at IS NULL AND published_at IS NULL AND id NOT IN (SELECT unnest(except_ids))
          AND (except_lanes IS NULL OR NOT jsonb_exists(except_lanes, acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key))))
    SELECT id, ordering_key, leased_by, leased_until, size, maybe_locked
    FROM ((SELECT *, max(created_at) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS place FROM pending
           WHERE (not_before IS NULL OR not_before <= created_at) AND id >= coalesce(start, -9223372036854775807)
           ORDER BY id LIMIT batch)
          UNION ALL
          (SELECT *, not_before FROM pending
           WHERE not_before > created_at AND not_before <= at ORDER BY not_before, id LIMIT batch)) due
    ORDER BY place, id LIMIT batch
$$;
ALTER FUNCTION acemq._due_rows(at timestamp with time zone, batch integer, except_ids bigint[], except_lanes jsonb, start bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._due_rows(at timestamp with time zone, batch integer, except_ids bigint[], except_lanes jsonb, start bigint) IS 'internal: the next messages that are due, in order';
CREATE FUNCTION acemq._duplicate_consumers() RETURNS TABLE(deploys text[], finding text)
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
    SELECT ARRAY[(a).deploy, (b).deploy], format('consumers "%s" and "%s" both call %s for the same messages', (a).name, (b).name, (a).handler)
    FROM acemq._overlapping_consumers((
        SELECT jsonb_object_agg(name, handler) FROM acemq.consumer
        WHERE handler IN (SELECT handler FROM acemq.consumer WHERE mode <> 'saga' GROUP BY handler
                          HAVING count(DISTINCT (idempotency_scope, idempotency_key)) > 1 OR count(*) FILTER (WHERE idempotency_key = 'none') > 1)))
    WHERE NOT acemq._share_keys(a, b)
$$;
ALTER FUNCTION acemq._duplicate_consumers() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._duplicate_consumers() IS 'internal: pairs of consumers through which one message takes effect twice';
CREATE FUNCTION acemq._duplicate_consumers_hint() RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT 'Each message takes effect twice.  If one is left over, run your correct file, and then remove that consumer and its '
           'bindings: an empty deploy under a misspelt name does that.  If both calls are wanted, give each consumer a function '
           'of its own.  Otherwise change the bindings so that each message reaches only one.'
$$;
ALTER FUNCTION acemq._duplicate_consumers_hint() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._duplicate_consumers_hint() IS 'internal: the cure for _duplicate_consumers()';
CREATE FUNCTION acemq._duration(argument text, value interval, min_ms integer) RETURNS interval
    LANGUAGE plpgsql
    AS $$
DECLARE
    ms constant numeric := acemq._milliseconds(value);
BEGIN
    IF ms IS NULL OR ms NOT BETWEEN min_ms AND 36525 * 86400000.0 THEN
        PERFORM acemq._require(argument, value),
                acemq._refuse('22023', argument, 'is out of range', format('Pass an interval between %s ms and 100 years.', min_ms));
    END IF;
    RETURN trunc(ms) * interval '1 ms';
END $$;
ALTER FUNCTION acemq._duration(argument text, value interval, min_ms integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._duration(argument text, value interval, min_ms integer) IS 'internal: a checked interval, in whole milliseconds and free of the calendar';
CREATE FUNCTION acemq._empty_report() RETURNS jsonb
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT jsonb_object_agg(key, 0)
    FROM (SELECT outcome || unit
          FROM unnest('{acked, duplicate, retried, in_progress, rejected, dead_lettered, parked, skipped}'::text[]) outcome,
               unnest('{"", _us}'::text[]) unit
          UNION ALL SELECT unnest('{in_flight, attempts, unkeyed, answered, unanswerable, set_aside_failed, crashes, batches, batched,
                                     absorbed, refused, unordered}'::text[])) AS k (key)
$$;
ALTER FUNCTION acemq._empty_report() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._empty_report() IS 'internal: the counters of a consumer that no process has reported';
CREATE FUNCTION acemq._envelope(headers jsonb, message_id text, type text, version integer, correlation_id text, causation_id text, origin text, reply_to text, created_at timestamp with time zone, exchange text, routing_key text, content_type text, ladder_due_at timestamp with time zone) RETURNS jsonb
    LANGUAGE sql STABLE
    AS $$
    SELECT coalesce(acemq._without_nulls(headers), '{}')
        || jsonb_strip_nulls(jsonb_build_object(
               'x-acemq-id', message_id, 'x-acemq-type', coalesce(nullif(type, ''), nullif(routing_key, ''), 'message'),
               'x-acemq-version', version, 'x-acemq-correlation', coalesce(correlation_id, message_id),
               'x-acemq-attempt', 1, 'x-acemq-first-seen', floor(extract(epoch FROM created_at) * 1000),
               'x-acemq-causation', causation_id, 'x-acemq-origin', origin, 'acemq-reply-to', reply_to))
        || CASE WHEN ladder_due_at IS NULL THEN '{}' ELSE jsonb_build_object(
               'x-schedule-exchange', exchange, 'x-schedule-routing-key', routing_key, 'x-schedule-content-type',
               content_type, 'x-schedule-due-at', trunc(extract(epoch FROM ladder_due_at) * 1000)) END
$$;
ALTER FUNCTION acemq._envelope(headers jsonb, message_id text, type text, version integer, correlation_id text, causation_id text, origin text, reply_to text, created_at timestamp with time zone, exchange text, routing_key text, content_type text, ladder_due_at timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._envelope(headers jsonb, message_id text, type text, version integer, correlation_id text, causation_id text, origin text, reply_to text, created_at timestamp with time zone, exchange text, routing_key text, content_type text, ladder_due_at timestamp with time zone) IS 'internal: all headers of a message, with the envelope';
CREATE FUNCTION acemq._error_site(context text) RETURNS text
    LANGUAGE sql STABLE
    AS $_$
    SELECT string_agg(site, ', ' ORDER BY place) FROM (
        SELECT place, quote_ident(name) || coalesce(' line ' || substring(line FROM '^PL/pgSQL [^(]*[(].*[)] line ([1-9][0-9]{0,4})( |$)'), '') AS site
        FROM string_to_table(context, E'\n') WITH ORDINALITY AS l (line, place),
             coalesce(substring(line FROM '^SQL function "(.*)"'),
                      replace(substring(line FROM '^PL/pgSQL function [^(]*"(([^"(]|"")+)"[(]'), '""', '"'),
                      substring(line FROM '^PL/pgSQL function [^(]*[ .]([^ .("]+)[(]'),
                      substring(line FROM '^PL/pgSQL function ([^ .("]+)[(]')) name
        WHERE octet_length(name) < 64 AND EXISTS (SELECT FROM pg_proc WHERE proname = name::name) AND NOT starts_with(name, '_consume_')
        ORDER BY place LIMIT 10) frames
$_$;
ALTER FUNCTION acemq._error_site(context text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._error_site(context text) IS 'internal: the functions that the context of an error names, innermost first';
CREATE FUNCTION acemq._event_metrics(counters jsonb) RETURNS TABLE(name text, labels jsonb, value double precision)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    WITH series AS (
        SELECT *, jsonb_build_object('outcome', outcome, key1, coalesce(label1, ''), key2, coalesce(label2, '')) - ''
               AS labels
        FROM jsonb_to_recordset($1 -> 'series')
             AS s (kind text, outcome text, label1 text, label2 text, events float8, duration_us float8, buckets jsonb)
        JOIN (VALUES ('request', 'routing.key', 'message.type'), ('replay', 'queue', ''),
                     ('pipeline', 'pipeline', 'step'), ('saga', 'saga', '')) AS label_keys (kind, key1, key2) USING (kind))
    SELECT name, jsonb_build_object('exchange', coalesce(exchange, ''), 'routing.key', coalesce(routing_key, ''),
                                    'outcome', outcome), value
    FROM jsonb_to_recordset($1 -> 'targets')
         AS t (exchange text, routing_key text, published float8, failed float8, lag_us float8,
               publish_unroutable float8, publish_refused float8, publish_failed float8,
               publish_us float8, publish_unroutable_us float8, publish_failed_us float8),
         LATERAL (VALUES ('acemq.outbox.total', 'published', published),
                         ('acemq.outbox.total', 'failed', failed),
                         ('acemq.outbox.lag.count', 'published', published),
                         ('acemq.outbox.lag.sum', 'published', lag_us / 1e6)
                  UNION ALL
                  SELECT name, outcome, value
                  FROM (VALUES ('confirmed', published, publish_us),
                               ('unroutable', publish_unroutable, publish_unroutable_us),
                               ('refused', publish_refused, 0),
                               ('failed', publish_failed, publish_failed_us)) AS o (outcome, events, duration_us),
                       LATERAL (VALUES ('acemq.publish.total', events),
                                       ('acemq.publish.duration.count', events),
                                       ('acemq.publish.duration.sum', duration_us / 1e6)) AS p (name, value)
         ) AS m (name, outcome, value)
    UNION ALL
    SELECT name, labels, value
    FROM series JOIN LATERAL (VALUES
        ('request', 'acemq.request.total', events),
        ('request', 'acemq.request.duration.count', events),
        ('request', 'acemq.request.duration.sum', duration_us / 1e6),
        ('replay', 'acemq.replay.total', events),
        ('pipeline', 'acemq.pipeline.run.total', events),
        ('pipeline', 'acemq.pipeline.run.duration.count', events),
        ('pipeline', 'acemq.pipeline.run.duration.sum', duration_us / 1e6),
        ('saga', 'acemq.saga.run.total', events),
        ('saga', 'acemq.saga.run.duration.count', events),
        ('saga', 'acemq.saga.run.duration.sum', duration_us / 1e6)) AS m (kind, name, value) USING (kind)
    UNION ALL
    SELECT 'acemq.request.duration.bucket', labels || jsonb_build_object('le', le, 'step', le), count::float8
    FROM series, jsonb_each(buckets) AS b (le, count)
$_$;
ALTER FUNCTION acemq._event_metrics(counters jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._event_metrics(counters jsonb) IS 'internal: the metrics of publishes, requests, replays, pipelines and sagas';
CREATE FUNCTION acemq._exchange_targets(source text, routing_keys text[], headers jsonb) RETURNS TABLE(queue text, destination text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    declared constant jsonb := (SELECT definition FROM acemq.declaration WHERE kind = 'exchange' AND name = source);
    type constant text := coalesce(declared ->> 'type', CASE source
        WHEN 'amq.direct' THEN 'direct' WHEN 'amq.fanout' THEN 'fanout' WHEN 'amq.headers' THEN 'headers'
        WHEN 'amq.match' THEN 'headers' ELSE 'topic' END);
BEGIN
    RETURN QUERY
    SELECT definition ->> 'queue', definition ->> 'destination' FROM acemq.declaration
    WHERE CASE WHEN kind <> 'binding' OR definition ->> 'exchange' <> source OR definition ->> 'bound' = 'false' THEN false
               WHEN type = 'direct' THEN definition ->> 'routing_key' = ANY (routing_keys)
               WHEN type = 'topic'
               THEN EXISTS (SELECT FROM unnest(routing_keys) key WHERE acemq._topic_matches(definition ->> 'routing_key', key))
               WHEN type = 'headers' THEN acemq._headers_match(definition -> 'arguments', headers)
               ELSE type = 'fanout' END;
    IF NOT FOUND THEN
        RETURN QUERY SELECT NULL, declared -> 'arguments' ->> 'alternate-exchange';
    END IF;
END $$;
ALTER FUNCTION acemq._exchange_targets(source text, routing_keys text[], headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._exchange_targets(source text, routing_keys text[], headers jsonb) IS 'internal: the queues and exchanges to which one exchange passes a message';
CREATE FUNCTION acemq._exchange_type(exchange text) RETURNS text
    LANGUAGE sql STABLE
    AS $$
    SELECT coalesce((SELECT definition ->> 'type' FROM acemq.declaration WHERE kind = 'exchange' AND name = exchange),
                    CASE exchange WHEN 'amq.direct' THEN 'direct' WHEN 'amq.fanout' THEN 'fanout' WHEN 'amq.topic' THEN 'topic'
                                  WHEN 'amq.headers' THEN 'headers' WHEN 'amq.match' THEN 'headers' END)
$$;
ALTER FUNCTION acemq._exchange_type(exchange text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._exchange_type(exchange text) IS 'internal: the type of an exchange; NULL if it is declared elsewhere';
CREATE FUNCTION acemq._expired_payloads(start timestamp with time zone, cutoff timestamp with time zone, spared text[], OUT keys text[], OUT last timestamp with time zone) RETURNS record
    LANGUAGE plpgsql
    AS $_$
BEGIN
    SELECT * INTO keys, last FROM acemq._on_outbox($q$
        SELECT array_agg(key::text), max(created_at::timestamptz)
        FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
              FROM (SELECT key, created_at, coalesce(pg_column_size(payload), 100000) AS size FROM acemq.claim_check
                    WHERE created_at BETWEEN ($1 ->> 'start')::timestamptz AND ($1 ->> 'cutoff')::timestamptz
                      AND key <> ALL (($1 ->> 'spared')::text[]) AND (payload IS NOT NULL OR ($1 -> 'files')::boolean)
                    ORDER BY created_at LIMIT 500 FOR UPDATE SKIP LOCKED) expired) batch
        WHERE bytes_before < 8000000
        $q$, jsonb_build_object('start', start, 'cutoff', cutoff, 'spared', spared::text, 'files', acemq._has_claim_check_directory()))
        AS r (keys text[], last timestamptz);
END $_$;
ALTER FUNCTION acemq._expired_payloads(start timestamp with time zone, cutoff timestamp with time zone, spared text[], OUT keys text[], OUT last timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._expired_payloads(start timestamp with time zone, cutoff timestamp with time zone, spared text[], OUT keys text[], OUT last timestamp with time zone) IS 'internal: locks the next batch of old payloads';
CREATE FUNCTION acemq._extension_created() RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._extension_created() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._extension_created() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._extension_created() IS 'internal: takes back what default privileges have granted, and has the launcher look at this database when the transaction commits';
CREATE FUNCTION acemq._fence(OUT fenced boolean, OUT paused boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    SELECT bool_or(own IS NULL) IS NOT FALSE, bool_or(i.paused AND own IS NOT NULL) IS TRUE INTO fenced, paused
    FROM acemq.identity i LEFT JOIN acemq._own_identity() own USING (system_identifier, database);
END $$;
ALTER FUNCTION acemq._fence(OUT fenced boolean, OUT paused boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._fence(OUT fenced boolean, OUT paused boolean) IS 'internal: whether this database is a copy, and whether relaying is paused';
CREATE FUNCTION acemq._fence_for_restore() RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._fence_for_restore() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._fence_for_restore() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._fence_for_restore() IS 'internal: fences the database when a dump brings a consumer';
CREATE FUNCTION acemq._find(query text, VARIADIC tables text[]) RETURNS TABLE(count bigint, example text)
    LANGUAGE plpgsql STRICT SECURITY DEFINER ROWS 1
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN QUERY EXECUTE format('SELECT count(*), min(finding) FROM (%s) AS f (finding)', query);
END $$;
ALTER FUNCTION acemq._find(query text, VARIADIC tables text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._find(query text, VARIADIC tables text[]) IS 'internal: counts the rows of a query as the tables'' owner, without waiting for a lock';
CREATE FUNCTION acemq._find_application_keys(ids text[]) RETURNS TABLE(message_id text, state text, at timestamp with time zone, place text, detail text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    scopes constant text[] := acemq._key_scopes();
    of_consumers constant text[] := ARRAY(SELECT '' UNION SELECT idempotency_scope FROM acemq.consumer);
    query text;
BEGIN
    IF scopes IS NOT NULL THEN
        query := format($q$
            SELECT k.* FROM (SELECT scope FROM unnest(%L::text[]) scope WHERE scope <> ALL (%L::text[])) s, unnest(%L::text[]) id,
                LATERAL (SELECT message_id AS key, recorded_at FROM acemq.idempotency
                         WHERE message_id = scope || ':' || id AND state = 'CONFIRMED' LIMIT 1) k
            $q$, scopes, of_consumers, ids);
    ELSE
        -- Comparing what follows the last colon is cheap, and rules out nearly all keys.
        query := format($q$
            SELECT message_id AS key, recorded_at FROM acemq.idempotency
            WHERE CASE WHEN split_part(message_id, ':', -1) = ANY (%L::text[])
                       THEN strpos(message_id, ':') > 0 AND substr(message_id, strpos(message_id, ':') + 1) = ANY (%L::text[]) END
              AND state = 'CONFIRMED' AND split_part(message_id, ':', 1) <> ALL (%L::text[])
            $q$, ARRAY(SELECT split_part(id, ':', -1) FROM unnest(ids) id), ids, of_consumers);
    END IF;
    RETURN QUERY
    SELECT substr(key, strpos(key, ':') + 1), 'handled', recorded_at, 'application ' || split_part(key, ':', 1), 'idempotency key ' || key
    FROM jsonb_to_recordset(acemq._find_rows(query, 'idempotency')) AS confirmed (key text, recorded_at timestamptz);
END $_$;
ALTER FUNCTION acemq._find_application_keys(ids text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._find_application_keys(ids text[]) IS 'internal: the confirmed keys of these ids whose scope is no consumer''s';
CREATE FUNCTION acemq._find_dead_letters(id text) RETURNS TABLE(message_id text, state text, at timestamp with time zone, place text, detail text)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
    SELECT d.message_id, kind, failed_at, 'consumer ' || consumer, format('dead letter %s: %s', d.id, error)
    FROM acemq.dead_letter d
    WHERE d.message_id = $1 OR left(correlation_id, 100) = left($1, 100) AND correlation_id = $1
$_$;
ALTER FUNCTION acemq._find_dead_letters(id text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._find_dead_letters(id text) IS 'internal: the rows of find_message() that come from acemq.dead_letters';
CREATE FUNCTION acemq._find_handled(ids text[]) RETURNS TABLE(message_id text, state text, at timestamp with time zone, place text, detail text)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    -- Keys without a scope also come from idempotency_confirm() and from the AceMQ libraries.
    WITH scopes AS (
        SELECT coalesce(nullif(scope, '') || ':', '') AS prefix, 'consumer ' || string_agg(name, ', ' ORDER BY name) AS place
        FROM (SELECT idempotency_scope, name FROM acemq.consumer UNION ALL SELECT '', NULL) AS c (scope, name)
        GROUP BY scope)
    -- Each key is made and looked up in turn, and only in scopes that have keys.  A key that would be too long is a hash.
    SELECT id, 'handled', recorded_at, place, 'idempotency key ' || key
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             WITH used AS MATERIALIZED (
                 SELECT prefix FROM unnest(%L::text[]) prefix
                 WHERE starts_with((SELECT min(message_id) FROM acemq.idempotency WHERE message_id >= prefix), prefix))
             SELECT id, prefix, k.* FROM used, unnest(%L::text[]) id, LATERAL (
                 SELECT message_id AS key, recorded_at FROM acemq.idempotency
                 WHERE state = 'CONFIRMED' AND message_id = prefix || CASE WHEN length(prefix || id) <= 255 THEN id
                                                                           ELSE encode(sha256(convert_to(id, 'UTF8')), 'hex') END
                 LIMIT 1) k
             $q$, ARRAY(SELECT prefix FROM scopes), ids), 'idempotency'))
         AS confirmed (id text, prefix text, key text, recorded_at timestamptz)
    JOIN scopes USING (prefix)
$_$;
ALTER FUNCTION acemq._find_handled(ids text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._find_handled(ids text[]) IS 'internal: the rows of find_message() that come from idempotency keys';
CREATE FUNCTION acemq._find_in_outbox(id text) RETURNS TABLE(message_id text, state text, at timestamp with time zone, place text, detail text)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT message_id, state,
           CASE WHEN state = 'scheduled' THEN greatest(not_before, ladder_due_at)
                ELSE coalesce(published_at, retired_at, greatest(created_at, not_before)) END,
           CASE exchange WHEN '' THEN 'queue ' || routing_key
                         ELSE format('exchange %s, routing key %s', exchange, routing_key) END,
           nullif(concat_ws('; ', 'the ladder delivers it at ' || ladder_due_at,
                            'attempt ' || nullif(attempts, 0) || ' failed: ' || last_error), '')
    FROM jsonb_to_recordset(acemq._find_rows(format(
             'SELECT message_id, exchange, routing_key, attempts, last_error, created_at, not_before, ladder_due_at, '
             'retired_at, published_at FROM acemq.outbox WHERE %L IN (message_id, correlation_id)', id), 'outbox'))
         AS o (message_id text, exchange text, routing_key text, attempts integer, last_error text, created_at timestamptz,
               not_before timestamptz, ladder_due_at timestamptz, retired_at timestamptz, published_at timestamptz),
         LATERAL (SELECT CASE WHEN published_at IS NOT NULL THEN 'sent'
                              WHEN retired_at IS NOT NULL THEN 'retired'
                              WHEN greatest(not_before, ladder_due_at) > statement_timestamp() THEN 'scheduled'
                              ELSE 'waiting' END) AS s (state)
$$;
ALTER FUNCTION acemq._find_in_outbox(id text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._find_in_outbox(id text) IS 'internal: the rows of find_message() that come from the outbox';
CREATE FUNCTION acemq._find_rows(query text, table_name text) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    found_rows jsonb;
BEGIN
    SELECT example::jsonb INTO found_rows
    FROM acemq._find(format('SELECT jsonb_agg(r)::text FROM (%s) r', query), VARIADIC ARRAY[table_name]);
    IF NOT FOUND THEN
        RAISE lock_not_available USING MESSAGE = format('could not read table acemq.%s', table_name),
            HINT = 'Another transaction has locked it. Try again when that has ended.';
    END IF;
    RETURN found_rows;
END $$;
ALTER FUNCTION acemq._find_rows(query text, table_name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._find_rows(query text, table_name text) IS 'internal: the rows of a query on one table, as a JSON array';
CREATE FUNCTION acemq._find_runs(id text) RETURNS TABLE(message_id text, state text, at timestamp with time zone, place text, detail text)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    -- The token of a request, RUN:NUMBER, names its run too.  The index on keys begins with the saga's name.
    SELECT r.id, state, coalesce(finished_at, started_at), 'saga ' || name,
           nullif(concat_ws('; ', 'key ' || key, 'at step ' || step, 'stalled: ' || problem,
                            'step ' || failed_at || ' failed: ' || failure), '')
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             SELECT id, name, key, state, started_at, finished_at, problem, failed_at, failure,
                    steps -> step_index ->> 'name' AS step
             FROM acemq.saga_run LEFT JOIN acemq.saga USING (name, version)
             WHERE id = %1$L::uuid OR correlation_id = %2$L OR key = %2$L AND name = ANY (ARRAY(SELECT name FROM acemq.saga))
             $q$, substring($1 FROM '^([0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})([:][0-9]+)*$'), $1), 'saga_run'))
         AS r (id text, name text, key text, state text, started_at timestamptz, finished_at timestamptz, problem text,
               failed_at text, failure text, step text)
$_$;
ALTER FUNCTION acemq._find_runs(id text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._find_runs(id text) IS 'internal: the saga runs that have this id, key or correlation id';
CREATE FUNCTION acemq._findings_text(count bigint, what text, example text) RETURNS text
    LANGUAGE sql IMMUTABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT CASE count WHEN 0 THEN 'none ' || what
                      WHEN 1 THEN format('1 %s: %s', what, example)
                      ELSE format('%s %s, such as %s', count, what, example) END
$$;
ALTER FUNCTION acemq._findings_text(count bigint, what text, example text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._findings_text(count bigint, what text, example text) IS 'internal: describes findings by their number and one example';
CREATE FUNCTION acemq._first_due(at timestamp with time zone) RETURNS TABLE(scheduled boolean, id bigint)
    LANGUAGE sql STABLE
    AS $$
    (SELECT false, id FROM (SELECT id, created_at FROM acemq.outbox
                            WHERE (not_before IS NULL OR not_before <= created_at) AND retired_at IS NULL AND published_at IS NULL
                            ORDER BY id LIMIT 1) o WHERE created_at <= at)
    UNION ALL
    (SELECT true, id FROM acemq.outbox WHERE not_before > created_at AND not_before <= at AND retired_at IS NULL AND published_at IS NULL
     ORDER BY not_before, id LIMIT 1)
$$;
ALTER FUNCTION acemq._first_due(at timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._first_due(at timestamp with time zone) IS 'internal: the first message without and with a due time, if it was due at that time';
CREATE FUNCTION acemq._fold_reports(id uuid) RETURNS void
    LANGUAGE sql
    AS $$
    DELETE FROM acemq.consumer_reports WHERE consumer NOT IN (SELECT c.id FROM acemq.consumer c);
    WITH gone AS (
        DELETE FROM acemq.consumer_reports
        WHERE consumer = id AND process <> '' AND seen_at < now() - CASE WHEN handlers < 0 THEN interval '1 min' ELSE '1 day' END
        RETURNING report)
    INSERT INTO acemq.consumer_reports AS t (consumer, process, seen_at, handlers, report)
    SELECT id, '', '-infinity', -1, acemq._sum_reports(array_agg(report)) FROM gone HAVING count(*) > 0
    ON CONFLICT ON CONSTRAINT consumer_reports_pkey DO UPDATE SET report = acemq._sum_reports(ARRAY[t.report, excluded.report]);
$$;
ALTER FUNCTION acemq._fold_reports(id uuid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._fold_reports(id uuid) IS 'internal: merges the reports of a consumer''s former processes into one row';
CREATE FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._refuse('22004', 'id', 'must not be null', 'Pass an id from the view acemq.former_consumers.');
    END IF;
    DELETE FROM acemq.former_consumer t WHERE t.id = _former_consumer_drop.id RETURNING t.* INTO f;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF NOT (acemq._is_operator(caller) OR acemq._may_become(caller, f.run_as::name)) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for former consumer "%s"', f.name),
            HINT = format('You need the privilege set operator, or must be able to SET ROLE to "%s".', f.run_as);
    END IF;
    DELETE FROM acemq.saga_run WHERE f.saga_name IS NOT NULL AND name = f.saga_name;
    RETURN true;
END
$$;
ALTER FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) IS 'internal: former_consumer_drop() on behalf of the caller';
CREATE FUNCTION acemq._framed_key(body bytea) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT CASE WHEN substr(body, 1, 3) = decode('ac0101', 'hex') THEN encode(substr(body, 4, 129), 'escape') END
$$;
ALTER FUNCTION acemq._framed_key(body bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._framed_key(body bytea) IS 'internal: what should be the key of a checked body';
CREATE FUNCTION acemq._grantable_objects() RETURNS TABLE(key text, kind text, name text, member text, owner oid, acl aclitem[])
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT tableoid || '/' || oid AS key, 'SCHEMA' AS kind, nspname::text AS name, NULL AS member,
           nspowner AS owner, nspacl AS acl
    FROM pg_namespace WHERE nspname = 'acemq'
    UNION ALL
    SELECT tableoid || '/' || oid, 'TABLE', oid::regclass::text, relname::text, relowner, relacl
    FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'v', 'S')
    UNION ALL
    SELECT tableoid || '/' || oid, 'ROUTINE', oid::regprocedure::text, proname::text, proowner, proacl
    FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
    UNION ALL
    SELECT tableoid || '/' || oid, 'TYPE', oid::regtype::text, NULL, typowner, typacl
    FROM pg_type WHERE typnamespace = 'acemq'::regnamespace
$$;
ALTER FUNCTION acemq._grantable_objects() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._grantable_objects() IS 'internal: the schema and its objects, as GRANT names them';
CREATE FUNCTION acemq._hand_back(item acemq.deploy_item) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    claim acemq.deploy_claim;
BEGIN
    SELECT * INTO claim FROM acemq.deploy_claim
    WHERE kind = item.kind AND name = item.name AND deploy <> item.deploy AND NOT has_lapsed
      AND (kind <> 'consumer' OR definition -> 'queue' = item.before -> 'queue')
    ORDER BY taken_at DESC LIMIT 1 FOR UPDATE;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    PERFORM acemq._warn(format('%s "%s" is kept for deploy "%s", which has nothing else', item.kind, item.name, claim.deploy),
                        'If that deploy is no longer in use, run an empty deploy under its name.')
    WHERE NOT EXISTS (SELECT FROM acemq._deployable WHERE deploy = claim.deploy);
    DELETE FROM acemq.deploy_claim WHERE (kind, name, deploy) = (claim.kind, claim.name, claim.deploy);
    IF item.kind IN ('exchange', 'queue') AND claim.definition::text <> item.before::text THEN
        PERFORM acemq._store_declaration(item.kind, item.name, claim.definition);
    END IF;
    PERFORM acemq._set_owner(item, claim.deploy);
    RETURN true;
END
$$;
ALTER FUNCTION acemq._hand_back(item acemq.deploy_item) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._hand_back(item acemq.deploy_item) IS 'internal: gives a definition that its owner omits to a deploy that claims it; false if none does';
CREATE FUNCTION acemq._has_claim_check_directory() RETURNS boolean
    LANGUAGE sql STABLE
    AS $$ SELECT false $$;
ALTER FUNCTION acemq._has_claim_check_directory() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._has_claim_check_directory() IS 'internal: whether this session can delete payloads that are files';
CREATE FUNCTION acemq._has_old_payloads(retention interval) RETURNS boolean
    LANGUAGE plpgsql
    AS $_$
BEGIN
    -- _on_outbox() would run that owner's triggers as the owner of the outbox.
    IF (SELECT count(DISTINCT relowner) > 1 FROM pg_class WHERE oid IN ('acemq.outbox'::regclass, 'acemq.claim_check'::regclass)) THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'table "acemq.claim_check" has been changed',
            HINT = 'Give it the owner of acemq.outbox.';
    END IF;
    RETURN EXISTS (SELECT FROM acemq._on_outbox($q$
        SELECT true FROM acemq.claim_check WHERE created_at <= ($1 #>> '{}')::timestamptz ORDER BY created_at LIMIT 1
        $q$, to_jsonb(now() - retention / 20)) AS r (is_old boolean));
END $_$;
ALTER FUNCTION acemq._has_old_payloads(retention interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._has_old_payloads(retention interval) IS 'internal: whether any payload is old enough to have its age reset';
CREATE FUNCTION acemq._headers_match(arguments jsonb, headers jsonb) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT CASE WHEN arguments ->> 'x-match' LIKE 'any%' THEN coalesce(bool_or(is_equal), false)
                ELSE coalesce(bool_and(is_equal), true) END
    FROM (SELECT headers -> key IS NOT DISTINCT FROM value FROM jsonb_each(arguments - 'x-match')
          WHERE value <> 'null' AND (key NOT LIKE 'x-%' OR arguments ->> 'x-match' LIKE '%-with-x')) AS compared (is_equal)
$$;
ALTER FUNCTION acemq._headers_match(arguments jsonb, headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._headers_match(arguments jsonb, headers jsonb) IS 'internal: whether a binding of a headers exchange matches a message';
CREATE FUNCTION acemq._held_unbinds() RETURNS TABLE(revision uuid, reason text)
    LANGUAGE sql STABLE
    AS $$
    WITH binding AS MATERIALIZED (
        SELECT revision, name, changed_in, error, r.revision IS NULL AS is_pending, definition @> '{"bound": true}' AS bound, definition
        FROM acemq.declaration LEFT JOIN acemq.declaration_result r USING (revision)
        WHERE kind = 'binding' AND (r.revision IS NULL OR error IS NOT NULL OR definition @> '{"bound": true}' AND name IN (
            SELECT name FROM acemq.binding_request WHERE NOT bound AND requested_at > now() - interval '30 s'))),
    unconfirmed AS MATERIALIZED (SELECT * FROM binding WHERE bound ORDER BY is_pending, name)
    SELECT u.revision, CASE WHEN NOT b.is_pending THEN format('held back until binding "%s" is applied: %s', b.name,
                                                              coalesce(b.error, 'another relay may still remove it')) END
    FROM binding u LEFT JOIN LATERAL (
        SELECT * FROM unconfirmed b
        WHERE b.changed_in = u.changed_in
           OR b.definition -> 'exchange' = u.definition -> 'exchange' AND acemq._bindings_overlap(b.definition, u.definition)
        LIMIT 1) b ON true
    WHERE NOT u.bound AND (
        b.name IS NOT NULL
        OR u.name IN (SELECT name FROM acemq.binding_request WHERE bound AND requested_at > now() - interval '30 s')
           AND u.definition ->> 'queue' IN (SELECT unnest(moving_from) FROM acemq.consumer WHERE ordered_by IS NOT NULL))
$$;
ALTER FUNCTION acemq._held_unbinds() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._held_unbinds() IS 'internal: the unbinds that wait for a binding, with a reason if that may take long';
CREATE FUNCTION acemq._holds(known text) RETURNS TABLE(version text, revision text, name text, exchange text, pattern text, is_topic boolean, since timestamp with time zone)
    LANGUAGE plpgsql STABLE
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
    ids uuid[];
    revisions uuid[];
    times timestamptz[];
BEGIN
    SELECT array_agg(id ORDER BY id), array_agg(revision ORDER BY id), array_agg(since ORDER BY id) INTO ids, revisions, times
    FROM (SELECT id, revision, since FROM acemq.declaration_repeat
          UNION ALL
          SELECT revision, revision, '-infinity' FROM acemq.declaration_result WHERE starts_with(error, 'messages are held')) cause;
    version := '';
    IF ids IS NOT NULL THEN
        version := encode(sha256(array_send(ids || ARRAY(SELECT revision FROM acemq.declaration ORDER BY 1))), 'hex');
    END IF;
    IF version = known THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT version, revision::text, format('%s "%s"', kind, name), exchange, pattern, is_topic, since
    FROM (SELECT revision, min(since) AS since FROM unnest(revisions, times) AS c (revision, since) GROUP BY revision) cause
         JOIN acemq._routes_to(revisions) USING (revision) JOIN acemq.declaration USING (revision)
    ORDER BY since, kind DESC;
    IF NOT FOUND THEN
        RETURN NEXT;
    END IF;
END $$;
ALTER FUNCTION acemq._holds(known text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._holds(known text) IS 'internal: the routes on which messages have to wait';
CREATE FUNCTION acemq._idempotency_owner(key text, owner text) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
    owner := coalesce(owner, nullif(current_setting('acemq.owner', true), ''), acemq._session_name());
    PERFORM acemq._require_text('key', key, 255), acemq._require_text('owner', owner, 64);
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'cannot change the idempotency store in a read-only transaction',
            HINT = 'Call it on the primary, in a read-write transaction.';
    END IF;
    RETURN owner;
END $$;
ALTER FUNCTION acemq._idempotency_owner(key text, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._idempotency_owner(key text, owner text) IS 'internal: checks a call, and returns the owner or its default';
CREATE FUNCTION acemq._identity_insert() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    UPDATE acemq.identity SET paused = paused OR NEW.paused WHERE (system_identifier, database) = (NEW.system_identifier, NEW.database);
    RETURN CASE WHEN NOT FOUND THEN NEW END;
END $$;
ALTER FUNCTION acemq._identity_insert() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._identity_insert() IS 'internal: takes a row of acemq.identity that is there already for the same one';
CREATE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    -- A server that preloads the library refuses unknown settings with the prefix acemq.
    IF TG_WHEN = 'BEFORE' THEN
        PERFORM set_config('acemq_plain.truncated_identity', ARRAY(SELECT i FROM acemq.identity i)::text, true);
    ELSE
        INSERT INTO acemq.identity SELECT * FROM unnest(current_setting('acemq_plain.truncated_identity')::acemq.identity[]);
    END IF;
    RETURN NULL;
END $$;
ALTER FUNCTION acemq._identity_truncate() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';
CREATE TABLE acemq.former_consumer (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    removed_at timestamp with time zone DEFAULT now() NOT NULL,
    has_successor boolean DEFAULT false NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    run_as text NOT NULL COLLATE pg_catalog."C",
    consumer jsonb NOT NULL,
    stream_state jsonb,
    saga_name text COLLATE pg_catalog."C",
    saga_versions jsonb
);
ALTER TABLE acemq.former_consumer OWNER TO plain_owner;
COMMENT ON TABLE acemq.former_consumer IS 'the state of consumers and sagas that a deploy has removed; see the view acemq.former_consumers';
COMMENT ON COLUMN acemq.former_consumer.id IS 'the argument of former_consumer_drop()';
COMMENT ON COLUMN acemq.former_consumer.removed_at IS 'the start of the transaction that removed it';
COMMENT ON COLUMN acemq.former_consumer.has_successor IS 'a consumer of another queue has inherited all but the stream position';
COMMENT ON COLUMN acemq.former_consumer.name IS 'of the consumer';
COMMENT ON COLUMN acemq.former_consumer.run_as IS 'the role that it ran as, which owns the state';
COMMENT ON COLUMN acemq.former_consumer.consumer IS 'its last row of acemq.consumer';
COMMENT ON COLUMN acemq.former_consumer.stream_state IS 'its last row of acemq.consumer_position';
COMMENT ON COLUMN acemq.former_consumer.saga_name IS 'the name that the runs of its saga have in acemq.saga_run';
COMMENT ON COLUMN acemq.former_consumer.saga_versions IS 'the rows of its saga in acemq.saga';
CREATE FUNCTION acemq._inherit(heir text, f acemq.former_consumer, is_successor boolean, is_stated boolean) RETURNS SETOF text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    old constant acemq.consumer := jsonb_populate_record(NULL::acemq.consumer, f.consumer);
    p constant acemq.consumer_position := jsonb_populate_record(NULL::acemq.consumer_position, f.stream_state);
    has_position boolean := false;
    c acemq.consumer;
BEGIN
    IF EXISTS (SELECT FROM acemq.consumer WHERE name = heir AND queue = old.queue AND stream_offset IS NOT NULL) THEN
        has_position := acemq._inherit_position(heir, p);
        PERFORM acemq._warn_of_position(heir, old.name, p) WHERE has_position AND NOT is_stated;
    END IF;
    SELECT * INTO c FROM acemq.consumer WHERE name = heir;
    IF is_successor AND old.name <> c.name THEN
        RETURN NEXT format('it replaces consumer "%s"', old.name);
    END IF;
    IF has_position AND p.handled IS NOT NULL THEN
        RETURN NEXT format('it continues after offset %s', p.handled);
    ELSIF NOT has_position AND p.consumer IS NOT NULL AND old.queue = c.queue
          -- A position that this transaction has set with consumer_seek() is meant.
          AND NOT EXISTS (SELECT FROM acemq.consumer_position WHERE consumer = c.id AND handled IS NULL AND epoch >= txid_current()) THEN
        RETURN NEXT acemq._warn(
            format('consumer "%s" keeps its own position in stream "%s", not that of "%s"', c.name, c.queue, old.name),
            'It may repeat or skip messages.  To move it, see acemq.former_consumers and call acemq.consumer_seek().');
    END IF;
    RETURN QUERY SELECT acemq._inherit_pause(heir, old.name, is_stated) WHERE old.paused;
    IF NOT is_successor THEN
        RETURN;
    END IF;
    UPDATE acemq.dead_letter SET consumer = c.name, consumer_id = c.id
    WHERE NOT f.has_successor AND consumer = old.name AND (consumer_id = old.id OR run_as = old.run_as)
      AND consumer_id NOT IN (SELECT id FROM acemq.consumer WHERE name <> heir
                              UNION ALL
                              SELECT (k.consumer ->> 'id')::uuid FROM acemq.former_consumer k WHERE k.id <> f.id AND NOT k.has_successor);
    -- A position is valid only in its own stream, and stays for a rollback.
    IF has_position OR f.stream_state IS NULL THEN
        DELETE FROM acemq.former_consumer WHERE id = f.id;
    ELSE
        UPDATE acemq.former_consumer SET has_successor = true, consumer = consumer || '{"paused": false}' WHERE id = f.id;
    END IF;
END
$$;
ALTER FUNCTION acemq._inherit(heir text, f acemq.former_consumer, is_successor boolean, is_stated boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._inherit(heir text, f acemq.former_consumer, is_successor boolean, is_stated boolean) IS 'internal: gives a consumer the state of a removed one, and returns notes on that';
CREATE FUNCTION acemq._inherit_by_hand(name text, before jsonb) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    items constant acemq.deploy_item[] := ARRAY[(NULL, 'consumer', name, true, before, false)::acemq.deploy_item];
BEGIN
    IF (acemq._open_deploy()).name IS NULL AND EXISTS (SELECT FROM acemq._succession_pairs(items) WHERE is_new) THEN
        PERFORM acemq._undo_stand_ins();
        PERFORM acemq._succeed(items);
        PERFORM acemq._make_stand_ins();
    END IF;
END
$$;
ALTER FUNCTION acemq._inherit_by_hand(name text, before jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._inherit_by_hand(name text, before jsonb) IS 'internal: gives kept state to a consumer that is defined outside a deploy';
CREATE FUNCTION acemq._inherit_pause(heir text, old_name text, is_stated boolean) RETURNS SETOF text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    UPDATE acemq.consumer SET paused = true WHERE name = heir AND NOT paused;
    IF FOUND THEN
        RETURN NEXT format('it is paused, as "%s" was', old_name);
        PERFORM acemq._warn(format('consumer "%s" is paused, as "%s" was when it was removed', heir, old_name),
                            format('If it is to run, call this after the commit: %s',
                                   acemq._statement('consumer_resume', acemq._literal(heir))))
        WHERE NOT is_stated;
    END IF;
END
$$;
ALTER FUNCTION acemq._inherit_pause(heir text, old_name text, is_stated boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._inherit_pause(heir text, old_name text, is_stated boolean) IS 'internal: pauses a consumer because its predecessor was paused, and returns a note on that';
CREATE TABLE acemq.consumer_position (
    consumer uuid NOT NULL,
    epoch bigint DEFAULT txid_current() NOT NULL,
    handled bigint,
    fingerprint bigint,
    start text NOT NULL,
    error text
);
ALTER TABLE acemq.consumer_position OWNER TO plain_owner;
COMMENT ON TABLE acemq.consumer_position IS 'how far each stream reader has got; written in the handler''s transaction';
COMMENT ON COLUMN acemq.consumer_position.consumer IS 'the id in acemq.consumer';
COMMENT ON COLUMN acemq.consumer_position.epoch IS 'changed by a seek, so that messages read before it cannot commit';
COMMENT ON COLUMN acemq.consumer_position.handled IS 'the offset of the last message handled; null: none yet';
COMMENT ON COLUMN acemq.consumer_position.fingerprint IS 'a hash of that message, or of the first one until it is handled, to notice a stream that was replaced';
COMMENT ON COLUMN acemq.consumer_position.start IS 'where to begin while nothing is handled: first, last, next, an offset, or @ and seconds since 1970';
COMMENT ON COLUMN acemq.consumer_position.error IS 'the failure at which the reader has stopped; null: none';
CREATE FUNCTION acemq._inherit_position(heir text, p acemq.consumer_position) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    own_id constant uuid := (SELECT id FROM acemq.consumer WHERE name = heir);
BEGIN
    IF p.consumer IS NULL OR EXISTS (SELECT FROM acemq.consumer_position WHERE consumer = own_id) THEN
        RETURN false;
    ELSIF EXISTS (SELECT FROM acemq.consumer WHERE id = p.consumer AND name <> heir) THEN
        p.consumer := own_id;
        p.fingerprint := CASE WHEN p.fingerprint IS NOT NULL THEN 1 END;
    ELSIF p.consumer <> own_id THEN
        UPDATE acemq.consumer SET id = p.consumer WHERE name = heir;
        UPDATE acemq.dead_letter SET consumer_id = p.consumer WHERE consumer = heir AND consumer_id = own_id;
    END IF;
    INSERT INTO acemq.consumer_position (consumer, handled, fingerprint, start, error)
    VALUES (p.consumer, p.handled, p.fingerprint, p.start, p.error);
    RETURN true;
END
$$;
ALTER FUNCTION acemq._inherit_position(heir text, p acemq.consumer_position) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._inherit_position(heir text, p acemq.consumer_position) IS 'internal: lets a reader continue where a removed one stopped; false if it does not';
CREATE FUNCTION acemq._inherited(key text) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    value constant text := nullif(current_setting('acemq_handler.message', true), '')::jsonb ->> key;
BEGIN
    RETURN CASE WHEN octet_length(value) BETWEEN 1 AND 1024 THEN value END;
END $$;
ALTER FUNCTION acemq._inherited(key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._inherited(key text) IS 'internal: a value of the message being handled, or null';
CREATE FUNCTION acemq._is_bound(queue text) RETURNS boolean
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT EXISTS (SELECT FROM acemq.declaration WHERE kind = 'binding' AND definition ->> 'queue' = queue AND definition -> 'bound' = 'true')
$$;
ALTER FUNCTION acemq._is_bound(queue text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._is_bound(queue text) IS 'internal: whether a binding is declared for the queue';
CREATE FUNCTION acemq._is_open_to_public() RETURNS boolean
    LANGUAGE sql
    AS $$
    SELECT has_function_privilege('public', 'acemq._is_open_to_public()', 'EXECUTE')
$$;
ALTER FUNCTION acemq._is_open_to_public() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._is_open_to_public() IS 'internal: whether the functions have lost their access lists';
CREATE FUNCTION acemq._is_operator(caller name) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT has_function_privilege(caller, 'acemq.relay_pause()'::regprocedure, 'EXECUTE') IS TRUE
$$;
ALTER FUNCTION acemq._is_operator(caller name) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._is_operator(caller name) IS 'internal: whether a role holds the privilege set operator';
CREATE FUNCTION acemq._is_readable_report(report jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
    counters constant jsonb := acemq._empty_report();
    count_pattern constant text := '^[0-9]{1,16}$';
BEGIN
    RETURN pg_column_size(report) <= 65536 AND isfinite((report ->> 'last_error_at')::timestamptz) IS NOT FALSE AND NOT EXISTS (
        SELECT FROM jsonb_each(report) AS field (key, value), jsonb_typeof(value) kind
        WHERE CASE WHEN key = 'buckets' AND kind = 'object'
                   THEN EXISTS (SELECT FROM jsonb_each(value) bucket WHERE bucket.value::text !~ count_pattern)
                   WHEN key = 'buckets' OR kind IN ('object', 'array') THEN true
                   WHEN kind = 'number' OR jsonb_exists(counters, key) OR key LIKE '%_not_kept' THEN value::text !~ count_pattern END);
END $_$;
ALTER FUNCTION acemq._is_readable_report(report jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._is_readable_report(report jsonb) IS 'internal: whether a report has the form that its readers rely on';
CREATE FUNCTION acemq._is_refusal(error_code text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT pg_catalog.left(error_code, 2) NOT IN ('0A', '3F', '40', '42', '53', '55', '57', '58', 'XX')
$$;
ALTER FUNCTION acemq._is_refusal(error_code text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._is_refusal(error_code text) IS 'internal: whether a responder''s error is an answer, and no fault of its code or server';
CREATE FUNCTION acemq._is_same_consumer(c acemq.consumer, old acemq.consumer) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT c.run_as = old.run_as AND (c.name = old.name OR c.idempotency_scope = old.idempotency_scope AND c.idempotency_scope <> '')
       AND (c.queue = old.queue OR c.handler = old.handler)
$$;
ALTER FUNCTION acemq._is_same_consumer(c acemq.consumer, old acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._is_same_consumer(c acemq.consumer, old acemq.consumer) IS 'internal: whether a new consumer is one that an earlier deploy has removed';
CREATE FUNCTION acemq._is_scraped(part text) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT coalesce(part = ANY (string_to_array(nullif(current_setting('acemq_scrape.parts', true), ''), ' ')), true)
$$;
ALTER FUNCTION acemq._is_scraped(part text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._is_scraped(part text) IS 'internal: false if the present query has asked for other parts of the metrics only';
CREATE FUNCTION acemq._is_uncommitted(row_xmin xid) RETURNS boolean
    LANGUAGE sql
    AS $$
    SELECT CASE WHEN ahead < 1000000 THEN pg_xact_status((own + ahead)::text::xid8) = 'in progress' ELSE false END
    FROM CAST(pg_current_xact_id_if_assigned()::text AS bigint) own, int8and(row_xmin::text::bigint - own, 4294967295) ahead
$$;
ALTER FUNCTION acemq._is_uncommitted(row_xmin xid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._is_uncommitted(row_xmin xid) IS 'internal: whether this transaction wrote a row';
CREATE FUNCTION acemq._json_payload(body bytea, content_type text) RETURNS jsonb
    LANGUAGE plpgsql
    AS $_$
BEGIN
    RETURN CASE WHEN lower(btrim(split_part(concat(content_type), ';', 1)) COLLATE "C")
                     ~ '[/+]json$|^(|text/plain|application/octet-stream|(text|application)/x-json)$'
                THEN ltrim(convert_from(body, 'UTF8'), chr(65279))::jsonb END;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $_$;
ALTER FUNCTION acemq._json_payload(body bytea, content_type text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._json_payload(body bytea, content_type text) IS 'internal: a body as JSON, or null if it is none';
CREATE FUNCTION acemq._keep_payloads(keys text[], retention interval, cutoff timestamp with time zone) RETURNS text[]
    LANGUAGE plpgsql
    AS $_$
DECLARE
    arguments constant jsonb := jsonb_build_object('keys', keys::text, 'young', now() - retention / 20, 'cutoff', cutoff);
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        UPDATE acemq.claim_check SET created_at = clock_timestamp() WHERE key = ANY (ARRAY(
            SELECT key FROM acemq.claim_check
            WHERE key = ANY (($1 ->> 'keys')::text[]) AND (created_at <= ($1 ->> 'young')::timestamptz) IS TRUE
            FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING true
        $q$, arguments) AS r (done boolean);
    RETURN ARRAY(SELECT key FROM acemq._on_outbox($q$
        SELECT key::text FROM acemq.claim_check
        WHERE key = ANY (($1 ->> 'keys')::text[]) AND (created_at <= ($1 ->> 'cutoff')::timestamptz) IS TRUE
        $q$, arguments) AS r (key text));
END $_$;
ALTER FUNCTION acemq._keep_payloads(keys text[], retention interval, cutoff timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._keep_payloads(keys text[], retention interval, cutoff timestamp with time zone) IS 'internal: resets the age of payloads, and returns those that are expired all the same';
CREATE FUNCTION acemq._keep_sent_payloads(ids bigint[]) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '5ms'
    AS $_$
DECLARE
    retention constant interval := (SELECT r.retention FROM acemq._retentions() r WHERE kind = 'claim_check');
BEGIN
    IF retention IS NULL OR cardinality(ids) = 0 THEN
        RETURN;
    END IF;
    BEGIN
        PERFORM acemq._keep_payloads(keys, retention, '-infinity') FROM acemq._on_outbox($q$
            SELECT array_agg(encode(substr(body, 4), 'escape')) FROM acemq.outbox
            WHERE id = ANY (($1 #>> '{}')::bigint[])
              AND CASE WHEN octet_length(body) <= 131 THEN substr(body, 1, 3) = decode('ac0101', 'hex') END
            $q$, to_jsonb(ids::text)) AS r (keys text[])
        WHERE CASE WHEN keys IS NOT NULL THEN acemq._has_old_payloads(retention) END;
    EXCEPTION WHEN OTHERS THEN
        RAISE DEBUG 'acemq: could not reset the age of payloads: %', SQLERRM;
    END;
END $_$;
ALTER FUNCTION acemq._keep_sent_payloads(ids bigint[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._keep_sent_payloads(ids bigint[]) IS 'internal: resets the age of the payloads of messages that are leaving the outbox';
CREATE FUNCTION acemq._keep_state(c acemq.consumer, has_successor boolean) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    AS $$
DECLARE
    stream_state jsonb;
BEGIN
    DELETE FROM acemq.consumer_position p WHERE p.consumer = c.id RETURNING to_jsonb(p) INTO stream_state;
    IF has_successor AND stream_state IS NULL THEN
        RETURN;
    END IF;
    c.paused := c.paused AND NOT has_successor;
    DELETE FROM acemq.former_consumer f
    WHERE f.name = c.name AND f.run_as = c.run_as AND f.consumer ->> 'queue' = c.queue AND f.saga_name IS NULL;
    INSERT INTO acemq.former_consumer (name, run_as, consumer, stream_state, has_successor)
    VALUES (c.name, c.run_as, to_jsonb(c), stream_state, has_successor);
END
$$;
ALTER FUNCTION acemq._keep_state(c acemq.consumer, has_successor boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._keep_state(c acemq.consumer, has_successor boolean) IS 'internal: keeps the state of a consumer that is removed, or that leaves its stream';
CREATE FUNCTION acemq._key_scopes() RETURNS text[]
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $_$
    SELECT CASE WHEN count(*) <= 500 THEN coalesce(array_agg(scope) FILTER (WHERE scope IS NOT NULL), '{}') END
    FROM jsonb_to_recordset(acemq._find_rows($q$
             WITH RECURSIVE steps (scope, next_from) AS (
                 SELECT NULL::text COLLATE "C", '' COLLATE "C"
                 UNION ALL
                 SELECT found, coalesce(found || ';', key || chr(1)) FROM steps, LATERAL (
                     SELECT message_id, CASE WHEN strpos(message_id, ':') > 0 THEN split_part(message_id, ':', 1) END
                     FROM acemq.idempotency WHERE message_id >= next_from ORDER BY message_id LIMIT 1) AS k (key, found))
             SELECT scope FROM steps LIMIT 501
             $q$, 'idempotency')) AS s (scope text)
$_$;
ALTER FUNCTION acemq._key_scopes() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._key_scopes() IS 'internal: the scopes of the idempotency keys; null if there are 500 or more';
CREATE FUNCTION acemq._lacks_keys(old_scope text, new_scope text, until xid) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    AS $_$
DECLARE
    prefix constant text := acemq._scoped_key(old_scope, '');
    longer constant text[] := ARRAY(
        SELECT scope || ':' FROM (SELECT idempotency_scope FROM acemq.consumer UNION SELECT new_scope) AS s (scope)
        WHERE starts_with(scope, prefix) AND scope <> '');
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        SELECT true FROM (
            (SELECT message_id, state, expires_at, xmin FROM acemq.idempotency
             WHERE message_id COLLATE "C" >= $1 ->> 'old' ORDER BY message_id COLLATE "C" LIMIT 10000)
            UNION ALL
            (SELECT message_id, state, expires_at, xmin FROM acemq.idempotency ORDER BY expires_at DESC LIMIT 10000)
        ) AS k, substr(k.message_id, length($1 ->> 'old') + 1) AS key
        WHERE starts_with(k.message_id, $1 ->> 'old') AND NOT k.message_id ^@ ANY (($1 ->> 'longer')::text[])
          AND k.state = 'CONFIRMED' AND k.expires_at > now() AND (age(k.xmin) < age(($1 ->> 'until')::xid)) IS NOT TRUE
          AND (SELECT n.expires_at > now() FROM acemq.idempotency n WHERE n.message_id = ($1 ->> 'new') || key) IS NOT TRUE
        LIMIT 1
        $q$, jsonb_build_object('old', prefix, 'new', acemq._scoped_key(new_scope, ''), 'longer', longer::text, 'until', until::text))
        AS r (is_lacking boolean);
    RETURN FOUND;
END
$_$;
ALTER FUNCTION acemq._lacks_keys(old_scope text, new_scope text, until xid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._lacks_keys(old_scope text, new_scope text, until xid) IS 'internal: whether one scope has unexpired idempotency keys that another lacks';
CREATE FUNCTION acemq._lane(ordering_key text, on_ladder boolean, exchange text, routing_key text) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT CASE WHEN ordering_key IS NOT NULL THEN 'ordering key ' || ordering_key
                WHEN on_ladder THEN 'exchange acemq.schedule'
                WHEN exchange <> '' THEN 'exchange ' || exchange
                ELSE 'queue ' || routing_key END
$$;
ALTER FUNCTION acemq._lane(ordering_key text, on_ladder boolean, exchange text, routing_key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._lane(ordering_key text, on_ladder boolean, exchange text, routing_key text) IS 'internal: the name of a message''s lane';
CREATE FUNCTION acemq._leave_expired_key(key text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF current_setting('default_transaction_isolation') <> 'read committed' OR EXISTS (
        SELECT FROM pg_db_role_setting, unnest(setconfig) setting
        WHERE starts_with(setting, 'default_transaction_isolation=') AND (setrole = 0 OR pg_get_userbyid(setrole) = session_user)
          AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))) THEN
        INSERT INTO acemq.idempotency SELECT key, 'CLAIMED', NULL, now(), now() WHERE key IS NOT NULL ON CONFLICT (message_id) DO NOTHING;
    END IF;
END $$;
ALTER FUNCTION acemq._leave_expired_key(key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._leave_expired_key(key text) IS 'internal: makes a call that cannot see a new dead letter with its key fail';
CREATE FUNCTION acemq._literal(value text) RETURNS text
    LANGUAGE sql STABLE STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT CASE WHEN escaped = quoted THEN quoted ELSE 'E' || ltrim(escaped, 'E') END
    FROM quote_literal(value) quoted,
         replace(replace(replace(quoted, E'\n', chr(92) || 'n'), E'\r', chr(92) || 'r'), chr(63), chr(92) || '077') escaped
$$;
ALTER FUNCTION acemq._literal(value text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._literal(value text) IS 'internal: a string constant on one line';
CREATE FUNCTION acemq._lock_leased(id bigint, relay text) RETURNS integer
    LANGUAGE plpgsql
    AS $_$
DECLARE
    attempts integer;
BEGIN
    PERFORM acemq._require('id', id);
    SELECT * INTO attempts FROM acemq._on_outbox($q$
        SELECT attempts::integer FROM acemq.outbox
        WHERE id = ($1 -> 'id')::bigint AND leased_by = $1 ->> 'relay' AND coalesce(retired_at, published_at) IS NULL FOR UPDATE
        $q$, jsonb_build_object('id', id, 'relay', acemq._relay_name(relay))) AS r (n integer);
    RETURN CASE WHEN FOUND AND acemq._outbox_not_fetched(ARRAY[id]) <> '{}' THEN attempts END;
END $_$;
ALTER FUNCTION acemq._lock_leased(id bigint, relay text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._lock_leased(id bigint, relay text) IS 'internal: locks a message and returns its attempts; NULL if the lease is not held';
CREATE FUNCTION acemq._lost_bindings(deploy text, successions jsonb) RETURNS TABLE(binding jsonb, reader text, old_handler text)
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $_$
    WITH lost AS MATERIALIZED (
        SELECT before FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = $1 AND kind = 'binding' AND before IS NOT NULL AND definition @> '{"bound": false}'),
    reads AS MATERIALIZED (
        SELECT DISTINCT ON (old_queue) old_queue, c.name, c.queue, old ->> 'handler' AS old_handler
        FROM acemq.consumer c, jsonb_array_elements(coalesce(successions -> c.name -> 'was', '[]') || to_jsonb(c))
                               WITH ORDINALITY AS was (old, n),
             LATERAL (SELECT old ->> 'queue') AS q (old_queue)
        WHERE EXISTS (TABLE lost) ORDER BY old_queue, c.queue = old_queue DESC, c.name, n)
    SELECT before, r.name, r.old_handler FROM lost LEFT JOIN reads r ON r.old_queue = before ->> 'queue'
    WHERE NOT EXISTS (SELECT FROM acemq.declaration d
                      WHERE d.kind = 'binding' AND d.name = acemq._binding_name(before || jsonb_build_object('queue', r.queue))
                        AND d.definition @> '{"bound": true}' AND r.queue IS NOT NULL)
$_$;
ALTER FUNCTION acemq._lost_bindings(deploy text, successions jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._lost_bindings(deploy text, successions jsonb) IS 'internal: the bindings that the open deploy has removed, and not moved with their consumer';
CREATE FUNCTION acemq._make_stand_ins() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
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
ALTER FUNCTION acemq._make_stand_ins() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._make_stand_ins() IS 'internal: keeps new messages out of the queues that consumers are moving back to';
CREATE FUNCTION acemq._max_body_size() RETURNS bigint
    LANGUAGE sql STABLE
    AS $$
    SELECT max_body_size::bigint FROM acemq.settings
$$;
ALTER FUNCTION acemq._max_body_size() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._max_body_size() IS 'internal: the setting max_body_size in bytes';
CREATE FUNCTION acemq._may_become(caller name, role name) RETURNS boolean
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    -- PostgreSQL 16 separates the right to SET ROLE from membership.
    SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = caller AND rolsuper)
        OR EXISTS (SELECT FROM pg_roles r WHERE r.rolname = role AND pg_has_role(caller, r.oid,
                       CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END))
$$;
ALTER FUNCTION acemq._may_become(caller name, role name) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._may_become(caller name, role name) IS 'internal: whether the caller may SET ROLE to the role; a superuser always may';
CREATE FUNCTION acemq._mermaid_text(name text) RETURNS text
    LANGUAGE sql STABLE STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT string_agg(CASE
        WHEN ascii(piece) > 127 THEN piece
        WHEN piece ~ '^[A-Za-z0-9]' THEN regexp_replace(piece, '(www)[.]', E'\\1#46;', 'gi')
        WHEN ascii(piece) < 32 THEN '#92;' || substr(trim(to_json(piece)::text, '"'), 2)
        ELSE format('#%s;', ascii(piece)) END, '' ORDER BY n)
    FROM regexp_matches(name COLLATE "C", '([A-Za-z0-9]+([._-][A-Za-z0-9]+)*|.)', 'g') WITH ORDINALITY AS m (match, n),
         unnest(match[1:1]) piece
$$;
ALTER FUNCTION acemq._mermaid_text(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._mermaid_text(name text) IS 'internal: a name as literal text in a Mermaid label';
CREATE FUNCTION acemq._message(exchange text, routing_key text, payload anyelement, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone, OUT o acemq.outbox) RETURNS acemq.outbox
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._message(exchange text, routing_key text, payload anyelement, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone, OUT o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._message(exchange text, routing_key text, payload anyelement, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone, OUT o acemq.outbox) IS 'internal: the arguments of outbox_add as a row, checked except for headers and sizes';
CREATE FUNCTION acemq._metrics() RETURNS TABLE(name text, labels jsonb, value double precision)
    LANGUAGE plpgsql SECURITY DEFINER ROWS 50
    SET jit TO 'off'
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    facts constant jsonb := CASE WHEN acemq._is_scraped('relay') THEN acemq._read_relay() ELSE acemq._relay_counters() END;
    counters constant jsonb := CASE WHEN acemq._is_scraped('relay') OR acemq._is_scraped('consumers') THEN acemq._read_counters() END;
BEGIN
    RETURN QUERY SELECT * FROM acemq._relay_metrics(facts || (counters - 'consumers')) WHERE acemq._is_scraped('relay');
    RETURN QUERY SELECT * FROM acemq._consumer_metrics(counters) WHERE acemq._is_scraped('consumers');
    RETURN QUERY SELECT * FROM acemq._queue_metrics() WHERE acemq._is_scraped('queues');
    RETURN QUERY SELECT * FROM acemq._dead_letter_metrics() WHERE acemq._is_scraped('dead_letters');
    RETURN QUERY SELECT 'acemq.topology.refused', '{}'::jsonb, count::float8 FROM acemq._refused_declarations()
                 WHERE acemq._is_scraped('problems');
    RETURN QUERY SELECT m.name, jsonb_build_object('exchange', '(other)', 'routing.key', '(other)', 'outcome', outcome),
                        greatest(m.value, 0)
                 FROM jsonb_to_record(facts) AS f (published float8, failed float8, returned float8, dropped float8, publish_us float8),
                      LATERAL (VALUES ('acemq.outbox.total', 'published', published),
                                      ('acemq.outbox.total', 'failed', failed),
                                      ('acemq.publish.total', 'confirmed', published),
                                      ('acemq.publish.duration.count', 'confirmed', published),
                                      ('acemq.publish.duration.sum', 'confirmed', publish_us / 1e6),
                                      ('acemq.publish.total', 'unroutable', returned),
                                      ('acemq.publish.total', 'failed', failed - (returned - dropped))) AS m (name, outcome, value)
                 WHERE acemq._is_scraped('events');
END $$;
ALTER FUNCTION acemq._metrics() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._metrics() IS 'internal: the rows of acemq.metrics';
CREATE FUNCTION acemq._microseconds(duration interval) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT coalesce(extract(epoch FROM duration) * 1000000, 0)::bigint
$$;
ALTER FUNCTION acemq._microseconds(duration interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._microseconds(duration interval) IS 'internal: the length of an interval; 0 for null';
CREATE FUNCTION acemq._milliseconds(span interval) RETURNS numeric
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT (extract(epoch FROM span) - extract(year FROM span) * 5.25 * 86400) * 1000
$$;
ALTER FUNCTION acemq._milliseconds(span interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._milliseconds(span interval) IS 'internal: the length of an interval, with 30 days to every month';
CREATE FUNCTION acemq._missing_saga_functions() RETURNS TABLE(count bigint, example text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
BEGIN
    RETURN QUERY SELECT * FROM acemq._find($q$
        WITH missing AS MATERIALIZED (
            SELECT name, version, n - 1 AS step_index, field, step ->> field AS function
            FROM acemq.saga, jsonb_array_elements(steps) WITH ORDINALITY AS s (step, n),
                 unnest('{action,compensation}'::text[]) field
            WHERE CASE WHEN jsonb_typeof(step -> field) = 'string' THEN to_regprocedure(step ->> field || '(jsonb)') IS NULL END)
        SELECT format('%s(jsonb), which run %s of %L needs', function, min(r.id::text), name)
        FROM missing m JOIN acemq.saga_run r USING (name, version)
        WHERE EXISTS (TABLE missing) AND state IN ('running', 'compensating')
          AND CASE WHEN state = 'running' THEN field = 'compensation' OR m.step_index >= r.step_index
                   ELSE field = 'compensation' AND m.step_index = ANY (r.step_index || to_compensate) END
        GROUP BY function, name
        $q$, VARIADIC ARRAY['saga_run', 'saga']);
END $_$;
ALTER FUNCTION acemq._missing_saga_functions() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._missing_saga_functions() IS 'internal: counts the functions that unfinished runs need and that do not exist';
CREATE FUNCTION acemq._named_argument(name text, value text, default_value text DEFAULT NULL::text) RETURNS text
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT name || ' => ' || acemq._literal(nullif(value, default_value))
$$;
ALTER FUNCTION acemq._named_argument(name text, value text, default_value text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._named_argument(name text, value text, default_value text) IS 'internal: an argument in named notation; null if it has its default';
CREATE FUNCTION acemq._not_found(state text, message text, hint text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = message || ' on this standby', HINT = 'Try again later, or ask the primary.';
    END IF;
    RAISE USING ERRCODE = state, MESSAGE = message, HINT = hint;
END $$;
ALTER FUNCTION acemq._not_found(state text, message text, hint text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._not_found(state text, message text, hint text) IS 'internal: raises the error for a missing schema or payload';
CREATE FUNCTION acemq._note_former_queue(queue text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    DELETE FROM acemq.former_queue WHERE name = ANY (ARRAY(
        SELECT name FROM acemq.former_queue
        WHERE name = queue OR since < now() - interval '1 day' AND EXISTS (SELECT FROM acemq._queue_depths())
                              AND name NOT IN (SELECT name FROM acemq._queue_depths())
        FOR UPDATE SKIP LOCKED));
    -- A saga's queue is left with nothing but late replies and timeouts, or belongs to the original of this database.
    INSERT INTO acemq.former_queue (name, definition, by_deploy)
    SELECT name, definition - 'meant_for', (acemq._open_deploy()).is_ending IS TRUE
    FROM acemq.declaration WHERE kind = 'queue' AND name = queue AND name NOT LIKE 'acemq.saga.%'
    ON CONFLICT DO NOTHING;
END $$;
ALTER FUNCTION acemq._note_former_queue(queue text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._note_former_queue(queue text) IS 'internal: updates acemq.former_queue for a queue that is about to be undeclared';
CREATE FUNCTION acemq._note_progress() RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
    WITH head AS (SELECT f.* FROM acemq._first_due(now() - interval '500 ms') f, acemq._fence() WHERE NOT (fenced OR paused)),
    gone AS (DELETE FROM acemq.outbox_head WHERE scheduled NOT IN (SELECT scheduled FROM head))
    INSERT INTO acemq.outbox_head (scheduled, id) SELECT * FROM head EXCEPT SELECT scheduled, id FROM acemq.outbox_head
    ON CONFLICT (scheduled) DO UPDATE SET id = excluded.id, since = excluded.since WHERE outbox_head.id <> excluded.id;
    RETURN (SELECT concat(format('a due message is not being sent: "%s"', message_id), ', leased to ' || leased_by,
                          '; ' || acemq._outbox_lockers((SELECT jsonb_object_agg(pid, since) FROM acemq._open_transactions())))
            FROM acemq._stalled_messages() WHERE last_error IS NULL LIMIT 1);
END $$;
ALTER FUNCTION acemq._note_progress() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._note_progress() IS 'internal: notes the first due messages, and describes a stall that has left no error';
CREATE FUNCTION acemq._note_repeat(kind text, name text, definition jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    revisions uuid[];
BEGIN
    PERFORM acemq._declaration_repeated();
    IF current_setting('transaction_read_only')::boolean OR definition @> '{"bound": false}' THEN
        RETURN;
    END IF;
    revisions := ARRAY(
        SELECT d.revision FROM acemq.declaration d WHERE d.kind = kind AND d.name = name
        UNION ALL
        SELECT d.revision FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = definition ->> 'queue'
        UNION ALL
        SELECT d.revision FROM acemq.declaration d
        WHERE kind <> 'binding' AND d.kind = 'binding'
          AND (d.definition ->> kind = name OR kind = 'exchange' AND d.definition ->> 'destination' = name)
          AND d.definition @> '{"bound": true}');
    IF current_setting('transaction_isolation') = 'read committed' THEN
        revisions := ARRAY(SELECT unnest(revisions) EXCEPT SELECT r.revision FROM acemq.declaration_repeat r
                           WHERE r.revision = ANY (revisions) AND NOT r.taken AND r.since <= now());
    END IF;
    INSERT INTO acemq.declaration_repeat (revision) SELECT unnest(revisions);
END $$;
ALTER FUNCTION acemq._note_repeat(kind text, name text, definition jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._note_repeat(kind text, name text, definition jsonb) IS 'internal: makes later messages wait until a repeated declaration has been sent again';
CREATE FUNCTION acemq._numbered_steps(steps jsonb) RETURNS TABLE(label text, step jsonb)
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(steps) = 'array' AND steps -> 0 IS NOT NULL AND steps -> 100 IS NULL, NULL,
                              'must be an array of 1 to 100 steps', 'List the steps in the order in which they run.');
    RETURN QUERY SELECT concat('step ', n, ' ("' || left(s ->> 'name', 60) || '")'), s
                 FROM jsonb_array_elements(steps) WITH ORDINALITY AS e (s, n);
END $$;
ALTER FUNCTION acemq._numbered_steps(steps jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._numbered_steps(steps jsonb) IS 'internal: the elements of a step list, with their names for errors';
CREATE FUNCTION acemq._obstacle_hint(obstacle text) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $_$
    SELECT CASE WHEN obstacle LIKE 'messages wait for an unbind%'
                THEN 'They flow again when the other relay has its answer from the broker, or 30 s after its request.'
                WHEN obstacle ~ '^messages wait for declarations($|[:;])'
                THEN 'The broker is slow to answer, as while its queues recover after a restart.  See its log.  The relay '
                     'continues by itself.'
                WHEN obstacle LIKE 'could not apply declarations%'
                THEN 'The relay opens a second connection for declarations.  See the broker''s log and its limits on connections.'
                WHEN obstacle LIKE 'relay %'
                THEN 'That process is frozen, cut off or gone.  Another relay sends its messages when the lease ends.'
                ELSE 'End the transaction or fix the error that it names.  A claim also stays open while it waits for a '
                     'synchronous standby.  The relay continues by itself.' END
$_$;
ALTER FUNCTION acemq._obstacle_hint(obstacle text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._obstacle_hint(obstacle text) IS 'internal: the advice for what holds up a connected relay';
CREATE FUNCTION acemq._on_outbox(query text, arguments jsonb) RETURNS SETOF record
    LANGUAGE plpgsql STRICT
    AS $$
BEGIN
    RETURN QUERY EXECUTE query USING arguments;
END $$;
ALTER FUNCTION acemq._on_outbox(query text, arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._on_outbox(query text, arguments jsonb) IS 'internal: runs a statement, with the arguments as its $1';
CREATE TABLE acemq.deploy (
    name text NOT NULL COLLATE pg_catalog."C",
    open_in xid8,
    began_at timestamp with time zone NOT NULL,
    is_ending boolean NOT NULL
);
ALTER TABLE acemq.deploy OWNER TO plain_owner;
COMMENT ON TABLE acemq.deploy IS 'one row for each name of a deploy, locked by the transaction that runs it';
COMMENT ON COLUMN acemq.deploy.name IS 'as given to deploy_begin()';
COMMENT ON COLUMN acemq.deploy.open_in IS 'the transaction that has called deploy_begin(); null after deploy_end()';
COMMENT ON COLUMN acemq.deploy.began_at IS 'the start of that transaction, since its id can recur after a restore';
COMMENT ON COLUMN acemq.deploy.is_ending IS 'deploy_end() is removing definitions';
CREATE FUNCTION acemq._open_deploy(required boolean DEFAULT false) RETURNS acemq.deploy
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    result acemq.deploy;
BEGIN
    SELECT * INTO result FROM acemq.deploy WHERE open_in = pg_current_xact_id_if_assigned() AND began_at = now();
    IF required AND NOT FOUND THEN
        RAISE no_active_sql_transaction USING MESSAGE = 'acemq.deploy_begin() was not called in this transaction',
            DETAIL = 'Nothing was removed.',
            HINT = 'Run the whole file in one transaction, with BEGIN and COMMIT or with psql --single-transaction.';
    END IF;
    RETURN result;
END
$$;
ALTER FUNCTION acemq._open_deploy(required boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._open_deploy(required boolean) IS 'internal: the deploy that this transaction has begun and not ended';
CREATE FUNCTION acemq._open_transactions() RETURNS TABLE(pid integer, key text, since timestamp with time zone)
    LANGUAGE sql
    AS $$
    SELECT pid, key, coalesce((SELECT min((transactions ->> key)::timestamptz) FROM acemq.relays), now())
    FROM pg_locks l JOIN pg_stat_activity a USING (pid), concat(pid, ' ', virtualxid) AS key
    WHERE virtualxid = virtualtransaction AND datname = current_database() AND pid <> pg_backend_pid()
      AND (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL)
$$;
ALTER FUNCTION acemq._open_transactions() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._open_transactions() IS 'internal: the transactions that hold vacuum back, and when a relay first saw each';
CREATE FUNCTION acemq._other_spellings(binding jsonb, bound boolean) RETURNS text[]
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    own_name constant text := acemq._binding_name(binding);
    stem constant text := acemq._binding_name(binding || '{"arguments": {}}');
BEGIN
    RETURN ARRAY(SELECT name FROM acemq.declaration
                 WHERE kind = 'binding' AND name >= stem AND name < stem || '!' AND name <> own_name
                   AND definition -> 'bound' = to_jsonb(bound) AND acemq._binding_as_sent(definition) = acemq._binding_as_sent(binding));
END $$;
ALTER FUNCTION acemq._other_spellings(binding jsonb, bound boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._other_spellings(binding jsonb, bound boolean) IS 'internal: the other binds, or unbinds, that are the same binding to the broker';
CREATE FUNCTION acemq._outbox_add_copy(queue text, message_id text, properties bytea, body bytea) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, properties, body)
    VALUES (coalesce(nullif(left(message_id, 255), ''), gen_random_uuid()::text), '', queue, '', properties, body);
    IF NOT FOUND THEN
        RAISE triggered_data_change_violation USING HINT = 'Change the trigger so that it returns the row.',
            MESSAGE = 'a trigger on table acemq.outbox has kept a message from being added';
    END IF;
END $$;
ALTER FUNCTION acemq._outbox_add_copy(queue text, message_id text, properties bytea, body bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._outbox_add_copy(queue text, message_id text, properties bytea, body bytea) IS 'internal: adds a message with encoded properties for a queue; it is never retired';
CREATE FUNCTION acemq._outbox_changed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._outbox_changed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._outbox_changed() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._outbox_changed() IS 'internal: has the worker count the outbox again after a direct change';
CREATE FUNCTION acemq._outbox_epoch() RETURNS text
    LANGUAGE sql STABLE
    AS $$
    SELECT concat_ws(' ', pg_relation_filenode('acemq.outbox'), extract(epoch FROM pg_postmaster_start_time()))
$$;
ALTER FUNCTION acemq._outbox_epoch() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._outbox_epoch() IS 'internal: changes when a bookmark becomes invalid';
CREATE FUNCTION acemq._outbox_lockers(ages jsonb) RETURNS text
    LANGUAGE sql
    AS $$
    SELECT string_agg(holder, '; ') FROM (
        SELECT DISTINCT format('%s holds locks in acemq.%s', coalesce('process ' || l.pid, 'a prepared transaction'), relname)
        FROM pg_locks l JOIN pg_class c ON c.oid = l.relation LEFT JOIN pg_stat_activity a ON a.pid = l.pid
        WHERE granted AND mode <> 'AccessShareLock' AND relnamespace = 'acemq'::regnamespace
          AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
          AND (relname IN ('outbox', '_claim_lock') AND (mode <> 'ShareUpdateExclusiveLock' OR relkind = 'v')
               OR relkind = 'r' AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'))
          AND (l.pid IS NULL OR coalesce(xact_start, (ages ->> l.pid::text)::timestamptz) < clock_timestamp() - interval '3 s')
        ORDER BY 1 LIMIT 5) AS holders (holder)
$$;
ALTER FUNCTION acemq._outbox_lockers(ages jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._outbox_lockers(ages jsonb) IS 'internal: the transactions that may keep a relay from a message';
CREATE FUNCTION acemq._outbox_not_fetched(locked bigint[]) RETURNS bigint[]
    LANGUAGE sql STRICT
    AS $$ SELECT locked $$;
ALTER FUNCTION acemq._outbox_not_fetched(locked bigint[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._outbox_not_fetched(locked bigint[]) IS 'internal: all of the locked rows, because no worker holds any';
CREATE FUNCTION acemq._outbox_note(ids bigint[], pending bigint, retired bigint, send_again boolean) RETURNS void
    LANGUAGE sql STRICT
    AS $$ SELECT $$;
ALTER FUNCTION acemq._outbox_note(ids bigint[], pending bigint, retired bigint, send_again boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._outbox_note(ids bigint[], pending bigint, retired bigint, send_again boolean) IS 'internal: does nothing, because there is no worker to tell';
CREATE FUNCTION acemq._overlapping(some_bindings jsonb[], others jsonb[]) RETURNS TABLE(one jsonb, other jsonb)
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    SET enable_nestloop TO 'off'
    AS $$
    WITH binding AS MATERIALIZED (
        SELECT is_other, b, jsonb_build_array(b -> 'exchange', b -> 'among') AS source, demands,
               ARRAY(SELECT jsonb_object_keys(demands)) AS shape,
               CASE WHEN b -> 'demands' IS NULL THEN b ->> 'routing_key' ~ '#.*#' END AS has_free_words
        FROM (SELECT false, unnest(some_bindings) UNION ALL SELECT true, unnest(others)) AS given (is_other, b),
             coalesce(b -> 'demands', acemq._binding_demands(b)) demands
        WHERE some_bindings <> '{}' AND others <> '{}'),
    reduced AS MATERIALIZED (
        SELECT x.*, y.shape AS other_shape, demands - ARRAY(SELECT key FROM unnest(x.shape) key WHERE key <> ALL (y.shape)) AS common
        FROM binding x JOIN (SELECT DISTINCT is_other, source, shape FROM binding) y ON x.source = y.source AND x.is_other <> y.is_other)
    SELECT x.b, y.b FROM reduced x JOIN reduced y USING (source, common)
    WHERE NOT x.is_other AND y.is_other AND x.other_shape = y.shape AND y.other_shape = x.shape
      AND CASE WHEN x.has_free_words <> y.has_free_words THEN acemq._bindings_overlap(x.b, y.b) ELSE true END
$$;
ALTER FUNCTION acemq._overlapping(some_bindings jsonb[], others jsonb[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._overlapping(some_bindings jsonb[], others jsonb[]) IS 'internal: the pairs of bindings from two lists that one message could both take';
CREATE FUNCTION acemq._overlapping_consumers(groups jsonb) RETURNS TABLE(a acemq.consumer, b acemq.consumer)
    LANGUAGE sql STABLE STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    SET enable_nestloop TO 'off'
    AS $_$
    WITH RECURSIVE member AS MATERIALIZED (
        SELECT name, queue, stream_offset, value AS among FROM jsonb_each_text(groups) JOIN acemq.consumer ON name = key),
    bound AS MATERIALIZED (
        SELECT meant FROM acemq.declaration, acemq._without_stand_ins(definition) meant
        WHERE kind = 'binding' AND meant @> '{"bound": true}'
          AND coalesce(acemq._exchange_type(meant ->> 'exchange') NOT LIKE 'x-%', meant ->> 'routing_key' !~ '^[0-9]+$')),
    -- Upstream through the bindings between exchanges.  Two sets of demands agree if their order does not matter.
    route (binding) AS (
        SELECT meant || jsonb_build_object('among', among, 'consumer', name) FROM bound JOIN member ON queue = meant ->> 'queue'
        UNION
        SELECT binding || jsonb_build_object('exchange', meant -> 'exchange', 'demands', own || upstream)
        FROM route JOIN bound ON meant ->> 'destination' = binding ->> 'exchange',
             LATERAL (SELECT coalesce(binding -> 'demands', acemq._binding_demands(binding)), acemq._binding_demands(meant)) d (own, upstream)
        WHERE own || upstream = upstream || own),
    pair (one, other) AS (
        SELECT one ->> 'consumer' COLLATE "C", other ->> 'consumer' COLLATE "C"
        FROM acemq._overlapping(ARRAY(TABLE route), ARRAY(TABLE route)) WHERE one ->> 'queue' <> other ->> 'queue'
        UNION
        SELECT x.name, y.name FROM member x JOIN member y USING (among, queue) WHERE x.stream_offset IS NOT NULL)
    SELECT a, b FROM pair JOIN acemq.consumer a ON a.name = one JOIN acemq.consumer b ON b.name = other WHERE one < other
$_$;
ALTER FUNCTION acemq._overlapping_consumers(groups jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._overlapping_consumers(groups jsonb) IS 'internal: the pairs of consumers that one message could both reach';
CREATE FUNCTION acemq._own_identity(OUT system_identifier bigint, OUT database oid) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    SELECT s.system_identifier, d.oid INTO system_identifier, database
    FROM pg_control_system() s, pg_database d WHERE d.datname = current_database();
END $$;
ALTER FUNCTION acemq._own_identity(OUT system_identifier bigint, OUT database oid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._own_identity(OUT system_identifier bigint, OUT database oid) IS 'internal: the key of this database in acemq.identity';
CREATE FUNCTION acemq._parse_payload(bytes bytea, OUT payload jsonb, OUT problem text) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    detail text;
BEGIN
    payload := convert_from(bytes, 'UTF8')::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded OR out_of_memory OR feature_not_supported OR internal_error THEN
    GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
    problem := concat_ws(': ', SQLERRM, nullif(left(detail, 200), ''));
END $$;
ALTER FUNCTION acemq._parse_payload(bytes bytea, OUT payload jsonb, OUT problem text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._parse_payload(bytes bytea, OUT payload jsonb, OUT problem text) IS 'internal: UTF-8 as JSON, or why it is none';
CREATE FUNCTION acemq._patterns_overlap(a text[], b text[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    WITH RECURSIVE reached (i, j) AS (
        VALUES (1, 1)
        UNION
        SELECT next_i, next_j
        FROM reached, LATERAL (VALUES (i + 1, j, a[i] = '#' OR b[j] = '#'),
                                      (i, j + 1, a[i] = '#' OR b[j] = '#'),
                                      (i + 1, j + 1, a[i] = b[j] OR a[i] = '*' OR b[j] = '*')) AS step (next_i, next_j, fits)
        WHERE fits AND next_i <= cardinality(a) + 1 AND next_j <= cardinality(b) + 1)
    SELECT EXISTS (SELECT FROM reached WHERE i > cardinality(a) AND j > cardinality(b))
$$;
ALTER FUNCTION acemq._patterns_overlap(a text[], b text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._patterns_overlap(a text[], b text[]) IS 'internal: whether some routing key matches two topic patterns, given as words';
CREATE FUNCTION acemq._pipeline_add(route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT NULL::boolean, ordering_key text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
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
ALTER FUNCTION acemq._pipeline_add(route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._pipeline_add(route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text) IS 'internal: adds the first message of a run and returns the run id';
CREATE FUNCTION acemq._privilege_sets() RETURNS TABLE(access text, privilege text, member text, is_marker boolean)
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT access, privilege, member, member IS NOT DISTINCT FROM marker AS is_marker
    FROM (VALUES
        ('producer', 'EXECUTE', 'outbox_add', '{
            outbox_add, outbox_add_bytes, outbox_add_raw,
            outbox_trigger, outbox_cancel, outbox_sweep, schedule_at, schedule_in,
            slip_start, pipeline_start, saga_start, saga_id, saga_signal, saga_wait, saga_cancel, partition, partitioned_routing_key,
            accept, retry, postpone, reject, park, make_message, version}'::text[]),
        ('consumer', 'EXECUTE', 'consumer_create', '{
            consumer_create, consumer_define, consumer_alter, consumer_pause, consumer_resume, consumer_drop, consumer_seek,
            _consumer_manage, _consumer_stats, _consume_report, slip,
            saga_define, saga_drop, _saga_handle, _saga_begin_step, _saga_end_step,
            deploy_begin, deploy_end, _deploy_leftovers, _deploy_finish, _consumer_move,
            _consume_definitions, _consume_begin, _consume_end, _consume_without, _consume_answer, _consume_flush,
            _consume_schema, _consume_examine, _consume_copy, _consume_claim, _consume_field,
            _consume_open, _consume_outdated_at, _consume_custom_settings, _consume_quit_if_outdated, _consume_finish,
            _consume_met_migration, _consume_renew_reports, _consume_begin_single,
            dead_letter_retry, _dead_letter_retry, dead_letter_discard, _dead_letter_discard,
            former_consumer_drop, _former_consumer_drop,
            accept, retry, postpone, reject, park, make_message, version}'),
        ('consumer', 'SELECT', NULL, '{consumers, former_consumers, sagas, dead_letters}'),
        ('topology', 'EXECUTE', 'declare_exchange', '{
            declare_exchange, declare_queue, declare_stream, declare_pipeline,
            bind, unbind, bind_exchange, unbind_exchange, undeclare,
            deploy_begin, deploy_end, _deploy_leftovers, _deploy_finish,
            topology_wait, version}'),
        ('topology', 'SELECT', NULL, '{topology}'),
        ('requester', 'EXECUTE', 'request', '{request, request_bytes, version}'),
        ('stores', 'EXECUTE', 'idempotency_claim', '{
            idempotency_claim, idempotency_first_time, idempotency_confirm, idempotency_forget, idempotency_confirmed,
            schema_register, schema_latest, schema_by_id, schema_versions, schema_check,
            avro_encode, avro_decode, avro_bundle, encrypt, decrypt, key_id,
            claim_check_put, claim_check_get, claim_check_delete, claim_check_encode, claim_check_decode,
            claim_check_key, partition, partitioned_routing_key, version}'),
        ('operator', 'EXECUTE', 'relay_pause', '{
            relay_pause, relay_resume, worker_restart,
            outbox_cancel, outbox_sweep, outbox_release, outbox_release_all, outbox_discard, outbox_purge,
            outbox_claim, outbox_mark_published, outbox_mark_failed,
            _relay_claim, _relay_report, _relay_heartbeat, _relay_purge, _relay_declarations, _relay_declared, _relay_drops,
            _relay_holds, _relay_take_repeats,
            idempotency_purge, schema_import, schema_set_compatibility, claim_check_purge,
            consumer_pause, consumer_resume, _consumer_manage, _consumer_stats, _consume_report, queue_info, peek, replay, slip,
            dead_letter_retry, _dead_letter_retry, dead_letter_discard, _dead_letter_discard,
            discard, resend, find_message, _queue_depths, _relay_queues, _relay_queues_checked,
            saga_wait, saga_cancel, saga_retry, saga_purge, former_consumer_drop, _former_consumer_drop,
            doctor, diagram, definitions, _status, _metrics, version}'),
        ('operator', 'SELECT', NULL, '{
            queues, outbox_sent, dead_letters, former_consumers,
            outbox_pending, outbox_retired, status, metrics, consumers, topology, sagas}'),
        ('tester', 'EXECUTE', 'test_messages', '{
            test_messages, test_reset, test_drain, test_reply, _test_drain, _test_advance, _test_due, _test_take, _test_deliver,
            _test_read, _test_prepare, _test_hold, _test_admit, _test_execute, _test_run_as, _test_defer_again, _test_forward,
            _test_fail, _test_saga_failed, _test_remove, _test_saga_handle,
            accept, retry, postpone, reject, park, make_message, version}'),
        ('tables', 'INSERT, UPDATE, DELETE', 'idempotency', '{idempotency, schema_registry, schema_registry_seq}'),
        ('tables', 'SELECT', NULL, '{idempotency, schema_registry, schema_registry_seq}'),
        -- What pg_dump reads: the tables marked for it, or all of them where acemq is not an extension.
        ('backup', 'SELECT', 'identity', ARRAY(
            SELECT relname::text FROM pg_class c LEFT JOIN pg_extension ON extname = 'acemq'
            WHERE relnamespace = 'acemq'::regnamespace AND coalesce(c.oid = ANY (extconfig), relkind IN ('r', 'S')))),
        -- Granted and revoked together with all other sets.
        ('admin', 'EXECUTE', 'grant_access', '{grant_access, revoke_access}')
    ) AS sets (access, privilege, marker, members), unnest(members) member
$$;
ALTER FUNCTION acemq._privilege_sets() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._privilege_sets() IS 'internal: the members of each privilege set';
CREATE FUNCTION acemq._property_text(properties jsonb, name text) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF jsonb_typeof(properties -> name) IN ('object', 'array', 'boolean') THEN
        PERFORM acemq._refuse('22023', 'properties', format('must have a string or a number in "%s"', name),
                              'Pass structured values in argument "headers".');
    END IF;
    RETURN CASE jsonb_typeof(properties -> name) WHEN 'number' THEN trim_scale((properties -> name)::numeric)::text
                ELSE properties ->> name END;
END $$;
ALTER FUNCTION acemq._property_text(properties jsonb, name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._property_text(properties jsonb, name text) IS 'internal: one property as text';
CREATE FUNCTION acemq._purge_dead_letters(retention interval, place jsonb) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
DECLARE
    start constant timestamptz := coalesce(place ->> 'from', '-infinity');
    ids bigint[];
    last timestamptz;
BEGIN
    SELECT array_agg(id), max(failed_at) INTO ids, last
    FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
          FROM (SELECT id, failed_at, pg_column_size(body) + coalesce(pg_column_size(claimed_body), 0) AS size FROM acemq.dead_letter
                WHERE failed_at BETWEEN start AND now() - retention ORDER BY failed_at LIMIT 500 FOR UPDATE SKIP LOCKED) expired) batch
    WHERE bytes_before < 8000000;
    IF ids IS NOT NULL THEN
        DELETE FROM acemq.dead_letter WHERE id = ANY (ids);
        IF FOUND THEN
            RETURN jsonb_build_object('from', last);
        END IF;
    END IF;
    RETURN acemq._purge_pause('0');
END $$;
ALTER FUNCTION acemq._purge_dead_letters(retention interval, place jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._purge_dead_letters(retention interval, place jsonb) IS 'internal: deletes a batch of old dead letters';
CREATE FUNCTION acemq._purge_expired(INOUT places jsonb, OUT more boolean) RETURNS record
    LANGUAGE plpgsql
    SET lock_timeout TO '5ms'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    kind text;
    retention interval;
    place jsonb;
BEGIN
    more := false;
    FOR kind, retention IN SELECT * FROM acemq._retentions() r WHERE r.retention IS NOT NULL LOOP
        -- A copy may be half restored, and may share the directory of payloads with the original.
        EXIT WHEN (acemq._fence()).fenced;
        place := CASE WHEN places -> kind -> 'retention' = to_jsonb(retention) THEN places -> kind ELSE '{}' END;
        CONTINUE WHEN (place ->> 'resume_at')::timestamptz > now();
        place := place - 'resume_at';
        BEGIN
            SET CONSTRAINTS ALL IMMEDIATE;
            place := CASE kind WHEN 'saga' THEN acemq._purge_runs(retention, place)
                               WHEN 'dead_letter' THEN acemq._purge_dead_letters(retention, place)
                               ELSE acemq._purge_payloads(retention, place) END;
        EXCEPTION
            WHEN lock_not_available THEN
                place := acemq._purge_pause('0');
            WHEN OTHERS THEN
                RAISE WARNING 'acemq: could not delete the rows that acemq.%_retention has expired: %', kind, SQLERRM
                    USING HINT = 'Look for a foreign key, trigger or policy on the table.  The purge is tried again in a minute.';
                place := acemq._purge_pause('1 min');
        END;
        more := more OR NOT jsonb_exists(place, 'resume_at');
        places := coalesce(places, '{}') || jsonb_build_object(kind, place || jsonb_build_object('retention', retention));
    END LOOP;
END $$;
ALTER FUNCTION acemq._purge_expired(INOUT places jsonb, OUT more boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._purge_expired(INOUT places jsonb, OUT more boolean) IS 'internal: deletes a batch of each kind of row that has a retention';
CREATE FUNCTION acemq._purge_pause(pause interval) RETURNS jsonb
    LANGUAGE sql
    AS $$
    SELECT jsonb_build_object('resume_at', clock_timestamp() + pause)
$$;
ALTER FUNCTION acemq._purge_pause(pause interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._purge_pause(pause interval) IS 'internal: the position of a purge that has ended and begins again after a pause';
CREATE FUNCTION acemq._purge_payloads(retention interval, place jsonb) RETURNS jsonb
    LANGUAGE plpgsql
    SET row_security TO 'off'
    AS $_$
DECLARE
    batch constant integer := 1000;
    cutoff constant timestamptz := coalesce((place ->> 'cutoff')::timestamptz, now() - retention);
    spared text[] := coalesce(place ->> 'spared', '{}');
    is_first constant boolean := NOT jsonb_exists(place, 'behind');
    is_behind constant boolean := NOT place @> '{"behind": false}';
    expired text[];
    last timestamptz;
    needed text[];
    messages record;
    rows_read bigint := coalesce((place -> 'read')::bigint, 0);
BEGIN
    IF NOT acemq._has_old_payloads(retention) THEN
        RETURN acemq._purge_pause('0');
    END IF;
    IF NOT jsonb_exists(place, 'id') THEN
        needed := ARRAY(SELECT claim FROM acemq.dead_letter WHERE claim > coalesce(place ->> 'claim', '') ORDER BY claim LIMIT batch);
        spared := spared || acemq._keep_payloads(needed, retention, cutoff);
        rows_read := rows_read + cardinality(needed);
        IF cardinality(needed) = batch THEN
            RETURN jsonb_build_object('cutoff', cutoff, 'spared', spared::text, 'read', rows_read, 'claim', needed[batch]);
        END IF;
    END IF;
    -- The messages are read after the payloads are locked, so that one that was added meanwhile keeps its payload.
    -- They have also been read before, because a relay that sends one meanwhile passes over its locked payload.
    IF NOT is_behind THEN
        SELECT * INTO expired, last FROM acemq._expired_payloads(coalesce(place ->> 'from', '-infinity')::timestamptz, cutoff, spared);
    END IF;
    needed := ARRAY(SELECT claim FROM acemq.dead_letter WHERE claim = ANY (expired));
    SELECT * INTO messages FROM acemq._on_outbox($q$
        SELECT count(*), max(id::bigint), array_agg(encode(substr(body, 4), 'escape')) FILTER (WHERE CASE
                   WHEN published_at IS NULL AND octet_length(body) <= 131 THEN substr(body, 1, 3) = decode('ac0101', 'hex') END)
        FROM (SELECT id, published_at, body FROM acemq.outbox
              WHERE id > coalesce(($1 ->> 'after')::bigint, -9223372036854775807) ORDER BY id LIMIT ($1 -> 'batch')::bigint) o
        $q$, jsonb_build_object('after', place -> 'id', 'batch', batch)) AS r (count bigint, last_id bigint, keys text[]);
    needed := needed || messages.keys;
    spared := ARRAY(SELECT DISTINCT unnest(spared || acemq._keep_payloads(needed, retention, cutoff)));
    -- An outbox that fits into one batch is read from its start each time.  That also finds the rows that commit late.
    place := place || jsonb_build_object('cutoff', cutoff, 'spared', spared::text, 'read', rows_read + messages.count,
        'behind', messages.count = batch,
        'id', CASE WHEN messages.count = batch OR place ->> 'id' IS NOT NULL THEN coalesce(to_jsonb(messages.last_id), place -> 'id') END);
    IF is_first AND messages.count < batch THEN
        RETURN acemq._purge_payloads(retention, place);
    ELSIF is_behind OR messages.count = batch THEN
        RETURN place;
    ELSIF expired IS NULL THEN
        -- The next pass reads the same rows again, so the pause grows with them.
        RETURN acemq._purge_pause((rows_read + messages.count) * interval '100 us');
    END IF;
    IF acemq._delete_payloads(ARRAY(SELECT unnest(expired) EXCEPT SELECT unnest(needed))) THEN
        RETURN place || jsonb_build_object('read', rows_read, 'from', last);
    END IF;
    RETURN acemq._purge_pause('0');
END $_$;
ALTER FUNCTION acemq._purge_payloads(retention interval, place jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._purge_payloads(retention interval, place jsonb) IS 'internal: looks at a batch of messages, and deletes a batch of payloads that none needs';
CREATE FUNCTION acemq._purge_runs(retention interval, place jsonb) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
DECLARE
    start constant timestamptz := coalesce(place ->> 'from', '-infinity');
    ids uuid[];
    last timestamptz;
BEGIN
    SELECT array_agg(id), max(finished_at) INTO ids, last
    FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
          FROM (SELECT id, finished_at, pg_column_size(data) AS size FROM acemq.saga_run
                WHERE finished_at BETWEEN start AND now() - retention AND state <> 'unresolved'
                ORDER BY finished_at LIMIT 500 FOR UPDATE SKIP LOCKED) expired) batch
    WHERE bytes_before < 8000000;
    IF ids IS NOT NULL THEN
        DELETE FROM acemq.saga_run WHERE id = ANY (ids);
        IF FOUND THEN
            RETURN jsonb_build_object('from', last);
        END IF;
    END IF;
    RETURN acemq._purge_pause('0');
END $$;
ALTER FUNCTION acemq._purge_runs(retention interval, place jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._purge_runs(retention interval, place jsonb) IS 'internal: deletes a batch of finished saga runs';
CREATE FUNCTION acemq._queue_depths() RETURNS TABLE(name text, messages bigint, consumers integer, checked_at timestamp with time zone, stalled boolean)
    LANGUAGE plpgsql SECURITY DEFINER ROWS 20
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY SELECT convert_from(decode(q.name, 'hex'), 'UTF8'), q.messages, q.consumers, to_timestamp(unix_us / 1e6), q.stalled
    FROM jsonb_to_recordset(acemq._queue_report())
         AS q (name text, messages bigint, consumers integer, unix_us bigint, stalled boolean);
END $$;
ALTER FUNCTION acemq._queue_depths() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._queue_depths() IS 'internal: what the broker last said about each queue';
CREATE FUNCTION acemq._queue_metrics() RETURNS TABLE(name text, labels jsonb, value double precision)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT 'acemq.queue.messages', jsonb_build_object('queue', name), messages::float8 FROM acemq._recent_queue_depths()
    UNION ALL
    -- The broker does not say why a message is in a responder's dead-letter queue, so all count as refused requests.
    SELECT 'acemq.queue.refused.messages', jsonb_build_object('queue', name), messages FROM acemq._recent_queue_depths()
    WHERE name IN (SELECT queue || '.dlq'
                   FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS (queue text, mode text, dead_letters text)
                   GROUP BY queue HAVING bool_and(mode = 'serve' AND dead_letters = 'queue'))
$$;
ALTER FUNCTION acemq._queue_metrics() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._queue_metrics() IS 'internal: the metrics of the queues';
CREATE FUNCTION acemq._queue_report() RETURNS jsonb
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT report FROM acemq.queue_report
$$;
ALTER FUNCTION acemq._queue_report() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._queue_report() IS 'internal: the last report on the depths of the queues';
CREATE FUNCTION acemq._read_counters() RETURNS jsonb
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT jsonb_build_object(
        'consumers', ARRAY(SELECT acemq._consumer_reports()),
        'handlers', (SELECT coalesce(sum(handlers), 0) FROM (SELECT max(handlers) AS handlers FROM acemq._live_reports GROUP BY process) p))
$$;
ALTER FUNCTION acemq._read_counters() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._read_counters() IS 'internal: the counters of the consumers';
CREATE FUNCTION acemq._read_relay() RETURNS jsonb
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN (SELECT jsonb_strip_nulls(coalesce(r.status, '{}') || acemq._relay_counters() || acemq._backlog() || to_jsonb(f)
               || to_jsonb(p) || jsonb_build_object('relay', r.name, 'since', r.since, 'relay_state', r.status -> 'state',
                      'last_error', coalesce(problem, r.status ->> 'last_error'),
                      'last_error_at', CASE WHEN problem IS NULL THEN r.last_error_at ELSE clock_timestamp() END,
                      'state', CASE WHEN fenced THEN 'fenced' WHEN paused THEN 'paused' WHEN r.name IS NULL THEN 'starting'
                                    WHEN obstacle IS NOT NULL THEN 'blocked' ELSE r.status ->> 'state' END))
            FROM acemq._best_relay() r, acemq._fence() f, acemq._relay_problems() p, coalesce(silent, obstacle, unconfirmed) problem);
END $$;
ALTER FUNCTION acemq._read_relay() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._read_relay() IS 'internal: state, counters and error texts of the relay and the scheduler';
CREATE FUNCTION acemq._read_setup() RETURNS jsonb
    LANGUAGE sql
    AS $$ SELECT jsonb '{}' $$;
ALTER FUNCTION acemq._read_setup() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._read_setup() IS 'internal: nothing, because there is no library to describe';
CREATE FUNCTION acemq._readdress(old_queue text, new_queue text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    addressed constant text := $q$ exchange = '' AND routing_key = $1 ->> 0 AND published_at IS NULL $q$;
    ids bigint[];
BEGIN
    PERFORM FROM acemq._on_outbox(format('SELECT true FROM acemq.outbox WHERE %s LIMIT 1', addressed), jsonb_build_array(old_queue))
                 AS r (waits boolean);
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    SELECT acemq._outbox_not_fetched(array_agg(id)) INTO ids FROM acemq._on_outbox(format($q$
        SELECT id::bigint FROM acemq.outbox WHERE %s AND (leased_until > clock_timestamp()) IS NOT TRUE
        ORDER BY id LIMIT 10000 FOR NO KEY UPDATE SKIP LOCKED
        $q$, addressed), jsonb_build_array(old_queue)) AS r (id bigint);
    SELECT array_agg(id) INTO ids FROM acemq._on_outbox($q$
        UPDATE acemq.outbox SET routing_key = $1 ->> 0, type = coalesce(type, CASE WHEN properties IS NULL THEN routing_key END)
        WHERE id = ANY (($1 ->> 1)::bigint[]) RETURNING id::bigint
        $q$, jsonb_build_array(new_queue, ids::text)) AS r (id bigint);
    PERFORM acemq._outbox_note(ids, 0, 0, true);
    RETURN true;
END
$_$;
ALTER FUNCTION acemq._readdress(old_queue text, new_queue text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._readdress(old_queue text, new_queue text) IS 'internal: readdresses the outbox rows for a queue to another; false if there were none';
CREATE TABLE acemq.declaration (
    kind text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    definition jsonb NOT NULL,
    revision uuid DEFAULT gen_random_uuid() NOT NULL,
    changed_in xid8 DEFAULT pg_current_xact_id(),
    deploy text COLLATE pg_catalog."C"
);
ALTER TABLE acemq.declaration OWNER TO plain_owner;
COMMENT ON TABLE acemq.declaration IS 'exchanges, queues and bindings that the worker declares in the broker';
COMMENT ON COLUMN acemq.declaration.kind IS 'exchange, queue or binding';
COMMENT ON COLUMN acemq.declaration.name IS 'name in the broker; for a binding, derived from its definition';
COMMENT ON COLUMN acemq.declaration.definition IS 'the declared values';
COMMENT ON COLUMN acemq.declaration.revision IS 'changes with the definition';
COMMENT ON COLUMN acemq.declaration.changed_in IS 'the transaction that last changed the definition';
COMMENT ON COLUMN acemq.declaration.deploy IS 'the deploy that last named it; null: none';
CREATE FUNCTION acemq._rebind(binding acemq.declaration, queue text, meant_for text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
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
ALTER FUNCTION acemq._rebind(binding acemq.declaration, queue text, meant_for text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._rebind(binding acemq.declaration, queue text, meant_for text) IS 'internal: replaces a binding by the same one for another queue';
CREATE FUNCTION acemq._recent_queue_depths() RETURNS TABLE(name text, messages bigint, stalled boolean)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT name, messages, stalled FROM acemq._queue_depths() WHERE checked_at > clock_timestamp() - interval '1 minute'
$$;
ALTER FUNCTION acemq._recent_queue_depths() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._recent_queue_depths() IS 'internal: the counts that are recent enough for metrics and doctor';
CREATE FUNCTION acemq._record_answers(revisions uuid[], errors text[]) RETURNS void
    LANGUAGE sql
    AS $$
    -- If a relay has sent the opposite of what is declared by now, a new revision makes that pending again.
    WITH answered AS (
        DELETE FROM acemq.binding_request
        WHERE (revision, requested_at) IN (
                  SELECT revision, max(requested_at) FROM acemq.binding_request
                  WHERE revision IN (SELECT unnest(revisions)) GROUP BY revision)
           OR requested_at < now() - interval '1 hour'
        RETURNING name, bound)
    UPDATE acemq.declaration SET revision = DEFAULT WHERE revision = ANY (ARRAY(
        SELECT revision FROM acemq.declaration d JOIN answered USING (name)
        WHERE kind = 'binding' AND definition -> 'bound' <> to_jsonb(bound) FOR UPDATE OF d SKIP LOCKED));
    INSERT INTO acemq.declaration_result (revision, error)
    SELECT * FROM acemq._declaration_errors(revisions, errors) EXCEPT SELECT revision, error FROM acemq.declaration_result
    ON CONFLICT (revision) DO UPDATE SET error = excluded.error;
    DELETE FROM acemq.declaration_repeat WHERE id IN (SELECT unnest(revisions));
    -- An unbind stays, and is repeated every minute, while a relay may still send the bind or has died over it.
    -- One that the relay has spared (core/topology/unused.c) is never repeated.
    DELETE FROM acemq.declaration WHERE revision = ANY (ARRAY(
        SELECT revision FROM acemq.declaration d JOIN acemq.declaration_result USING (revision)
        WHERE definition @> '{"bound": false}'
          AND (error IS NULL AND name NOT IN (SELECT name FROM acemq.binding_request WHERE bound) OR error = 'the queue has a consumer')
        FOR UPDATE OF d SKIP LOCKED));
    DELETE FROM acemq.declaration_result WHERE revision NOT IN (SELECT revision FROM acemq.declaration);
    SELECT acemq._update_held_unbinds();
$$;
ALTER FUNCTION acemq._record_answers(revisions uuid[], errors text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._record_answers(revisions uuid[], errors text[]) IS 'internal: records the broker''s answers to those requests; an empty error is none';
CREATE FUNCTION acemq._redeemed(body bytea) RETURNS bytea
    LANGUAGE sql
    AS $$
    SELECT coalesce((SELECT payload FROM acemq.claim_check WHERE key = acemq._framed_key(body)), body)
$$;
ALTER FUNCTION acemq._redeemed(body bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._redeemed(body bytea) IS 'internal: the payload that a body refers to, else the body';
CREATE FUNCTION acemq._refuse(state text, argument text, problem text, hint text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    RAISE USING ERRCODE = state, MESSAGE = format('argument "%s" %s', argument, problem), HINT = hint;
END $$;
ALTER FUNCTION acemq._refuse(state text, argument text, problem text, hint text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._refuse(state text, argument text, problem text, hint text) IS 'internal: raises an error about an argument';
CREATE FUNCTION acemq._refuse_if_relaying(function_name text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF EXISTS (TABLE acemq.relays) AND NOT (acemq._fence()).fenced THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = format('acemq.%s() cannot be used in a database that relays', function_name),
                  HINT = 'For a test database, stop acemq-relay and run DELETE FROM acemq.relays.';
    END IF;
END $$;
ALTER FUNCTION acemq._refuse_if_relaying(function_name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._refuse_if_relaying(function_name text) IS 'internal: raises an error if acemq-relay has served this database';
CREATE FUNCTION acemq._refuse_if_warned(deploy text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    warnings constant text := substring(current_setting('acemq_deploy.warnings', true) FROM E'\n.*');
BEGIN
    IF acemq._deploy_is_strict() AND warnings IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('deploy "%s" has warnings, and acemq.deploy_strict is on:%s', deploy, warnings),
            DETAIL = 'The deploy has changed nothing.',
            HINT = 'Do what the warnings say, and run the file again.  To accept them for one run, put '
                   'SET LOCAL acemq.deploy_strict = off just before acemq.deploy_end().';
    END IF;
END
$$;
ALTER FUNCTION acemq._refuse_if_warned(deploy text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._refuse_if_warned(deploy text) IS 'internal: fails a deploy that has warned, if acemq.deploy_strict is on';
CREATE FUNCTION acemq._refused_declarations() RETURNS TABLE(count bigint, example text)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT * FROM acemq._find($q$
        SELECT format('%s %L: %s', kind, name, error)
        FROM acemq.declaration JOIN acemq.declaration_result USING (revision) WHERE error IS NOT NULL
        $q$, VARIADIC ARRAY['declaration', 'declaration_result'])
$_$;
ALTER FUNCTION acemq._refused_declarations() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._refused_declarations() IS 'internal: counts the declarations that the broker refused';
CREATE FUNCTION acemq._relay_check_allowed() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ BEGIN END $$;
ALTER FUNCTION acemq._relay_check_allowed() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_check_allowed() IS 'internal: raises an error unless acemq-relay may serve this database';
CREATE FUNCTION acemq._relay_claim(relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb) RETURNS TABLE(id bigint, lane text, is_strict boolean, doubted boolean, leased_before boolean, now timestamp with time zone, created_at timestamp with time zone, due_at timestamp with time zone, ladder_due_at timestamp with time zone, message_id text, exchange text, routing_key text, content_type text, type text, version integer, correlation_id text, causation_id text, origin text, reply_to text, priority smallint, expiration text, persistent boolean, mandatory boolean, headers jsonb, properties bytea, body bytea)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
    at constant timestamptz := clock_timestamp();
    start constant bigint := CASE WHEN bookmark ->> 'epoch' = acemq._outbox_epoch() THEN bookmark ->> 'start' END;
    held jsonb;
    wanted integer := CASE WHEN max_bytes > 0 THEN batch ELSE 0 END;
    locked_lanes text[];
    bytes bigint;
    ids bigint[];
    old_leases timestamptz[];
    places jsonb; -- the position of each id in those two arrays
    due record;
BEGIN
    PERFORM acemq._relay_check_allowed();
    IF (SELECT fenced OR paused FROM acemq._fence()) THEN
        RETURN;
    END IF;
    -- It waits, so that a claim that stays open is an error, which the relay reports, and not an empty outbox.
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    PERFORM acemq._begin_claim();
    -- The relay has to see the warning of a commit that gave up waiting for a standby.
    SET LOCAL client_min_messages = warning;
    -- One that vanishes before the commit must not keep the lock.
    SET LOCAL tcp_user_timeout = '30s';
    SET LOCAL tcp_keepalives_idle = '10s';
    SELECT jsonb_object_agg(acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key), true) INTO held
    FROM (SELECT * FROM acemq.outbox WHERE next_attempt_at > at
          UNION ALL SELECT * FROM acemq.outbox WHERE id = ANY (stalled)) holders;
    -- Somebody's row lock holds that row and the rest of its ordering key.  If such rows leave the batch short, look
    -- at four times as many, without the keys whose first row is locked.
    <<widen>>
    LOOP
        ids := NULL;
        old_leases := NULL;
        locked_lanes := '{}';
        bytes := 0;
        FOR due IN
            SELECT *, ordering_key IS NOT NULL AND bool_or(locked) OVER of_key AS key_locked, first_value(n) OVER of_key AS first_n
            FROM (SELECT *, row_number() OVER () AS n, leased_until > at AND leased_by IS DISTINCT FROM relay AS of_another,
                         CASE WHEN NOT maybe_locked OR leased_until > at AND leased_by IS DISTINCT FROM relay THEN false
                              ELSE NOT EXISTS (SELECT FROM acemq.outbox WHERE id = d.id FOR UPDATE SKIP LOCKED) END AS locked
                  FROM acemq._due_rows(at, wanted, holding, held, start) d) probed
            WINDOW of_key AS (PARTITION BY ordering_key COLLATE "C" ORDER BY n) ORDER BY n
        LOOP
            EXIT widen WHEN due.of_another;
            IF due.key_locked AND due.n = due.first_n THEN
                locked_lanes := array_append(locked_lanes, acemq._lane(due.ordering_key, NULL, NULL, NULL));
            END IF;
            CONTINUE WHEN due.locked OR due.key_locked;
            ids := array_append(ids, due.id);
            old_leases := array_append(old_leases, due.leased_until);
            bytes := bytes + due.size;
            EXIT widen WHEN cardinality(ids) >= batch OR bytes >= max_bytes;
        END LOOP;
        EXIT WHEN NOT FOUND;
        EXIT WHEN due.n < wanted;
        wanted := 4 * wanted;
        held := coalesce(held, '{}') || jsonb_object(locked_lanes, locked_lanes);
    END LOOP;
    -- After the rows, so that it sees what was committed with them.
    IF EXISTS (SELECT FROM acemq.declaration WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result)) THEN
        RETURN NEXT;
    ELSIF ids IS NOT NULL THEN
        SELECT jsonb_object_agg(id, place) INTO places FROM unnest(ids) WITH ORDINALITY AS c (id, place);
        RETURN QUERY
        WITH leased AS (
            UPDATE acemq.outbox o SET leased_by = relay, leased_until = (SELECT clock_timestamp() + lease)
            WHERE o.id = ANY (ids) AND coalesce(retired_at, published_at) IS NULL
            RETURNING o.*, (places -> o.id::text)::integer AS place)
        SELECT id, acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key), ordering_key IS NOT NULL,
               next_attempt_at IS NOT NULL OR attempts > 0, old_leases[place] IS NOT NULL, at, created_at,
               greatest(created_at, not_before), ladder_due_at, message_id, exchange, routing_key, content_type, type, version,
               correlation_id, causation_id, origin, reply_to, priority, expiration::text, persistent, mandatory,
               CASE WHEN reply_to <> '' AND jsonb_typeof(headers) = 'object' THEN headers - 'acemq-reply-to' ELSE headers END,
               properties, body
        FROM leased ORDER BY place;
    END IF;
END $$;
ALTER FUNCTION acemq._relay_claim(relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_claim(relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb) IS 'internal: leases a batch of messages to acemq-relay';
CREATE FUNCTION acemq._relay_counters() RETURNS jsonb
    LANGUAGE sql
    AS $$
    SELECT coalesce(jsonb_object_agg(name, total), '{}')
    FROM (SELECT name, sum(value) AS total
          FROM (TABLE acemq.relay_totals UNION ALL SELECT key, value::bigint FROM acemq.relays, jsonb_each_text(counters)) c
          GROUP BY name) totals
$$;
ALTER FUNCTION acemq._relay_counters() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_counters() IS 'internal: the sums of all relays'' counters';
CREATE FUNCTION acemq._relay_declarations(also_applied boolean) RETURNS TABLE(revision text, method text, name text, source text, routing_key text, arguments jsonb, to_exchange boolean)
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $_$
    SELECT acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    SELECT acemq._update_held_unbinds();
    WITH request AS (
        SELECT * FROM acemq._declaration_requests(also_applied, ARRAY(
            SELECT DISTINCT routing_key FROM acemq.outbox
            WHERE also_applied AND properties IS NOT NULL AND mandatory IS NOT TRUE AND retired_at IS NULL AND published_at IS NULL
              AND exchange = '' AND routing_key ~ '[.](dlq|parked)$' AND last_error LIKE '%NO_ROUTE%'))),
    noted AS (
        INSERT INTO acemq.binding_request (revision, name, bound)
        SELECT revision, name, definition @> '{"bound": true}' FROM acemq.declaration
        WHERE kind = 'binding' AND (revision::text IN (SELECT revision FROM request)) IS TRUE)
    SELECT * FROM request
$_$;
ALTER FUNCTION acemq._relay_declarations(also_applied boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_declarations(also_applied boolean) IS 'internal: the requests to the broker that declarations stand for, in order';
CREATE FUNCTION acemq._relay_declared(revisions uuid[], errors text[]) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    SET jit TO 'off'
    AS $$
    SELECT acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    -- acemq-relay 0.4.0 does not know that the .dlq of a queue may be of any type.
    SELECT acemq._record_answers(revisions, ARRAY(
        SELECT CASE WHEN strpos(error, format('''x-queue-type'' for queue ''%s.dlq''', name)) > 0 THEN '' ELSE error END
        FROM unnest(revisions, errors) WITH ORDINALITY AS a (revision, error, n) LEFT JOIN acemq.declaration USING (revision)
        ORDER BY n));
$$;
ALTER FUNCTION acemq._relay_declared(revisions uuid[], errors text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_declared(revisions uuid[], errors text[]) IS 'internal: records the broker''s answers to those requests; an empty error is none';
CREATE FUNCTION acemq._relay_drops(exchange text) RETURNS boolean
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    AS $$
    SELECT definition ->> 'unroutable' = 'drop' FROM acemq.declaration WHERE kind = 'exchange' AND name = exchange
$$;
ALTER FUNCTION acemq._relay_drops(exchange text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_drops(exchange text) IS 'internal: whether an exchange was declared to drop unroutable messages';
CREATE FUNCTION acemq._relay_heartbeat(program_version text, relay text, lease interval, holding bigint[], status text[], counters text[], OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    AS $$
DECLARE
    installed constant text := substring(acemq.version() FROM 'SQL ([^ ]+)');
BEGIN
    IF (string_to_array(installed, '.'))[1 : 2]::integer[] < (string_to_array(program_version, '.'))[1 : 2]::integer[] THEN
        RAISE object_not_in_prerequisite_state USING HINT = 'Upgrade the schema.',
            MESSAGE = format('acemq-relay %s does not fit schema version %s', program_version, installed);
    END IF;
    PERFORM acemq._relay_check_allowed();
    -- What fails here fails in claims or reports too.  The relay says so in its status, which has to be recorded.
    BEGIN
        bookmark := acemq._advance_bookmark(bookmark::jsonb) || jsonb_build_object('renewed',
            CASE WHEN cardinality(holding) > 0 THEN acemq._renew_leases(relay, lease, holding) END);
        BEGIN
            bookmark := bookmark::jsonb || jsonb_build_object('stall', CASE WHEN status IS NOT NULL THEN acemq._note_progress() END);
        EXCEPTION WHEN OTHERS THEN
            bookmark := bookmark::jsonb - 'stall'; -- the leases stay renewed
        END;
    EXCEPTION WHEN OTHERS THEN
        bookmark := coalesce(bookmark::jsonb, '{}') - 'renewed' - 'stall';
    END;
    BEGIN
        PERFORM acemq._relay_record(relay, jsonb_object(status), jsonb_object(counters)) WHERE status IS NOT NULL;
    EXCEPTION WHEN lock_not_available THEN
        NULL; -- sending matters more
    END;
    SELECT f.*, own.database INTO fenced, paused, database FROM acemq._fence() f, acemq._own_identity() own;
END $$;
ALTER FUNCTION acemq._relay_heartbeat(program_version text, relay text, lease interval, holding bigint[], status text[], counters text[], OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_heartbeat(program_version text, relay text, lease interval, holding bigint[], status text[], counters text[], OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text) IS 'internal: checks the version of acemq-relay, renews its leases and records its state';
CREATE FUNCTION acemq._relay_holds(known text) RETURNS TABLE(version text, revision text, name text, exchange text, pattern text, is_topic boolean, since timestamp with time zone)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._holds(known);
END $$;
ALTER FUNCTION acemq._relay_holds(known text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_holds(known text) IS 'internal: the routes on which messages have to wait';
CREATE FUNCTION acemq._relay_is_unwanted(facts jsonb) RETURNS boolean
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT facts @> '{"settings_of_worker": true, "relay_on": false, "relay_differs": false}'
        AND NOT acemq._backlog_is_old(facts)
$$;
ALTER FUNCTION acemq._relay_is_unwanted(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_is_unwanted(facts jsonb) IS 'internal: whether acemq.relay is off everywhere and no message suffers from it';
CREATE FUNCTION acemq._relay_metrics(relay jsonb) RETURNS TABLE(name text, labels jsonb, value double precision)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT 'acemq.relay.in.state', jsonb_build_object('state', state), (state = $1 ->> 'state')::int::float8
    FROM unnest('{starting, relaying, idle, disconnected, blocked, paused, fenced, needs restart}'::text[]) state
    UNION ALL
    SELECT 'acemq.scheduler.in.state', jsonb_build_object('state', state),
           (state = coalesce($1 ->> 'scheduler', 'off'))::int
    FROM unnest('{off, disconnected, not consuming, consuming, blocked}'::text[]) state
    UNION ALL
    SELECT name, '{}', ($1 ->> key)::float8
    FROM (VALUES ('acemq.outbox.added.total', 'added'),
                 ('acemq.outbox.returned.total', 'returned'),
                 ('acemq.outbox.dropped.total', 'dropped'),
                 ('acemq.outbox.nacked.total', 'nacked'),
                 ('acemq.outbox.resent.total', 'resent'),
                 ('acemq.outbox.overtaken.total', 'overtaken'),
                 ('acemq.outbox.purged.total', 'outbox_purged'),
                 ('acemq.outbox.pending', 'pending'),
                 ('acemq.outbox.retired', 'retired'),
                 ('acemq.outbox.in.flight', 'in_flight'),
                 ('acemq.outbox.lag.p50', 'lag_p50'),
                 ('acemq.outbox.lag.p95', 'lag_p95'),
                 ('acemq.outbox.lag.p99', 'lag_p99'),
                 ('acemq.relay.reconnects.total', 'reconnects'),
                 ('acemq.relay.skipped.turns.total', 'skipped_turns'),
                 ('acemq.schedule.scheduled.total', 'ladder_scheduled'),
                 ('acemq.schedule.delivered.total', 'ladder_delivered'),
                 ('acemq.schedule.hops.total', 'ladder_hops'),
                 ('acemq.schedule.malformed.total', 'ladder_malformed'),
                 ('acemq.schedule.ladder.problems', 'ladder_problems'),
                 ('acemq.idempotency.purged.total', 'claims_purged'),
                 ('acemq.spans.exported.total', 'spans_exported'),
                 ('acemq.spans.dropped.total', 'spans_dropped'),
                 ('acemq.handler.processes', 'handlers')) AS numbers (name, key)
    WHERE $1 ->> key IS NOT NULL
    UNION ALL
    SELECT name, '{}', greatest(extract(epoch FROM clock_timestamp() - ($1 ->> key)::timestamptz), 0)
    FROM (VALUES ('acemq.outbox.oldest.age', 'oldest'),
                 ('acemq.outbox.lag', 'oldest'),
                 ('acemq.outbox.held.age', 'held_since')) AS ages (name, key)
    WHERE jsonb_exists($1, 'pending')
    UNION ALL
    SELECT name, '{}', value
    FROM (VALUES ('acemq.relay.connected', ($1 ->> 'state' IN ('relaying', 'idle', 'blocked'))::int),
                 ('acemq.outbox.pending.approximate', ($1 ->> 'pending_approximate')::boolean::int),
                 ('acemq.relay.blocked.seconds.total', ($1 ->> 'blocked_us')::float8 / 1e6)) AS derived (name, value)
    WHERE jsonb_exists($1, 'pending') AND value IS NOT NULL
$_$;
ALTER FUNCTION acemq._relay_metrics(relay jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_metrics(relay jsonb) IS 'internal: the metrics in the result of _read_relay()';
CREATE FUNCTION acemq._relay_name(relay text) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF relay IS NULL THEN
        RETURN acemq._session_name();
    ELSIF btrim(relay, E' \t\r\n') = '' THEN
        PERFORM acemq._require_text('relay', '');
    END IF;
    RETURN relay;
END $$;
ALTER FUNCTION acemq._relay_name(relay text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_name(relay text) IS 'internal: the checked name of a relay, or its default';
CREATE FUNCTION acemq._relay_problems(OUT silent text, OUT obstacle text, OUT unconfirmed text) RETURNS record
    LANGUAGE plpgsql
    SET lock_timeout TO '100ms'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    at constant timestamptz := clock_timestamp();
    lately constant timestamptz := at - interval '9 s';
BEGIN
    SELECT CASE WHEN max(seen_at) < lately THEN 'no relay has reported since ' || max(seen_at) END INTO silent FROM acemq.relays;
    SELECT min(status ->> 'obstacle'), min('the broker has not confirmed message "' || (status ->> 'unconfirmed') || '"')
    INTO obstacle, unconfirmed FROM acemq.relays WHERE seen_at >= lately AND status ->> 'state' <> 'stopped';
    IF obstacle IS NOT NULL THEN
        SELECT concat_ws('; ', obstacle, string_agg(
                   format('%s holds %s on %s', coalesce('process ' || pid, 'a prepared transaction'), mode, relation::regclass), '; '))
        INTO obstacle FROM pg_locks JOIN pg_class c ON c.oid = relation
        WHERE granted AND database = (acemq._own_identity()).database AND relnamespace = 'acemq'::regnamespace AND relkind <> 'i'
          AND (mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock') OR relname = '_claim_lock');
        IF obstacle ~ '^messages wait for declarations($|[:;])' AND EXISTS (
               SELECT FROM acemq._held_unbinds() JOIN acemq.declaration USING (revision) JOIN acemq.binding_request r USING (name)
               WHERE reason IS NULL AND r.bound) THEN
            obstacle := 'messages wait for an unbind, because another relay may still send the bind';
        END IF;
    ELSIF silent IS NULL THEN
        SELECT format('relay %s has not reported since %s, and its lease lasts until %s', name, seen_at, leased_until) INTO obstacle
        FROM acemq._due_rows(at, 1, '{}', NULL) JOIN acemq.relays ON name = leased_by WHERE seen_at < lately AND leased_until > at;
    END IF;
EXCEPTION WHEN lock_not_available THEN
    NULL;
END $_$;
ALTER FUNCTION acemq._relay_problems(OUT silent text, OUT obstacle text, OUT unconfirmed text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_problems(OUT silent text, OUT obstacle text, OUT unconfirmed text) IS 'internal: why messages are not being sent although a relay seems to be connected';
CREATE FUNCTION acemq._relay_purge() RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    AS $$
DECLARE
    batch constant integer := 1000;
    claims bigint;
    messages bigint;
    expired record;
BEGIN
    PERFORM acemq._relay_check_allowed();
    DELETE FROM acemq.idempotency WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.idempotency WHERE expires_at <= now() ORDER BY expires_at LIMIT batch FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS claims = ROW_COUNT;
    DELETE FROM acemq.outbox WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.outbox WHERE published_at < now() - (SELECT outbox_retention FROM acemq._relay_settings())
        ORDER BY published_at LIMIT batch FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS messages = ROW_COUNT;
    -- Nothing tells a relay that the binding for which an unbind waits was undeclared.
    IF EXISTS (SELECT FROM acemq.declaration_result WHERE error IS NOT NULL) THEN
        PERFORM acemq._update_held_unbinds() WHERE acemq._begin_claim();
    END IF;
    -- The session keeps the position.  Behind a pooler each server session has its own, and any of them is valid.
    expired := acemq._purge_expired(nullif(current_setting('acemq_relay.purge', true), '')::jsonb);
    PERFORM set_config('acemq_relay.purge', expired.places::text, false) WHERE expired.places IS NOT NULL;
    RETURN batch IN (claims, messages) OR expired.more;
END $$;
ALTER FUNCTION acemq._relay_purge() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_purge() IS 'internal: removes a batch of each kind of row that has expired; true if there may be more';
CREATE FUNCTION acemq._relay_queues() RETURNS TABLE(name text, optional boolean)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '1s'
    AS $$
BEGIN
    RETURN QUERY SELECT w.name, w.optional FROM acemq._watched_queues w;
END $$;
ALTER FUNCTION acemq._relay_queues() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_queues() IS 'internal: the queues whose depth acemq-relay reports';
CREATE FUNCTION acemq._relay_queues_checked(report jsonb) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '1s'
    AS $_$
    INSERT INTO acemq.queue_report (report) SELECT $1 WHERE $1 <> coalesce(acemq._queue_report(), '[]')
    ON CONFLICT (only_row) DO UPDATE SET report = excluded.report;
    -- A malformed report is to fail here, and not in every reader.
    SELECT FROM acemq._queue_depths();
$_$;
ALTER FUNCTION acemq._relay_queues_checked(report jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_queues_checked(report jsonb) IS 'internal: keeps the report of acemq-relay';
CREATE FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
BEGIN
    IF EXISTS (SELECT FROM acemq.relays r WHERE (name, r.status, r.counters) = ($1, $2, $3) AND seen_at > now() - interval '3 s'
               AND seen_at > ALL (SELECT s.seen_at FROM acemq.relays s WHERE s.status ->> 'state' = 'stopped')) THEN
        RETURN;
    END IF;
    -- A malformed report is to fail here, and not in every reader.
    PERFORM jsonb_populate_record(NULL::acemq.status, $2 || $3), ARRAY(SELECT value::bigint FROM jsonb_each_text($3));
    INSERT INTO acemq.relays AS r (name, status, counters, last_error_at, transactions)
    VALUES ($1, $2, $3, CASE WHEN jsonb_exists($2, 'last_error') THEN now() END,
            (SELECT jsonb_object_agg(key, since) FROM acemq._open_transactions()))
    ON CONFLICT (name) DO UPDATE SET seen_at = excluded.seen_at, status = $2, counters = $3, transactions = excluded.transactions,
        since = CASE WHEN r.status -> 'state' = $2 -> 'state' THEN r.since ELSE excluded.since END,
        last_error_at = CASE WHEN r.status -> 'last_error' = $2 -> 'last_error' AND r.counters -> 'failed' = $3 -> 'failed'
                             THEN r.last_error_at ELSE excluded.last_error_at END;
    WITH gone AS (DELETE FROM acemq.relays r WHERE seen_at < now() - interval '1 day' RETURNING r.counters)
    INSERT INTO acemq.relay_totals AS t SELECT key, sum(value::bigint) FROM gone, jsonb_each_text(gone.counters) GROUP BY key
    ON CONFLICT (name) DO UPDATE SET value = t.value + excluded.value;
END $_$;
ALTER FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) IS 'internal: keeps a heartbeat for acemq.status, in the plain SQL install only';
CREATE FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[]) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    s record;
    locked bigint[];
    row_id bigint;
    outcome text;
    reason text;
BEGIN
    PERFORM acemq._relay_check_allowed();
    -- Waiting for somebody's row lock would stop all lanes.  Such a row keeps its lease, and is claimed again later.
    locked := ARRAY(SELECT id FROM acemq.outbox o WHERE id = ANY (published || ids) AND CASE WHEN xmax <> '0' THEN
                        NOT EXISTS (SELECT FROM acemq.outbox WHERE id = o.id FOR UPDATE SKIP LOCKED) END);
    PERFORM acemq._keep_sent_payloads(published);
    SELECT * INTO s FROM acemq._relay_settings();
    IF s.outbox_retention > '0' THEN
        UPDATE acemq.outbox SET published_at = at, next_attempt_at = NULL, leased_until = NULL, leased_by = NULL
        WHERE id = ANY (published) AND leased_by = relay AND id <> ALL (locked);
    ELSE
        DELETE FROM acemq.outbox WHERE id = ANY (published) AND leased_by = relay AND id <> ALL (locked);
    END IF;
    FOR row_id, outcome, reason IN SELECT * FROM unnest(ids, outcomes, reasons) LOOP
        UPDATE acemq.outbox
        SET leased_by = NULL,
            leased_until = CASE WHEN outcome IN ('timed out', 'unknown') THEN at END,
            attempts = attempts + (outcome = 'failed')::integer,
            last_error = coalesce(nullif(reason, ''), last_error),
            -- A consumer's retry, dead letter or reply is never retired.  It only stops holding its lane.
            (retired_at, next_attempt_at, not_before) = (
                SELECT CASE WHEN exhausted AND NOT is_copy THEN at END,
                       CASE WHEN exhausted THEN NULL WHEN outcome IN ('failed', 'timed out') THEN again_at ELSE next_attempt_at END,
                       CASE WHEN outcome = 'postponed' THEN least(ladder_due_at, at + least(greatest(at - created_at, '100 ms'), '1 min'))
                            WHEN exhausted AND is_copy THEN again_at ELSE not_before END
                FROM (SELECT outcome = 'failed' AND attempts + 1 >= s.max_attempts, properties IS NOT NULL AND mandatory IS NOT TRUE,
                             at + make_interval(secs => least(extract(epoch FROM s.retry_delay) * 2 ^ least(attempts, 40),
                                                              extract(epoch FROM s.retry_delay_max))))
                     AS verdict (exhausted, is_copy, again_at))
        WHERE id = row_id AND leased_by = relay AND id <> ALL (locked);
    END LOOP;
END $$;
ALTER FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[]) IS 'internal: records what became of the messages that acemq-relay has leased';
CREATE FUNCTION acemq._relay_settings(OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval) RETURNS record
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    SELECT s.max_attempts, s.retry_delay, s.retry_delay_max, s.outbox_retention
    INTO max_attempts, retry_delay, retry_delay_max, outbox_retention FROM acemq._settings() s;
END $$;
ALTER FUNCTION acemq._relay_settings(OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_settings(OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval) IS 'internal: the settings for retries and retention';
CREATE FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) RETURNS uuid[]
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET lock_timeout TO '800ms'
    AS $$
BEGIN
    PERFORM acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    RETURN acemq._take_repeats(wanted, everything);
END $$;
ALTER FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) IS 'internal: marks the repeats that a relay is about to send, and returns their ids';
CREATE FUNCTION acemq._release(condition text, argument text) RETURNS bigint
    LANGUAGE plpgsql
    AS $_$
DECLARE
    released record;
BEGIN
    SELECT * INTO released FROM acemq._on_outbox(format($q$
        WITH failed AS (
            SELECT id, retired_at IS NOT NULL AS was_retired FROM acemq.outbox
            WHERE id = ANY (ARRAY(SELECT id FROM acemq.outbox WHERE %s))
              AND (published_at IS NULL AND (retired_at IS NOT NULL OR attempts > 0 AND next_attempt_at > clock_timestamp())) IS TRUE
            ORDER BY id FOR NO KEY UPDATE),
        changed AS (
            UPDATE acemq.outbox
            SET attempts = 0, last_error = NULL, retired_at = NULL, next_attempt_at = NULL, not_before = nullif(not_before, next_attempt_at)
            WHERE id = ANY (ARRAY(SELECT id FROM failed)) RETURNING id)
        SELECT array_agg(id::bigint), count(*), count(*) FILTER (WHERE id IN (SELECT id FROM failed WHERE was_retired)) FROM changed
        $q$, condition), to_jsonb(argument)) AS r (ids bigint[], total bigint, retired bigint);
    PERFORM acemq._outbox_note(released.ids, released.retired, -released.retired, true);
    RETURN released.total;
END $_$;
ALTER FUNCTION acemq._release(condition text, argument text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._release(condition text, argument text) IS 'internal: releases the failed messages that meet a condition, and counts them';
CREATE FUNCTION acemq._rename_kept_runs(f acemq.former_consumer, new_name text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    UPDATE acemq.saga_run SET name = new_name WHERE f.saga_name <> new_name AND name = f.saga_name;
    UPDATE acemq.former_consumer SET saga_name = new_name WHERE id = f.id;
$$;
ALTER FUNCTION acemq._rename_kept_runs(f acemq.former_consumer, new_name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._rename_kept_runs(f acemq.former_consumer, new_name text) IS 'internal: gives the finished runs of a removed saga another name';
CREATE FUNCTION acemq._renew_leases(relay text, lease interval, ids bigint[]) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    -- Another relay may be claiming the rows of an expired lease right now.
    IF EXISTS (SELECT FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until <= at) THEN
        LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE NOWAIT;
    END IF;
    UPDATE acemq.outbox SET leased_until = clock_timestamp() + lease WHERE id = ANY (ARRAY(
        SELECT id FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until < at + lease / 2
        FOR NO KEY UPDATE SKIP LOCKED));
    RETURN count(*) = cardinality(ids) FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until >= at + lease / 2;
END $$;
ALTER FUNCTION acemq._renew_leases(relay text, lease interval, ids bigint[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._renew_leases(relay text, lease interval, ids bigint[]) IS 'internal: true if the relay holds all these rows for at least half a lease from now';
CREATE FUNCTION acemq._require(argument text, value anyelement) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF value IS NULL THEN
        PERFORM acemq._refuse('22004', argument, 'must not be null', 'Pass a value, or leave the argument out if it has a default.');
    END IF;
END $$;
ALTER FUNCTION acemq._require(argument text, value anyelement) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._require(argument text, value anyelement) IS 'internal: refuses a null';
CREATE FUNCTION acemq._require_at_least(argument text, value integer, minimum integer) RETURNS void
    LANGUAGE sql
    AS $$
    SELECT acemq._refuse('22023', argument, format('must be at least %s, not %s', minimum, value), 'Pass a larger number.')
    WHERE value < minimum
$$;
ALTER FUNCTION acemq._require_at_least(argument text, value integer, minimum integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._require_at_least(argument text, value integer, minimum integer) IS 'internal: refuses a number that is too small';
CREATE FUNCTION acemq._require_key(key text, state text DEFAULT '22023'::text, argument text DEFAULT 'key'::text, problem text DEFAULT ''::text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
BEGIN
    IF key IS NULL OR key COLLATE "C" !~ '^[A-Za-z0-9][A-Za-z0-9._-]*$' OR length(key) > 128 THEN
        PERFORM acemq._require(argument, key), acemq._refuse(state, argument, problem || 'is no key of a claim check',
            'A key has 1 to 128 letters, digits, dots, underscores and dashes, and begins with a letter or a digit.');
    END IF;
    RETURN key;
END $_$;
ALTER FUNCTION acemq._require_key(key text, state text, argument text, problem text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._require_key(key text, state text, argument text, problem text) IS 'internal: refuses what cannot be the key of a claim check';
CREATE FUNCTION acemq._require_near(argument text, value timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF abs(extract(epoch FROM value) - extract(epoch FROM clock_timestamp())) > 36525 * 86400.0 THEN
        PERFORM acemq._refuse('22008', argument, 'is out of range', 'Use a finite time at most 100 years away.');
    END IF;
END $$;
ALTER FUNCTION acemq._require_near(argument text, value timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._require_near(argument text, value timestamp with time zone) IS 'internal: refuses a time that is over 100 years away';
CREATE FUNCTION acemq._require_text(argument text, value text, max_chars integer DEFAULT NULL::integer) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF value IS NULL OR value = '' THEN
        PERFORM acemq._require(argument, value), acemq._refuse('22023', argument, 'must not be empty', 'Pass some text.');
    ELSIF length(value) > max_chars THEN
        PERFORM acemq._refuse('22001', argument, 'is too long', format('Use at most %s characters, or a hash.', max_chars));
    END IF;
END $$;
ALTER FUNCTION acemq._require_text(argument text, value text, max_chars integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._require_text(argument text, value text, max_chars integer) IS 'internal: refuses a null, an empty text and one that is too long';
CREATE FUNCTION acemq._restore_backup_access() RETURNS event_trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._restore_backup_access() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._restore_backup_access() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._restore_backup_access() IS 'internal: completes the set backup while an older dump is restored';
CREATE FUNCTION acemq._restore_resumed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._restore_resumed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._restore_resumed() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._restore_resumed() IS 'internal: the trigger restore_resumed of acemq.identity';
CREATE FUNCTION acemq._restore_saga(saga text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    f acemq.former_consumer;
BEGIN
    SELECT k.* INTO f FROM acemq.former_consumer k JOIN acemq.consumer c ON c.name = k.name AND c.run_as = k.run_as
    WHERE k.name = 'saga:' || saga AND k.saga_name IS NOT NULL
    ORDER BY k.saga_name = saga DESC, k.removed_at DESC LIMIT 1 FOR UPDATE OF k;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    PERFORM acemq._rename_kept_runs(f, saga);
    INSERT INTO acemq.saga SELECT * FROM jsonb_populate_recordset(NULL::acemq.saga, f.saga_versions);
    PERFORM acemq._inherit_pause(f.name, f.name, is_stated => false) WHERE f.consumer @> '{"paused": true}';
    DELETE FROM acemq.former_consumer WHERE id = f.id;
END
$$;
ALTER FUNCTION acemq._restore_saga(saga text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._restore_saga(saga text) IS 'internal: gives a saga that is defined again its versions, its runs and its pause';
CREATE FUNCTION acemq._retentions() RETURNS TABLE(kind text, retention interval)
    LANGUAGE sql STABLE
    AS $$
    SELECT r.* FROM acemq.settings, LATERAL (VALUES ('dead_letter', dead_letter_retention), ('claim_check', claim_check_retention)) r
$$;
ALTER FUNCTION acemq._retentions() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._retentions() IS 'internal: the retention settings; null keeps everything';
CREATE FUNCTION acemq._routed_queues(exchange text, routing_key text, headers jsonb) RETURNS text[]
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    routing_keys constant text[] := routing_key || ARRAY(
        SELECT key #>> '{}' FROM jsonb_path_query(jsonb_build_array(headers -> 'CC', headers -> 'BCC'), '$[*][*]') key
        WHERE jsonb_typeof(key) = 'string');
BEGIN
    IF exchange = '' THEN
        RETURN routing_keys;
    END IF;
    -- UNION ends a cycle of exchanges, and gives each queue one copy.
    RETURN ARRAY(
        WITH RECURSIVE reached (queue, destination) AS (
            SELECT NULL::text, exchange
            UNION SELECT t.* FROM reached r, acemq._exchange_targets(r.destination, routing_keys, headers) t
                  WHERE r.destination IS NOT NULL)
        SELECT queue FROM reached WHERE queue IS NOT NULL);
END $_$;
ALTER FUNCTION acemq._routed_queues(exchange text, routing_key text, headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._routed_queues(exchange text, routing_key text, headers jsonb) IS 'internal: the queues that a message would reach';
CREATE FUNCTION acemq._routes_to(revisions uuid[]) RETURNS TABLE(revision uuid, exchange text, pattern text, is_topic boolean)
    LANGUAGE sql STABLE
    AS $$
    WITH RECURSIVE wanted AS MATERIALIZED (
        SELECT revision, kind, name FROM acemq.declaration WHERE revision IN (SELECT unnest(revisions))),
    link AS MATERIALIZED (
        SELECT revision, definition ->> 'exchange' COLLATE "C" AS source, definition ->> 'queue' COLLATE "C" AS queue,
               definition ->> 'destination' COLLATE "C" AS destination, pattern COLLATE "C", is_topic
        FROM acemq.declaration, acemq._binding_keys(acemq._exchange_type(definition ->> 'exchange'), definition ->> 'routing_key')
        WHERE kind = 'binding' AND definition @> '{"bound": true}'
          AND (jsonb_exists(definition, 'destination') OR revision IN (SELECT revision FROM wanted)
               OR definition ->> 'queue' IN (SELECT name FROM wanted WHERE kind = 'queue'))
        UNION ALL
        SELECT NULL, name, NULL, definition #>> '{arguments, alternate-exchange}', '#', true FROM acemq.declaration
        WHERE kind = 'exchange' AND jsonb_exists(definition -> 'arguments', 'alternate-exchange')),
    route (revision, exchange, pattern, is_topic) AS (
        (SELECT revision, '' COLLATE "C", name, false FROM wanted WHERE kind = 'queue'
         UNION ALL
         SELECT revision, name, '#', true FROM wanted WHERE kind = 'exchange'
         UNION ALL
         SELECT revision, source, pattern, is_topic FROM wanted JOIN link USING (revision)
         UNION ALL
         SELECT w.revision, source, pattern, is_topic FROM wanted w JOIN link ON w.kind = 'queue' AND queue = w.name)
        UNION
        SELECT r.revision, l.source, CASE WHEN takes_all THEN l.pattern ELSE r.pattern END,
               CASE WHEN takes_all THEN l.is_topic ELSE r.is_topic END
        FROM route r JOIN link l ON l.destination = r.exchange, LATERAL (SELECT r.is_topic AND r.pattern = '#') AS k (takes_all))
    SELECT * FROM route
$$;
ALTER FUNCTION acemq._routes_to(revisions uuid[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._routes_to(revisions uuid[]) IS 'internal: the exchanges and routing keys of the messages that could need these declarations';
CREATE FUNCTION acemq._rows_now(table_name text) RETURNS jsonb
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT example::jsonb FROM acemq._find(format('SELECT jsonb_agg(t)::text FROM acemq.%I t', table_name), VARIADIC ARRAY[table_name])
$$;
ALTER FUNCTION acemq._rows_now(table_name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._rows_now(table_name text) IS 'internal: the rows of a table as a JSON array; null if it is empty or locked';
CREATE FUNCTION acemq._rows_of(message_id text) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $_$
BEGIN
    PERFORM acemq._require('message_id', message_id);
    RETURN coalesce(
        (SELECT array_agg(id) FROM acemq.outbox o WHERE o.message_id = $1 AND caller_id
            OR o.message_id = $1 AND NOT caller_id AND (not_before IS NOT NULL OR retired_at IS NOT NULL)),
        (SELECT array_agg(id) FROM acemq.outbox o
         WHERE o.message_id = $1 AND not_before IS NULL AND retired_at IS NULL AND published_at IS NULL));
END $_$;
ALTER FUNCTION acemq._rows_of(message_id text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._rows_of(message_id text) IS 'internal: the rows of a message';
CREATE FUNCTION acemq._rung_for(due_at timestamp with time zone, at timestamp with time zone) RETURNS text
    LANGUAGE sql STRICT
    AS $$
    SELECT 'acemq.schedule.' || wait FROM unnest('{1h, 10m, 1m, 10s, 1s}'::text[]) wait
    WHERE due_at >= at + wait::interval OR wait = '1s' LIMIT 1
$$;
ALTER FUNCTION acemq._rung_for(due_at timestamp with time zone, at timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._rung_for(due_at timestamp with time zone, at timestamp with time zone) IS 'internal: the queue of the ladder in which a message waits next';
CREATE FUNCTION acemq._saga_adopt() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_adopt() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_adopt() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_adopt() IS 'internal: gives the sagas of a resumed copy their own queues';
CREATE TABLE acemq.saga_run (
    id uuid NOT NULL,
    started_at timestamp with time zone NOT NULL,
    finished_at timestamp with time zone,
    version integer NOT NULL,
    step_index integer,
    attempt integer DEFAULT 1 NOT NULL,
    request integer DEFAULT 1 NOT NULL,
    in_doubt boolean DEFAULT false NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    key text COLLATE pg_catalog."C",
    state text NOT NULL COLLATE pg_catalog."C",
    data jsonb NOT NULL,
    completed text[] DEFAULT '{}'::text[] NOT NULL,
    failed_at text,
    failure text,
    to_compensate integer[],
    unresolved text[] DEFAULT '{}'::text[] NOT NULL,
    compensation_errors jsonb,
    sent_at timestamp with time zone DEFAULT now() NOT NULL,
    uncallable_since timestamp with time zone,
    waits_until timestamp with time zone,
    signals jsonb,
    problem text,
    retry_at timestamp with time zone,
    correlation_id text COLLATE pg_catalog."C"
)
WITH (fillfactor='80');
ALTER TABLE acemq.saga_run OWNER TO plain_owner;
COMMENT ON TABLE acemq.saga_run IS 'the state of each run of a saga; read it through the view acemq.sagas';
COMMENT ON COLUMN acemq.saga_run.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.saga_run.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.saga_run.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.saga_run.version IS 'of the definition that it began with';
COMMENT ON COLUMN acemq.saga_run.step_index IS 'of the current step, from 0; null when finished';
COMMENT ON COLUMN acemq.saga_run.attempt IS 'of the current action or compensation, from 1';
COMMENT ON COLUMN acemq.saga_run.request IS 'the number that the awaited message has in its correlation id';
COMMENT ON COLUMN acemq.saga_run.in_doubt IS 'the current remote action may have happened although no reply says so';
COMMENT ON COLUMN acemq.saga_run.name IS 'of the saga';
COMMENT ON COLUMN acemq.saga_run.key IS 'unique among the runs of a saga';
COMMENT ON COLUMN acemq.saga_run.state IS 'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.saga_run.data IS 'what each step receives';
COMMENT ON COLUMN acemq.saga_run.completed IS 'steps whose action has succeeded';
COMMENT ON COLUMN acemq.saga_run.failed_at IS 'the step whose action has failed';
COMMENT ON COLUMN acemq.saga_run.failure IS 'why; while running, a cancellation that is not acted on yet';
COMMENT ON COLUMN acemq.saga_run.to_compensate IS 'indexes of the steps to compensate after the current one';
COMMENT ON COLUMN acemq.saga_run.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.saga_run.compensation_errors IS 'the error of each unresolved step';
COMMENT ON COLUMN acemq.saga_run.sent_at IS 'when the message for the current attempt was due to be sent';
COMMENT ON COLUMN acemq.saga_run.uncallable_since IS 'when the current step first stalled';
COMMENT ON COLUMN acemq.saga_run.waits_until IS 'when the current sleep or wait ends; null at any other step';
COMMENT ON COLUMN acemq.saga_run.signals IS 'the data of the signals that have come before their steps, by name';
COMMENT ON COLUMN acemq.saga_run.problem IS 'the error that has stalled the current step; null unless the run is stalled';
COMMENT ON COLUMN acemq.saga_run.retry_at IS 'when a stalled run is next tried; null while its message is under way';
COMMENT ON COLUMN acemq.saga_run.correlation_id IS 'under which the run was started; null: its own id';
CREATE FUNCTION acemq._saga_advance(r acemq.saga_run, steps jsonb, queue text, INOUT in_place boolean) RETURNS boolean
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_advance() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_advance(r acemq.saga_run, steps jsonb, queue text, INOUT in_place boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_advance(r acemq.saga_run, steps jsonb, queue text, INOUT in_place boolean) IS 'internal: goes on to the next action or compensation, or finishes, and stores the run';
CREATE FUNCTION acemq._saga_attempt_failed(r acemq.saga_run, steps jsonb, queue text, reason text, timed_out boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_attempt_failed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_attempt_failed(r acemq.saga_run, steps jsonb, queue text, reason text, timed_out boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_attempt_failed(r acemq.saga_run, steps jsonb, queue text, reason text, timed_out boolean) IS 'internal: schedules the next attempt, or gives up after the last';
CREATE FUNCTION acemq._saga_begin_step(m acemq.message) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_begin_step() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_begin_step(m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_begin_step(m acemq.message) IS 'internal: acts on a message that leads to no local call';
CREATE FUNCTION acemq._saga_checked_step(label text, step jsonb, role name, schemas name[]) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_checked_step() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_checked_step(label text, step jsonb, role name, schemas name[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_checked_step(label text, step jsonb, role name, schemas name[]) IS 'internal: a step as it is stored';
CREATE FUNCTION acemq._saga_checked_waiting_step(label text, step jsonb) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_checked_waiting_step() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_checked_waiting_step(label text, step jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_checked_waiting_step(label text, step jsonb) IS 'internal: a step that sleeps or waits, as it is stored';
CREATE FUNCTION acemq._saga_count(name text, state text, started_at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_count() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_count(name text, state text, started_at timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_count(name text, state text, started_at timestamp with time zone) IS 'internal: counts a finished run for acemq.metrics';
CREATE FUNCTION acemq._saga_deadline(step jsonb) RETURNS timestamp with time zone
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_deadline() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_deadline(step jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_deadline(step jsonb) IS 'internal: the end of a sleep or wait that begins now; null for other steps';
CREATE FUNCTION acemq._saga_declare_queue(name text) RETURNS text
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_declare_queue() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_declare_queue(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_declare_queue(name text) IS 'internal: declares the queue that a saga has in this database alone';
CREATE FUNCTION acemq._saga_define(caller acemq._caller, name text, steps jsonb, run_as name, schemas name[]) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_define() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_define(caller acemq._caller, name text, steps jsonb, run_as name, schemas name[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_define(caller acemq._caller, name text, steps jsonb, run_as name, schemas name[]) IS 'internal: saga_define() for this caller';
CREATE FUNCTION acemq._saga_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT statement
    FROM (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC) s
    JOIN acemq.consumer c ON c.name = 'saga:' || s.name AND c.deploy IS NOT DISTINCT FROM of_deploy,
    LATERAL (
        SELECT 1, acemq._statement('saga_define', acemq._literal(s.name),
                                   acemq._literal(jsonb_agg(acemq._step_as_given(step) ORDER BY n)::text),
                                   acemq._named_argument('run_as', c.run_as))
        FROM jsonb_array_elements(s.steps) WITH ORDINALITY AS e (step, n)
        UNION ALL
        SELECT 2, acemq._statement('consumer_alter', acemq._literal(c.name),
                                   string_agg(acemq._named_argument(key, value), ', ' ORDER BY key COLLATE "C"))
        FROM jsonb_each_text(acemq._changed_options(c) - '{run_as, mode, idempotency_key}'::text[]) HAVING count(*) > 0
    ) AS statements (part, statement)
    ORDER BY s.name, part
$$;
ALTER FUNCTION acemq._saga_definitions(of_deploy text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_definitions(of_deploy text) IS 'internal: the statements that define sagas and change the options of their consumers';
CREATE FUNCTION acemq._saga_drop(caller acemq._caller, name text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_drop() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_drop(caller acemq._caller, name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_drop(caller acemq._caller, name text) IS 'internal: saga_drop() for this caller';
CREATE FUNCTION acemq._saga_end_step(token text, result jsonb) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_end_step() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_end_step(token text, result jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_end_step(token text, result jsonb) IS 'internal: records the result of a local call that has changed its own run';
CREATE FUNCTION acemq._saga_for_update(run_id uuid, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text) RETURNS record
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_for_update() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_for_update(run_id uuid, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_for_update(run_id uuid, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text) IS 'internal: locks a run, and returns it with its definition and queue';
CREATE FUNCTION acemq._saga_function(label text, written text, role name, schemas name[]) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_function() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_function(label text, written text, role name, schemas name[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_function(label text, written text, role name, schemas name[]) IS 'internal: the qualified name of a step''s function, checked';
CREATE FUNCTION acemq._saga_give_up(r acemq.saga_run, steps jsonb, queue text, reason text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_give_up() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_give_up(r acemq.saga_run, steps jsonb, queue text, reason text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_give_up(r acemq.saga_run, steps jsonb, queue text, reason text) IS 'internal: the current action or compensation has failed for good';
CREATE FUNCTION acemq._saga_handle(m acemq.message) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_handle() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_handle(m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_handle(m acemq.message) IS 'internal: the handler of every saga''s consumer';
CREATE FUNCTION acemq._saga_has_runs(name text, only_open boolean) RETURNS boolean
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_has_runs() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_has_runs(name text, only_open boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_has_runs(name text, only_open boolean) IS 'internal: whether the saga has runs now, whatever the transaction''s snapshot';
CREATE FUNCTION acemq._saga_inherited_correlation() RETURNS text
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_inherited_correlation() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_inherited_correlation() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_inherited_correlation() IS 'internal: the correlation id that a message added now would inherit';
CREATE FUNCTION acemq._saga_is_tested() RETURNS boolean
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_is_tested() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_is_tested() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_is_tested() IS 'internal: whether test_drain() is calling a handler';
CREATE FUNCTION acemq._saga_is_unsent(message_id text, will_repeat boolean) RETURNS boolean
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_is_unsent() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_is_unsent(message_id text, will_repeat boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_is_unsent(message_id text, will_repeat boolean) IS 'internal: whether the message still waits in the outbox';
CREATE FUNCTION acemq._saga_keep_consumer() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_keep_consumer() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_keep_consumer() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_keep_consumer() IS 'internal: refuses changes to a saga''s consumer that would strand its runs';
CREATE FUNCTION acemq._saga_lock(token text, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text) RETURNS record
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_lock() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_lock(token text, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_lock(token text, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text) IS 'internal: locks the run that awaits this token; steps is null if none does';
CREATE FUNCTION acemq._saga_message_failed(token text, reason text, final boolean, called_step integer, is_fault boolean) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_message_failed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_message_failed(token text, reason text, final boolean, called_step integer, is_fault boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_message_failed(token text, reason text, final boolean, called_step integer, is_fault boolean) IS 'internal: records that the handler''s transaction was rolled back';
CREATE FUNCTION acemq._saga_redirect(old_queue text, new_queue text) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_redirect() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_redirect(old_queue text, new_queue text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_redirect(old_queue text, new_queue text) IS 'internal: readdresses the outbox rows for a saga''s queue';
CREATE FUNCTION acemq._saga_reply(r acemq.saga_run, steps jsonb, queue text, m acemq.message) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_reply() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_reply(r acemq.saga_run, steps jsonb, queue text, m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_reply(r acemq.saga_run, steps jsonb, queue text, m acemq.message) IS 'internal: acts on the reply or the timeout of a remote step';
CREATE FUNCTION acemq._saga_resend_overdue() RETURNS void
    LANGUAGE plpgsql
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_resend_overdue() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_resend_overdue() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_resend_overdue() IS 'internal: tries stalled runs, and sends again the messages that runs have awaited for too long';
CREATE FUNCTION acemq._saga_run_id(token text) RETURNS uuid
    LANGUAGE plpgsql STABLE
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_run_id() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_run_id(token text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_run_id(token text) IS 'internal: the run that a token names; null for any other text';
CREATE FUNCTION acemq._saga_run_missing(id uuid) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_run_missing() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_run_missing(id uuid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_run_missing(id uuid) IS 'internal: raises the error for an unknown run';
CREATE FUNCTION acemq._saga_send(r acemq.saga_run, steps jsonb, queue text, not_before timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_send() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_send(r acemq.saga_run, steps jsonb, queue text, not_before timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_send(r acemq.saga_run, steps jsonb, queue text, not_before timestamp with time zone) IS 'internal: adds the messages for the current step to the outbox';
CREATE FUNCTION acemq._saga_stall(r acemq.saga_run, problem text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_stall() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_stall(r acemq.saga_run, problem text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_stall(r acemq.saga_run, problem text) IS 'internal: keeps a run at its step, without spending an attempt';
CREATE FUNCTION acemq._saga_store(r acemq.saga_run) RETURNS boolean
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_store() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_store(r acemq.saga_run) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_store(r acemq.saga_run) IS 'internal: replaces the row of a locked run; false if an UPDATE has to do that';
CREATE FUNCTION acemq._saga_succeeded(r acemq.saga_run, steps jsonb, queue text, result jsonb, in_place boolean) RETURNS boolean
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_succeeded() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_succeeded(r acemq.saga_run, steps jsonb, queue text, result jsonb, in_place boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_succeeded(r acemq.saga_run, steps jsonb, queue text, result jsonb, in_place boolean) IS 'internal: the current action or compensation has succeeded; true to go on in place';
CREATE FUNCTION acemq._saga_take_signals(INOUT r acemq.saga_run, steps jsonb) RETURNS acemq.saga_run
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_take_signals() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_take_signals(INOUT r acemq.saga_run, steps jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_take_signals(INOUT r acemq.saga_run, steps jsonb) IS 'internal: moves a run past the steps whose signals have already come';
CREATE FUNCTION acemq._saga_target(r acemq.saga_run, steps jsonb) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_target() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_target(r acemq.saga_run, steps jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_target(r acemq.saga_run, steps jsonb) IS 'internal: the current action or compensation: a function name or a destination';
CREATE FUNCTION acemq._saga_try_due(saga text, queue text, max_runs integer) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_try_due() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_try_due(saga text, queue text, max_runs integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_try_due(saga text, queue text, max_runs integer) IS 'internal: tries the stalled runs of a saga that are due, up to max_runs for each step';
CREATE FUNCTION acemq._saga_try_stalled(saga text, step integer, queue text, due_by timestamp with time zone, max_runs integer) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_try_stalled() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_try_stalled(saga text, step integer, queue text, due_by timestamp with time zone, max_runs integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_try_stalled(saga text, step integer, queue text, due_by timestamp with time zone, max_runs integer) IS 'internal: sends the orders of the runs that have been due longest at a step';
CREATE FUNCTION acemq._saga_wake(r acemq.saga_run, steps jsonb, queue text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_wake() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_wake(r acemq.saga_run, steps jsonb, queue text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_wake(r acemq.saga_run, steps jsonb, queue text) IS 'internal: ends a sleep, or fails a wait, if its time has come';
CREATE FUNCTION acemq._saga_withdraw(r acemq.saga_run, will_repeat boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._saga_withdraw() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._saga_withdraw(r acemq.saga_run, will_repeat boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._saga_withdraw(r acemq.saga_run, will_repeat boolean) IS 'internal: takes the request and the timeout of the current step out of the outbox';
CREATE FUNCTION acemq._says_unavailable(answer text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT starts_with(answer, '404 NOT_FOUND - ') AND NOT starts_with(answer, '404 NOT_FOUND - no ')
$$;
ALTER FUNCTION acemq._says_unavailable(answer text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._says_unavailable(answer text) IS 'internal: whether the broker says that a queue exists but is not available';
CREATE FUNCTION acemq._schedule(due timestamp with time zone, via text, given_type text, o acemq.outbox) RETURNS text
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._schedule(due timestamp with time zone, via text, given_type text, o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._schedule(due timestamp with time zone, via text, given_type text, o acemq.outbox) IS 'internal: adds a message that waits for its time in the outbox or on the ladder';
CREATE TABLE acemq.schema_registry (
    id integer NOT NULL,
    subject character varying(255) NOT NULL COLLATE pg_catalog."C",
    schema_version integer NOT NULL,
    format character varying(32) NOT NULL COLLATE pg_catalog."C",
    definition text NOT NULL COLLATE pg_catalog."C",
    fingerprint character varying(64) NOT NULL COLLATE pg_catalog."C",
    registered_at timestamp with time zone NOT NULL
);
ALTER TABLE acemq.schema_registry OWNER TO plain_owner;
COMMENT ON TABLE acemq.schema_registry IS 'definitions by id; a row never changes';
COMMENT ON COLUMN acemq.schema_registry.id IS 'what a message carries; never given out twice';
COMMENT ON COLUMN acemq.schema_registry.subject IS 'what the definition is of; compared by bytes';
COMMENT ON COLUMN acemq.schema_registry.schema_version IS 'counted from 1 within the subject';
COMMENT ON COLUMN acemq.schema_registry.format IS 'free text, for example avro, protobuf, json-schema; only avro is interpreted';
COMMENT ON COLUMN acemq.schema_registry.definition IS 'exactly as it was registered';
COMMENT ON COLUMN acemq.schema_registry.fingerprint IS 'SHA-256 of the definition''s bytes in UTF-8, lower-case hexadecimal';
COMMENT ON COLUMN acemq.schema_registry.registered_at IS 'when it was registered, or what schema_import() was told';
CREATE FUNCTION acemq._schema_add(entry acemq.schema_registry, OUT stored acemq.schema_registry) RETURNS acemq.schema_registry
    LANGUAGE plpgsql
    AS $$
DECLARE
    counter integer;
    next_id bigint;
    next_version bigint;
BEGIN
    -- A schema-only dump brings no counter.
    INSERT INTO acemq.schema_registry_seq SELECT 1, 0 WHERE NOT EXISTS (TABLE acemq.schema_registry) ON CONFLICT DO NOTHING;
    SELECT last_id INTO counter FROM acemq.schema_registry_seq FOR UPDATE;
    IF NOT FOUND THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'table "acemq.schema_registry_seq" has no row',
            HINT = 'Run INSERT INTO acemq.schema_registry_seq SELECT 1, coalesce(max(id), 0) FROM acemq.schema_registry.';
    END IF;
    FOR round IN 1 .. 6 LOOP
        SELECT * INTO stored FROM acemq.schema_registry WHERE id BETWEEN entry.id AND entry.id ORDER BY id;
        IF NOT FOUND THEN
            SELECT * INTO stored FROM acemq.schema_registry WHERE (subject, fingerprint) = (entry.subject, entry.fingerprint);
        END IF;
        IF FOUND THEN
            UPDATE acemq.schema_registry_seq SET last_id = stored.id WHERE last_id < stored.id;
            RETURN;
        ELSIF entry.id IS NULL AND EXISTS (SELECT FROM acemq.schema_compatibility WHERE subject = entry.subject AND level <> 'none') THEN
            RAISE feature_not_supported USING MESSAGE = 'compatibility checks need the acemq extension',
                HINT = 'Delete the subject''s row in acemq.schema_compatibility.';
        END IF;
        SELECT coalesce(entry.id, greatest(counter, (SELECT id FROM acemq.schema_registry ORDER BY id DESC LIMIT 1))::bigint + 1)
        INTO next_id;
        SELECT coalesce(entry.schema_version, max(schema_version)::bigint + 1, 1) INTO next_version
        FROM acemq.schema_registry WHERE subject = entry.subject;
        IF greatest(next_id, next_version) > 2147483647 THEN
            RAISE sequence_generator_limit_exceeded USING HINT = 'Look for a schema that was imported with a high number.',
                MESSAGE = CASE WHEN next_id > 2147483647 THEN 'there are no ids left for schemas'
                               ELSE format('there are no versions left for subject "%s"', entry.subject) END;
        END IF;
        INSERT INTO acemq.schema_registry
        VALUES (next_id, entry.subject, next_version, entry.format, entry.definition, entry.fingerprint, entry.registered_at)
        ON CONFLICT DO NOTHING;
    END LOOP;
    RAISE serialization_failure USING MESSAGE = format('could not add a schema of subject "%s"', entry.subject), HINT = 'Try again.';
END $$;
ALTER FUNCTION acemq._schema_add(entry acemq.schema_registry, OUT stored acemq.schema_registry) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._schema_add(entry acemq.schema_registry, OUT stored acemq.schema_registry) IS 'internal: adds a schema, or returns the one that has its id or its definition';
CREATE FUNCTION acemq._schema_definitions() RETURNS SETOF text
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    (SELECT acemq._statement('schema_import', id::text, acemq._literal(subject), acemq._literal(format),
                             acemq._literal(definition), 'version => ' || schema_version)
     FROM jsonb_to_recordset(acemq._store_rows('schema_registry'))
          AS r (id integer, subject text, format text, definition text, schema_version integer)
     ORDER BY id)
    UNION ALL
    (SELECT acemq._statement('schema_set_compatibility', acemq._literal(subject), acemq._literal(level))
     FROM jsonb_to_recordset(acemq._store_rows('schema_compatibility')) AS r (subject text, level text)
     ORDER BY subject COLLATE "C")
$$;
ALTER FUNCTION acemq._schema_definitions() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._schema_definitions() IS 'internal: the statements that import schemas and set compatibility levels';
CREATE FUNCTION acemq._schema_entry(subject text, format text, definition text) RETURNS acemq.schema_registry
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM acemq._require_text('subject', subject, 255), acemq._require_text('format', format, 32),
            acemq._require_text('definition', definition);
    IF octet_length(definition) > 16 * 1024 * 1024 THEN
        PERFORM acemq._refuse('54000', 'definition', format('has %s bytes, which is more than the registry keeps', octet_length(definition)),
                              'Register parts of at most 16 MB.');
    END IF;
    RETURN ROW(NULL, subject, NULL, format, definition, encode(sha256(convert_to(definition, 'UTF8')), 'hex'),
               clock_timestamp())::acemq.schema_registry;
END $$;
ALTER FUNCTION acemq._schema_entry(subject text, format text, definition text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._schema_entry(subject text, format text, definition text) IS 'internal: checked arguments as a row without id and version';
CREATE FUNCTION acemq._schema_registry_changed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._schema_registry_changed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._schema_registry_changed() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._schema_registry_changed() IS 'internal: invalidates the parsed schemas of all sessions';
CREATE FUNCTION acemq._schema_registry_seq_insert() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    UPDATE acemq.schema_registry_seq SET last_id = greatest(last_id, NEW.last_id) WHERE only_row = NEW.only_row AND NEW.last_id IS NOT NULL;
    RETURN CASE WHEN NOT FOUND THEN NEW END;
END $$;
ALTER FUNCTION acemq._schema_registry_seq_insert() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._schema_registry_seq_insert() IS 'internal: takes a row of acemq.schema_registry_seq that is there already for the higher count';
CREATE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    INSERT INTO acemq.schema_registry_seq VALUES (1, 0);
    RETURN NULL;
END $$;
ALTER FUNCTION acemq._schema_registry_seq_truncate() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._schema_registry_seq_truncate() IS 'internal: puts the row of the counter back after a TRUNCATE';
CREATE FUNCTION acemq._scoped_key(scope text, key text) RETURNS text
    LANGUAGE sql STABLE
    AS $$
    -- Without a FROM clause, so that it is inlined.
    SELECT CASE WHEN scope = '' THEN '' ELSE scope || ':' END
        || CASE WHEN length(scope) + (scope <> '')::integer + length(key) <= 255 THEN key
                ELSE encode(sha256(convert_to(key, 'UTF8')), 'hex') END
$$;
ALTER FUNCTION acemq._scoped_key(scope text, key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._scoped_key(scope text, key text) IS 'internal: a consumer''s key as acemq.idempotency holds it';
CREATE FUNCTION acemq._session_interval(name text, default_unit text) RETURNS interval
    LANGUAGE sql STABLE
    AS $_$
    SELECT regexp_replace(acemq._session_setting(name), '^[0-9]+$', E'\\& ' || default_unit)::interval
$_$;
ALTER FUNCTION acemq._session_interval(name text, default_unit text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._session_interval(name text, default_unit text) IS 'internal: a time that the session has SET, or NULL';
CREATE FUNCTION acemq._session_name() RETURNS text
    LANGUAGE sql STABLE
    AS $$
    SELECT overlay(overlay(left(encode(sha256(convert_to(concat_ws(' ', pg_backend_pid(), inet_client_addr(), inet_client_port(),
        extract(epoch FROM pg_postmaster_start_time())), 'UTF8')), 'hex'), 32) PLACING '4' FROM 13) PLACING '8' FROM 17)::uuid::text
$$;
ALTER FUNCTION acemq._session_name() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._session_name() IS 'internal: a UUID of this session';
CREATE FUNCTION acemq._session_setting(name text) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
    value constant text := nullif(current_setting(name, true), '');
BEGIN
    -- Without the library a setting is a hidden placeholder, which spares the slow view.
    IF value IS NULL OR 'NO_SHOW_ALL' = ANY (pg_settings_get_flags(name)) THEN
        RETURN value;
    END IF;
    RETURN (SELECT value FROM pg_settings s WHERE s.name = $1 AND source NOT IN ('default', 'configuration file', 'command line'));
END $_$;
ALTER FUNCTION acemq._session_setting(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._session_setting(name text) IS 'internal: a setting that was made for this session, role or database, or NULL';
CREATE FUNCTION acemq._set_owner(item acemq.deploy_item, deploy text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
BEGIN
    IF item.kind IN ('consumer', 'saga') THEN
        UPDATE acemq.consumer SET deploy = $2 WHERE name = CASE item.kind WHEN 'saga' THEN 'saga:' ELSE '' END || item.name;
    ELSE
        UPDATE acemq.declaration SET deploy = $2 WHERE kind = item.kind AND name = item.name;
    END IF;
END
$_$;
ALTER FUNCTION acemq._set_owner(item acemq.deploy_item, deploy text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._set_owner(item acemq.deploy_item, deploy text) IS 'internal: gives a definition to a deploy';
CREATE TABLE acemq.settings (
    max_attempts integer DEFAULT 10 NOT NULL,
    retry_delay interval DEFAULT '00:00:01'::interval NOT NULL,
    retry_delay_max interval DEFAULT '00:05:00'::interval NOT NULL,
    outbox_retention interval DEFAULT '00:00:00'::interval NOT NULL,
    idempotency_lease interval DEFAULT '00:05:00'::interval NOT NULL,
    idempotency_retention interval DEFAULT '24:00:00'::interval NOT NULL,
    max_body_size integer DEFAULT ((15 * 1024) * 1024) NOT NULL,
    max_headers_size integer DEFAULT (64 * 1024) NOT NULL,
    claim_check_threshold integer DEFAULT '-1'::integer NOT NULL,
    origin text DEFAULT ('acemq@'::text || (current_database())::text) NOT NULL,
    lock_seed bigint DEFAULT hashtextextended((gen_random_uuid())::text, (0)::bigint) NOT NULL,
    only_row boolean DEFAULT true NOT NULL,
    dead_letter_retention interval,
    claim_check_retention interval,
    CONSTRAINT settings_claim_check_retention_check CHECK (((claim_check_retention >= '00:00:00'::interval) AND (claim_check_retention <= '3660 days'::interval))),
    CONSTRAINT settings_claim_check_threshold_check CHECK ((claim_check_threshold >= '-1'::integer)),
    CONSTRAINT settings_dead_letter_retention_check CHECK (((dead_letter_retention >= '00:00:00'::interval) AND (dead_letter_retention <= '3660 days'::interval))),
    CONSTRAINT settings_idempotency_lease_check CHECK (((idempotency_lease >= '00:00:00.001'::interval) AND (idempotency_lease <= '24 days'::interval))),
    CONSTRAINT settings_idempotency_retention_check CHECK (((idempotency_retention >= '00:00:01'::interval) AND (idempotency_retention <= '3660 days'::interval))),
    CONSTRAINT settings_max_attempts_check CHECK (((max_attempts >= 1) AND (max_attempts <= 1000000))),
    CONSTRAINT settings_max_body_size_check CHECK (((max_body_size >= 1024) AND (max_body_size <= ((128 * 1024) * 1024)))),
    CONSTRAINT settings_max_headers_size_check CHECK (((max_headers_size >= 1024) AND (max_headers_size <= (112 * 1024)))),
    CONSTRAINT settings_only_row_check CHECK (only_row),
    CONSTRAINT settings_origin_check CHECK (((octet_length(origin) >= 1) AND (octet_length(origin) <= 255))),
    CONSTRAINT settings_outbox_retention_check CHECK (((outbox_retention >= '00:00:00'::interval) AND (outbox_retention <= '3660 days'::interval))),
    CONSTRAINT settings_retry_delay_check CHECK (((retry_delay >= '00:00:00.001'::interval) AND (retry_delay <= '1 day'::interval))),
    CONSTRAINT settings_retry_delay_max_check CHECK (((retry_delay_max >= '00:00:00.001'::interval) AND (retry_delay_max <= '1 day'::interval)))
);
ALTER TABLE acemq.settings OWNER TO plain_owner;
COMMENT ON TABLE acemq.settings IS 'one row: each column is the extension''s setting of that name, with sizes in bytes';
COMMENT ON COLUMN acemq.settings.lock_seed IS 'keeps other roles from computing the advisory lock of an idempotency key';
COMMENT ON COLUMN acemq.settings.dead_letter_retention IS 'how long a row of acemq.dead_letters is kept; null keeps all';
COMMENT ON COLUMN acemq.settings.claim_check_retention IS 'how long a payload is kept after its message has left the outbox; null keeps all';
CREATE FUNCTION acemq._settings(OUT s acemq.settings) RETURNS acemq.settings
    LANGUAGE plpgsql
    AS $$
BEGIN
    SELECT * INTO s FROM acemq.settings;
    IF NOT FOUND THEN
        INSERT INTO acemq.settings DEFAULT VALUES ON CONFLICT DO NOTHING;
        SELECT * INTO STRICT s FROM acemq.settings;
    END IF;
END $$;
ALTER FUNCTION acemq._settings(OUT s acemq.settings) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._settings(OUT s acemq.settings) IS 'internal: the row of acemq.settings';
CREATE FUNCTION acemq._settings_keep_row() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        INSERT INTO acemq.settings DEFAULT VALUES;
    ELSE
        DELETE FROM acemq.settings;
    END IF;
    RETURN NEW;
END $$;
ALTER FUNCTION acemq._settings_keep_row() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._settings_keep_row() IS 'internal: a restored row replaces the settings, and TRUNCATE resets them';
CREATE FUNCTION acemq._settings_warn() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    seconds float8;
BEGIN
    FOREACH seconds IN ARRAY ARRAY[extract(epoch FROM nullif(NEW.outbox_retention, OLD.outbox_retention)),
                                   extract(epoch FROM nullif(NEW.idempotency_retention, OLD.idempotency_retention)),
                                   extract(epoch FROM nullif(NEW.dead_letter_retention, OLD.dead_letter_retention)),
                                   extract(epoch FROM nullif(NEW.claim_check_retention, OLD.claim_check_retention))] LOOP
        IF seconds > 0 AND seconds < 100 THEN
            PERFORM acemq._warn(format('the retention is only %s s', seconds),
                format('A number without a unit means seconds.  Write ''%1$sh'' or ''%1$sd'' for hours or days.', seconds));
        END IF;
    END LOOP;
    RETURN NULL;
END $_$;
ALTER FUNCTION acemq._settings_warn() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._settings_warn() IS 'internal: warns of a retention that probably lacks its unit';
CREATE FUNCTION acemq._settle_leased(id bigint, relay text) RETURNS boolean
    LANGUAGE plpgsql STRICT
    AS $_$
BEGIN
    IF (acemq._settings()).outbox_retention = '0' THEN
        DELETE FROM acemq.outbox o WHERE o.id = $1 AND leased_by = relay AND coalesce(retired_at, published_at) IS NULL;
    ELSE
        UPDATE acemq.outbox o SET published_at = clock_timestamp(), next_attempt_at = NULL, leased_until = NULL, leased_by = NULL
        WHERE o.id = $1 AND leased_by = relay AND coalesce(retired_at, published_at) IS NULL;
    END IF;
    IF FOUND THEN
        RETURN true;
    ELSIF acemq._lock_leased(id, relay) IS NOT NULL THEN
        RAISE triggered_data_change_violation USING HINT = 'Look at what has been put on table acemq.outbox.',
            MESSAGE = 'a trigger on table acemq.outbox has kept a message from being changed or removed';
    END IF;
    RETURN false;
END $_$;
ALTER FUNCTION acemq._settle_leased(id bigint, relay text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._settle_leased(id bigint, relay text) IS 'internal: deletes a published message, or keeps it as such; false if the lease is not held';
CREATE FUNCTION acemq._share_keys(a acemq.consumer, b acemq.consumer) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT a.idempotency_scope = b.idempotency_scope AND a.idempotency_key = b.idempotency_key AND a.idempotency_key <> 'none'
$$;
ALTER FUNCTION acemq._share_keys(a acemq.consumer, b acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._share_keys(a acemq.consumer, b acemq.consumer) IS 'internal: whether a message that reaches two consumers takes effect only once';
CREATE FUNCTION acemq._shared_queues() RETURNS text
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT string_agg(format('queue "%s" has %s subscriptions, of which this database has %s', queue, d.consumers, ours.subscriptions),
                      '; ' ORDER BY queue)
    FROM (SELECT c.queue, sum(c.subscriptions) AS subscriptions
          FROM jsonb_to_recordset(acemq._read_counters() -> 'consumers') AS c (name text, queue text, state text, subscriptions bigint)
          JOIN jsonb_to_recordset(acemq._rows_now('consumer')) AS defined (name text, idempotency_scope text) USING (name)
          GROUP BY c.queue
          HAVING bool_or(c.state = 'consuming' AND idempotency_scope <> '') AND count(c.subscriptions) = count(*)) ours
    JOIN acemq._queue_depths() d ON d.name = ours.queue
    WHERE d.consumers > ours.subscriptions AND d.checked_at > clock_timestamp() - interval '25 s'
$$;
ALTER FUNCTION acemq._shared_queues() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._shared_queues() IS 'internal: describes the queues that this database consumes together with another client';
CREATE FUNCTION acemq._shared_scopes() RETURNS TABLE(deploys text[], finding text)
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
    WITH keyed AS (SELECT name, handler, idempotency_scope FROM acemq.consumer WHERE idempotency_key <> 'none')
    SELECT ARRAY[(a).deploy, (b).deploy],
           format('consumers "%s" and "%s" share the idempotency_scope "%s", so only one of them handles a message that reaches both',
                  (a).name, (b).name, (a).idempotency_scope)
    FROM acemq._overlapping_consumers((
        SELECT jsonb_object_agg(name, idempotency_scope) FROM keyed
        WHERE idempotency_scope IN (SELECT idempotency_scope FROM keyed GROUP BY 1 HAVING count(DISTINCT handler) > 1)))
    WHERE (a).handler <> (b).handler
$$;
ALTER FUNCTION acemq._shared_scopes() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._shared_scopes() IS 'internal: pairs of consumers with different handlers that skip each other''s messages';
CREATE FUNCTION acemq._shared_scopes_hint() RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT 'Give each consumer an idempotency_scope of its own.  If the shared one is left from a split, '
           'docs/how-to/reorganize.md shows how to retire it.'
$$;
ALTER FUNCTION acemq._shared_scopes_hint() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._shared_scopes_hint() IS 'internal: the cure for _shared_scopes()';
CREATE FUNCTION acemq._spare_bindings(this text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    b record;
BEGIN
    FOR b IN
        SELECT d.name, d.definition, bool_or(f.consumer ->> 'ordered_by' IS NOT NULL) AS is_ordered,
               bool_or(f.consumer ->> 'stream_offset' IS NOT NULL) AS is_stream
        FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        JOIN acemq.former_consumer f ON f.consumer -> 'queue' = d.definition -> 'queue'
        WHERE i.deploy = this AND kind = 'binding' AND before IS NOT NULL AND d.definition @> '{"bound": false}'
          AND NOT EXISTS (SELECT FROM acemq.declaration q WHERE q.kind = 'queue' AND q.name = d.definition ->> 'queue' AND q.deploy = this)
          AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE d.definition ->> 'queue' = ANY (c.moving_from))
        GROUP BY d.name, d.definition
    LOOP
        IF EXISTS (SELECT FROM acemq.consumer WHERE queue = b.definition ->> 'queue' AND deploy IS DISTINCT FROM this) THEN
            DELETE FROM acemq.declaration WHERE kind = 'binding' AND name = b.name;
        ELSIF NOT EXISTS (SELECT FROM acemq.consumer WHERE queue = b.definition ->> 'queue') THEN
            -- The broker does not count the readers of a stream.
            PERFORM acemq._warn(
                format('stream "%s" loses binding "%s", also for any readers elsewhere', b.definition ->> 'queue', b.name),
                'If it has such readers, call acemq.undeclare() for the stream before this deploy.  That leaves its bindings in the broker.')
            WHERE b.is_stream;
            UPDATE acemq.declaration
            SET definition = definition || jsonb_build_object('if', CASE WHEN b.is_ordered THEN 'unused later' ELSE 'unused' END)
            WHERE kind = 'binding' AND name = b.name;
        END IF;
    END LOOP;
END
$$;
ALTER FUNCTION acemq._spare_bindings(this text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._spare_bindings(this text) IS 'internal: keeps the bindings of a removed consumer''s queue for another client that consumes it';
CREATE FUNCTION acemq._stall(facts jsonb) RETURNS text
    LANGUAGE plpgsql
    SET lock_timeout TO '100ms'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN coalesce(
        (SELECT concat(format('message "%s", due since %s, is not being sent', message_id, due_at), '; its last error: ' || last_error)
         FROM acemq._stalled_messages() ORDER BY due_at LIMIT 1),
        (SELECT format('a message that is due since %s is not being sent', facts ->> 'oldest')
         WHERE (facts ->> 'oldest')::timestamptz < clock_timestamp() - interval '8 s'
           AND (jsonb_exists_any(facts, '{silent, obstacle}') OR NOT jsonb_exists(facts, 'relay'))));
EXCEPTION WHEN lock_not_available THEN
    RETURN CASE WHEN jsonb_exists(facts, 'obstacle') THEN 'no message can be sent' END;
END $$;
ALTER FUNCTION acemq._stall(facts jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._stall(facts jsonb) IS 'internal: describes a lack of progress in sending; NULL if there is none';
CREATE FUNCTION acemq._stalled_messages() RETURNS TABLE(message_id text, due_at timestamp with time zone, last_error text, leased_by text)
    LANGUAGE sql
    AS $$
    SELECT message_id, greatest(created_at, not_before), last_error, CASE WHEN leased_until > clock_timestamp() THEN leased_by END
    FROM acemq.outbox_head h, LATERAL (SELECT * FROM acemq.outbox WHERE id = h.id LIMIT 1) o
    WHERE since < clock_timestamp() - interval '8 s' AND coalesce(retired_at, published_at) IS NULL
    UNION ALL
    (SELECT message_id, created_at, last_error, NULL FROM acemq.outbox
     WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL AND retired_at IS NULL AND published_at IS NULL
       AND created_at < clock_timestamp() - interval '8 s' AND attempts >= (SELECT max_attempts FROM acemq.settings)
     ORDER BY created_at LIMIT 1)
$$;
ALTER FUNCTION acemq._stalled_messages() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._stalled_messages() IS 'internal: the due messages at which sending has made no progress';
CREATE FUNCTION acemq._stalled_sagas() RETURNS TABLE(count bigint, example text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
BEGIN
    RETURN QUERY SELECT * FROM acemq._find($q$
        SELECT format('run %s of %L: %s', id, name, problem) FROM acemq.saga_run WHERE problem IS NOT NULL
        $q$, VARIADIC ARRAY['saga_run']);
END $_$;
ALTER FUNCTION acemq._stalled_sagas() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._stalled_sagas() IS 'internal: counts the saga runs that a fault in the code has stalled';
CREATE FUNCTION acemq._statement(function_name text, VARIADIC arguments text[]) RETURNS text
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT format('SELECT acemq.%s(%s);', function_name, array_to_string(arguments, ', '))
$$;
ALTER FUNCTION acemq._statement(function_name text, VARIADIC arguments text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._statement(function_name text, VARIADIC arguments text[]) IS 'internal: a call of one of acemq''s functions, without the arguments that are null';
CREATE FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) RETURNS record
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT * FROM jsonb_populate_record(NULL::acemq.status, acemq._read_relay())
$$;
ALTER FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) IS 'internal: the row of acemq.status';
CREATE FUNCTION acemq._step_as_given(step jsonb) RETURNS jsonb
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT jsonb_object_agg(regexp_replace(key, '_ms$', ''),
                            CASE WHEN key ~ '_ms$' THEN to_jsonb(value::text || ' ms') ELSE value END)
    FROM jsonb_each(step)
$_$;
ALTER FUNCTION acemq._step_as_given(step jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._step_as_given(step jsonb) IS 'internal: a stored saga step in the form that saga_define() takes';
CREATE FUNCTION acemq._store_declaration(kind text, name text, definition jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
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
ALTER FUNCTION acemq._store_declaration(kind text, name text, definition jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._store_declaration(kind text, name text, definition jsonb) IS 'internal: writes a declaration, so that the broker gets it';
CREATE FUNCTION acemq._store_rows(table_name text) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    result jsonb;
BEGIN
    -- _find() skips a table that is locked, so wait for it first.
    EXECUTE format('LOCK acemq.%I IN ACCESS SHARE MODE', table_name);
    SELECT example INTO STRICT result
    FROM acemq._find(format('SELECT jsonb_agg(t)::text FROM acemq.%I t', table_name), VARIADIC ARRAY[table_name]);
    RETURN result;
END
$$;
ALTER FUNCTION acemq._store_rows(table_name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._store_rows(table_name text) IS 'internal: the rows of a table as a JSON array, read as the table''s owner';
CREATE FUNCTION acemq._stream_offset(given text) RETURNS text
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    result text := lower(btrim(given, E' \t\r\n') COLLATE "C");
BEGIN
    IF result ~ '^(first|last|next|[0-9]{1,18})$' THEN
        RETURN result;
    END IF;
    BEGIN
        result := CASE WHEN given::timestamptz BETWEEN 'epoch' AND '9999-01-01'
                       THEN to_jsonb(given::timestamptz) #>> '{}' END;
    EXCEPTION WHEN data_exception THEN
        result := NULL;
    END;
    PERFORM acemq._consumer_require(result IS NOT NULL, 'stream_offset', given,
                                    'Use first, last, next, an offset such as 4211, or a timestamp from 1970 on.');
    RETURN result;
END
$_$;
ALTER FUNCTION acemq._stream_offset(given text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._stream_offset(given text) IS 'internal: checks a stream_offset and makes it independent of the session';
CREATE FUNCTION acemq._stream_reader_changed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._stream_reader_changed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._stream_reader_changed() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._stream_reader_changed() IS 'internal: the trigger stream_reader of acemq.consumer';
CREATE FUNCTION acemq._stream_start(stream_offset text) RETURNS text
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT CASE WHEN stream_offset LIKE '%:%' THEN '@' || floor(extract(epoch FROM stream_offset::timestamptz))
                ELSE stream_offset END
$$;
ALTER FUNCTION acemq._stream_start(stream_offset text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._stream_start(stream_offset text) IS 'internal: a checked stream_offset as acemq.consumer_position.start';
CREATE FUNCTION acemq._succeed(items acemq.deploy_item[]) RETURNS jsonb
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    h record;
    result jsonb := '{}';
BEGIN
    FOR h IN SELECT heir, string_agg(note, '; ' ORDER BY rank) AS note,
                    jsonb_agg(old ORDER BY since = now() AND old @> '{"paused": true}' AND old ->> 'ordered_by' IS NOT NULL, since, rank DESC)
                        FILTER (WHERE old IS NOT NULL) AS was
             FROM acemq._choose_successors(items) GROUP BY heir ORDER BY heir LOOP
        result := result || jsonb_build_object(h.heir, jsonb_build_object('was', coalesce(h.was, '[]'), 'note', concat_ws('; ', h.note, (
            SELECT string_agg(note, '; ') FROM acemq.consumer c, acemq._begin_move(c, h.was) note
            WHERE c.name = h.heir AND h.was IS NOT NULL))));
    END LOOP;
    RETURN result;
END
$$;
ALTER FUNCTION acemq._succeed(items acemq.deploy_item[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._succeed(items acemq.deploy_item[]) IS 'internal: lets consumers inherit from removed ones, and begins their moves';
CREATE FUNCTION acemq._succession_pairs(items acemq.deploy_item[]) RETURNS TABLE(heir text, former acemq.former_consumer, is_new boolean, is_merge boolean, is_split boolean, is_stated boolean, was_beside boolean)
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
    WITH removed AS MATERIALIZED (
        SELECT name, before FROM unnest(items) i
        WHERE NOT is_named AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE c.name = i.name)),
    kept AS MATERIALIZED (
        SELECT f, (f).id, in_deploy, jsonb_populate_record(NULL::acemq.consumer, (f).consumer) AS old FROM (
            SELECT f, removed_at = now() AND NOT has_successor AND name IN (SELECT name FROM removed)
            FROM acemq.former_consumer f WHERE saga_name IS NULL
            UNION ALL
            -- The file itself has dropped it, so only its queues and dead letters are left.
            SELECT (md5(name)::uuid, now(), false, name, before ->> 'run_as', before, NULL, NULL, NULL)::acemq.former_consumer, true
            FROM removed WHERE name NOT IN (SELECT name FROM acemq.former_consumer WHERE removed_at = now() AND NOT has_successor)
        ) AS k (f, in_deploy)),
    named AS MATERIALIZED (
        SELECT c, i.before ->> 'queue' AS queue_before FROM unnest(items) i JOIN acemq.consumer c USING (name)
        WHERE i.is_named AND c.mode <> 'saga'),
    pair AS MATERIALIZED (
        SELECT (c).name, (c).queue, id, (old).queue AS old_queue, in_deploy, same.*, rule.*,
               queue_before IS NULL OR same_stream AND (c).stream_offset IS NOT NULL AND queue_before <> (c).queue AS is_new,
               (same_queue OR same_stream) AND queue_before IS NOT DISTINCT FROM (c).queue AS was_beside
        FROM named, kept,
             -- A stream has any number of readers, so it does not identify one.
             LATERAL (VALUES ((old).run_as = (c).run_as, (old).name = (c).name, (old).handler = (c).handler,
                              (old).idempotency_scope = (c).idempotency_scope AND (c).idempotency_scope <> '',
                              (old).queue = (c).queue AND (old).stream_offset IS NULL,
                              (old).queue = (c).queue AND (old).stream_offset IS NOT NULL))
                 AS same (same_role, same_name, same_handler, same_scope, same_queue, same_stream),
             LATERAL (VALUES (in_deploy AND same_scope, in_deploy AND same_queue, in_deploy AND same_role AND same_handler))
                 AS rule (takes_scope, takes_queue, takes_handler)
        WHERE takes_scope OR takes_queue OR takes_handler
           OR acemq._is_same_consumer(c, old) AND (same_stream OR NOT (f).has_successor)),
    judged AS MATERIALIZED (
        SELECT pair.*, takes_bindings,
               takes_queue OR takes_bindings AND (takes_scope OR same_handler) OR takes_scope AND (is_new OR same_handler) AS is_merge,
               takes_scope OR takes_bindings AND same_handler AS is_split
        FROM pair LEFT JOIN acemq._binding_heirs((items[1]).deploy, ARRAY(SELECT before ->> 'queue' FROM removed)) USING (old_queue, queue),
             LATERAL (VALUES ((in_deploy AND (newly OR same_scope AND newly IS NOT NULL)) IS TRUE)) AS rule (takes_bindings))
    SELECT name, f, is_new, is_merge, is_split,
           takes_scope AND is_new AND count(*) FILTER (WHERE is_merge) OVER (PARTITION BY name) = 1, was_beside
    FROM judged JOIN kept USING (id) WHERE is_new OR is_merge
    ORDER BY same_name OR same_scope DESC, same_queue OR same_stream DESC, same_handler DESC, takes_bindings DESC,
             (f).removed_at DESC, same_name DESC, is_new DESC, name, (f).name
$$;
ALTER FUNCTION acemq._succession_pairs(items acemq.deploy_item[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._succession_pairs(items acemq.deploy_item[]) IS 'internal: the consumers that could inherit from removed ones';
CREATE FUNCTION acemq._sum_reports(reports jsonb[]) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN (SELECT coalesce(jsonb_object_agg(key, total), '{}') FROM (
        SELECT key, to_jsonb(least(sum(value::numeric), 1e18)) FROM unnest(reports) r, jsonb_each(r)
        WHERE jsonb_typeof(value) = 'number' GROUP BY key
        UNION ALL
        SELECT key, acemq._sum_reports(array_agg(value)) FROM unnest(reports) r, jsonb_each(r)
        WHERE jsonb_typeof(value) = 'object' GROUP BY key
        UNION ALL
        (SELECT key, r -> key FROM unnest(reports) r, unnest('{last_error, last_error_at}'::text[]) key
         WHERE r ->> 'last_error' <> '' ORDER BY (r ->> 'last_error_at')::timestamptz DESC NULLS LAST, r LIMIT 2)) AS t (key, total));
END $$;
ALTER FUNCTION acemq._sum_reports(reports jsonb[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._sum_reports(reports jsonb[]) IS 'internal: the sums of the counters in these reports, and their latest error';
CREATE FUNCTION acemq._take_named(this text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    item acemq.deploy_item;
    owner text;
    after jsonb;
    taken jsonb := '[]';
    other record;
    is_first_run constant boolean := NOT EXISTS (SELECT FROM acemq.deploy_item WHERE deploy = this AND NOT is_newcomer)
                                 AND NOT EXISTS (SELECT FROM acemq.deploy_claim WHERE deploy = this);
    is_renamed boolean;
BEGIN
    FOR item IN SELECT * FROM acemq.deploy_item WHERE deploy = this AND is_named ORDER BY kind, name LOOP
        SELECT deploy, definition INTO owner, after FROM acemq._deployable WHERE kind = item.kind AND name = item.name;
        CONTINUE WHEN NOT FOUND OR owner = this;
        PERFORM acemq._set_owner(item, this);
        IF owner IS NULL OR item.before IS NULL THEN
            -- Any claim is on an earlier definition of this name, which somebody has removed by hand.
            DELETE FROM acemq.deploy_claim WHERE kind = item.kind AND name = item.name;
            CONTINUE;
        END IF;
        DELETE FROM acemq.deploy_claim WHERE kind = item.kind AND name = item.name AND deploy = this;
        IF NOT FOUND OR item.kind IN ('consumer', 'saga') OR acemq._differences(item.before, after) IS NOT NULL THEN
            taken := taken || jsonb_build_object('owner', owner, 'kind', item.kind, 'name', item.name);
        END IF;
        INSERT INTO acemq.deploy_claim (kind, name, deploy, definition) VALUES (item.kind, item.name, owner, item.before)
        ON CONFLICT ON CONSTRAINT deploy_claim_pkey
        DO UPDATE SET definition = excluded.definition, taken_at = excluded.taken_at, has_lapsed = false;
    END LOOP;
    FOR other IN SELECT t.owner, bool_or(kind IN ('consumer', 'saga')) AS has_consumer, count(*),
                        array_to_string((array_agg(format('%s "%s"', kind, name) ORDER BY kind = 'binding', kind, name))[1:5], ', ') AS names
                 FROM jsonb_to_recordset(taken) AS t (owner text, kind text, name text) GROUP BY t.owner ORDER BY t.owner LOOP
        is_renamed := (other.has_consumer OR is_first_run) AND NOT EXISTS (SELECT FROM acemq._deployable WHERE deploy = other.owner);
        DELETE FROM acemq.deploy_claim WHERE deploy = other.owner AND is_renamed AND other.has_consumer;
        UPDATE acemq.deploy_claim SET has_lapsed = true WHERE deploy = other.owner AND is_renamed;
        PERFORM acemq._warn(
            format('deploy "%s" takes definitions from deploy "%s": %s%s', this, other.owner, other.names,
                   CASE WHEN other.count > 5 THEN format(' and %s more', other.count - 5) END),
            'If you have misspelt the name, run the file under the right name, and then an empty deploy under the wrong one.  '
            'If two files share a declaration, give it the same values in both.',
            detail => CASE WHEN is_renamed THEN format('Deploy "%s" has nothing left, and counts as renamed until it runs again.', other.owner) END);
    END LOOP;
END
$$;
ALTER FUNCTION acemq._take_named(this text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._take_named(this text) IS 'internal: gives the open deploy what it has named, and notes the claims of other deploys';
CREATE FUNCTION acemq._take_repeats(wanted uuid[], everything boolean) RETURNS uuid[]
    LANGUAGE plpgsql
    AS $$
BEGIN
    DELETE FROM acemq.declaration_repeat WHERE everything AND revision NOT IN (SELECT revision FROM acemq.declaration);
    UPDATE acemq.declaration_repeat SET taken = true, awaited = awaited OR revision = ANY (wanted)
    WHERE everything AND NOT taken OR NOT awaited AND revision = ANY (wanted);
    RETURN ARRAY(SELECT id FROM acemq.declaration_repeat WHERE awaited OR everything AND taken);
END $$;
ALTER FUNCTION acemq._take_repeats(wanted uuid[], everything boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._take_repeats(wanted uuid[], everything boolean) IS 'internal: marks the repeats that a relay is about to send, and returns their ids';
CREATE FUNCTION acemq._takes_array(handler regproc) RETURNS boolean
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT EXISTS (SELECT FROM pg_proc
                   WHERE oid = handler AND proargtypes[0] IN ('acemq.message[]'::regtype, 'jsonb[]'::regtype))
$$;
ALTER FUNCTION acemq._takes_array(handler regproc) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._takes_array(handler regproc) IS 'internal: whether a function takes a batch of messages or payloads';
CREATE FUNCTION acemq._test_add_copy(row_id bigint, queue text, properties bytea, due_at timestamp with time zone, lane text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
BEGIN
    PERFORM acemq._test_on_outbox($q$
        INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, body, properties, created_at, not_before, ordering_key)
        SELECT message_id, '', $1 ->> 1, '', body, decode($1 ->> 2, 'hex'), ($1 ->> 3)::timestamptz, ($1 ->> 4)::timestamptz, $1 ->> 5
        FROM acemq.outbox WHERE id = ($1 ->> 0)::bigint
        $q$, jsonb_build_array(row_id, queue, encode(properties, 'hex'), acemq._test_first_due(row_id), due_at, lane));
END $_$;
ALTER FUNCTION acemq._test_add_copy(row_id bigint, queue text, properties bytea, due_at timestamp with time zone, lane text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_add_copy(row_id bigint, queue text, properties bytea, due_at timestamp with time zone, lane text) IS 'internal: adds a copy of a row for one queue';
CREATE FUNCTION acemq._test_add_reply(row_id bigint, body bytea, content_type text, error text) RETURNS void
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
            'acemq-error', error, 'traceparent', m.headers -> 'traceparent', 'tracestate', m.headers -> 'tracestate')));
END $$;
ALTER FUNCTION acemq._test_add_reply(row_id bigint, body bytea, content_type text, error text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_add_reply(row_id bigint, body bytea, content_type text, error text) IS 'internal: adds the reply to the request in a row';
CREATE FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean, OUT verdict text, OUT cause text, OUT reason text) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    key constant text := acemq._scoped_key(c.idempotency_scope, acemq._test_key(c.idempotency_key, m));
    claim acemq.claim;
BEGIN
    IF key IS NOT NULL THEN
        claim := acemq._test_record_key(key);
    END IF;
    IF claim = 'claimed' AND c.dead_letters = 'table' THEN
        PERFORM acemq._dead_letter_settle(c.name, ARRAY[key]);
    END IF;
    IF claim = 'duplicate' THEN
        verdict := 'duplicate';
    ELSIF claim = 'in_progress' THEN
        SELECT 'postpone', '5 s' INTO verdict, reason;
    ELSIF undecodable OR m.payload IS NULL AND NOT c.takes_message AND NOT c.takes_body THEN
        SELECT 'park', 'could not be decoded', problem INTO verdict, cause, reason;
    ELSE
        IF key IS NULL AND c.idempotency_key ~ '(header|property|payload):' THEN
            reason := format('its idempotency key %s is missing', c.idempotency_key);
        ELSIF c.mode = 'serve' AND m.reply_to IS NULL THEN
            reason := 'the request has no reply address';
        ELSIF c.mode = 'step' THEN
            reason := acemq._test_slip_step(row_id, c.queue, c.pipeline, c.slip_form, NULL, NULL);
        END IF;
        verdict := CASE WHEN reason IS NULL THEN 'accept' ELSE 'reject' END;
        cause := CASE WHEN reason IS NOT NULL THEN 'could not be handled' END;
    END IF;
END $$;
ALTER FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean, OUT verdict text, OUT cause text, OUT reason text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean, OUT verdict text, OUT cause text, OUT reason text) IS 'internal: records the idempotency key, and decides whether the handler is called';
CREATE FUNCTION acemq._test_advance(advance interval) RETURNS timestamp with time zone
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    seconds float8 := extract(epoch FROM advance);
    shift interval;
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
    END IF;
    PERFORM acemq._saga_try_due(substr(name, 6), queue, NULL) FROM acemq.consumer WHERE mode = 'saga';
    RETURN clock_timestamp();
END $_$;
ALTER FUNCTION acemq._test_advance(advance interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_advance(advance interval) IS 'internal: lets time pass for scheduled messages and saga runs';
CREATE FUNCTION acemq._test_consumer(name text) RETURNS acemq.consumer
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    RETURN (SELECT c FROM acemq.consumer c WHERE c.name = _test_consumer.name);
END $$;
ALTER FUNCTION acemq._test_consumer(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_consumer(name text) IS 'internal: a consumer of a database that does not relay';
CREATE FUNCTION acemq._test_copy_properties(row_id bigint, attempt integer, more_headers jsonb DEFAULT '{}'::jsonb) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
DECLARE
    original constant record := acemq._test_read(row_id, NULL, false);
    headers constant jsonb := jsonb_strip_nulls(more_headers || jsonb_build_object(
        'x-acemq-original-exchange', (original.message).exchange, 'x-acemq-original-routing-key', (original.message).routing_key));
BEGIN
    RETURN coalesce(acemq._amqp_edit_headers(
        original.properties, '{CC, BCC, x-acemq-attempt}'::text[] || ARRAY(SELECT jsonb_object_keys(headers)),
        acemq._amqp_header('x-acemq-attempt', 'I', int4send(attempt))
        || (SELECT string_agg(acemq._amqp_header(key, 'S', convert_to(value, 'UTF8')), '') FROM jsonb_each_text(headers))),
        original.properties);
END $$;
ALTER FUNCTION acemq._test_copy_properties(row_id bigint, attempt integer, more_headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_copy_properties(row_id bigint, attempt integer, more_headers jsonb) IS 'internal: the encoded properties of a retry or dead letter of a row';
CREATE FUNCTION acemq._test_defer_again() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    names text;
BEGIN
    SELECT string_agg(name, ', ') INTO names FROM (
        SELECT format('%s.%I', connamespace::regnamespace, conname) FROM pg_constraint c
        WHERE condeferred AND has_schema_privilege(connamespace, 'USAGE') AND NOT pg_is_other_temp_schema(connamespace)
          AND NOT EXISTS (SELECT FROM pg_constraint WHERE conname = c.conname AND connamespace = c.connamespace AND NOT condeferred)
        ) AS deferred (name);
    IF names IS NOT NULL THEN
        EXECUTE format('SET CONSTRAINTS %s DEFERRED', names);
    END IF;
END $$;
ALTER FUNCTION acemq._test_defer_again() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_defer_again() IS 'internal: defers the constraints that are initially deferred';
CREATE FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamp with time zone, path text) RETURNS TABLE(consumer text, message_id text, outcome text, error text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    received constant record := acemq._test_read(row_id, c.queue, true);
    m constant acemq.message := received.message;
    handler constant record := acemq._test_prepare(current_user, c.name);
    repeat_until constant timestamptz := clock_timestamp() + c.timeout;
    verdict text;
    cause text;
    reason text;
    code text;
    result text;
    ack acemq.ack;
    -- What production removes from a session after each message, as the commands that remove it.  The plain install's
    -- functions acemq_test_call_OID last for the whole drain.
    session_objects CURSOR FOR
        SELECT format('CLOSE %I', name) AS command FROM pg_cursors
        UNION ALL
        SELECT format('DEALLOCATE %I', name) FROM pg_prepared_statements WHERE from_sql
        UNION ALL
        SELECT format('DROP %s IF EXISTS %s CASCADE', replace(replace(o.type, ' object', ''), 'composite ', ''), o.identity)
        FROM pg_depend, pg_identify_object(classid, objid, 0) o
        WHERE refclassid = 'pg_namespace'::regclass AND refobjid = pg_my_temp_schema() AND o.identity !~ 'acemq_test_call_';
    of_the_test text[] := '{}';
    leftovers text[];
    removal text;
BEGIN
    IF acemq._test_hold(row_id, c.name, m) THEN
        RETURN;
    END IF;
    -- The cursor sees itself, so it needs the same name each time.
    session_objects := 'acemq.test_drain';
    FOR object IN session_objects LOOP
        of_the_test := of_the_test || object.command;
    END LOOP;
    FOR repeats IN 0 .. 100 LOOP
        SELECT 'stop', NULL, handler.problem, NULL, NULL INTO verdict, cause, reason, code, result;
        BEGIN
            IF handler.problem IS NULL THEN
                SELECT * INTO verdict, cause, reason FROM acemq._test_admit(row_id, c.name, m, received.problem, received.undecodable);
            END IF;
            IF verdict = 'accept' AND c.batch_size IS NOT NULL THEN
                -- What a batch sends has no single cause, and inherits nothing.
                PERFORM acemq._test_run_as(handler.role, path, handler.call, m, NULL, NULL, NULL, NULL);
                PERFORM acemq._test_defer_again();
            ELSIF verdict = 'accept' THEN
                result := acemq._test_execute(handler.role, path, handler.call, m);
                PERFORM acemq._test_forward(row_id, c.name, result, handler.result_type);
            END IF;
            ack := CASE WHEN handler.result_type = 'acemq.ack'::regtype THEN result END::acemq.ack;
            IF ack.kind IN ('retry', 'reject', 'park') OR ack.kind = 'postpone' AND ack.reason ~ '^[0-9]{1,10}([.][0-9]+){0,1} s$' THEN
                SELECT ack.* INTO verdict, reason;
            ELSIF ack.kind <> 'accept' THEN
                RAISE invalid_parameter_value USING
                    MESSAGE = CASE ack.kind WHEN 'postpone' THEN 'invalid delay in an ack of kind "postpone"'
                                            ELSE format('unrecognized kind of ack: "%s"', ack.kind) END,
                    HINT = 'Return acemq.accept(), acemq.retry(), acemq.postpone(), acemq.reject() or acemq.park().';
            END IF;
            IF verdict NOT IN ('accept', 'duplicate') THEN
                RAISE transaction_rollback;
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            IF verdict = 'accept' THEN
                SELECT CASE WHEN SQLSTATE = 'AQ100' THEN 'reject' WHEN SQLSTATE = 'AQ010' THEN 'park'
                            WHEN SQLSTATE IN ('AQ011', '53100') THEN 'stop' ELSE 'retry' END,
                       CASE SQLSTATE WHEN 'AQ010' THEN 'could not be decoded' END, SQLERRM, SQLSTATE INTO verdict, cause, reason, code;
            ELSIF SQLSTATE <> '40000' THEN
                RAISE;
            END IF;
        END;
        leftovers := '{}';
        FOR object IN session_objects LOOP
            CONTINUE WHEN object.command = ANY (of_the_test);
            leftovers := leftovers || object.command;
        END LOOP;
        FOREACH removal IN ARRAY leftovers LOOP
            DECLARE
                shown constant text := current_setting('client_min_messages');
            BEGIN
                SET LOCAL client_min_messages = warning;
                EXECUTE removal;
                PERFORM set_config('client_min_messages', shown, true);
            EXCEPTION WHEN insufficient_privilege THEN
                -- This removes the objects of any owner, but would take the test's own too.
                IF NOT EXISTS (SELECT FROM unnest(of_the_test) own WHERE starts_with(own, 'DROP')) THEN
                    DISCARD TEMP;
                END IF;
            END;
        END LOOP;
        -- A conflict with another transaction costs no attempt.
        EXIT WHEN code IS NULL OR code NOT IN ('40001', '40P01', '55P03') OR clock_timestamp() > repeat_until;
    END LOOP;
    outcome := CASE verdict WHEN 'accept' THEN 'acked' WHEN 'duplicate' THEN verdict END;
    IF outcome IS NULL AND c.mode = 'saga' AND handler.problem IS NULL THEN
        outcome := acemq._test_execute(current_user, path, format(
            'SELECT acemq._test_saga_failed(($1).correlation_id, %L, %L)', reason, verdict <> 'retry'), m);
        error := reason;
    END IF;
    IF outcome IS NULL THEN
        SELECT * INTO outcome, error FROM acemq._test_fail(row_id, c.name, m, present, verdict, cause, reason, code);
    END IF;
    RETURN QUERY SELECT c.name COLLATE "default", m.id, outcome, error;
END $_$;
ALTER FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamp with time zone, path text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamp with time zone, path text) IS 'internal: gives one row of the outbox to one consumer, in a subtransaction';
CREATE FUNCTION acemq._test_drain(advance interval, path text) RETURNS TABLE(consumer text, message_id text, outcome text, error text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
DECLARE
    present timestamptz;
    ready bigint[];
    last_ready bigint := 0;
    timers bigint[] := '{}';
    last_timer bigint := 0;
    timer_generations integer := 0;
    generations integer := 0;
    messages_left bigint;
    row_id bigint;
    c acemq.consumer;
    -- Nothing tells a session's advisory locks from a transaction's, or a handler's from the test's.
    may_unlock constant boolean := NOT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid());
BEGIN
    -- What the test has done so far counts as committed, and must not run as part of a handler.
    PERFORM acemq._test_execute(current_user, path, 'SELECT NULL::pg_catalog.text', NULL);
    present := acemq._test_advance(advance);
    messages_left := 5000 + 100::bigint * cardinality(acemq._test_due(present, 0, false) || acemq._test_due(present, 0, true));
    LOOP
        ready := acemq._test_due(present, last_ready, false);
        last_ready := coalesce(ready[cardinality(ready)], last_ready);
        generations := generations + 1;
        IF ready = '{}' AND timers = '{}' THEN
            timers := acemq._test_due(present, last_timer, true);
            EXIT WHEN timers = '{}';
            last_timer := (SELECT max(id) FROM unnest(timers) id);
            timer_generations := timer_generations + 1;
        END IF;
        IF ready = '{}' THEN
            SELECT ARRAY[timers[1]], timers[2 : ], timer_generations INTO ready, timers, generations;
        END IF;
        FOREACH row_id IN ARRAY ready LOOP
            FOR c IN SELECT * FROM acemq._test_take(row_id) LOOP
                IF generations > 2000 OR messages_left <= 0 THEN
                    RAISE program_limit_exceeded USING MESSAGE = 'the handlers do not stop adding messages',
                        DETAIL = format('The next one is for consumer "%s".', c.name),
                        HINT = 'Look for a handler that sends to its own queue, or that postpones a message without a delay.';
                END IF;
                RETURN QUERY SELECT * FROM acemq._test_deliver(row_id, c, present, path);
                PERFORM pg_advisory_unlock_all() WHERE may_unlock;
            END LOOP;
            IF FOUND THEN
                messages_left := messages_left - 1;
                PERFORM acemq._test_remove(row_id);
            END IF;
        END LOOP;
    END LOOP;
    PERFORM acemq._test_run_as(current_user, path, NULL, NULL, NULL, NULL, NULL, NULL);
END $$;
ALTER FUNCTION acemq._test_drain(advance interval, path text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_drain(advance interval, path text) IS 'internal: test_drain() with the search path for the handlers';
CREATE FUNCTION acemq._test_due(present timestamp with time zone, after_id bigint, timers boolean) RETURNS bigint[]
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    RETURN (SELECT ids FROM acemq._on_outbox($q$
        SELECT ARRAY(
            SELECT id FROM acemq.outbox, LATERAL (SELECT greatest(not_before, ladder_due_at)) AS d (due_at)
            WHERE id > ($1 ->> 1)::bigint AND published_at IS NULL AND retired_at IS NULL
              AND CASE WHEN ($1 ->> 2)::boolean THEN due_at > created_at AND due_at <= ($1 ->> 0)::timestamptz
                       ELSE due_at IS NULL OR due_at <= created_at END
            ORDER BY CASE WHEN due_at > created_at THEN due_at END, id)
        $q$, jsonb_build_array(present, after_id, timers)) AS (ids bigint[]));
END $_$;
ALTER FUNCTION acemq._test_due(present timestamp with time zone, after_id bigint, timers boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_due(present timestamp with time zone, after_id bigint, timers boolean) IS 'internal: the rows that had no delay, or else those whose delay is over, in order';
CREATE FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    inherited constant text[] := ARRAY(
        SELECT CASE WHEN octet_length(value) BETWEEN 1 AND 1024 THEN value END
        FROM unnest(ARRAY[m.correlation_id, m.id, m.headers ->> 'traceparent', m.headers ->> 'tracestate']) value);
    result constant text := acemq._test_run_as(role, path, query, m, inherited[1], inherited[2], inherited[3], inherited[4]);
BEGIN
    PERFORM acemq._test_defer_again();
    RETURN result;
END $$;
ALTER FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) IS 'internal: runs a query as the handler of a message, which is its $1';
CREATE FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamp with time zone, verdict text, cause text, reason text, code text, OUT outcome text, OUT error text) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    seconds float8 := 0;
BEGIN
    IF verdict = 'postpone' THEN
        SELECT split_part(reason, ' ', 1)::float8, 'the handler postponed it' INTO seconds, reason;
    ELSIF verdict = 'retry' THEN
        seconds := least(extract(epoch FROM c.retry_delay) * exp(least((m.attempt - 1) * ln(c.retry_backoff), 100)),
                         extract(epoch FROM c.retry_delay_max));
    END IF;
    reason := coalesce(nullif(left(reason, 900), ''), 'no reason given');
    WHILE octet_length(reason) > 900 LOOP
        reason := left(reason, -1);
    END LOOP;
    cause := CASE WHEN verdict = 'retry' AND m.attempt >= c.max_attempts
                  THEN format('exhausted %s attempt%s', m.attempt, CASE WHEN m.attempt > 1 THEN 's' END)
                  WHEN verdict IN ('retry', 'postpone') AND present - acemq._test_first_due(row_id) >= c.give_up_after
                  THEN format('exceeded the maximum message age of %s s', trim_scale(extract(epoch FROM c.give_up_after)))
                  WHEN verdict = 'reject' THEN coalesce(cause, 'the handler rejected it')
                  WHEN verdict = 'park' THEN coalesce(cause, 'the handler parked it') END;
    error := concat_ws(': ', cause, reason);
    outcome := CASE WHEN verdict = 'stop' OR cause IS NOT NULL AND c.on_error = 'stop' THEN 'stopped'
                    WHEN cause IS NULL THEN CASE verdict WHEN 'retry' THEN 'retried' ELSE 'postponed' END
                    WHEN c.on_error = 'skip' THEN 'skipped'
                    WHEN verdict = 'park' THEN 'parked'
                    WHEN verdict = 'reject' OR c.mode = 'serve' THEN 'rejected'
                    ELSE 'dead_lettered' END;
    IF outcome IN ('retried', 'postponed', 'stopped') THEN
        -- What has stopped its consumer is due just after this drain.
        PERFORM acemq._test_add_copy(
            row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt + (outcome = 'retried')::integer),
            present + make_interval(secs => CASE outcome WHEN 'stopped' THEN 1e-6 ELSE seconds END), acemq._test_lane(c, m));
        RETURN;
    END IF;
    IF c.mode = 'serve' AND ((acemq._test_read(row_id, NULL, false)).message).reply_to IS NOT NULL THEN
        PERFORM acemq._test_add_reply(row_id, NULL, NULL, reason);
    END IF;
    IF outcome <> 'skipped' THEN
        PERFORM acemq._test_set_aside(row_id, c, m, verdict = 'park', error, code);
    END IF;
END $$;
ALTER FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamp with time zone, verdict text, cause text, reason text, code text, OUT outcome text, OUT error text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamp with time zone, verdict text, cause text, reason text, code text, OUT outcome text, OUT error text) IS 'internal: follows the consumer''s policy for a message whose work was rolled back';
CREATE FUNCTION acemq._test_first_due(row_id bigint) RETURNS timestamp with time zone
    LANGUAGE plpgsql
    AS $_$
BEGIN
    RETURN (SELECT at FROM acemq._on_outbox($q$
        SELECT CASE WHEN content_type = '' AND mandatory IS NULL THEN created_at ELSE greatest(created_at, not_before, ladder_due_at) END
        FROM acemq.outbox WHERE id = $1::bigint
        $q$, to_jsonb(row_id)) AS (at timestamptz));
END $_$;
ALTER FUNCTION acemq._test_first_due(row_id bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_first_due(row_id bigint) IS 'internal: when the message in a row first fell due';
CREATE FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    body bytea;
    content_type text := 'application/json';
BEGIN
    IF result_type = 'bytea'::regtype THEN
        SELECT decode(result, 'hex'), 'application/octet-stream' INTO body, content_type;
    ELSIF result_type <> 'void'::regtype THEN
        body := convert_to(result, 'UTF8');
    END IF;
    IF c.mode = 'serve' THEN
        PERFORM acemq._test_add_reply(row_id, body, content_type, NULL);
    ELSIF c.mode = 'step' THEN
        PERFORM acemq._test_slip_step(row_id, c.queue, c.pipeline, c.slip_form, body, content_type);
    END IF;
END $$;
ALTER FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) IS 'internal: sends the result of a handler as the reply, or to the next step of its slip';
CREATE FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    lane constant text := acemq._test_lane(c, m);
    held_until timestamptz;
BEGIN
    IF lane IS NOT NULL THEN
        SELECT due_at INTO held_until FROM acemq._on_outbox($q$
            SELECT max(other.not_before) FROM acemq.outbox other, acemq.outbox own
            WHERE own.id = ($1 ->> 0)::bigint AND other.ordering_key = $1 ->> 1 AND other.published_at IS NULL
              AND other.retired_at IS NULL AND (own.ordering_key IS DISTINCT FROM other.ordering_key OR other.not_before > own.not_before)
            $q$, jsonb_build_array(row_id, lane)) AS (due_at timestamptz);
    END IF;
    IF held_until IS NOT NULL THEN
        PERFORM acemq._test_add_copy(row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt), held_until, lane);
    END IF;
    RETURN held_until IS NOT NULL;
END $_$;
ALTER FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) IS 'internal: lets a message wait behind an earlier one of an ordered consumer; false if it need not';
CREATE FUNCTION acemq._test_key(selector text, m acemq.message) RETURNS text
    LANGUAGE plpgsql STABLE STRICT
    AS $_$
DECLARE
    part text;
    name text;
    key text;
    keys text[];
BEGIN
    FOREACH part IN ARRAY regexp_split_to_array(selector, ', *') LOOP
        name := substr(part, strpos(part, ':') + 1);
        key := CASE
            WHEN part IN ('id', 'header:x-acemq-id') THEN m.id
            WHEN part IN ('correlation_id', 'header:x-acemq-correlation') THEN m.correlation_id
            WHEN part = 'routing_key' THEN m.routing_key
            WHEN part = 'header:x-acemq-causation' THEN m.causation_id
            WHEN part = 'header:x-acemq-type' THEN m.type
            WHEN part = 'header:x-acemq-origin' THEN m.origin
            WHEN part LIKE 'payload:%' THEN m.payload #>> string_to_array(name, '.')
            WHEN part LIKE 'property:%' THEN m.properties ->> name
            WHEN part LIKE 'header:%' AND (jsonb_typeof(m.headers -> name) = 'string' OR m.headers ->> name ~ '^-*[0-9]+$')
            THEN m.headers ->> name END;
        IF concat(key) = '' THEN
            RETURN NULL;
        END IF;
        keys := keys || (octet_length(key) || ':' || key);
    END LOOP;
    RETURN CASE cardinality(keys) WHEN 1 THEN key ELSE array_to_string(keys, ',') END;
END $_$;
ALTER FUNCTION acemq._test_key(selector text, m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_key(selector text, m acemq.message) IS 'internal: the value that idempotency_key or ordered_by selects from a message';
CREATE FUNCTION acemq._test_lane(c acemq.consumer, m acemq.message) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
    RETURN 'acemq.test ' || c.id || ' ' || CASE WHEN c.stream_offset IS NOT NULL THEN 'stream'
                                                ELSE hashtextextended(acemq._test_key(c.ordered_by, m), 0)::text END;
END $$;
ALTER FUNCTION acemq._test_lane(c acemq.consumer, m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_lane(c acemq.consumer, m acemq.message) IS 'internal: names the messages that must keep their order with this one; null if none must';
CREATE FUNCTION acemq._test_on_outbox(statement text, arguments jsonb) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM FROM acemq._on_outbox(statement || ' RETURNING id', arguments) AS (id bigint);
END $$;
ALTER FUNCTION acemq._test_on_outbox(statement text, arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_on_outbox(statement text, arguments jsonb) IS 'internal: writes the outbox as its owner';
CREATE FUNCTION acemq._test_prepare(caller name, consumer text, OUT role name, OUT call text, OUT result_type regtype, OUT problem text) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    c acemq.consumer := acemq._test_consumer(consumer);
    f pg_proc;
    is_ambiguous boolean;
    preparation text;
    results constant regtype[] := CASE WHEN c.batch_size IS NOT NULL THEN '{void}' WHEN c.mode = 'serve' THEN '{jsonb,json,bytea}'
                                       WHEN c.mode = 'step' THEN '{jsonb,json,bytea,void}' ELSE '{void,acemq.ack}' END;
BEGIN
    role := CASE WHEN acemq._may_become(caller, c.run_as) THEN c.run_as ELSE caller END;
    IF c.mode = 'saga' AND role <> c.run_as THEN
        c.handler := 'acemq._test_saga_handle';
    END IF;
    SELECT * INTO f FROM pg_proc WHERE oid = (SELECT acemq._consumer_function(c));
    is_ambiguous := EXISTS (SELECT FROM pg_proc WHERE proname = f.proname AND pronamespace = f.pronamespace AND oid <> f.oid
                                                  AND proargtypes[0] = f.proargtypes[0] AND pronargs - pronargdefaults <= 1);
    problem := CASE
        WHEN to_regrole(quote_ident(c.run_as)) IS NULL THEN format('role "%s" does not exist', c.run_as)
        WHEN NOT (SELECT rolcanlogin FROM pg_roles WHERE rolname = c.run_as) THEN format('role "%s" is not permitted to log in', c.run_as)
        WHEN role <> c.run_as AND pg_has_role(role, (SELECT nspowner FROM pg_namespace WHERE nspname = 'acemq'), 'MEMBER')
        THEN format('role "%s" owns acemq, and may not SET ROLE to "%s"', role, c.run_as)
        WHEN f.oid IS NULL THEN format('function %s does not exist', acemq._consumer_signature(c))
        WHEN f.prokind <> 'f' OR f.proretset OR f.prorettype <> ALL (results::oid[])
        THEN format('%s cannot be a handler', acemq._consumer_signature(c))
        WHEN NOT (has_function_privilege(role, f.oid, 'EXECUTE') AND has_schema_privilege(role, f.pronamespace, 'USAGE'))
        THEN format('role "%s" may not execute function %s', role, acemq._consumer_signature(c))
        WHEN is_ambiguous AND to_regclass('acemq.installation') IS NOT NULL  -- acemq-relay calls it by its name
        THEN format('function %s is not unique, because another of that name has default arguments', acemq._consumer_signature(c))
        ELSE acemq._test_role_problem(role) END;
    call := CASE WHEN c.takes_message THEN '$1' WHEN c.takes_body THEN '($1).body' ELSE '($1).payload' END;
    IF c.batch_size IS NOT NULL THEN
        call := format('ARRAY[%s]', call);
    END IF;
    -- The extension calls a function by its OID, and so does an operator.
    IF is_ambiguous THEN
        preparation := format('CREATE OPERATOR pg_temp.@@@ (FUNCTION = %s, RIGHTARG = %s); ', c.handler, f.proargtypes[0]::regtype);
        call := format('(OPERATOR(pg_temp.@@@) %s)', call);
    ELSE
        call := format('%s(%s%s)', c.handler, CASE WHEN f.provariadic <> 0 THEN 'VARIADIC ' END, call);
    END IF;
    call := concat(preparation, format(CASE f.prorettype WHEN 'bytea'::regtype THEN 'SELECT pg_catalog.encode(%s, ''hex'')'
                                                         ELSE 'SELECT %s::pg_catalog.text' END, call));
    result_type := f.prorettype;
END $_$;
ALTER FUNCTION acemq._test_prepare(caller name, consumer text, OUT role name, OUT call text, OUT result_type regtype, OUT problem text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_prepare(caller name, consumer text, OUT role name, OUT call text, OUT result_type regtype, OUT problem text) IS 'internal: the role and the query with which to call a handler, or why its consumer would stop';
CREATE FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean, OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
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
END $_$;
ALTER FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean, OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean, OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean) IS 'internal: a row of the outbox as it would be received, and why it has no payload';
CREATE FUNCTION acemq._test_record_key(key text) RETURNS acemq.claim
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO acemq.idempotency AS i
    SELECT key, 'CONFIRMED', NULL, at, at + (acemq._settings()).idempotency_retention FROM clock_timestamp() at
    ON CONFLICT (message_id) DO UPDATE
    SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = excluded.recorded_at, expires_at = excluded.expires_at
    WHERE i.expires_at <= excluded.recorded_at;
    RETURN CASE WHEN FOUND THEN 'claimed' WHEN acemq.idempotency_confirmed(key) THEN 'duplicate' ELSE 'in_progress' END;
END $$;
ALTER FUNCTION acemq._test_record_key(key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_record_key(key text) IS 'internal: stores an idempotency key as confirmed, if it is new';
CREATE FUNCTION acemq._test_remove(row_id bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    PERFORM acemq._test_on_outbox('DELETE FROM acemq.outbox WHERE id = $1::bigint', to_jsonb(row_id));
END $_$;
ALTER FUNCTION acemq._test_remove(row_id bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_remove(row_id bigint) IS 'internal: deletes a row that has been delivered or answered';
CREATE FUNCTION acemq._test_role_problem(role name) RETURNS text
    LANGUAGE sql
    AS $$
    SELECT format('role "%s" needs the privilege TEMPORARY on the database for test_drain()', role)
    WHERE NOT has_database_privilege(role, current_database(), 'TEMPORARY')
$$;
ALTER FUNCTION acemq._test_role_problem(role name) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_role_problem(role name) IS 'internal: why _test_run_as() cannot switch to a role, or null';
CREATE FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message, correlation_id text, causation_id text, traceparent text, tracestate text) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    caller_role constant text := current_setting('role');
    switches constant boolean := role <> current_user;
    wrapper constant name := 'acemq_test_call_' || to_regrole(quote_ident(role))::oid;
    -- An ack other than accept rolls the call back before deferred triggers could fire.
    wrapper_body constant text := $body$
        BEGIN
            EXECUTE query INTO result USING m;
            IF result IS NULL OR result OPERATOR(pg_catalog.~) '^([^(]|$|[(](accept){0,1},)' THEN
                SET CONSTRAINTS ALL IMMEDIATE;
            END IF;
        END $body$;
    settings text[] := nullif(current_setting('acemq_handler.setting_names', true), '');
    former_values text[];
    setting record;
    made record;
    constraints text;
    result text;
BEGIN
    IF query IS NULL THEN
        FOR made IN
            SELECT p.oid::regprocedure AS wrapper, pg_get_userbyid(proowner) AS owner FROM pg_depend JOIN pg_proc p ON p.oid = objid
            WHERE refclassid = 'pg_namespace'::regclass AND refobjid = pg_my_temp_schema() AND classid = 'pg_proc'::regclass
              AND starts_with(proname, 'acemq_test_call_')
        LOOP
            PERFORM set_config('role', made.owner, true) WHERE made.owner <> current_user;
            EXECUTE format('DROP FUNCTION %s', made.wrapper);
            PERFORM set_config('role', caller_role, true) WHERE current_setting('role') <> caller_role;
        END LOOP;
        RETURN NULL;
    END IF;
    IF m IS NULL THEN
        WITH code (source) AS MATERIALIZED (
                SELECT lower(coalesce(pg_get_function_sqlbody(oid), prosrc) COLLATE "C") FROM pg_proc
                WHERE oid >= 16384 AND pronamespace <> 'acemq'::regnamespace
                UNION ALL
                SELECT lower(pg_get_expr(expression, relation) COLLATE "C")
                FROM (SELECT polqual, polrelid FROM pg_policy UNION ALL SELECT polwithcheck, polrelid FROM pg_policy
                      UNION ALL SELECT adbin, adrelid FROM pg_attrdef) AS e (expression, relation)
                WHERE expression::text ~ 'funcid (2077|3294) '),  -- current_setting()
            named (name, is_set_here) AS (
                SELECT parts[2], strpos(source, 'set_config') > 0
                FROM code, regexp_matches(replace(source, '"', ''), '(''|set +|local +|session +)([a-z0-9_]+[.][a-z0-9_.]*)', 'g') parts),
            -- A name may also be put together, as in set_config('app.' || key, ...).
            prefixes AS (SELECT DISTINCT name FROM named WHERE name LIKE '%.' AND is_set_here),
            custom AS (
                SELECT name FROM named WHERE name NOT LIKE '%.'
                UNION SELECT name || word[1] FROM prefixes, code, regexp_matches(source, '''([a-z0-9_]+)''', 'g') word
                      WHERE EXISTS (TABLE prefixes)
                UNION SELECT 'acemq.' || unnest('{origin, owner, traceparent, tracestate, idempotency_lease, idempotency_retention}'::text[])
                UNION SELECT 'acemq_handler.' || unnest('{message, setting_names}'::text[]))
        SELECT ARRAY(
            SELECT name FROM custom WHERE coalesce('NO_SHOW_ALL' = ANY (pg_settings_get_flags(name)), true)
            UNION ALL
            SELECT name COLLATE "C" FROM pg_settings
            WHERE (context = 'user' OR context = 'superuser' AND has_parameter_privilege(name, 'SET'))
              AND name !~ '^(search_path|temp_buffers|transaction_.*)$') INTO settings;
        PERFORM set_config('acemq_handler.setting_names', settings::text, true);
    END IF;
    former_values := ARRAY(SELECT concat(current_setting(name, true)) FROM unnest(settings) name);
    PERFORM set_config('acemq_handler.message', jsonb_build_object(
        'correlation_id', correlation_id, 'causation_id', causation_id, 'traceparent', traceparent, 'tracestate', tracestate)::text, true);
    PERFORM set_config('role', role, true) WHERE switches;
    IF (SELECT bool_and(prosecdef AND prosrc = wrapper_body AND proconfig IS NULL AND pg_get_userbyid(proowner) = role)
        FROM pg_proc WHERE proname = wrapper AND pronamespace = pg_my_temp_schema()) IS NOT TRUE
    THEN
        IF to_regproc('pg_temp.' || wrapper) IS NOT NULL THEN
            EXECUTE format('DROP FUNCTION pg_temp.%I', wrapper);
        END IF;
        EXECUTE format('CREATE FUNCTION pg_temp.%I(query text, m anyelement, OUT result text) LANGUAGE plpgsql SECURITY DEFINER AS %L',
                       wrapper, wrapper_body);
        -- The handlers of other roles must not call it, whatever the default privileges.
        EXECUTE format('REVOKE ALL ON FUNCTION pg_temp.%I FROM %s', wrapper, (
            SELECT concat_ws(', ', 'PUBLIC', string_agg(grantee::regrole::text, ', ')) FROM pg_proc, aclexplode(proacl)
            WHERE proname = wrapper AND pronamespace = pg_my_temp_schema() AND grantee NOT IN (0, proowner)));
    END IF;
    PERFORM set_config('search_path', path, true);
    EXECUTE pg_catalog.format('SELECT pg_temp.%I($1, $2)', wrapper) INTO result USING query, m;
    -- A SET in the handler would outlast this function.
    IF pg_catalog.current_setting('search_path') OPERATOR(pg_catalog.<>) path THEN
        PERFORM pg_catalog.set_config('search_path', path, false);
    END IF;
    PERFORM set_config('role', caller_role, true) WHERE switches;
    FOR setting IN SELECT * FROM unnest(settings, former_values) AS s (name, value) WHERE concat(current_setting(name, true)) <> value LOOP
        IF concat(set_config(setting.name, NULL, true)) = setting.value THEN
            PERFORM set_config(setting.name, NULL, false);
        ELSE
            -- The test has set it, and if the transaction has had earlier statements, perhaps with SET LOCAL.
            PERFORM set_config(setting.name, setting.value, statement_timestamp() <> now());
        END IF;
    END LOOP;
    -- _test_defer_again() runs as the owner, who cannot name the constraints of a schema that is closed to it.
    SELECT string_agg(format('%s.%I', n.oid::regnamespace, conname), ', ') INTO constraints
    FROM pg_namespace n, LATERAL (SELECT conname FROM pg_constraint WHERE connamespace = n.oid
                                  GROUP BY conname HAVING bool_and(condeferred)) deferred
    WHERE NOT starts_with(nspname, 'pg_') AND has_schema_privilege(n.oid, 'USAGE')
      AND NOT has_schema_privilege((SELECT nspowner FROM pg_namespace WHERE nspname = 'acemq'), n.oid, 'USAGE');
    IF constraints IS NOT NULL THEN
        EXECUTE format('SET CONSTRAINTS %s DEFERRED', constraints);
    END IF;
    RETURN result;
END $_$;
ALTER FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message, correlation_id text, causation_id text, traceparent text, tracestate text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message, correlation_id text, causation_id text, traceparent text, tracestate text) IS 'internal: runs a query on a message, and then the deferred triggers, as a role that the caller may become';
CREATE FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) RETURNS text
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._test_saga_failed() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) IS 'internal: records a failed step in its run, and returns the outcome; null if it has no run';
CREATE FUNCTION acemq._test_saga_handle(m acemq.message) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._test_saga_handle() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._test_saga_handle(m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_saga_handle(m acemq.message) IS 'internal: _saga_handle() for the set tester';
CREATE FUNCTION acemq._test_set_aside(row_id bigint, c acemq.consumer, m acemq.message, parked boolean, error text, code text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
DECLARE
    properties constant bytea := acemq._test_copy_properties(row_id, m.attempt, jsonb_build_object(
        'x-acemq-error', error, 'acemq-error-code', code,
        'acemq-failed-at', to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24":"MI":"SS.MS"Z"')));
BEGIN
    IF NOT acemq._dead_letter_add(c.id, CASE WHEN parked THEN 'parked' ELSE 'dead_lettered' END, m, error, code, NULL, properties,
        (SELECT body FROM acemq._on_outbox('SELECT body FROM acemq.outbox WHERE id = $1::bigint', to_jsonb(row_id)) AS (body bytea)),
        acemq._scoped_key(c.idempotency_scope, acemq._test_key(c.idempotency_key, m)))
    THEN
        PERFORM acemq._test_add_copy(row_id, c.queue || CASE WHEN parked THEN '.parked' ELSE '.dlq' END, properties, NULL, NULL);
    END IF;
END $_$;
ALTER FUNCTION acemq._test_set_aside(row_id bigint, c acemq.consumer, m acemq.message, parked boolean, error text, code text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_set_aside(row_id bigint, c acemq.consumer, m acemq.message, parked boolean, error text, code text) IS 'internal: keeps a dead letter as a row of the table, or as a copy for its queue';
CREATE FUNCTION acemq._test_slip_step(row_id bigint, queue text, pipeline text, slip_form text, body bytea, content_type text) RETURNS text
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._test_slip_step() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._test_slip_step(row_id bigint, queue text, pipeline text, slip_form text, body bytea, content_type text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_slip_step(row_id bigint, queue text, pipeline text, slip_form text, body bytea, content_type text) IS 'internal: returns why the routing slip of a row cannot be followed; with a content type, also sends the body on';
CREATE FUNCTION acemq._test_take(row_id bigint) RETURNS SETOF acemq.consumer
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    o record;
    m acemq.message;
    reached acemq.consumer[];
    c acemq.consumer;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    SELECT * INTO o FROM acemq._on_outbox(
        'SELECT exchange, routing_key, ordering_key FROM acemq.outbox WHERE id = $1::bigint AND published_at IS NULL FOR UPDATE',
        to_jsonb(row_id)) AS (exchange text, routing_key text, lane text);
    IF NOT FOUND THEN
        RETURN;
    END IF;
    m := (acemq._test_read(row_id, NULL, false)).message;
    reached := ARRAY(
        SELECT DISTINCT ON (t.queue, CASE WHEN t.stream_offset IS NOT NULL THEN t.name END) t
        FROM acemq._routed_queues(o.exchange, o.routing_key, m.headers) queues, acemq.consumer t
        WHERE (t.queue || t.moving_from) && queues
          AND (t.stream_offset IS NULL OR coalesce(substring(o.lane FROM '^acemq[.]test ([^ ]+)') = t.id::text, true))
        ORDER BY t.queue, CASE WHEN t.stream_offset IS NOT NULL THEN t.name END, t.paused, t.name);
    IF NOT EXISTS (SELECT FROM unnest(reached) WHERE NOT paused) THEN
        RETURN;
    END IF;
    -- Its id is free again, as it is after sending.
    PERFORM acemq._test_on_outbox('UPDATE acemq.outbox SET published_at = now(), caller_id = false WHERE id = $1::bigint',
                                  to_jsonb(row_id));
    FOREACH c IN ARRAY reached LOOP
        IF c.paused THEN
            PERFORM acemq._test_add_copy(row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt), NULL,
                                         'acemq.test ' || c.id || ' paused');
        ELSE
            RETURN NEXT c;
        END IF;
    END LOOP;
END $_$;
ALTER FUNCTION acemq._test_take(row_id bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._test_take(row_id bigint) IS 'internal: the consumers that a row reaches; if there are any, it counts as published';
CREATE FUNCTION acemq._topic_matches(pattern text, routing_key text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT concat(nullif(routing_key, '') || '.') COLLATE "C" ~ concat('^', string_agg(
               CASE word WHEN '*' THEN '[^.]*[.]' WHEN '#' THEN '([^.]*[.])*'
                         ELSE regexp_replace(word COLLATE "C", '[!-/;-@[-^{-~]', E'\\\\\\&', 'g') || '[.]' END, '' ORDER BY n), '$')
    FROM string_to_table(pattern, '.') WITH ORDINALITY AS words (word, n)
$_$;
ALTER FUNCTION acemq._topic_matches(pattern text, routing_key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._topic_matches(pattern text, routing_key text) IS 'internal: whether a binding of a topic exchange matches a routing key';
CREATE FUNCTION acemq._topology_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    WITH every_declared AS (
        SELECT kind, CASE kind WHEN 'binding' THEN acemq._binding_name(meant) ELSE name END AS name, deploy,
               acemq._literal(name) AS quoted, d.*
        FROM acemq.declaration, acemq._without_stand_ins(definition) meant, jsonb_to_record(meant) AS d (
            type text, unroutable text, route text, dead_letter boolean, arguments jsonb,
            exchange text, queue text, destination text, routing_key text, bound boolean)
        -- An unbind stays only until the broker has done it.  A saga's queue is named after the database.
        WHERE meant IS NOT NULL AND bound IS NOT FALSE
          AND (kind, name) NOT IN (SELECT 'queue', c.queue FROM acemq.consumer c WHERE c.mode = 'saga')),
    declared AS (SELECT * FROM every_declared WHERE deploy IS NOT DISTINCT FROM of_deploy)
    SELECT statement FROM (
        SELECT 1, name, acemq._statement('declare_exchange', quoted, acemq._named_argument('type', type, 'topic'),
                                         acemq._named_argument('arguments', arguments::text, '{}'),
                                         acemq._named_argument('unroutable', unroutable, 'retry'))
        FROM declared WHERE kind = 'exchange' AND route IS NULL
        UNION ALL
        SELECT 2, name, acemq._statement('declare_pipeline', quoted, acemq._literal(string_to_array(route, ',')::text))
        FROM declared WHERE route IS NOT NULL
        UNION ALL
        -- declare_pipeline() also declares and binds a queue for each step, which may have been removed since.
        SELECT 3, step_queue,
               CASE WHEN EXISTS (SELECT FROM every_declared q WHERE q.kind = 'queue' AND q.name = step_queue)
                    THEN acemq._statement('unbind', acemq._literal(step_queue), quoted, acemq._literal(step))
                    ELSE acemq._statement('undeclare', acemq._literal('queue'), acemq._literal(step_queue)) END
        FROM declared p, string_to_table(route, ',') step, concat(name, '.', step) step_queue
        WHERE NOT EXISTS (SELECT FROM every_declared b WHERE (b.queue, b.exchange, b.routing_key) = (step_queue, p.name, step))
        UNION ALL
        SELECT 4, name, acemq._statement('declare_queue', quoted, acemq._named_argument('type', type, 'quorum'),
                                         CASE WHEN NOT dead_letter THEN 'dead_letter => false' END,
                                         acemq._named_argument('arguments', (arguments - implied)::text, '{}'))
        FROM declared, array_append(CASE WHEN dead_letter THEN '{x-dead-letter-exchange, x-dead-letter-routing-key}'::text[] END,
                                    'x-queue-type') implied
        WHERE kind = 'queue' AND type <> 'stream'
        UNION ALL
        SELECT 4, name, acemq._statement('declare_stream', quoted,
                                         acemq._named_argument('max_age', lower(arguments ->> 'x-max-age')),
                                         'max_bytes => ' || (arguments -> 'x-max-length-bytes')::bigint,
                                         'segment_bytes => ' || (arguments -> 'x-stream-max-segment-size-bytes')::bigint)
        FROM declared WHERE kind = 'queue' AND type = 'stream'
        UNION ALL
        SELECT 5, name, acemq._statement(CASE WHEN queue IS NULL THEN 'bind_exchange' ELSE 'bind' END,
                                         acemq._literal(coalesce(queue, destination)), acemq._literal(exchange),
                                         acemq._literal(routing_key), acemq._named_argument('arguments', arguments::text, '{}'))
        FROM declared WHERE kind = 'binding'
    ) AS statements (part, name, statement)
    ORDER BY part, name COLLATE "C", statement COLLATE "C"
$$;
ALTER FUNCTION acemq._topology_definitions(of_deploy text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._topology_definitions(of_deploy text) IS 'internal: the statements that declare exchanges, queues and bindings';
CREATE FUNCTION acemq._undo_stand_ins() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM FROM acemq.consumer WHERE queue = ANY (moving_from) ORDER BY name FOR UPDATE;
    PERFORM acemq._rebind(d, definition ->> 'meant_for', NULL)
    FROM acemq.declaration d WHERE kind = 'binding' AND jsonb_exists(definition, 'meant_for');
    DELETE FROM acemq.declaration WHERE kind = 'queue' AND jsonb_exists(definition, 'meant_for');
END
$$;
ALTER FUNCTION acemq._undo_stand_ins() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._undo_stand_ins() IS 'internal: gives all bindings back to the queues that they are meant for';
CREATE FUNCTION acemq._unread_queues() RETURNS TABLE(name text, messages bigint, cure text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    AS $_$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH unread AS (
        -- acemq-relay 0.4.0 reports only "stalled".
        SELECT convert_from(decode(name, 'hex'), 'UTF8') AS name, messages
        FROM jsonb_to_recordset(acemq._queue_report())
             AS (name text, messages bigint, consumers integer, unix_us bigint, stalled boolean, held boolean)
        WHERE (held OR stalled) AND consumers = 0 AND to_timestamp(unix_us / 1e6) > clock_timestamp() - interval '1 minute'),
    declared AS MATERIALIZED (SELECT * FROM jsonb_populate_recordset(NULL::acemq.declaration, acemq._rows_now('declaration'))),
    consumer AS MATERIALIZED (SELECT * FROM jsonb_populate_recordset(NULL::acemq.consumer, acemq._rows_now('consumer'))),
    known AS MATERIALIZED (
        SELECT DISTINCT ON (name) name, definition -> 'arguments' AS arguments, is_declared, last_consumer
        FROM (SELECT name, definition, true AS is_declared, NULL AS last_consumer FROM declared WHERE kind = 'queue'
              UNION ALL
              SELECT name, definition, false, last_consumer
              FROM jsonb_populate_recordset(NULL::acemq.former_queue, acemq._rows_now('former_queue'))) q
        ORDER BY name, is_declared DESC),
    dead_letter_route AS (
        SELECT DISTINCT arguments ->> 'x-dead-letter-exchange' AS exchange, arguments ->> 'x-dead-letter-routing-key' AS key FROM known),
    dead_letter_queue AS (
        SELECT b.queue FROM declared, jsonb_to_record(definition) AS b (queue text, exchange text, routing_key text)
        JOIN dead_letter_route r USING (exchange) WHERE r.key IS NULL OR r.key = b.routing_key OR b.routing_key ~ '^$|[*#]'
        UNION ALL
        SELECT key FROM dead_letter_route WHERE exchange = '')
    SELECT u.name, u.messages, coalesce(
        (SELECT format('Its consumer is paused.  Run %s', acemq._statement('consumer_resume', acemq._literal(c.name)))
         FROM consumer c WHERE u.name = ANY (moving_from || queue) AND paused LIMIT 1),
        (SELECT format('Consumer "%s" reads it after "%s": see acemq.consumers.  If that queue never runs empty, stop what '
                       'still sends to it.', c.name, moving_from[1])
         FROM consumer c WHERE u.name = ANY (moving_from || queue) LIMIT 1),
        format('To handle the messages, run %s  %sIf nobody needs them, %s.',
               acemq._statement('consumer_define', acemq._literal('drain ' || left(u.name, 30)), acemq._literal(u.name),
                   CASE WHEN last.name IS NULL THEN acemq._literal('YOUR_HANDLER')
                        ELSE acemq._literal(acemq._consumer_signature(last)) || '::regprocedure, ' || acemq._literal(
                            (acemq._changed_options(last) || jsonb_build_object('idempotency_scope', last.idempotency_scope))::text) END),
               CASE WHEN last.name IS NULL THEN 'If that handler has got copies of them from another queue, also pass the '
                                                'idempotency_scope that it had there.  ' END,
               CASE WHEN is_declared THEN 'remove the queue and its bindings from your definitions, and then delete it in the broker'
                    ELSE 'delete the queue in the broker.  If it belongs to somebody else now, run '
                         || rtrim(acemq._statement('undeclare', '''queue''', acemq._literal(u.name)), ';') END))
    FROM unread u JOIN known USING (name), jsonb_populate_record(NULL::acemq.consumer, last_consumer) last
    WHERE u.name !~ '[.](dlq|parked)$' AND arguments ->> 'x-queue-type' <> 'stream' AND NOT jsonb_exists(arguments, 'x-message-ttl')
      AND (u.name IN (TABLE dead_letter_queue)) IS NOT TRUE
      AND u.name NOT IN (SELECT coalesce(moving_from[1], queue) FROM consumer WHERE NOT paused);
END
$_$;
ALTER FUNCTION acemq._unread_queues() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._unread_queues() IS 'internal: present and former queues that have held messages for five minutes and have no consumer';
CREATE FUNCTION acemq._unresolved_sagas() RETURNS TABLE(count bigint, example text)
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT * FROM acemq._find($q$
        SELECT format('run %s of %L', id, name) FROM acemq.saga_run WHERE state = 'unresolved'
        $q$, VARIADIC ARRAY['saga_run'])
$_$;
ALTER FUNCTION acemq._unresolved_sagas() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._unresolved_sagas() IS 'internal: counts the saga runs whose compensation failed';
CREATE FUNCTION acemq._update_held_unbinds() RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF EXISTS (SELECT FROM acemq.declaration WHERE definition @> '{"bound": false}') THEN
        WITH held AS (SELECT * FROM acemq._held_unbinds()),
        freed AS (DELETE FROM acemq.declaration_result
                  WHERE starts_with(error, 'held back until') AND revision NOT IN (SELECT revision FROM held))
        INSERT INTO acemq.declaration_result (revision, error)
        SELECT * FROM held WHERE reason IS NOT NULL EXCEPT SELECT revision, error FROM acemq.declaration_result
        ON CONFLICT (revision) DO UPDATE SET error = excluded.error;
    END IF;
END $$;
ALTER FUNCTION acemq._update_held_unbinds() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._update_held_unbinds() IS 'internal: records why unbinds are held back, and makes the others pending again';
CREATE FUNCTION acemq._url_problem(url text) RETURNS text
    LANGUAGE plpgsql STRICT
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq._url_problem() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq._url_problem(url text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._url_problem(url text) IS 'internal: why a broker URL is invalid, or NULL';
CREATE FUNCTION acemq._verdict(name text, problem text, when_ok text, hint text) RETURNS SETOF acemq._check
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT name, problem IS NULL, coalesce(problem, when_ok), hint
$$;
ALTER FUNCTION acemq._verdict(name text, problem text, when_ok text, hint text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._verdict(name text, problem text, when_ok text, hint text) IS 'internal: the row of a check that is ok if the problem is NULL';
CREATE FUNCTION acemq._warn(message text, hint text, detail text DEFAULT NULL::text, code text DEFAULT '01000'::text) RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    noted constant text := current_setting('acemq_deploy.warnings', true);
BEGIN
    IF detail IS NULL THEN
        RAISE WARNING USING MESSAGE = message, HINT = hint, ERRCODE = code;
    ELSE
        RAISE WARNING USING MESSAGE = message, HINT = hint, ERRCODE = code, DETAIL = detail;
    END IF;
    PERFORM set_config('acemq_deploy.warnings', format(E'%s\n- %s.  %s', noted, message, hint), true) WHERE noted <> '';
    RETURN message;
END
$$;
ALTER FUNCTION acemq._warn(message text, hint text, detail text, code text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn(message text, hint text, detail text, code text) IS 'internal: raises a warning, notes it for the open deploy, and returns its message';
CREATE FUNCTION acemq._warn_of_changed_keys(c acemq.consumer, old acemq.consumer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM acemq._warn(
        format('consumer "%s" gets the idempotency_scope of the removed consumer "%s", and skips the messages that it has handled',
               c.name, min(f.name)),
        'If both were bound to the same messages, choose another scope, or let the consumer catch up before this change.')
    FROM acemq.former_consumers f
    WHERE c.idempotency_scope <> old.idempotency_scope AND c.idempotency_key <> 'none'
      AND f.idempotency_scope = c.idempotency_scope AND f.handler <> c.handler
      AND NOT EXISTS (SELECT FROM acemq.consumer o WHERE o.idempotency_scope = c.idempotency_scope)
    HAVING CASE WHEN count(*) > 0 THEN acemq._lacks_keys(c.idempotency_scope, old.idempotency_scope, NULL) END;
    IF old.idempotency_key = 'none' THEN
        RETURN;
    ELSIF c.idempotency_key <> old.idempotency_key THEN
        PERFORM acemq._warn(
            format('consumer "%s" has another idempotency_key than before, so it may handle a message again', c.name),
            format('Keep the option "idempotency_key": %s for as long as a message that it has handled may be sent again.',
                   to_json(old.idempotency_key)))
        WHERE acemq._lacks_keys(old.idempotency_scope, NULL, NULL);
    ELSIF c.idempotency_scope <> old.idempotency_scope THEN
        PERFORM acemq._warn(
            format('idempotency_scope "%s" lacks keys of "%s", so consumer "%s" may handle a message again',
                   c.idempotency_scope, old.idempotency_scope, c.name),
            format('Keep the option "idempotency_scope": %s, or first pause the consumer and copy the keys, as '
                   'docs/how-to/reorganize.md shows for a split.', to_json(old.idempotency_scope)))
        WHERE acemq._lacks_keys(old.idempotency_scope, c.idempotency_scope, (
            SELECT t.xmin FROM acemq.consumer t
            WHERE t.name = c.name AND t.paused AND t.idempotency_scope = old.idempotency_scope
              AND EXISTS (SELECT FROM acemq.consumer o WHERE o.name <> t.name AND o.idempotency_scope = t.idempotency_scope)));
    END IF;
END
$$;
ALTER FUNCTION acemq._warn_of_changed_keys(c acemq.consumer, old acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_changed_keys(c acemq.consumer, old acemq.consumer) IS 'internal: warns that a new definition does not find the keys that the old one has stored, or finds those of another';
CREATE FUNCTION acemq._warn_of_changes(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    SET enable_seqscan TO 'on'
    AS $$
BEGIN
    PERFORM acemq._warn_of_splits(deploy, successions), acemq._warn_of_waiting_messages(deploy, successions),
            acemq._warn_of_new_readers(deploy, successions), acemq._warn_of_taken_queues(deploy, successions),
            acemq._warn_of_misspelt_keys(deploy);
    PERFORM acemq._warn(finding, acemq._duplicate_consumers_hint())
    FROM (SELECT finding FROM acemq._duplicate_consumers() WHERE deploy = ANY (deploys) ORDER BY 1 LIMIT 10) d;
    PERFORM acemq._warn(finding, acemq._shared_scopes_hint())
    FROM (SELECT finding FROM acemq._shared_scopes() WHERE deploy = ANY (deploys) ORDER BY 1 LIMIT 10) d;
END
$$;
ALTER FUNCTION acemq._warn_of_changes(deploy text, successions jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_changes(deploy text, successions jsonb) IS 'internal: warns of the dangers in what the open deploy has done';
CREATE FUNCTION acemq._warn_of_foreign_messages(consumer text, old_consumer text, queue text) RETURNS text
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._warn(
        format('consumer "%s" may get messages that were meant for "%s", from queue "%s"', consumer, old_consumer, queue),
        format('Its handler must accept them, unless that queue is empty.  If "%s" is unrelated, give it a queue, and an '
               'idempotency_scope, that "%s" did not have.', consumer, old_consumer))
$$;
ALTER FUNCTION acemq._warn_of_foreign_messages(consumer text, old_consumer text, queue text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_foreign_messages(consumer text, old_consumer text, queue text) IS 'internal: warns that a handler may get the backlog of another one';
CREATE FUNCTION acemq._warn_of_kept_queue(c acemq.consumer, is_new boolean) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._warn_of_foreign_messages(c.name, f.name, c.queue) FROM acemq.former_consumer f
    WHERE CASE WHEN f.consumer ->> 'queue' = c.queue OR jsonb_exists(f.consumer -> 'moving_from', c.queue)
               THEN c.stream_offset IS NULL AND NOT f.has_successor AND f.consumer ->> 'handler' <> c.handler
                    AND NOT (is_new AND acemq._is_same_consumer(c, jsonb_populate_record(NULL::acemq.consumer, f.consumer))) END
$$;
ALTER FUNCTION acemq._warn_of_kept_queue(c acemq.consumer, is_new boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_kept_queue(c acemq.consumer, is_new boolean) IS 'internal: warns that a consumer gets the queue of another one that was removed earlier';
CREATE FUNCTION acemq._warn_of_kept_state(c acemq.consumer) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT CASE WHEN f.run_as <> c.run_as THEN acemq._warn(
        format('consumer "%s" does not get the state that is kept for role "%s"', c.name, f.run_as),
        format('To get it, drop the consumer, define it with "run_as": %s, and change the role afterwards.  '
               'Otherwise delete the state: see acemq.former_consumers.', to_json(f.run_as)))
    ELSE acemq._warn(
        format('consumer "%s" does not get the state that is kept for "%s", which had its %s but another queue and handler',
               c.name, f.name, CASE WHEN f.name = c.name THEN 'name' ELSE 'idempotency_scope' END),
        format('To get it, drop the consumer, and first define it with queue "%s" or handler %s.  Otherwise delete the state: %s',
               f.consumer ->> 'queue', f.consumer ->> 'handler', acemq._statement('former_consumer_drop', acemq._literal(f.id::text)))) END
    FROM acemq.former_consumer f
    WHERE CASE WHEN f.name <> c.name AND f.consumer ->> 'idempotency_scope' IS DISTINCT FROM nullif(c.idempotency_scope, '') THEN false
               WHEN f.run_as <> c.run_as THEN NOT EXISTS (SELECT FROM acemq.former_consumer WHERE name = c.name AND run_as = c.run_as)
               ELSE NOT (f.has_successor OR acemq._is_same_consumer(c, jsonb_populate_record(NULL::acemq.consumer, f.consumer))) END
$$;
ALTER FUNCTION acemq._warn_of_kept_state(c acemq.consumer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_kept_state(c acemq.consumer) IS 'internal: warns of kept state that shares only a name or a scope with a new consumer';
CREATE FUNCTION acemq._warn_of_misspelt_keys(deploy text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $_$
    WITH changed AS (
        SELECT coalesce(before, definition) AS binding, before IS NULL AS is_new
        FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = $1 AND kind = 'binding' AND (before IS NULL) = (definition @> '{"bound": true}')),
    alike AS (
        SELECT binding ->> 'queue' AS queue, binding ->> 'exchange' AS exchange,
               min(key) FILTER (WHERE is_new) AS new_key, min(key) FILTER (WHERE NOT is_new) AS old_key
        FROM changed, LATERAL (SELECT binding ->> 'routing_key') AS k (key), generate_series(1, length(key) + 1) place
        WHERE length(key) > 3 AND substr(key, place, 1) !~ '[0-9*#]'
        GROUP BY 1, 2, overlay(key PLACING '' FROM place FOR 1))
    SELECT acemq._warn(
        format('queue "%s" is now bound to exchange "%s" with key "%s", and no longer with "%s"', queue, exchange, new_key, old_key),
        'If the new key is misspelt, correct it and run the file again.  Until then the queue misses those messages.')
    FROM (SELECT DISTINCT * FROM alike WHERE new_key <> old_key AND queue IS NOT NULL ORDER BY 1, 2, 3, 4 LIMIT 10) pairs
$_$;
ALTER FUNCTION acemq._warn_of_misspelt_keys(deploy text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_misspelt_keys(deploy text) IS 'internal: warns of a binding that the open deploy has replaced by one with nearly the same key';
CREATE FUNCTION acemq._warn_of_new_readers(deploy text, successions jsonb) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
    SELECT acemq._warn(
        format('consumer "%s" begins at "%s", and not where "%s" has stopped in stream "%s"', c.name, c.stream_offset, f.name, c.queue),
        format('If it is to replace that reader, give it the option "idempotency_scope": %s before it starts.', to_json(f.idempotency_scope)))
    FROM acemq.deploy_item i JOIN acemq.consumer c USING (name) JOIN acemq.former_consumers f USING (queue)
    WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NULL AND f.deploy = $1 AND f.removed_at = now()
      AND c.stream_offset IS NOT NULL AND NOT EXISTS (SELECT FROM acemq.consumer_position p WHERE p.consumer = c.id);
    SELECT acemq._warn(
        format('consumer "%s" does not finish queue "%s" of the removed consumer "%s"', c.name, f.queue, f.name),
        format('If it is to take over the work of "%s", first give both one idempotency_scope, as docs/how-to/reorganize.md '
               'shows for a merge.  The doctor reports messages that stay in the queue.', f.name))
    FROM acemq._binding_heirs($1, ARRAY(SELECT consumer ->> 'queue' FROM acemq.former_consumer
                                        WHERE removed_at = now() AND consumer ->> 'stream_offset' IS NULL)) h
    JOIN acemq.former_consumers f ON f.queue = h.old_queue JOIN acemq.consumer c ON c.queue = h.queue
    WHERE newly AND f.deploy = $1 AND f.removed_at = now()
      -- The bindings of a consumer that has moved look new too.
      AND (successions #> ARRAY[c.name, 'was', '0'] IS NULL
           OR successions #> ARRAY[c.name, 'was'] @> jsonb_build_array(jsonb_build_object('queue', c.queue)));
$_$;
ALTER FUNCTION acemq._warn_of_new_readers(deploy text, successions jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_new_readers(deploy text, successions jsonb) IS 'internal: warns of a consumer that gets the messages of a removed one, but not its state';
CREATE FUNCTION acemq._warn_of_order(message text) RETURNS text
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._warn(message,
        'Before this deploy, stop the senders and let the queues drain, the one with the older messages first.  Send again '
        'when acemq.topology_wait() has returned.  That is safe, although this warning still appears.')
$$;
ALTER FUNCTION acemq._warn_of_order(message text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_order(message text) IS 'internal: warns that a deploy can change the order of the messages that wait in queues';
CREATE FUNCTION acemq._warn_of_position(heir text, old_name text, p acemq.consumer_position) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._warn(
        format('consumer "%s" continues %s in stream "%s", at the position of "%s", and does not begin at "%s"', heir,
               coalesce('after offset ' || p.handled, 'from ' || p.start), queue, old_name, stream_offset),
        format('If it is to begin anew, as when you rebuild its table, run this once before acemq.deploy_end() or the commit: %s',
               acemq._statement('consumer_seek', acemq._literal(heir), acemq._literal(stream_offset))))
    FROM acemq.consumer
    WHERE name = heir AND (p.handled IS NOT NULL OR p.error IS NOT NULL OR p.start <> acemq._stream_start(stream_offset))
$$;
ALTER FUNCTION acemq._warn_of_position(heir text, old_name text, p acemq.consumer_position) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_position(heir text, old_name text, p acemq.consumer_position) IS 'internal: warns that a reader has inherited a position';
CREATE FUNCTION acemq._warn_of_splits(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $_$
DECLARE
    s record;
    steps constant text := 'docs/how-to/reorganize.md has the steps.';
BEGIN
    FOR s IN
        WITH lost AS MATERIALIZED (SELECT * FROM acemq._lost_bindings(deploy, successions) WHERE reader IS NOT NULL),
        added AS MATERIALIZED (
            SELECT definition FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
            JOIN acemq.consumer c ON c.queue = definition ->> 'queue'
            WHERE i.deploy = $1 AND kind = 'binding' AND before IS NULL AND definition @> '{"bound": true}' AND EXISTS (TABLE lost)
              -- It has only moved with its consumer.
              AND NOT EXISTS (SELECT FROM acemq.deploy_item o, jsonb_array_elements(successions -> c.name -> 'was') old
                              WHERE o.deploy = $1 AND o.kind = 'binding' AND o.before IS NOT NULL
                                AND o.name = acemq._binding_name(definition || jsonb_build_object('queue', old -> 'queue'))))
        SELECT DISTINCT giver, taker, old_handler, one ->> 'queue' AS queue
        FROM acemq._overlapping(ARRAY(SELECT binding FROM lost), ARRAY(TABLE added)) JOIN lost ON binding = one
        JOIN acemq.consumer giver ON giver.name = reader JOIN acemq.consumer taker ON taker.queue = other ->> 'queue'
        WHERE giver.queue <> taker.queue
    LOOP
        PERFORM acemq._warn(
            format('consumer "%s" takes messages over from "%s", and a few may take effect twice', (s.taker).name, (s.giver).name),
            format('If this is a split, give both the same idempotency_key and, for a while, the option "idempotency_scope": %s.  %s',
                   to_json((s.giver).idempotency_scope), steps))
        WHERE NOT acemq._share_keys(s.giver, s.taker);
        -- A pause helps only if each ordering key moves as a whole, and the taker has no older messages itself.
        PERFORM acemq._warn_of_order(
            format('consumer "%s" takes messages over from "%s", and may handle them out of order', (s.taker).name, (s.giver).name))
        WHERE (s.taker).ordered_by IS NOT NULL
          AND NOT ((s.taker).paused AND (s.taker).ordered_by = 'routing_key'
                   AND successions #> ARRAY[(s.taker).name, 'was', '0'] IS NULL);
        PERFORM acemq._warn(
            format('consumer "%s" has a new handler, but queue "%s" may still have messages for "%s"',
                   (s.giver).name, s.queue, (s.taker).name),
            format('Change the handler in a later deploy: %s', steps))
        WHERE s.old_handler <> (s.giver).handler;
    END LOOP;
END
$_$;
ALTER FUNCTION acemq._warn_of_splits(deploy text, successions jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_splits(deploy text, successions jsonb) IS 'internal: warns of bindings that pass from one consumer to another';
CREATE FUNCTION acemq._warn_of_taken_queues(deploy text, successions jsonb) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $_$
    WITH had AS MATERIALIZED (
        SELECT old.name, old.handler, q AS queue, q = old.queue AS was_own
        FROM acemq.deploy_item i, jsonb_populate_record(NULL::acemq.consumer, i.before) old, unnest(old.moving_from || old.queue) q
        WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NOT NULL AND old.stream_offset IS NULL),
    taken AS MATERIALIZED (
        SELECT c.name, c.queue AS own_queue, c.handler, had.name AS old_name, had.queue, was_own
        FROM acemq.consumer c, unnest(c.moving_from || c.queue) q JOIN had ON had.queue = q
        WHERE c.deploy = $1 AND c.handler <> had.handler AND (c.name, q) NOT IN (SELECT name, queue FROM had)),
    lost AS MATERIALIZED (SELECT binding FROM acemq._lost_bindings($1, successions))
    SELECT acemq._warn_of_foreign_messages(name, old_name, queue) FROM taken t
    WHERE CASE WHEN was_own THEN EXISTS (
                   SELECT FROM lost WHERE binding ->> 'queue' = t.queue AND NOT EXISTS (
                       SELECT FROM acemq.declaration d
                       WHERE CASE WHEN d.definition @> jsonb_build_object('queue', own_queue, 'exchange', binding -> 'exchange', 'bound', true)
                                  THEN acemq._binding_demands(d.definition) <@ acemq._binding_demands(binding) END))
               ELSE NOT coalesce(successions -> t.name -> 'was', '[]') @> jsonb_build_array(jsonb_build_object('name', old_name))
                    AND NOT EXISTS (SELECT FROM acemq.former_queue f WHERE f.name = t.queue AND f.last_consumer ->> 'handler' = t.handler) END
$_$;
ALTER FUNCTION acemq._warn_of_taken_queues(deploy text, successions jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_taken_queues(deploy text, successions jsonb) IS 'internal: warns of a consumer to which the open deploy gives the backlog of another';
CREATE FUNCTION acemq._warn_of_waiting_messages(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $_$
DECLARE
    lost constant jsonb[] := ARRAY(
        SELECT binding || jsonb_build_object('reader', reader, 'reads', c.queue)
        FROM acemq._lost_bindings(deploy, successions) LEFT JOIN acemq.consumer c ON c.name = reader);
    exchanges constant jsonb := (
        SELECT jsonb_object_agg(exchange, acemq._exchange_type(exchange)) FROM (SELECT DISTINCT b ->> 'exchange' FROM unnest(lost) b) e (exchange));
    waiting jsonb[];
    takers text[];
BEGIN
    waiting := ARRAY(SELECT w.* FROM acemq._on_outbox($q$
        SELECT to_jsonb(w) FROM (
            SELECT exchange, routing_key, CASE $1 ->> exchange WHEN 'headers' THEN headers END AS headers, count(*),
                   bool_or(coalesce(not_before, ladder_due_at) IS NOT NULL) AS is_scheduled
            FROM acemq.outbox WHERE jsonb_exists($1, exchange) AND published_at IS NULL GROUP BY 1, 2, 3) w
        $q$, exchanges) AS w (messages jsonb));
    IF waiting = '{}' THEN
        RETURN;
    END IF;
    takers := ARRAY(SELECT definition ->> 'queue' FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
                    WHERE i.deploy = $1 AND kind = 'binding' AND before IS NULL AND definition @> '{"bound": true}');
    PERFORM acemq._warn(
        format('scheduled or waiting messages for exchange "%s" will miss %s: %s with routing key "%s"', binding ->> 'exchange',
               coalesce('consumer "' || (binding ->> 'reader') || '"', 'queue "' || (binding ->> 'queue') || '"',
                        'exchange "' || (binding ->> 'destination') || '"'), missed ->> 'count', missed ->> 'routing_key'),
        format('Keep a binding like "%s" until acemq.outbox_pending no longer has them, or remove them with acemq.outbox_cancel().',
               acemq._binding_name(binding)))
    FROM (SELECT one, array_agg(other) FROM acemq._overlapping(lost, waiting) GROUP BY one) AS hit (binding, messages), LATERAL (
        SELECT other FROM unnest(messages) other
        WHERE CASE WHEN NOT (other @> '{"is_scheduled": true}' OR binding ->> 'reader' IS NOT NULL) THEN false
                   WHEN exchanges ->> (binding ->> 'exchange') = 'headers'
                        AND NOT acemq._headers_match(binding -> 'arguments', other -> 'headers') THEN false
                   ELSE NOT acemq._routed_queues(binding ->> 'exchange', other ->> 'routing_key', other -> 'headers')
                            && (takers || ARRAY[binding ->> 'reads', binding ->> 'queue']) END
        LIMIT 1) AS first (missed);
END
$_$;
ALTER FUNCTION acemq._warn_of_waiting_messages(deploy text, successions jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_of_waiting_messages(deploy text, successions jsonb) IS 'internal: warns of messages in the outbox whose binding the open deploy has removed';
CREATE FUNCTION acemq._warn_unless_repeated(o acemq.outbox) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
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
ALTER FUNCTION acemq._warn_unless_repeated(o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_unless_repeated(o acemq.outbox) IS 'internal: warns if another message has this one''s id';
CREATE FUNCTION acemq._warn_without_definitions() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF EXISTS (TABLE acemq.declaration) OR EXISTS (TABLE acemq.consumer) THEN
        RETURN;
    ELSIF acemq.definitions() = '' THEN
        PERFORM acemq._warn('this restored database has no definitions',
            detail => 'Exchanges, queues, consumers, sagas and schemas are rows, so a schema-only dump omits them.',
            hint => 'If the original has any, call acemq.definitions() there and run the result here.');
    END IF;
END
$$;
ALTER FUNCTION acemq._warn_without_definitions() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_without_definitions() IS 'internal: what relay_resume() says after a schema-only dump was loaded';
CREATE FUNCTION acemq._warn_without_unit(label text, written text, large integer DEFAULT 1000) RETURNS void
    LANGUAGE plpgsql
    SET "IntervalStyle" TO 'postgres'
    AS $_$
BEGIN
    IF (CASE WHEN written ~ '^ *[+]{0,1}[0-9]{1,12}([.][0-9]*){0,1} *$' THEN written::numeric >= large END) THEN
        PERFORM acemq._warn(format('%s has no unit, so %s means seconds, which is %s', label, written, justify_hours(written::interval)),
                            format('Write "%1$s ms" or "%1$s s".', btrim(written)));
    END IF;
END $_$;
ALTER FUNCTION acemq._warn_without_unit(label text, written text, large integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._warn_without_unit(label text, written text, large integer) IS 'internal: warns of a valid duration that is a large number without a unit';
CREATE FUNCTION acemq._wire_headers(o acemq.outbox) RETURNS jsonb
    LANGUAGE sql STABLE
    AS $$
    SELECT acemq._envelope(o.headers, o.message_id, o.type, o.version, o.correlation_id, o.causation_id, o.origin,
                           o.reply_to, o.created_at, o.exchange, o.routing_key, o.content_type, o.ladder_due_at)
$$;
ALTER FUNCTION acemq._wire_headers(o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._wire_headers(o acemq.outbox) IS 'internal: all headers of a message, with the envelope';
CREATE FUNCTION acemq._wire_properties(o acemq.outbox) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
BEGIN
    o.ladder_due_at := NULL;
    RETURN coalesce(o.properties, acemq._amqp_properties(jsonb_build_object(
        'content_type', o.content_type, 'message_id', o.message_id, 'reply_to', o.reply_to, 'priority', o.priority,
        'delivery_mode', CASE WHEN o.persistent THEN 2 ELSE 1 END, 'expiration', o.expiration::text,
        'correlation_id', CASE WHEN octet_length(o.correlation_id) <= 255 THEN o.correlation_id END), acemq._wire_headers(o)));
END $$;
ALTER FUNCTION acemq._wire_properties(o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._wire_properties(o acemq.outbox) IS 'internal: the encoded properties with which a row would be sent';
CREATE FUNCTION acemq._with_inherited_ids(INOUT o acemq.outbox) RETURNS acemq.outbox
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    o.correlation_id := coalesce(o.correlation_id, acemq._inherited('correlation_id'));
    o.causation_id := coalesce(o.causation_id, acemq._inherited('causation_id'));
END $$;
ALTER FUNCTION acemq._with_inherited_ids(INOUT o acemq.outbox) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._with_inherited_ids(INOUT o acemq.outbox) IS 'internal: fills in the correlation and causation ids that the caller has not given';
CREATE FUNCTION acemq._with_inherited_trace(headers jsonb) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    parent constant text := acemq._inherited('traceparent');
BEGIN
    IF parent IS NULL OR jsonb_exists(headers, 'traceparent') THEN
        RETURN headers;
    END IF;
    RETURN jsonb_strip_nulls(jsonb_build_object('traceparent', parent, 'tracestate', acemq._inherited('tracestate')))
           || coalesce(headers, '{}');
END $$;
ALTER FUNCTION acemq._with_inherited_trace(headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._with_inherited_trace(headers jsonb) IS 'internal: headers, with the trace context of the message being handled unless they have one';
CREATE FUNCTION acemq._with_trace_context(headers jsonb) RETURNS jsonb
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
    parent constant text COLLATE "C" := btrim(current_setting('acemq.traceparent', true), E' \t\r\n');
    state constant text COLLATE "C" := btrim(current_setting('acemq.tracestate', true), E' \t\r\n');
BEGIN
    -- A version after 00 may append fields.
    IF parent IS NULL OR parent !~ '^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}($|-)'
       OR parent ~ '^(ff|00.{54}|..-0{32}|.{36}0{16})' OR jsonb_exists(headers, 'traceparent') THEN
        RETURN headers;
    END IF;
    -- Flags without a known meaning must leave as zero.
    RETURN jsonb_strip_nulls(jsonb_build_object(
               'traceparent', '00' || substr(parent, 3, 51) || '0'
                   || (('x' || substr(parent, 55, 1))::bit(4)::integer & CASE WHEN parent LIKE '00%' THEN 3 ELSE 1 END),
               'tracestate', CASE WHEN state LIKE '%=%' AND octet_length(state) <= 1024 AND state !~ E'[^\t -~]' THEN state END))
           || coalesce(headers, '{}');
END $_$;
ALTER FUNCTION acemq._with_trace_context(headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._with_trace_context(headers jsonb) IS 'internal: checked headers, with the session''s trace context unless they have one';
CREATE FUNCTION acemq._without_nulls(headers jsonb) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
BEGIN
    RETURN headers - ARRAY(SELECT key FROM jsonb_each(headers) WHERE value = 'null');
END $$;
ALTER FUNCTION acemq._without_nulls(headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._without_nulls(headers jsonb) IS 'internal: a JSON object without its own null members; nested ones stay';
CREATE FUNCTION acemq._without_stand_ins(definition jsonb) RETURNS jsonb
    LANGUAGE sql STABLE
    AS $$
    SELECT CASE WHEN NOT jsonb_exists(definition, 'meant_for') THEN definition
                WHEN jsonb_exists(definition, 'queue')
                THEN definition - 'meant_for' || jsonb_build_object('queue', definition -> 'meant_for') END
$$;
ALTER FUNCTION acemq._without_stand_ins(definition jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq._without_stand_ins(definition jsonb) IS 'internal: a declaration as it would be without stand-ins; null for a stand-in itself';
CREATE FUNCTION acemq.accept() RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('accept'::text, NULL::text)::acemq.ack;
ALTER FUNCTION acemq.accept() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.accept() IS 'for a handler to return: commit the work and acknowledge the message';
CREATE FUNCTION acemq.avro_bundle(definition text, others text[]) RETURNS text
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.avro_bundle() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.avro_bundle(definition text, others text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.avro_bundle(definition text, others text[]) IS 'returns one self-contained Avro definition, by copying in the named types that it uses from the other definitions';
CREATE FUNCTION acemq.avro_decode(body bytea, subject text DEFAULT NULL::text, version integer DEFAULT NULL::integer) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.avro_decode() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.avro_decode(body bytea, subject text, version integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.avro_decode(body bytea, subject text, version integer) IS 'decodes an Avro body. Given a subject, it converts the value to a version of that subject, by default the latest';
CREATE FUNCTION acemq.avro_encode(subject text, value jsonb, version integer DEFAULT NULL::integer) RETURNS bytea
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.avro_encode() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.avro_encode(subject text, value jsonb, version integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.avro_encode(subject text, value jsonb, version integer) IS 'encodes a value as an Avro body that begins with the id of its schema. The default version is the latest of the subject';
CREATE FUNCTION acemq.bind(queue text, exchange text, routing_key text DEFAULT ''::text, arguments jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, true, to_exchange => false)$$;
ALTER FUNCTION acemq.bind(queue text, exchange text, routing_key text, arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.bind(queue text, exchange text, routing_key text, arguments jsonb) IS 'binds a queue to an exchange when this transaction commits';
CREATE FUNCTION acemq.bind_exchange(destination text, source text, routing_key text DEFAULT ''::text, arguments jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$SELECT acemq._declare_binding(destination, source, routing_key, arguments, true, to_exchange => true)$$;
ALTER FUNCTION acemq.bind_exchange(destination text, source text, routing_key text, arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.bind_exchange(destination text, source text, routing_key text, arguments jsonb) IS 'binds an exchange to another when this transaction commits';
CREATE FUNCTION acemq.claim_check_decode(body bytea) RETURNS bytea
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    key constant text := acemq.claim_check_key(body);
    payload constant bytea := CASE WHEN key IS NOT NULL THEN acemq.claim_check_get(key)
                                   WHEN substr(body, 1, 3) = decode('ac0100', 'hex') THEN substr(body, 4) ELSE body END;
BEGIN
    IF payload IS NULL THEN
        PERFORM acemq._require('body', body), acemq._not_found('AQ002',
            format('the payload of argument "body" is not held under key "%s"', key),
            'It was deleted or purged before the message was read, or it was checked in elsewhere.');
    END IF;
    RETURN payload;
END $$;
ALTER FUNCTION acemq.claim_check_decode(body bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.claim_check_decode(body bytea) IS 'returns the payload of a body that claim_check_encode() or an AceMQ library has made. Any other body is returned unchanged';
CREATE FUNCTION acemq.claim_check_delete(key text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
BEGIN
    PERFORM acemq._require_key(key);
    DELETE FROM acemq.claim_check c WHERE c.key = $1;
    RETURN FOUND;
END $_$;
ALTER FUNCTION acemq.claim_check_delete(key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.claim_check_delete(key text) IS 'deletes the payload under a key, even if a message still refers to it. Returns false if there is none';
CREATE FUNCTION acemq.claim_check_encode(payload bytea, threshold integer DEFAULT 65536) RETURNS bytea
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM acemq._require('payload', payload), acemq._require_at_least('threshold', threshold, 0);
    RETURN CASE WHEN octet_length(payload) < coalesce(threshold, 65536) THEN decode('ac0100', 'hex') || payload
                ELSE decode('ac0101', 'hex') || convert_to(acemq.claim_check_put(payload), 'UTF8') END;
END $$;
ALTER FUNCTION acemq.claim_check_encode(payload bytea, threshold integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.claim_check_encode(payload bytea, threshold integer) IS 'returns a message body for the payload. A payload of threshold bytes or more is stored, and the body holds only its key';
CREATE FUNCTION acemq.claim_check_get(key text) RETURNS bytea
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
BEGIN
    PERFORM acemq._require_key(key);
    RETURN (SELECT payload FROM acemq.claim_check c WHERE c.key = $1);
END $_$;
ALTER FUNCTION acemq.claim_check_get(key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.claim_check_get(key text) IS 'returns the payload that is stored under a key, or null if there is none';
CREATE FUNCTION acemq.claim_check_key(body bytea) RETURNS text
    LANGUAGE plpgsql IMMUTABLE STRICT SECURITY DEFINER PARALLEL SAFE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN CASE WHEN acemq._framed_key(body) IS NOT NULL
                THEN acemq._require_key(acemq._framed_key(body), 'AQ002', 'body', 'refers to a payload by what ') END;
END $$;
ALTER FUNCTION acemq.claim_check_key(body bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.claim_check_key(body bytea) IS 'returns the key in a body that is a claim check, and null for any other body';
CREATE FUNCTION acemq.claim_check_purge(older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET row_security TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - acemq._duration('older_than', older_than, 0);
    purged bigint;
BEGIN
    -- The planner takes any array for short, so it always hashes this one.  A join could read the outbox for each payload.
    WITH needed (keys) AS MATERIALIZED (SELECT ARRAY(
             SELECT acemq._framed_key(body) FROM acemq.outbox
             WHERE published_at IS NULL AND CASE WHEN octet_length(body) <= 131 THEN acemq._framed_key(body) IS NOT NULL END
             UNION ALL SELECT claim FROM acemq.dead_letter WHERE claim IS NOT NULL)),
         kept AS (UPDATE acemq.claim_check SET created_at = clock_timestamp()
                  WHERE key = ANY (ARRAY(SELECT key FROM acemq.claim_check WHERE key = ANY ((TABLE needed)::text[]) FOR NO KEY UPDATE SKIP LOCKED)))
    DELETE FROM acemq.claim_check
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM acemq.claim_check
                            WHERE created_at <= cutoff AND key NOT IN (SELECT unnest(keys) FROM needed) FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
ALTER FUNCTION acemq.claim_check_purge(older_than interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.claim_check_purge(older_than interval) IS 'deletes payloads older than older_than, except those that an unsent message in the outbox or a row of acemq.dead_letters refers to, and returns how many';
CREATE FUNCTION acemq.claim_check_put(payload bytea) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    new_key text;
BEGIN
    PERFORM acemq._require('payload', payload);
    IF octet_length(payload) > 500 * 1024 * 1024 THEN
        PERFORM acemq._refuse('54000', 'payload', format('has %s bytes, which is more than the claim check keeps', octet_length(payload)),
                              'Check it in as several payloads of at most 500 MB.');
    END IF;
    INSERT INTO acemq.claim_check (key, payload) VALUES (gen_random_uuid(), payload) RETURNING key INTO new_key;
    IF NOT FOUND THEN
        RAISE triggered_action_exception USING MESSAGE = 'a trigger or rule of table "acemq.claim_check" has dropped the payload';
    END IF;
    RETURN new_key;
END $$;
ALTER FUNCTION acemq.claim_check_put(payload bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.claim_check_put(payload bytea) IS 'stores a payload in this transaction and returns the key, a random UUID';
CREATE FUNCTION acemq.consumer_alter(name text, handler regproc DEFAULT NULL::regproc, concurrency integer DEFAULT NULL::integer, prefetch integer DEFAULT NULL::integer, max_attempts integer DEFAULT NULL::integer, retry_delay interval DEFAULT NULL::interval, retry_backoff double precision DEFAULT NULL::double precision, retry_delay_max interval DEFAULT NULL::interval, give_up_after interval DEFAULT NULL::interval, timeout interval DEFAULT NULL::interval, idempotency_key text DEFAULT NULL::text, idempotency_scope text DEFAULT NULL::text, ordered_by text DEFAULT NULL::text, run_as name DEFAULT NULL::name, log boolean DEFAULT NULL::boolean, mode text DEFAULT NULL::text, pipeline text DEFAULT NULL::text, slip_form text DEFAULT NULL::text, stream_offset text DEFAULT NULL::text, on_error text DEFAULT NULL::text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    AS $$
    SELECT acemq._consumer_manage(current_user::acemq._caller, 'alter', name, NULL, handler, jsonb_strip_nulls(jsonb_build_object(
        'concurrency', concurrency, 'prefetch', prefetch, 'max_attempts', max_attempts, 'retry_delay', retry_delay,
        'retry_backoff', retry_backoff, 'retry_delay_max', retry_delay_max, 'give_up_after', give_up_after,
        'timeout', timeout, 'idempotency_key', idempotency_key, 'idempotency_scope', idempotency_scope,
        'ordered_by', ordered_by, 'run_as', run_as, 'log', log, 'mode', mode, 'pipeline', pipeline,
        'slip_form', slip_form, 'stream_offset', stream_offset, 'on_error', on_error)))
$$;
ALTER FUNCTION acemq.consumer_alter(name text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.consumer_alter(name text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) IS 'changes the handler or options of a consumer. An option that is null keeps its value';
CREATE FUNCTION acemq.consumer_create(name text, queue text, handler regproc, concurrency integer DEFAULT NULL::integer, prefetch integer DEFAULT NULL::integer, max_attempts integer DEFAULT NULL::integer, retry_delay interval DEFAULT NULL::interval, retry_backoff double precision DEFAULT NULL::double precision, retry_delay_max interval DEFAULT NULL::interval, give_up_after interval DEFAULT NULL::interval, timeout interval DEFAULT NULL::interval, idempotency_key text DEFAULT NULL::text, idempotency_scope text DEFAULT NULL::text, ordered_by text DEFAULT NULL::text, run_as name DEFAULT NULL::name, log boolean DEFAULT NULL::boolean, mode text DEFAULT NULL::text, pipeline text DEFAULT NULL::text, slip_form text DEFAULT NULL::text, stream_offset text DEFAULT NULL::text, on_error text DEFAULT NULL::text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    AS $$
    SELECT acemq._consumer_manage(current_user::acemq._caller, 'create', name, queue, handler, jsonb_strip_nulls(jsonb_build_object(
        'concurrency', concurrency, 'prefetch', prefetch, 'max_attempts', max_attempts, 'retry_delay', retry_delay,
        'retry_backoff', retry_backoff, 'retry_delay_max', retry_delay_max, 'give_up_after', give_up_after,
        'timeout', timeout, 'idempotency_key', idempotency_key, 'idempotency_scope', idempotency_scope,
        'ordered_by', ordered_by, 'run_as', run_as, 'log', log, 'mode', mode, 'pipeline', pipeline,
        'slip_form', slip_form, 'stream_offset', stream_offset, 'on_error', on_error)))
$$;
ALTER FUNCTION acemq.consumer_create(name text, queue text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.consumer_create(name text, queue text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) IS 'creates a consumer, which calls the handler for the messages of the queue once this transaction commits. An option that is null gets its default';
CREATE FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._consumer_manage(current_user::acemq._caller, 'define', name, queue, handler, options)
$$;
ALTER FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb) IS 'creates a consumer or replaces its definition. An option that is omitted returns to its default';
CREATE FUNCTION acemq.consumer_drop(name text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._consumer_manage(current_user::acemq._caller, 'drop', name)
$$;
ALTER FUNCTION acemq.consumer_drop(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.consumer_drop(name text) IS 'removes a consumer. Its queues and their messages stay';
CREATE FUNCTION acemq.consumer_pause(name text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._consumer_manage(current_user::acemq._caller, 'pause', name)
$$;
ALTER FUNCTION acemq.consumer_pause(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.consumer_pause(name text) IS 'stops a consumer until it is resumed. Its messages stay in the queue';
CREATE FUNCTION acemq.consumer_resume(name text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._consumer_manage(current_user::acemq._caller, 'resume', name)
$$;
ALTER FUNCTION acemq.consumer_resume(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.consumer_resume(name text) IS 'resumes a paused consumer';
CREATE FUNCTION acemq.consumer_seek(name text, stream_offset text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.consumer_seek() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.consumer_seek(name text, stream_offset text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.consumer_seek(name text, stream_offset text) IS 'moves a stream reader to another position, which is first, last, next, an offset or a timestamp';
CREATE FUNCTION acemq.dead_letter_discard(id bigint) RETURNS boolean
    LANGUAGE sql
    RETURN acemq._dead_letter_discard((CURRENT_USER)::acemq._caller, id);
ALTER FUNCTION acemq.dead_letter_discard(id bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.dead_letter_discard(id bigint) IS 'deletes a row of acemq.dead_letters. Returns false if there is no such row';
CREATE FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb DEFAULT NULL::jsonb) RETURNS boolean
    LANGUAGE sql
    RETURN acemq._dead_letter_retry((CURRENT_USER)::acemq._caller, id, payload);
ALTER FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) IS 'moves a row of acemq.dead_letters through the outbox to its consumer''s queue, with a corrected payload if one is given. Returns false if there is no such row';
CREATE FUNCTION acemq.declare_exchange(name text, type text DEFAULT 'topic'::text, arguments jsonb DEFAULT NULL::jsonb, unroutable text DEFAULT 'retry'::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    type := lower(coalesce(type, 'topic') COLLATE "C");
    unroutable := lower(coalesce(unroutable, 'retry') COLLATE "C");
    PERFORM acemq._check_broker_name('name', name), acemq._check_choice('unroutable', unroutable, 'retry', 'drop');
    -- Only the broker knows which types its plugins add.
    IF type LIKE 'x-%' THEN
        PERFORM acemq._check_broker_name('type', type);
    ELSE
        PERFORM acemq._check_choice('type', type, 'topic', 'direct', 'fanout', 'headers', 'x-...');
    END IF;
    PERFORM acemq._declare('exchange', name,
        jsonb_build_object('type', type, 'unroutable', unroutable, 'arguments', coalesce(arguments, '{}')));
END $$;
ALTER FUNCTION acemq.declare_exchange(name text, type text, arguments jsonb, unroutable text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.declare_exchange(name text, type text, arguments jsonb, unroutable text) IS 'declares a durable exchange when this transaction commits';
CREATE FUNCTION acemq.declare_pipeline(name text, steps text[]) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    label text;
    step text;
    seen text[] := '{}';
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 246);
    FOR label, step IN SELECT s.label, s.step #>> '{}' FROM acemq._numbered_steps(to_jsonb(steps)) s LOOP
        label := format('%s ("%s")', label, left(step, 60));
        PERFORM acemq._check_step(step ~ '^[A-Za-z0-9][A-Za-z0-9._-]*$', label, 'invalid name',
                                  'Begin with a letter or digit, and go on with those, ".", "-" or "_".'),
                acemq._check_step(octet_length(convert_to(name || '.' || step, 'UTF8')) <= 248, label, 'name is too long',
                                  'The names of pipeline and step may have 247 bytes together.'),
                acemq._check_step(step <> ALL (seen), label, 'name is used twice', 'Give each step its own name.');
        seen := seen || step;
        PERFORM acemq.declare_queue(name || '.' || step, dead_letter => false), acemq.bind(name || '.' || step, name, step);
    END LOOP;
    PERFORM acemq._declare('exchange', name, jsonb_build_object(
        'type', 'direct', 'unroutable', 'retry', 'arguments', '{}'::jsonb, 'route', array_to_string(seen, ',')));
END $_$;
ALTER FUNCTION acemq.declare_pipeline(name text, steps text[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.declare_pipeline(name text, steps text[]) IS 'declares a direct exchange and a queue for each step when this transaction commits';
CREATE FUNCTION acemq.declare_queue(name text, type text DEFAULT 'quorum'::text, dead_letter boolean DEFAULT true, arguments jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    type := lower(coalesce(type, 'quorum') COLLATE "C");
    dead_letter := coalesce(dead_letter, true);
    PERFORM acemq._check_broker_name('name', name, max_bytes => CASE WHEN dead_letter THEN 251 ELSE 255 END),
            acemq._check_choice('type', type, 'quorum', 'classic'), acemq._check_arguments(arguments);
    IF arguments ->> 'x-queue-type' <> type THEN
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
    PERFORM acemq._declare('queue', name,
        jsonb_build_object('type', type, 'dead_letter', dead_letter, 'arguments', arguments));
END $$;
ALTER FUNCTION acemq.declare_queue(name text, type text, dead_letter boolean, arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.declare_queue(name text, type text, dead_letter boolean, arguments jsonb) IS 'declares a durable queue, by default with a dead-letter queue, when this transaction commits';
CREATE FUNCTION acemq.declare_stream(name text, max_age interval DEFAULT NULL::interval, max_bytes bigint DEFAULT NULL::bigint, segment_bytes bigint DEFAULT NULL::bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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
    PERFORM acemq._declare('queue', name, jsonb_build_object('type', 'stream', 'arguments', jsonb_strip_nulls(
        jsonb_build_object(
            'x-queue-type', 'stream', 'x-max-length-bytes', max_bytes, 'x-stream-max-segment-size-bytes', segment_bytes,
            -- The broker compares the text, so it has to be the one that the AceMQ libraries write.
            'x-max-age', CASE WHEN seconds % 86400 = 0 THEN seconds / 86400 || 'D'
                              WHEN seconds % 3600 = 0 THEN seconds / 3600 || 'h'
                              WHEN seconds % 60 = 0 THEN seconds / 60 || 'm'
                              ELSE seconds || 's' END))));
END $$;
ALTER FUNCTION acemq.declare_stream(name text, max_age interval, max_bytes bigint, segment_bytes bigint) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.declare_stream(name text, max_age interval, max_bytes bigint, segment_bytes bigint) IS 'declares a stream when this transaction commits';
CREATE FUNCTION acemq.decrypt(frame bytea) RETURNS bytea
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.decrypt() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.decrypt(frame bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.decrypt(frame bytea) IS 'decrypts a body with any key that the caller may use, or raises AQ010';
CREATE FUNCTION acemq.definitions() RETURNS text
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    SET jit TO 'off'
    AS $$
    SELECT coalesce(string_agg(statement || E'\n', '' ORDER BY deploy NULLS FIRST, part, n), '')
    FROM (SELECT deploy FROM acemq.declaration UNION SELECT deploy FROM acemq.consumer UNION SELECT NULL) deploys,
    LATERAL (
        SELECT 0, acemq._statement('deploy_begin', acemq._literal(deploy)), 1 WHERE deploy IS NOT NULL
        UNION ALL SELECT 1, * FROM acemq._topology_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 2, * FROM acemq._schema_definitions() WITH ORDINALITY WHERE deploy IS NULL
        UNION ALL SELECT 3, * FROM acemq._consumer_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 4, * FROM acemq._saga_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 5, 'SELECT * FROM acemq.deploy_end();', 1 WHERE deploy IS NOT NULL
    ) AS statements (part, statement, n)
$$;
ALTER FUNCTION acemq.definitions() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.definitions() IS 'returns SQL that recreates the topology, schemas, compatibility levels, consumers and sagas';
CREATE FUNCTION acemq.deploy_begin(name text DEFAULT 'default'::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    SET jit TO 'off'
    AS $$
DECLARE
    open_name constant text := (acemq._open_deploy()).name;
    newcomers text[];
BEGIN
    PERFORM acemq._check_broker_name('name', name), acemq._deploy_is_strict();
    IF open_name IS NOT NULL THEN
        RAISE active_sql_transaction USING MESSAGE = format('deploy "%s" is already open in this transaction', open_name),
            HINT = 'Call acemq.deploy_end() first.';
    END IF;
    SET CONSTRAINTS acemq.deploy_committing DEFERRED;
    PERFORM set_config('acemq_deploy.warnings', 'open', true);  -- see deploy_strict.sql
    -- Waits for another deploy of this name.
    INSERT INTO acemq.deploy VALUES (name, pg_current_xact_id(), now(), false)
    ON CONFLICT ON CONSTRAINT deploy_pkey DO UPDATE SET open_in = excluded.open_in, began_at = now(), is_ending = false;
    PERFORM acemq._undo_stand_ins();
    -- Items are left if the last run lacked deploy_end().
    WITH earlier AS (DELETE FROM acemq.deploy_item i WHERE i.deploy = deploy_begin.name RETURNING i.*)
    SELECT array_agg(e.kind || ' ' || e.name) INTO newcomers FROM earlier e WHERE e.is_newcomer;
    INSERT INTO acemq.deploy_item
    SELECT d.deploy, d.kind, d.name, false, d.definition, d.kind || ' ' || d.name IN (SELECT unnest(newcomers))
    FROM acemq._deployable d WHERE d.deploy = deploy_begin.name;
END
$$;
ALTER FUNCTION acemq.deploy_begin(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.deploy_begin(name text) IS 'begins a deploy. List all its definitions before deploy_end(), which removes those that the last deploy of this name had and this one omits';
CREATE FUNCTION acemq.deploy_end() RETURNS TABLE(action text, kind text, name text, detail text)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    d jsonb;
    kept jsonb := '{}';
BEGIN
    BEGIN
        FOR kind, name, d IN SELECT * FROM acemq._deploy_leftovers() LOOP
            IF kind = 'consumer' THEN
                PERFORM acemq.consumer_drop(name);
            ELSIF kind = 'saga' THEN
                BEGIN
                    PERFORM acemq.saga_drop(name);
                EXCEPTION WHEN object_in_use THEN
                    kept := kept || jsonb_build_object(name, SQLERRM);
                END;
            ELSIF kind <> 'binding' THEN
                PERFORM acemq.undeclare(kind, name);
            ELSIF jsonb_exists(d, 'queue') THEN
                PERFORM acemq.unbind(d ->> 'queue', d ->> 'exchange', d ->> 'routing_key', d -> 'arguments');
            ELSE
                PERFORM acemq.unbind_exchange(d ->> 'destination', d ->> 'exchange', d ->> 'routing_key', d -> 'arguments');
            END IF;
        END LOOP;
    EXCEPTION WHEN insufficient_privilege THEN
        IF kind IS NULL THEN
            RAISE;
        END IF;
        RAISE insufficient_privilege USING MESSAGE = format('could not remove %s "%s": %s', kind, name, SQLERRM),
            DETAIL = 'It belongs to this deploy, and was not named this time.',
            HINT = 'Run the deploy as a role that may remove it.  If it comes from another file, give each file a deploy '
                   'name of its own.';
    END;
    RETURN QUERY SELECT * FROM acemq._deploy_finish(kept);
END
$$;
ALTER FUNCTION acemq.deploy_end() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.deploy_end() IS 'removes the definitions that belong to this deploy and were not named since deploy_begin(), and returns all changes';
CREATE FUNCTION acemq.diagram() RETURNS text
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
    WITH edges AS (SELECT * FROM acemq._diagram_edges()),
    nodes AS (
        SELECT node, row_number() OVER (ORDER BY node COLLATE "C") AS id, bool_or(is_problem) AS is_problem,
               concat_ws('<br>', concat(node[1], ' ', acemq._mermaid_text(node[2])),
                         string_agg(note, ', ' ORDER BY note)) AS label
        FROM (SELECT * FROM acemq._diagram_nodes()
              UNION ALL SELECT source, NULL, false FROM edges
              UNION ALL SELECT target, NULL, false FROM edges) mentions
        GROUP BY node),
    links AS (
        SELECT row_number() OVER (ORDER BY s.id, t.id, e.label COLLATE "C") - 1 AS id, s.id AS source, t.id AS target,
               nullif(concat_ws('<br>', e.label, problem), '') AS label, problem
        FROM edges e JOIN nodes s ON s.node = source JOIN nodes t ON t.node = target)
    SELECT concat_ws(E'\n    ', 'flowchart LR', string_agg(line, E'\n    ' ORDER BY part, id))
    FROM (SELECT 1, id, format(CASE node[1] WHEN 'exchange' THEN 'n%s{{"%s"}}' WHEN 'queue' THEN 'n%s[("%s")]'
                                            WHEN 'function' THEN 'n%s[["%s"]]' ELSE 'n%s("%s")' END, id, label) FROM nodes
          UNION ALL SELECT 2, id, format('n%s -->%s n%s', source, '|"' || label || '"|', target) FROM links
          UNION ALL SELECT 3, id, format('style n%s fill:#fdd,stroke:#c00,color:#000', id) FROM nodes WHERE is_problem
          UNION ALL SELECT 4, id, format('linkStyle %s stroke:#c00', id) FROM links WHERE problem IS NOT NULL
         ) AS lines (part, id, line)
$$;
ALTER FUNCTION acemq.diagram() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.diagram() IS 'returns a Mermaid flowchart of the exchanges, bindings, queues, consumers, handlers and sagas, with problems in red';
CREATE FUNCTION acemq.discard(queue text, ids text[] DEFAULT NULL::text[], error_like text DEFAULT NULL::text, filter regproc DEFAULT NULL::regproc, max_messages bigint DEFAULT NULL::bigint, dry_run boolean DEFAULT false) RETURNS SETOF acemq.message
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.discard() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.discard(queue text, ids text[], error_like text, filter regproc, max_messages bigint, dry_run boolean) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.discard(queue text, ids text[], error_like text, filter regproc, max_messages bigint, dry_run boolean) IS 'removes the selected messages from a classic queue and returns them; a rollback does not undo it';
CREATE FUNCTION acemq.doctor() RETURNS TABLE("check" text, ok boolean, detail text, hint text)
    LANGUAGE plpgsql SECURITY DEFINER ROWS 20
    SET "DateStyle" TO 'iso'
    SET jit TO 'off'
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    facts constant jsonb := acemq._read_relay()
        || jsonb_build_object('transactions', (SELECT jsonb_object_agg(pid, since) FROM acemq._open_transactions()));
BEGIN
    RETURN QUERY SELECT c.name, c.ok, c.detail, CASE WHEN NOT c.ok THEN c.hint END
    FROM (SELECT 'relay' AS name, jsonb_exists(facts, 'relay') AND NOT jsonb_exists(facts, 'silent') AS ok,
                 coalesce(facts ->> 'silent', facts ->> 'relay' || ' is running', 'no relay has reported since ' || max(seen_at), 'no relay has reported yet') AS detail,
                 coalesce(acemq._busy_relay_hint(),
                          'Start "acemq-relay run".  If it runs, see its log and "acemq-relay check": it may be unable to write, '
                          'or wait for a synchronous standby.') AS hint
          FROM acemq.relays
          UNION ALL SELECT * FROM acemq._verdict('privileges',
                        CASE WHEN acemq._is_open_to_public() THEN 'PUBLIC can execute every function, as after a restore with --no-acl' END,
                        'the functions are closed to PUBLIC', 'Run the script of "acemq-relay sql" again.')
          UNION ALL SELECT * FROM acemq._check_identity(facts)
          UNION ALL SELECT * FROM acemq._check_catalogs(facts)
          UNION ALL SELECT 'broker', connected, concat_ws(': ', facts ->> 'relay_state', facts ->> CASE WHEN connected THEN 'broker' ELSE 'last_error' END),
                           'See ACEMQ_URL, the log of acemq-relay and the broker''s alarms.  The relay keeps trying.'
                    FROM (SELECT facts ->> 'relay_state' IN ('idle', 'relaying')) AS s (connected)
                    WHERE facts ->> 'state' NOT IN ('starting', 'paused', 'fenced')
          UNION ALL SELECT * FROM acemq._verdict('confirms', facts ->> 'unconfirmed', 'none is overdue',
                        'Check the broker for a network partition, or a queue that is full or has lost its quorum.')
          UNION ALL SELECT * FROM acemq._verdict('access to the outbox', facts ->> 'obstacle', 'no relay is held up',
                        acemq._obstacle_hint(facts ->> 'obstacle'))
          UNION ALL SELECT * FROM acemq._check_vhosts()
          UNION ALL SELECT * FROM acemq._check_sending(facts)
          UNION ALL SELECT * FROM acemq._check_outbox(facts) WHERE jsonb_exists(facts, 'pending') AND name <> 'access to the outbox'
          UNION ALL SELECT 'scheduler', facts ->> 'scheduler' IN ('consuming', 'off') AND facts ->> 'ladder_problems' = '0',
                           concat_ws(': ', facts ->> 'scheduler', facts ->> 'scheduler_problem'),
                           'See the log of acemq-relay.  Set ACEMQ_SCHEDULER=off if you do not use the ladder.'
                    WHERE jsonb_exists(facts, 'relay')
          UNION ALL SELECT * FROM acemq._check_queues()
          UNION ALL SELECT * FROM acemq._check_receiving() WHERE name NOT LIKE '%saga%') c;
END $$;
ALTER FUNCTION acemq.doctor() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.doctor() IS 'checks the installation, the relay, the broker and the tables, and gives a hint for each problem';
CREATE FUNCTION acemq.encrypt(ring text, plaintext bytea) RETURNS bytea
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.encrypt() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.encrypt(ring text, plaintext bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.encrypt(ring text, plaintext bytea) IS 'encrypts a body with the current key of a ring in acemq.key_file, as the AceMQ libraries do';
CREATE FUNCTION acemq.find_message(id text) RETURNS TABLE(message_id text, state text, at timestamp with time zone, place text, detail text)
    LANGUAGE plpgsql SECURITY DEFINER ROWS 5
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "DateStyle" TO 'iso'
    SET jit TO 'off'
    AS $_$
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "id" must not be null',
            HINT = 'Pass a message id or a correlation id.';
    END IF;
    RETURN QUERY
    WITH stored AS (SELECT * FROM acemq._find_in_outbox(id) UNION ALL SELECT * FROM acemq._find_dead_letters(id)),
    known (all_ids) AS MATERIALIZED (SELECT ARRAY(SELECT $1 UNION SELECT s.message_id FROM stored s)),
    -- The keys that one call finds are held in memory together, and every consumer may have one for every message.
    parts AS (SELECT array_agg(i.id) AS ids FROM known, unnest(all_ids) WITH ORDINALITY AS i (id, number) GROUP BY number / 100)
    TABLE stored
    UNION ALL SELECT k.* FROM parts, acemq._find_handled(ids) k
    UNION ALL SELECT k.* FROM known, acemq._find_application_keys(all_ids) k
    UNION ALL SELECT * FROM acemq._find_runs(id)
    ORDER BY 3, 1;
END $_$;
ALTER FUNCTION acemq.find_message(id text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.find_message(id text) IS 'looks for a message id or correlation id in the outbox, the dead letters and the idempotency keys that consumers have recorded';
CREATE FUNCTION acemq.former_consumer_drop(id uuid) RETURNS boolean
    LANGUAGE sql
    RETURN acemq._former_consumer_drop((CURRENT_USER)::acemq._caller, id);
ALTER FUNCTION acemq.former_consumer_drop(id uuid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.former_consumer_drop(id uuid) IS 'deletes a row of acemq.former_consumers, and the finished runs of its saga. Returns false if there is no such row';
CREATE FUNCTION acemq.grant_access(role name, access text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    wanted constant text := lower(access COLLATE "C");
    command text;
BEGIN
    PERFORM acemq._access_check_call(role, access, 'grant_access');
    PERFORM acemq._close_to_public();
    FOR command IN
        SELECT DISTINCT format('GRANT %s ON %s %s TO %I', privilege, kind, name, role)
        FROM acemq._privilege_sets() s JOIN acemq._grantable_objects() USING (member)
        WHERE (privilege = 'EXECUTE') = (kind = 'ROUTINE') AND wanted IN (s.access, 'admin')
    LOOP
        EXECUTE command;
    END LOOP;
    EXECUTE format('GRANT USAGE ON SCHEMA acemq TO %I', role);
END
$$;
ALTER FUNCTION acemq.grant_access(role name, access text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.grant_access(role name, access text) IS 'grants a role one of the privilege sets producer, consumer, topology, requester, stores, operator, tester, tables, backup and admin. Call revoke_access() before you drop the role';
CREATE FUNCTION acemq.idempotency_claim(key text, lease interval DEFAULT NULL::interval, owner text DEFAULT NULL::text) RETURNS acemq.claim
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    s constant acemq.settings := acemq._settings();
BEGIN
    owner := acemq._idempotency_owner(key, owner);
    lease := acemq._duration('lease', coalesce(lease, acemq._session_interval('acemq.idempotency_lease', 'ms'), s.idempotency_lease), 1);
    IF EXISTS (SELECT FROM acemq.idempotency WHERE message_id = key) THEN
        UPDATE acemq.idempotency SET state = 'CLAIMED', claimed_by = owner, recorded_at = at, expires_at = at + lease
        FROM clock_timestamp() at
        WHERE message_id = (SELECT message_id FROM acemq.idempotency WHERE message_id = key AND expires_at <= clock_timestamp()
                            FOR UPDATE SKIP LOCKED);
    ELSIF pg_try_advisory_xact_lock(hashtextextended(key, s.lock_seed)) THEN
        INSERT INTO acemq.idempotency SELECT key, 'CLAIMED', owner, at, at + lease FROM clock_timestamp() at
        ON CONFLICT (message_id) DO NOTHING;
    END IF;
    RETURN CASE WHEN FOUND THEN 'claimed' WHEN acemq.idempotency_confirmed(key) THEN 'duplicate' ELSE 'in_progress' END;
END $$;
ALTER FUNCTION acemq.idempotency_claim(key text, lease interval, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_claim(key text, lease interval, owner text) IS 'claims a key, and returns claimed (do the work), duplicate (the work is done) or in_progress (somebody else is doing it)';
CREATE FUNCTION acemq.idempotency_claim(key uuid, lease interval DEFAULT NULL::interval, owner text DEFAULT NULL::text) RETURNS acemq.claim
    LANGUAGE sql
    RETURN acemq.idempotency_claim((key)::text, lease, owner);
ALTER FUNCTION acemq.idempotency_claim(key uuid, lease interval, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_claim(key uuid, lease interval, owner text) IS 'idempotency_claim for a uuid key';
CREATE FUNCTION acemq.idempotency_confirm(key text, retention interval DEFAULT NULL::interval, owner text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    s constant acemq.settings := acemq._settings();
    held boolean;
BEGIN
    owner := acemq._idempotency_owner(key, owner);
    retention := acemq._duration('retention',
        coalesce(retention, acemq._session_interval('acemq.idempotency_retention', 's'), s.idempotency_retention), 1);
    SELECT state = 'CLAIMED' AND claimed_by = owner INTO held FROM acemq.idempotency WHERE message_id = key FOR UPDATE;
    IF NOT FOUND THEN
        PERFORM pg_advisory_xact_lock(hashtextextended(key, s.lock_seed));
        SELECT state = 'CLAIMED' AND claimed_by = owner INTO held FROM acemq.idempotency WHERE message_id = key FOR UPDATE;
    END IF;
    INSERT INTO acemq.idempotency SELECT key, 'CONFIRMED', NULL, at, at + retention FROM clock_timestamp() at
    ON CONFLICT (message_id) DO UPDATE
    SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = excluded.recorded_at, expires_at = excluded.expires_at;
    RETURN held IS TRUE;
END $$;
ALTER FUNCTION acemq.idempotency_confirm(key text, retention interval, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_confirm(key text, retention interval, owner text) IS 'records that the work for a key is done. Returns true if this owner still held the claim';
CREATE FUNCTION acemq.idempotency_confirm(key uuid, retention interval DEFAULT NULL::interval, owner text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE sql
    RETURN acemq.idempotency_confirm((key)::text, retention, owner);
ALTER FUNCTION acemq.idempotency_confirm(key uuid, retention interval, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_confirm(key uuid, retention interval, owner text) IS 'idempotency_confirm for a uuid key';
CREATE FUNCTION acemq.idempotency_confirmed(key text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM acemq._require_text('key', key, 255);
    RETURN EXISTS (SELECT FROM acemq.idempotency WHERE message_id = key AND state = 'CONFIRMED' AND expires_at > clock_timestamp());
END $$;
ALTER FUNCTION acemq.idempotency_confirmed(key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_confirmed(key text) IS 'returns whether a key is confirmed and has not yet expired';
CREATE FUNCTION acemq.idempotency_confirmed(key uuid) RETURNS boolean
    LANGUAGE sql
    RETURN acemq.idempotency_confirmed((key)::text);
ALTER FUNCTION acemq.idempotency_confirmed(key uuid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_confirmed(key uuid) IS 'idempotency_confirmed for a uuid key';
CREATE FUNCTION acemq.idempotency_first_time(key text, lease interval DEFAULT NULL::interval, owner text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN acemq.idempotency_claim(key, lease, owner) = 'claimed';
END $$;
ALTER FUNCTION acemq.idempotency_first_time(key text, lease interval, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_first_time(key text, lease interval, owner text) IS 'claims a key. Returns true if you should do the work, and false if it is done or somebody else is doing it';
CREATE FUNCTION acemq.idempotency_first_time(key uuid, lease interval DEFAULT NULL::interval, owner text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE sql
    RETURN acemq.idempotency_first_time((key)::text, lease, owner);
ALTER FUNCTION acemq.idempotency_first_time(key uuid, lease interval, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_first_time(key uuid, lease interval, owner text) IS 'idempotency_first_time for a uuid key';
CREATE FUNCTION acemq.idempotency_forget(key text, owner text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    owner := acemq._idempotency_owner(key, owner);
    -- The second look finds a key that was forgotten and claimed again while we waited.
    FOR look IN 1 .. 2 LOOP
        DELETE FROM acemq.idempotency WHERE message_id = key AND state = 'CLAIMED' AND claimed_by = owner;
        IF FOUND THEN
            RETURN true;
        END IF;
    END LOOP;
    RETURN false;
END $$;
ALTER FUNCTION acemq.idempotency_forget(key text, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_forget(key text, owner text) IS 'gives up the claim of this owner on a key, unless it is confirmed. Returns false if there is no such claim';
CREATE FUNCTION acemq.idempotency_forget(key uuid, owner text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE sql
    RETURN acemq.idempotency_forget((key)::text, owner);
ALTER FUNCTION acemq.idempotency_forget(key uuid, owner text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_forget(key uuid, owner text) IS 'idempotency_forget for a uuid key';
CREATE FUNCTION acemq.idempotency_purge() RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    purged bigint;
BEGIN
    DELETE FROM acemq.idempotency
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM acemq.idempotency WHERE expires_at <= at FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
ALTER FUNCTION acemq.idempotency_purge() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.idempotency_purge() IS 'deletes expired claims and confirmations, and returns how many';
CREATE FUNCTION acemq.key_id(frame bytea) RETURNS text
    LANGUAGE plpgsql STABLE STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF substr(frame, 1, 2) <> decode('ae01', 'hex') OR length(frame) < 32 THEN
        RETURN NULL;
    ELSIF get_byte(frame, 2) NOT BETWEEN 1 AND length(frame) - 31 THEN
        RETURN NULL;
    END IF;
    RETURN convert_from(substr(frame, 4, get_byte(frame, 2)), 'UTF8');
EXCEPTION WHEN character_not_in_repertoire THEN
    RETURN NULL;
END
$$;
ALTER FUNCTION acemq.key_id(frame bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.key_id(frame bytea) IS 'returns the id of the key that encrypted a body, and null for any other body';
CREATE FUNCTION acemq.make_message(payload jsonb, id text DEFAULT (gen_random_uuid())::text, type text DEFAULT NULL::text, version integer DEFAULT 1, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, attempt integer DEFAULT 1, first_seen timestamp with time zone DEFAULT clock_timestamp(), origin text DEFAULT NULL::text, exchange text DEFAULT ''::text, routing_key text DEFAULT ''::text, queue text DEFAULT NULL::text, redelivered boolean DEFAULT false, content_type text DEFAULT 'application/json'::text, reply_to text DEFAULT NULL::text, error text DEFAULT NULL::text, stream_offset bigint DEFAULT NULL::bigint, headers jsonb DEFAULT NULL::jsonb, properties jsonb DEFAULT NULL::jsonb, body bytea DEFAULT NULL::bytea) RETURNS acemq.message
    LANGUAGE sql STABLE PARALLEL SAFE
    RETURN ROW(id, COALESCE(type, NULLIF(routing_key, ''::text), 'message'::text), version, COALESCE(correlation_id, id), causation_id, attempt, first_seen, origin, exchange, routing_key, queue, redelivered, content_type, reply_to, error, stream_offset, COALESCE(headers, '{}'::jsonb), COALESCE(properties, '{}'::jsonb), COALESCE(body, convert_to((payload)::text, 'UTF8'::name), '\x'::bytea), payload)::acemq.message;
ALTER FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) IS 'builds a message, to call a handler in a test without a broker';
CREATE FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, not_before timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
ALTER FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) IS 'adds a message that is sent if this transaction commits, and returns its id (bytea payload, as it is)';
CREATE FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, not_before timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
ALTER FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) IS 'adds a message that is sent if this transaction commits, and returns its id (json payload, its bytes kept)';
CREATE FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, not_before timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
ALTER FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) IS 'adds a message that is sent if this transaction commits, and returns its id (jsonb payload, as PostgreSQL renders it)';
CREATE FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, not_before timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
ALTER FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) IS 'adds a message that is sent if this transaction commits, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';
CREATE FUNCTION acemq.outbox_add_bytes(exchange text, routing_key text, payload bytea, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, not_before timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN acemq._add(acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                                     version, content_type, priority, expiration, reply_to, persistent, ordering_key, not_before));
END $$;
ALTER FUNCTION acemq.outbox_add_bytes(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_add_bytes(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) IS 'adds a message with a bytea payload. Use it instead of outbox_add() if your driver sends no parameter types';
CREATE FUNCTION acemq.outbox_add_raw(exchange text, routing_key text, body bytea, properties jsonb DEFAULT NULL::jsonb, headers jsonb DEFAULT NULL::jsonb, ordering_key text DEFAULT NULL::text, not_before timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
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
ALTER FUNCTION acemq.outbox_add_raw(exchange text, routing_key text, body bytea, properties jsonb, headers jsonb, ordering_key text, not_before timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_add_raw(exchange text, routing_key text, body bytea, properties jsonb, headers jsonb, ordering_key text, not_before timestamp with time zone) IS 'adds a message with exactly these AMQP properties and headers, without the envelope, and returns its id';
CREATE FUNCTION acemq.outbox_cancel(message_id text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    ids bigint[];
    ids_before bigint[];
    is_out boolean;
BEGIN
    -- Whoever has deleted the rows while we waited may have added the message again.
    WHILE is_out IS NULL LOOP
        ids := acemq._rows_of(message_id);
        -- Look without a lock first.  The relay's report passes over a locked row, which is then sent again.
        IF ids IS NOT DISTINCT FROM ids_before
           OR EXISTS (SELECT FROM acemq.outbox WHERE id = ANY (ids) AND (properties IS NULL OR mandatory)
                                                 AND coalesce(published_at, leased_until) IS NOT NULL) THEN
            RETURN false;
        END IF;
        WITH gone AS (DELETE FROM acemq.outbox WHERE id = ANY (ids) AND (properties IS NULL OR mandatory) RETURNING *)
        SELECT bool_or(published_at IS NOT NULL OR leased_until IS NOT NULL) INTO is_out FROM gone;
        ids_before := ids;
    END LOOP;
    -- A claim has come in between.  The rollback also frees the row locks.
    IF is_out THEN
        RAISE object_in_use;
    END IF;
    RETURN true;
EXCEPTION WHEN object_in_use THEN
    RETURN false;
END $$;
ALTER FUNCTION acemq.outbox_cancel(message_id text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_cancel(message_id text) IS 'removes an unsent message from the outbox. Returns false if it is unknown or may already have been sent';
CREATE FUNCTION acemq.outbox_claim(batch integer DEFAULT 100, lease interval DEFAULT '00:01:00'::interval, relay text DEFAULT NULL::text) RETURNS TABLE(id bigint, message_id text, exchange text, routing_key text, content_type text, headers jsonb, body bytea, priority integer, expiration bigint, reply_to text, attempts integer, persistent boolean)
    LANGUAGE plpgsql SECURITY DEFINER ROWS 100
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    at constant timestamptz := clock_timestamp();
    until constant timestamptz := at + acemq._duration('lease', lease, 1);
    ids bigint[];
    lanes text[];
    locked bigint[];
    leased bigint[] := '{}';
    failed_lanes text[] := '{}';
    o record;
    rung text;
BEGIN
    relay := acemq._relay_name(relay);
    PERFORM acemq._require('batch', batch);
    IF batch NOT BETWEEN 1 AND 10000 THEN
        PERFORM acemq._refuse('22023', 'batch', 'is out of range', 'Pass a number between 1 and 10000.');
    END IF;
    PERFORM acemq._check_may_claim();
    IF NOT acemq._begin_claim() THEN
        RETURN;
    END IF;
    -- A row may have changed before we have its lock, so the conditions are repeated.
    SELECT * INTO ids, lanes FROM acemq._claim_candidates(at, relay, batch);
    SELECT acemq._outbox_not_fetched(r.ids) INTO locked FROM acemq._on_outbox($q$
        SELECT ARRAY(SELECT id::bigint FROM acemq.outbox
                     WHERE id = ANY (($1 ->> 'ids')::bigint[]) AND coalesce(retired_at, published_at) IS NULL
                       AND coalesce(not_before <= greatest(($1 ->> 'at')::timestamptz, created_at), true)
                       AND (greatest(leased_until, CASE WHEN attempts > 0 THEN next_attempt_at END) > ($1 ->> 'at')::timestamptz) IS NOT TRUE
                     ORDER BY id FOR UPDATE SKIP LOCKED)
        $q$, jsonb_build_object('ids', ids::text, 'at', at)) AS r (ids bigint[]);
    -- A row that we could not have holds its lane.
    FOR o IN
        SELECT r.*, c.lane
        FROM (SELECT u.*, bool_and(u.id = ANY (locked)) OVER (PARTITION BY lane ORDER BY place) AS is_free
              FROM unnest(ids, lanes) WITH ORDINALITY AS u (id, lane, place)) c
        JOIN acemq._on_outbox($q$
            SELECT id::bigint, message_id::text, exchange::text, routing_key::text, content_type::text, headers::jsonb, body::bytea,
                   priority::integer, expiration::bigint, reply_to::text, attempts::integer, persistent::boolean, type::text,
                   version::integer, correlation_id::text, causation_id::text, origin::text, created_at::timestamptz,
                   ladder_due_at::timestamptz,
                   greatest(not_before, ladder_due_at, CASE WHEN attempts = 0 THEN next_attempt_at END)::timestamptz
            FROM acemq.outbox WHERE id = ANY (($1 #>> '{}')::bigint[])
            $q$, to_jsonb(locked::text))
             AS r (id bigint, message_id text, exchange text, routing_key text, content_type text, headers jsonb, body bytea,
                   priority integer, expiration bigint, reply_to text, attempts integer, persistent boolean, type text,
                   version integer, correlation_id text, causation_id text, origin text, created_at timestamptz,
                   ladder_due_at timestamptz, due_at timestamptz) USING (id)
        WHERE is_free ORDER BY place
    LOOP
        CONTINUE WHEN o.lane = ANY (failed_lanes);
        rung := CASE WHEN o.ladder_due_at > at THEN acemq._rung_for(o.ladder_due_at, at) END;
        -- A row that was inserted directly may be unfit to send.  That fails the row, not the claim.
        BEGIN
            IF num_nulls(o.message_id, o.exchange, o.routing_key, o.content_type, o.body) > 0 THEN
                RAISE null_value_not_allowed USING MESSAGE = 'a column that every message needs is null';
            END IF;
            IF o.headers IS NOT NULL THEN
                PERFORM acemq._check_stored_headers(o.headers);
            END IF;
            headers := acemq._envelope(o.headers, o.message_id, o.type, o.version, o.correlation_id, o.causation_id, o.origin,
                o.reply_to, o.created_at, o.exchange, o.routing_key, o.content_type, CASE WHEN rung IS NOT NULL THEN o.ladder_due_at END);
            IF o.due_at > o.created_at THEN
                headers := headers || jsonb_build_object('x-acemq-due-at', floor(extract(epoch FROM o.due_at) * 1000));
            END IF;
            IF getdatabaseencoding() <> 'UTF8' THEN
                PERFORM convert_to(headers::text, 'UTF8');
            END IF;
        EXCEPTION WHEN data_exception OR syntax_error_or_access_rule_violation OR program_limit_exceeded THEN
            PERFORM acemq._count_failure(o.id, o.attempts, SQLERRM);
            failed_lanes := failed_lanes || o.lane;
            CONTINUE;
        END;
        leased := array_append(leased, o.id);
        -- Assignments, because a query for each row would cost more than all the rest.
        id := o.id;
        message_id := o.message_id;
        exchange := CASE WHEN rung IS NULL THEN o.exchange ELSE 'acemq.schedule' END;
        routing_key := coalesce(rung, o.routing_key);
        content_type := CASE WHEN rung IS NULL THEN o.content_type ELSE 'application/octet-stream' END;
        body := o.body;
        priority := o.priority;
        expiration := o.expiration;
        reply_to := o.reply_to;
        attempts := o.attempts;
        persistent := o.persistent;
        RETURN NEXT;
    END LOOP;
    PERFORM acemq._keep_sent_payloads(leased);
    -- A message that is due has left the ladder for good, also if it fails at its target.
    PERFORM FROM acemq._on_outbox($q$
        UPDATE acemq.outbox SET leased_until = ($1 ->> 'until')::timestamptz, leased_by = $1 ->> 'relay',
                                ladder_due_at = CASE WHEN ladder_due_at > ($1 ->> 'at')::timestamptz THEN ladder_due_at END
        WHERE id = ANY (($1 ->> 'ids')::bigint[]) RETURNING true
        $q$, jsonb_build_object('ids', leased::text, 'at', at, 'until', until, 'relay', relay)) AS r (done boolean);
END $_$;
ALTER FUNCTION acemq.outbox_claim(batch integer, lease interval, relay text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_claim(batch integer, lease interval, relay text) IS 'returns messages that are ready to be sent, and leases them to the caller, which is a relay outside the server';
CREATE FUNCTION acemq.outbox_discard(message_id text, reason text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    delayed bigint[];
    gone record;
BEGIN
    PERFORM acemq._require('message_id', message_id), acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    SELECT acemq._outbox_not_fetched(ids) INTO delayed FROM acemq._on_outbox($q$
        SELECT ARRAY(SELECT id::bigint FROM acemq.outbox
                     WHERE message_id = $1 #>> '{}' AND NOT caller_id AND not_before IS NOT NULL AND properties IS NOT NULL
                       AND mandatory IS NOT TRUE AND published_at IS NULL AND leased_until IS NULL FOR UPDATE)
        $q$, to_jsonb(message_id)) AS r (ids bigint[]);
    -- Each of the three subqueries has the condition of one index.
    FOR gone IN SELECT * FROM acemq._on_outbox($q$
        DELETE FROM acemq.outbox
        WHERE id = ANY (($1 ->> 'delayed')::bigint[] || ARRAY(
                  SELECT id FROM acemq.outbox WHERE message_id = $1 ->> 'id' AND caller_id
                  UNION ALL
                  SELECT id FROM acemq.outbox
                  WHERE message_id = $1 ->> 'id' AND NOT caller_id AND (not_before IS NOT NULL OR retired_at IS NOT NULL)
                  UNION ALL
                  SELECT id FROM acemq.outbox
                  WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
                    AND retired_at IS NULL AND published_at IS NULL AND (message_id = $1 ->> 'id') IS TRUE))
          AND (id = ANY (($1 ->> 'delayed')::bigint[]) OR retired_at IS NOT NULL
               OR properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL AND published_at IS NULL) IS TRUE
        RETURNING id::bigint, retired_at IS NOT NULL, exchange::text, routing_key::text, attempts::integer, last_error::text
        $q$, jsonb_build_object('id', message_id, 'delayed', delayed::text))
        AS r (id bigint, retired boolean, exchange text, routing_key text, attempts integer, error text)
    LOOP
        PERFORM acemq._outbox_note(ARRAY[gone.id], -(NOT gone.retired)::integer, -gone.retired::integer, false);
        RAISE LOG 'acemq: role "%" discards % message "%" for exchange "%", routing key "%": %',
            coalesce(nullif(current_setting('role'), 'none'), session_user),
            CASE WHEN gone.retired THEN 'retired' WHEN gone.error IS NULL THEN 'delayed' ELSE 'stuck' END,
            message_id, gone.exchange, gone.routing_key, reason
            USING DETAIL = format('It had failed %s times; the last error was: %s', gone.attempts, coalesce(gone.error, 'unknown'));
    END LOOP;
    RETURN FOUND;
END $_$;
ALTER FUNCTION acemq.outbox_discard(message_id text, reason text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_discard(message_id text, reason text) IS 'deletes a retired message, a stuck follow-up message, or one that a consumer has postponed or will retry, and logs the reason. Returns false if there is none';
CREATE FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    attempts integer;
BEGIN
    PERFORM acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    attempts := acemq._lock_leased(id, relay);
    PERFORM acemq._count_failure(id, attempts, reason) WHERE attempts IS NOT NULL;
    RETURN attempts IS NOT NULL;
END $$;
ALTER FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text) IS 'reports a failed attempt to publish a leased message. Returns false if the message is gone or another relay has it';
CREATE FUNCTION acemq.outbox_mark_published(id bigint, relay text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._require('id', id);
    END IF;
    RETURN acemq._settle_leased(id, acemq._relay_name(relay));
END $$;
ALTER FUNCTION acemq.outbox_mark_published(id bigint, relay text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_mark_published(id bigint, relay text) IS 'reports that the broker has confirmed a leased message. Returns false if the message is gone or another relay has it';
CREATE FUNCTION acemq.outbox_purge(older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
BEGIN
    RETURN purged FROM acemq._on_outbox($q$
        WITH gone AS (
            DELETE FROM acemq.outbox WHERE id = ANY (ARRAY(
                SELECT id FROM acemq.outbox WHERE published_at < ($1 #>> '{}')::timestamptz FOR UPDATE SKIP LOCKED))
            RETURNING 1)
        SELECT count(*) FROM gone
        $q$, to_jsonb(clock_timestamp() - acemq._duration('older_than', older_than, 0))) AS r (purged bigint);
END $_$;
ALTER FUNCTION acemq.outbox_purge(older_than interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_purge(older_than interval) IS 'deletes sent messages that have been kept for longer than older_than, and returns how many';
CREATE FUNCTION acemq.outbox_release(message_id text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
BEGIN
    PERFORM acemq._require('message_id', message_id);
    -- The conditions of the first call are those of partial indexes.
    RETURN CASE WHEN acemq._release($q$ message_id = $1 #>> '{}' AND caller_id
                                        OR message_id = $1 #>> '{}' AND NOT caller_id
                                           AND (not_before IS NOT NULL OR retired_at IS NOT NULL) $q$, message_id) > 0 THEN true
                ELSE acemq._release($q$ message_id = $1 #>> '{}' AND NOT caller_id AND not_before IS NULL
                                        AND next_attempt_at IS NOT NULL $q$, message_id) > 0 END;
END $_$;
ALTER FUNCTION acemq.outbox_release(message_id text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_release(message_id text) IS 'resets the attempts of a message that is retired or waits for its next attempt, and tries it now. Returns false if there is no such message';
CREATE FUNCTION acemq.outbox_release_all(exchange text DEFAULT NULL::text) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
BEGIN
    RETURN acemq._release(concat('(retired_at IS NOT NULL OR next_attempt_at IS NOT NULL)',
                                 CASE WHEN exchange IS NOT NULL THEN $q$ AND exchange = $1 #>> '{}' $q$ END), coalesce(exchange, ''));
END $_$;
ALTER FUNCTION acemq.outbox_release_all(exchange text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_release_all(exchange text) IS 'does what outbox_release() does for all messages, or for those of one exchange, and returns how many there were';
CREATE FUNCTION acemq.outbox_sweep(timeout interval DEFAULT '00:00:10'::interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    began constant timestamptz := clock_timestamp();
    deadline constant timestamptz := began + acemq._duration('timeout', timeout, 0);
    ids bigint[];
    total bigint;
    failure text;
BEGIN
    SELECT array_agg(id), count(*) INTO ids, total FROM acemq.outbox
    WHERE retired_at IS NULL AND published_at IS NULL AND (not_before IS NULL OR not_before <= began)
      AND (pg_current_xact_id_if_assigned() IS NULL OR NOT acemq._is_uncommitted(xmin));
    LOOP
        SELECT array_agg(id), min(format('message "%s" could not be delivered: %s', message_id, last_error))
                              FILTER (WHERE retired_at IS NOT NULL OR attempts > 0 AND next_attempt_at > clock_timestamp())
        INTO ids, failure FROM acemq.outbox WHERE id = ANY (ids) AND published_at IS NULL;
        IF failure IS NOT NULL THEN
            RAISE SQLSTATE 'AQ005' USING MESSAGE = failure,
                HINT = 'It is tried again, or at once after acemq.outbox_release(); see acemq.outbox_pending and acemq.outbox_retired.';
        END IF;
        EXIT WHEN ids IS NULL;
        PERFORM acemq._await_relay(began, deadline, format('not everything was sent in time: %s of %s messages left', cardinality(ids), total));
    END LOOP;
    RETURN total;
END $$;
ALTER FUNCTION acemq.outbox_sweep(timeout interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_sweep(timeout interval) IS 'waits until all messages that are committed and due have been sent, and returns how many it waited for';
CREATE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "TimeZone" TO 'UTC'
    SET "DateStyle" TO 'ISO'
    SET "IntervalStyle" TO 'postgres'
    SET extra_float_digits TO '1'
    SET bytea_output TO 'hex'
    AS $_$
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
END $_$;
ALTER FUNCTION acemq.outbox_trigger() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.outbox_trigger() IS 'adds a message for each change, as an AFTER trigger. The trigger takes the exchange, and optionally a routing key prefix and the columns to omit';
CREATE FUNCTION acemq.park(reason text DEFAULT NULL::text) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('park'::text, reason)::acemq.ack;
ALTER FUNCTION acemq.park(reason text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.park(reason text) IS 'for a handler to return: roll back and park the message, which no retry can help';
CREATE FUNCTION acemq.partition(key text, partitions integer) RETURNS integer
    LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE
    SET search_path TO 'pg_catalog', 'pg_temp'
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
ALTER FUNCTION acemq.partition(key text, partitions integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.partition(key text, partitions integer) IS 'returns the partition that a key belongs to, counted from 0. All AceMQ libraries agree on it if partitions is a power of two';
CREATE FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) RETURNS text
    LANGUAGE plpgsql IMMUTABLE STRICT SECURITY DEFINER PARALLEL SAFE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN base || '.' || acemq.partition(key, partitions);
END $$;
ALTER FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) IS 'returns the routing key for a key, made of the base, a dot and the number of its partition';
CREATE FUNCTION acemq.peek(queue text, max_messages integer DEFAULT 10) RETURNS SETOF acemq.message
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.peek() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.peek(queue text, max_messages integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.peek(queue text, max_messages integer) IS 'returns the first messages of a classic queue and leaves them in place';
CREATE FUNCTION acemq.pipeline_start(name text, payload jsonb, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    route constant text := (SELECT d.definition ->> 'route' FROM acemq.declaration d
                            WHERE d.kind = 'exchange' AND d.name = pipeline_start.name);
BEGIN
    IF route IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('pipeline "%s" does not exist', name),
            HINT = 'Call acemq.declare_pipeline() in this database first.';
    END IF;
    RETURN acemq._pipeline_add(route, name, split_part(route, ',', 1), payload, type, headers, message_id,
                               correlation_id, causation_id, version);
END $$;
ALTER FUNCTION acemq.pipeline_start(name text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.pipeline_start(name text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) IS 'adds a message for the first step of a pipeline to the outbox, and returns the id of the run';
CREATE FUNCTION acemq.postpone(delay interval) RETURNS acemq.ack
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    seconds constant numeric := extract(epoch FROM delay);
BEGIN
    IF delay IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "delay" must not be null', HINT = 'Pass an interval.';
    ELSIF seconds NOT BETWEEN 0 AND 36525 * 86400.0 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "delay" is out of range',
            HINT = 'Pass an interval between 0 and 100 years.';
    END IF;
    RETURN ROW('postpone'::text, trim_scale(seconds) || ' s');
END $$;
ALTER FUNCTION acemq.postpone(delay interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.postpone(delay interval) IS 'for a handler to return: roll back and get the message again after the delay, without spending an attempt';
CREATE FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer) RETURNS record
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.queue_info() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer) IS 'asks the broker how many ready messages and how many consumers a queue has';
CREATE FUNCTION acemq.reject(reason text DEFAULT NULL::text) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('reject'::text, reason)::acemq.ack;
ALTER FUNCTION acemq.reject(reason text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.reject(reason text) IS 'for a handler to return: roll back and dead-letter the message now';
CREATE FUNCTION acemq.relay_pause() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    INSERT INTO acemq.identity SELECT *, true FROM acemq._own_identity();
END $$;
ALTER FUNCTION acemq.relay_pause() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.relay_pause() IS 'stops relaying in this database until relay_resume() is called, even across a restart';
CREATE FUNCTION acemq.relay_resume() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM acemq._close_to_public();
    PERFORM acemq._warn_without_definitions() FROM acemq._fence() WHERE fenced;
    -- Our own row is updated in place, so that a call that waits for it still finds it.
    DELETE FROM acemq.identity WHERE (system_identifier, database) NOT IN (SELECT * FROM acemq._own_identity());
    INSERT INTO acemq.identity SELECT *, false FROM acemq._own_identity();
    UPDATE acemq.identity SET paused = false;
    -- Logical replication copies rows, but not the sequence.
    PERFORM setval('acemq.outbox_id_seq', max(id)) FROM acemq.outbox
    HAVING max(id) > coalesce(pg_sequence_last_value('acemq.outbox_id_seq'), 0);
END $$;
ALTER FUNCTION acemq.relay_resume() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.relay_resume() IS 'starts relaying in this database again, or allows a fenced copy to use the broker';
CREATE FUNCTION acemq.replay(queue text, exchange text DEFAULT NULL::text, routing_key text DEFAULT NULL::text, error_like text DEFAULT NULL::text, filter regproc DEFAULT NULL::regproc, max_messages bigint DEFAULT NULL::bigint, deadline interval DEFAULT NULL::interval, restart boolean DEFAULT true, dry_run boolean DEFAULT false, OUT moved bigint, OUT skipped bigint, OUT reason text) RETURNS record
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.replay() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.replay(queue text, exchange text, routing_key text, error_like text, filter regproc, max_messages bigint, deadline interval, restart boolean, dry_run boolean, OUT moved bigint, OUT skipped bigint, OUT reason text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.replay(queue text, exchange text, routing_key text, error_like text, filter regproc, max_messages bigint, deadline interval, restart boolean, dry_run boolean, OUT moved bigint, OUT skipped bigint, OUT reason text) IS 'moves dead-lettered or parked messages back to their queue, or elsewhere; a rollback does not undo it';
CREATE FUNCTION acemq.request(exchange text, routing_key text, payload jsonb, timeout interval DEFAULT '00:00:30'::interval, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.request() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.request(exchange text, routing_key text, payload jsonb, timeout interval, type text, headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.request(exchange text, routing_key text, payload jsonb, timeout interval, type text, headers jsonb) IS 'sends a JSON request at once and waits for its reply; a rollback does not recall it';
CREATE FUNCTION acemq.request_bytes(exchange text, routing_key text, body bytea, content_type text DEFAULT NULL::text, timeout interval DEFAULT '00:00:30'::interval, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb) RETURNS acemq.message
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.request_bytes() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.request_bytes(exchange text, routing_key text, body bytea, content_type text, timeout interval, type text, headers jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.request_bytes(exchange text, routing_key text, body bytea, content_type text, timeout interval, type text, headers jsonb) IS 'sends a request of any content type at once and returns the whole reply';
CREATE FUNCTION acemq.resend(queue text, id text, payload jsonb DEFAULT NULL::jsonb) RETURNS boolean
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.resend() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.resend(queue text, id text, payload jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.resend(queue text, id text, payload jsonb) IS 'moves one dead letter back to its queue, with a corrected payload if one is given; a rollback does not undo it';
CREATE FUNCTION acemq.retry(reason text DEFAULT NULL::text) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('retry'::text, reason)::acemq.ack;
ALTER FUNCTION acemq.retry(reason text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.retry(reason text) IS 'for a handler to return: roll back and follow the retry policy';
CREATE FUNCTION acemq.revoke_access(role name, access text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    unwanted constant text := lower(access COLLATE "C");
    role_id constant oid := to_regrole(quote_ident(role));
    command text;
BEGIN
    PERFORM acemq._access_check_call(role, access, 'revoke_access');
    PERFORM acemq._close_to_public();
    FOR command IN
        WITH members AS (
            SELECT *, unwanted IN (s.access, 'admin') AS is_revoked
            FROM acemq._privilege_sets() s JOIN acemq._grantable_objects() USING (member)
            WHERE (privilege = 'EXECUTE') = (kind = 'ROUTINE')),
        kept_sets AS (
            SELECT m.access FROM members m, aclexplode(acl)
            WHERE is_marker AND NOT is_revoked AND grantee = role_id AND starts_with(privilege, privilege_type))
        SELECT format('REVOKE %s ON %s %s FROM %I', privilege, kind, name, role)
        FROM members m WHERE owner <> role_id
        GROUP BY privilege, kind, name HAVING bool_or(is_revoked) AND NOT bool_or(m.access IN (TABLE kept_sets))
        UNION ALL
        SELECT format('REVOKE USAGE ON SCHEMA acemq FROM %I', role)
        FROM pg_class WHERE oid = 'acemq.outbox'::regclass AND relowner <> role_id AND NOT EXISTS (TABLE kept_sets)
    LOOP
        EXECUTE command;
    END LOOP;
END
$$;
ALTER FUNCTION acemq.revoke_access(role name, access text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.revoke_access(role name, access text) IS 'revokes a privilege set from a role, except for the privileges that its other sets include';
CREATE FUNCTION acemq.saga_cancel(id uuid) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.saga_cancel() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.saga_cancel(id uuid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_cancel(id uuid) IS 'stops a run and compensates its steps. Returns false if it was not running';
CREATE FUNCTION acemq.saga_define(name text, steps jsonb, run_as name DEFAULT NULL::name, schemas name[] DEFAULT current_schemas(true)) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.saga_define() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.saga_define(name text, steps jsonb, run_as name, schemas name[]) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_define(name text, steps jsonb, run_as name, schemas name[]) IS 'defines a saga, or replaces its steps for the runs that start from now on';
CREATE FUNCTION acemq.saga_drop(name text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.saga_drop() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.saga_drop(name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_drop(name text) IS 'removes a saga, its consumer and its finished runs';
CREATE FUNCTION acemq.saga_id(name text, key text) RETURNS uuid
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.saga_id() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.saga_id(name text, key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_id(name text, key text) IS 'returns the id of the run that was started with this key, or null if there is none';
CREATE FUNCTION acemq.saga_purge(older_than interval, id uuid DEFAULT NULL::uuid) RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.saga_purge() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.saga_purge(older_than interval, id uuid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_purge(older_than interval, id uuid) IS 'deletes complete and compensated runs that finished longer ago than older_than. Given an id, it deletes only that run, even if it is unresolved';
CREATE FUNCTION acemq.saga_retry(id uuid) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.saga_retry() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.saga_retry(id uuid) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_retry(id uuid) IS 'repeats the failed compensations of an unresolved run. For an unfinished run, it sends the message for the current step again. Returns false if there is nothing to repeat';
CREATE FUNCTION acemq.saga_signal(id uuid, name text, data jsonb DEFAULT NULL::jsonb) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.saga_signal() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.saga_signal(id uuid, name text, data jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_signal(id uuid, name text, data jsonb) IS 'sends a run the signal that one of its steps waits for. Returns false if the signal has no effect';
CREATE FUNCTION acemq.saga_start(name text, data jsonb, key text DEFAULT NULL::text) RETURNS uuid
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.saga_start() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.saga_start(name text, data jsonb, key text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_start(name text, data jsonb, key text) IS 'starts a run when this transaction commits, and returns its id. A second call with the same key returns the same run';
CREATE TABLE acemq.saga (
    name text NOT NULL COLLATE pg_catalog."C",
    version integer NOT NULL,
    steps jsonb NOT NULL
);
ALTER TABLE acemq.saga OWNER TO plain_owner;
COMMENT ON TABLE acemq.saga IS 'saga definitions; new runs use the highest version';
COMMENT ON COLUMN acemq.saga.name IS 'the name of the saga';
COMMENT ON COLUMN acemq.saga.version IS 'grows with each change of the steps';
COMMENT ON COLUMN acemq.saga.steps IS 'the steps, with qualified function names and defaults filled in';
CREATE VIEW acemq.sagas WITH (security_barrier='true') AS
 SELECT r.id,
    r.name,
    r.key,
    r.state,
    ((s.steps -> r.step_index) ->> 'name'::text) AS step,
    r.data,
    r.completed,
    r.failed_at,
    r.failure,
    r.unresolved,
    r.started_at,
    r.finished_at,
    r.compensation_errors,
    ((s.steps -> r.step_index) ->> 'wait'::text) AS waits_for,
    r.waits_until,
    r.problem,
    r.version
   FROM (acemq.saga_run r
     LEFT JOIN acemq.saga s ON (((s.name = r.name) AND (s.version = r.version))))
  WHERE (( SELECT has_function_privilege(('acemq.relay_pause'::regproc)::oid, 'EXECUTE'::text) AS has_function_privilege) OR (('saga:'::text || r.name) IN ( SELECT c.name
           FROM (acemq.consumer c
             JOIN pg_roles o ON ((o.rolname = c.run_as)))
          WHERE pg_has_role(o.oid, 'USAGE'::text))) OR (r.name IN ( SELECT f.saga_name
           FROM (acemq.former_consumer f
             JOIN pg_roles o ON ((o.rolname = f.run_as)))
          WHERE pg_has_role(o.oid, 'USAGE'::text))));
ALTER TABLE acemq.sagas OWNER TO plain_owner;
COMMENT ON VIEW acemq.sagas IS 'the runs of the sagas whose role''s privileges you have; for operators, of all sagas';
COMMENT ON COLUMN acemq.sagas.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.sagas.name IS 'of the saga';
COMMENT ON COLUMN acemq.sagas.key IS 'as given to saga_start()';
COMMENT ON COLUMN acemq.sagas.state IS 'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.sagas.step IS 'the step whose action or compensation the run waits for';
COMMENT ON COLUMN acemq.sagas.data IS 'the initial data, merged with what the steps have returned';
COMMENT ON COLUMN acemq.sagas.completed IS 'steps whose action has succeeded, in order';
COMMENT ON COLUMN acemq.sagas.failed_at IS 'the step at which the run failed or was canceled';
COMMENT ON COLUMN acemq.sagas.failure IS 'the error of that step';
COMMENT ON COLUMN acemq.sagas.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.sagas.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.sagas.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.sagas.compensation_errors IS 'the error of each unresolved step, by name';
COMMENT ON COLUMN acemq.sagas.waits_for IS 'the signal that the current step waits for';
COMMENT ON COLUMN acemq.sagas.waits_until IS 'when the current step''s sleep ends, or its wait times out';
COMMENT ON COLUMN acemq.sagas.problem IS 'the error that has stalled the run at its step; null unless it is stalled';
COMMENT ON COLUMN acemq.sagas.version IS 'of the definition that the run began with, from 1';
CREATE FUNCTION acemq.saga_wait(id uuid, timeout interval DEFAULT '00:00:30'::interval) RETURNS acemq.sagas
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    deadline constant timestamptz := clock_timestamp() + coalesce(timeout, '30 s');
    pause interval := '2 ms';
    own_xid constant xid8 := pg_current_xact_id_if_assigned();
    held boolean;
    run acemq.sagas;
BEGIN
    -- The run cannot go on while this transaction has locked or written its row.  A visible row whose writer is still
    -- in progress is ours; the id of a subtransaction follows own_xid closely, but that of a frozen row can be anything.
    SELECT r.xmax = own_xid::xid
           OR CASE WHEN later < 1000000 THEN pg_xact_status((own_xid::text::bigint + later)::text::xid8) = 'in progress' END
    INTO held
    FROM acemq.saga_run r, LATERAL (SELECT (r.xmin::text::bigint - own_xid::text::bigint) & 4294967295) x (later)
    WHERE r.id = saga_wait.id;
    LOOP
        SELECT * INTO run FROM acemq.sagas s WHERE s.id = saga_wait.id;
        IF NOT FOUND THEN
            PERFORM acemq._saga_run_missing(id);
        ELSIF run.finished_at IS NOT NULL THEN
            RETURN run;
        ELSIF held OR current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
            RAISE active_sql_transaction USING MESSAGE = 'this transaction cannot see the saga run finish',
                HINT = 'Commit acemq.saga_start(), saga_signal(), saga_cancel() or saga_retry() first, '
                       'and wait at isolation level READ COMMITTED.';
        ELSIF clock_timestamp() >= deadline THEN
            RAISE SQLSTATE 'AQ007' USING MESSAGE = format('saga run "%s" did not finish in time', id),
                DETAIL = format('It is %s step "%s"%s.', run.state, run.step, ', and stalled: ' || run.problem),
                HINT = 'The run continues. If it makes no progress, see acemq.doctor().';
        END IF;
        PERFORM pg_sleep_for(least(pause, deadline - clock_timestamp()));
        pause := least(pause * 1.5, '100 ms');
    END LOOP;
END $$;
ALTER FUNCTION acemq.saga_wait(id uuid, timeout interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.saga_wait(id uuid, timeout interval) IS 'waits until a run has finished, in whatever state, and returns it';
CREATE FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, via text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via, type, acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
ALTER FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) IS 'adds a message that is sent at the given time, and returns its id (bytea payload, as it is)';
CREATE FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, via text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via, type, acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
ALTER FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) IS 'adds a message that is sent at the given time, and returns its id (json payload, its bytes kept)';
CREATE FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, via text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via, type, acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
ALTER FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) IS 'adds a message that is sent at the given time, and returns its id (jsonb payload, as PostgreSQL renders it)';
CREATE FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, via text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM acemq._require('due', due), acemq._require_near('due', due);
    RETURN acemq._schedule(due, via, type, acemq._message(exchange, routing_key, payload, type, headers, message_id, correlation_id,
        causation_id, version, content_type, priority, expiration, reply_to, persistent, ordering_key, due));
END $$;
ALTER FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) IS 'adds a message that is sent at the given time, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';
CREATE FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, via text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
ALTER FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) IS 'adds a message that is sent after the given delay, and returns its id (bytea payload, as it is)';
CREATE FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, via text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
ALTER FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) IS 'adds a message that is sent after the given delay, and returns its id (json payload, its bytes kept)';
CREATE FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, via text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
ALTER FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) IS 'adds a message that is sent after the given delay, and returns its id (jsonb payload, as PostgreSQL renders it)';
CREATE FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1, content_type text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, expiration interval DEFAULT NULL::interval, reply_to text DEFAULT NULL::text, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL::text, via text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    due constant timestamptz := CASE WHEN delay BETWEEN '-200 years' AND '200 years' THEN clock_timestamp() + delay ELSE 'infinity' END;
BEGIN
    PERFORM acemq._require('delay', delay), acemq._require_near('delay', due);
    RETURN acemq.schedule_at(due, exchange, routing_key, payload, type, headers, message_id, correlation_id, causation_id,
                             version, content_type, priority, expiration, reply_to, persistent, ordering_key, via);
END $$;
ALTER FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) IS 'adds a message that is sent after the given delay, and returns its id (text payload, well-formed JSON unless content_type says otherwise)';
CREATE FUNCTION acemq.schema_by_id(id integer) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    stored acemq.schema_registry;
BEGIN
    -- Only the primary key gives this order.  With "id = $1", the planner may read all of another index that has the id.
    SELECT * INTO stored FROM acemq.schema_registry r WHERE r.id BETWEEN $1 AND $1 ORDER BY r.id;
    IF NOT FOUND THEN
        PERFORM acemq._require('id', id), acemq._not_found('AQ001', format('no schema has the id %s', id),
            'acemq.schema_import() brings in a schema with the id that it has elsewhere.');
    END IF;
    RETURN stored;
END $_$;
ALTER FUNCTION acemq.schema_by_id(id integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schema_by_id(id integer) IS 'returns the schema with this id, or raises AQ001';
CREATE FUNCTION acemq.schema_check(subject text, definition text, level text DEFAULT NULL::text) RETURNS TABLE(version integer, path text, problem text)
    LANGUAGE plpgsql ROWS 1
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.schema_check() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.schema_check(subject text, definition text, level text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schema_check(subject text, definition text, level text) IS 'lists the reasons why an Avro definition is invalid, or incompatible with the subject at the given level. The default level is that of the subject';
CREATE FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer DEFAULT NULL::integer, registered_at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    entry acemq.schema_registry := acemq._schema_entry(subject, format, definition);
    stored acemq.schema_registry;
    problem text;
BEGIN
    PERFORM acemq._require('id', id), acemq._require_at_least('id', id, 1), acemq._require_at_least('version', version, 1),
            acemq._require_near('registered_at', registered_at);
    SELECT id, version, coalesce(registered_at, entry.registered_at) INTO entry.id, entry.schema_version, entry.registered_at;
    stored := acemq._schema_add(entry);
    problem := CASE WHEN stored.id <> id THEN format('this definition is registered for subject "%s" under another id', subject)
                    WHEN (stored.subject, stored.fingerprint) <> (subject, entry.fingerprint) THEN format('the schema id %s is taken', id)
                    WHEN stored.schema_version <> version THEN format('the schema with id %s has another version', id) END;
    IF problem IS NOT NULL THEN
        RAISE unique_violation USING MESSAGE = problem,
            HINT = CASE WHEN stored.subject <> subject AND stored.fingerprint = entry.fingerprint
                        THEN 'An id can belong to only one subject. Skip this import, since the id already stands for '
                             'this definition. To write messages with the id, use the subject and version that have it.'
                        ELSE 'Ids and versions never change: import before anything is registered.' END,
            DETAIL = format('Id %s is version %s of subject "%s".', stored.id, stored.schema_version, stored.subject);
    END IF;
    RETURN stored;
END $$;
ALTER FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer, registered_at timestamp with time zone) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer, registered_at timestamp with time zone) IS 'adds a schema under a given id, unless it is there already, and returns its row. Raises 23505 if it conflicts with another schema';
CREATE FUNCTION acemq.schema_latest(subject text) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    stored acemq.schema_registry;
BEGIN
    SELECT * INTO stored FROM acemq.schema_registry r WHERE r.subject = $1 ORDER BY schema_version DESC, id DESC LIMIT 1;
    IF NOT FOUND THEN
        PERFORM acemq._require('subject', subject), acemq._not_found('AQ001',
            format('no schema is registered for subject "%s"', subject), 'Register one with acemq.schema_register().');
    END IF;
    RETURN stored;
END $_$;
ALTER FUNCTION acemq.schema_latest(subject text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schema_latest(subject text) IS 'returns the highest version of the subject, or raises AQ001';
CREATE FUNCTION acemq.schema_register(subject text, format text, definition text) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    entry constant acemq.schema_registry := acemq._schema_entry(subject, format, definition);
BEGIN
    RETURN coalesce((SELECT r FROM acemq.schema_registry r WHERE (r.subject, r.fingerprint) = (entry.subject, entry.fingerprint)),
                    acemq._schema_add(entry));
END $$;
ALTER FUNCTION acemq.schema_register(subject text, format text, definition text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schema_register(subject text, format text, definition text) IS 'registers a definition under a subject, unless it is there already, and returns its row';
CREATE FUNCTION acemq.schema_set_compatibility(subject text, level text) RETURNS void
    LANGUAGE plpgsql
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.schema_set_compatibility() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.schema_set_compatibility(subject text, level text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schema_set_compatibility(subject text, level text) IS 'sets the compatibility level that schema_register() requires of new definitions of the subject';
CREATE FUNCTION acemq.schema_versions(subject text) RETURNS SETOF acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER ROWS 10
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $_$
BEGIN
    PERFORM acemq._require('subject', subject);
    RETURN QUERY SELECT * FROM acemq.schema_registry r WHERE r.subject = $1 ORDER BY schema_version, id;
END $_$;
ALTER FUNCTION acemq.schema_versions(subject text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.schema_versions(subject text) IS 'returns all versions of the subject, in ascending order';
CREATE FUNCTION acemq.slip(m acemq.message) RETURNS TABLE("position" integer, name text, exchange text, routing_key text, done boolean, completed_at timestamp with time zone)
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET "TimeZone" TO 'UTC'
    SET "DateStyle" TO 'ISO, MDY'
    AS $_$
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
END $_$;
ALTER FUNCTION acemq.slip(m acemq.message) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.slip(m acemq.message) IS 'returns the steps of the routing slip of a message, and which of them are done';
CREATE FUNCTION acemq.slip_start(steps jsonb, payload jsonb, type text DEFAULT NULL::text, headers jsonb DEFAULT NULL::jsonb, message_id text DEFAULT NULL::text, correlation_id text DEFAULT NULL::text, causation_id text DEFAULT NULL::text, version integer DEFAULT 1) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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
ALTER FUNCTION acemq.slip_start(steps jsonb, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.slip_start(steps jsonb, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) IS 'adds a message with a routing slip to the outbox, and returns its id';
CREATE FUNCTION acemq.test_drain(advance interval DEFAULT '00:00:00'::interval) RETURNS TABLE(consumer text, message_id text, outcome text, error text)
    LANGUAGE sql ROWS 10
    AS $$
    SELECT * FROM acemq._test_drain(advance, pg_catalog.current_setting('search_path'))
$$;
ALTER FUNCTION acemq.test_drain(advance interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.test_drain(advance interval) IS 'delivers the due messages of the outbox to this database''s consumers and sagas until none is left. It first acts as if the interval "advance" had passed, so that retries and scheduled messages fall due';
CREATE FUNCTION acemq.test_messages() RETURNS SETOF acemq.message
    LANGUAGE plpgsql SECURITY DEFINER ROWS 10
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_messages');
    RETURN QUERY SELECT m.* FROM acemq.outbox o, acemq._as_received(o) m ORDER BY o.id;
END $$;
ALTER FUNCTION acemq.test_messages() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.test_messages() IS 'returns the messages in the outbox, oldest first, as a handler would receive them';
CREATE FUNCTION acemq.test_reply(message_id text, payload jsonb DEFAULT NULL::jsonb, error text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    row_id bigint;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_reply'), acemq._require('message_id', message_id);
    SELECT id INTO row_id FROM acemq._on_outbox(
        'SELECT id FROM acemq.outbox WHERE message_id = $1 ->> 0 AND published_at IS NULL ORDER BY id LIMIT 1 FOR UPDATE',
        jsonb_build_array(message_id)) AS (id bigint);
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('message "%s" does not wait in the outbox', message_id),
            HINT = 'Take the id from acemq.test_messages().  A request that was answered or has timed out is gone.';
    ELSIF ((acemq._test_read(row_id, NULL, false)).message).reply_to IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('message "%s" is not a request', message_id),
            HINT = 'A request has a reply_to in acemq.test_messages().';
    END IF;
    PERFORM acemq._test_add_reply(row_id, convert_to(payload::text, 'UTF8'), 'application/json', error);
    PERFORM acemq._test_remove(row_id);
END $_$;
ALTER FUNCTION acemq.test_reply(message_id text, payload jsonb, error text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.test_reply(message_id text, payload jsonb, error text) IS 'answers a request that waits in the outbox, as the other service would. test_drain() then delivers the reply';
CREATE FUNCTION acemq.test_reset() RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT acemq._refuse_if_relaying('test_reset');
    DELETE FROM acemq.outbox;
    DELETE FROM acemq.idempotency;
    DELETE FROM acemq.claim_check;
    DELETE FROM acemq.dead_letter;
    UPDATE acemq.consumer SET moving_from = NULL WHERE moving_from IS NOT NULL;
    DELETE FROM acemq.former_queue;
    DELETE FROM acemq.former_consumer;
$$;
ALTER FUNCTION acemq.test_reset() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.test_reset() IS 'deletes messages, dead letters, idempotency keys, claim checks and saga runs, but keeps definitions';
CREATE FUNCTION acemq.topology_wait(timeout interval DEFAULT '00:00:10'::interval) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    began constant timestamptz := clock_timestamp();
    deadline constant timestamptz := began + acemq._duration('timeout', timeout, 1);
    refused acemq.topology;
BEGIN
    IF EXISTS (SELECT FROM acemq.declaration WHERE acemq._is_uncommitted(xmin)) THEN
        PERFORM acemq._warn('the declarations of this transaction are not applied until it commits',
                            'Call acemq.topology_wait() after the commit.', code => 'active_sql_transaction');
    END IF;
    WHILE EXISTS (SELECT FROM acemq.declaration
                  WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result) AND NOT acemq._is_uncommitted(xmin)) LOOP
        PERFORM acemq._await_relay(began, deadline, 'could not apply the declarations in time');
    END LOOP;
    SELECT * INTO refused FROM acemq.topology WHERE state = 'refused' ORDER BY kind = 'binding', kind, name LIMIT 1;
    IF FOUND THEN
        RAISE SQLSTATE 'AQ006' USING MESSAGE = format('the broker refused %s "%s": %s', refused.kind, refused.name, refused.error),
            HINT = 'Declare it with other values, or call acemq.undeclare().  The relay tries again within a minute.';
    END IF;
END $$;
ALTER FUNCTION acemq.topology_wait(timeout interval) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.topology_wait(timeout interval) IS 'waits until the broker has applied all committed declarations, and raises an error if it refuses one';
CREATE FUNCTION acemq.unbind(queue text, exchange text, routing_key text DEFAULT ''::text, arguments jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, false, to_exchange => false)$$;
ALTER FUNCTION acemq.unbind(queue text, exchange text, routing_key text, arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.unbind(queue text, exchange text, routing_key text, arguments jsonb) IS 'removes a binding, in the broker too, when this transaction commits';
CREATE FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text DEFAULT ''::text, arguments jsonb DEFAULT NULL::jsonb) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$SELECT acemq._declare_binding(destination, source, routing_key, arguments, false, to_exchange => true)$$;
ALTER FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text, arguments jsonb) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text, arguments jsonb) IS 'removes a binding between exchanges, in the broker too, when this transaction commits';
CREATE FUNCTION acemq.undeclare(kind text, name text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    kind := lower(kind COLLATE "C");
    PERFORM acemq._check_choice('kind', kind, 'exchange', 'queue', 'stream', 'binding'),
            acemq._check_broker_name('name', name, max_bytes => 2000);
    kind := replace(kind, 'stream', 'queue');
    PERFORM acemq._note_former_queue(name) WHERE kind = 'queue';
    -- Waits for whoever is replacing the declaration, so that the next statement sees the new row.
    PERFORM FROM acemq.declaration d WHERE d.kind = undeclare.kind AND d.name = undeclare.name FOR UPDATE;
    -- The bindings that deploy_end() has not removed itself are still wanted, or belong to somebody else.
    IF (acemq._open_deploy()).is_ending THEN
        DELETE FROM acemq.declaration d WHERE d.kind = undeclare.kind AND d.name = undeclare.name;
        RETURN FOUND;
    END IF;
    -- An unbind that is still pending stays, because the broker keeps the queue and the exchange.
    DELETE FROM acemq.declaration d
    WHERE d.kind = undeclare.kind AND d.name = undeclare.name
       OR acemq._without_stand_ins(d.definition) @> jsonb_build_object(undeclare.kind, undeclare.name, 'bound', true)
       OR undeclare.kind = 'exchange' AND d.definition @> jsonb_build_object('destination', undeclare.name, 'bound', true);
    RETURN FOUND;
END $$;
ALTER FUNCTION acemq.undeclare(kind text, name text) OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.undeclare(kind text, name text) IS 'forgets a declaration and its bindings, without deleting anything in the broker';
CREATE FUNCTION acemq.version() RETURNS text
    LANGUAGE plpgsql STABLE SECURITY DEFINER PARALLEL SAFE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN (SELECT 'no library, SQL ' || i.version FROM acemq.installation i);
END $$;
ALTER FUNCTION acemq.version() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.version() IS 'version of the library and of the SQL objects';
CREATE FUNCTION acemq.worker_restart() RETURNS boolean
    LANGUAGE plpgsql PARALLEL RESTRICTED
    AS $$ BEGIN
    RAISE feature_not_supported USING MESSAGE = 'acemq.worker_restart() needs the acemq extension',
        HINT = 'This database has the plain SQL install: see docs/how-to/managed.md.';
END $$;
ALTER FUNCTION acemq.worker_restart() OWNER TO plain_owner;
COMMENT ON FUNCTION acemq.worker_restart() IS 'restarts the worker of this database, which then sees settings made with ALTER DATABASE. Returns true if a worker was running';
CREATE FUNCTION public.remind(id integer) RETURNS text
    LANGUAGE sql
    RETURN acemq.outbox_add('orders'::text, 'order.reminded'::text, jsonb_build_object('id', id));
ALTER FUNCTION public.remind(id integer) OWNER TO plain_owner;
CREATE FUNCTION public.take_back(m acemq.message) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF m.payload = '"damaged"' THEN
        RAISE 'cannot be taken back';
    END IF;
    INSERT INTO public.returned VALUES (m.payload);
END $$;
ALTER FUNCTION public.take_back(m acemq.message) OWNER TO plain_owner;
CREATE VIEW acemq._claim_lock AS
 SELECT;
ALTER TABLE acemq._claim_lock OWNER TO plain_owner;
COMMENT ON VIEW acemq._claim_lock IS 'internal: locked by the one transaction that claims messages or declarations';
CREATE TABLE acemq._consumer_call (
    caller name NOT NULL,
    action text,
    name text,
    queue text,
    handler oid,
    options jsonb
);
ALTER TABLE acemq._consumer_call OWNER TO plain_owner;
COMMENT ON TABLE acemq._consumer_call IS 'internal: a placeholder for older dumps';
CREATE VIEW acemq._deployable AS
 SELECT d.kind,
    d.name,
    d.deploy,
    d.definition
   FROM acemq.declaration d
  WHERE ((NOT (d.definition @> '{"bound": false}'::jsonb)) AND ((d.kind <> 'queue'::text) OR (NOT (d.name IN ( SELECT c.queue
           FROM acemq.consumer c
          WHERE (c.mode = 'saga'::text))))))
UNION ALL
 SELECT 'consumer'::text AS kind,
    c.name,
    c.deploy,
    (to_jsonb(c.*) - '{id,paused,deploy}'::text[]) AS definition
   FROM acemq.consumer c
  WHERE (c.mode <> 'saga'::text)
UNION ALL
 SELECT 'saga'::text AS kind,
    s.name,
    c.deploy,
    ((to_jsonb(c.*) - '{id,paused,deploy}'::text[]) || jsonb_build_object('version', s.version)) AS definition
   FROM (( SELECT saga.name,
            max(saga.version) AS version
           FROM acemq.saga
          GROUP BY saga.name) s
     JOIN acemq.consumer c ON ((c.name = ('saga:'::text || s.name))));
ALTER TABLE acemq._deployable OWNER TO plain_owner;
COMMENT ON VIEW acemq._deployable IS 'internal: all definitions that a deploy can own';
CREATE TABLE acemq.consumer_reports (
    consumer uuid NOT NULL,
    process text NOT NULL COLLATE pg_catalog."C",
    seen_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    handlers integer NOT NULL,
    report jsonb NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE acemq.consumer_reports OWNER TO plain_owner;
COMMENT ON TABLE acemq.consumer_reports IS 'what each acemq-relay process has last reported of each consumer';
COMMENT ON COLUMN acemq.consumer_reports.process IS 'empty in the row that has the counters of processes that are long gone';
COMMENT ON COLUMN acemq.consumer_reports.handlers IS 'the handler connections of the whole process; -1 after it has stopped';
CREATE VIEW acemq._live_reports AS
 SELECT consumer_reports.consumer,
    consumer_reports.process,
    consumer_reports.seen_at,
    consumer_reports.handlers,
    consumer_reports.report
   FROM acemq.consumer_reports
  WHERE ((consumer_reports.handlers >= 0) AND (consumer_reports.seen_at > (clock_timestamp() - '00:00:10'::interval)));
ALTER TABLE acemq._live_reports OWNER TO plain_owner;
COMMENT ON VIEW acemq._live_reports IS 'internal: the reports of the processes that are running';
CREATE TABLE acemq.former_queue (
    name text NOT NULL COLLATE pg_catalog."C",
    definition jsonb NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL,
    by_deploy boolean NOT NULL,
    last_consumer jsonb
);
ALTER TABLE acemq.former_queue OWNER TO plain_owner;
COMMENT ON TABLE acemq.former_queue IS 'queues that this database has stopped declaring, and that the broker may still have';
COMMENT ON COLUMN acemq.former_queue.name IS 'in the broker';
COMMENT ON COLUMN acemq.former_queue.definition IS 'its last declaration';
COMMENT ON COLUMN acemq.former_queue.since IS 'when that was removed';
COMMENT ON COLUMN acemq.former_queue.by_deploy IS 'whether deploy_end() removed it';
COMMENT ON COLUMN acemq.former_queue.last_consumer IS 'the consumer that read it before that deploy, for the doctor''s hint';
CREATE VIEW acemq._watched_queues AS
 SELECT (q.name || suffixes.suffix) AS name,
    bool_and((suffixes.suffix <> ALL (q.expected))) AS optional,
    bool_or(q.listed) AS listed
   FROM ( SELECT declaration.name,
            true AS listed,
            ((declaration.definition ->> 'type'::text) = 'stream'::text) AS is_stream,
                CASE
                    WHEN ((declaration.definition ->> 'dead_letter'::text) = 'true'::text) THEN '{"",.dlq}'::text[]
                    ELSE '{""}'::text[]
                END AS expected
           FROM acemq.declaration
          WHERE (declaration.kind = 'queue'::text)
        UNION ALL
         SELECT consumer.queue,
            true,
            (consumer.stream_offset IS NOT NULL),
                CASE
                    WHEN consumer.paused THEN '{""}'::text[]
                    ELSE '{"",.dlq,.parked}'::text[]
                END AS "case"
           FROM acemq.consumer
        UNION ALL
         SELECT unnest(consumer.moving_from) AS unnest,
            true,
            false,
            '{}'::text[]
           FROM acemq.consumer
        UNION ALL
         SELECT former_queue.name,
            former_queue.by_deploy,
            false,
            '{}'::text[]
           FROM acemq.former_queue
          WHERE (((former_queue.definition ->> 'type'::text) <> 'stream'::text) AND (((former_queue.definition -> 'arguments'::text) -> 'x-expires'::text) IS NULL))) q,
    ( VALUES (''::text), ('.dlq'::text), ('.parked'::text)) suffixes(suffix)
  WHERE (((suffixes.suffix = ''::text) OR (q.name !~ '[.](dlq|parked)$'::text) OR (suffixes.suffix = ANY (q.expected))) AND ((suffixes.suffix = ''::text) OR q.listed) AND (octet_length(convert_to((q.name || suffixes.suffix), 'UTF8'::name)) <= 255))
  GROUP BY (q.name || suffixes.suffix)
 HAVING (bool_or((q.is_stream AND (suffixes.suffix = ''::text))) IS NOT TRUE);
ALTER TABLE acemq._watched_queues OWNER TO plain_owner;
COMMENT ON VIEW acemq._watched_queues IS 'internal: the queues of acemq.queues, and whether it is normal that they do not exist';
CREATE TABLE acemq.binding_request (
    revision uuid NOT NULL,
    requested_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    bound boolean NOT NULL
);
ALTER TABLE acemq.binding_request OWNER TO plain_owner;
COMMENT ON TABLE acemq.binding_request IS 'binds and unbinds that an acemq-relay may still send to the broker';
COMMENT ON COLUMN acemq.binding_request.revision IS 'of the declaration when the relay read it';
COMMENT ON COLUMN acemq.binding_request.requested_at IS 'when that was';
COMMENT ON COLUMN acemq.binding_request.name IS 'of the declaration';
COMMENT ON COLUMN acemq.binding_request.bound IS 'true: a bind; false: an unbind';
CREATE TABLE acemq.catalog_state (
    only_row boolean DEFAULT true NOT NULL,
    checksum numeric NOT NULL,
    definitions numeric NOT NULL,
    changed_at timestamp with time zone NOT NULL,
    changed_in xid8 NOT NULL,
    CONSTRAINT catalog_state_only_row_check CHECK (only_row)
);
ALTER TABLE acemq.catalog_state OWNER TO plain_owner;
COMMENT ON TABLE acemq.catalog_state IS 'internal: the catalogs as acemq-relay last saw them. It fills this table again if it is emptied';
COMMENT ON COLUMN acemq.catalog_state.checksum IS 'of all that a session may have cached';
COMMENT ON COLUMN acemq.catalog_state.definitions IS 'a checksum of the consumers and deploys, whose change forces a check';
COMMENT ON COLUMN acemq.catalog_state.changed_at IS 'when a new checksum was noticed; sessions that began before it are outdated';
COMMENT ON COLUMN acemq.catalog_state.changed_in IS 'the transaction that noticed it';
CREATE TABLE acemq.claim_check (
    key text NOT NULL COLLATE pg_catalog."C",
    payload bytea,
    created_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);
ALTER TABLE acemq.claim_check OWNER TO plain_owner;
COMMENT ON TABLE acemq.claim_check IS 'payloads that messages refer to; removed by claim_check_delete() and claim_check_purge() only';
COMMENT ON COLUMN acemq.claim_check.key IS 'a random UUID, which the body of the message carries';
COMMENT ON COLUMN acemq.claim_check.payload IS 'byte by byte what was put in; null: it is a file in acemq.claim_check_directory';
COMMENT ON COLUMN acemq.claim_check.created_at IS 'when it was stored; claim_check_purge() goes by it';
CREATE SEQUENCE acemq.consumer_flush
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER TABLE acemq.consumer_flush OWNER TO plain_owner;
COMMENT ON SEQUENCE acemq.consumer_flush IS 'internal: set by a transaction that has to write WAL, which takes no lock and leaves no dead row';
CREATE TABLE acemq.consumer_lease (
    consumer uuid NOT NULL,
    process text NOT NULL COLLATE pg_catalog."C",
    until timestamp with time zone NOT NULL,
    took_over boolean DEFAULT false NOT NULL
);
ALTER TABLE acemq.consumer_lease OWNER TO plain_owner;
COMMENT ON TABLE acemq.consumer_lease IS 'which acemq-relay process serves each ordered consumer';
COMMENT ON COLUMN acemq.consumer_lease.took_over IS 'the previous process did not release it, and may still hold messages';
CREATE VIEW acemq.consumers AS
 SELECT c.name,
    c.queue,
    c.handler,
    c.concurrency,
    c.prefetch,
    c.max_attempts,
    c.retry_delay,
    c.retry_backoff,
    c.retry_delay_max,
    c.give_up_after,
    c.timeout,
    c.idempotency_key,
    c.idempotency_scope,
    c.ordered_by,
    c.run_as,
    c.log,
    c.mode,
    c.pipeline,
    c.slip_form,
    c.stream_offset,
    c.on_error,
    COALESCE(s.state,
        CASE
            WHEN c.paused THEN 'paused'::text
            ELSE 'waiting'::text
        END) AS state,
        CASE
            WHEN ((s.id IS NULL) AND (NOT c.paused)) THEN 'no worker has started it; if this lasts, see acemq.doctor()'::text
            ELSE s.problem
        END AS problem,
    COALESCE(s.in_flight, (0)::bigint) AS in_flight,
    COALESCE(s.acked, (0)::bigint) AS acked,
    COALESCE(s.duplicates, (0)::bigint) AS duplicates,
    COALESCE(s.unkeyed, (0)::bigint) AS unkeyed,
    COALESCE(s.retried, (0)::bigint) AS retried,
    COALESCE(s.rejected, (0)::bigint) AS rejected,
    COALESCE(s.dead_lettered, (0)::bigint) AS dead_lettered,
    COALESCE(s.parked, (0)::bigint) AS parked,
    COALESCE(s.skipped, (0)::bigint) AS skipped,
    COALESCE(s.answered, (0)::bigint) AS answered,
    COALESCE(s.unanswerable, (0)::bigint) AS unanswerable,
    p.handled AS stream_position,
    s.last_error,
    s.last_error_at,
    c.batch_size,
    c.moving_from,
    c.dead_letters
   FROM ((acemq.consumer c
     LEFT JOIN acemq._consumer_stats() s(id, state, problem, last_error, last_error_at, in_flight, acked, duplicates, unkeyed, retried, rejected, dead_lettered, parked, skipped, answered, unanswerable) ON ((s.id = c.id)))
     LEFT JOIN acemq.consumer_position p ON ((p.consumer = c.id)));
ALTER TABLE acemq.consumers OWNER TO plain_owner;
COMMENT ON VIEW acemq.consumers IS 'the consumers: their options, their state, and counters since the server''s start';
COMMENT ON COLUMN acemq.consumers.name IS 'the name of the consumer';
COMMENT ON COLUMN acemq.consumers.queue IS 'the queue or stream to read';
COMMENT ON COLUMN acemq.consumers.handler IS 'the schema-qualified name of the function';
COMMENT ON COLUMN acemq.consumers.concurrency IS 'how many handlers may run at once';
COMMENT ON COLUMN acemq.consumers.prefetch IS 'unacknowledged deliveries per subscription';
COMMENT ON COLUMN acemq.consumers.max_attempts IS 'attempts per message, including the first';
COMMENT ON COLUMN acemq.consumers.retry_delay IS 'the wait before the second attempt';
COMMENT ON COLUMN acemq.consumers.retry_backoff IS 'the factor by which each further wait grows';
COMMENT ON COLUMN acemq.consumers.retry_delay_max IS 'the wait does not grow beyond this';
COMMENT ON COLUMN acemq.consumers.give_up_after IS 'a message of this age is not retried; null: no limit';
COMMENT ON COLUMN acemq.consumers.timeout IS 'a handler that runs longer is canceled';
COMMENT ON COLUMN acemq.consumers.idempotency_key IS 'the selector by which duplicates are recognized, or none';
COMMENT ON COLUMN acemq.consumers.idempotency_scope IS 'the prefix of the keys in acemq.idempotency';
COMMENT ON COLUMN acemq.consumers.ordered_by IS 'the selector whose equal values are handled in queue order; null: none';
COMMENT ON COLUMN acemq.consumers.run_as IS 'the role that the handler process connects as';
COMMENT ON COLUMN acemq.consumers.log IS 'whether each delivery is logged';
COMMENT ON COLUMN acemq.consumers.mode IS 'handle, serve (a responder) or step (of a routing slip)';
COMMENT ON COLUMN acemq.consumers.pipeline IS 'mode step: the pipeline that the step belongs to';
COMMENT ON COLUMN acemq.consumers.slip_form IS 'mode step: route or slip converts to that form; null keeps the form';
COMMENT ON COLUMN acemq.consumers.stream_offset IS 'where a stream reader without a position starts; null for a queue';
COMMENT ON COLUMN acemq.consumers.on_error IS 'what a stream reader does after the last attempt: stop, skip or dead_letter';
COMMENT ON COLUMN acemq.consumers.state IS 'consuming, paused, waiting, or stopped by a problem of its own';
COMMENT ON COLUMN acemq.consumers.problem IS 'why it is waiting or stopped, or cannot acknowledge';
COMMENT ON COLUMN acemq.consumers.in_flight IS 'messages delivered and not yet acknowledged';
COMMENT ON COLUMN acemq.consumers.acked IS 'messages that the handler accepted';
COMMENT ON COLUMN acemq.consumers.duplicates IS 'messages that had taken effect already';
COMMENT ON COLUMN acemq.consumers.unkeyed IS 'messages handled without an idempotency key';
COMMENT ON COLUMN acemq.consumers.retried IS 'failed attempts that were followed by another';
COMMENT ON COLUMN acemq.consumers.rejected IS 'messages that were rejected, and so dead-lettered at once';
COMMENT ON COLUMN acemq.consumers.dead_lettered IS 'messages dead-lettered after their last attempt';
COMMENT ON COLUMN acemq.consumers.parked IS 'messages that were parked, in a queue or in acemq.dead_letters';
COMMENT ON COLUMN acemq.consumers.skipped IS 'failed messages that a stream reader skipped';
COMMENT ON COLUMN acemq.consumers.answered IS 'requests that a responder answered';
COMMENT ON COLUMN acemq.consumers.unanswerable IS 'requests without a reply address';
COMMENT ON COLUMN acemq.consumers.stream_position IS 'the offset of the last message that a stream reader handled';
COMMENT ON COLUMN acemq.consumers.last_error IS 'the latest failure';
COMMENT ON COLUMN acemq.consumers.last_error_at IS 'when it happened';
COMMENT ON COLUMN acemq.consumers.batch_size IS 'the most messages in one call; null unless the handler takes an array';
COMMENT ON COLUMN acemq.consumers.moving_from IS 'the earlier queues that it finishes, in this order, before it reads its queue; null unless it is moving';
COMMENT ON COLUMN acemq.consumers.dead_letters IS 'where dead-lettered and parked messages go: queue (QUEUE.dlq and QUEUE.parked) or table (acemq.dead_letters)';
ALTER TABLE acemq.dead_letter ALTER COLUMN id ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME acemq.dead_letter_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
COMMENT ON SEQUENCE acemq.dead_letter_id_seq IS 'of dead_letter.id';
CREATE VIEW acemq.dead_letters WITH (security_barrier='true') AS
 WITH own_roles AS (
         SELECT pg_roles.rolname
           FROM pg_roles
          WHERE pg_has_role(pg_roles.oid,
                CASE
                    WHEN ((current_setting('server_version_num'::text))::integer >= 160000) THEN 'SET'::text
                    ELSE 'MEMBER'::text
                END)
        )
 SELECT d.id,
    d.consumer,
    d.queue,
    d.kind,
    d.message_id,
    d.correlation_id,
    d.type,
    d.payload,
        CASE
            WHEN (d.claim IS NOT NULL) THEN COALESCE(d.claimed_body, d.body)
            WHEN (substr(d.body, 1, 3) = decode('ac0100'::text, 'hex'::text)) THEN substr(d.body, 4)
            ELSE d.body
        END AS body,
    d.headers,
    d.attempts,
    d.error,
    d.error_code,
    d.error_context,
    d.failed_at
   FROM acemq.dead_letter d
  WHERE (( SELECT (has_function_privilege(('acemq.relay_pause()'::regprocedure)::oid, 'EXECUTE'::text) OR has_table_privilege(('acemq.dead_letter'::regclass)::oid, 'SELECT'::text))) OR (d.consumer_id IN ( SELECT c.id
           FROM acemq.consumer c
          WHERE (c.run_as IN ( SELECT own_roles.rolname
                   FROM own_roles)))) OR ((NOT (d.consumer_id IN ( SELECT c.id
           FROM acemq.consumer c))) AND (d.run_as IN ( SELECT (own_roles.rolname)::text AS rolname
           FROM own_roles))));
ALTER TABLE acemq.dead_letters OWNER TO plain_owner;
COMMENT ON VIEW acemq.dead_letters IS 'the dead-lettered and parked messages of consumers with "dead_letters": "table". An operator sees all, another role those of its consumers';
COMMENT ON COLUMN acemq.dead_letters.id IS 'the argument of dead_letter_retry() and dead_letter_discard()';
COMMENT ON COLUMN acemq.dead_letters.consumer IS 'the consumer that gave up on the message, which may have been dropped since';
COMMENT ON COLUMN acemq.dead_letters.queue IS 'the queue or stream that the message was read from';
COMMENT ON COLUMN acemq.dead_letters.kind IS 'dead_lettered or parked';
COMMENT ON COLUMN acemq.dead_letters.message_id IS 'the id of acemq.message';
COMMENT ON COLUMN acemq.dead_letters.correlation_id IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.type IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.payload IS 'the body as JSON; null if it could not be read as JSON when it failed';
COMMENT ON COLUMN acemq.dead_letters.body IS 'the bytes of the message, after redeeming a claim check from the table if that is within max_body_size';
COMMENT ON COLUMN acemq.dead_letters.headers IS 'the application''s headers, as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.attempts IS 'the number of the last attempt';
COMMENT ON COLUMN acemq.dead_letters.error IS 'why the consumer gave up';
COMMENT ON COLUMN acemq.dead_letters.error_code IS 'the SQLSTATE, if the last attempt raised an error';
COMMENT ON COLUMN acemq.dead_letters.error_context IS 'the functions in which that error was raised, innermost first';
COMMENT ON COLUMN acemq.dead_letters.failed_at IS 'when the consumer gave up';
CREATE TABLE acemq.declaration_repeat (
    revision uuid NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL,
    taken boolean DEFAULT false NOT NULL,
    awaited boolean DEFAULT false NOT NULL
);
ALTER TABLE acemq.declaration_repeat OWNER TO plain_owner;
COMMENT ON TABLE acemq.declaration_repeat IS 'declarations that were repeated, and have not been sent to the broker since';
COMMENT ON COLUMN acemq.declaration_repeat.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_repeat.id IS 'tells the repeats of one declaration apart';
COMMENT ON COLUMN acemq.declaration_repeat.since IS 'when the transaction began; older messages do not wait for it';
COMMENT ON COLUMN acemq.declaration_repeat.taken IS 'a relay may have sent the declaration already';
COMMENT ON COLUMN acemq.declaration_repeat.awaited IS 'a relay has found a message that waits for it';
CREATE TABLE acemq.declaration_result (
    revision uuid NOT NULL,
    error text
);
ALTER TABLE acemq.declaration_result OWNER TO plain_owner;
COMMENT ON TABLE acemq.declaration_result IS 'the broker''s answers to declarations since the last connect';
COMMENT ON COLUMN acemq.declaration_result.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_result.error IS 'why it was refused; null: it was applied';
CREATE TABLE acemq.deploy_claim (
    kind text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    deploy text NOT NULL COLLATE pg_catalog."C",
    definition jsonb NOT NULL,
    taken_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    has_lapsed boolean DEFAULT false NOT NULL
);
ALTER TABLE acemq.deploy_claim OWNER TO plain_owner;
COMMENT ON TABLE acemq.deploy_claim IS 'definitions that a deploy named when it last ran, and that another deploy has taken since';
COMMENT ON COLUMN acemq.deploy_claim.kind IS 'exchange, queue, binding, consumer or saga';
COMMENT ON COLUMN acemq.deploy_claim.name IS 'of the definition';
COMMENT ON COLUMN acemq.deploy_claim.deploy IS 'the deploy that gets it back if its owner omits it';
COMMENT ON COLUMN acemq.deploy_claim.definition IS 'as that deploy had it';
COMMENT ON COLUMN acemq.deploy_claim.taken_at IS 'when it was taken';
COMMENT ON COLUMN acemq.deploy_claim.has_lapsed IS 'the deploy seems to have been renamed, so it does not get the definition back';
CREATE SEQUENCE acemq.failure_check_due
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER TABLE acemq.failure_check_due OWNER TO plain_owner;
COMMENT ON SEQUENCE acemq.failure_check_due IS 'internal: the same for the check after a failed call';
CREATE VIEW acemq.former_consumers AS
 SELECT f.id,
    f.name,
    f.run_as,
    c.queue,
    c.handler,
    c.idempotency_scope,
    c.deploy,
    f.removed_at,
    c.paused,
    c.moving_from,
    ((f.stream_state ->> 'handled'::text))::bigint AS stream_position,
    f.saga_name AS saga
   FROM acemq.former_consumer f,
    LATERAL jsonb_to_record(f.consumer) c(queue text, handler text, idempotency_scope text, deploy text, paused boolean, moving_from text[]);
ALTER TABLE acemq.former_consumers OWNER TO plain_owner;
COMMENT ON VIEW acemq.former_consumers IS 'the consumers and sagas that a deploy has removed, with the state that is kept for their return';
COMMENT ON COLUMN acemq.former_consumers.id IS 'the argument of former_consumer_drop()';
COMMENT ON COLUMN acemq.former_consumers.name IS 'of the consumer';
COMMENT ON COLUMN acemq.former_consumers.run_as IS 'the role that it ran as; only a consumer of this role gets the state';
COMMENT ON COLUMN acemq.former_consumers.queue IS 'the queue or stream that it read';
COMMENT ON COLUMN acemq.former_consumers.handler IS 'the function that it called';
COMMENT ON COLUMN acemq.former_consumers.idempotency_scope IS 'the prefix of its idempotency keys';
COMMENT ON COLUMN acemq.former_consumers.deploy IS 'the deploy that it belonged to';
COMMENT ON COLUMN acemq.former_consumers.removed_at IS 'when it was removed';
COMMENT ON COLUMN acemq.former_consumers.paused IS 'whether it was paused';
COMMENT ON COLUMN acemq.former_consumers.moving_from IS 'the earlier queues that it had not finished';
COMMENT ON COLUMN acemq.former_consumers.stream_position IS 'the offset of the last message that a stream reader handled';
COMMENT ON COLUMN acemq.former_consumers.saga IS 'of a saga: the name under which acemq.sagas lists its finished runs';
CREATE TABLE acemq.idempotency (
    message_id character varying(255) NOT NULL COLLATE pg_catalog."C",
    state character varying(16) NOT NULL COLLATE pg_catalog."C",
    claimed_by character varying(64) COLLATE pg_catalog."C",
    recorded_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone NOT NULL
);
ALTER TABLE acemq.idempotency OWNER TO plain_owner;
COMMENT ON TABLE acemq.idempotency IS 'keys that somebody works on (CLAIMED) and keys whose work is done (CONFIRMED)';
COMMENT ON COLUMN acemq.idempotency.message_id IS 'the key; compared by bytes';
COMMENT ON COLUMN acemq.idempotency.state IS 'CLAIMED or CONFIRMED';
COMMENT ON COLUMN acemq.idempotency.claimed_by IS 'the owner of the claim; null once confirmed';
COMMENT ON COLUMN acemq.idempotency.recorded_at IS 'when it was claimed, or confirmed';
COMMENT ON COLUMN acemq.idempotency.expires_at IS 'the end of the lease while CLAIMED, of the retention once CONFIRMED';
CREATE TABLE acemq.identity (
    system_identifier bigint NOT NULL,
    database oid NOT NULL,
    paused boolean DEFAULT false NOT NULL
);
ALTER TABLE acemq.identity OWNER TO plain_owner;
COMMENT ON TABLE acemq.identity IS 'the server and database that may relay from here; a foreign row means a restored copy';
COMMENT ON COLUMN acemq.identity.system_identifier IS 'of the server, as pg_control_system() shows it';
COMMENT ON COLUMN acemq.identity.database IS 'oid of the database';
COMMENT ON COLUMN acemq.identity.paused IS 'relay_pause() was called; relay_resume() ends it';
CREATE VIEW acemq.installation AS
 SELECT '0.7.0'::text AS version;
ALTER TABLE acemq.installation OWNER TO plain_owner;
COMMENT ON VIEW acemq.installation IS 'the version of the plain SQL install';
CREATE VIEW acemq.metrics AS
 SELECT m.name,
    m.labels,
    m.value
   FROM acemq._metrics() m(name, labels, value);
ALTER TABLE acemq.metrics OWNER TO plain_owner;
COMMENT ON VIEW acemq.metrics IS 'the numbers of this database''s relay for a monitoring system, read from shared memory';
COMMENT ON COLUMN acemq.metrics.name IS 'what is counted or measured; for Prometheus each dot becomes an underscore';
COMMENT ON COLUMN acemq.metrics.labels IS 'which of several, as an object of texts; an empty exchange is the default exchange';
COMMENT ON COLUMN acemq.metrics.value IS 'counters begin at zero with the server; durations and ages are seconds';
CREATE TABLE acemq.outbox_head (
    scheduled boolean NOT NULL,
    id bigint NOT NULL,
    since timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);
ALTER TABLE acemq.outbox_head OWNER TO plain_owner;
COMMENT ON TABLE acemq.outbox_head IS 'the first due message without and with a due time, and when a relay first saw it there';
ALTER TABLE acemq.outbox ALTER COLUMN id ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME acemq.outbox_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
COMMENT ON SEQUENCE acemq.outbox_id_seq IS 'of outbox.id';
CREATE VIEW acemq.outbox_pending AS
 SELECT o.id,
    o.message_id,
    o.exchange,
    o.routing_key,
    o.ordering_key,
    COALESCE(o.type, NULLIF(o.routing_key, ''::text), 'message'::text) AS type,
    o.created_at,
    o.not_before,
    o.attempts,
    o.next_attempt_at,
    o.last_error,
    octet_length(o.body) AS body_size,
    o.leased_until,
    o.leased_by,
    o.ladder_due_at
   FROM acemq.outbox o
  WHERE ((o.retired_at IS NULL) AND (o.published_at IS NULL));
ALTER TABLE acemq.outbox_pending OWNER TO plain_owner;
COMMENT ON VIEW acemq.outbox_pending IS 'messages that wait to be sent';
COMMENT ON COLUMN acemq.outbox_pending.next_attempt_at IS 'after a failed attempt: not tried again before this time';
COMMENT ON COLUMN acemq.outbox_pending.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_pending.ladder_due_at IS 'goes onto the ladder, which delivers it to exchange and routing_key at this time';
CREATE VIEW acemq.outbox_retired AS
 SELECT o.id,
    o.message_id,
    o.exchange,
    o.routing_key,
    o.ordering_key,
    COALESCE(o.type, NULLIF(o.routing_key, ''::text), 'message'::text) AS type,
    o.created_at,
    o.not_before,
    o.attempts,
    o.next_attempt_at,
    o.last_error,
    octet_length(o.body) AS body_size,
    o.retired_at,
    o.ladder_due_at
   FROM acemq.outbox o
  WHERE (o.retired_at IS NOT NULL);
ALTER TABLE acemq.outbox_retired OWNER TO plain_owner;
COMMENT ON VIEW acemq.outbox_retired IS 'messages that failed acemq.max_attempts times and wait for outbox_release or outbox_discard';
COMMENT ON COLUMN acemq.outbox_retired.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_retired.ladder_due_at IS 'goes onto the ladder, which delivers it to exchange and routing_key at this time';
CREATE VIEW acemq.outbox_sent AS
 SELECT o.id,
    o.message_id,
    o.exchange,
    o.routing_key,
    o.ordering_key,
    COALESCE(o.type, NULLIF(o.routing_key, ''::text), 'message'::text) AS type,
    o.created_at,
    o.not_before,
    o.attempts,
    octet_length(o.body) AS body_size,
    o.published_at,
    o.ladder_due_at,
    o.correlation_id,
    o.causation_id
   FROM acemq.outbox o
  WHERE (o.published_at IS NOT NULL);
ALTER TABLE acemq.outbox_sent OWNER TO plain_owner;
COMMENT ON VIEW acemq.outbox_sent IS 'messages that the broker confirmed, while acemq.outbox_retention keeps them';
COMMENT ON COLUMN acemq.outbox_sent.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_sent.published_at IS 'when the broker confirmed it';
COMMENT ON COLUMN acemq.outbox_sent.ladder_due_at IS 'it went onto the ladder, which delivers it at this time';
CREATE TABLE acemq.queue_report (
    only_row boolean DEFAULT true NOT NULL,
    report jsonb NOT NULL,
    CONSTRAINT queue_report_only_row_check CHECK (only_row)
);
ALTER TABLE acemq.queue_report OWNER TO plain_owner;
COMMENT ON TABLE acemq.queue_report IS 'what acemq-relay last learned about the queues; the view acemq.queues shows it';
CREATE VIEW acemq.queues AS
 SELECT w.name,
    d.messages,
    d.consumers,
    d.checked_at
   FROM (acemq._watched_queues w
     LEFT JOIN acemq._queue_depths() d(name, messages, consumers, checked_at, stalled) ON ((d.name = w.name)))
  WHERE (w.listed AND ((NOT w.optional) OR (d.name IS NOT NULL)));
ALTER TABLE acemq.queues OWNER TO plain_owner;
COMMENT ON VIEW acemq.queues IS 'the queues that this database declares or consumes, and those that a deploy has removed, with their .dlq and .parked queues';
COMMENT ON COLUMN acemq.queues.name IS 'the name in the broker';
COMMENT ON COLUMN acemq.queues.messages IS 'ready messages, without those that a consumer holds; null: missing, or not checked yet';
COMMENT ON COLUMN acemq.queues.consumers IS 'subscriptions, of any client';
COMMENT ON COLUMN acemq.queues.checked_at IS 'when the broker was asked for these counts';
CREATE TABLE acemq.relay_totals (
    name text NOT NULL COLLATE pg_catalog."C",
    value bigint NOT NULL
);
ALTER TABLE acemq.relay_totals OWNER TO plain_owner;
COMMENT ON TABLE acemq.relay_totals IS 'the counters of the processes that are no longer in acemq.relays';
CREATE SEQUENCE acemq.round_check_due
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER TABLE acemq.round_check_due OWNER TO plain_owner;
COMMENT ON SEQUENCE acemq.round_check_due IS 'internal: when a round of calls may next check the catalogs, in microseconds since 1970';
CREATE TABLE acemq.schema_compatibility (
    subject character varying(255) NOT NULL COLLATE pg_catalog."C",
    level text NOT NULL,
    CONSTRAINT schema_compatibility_level_check CHECK ((level = ANY (ARRAY['none'::text, 'backward'::text, 'forward'::text, 'full'::text, 'backward_transitive'::text, 'forward_transitive'::text, 'full_transitive'::text])))
);
ALTER TABLE acemq.schema_compatibility OWNER TO plain_owner;
COMMENT ON TABLE acemq.schema_compatibility IS 'compatibility levels; a subject without a row has the level none';
COMMENT ON COLUMN acemq.schema_compatibility.subject IS 'a subject of the registry, which need not have a version yet';
COMMENT ON COLUMN acemq.schema_compatibility.level IS 'what schema_register() requires of a new definition';
CREATE TABLE acemq.schema_registry_seq (
    only_row integer NOT NULL,
    last_id integer NOT NULL,
    CONSTRAINT schema_registry_seq_one_row CHECK ((only_row = 1))
);
ALTER TABLE acemq.schema_registry_seq OWNER TO plain_owner;
COMMENT ON TABLE acemq.schema_registry_seq IS 'the counter of schema_registry.id: one row, never set back';
COMMENT ON COLUMN acemq.schema_registry_seq.only_row IS 'always 1';
COMMENT ON COLUMN acemq.schema_registry_seq.last_id IS 'the last id that was given out';
CREATE VIEW acemq.status AS
 SELECT s.state,
    s.since,
    s.broker,
    s.pending,
    s.oldest_age,
    s.retired,
    s.in_flight,
    s.published,
    s.failed,
    s.returned,
    s.nacked,
    s.reconnects,
    s.overtaken,
    s.lag_p50,
    s.lag_p95,
    s.lag_p99,
    s.last_error,
    s.last_error_at,
    s.pending_approximate,
    s.resent,
    s.skipped_turns,
    s.held_by,
    s.worker_pid,
    s.ladder_scheduled,
    s.ladder_delivered,
    s.ladder_hops,
    s.ladder_malformed,
    s.scheduler,
    s.scheduler_since,
    s.scheduler_problem
   FROM acemq._status() s(state, since, broker, pending, oldest_age, retired, in_flight, published, failed, returned, nacked, reconnects, overtaken, lag_p50, lag_p95, lag_p99, last_error, last_error_at, pending_approximate, resent, skipped_turns, held_by, worker_pid, ladder_scheduled, ladder_delivered, ladder_hops, ladder_malformed, scheduler, scheduler_since, scheduler_problem);
ALTER TABLE acemq.status OWNER TO plain_owner;
COMMENT ON VIEW acemq.status IS 'the relay of this database, one row, read from shared memory';
COMMENT ON COLUMN acemq.status.state IS 'starting, relaying, idle, disconnected, blocked, paused, fenced or needs restart';
COMMENT ON COLUMN acemq.status.since IS 'when this state began';
COMMENT ON COLUMN acemq.status.broker IS 'where the worker is, or was last, connected, and to what';
COMMENT ON COLUMN acemq.status.pending IS 'committed messages that are neither sent nor retired, those not due yet included';
COMMENT ON COLUMN acemq.status.oldest_age IS 'of the oldest unsent message the worker knows, counted from the add or from its due time; those not due yet are left out';
COMMENT ON COLUMN acemq.status.retired IS 'messages that wait for outbox_release() or outbox_discard()';
COMMENT ON COLUMN acemq.status.in_flight IS 'messages sent whose outcome is not known yet';
COMMENT ON COLUMN acemq.status.published IS 'messages that the broker confirmed';
COMMENT ON COLUMN acemq.status.failed IS 'failed attempts';
COMMENT ON COLUMN acemq.status.returned IS 'failed attempts because no queue was bound';
COMMENT ON COLUMN acemq.status.nacked IS 'failed attempts because the broker refused the message';
COMMENT ON COLUMN acemq.status.reconnects IS 'connections made, the first one included';
COMMENT ON COLUMN acemq.status.overtaken IS 'rows that were confirmed while an earlier row of their lane had failed';
COMMENT ON COLUMN acemq.status.lag_p50 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.lag_p95 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.lag_p99 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.last_error IS 'the last failure of a message or of the connection, whichever is newer';
COMMENT ON COLUMN acemq.status.last_error_at IS 'when that was';
COMMENT ON COLUMN acemq.status.pending_approximate IS 'the rows have not been counted since the server started';
COMMENT ON COLUMN acemq.status.resent IS 'messages put on the wire again after a loss: possible duplicates';
COMMENT ON COLUMN acemq.status.skipped_turns IS 'turns of the worker skipped because a lock was not to be had at once, or broken off by an error';
COMMENT ON COLUMN acemq.status.held_by IS 'the lane that is held longest, the message that holds it, and until when; outbox_pending shows its error and all the others';
COMMENT ON COLUMN acemq.status.worker_pid IS 'process id of the worker; null: there is none';
COMMENT ON COLUMN acemq.status.ladder_scheduled IS 'messages that schedule_at() and schedule_in() of this database sent onto the ladder';
COMMENT ON COLUMN acemq.status.ladder_delivered IS 'messages of the ladder that this worker delivered, whoever scheduled them';
COMMENT ON COLUMN acemq.status.ladder_hops IS 'times this worker put a message onto a rung of the ladder';
COMMENT ON COLUMN acemq.status.ladder_malformed IS 'messages in the ladder''s control queue that could not be read and were dropped';
COMMENT ON COLUMN acemq.status.scheduler IS 'consumer of the ladder''s control queue: off, disconnected, not consuming, consuming or blocked';
COMMENT ON COLUMN acemq.status.scheduler_since IS 'when that began';
COMMENT ON COLUMN acemq.status.scheduler_problem IS 'why it does not consume, what of the ladder is not as it should be, or where a message goes that its target does not take; stays for about a minute after an interruption';
CREATE VIEW acemq.topology AS
 SELECT d.kind,
    d.name,
    d.definition,
        CASE
            WHEN (r.revision IS NULL) THEN 'pending'::text
            WHEN (r.error IS NULL) THEN 'applied'::text
            ELSE 'refused'::text
        END AS state,
    r.error
   FROM (acemq.declaration d
     LEFT JOIN acemq.declaration_result r ON ((r.revision = d.revision)));
ALTER TABLE acemq.topology OWNER TO plain_owner;
COMMENT ON VIEW acemq.topology IS 'declared exchanges, queues and bindings, and whether the broker has them';
COMMENT ON COLUMN acemq.topology.kind IS 'exchange, queue (streams too) or binding';
COMMENT ON COLUMN acemq.topology.name IS 'as undeclare() takes it';
COMMENT ON COLUMN acemq.topology.definition IS 'the declared values';
COMMENT ON COLUMN acemq.topology.state IS 'pending, applied or refused';
COMMENT ON COLUMN acemq.topology.error IS 'the broker''s reason for refusing it';
CREATE TABLE acemq.watched_definition (
    kind text NOT NULL COLLATE pg_catalog."C",
    name name NOT NULL,
    attribute name NOT NULL,
    schema name NOT NULL,
    definition text NOT NULL COLLATE pg_catalog."C",
    changed_at timestamp with time zone
);
ALTER TABLE acemq.watched_definition OWNER TO plain_owner;
COMMENT ON TABLE acemq.watched_definition IS 'internal: a placeholder for older dumps';
COMMENT ON COLUMN acemq.watched_definition.kind IS 'type (of a column, or by its name), role (its settings) or catalog (all columns)';
COMMENT ON COLUMN acemq.watched_definition.changed_at IS 'when a change was noticed; sessions that began before it are outdated';
CREATE TABLE acemq.watched_function (
    id oid NOT NULL,
    version xid NOT NULL,
    names name[] NOT NULL,
    attributes name[] NOT NULL,
    relations name[] NOT NULL,
    new_fields name[] NOT NULL
);
ALTER TABLE acemq.watched_function OWNER TO plain_owner;
COMMENT ON TABLE acemq.watched_function IS 'internal: a placeholder for older dumps';
COMMENT ON COLUMN acemq.watched_function.version IS 'the xmin of its row in pg_proc';
COMMENT ON COLUMN acemq.watched_function.names IS 'relations and types of which a session keeps something when it runs the function';
COMMENT ON COLUMN acemq.watched_function.attributes IS 'for each of the names: a column of that relation, or empty for a type';
COMMENT ON COLUMN acemq.watched_function.relations IS 'all relations that it names';
COMMENT ON COLUMN acemq.watched_function.new_fields IS 'of a trigger function: the fields to which it assigns';
CREATE VIEW public.findings AS
 SELECT doctor."check",
    doctor.ok,
    doctor.detail,
    doctor.hint
   FROM acemq.doctor() doctor("check", ok, detail, hint);
ALTER TABLE public.findings OWNER TO plain_owner;
CREATE VIEW public.numbers AS
 SELECT metrics.name,
    metrics.labels,
    metrics.value
   FROM acemq.metrics;
ALTER TABLE public.numbers OWNER TO plain_owner;
CREATE TABLE public.orders (
    id integer NOT NULL
);
ALTER TABLE public.orders OWNER TO plain_owner;
CREATE VIEW public.relay_health AS
 SELECT status.state,
    status.since,
    status.broker,
    status.pending,
    status.oldest_age,
    status.retired,
    status.in_flight,
    status.published,
    status.failed,
    status.returned,
    status.nacked,
    status.reconnects,
    status.overtaken,
    status.lag_p50,
    status.lag_p95,
    status.lag_p99,
    status.last_error,
    status.last_error_at,
    status.pending_approximate,
    status.resent,
    status.skipped_turns,
    status.held_by,
    status.worker_pid,
    status.ladder_scheduled,
    status.ladder_delivered,
    status.ladder_hops,
    status.ladder_malformed,
    status.scheduler,
    status.scheduler_since,
    status.scheduler_problem
   FROM acemq.status;
ALTER TABLE public.relay_health OWNER TO plain_owner;
CREATE TABLE public.returned (
    payload jsonb
);
ALTER TABLE public.returned OWNER TO plain_owner;
CREATE VIEW public.waiting AS
 SELECT outbox_pending.id,
    outbox_pending.message_id,
    outbox_pending.exchange,
    outbox_pending.routing_key,
    outbox_pending.ordering_key,
    outbox_pending.type,
    outbox_pending.created_at,
    outbox_pending.not_before,
    outbox_pending.attempts,
    outbox_pending.next_attempt_at,
    outbox_pending.last_error,
    outbox_pending.body_size,
    outbox_pending.leased_until,
    outbox_pending.leased_by,
    outbox_pending.ladder_due_at
   FROM acemq.outbox_pending;
ALTER TABLE public.waiting OWNER TO plain_owner;
COPY acemq._consumer_call (caller, action, name, queue, handler, options) FROM stdin;
\.
COPY acemq.binding_request (revision, requested_at, name, bound) FROM stdin;
\.
COPY acemq.catalog_state (only_row, checksum, definitions, changed_at, changed_in) FROM stdin;
t	9568813757020813126	23438269455922417482	2026-12-28 07:14:58.212372+00	875
\.
COPY acemq.claim_check (key, payload, created_at) FROM stdin;
18ade190-3186-47cb-acc0-b1c0a2b0899d	\\x01020304	2026-12-28 07:14:58.95975+00
\.
COPY acemq.consumer (name, id, queue, handler, takes_message, run_as, paused, concurrency, prefetch, max_attempts, retry_delay, retry_backoff, retry_delay_max, give_up_after, timeout, idempotency_key, idempotency_scope, ordered_by, log, mode, pipeline, slip_form, stream_offset, on_error, takes_body, batch_size, deploy, moving_from, dead_letters) FROM stdin;
audit	98585d40-d9a7-433d-9b37-d72263c9911d	audit	public.take_back	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	audit	routing_key	f	handle	\N	\N	\N	\N	f	\N	\N	\N	queue
returns	138eb867-505e-4931-83af-56ac067c7f87	returns_v2	public.take_back	t	had_consumer	t	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	returns	\N	f	handle	\N	\N	\N	\N	f	\N	returns	{returns_v1}	table
\.
COPY acemq.consumer_lease (consumer, process, until, took_over) FROM stdin;
98585d40-d9a7-433d-9b37-d72263c9911d	vm/a2d7a7a1-8c80	2026-12-28 07:15:08.164235+00	f
\.
COPY acemq.consumer_position (consumer, epoch, handled, fingerprint, start, error) FROM stdin;
\.
COPY acemq.consumer_reports (consumer, process, seen_at, handlers, report) FROM stdin;
98585d40-d9a7-433d-9b37-d72263c9911d	vm/a2d7a7a1-8c80	2026-12-28 07:14:58.426813+00	1	{"id": "98585d40-d9a7-433d-9b37-d72263c9911d", "name": "audit", "acked": 1, "queue": "audit", "since": "2026-12-28 07:14:58.193223+00", "state": "consuming", "vhost": "acemq20503@vm/v2", "parked": 0, "batched": 0, "batches": 0, "buckets": {"1": 1, "5": 1, "10": 1, "30": 1, "60": 1, "0.1": 1, "0.5": 1, "2.5": 1, "+Inf": 1, "0.01": 1, "0.05": 1, "0.25": 1, "0.001": 0, "0.005": 1, "0.025": 1, "0.0001": 0, "0.0005": 0, "0.0025": 0, "0.00025": 0}, "crashes": 0, "refused": 0, "retried": 0, "skipped": 0, "unkeyed": 0, "absorbed": 0, "acked_us": 3480, "answered": 0, "attempts": 1, "rejected": 0, "duplicate": 0, "in_flight": 0, "parked_us": 0, "unordered": 0, "retried_us": 0, "skipped_us": 0, "in_progress": 0, "rejected_us": 0, "duplicate_us": 0, "unanswerable": 0, "dead_lettered": 0, "last_error_at": null, "subscriptions": 1, "acked_not_kept": 0, "in_progress_us": 0, "parked_not_kept": 0, "dead_lettered_us": 0, "retried_not_kept": 0, "set_aside_failed": 0, "skipped_not_kept": 0, "rejected_not_kept": 0, "duplicate_not_kept": 0, "in_progress_not_kept": 0, "dead_lettered_not_kept": 0}
138eb867-505e-4931-83af-56ac067c7f87	vm/a2d7a7a1-8c80	2026-12-28 07:14:58.669241+00	1	{"id": "138eb867-505e-4931-83af-56ac067c7f87", "name": "returns", "acked": 0, "queue": "returns_v1", "since": "2026-12-28 07:14:58.667287+00", "state": "paused", "vhost": "acemq20503@vm/v2", "parked": 0, "batched": 0, "batches": 0, "buckets": {"1": 1, "5": 1, "10": 1, "30": 1, "60": 1, "0.1": 1, "0.5": 1, "2.5": 1, "+Inf": 1, "0.01": 1, "0.05": 1, "0.25": 1, "0.001": 1, "0.005": 1, "0.025": 1, "0.0001": 0, "0.0005": 0, "0.0025": 1, "0.00025": 0}, "crashes": 0, "refused": 0, "retried": 0, "skipped": 0, "unkeyed": 0, "absorbed": 0, "acked_us": 0, "answered": 0, "attempts": 1, "rejected": 0, "duplicate": 0, "in_flight": 0, "parked_us": 0, "unordered": 0, "last_error": "exhausted 1 attempt: cannot be taken back", "retried_us": 0, "skipped_us": 0, "in_progress": 0, "rejected_us": 0, "duplicate_us": 0, "unanswerable": 0, "dead_lettered": 1, "last_error_at": "2026-12-28T07:14:58.441292+00:00", "subscriptions": 1, "acked_not_kept": 0, "in_progress_us": 0, "parked_not_kept": 0, "dead_lettered_us": 579, "retried_not_kept": 0, "set_aside_failed": 0, "skipped_not_kept": 0, "rejected_not_kept": 0, "duplicate_not_kept": 0, "in_progress_not_kept": 0, "dead_lettered_not_kept": 0}
\.
COPY acemq.dead_letter (id, failed_at, attempts, consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, type, error, error_code, error_context, key, claim, headers, payload, properties, body, claimed_body) FROM stdin;
1	2026-12-28 07:14:58.460058+00	1	138eb867-505e-4931-83af-56ac067c7f87	returns	had_consumer	returns_v1	dead_lettered	damaged	order-1	returns_v1	exhausted 1 attempt: cannot be taken back	P0001	take_back line 4	returns:damaged	\N	{}	"damaged"	\\xb480106170706c69636174696f6e2f6a736f6e000001450f782d6163656d712d617474656d70744900000001136163656d712d7265706c617965642d66726f6d53000000126163656d712e646561645f6c657474657273126163656d712d7265706c61792d636f756e7449000000010a782d6163656d712d6964530000000764616d616765640c782d6163656d712d74797065530000000a72657475726e735f76310f782d6163656d712d76657273696f6e490000000113782d6163656d712d636f7272656c6174696f6e53000000076f726465722d3112782d6163656d712d66697273742d7365656e6c000001a2bb809db70e782d6163656d712d6f726967696e530000000a6163656d714073686f7019782d6163656d712d6f726967696e616c2d65786368616e676553000000001c782d6163656d712d6f726967696e616c2d726f7574696e672d6b6579530000000a72657475726e735f763102076f726465722d310764616d61676564	\\x2264616d6167656422	\N
\.
COPY acemq.declaration (kind, name, definition, revision, changed_in, deploy) FROM stdin;
queue	audit	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "audit.dlq"}, "dead_letter": true}	a729a445-b586-4339-983f-ae06396cf6b5	852	queues
queue	returns_v1	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "returns_v1.dlq"}, "dead_letter": true}	bdbdfe50-ebaa-4928-8ef5-160939835840	852	queues
queue	returns_v2	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "returns_v2.dlq"}, "dead_letter": true}	a62af9ab-96f8-470d-9097-0493baeaf8a3	852	queues
queue	archive	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "archive.dlq"}, "dead_letter": true}	aecb98bc-1572-4923-9da7-7b79a39c15ea	859	shared queue
exchange	orders	{"type": "topic", "arguments": {}, "unroutable": "retry"}	03ac715f-a862-4609-98f7-99fc0f76cc08	904	\N
queue	events	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "events.dlq"}, "dead_letter": true}	5597b19f-3696-4879-b558-e5dd43ed732b	904	\N
binding	orders -> events (#)	{"bound": true, "queue": "events", "exchange": "orders", "arguments": {}, "routing_key": "#"}	9145f393-f15b-43f5-9673-cb4a306e9654	904	\N
\.
COPY acemq.declaration_repeat (revision, id, since, taken, awaited) FROM stdin;
\.
COPY acemq.declaration_result (revision, error) FROM stdin;
a729a445-b586-4339-983f-ae06396cf6b5	\N
a62af9ab-96f8-470d-9097-0493baeaf8a3	\N
bdbdfe50-ebaa-4928-8ef5-160939835840	\N
aecb98bc-1572-4923-9da7-7b79a39c15ea	\N
\.
COPY acemq.deploy (name, open_in, began_at, is_ending) FROM stdin;
queues	\N	2026-12-28 07:14:58.063808+00	t
archive queue	\N	2026-12-28 07:14:58.081339+00	t
shared queue	\N	2026-12-28 07:14:58.081339+00	t
returns	\N	2026-12-28 07:14:58.707651+00	t
archive	\N	2026-12-28 07:14:58.751959+00	t
\.
COPY acemq.deploy_claim (kind, name, deploy, definition, taken_at, has_lapsed) FROM stdin;
queue	archive	archive queue	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "archive.dlq"}, "dead_letter": true}	2026-12-28 07:14:58.093325+00	t
\.
COPY acemq.deploy_item (deploy, kind, name, is_named, before, is_newcomer) FROM stdin;
\.
COPY acemq.former_consumer (id, removed_at, has_successor, name, run_as, consumer, stream_state, saga_name, saga_versions) FROM stdin;
04aa626f-101a-4ee5-acf6-a7857e65845c	2026-12-28 07:14:58.751959+00	f	archive	had_consumer	{"id": "68c9a89c-4cb7-488d-931c-2c586895c896", "log": false, "mode": "handle", "name": "archive", "queue": "archive", "deploy": "archive", "paused": true, "run_as": "had_consumer", "handler": "public.take_back", "timeout": "00:00:30", "on_error": null, "pipeline": null, "prefetch": 100, "slip_form": null, "batch_size": null, "ordered_by": null, "takes_body": false, "concurrency": 1, "moving_from": null, "retry_delay": "00:00:01", "dead_letters": "queue", "max_attempts": 1, "give_up_after": null, "retry_backoff": 2, "stream_offset": null, "takes_message": true, "idempotency_key": "id", "retry_delay_max": "00:05:00", "idempotency_scope": "archive"}	\N	\N	\N
\.
COPY acemq.former_queue (name, definition, since, by_deploy, last_consumer) FROM stdin;
obsolete	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "obsolete.dlq"}, "dead_letter": true}	2026-12-28 07:14:58.063808+00	t	\N
\.
COPY acemq.idempotency (message_id, state, claimed_by, recorded_at, expires_at) FROM stdin;
audit:audited	CONFIRMED	\N	2026-12-28 07:14:58.226835+00	2096-12-29 07:14:58.226835+00
claimed	CLAIMED	me	2026-12-28 07:14:58.965296+00	2097-01-21 07:14:58.965296+00
confirmed	CONFIRMED	\N	2026-12-28 07:14:58.967526+00	2096-12-29 07:14:58.967526+00
\.
COPY acemq.identity (system_identifier, database, paused) FROM stdin;
7724249977168378451	17314	f
\.
COPY acemq.outbox (id, created_at, attempts, version, persistent, caller_id, message_id, exchange, routing_key, content_type, body, headers, type, origin, correlation_id, causation_id, reply_to, ordering_key, expiration, priority, not_before, ladder_due_at, next_attempt_at, retired_at, published_at, leased_until, leased_by, last_error, properties, mandatory) FROM stdin;
3	2026-12-28 07:14:58.922876+00	1	1	t	t	retired	orders	order.retired	application/json	\\x227265746972656422	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	2026-12-28 07:14:58.941866+00	\N	\N	\N	no queue	\N	\N
4	2026-12-28 07:14:58.943234+00	0	1	t	f	ce649cbf-9a22-4b54-840c-5bff4b15d4ed	orders	order.leased	application/json	\\x226c656173656422	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	2026-12-28 07:14:58.946328+00	f30767c3-ceef-47f3-858e-71f8f3e50109	\N	\N	\N
5	2026-12-28 07:14:58.952852+00	0	1	t	f	6158b646-e4b1-4cfd-8049-d0d6d3bad50d	orders	order.insert	application/json	\\x7b226265666f7265223a6e756c6c2c226166746572223a7b226964223a317d2c226f70223a2263222c2274735f6d73223a313739383434323039383935322c22736f75726365223a7b226462223a2273686f70222c22736368656d61223a227075626c6963222c227461626c65223a226f7264657273227d7d	{"ordering-key": "public.orders:d46da8a0"}	\N	shop	\N	\N	\N	public.orders:d46da8a0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
6	2026-12-28 07:14:58.955482+00	0	1	t	f	db13af73-166d-4ec9-8b69-066f129134d7	orders	order.raw		\\x00ff	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\\xb08009696d6167652f706e67000000130674656e616e7453000000075ac3bc72696368022464623133616637332d313636642d346563392d386236392d303636663132393133346437	t
7	2026-12-28 07:14:58.960196+00	0	1	t	f	ce853a2d-1c74-4442-82ba-5bcd68a156d9	orders	order.large	application/octet-stream	\\xac010131386164653139302d333138362d343763622d616363302d623163306132623038393964	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
8	2026-12-28 07:14:58.962203+00	0	1	t	t	later	orders	order.later	application/json	\\x226c6174657222	\N	\N	shop	\N	\N	\N	\N	\N	\N	2100-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\N	\N
\.
COPY acemq.outbox_head (scheduled, id, since) FROM stdin;
\.
COPY acemq.queue_report (only_row, report) FROM stdin;
\.
COPY acemq.relay_totals (name, value) FROM stdin;
\.
COPY acemq.relays (name, seen_at, since, last_error_at, status, counters, transactions) FROM stdin;
vm/5a43c897-c025	2026-12-28 07:14:57.969712+00	2026-12-28 07:14:57.969712+00	\N	{"state": "idle", "vhost": "acemq20503@vm/v2", "broker": "amqp://127.0.0.1:20503/v2 (RabbitMQ 3.10.8)", "in_flight": "0", "scheduler": "not consuming", "ladder_problems": "0"}	{"failed": "0", "nacked": "0", "resent": "0", "dropped": "0", "returned": "0", "published": "0", "publish_us": "0", "reconnects": "1", "ladder_hops": "0", "skipped_turns": "0", "ladder_delivered": "0", "ladder_malformed": "0", "ladder_scheduled": "0"}	{"6804 5/45": "2026-12-28T07:14:57.965416+00:00"}
\.
COPY acemq.saga (name, version, steps) FROM stdin;
\.
COPY acemq.saga_run (id, started_at, finished_at, version, step_index, attempt, request, in_doubt, name, key, state, data, completed, failed_at, failure, to_compensate, unresolved, compensation_errors, sent_at, uncallable_since, waits_until, signals, problem, retry_at, correlation_id) FROM stdin;
\.
COPY acemq.schema_compatibility (subject, level) FROM stdin;
\.
COPY acemq.schema_registry (id, subject, schema_version, format, definition, fingerprint, registered_at) FROM stdin;
1	order	1	avro	"int"	3f2b87a9fe7cc9b13835598c3981cd45e3e355309e5090aa0933d7becb6fba45	2026-12-28 07:14:58.968916+00
2	order	2	avro	"long"	c32c497df6730c97fa07362aa5023f37d49a027ec452360778114cf427965add	2026-12-28 07:14:58.971337+00
\.
COPY acemq.schema_registry_seq (only_row, last_id) FROM stdin;
1	2
\.
COPY acemq.settings (max_attempts, retry_delay, retry_delay_max, outbox_retention, idempotency_lease, idempotency_retention, max_body_size, max_headers_size, claim_check_threshold, origin, lock_seed, only_row, dead_letter_retention, claim_check_retention) FROM stdin;
1	00:00:01	00:05:00	00:00:00	00:05:00	24:00:00	15728640	65536	-1	shop	-5204845020632411989	t	\N	\N
\.
COPY acemq.watched_definition (kind, name, attribute, schema, definition, changed_at) FROM stdin;
\.
COPY acemq.watched_function (id, version, names, attributes, relations, new_fields) FROM stdin;
\.
COPY public.orders (id) FROM stdin;
1
\.
COPY public.returned (payload) FROM stdin;
"audited"
\.
SELECT pg_catalog.setval('acemq.consumer_flush', 1, true);
SELECT pg_catalog.setval('acemq.dead_letter_id_seq', 1, true);
SELECT pg_catalog.setval('acemq.failure_check_due', 1798442094622990, true);
SELECT pg_catalog.setval('acemq.outbox_id_seq', 8, true);
SELECT pg_catalog.setval('acemq.round_check_due', 1798442094641315, true);
ALTER TABLE ONLY acemq._consumer_call
    ADD CONSTRAINT _consumer_call_pkey PRIMARY KEY (caller);
ALTER TABLE ONLY acemq.binding_request
    ADD CONSTRAINT binding_request_pkey PRIMARY KEY (revision, requested_at);
ALTER TABLE ONLY acemq.catalog_state
    ADD CONSTRAINT catalog_state_pkey PRIMARY KEY (only_row);
ALTER TABLE ONLY acemq.claim_check
    ADD CONSTRAINT claim_check_pkey PRIMARY KEY (key);
ALTER TABLE ONLY acemq.consumer_lease
    ADD CONSTRAINT consumer_lease_pkey PRIMARY KEY (consumer);
ALTER TABLE ONLY acemq.consumer
    ADD CONSTRAINT consumer_pkey PRIMARY KEY (name);
ALTER TABLE ONLY acemq.consumer_position
    ADD CONSTRAINT consumer_position_pkey PRIMARY KEY (consumer);
ALTER TABLE ONLY acemq.consumer_reports
    ADD CONSTRAINT consumer_reports_pkey PRIMARY KEY (consumer, process);
ALTER TABLE ONLY acemq.dead_letter
    ADD CONSTRAINT dead_letter_pkey PRIMARY KEY (id);
ALTER TABLE ONLY acemq.declaration
    ADD CONSTRAINT declaration_pkey PRIMARY KEY (kind, name);
ALTER TABLE ONLY acemq.declaration_repeat
    ADD CONSTRAINT declaration_repeat_pkey PRIMARY KEY (revision, id);
ALTER TABLE ONLY acemq.declaration_result
    ADD CONSTRAINT declaration_result_pkey PRIMARY KEY (revision);
ALTER TABLE ONLY acemq.deploy_claim
    ADD CONSTRAINT deploy_claim_pkey PRIMARY KEY (kind, name, deploy);
ALTER TABLE ONLY acemq.deploy_item
    ADD CONSTRAINT deploy_item_pkey PRIMARY KEY (deploy, kind, name);
ALTER TABLE ONLY acemq.deploy
    ADD CONSTRAINT deploy_pkey PRIMARY KEY (name);
ALTER TABLE ONLY acemq.former_consumer
    ADD CONSTRAINT former_consumer_pkey PRIMARY KEY (id);
ALTER TABLE ONLY acemq.former_queue
    ADD CONSTRAINT former_queue_pkey PRIMARY KEY (name);
ALTER TABLE ONLY acemq.idempotency
    ADD CONSTRAINT idempotency_pkey PRIMARY KEY (message_id);
ALTER TABLE ONLY acemq.identity
    ADD CONSTRAINT identity_pkey PRIMARY KEY (system_identifier, database);
ALTER TABLE ONLY acemq.outbox_head
    ADD CONSTRAINT outbox_head_pkey PRIMARY KEY (scheduled);
ALTER TABLE ONLY acemq.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);
ALTER TABLE ONLY acemq.queue_report
    ADD CONSTRAINT queue_report_pkey PRIMARY KEY (only_row);
ALTER TABLE ONLY acemq.relay_totals
    ADD CONSTRAINT relay_totals_pkey PRIMARY KEY (name);
ALTER TABLE ONLY acemq.relays
    ADD CONSTRAINT relays_pkey PRIMARY KEY (name);
ALTER TABLE ONLY acemq.saga
    ADD CONSTRAINT saga_pkey PRIMARY KEY (name, version);
ALTER TABLE ONLY acemq.saga_run
    ADD CONSTRAINT saga_run_pkey PRIMARY KEY (id);
ALTER TABLE ONLY acemq.schema_compatibility
    ADD CONSTRAINT schema_compatibility_pkey PRIMARY KEY (subject);
ALTER TABLE ONLY acemq.schema_registry
    ADD CONSTRAINT schema_registry_pkey PRIMARY KEY (id);
ALTER TABLE ONLY acemq.schema_registry_seq
    ADD CONSTRAINT schema_registry_seq_pkey PRIMARY KEY (only_row);
ALTER TABLE ONLY acemq.settings
    ADD CONSTRAINT settings_pkey PRIMARY KEY (only_row);
ALTER TABLE ONLY acemq.watched_definition
    ADD CONSTRAINT watched_definition_pkey PRIMARY KEY (kind, name, attribute, schema);
ALTER TABLE ONLY acemq.watched_function
    ADD CONSTRAINT watched_function_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.orders
    ADD CONSTRAINT orders_pkey PRIMARY KEY (id);
CREATE INDEX claim_check_created_at ON acemq.claim_check USING btree (created_at);
CREATE INDEX dead_letter_claim ON acemq.dead_letter USING btree (claim) WHERE (claim IS NOT NULL);
CREATE INDEX dead_letter_consumer ON acemq.dead_letter USING btree (consumer, queue, kind);
CREATE INDEX dead_letter_correlation_id ON acemq.dead_letter USING btree ("left"(correlation_id, 100));
CREATE INDEX dead_letter_failed_at ON acemq.dead_letter USING btree (failed_at);
CREATE INDEX dead_letter_key ON acemq.dead_letter USING btree (key) WHERE (key IS NOT NULL);
CREATE INDEX dead_letter_message_id ON acemq.dead_letter USING hash (message_id);
CREATE INDEX idempotency_expiry ON acemq.idempotency USING btree (expires_at);
CREATE INDEX outbox_backing_off ON acemq.outbox USING btree (next_attempt_at) WHERE (next_attempt_at IS NOT NULL);
CREATE UNIQUE INDEX outbox_caller_id ON acemq.outbox USING btree (message_id) WHERE caller_id;
CREATE INDEX outbox_due ON acemq.outbox USING btree (not_before, id) WHERE ((not_before IS NOT NULL) AND (retired_at IS NULL) AND (published_at IS NULL));
CREATE INDEX outbox_message_id ON acemq.outbox USING btree (message_id) WHERE ((NOT caller_id) AND ((not_before IS NOT NULL) OR (retired_at IS NOT NULL)));
CREATE INDEX outbox_published_idx ON acemq.outbox USING btree (published_at) WHERE (published_at IS NOT NULL);
CREATE INDEX outbox_retired_idx ON acemq.outbox USING btree (id) WHERE (retired_at IS NOT NULL);
CREATE INDEX outbox_stuck ON acemq.outbox USING btree (created_at) WHERE ((properties IS NOT NULL) AND (mandatory IS NOT TRUE) AND (last_error IS NOT NULL) AND (retired_at IS NULL) AND (published_at IS NULL));
CREATE INDEX outbox_unscheduled ON acemq.outbox USING btree (id) WHERE (((not_before IS NULL) OR (not_before <= created_at)) AND (retired_at IS NULL) AND (published_at IS NULL));
CREATE INDEX saga_run_correlation ON acemq.saga_run USING btree (correlation_id) WHERE (correlation_id IS NOT NULL);
CREATE INDEX saga_run_finished ON acemq.saga_run USING btree (finished_at) WHERE ((finished_at IS NOT NULL) AND (state <> 'unresolved'::text));
CREATE UNIQUE INDEX saga_run_key ON acemq.saga_run USING btree (name, key) WHERE (key IS NOT NULL);
CREATE INDEX saga_run_open ON acemq.saga_run USING btree (state, (
CASE
    WHEN (retry_at IS NULL) THEN COALESCE(waits_until, '-infinity'::timestamp with time zone)
    ELSE NULL::timestamp with time zone
END)) WHERE (state = ANY (ARRAY['running'::text, 'compensating'::text, 'unresolved'::text]));
CREATE INDEX saga_run_stalled ON acemq.saga_run USING btree (name, step_index, retry_at) WHERE (problem IS NOT NULL);
CREATE UNIQUE INDEX schema_registry_fingerprint ON acemq.schema_registry USING btree (subject, fingerprint);
CREATE UNIQUE INDEX schema_registry_version ON acemq.schema_registry USING btree (subject, schema_version, id);
CREATE CONSTRAINT TRIGGER deploy_committing AFTER INSERT OR UPDATE OF open_in ON acemq.deploy DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((new.open_in IS NOT NULL)) EXECUTE FUNCTION acemq._deploy_committing();
ALTER TABLE acemq.deploy ENABLE ALWAYS TRIGGER deploy_committing;
COMMENT ON TRIGGER deploy_committing ON acemq.deploy IS 'notices a deploy that commits without deploy_end()';
CREATE TRIGGER guard BEFORE INSERT OR DELETE OR UPDATE OR TRUNCATE ON acemq.consumer FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.consumer IS 'lets only superusers write the table directly';
CREATE TRIGGER guard BEFORE INSERT OR DELETE OR UPDATE OR TRUNCATE ON acemq.consumer_position FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.consumer_position ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.consumer_position IS 'lets only superusers write the table directly';
CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.deploy_claim FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
COMMENT ON TRIGGER guard ON acemq.deploy_claim IS 'lets only superusers write the table directly';
CREATE TRIGGER guard BEFORE INSERT OR DELETE OR UPDATE OR TRUNCATE ON acemq.former_consumer FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.former_consumer ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.former_consumer IS 'lets only superusers write the table directly';
CREATE TRIGGER guard BEFORE INSERT OR DELETE OR UPDATE OR TRUNCATE ON acemq.saga FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.saga ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.saga IS 'lets only superusers write the table directly';
CREATE TRIGGER guard BEFORE INSERT OR DELETE OR UPDATE OR TRUNCATE ON acemq.saga_run FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.saga_run ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.saga_run IS 'lets only superusers write the table directly';
CREATE TRIGGER guard_rows AFTER INSERT OR DELETE OR UPDATE ON acemq.consumer FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.consumer ENABLE REPLICA TRIGGER guard_rows;
COMMENT ON TRIGGER guard_rows ON acemq.consumer IS 'the same for logical replication, which fires only row triggers';
CREATE TRIGGER guard_rows AFTER INSERT OR DELETE OR UPDATE ON acemq.consumer_position FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.consumer_position ENABLE REPLICA TRIGGER guard_rows;
COMMENT ON TRIGGER guard_rows ON acemq.consumer_position IS 'the same for logical replication, which fires only row triggers';
CREATE TRIGGER guard_rows AFTER INSERT OR DELETE OR UPDATE ON acemq.former_consumer FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.former_consumer ENABLE REPLICA TRIGGER guard_rows;
COMMENT ON TRIGGER guard_rows ON acemq.former_consumer IS 'the same for logical replication, which fires only row triggers';
CREATE TRIGGER guard_rows AFTER INSERT OR DELETE OR UPDATE ON acemq.saga FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.saga ENABLE REPLICA TRIGGER guard_rows;
COMMENT ON TRIGGER guard_rows ON acemq.saga IS 'the same for logical replication, which fires only row triggers';
CREATE TRIGGER guard_rows AFTER INSERT OR DELETE OR UPDATE ON acemq.saga_run FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.saga_run ENABLE REPLICA TRIGGER guard_rows;
COMMENT ON TRIGGER guard_rows ON acemq.saga_run IS 'the same for logical replication, which fires only row triggers';
CREATE TRIGGER identity_after_truncate AFTER TRUNCATE ON acemq.identity FOR EACH STATEMENT EXECUTE FUNCTION acemq._identity_truncate();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_after_truncate;
CREATE TRIGGER identity_before_truncate BEFORE TRUNCATE ON acemq.identity FOR EACH STATEMENT EXECUTE FUNCTION acemq._identity_truncate();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_before_truncate;
CREATE TRIGGER identity_insert BEFORE INSERT ON acemq.identity FOR EACH ROW EXECUTE FUNCTION acemq._identity_insert();
CREATE TRIGGER moved_back AFTER DELETE OR UPDATE ON acemq.consumer FOR EACH ROW WHEN ((old.queue = ANY (old.moving_from))) EXECUTE FUNCTION acemq._consumer_moved_back();
COMMENT ON TRIGGER moved_back ON acemq.consumer IS 'gives a queue its bindings back once its consumer has finished it';
CREATE TRIGGER replace_row BEFORE INSERT ON acemq.settings FOR EACH ROW EXECUTE FUNCTION acemq._settings_keep_row();
CREATE TRIGGER reset_row AFTER TRUNCATE ON acemq.settings FOR EACH STATEMENT EXECUTE FUNCTION acemq._settings_keep_row();
CREATE TRIGGER schema_registry_seq_insert BEFORE INSERT ON acemq.schema_registry_seq FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_seq_insert();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_insert;
CREATE TRIGGER schema_registry_seq_truncate AFTER TRUNCATE ON acemq.schema_registry_seq FOR EACH STATEMENT EXECUTE FUNCTION acemq._schema_registry_seq_truncate();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_truncate;
CREATE TRIGGER warn AFTER UPDATE OF outbox_retention, idempotency_retention, dead_letter_retention, claim_check_retention ON acemq.settings FOR EACH ROW EXECUTE FUNCTION acemq._settings_warn();
CREATE TRIGGER publish AFTER INSERT ON public.orders FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('orders', 'order');
GRANT USAGE ON SCHEMA acemq TO had_operator;
GRANT USAGE ON SCHEMA acemq TO had_consumer;
GRANT USAGE ON SCHEMA acemq TO had_producer;
GRANT USAGE ON SCHEMA acemq TO had_stores;
GRANT USAGE ON SCHEMA acemq TO had_tables;
GRANT USAGE ON SCHEMA acemq TO had_backup;
GRANT USAGE ON SCHEMA acemq TO had_topology;
GRANT USAGE ON SCHEMA acemq TO had_requester;
GRANT USAGE ON SCHEMA acemq TO had_tester;
GRANT USAGE ON SCHEMA acemq TO had_admin;
REVOKE ALL ON TYPE acemq._caller FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._access_check_call(role name, access text, function_name text) FROM PUBLIC;
GRANT SELECT ON TABLE acemq.outbox TO had_backup;
GRANT SELECT ON TABLE acemq.outbox TO had_admin;
REVOKE ALL ON FUNCTION acemq._add(o acemq.outbox) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._add_encoded(o acemq.outbox, properties jsonb, headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._advance_bookmark(INOUT bookmark jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_describe_json(properties bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_edit_headers(properties bytea, removed text[], added bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_fitting(properties bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_header(name text, kind text, value bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_headers_start(properties bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_length(encoded bytea, at integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_properties(properties jsonb, headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_read_integer(encoded bytea, start integer, size integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_read_properties(encoded bytea, OUT properties jsonb, OUT headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_read_table(encoded bytea, is_array boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_short_string(value text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_table(container jsonb, depth integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._amqp_without_headers(entries bytea, removed text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._as_received(o acemq.outbox) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._await_relay(began timestamp with time zone, deadline timestamp with time zone, when_late text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._backlog() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._backlog_is_old(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._begin_claim() FROM PUBLIC;
GRANT SELECT ON TABLE acemq.consumer TO had_backup;
GRANT SELECT ON TABLE acemq.consumer TO had_admin;
REVOKE ALL ON FUNCTION acemq._begin_move(c acemq.consumer, was jsonb) FROM PUBLIC;
GRANT SELECT ON TABLE acemq.relays TO had_backup;
GRANT SELECT ON TABLE acemq.relays TO had_admin;
REVOKE ALL ON FUNCTION acemq._best_relay() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._binding_as_sent(definition jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._binding_demands(binding jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._binding_heirs(deploy text, old_queues text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._binding_keys(type text, key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._binding_name(definition jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._bindings_overlap(a jsonb, b jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._body(payload bytea, content_type text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._body(payload json, content_type text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._body(payload jsonb, content_type text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._body(payload text, content_type text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._busy_relay_hint() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._catalog_checksum() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._change_leased(statement text, id bigint, arguments jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._changed_options(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_arguments(arguments jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_broker(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_broker_name(argument text, value text, may_be_empty boolean, max_bytes integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_catalogs(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_charset(content_type text, payload text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_choice(argument text, value text, VARIADIC choices text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_deploys() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_destination(label text, destination jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_fields(label text, object jsonb, VARIADIC fields text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_handler(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_header_names(argument text, headers jsonb, on_ladder boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_headers(o acemq.outbox, max_size integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_identity(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_left_behind() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_may_claim() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_names(o acemq.outbox) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_outbox(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_processes(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_queues() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_receiving() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_sagas() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_scheduler(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_sending(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_settings(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_spans(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_step(valid boolean, step text, problem text, hint text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_stored_headers(headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_versions(library text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._check_vhosts() FROM PUBLIC;
GRANT SELECT ON TABLE acemq.deploy_item TO had_backup;
GRANT SELECT ON TABLE acemq.deploy_item TO had_admin;
REVOKE ALL ON FUNCTION acemq._choose_successors(items acemq.deploy_item[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._claim_candidates(at timestamp with time zone, relay text, batch integer, OUT ids bigint[], OUT lanes text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._close_to_public() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consume_answer(answer anyelement, id uuid, message_id text, reply_to text, as_json bytea, as_bytes bytea) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_answer(answer anyelement, id uuid, message_id text, reply_to text, as_json bytea, as_bytes bytea) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_answer(answer anyelement, id uuid, message_id text, reply_to text, as_json bytea, as_bytes bytea) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_begin(id uuid, generation bigint, keys text[], not_after timestamp with time zone, inherited text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_begin(id uuid, generation bigint, keys text[], not_after timestamp with time zone, inherited text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_begin(id uuid, generation bigint, keys text[], not_after timestamp with time zone, inherited text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_begin_single(id uuid, generation bigint, key text, not_after timestamp with time zone, inherited text, retention interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_begin_single(id uuid, generation bigint, key text, not_after timestamp with time zone, inherited text, retention interval) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_begin_single(id uuid, generation bigint, key text, not_after timestamp with time zone, inherited text, retention interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_claim(key text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_claim(key text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_claim(key text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_copy(id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text, m acemq.message, payload bytea, error text, error_code text, error_context text, key text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_copy(id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text, m acemq.message, payload bytea, error text, error_code text, error_context text, key text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_copy(id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text, m acemq.message, payload bytea, error text, error_code text, error_context text, key text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_custom_settings() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_custom_settings() TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_custom_settings() TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_definitions(process text, lease interval, action text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_definitions(process text, lease interval, action text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_definitions(process text, lease interval, action text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_duplicates(scope text, keys text[], at timestamp with time zone, until timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consume_end(result text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_end(result text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_end(result text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_examine(id uuid, generation bigint, key text, payload bytea, context text, OUT state text, OUT problem text, OUT site text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_examine(id uuid, generation bigint, key text, payload bytea, context text, OUT state text, OUT problem text, OUT site text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_examine(id uuid, generation bigint, key text, payload bytea, context text, OUT state text, OUT problem text, OUT site text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_field(bytes bytea, path text[]) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_field(bytes bytea, path text[]) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_field(bytes bytea, path text[]) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_finish(settings text, result text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_finish(settings text, result text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_finish(settings text, result text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_flush() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_flush() TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_flush() TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_keys(id uuid, generation bigint, keys text[], not_after timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consume_lease(process text, lease interval, action text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consume_met_migration(since pg_snapshot, handler text, error text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_met_migration(since pg_snapshot, handler text, error text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_met_migration(since pg_snapshot, handler text, error text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_open(client_pid bigint, may_check boolean, OUT backend integer, OUT began_at timestamp with time zone, OUT snapshot text, OUT outdated_at timestamp with time zone, OUT is_outdated boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_open(client_pid bigint, may_check boolean, OUT backend integer, OUT began_at timestamp with time zone, OUT snapshot text, OUT outdated_at timestamp with time zone, OUT is_outdated boolean) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_open(client_pid bigint, may_check boolean, OUT backend integer, OUT began_at timestamp with time zone, OUT snapshot text, OUT outdated_at timestamp with time zone, OUT is_outdated boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_outdated_at(after_failure boolean, may_check boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_outdated_at(after_failure boolean, may_check boolean) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_outdated_at(after_failure boolean, may_check boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_quit_if_outdated() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_quit_if_outdated() TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_quit_if_outdated() TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_renew_reports(process text, handlers integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_renew_reports(process text, handlers integer) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_renew_reports(process text, handlers integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_report(process text, handlers integer, consumers json) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_report(process text, handlers integer, consumers json) TO had_operator;
GRANT ALL ON FUNCTION acemq._consume_report(process text, handlers integer, consumers json) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_report(process text, handlers integer, consumers json) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_schema(OUT ddl bigint, OUT session bigint, OUT began_at timestamp with time zone, OUT ended_at timestamp with time zone) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_schema(OUT ddl bigint, OUT session bigint, OUT began_at timestamp with time zone, OUT ended_at timestamp with time zone) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_schema(OUT ddl bigint, OUT session bigint, OUT began_at timestamp with time zone, OUT ended_at timestamp with time zone) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consume_without(items anyarray, positions integer[]) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consume_without(items anyarray, positions integer[]) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_without(items anyarray, positions integer[]) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consumer_added(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_alter(caller acemq._caller, name text, handler regproc, options jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_check_options(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_check_role(caller name, run_as name) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_check_supported(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_check_waits(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_checked(caller name, c acemq.consumer, handler regproc) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_create(caller acemq._caller, name text, queue text, handler regproc, options jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_defaults(name text, is_stream boolean, batch_size integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_define(caller acemq._caller, name text, queue text, handler regproc, options jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_definitions(of_deploy text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_drop(caller acemq._caller, name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_for_update(caller name, name text, or_operator boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_function(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_given_options(options jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_guard() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_in_place_of(c acemq.consumer, existing acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_insert(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_manage(caller acemq._caller, action text, name text, queue text, handler regproc, options jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consumer_manage(caller acemq._caller, action text, name text, queue text, handler regproc, options jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._consumer_manage(caller acemq._caller, action text, name text, queue text, handler regproc, options jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consumer_manage(caller acemq._caller, action text, name text, queue text, handler regproc, options jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consumer_metrics(counters jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq._consumer_moved_back() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_new(caller name, name text, queue text, handler regproc, options jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_own(id uuid, OUT c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_pause(caller acemq._caller, name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_removed(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_reports() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_require(valid boolean, argument text, value anyelement, hint text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_resume(caller acemq._caller, name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_seek(caller acemq._caller, name text, stream_offset text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_signature(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_stats() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._consumer_stats() TO had_operator;
GRANT ALL ON FUNCTION acemq._consumer_stats() TO had_consumer;
GRANT ALL ON FUNCTION acemq._consumer_stats() TO had_admin;
REVOKE ALL ON FUNCTION acemq._consumer_update(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumer_with_options(c acemq.consumer, options jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._consumers_changed() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._count_failure(id bigint, attempts integer, reason text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._dead_letter_add(consumer uuid, kind text, m acemq.message, error text, error_code text, error_context text, properties bytea, body bytea, key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._dead_letter_check_role(caller name, run_as name, id bigint) FROM PUBLIC;
GRANT SELECT ON TABLE acemq.dead_letter TO had_backup;
GRANT SELECT ON TABLE acemq.dead_letter TO had_admin;
REVOKE ALL ON FUNCTION acemq._dead_letter_corrected(caller name, d acemq.dead_letter, payload jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._dead_letter_destination(caller name, d acemq.dead_letter) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_operator;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_admin;
REVOKE ALL ON FUNCTION acemq._dead_letter_hold_key(key text, OUT has_taken_effect boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._dead_letter_metrics() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq._dead_letter_settle(consumer text, keys text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._dead_letter_take(caller name, id bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._declaration_changed() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._declaration_errors(revisions uuid[], errors text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._declaration_repeated() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._declaration_requests(also_applied boolean, missing_queues text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._declare(kind text, name text, definition jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._declare_binding(target text, source text, routing_key text, arguments jsonb, bound boolean, to_exchange boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._delete_payloads(keys text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._deploy_committing() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._deploy_finish(kept jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._deploy_finish(kept jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._deploy_finish(kept jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq._deploy_finish(kept jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq._deploy_is_strict() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._deploy_leftovers() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._deploy_leftovers() TO had_consumer;
GRANT ALL ON FUNCTION acemq._deploy_leftovers() TO had_topology;
GRANT ALL ON FUNCTION acemq._deploy_leftovers() TO had_admin;
REVOKE ALL ON FUNCTION acemq._deploy_note(kind text, name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._deploy_successions(this text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._diagram_edges() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._diagram_nodes() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._differences(before jsonb, after jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._due_rows(at timestamp with time zone, batch integer, except_ids bigint[], except_lanes jsonb, start bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._duplicate_consumers() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._duplicate_consumers_hint() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._duration(argument text, value interval, min_ms integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._empty_report() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._envelope(headers jsonb, message_id text, type text, version integer, correlation_id text, causation_id text, origin text, reply_to text, created_at timestamp with time zone, exchange text, routing_key text, content_type text, ladder_due_at timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._error_site(context text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._event_metrics(counters jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._exchange_targets(source text, routing_keys text[], headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._exchange_type(exchange text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._expired_payloads(start timestamp with time zone, cutoff timestamp with time zone, spared text[], OUT keys text[], OUT last timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._extension_created() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._fence(OUT fenced boolean, OUT paused boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._fence_for_restore() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._find(query text, VARIADIC tables text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._find_application_keys(ids text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._find_dead_letters(id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._find_handled(ids text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._find_in_outbox(id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._find_rows(query text, table_name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._find_runs(id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._findings_text(count bigint, what text, example text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._first_due(at timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._fold_reports(id uuid) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) TO had_consumer;
GRANT ALL ON FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) TO had_admin;
REVOKE ALL ON FUNCTION acemq._framed_key(body bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._grantable_objects() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._hand_back(item acemq.deploy_item) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._has_claim_check_directory() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._has_old_payloads(retention interval) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._headers_match(arguments jsonb, headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._held_unbinds() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._holds(known text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._idempotency_owner(key text, owner text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._identity_insert() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._identity_truncate() FROM PUBLIC;
GRANT SELECT ON TABLE acemq.former_consumer TO had_backup;
GRANT SELECT ON TABLE acemq.former_consumer TO had_admin;
REVOKE ALL ON FUNCTION acemq._inherit(heir text, f acemq.former_consumer, is_successor boolean, is_stated boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._inherit_by_hand(name text, before jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._inherit_pause(heir text, old_name text, is_stated boolean) FROM PUBLIC;
GRANT SELECT ON TABLE acemq.consumer_position TO had_backup;
GRANT SELECT ON TABLE acemq.consumer_position TO had_admin;
REVOKE ALL ON FUNCTION acemq._inherit_position(heir text, p acemq.consumer_position) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._inherited(key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._is_bound(queue text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._is_open_to_public() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._is_operator(caller name) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._is_readable_report(report jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._is_refusal(error_code text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._is_same_consumer(c acemq.consumer, old acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._is_scraped(part text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._is_uncommitted(row_xmin xid) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._json_payload(body bytea, content_type text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._keep_payloads(keys text[], retention interval, cutoff timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._keep_sent_payloads(ids bigint[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._keep_state(c acemq.consumer, has_successor boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._key_scopes() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._lacks_keys(old_scope text, new_scope text, until xid) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._lane(ordering_key text, on_ladder boolean, exchange text, routing_key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._leave_expired_key(key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._literal(value text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._lock_leased(id bigint, relay text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._lost_bindings(deploy text, successions jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._make_stand_ins() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._max_body_size() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._may_become(caller name, role name) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._mermaid_text(name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._message(exchange text, routing_key text, payload anyelement, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone, OUT o acemq.outbox) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._metrics() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._metrics() TO had_operator;
GRANT ALL ON FUNCTION acemq._metrics() TO had_admin;
REVOKE ALL ON FUNCTION acemq._microseconds(duration interval) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._milliseconds(span interval) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._missing_saga_functions() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._named_argument(name text, value text, default_value text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._not_found(state text, message text, hint text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._note_former_queue(queue text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._note_progress() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._note_repeat(kind text, name text, definition jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._numbered_steps(steps jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._obstacle_hint(obstacle text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._on_outbox(query text, arguments jsonb) FROM PUBLIC;
GRANT SELECT ON TABLE acemq.deploy TO had_backup;
GRANT SELECT ON TABLE acemq.deploy TO had_admin;
REVOKE ALL ON FUNCTION acemq._open_deploy(required boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._open_transactions() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._other_spellings(binding jsonb, bound boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._outbox_add_copy(queue text, message_id text, properties bytea, body bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._outbox_changed() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._outbox_epoch() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._outbox_lockers(ages jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._outbox_not_fetched(locked bigint[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._outbox_note(ids bigint[], pending bigint, retired bigint, send_again boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._overlapping(some_bindings jsonb[], others jsonb[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._overlapping_consumers(groups jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._own_identity(OUT system_identifier bigint, OUT database oid) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._parse_payload(bytes bytea, OUT payload jsonb, OUT problem text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._patterns_overlap(a text[], b text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._pipeline_add(route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._privilege_sets() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._property_text(properties jsonb, name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._purge_dead_letters(retention interval, place jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._purge_expired(INOUT places jsonb, OUT more boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._purge_pause(pause interval) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._purge_payloads(retention interval, place jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._purge_runs(retention interval, place jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._queue_depths() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._queue_depths() TO had_operator;
GRANT ALL ON FUNCTION acemq._queue_depths() TO had_admin;
REVOKE ALL ON FUNCTION acemq._queue_metrics() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._queue_report() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._read_counters() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._read_relay() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._read_setup() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._readdress(old_queue text, new_queue text) FROM PUBLIC;
GRANT SELECT ON TABLE acemq.declaration TO had_backup;
GRANT SELECT ON TABLE acemq.declaration TO had_admin;
REVOKE ALL ON FUNCTION acemq._rebind(binding acemq.declaration, queue text, meant_for text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._recent_queue_depths() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._record_answers(revisions uuid[], errors text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._redeemed(body bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._refuse(state text, argument text, problem text, hint text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._refuse_if_relaying(function_name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._refuse_if_warned(deploy text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._refused_declarations() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_check_allowed() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_claim(relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_claim(relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_claim(relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_counters() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_declarations(also_applied boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_declarations(also_applied boolean) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_declarations(also_applied boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_declared(revisions uuid[], errors text[]) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_declared(revisions uuid[], errors text[]) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_declared(revisions uuid[], errors text[]) TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_drops(exchange text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_drops(exchange text) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_drops(exchange text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_heartbeat(program_version text, relay text, lease interval, holding bigint[], status text[], counters text[], OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_heartbeat(program_version text, relay text, lease interval, holding bigint[], status text[], counters text[], OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_heartbeat(program_version text, relay text, lease interval, holding bigint[], status text[], counters text[], OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_holds(known text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_holds(known text) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_holds(known text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_is_unwanted(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_metrics(relay jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_name(relay text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_problems(OUT silent text, OUT obstacle text, OUT unconfirmed text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_purge() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_purge() TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_purge() TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_queues() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_queues() TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_queues() TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_queues_checked(report jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_queues_checked(report jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_queues_checked(report jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[]) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[]) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[]) TO had_admin;
REVOKE ALL ON FUNCTION acemq._relay_settings(OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq._release(condition text, argument text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._rename_kept_runs(f acemq.former_consumer, new_name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._renew_leases(relay text, lease interval, ids bigint[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._require(argument text, value anyelement) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._require_at_least(argument text, value integer, minimum integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._require_key(key text, state text, argument text, problem text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._require_near(argument text, value timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._require_text(argument text, value text, max_chars integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._restore_backup_access() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._restore_resumed() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._restore_saga(saga text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._retentions() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._routed_queues(exchange text, routing_key text, headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._routes_to(revisions uuid[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._rows_now(table_name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._rows_of(message_id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._rung_for(due_at timestamp with time zone, at timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_adopt() FROM PUBLIC;
GRANT SELECT ON TABLE acemq.saga_run TO had_backup;
GRANT SELECT ON TABLE acemq.saga_run TO had_admin;
REVOKE ALL ON FUNCTION acemq._saga_advance(r acemq.saga_run, steps jsonb, queue text, INOUT in_place boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_attempt_failed(r acemq.saga_run, steps jsonb, queue text, reason text, timed_out boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_begin_step(m acemq.message) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._saga_begin_step(m acemq.message) TO had_consumer;
GRANT ALL ON FUNCTION acemq._saga_begin_step(m acemq.message) TO had_admin;
REVOKE ALL ON FUNCTION acemq._saga_checked_step(label text, step jsonb, role name, schemas name[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_checked_waiting_step(label text, step jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_count(name text, state text, started_at timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_deadline(step jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_declare_queue(name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_define(caller acemq._caller, name text, steps jsonb, run_as name, schemas name[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_definitions(of_deploy text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_drop(caller acemq._caller, name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_end_step(token text, result jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._saga_end_step(token text, result jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._saga_end_step(token text, result jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq._saga_for_update(run_id uuid, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_function(label text, written text, role name, schemas name[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_give_up(r acemq.saga_run, steps jsonb, queue text, reason text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_handle(m acemq.message) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._saga_handle(m acemq.message) TO had_consumer;
GRANT ALL ON FUNCTION acemq._saga_handle(m acemq.message) TO had_admin;
REVOKE ALL ON FUNCTION acemq._saga_has_runs(name text, only_open boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_inherited_correlation() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_is_tested() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_is_unsent(message_id text, will_repeat boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_keep_consumer() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_lock(token text, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_message_failed(token text, reason text, final boolean, called_step integer, is_fault boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_redirect(old_queue text, new_queue text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_reply(r acemq.saga_run, steps jsonb, queue text, m acemq.message) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_resend_overdue() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_run_id(token text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_run_missing(id uuid) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_send(r acemq.saga_run, steps jsonb, queue text, not_before timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_stall(r acemq.saga_run, problem text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_store(r acemq.saga_run) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_succeeded(r acemq.saga_run, steps jsonb, queue text, result jsonb, in_place boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_take_signals(INOUT r acemq.saga_run, steps jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_target(r acemq.saga_run, steps jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_try_due(saga text, queue text, max_runs integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_try_stalled(saga text, step integer, queue text, due_by timestamp with time zone, max_runs integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_wake(r acemq.saga_run, steps jsonb, queue text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._saga_withdraw(r acemq.saga_run, will_repeat boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._says_unavailable(answer text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._schedule(due timestamp with time zone, via text, given_type text, o acemq.outbox) FROM PUBLIC;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry TO had_tables;
GRANT SELECT ON TABLE acemq.schema_registry TO had_backup;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry TO had_admin;
REVOKE ALL ON FUNCTION acemq._schema_add(entry acemq.schema_registry, OUT stored acemq.schema_registry) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._schema_definitions() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._schema_entry(subject text, format text, definition text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._schema_registry_changed() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._schema_registry_seq_insert() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._schema_registry_seq_truncate() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._scoped_key(scope text, key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._session_interval(name text, default_unit text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._session_name() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._session_setting(name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._set_owner(item acemq.deploy_item, deploy text) FROM PUBLIC;
GRANT SELECT ON TABLE acemq.settings TO had_backup;
GRANT SELECT ON TABLE acemq.settings TO had_admin;
REVOKE ALL ON FUNCTION acemq._settings(OUT s acemq.settings) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._settings_keep_row() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._settings_warn() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._settle_leased(id bigint, relay text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._share_keys(a acemq.consumer, b acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._shared_queues() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._shared_scopes() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._shared_scopes_hint() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._spare_bindings(this text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._stall(facts jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._stalled_messages() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._stalled_sagas() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._statement(function_name text, VARIADIC arguments text[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) TO had_operator;
GRANT ALL ON FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._step_as_given(step jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._store_declaration(kind text, name text, definition jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._store_rows(table_name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._stream_offset(given text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._stream_reader_changed() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._stream_start(stream_offset text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._succeed(items acemq.deploy_item[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._succession_pairs(items acemq.deploy_item[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._sum_reports(reports jsonb[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._take_named(this text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._take_repeats(wanted uuid[], everything boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._takes_array(handler regproc) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_add_copy(row_id bigint, queue text, properties bytea, due_at timestamp with time zone, lane text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_add_reply(row_id bigint, body bytea, content_type text, error text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean, OUT verdict text, OUT cause text, OUT reason text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean, OUT verdict text, OUT cause text, OUT reason text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean, OUT verdict text, OUT cause text, OUT reason text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_advance(advance interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_advance(advance interval) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_advance(advance interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_consumer(name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_copy_properties(row_id bigint, attempt integer, more_headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_defer_again() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_defer_again() TO had_tester;
GRANT ALL ON FUNCTION acemq._test_defer_again() TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamp with time zone, path text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamp with time zone, path text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamp with time zone, path text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_drain(advance interval, path text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_drain(advance interval, path text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_drain(advance interval, path text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_due(present timestamp with time zone, after_id bigint, timers boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_due(present timestamp with time zone, after_id bigint, timers boolean) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_due(present timestamp with time zone, after_id bigint, timers boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamp with time zone, verdict text, cause text, reason text, code text, OUT outcome text, OUT error text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamp with time zone, verdict text, cause text, reason text, code text, OUT outcome text, OUT error text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamp with time zone, verdict text, cause text, reason text, code text, OUT outcome text, OUT error text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_first_due(row_id bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_key(selector text, m acemq.message) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_lane(c acemq.consumer, m acemq.message) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_on_outbox(statement text, arguments jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_prepare(caller name, consumer text, OUT role name, OUT call text, OUT result_type regtype, OUT problem text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_prepare(caller name, consumer text, OUT role name, OUT call text, OUT result_type regtype, OUT problem text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_prepare(caller name, consumer text, OUT role name, OUT call text, OUT result_type regtype, OUT problem text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean, OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean, OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean, OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_record_key(key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_remove(row_id bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_remove(row_id bigint) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_remove(row_id bigint) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_role_problem(role name) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message, correlation_id text, causation_id text, traceparent text, tracestate text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message, correlation_id text, causation_id text, traceparent text, tracestate text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message, correlation_id text, causation_id text, traceparent text, tracestate text) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_saga_handle(m acemq.message) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_saga_handle(m acemq.message) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_saga_handle(m acemq.message) TO had_admin;
REVOKE ALL ON FUNCTION acemq._test_set_aside(row_id bigint, c acemq.consumer, m acemq.message, parked boolean, error text, code text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_slip_step(row_id bigint, queue text, pipeline text, slip_form text, body bytea, content_type text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._test_take(row_id bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq._test_take(row_id bigint) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_take(row_id bigint) TO had_admin;
REVOKE ALL ON FUNCTION acemq._topic_matches(pattern text, routing_key text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._topology_definitions(of_deploy text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._undo_stand_ins() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._unread_queues() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._unresolved_sagas() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._update_held_unbinds() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._url_problem(url text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._verdict(name text, problem text, when_ok text, hint text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn(message text, hint text, detail text, code text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_changed_keys(c acemq.consumer, old acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_changes(deploy text, successions jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_foreign_messages(consumer text, old_consumer text, queue text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_kept_queue(c acemq.consumer, is_new boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_kept_state(c acemq.consumer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_misspelt_keys(deploy text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_new_readers(deploy text, successions jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_order(message text) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_position(heir text, old_name text, p acemq.consumer_position) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_splits(deploy text, successions jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_taken_queues(deploy text, successions jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_of_waiting_messages(deploy text, successions jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_unless_repeated(o acemq.outbox) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_without_definitions() FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._warn_without_unit(label text, written text, large integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._wire_headers(o acemq.outbox) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._wire_properties(o acemq.outbox) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._with_inherited_ids(INOUT o acemq.outbox) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._with_inherited_trace(headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._with_trace_context(headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._without_nulls(headers jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq._without_stand_ins(definition jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION acemq.accept() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.accept() TO had_consumer;
GRANT ALL ON FUNCTION acemq.accept() TO had_producer;
GRANT ALL ON FUNCTION acemq.accept() TO had_tester;
GRANT ALL ON FUNCTION acemq.accept() TO had_admin;
REVOKE ALL ON FUNCTION acemq.avro_bundle(definition text, others text[]) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.avro_bundle(definition text, others text[]) TO had_stores;
GRANT ALL ON FUNCTION acemq.avro_bundle(definition text, others text[]) TO had_admin;
REVOKE ALL ON FUNCTION acemq.avro_decode(body bytea, subject text, version integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.avro_decode(body bytea, subject text, version integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.avro_decode(body bytea, subject text, version integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.avro_encode(subject text, value jsonb, version integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.avro_encode(subject text, value jsonb, version integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.avro_encode(subject text, value jsonb, version integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.bind(queue text, exchange text, routing_key text, arguments jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.bind(queue text, exchange text, routing_key text, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.bind(queue text, exchange text, routing_key text, arguments jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.bind_exchange(destination text, source text, routing_key text, arguments jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.bind_exchange(destination text, source text, routing_key text, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.bind_exchange(destination text, source text, routing_key text, arguments jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.claim_check_decode(body bytea) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.claim_check_decode(body bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_decode(body bytea) TO had_admin;
REVOKE ALL ON FUNCTION acemq.claim_check_delete(key text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.claim_check_delete(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_delete(key text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.claim_check_encode(payload bytea, threshold integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.claim_check_encode(payload bytea, threshold integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_encode(payload bytea, threshold integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.claim_check_get(key text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.claim_check_get(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_get(key text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.claim_check_key(body bytea) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.claim_check_key(body bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_key(body bytea) TO had_admin;
REVOKE ALL ON FUNCTION acemq.claim_check_purge(older_than interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.claim_check_purge(older_than interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.claim_check_purge(older_than interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq.claim_check_put(payload bytea) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.claim_check_put(payload bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_put(payload bytea) TO had_admin;
REVOKE ALL ON FUNCTION acemq.consumer_alter(name text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.consumer_alter(name text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_alter(name text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.consumer_create(name text, queue text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.consumer_create(name text, queue text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_create(name text, queue text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.consumer_drop(name text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.consumer_drop(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_drop(name text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.consumer_pause(name text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.consumer_pause(name text) TO had_operator;
GRANT ALL ON FUNCTION acemq.consumer_pause(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_pause(name text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.consumer_resume(name text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.consumer_resume(name text) TO had_operator;
GRANT ALL ON FUNCTION acemq.consumer_resume(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_resume(name text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.consumer_seek(name text, stream_offset text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.consumer_seek(name text, stream_offset text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_seek(name text, stream_offset text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.dead_letter_discard(id bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_operator;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_admin;
REVOKE ALL ON FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.declare_exchange(name text, type text, arguments jsonb, unroutable text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.declare_exchange(name text, type text, arguments jsonb, unroutable text) TO had_topology;
GRANT ALL ON FUNCTION acemq.declare_exchange(name text, type text, arguments jsonb, unroutable text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.declare_pipeline(name text, steps text[]) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.declare_pipeline(name text, steps text[]) TO had_topology;
GRANT ALL ON FUNCTION acemq.declare_pipeline(name text, steps text[]) TO had_admin;
REVOKE ALL ON FUNCTION acemq.declare_queue(name text, type text, dead_letter boolean, arguments jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.declare_queue(name text, type text, dead_letter boolean, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.declare_queue(name text, type text, dead_letter boolean, arguments jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.declare_stream(name text, max_age interval, max_bytes bigint, segment_bytes bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.declare_stream(name text, max_age interval, max_bytes bigint, segment_bytes bigint) TO had_topology;
GRANT ALL ON FUNCTION acemq.declare_stream(name text, max_age interval, max_bytes bigint, segment_bytes bigint) TO had_admin;
REVOKE ALL ON FUNCTION acemq.decrypt(frame bytea) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.decrypt(frame bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.decrypt(frame bytea) TO had_admin;
REVOKE ALL ON FUNCTION acemq.definitions() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.definitions() TO had_operator;
GRANT ALL ON FUNCTION acemq.definitions() TO had_admin;
REVOKE ALL ON FUNCTION acemq.deploy_begin(name text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.deploy_begin(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.deploy_begin(name text) TO had_topology;
GRANT ALL ON FUNCTION acemq.deploy_begin(name text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.deploy_end() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.deploy_end() TO had_consumer;
GRANT ALL ON FUNCTION acemq.deploy_end() TO had_topology;
GRANT ALL ON FUNCTION acemq.deploy_end() TO had_admin;
REVOKE ALL ON FUNCTION acemq.diagram() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.diagram() TO had_operator;
GRANT ALL ON FUNCTION acemq.diagram() TO had_admin;
REVOKE ALL ON FUNCTION acemq.discard(queue text, ids text[], error_like text, filter regproc, max_messages bigint, dry_run boolean) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.discard(queue text, ids text[], error_like text, filter regproc, max_messages bigint, dry_run boolean) TO had_operator;
GRANT ALL ON FUNCTION acemq.discard(queue text, ids text[], error_like text, filter regproc, max_messages bigint, dry_run boolean) TO had_admin;
REVOKE ALL ON FUNCTION acemq.doctor() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.doctor() TO had_operator;
GRANT ALL ON FUNCTION acemq.doctor() TO had_admin;
REVOKE ALL ON FUNCTION acemq.encrypt(ring text, plaintext bytea) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.encrypt(ring text, plaintext bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.encrypt(ring text, plaintext bytea) TO had_admin;
REVOKE ALL ON FUNCTION acemq.find_message(id text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.find_message(id text) TO had_operator;
GRANT ALL ON FUNCTION acemq.find_message(id text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.former_consumer_drop(id uuid) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.former_consumer_drop(id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq.former_consumer_drop(id uuid) TO had_consumer;
GRANT ALL ON FUNCTION acemq.former_consumer_drop(id uuid) TO had_admin;
REVOKE ALL ON FUNCTION acemq.grant_access(role name, access text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.grant_access(role name, access text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_claim(key text, lease interval, owner text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key text, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key text, lease interval, owner text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_claim(key uuid, lease interval, owner text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key uuid, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key uuid, lease interval, owner text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_confirm(key text, retention interval, owner text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key text, retention interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key text, retention interval, owner text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_confirm(key uuid, retention interval, owner text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key uuid, retention interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key uuid, retention interval, owner text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_confirmed(key text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_confirmed(key uuid) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key uuid) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key uuid) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_first_time(key text, lease interval, owner text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key text, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key text, lease interval, owner text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_first_time(key uuid, lease interval, owner text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key uuid, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key uuid, lease interval, owner text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_forget(key text, owner text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key text, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key text, owner text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_forget(key uuid, owner text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key uuid, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key uuid, owner text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.idempotency_purge() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.idempotency_purge() TO had_operator;
GRANT ALL ON FUNCTION acemq.idempotency_purge() TO had_admin;
REVOKE ALL ON FUNCTION acemq.key_id(frame bytea) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.key_id(frame bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.key_id(frame bytea) TO had_admin;
REVOKE ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) TO had_consumer;
GRANT ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) TO had_producer;
GRANT ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) TO had_tester;
GRANT ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_add_bytes(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_add_bytes(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add_bytes(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_add_raw(exchange text, routing_key text, body bytea, properties jsonb, headers jsonb, ordering_key text, not_before timestamp with time zone) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_add_raw(exchange text, routing_key text, body bytea, properties jsonb, headers jsonb, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add_raw(exchange text, routing_key text, body bytea, properties jsonb, headers jsonb, ordering_key text, not_before timestamp with time zone) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_cancel(message_id text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_cancel(message_id text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_cancel(message_id text) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_cancel(message_id text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_claim(batch integer, lease interval, relay text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_claim(batch integer, lease interval, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_claim(batch integer, lease interval, relay text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_discard(message_id text, reason text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_discard(message_id text, reason text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_discard(message_id text, reason text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_mark_published(id bigint, relay text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_mark_published(id bigint, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_mark_published(id bigint, relay text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_purge(older_than interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_purge(older_than interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_purge(older_than interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_release(message_id text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_release(message_id text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_release(message_id text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_release_all(exchange text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_release_all(exchange text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_release_all(exchange text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_sweep(timeout interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_sweep(timeout interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_sweep(timeout interval) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_sweep(timeout interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq.outbox_trigger() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.outbox_trigger() TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_trigger() TO had_admin;
REVOKE ALL ON FUNCTION acemq.park(reason text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.park(reason text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.park(reason text) TO had_producer;
GRANT ALL ON FUNCTION acemq.park(reason text) TO had_tester;
GRANT ALL ON FUNCTION acemq.park(reason text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.partition(key text, partitions integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.partition(key text, partitions integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.partition(key text, partitions integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.partition(key text, partitions integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.peek(queue text, max_messages integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.peek(queue text, max_messages integer) TO had_operator;
GRANT ALL ON FUNCTION acemq.peek(queue text, max_messages integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.pipeline_start(name text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.pipeline_start(name text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.pipeline_start(name text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.postpone(delay interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.postpone(delay interval) TO had_consumer;
GRANT ALL ON FUNCTION acemq.postpone(delay interval) TO had_producer;
GRANT ALL ON FUNCTION acemq.postpone(delay interval) TO had_tester;
GRANT ALL ON FUNCTION acemq.postpone(delay interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer) TO had_operator;
GRANT ALL ON FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.reject(reason text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.reject(reason text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.reject(reason text) TO had_producer;
GRANT ALL ON FUNCTION acemq.reject(reason text) TO had_tester;
GRANT ALL ON FUNCTION acemq.reject(reason text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.relay_pause() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.relay_pause() TO had_operator;
GRANT ALL ON FUNCTION acemq.relay_pause() TO had_admin;
REVOKE ALL ON FUNCTION acemq.relay_resume() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.relay_resume() TO had_operator;
GRANT ALL ON FUNCTION acemq.relay_resume() TO had_admin;
REVOKE ALL ON FUNCTION acemq.replay(queue text, exchange text, routing_key text, error_like text, filter regproc, max_messages bigint, deadline interval, restart boolean, dry_run boolean, OUT moved bigint, OUT skipped bigint, OUT reason text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.replay(queue text, exchange text, routing_key text, error_like text, filter regproc, max_messages bigint, deadline interval, restart boolean, dry_run boolean, OUT moved bigint, OUT skipped bigint, OUT reason text) TO had_operator;
GRANT ALL ON FUNCTION acemq.replay(queue text, exchange text, routing_key text, error_like text, filter regproc, max_messages bigint, deadline interval, restart boolean, dry_run boolean, OUT moved bigint, OUT skipped bigint, OUT reason text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.request(exchange text, routing_key text, payload jsonb, timeout interval, type text, headers jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.request(exchange text, routing_key text, payload jsonb, timeout interval, type text, headers jsonb) TO had_requester;
GRANT ALL ON FUNCTION acemq.request(exchange text, routing_key text, payload jsonb, timeout interval, type text, headers jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.request_bytes(exchange text, routing_key text, body bytea, content_type text, timeout interval, type text, headers jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.request_bytes(exchange text, routing_key text, body bytea, content_type text, timeout interval, type text, headers jsonb) TO had_requester;
GRANT ALL ON FUNCTION acemq.request_bytes(exchange text, routing_key text, body bytea, content_type text, timeout interval, type text, headers jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.resend(queue text, id text, payload jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.resend(queue text, id text, payload jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq.resend(queue text, id text, payload jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.retry(reason text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.retry(reason text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.retry(reason text) TO had_producer;
GRANT ALL ON FUNCTION acemq.retry(reason text) TO had_tester;
GRANT ALL ON FUNCTION acemq.retry(reason text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.revoke_access(role name, access text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.revoke_access(role name, access text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_cancel(id uuid) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_cancel(id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq.saga_cancel(id uuid) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_cancel(id uuid) TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_define(name text, steps jsonb, run_as name, schemas name[]) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_define(name text, steps jsonb, run_as name, schemas name[]) TO had_consumer;
GRANT ALL ON FUNCTION acemq.saga_define(name text, steps jsonb, run_as name, schemas name[]) TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_drop(name text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_drop(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.saga_drop(name text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_id(name text, key text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_id(name text, key text) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_id(name text, key text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_purge(older_than interval, id uuid) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_purge(older_than interval, id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq.saga_purge(older_than interval, id uuid) TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_retry(id uuid) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_retry(id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq.saga_retry(id uuid) TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_signal(id uuid, name text, data jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_signal(id uuid, name text, data jsonb) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_signal(id uuid, name text, data jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_start(name text, data jsonb, key text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_start(name text, data jsonb, key text) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_start(name text, data jsonb, key text) TO had_admin;
GRANT SELECT ON TABLE acemq.saga TO had_backup;
GRANT SELECT ON TABLE acemq.saga TO had_admin;
GRANT SELECT ON TABLE acemq.sagas TO had_operator;
GRANT SELECT ON TABLE acemq.sagas TO had_consumer;
GRANT SELECT ON TABLE acemq.sagas TO had_admin;
REVOKE ALL ON FUNCTION acemq.saga_wait(id uuid, timeout interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.saga_wait(id uuid, timeout interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.saga_wait(id uuid, timeout interval) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_wait(id uuid, timeout interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schema_by_id(id integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schema_by_id(id integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_by_id(id integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schema_check(subject text, definition text, level text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schema_check(subject text, definition text, level text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_check(subject text, definition text, level text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer, registered_at timestamp with time zone) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer, registered_at timestamp with time zone) TO had_operator;
GRANT ALL ON FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer, registered_at timestamp with time zone) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schema_latest(subject text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schema_latest(subject text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_latest(subject text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schema_register(subject text, format text, definition text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schema_register(subject text, format text, definition text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_register(subject text, format text, definition text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schema_set_compatibility(subject text, level text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schema_set_compatibility(subject text, level text) TO had_operator;
GRANT ALL ON FUNCTION acemq.schema_set_compatibility(subject text, level text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.schema_versions(subject text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.schema_versions(subject text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_versions(subject text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.slip(m acemq.message) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.slip(m acemq.message) TO had_operator;
GRANT ALL ON FUNCTION acemq.slip(m acemq.message) TO had_consumer;
GRANT ALL ON FUNCTION acemq.slip(m acemq.message) TO had_admin;
REVOKE ALL ON FUNCTION acemq.slip_start(steps jsonb, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.slip_start(steps jsonb, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.slip_start(steps jsonb, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) TO had_admin;
REVOKE ALL ON FUNCTION acemq.test_drain(advance interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.test_drain(advance interval) TO had_tester;
GRANT ALL ON FUNCTION acemq.test_drain(advance interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq.test_messages() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.test_messages() TO had_tester;
GRANT ALL ON FUNCTION acemq.test_messages() TO had_admin;
REVOKE ALL ON FUNCTION acemq.test_reply(message_id text, payload jsonb, error text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.test_reply(message_id text, payload jsonb, error text) TO had_tester;
GRANT ALL ON FUNCTION acemq.test_reply(message_id text, payload jsonb, error text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.test_reset() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.test_reset() TO had_tester;
GRANT ALL ON FUNCTION acemq.test_reset() TO had_admin;
REVOKE ALL ON FUNCTION acemq.topology_wait(timeout interval) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.topology_wait(timeout interval) TO had_topology;
GRANT ALL ON FUNCTION acemq.topology_wait(timeout interval) TO had_admin;
REVOKE ALL ON FUNCTION acemq.unbind(queue text, exchange text, routing_key text, arguments jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.unbind(queue text, exchange text, routing_key text, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.unbind(queue text, exchange text, routing_key text, arguments jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text, arguments jsonb) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text, arguments jsonb) TO had_admin;
REVOKE ALL ON FUNCTION acemq.undeclare(kind text, name text) FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.undeclare(kind text, name text) TO had_topology;
GRANT ALL ON FUNCTION acemq.undeclare(kind text, name text) TO had_admin;
REVOKE ALL ON FUNCTION acemq.version() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.version() TO had_operator;
GRANT ALL ON FUNCTION acemq.version() TO had_consumer;
GRANT ALL ON FUNCTION acemq.version() TO had_producer;
GRANT ALL ON FUNCTION acemq.version() TO had_stores;
GRANT ALL ON FUNCTION acemq.version() TO had_topology;
GRANT ALL ON FUNCTION acemq.version() TO had_requester;
GRANT ALL ON FUNCTION acemq.version() TO had_tester;
GRANT ALL ON FUNCTION acemq.version() TO had_admin;
REVOKE ALL ON FUNCTION acemq.worker_restart() FROM PUBLIC;
GRANT ALL ON FUNCTION acemq.worker_restart() TO had_operator;
GRANT ALL ON FUNCTION acemq.worker_restart() TO had_admin;
GRANT SELECT ON TABLE acemq._consumer_call TO had_backup;
GRANT SELECT ON TABLE acemq._consumer_call TO had_admin;
GRANT SELECT ON TABLE acemq.consumer_reports TO had_backup;
GRANT SELECT ON TABLE acemq.consumer_reports TO had_admin;
GRANT SELECT ON TABLE acemq.former_queue TO had_backup;
GRANT SELECT ON TABLE acemq.former_queue TO had_admin;
GRANT SELECT ON TABLE acemq.binding_request TO had_backup;
GRANT SELECT ON TABLE acemq.binding_request TO had_admin;
GRANT SELECT ON TABLE acemq.catalog_state TO had_backup;
GRANT SELECT ON TABLE acemq.catalog_state TO had_admin;
GRANT SELECT ON TABLE acemq.claim_check TO had_backup;
GRANT SELECT ON TABLE acemq.claim_check TO had_admin;
GRANT SELECT ON SEQUENCE acemq.consumer_flush TO had_backup;
GRANT SELECT ON SEQUENCE acemq.consumer_flush TO had_admin;
GRANT SELECT ON TABLE acemq.consumer_lease TO had_backup;
GRANT SELECT ON TABLE acemq.consumer_lease TO had_admin;
GRANT SELECT ON TABLE acemq.consumers TO had_operator;
GRANT SELECT ON TABLE acemq.consumers TO had_consumer;
GRANT SELECT ON TABLE acemq.consumers TO had_admin;
GRANT SELECT ON SEQUENCE acemq.dead_letter_id_seq TO had_backup;
GRANT SELECT ON SEQUENCE acemq.dead_letter_id_seq TO had_admin;
GRANT SELECT ON TABLE acemq.dead_letters TO had_operator;
GRANT SELECT ON TABLE acemq.dead_letters TO had_consumer;
GRANT SELECT ON TABLE acemq.dead_letters TO had_admin;
GRANT SELECT ON TABLE acemq.declaration_repeat TO had_backup;
GRANT SELECT ON TABLE acemq.declaration_repeat TO had_admin;
GRANT SELECT ON TABLE acemq.declaration_result TO had_backup;
GRANT SELECT ON TABLE acemq.declaration_result TO had_admin;
GRANT SELECT ON TABLE acemq.deploy_claim TO had_backup;
GRANT SELECT ON TABLE acemq.deploy_claim TO had_admin;
GRANT SELECT ON SEQUENCE acemq.failure_check_due TO had_backup;
GRANT SELECT ON SEQUENCE acemq.failure_check_due TO had_admin;
GRANT SELECT ON TABLE acemq.former_consumers TO had_operator;
GRANT SELECT ON TABLE acemq.former_consumers TO had_consumer;
GRANT SELECT ON TABLE acemq.former_consumers TO had_admin;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.idempotency TO had_tables;
GRANT SELECT ON TABLE acemq.idempotency TO had_backup;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.idempotency TO had_admin;
GRANT SELECT ON TABLE acemq.identity TO had_backup;
GRANT SELECT ON TABLE acemq.identity TO had_admin;
GRANT SELECT ON TABLE acemq.metrics TO had_operator;
GRANT SELECT ON TABLE acemq.metrics TO had_admin;
GRANT SELECT ON TABLE acemq.outbox_head TO had_backup;
GRANT SELECT ON TABLE acemq.outbox_head TO had_admin;
GRANT SELECT ON SEQUENCE acemq.outbox_id_seq TO had_backup;
GRANT SELECT ON SEQUENCE acemq.outbox_id_seq TO had_admin;
GRANT SELECT ON TABLE acemq.outbox_pending TO had_operator;
GRANT SELECT ON TABLE acemq.outbox_pending TO had_admin;
GRANT SELECT ON TABLE acemq.outbox_retired TO had_operator;
GRANT SELECT ON TABLE acemq.outbox_retired TO had_admin;
GRANT SELECT ON TABLE acemq.outbox_sent TO had_operator;
GRANT SELECT ON TABLE acemq.outbox_sent TO had_admin;
GRANT SELECT ON TABLE acemq.queue_report TO had_backup;
GRANT SELECT ON TABLE acemq.queue_report TO had_admin;
GRANT SELECT ON TABLE acemq.queues TO had_operator;
GRANT SELECT ON TABLE acemq.queues TO had_admin;
GRANT SELECT ON TABLE acemq.relay_totals TO had_backup;
GRANT SELECT ON TABLE acemq.relay_totals TO had_admin;
GRANT SELECT ON SEQUENCE acemq.round_check_due TO had_backup;
GRANT SELECT ON SEQUENCE acemq.round_check_due TO had_admin;
GRANT SELECT ON TABLE acemq.schema_compatibility TO had_backup;
GRANT SELECT ON TABLE acemq.schema_compatibility TO had_admin;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry_seq TO had_tables;
GRANT SELECT ON TABLE acemq.schema_registry_seq TO had_backup;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry_seq TO had_admin;
GRANT SELECT ON TABLE acemq.status TO had_operator;
GRANT SELECT ON TABLE acemq.status TO had_admin;
GRANT SELECT ON TABLE acemq.topology TO had_operator;
GRANT SELECT ON TABLE acemq.topology TO had_topology;
GRANT SELECT ON TABLE acemq.topology TO had_admin;
GRANT SELECT ON TABLE acemq.watched_definition TO had_backup;
GRANT SELECT ON TABLE acemq.watched_definition TO had_admin;
GRANT SELECT ON TABLE acemq.watched_function TO had_backup;
GRANT SELECT ON TABLE acemq.watched_function TO had_admin;
GRANT INSERT ON TABLE public.orders TO had_producer;
GRANT ALL ON TABLE public.returned TO had_consumer;
