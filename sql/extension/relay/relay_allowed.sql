-- Whether acemq-relay may serve this database.

-- Another owner's triggers and expressions would run with the privileges of the relay's functions.
CREATE OR REPLACE FUNCTION acemq._is_transferred() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM pg_class
                   WHERE oid IN ('acemq.outbox'::regclass, 'acemq.identity'::regclass, 'acemq.idempotency'::regclass)
                     AND NOT pg_has_role(relowner, current_user, 'USAGE'));
END $$;
COMMENT ON FUNCTION acemq._is_transferred IS 'internal: whether a table of the relay has another owner';

-- It also loads the library, which defines the settings.
CREATE OR REPLACE FUNCTION acemq._relay_check_allowed() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF acemq._is_transferred() THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'acemq-relay cannot serve tables that were transferred',
            HINT = 'Return the tables to the owner of the extension.';
    ELSIF acemq._read_setup() @> '{"preloaded": true, "relay_on": true}' THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the relay in the server serves this database',
            HINT = 'Stop acemq-relay, or turn acemq.relay off for this database and call acemq.worker_restart().';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_check_allowed IS 'internal: raises an error unless acemq-relay may serve this database';
