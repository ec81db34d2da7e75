-- acemq-relay has only the messages of the subjects that it knows checked.  A new version of a
-- consumer's row hands its calls back until the program has read the subjects again.
CREATE OR REPLACE FUNCTION acemq._schema_announce(subject text) RETURNS void LANGUAGE sql AS $$
    UPDATE acemq.consumer SET paused = paused
    WHERE NOT EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = $1)
$$;
COMMENT ON FUNCTION acemq._schema_announce IS 'internal: tells the consumers of a new subject';

-- As check_schema() in src/outbox/outbox_insert.c, for messages that differ from `o` in their bodies.
CREATE OR REPLACE FUNCTION acemq._schema_require_each(subject text, o acemq.outbox, bodies bytea[])
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    validator acemq.schema_validator;
BEGIN
    IF EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = $1)
       AND o.properties IS NULL AND jsonb_exists(o.headers, 'acemq-is-reply') IS NOT TRUE
       AND o.content_type COLLATE "C" ~* '^[ ,;=":]*[^ ,;=":]*[/+]json([ ,;=":]|$)' THEN
        SELECT * INTO validator FROM acemq.schema_validator v
        WHERE v.subject = $1 AND v.version = o.version;
        PERFORM acemq._schema_raise(acemq._schema_refusal(subject, o.version, body, false))
        FROM unnest(bodies) body WHERE NOT acemq._validator_accepts(validator, acemq._schema_payload(body));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._schema_require_each IS 'internal: refuses the first body that breaks its schema';
