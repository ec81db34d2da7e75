-- The functions of sql/extension/outbox_hooks.sql, for a database with one owner and no background worker.

CREATE OR REPLACE FUNCTION acemq._on_outbox(query text, arguments jsonb) RETURNS SETOF record LANGUAGE plpgsql STRICT AS $$
BEGIN
    RETURN QUERY EXECUTE query USING arguments;
END $$;
COMMENT ON FUNCTION acemq._on_outbox IS 'internal: runs a statement, with the arguments as its $1';

CREATE OR REPLACE FUNCTION acemq._outbox_note(ids bigint[], pending bigint, retired bigint, send_again boolean) RETURNS void
    LANGUAGE sql STRICT AS $$ SELECT $$;
COMMENT ON FUNCTION acemq._outbox_note IS 'internal: does nothing, because there is no worker to tell';

CREATE OR REPLACE FUNCTION acemq._outbox_not_fetched(locked bigint[]) RETURNS bigint[] LANGUAGE sql STRICT AS $$ SELECT locked $$;
COMMENT ON FUNCTION acemq._outbox_not_fetched IS 'internal: all of the locked rows, because no worker holds any';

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
