-- Avro and compatibility levels, on top of the schema registry.  See docs/avro.md.

-- A table of its own, because the AceMQ libraries share the registry's.
CREATE TABLE acemq.schema_compatibility (
    subject varchar(255) COLLATE "C" PRIMARY KEY,
    level   text NOT NULL CHECK (level IN ('none', 'backward', 'forward', 'full',
                                           'backward_transitive', 'forward_transitive', 'full_transitive'))
);
SELECT pg_catalog.pg_extension_config_dump('acemq.schema_compatibility', '');

COMMENT ON TABLE acemq.schema_compatibility IS 'compatibility levels; a subject without a row has the level none';
COMMENT ON COLUMN acemq.schema_compatibility.subject IS 'a subject of the registry, which need not have a version yet';
COMMENT ON COLUMN acemq.schema_compatibility.level IS 'what schema_register() requires of a new definition';

CREATE FUNCTION acemq._schema_registry_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_changed';
COMMENT ON FUNCTION acemq._schema_registry_changed() IS 'internal: invalidates the parsed schemas of all sessions';

-- For each row and ALWAYS, because logical replication fires no other trigger.  TRUNCATE invalidates by itself.
CREATE TRIGGER schema_registry_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.schema_registry
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.schema_registry ENABLE ALWAYS TRIGGER schema_registry_changed;

CREATE FUNCTION acemq.avro_encode(subject text, value jsonb, version integer DEFAULT NULL) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_encode';
COMMENT ON FUNCTION acemq.avro_encode(text, jsonb, integer) IS
    'the value as Avro, framed with the id of that version of the subject, by default the latest';

CREATE FUNCTION acemq.avro_decode(body bytea, subject text DEFAULT NULL, version integer DEFAULT NULL) RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_decode';
COMMENT ON FUNCTION acemq.avro_decode(bytea, text, integer) IS
    'the value of a framed Avro body; with a subject, resolved to that version of it, by default the latest';

CREATE FUNCTION acemq.schema_check(subject text, definition text, level text DEFAULT NULL)
    RETURNS TABLE (version integer, path text, problem text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'acemq_schema_check';
COMMENT ON FUNCTION acemq.schema_check(text, text, text) IS
    'why an Avro definition is invalid or incompatible at that level, by default the subject''s; no rows if it is neither';

CREATE FUNCTION acemq.schema_set_compatibility(subject text, level text) RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_set_compatibility';
COMMENT ON FUNCTION acemq.schema_set_compatibility(text, text) IS
    'sets what schema_register() requires of new definitions of the subject';
