-- What sql/common/relay/relay_heartbeat.sql needs from the extension.

CREATE OR REPLACE FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) RETURNS void LANGUAGE sql AS $$ SELECT $$;
COMMENT ON FUNCTION acemq._relay_record IS 'internal: keeps a heartbeat for acemq.status, in the plain SQL install only';
