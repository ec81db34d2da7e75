-- Avro, on top of the schema registry.  See docs/registry/avro.md.

CREATE OR REPLACE FUNCTION acemq._schema_registry_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_changed';
COMMENT ON FUNCTION acemq._schema_registry_changed() IS 'internal: invalidates the parsed schemas of all sessions';

CREATE OR REPLACE FUNCTION acemq.avro_encode(subject text, value jsonb, version integer DEFAULT NULL) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_encode';
COMMENT ON FUNCTION acemq.avro_encode(text, jsonb, integer) IS
    'encodes a value as an Avro body that begins with the id of its schema. The default version is the latest of the subject';

CREATE OR REPLACE FUNCTION acemq.avro_decode(body bytea, subject text DEFAULT NULL, version integer DEFAULT NULL) RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_decode';
COMMENT ON FUNCTION acemq.avro_decode(bytea, text, integer) IS
    'decodes an Avro body. Given a subject, it converts the value to a version of that subject, by default the latest';

CREATE OR REPLACE FUNCTION acemq.avro_bundle(definition text, others text[]) RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_bundle';
COMMENT ON FUNCTION acemq.avro_bundle(text, text[]) IS
    'returns one self-contained Avro definition, by copying in the named types that it uses from the other definitions';
