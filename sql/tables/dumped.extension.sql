-- What pg_dump takes along: every table with data of the user's, and its sequence, so that new ids
-- are larger than the restored ones.

SELECT pg_catalog.pg_extension_config_dump('acemq.claim_check', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.consumer', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.consumer_position', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.dead_letter', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.dead_letter_id_seq', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.declaration', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.deploy_claim', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.deploy_schema', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.deploy_version', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.former_consumer', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.former_queue', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.idempotency', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.idempotency_result', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.identity', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.outbox', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.outbox_id_seq', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.repair', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.repair_id_seq', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.reply_queue', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.saga', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.saga_run', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.schema_compatibility', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.schema_registry', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.schema_registry_seq', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.schema_validator', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.state', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.state_view', '');
SELECT pg_catalog.pg_extension_config_dump('acemq.validator_detail', '');
