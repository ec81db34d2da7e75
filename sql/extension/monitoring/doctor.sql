-- The extension's doctor().  Most of its checks are in sql/common/monitoring/doctor.sql.

CREATE OR REPLACE FUNCTION acemq._check_spans(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
BEGIN
    SELECT * INTO f FROM jsonb_to_record(facts) AS (
        exporter_pid int, export_error text, spans_exported bigint, spans_dropped bigint, spans_dropped_at timestamptz);

    RETURN QUERY SELECT * FROM acemq._verdict('span export',
        nullif(concat_ws('; ', CASE WHEN f.exporter_pid = 0 THEN 'the exporter is not running' END, f.export_error,
                         CASE WHEN f.spans_dropped_at > clock_timestamp() - interval '1 minute'
                              THEN format('spans dropped: %s, the last at %s', f.spans_dropped, f.spans_dropped_at) END), ''),
        format('spans exported: %s, dropped: %s', f.spans_exported, f.spans_dropped),
        CASE WHEN f.exporter_pid = 0 THEN 'It should start within seconds; if it does not, raise max_worker_processes.'
             WHEN f.export_error IS NULL THEN 'Messages are not affected.  If the collector was down or refused spans, this '
                  'clears a minute after the last drop.  If drops continue, see the server log, or sample fewer traces.'
             ELSE 'Messages are not affected.  Check the collector, acemq.otlp_headers_file, and that acemq.otlp_endpoint '
                  'names the port for OTLP/HTTP, usually 4318.' END);
END
$$;
COMMENT ON FUNCTION acemq._check_spans IS 'internal: checks the export of spans';

CREATE OR REPLACE FUNCTION acemq.doctor() RETURNS TABLE ("check" text, ok boolean, detail text, hint text)
    LANGUAGE plpgsql ROWS 20 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
DECLARE
    facts constant jsonb := acemq._read_setup() || acemq._read_relay();
    has_slot constant boolean := facts ? 'pending';
BEGIN
    RETURN QUERY SELECT c.name, c.ok,
        CASE WHEN c.ok AND NOT facts ? 'worker_pid'
                  AND c.name IN ('confirms', 'access to the outbox', 'held lanes', 'background jobs', 'consumers')
             THEN 'not checked: no worker runs' ELSE c.detail END,
        CASE WHEN NOT c.ok THEN c.hint END
    FROM (SELECT * FROM acemq._check_processes(facts)
          UNION ALL SELECT * FROM acemq._check_settings(facts)
          UNION ALL SELECT * FROM acemq._check_identity(facts)
          UNION ALL SELECT * FROM acemq._check_versions(facts ->> 'library')
          UNION ALL SELECT * FROM acemq._check_privileges(NULL)
          UNION ALL SELECT * FROM acemq._check_catalogs(facts)
          UNION ALL SELECT * FROM acemq._check_broker(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_sending(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_outbox(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_scheduler(facts) WHERE facts ? 'worker_pid'
          UNION ALL SELECT * FROM acemq._check_spans(facts) WHERE facts ? 'exporter_pid'
          UNION ALL SELECT * FROM acemq._check_chores(facts)
          UNION ALL SELECT * FROM acemq._check_topology(facts)
          UNION ALL SELECT * FROM acemq._check_with_counts(facts)
          UNION ALL SELECT * FROM acemq._check_sagas()) c;
END
$$;
COMMENT ON FUNCTION acemq.doctor() IS
    'checks the installation, the relay, the broker and the tables, and gives a hint for each problem';

CREATE OR REPLACE FUNCTION acemq._url_problem(url text) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_url_problem';
COMMENT ON FUNCTION acemq._url_problem IS 'internal: why a broker URL is invalid, or NULL';
