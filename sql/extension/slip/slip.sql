-- The part of sql/common/slip/slip.sql that is written in C.

CREATE OR REPLACE FUNCTION acemq._pipeline_add(
    route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text,
    correlation_id text, causation_id text, version integer, content_type text = NULL, priority integer = NULL,
    expiration interval = NULL, reply_to text = NULL, persistent boolean = NULL, ordering_key text = NULL
) RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_pipeline_add';
COMMENT ON FUNCTION acemq._pipeline_add IS 'internal: adds the first message of a run and returns the run id';
