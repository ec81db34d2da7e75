-- Requests and their results.  sql/common/idempotency/idempotency_result.sql has the rule.

CREATE OR REPLACE FUNCTION acemq._key_recorded_at(key text) RETURNS timestamptz
    LANGUAGE plpgsql STRICT STABLE
AS $$
BEGIN
    RETURN (SELECT recorded_at FROM acemq.idempotency WHERE message_id = key);
END $$;
COMMENT ON FUNCTION acemq._key_recorded_at IS
    'internal: when an idempotency key was last claimed or confirmed; null if it has no row';

CREATE OR REPLACE FUNCTION acemq._has_results() RETURNS boolean LANGUAGE sql AS $$
    SELECT pg_relation_size('acemq.idempotency_result') > 0
$$;
COMMENT ON FUNCTION acemq._has_results IS 'internal: false if acemq.idempotency_result has no pages';

-- Only a row lock shows a change that the snapshot hides.  The exception releases the lock at once,
-- or the key's holder would wait for this transaction.
CREATE OR REPLACE FUNCTION acemq._require_current_key(key text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM acemq.idempotency WHERE message_id = key FOR SHARE SKIP LOCKED;
    RAISE raise_exception;
EXCEPTION WHEN raise_exception THEN
    NULL;
END $$;
COMMENT ON FUNCTION acemq._require_current_key IS
    'internal: raises 40001 if an idempotency key has changed since the transaction''s snapshot';

CREATE OR REPLACE FUNCTION acemq._refuse_other_request() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE SQLSTATE 'AQ012' USING MESSAGE = 'argument "key" was already used for another request',
        HINT = 'Use a new key for a new request, and repeat a request unchanged.';
END $$;
COMMENT ON FUNCTION acemq._refuse_other_request IS 'internal: raises AQ012';

CREATE OR REPLACE FUNCTION acemq.idempotency_begin(
    key text, request text, lease interval DEFAULT NULL, owner text DEFAULT NULL,
    OUT claim acemq.claim, OUT result text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    known record;
    hash constant bytea := sha256(convert_to(request, 'UTF8'));
BEGIN
    IF request IS NULL THEN
        PERFORM acemq._refuse('22004', 'request', 'must not be null',
                              'Pass the request, or an empty text to compare nothing.');
    END IF;
    claim := acemq.idempotency_claim(key, lease, owner);
    IF claim = 'claimed' THEN
        INSERT INTO acemq.idempotency_result (message_id, recorded_at, request_hash, owner)
        SELECT message_id, recorded_at, hash, claimed_by
        FROM acemq.idempotency WHERE message_id = key COLLATE "C" AND NOT EXISTS (
            SELECT FROM acemq.idempotency_result r
            WHERE r.message_id = key COLLATE "C" AND r.owner IS NOT NULL
              AND r.recorded_at > now() - interval '24 h' AND r.request_hash <> hash);
        IF NOT FOUND THEN
            PERFORM acemq._refuse_other_request();
        END IF;
        RETURN;
    END IF;

    -- The key may have changed since the claim, so the answer comes from this one statement.
    -- The LIMIT keeps the planner from choosing a join that reads all results.
    SELECT k.state, k.xmax <> 0 AS may_have_changed, stored.* INTO known
    FROM acemq.idempotency k LEFT JOIN LATERAL (
        SELECT r.request_hash, r.result FROM acemq.idempotency_result r
        WHERE (r.message_id, r.recorded_at) = (k.message_id, k.recorded_at) LIMIT 1) stored ON true
    WHERE k.message_id = key COLLATE "C" AND k.expires_at > clock_timestamp();
    IF known.may_have_changed AND current_setting('transaction_isolation') <> 'read committed' THEN
        PERFORM acemq._require_current_key(key COLLATE "default");
    END IF;
    IF known.request_hash <> hash THEN
        PERFORM acemq._refuse_other_request();
    END IF;
    claim := CASE known.state WHEN 'CONFIRMED' THEN acemq.claim 'duplicate' ELSE 'in_progress' END;
    result := known.result;
END $$;
COMMENT ON FUNCTION acemq.idempotency_begin(text, text, interval, text) IS
    'claims a key for a request, as idempotency_claim() does, and returns the stored result to a duplicate. Raises AQ012 if the key has another request';

CREATE OR REPLACE FUNCTION acemq.idempotency_finish(
    key text, result text, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
#variable_conflict use_variable
DECLARE
    was_recorded_at timestamptz;
    was_kept_until timestamptz;
    held boolean;
    kept_for interval;
    at timestamptz;
BEGIN
    owner := acemq._idempotency_check(key, owner);
    IF octet_length(result) > 1024 * 1024 THEN
        PERFORM acemq._refuse('54000', 'result', 'is larger than 1 MB',
                              'Keep the result in a table of your own, and pass its id.');
    END IF;

    SELECT recorded_at, expires_at, state = 'CLAIMED' AND acemq._is_owner(claimed_by, owner)
    INTO was_recorded_at, was_kept_until, held
    FROM acemq.idempotency WHERE message_id = key COLLATE "C" FOR UPDATE;
    IF NOT FOUND THEN
        -- An open transaction may be adding the key, with a result that has to be kept.
        PERFORM pg_advisory_xact_lock(hashtextextended(key COLLATE "C", (acemq._settings()).lock_seed));
        SELECT recorded_at, expires_at INTO was_recorded_at, was_kept_until
        FROM acemq.idempotency WHERE message_id = key COLLATE "C" FOR UPDATE;
    END IF;

    -- The usual case.  idempotency_confirm() would take the long way, because the row is locked.
    IF held AND retention IS NULL THEN
        SELECT idempotency_retention INTO kept_for FROM acemq.settings;
        kept_for := acemq._stored_duration('acemq.idempotency_retention', kept_for);
    ELSIF held THEN
        kept_for := acemq._duration('retention', retention, 1);
    END IF;
    IF kept_for IS NOT NULL THEN
        at := clock_timestamp();
        UPDATE acemq.idempotency
        SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = at, expires_at = at + kept_for
        WHERE message_id = key COLLATE "C";
    ELSE
        held := acemq.idempotency_confirm(key, retention, owner);
        at := acemq._key_recorded_at(key COLLATE "default");
    END IF;

    -- As results_finish() in src/idempotency/results.c.
    WITH earlier AS (
        DELETE FROM acemq.idempotency_result r
        WHERE r.message_id = key COLLATE "C" AND r.owner IS NOT NULL
          AND r.recorded_at > at - interval '24 h' AND r.recorded_at <> was_recorded_at)
    UPDATE acemq.idempotency_result r
    SET recorded_at = at,
        result = CASE WHEN acemq._is_owner(r.owner, owner) THEN result ELSE r.result END,
        owner = CASE WHEN NOT acemq._is_owner(r.owner, owner) THEN r.owner END
    WHERE (r.message_id, r.recorded_at) = (key COLLATE "C", was_recorded_at)
      AND (r.owner IS NOT NULL OR was_kept_until > clock_timestamp());
    RETURN held;
END $$;
COMMENT ON FUNCTION acemq.idempotency_finish(text, text, interval, text) IS
    'confirms a key, as idempotency_confirm() does, and stores the result of the request that this owner has begun';
