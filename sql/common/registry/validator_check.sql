-- Checking a payload against one validator.  schema_validate.sql chooses the validator.

-- jsonb cannot hold U+0000, so another control character stands in for it.
CREATE OR REPLACE FUNCTION acemq._schema_payload(body bytea) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    payload text;
BEGIN
    payload := convert_from(
        CASE WHEN substr(body, 1, 3) = decode('efbbbf', 'hex') THEN substr(body, 4) ELSE body END, 'UTF8');
    RETURN CASE WHEN strpos(payload, E'\\u0000') = 0 THEN payload
                ELSE replace(replace(payload, E'\\\\', E'\\u005c'), E'\\u0000', E'\\u0001') END::jsonb;
EXCEPTION WHEN data_exception OR program_limit_exceeded OR out_of_memory OR feature_not_supported
               OR internal_error THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._schema_payload IS 'internal: a body as jsonb, or null if jsonb cannot hold it';

-- A quick proof, which the planner inlines.  If it fails, _validator_refusal() decides.
CREATE OR REPLACE FUNCTION acemq._validator_accepts(validator acemq.schema_validator, payload jsonb)
    RETURNS boolean LANGUAGE sql
AS $$ SELECT jsonb_path_exists(payload, validator.path) IS TRUE $$;
COMMENT ON FUNCTION acemq._validator_accepts IS
    'internal: true if a payload is quickly seen to fit a validator';

-- A null payload stands for a body that _schema_payload() could not read.
CREATE OR REPLACE FUNCTION acemq._validator_refusal(validator acemq.schema_validator, payload jsonb)
    RETURNS acemq._refusal LANGUAGE plpgsql
AS $$
DECLARE
    breach text;
BEGIN
    IF jsonb_path_exists(payload, validator.path) IS NOT FALSE THEN
        RETURN NULL;
    END IF;
    SELECT acemq._json_breach(acemq._json_parts(s.definition), payload) INTO breach
    FROM acemq.schema_versions(validator.subject COLLATE "default") s
    WHERE s.fingerprint = validator.fingerprint LIMIT 1;
    RETURN ROW('22023', format('the payload does not fit version %s of subject "%s": %s',
                               validator.version, validator.subject, breach),
               'Correct the payload, or register a new version and pass that as "version".'
              )::acemq._refusal;
END $$;
COMMENT ON FUNCTION acemq._validator_refusal IS
    'internal: the error for a payload that breaks a validator; null if it fits';
