SELECT pg_catalog.pg_extension_config_dump('acemq.former_queue', '');

-- Its rows decide which consumers a deploy takes over, and later drops.
CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.deploy_item FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
COMMENT ON TRIGGER guard ON acemq.deploy_item IS 'lets only superusers write the table directly';
