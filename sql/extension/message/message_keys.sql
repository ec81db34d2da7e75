-- What sql/common/message/message_keys.sql needs from the extension.

CREATE OR REPLACE FUNCTION acemq._stored_key(key text)
RETURNS TABLE (state text, mark text, expires_at timestamptz)
    LANGUAGE plpgsql STRICT ROWS 1 SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._on_outbox($q$
        SELECT state::text, claimed_by::text, expires_at
        FROM acemq.idempotency WHERE message_id = $1 #>> '{}'
        $q$, to_jsonb(key)) AS r (state text, mark text, expires_at timestamptz);
END $$;
COMMENT ON FUNCTION acemq._stored_key IS 'internal: the row of an idempotency key, if it has one';

CREATE OR REPLACE FUNCTION acemq._renew_keys(keys text[], retention interval) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        UPDATE acemq.idempotency SET expires_at = ($1 ->> 'until')::timestamptz WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM acemq.idempotency
            WHERE message_id = ANY ((SELECT $1 ->> 'keys')::text[])
              AND (state = 'CONFIRMED' AND expires_at < ($1 ->> 'limit')::timestamptz) IS TRUE
            FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING true
        $q$, jsonb_build_object('keys', keys::text, 'until', at + retention,
                                'limit', acemq._renewal_limit(at, retention)))
        AS r (is_renewed boolean);
END $$;
COMMENT ON FUNCTION acemq._renew_keys IS
    'internal: gives the keys of duplicates their whole retention again, if they have less than half';

CREATE OR REPLACE FUNCTION acemq._key_retention() RETURNS interval LANGUAGE sql
AS $$ SELECT acemq._setting('acemq.idempotency_retention')::interval $$;
COMMENT ON FUNCTION acemq._key_retention IS 'internal: for how long a consumer keeps an idempotency key';
