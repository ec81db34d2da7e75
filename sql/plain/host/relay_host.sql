-- What the functions of sql/common/host need from the plain SQL install.

CREATE OR REPLACE FUNCTION acemq._consume_check_owner() RETURNS void LANGUAGE plpgsql STABLE
AS $$ BEGIN END $$;
COMMENT ON FUNCTION acemq._consume_check_owner IS
    'internal: refuses tables that were transferred to another owner, in the extension only';

CREATE OR REPLACE FUNCTION acemq._consume_settings() RETURNS jsonb LANGUAGE sql AS $$
    SELECT jsonb_build_object(
        'origin', s.origin, 'max_body_size', s.max_body_size,
        'retention', acemq._microseconds(acemq._key_retention()),
        'fewest_shared', acemq._fewest_shared_calls())
    FROM acemq._settings() s
$$;
COMMENT ON FUNCTION acemq._consume_settings IS
    'internal: the settings that acemq-relay needs to consume';

CREATE OR REPLACE FUNCTION acemq._consume_settings_version() RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT xmin FROM acemq.settings);
END $$;
COMMENT ON FUNCTION acemq._consume_settings_version IS
    'internal: a text that changes with the settings of _consume_settings()';

-- The id is not needed, because a claim finds a row that was committed late.
CREATE OR REPLACE FUNCTION acemq._consume_announce_copy(id bigint, is_due boolean) RETURNS void
    LANGUAGE sql
AS $$ SELECT acemq._send_hint(NULL) WHERE is_due AND acemq._is_hint_requested() $$;
COMMENT ON FUNCTION acemq._consume_announce_copy IS
    'internal: has a message that this transaction has added sent on time';
