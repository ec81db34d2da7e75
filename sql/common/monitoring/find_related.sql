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
             WHERE id = %1$L::uuid OR correlation_id = ANY (%2$L::text[])
                OR key = ANY (%2$L::text[]) AND name = ANY (ARRAY(SELECT name FROM acemq.saga))
             $q$, substring($1 FROM '^([0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})([:][0-9]+)*$'),
             acemq._id_spellings($1)), 'saga_run'))
         AS r (id text, name text, key text, state text, started_at timestamptz, finished_at timestamptz, problem text,
               failed_at text, failure text, step text)
$$;
COMMENT ON FUNCTION acemq._find_runs IS 'internal: the saga runs that have this id, key or correlation id';

-- The scopes of the idempotency keys, or null if there are too many to list.  It skips through the index: all keys of a
-- scope sort before the scope followed by a semicolon.  A key without a colon costs a step too, and has no scope.
CREATE OR REPLACE FUNCTION acemq._key_scopes() RETURNS text[]
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_sort = off SET jit = off
AS $$
    SELECT CASE WHEN count(*) <= 500 THEN coalesce(array_agg(scope) FILTER (WHERE scope IS NOT NULL), '{}') END
    FROM jsonb_to_recordset(acemq._find_rows($q$
             WITH RECURSIVE steps (scope, next_from) AS (
                 SELECT NULL::text COLLATE "C", '' COLLATE "C"
                 UNION ALL
                 SELECT found, coalesce(found || ';', key || chr(1)) FROM steps, LATERAL (
                     SELECT message_id, CASE WHEN strpos(message_id, ':') > 0 THEN split_part(message_id, ':', 1) END
                     FROM acemq.idempotency WHERE message_id >= next_from ORDER BY message_id LIMIT 1) AS k (key, found))
             SELECT scope FROM steps LIMIT 501
             $q$, 'idempotency')) AS s (scope text)
$$;
COMMENT ON FUNCTION acemq._key_scopes IS 'internal: the scopes of the idempotency keys; null if there are 500 or more';

-- An application writes "scope:id" with a scope that no definition names, and no index finds a key by its end.  One that
-- did would slow down every consumer.  So the ids are looked up in each scope, or else the keys are read once.
CREATE OR REPLACE FUNCTION acemq._find_application_keys(ids text[])
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    scopes constant text[] := acemq._key_scopes();
    of_consumers constant text[] := ARRAY(SELECT '' UNION SELECT idempotency_scope FROM acemq.consumer);
    query text;
BEGIN
    IF scopes IS NOT NULL THEN
        query := format($q$
            SELECT k.* FROM (SELECT scope FROM unnest(%L::text[]) scope WHERE scope <> ALL (%L::text[])) s, unnest(%L::text[]) id,
                LATERAL (SELECT message_id AS key, claimed_by, recorded_at FROM acemq.idempotency
                         WHERE message_id = scope || ':' || id AND state = 'CONFIRMED' LIMIT 1) k
            $q$, scopes, of_consumers, ids);
    ELSE
        -- Comparing what follows the last colon is cheap, and rules out nearly all keys.
        query := format($q$
            SELECT message_id AS key, claimed_by, recorded_at FROM acemq.idempotency
            WHERE CASE WHEN split_part(message_id, ':', -1) = ANY (%L::text[])
                       THEN strpos(message_id, ':') > 0 AND substr(message_id, strpos(message_id, ':') + 1) = ANY (%L::text[]) END
              AND state = 'CONFIRMED' AND split_part(message_id, ':', 1) <> ALL (%L::text[])
            $q$, ARRAY(SELECT split_part(id, ':', -1) FROM unnest(ids) id), ids, of_consumers);
    END IF;
    RETURN QUERY
    SELECT substr(key, strpos(key, ':') + 1), acemq._key_state(claimed_by), recorded_at,
           'application ' || split_part(key, ':', 1), 'idempotency key ' || key
    FROM jsonb_to_recordset(acemq._find_rows(query, 'idempotency'))
         AS confirmed (key text, claimed_by text, recorded_at timestamptz);
END $$;
COMMENT ON FUNCTION acemq._find_application_keys IS 'internal: the confirmed keys of these ids whose scope is no consumer''s';
