-- Avro and compatibility levels, on top of the schema registry.  See docs/avro.md.

CREATE OR REPLACE FUNCTION acemq._schema_registry_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_changed';
COMMENT ON FUNCTION acemq._schema_registry_changed() IS 'internal: invalidates the parsed schemas of all sessions';

CREATE OR REPLACE FUNCTION acemq.avro_encode(subject text, value jsonb, version integer DEFAULT NULL) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_encode';
COMMENT ON FUNCTION acemq.avro_encode(text, jsonb, integer) IS
    'the value as Avro, framed with the id of that version of the subject, by default the latest';

CREATE OR REPLACE FUNCTION acemq.avro_decode(body bytea, subject text DEFAULT NULL, version integer DEFAULT NULL) RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_decode';
COMMENT ON FUNCTION acemq.avro_decode(bytea, text, integer) IS
    'the value of a framed Avro body; with a subject, resolved to that version of it, by default the latest';

CREATE OR REPLACE FUNCTION acemq.avro_bundle(definition text, others text[]) RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_bundle';
COMMENT ON FUNCTION acemq.avro_bundle(text, text[]) IS
    'a self-contained Avro definition, with the named types that it takes from other definitions written into it';

CREATE OR REPLACE FUNCTION acemq.schema_check(subject text, definition text, level text DEFAULT NULL)
    RETURNS TABLE (version integer, path text, problem text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'acemq_schema_check';
COMMENT ON FUNCTION acemq.schema_check(text, text, text) IS
    'why an Avro definition is invalid or incompatible at that level, by default the subject''s; no rows if it is neither';

CREATE OR REPLACE FUNCTION acemq.schema_set_compatibility(subject text, level text) RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_set_compatibility';
COMMENT ON FUNCTION acemq.schema_set_compatibility(text, text) IS
    'sets what schema_register() requires of new definitions of the subject';
