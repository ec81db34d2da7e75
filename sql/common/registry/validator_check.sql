-- Checking a payload against one validator.  schema_validate.sql chooses the validator.

CREATE OR REPLACE FUNCTION acemq._json_can_be_walked(nodes jsonb) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT nodes #> '{0, $checks}' IS NOT NULL $$;
COMMENT ON FUNCTION acemq._json_can_be_walked IS
    'internal: false if a validator has only a path, or if its schema could not be compiled';

CREATE OR REPLACE FUNCTION acemq._validator_breach(validator acemq._validator, payload jsonb)
    RETURNS text LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
DECLARE
    -- The empty path makes a copy that is not compressed or stored elsewhere.
    nodes constant jsonb := validator.nodes #> '{}';
BEGIN
    IF NOT acemq._json_can_be_walked(nodes) THEN
        RETURN acemq._validator_old_breach(validator, payload);
    ELSIF payload IS NULL THEN
        RETURN 'it is not JSON, or too large or deep to parse';
    END IF;
    RETURN acemq._json_walk(nodes, validator.paths, validator.measured_above,
                            ROW(0, payload #> '{}', '$', 'false'));
EXCEPTION WHEN program_limit_exceeded THEN
    RETURN 'it is nested too deeply to be checked';
END $$;
COMMENT ON FUNCTION acemq._validator_breach IS
    'internal: where a payload breaks a validator; null if it fits';

-- As validator_path_accepts() in src/registry/validator_path.c.  The planner inlines it.
CREATE OR REPLACE FUNCTION acemq._validator_proves(validator acemq._validator, payload jsonb)
    RETURNS boolean LANGUAGE sql STABLE
AS $$
    SELECT pg_column_compression(payload) IS NULL
           AND acemq._json_passes(validator.path, validator.measured_above, payload, false) IS TRUE
$$;
COMMENT ON FUNCTION acemq._validator_proves IS 'internal: whether the path proves that a payload fits';

CREATE OR REPLACE FUNCTION acemq._validator_accepts(validator acemq._validator, payload jsonb)
    RETURNS boolean LANGUAGE plpgsql
AS $$
BEGIN
    RETURN acemq._validator_proves(validator, payload)
           OR validator.path IS NOT NULL AND acemq._validator_breach(validator, payload) IS NULL;
END $$;
COMMENT ON FUNCTION acemq._validator_accepts IS 'internal: whether a payload fits a validator that has a path';

-- A null payload stands for a body that _schema_payload() could not read.
CREATE OR REPLACE FUNCTION acemq._validator_refusal(validator acemq._validator, payload jsonb)
    RETURNS acemq._refusal LANGUAGE plpgsql
AS $$
DECLARE
    breach constant text := CASE WHEN NOT acemq._validator_proves(validator, payload)
                                 THEN acemq._validator_breach(validator, payload) END;
BEGIN
    RETURN CASE WHEN breach IS NOT NULL THEN ROW(
        '22023',
        format('the payload does not fit version %s of subject "%s": %s',
               validator.version, validator.subject, breach),
        'Correct the payload.  If a serializer wrote it, a generated schema may be wrong: register a '
        'new version, and pass that as "version".', NULL)::acemq._refusal END;
END $$;
COMMENT ON FUNCTION acemq._validator_refusal IS
    'internal: the error for a payload that breaks a validator; null if it fits';
