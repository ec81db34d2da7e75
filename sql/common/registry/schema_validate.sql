-- Choosing the JSON schema that a payload is checked against.
--
-- Registering compiles a schema into a row of acemq.schema_validator.  A payload that its path accepts
-- needs nothing else.  Before one is refused, the registry itself is asked, since a library may have
-- written or deleted rows there.

CREATE OR REPLACE FUNCTION acemq._is_json_schema(format text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT translate(lower(format COLLATE "C"), '-_ ', '') = 'jsonschema' $$;
COMMENT ON FUNCTION acemq._is_json_schema IS 'internal: whether a format is a spelling of json-schema';

-- Every call that registers or imports ends here, also for a known definition.  So one that was stored
-- without a validator gets it then.
CREATE OR REPLACE FUNCTION acemq._schema_enforce(entry acemq.schema_registry, must_compile boolean)
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    IF NOT acemq._is_json_schema(entry.format) OR current_setting('transaction_read_only')::boolean THEN
        RETURN;
    ELSIF NOT acemq._validator_is_current(entry) THEN
        PERFORM acemq._schema_announce(entry.subject);
        PERFORM acemq._validator_store(entry, must_compile);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._schema_enforce IS 'internal: has messages checked against a JSON schema';

CREATE OR REPLACE FUNCTION acemq._level_is_forward(level text) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT level IN ('forward', 'forward_transitive', 'full', 'full_transitive') $$;
COMMENT ON FUNCTION acemq._level_is_forward IS
    'internal: whether a level promises that a reader takes the data of the next version';

-- Without `needs_validator`, a schema that has not been registered again is compiled for this one payload.
CREATE OR REPLACE FUNCTION acemq._schema_verdict(
    subject text, version integer, payload jsonb, is_received boolean, needs_validator boolean)
    RETURNS acemq._refusal LANGUAGE plpgsql
AS $$
#variable_conflict use_variable
DECLARE
    known record;
BEGIN
    -- The version itself, or else the latest.
    SELECT s.id, s.schema_version, v.validator, acemq._is_json_schema(s.format) AS is_json,
           v.is_stored, bool_or(v.is_stored) OVER () AS is_enforced
    INTO known
    FROM acemq.schema_versions(subject) s LEFT JOIN LATERAL (
        SELECT v AS validator, true AS is_stored FROM acemq.schema_validator v
        WHERE (v.subject, v.version, v.fingerprint) = (s.subject, s.schema_version, s.fingerprint)
        LIMIT 1) v ON true
    ORDER BY s.schema_version = version DESC, s.schema_version DESC, s.id DESC LIMIT 1;
    IF needs_validator AND known.is_enforced IS NOT TRUE THEN
        RETURN NULL;
    ELSIF known.schema_version IS DISTINCT FROM version
          AND (is_received AND known.schema_version < version
               AND acemq._level_is_forward(acemq._schema_level(subject))) IS NOT TRUE
          OR NOT needs_validator AND NOT known.is_json THEN
        RETURN ROW('AQ001', format('subject "%s" has no JSON schema of version %s', subject, version),
                   'Register that version with acemq.schema_register_as(), or send another one.'
                  )::acemq._refusal;
    ELSIF known.is_stored THEN
        RETURN acemq._validator_refusal(known.validator, payload);
    ELSIF needs_validator THEN
        RETURN NULL;
    END IF;
    RETURN acemq._validator_refusal(acemq._validator_of(acemq.schema_by_id(known.id)), payload);
END $$;
COMMENT ON FUNCTION acemq._schema_verdict IS 'internal: why the registry refuses a payload, or null';

-- validator.c has a faster way to accept a payload.  A received body that is not JSON has no schema.
CREATE OR REPLACE FUNCTION acemq._schema_refusal(
    subject text, version integer, body bytea, is_received boolean)
    RETURNS acemq._refusal LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    validator acemq.schema_validator;
    payload jsonb;
BEGIN
    SELECT * INTO validator FROM acemq.schema_validator v WHERE v.subject = $1 AND v.version = $2;
    IF NOT FOUND THEN
        IF NOT EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = $1) THEN
            RETURN NULL;
        END IF;
    END IF;
    payload := acemq._schema_payload(body);
    IF acemq._validator_accepts(validator, payload) OR payload IS NULL AND is_received THEN
        RETURN NULL;
    END IF;
    RETURN acemq._schema_verdict(subject, version, payload, is_received, true);
END $$;
COMMENT ON FUNCTION acemq._schema_refusal IS
    'internal: the error for a message that breaks its schema; null if it does not';

CREATE OR REPLACE FUNCTION acemq._schema_raise(refusal acemq._refusal) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF refusal.message IS NOT NULL THEN
        RAISE USING ERRCODE = refusal.sqlstate, MESSAGE = refusal.message, HINT = refusal.hint;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._schema_raise IS 'internal: raises the error of _schema_refusal(), if it has one';

CREATE OR REPLACE FUNCTION acemq.schema_validate(subject text, payload jsonb, version integer DEFAULT 1)
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    version := coalesce(version, 1);
    PERFORM acemq._require('subject', subject), acemq._require('payload', payload),
            acemq._require_at_least('version', version, 1);
    PERFORM acemq._schema_raise(
        acemq._schema_verdict(subject COLLATE "default", version, payload, true, false))
    WHERE NOT EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = $1 COLLATE "C"
                                  AND v.version = $3 AND acemq._validator_accepts(v, payload));
END $$;
COMMENT ON FUNCTION acemq.schema_validate IS
    'raises an error unless a payload fits the JSON schema of its version, as a SQL consumer checks it';
