-- Triggers that keep the extension working when its tables are changed directly,
-- as test cleaners do.  ALWAYS, because those often set session_replication_role.

CREATE FUNCTION acemq._outbox_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_changed';
COMMENT ON FUNCTION acemq._outbox_changed() IS 'internal: has the worker count the outbox again after a direct change';

CREATE TRIGGER outbox_changed BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.outbox
    EXECUTE FUNCTION acemq._outbox_changed();
ALTER TABLE acemq.outbox ENABLE ALWAYS TRIGGER outbox_changed;

CREATE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_truncate';
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';

CREATE TRIGGER identity_before_truncate BEFORE TRUNCATE ON acemq.identity EXECUTE FUNCTION acemq._identity_truncate();
CREATE TRIGGER identity_after_truncate AFTER TRUNCATE ON acemq.identity EXECUTE FUNCTION acemq._identity_truncate();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_before_truncate, ENABLE ALWAYS TRIGGER identity_after_truncate;

CREATE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_seq_truncate';
COMMENT ON FUNCTION acemq._schema_registry_seq_truncate() IS 'internal: puts the row of the counter back after a TRUNCATE';

CREATE TRIGGER schema_registry_seq_truncate AFTER TRUNCATE ON acemq.schema_registry_seq
    EXECUTE FUNCTION acemq._schema_registry_seq_truncate();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_truncate;
