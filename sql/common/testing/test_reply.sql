-- Answering a request in an application's test.

CREATE OR REPLACE FUNCTION acemq.test_reply(message_id text, payload jsonb = NULL, error text = NULL) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    row_id bigint;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_reply'), acemq._require('message_id', message_id);
    SELECT id INTO row_id FROM acemq._on_outbox(
        'SELECT id FROM acemq.outbox WHERE message_id = $1 ->> 0 AND published_at IS NULL ORDER BY id LIMIT 1 FOR UPDATE',
        jsonb_build_array(message_id)) AS (id bigint);
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('message "%s" does not wait in the outbox', message_id),
            HINT = 'Take the id from acemq.test_messages().  A request that was answered or has timed out is gone.';
    ELSIF ((acemq._test_read(row_id, NULL, false)).message).reply_to IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('message "%s" is not a request', message_id),
            HINT = 'A request has a reply_to in acemq.test_messages().';
    END IF;
    PERFORM acemq._test_add_reply(row_id, convert_to(payload::text, 'UTF8'), 'application/json', error);
    PERFORM acemq._test_remove(row_id);
END $$;
COMMENT ON FUNCTION acemq.test_reply IS
    'answers a request that waits in the outbox, as the other service would. test_drain() then delivers the reply';
