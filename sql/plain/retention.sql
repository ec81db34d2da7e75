-- The functions of sql/extension/retention.sql, for an install without sagas and without a directory of payloads.

CREATE OR REPLACE FUNCTION acemq._retentions() RETURNS TABLE (kind text, retention interval) LANGUAGE sql STABLE AS $$
    SELECT r.* FROM acemq.settings, LATERAL (VALUES ('dead_letter', dead_letter_retention), ('claim_check', claim_check_retention)) r
$$;
COMMENT ON FUNCTION acemq._retentions IS 'internal: the retention settings; null keeps everything';

CREATE OR REPLACE FUNCTION acemq._has_claim_check_directory() RETURNS boolean LANGUAGE sql STABLE AS $$ SELECT false $$;
COMMENT ON FUNCTION acemq._has_claim_check_directory IS 'internal: whether this session can delete payloads that are files';
