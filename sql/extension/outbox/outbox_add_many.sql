-- Here outbox_add() is about as fast as an INSERT, so outbox_add_many() always calls that.
CREATE OR REPLACE FUNCTION acemq._add_at_once(
    exchange text, routing_key text, payloads anyarray, type text, headers jsonb, message_ids text[],
    correlation_id text, causation_id text, version integer, content_type text, priority integer,
    expiration interval, reply_to text, persistent boolean, ordering_keys text[],
    not_before timestamptz)
RETURNS text[] LANGUAGE sql AS $$ SELECT NULL::text[] $$;
COMMENT ON FUNCTION acemq._add_at_once IS 'internal: adds nothing, and returns null';
