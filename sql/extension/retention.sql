-- What sql/common/retention.sql needs from the extension.

CREATE OR REPLACE FUNCTION acemq._retentions() RETURNS TABLE (kind text, retention interval) LANGUAGE sql STABLE AS $$
    SELECT kind, nullif(current_setting(format('acemq.%s_retention', kind)), '-1')::interval
    FROM unnest('{saga, dead_letter, claim_check}'::text[]) kind
$$;
COMMENT ON FUNCTION acemq._retentions IS 'internal: the retention settings; null keeps everything';

CREATE OR REPLACE FUNCTION acemq._has_claim_check_directory() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT current_setting('acemq.claim_check_directory') <> ''
$$;
COMMENT ON FUNCTION acemq._has_claim_check_directory IS 'internal: whether this session can delete payloads that are files';
