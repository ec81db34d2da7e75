-- The waiting, the retired and the sent messages, for operators.  No secret and no body is shown.

CREATE OR REPLACE VIEW acemq.outbox_sent AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, pg_catalog.abs(o.attempts) AS attempts, pg_catalog.octet_length(o.body) AS body_size,
       o.published_at, o.ladder_due_at, o.correlation_id, o.causation_id
FROM acemq.outbox o
WHERE o.published_at IS NOT NULL;
COMMENT ON VIEW acemq.outbox_sent IS 'messages that the broker confirmed, while acemq.outbox_retention keeps them';
COMMENT ON COLUMN acemq.outbox_sent.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_sent.published_at IS 'when the broker confirmed it';
COMMENT ON COLUMN acemq.outbox_sent.ladder_due_at IS 'it went onto the ladder, which delivers it at this time';

CREATE OR REPLACE VIEW acemq.outbox_pending AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, pg_catalog.abs(o.attempts) AS attempts, o.next_attempt_at, o.last_error,
       pg_catalog.octet_length(o.body) AS body_size, o.leased_until, o.leased_by, o.ladder_due_at,
       pg_catalog.to_hex(pg_catalog.hash_array_extended(
           ARRAY[o.id::text, o.last_error, extract(epoch FROM o.retired_at)::text], 0)) AS token
FROM acemq.outbox o
WHERE o.retired_at IS NULL AND o.published_at IS NULL;

COMMENT ON VIEW acemq.outbox_pending IS 'messages that wait to be sent';
COMMENT ON COLUMN acemq.outbox_pending.next_attempt_at IS 'after a failed attempt: not tried again before this time';
COMMENT ON COLUMN acemq.outbox_pending.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_pending.ladder_due_at IS 'goes onto the ladder, which delivers it to exchange and routing_key at this time';
COMMENT ON COLUMN acemq.outbox_pending.token IS
    'the argument of outbox_change(); it changes with the error, and when the message is retired or released';

CREATE OR REPLACE VIEW acemq.outbox_retired AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, o.attempts, o.next_attempt_at, o.last_error,
       pg_catalog.octet_length(o.body) AS body_size, o.retired_at, o.ladder_due_at,
       pg_catalog.to_hex(pg_catalog.hash_array_extended(
           ARRAY[o.id::text, o.last_error, extract(epoch FROM o.retired_at)::text], 0)) AS token
FROM acemq.outbox o
WHERE o.retired_at IS NOT NULL;

COMMENT ON VIEW acemq.outbox_retired IS 'messages that failed acemq.max_attempts times and wait for outbox_release or outbox_discard';
COMMENT ON COLUMN acemq.outbox_retired.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_retired.ladder_due_at IS 'goes onto the ladder, which delivers it to exchange and routing_key at this time';
COMMENT ON COLUMN acemq.outbox_retired.token IS 'as in acemq.outbox_pending';
