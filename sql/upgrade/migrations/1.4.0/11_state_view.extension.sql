SELECT pg_catalog.pg_extension_config_dump('acemq.state_view', '');
