-- Correcting a dead letter in a queue.  This waits for the broker, and a rollback does not undo it.

-- An application may read the queue.  Which versions it knows is its own matter.
CREATE OR REPLACE FUNCTION acemq._check_resent_payload(queue text, m acemq.message, payload jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._refuse_if_encrypted(m.content_type, m.body),
            acemq._refuse_if_string(m.payload, m.body, payload);
    PERFORM acemq._refuse_if_duplicate(c, m, payload) FROM acemq.consumer c WHERE c.queue = $1;
    PERFORM acemq._refuse_correction(refusal.message)
    FROM (SELECT) AS message LEFT JOIN acemq.consumer c ON c.queue = $1,
         acemq._body_refusal(c, m, convert_to(payload::text, 'UTF8')) refusal
    WHERE c.id IS NOT NULL OR refusal.sqlstate = '22023';
END $$;
COMMENT ON FUNCTION acemq._check_resent_payload IS
    'internal: raises an error unless the consumers of a queue would take a message with another payload';

CREATE OR REPLACE FUNCTION acemq.resend(queue text, id text, payload jsonb DEFAULT NULL)
RETURNS boolean
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_resend';
COMMENT ON FUNCTION acemq.resend IS
    'moves one dead letter back to its queue, with a corrected payload if one is given and fits its schema; a rollback does not undo it';
