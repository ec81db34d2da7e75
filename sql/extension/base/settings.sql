-- The settings, for the functions that both installs share.

-- Without the preload, a session has the settings only once it has called a C function, such as this.
CREATE OR REPLACE FUNCTION acemq._setting(name text) RETURNS text
    LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'acemq_setting';
COMMENT ON FUNCTION acemq._setting IS 'internal: current_setting(), after loading the library';

CREATE OR REPLACE FUNCTION acemq._max_body_size() RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN pg_size_bytes(acemq._setting('acemq.max_body_size'));
END $$;
COMMENT ON FUNCTION acemq._max_body_size IS 'internal: the setting max_body_size in bytes';

CREATE OR REPLACE FUNCTION acemq._relay_settings(
    OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval)
LANGUAGE sql STABLE AS $$
    SELECT acemq._setting('acemq.max_attempts')::integer, acemq._setting('acemq.retry_delay')::interval,
           acemq._setting('acemq.retry_delay_max')::interval, acemq._setting('acemq.outbox_retention')::interval
$$;
COMMENT ON FUNCTION acemq._relay_settings IS 'internal: the settings for retries and retention';

CREATE OR REPLACE FUNCTION acemq._retentions() RETURNS TABLE (kind text, retention interval) LANGUAGE sql STABLE AS $$
    SELECT kind, nullif(acemq._setting(format('acemq.%s_retention', kind)), '-1')::interval
    FROM unnest('{saga, dead_letter, claim_check, repair}'::text[]) kind
$$;
COMMENT ON FUNCTION acemq._retentions IS 'internal: the retention settings; null keeps everything';

CREATE OR REPLACE FUNCTION acemq._has_claim_check_directory() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT acemq._setting('acemq.claim_check_directory') <> ''
$$;
COMMENT ON FUNCTION acemq._has_claim_check_directory IS 'internal: whether this session can delete payloads that are files';
