SELECT pg_catalog.pg_extension_config_dump('acemq.schema_guard', '');

CREATE TRIGGER wake_receiver BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.schema_guard
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.schema_guard ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.schema_guard IS
    'makes handler processes read again which versions their consumers know';
