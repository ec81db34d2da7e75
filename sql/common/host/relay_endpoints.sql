-- What acemq-relay calls before and after it posts messages to an endpoint.  It holds no transaction
-- in between.  managed/endpoint/store_batch.c passes the messages of one consumer together.

-- Returns a row for each message, or none if the consumer or the `subjects` that have a schema have
-- changed.  The state is one of these:
--
--   duplicate   as _key_verdict() defines it
--   new         with its request.  `problem` says why its JSON could not be parsed
--   a cause     id_conflict, discarded, invalid or unknown_version, as `problem` explains.  With the
--               last, `request_body` is what the message awaits
--
-- A claimed key counts as new, because the route has claimed it, and answers for it.
--
-- message_keys.sql explains `types`.  The message is null if the program only asks for the key.
-- `payloads` has the JSON of each message, and `checks` what must fit a schema.
CREATE OR REPLACE FUNCTION acemq._consume_admit(
    id uuid, generation bigint, keys text[], types text[], messages acemq.message[],
    payloads bytea[], checks bytea[], subjects bigint)
RETURNS TABLE (state text, problem text, request_id text, request_body text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s'
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
    SET timezone = 'UTC'
AS $$
DECLARE
    c record;
    stored text[];
    marks jsonb; -- of the confirmed keys
    m acemq.message;
    payload text;
    request record;
    refusal acemq._refusal;
BEGIN
    PERFORM acemq._consume_check_owner();
    SELECT name, idempotency_scope, deploy INTO c FROM acemq.consumer t
    WHERE t.id = $1 AND t.run_as = session_user AND t.xmin::text::bigint = generation;
    IF NOT FOUND OR subjects <> acemq._subjects_digest() THEN
        RETURN;
    END IF;
    stored := ARRAY(SELECT acemq._scoped_key(c.idempotency_scope, key) FROM unnest(keys) key);
    -- Not _key_verdicts(), which in the extension would wait for a lock on the outbox.
    SELECT jsonb_object_agg(message_id, claimed_by) INTO marks FROM acemq.idempotency i
    WHERE message_id = ANY (stored) AND (i.state = 'CONFIRMED') IS TRUE;

    FOR place IN 1 .. cardinality(keys) LOOP
        m := messages[place];
        state := 'new';
        problem := NULL;
        request_id := NULL;
        request_body := NULL;
        IF jsonb_exists(marks, stored[place]) THEN
            state := acemq._key_verdict('CONFIRMED', marks ->> stored[place], NULL, types[place], NULL);
            IF state = 'reused' THEN
                state := acemq._conflict_cause(marks ->> stored[place]);
                problem := acemq._id_conflict(marks ->> stored[place], types[place]);
            END IF;
        ELSIF checks[place] IS NOT NULL THEN
            refusal := acemq._endpoint_check(c.name, c.deploy COLLATE "default", m, checks[place]);
            IF refusal.message IS NOT NULL THEN
                state := acemq._refusal_cause(refusal);
                problem := refusal.message;
                request_body := refusal.awaits;
            END IF;
        END IF;
        IF state = 'new' AND m.type IS NOT NULL THEN
            problem := (acemq._parse_payload(payloads[place])).problem;
            payload := CASE WHEN problem IS NULL THEN convert_from(payloads[place], 'UTF8') END;
            request := acemq._endpoint_request(c.name, stored[place], m, payload);
            request_id := request.id;
            request_body := request.body;
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._consume_admit IS
    'internal: finds the duplicates among the messages of an endpoint, and writes the requests';

-- A payload that is too deep or too large to be checked must not fail the other messages.
CREATE OR REPLACE FUNCTION acemq._endpoint_check(
    consumer text, deploy text, m acemq.message, body bytea)
    RETURNS acemq._refusal LANGUAGE plpgsql
AS $$
BEGIN
    RETURN acemq._received_refusal(deploy, m.type, m.version, body,
                                   acemq._schema_envelope(m, consumer, false));
EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
    RETURN ROW(SQLSTATE, SQLERRM, NULL, NULL)::acemq._refusal;
END $$;
COMMENT ON FUNCTION acemq._endpoint_check IS 'internal: how a message breaks its schema, or null';

-- Confirms the keys of messages that have taken effect, unless the application has done that.
-- Returns the positions of those that it has claimed and not confirmed.  A duplicate has no type.
--
-- Some frameworks commit just after the answer, so this waits a moment for a key that an open
-- transaction has written.  It cannot wait long, because the other endpoints share the connection.
CREATE OR REPLACE FUNCTION acemq._consume_record(
    id uuid, keys text[], types text[], retention interval)
    RETURNS SETOF integer
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET lock_timeout = '200ms' SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    c record;
    stored text[];
    claimed text[]; -- null if all keys were missing
    at constant timestamptz := clock_timestamp();
BEGIN
    PERFORM acemq._consume_check_owner();
    SELECT name, idempotency_scope INTO c FROM acemq.consumer t
    WHERE t.id = $1 AND t.run_as = session_user;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    stored := ARRAY(SELECT acemq._scoped_key(c.idempotency_scope, key) FROM unnest(keys) key);

    -- A wait for the table must not be taken for a claim.
    LOCK acemq.idempotency IN ROW EXCLUSIVE MODE;
    BEGIN
        claimed := acemq._endpoint_confirm(stored, types, retention);
    EXCEPTION WHEN lock_not_available THEN
        SET LOCAL lock_timeout = '10ms';
        FOR i IN 1 .. cardinality(stored) LOOP
            BEGIN
                claimed := claimed
                           || acemq._endpoint_confirm(ARRAY[stored[i]], ARRAY[types[i]], retention);
            EXCEPTION WHEN lock_not_available THEN
                claimed := claimed || stored[i];
            END;
        END LOOP;
    END;
    IF claimed IS NOT NULL THEN
        PERFORM acemq._renew_keys(stored, retention) FROM acemq.idempotency
        WHERE message_id = ANY (stored)
          AND (expires_at < acemq._renewal_limit(at, retention)) IS TRUE
        LIMIT 1;
        RETURN QUERY SELECT place FROM generate_subscripts(stored, 1) place
                     WHERE stored[place] = ANY (claimed);
        stored := ARRAY(SELECT unnest(stored) EXCEPT SELECT unnest(claimed));
    END IF;
    PERFORM acemq._dead_letter_settle(c.name, stored);
END $$;
COMMENT ON FUNCTION acemq._consume_record IS
    'internal: confirms the keys of the messages that an endpoint has accepted';

-- Unlike _record_keys(), this follows the work, so a confirmed key is no duplicate.  If the application
-- has confirmed it, it gets the mark of its type here.  The result is null if all keys were missing.
CREATE OR REPLACE FUNCTION acemq._endpoint_confirm(stored text[], types text[], retention interval)
    RETURNS text[]
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    added bigint;
    marks jsonb;
BEGIN
    INSERT INTO acemq.idempotency
    SELECT key, 'CONFIRMED', acemq._type_mark(type), at, at + retention
    FROM unnest(stored, types) AS k (key, type)
    ON CONFLICT (message_id) DO NOTHING;
    GET DIAGNOSTICS added = ROW_COUNT;
    IF added = cardinality(stored) THEN
        RETURN NULL;
    END IF;
    UPDATE acemq.idempotency
    SET state = 'CONFIRMED', claimed_by = NULL, recorded_at = at, expires_at = at + retention
    WHERE message_id = ANY (stored) AND acemq._key_verdict(state, NULL, expires_at, NULL, at) = 'new';

    SELECT jsonb_object_agg(key, acemq._type_mark(type)) INTO marks
    FROM unnest(stored, types) AS k (key, type) WHERE type IS NOT NULL;
    UPDATE acemq.idempotency SET claimed_by = marks ->> message_id
    WHERE message_id = ANY (stored)
      AND (state = 'CONFIRMED' AND claimed_by IS NULL AND jsonb_exists(marks, message_id)) IS TRUE;
    RETURN ARRAY(SELECT message_id::text FROM acemq.idempotency
                 WHERE message_id = ANY (stored) AND (state <> 'CONFIRMED') IS TRUE);
END $$;
COMMENT ON FUNCTION acemq._endpoint_confirm IS
    'internal: confirms the keys that have no running claim, and returns the others';
