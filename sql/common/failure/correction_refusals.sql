-- The corrections that would do more than the person means.  They are refused for a row, and by resend().

-- Some publishers leave the content type out.  Others compress the frame, and only the type shows it.
CREATE OR REPLACE FUNCTION acemq._refuse_if_encrypted(content_type text, body bytea) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    IF acemq.key_id(body) IS NOT NULL
       OR starts_with(lower(content_type COLLATE "C"), 'application/vnd.acemq.encrypted')
          AND NOT acemq._is_json_document(body) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'an encrypted message cannot be corrected',
            DETAIL = 'The correction would be stored and sent as plaintext.',
            HINT = 'Encrypt the right payload, send it with a new id, and discard this message.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._refuse_if_encrypted IS 'internal: refuses the correction of an encrypted body';

-- A handler finds no field in a string, and may take effect with nulls.  If the old body cannot be
-- read, the string itself shows whether it has been encoded twice.
CREATE OR REPLACE FUNCTION acemq._refuse_if_string(old_payload jsonb, old_body bytea, payload jsonb)
    RETURNS void LANGUAGE plpgsql
AS $$
BEGIN
    IF jsonb_typeof(payload) IS DISTINCT FROM 'string' THEN
        RETURN;
    ELSIF coalesce(jsonb_typeof(old_payload) IN ('object', 'array'),
                   acemq._is_json_document(old_body)
                   OR acemq._is_json_document(convert_to(payload #>> '{}', 'UTF8'))) THEN
        PERFORM acemq._refuse('22023', 'payload', 'is a JSON string, but would replace an object or array',
                              'Your driver may have encoded it twice.  Pass it as text, and write '
                              '$1::text::jsonb where the function takes jsonb.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._refuse_if_string IS 'internal: refuses a string in place of an object or array';

-- The key of a discarded message has not taken effect, so a correction may use it.
CREATE OR REPLACE FUNCTION acemq._refuse_if_duplicate(c acemq.consumer, m acemq.message, payload jsonb)
    RETURNS void LANGUAGE plpgsql
AS $$
DECLARE
    old_key constant text := acemq._selected_key(c.idempotency_key, m);
    new_key text;
BEGIN
    m.payload := payload;
    new_key := acemq._scoped_key(
        c.idempotency_scope, nullif(acemq._selected_key(c.idempotency_key, m), old_key));
    IF new_key IS NULL THEN
        RETURN;
    ELSIF (SELECT v.verdict = 'duplicate'
           FROM acemq._key_verdicts(ARRAY[new_key], '{NULL}', clock_timestamp()) v) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('the idempotency key "%s" of the corrected payload is already confirmed', new_key),
            DETAIL = format('Consumer "%s" would drop the message as a duplicate.', c.name),
            HINT = 'Give it a key of its own, or discard it if it is a duplicate.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._refuse_if_duplicate IS
    'internal: refuses a payload that gives a message the idempotency key of one that has taken effect';

-- A row that waits has only its claim check.  The beginning of the stored body is enough for key_id().
CREATE OR REPLACE FUNCTION acemq._start_of_claimed(claim text) RETURNS bytea LANGUAGE plpgsql AS $$
BEGIN
    RETURN r.start FROM acemq._on_outbox($q$
        SELECT substr(payload::bytea, 1, 300) FROM acemq.claim_check WHERE key = $1 #>> '{}'
        $q$, to_jsonb(claim)) AS r (start bytea);
END $$;
COMMENT ON FUNCTION acemq._start_of_claimed IS 'internal: the first bytes of a claim check''s payload, or null';

-- `c` is the consumer that would get the row.  An earlier release may have corrected an encrypted
-- body, so the first one counts for that.
CREATE OR REPLACE FUNCTION acemq._refuse_harm_to_row(c acemq.consumer, d acemq.dead_letter, payload jsonb)
    RETURNS void LANGUAGE plpgsql
AS $$
DECLARE
    published bytea := acemq._published_body(d);
BEGIN
    IF d.claim IS NOT NULL AND d.claimed_body IS NULL THEN
        published := coalesce(acemq._start_of_claimed(d.claim), published);
    END IF;
    PERFORM acemq._refuse_if_encrypted(
        acemq._amqp_content_type(coalesce(d.first_properties, d.properties)), published);
    PERFORM acemq._refuse_if_string(
        d.payload, CASE WHEN d.first_body IS NULL THEN published ELSE d.body END, payload);
    IF strpos(c.idempotency_key, 'payload:') > 0 THEN
        PERFORM acemq._refuse_if_duplicate(c, acemq._row_message(d), payload);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._refuse_harm_to_row IS 'internal: raises an error if a row must not get this payload';
