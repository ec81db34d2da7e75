-- Correcting the payload of a dead letter or a held message.
--
-- A correction must pass the check that its consumer would make, and those of correction_refusals.sql.
-- A type may have no schema, so the first body is kept too: see first_body.sql.
--
-- A correction comes either as a `payload`, whose fields jsonb has sorted, or as a `body`, which keeps
-- its bytes.  The other of the two arguments is null.

-- The type json also takes what jsonb cannot hold, such as the escape of U+0000.
CREATE OR REPLACE FUNCTION acemq._json_body(payload text) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    body constant bytea := convert_to(payload, 'UTF8');
BEGIN
    IF payload IS NULL THEN
        PERFORM acemq._refuse('22004', 'payload', 'must not be null',
                              'The column payload is null for a body that is large or is not JSON.  '
                              'Start from convert_from(body, ''UTF8'') instead.');
    END IF;
    PERFORM convert_from(acemq._without_bom(body), 'UTF8')::json;
    RETURN body;
END $$;
COMMENT ON FUNCTION acemq._json_body IS 'internal: a text in UTF-8; raises an error unless it is JSON';

CREATE OR REPLACE FUNCTION acemq._record_row_repair(role name, action text, d acemq.dead_letter)
    RETURNS void LANGUAGE sql
AS $$
    SELECT acemq._record_repair(role::text, action, d.consumer, d.queue, d.message_id, d.correlation_id,
                                d.type, coalesce(d.ordering_key, d.headers ->> 'ordering-key'))
$$;
COMMENT ON FUNCTION acemq._record_row_repair IS 'internal: records the repair of a row of acemq.dead_letter';

-- It has what a schema's check and an idempotency key can depend on, except for the AMQP properties.
CREATE OR REPLACE FUNCTION acemq._row_message(d acemq.dead_letter, OUT m acemq.message)
    LANGUAGE plpgsql STABLE
AS $$
BEGIN
    m.id := d.message_id;
    m.correlation_id := d.correlation_id;
    m.type := d.type;
    m.headers := d.headers;
    m.payload := d.payload;
    m.version := d.payload_version;
    m.exchange := coalesce(nullif(encode(d.exchange, 'escape'), ''),
                           acemq._amqp_header_text(d.properties, 'x-acemq-original-exchange'));
    m.routing_key := d.first_routing_key;
    m.causation_id := acemq._amqp_header_text(d.properties, 'x-acemq-causation');
    m.reply_to := d.headers ->> 'acemq-reply-to';
    m.properties := jsonb_build_object(
        'route_position', acemq._amqp_header_text(d.properties, 'x-acemq-route-position'));
END $$;
COMMENT ON FUNCTION acemq._row_message IS 'internal: a row of acemq.dead_letter as a message';

CREATE OR REPLACE FUNCTION acemq._body_refusal(c acemq.consumer, m acemq.message, body bytea)
    RETURNS acemq._refusal LANGUAGE plpgsql STABLE
AS $$
BEGIN
    m.content_type := 'application/json';
    RETURN acemq._received_refusal(
        c.deploy COLLATE "default", m.type, m.version, body,
        acemq._schema_envelope(m, c.name, c.mode = 'saga'));
END $$;
COMMENT ON FUNCTION acemq._body_refusal IS
    'internal: why a consumer would refuse a message with another body; null if it would not';

CREATE OR REPLACE FUNCTION acemq._refuse_correction(breach text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF breach IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = breach, DETAIL = 'The message is unchanged.',
            HINT = 'Argument "payload" replaces the whole payload, so it also needs the fields that '
                   'do not change.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._refuse_correction IS 'internal: raises the error for a breach, if there is one';

-- As in dead_letter_views.sql.
CREATE OR REPLACE FUNCTION acemq._published_body(d acemq.dead_letter) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
AS $$
DECLARE
    received constant bytea := coalesce(d.first_body, d.body);
BEGIN
    RETURN CASE WHEN d.claim IS NOT NULL THEN coalesce(d.claimed_body, received)
                WHEN substr(received, 1, 3) = decode('ac0100', 'hex') THEN substr(received, 4)
                ELSE received END;
END $$;
COMMENT ON FUNCTION acemq._published_body IS
    'internal: the body of a row before any correction, without the frame of a claim check';

-- jsonb takes 1.0 and 1 for equal, but a handler may not.
CREATE OR REPLACE FUNCTION acemq._is_undo(d acemq.dead_letter, payload jsonb, body bytea) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT d.first_body IS NOT NULL
           AND (payload::text = d.first_payload::text OR body = acemq._published_body(d)) IS TRUE
$$;
COMMENT ON FUNCTION acemq._is_undo IS 'internal: whether a correction only undoes the earlier ones';

-- `c` is the consumer that would get the row.  `payload` is `body` as jsonb, if that can hold it.
CREATE OR REPLACE FUNCTION acemq._new_body_breach(
    c acemq.consumer, d acemq.dead_letter, payload jsonb, body bytea)
    RETURNS text LANGUAGE plpgsql
AS $$
BEGIN
    IF octet_length(body) > acemq._max_body_size() THEN
        PERFORM acemq._refuse('54000', 'payload', 'is too large',
                              'Pass a smaller payload, or raise acemq.max_body_size.');
    END IF;
    PERFORM acemq._refuse_harm_to_row(c, d, payload);
    IF NOT EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = d.type COLLATE "C") THEN
        RETURN NULL;  -- This spares reading its headers.
    END IF;
    RETURN (acemq._body_refusal(c, acemq._row_message(d), body)).message;
END $$;
COMMENT ON FUNCTION acemq._new_body_breach IS
    'internal: where a new body of a row breaks its schema, or null; raises an error for any other obstacle';

