-- The extension's doctor().  Its checks are in sql/common/doctor.sql.

CREATE OR REPLACE FUNCTION acemq.doctor() RETURNS TABLE ("check" text, ok boolean, detail text, hint text)
    LANGUAGE plpgsql ROWS 20 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
DECLARE
    facts constant jsonb := acemq._read_setup() || acemq._read_relay();
    has_slot constant boolean := facts ? 'pending';
BEGIN
    RETURN QUERY SELECT c.name, c.ok, c.detail, CASE WHEN NOT c.ok THEN c.hint END
    FROM (SELECT * FROM acemq._check_processes(facts)
          UNION ALL SELECT * FROM acemq._check_settings(facts)
          UNION ALL SELECT * FROM acemq._check_identity(facts)
          UNION ALL SELECT * FROM acemq._check_versions(facts ->> 'library')
          UNION ALL SELECT * FROM acemq._check_catalogs(facts)
          UNION ALL SELECT * FROM acemq._check_broker(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_outbox(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_scheduler(facts) WHERE facts ? 'worker_pid'
          UNION ALL SELECT * FROM acemq._check_receiving()) c;
END
$$;
COMMENT ON FUNCTION acemq.doctor() IS 'checks of library, worker, broker, backlog and tables, with a hint for what is not ok';
