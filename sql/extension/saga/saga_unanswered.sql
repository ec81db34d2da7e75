-- Remote compensations that have failed for want of a reply.
--
-- The service may have acted on such a request.  So the run keeps its number in the column
-- "unanswered": saga_retry() sends it under the same id, and a late reply settles it.  A null
-- in place of a number means that it is not known.

CREATE OR REPLACE FUNCTION acemq._saga_settle(r acemq.saga_run, steps jsonb, step text, result jsonb)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    r.unanswered := r.unanswered - step;
    r.unresolved := array_remove(r.unresolved, step);
    IF r.state = 'unresolved' AND r.unresolved = '{}' THEN
        r.state := 'compensated';
        r.finished_at := clock_timestamp();
        PERFORM acemq._saga_count(r.name, r.state, r.started_at);
    END IF;
    UPDATE acemq.saga_run
    SET state = r.state, finished_at = r.finished_at, unresolved = r.unresolved,
        unanswered = nullif(r.unanswered, '{}'),
        compensation_errors = nullif(compensation_errors - step, '{}'),
        to_compensate = ARRAY(SELECT i FROM unnest(to_compensate) i
                              WHERE steps -> i ->> 'name' <> step ORDER BY i DESC),
        data = CASE WHEN jsonb_typeof(result) = 'object' THEN data || result ELSE data END
    WHERE id = r.id;
END $$;
COMMENT ON FUNCTION acemq._saga_settle IS
    'internal: a compensation that the run has given up on has succeeded after all';

-- A late refusal settles nothing, because another copy of the request may have succeeded.
CREATE OR REPLACE FUNCTION acemq._saga_late_reply(token text, m acemq.message)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    run_id constant uuid := acemq._saga_run_id(token);
    r acemq.saga_run;
    locked record;
    step text;
    result jsonb;
BEGIN
    IF m.type IN ('acemq.saga.step', 'acemq.saga.timeout') OR m.headers ->> 'acemq-error' IS NOT NULL THEN
        RETURN;
    END IF;
    SELECT * INTO r FROM acemq.saga_run
    WHERE id = run_id AND unanswered IS NOT NULL FOR UPDATE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    locked := acemq._saga_definition(r);
    SELECT key INTO step FROM jsonb_each_text(r.unanswered)
    WHERE value = substr(token, 38);
    BEGIN
        result := acemq._saga_result(m);
    EXCEPTION WHEN data_exception THEN
        RETURN;
    END;
    IF step = locked.steps -> r.step_index ->> 'name' THEN
        -- saga_retry() has committed while this waited for the lock.
        PERFORM acemq._saga_reply(r, locked.steps, locked.queue, m);
    ELSIF step IS NOT NULL THEN
        PERFORM acemq._saga_settle(r, locked.steps, step, result);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_late_reply IS 'internal: acts on a message that no run awaits';
