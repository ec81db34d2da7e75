-- Triggers that only the extension has.  Their functions get their bodies from sql/extension/.

CREATE FUNCTION acemq._schema_registry_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._declaration_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._stream_reader_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._consumers_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._saga_keep_consumer() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._saga_adopt() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._outbox_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE FUNCTION acemq._restore_backup_access() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';

-- For each row and ALWAYS, because logical replication fires no other trigger.  TRUNCATE invalidates by itself.
CREATE TRIGGER schema_registry_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.schema_registry
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.schema_registry ENABLE ALWAYS TRIGGER schema_registry_changed;

CREATE TRIGGER declaration_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.declaration
FOR EACH ROW EXECUTE FUNCTION acemq._declaration_changed();
ALTER TABLE acemq.declaration ENABLE ALWAYS TRIGGER declaration_changed;
COMMENT ON TRIGGER declaration_changed ON acemq.declaration IS 'keeps the relay behind the declarations';

CREATE TRIGGER stream_reader BEFORE INSERT OR UPDATE OF paused OR DELETE ON acemq.consumer
    FOR EACH ROW EXECUTE FUNCTION acemq._stream_reader_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER stream_reader;
COMMENT ON TRIGGER stream_reader ON acemq.consumer IS
    'checks stream_offset, lets a resumed reader try again, and removes the position of a dropped one';

CREATE TRIGGER wake_receiver BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.consumer
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.consumer IS 'makes a change take effect at commit';

CREATE TRIGGER wake_receiver BEFORE INSERT OR DELETE OR TRUNCATE ON acemq.consumer_position
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.consumer_position ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.consumer_position IS 'makes a seek take effect at commit';

CREATE TRIGGER keep_for_saga AFTER UPDATE OR DELETE ON acemq.consumer
FOR EACH ROW WHEN (OLD.mode = 'saga') EXECUTE FUNCTION acemq._saga_keep_consumer();
COMMENT ON TRIGGER keep_for_saga ON acemq.consumer IS 'a saga depends on its consumer';

CREATE TRIGGER adopt_sagas AFTER DELETE ON acemq.identity FOR EACH STATEMENT EXECUTE FUNCTION acemq._saga_adopt();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER adopt_sagas;
COMMENT ON TRIGGER adopt_sagas ON acemq.identity IS 'fires in relay_resume()';

CREATE TRIGGER outbox_changed BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.outbox
    EXECUTE FUNCTION acemq._outbox_changed();
ALTER TABLE acemq.outbox ENABLE ALWAYS TRIGGER outbox_changed;

CREATE EVENT TRIGGER acemq_before_grant ON ddl_command_start WHEN TAG IN ('GRANT')
    EXECUTE FUNCTION acemq._restore_backup_access();
CREATE EVENT TRIGGER acemq_after_grant ON ddl_command_end WHEN TAG IN ('GRANT')
    EXECUTE FUNCTION acemq._restore_backup_access();
-- Some restore with session_replication_role = replica.
ALTER EVENT TRIGGER acemq_before_grant ENABLE ALWAYS;
ALTER EVENT TRIGGER acemq_after_grant ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER acemq_before_grant IS 'serializes the grants of a parallel restore';
COMMENT ON EVENT TRIGGER acemq_after_grant IS 'lets a restored backup role read the tables that are newer than the dump';
