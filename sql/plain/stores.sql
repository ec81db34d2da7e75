-- The idempotency store, the schema registry and the claim-check store.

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

CREATE OR REPLACE FUNCTION acemq._session_interval(name text, default_unit text) RETURNS interval LANGUAGE sql STABLE AS $$
    SELECT regexp_replace(acemq._session_setting(name), '^[0-9]+$', E'\\& ' || default_unit)::interval
$$;
COMMENT ON FUNCTION acemq._session_interval IS 'internal: a time that the session has SET, or NULL';

-- An INSERT would wait for an open transaction that has inserted the key.  The advisory lock shows one without waiting.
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

-- ---- schema registry ----

-- What a standby lacks may be on its way, and a consumer must not give up on the message for that.
CREATE OR REPLACE FUNCTION acemq._not_found(state text, message text, hint text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF pg_is_in_recovery() THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = message || ' on this standby', HINT = 'Try again later, or ask the primary.';
    END IF;
    RAISE USING ERRCODE = state, MESSAGE = message, HINT = hint;
END $$;
COMMENT ON FUNCTION acemq._not_found IS 'internal: raises the error for a missing schema or payload';

CREATE OR REPLACE FUNCTION acemq._schema_entry(subject text, format text, definition text) RETURNS acemq.schema_registry LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._require_text('subject', subject, 255), acemq._require_text('format', format, 32),
            acemq._require_text('definition', definition);
    IF octet_length(definition) > 16 * 1024 * 1024 THEN
        PERFORM acemq._refuse('54000', 'definition', format('has %s bytes, which is more than the registry keeps', octet_length(definition)),
                              'Register parts of at most 16 MB.');
    END IF;
    RETURN ROW(NULL, subject, NULL, format, definition, encode(sha256(convert_to(definition, 'UTF8')), 'hex'),
               clock_timestamp())::acemq.schema_registry;
END $$;
COMMENT ON FUNCTION acemq._schema_entry IS 'internal: checked arguments as a row without id and version';

-- The lock on the counter makes ids follow the order of commits.  Another round is needed if somebody writes without it.
CREATE OR REPLACE FUNCTION acemq._schema_add(entry acemq.schema_registry, OUT stored acemq.schema_registry) LANGUAGE plpgsql AS $$
DECLARE
    counter integer;
    next_id bigint;
    next_version bigint;
BEGIN
    -- A schema-only dump brings no counter.
    INSERT INTO acemq.schema_registry_seq SELECT 1, 0 WHERE NOT EXISTS (TABLE acemq.schema_registry) ON CONFLICT DO NOTHING;
    SELECT last_id INTO counter FROM acemq.schema_registry_seq FOR UPDATE;
    IF NOT FOUND THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'table "acemq.schema_registry_seq" has no row',
            HINT = 'Run INSERT INTO acemq.schema_registry_seq SELECT 1, coalesce(max(id), 0) FROM acemq.schema_registry.';
    END IF;
    FOR round IN 1 .. 6 LOOP
        SELECT * INTO stored FROM acemq.schema_registry WHERE id BETWEEN entry.id AND entry.id ORDER BY id;
        IF NOT FOUND THEN
            SELECT * INTO stored FROM acemq.schema_registry WHERE (subject, fingerprint) = (entry.subject, entry.fingerprint);
        END IF;
        IF FOUND THEN
            UPDATE acemq.schema_registry_seq SET last_id = stored.id WHERE last_id < stored.id;
            RETURN;
        ELSIF entry.id IS NULL AND EXISTS (SELECT FROM acemq.schema_compatibility WHERE subject = entry.subject AND level <> 'none') THEN
            RAISE feature_not_supported USING MESSAGE = 'compatibility checks need the acemq extension',
                HINT = 'Delete the subject''s row in acemq.schema_compatibility.';
        END IF;
        SELECT coalesce(entry.id, greatest(counter, (SELECT id FROM acemq.schema_registry ORDER BY id DESC LIMIT 1))::bigint + 1)
        INTO next_id;
        SELECT coalesce(entry.schema_version, max(schema_version)::bigint + 1, 1) INTO next_version
        FROM acemq.schema_registry WHERE subject = entry.subject;
        IF greatest(next_id, next_version) > 2147483647 THEN
            RAISE sequence_generator_limit_exceeded USING HINT = 'Look for a schema that was imported with a high number.',
                MESSAGE = CASE WHEN next_id > 2147483647 THEN 'there are no ids left for schemas'
                               ELSE format('there are no versions left for subject "%s"', entry.subject) END;
        END IF;
        INSERT INTO acemq.schema_registry
        VALUES (next_id, entry.subject, next_version, entry.format, entry.definition, entry.fingerprint, entry.registered_at)
        ON CONFLICT DO NOTHING;
    END LOOP;
    RAISE serialization_failure USING MESSAGE = format('could not add a schema of subject "%s"', entry.subject), HINT = 'Try again.';
END $$;
COMMENT ON FUNCTION acemq._schema_add IS 'internal: adds a schema, or returns the one that has its id or its definition';

CREATE OR REPLACE FUNCTION acemq.schema_register(subject text, format text, definition text) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    entry constant acemq.schema_registry := acemq._schema_entry(subject, format, definition);
BEGIN
    RETURN coalesce((SELECT r FROM acemq.schema_registry r WHERE (r.subject, r.fingerprint) = (entry.subject, entry.fingerprint)),
                    acemq._schema_add(entry));
END $$;
COMMENT ON FUNCTION acemq.schema_register(text, text, text) IS
    'registers a definition under a subject, unless it is there already, and returns its row';

CREATE OR REPLACE FUNCTION acemq.schema_import(id integer, subject text, format text, definition text,
                                    version integer DEFAULT NULL, registered_at timestamptz DEFAULT NULL)
    RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    entry acemq.schema_registry := acemq._schema_entry(subject, format, definition);
    stored acemq.schema_registry;
    problem text;
BEGIN
    PERFORM acemq._require('id', id), acemq._require_at_least('id', id, 1), acemq._require_at_least('version', version, 1),
            acemq._require_near('registered_at', registered_at);
    SELECT id, version, coalesce(registered_at, entry.registered_at) INTO entry.id, entry.schema_version, entry.registered_at;
    stored := acemq._schema_add(entry);
    problem := CASE WHEN stored.id <> id THEN format('this definition is registered for subject "%s" under another id', subject)
                    WHEN (stored.subject, stored.fingerprint) <> (subject, entry.fingerprint) THEN format('the schema id %s is taken', id)
                    WHEN stored.schema_version <> version THEN format('the schema with id %s has another version', id) END;
    IF problem IS NOT NULL THEN
        RAISE unique_violation USING MESSAGE = problem,
            HINT = CASE WHEN stored.subject <> subject AND stored.fingerprint = entry.fingerprint
                        THEN 'An id can belong to only one subject. Skip this import, since the id already stands for '
                             'this definition. To write messages with the id, use the subject and version that have it.'
                        ELSE 'Ids and versions never change: import before anything is registered.' END,
            DETAIL = format('Id %s is version %s of subject "%s".', stored.id, stored.schema_version, stored.subject);
    END IF;
    RETURN stored;
END $$;
COMMENT ON FUNCTION acemq.schema_import(integer, text, text, text, integer, timestamptz) IS
    'adds a schema under a given id, unless it is there already, and returns its row. Raises 23505 if it conflicts with another schema';

CREATE OR REPLACE FUNCTION acemq.schema_latest(subject text) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    stored acemq.schema_registry;
BEGIN
    SELECT * INTO stored FROM acemq.schema_registry r WHERE r.subject = $1 ORDER BY schema_version DESC, id DESC LIMIT 1;
    IF NOT FOUND THEN
        PERFORM acemq._require('subject', subject), acemq._not_found('AQ001',
            format('no schema is registered for subject "%s"', subject), 'Register one with acemq.schema_register().');
    END IF;
    RETURN stored;
END $$;
COMMENT ON FUNCTION acemq.schema_latest(text) IS 'returns the highest version of the subject, or raises AQ001';

CREATE OR REPLACE FUNCTION acemq.schema_by_id(id integer) RETURNS acemq.schema_registry
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    stored acemq.schema_registry;
BEGIN
    -- Only the primary key gives this order.  With "id = $1", the planner may read all of another index that has the id.
    SELECT * INTO stored FROM acemq.schema_registry r WHERE r.id BETWEEN $1 AND $1 ORDER BY r.id;
    IF NOT FOUND THEN
        PERFORM acemq._require('id', id), acemq._not_found('AQ001', format('no schema has the id %s', id),
            'acemq.schema_import() brings in a schema with the id that it has elsewhere.');
    END IF;
    RETURN stored;
END $$;
COMMENT ON FUNCTION acemq.schema_by_id(integer) IS 'returns the schema with this id, or raises AQ001';

CREATE OR REPLACE FUNCTION acemq.schema_versions(subject text) RETURNS SETOF acemq.schema_registry
       ROWS 10
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require('subject', subject);
    RETURN QUERY SELECT * FROM acemq.schema_registry r WHERE r.subject = $1 ORDER BY schema_version, id;
END $$;
COMMENT ON FUNCTION acemq.schema_versions(text) IS 'returns all versions of the subject, in ascending order';

CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_insert() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.schema_registry_seq SET last_id = greatest(last_id, NEW.last_id) WHERE only_row = NEW.only_row AND NEW.last_id IS NOT NULL;
    RETURN CASE WHEN NOT FOUND THEN NEW END;
END $$;
COMMENT ON FUNCTION acemq._schema_registry_seq_insert() IS
    'internal: takes a row of acemq.schema_registry_seq that is there already for the higher count';

CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    INSERT INTO acemq.schema_registry_seq VALUES (1, 0);
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._schema_registry_seq_truncate() IS 'internal: puts the row of the counter back after a TRUNCATE';

-- ---- claim checks ----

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
    RETURN (SELECT payload FROM acemq.claim_check c WHERE c.key = $1);
END $$;
COMMENT ON FUNCTION acemq.claim_check_get(text) IS
    'returns the payload that is stored under a key, or null if there is none';

CREATE OR REPLACE FUNCTION acemq.claim_check_delete(key text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require_key(key);
    DELETE FROM acemq.claim_check c WHERE c.key = $1;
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
    'deletes payloads older than older_than, except those that an unsent message in the outbox or a row of acemq.dead_letters refers to, and returns how many';
