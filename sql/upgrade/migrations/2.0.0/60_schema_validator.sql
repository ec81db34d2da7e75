-- A table of its own, because the AceMQ libraries share the registry's.  A path of up to 8 kB stays
-- uncompressed, since each message reads it.
CREATE TABLE acemq.schema_validator (
    subject     text COLLATE "C" NOT NULL,
    version     integer NOT NULL,
    fingerprint text COLLATE "C" NOT NULL,
    path        jsonpath,
    CONSTRAINT schema_validator_pkey PRIMARY KEY (subject, version)
) WITH (toast_tuple_target = 8160);
COMMENT ON TABLE acemq.schema_validator IS 'the JSON schemas that messages are checked against';
COMMENT ON COLUMN acemq.schema_validator.subject IS 'as in the registry';
COMMENT ON COLUMN acemq.schema_validator.version IS 'as in the registry';
COMMENT ON COLUMN acemq.schema_validator.fingerprint IS
    'of the definition; the row refuses nothing once the registry has lost that';
COMMENT ON COLUMN acemq.schema_validator.path IS
    'exists in each valid payload; null if the definition could not be compiled';
COMMENT ON COLUMN acemq.schema_registry.format IS
    'free text, for example avro, protobuf, json-schema; only avro and json-schema are interpreted';
