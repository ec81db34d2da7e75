-- The claim-check store.

CREATE OR REPLACE FUNCTION acemq._require_key(key text, state text = '22023', argument text = 'key', problem text = '') RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    IF key IS NULL OR key COLLATE "C" !~ '^[A-Za-z0-9][A-Za-z0-9._-]*$' OR length(key) > 128 THEN
        PERFORM acemq._require(argument, key), acemq._refuse(state, argument, problem || 'is no key of a claim check',
            'A key has 1 to 128 letters, digits, dots, underscores and dashes, and begins with a letter or a digit.');
    END IF;
    RETURN key;
END $$;
COMMENT ON FUNCTION acemq._require_key IS 'internal: refuses what cannot be the key of a claim check';

CREATE OR REPLACE FUNCTION acemq._framed_key(body bytea) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN substr(body, 1, 3) = decode('ac0101', 'hex') THEN encode(substr(body, 4, 129), 'escape') END
$$;
COMMENT ON FUNCTION acemq._framed_key IS 'internal: what should be the key of a checked body';

CREATE OR REPLACE FUNCTION acemq._redeemed(body bytea) RETURNS bytea LANGUAGE sql AS $$
    SELECT coalesce((SELECT payload FROM acemq.claim_check WHERE key = acemq._framed_key(body)), body)
$$;
COMMENT ON FUNCTION acemq._redeemed IS 'internal: the payload that a body refers to, else the body';

CREATE OR REPLACE FUNCTION acemq.claim_check_key(body bytea) RETURNS text
     IMMUTABLE STRICT PARALLEL SAFE
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN CASE WHEN acemq._framed_key(body) IS NOT NULL
                THEN acemq._require_key(acemq._framed_key(body), 'AQ002', 'body', 'refers to a payload by what ') END;
END $$;
COMMENT ON FUNCTION acemq.claim_check_key(bytea) IS
    'returns the key in a body that is a claim check, and null for any other body';

CREATE OR REPLACE FUNCTION acemq.claim_check_put(payload bytea) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    new_key text;
BEGIN
    PERFORM acemq._require('payload', payload);
    IF octet_length(payload) > 500 * 1024 * 1024 THEN
        PERFORM acemq._refuse('54000', 'payload', format('has %s bytes, which is more than the claim check keeps', octet_length(payload)),
                              'Check it in as several payloads of at most 500 MB.');
    END IF;
    INSERT INTO acemq.claim_check (key, payload) VALUES (gen_random_uuid(), payload) RETURNING key INTO new_key;
    IF NOT FOUND THEN
        RAISE triggered_action_exception USING MESSAGE = 'a trigger or rule of table "acemq.claim_check" has dropped the payload';
    END IF;
    RETURN new_key;
END $$;
COMMENT ON FUNCTION acemq.claim_check_put(bytea) IS
    'stores a payload in this transaction and returns the key, a random UUID';

CREATE OR REPLACE FUNCTION acemq.claim_check_get(key text) RETURNS bytea
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require_key(key);
    RETURN (SELECT payload FROM acemq.claim_check c WHERE c.key = $1 COLLATE "C");
END $$;
COMMENT ON FUNCTION acemq.claim_check_get(text) IS
    'returns the payload that is stored under a key, or null if there is none';

CREATE OR REPLACE FUNCTION acemq.claim_check_delete(key text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require_key(key);
    DELETE FROM acemq.claim_check c WHERE c.key = $1 COLLATE "C";
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.claim_check_delete(text) IS
    'deletes the payload under a key, even if a message still refers to it. Returns false if there is none';

CREATE OR REPLACE FUNCTION acemq.claim_check_encode(payload bytea, threshold integer DEFAULT 65536) RETURNS bytea
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._require('payload', payload), acemq._require_at_least('threshold', threshold, 0);
    RETURN CASE WHEN octet_length(payload) < coalesce(threshold, 65536) THEN decode('ac0100', 'hex') || payload
                ELSE decode('ac0101', 'hex') || convert_to(acemq.claim_check_put(payload), 'UTF8') END;
END $$;
COMMENT ON FUNCTION acemq.claim_check_encode(bytea, integer) IS
    'returns a message body for the payload. A payload of threshold bytes or more is stored, and the body holds only its key';

CREATE OR REPLACE FUNCTION acemq.claim_check_decode(body bytea) RETURNS bytea
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    key constant text := acemq.claim_check_key(body);
    payload constant bytea := CASE WHEN key IS NOT NULL THEN acemq.claim_check_get(key)
                                   WHEN substr(body, 1, 3) = decode('ac0100', 'hex') THEN substr(body, 4) ELSE body END;
BEGIN
    IF payload IS NULL THEN
        PERFORM acemq._require('body', body), acemq._not_found('AQ002',
            format('the payload of argument "body" is not held under key "%s"', key),
            'It was deleted or purged before the message was read, or it was checked in elsewhere.');
    END IF;
    RETURN payload;
END $$;
COMMENT ON FUNCTION acemq.claim_check_decode(bytea) IS
    'returns the payload of a body that claim_check_encode() or an AceMQ library has made. Any other body is returned unchanged';

-- The time that a message waits in the outbox does not count towards its payload's age.
CREATE OR REPLACE FUNCTION acemq.claim_check_purge(older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET row_security = off SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - acemq._duration('older_than', older_than, 0);
    purged bigint;
BEGIN
    -- The planner takes any array for short, so it always hashes this one.  A join could read the outbox for each payload.
    WITH needed (keys) AS MATERIALIZED (SELECT ARRAY(
             SELECT acemq._framed_key(body) FROM acemq.outbox
             WHERE published_at IS NULL AND CASE WHEN octet_length(body) <= 131 THEN acemq._framed_key(body) IS NOT NULL END
             UNION ALL SELECT claim FROM acemq.dead_letter WHERE claim IS NOT NULL)),
         kept AS (UPDATE acemq.claim_check SET created_at = clock_timestamp()
                  WHERE key = ANY (ARRAY(SELECT key FROM acemq.claim_check WHERE key = ANY ((TABLE needed)::text[]) FOR NO KEY UPDATE SKIP LOCKED)))
    DELETE FROM acemq.claim_check
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM acemq.claim_check
                            WHERE created_at <= cutoff AND key NOT IN (SELECT unnest(keys) FROM needed) FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.claim_check_purge(interval) IS
    'deletes payloads older than older_than, except those that an unsent message in the outbox, a dead letter in the table or a held message refers to, and returns how many';
