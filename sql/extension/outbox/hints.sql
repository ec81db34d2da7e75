-- The extension's writers wake only the built-in relay, so acemq-relay polls here.

CREATE OR REPLACE FUNCTION acemq._request_hint(ms integer) RETURNS bigint LANGUAGE sql AS $$
    SELECT NULL::bigint
$$;
COMMENT ON FUNCTION acemq._request_hint IS
    'internal: makes the next writer within this time notify, in the plain SQL install only';
