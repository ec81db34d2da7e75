-- What sql/common/registry/schema_levels.sql needs from the plain SQL install.

CREATE OR REPLACE FUNCTION acemq._schema_level(subject text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN coalesce((SELECT level FROM acemq.schema_compatibility c WHERE c.subject = $1), 'none');
END $$;
COMMENT ON FUNCTION acemq._schema_level IS 'internal: the compatibility level of a subject';

-- Writing the counter fails a registration whose snapshot lacks the level.
CREATE OR REPLACE FUNCTION acemq._schema_store_level(subject text, level text) RETURNS void
    LANGUAGE sql
AS $$
    UPDATE acemq.schema_registry_seq SET last_id = last_id WHERE only_row = 1;
    INSERT INTO acemq.schema_compatibility VALUES ($1, $2) ON CONFLICT (subject) DO UPDATE SET level = $2;
$$;
COMMENT ON FUNCTION acemq._schema_store_level IS 'internal: stores a checked level';

CREATE OR REPLACE FUNCTION acemq._avro_problems(
    definition text, other text, latest text, backward boolean, forward boolean)
    RETURNS TABLE (direction integer, path text, problem text, hint text) LANGUAGE plpgsql
AS $$
BEGIN
    RAISE feature_not_supported USING MESSAGE = 'checking an Avro schema needs the acemq extension',
        HINT = 'This database has the plain SQL install, which stores Avro only at the level none.';
END $$;
COMMENT ON FUNCTION acemq._avro_problems IS 'internal: raises 0A000';
