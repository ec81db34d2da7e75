-- What the doctor and the metrics report about sagas.  Like all checks, they read the tables through _find().

CREATE OR REPLACE FUNCTION acemq._stalled_sagas() RETURNS TABLE (count bigint, example text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._find($q$
        SELECT first_value(format('run %s of %L: %s', id, name, problem)) OVER (ORDER BY alike DESC, started_at)
        FROM (SELECT id, name, problem, started_at, count(*) OVER (PARTITION BY name, problem) AS alike
              FROM acemq.saga_run WHERE problem IS NOT NULL) stalled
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
        SELECT first_value(format('%s(jsonb), which run %s of %L needs', function, min(r.id::text), name))
               OVER (ORDER BY count(*) DESC, function, name)
        FROM missing m JOIN acemq.saga_run r USING (name, version)
        WHERE EXISTS (TABLE missing) AND state IN ('running', 'compensating')
          AND CASE WHEN state = 'running' THEN field = 'compensation' OR m.step_index >= r.step_index
                   ELSE field = 'compensation' AND m.step_index = ANY (r.step_index || to_compensate) END
        GROUP BY function, name
        $q$, VARIADIC ARRAY['saga_run', 'saga']);
END $$;
COMMENT ON FUNCTION acemq._missing_saga_functions IS 'internal: counts the functions that unfinished runs need and that do not exist';

-- The example is a JSON object, because the hint needs its parts.
CREATE OR REPLACE FUNCTION acemq._failing_sagas() RETURNS TABLE (count bigint, example text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT * FROM acemq._find($q$
        SELECT jsonb_build_object(
            'saga', saga, 'step', step, 'error', mode() WITHIN GROUP (ORDER BY nullif(error, '')),
            'is_remote', EXISTS (
                SELECT FROM acemq.saga s WHERE s.name = f.saga
                AND steps @> jsonb_build_array(jsonb_build_object('name', step, 'action', jsonb '{}'))))
        FROM acemq.saga_failure f GROUP BY saga, step HAVING count(*) >= 10
        $q$, VARIADIC ARRAY['saga_failure', 'saga'])
$$;
COMMENT ON FUNCTION acemq._failing_sagas IS 'internal: counts the steps at which ten runs in a row have failed';

-- saga_start() and saga_signal() send a request themselves, whether or not the consumer is paused.
CREATE OR REPLACE FUNCTION acemq._failing_saga_hint(saga text, is_remote boolean) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat(
        'Every run that reaches the step is compensated: see failed_at and failure in acemq.sagas.  ',
        CASE WHEN is_remote
             THEN 'Start no more runs until its service answers again.  acemq.consumer_pause() stops no '
                  'timeout, and does not hold back the request of a first step or of one after a signal.'
             ELSE 'To hold the runs before that step, run ' || acemq._statement('consumer_pause', consumer)
        END,
        '  Once you have fixed the cause, run ', acemq._statement('consumer_resume', consumer))
    FROM acemq._literal('saga:' || saga) AS consumer
$$;
COMMENT ON FUNCTION acemq._failing_saga_hint IS 'internal: the advice for a step at which run after run fails';

CREATE OR REPLACE FUNCTION acemq._unresolved_sagas_hint() RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT coalesce(
        (SELECT format('Do not retry run %s until the service has told you that it did not act: that request timed out '
                       'under an earlier release, and would get a new message id (runs like it: %s).  Read '
                       'docs/sagas/sagas.md#resolve-a-failed-compensation before you call acemq.saga_retry().',
                       example, count)
         FROM acemq._find($q$
             SELECT id::text FROM acemq.saga_run r JOIN acemq.saga USING (name, version)
             WHERE state = 'unresolved'
               AND EXISTS (SELECT FROM jsonb_each_text(r.unanswered) WHERE value IS NULL)
             $q$, VARIADIC ARRAY['saga_run', 'saga'])
         WHERE count > 0),
        'See compensation_errors in acemq.sagas, fix the cause, and call acemq.saga_retry().  A request that timed out '
        'may have taken effect.  It is sent with the same message id, so ask its service first unless that still skips '
        'the id.  If the step has been undone, put the run''s id into '
        'SELECT acemq.saga_purge(''0'', id) FROM acemq.sagas WHERE id = ''...'';')
$$;
COMMENT ON FUNCTION acemq._unresolved_sagas_hint IS 'internal: the advice for runs whose compensation has failed';

CREATE OR REPLACE FUNCTION acemq._check_sagas() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'sagas', count = 0, acemq._findings_in('acemq.sagas', count, 'unresolved', example),
        CASE WHEN count > 0 THEN acemq._unresolved_sagas_hint() END
    FROM acemq._unresolved_sagas();

    RETURN QUERY SELECT 'failing sagas', count = 0,
        acemq._findings_in('acemq.sagas', count, 'with ten failed runs in a row',
            format('step %L of %L: %s', step, saga, coalesce(error, 'its runs have been purged'))),
        CASE WHEN count > 0 THEN acemq._failing_saga_hint(saga, is_remote) END
    FROM acemq._failing_sagas(), jsonb_to_record(coalesce(example, '{}')::jsonb)
         AS (saga text, step text, error text, is_remote boolean);

    RETURN QUERY SELECT 'stalled sagas', count = 0, acemq._findings_in('acemq.sagas', count, 'stalled', example),
        'Fix what column problem of acemq.sagas names.  The runs then go on by themselves.'
    FROM acemq._stalled_sagas();

    RETURN QUERY SELECT 'saga functions', count = 0, acemq._findings_in('acemq.sagas', count, 'missing', example),
        'A run keeps the steps with which it began.  Create the function again, or the run will stall at that step.'
    FROM acemq._missing_saga_functions();
END $$;
COMMENT ON FUNCTION acemq._check_sagas IS 'internal: checks for saga runs that are unresolved, fail or are stalled';
