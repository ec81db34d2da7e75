-- The functions of sql/extension/outbox/copies.sql, without C.

-- The id of the row only names it for an operator, and must fit into an index entry.
CREATE OR REPLACE FUNCTION acemq._outbox_add_copy(queue text, message_id text, properties bytea, body bytea) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, properties, body)
    VALUES (coalesce(nullif(left(message_id, 255), ''), gen_random_uuid()::text), '', queue, '', properties, body);
    IF NOT FOUND THEN
        RAISE triggered_data_change_violation USING HINT = 'Change the trigger so that it returns the row.',
            MESSAGE = 'a trigger on table acemq.outbox has kept a message from being added';
    ELSIF acemq._is_hint_requested() THEN
        PERFORM acemq._send_hint(NULL);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._outbox_add_copy IS 'internal: adds a message with encoded properties for a queue; it is never retired';
