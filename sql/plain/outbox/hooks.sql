-- The functions of sql/extension/outbox/hooks.sql, for a database with one owner and no background worker.

CREATE OR REPLACE FUNCTION acemq._on_outbox(query text, arguments jsonb) RETURNS SETOF record LANGUAGE plpgsql STRICT AS $$
BEGIN
    RETURN QUERY EXECUTE query USING arguments;
END $$;
COMMENT ON FUNCTION acemq._on_outbox IS 'internal: runs a statement, with the arguments as its $1';

CREATE OR REPLACE FUNCTION acemq._settle_leased(id bigint, relay text) RETURNS boolean LANGUAGE plpgsql STRICT AS $$
BEGIN
    IF (acemq._settings()).outbox_retention = '0' THEN
        DELETE FROM acemq.outbox o WHERE o.id = $1 AND leased_by = relay AND coalesce(retired_at, published_at) IS NULL;
    ELSE
        UPDATE acemq.outbox o SET published_at = clock_timestamp(), attempts = abs(attempts),
                                  next_attempt_at = NULL, leased_until = NULL, leased_by = NULL
        WHERE o.id = $1 AND leased_by = relay AND coalesce(retired_at, published_at) IS NULL;
    END IF;
    IF FOUND THEN
        RETURN true;
    ELSIF acemq._lock_leased(id, relay) IS NOT NULL THEN
        RAISE triggered_data_change_violation USING HINT = 'Look at what has been put on table acemq.outbox.',
            MESSAGE = 'a trigger on table acemq.outbox has kept a message from being changed or removed';
    END IF;
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._settle_leased IS 'internal: deletes a published message, or keeps it as such; false if the lease is not held';

CREATE OR REPLACE FUNCTION acemq._outbox_note(ids bigint[], pending bigint, retired bigint, send_again boolean) RETURNS void
    LANGUAGE sql STRICT AS $$ SELECT nextval('acemq.outbox_id_seq') WHERE send_again $$;
COMMENT ON FUNCTION acemq._outbox_note IS 'internal: moves the sequence, which tells claims that a lane may be free again';

CREATE OR REPLACE FUNCTION acemq._outbox_not_fetched(locked bigint[]) RETURNS bigint[] LANGUAGE sql STRICT AS $$ SELECT locked $$;
COMMENT ON FUNCTION acemq._outbox_not_fetched IS 'internal: all of the locked rows, because no worker holds any';

CREATE OR REPLACE FUNCTION acemq._outbox_lock_forgotten(message_id text) RETURNS bigint[]
    LANGUAGE sql STRICT AS $$ SELECT '{}'::bigint[] $$;
COMMENT ON FUNCTION acemq._outbox_lock_forgotten IS 'internal: no rows, because each lease is stored';

CREATE OR REPLACE FUNCTION acemq._may_hold_lanes() RETURNS boolean LANGUAGE sql AS $$ SELECT true $$;
COMMENT ON FUNCTION acemq._may_hold_lanes IS 'internal: true, because there is no worker that could rule it out';

CREATE OR REPLACE FUNCTION acemq._check_may_claim() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF (acemq._fence()).fenced THEN
        RAISE object_not_in_prerequisite_state USING HINT = 'Call acemq.relay_resume() if this copy may send messages.',
            MESSAGE = 'this database is a copy of another one, so relaying from it is fenced';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_may_claim IS 'internal: raises an error unless outbox_claim() may lease messages';

CREATE OR REPLACE FUNCTION acemq._check_stored_headers(headers jsonb) RETURNS void LANGUAGE plpgsql STRICT AS $$
BEGIN
    PERFORM acemq._check_header_names('headers', headers), acemq._amqp_table(headers);
END $$;
COMMENT ON FUNCTION acemq._check_stored_headers IS 'internal: raises an error if the headers of a row cannot be sent';

CREATE OR REPLACE FUNCTION acemq._rung_for(due_at timestamptz, at timestamptz) RETURNS text LANGUAGE sql STRICT AS $$
    SELECT 'acemq.schedule.' || wait FROM unnest('{1h, 10m, 1m, 10s, 1s}'::text[]) wait
    WHERE due_at >= at + wait::interval OR wait = '1s' LIMIT 1
$$;
COMMENT ON FUNCTION acemq._rung_for IS 'internal: the queue of the ladder in which a message waits next';

CREATE OR REPLACE FUNCTION acemq._worker_sends() RETURNS boolean
    LANGUAGE sql STABLE AS $$ SELECT false $$;
COMMENT ON FUNCTION acemq._worker_sends IS 'internal: whether the relay in the server is turned on';
