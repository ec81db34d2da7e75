-- The queues whose depths acemq-relay reports.

-- Only the worker counts here, so acemq-relay gets no queues and has nothing to report.
CREATE OR REPLACE FUNCTION acemq._relay_queues() RETURNS TABLE (name text, optional boolean)
    LANGUAGE sql AS $$ SELECT NULL::text, NULL::boolean WHERE false $$;
COMMENT ON FUNCTION acemq._relay_queues IS 'internal: the queues whose depth acemq-relay reports, in the plain SQL install only';

CREATE OR REPLACE FUNCTION acemq._relay_queues_checked(report jsonb) RETURNS void LANGUAGE sql AS $$ SELECT $$;
COMMENT ON FUNCTION acemq._relay_queues_checked IS 'internal: keeps the report of acemq-relay, in the plain SQL install only';
