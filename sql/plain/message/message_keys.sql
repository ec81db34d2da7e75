-- What sql/common/message/message_keys.sql needs from the plain install.

-- This is inlined.  The LIMIT keeps it a lookup for each key, where a join could read the whole table.
CREATE OR REPLACE FUNCTION acemq._stored_key(key text)
RETURNS TABLE (state text, mark text, expires_at timestamptz)
    LANGUAGE sql STABLE
AS $$
    SELECT i.state::text, i.claimed_by::text, i.expires_at
    FROM acemq.idempotency i WHERE i.message_id = key COLLATE "C" LIMIT 1
$$;
COMMENT ON FUNCTION acemq._stored_key IS 'internal: the row of an idempotency key, if it has one';

CREATE OR REPLACE FUNCTION acemq._renew_keys(keys text[], retention interval) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    UPDATE acemq.idempotency SET expires_at = at + retention WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.idempotency
        WHERE message_id = ANY (keys)
          AND (state = 'CONFIRMED' AND expires_at < acemq._renewal_limit(at, retention)) IS TRUE
        FOR NO KEY UPDATE SKIP LOCKED));
END $$;
COMMENT ON FUNCTION acemq._renew_keys IS
    'internal: gives the keys of duplicates their whole retention again, if they have less than half';

CREATE OR REPLACE FUNCTION acemq._key_retention() RETURNS interval LANGUAGE sql
AS $$ SELECT now() + s.idempotency_retention - now() FROM acemq._settings() s $$;
COMMENT ON FUNCTION acemq._key_retention IS 'internal: for how long a consumer keeps an idempotency key';
