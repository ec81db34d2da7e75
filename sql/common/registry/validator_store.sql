-- Compiling a JSON schema of the registry into a row of acemq.schema_validator.

-- The validator of a definition that cannot be compiled accepts every payload.
CREATE OR REPLACE FUNCTION acemq._validator_of(entry acemq.schema_registry)
    RETURNS acemq.schema_validator LANGUAGE plpgsql
AS $$
DECLARE
    validator acemq.schema_validator;
BEGIN
    validator.subject := entry.subject;
    validator.version := entry.schema_version;
    validator.fingerprint := entry.fingerprint;
    BEGIN
        validator.path := acemq._json_path(
            acemq._json_compile(acemq._json_parts(entry.definition)) #>> '{#, test}');
    EXCEPTION WHEN SQLSTATE 'AQ009' OR program_limit_exceeded OR feature_not_supported THEN
        NULL;
    END;
    RETURN validator;
END $$;
COMMENT ON FUNCTION acemq._validator_of IS 'internal: compiles a JSON schema, and stores nothing';

CREATE OR REPLACE FUNCTION acemq._validator_is_current(entry acemq.schema_registry) RETURNS boolean
    LANGUAGE plpgsql
AS $$
BEGIN
    RETURN EXISTS (SELECT FROM acemq.schema_validator WHERE (subject, version, fingerprint)
                   = (entry.subject, entry.schema_version, entry.fingerprint));
END $$;
COMMENT ON FUNCTION acemq._validator_is_current IS
    'internal: whether _validator_store() has nothing to do for a JSON schema';

-- With `must_compile`, a definition that cannot be checked is an error, and otherwise a warning.
CREATE OR REPLACE FUNCTION acemq._validator_store(entry acemq.schema_registry, must_compile boolean)
    RETURNS void LANGUAGE plpgsql
AS $$
DECLARE
    name constant text := format('version %s of subject "%s"', entry.schema_version, entry.subject);
    root jsonb;
    compiled jsonpath;
    unchecked text;
    hint text;
BEGIN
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
COMMENT ON FUNCTION acemq._validator_store IS 'internal: compiles a JSON schema, and stores the result';
