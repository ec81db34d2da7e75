-- The schema registry.  The AceMQ libraries share its first two tables, so those cannot gain a
-- column.

CREATE TABLE acemq.schema_registry (
    id             integer NOT NULL,
    subject        varchar(255) COLLATE "C" NOT NULL,
    schema_version integer NOT NULL,
    format         varchar(32) COLLATE "C" NOT NULL,
    definition     text COLLATE "C" NOT NULL,
    fingerprint    varchar(64) COLLATE "C" NOT NULL,
    registered_at  timestamptz NOT NULL,
    CONSTRAINT schema_registry_pkey PRIMARY KEY (id)
);

-- schema_register() finds a definition that is already known.
CREATE UNIQUE INDEX schema_registry_fingerprint ON acemq.schema_registry (subject, fingerprint);
-- For schema_latest() and schema_versions().  The version alone is not unique: a library that counts
-- the subject's rows gives one a second time after a gap, and the later id is then the newer schema.
CREATE UNIQUE INDEX schema_registry_version ON acemq.schema_registry (subject, schema_version, id);

COMMENT ON TABLE acemq.schema_registry IS 'definitions by id; a row never changes';
COMMENT ON COLUMN acemq.schema_registry.id IS 'what a message carries; never given out twice';
COMMENT ON COLUMN acemq.schema_registry.subject IS 'what the definition is of; compared by bytes';
COMMENT ON COLUMN acemq.schema_registry.schema_version IS 'counted from 1 within the subject';
COMMENT ON COLUMN acemq.schema_registry.format IS
    'free text, for example avro, protobuf, json-schema; only avro and json-schema are interpreted';
COMMENT ON COLUMN acemq.schema_registry.definition IS 'exactly as it was registered';
COMMENT ON COLUMN acemq.schema_registry.fingerprint IS
    'SHA-256 of the definition''s bytes in UTF-8, lower-case hexadecimal';
COMMENT ON COLUMN acemq.schema_registry.registered_at IS
    'when it was registered, or what schema_import() was told';

-- The last id that was given out.  Whoever registers holds the row until the end of the
-- transaction, so that ids follow the order of commits.
CREATE TABLE acemq.schema_registry_seq (
    only_row integer NOT NULL,
    last_id  integer NOT NULL,
    CONSTRAINT schema_registry_seq_pkey PRIMARY KEY (only_row),
    CONSTRAINT schema_registry_seq_one_row CHECK (only_row = 1)
);
COMMENT ON TABLE acemq.schema_registry_seq IS
    'the counter of schema_registry.id: one row, never set back';
COMMENT ON COLUMN acemq.schema_registry_seq.only_row IS 'always 1';
COMMENT ON COLUMN acemq.schema_registry_seq.last_id IS 'the last id that was given out';

INSERT INTO acemq.schema_registry_seq (only_row, last_id) VALUES (1, 0);

-- The table keeps its one row through a restore and a TRUNCATE.
CREATE FUNCTION acemq._schema_registry_seq_insert() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER schema_registry_seq_insert BEFORE INSERT ON acemq.schema_registry_seq
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_seq_insert();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_insert;

CREATE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER schema_registry_seq_truncate AFTER TRUNCATE ON acemq.schema_registry_seq
    EXECUTE FUNCTION acemq._schema_registry_seq_truncate();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_truncate;

CREATE TABLE acemq.schema_compatibility (
    subject varchar(255) COLLATE "C" PRIMARY KEY,
    level   text NOT NULL CHECK (level IN (
        'none', 'backward', 'forward', 'full',
        'backward_transitive', 'forward_transitive', 'full_transitive'))
);
COMMENT ON TABLE acemq.schema_compatibility IS
    'compatibility levels; a subject without a row has the level none';
COMMENT ON COLUMN acemq.schema_compatibility.subject IS
    'a subject of the registry, which need not have a version yet';
COMMENT ON COLUMN acemq.schema_compatibility.level IS
    'what schema_register() requires of a new definition';
