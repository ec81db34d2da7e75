-- Functions that wait for the broker, on a connection of the calling backend.
-- A rollback does not undo them.  See docs/consumers/request-reply.md and docs/reference/dead-letter-queues.md.

CREATE OR REPLACE FUNCTION acemq.request(
    exchange text, routing_key text, payload jsonb,
    timeout interval DEFAULT '30 s', type text DEFAULT NULL, headers jsonb DEFAULT NULL)
RETURNS jsonb
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_request';
COMMENT ON FUNCTION acemq.request IS
    'sends a JSON request at once and waits for its reply; a rollback does not recall it';

CREATE OR REPLACE FUNCTION acemq.request_bytes(
    exchange text, routing_key text, body bytea, content_type text DEFAULT NULL,
    timeout interval DEFAULT '30 s', type text DEFAULT NULL, headers jsonb DEFAULT NULL)
RETURNS acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_request_bytes';
COMMENT ON FUNCTION acemq.request_bytes IS
    'sends a request of any content type at once and returns the whole reply';
