-- Checking payloads against their JSON schema.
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
DECLARE
    name constant text := format('version %s of subject "%s"', entry.schema_version, entry.subject);
    root jsonb;
    compiled jsonpath;
    unchecked text;
    hint text;
BEGIN
    IF NOT acemq._is_json_schema(entry.format) OR current_setting('transaction_read_only')::boolean THEN
        RETURN;
    ELSIF EXISTS (SELECT FROM acemq.schema_validator WHERE (subject, version, fingerprint)
                  = (entry.subject, entry.schema_version, entry.fingerprint)) THEN
        RETURN;
    END IF;
    BEGIN
        root := acemq._json_compile(acemq._json_parts(entry.definition)) -> '#';
        compiled := acemq._json_path(root ->> 'test');
    EXCEPTION WHEN SQLSTATE 'AQ009' OR program_limit_exceeded OR feature_not_supported THEN
        GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT;
        IF must_compile AND SQLSTATE <> '0A000' THEN
            PERFORM acemq._refuse(SQLSTATE, 'definition', CASE SQLSTATE
                WHEN 'AQ009' THEN 'is not a valid JSON Schema: ' ELSE 'is too complex: ' END || SQLERRM,
                concat(hint, '  acemq.schema_register() would store it unchecked.'));
        END IF;
        RAISE WARNING 'payloads of % are not checked: %', name, SQLERRM
            USING HINT = concat(hint, '  Register the result as a new version.');
    END;
    SELECT string_agg(DISTINCT k, ', ') INTO unchecked FROM unnest((root ->> 'unchecked')::text[]) k;
    IF unchecked IS NOT NULL THEN
        RAISE NOTICE 'these keywords of % are not checked, or only in part: %', name, unchecked;
    END IF;

    PERFORM acemq._schema_announce(entry.subject);
    BEGIN
        INSERT INTO acemq.schema_validator
        VALUES (entry.subject, entry.schema_version, entry.fingerprint, compiled)
        ON CONFLICT (subject, version) DO UPDATE SET fingerprint = entry.fingerprint, path = compiled;
    EXCEPTION WHEN serialization_failure THEN
        -- Another transaction has stored it since our snapshot.
        IF must_compile THEN
            RAISE;
        END IF;
    END;
END $$;
COMMENT ON FUNCTION acemq._schema_enforce IS 'internal: has messages checked against a JSON schema';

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

-- The SQLSTATE, text and hint of the error, or an empty array.  Without `needs_validator`, a schema
-- that has not been registered again is compiled for this one payload.
CREATE OR REPLACE FUNCTION acemq._schema_verdict(
    subject text, version integer, payload jsonb, is_received boolean, needs_validator boolean)
    RETURNS text[] LANGUAGE plpgsql
AS $$
#variable_conflict use_variable
DECLARE
    known record;
    breach text;
BEGIN
    -- The version itself, or else the latest.
    SELECT s.schema_version, s.definition, v.path, acemq._is_json_schema(s.format) AS is_json,
           v.subject IS NOT NULL AS has_validator, bool_or(v.subject IS NOT NULL) OVER () AS is_enforced
    INTO known
    FROM acemq.schema_versions(subject) s LEFT JOIN LATERAL (
        SELECT * FROM acemq.schema_validator v WHERE (v.subject, v.version, v.fingerprint)
                                                     = (s.subject, s.schema_version, s.fingerprint)
        LIMIT 1) v ON true
    ORDER BY s.schema_version = version DESC, s.schema_version DESC, s.id DESC LIMIT 1;
    IF needs_validator AND known.is_enforced IS NOT TRUE THEN
        RETURN ARRAY[]::text[];
    ELSIF known.schema_version IS DISTINCT FROM version AND (is_received
          AND known.schema_version < version AND acemq._schema_level(subject) LIKE 'f%') IS NOT TRUE
          OR NOT needs_validator AND NOT known.is_json THEN
        RETURN ARRAY['AQ001', format('subject "%s" has no JSON schema of version %s', subject, version),
                     'Register that version with acemq.schema_register_as(), or send another one.'];
    ELSIF coalesce(jsonb_path_exists(payload, known.path),
                   needs_validator OR known.has_validator) THEN
        RETURN ARRAY[]::text[];
    END IF;
    BEGIN
        breach := acemq._json_breach(acemq._json_parts(known.definition), payload);
    EXCEPTION WHEN SQLSTATE 'AQ009' OR program_limit_exceeded OR feature_not_supported THEN
        breach := CASE WHEN known.has_validator THEN '$ breaks a keyword that could not be named' END;
    END;
    RETURN CASE WHEN breach IS NOT NULL THEN ARRAY['22023',
        format('the payload does not fit version %s of subject "%s": %s',
               known.schema_version, subject, breach),
        'Correct the payload, or register a new version and pass that as "version".'] ELSE '{}' END;
END $$;
COMMENT ON FUNCTION acemq._schema_verdict IS 'internal: why the registry refuses a payload';

-- validator.c has a faster way to accept a payload.  A received body that is not JSON has no schema.
CREATE OR REPLACE FUNCTION acemq._schema_refusal(
    subject text, version integer, body bytea, is_received boolean)
    RETURNS text[] LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    validator acemq.schema_validator;
    payload jsonb;
BEGIN
    SELECT * INTO validator FROM acemq.schema_validator v WHERE v.subject = $1 AND v.version = $2;
    IF NOT FOUND THEN
        IF NOT EXISTS (SELECT FROM acemq.schema_validator v WHERE v.subject = $1) THEN
            RETURN ARRAY[]::text[];
        END IF;
    END IF;
    payload := acemq._schema_payload(body);
    IF jsonb_path_exists(payload, validator.path) OR payload IS NULL AND is_received THEN
        RETURN ARRAY[]::text[];
    END IF;
    RETURN acemq._schema_verdict(subject, version, payload, is_received, true);
END $$;
COMMENT ON FUNCTION acemq._schema_refusal IS
    'internal: the SQLSTATE, text and hint of the error for a message that breaks its schema, if it does';

CREATE OR REPLACE FUNCTION acemq._schema_raise(refusal text[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF refusal <> '{}' THEN
        RAISE USING ERRCODE = refusal[1], MESSAGE = refusal[2], HINT = refusal[3];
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
                                  AND v.version = $3 AND jsonb_path_exists(payload, v.path));
END $$;
COMMENT ON FUNCTION acemq.schema_validate IS
    'raises an error unless a payload fits the JSON schema of its version, as a SQL consumer checks it';
