-- Functions that wait for the broker, on a connection of the calling backend.
-- A rollback does not undo them.  See docs/how-to/request-reply.md and docs/how-to/dead-letters.md.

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

CREATE OR REPLACE FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_queue_info';
COMMENT ON FUNCTION acemq.queue_info IS
    'asks the broker how many ready messages and how many consumers a queue has';

CREATE OR REPLACE FUNCTION acemq.peek(queue text, max_messages integer DEFAULT 10)
RETURNS SETOF acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_peek';
COMMENT ON FUNCTION acemq.peek IS
    'returns the first messages of a classic queue and leaves them in place';

CREATE OR REPLACE FUNCTION acemq.replay(
    queue text, exchange text DEFAULT NULL, routing_key text DEFAULT NULL,
    error_like text DEFAULT NULL, filter regproc DEFAULT NULL,
    max_messages bigint DEFAULT NULL, deadline interval DEFAULT NULL,
    restart boolean DEFAULT true, dry_run boolean DEFAULT false,
    OUT moved bigint, OUT skipped bigint, OUT reason text)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_replay';
COMMENT ON FUNCTION acemq.replay IS
    'moves dead-lettered or parked messages back to their queue, or elsewhere; a rollback does not undo it';
