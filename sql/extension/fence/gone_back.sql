-- What sql/common/fence/gone_back.sql needs from the extension.

CREATE OR REPLACE FUNCTION acemq._stored_heartbeat(relay text) RETURNS timestamptz
    LANGUAGE sql AS $$ SELECT NULL::timestamptz $$;
COMMENT ON FUNCTION acemq._stored_heartbeat IS
    'internal: the time of a relay''s last heartbeat, in the plain SQL install only';
