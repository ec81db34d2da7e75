-- The extension's writers wake only the built-in relay, so acemq-relay polls here.

CREATE OR REPLACE FUNCTION acemq._request_hint(ms integer) RETURNS bigint LANGUAGE sql AS $$
    SELECT NULL::bigint
$$;
COMMENT ON FUNCTION acemq._request_hint IS
    'internal: makes the next writer within this time notify, in the plain SQL install only';

CREATE OR REPLACE FUNCTION acemq._needs_hint_request(ms integer) RETURNS boolean LANGUAGE sql AS $$
    SELECT false
$$;
COMMENT ON FUNCTION acemq._needs_hint_request IS
    'internal: whether no request covers this time, in the plain SQL install only';
