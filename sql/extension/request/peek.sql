-- Reading messages and leaving them in their queue.  See request.sql.

CREATE OR REPLACE FUNCTION acemq.peek(queue text, max_messages integer DEFAULT 10)
RETURNS SETOF acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_peek';
COMMENT ON FUNCTION acemq.peek IS
    'returns the first messages of a classic queue and leaves them in place';
