-- Correcting the payload of a dead letter or a held message.
--
-- A correction must pass the check that its consumer would make.  A type may have no schema, so the
-- first body is kept too: see first_body.sql.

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
    m.version := coalesce(d.payload_version, greatest(1, substring(
        acemq._amqp_header_text(d.properties, 'x-acemq-version') FROM '^[0-9]{1,9}$')::integer));
    m.exchange := coalesce(nullif(encode(d.exchange, 'escape'), ''),
                           acemq._amqp_header_text(d.properties, 'x-acemq-original-exchange'));
    m.routing_key := coalesce(d.first_routing_key,
                              acemq._amqp_header_text(d.properties, 'x-acemq-original-routing-key'),
                              encode(d.routing_key, 'escape'));
    m.causation_id := acemq._amqp_header_text(d.properties, 'x-acemq-causation');
    m.reply_to := d.headers ->> 'acemq-reply-to';
    m.properties := jsonb_build_object(
        'route_position', acemq._amqp_header_text(d.properties, 'x-acemq-route-position'));
END $$;
COMMENT ON FUNCTION acemq._row_message IS 'internal: a row of acemq.dead_letter as a message';

CREATE OR REPLACE FUNCTION acemq._correction_refusal(c acemq.consumer, m acemq.message, payload jsonb)
    RETURNS acemq._refusal LANGUAGE plpgsql STABLE
AS $$
BEGIN
    m.content_type := 'application/json';
    RETURN acemq._received_refusal(
        c.deploy COLLATE "default", m.type, m.version, convert_to(payload::text, 'UTF8'),
        acemq._schema_envelope(m, c.name, c.mode = 'saga'));
END $$;
COMMENT ON FUNCTION acemq._correction_refusal IS
    'internal: why a consumer would refuse a message with another payload; null if it would not';

CREATE OR REPLACE FUNCTION acemq._refuse_correction(breach text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF breach IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = breach, DETAIL = 'The message is unchanged.',
            HINT = 'Argument "payload" replaces the whole payload.  To change some of its fields, '
                   'pass payload || ''{"name": value}''.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._refuse_correction IS 'internal: raises the error for a breach, if there is one';

-- jsonb takes 1.0 and 1 for equal, but a handler may not.
CREATE OR REPLACE FUNCTION acemq._is_first_payload(d acemq.dead_letter, payload jsonb) RETURNS boolean
    LANGUAGE sql IMMUTABLE RETURN (payload::text = (d).first_payload::text) IS TRUE;
COMMENT ON FUNCTION acemq._is_first_payload IS 'internal: whether a correction only undoes the earlier ones';

CREATE OR REPLACE FUNCTION acemq._row_breach(caller name, d acemq.dead_letter, payload jsonb)
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    c constant acemq.consumer := acemq._dead_letter_destination(caller, d);
BEGIN
    IF acemq._is_first_payload(d, payload) THEN
        RETURN NULL;
    ELSIF octet_length(convert_to(payload::text, 'UTF8')) > acemq._max_body_size() THEN
        PERFORM acemq._refuse('54000', 'payload', 'is too large',
                              'Pass a smaller payload, or raise acemq.max_body_size.');
    ELSIF NOT EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = d.type COLLATE "C") THEN
        RETURN NULL;  -- This spares reading its headers.
    END IF;
    RETURN (acemq._correction_refusal(c, acemq._row_message(d), payload)).message;
END $$;
COMMENT ON FUNCTION acemq._row_breach IS 'internal: why a row must not get this payload; null if it may';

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
CREATE OR REPLACE FUNCTION acemq._dead_letter_corrected(caller name, d acemq.dead_letter, payload jsonb)
    RETURNS acemq.dead_letter LANGUAGE plpgsql
AS $$
BEGIN
    PERFORM acemq._refuse_correction(acemq._row_breach(caller, d, payload));
    IF acemq._is_first_payload(d, payload) THEN
        RETURN acemq._restored_row(caller, d);
    ELSIF d.first_body IS NULL THEN
        d.first_properties := d.properties;
        d.first_body := d.body;
        d.first_payload := d.payload;
    END IF;
    d := acemq._with_payload(d, payload);
    d.body := convert_to(payload::text, 'UTF8');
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
        caller, session_user, coalesce(to_json(left(d.message_id, 255)), 'null'), d.consumer;
    RETURN d;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_corrected IS
    'internal: a row with another payload, which this checks and records';

CREATE OR REPLACE FUNCTION acemq._dead_letter_check(caller acemq._caller, id bigint, payload jsonb)
    RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    d acemq.dead_letter;
BEGIN
    PERFORM acemq._require('id', id), acemq._require('payload', payload);
    SELECT r.* INTO d FROM acemq.dead_letter r WHERE r.id = $2 AND r.kind <> 'retried';
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('dead letter %s does not exist', id),
            HINT = 'Pass an id from the view acemq.dead_letters or acemq.held_messages.';
    END IF;
    PERFORM acemq._dead_letter_check_access(caller, d);
    RETURN acemq._row_breach(caller, d, payload);
END $$;
COMMENT ON FUNCTION acemq._dead_letter_check IS 'internal: dead_letter_check() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_check(id bigint, payload jsonb) RETURNS text
    LANGUAGE sql RETURN acemq._dead_letter_check(current_user::acemq._caller, id, payload);
COMMENT ON FUNCTION acemq.dead_letter_check IS
    'checks a corrected payload as dead_letter_retry() would, and changes nothing. Returns where it breaks its schema, or null';
