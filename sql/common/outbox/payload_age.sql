-- Keeps the retention from deleting the payloads of claim checks that messages still need.  See relay/retention.sql.

-- ---- claim checks ----
--
-- The rule is that of claim_check_purge(): a payload that a dead letter or an unsent message refers to gets the age zero,
-- and the others are deleted by age.  After an outage, a message may be sent before a pass has seen it, so the relays reset
-- the age too.  No index finds the messages of a payload, so a pass first reads the dead letters and then the outbox, a
-- batch at a time.  That order follows a message that is retried meanwhile.  Once the pass is at the end of the outbox,
-- each call also deletes a batch.  relay/retention.sql lists the keys of the position.

-- Resetting every age in every pass would rewrite the same rows twice a minute, so a young payload is left alone.
CREATE OR REPLACE FUNCTION acemq._keep_payloads(keys text[], retention interval, cutoff timestamptz) RETURNS text[]
LANGUAGE plpgsql AS $$
DECLARE
    arguments constant jsonb := jsonb_build_object('keys', keys::text, 'young', now() - retention / 20, 'cutoff', cutoff);
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        UPDATE acemq.claim_check SET created_at = clock_timestamp() WHERE key = ANY (ARRAY(
            SELECT key FROM acemq.claim_check
            WHERE key = ANY (($1 ->> 'keys')::text[]) AND (created_at <= ($1 ->> 'young')::timestamptz) IS TRUE
            FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING true
        $q$, arguments) AS r (done boolean);
    RETURN ARRAY(SELECT key FROM acemq._on_outbox($q$
        SELECT key::text FROM acemq.claim_check
        WHERE key = ANY (($1 ->> 'keys')::text[]) AND (created_at <= ($1 ->> 'cutoff')::timestamptz) IS TRUE
        $q$, arguments) AS r (key text));
END $$;
COMMENT ON FUNCTION acemq._keep_payloads IS 'internal: resets the age of payloads, and returns those that are expired all the same';

CREATE OR REPLACE FUNCTION acemq._check_payloads_owner() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- _on_outbox() would run that owner's triggers as the owner of the outbox.
    IF (SELECT count(DISTINCT relowner) > 1 FROM pg_class
        WHERE oid IN ('acemq.outbox'::regclass, 'acemq.claim_check'::regclass)) THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = 'table "acemq.claim_check" has been changed',
            HINT = 'Give it the owner of acemq.outbox.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_payloads_owner IS
    'internal: fails unless the payloads have the owner of the outbox';

CREATE OR REPLACE FUNCTION acemq._has_old_payloads(retention interval) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM acemq._on_outbox($q$
        SELECT true FROM acemq.claim_check WHERE created_at <= ($1 #>> '{}')::timestamptz
        ORDER BY created_at LIMIT 1
        $q$, to_jsonb(now() - retention / 20)) AS r (is_old boolean));
END $$;
COMMENT ON FUNCTION acemq._has_old_payloads IS 'internal: whether any payload is old enough to have its age reset';

-- Nothing about the payloads may hold up sending.  The purge runs the same statements, and warns of an error that lasts.
CREATE OR REPLACE FUNCTION acemq._keep_sent_payloads(ids bigint[]) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '5ms' AS $$
DECLARE
    retention constant interval := (
        SELECT r.retention FROM acemq._retentions() r WHERE kind = 'claim_check');
    sent text[];
BEGIN
    IF retention IS NULL OR cardinality(ids) = 0 THEN
        RETURN;
    END IF;
    BEGIN
        SELECT keys INTO sent FROM acemq._on_outbox($q$
            SELECT array_agg(encode(substr(body, 4), 'escape')) FROM acemq.outbox
            WHERE id = ANY (($1 #>> '{}')::bigint[])
              AND CASE WHEN octet_length(body) <= 131
                       THEN substr(body, 1, 3) = decode('ac0101', 'hex') END
            $q$, to_jsonb(ids::text)) AS r (keys text[]);
        IF sent IS NOT NULL THEN
            PERFORM acemq._check_payloads_owner();
            PERFORM acemq._keep_payloads(sent, retention, '-infinity');
        END IF;
    EXCEPTION WHEN OTHERS THEN
        RAISE DEBUG 'acemq: could not reset the age of payloads: %', SQLERRM;
    END;
END $$;
COMMENT ON FUNCTION acemq._keep_sent_payloads IS 'internal: resets the age of the payloads of messages that are leaving the outbox';
