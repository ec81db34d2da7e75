-- The rows of find_message() for saga runs, and for the idempotency keys that applications write.

CREATE OR REPLACE FUNCTION acemq._find_runs(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    -- The token of a request, RUN:NUMBER, names its run too.  The index on keys begins with the saga's name.
    SELECT r.id, state, coalesce(finished_at, started_at), 'saga ' || name,
           nullif(concat_ws('; ', 'key ' || key, 'at step ' || step, 'stalled: ' || problem,
                            'step ' || failed_at || ' failed: ' || failure), '')
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             SELECT id, name, key, state, started_at, finished_at, problem, failed_at, failure,
                    steps -> step_index ->> 'name' AS step
             FROM acemq.saga_run LEFT JOIN acemq.saga USING (name, version)
             WHERE id = %1$L::uuid OR correlation_id = %2$L OR key = %2$L AND name = ANY (ARRAY(SELECT name FROM acemq.saga))
             $q$, substring($1 FROM '^([0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})([:][0-9]+)*$'), $1), 'saga_run'))
         AS r (id text, name text, key text, state text, started_at timestamptz, finished_at timestamptz, problem text,
               failed_at text, failure text, step text)
$$;
COMMENT ON FUNCTION acemq._find_runs IS 'internal: the saga runs that have this id, key or correlation id';

-- An application writes "scope:id" with a scope that no definition names.  The scopes are therefore read from the index,
-- which is skipped through: all keys of a scope sort before the scope followed by a semicolon.
CREATE OR REPLACE FUNCTION acemq._find_application_keys(ids text[])
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT id, 'handled', recorded_at, 'application ' || scope, format('idempotency key %s%s%s', scope, ':', id)
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             WITH RECURSIVE scopes (scope, next_from) AS (
                 SELECT NULL::text COLLATE "C", '' COLLATE "C"
                 UNION ALL
                 SELECT found, found || ';' FROM scopes, LATERAL (
                     SELECT split_part(message_id, ':', 1) FROM acemq.idempotency
                     WHERE message_id >= next_from AND strpos(message_id, ':') > 0 ORDER BY message_id LIMIT 1) AS k (found))
             SELECT id, scope, recorded_at
             FROM (SELECT scope FROM scopes WHERE scope <> ALL (%L::text[])) s, unnest(%L::text[]) id, LATERAL (
                 SELECT recorded_at FROM acemq.idempotency WHERE message_id = scope || ':' || id AND state = 'CONFIRMED' LIMIT 1) k
             $q$, ARRAY(SELECT '' UNION SELECT idempotency_scope FROM acemq.consumer), ids), 'idempotency'))
         AS confirmed (id text, scope text, recorded_at timestamptz)
$$;
COMMENT ON FUNCTION acemq._find_application_keys IS 'internal: the confirmed keys of these ids whose scope is no consumer''s';
