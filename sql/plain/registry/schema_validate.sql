-- Which added messages have a JSON schema.  As src/outbox/outbox_schema.c.

-- For messages that differ from `o` only in their bodies.  The default type of the ladder says nothing
-- about the payload.
CREATE OR REPLACE FUNCTION acemq._schema_admit(o acemq.outbox, bodies bytea[], OUT oldest_reader integer)
    LANGUAGE plpgsql
AS $$
DECLARE
    validator acemq._validator;
    body bytea;
BEGIN
    -- Unlike _validators(), this looks up the details of only one version.
    SELECT * INTO validator FROM (
        SELECT * FROM acemq.schema_validator WHERE subject = coalesce(
            CASE WHEN o.ladder_due_at IS NULL OR o.type <> 'ScheduledMessage' THEN o.type END,
            nullif(o.routing_key, ''), 'message')
        ORDER BY version <> o.version LIMIT 1) chosen
    LEFT JOIN acemq.validator_detail USING (subject, version);
    IF NOT FOUND THEN
        RETURN;
    ELSIF o.properties IS NOT NULL OR jsonb_exists(o.headers, 'acemq-is-reply')
          OR o.content_type <> 'application/json'
             AND o.content_type COLLATE "C" !~* '^[ ,;=":]*[^ ,;=":]*[/+]json([ ,;=":]|$)' THEN
        RETURN;
    END IF;

    FOREACH body IN ARRAY bodies LOOP
        IF validator.version <> o.version
           OR NOT acemq._validator_accepts(validator, acemq._schema_payload(body)) THEN
            PERFORM acemq._schema_raise(
                acemq._sent_refusal(validator.subject COLLATE "default", o.version, body));
        END IF;
    END LOOP;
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
