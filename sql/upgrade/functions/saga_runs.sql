-- The unresolved saga runs from before 0.9.0, which lack the column "unanswered".

-- Such a run kept only its last request number.  Every action and compensation takes a new
-- one, except for a local one that follows another in place.  Further attempts, stalls and retries
-- take more, and leave no trace.  So the number of a compensation is known if it was the last to
-- run, or if the run has used no more numbers than its course requires.
CREATE OR REPLACE FUNCTION acemq._saga_infer_requests(r acemq.saga_run, steps jsonb)
RETURNS jsonb LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    reached constant integer := (SELECT i FROM generate_series(0, jsonb_array_length(steps) - 1) i
                                 WHERE steps -> i ->> 'name' = r.failed_at);
    request integer := 0;
    in_place boolean := false;
    is_local boolean;
    numbers jsonb := '{}'::jsonb;
    name text;
BEGIN
    FOR i IN 0 .. coalesce(reached, -1) LOOP
        -- A signal that comes early takes no number.
        CONTINUE WHEN i > 0 AND jsonb_exists(steps -> i, 'wait');
        is_local := (jsonb_typeof(steps -> i -> 'action') = 'string') IS TRUE;
        request := request + (NOT (is_local AND in_place))::integer;
        in_place := is_local;
    END LOOP;
    in_place := false;
    FOR i IN REVERSE coalesce(reached, -1) .. 0 LOOP
        CONTINUE WHEN NOT jsonb_exists(steps -> i, 'compensation');
        name := steps -> i ->> 'name';
        CONTINUE WHEN name <> ALL (r.completed || r.unresolved);
        is_local := jsonb_typeof(steps -> i -> 'compensation') = 'string';
        IF r.compensation_errors ->> name = 'timed out waiting for the reply' AND NOT is_local THEN
            request := request + 1;
            numbers := numbers || jsonb_build_object(name, request);
        -- A request that has failed otherwise may have been too large to get a number.
        ELSIF is_local AND NOT in_place OR NOT is_local AND name <> ALL (r.unresolved) THEN
            request := request + 1;
        END IF;
        in_place := is_local AND name <> ALL (r.unresolved);
    END LOOP;
    IF request = r.request - 1 THEN
        RETURN numbers;
    END IF;
    RETURN (SELECT coalesce(jsonb_object_agg(step, CASE WHEN step = name THEN r.request - 1 END), '{}')
            FROM jsonb_object_keys(numbers) step);
END $$;
COMMENT ON FUNCTION acemq._saga_infer_requests IS
    'internal: the request numbers of the compensations that timed out before 0.9.0; null where unknown';

CREATE OR REPLACE FUNCTION acemq._saga_unanswered(r acemq.saga_run, steps jsonb)
RETURNS jsonb LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN r.state = 'unresolved' AND r.last_request IS NULL
                THEN acemq._saga_infer_requests(r, steps) ELSE '{}' END || coalesce(r.unanswered, '{}')
$$;
COMMENT ON FUNCTION acemq._saga_unanswered IS
    'internal: by step, the request numbers of the compensations that may have happened without a reply';

-- Nothing marks an old run.  A newer one already has every number that could be inferred.
-- The runs of a saga that a deploy has removed go on when it returns.
CREATE OR REPLACE FUNCTION acemq._convert_saga_runs() RETURNS void LANGUAGE sql AS $$
    UPDATE acemq.saga_run r SET unanswered = acemq._saga_unanswered(r, s.steps)
    FROM (SELECT name, version, steps FROM acemq.saga
          UNION ALL
          SELECT f.saga_name, v.version, v.steps
          FROM acemq.former_consumer f, jsonb_to_recordset(f.saga_versions) AS v (version integer, steps jsonb)
         ) s
    WHERE (s.name, s.version) = (r.name, r.version) AND r.state = 'unresolved'
      AND acemq._saga_unanswered(r, s.steps) <> coalesce(r.unanswered, '{}')
$$;
COMMENT ON FUNCTION acemq._convert_saga_runs IS
    'internal: stores the request numbers that the unresolved runs of earlier releases lack';
