-- The headers that every message of the outbox gets.

CREATE OR REPLACE FUNCTION acemq._without_nulls(headers jsonb) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN headers - ARRAY(SELECT key FROM jsonb_each(headers) WHERE value = 'null');
END $$;
COMMENT ON FUNCTION acemq._without_nulls IS 'internal: a JSON object without its own null members; nested ones stay';

-- The relay adds the header, so a waiting row does not store its key twice.
--
-- A published view has a lane for each id, but its receivers must not hold a key: a later revision
-- has to heal a bad one.  So its rows have the mark "acemq-lane-only", a null that is never sent.
CREATE OR REPLACE FUNCTION acemq._with_ordering_key(headers jsonb, ordering_key text) RETURNS jsonb
    LANGUAGE sql STABLE
    RETURN CASE WHEN ordering_key IS NULL OR jsonb_exists(headers, 'acemq-lane-only') THEN headers
                WHEN headers IS NULL THEN jsonb_build_object('ordering-key', ordering_key)
                ELSE headers || jsonb_build_object('ordering-key', ordering_key) END;
COMMENT ON FUNCTION acemq._with_ordering_key IS
    'internal: the headers of a row of the outbox, with its ordering key';

-- With a priority, a message would pass the earlier ones of its key in the queue.
CREATE OR REPLACE FUNCTION acemq._sent_priority(priority smallint, ordering_key text)
    RETURNS smallint LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN ordering_key IS NULL THEN priority END;
COMMENT ON FUNCTION acemq._sent_priority IS
    'internal: the priority with which a row of the outbox is sent';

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
