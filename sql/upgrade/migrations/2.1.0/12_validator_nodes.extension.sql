SELECT pg_catalog.pg_extension_config_dump('acemq.validator_detail', '');

CREATE TRIGGER validator_detail_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.validator_detail
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.validator_detail ENABLE ALWAYS TRIGGER validator_detail_changed;
COMMENT ON TRIGGER validator_detail_changed ON acemq.validator_detail IS
    'makes all sessions read the validators again';
