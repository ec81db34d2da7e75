-- The validators that 2.0.0 has compiled.  They are not converted, because a whole check could refuse
-- what a running sender sends.  The doctor lists them.

-- Such a validator has only a path, and takes whatever that accepts.  It must not refuse a payload that
-- 2.0.0 could not read, and so did not check.  For the rest the schema is compiled, to name the breach.
CREATE OR REPLACE FUNCTION acemq._validator_old_breach(validator acemq._validator, payload jsonb)
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    entry acemq.schema_registry;
    fresh acemq._validator;
BEGIN
    IF jsonb_path_exists(payload, validator.path) IS NOT FALSE THEN
        RETURN NULL;
    ELSIF acemq._json_has_stand_in(payload) THEN
        RETURN NULL;
    END IF;
    SELECT * INTO entry FROM acemq.schema_versions(validator.subject COLLATE "default") s
    WHERE s.fingerprint = validator.fingerprint;
    IF FOUND THEN
        fresh := acemq._validator_of(entry);
    END IF;
    RETURN CASE WHEN fresh.path IS NULL THEN '$ breaks a keyword that could not be named'
                ELSE acemq._validator_breach(fresh, payload) END;
END $$;
COMMENT ON FUNCTION acemq._validator_old_breach IS
    'internal: _validator_breach() for a validator that 2.0.0 has compiled';

-- A validator whose definition the registry has lost refuses nothing, and cannot be registered again.
-- CASE and OFFSET keep the planner from joining the whole registry.
CREATE OR REPLACE FUNCTION acemq._check_schemas() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY
    SELECT 'JSON schemas', old.count = 0,
           acemq._findings_text(old.count, 'checked only as far as 2.0.0 could', old.example),
           'Register each version again with acemq.schema_register_as().  Its payloads are then '
           'checked whole, so see the changelog of 2.1.0 for the order of the deploys.'
    FROM acemq._find($query$
        SELECT string_agg(format('version %s of "%s"', version, subject), ', ')
               OVER (ORDER BY subject, version ROWS BETWEEN CURRENT ROW AND 19 FOLLOWING)
        FROM acemq.schema_validator v LEFT JOIN acemq.validator_detail USING (subject, version)
        WHERE CASE WHEN nodes IS NULL THEN EXISTS (
            SELECT FROM acemq.schema_registry s
            WHERE s.fingerprint = v.fingerprint AND s.subject = v.subject OFFSET 0) END
        $query$, VARIADIC ARRAY['schema_validator', 'validator_detail', 'schema_registry']) old;
END $$;
COMMENT ON FUNCTION acemq._check_schemas IS 'internal: lists the validators that 2.0.0 has compiled';