-- The idempotency key may be a field of the payload.
CREATE OR REPLACE FUNCTION acemq._with_payload(d acemq.dead_letter, payload jsonb)
    RETURNS acemq.dead_letter LANGUAGE plpgsql
AS $$
DECLARE
    c record;
    m acemq.message;
    old_key text;
BEGIN
    SELECT idempotency_scope AS scope, idempotency_key AS selector INTO c
    FROM acemq.consumer WHERE id = d.consumer_id AND strpos(idempotency_key, 'payload:') > 0;
    IF FOUND THEN
        m := acemq._row_message(d);
        old_key := acemq._selected_key(c.selector, m);
        m.payload := payload;
        IF d.key IS NULL OR old_key IS DISTINCT FROM acemq._selected_key(c.selector, m) THEN
            d.key := acemq._scoped_key(c.scope, acemq._selected_key(c.selector, m));
            d.key_scope := c.scope;
            d.key_selector := c.selector;
        END IF;
    END IF;
    d.payload := payload;
    RETURN d;
END $$;
COMMENT ON FUNCTION acemq._with_payload IS 'internal: a row with another payload, and with the key for that';

-- The new body goes on the wire as it is, never into the claim-check store.
CREATE OR REPLACE FUNCTION acemq._corrected_row(
    caller name, c acemq.consumer, d acemq.dead_letter, payload jsonb, body bytea)
    RETURNS acemq.dead_letter LANGUAGE plpgsql
AS $$
BEGIN
    IF acemq._is_undo(d, payload, body) THEN
        RETURN acemq._restored_row(caller, d);
    ELSIF body IS NULL THEN
        body := convert_to(payload::text, 'UTF8');
    ELSIF body = d.body
          AND acemq._amqp_describe_json(d.properties) = acemq._amqp_edit_headers(d.properties, '{}', '') THEN
        PERFORM acemq._refuse('22023', 'payload', 'is the body that the message already has',
                              'To retry it unchanged, call acemq.dead_letter_retry().');
    ELSE
        payload := (acemq._parse_payload(acemq._without_bom(body))).payload;
    END IF;
    PERFORM acemq._refuse_correction(acemq._new_body_breach(c, d, payload, body));
    IF d.first_body IS NULL THEN
        d.first_properties := d.properties;
        d.first_body := d.body;
        d.first_payload := d.payload;
    END IF;
    d := acemq._with_payload(d, payload);
    d.body := body;
    d.corrected_at := clock_timestamp();
    d.properties := acemq._amqp_describe_json(d.properties);
    IF d.properties IS NULL THEN
        RAISE program_limit_exceeded USING
            MESSAGE = 'the headers of the message leave no room to describe a new payload',
            HINT = 'Send a new message, and remove this one with acemq.dead_letter_discard().';
    END IF;
    PERFORM acemq._record_row_repair(caller, 'corrected', d);
    -- The log outlasts the record.
    RAISE LOG 'acemq: role "%" (session user "%") retries message % of consumer "%" with a new payload',
        caller, session_user, coalesce(to_json(acemq._shortened(d.message_id, 255)), 'null'), d.consumer;
    RETURN d;
END $$;
COMMENT ON FUNCTION acemq._corrected_row IS
    'internal: a row with another payload, which this checks and records';

CREATE OR REPLACE FUNCTION acemq._check_row(caller name, id bigint, payload jsonb, body bytea)
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    d acemq.dead_letter;
    c acemq.consumer;
BEGIN
    PERFORM acemq._require('id', id);
    SELECT r.* INTO d FROM acemq.dead_letter r WHERE r.id = $2 AND r.kind <> 'retried';
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('dead letter %s does not exist', id),
            HINT = 'Pass an id from the view acemq.dead_letters or acemq.held_messages.';
    END IF;
    PERFORM acemq._dead_letter_check_access(caller, d);
    c := acemq._dead_letter_destination(caller, d);
    IF acemq._is_undo(d, payload, body) THEN
        RETURN NULL;
    ELSIF body IS NULL THEN
        body := convert_to(payload::text, 'UTF8');
    ELSE
        payload := (acemq._parse_payload(acemq._without_bom(body))).payload;
    END IF;
    RETURN acemq._new_body_breach(c, d, payload, body);
END $$;
COMMENT ON FUNCTION acemq._check_row IS 'internal: the checks of _corrected_row(), without its changes';

CREATE OR REPLACE FUNCTION acemq._dead_letter_check(caller acemq._caller, id bigint, payload jsonb)
    RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require('payload', payload);
    RETURN acemq._check_row(caller, id, payload, NULL);
END $$;
COMMENT ON FUNCTION acemq._dead_letter_check IS 'internal: dead_letter_check() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_check(id bigint, payload jsonb) RETURNS text
    LANGUAGE sql RETURN acemq._dead_letter_check(current_user::acemq._caller, id, payload);
COMMENT ON FUNCTION acemq.dead_letter_check IS
    'validates a corrected payload as dead_letter_retry() would, and changes nothing. Returns how it '
    'violates its schema, or null if it is valid';

CREATE OR REPLACE FUNCTION acemq._dead_letter_check_text(caller acemq._caller, id bigint, payload text)
    RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN acemq._check_row(caller, id, NULL, acemq._json_body(payload COLLATE "default"));
END $$;
COMMENT ON FUNCTION acemq._dead_letter_check_text IS
    'internal: dead_letter_check_text() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_check_text(id bigint, payload text) RETURNS text
    LANGUAGE sql RETURN acemq._dead_letter_check_text(current_user::acemq._caller, id, payload);
COMMENT ON FUNCTION acemq.dead_letter_check_text IS
    'validates a corrected text as dead_letter_correct() would, and changes nothing. Returns how it '
    'violates its schema, or null if it is valid';
