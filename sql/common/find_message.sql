-- acemq.find_message(): what this database knows about one message.
--
-- It runs as its caller and reads the tables through views, so it never runs code of a transferred table with more
-- privileges than the caller has.  The outbox has no index for it, because one would slow down adding.

CREATE OR REPLACE VIEW acemq.outbox_sent AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, o.attempts, pg_catalog.octet_length(o.body) AS body_size,
       o.published_at, o.ladder_due_at, o.correlation_id, o.causation_id
FROM acemq.outbox o
WHERE o.published_at IS NOT NULL;
COMMENT ON VIEW acemq.outbox_sent IS 'messages that the broker confirmed, while acemq.outbox_retention keeps them';
COMMENT ON COLUMN acemq.outbox_sent.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_sent.published_at IS 'when the broker confirmed it';
COMMENT ON COLUMN acemq.outbox_sent.ladder_due_at IS 'it went onto the ladder, which delivers it at this time';

CREATE OR REPLACE VIEW acemq._outbox_states AS
SELECT message_id, correlation_id, exchange, routing_key, attempts, last_error, ladder_due_at, s.state,
       CASE WHEN s.state = 'scheduled' THEN GREATEST(not_before, ladder_due_at)
            ELSE COALESCE(published_at, retired_at, GREATEST(created_at, not_before)) END AS at
FROM acemq.outbox,
     LATERAL (SELECT CASE WHEN published_at IS NOT NULL THEN 'sent'
                          WHEN retired_at IS NOT NULL THEN 'retired'
                          WHEN GREATEST(not_before, ladder_due_at) > pg_catalog.statement_timestamp() THEN 'scheduled'
                          ELSE 'waiting' END) AS s (state);
COMMENT ON VIEW acemq._outbox_states IS 'internal: the state of each row of the outbox';

CREATE OR REPLACE VIEW acemq._handled_keys AS
SELECT message_id::text AS key, recorded_at FROM acemq.idempotency WHERE state = 'CONFIRMED';
COMMENT ON VIEW acemq._handled_keys IS 'internal: the idempotency keys whose work is done';

CREATE OR REPLACE FUNCTION acemq.find_message(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE plpgsql ROWS 5 SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
#variable_conflict use_column
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "id" must not be null',
            HINT = 'Pass a message id or a correlation id.';
    END IF;
    RETURN QUERY
    WITH in_outbox AS (SELECT * FROM acemq._outbox_states WHERE $1 COLLATE "C" IN (message_id, correlation_id)),
    ids (message_id) AS (SELECT $1 COLLATE "C" UNION SELECT message_id FROM in_outbox),
    -- Keys without a scope also come from idempotency_confirm() and from the AceMQ libraries.
    scopes AS (
        SELECT coalesce(nullif(scope, '') || ':', '') AS prefix, 'consumer ' || string_agg(name, ', ' ORDER BY name) AS place
        FROM (SELECT idempotency_scope, name FROM acemq.consumers UNION ALL SELECT '', NULL) AS c (scope, name)
        GROUP BY scope)
    SELECT message_id::text, state, at,
           CASE exchange WHEN '' THEN 'queue ' || routing_key
                         ELSE format('exchange %s, routing key %s', exchange, routing_key) END,
           nullif(concat_ws('; ', 'the ladder delivers it at ' || ladder_due_at,
                            'attempt ' || nullif(attempts, 0) || ' failed: ' || last_error), '')
    FROM in_outbox
    UNION ALL
    -- A consumer stores a key that would be too long as a hash.
    SELECT message_id, 'handled', recorded_at, place COLLATE "C", 'idempotency key ' || key
    FROM ids CROSS JOIN scopes
    JOIN acemq._handled_keys ON key = prefix || CASE WHEN length(prefix || message_id) <= 255 THEN message_id
                                                     ELSE encode(sha256(convert_to(message_id, 'UTF8')), 'hex') END
    ORDER BY 3, 1;
END $$;
COMMENT ON FUNCTION acemq.find_message IS 'looks for a message id or correlation id in the outbox and among the consumers'' keys';
