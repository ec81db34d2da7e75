-- Moving dead letters back.  See request.sql.

CREATE OR REPLACE FUNCTION acemq.replay(
    queue text, exchange text DEFAULT NULL, routing_key text DEFAULT NULL,
    error_like text DEFAULT '*', filter regproc DEFAULT '-',
    max_messages bigint DEFAULT 9223372036854775807, deadline interval DEFAULT '100 years',
    restart boolean DEFAULT true, dry_run boolean DEFAULT false,
    OUT moved bigint, OUT skipped bigint, OUT reason text)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_queue_replay';
COMMENT ON FUNCTION acemq.replay IS
    'moves dead-lettered or parked messages back to their queue, or elsewhere; a rollback does not undo it';
