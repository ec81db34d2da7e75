-- acemq-relay has only the messages of the subjects that it knows checked.  A new version of a
-- consumer's row hands its calls back until the program has read the subjects again.
CREATE OR REPLACE FUNCTION acemq._schema_announce(subject text) RETURNS void LANGUAGE sql AS $$
    UPDATE acemq.consumer SET paused = paused
    WHERE NOT EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = $1)
$$;
COMMENT ON FUNCTION acemq._schema_announce IS 'internal: tells the consumers of a new subject';

-- The path is read only once for all bodies.
CREATE OR REPLACE FUNCTION acemq._schema_require_each(subject text, version integer, bodies bytea[])
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    path jsonpath;
BEGIN
    IF EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = $1) THEN
        SELECT v.path INTO path FROM acemq.schema_validator v WHERE v.subject = $1 AND v.version = $2;
        PERFORM acemq._schema_raise(acemq._schema_refusal(subject, version, body, false))
        FROM unnest(bodies) body WHERE jsonb_path_exists(acemq._schema_payload(body), path) IS NOT TRUE;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._schema_require_each IS 'internal: refuses the first body that breaks its schema';
