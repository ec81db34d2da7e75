-- The idempotency store.
--
-- PL/pgSQL sets up each expression that it reaches anew in every transaction, and PERFORM starts
-- the executor.  So what a call rarely needs stands behind an IF.  test/bench/stores.py measures it.

CREATE OR REPLACE FUNCTION acemq._idempotency_check(key text, owner text) RETURNS text
    LANGUAGE plpgsql
AS $$
BEGIN
    owner := coalesce(owner, nullif(current_setting('acemq.owner', true), ''));
    IF key IS NULL OR key COLLATE "C" = '' OR length(key) > 255 OR owner COLLATE "C" = '' OR length(owner) > 64 THEN
        PERFORM acemq._require_text('key', key, 255), acemq._require_text('owner', owner, 64);
    END IF;
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'cannot change the idempotency store in a read-only transaction',
            HINT = 'Call it on the primary, in a read-write transaction.';
    END IF;
    RETURN owner;
END $$;
COMMENT ON FUNCTION acemq._idempotency_check IS
    'internal: checks a call, and returns the owner that it or acemq.owner names, or NULL';

-- A call that names no owner takes any claim that named none, because a pool changes the session.
-- A claim that was open during an upgrade may have the session's name without the prefix.
CREATE OR REPLACE FUNCTION acemq._is_owner(recorded text, named text) RETURNS boolean
    LANGUAGE sql STABLE
AS $$
    SELECT coalesce(recorded = named COLLATE "C", starts_with(recorded COLLATE "C", 'acemq-session/')
                                                  OR recorded = acemq._session_name() COLLATE "C")
$$;
COMMENT ON FUNCTION acemq._is_owner IS 'internal: whether a confirm or finish may take this owner''s claim';

