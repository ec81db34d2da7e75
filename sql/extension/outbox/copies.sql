-- What sql/common/failure/dead_letter.sql needs from the extension.

-- In C, because the outbox may have been transferred to a role whose triggers must not run as a superuser.
CREATE OR REPLACE FUNCTION acemq._outbox_add_copy(queue text, message_id text, properties bytea, body bytea) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_outbox_add_copy';
COMMENT ON FUNCTION acemq._outbox_add_copy IS 'internal: adds a message with encoded properties for a queue; it is never retired';
