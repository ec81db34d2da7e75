SELECT pg_catalog.pg_extension_config_dump('acemq.schema_validator', '');

CREATE TRIGGER schema_validator_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.schema_validator
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.schema_validator ENABLE ALWAYS TRIGGER schema_validator_changed;
COMMENT ON TRIGGER schema_validator_changed ON acemq.schema_validator IS
    'makes all sessions read the table again';
