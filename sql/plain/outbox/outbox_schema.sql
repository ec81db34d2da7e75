-- Which added messages have a JSON schema.  As src/outbox/outbox_schema.c.

-- As src/outbox/outbox_json.c.  validator_payload.sql states the rule.
CREATE OR REPLACE FUNCTION acemq._json_to_check(body bytea, content_type text, headers jsonb)
    RETURNS bytea LANGUAGE plpgsql
AS $$
DECLARE
    is_labelled constant boolean := acemq._is_json_type(content_type);
    charset text;
    opening bytea;
    is_document boolean;
BEGIN
    -- Most content types spare this call.
    IF content_type COLLATE "C" ~* 'charset' AND content_type COLLATE "C" !~* '; *charset=utf-8$' THEN
        charset := acemq._label_charset(content_type);
    END IF;
    IF NOT (is_labelled OR acemq._is_generic_type(content_type)) OR starts_with(charset, 'utf-16') THEN
        RETURN NULL;
    ELSIF substr(body, 1, 3) = decode('ac0100', 'hex') THEN
        body := substr(body, 4);
    ELSIF acemq._framed_key(body) IS NOT NULL THEN
        SELECT payload INTO body FROM acemq.claim_check WHERE key = acemq._framed_key(body);
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    opening := substr(acemq._from_first_token(body), 1, 2);
    is_document := acemq._is_json_document(opening);

    IF is_labelled THEN
        IF NOT is_document AND jsonb_exists(headers, 'compression') THEN
            RETURN NULL;
        END IF;
    ELSIF is_document THEN
        -- In UTF-16, a zero byte follows the bracket.
        IF substr(opening, 2) = decode('00', 'hex') THEN
            RETURN NULL;
        END IF;
    ELSIF position(substr(opening, 1, 1) IN bytea '"-0123456789tfn') = 0 THEN
        RETURN NULL;
    END IF;

    -- The conversion refuses a zero byte.  No JSON has one, so such a body stays as it is.
    IF charset IS NOT NULL AND position(decode('00', 'hex') IN body) = 0 THEN
        body := convert(body, charset, 'UTF8');
    END IF;
    RETURN CASE WHEN is_labelled OR is_document OR acemq._schema_payload(body) IS NOT NULL THEN body END;
END $$;
COMMENT ON FUNCTION acemq._json_to_check IS
    'internal: the UTF-8 that must fit a schema; null if a body is not JSON, or left to the receiver';

-- For messages that differ from `o` only in their bodies.  The default type of the ladder says nothing
-- about the payload.
CREATE OR REPLACE FUNCTION acemq._schema_admit(o acemq.outbox, bodies bytea[], OUT oldest_reader integer)
    LANGUAGE plpgsql
AS $$
DECLARE
    validator acemq._validator;
    body bytea;
    is_checked boolean := false;
BEGIN
    -- Unlike _validators(), this looks up the details of only one version.
    SELECT * INTO validator FROM (
        SELECT * FROM acemq.schema_validator WHERE subject = coalesce(
            CASE WHEN o.ladder_due_at IS NULL OR o.type <> 'ScheduledMessage' THEN o.type END,
            nullif(o.routing_key, ''), 'message')
        ORDER BY version <> o.version LIMIT 1) chosen
    LEFT JOIN acemq.validator_detail USING (subject, version);
    -- Every reply goes to the default exchange.  Elsewhere, a handler has passed a reply's headers on.
    IF NOT FOUND OR o.properties IS NOT NULL
       OR o.exchange = '' AND jsonb_exists(o.headers, 'acemq-is-reply') THEN
        RETURN;
    END IF;

    FOREACH body IN ARRAY bodies LOOP
        -- The usual message spares the call.
        IF o.content_type <> 'application/json' OR substr(body, 1, 1) <> bytea '{' THEN
            body := acemq._json_to_check(body, o.content_type COLLATE "default", o.headers);
            CONTINUE WHEN body IS NULL;
        END IF;
        is_checked := true;
        IF validator.version <> o.version
           OR NOT acemq._validator_accepts(validator, acemq._schema_payload(body)) THEN
            PERFORM acemq._schema_raise(
                acemq._sent_refusal(validator.subject COLLATE "default", o.version, body));
        END IF;
    END LOOP;
    IF NOT is_checked AND NOT acemq._is_json_type(o.content_type) THEN
        RETURN;
    END IF;

    IF o.reply_to IS NOT NULL THEN
        PERFORM acemq._note_reply_queue(validator.subject COLLATE "default", o.reply_to);
    END IF;
    oldest_reader := CASE WHEN validator.version = o.version THEN validator.oldest_reader END;
END $$;
COMMENT ON FUNCTION acemq._schema_admit IS
    'internal: refuses the first body that breaks its schema, and returns the header acemq-oldest-reader';

CREATE OR REPLACE FUNCTION acemq._with_oldest_reader(headers jsonb, oldest_reader integer) RETURNS jsonb
    LANGUAGE sql STABLE
AS $$
    SELECT CASE WHEN oldest_reader IS NULL THEN headers
                ELSE coalesce(headers, '{}') || jsonb_build_object('acemq-oldest-reader', oldest_reader) END
$$;
COMMENT ON FUNCTION acemq._with_oldest_reader IS 'internal: adds the result of _schema_admit() to headers';
