-- What the doctor reports about JSON schemas.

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
