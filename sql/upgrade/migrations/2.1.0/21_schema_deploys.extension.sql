SELECT pg_catalog.pg_extension_config_dump('acemq.deploy_schema', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.reply_queue', '');

CREATE TRIGGER wake_receiver BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.deploy_schema
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.deploy_schema ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.deploy_schema IS
    'makes handler processes read again which versions their consumers know';
