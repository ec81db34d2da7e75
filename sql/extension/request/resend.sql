-- Correcting a dead letter in a queue.  This waits for the broker, and a rollback does not undo it.

CREATE OR REPLACE FUNCTION acemq.resend(queue text, id text, payload jsonb DEFAULT NULL)
RETURNS boolean
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_resend';
COMMENT ON FUNCTION acemq.resend IS
    'moves one dead letter back to its queue, with a corrected payload if one is given; a rollback does not undo it';
