-- The idempotency store.

CREATE OR REPLACE FUNCTION acemq._idempotency_owner(key text, owner text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    owner := coalesce(owner, nullif(current_setting('acemq.owner', true), ''), acemq._session_name());
    PERFORM acemq._require_text('key', key, 255), acemq._require_text('owner', owner, 64);
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'cannot change the idempotency store in a read-only transaction',
            HINT = 'Call it on the primary, in a read-write transaction.';
    END IF;
    RETURN owner;
END $$;
COMMENT ON FUNCTION acemq._idempotency_owner IS 'internal: checks a call, and returns the owner or its default';

-- An INSERT would wait for an open transaction that has inserted the key.  The advisory lock shows one without waiting.
-- A transaction that inserts the key directly takes no such lock, so the call does wait for that one.
CREATE OR REPLACE FUNCTION acemq.idempotency_claim(key text, lease interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS acemq.claim
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    s constant acemq.settings := acemq._settings();
BEGIN
    owner := acemq._idempotency_owner(key, owner);
    lease := acemq._duration('lease', coalesce(lease, acemq._session_interval('acemq.idempotency_lease', 'ms'), s.idempotency_lease), 1);
    IF EXISTS (SELECT FROM acemq.idempotency WHERE message_id = key) THEN
        UPDATE acemq.idempotency SET state = 'CLAIMED', claimed_by = owner, recorded_at = at, expires_at = at + lease
        FROM clock_timestamp() at
        WHERE message_id = (SELECT message_id FROM acemq.idempotency WHERE message_id = key AND expires_at <= clock_timestamp()
                            FOR UPDATE SKIP LOCKED);
    ELSIF pg_try_advisory_xact_lock(hashtextextended(key, s.lock_seed)) THEN
        INSERT INTO acemq.idempotency SELECT key, 'CLAIMED', owner, at, at + lease FROM clock_timestamp() at
        ON CONFLICT (message_id) DO NOTHING;
    END IF;
    RETURN CASE WHEN FOUND THEN 'claimed' WHEN acemq.idempotency_confirmed(key) THEN 'duplicate' ELSE 'in_progress' END;
END $$;
COMMENT ON FUNCTION acemq.idempotency_claim(text, interval, text) IS
    'claims a key, and returns claimed (do the work), duplicate (the work is done) or in_progress (somebody else is doing it)';

CREATE OR REPLACE FUNCTION acemq.idempotency_first_time(key text, lease interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN acemq.idempotency_claim(key, lease, owner) = 'claimed';
END $$;
COMMENT ON FUNCTION acemq.idempotency_first_time(text, interval, text) IS
    'claims a key. Returns true if you should do the work, and false if it is done or somebody else is doing it';

CREATE OR REPLACE FUNCTION acemq.idempotency_confirm(key text, retention interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    s constant acemq.settings := acemq._settings();
    held boolean;
BEGIN
    owner := acemq._idempotency_owner(key, owner);
    retention := acemq._duration('retention',
        coalesce(retention, acemq._session_interval('acemq.idempotency_retention', 's'), s.idempotency_retention), 1);
    SELECT state = 'CLAIMED' AND claimed_by = owner INTO held FROM acemq.idempotency WHERE message_id = key FOR UPDATE;
    IF NOT FOUND THEN
        PERFORM pg_advisory_xact_lock(hashtextextended(key, s.lock_seed));
        SELECT state = 'CLAIMED' AND claimed_by = owner INTO held FROM acemq.idempotency WHERE message_id = key FOR UPDATE;
    END IF;
    INSERT INTO acemq.idempotency SELECT key, 'CONFIRMED', NULL, at, at + retention FROM clock_timestamp() at
    ON CONFLICT (message_id) DO UPDATE
    SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = excluded.recorded_at, expires_at = excluded.expires_at;
    RETURN held IS TRUE;
END $$;
COMMENT ON FUNCTION acemq.idempotency_confirm(text, interval, text) IS
    'records that the work for a key is done. Returns true if this owner still held the claim';

CREATE OR REPLACE FUNCTION acemq.idempotency_forget(key text, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    owner := acemq._idempotency_owner(key, owner);
    -- The second look finds a key that was forgotten and claimed again while we waited.
    FOR look IN 1 .. 2 LOOP
        DELETE FROM acemq.idempotency WHERE message_id = key AND state = 'CLAIMED' AND claimed_by = owner;
        IF FOUND THEN
            RETURN true;
        END IF;
    END LOOP;
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq.idempotency_forget(text, text) IS
    'gives up the claim of this owner on a key, unless it is confirmed. Returns false if there is no such claim';

CREATE OR REPLACE FUNCTION acemq.idempotency_confirmed(key text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require_text('key', key, 255);
    RETURN EXISTS (SELECT FROM acemq.idempotency WHERE message_id = key AND state = 'CONFIRMED' AND expires_at > clock_timestamp());
END $$;
COMMENT ON FUNCTION acemq.idempotency_confirmed(text) IS
    'returns whether a key is confirmed and has not yet expired';

CREATE OR REPLACE FUNCTION acemq.idempotency_purge() RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    purged bigint;
BEGIN
    DELETE FROM acemq.idempotency
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM acemq.idempotency WHERE expires_at <= at FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.idempotency_purge() IS
    'deletes expired claims and confirmations, and returns how many';
