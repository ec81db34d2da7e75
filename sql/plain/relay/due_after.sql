-- Reading the due messages from a position on, for the sweep and for the search of free lanes.
--
-- Like _due_ids(), this is inlined and needs enable_sort off.

-- A position is an array of a due time and an id, or null for the beginning.  Messages without a due
-- time come first, at -infinity.
CREATE OR REPLACE FUNCTION acemq._due_after(
    ids int8multirange, times tstzmultirange, at timestamptz, start jsonb)
RETURNS SETOF acemq.outbox LANGUAGE sql STABLE AS $$
    SELECT o.* FROM unnest(ids) r, LATERAL (
        SELECT * FROM acemq.outbox
        WHERE (not_before IS NULL OR not_before <= created_at)
          AND retired_at IS NULL AND published_at IS NULL
          AND id >= greatest(lower(r), (start -> 1)::bigint + 1) AND id < upper(r) ORDER BY id) o
    WHERE coalesce(start ->> 0, '-infinity') = '-infinity'
    UNION ALL
    SELECT o.* FROM unnest(times) r, LATERAL (
        SELECT * FROM acemq.outbox
        WHERE not_before > created_at AND retired_at IS NULL AND published_at IS NULL
          AND (not_before, id) > (greatest(lower(r), (start ->> 0)::timestamptz),
                                  CASE WHEN lower(r) <= (start ->> 0)::timestamptz
                                       THEN (start -> 1)::bigint ELSE -9223372036854775807 END)
          AND not_before < least(upper(r), at + interval '1 us') ORDER BY not_before, id) o
$$;
COMMENT ON FUNCTION acemq._due_after IS 'internal: the due messages after a position, in order';
