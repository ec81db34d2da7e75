-- Compiling a JSON schema of the registry into a validator, and storing that.
--
-- An upgrade leaves the stored validators as they are, so that they keep their verdicts.  Registering a
-- version again compiles it anew, unless "$release" in its first node names this release.  That is no
-- column, because adding one would wait for all senders, and stop them.

CREATE OR REPLACE FUNCTION acemq._validator_release() RETURNS text LANGUAGE sql
AS $$ SELECT split_part(split_part(acemq.version(), 'SQL ', 2), ' ', 1) $$;
COMMENT ON FUNCTION acemq._validator_release IS 'internal: the release of the functions that compile';

-- The planner inlines this.
CREATE OR REPLACE FUNCTION acemq._validators() RETURNS SETOF acemq._validator LANGUAGE sql STABLE
AS $$
    SELECT * FROM acemq.schema_validator LEFT JOIN acemq.validator_detail USING (subject, version)
$$;
COMMENT ON FUNCTION acemq._validators IS 'internal: the stored validators';

CREATE OR REPLACE FUNCTION acemq._validator_compile(entry acemq.schema_registry)
    RETURNS acemq._validator LANGUAGE plpgsql
AS $$
DECLARE
    validator acemq._validator := acemq._validator_empty(entry);
BEGIN
    validator.nodes := acemq._json_nodes(acemq._json_parts(entry.definition COLLATE "default"));
    SELECT * INTO validator.path, validator.paths, validator.measured_above
    FROM acemq._json_compile(validator.nodes);
    RETURN validator;
END $$;
COMMENT ON FUNCTION acemq._validator_compile IS
    'internal: compiles a JSON schema, or raises the errors of _json_parts()';

CREATE OR REPLACE FUNCTION acemq._validator_empty(entry acemq.schema_registry)
    RETURNS acemq._validator LANGUAGE plpgsql
AS $$
DECLARE
    validator acemq._validator;
BEGIN
    validator.subject := entry.subject;
    validator.version := entry.schema_version;
    validator.fingerprint := entry.fingerprint;
    validator.nodes := jsonb '[]';
    RETURN validator;
END $$;
COMMENT ON FUNCTION acemq._validator_empty IS 'internal: a validator that lets all payloads pass';

CREATE OR REPLACE FUNCTION acemq._validator_of(entry acemq.schema_registry)
    RETURNS acemq._validator LANGUAGE plpgsql
AS $$
BEGIN
    RETURN acemq._validator_compile(entry);
EXCEPTION WHEN SQLSTATE 'AQ009' OR program_limit_exceeded OR feature_not_supported THEN
    RETURN acemq._validator_empty(entry);
END $$;
COMMENT ON FUNCTION acemq._validator_of IS 'internal: the validator for a JSON schema that has none stored';

CREATE OR REPLACE FUNCTION acemq._validator_is_current(entry acemq.schema_registry) RETURNS boolean
    LANGUAGE plpgsql
AS $$
DECLARE
    release constant text := acemq._validator_release();
BEGIN
    RETURN EXISTS (SELECT FROM acemq._validators()
                   WHERE (subject, version, fingerprint) = (entry.subject, entry.schema_version, entry.fingerprint)
                     AND nodes #>> '{0, $release}' = release);
END $$;
COMMENT ON FUNCTION acemq._validator_is_current IS
    'internal: whether _validator_store() has nothing to do for a JSON schema';

-- With `must_compile`, a definition that cannot be checked whole is an error.
CREATE OR REPLACE FUNCTION acemq._validator_store(entry acemq.schema_registry, must_compile boolean)
    RETURNS void LANGUAGE plpgsql
AS $$
DECLARE
    name constant text := format('version %s of subject "%s"', entry.schema_version, entry.subject);
    fresh acemq._validator := acemq._validator_empty(entry);
    unknown jsonb;
    problem acemq._refusal;
    cure text;
BEGIN
    BEGIN
        fresh := acemq._validator_compile(entry);
        unknown := acemq._json_first_unknown(fresh.nodes);
        problem := ROW('0A000', unknown ->> 'problem', unknown ->> 'hint', NULL)::acemq._refusal;
    EXCEPTION WHEN SQLSTATE 'AQ009' OR program_limit_exceeded OR feature_not_supported THEN
        GET STACKED DIAGNOSTICS problem.sqlstate = RETURNED_SQLSTATE, problem.message = MESSAGE_TEXT,
                                problem.hint = PG_EXCEPTION_HINT;
    END;
    cure := concat(problem.hint, '  Register the result as a new version.  A new database takes '
                                 'this one only from acemq.schema_import().');

    IF problem.message IS NOT NULL AND must_compile THEN
        PERFORM acemq._refuse(problem.sqlstate, 'definition',
            CASE problem.sqlstate WHEN 'AQ009' THEN 'is not a valid JSON Schema: '
                                  WHEN '0A000' THEN 'cannot be checked whole: '
                                  ELSE 'is too complex: ' END || problem.message,
            concat(problem.hint, '  If other databases have this version already, store it with '
                                 'acemq.schema_import(), which checks what it can.'));
    ELSIF fresh.path IS NULL THEN
        -- What an earlier release could compile stays in force.
        SELECT path, nodes, paths, measured_above
        INTO fresh.path, fresh.nodes, fresh.paths, fresh.measured_above FROM acemq._validators()
        WHERE (subject, version, fingerprint) = (entry.subject, entry.schema_version, entry.fingerprint);
    END IF;
    fresh.nodes := jsonb_set(coalesce(fresh.nodes, '[]'), '{0}', coalesce(fresh.nodes -> 0, '{}')
                             || jsonb_build_object('$release', acemq._validator_release()));
    IF fresh.path IS NULL THEN
        RAISE WARNING 'payloads of % are not checked: %', name, problem.message USING HINT = cure;
    ELSIF problem.message IS NOT NULL THEN
        RAISE NOTICE 'payloads of % are checked only in part: %', name, problem.message USING HINT = cure;
    END IF;

    BEGIN
        INSERT INTO acemq.schema_validator (subject, version, fingerprint, path)
        VALUES (fresh.subject, fresh.version, fresh.fingerprint, fresh.path)
        ON CONFLICT (subject, version) DO UPDATE
        SET fingerprint = excluded.fingerprint, path = excluded.path;

        INSERT INTO acemq.validator_detail (subject, version, nodes, paths, measured_above)
        VALUES (fresh.subject, fresh.version, fresh.nodes, fresh.paths, fresh.measured_above)
        ON CONFLICT (subject, version) DO UPDATE
        SET nodes = excluded.nodes, paths = excluded.paths, measured_above = excluded.measured_above;
    EXCEPTION WHEN serialization_failure THEN
        -- Another transaction has stored it since our snapshot.
        IF must_compile THEN
            RAISE;
        END IF;
    END;
END $$;
COMMENT ON FUNCTION acemq._validator_store IS 'internal: compiles a JSON schema, and stores the result';
