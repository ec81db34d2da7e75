SELECT pg_catalog.pg_extension_config_dump('acemq.former_consumer', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.deploy_claim', '');
