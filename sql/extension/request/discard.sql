-- Removing dead letters from a queue.  This waits for the broker, and a rollback does not undo it.

CREATE OR REPLACE FUNCTION acemq.discard(
    queue text, ids text[] DEFAULT '{{*}}', error_like text DEFAULT '*', filter regproc DEFAULT '-',
    max_messages bigint DEFAULT 9223372036854775807, dry_run boolean DEFAULT false)
RETURNS SETOF acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_queue_discard';
COMMENT ON FUNCTION acemq.discard IS
    'removes the selected messages from a classic queue and returns them; a rollback does not undo it';
