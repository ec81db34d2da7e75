-- Reading the due messages within the ranges of a bookmark.
--
-- The planner inlines this function, takes the ranges in order, and stops at the caller's LIMIT.
-- That needs enable_sort off, so that each ORDER BY is served by its index.

-- A statement takes half as long to start with it as with _due_after().
CREATE OR REPLACE FUNCTION acemq._due_ids(ids int8multirange, times tstzmultirange, at timestamptz)
RETURNS SETOF bigint LANGUAGE sql STABLE AS $$
    SELECT id FROM unnest(ids) r, LATERAL (
        SELECT id FROM acemq.outbox
        WHERE (not_before IS NULL OR not_before <= created_at)
          AND retired_at IS NULL AND published_at IS NULL
          AND id >= lower(r) AND id < upper(r) ORDER BY id) o
    UNION ALL
    SELECT id FROM unnest(times) r, LATERAL (
        SELECT id FROM acemq.outbox
        WHERE not_before > created_at AND retired_at IS NULL AND published_at IS NULL
          AND not_before >= lower(r) AND not_before < upper(r) AND not_before <= at
        ORDER BY not_before, id) o
$$;
COMMENT ON FUNCTION acemq._due_ids IS 'internal: the due messages, first those without a due time';
