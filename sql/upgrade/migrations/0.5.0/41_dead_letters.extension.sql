SELECT pg_catalog.pg_extension_config_dump('acemq.dead_letter', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.dead_letter_id_seq', '');
