-- acemq.find_message(): what this database knows about one message.
--
-- The outbox has no index for it, because one would slow down adding.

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

-- The table may have been transferred, so it is read through _find(), with the privileges of its owner.
CREATE OR REPLACE FUNCTION acemq._find_rows(query text, table_name text) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    found_rows jsonb;
BEGIN
    SELECT example::jsonb INTO found_rows
    FROM acemq._find(format('SELECT jsonb_agg(r)::text FROM (%s) r', query), VARIADIC ARRAY[table_name]);
    IF NOT FOUND THEN
        RAISE lock_not_available USING MESSAGE = format('could not read table acemq.%s', table_name),
            HINT = 'Another transaction has locked it. Try again when that has ended.';
    END IF;
    RETURN found_rows;
END $$;
COMMENT ON FUNCTION acemq._find_rows IS 'internal: the rows of a query on one table, as a JSON array';

CREATE OR REPLACE FUNCTION acemq._find_in_outbox(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT message_id, state,
           CASE WHEN state = 'scheduled' THEN greatest(not_before, ladder_due_at)
                ELSE coalesce(published_at, retired_at, greatest(created_at, not_before)) END,
           CASE exchange WHEN '' THEN 'queue ' || routing_key
                         ELSE format('exchange %s, routing key %s', exchange, routing_key) END,
           nullif(concat_ws('; ', 'the ladder delivers it at ' || ladder_due_at,
                            'attempt ' || nullif(attempts, 0) || ' failed: ' || last_error), '')
    FROM jsonb_to_recordset(acemq._find_rows(format(
             'SELECT message_id, exchange, routing_key, attempts, last_error, created_at, not_before, ladder_due_at, '
             'retired_at, published_at FROM acemq.outbox WHERE %L IN (message_id, correlation_id)', id), 'outbox'))
         AS o (message_id text, exchange text, routing_key text, attempts integer, last_error text, created_at timestamptz,
               not_before timestamptz, ladder_due_at timestamptz, retired_at timestamptz, published_at timestamptz),
         LATERAL (SELECT CASE WHEN published_at IS NOT NULL THEN 'sent'
                              WHEN retired_at IS NOT NULL THEN 'retired'
                              WHEN greatest(not_before, ladder_due_at) > statement_timestamp() THEN 'scheduled'
                              ELSE 'waiting' END) AS s (state)
$$;
COMMENT ON FUNCTION acemq._find_in_outbox IS 'internal: the rows of find_message() that come from the outbox';

CREATE OR REPLACE FUNCTION acemq._find_handled(ids text[])
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    -- Keys without a scope also come from idempotency_confirm() and from the AceMQ libraries.
    WITH scopes AS (
        SELECT coalesce(nullif(scope, '') || ':', '') AS prefix, 'consumer ' || string_agg(name, ', ' ORDER BY name) AS place
        FROM (SELECT idempotency_scope, name FROM acemq.consumer UNION ALL SELECT '', NULL) AS c (scope, name)
        GROUP BY scope),
    -- A consumer stores a key that would be too long as a hash.
    keys AS (
        SELECT id, place, prefix || CASE WHEN length(prefix || id) <= 255 THEN id
                                         ELSE encode(sha256(convert_to(id, 'UTF8')), 'hex') END AS key
        FROM unnest(ids) id, scopes)
    SELECT id, 'handled', recorded_at, place, 'idempotency key ' || key
    FROM jsonb_to_recordset(acemq._find_rows(format(
             'SELECT message_id AS key, recorded_at FROM acemq.idempotency '
             'WHERE state = ''CONFIRMED'' AND message_id = ANY (%L::text[])', ARRAY(SELECT key FROM keys)), 'idempotency'))
         AS confirmed (key text, recorded_at timestamptz)
    JOIN keys USING (key)
$$;
COMMENT ON FUNCTION acemq._find_handled IS 'internal: the rows of find_message() that come from idempotency keys';

CREATE OR REPLACE FUNCTION acemq.find_message(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE plpgsql ROWS 5 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "id" must not be null',
            HINT = 'Pass a message id or a correlation id.';
    END IF;
    RETURN QUERY
    WITH in_outbox AS (SELECT * FROM acemq._find_in_outbox(id))
    TABLE in_outbox
    UNION ALL SELECT * FROM acemq._find_handled(ARRAY(SELECT id UNION SELECT o.message_id FROM in_outbox o))
    UNION ALL SELECT * FROM acemq._find_application_keys(ARRAY(SELECT id UNION SELECT o.message_id FROM in_outbox o))
    UNION ALL SELECT * FROM acemq._find_runs(id)
    ORDER BY 3, 1;
END $$;
COMMENT ON FUNCTION acemq.find_message IS 'looks for a message id or correlation id in the outbox and among the consumers'' keys';
