-- Placeholders for the internal views of 4.0.0.  The extension's dumps can have grants on them and on
-- their columns.  Each column has the type and collation that it had.

CREATE OR REPLACE VIEW acemq._described_dead_letter AS
SELECT id, consumer, queue, kind, message_id, correlation_id, type, payload, body, headers, attempts,
       error, error_code, error_context, failed_at, consumer_id, run_as, lane, ordering_key,
       received_at, due_at, payload_version AS version, type AS content_type,
       first_routing_key AS routing_key, first_payload, first_body, cause, awaits, error_group,
       error_group AS old_error_group
FROM acemq.dead_letter WHERE false;
COMMENT ON VIEW acemq._described_dead_letter IS 'internal: a placeholder for older dumps';

CREATE OR REPLACE VIEW acemq._own_dead_letter AS
SELECT id, consumer, queue, kind, message_id, correlation_id, type, payload, body, headers, attempts,
       error, error_code, error_context, failed_at, consumer_id, lane, ordering_key, received_at,
       due_at, version, content_type, routing_key, first_payload, first_body, cause, awaits,
       error_group, old_error_group
FROM acemq._described_dead_letter;
COMMENT ON VIEW acemq._own_dead_letter IS 'internal: a placeholder for older dumps';

CREATE OR REPLACE VIEW acemq._grouped_dead_letter AS
SELECT id, consumer, queue, kind, message_id, correlation_id, type, payload, body, headers, attempts,
       error, error_code, error_context, failed_at, consumer_id, lane, ordering_key, version,
       content_type, routing_key, first_payload, first_body, cause, awaits, error_group
FROM acemq._described_dead_letter;
COMMENT ON VIEW acemq._grouped_dead_letter IS 'internal: a placeholder for older dumps';
