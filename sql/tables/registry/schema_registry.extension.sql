-- Sessions cache schemas and validators.  These triggers are for each row, because logical
-- replication fires no other.  TRUNCATE invalidates the caches by itself.

CREATE FUNCTION acemq._schema_registry_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';

CREATE TRIGGER schema_registry_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.schema_registry
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.schema_registry ENABLE ALWAYS TRIGGER schema_registry_changed;

CREATE TRIGGER schema_validator_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.schema_validator
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.schema_validator ENABLE ALWAYS TRIGGER schema_validator_changed;
COMMENT ON TRIGGER schema_validator_changed ON acemq.schema_validator IS
    'makes all sessions read the table again';

CREATE TRIGGER validator_detail_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.validator_detail
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.validator_detail ENABLE ALWAYS TRIGGER validator_detail_changed;
COMMENT ON TRIGGER validator_detail_changed ON acemq.validator_detail IS
    'makes all sessions read the validators again';
