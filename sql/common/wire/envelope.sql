-- The headers that every message of the outbox gets.

CREATE OR REPLACE FUNCTION acemq._without_nulls(headers jsonb) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN headers - ARRAY(SELECT key FROM jsonb_each(headers) WHERE value = 'null');
END $$;
COMMENT ON FUNCTION acemq._without_nulls IS 'internal: a JSON object without its own null members; nested ones stay';

-- It has no subquery, so that it is inlined.
CREATE OR REPLACE FUNCTION acemq._envelope(
    headers jsonb, message_id text, type text, version integer, correlation_id text, causation_id text, origin text,
    reply_to text, created_at timestamptz, exchange text, routing_key text, content_type text, ladder_due_at timestamptz)
RETURNS jsonb LANGUAGE sql STABLE AS $$
    SELECT coalesce(acemq._without_nulls(headers), '{}')
        || jsonb_strip_nulls(jsonb_build_object(
               'x-acemq-id', message_id, 'x-acemq-type', coalesce(nullif(type, ''), nullif(routing_key, ''), 'message'),
               'x-acemq-version', version, 'x-acemq-correlation', coalesce(correlation_id, message_id),
               'x-acemq-attempt', 1, 'x-acemq-first-seen', floor(extract(epoch FROM created_at) * 1000),
               'x-acemq-causation', causation_id, 'x-acemq-origin', origin, 'acemq-reply-to', reply_to))
        || CASE WHEN ladder_due_at IS NULL THEN '{}' ELSE jsonb_build_object(
               'x-schedule-exchange', exchange, 'x-schedule-routing-key', routing_key, 'x-schedule-content-type',
               content_type, 'x-schedule-due-at', trunc(extract(epoch FROM ladder_due_at) * 1000)) END
$$;
COMMENT ON FUNCTION acemq._envelope IS 'internal: all headers of a message, with the envelope';
