-- Asking the broker about a queue.  See request.sql.

CREATE OR REPLACE FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_queue_info';
COMMENT ON FUNCTION acemq.queue_info IS
    'asks the broker how many ready messages and how many consumers a queue has';