-- An INSERT would wait for an open transaction that has inserted the key.  The advisory lock shows one without waiting.
-- A consumer or a library that inserts the key takes no such lock, so the call does wait for that one.
-- A lock_timeout would avoid it, but at the price of a subtransaction for each claim.
CREATE OR REPLACE FUNCTION acemq.idempotency_claim(key text, lease interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS acemq.claim
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    known_state text COLLATE "C";
    known_until timestamptz;
    stored_lease interval;
    seed bigint;
    at timestamptz;
    is_ours boolean := false;
BEGIN
    owner := acemq._idempotency_check(key, owner);
    IF lease IS NOT NULL THEN
        lease := acemq._duration('lease', lease, 1);
    END IF;
    SELECT state, expires_at INTO known_state, known_until
    FROM acemq.idempotency WHERE message_id = key COLLATE "C";
    IF known_until > clock_timestamp() THEN
        RETURN CASE known_state WHEN 'CONFIRMED' THEN acemq.claim 'duplicate' ELSE 'in_progress' END;
    END IF;

    SELECT idempotency_lease, lock_seed INTO stored_lease, seed FROM acemq.settings;
    IF NOT FOUND THEN
        SELECT idempotency_lease, lock_seed INTO stored_lease, seed FROM acemq._settings();
    END IF;
    lease := coalesce(lease, acemq._stored_duration('acemq.idempotency_lease', stored_lease));
    IF lease IS NULL THEN
        lease := acemq._duration('lease',
            acemq._interval_setting('acemq.idempotency_lease', 'ms', stored_lease), 1);
    END IF;
    IF owner IS NULL THEN
        owner := 'acemq-session/' || acemq._session_name();
    END IF;

    at := clock_timestamp();
    IF known_state IS NOT NULL THEN
        UPDATE acemq.idempotency SET state = 'CLAIMED', claimed_by = owner, recorded_at = at, expires_at = at + lease
        WHERE message_id = (SELECT message_id FROM acemq.idempotency WHERE message_id = key COLLATE "C"
                            AND expires_at <= clock_timestamp() FOR UPDATE SKIP LOCKED);
        is_ours := FOUND;
    ELSIF pg_try_advisory_xact_lock(hashtextextended(key COLLATE "C", seed)) THEN
        INSERT INTO acemq.idempotency VALUES (key, 'CLAIMED', owner, at, at + lease)
        ON CONFLICT (message_id) DO NOTHING;
        is_ours := FOUND;
    END IF;
    IF is_ours THEN
        RETURN acemq.claim 'claimed';
    END IF;
    RETURN CASE WHEN acemq.idempotency_confirmed(key) THEN 'duplicate' ELSE 'in_progress' END;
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
    kept_for interval;
    held boolean;
    at timestamptz;
BEGIN
    owner := acemq._idempotency_check(key, owner);
    IF retention IS NULL THEN
        SELECT idempotency_retention INTO kept_for FROM acemq.settings;
        kept_for := acemq._stored_duration('acemq.idempotency_retention', kept_for);
    END IF;
    IF kept_for IS NULL THEN
        kept_for := acemq._duration('retention', coalesce(retention, acemq._interval_setting(
            'acemq.idempotency_retention', 's', (acemq._settings()).idempotency_retention)), 1);
    END IF;

    -- The usual case.  A row with an xmax may be locked, and the retention must begin after the wait.
    at := clock_timestamp();
    UPDATE acemq.idempotency
    SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = at, expires_at = at + kept_for
    WHERE message_id = key COLLATE "C" AND state = 'CLAIMED' AND acemq._is_owner(claimed_by, owner) AND xmax = 0;
    IF FOUND THEN
        RETURN true;
    END IF;

    SELECT state = 'CLAIMED' AND acemq._is_owner(claimed_by, owner) INTO held
    FROM acemq.idempotency WHERE message_id = key COLLATE "C" FOR UPDATE;
    IF NOT FOUND THEN
        PERFORM pg_advisory_xact_lock(hashtextextended(key COLLATE "C", (acemq._settings()).lock_seed));
        SELECT state = 'CLAIMED' AND acemq._is_owner(claimed_by, owner) INTO held
        FROM acemq.idempotency WHERE message_id = key COLLATE "C" FOR UPDATE;
    END IF;
    at := clock_timestamp();
    INSERT INTO acemq.idempotency VALUES (key, 'CONFIRMED', NULL, at, at + kept_for)
    ON CONFLICT (message_id) DO UPDATE
    SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = excluded.recorded_at, expires_at = excluded.expires_at;
    RETURN held IS TRUE;
END $$;
COMMENT ON FUNCTION acemq.idempotency_confirm(text, interval, text) IS
    'records that the work for a key is done. Returns true if this owner still held the claim';

CREATE OR REPLACE FUNCTION acemq.idempotency_forget(key text, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    claimed_at timestamptz;
    claimed_until timestamptz;
BEGIN
    owner := coalesce(acemq._idempotency_check(key, owner), 'acemq-session/' || acemq._session_name());
    -- The second look finds a key that was forgotten and claimed again while we waited.
    FOR look IN 1 .. 2 LOOP
        DELETE FROM acemq.idempotency
        WHERE message_id = key COLLATE "C" AND state = 'CLAIMED' AND claimed_by = owner COLLATE "C"
        RETURNING recorded_at, expires_at INTO claimed_at, claimed_until;
        EXIT WHEN FOUND;
    END LOOP;
    IF claimed_at IS NOT NULL THEN
        DELETE FROM acemq.idempotency_result WHERE (message_id, recorded_at) = (key COLLATE "C", claimed_at);
    END IF;
    IF claimed_until > clock_timestamp() THEN
        RETURN true;
    END IF;

    -- One statement reads both tables, so a claim that commits meanwhile keeps its request.
    DELETE FROM acemq.idempotency_result WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.idempotency_result r
        WHERE r.message_id = key COLLATE "C" AND r.owner IS NOT NULL AND NOT EXISTS (
            SELECT FROM acemq.idempotency k
            WHERE k.message_id = key COLLATE "C" AND (k.expires_at > clock_timestamp()) IS TRUE)
        FOR UPDATE SKIP LOCKED));
    RETURN FOUND OR claimed_at IS NOT NULL;
END $$;
COMMENT ON FUNCTION acemq.idempotency_forget(text, text) IS
    'gives up the claim of this owner on a key, unless it is confirmed. If no claim is running, it also '
    'frees the key of its unfinished requests. Returns false if it did neither';

CREATE OR REPLACE FUNCTION acemq.idempotency_confirmed(key text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require_text('key', key, 255);
    RETURN EXISTS (SELECT FROM acemq.idempotency WHERE message_id = key COLLATE "C"
                   AND state = 'CONFIRMED' AND expires_at > clock_timestamp());
END $$;
COMMENT ON FUNCTION acemq.idempotency_confirmed(text) IS
    'returns whether a key is confirmed and has not yet expired';

CREATE OR REPLACE FUNCTION acemq._idempotency_purge() RETURNS bigint
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    purged bigint;
BEGIN
    DELETE FROM acemq.idempotency
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM acemq.idempotency WHERE expires_at <= at FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS purged = ROW_COUNT;
    IF acemq._has_results() THEN
        PERFORM acemq._delete_all_orphaned_results();
    END IF;
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq._idempotency_purge() IS
    'internal: deletes all expired claims and confirmations, and returns how many';
