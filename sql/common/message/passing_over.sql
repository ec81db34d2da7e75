-- The rule of the option "events", which the receiver applies to each message of a stream.

-- A deferred event is not passed over, because it would never reach the release that handles it.
CREATE OR REPLACE FUNCTION acemq._passes_over(c acemq.consumer, type text, routing_key text)
    RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$
    SELECT c.events IS NOT NULL
           AND NOT c.events && ARRAY[type, routing_key] COLLATE "C"
           AND jsonb_exists_any(c.deferred, ARRAY[type, routing_key]) IS NOT TRUE
$$;
COMMENT ON FUNCTION acemq._passes_over IS
    'internal: whether a stream reader leaves out a message with this type and routing key';
