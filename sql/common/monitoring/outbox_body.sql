-- What an operator needs beside find_message_rows() to look at a sender's messages.

-- The outbox's views show no body, so that they can be granted to a role that must not read one.
CREATE OR REPLACE FUNCTION acemq.outbox_body(id bigint)
RETURNS TABLE (content_type text, payload jsonb, body bytea)
    LANGUAGE plpgsql ROWS 1 SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('id', id);
    RETURN QUERY
    SELECT nullif(o.content_type, ''), (acemq._parse_payload(bytes)).payload, bytes
    FROM jsonb_to_recordset(acemq._find_rows(format(
             $q$ SELECT content_type, encode(body, 'hex') AS hex FROM acemq.outbox WHERE id = %s $q$, id),
             'outbox')) AS o (content_type text, hex text),
         decode(hex, 'hex') AS bytes;
END $$;
COMMENT ON FUNCTION acemq.outbox_body IS
    'returns the body of a row of acemq.outbox_pending, acemq.outbox_retired or acemq.outbox_sent';

-- A consumer's copy is sent with its encoded properties, so the views know only its queue.  The column
-- `headers` of a retry has its type and its error instead, unless an earlier release has added it.
-- An error can quote a payload, which is why the views do not show it.
CREATE OR REPLACE FUNCTION acemq.outbox_copies(ids bigint[])
RETURNS TABLE (id bigint, type text, error text)
    LANGUAGE plpgsql ROWS 10 SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('ids', ids);
    RETURN QUERY
    SELECT o.id,
           coalesce(o.headers ->> 'type', acemq._amqp_header_text(decode(hex, 'hex'), 'x-acemq-type')),
           o.headers ->> 'error'
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             SELECT id, headers, encode(properties, 'hex') AS hex FROM acemq.outbox
             WHERE id = ANY (%L::bigint[]) AND (properties IS NOT NULL AND mandatory IS NULL) IS TRUE
             $q$, ids), 'outbox')) AS o (id bigint, headers jsonb, hex text);
END $$;
COMMENT ON FUNCTION acemq.outbox_copies IS
    'returns the type of those rows of the outbox that are a consumer''s copies, and for a retry the error that has caused it';

CREATE OR REPLACE FUNCTION acemq.outbox_retention() RETURNS interval
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT outbox_retention FROM acemq._relay_settings()
$$;
COMMENT ON FUNCTION acemq.outbox_retention IS 'returns for how long sent messages are kept, which is zero if they are not';
