-- What the functions of sql/common/host need from the extension.

-- SQL cannot switch to a table's owner, whose triggers and indexes would run as the extension's.
CREATE OR REPLACE FUNCTION acemq._consume_check_owner() RETURNS void LANGUAGE plpgsql STABLE AS $$
DECLARE
    transferred regclass;
BEGIN
    SELECT oid INTO transferred FROM pg_class
    WHERE oid = ANY ('{acemq.outbox, acemq.identity, acemq.idempotency, acemq.claim_check,
                       acemq.schema_registry}'::regclass[]::oid[])
      AND NOT pg_has_role(relowner, current_user, 'USAGE');
    IF FOUND THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = 'acemq-relay cannot serve tables that were transferred',
            HINT = format('Return %s to the owner of the extension.', transferred);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._consume_check_owner IS
    'internal: refuses tables that were transferred to another owner, in the extension only';

CREATE OR REPLACE FUNCTION acemq._consume_settings() RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    RETURN jsonb_build_object(
        'origin', acemq._setting('acemq.origin'), 'max_body_size', acemq._max_body_size(),
        'retention', acemq._microseconds(acemq._key_retention()));
END $$;
COMMENT ON FUNCTION acemq._consume_settings IS
    'internal: the settings that acemq-relay needs to consume';

CREATE OR REPLACE FUNCTION acemq._consume_settings_version() RETURNS text LANGUAGE sql
AS $$ SELECT acemq._consume_settings()::text $$;
COMMENT ON FUNCTION acemq._consume_settings_version IS
    'internal: a text that changes with the settings of _consume_settings()';

-- The worker needs the id, because its scan may have passed it before this transaction commits.
CREATE OR REPLACE FUNCTION acemq._consume_announce_copy(id bigint, is_due boolean) RETURNS void
    LANGUAGE sql AS $$ SELECT acemq._outbox_note(ARRAY[id], 0, 0, true) $$;
COMMENT ON FUNCTION acemq._consume_announce_copy IS
    'internal: has a message that this transaction has added sent on time';
