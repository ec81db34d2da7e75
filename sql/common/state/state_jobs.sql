-- The messages in a view's queue are jobs, which docs/internals/published-views.md lists.  A job gives
-- one page of ids at a time, and then returns to the back of the queue.  So a fresh change waits for
-- about one page.

-- Keys no longer matter if a deploy has removed their table from the view, or has changed their columns
-- and begun a refresh.  A job that has a page once fitted, so it is older than that deploy too.
CREATE OR REPLACE FUNCTION acemq._state_is_obsolete(
    v acemq.state_view, job jsonb, added_at timestamptz) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF v.tables -> (job ->> 'table') ->> 'query' IS NULL AND to_regclass(job ->> 'table') IS NOT NULL
       OR added_at <= v.refreshed_at OR jsonb_exists(job, 'page') AND v.refreshed_at IS NOT NULL THEN
        RETURN true;
    END IF;
    -- A dead letter keeps only the message, and the usual cure, a retry, would fail again.
    RAISE SQLSTATE 'AQ100' USING
        MESSAGE = format('the keys of table %s do not fit the definition of %s, so define or refresh '
                         'the view instead of retrying this message', job ->> 'table', v.source),
        HINT = 'After a migration, call acemq.state_define().';
END $$;
COMMENT ON FUNCTION acemq._state_is_obsolete IS
    'internal: true for keys that do not fit the definition and may be dropped; else raises an error';

-- Equal jobs become the one that has come furthest, so that it ends however often its key changes.
-- Unless all stood at the same id, it then begins `again`.  Most keys have few ids, so a new job gets a
-- short page.  Those that go on share one of 1,000.
CREATE OR REPLACE FUNCTION acemq._state_jobs(v acemq.state_view, messages acemq.message[])
RETURNS jsonb[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    RETURN ARRAY(
        WITH merged AS (
            SELECT payload - '{page, after, again, reach, since}'::text[] AS job,
                   max(ARRAY[lpad(payload ->> 'page', 10, '0'), payload ->> 'after',
                             payload ->> 'reach'] COLLATE "C")
                   FILTER (WHERE jsonb_exists(payload, 'page')) AS furthest,
                   min(coalesce(payload -> 'after', 'null')::text)
                   <> max(coalesce(payload -> 'after', 'null')::text)
                   OR bool_or(payload @> '{"again": true}') AS again
            FROM unnest(messages)
            WHERE CASE
                WHEN jsonb_exists_any(payload, '{id, refresh}') THEN true
                WHEN v.tables -> (payload ->> 'table') ->> 'query' IS NOT NULL
                 AND jsonb_exists(payload, 'keys') AND NOT EXISTS (
                    SELECT FROM jsonb_array_elements(payload -> 'keys') key,
                                jsonb_array_elements_text(v.tables -> (payload ->> 'table') -> 'keys') name
                    WHERE NOT jsonb_exists(key, name)) THEN true
                ELSE NOT acemq._state_is_obsolete(v, payload, first_seen) END
            GROUP BY 1)
        SELECT job || CASE WHEN furthest IS NULL THEN '{"size": 20}' ELSE jsonb_build_object(
                   'page', furthest[1]::integer, 'after', furthest[2], 'again', again,
                   'size', greatest(20, 1000 / count(furthest) OVER ()))
                   || jsonb_strip_nulls(jsonb_build_object('reach', furthest[3]::integer)) END
        FROM merged);
END $$;
COMMENT ON FUNCTION acemq._state_jobs IS
    'internal: the distinct jobs of a batch, each with the size of its next page';

CREATE OR REPLACE FUNCTION acemq._state_next_job(job jsonb, last text) RETURNS jsonb
    LANGUAGE sql STABLE
    RETURN CASE WHEN last IS NOT NULL THEN job - 'size' || jsonb_build_object(
                    'after', last, 'page', coalesce((job ->> 'page')::integer, 0) + 1)
                WHEN job @> '{"again": true}'
                THEN job - '{size, after, again, reach}'::text[] || '{"page": 0}' END;
COMMENT ON FUNCTION acemq._state_next_job IS
    'internal: what is left of a job after a page that ends with this id; null if nothing is';
