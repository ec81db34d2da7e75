-- This cannot be done in advance, because it depends on what the next deploy owns.
--
-- 0.7.0 took a deploy without consumers for renamed, and marked its claims as lapsed.  That holds
-- if the new owner has no consumers either.  One that has some may be another file that shares the
-- declarations with a program, so there the claims still count.
CREATE OR REPLACE FUNCTION acemq._drop_lapsed_claims(this text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH owned AS (SELECT kind, name FROM acemq.deploy_item WHERE deploy = this AND NOT is_newcomer)
    DELETE FROM acemq.deploy_claim
    WHERE has_lapsed AND (kind, name) IN (TABLE owned)
      AND NOT EXISTS (SELECT FROM owned WHERE kind IN ('consumer', 'saga'))
$$;
COMMENT ON FUNCTION acemq._drop_lapsed_claims IS
    'internal: completes a rename of the open deploy that 0.7.0 has recorded';
