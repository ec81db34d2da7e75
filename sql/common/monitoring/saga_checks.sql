-- What the doctor and the metrics report about sagas.  Like all checks, they read the tables through _find().

CREATE OR REPLACE FUNCTION acemq._stalled_sagas() RETURNS TABLE (count bigint, example text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._find($q$
        SELECT format('run %s of %L: %s', id, name, problem) FROM acemq.saga_run WHERE problem IS NOT NULL
        $q$, VARIADIC ARRAY['saga_run']);
END $$;
COMMENT ON FUNCTION acemq._stalled_sagas IS 'internal: counts the saga runs that a fault in the code has stalled';

-- The runs are read only if a definition names a missing function.  A running one may yet need any compensation.
CREATE OR REPLACE FUNCTION acemq._missing_saga_functions() RETURNS TABLE (count bigint, example text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._find($q$
        WITH missing AS MATERIALIZED (
            SELECT name, version, n - 1 AS step_index, field, step ->> field AS function
            FROM acemq.saga, jsonb_array_elements(steps) WITH ORDINALITY AS s (step, n),
                 unnest('{action,compensation}'::text[]) field
            WHERE CASE WHEN jsonb_typeof(step -> field) = 'string' THEN to_regprocedure(step ->> field || '(jsonb)') IS NULL END)
        SELECT format('%s(jsonb), which run %s of %L needs', function, min(r.id::text), name)
        FROM missing m JOIN acemq.saga_run r USING (name, version)
        WHERE EXISTS (TABLE missing) AND state IN ('running', 'compensating')
          AND CASE WHEN state = 'running' THEN field = 'compensation' OR m.step_index >= r.step_index
                   ELSE field = 'compensation' AND m.step_index = ANY (r.step_index || to_compensate) END
        GROUP BY function, name
        $q$, VARIADIC ARRAY['saga_run', 'saga']);
END $$;
COMMENT ON FUNCTION acemq._missing_saga_functions IS 'internal: counts the functions that unfinished runs need and that do not exist';

CREATE OR REPLACE FUNCTION acemq._check_sagas() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'stalled sagas', count = 0, acemq._findings_text(count, 'stalled', example),
        'Fix what column problem of acemq.sagas names.  The runs then go on by themselves.'
    FROM acemq._stalled_sagas();

    RETURN QUERY SELECT 'saga functions', count = 0, acemq._findings_text(count, 'missing', example),
        'A run keeps the steps with which it began.  Create the function again, or the run will stall at that step.'
    FROM acemq._missing_saga_functions();
END $$;
COMMENT ON FUNCTION acemq._check_sagas IS 'internal: checks for saga runs that are stalled, or are going to be';
