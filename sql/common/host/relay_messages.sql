-- What acemq-relay calls for the messages of any consumer: to read them, to make commits durable, and
-- to add retries and dead letters.

-- The program finds strings and plain numbers itself.  It asks for other values, which have several
-- spellings.
CREATE OR REPLACE FUNCTION acemq._consume_field(bytes bytea, path text[]) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    field constant jsonb := (acemq._parse_payload(bytes)).payload #> path;
BEGIN
    RETURN acemq._field_key(field);
END $$;
COMMENT ON FUNCTION acemq._consume_field IS 'internal: a field of a payload as a key';

CREATE OR REPLACE FUNCTION acemq._consume_claim(key text) RETURNS bytea
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._consume_check_owner();
    RETURN (SELECT payload FROM acemq.claim_check c
            WHERE c.key = $1 AND EXISTS (SELECT FROM acemq.consumer WHERE run_as = session_user));
END $$;
COMMENT ON FUNCTION acemq._consume_claim IS 'internal: redeems a claim check for a consumer';

-- A commit waits for the disk and for synchronous standbys only if it has written WAL.  This one
-- then covers all earlier commits of the server, those of a duplicate's first copy too.
--
-- It ends each round of calls, so it also removes what a rollback leaves in the session.  Prepared
-- statements are removed only here, because looking for them after each call would cost too much.
CREATE OR REPLACE FUNCTION acemq._consume_flush() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    prepared text;
BEGIN
    FOR prepared IN
        SELECT name FROM pg_prepared_statements WHERE from_sql AND name <> 'acemq_types'
    LOOP
        EXECUTE format('DEALLOCATE %I', prepared);
    END LOOP;
    DISCARD SEQUENCES;
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        SET LOCAL synchronous_commit = on;
    END IF;
    -- The program has to see the warning of a commit that gave up waiting for a standby.
    SET LOCAL client_min_messages = warning;
    PERFORM setval('acemq.consumer_flush', 1), pg_advisory_unlock_all();
END $$;
COMMENT ON FUNCTION acemq._consume_flush IS
    'internal: makes this transaction''s commit wait until all earlier ones are durable';

-- A call at REPEATABLE READ cannot see a dead letter that commits after its snapshot, and so would
-- not remove it.  But if the dead letter leaves an expired key, that call gets 40001 when it
-- records the key, and is repeated.  This session may be older than a setting that the handlers'
-- sessions have.
CREATE OR REPLACE FUNCTION acemq._leave_expired_key(key text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('default_transaction_isolation') <> 'read committed' OR EXISTS (
        SELECT FROM pg_db_role_setting, unnest(setconfig) setting
        WHERE starts_with(setting, 'default_transaction_isolation=')
          AND (setrole = 0 OR pg_get_userbyid(setrole) = session_user)
          AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())))
    THEN
        INSERT INTO acemq.idempotency SELECT key, 'CLAIMED', NULL, now(), now()
        WHERE key IS NOT NULL ON CONFLICT (message_id) DO NOTHING;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._leave_expired_key IS
    'internal: makes a call that cannot see a new dead letter with its key fail';

-- `kind` is retry, dead_lettered, parked or reply.  The arguments from `place` on are for the table
-- of dead letters, except that the `place` of a retry has what outbox_copies() shows.
CREATE OR REPLACE FUNCTION acemq._consume_copy(
    id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text,
    place text, m acemq.message, payload bytea, error text, error_code text, error_context text,
    key text)
RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_own(id);
    facts constant jsonb := place::jsonb;
    has_lane constant boolean := jsonb_exists(facts, 'lane');
    added bigint;
BEGIN
    PERFORM acemq._consume_check_owner();
    -- An open deploy may have locked the consumer's row.  The program cannot wait for that.
    IF has_lane THEN
        SET LOCAL lock_timeout = '100ms';
    END IF;
    IF kind IN ('dead_lettered', 'parked')
       AND (c.dead_letters = 'table' OR has_lane OR jsonb_exists(facts, 'awaits')) THEN
        m.payload := (acemq._parse_payload(payload)).payload;
        key := acemq._scoped_key(c.idempotency_scope,
                                 coalesce(key, CASE c.idempotency_key WHEN 'id' THEN m.id END));
        IF acemq._dead_letter_add(id, kind, m, error, error_code, error_context, properties,
                                  body, key, facts)
        THEN
            PERFORM acemq._leave_expired_key(key);
            RETURN;
        END IF;
    ELSIF kind = 'reply' AND c.mode <> 'serve' THEN
        PERFORM acemq._refuse('22023', 'kind', 'cannot be reply for this consumer',
                              'Only a consumer in mode serve replies.');
    ELSIF kind = 'reply' AND octet_length(body) > greatest(acemq._max_body_size(), 4096) THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the handler''s result is too large',
            HINT = 'Return less, or raise max_body_size in acemq.settings.';
    END IF;
    INSERT INTO acemq.outbox (message_id, exchange, routing_key, content_type, properties, body,
                              not_before, mandatory, headers)
    VALUES (coalesce(nullif(acemq._shortened(message_id, 255), ''), gen_random_uuid()::text), '',
            CASE kind WHEN 'retry' THEN c.queue WHEN 'dead_lettered' THEN c.queue || '.dlq'
                      WHEN 'parked' THEN c.queue || '.parked' WHEN 'reply' THEN reply_to END,
            '', properties, body, clock_timestamp() + nullif(delay_us, 0) * interval '1 us',
            CASE kind WHEN 'reply' THEN false END, CASE kind WHEN 'retry' THEN facts END)
    RETURNING outbox.id INTO added;
    IF NOT FOUND THEN
        RAISE triggered_data_change_violation USING
            HINT = 'Change the trigger so that it returns the row.',
            MESSAGE = 'a trigger on table acemq.outbox has kept a message from being added';
    END IF;
    PERFORM acemq._consume_announce_copy(added, coalesce(delay_us, 0) = 0);
END $$;
COMMENT ON FUNCTION acemq._consume_copy IS 'internal: adds a consumer''s retry, dead letter or reply';
