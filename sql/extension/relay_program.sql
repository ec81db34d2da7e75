-- What sql/common/relay_program.sql needs from the extension.

CREATE OR REPLACE FUNCTION acemq._relay_settings(
    OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval)
LANGUAGE sql STABLE AS $$
    SELECT current_setting('acemq.max_attempts')::integer, current_setting('acemq.retry_delay')::interval,
           current_setting('acemq.retry_delay_max')::interval, current_setting('acemq.outbox_retention')::interval
$$;
COMMENT ON FUNCTION acemq._relay_settings IS 'internal: the settings for retries and retention';

-- It also loads the library, which defines the settings.
CREATE OR REPLACE FUNCTION acemq._relay_check_allowed() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- Another owner's triggers would run with the privileges of these functions.
    IF EXISTS (SELECT FROM pg_class
               WHERE oid IN ('acemq.outbox'::regclass, 'acemq.identity'::regclass, 'acemq.idempotency'::regclass)
                 AND NOT pg_has_role(relowner, current_user, 'USAGE')) THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'acemq-relay cannot serve tables that were transferred',
            HINT = 'Return the tables to the owner of the extension.';
    ELSIF acemq._read_setup() @> '{"preloaded": true, "relay_on": true}' THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the relay in the server serves this database',
            HINT = 'Stop acemq-relay, or turn acemq.relay off for this database and call acemq.worker_restart().';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_check_allowed IS 'internal: raises an error unless acemq-relay may serve this database';

CREATE OR REPLACE FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) RETURNS void LANGUAGE sql AS $$ SELECT $$;
COMMENT ON FUNCTION acemq._relay_record IS 'internal: keeps a heartbeat for acemq.status, in the plain SQL install only';
