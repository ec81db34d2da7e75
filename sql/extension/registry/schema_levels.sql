-- What sql/common/registry/schema_levels.sql needs from the extension.  The table of levels may have been
-- transferred, so these reach it as its owner.

CREATE OR REPLACE FUNCTION acemq._schema_level(subject text) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_schema_level';
COMMENT ON FUNCTION acemq._schema_level IS 'internal: the compatibility level of a subject';

CREATE OR REPLACE FUNCTION acemq._schema_store_level(subject text, level text) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_schema_store_level';
COMMENT ON FUNCTION acemq._schema_store_level IS 'internal: stores a checked level';

-- Without `other`, it checks the definition itself.  `direction` is 1 for backward, 2 for forward, and
-- null for a schema that is invalid.  What `latest` already does to `other` is no problem.
CREATE OR REPLACE FUNCTION acemq._avro_problems(
    definition text, other text, latest text, backward boolean, forward boolean)
    RETURNS TABLE (direction integer, path text, problem text, hint text)
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_avro_problems';
COMMENT ON FUNCTION acemq._avro_problems IS 'internal: compares two Avro schemas';
