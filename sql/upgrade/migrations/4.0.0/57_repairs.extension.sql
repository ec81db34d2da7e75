SELECT pg_catalog.pg_extension_config_dump('acemq.repair', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.repair_id_seq', '');
