-- The schema registry: definitions of payloads under ids that never change.
--
-- docs/reference/protocol.md, section 5; the tables are those of the AceMQ library for
-- Ruby, which may use them itself.

CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_seq_truncate';
COMMENT ON FUNCTION acemq._schema_registry_seq_truncate() IS 'internal: puts the row of the counter back after a TRUNCATE';

-- A dump brings the row that CREATE EXTENSION has just made: the higher count of
-- the two stays.  Also where a replica applies it, hence ALWAYS.
CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_insert() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_seq_insert';
COMMENT ON FUNCTION acemq._schema_registry_seq_insert() IS
    'internal: takes a row of acemq.schema_registry_seq that is there already for the higher count';

-- All of these run with the rights of the extension's owner where they write, so
-- EXECUTE and USAGE on the schema are all a caller needs.  Each sees what is
-- committed when it is called, at every isolation level: schemas do not change.

-- acemq.schema_register: the id of a definition, the same for ever.
--
--   subject      what the definition is of, 1 to 255 characters; compared byte by byte
--   format       1 to 32 characters, free text such as avro, protobuf, json-schema
--   definition   not empty, at most 16 MB; two definitions are the same if their bytes are
--
-- A definition that the subject has already: that row, whatever the format
-- passed.  This writes nothing, waits for nobody, and works in a read-only transaction.
-- Another: a new row with the next id and the subject's next version.  That waits
-- until transactions that have registered something end, and keeps later ones
-- waiting until this one does.  A rollback, also to a savepoint, gives id and version back.
--
--   22004, 22023, 22001   an argument is null, empty, too long
--   54000                 the definition has more than 16 MB
--   22021, 22P05          the definition has no form in UTF-8
--   25006                 a new definition in a read-only transaction
--   40001                 a new one in a REPEATABLE READ or SERIALIZABLE transaction that had to wait; or
--                         somebody who writes the table past the counter was faster several times
--   55000                 acemq.schema_registry_seq has lost its row
--   AQ009                 the subject's compatibility level does not allow it
--   2200H                 the highest id is 2147483647
CREATE OR REPLACE FUNCTION acemq.schema_register(subject text, format text, definition text) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_register';
COMMENT ON FUNCTION acemq.schema_register(text, text, text) IS
    'registers a definition under a subject, unless it is there already, and returns its row';

CREATE OR REPLACE FUNCTION acemq._schema_lock(OUT counter integer)
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_schema_lock';
COMMENT ON FUNCTION acemq._schema_lock IS
    'internal: keeps other transactions from registering, and returns the last id';

CREATE OR REPLACE FUNCTION acemq._schema_add_version(
    subject text, format text, definition text, version integer) RETURNS integer
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_schema_add_version';
COMMENT ON FUNCTION acemq._schema_add_version IS
    'internal: adds a version that schema_register_as() has checked, and returns its id';

-- acemq.schema_latest: the definition with the subject's highest version, and of several the one with the highest id.
--
--   AQ001   the subject has none
--   55000   the same on a standby, where it may not have arrived yet
CREATE OR REPLACE FUNCTION acemq.schema_latest(subject text) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_latest';
COMMENT ON FUNCTION acemq.schema_latest(text) IS 'returns the highest version of the subject, or raises AQ001';

-- acemq.schema_by_id: the definition with that id.
--
--   AQ001   there is none
--   55000   the same on a standby, where it may not have arrived yet
CREATE OR REPLACE FUNCTION acemq.schema_by_id(id integer) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_by_id';
COMMENT ON FUNCTION acemq.schema_by_id(integer) IS 'returns the schema with this id, or raises AQ001';

-- acemq.schema_versions: all definitions of a subject, in the order of their
-- versions; no rows if it has none.
CREATE OR REPLACE FUNCTION acemq.schema_versions(subject text) RETURNS SETOF acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'acemq_schema_versions';
COMMENT ON FUNCTION acemq.schema_versions(text) IS 'returns all versions of the subject, in ascending order';

-- acemq.schema_import: a schema with the id it has elsewhere, for recovery.
--
--   id              1 or more
--   version         1 or more; NULL: the subject's next one
--   registered_at   NULL: now; finite, at most 100 years away
--
-- The same id, subject and definition again, and the same version if one is
-- given: the row that is there, unchanged.  The counter is raised to the id, so
-- that the next one registered is above it.  Waits as schema_register() does.
--
--   23505   the id is another definition's, or the definition has another id or version
--   22004, 22023, 22001, 22008   an argument is null, empty or below 1, too long, out of range; also the
--                                other errors of schema_register()
CREATE OR REPLACE FUNCTION acemq.schema_import(id integer, subject text, format text, definition text,
                                    version integer DEFAULT NULL, registered_at timestamptz DEFAULT NULL)
    RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_import';
COMMENT ON FUNCTION acemq.schema_import(integer, text, text, text, integer, timestamptz) IS
    'adds a schema under a given id, unless it is there already, and returns its row. Raises 23505 if it conflicts with another schema';
