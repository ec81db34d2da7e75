-- Runs that are stalled: their local step has failed because the code or the installation is broken.
--
-- One missing GRANT can stall 100,000 runs, and trying each of them every minute would occupy the server.  So a
-- stalled run has no message, only retry_at.  Every few seconds housekeeping tries a limited number of those that are
-- due at each step.  A run that gets past its step has several others tried, so that all of them soon follow a fix.

CREATE OR REPLACE FUNCTION acemq._saga_stall(r acemq.saga_run, problem text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    since constant timestamptz := coalesce(r.uncallable_since, now());
BEGIN
    -- With the five seconds between two rounds of housekeeping, the longest pause is a minute.
    UPDATE acemq.saga_run
    SET request = request + 1, problem = _saga_stall.problem, uncallable_since = since,
        retry_at = clock_timestamp() + least(greatest((now() - since) / 4, '1 s'), '55 s')
    WHERE id = r.id;
END $$;
COMMENT ON FUNCTION acemq._saga_stall IS 'internal: keeps a run at its step, without spending an attempt';

CREATE OR REPLACE FUNCTION acemq._saga_try_stalled(saga text, step integer, queue text, due_by timestamptz, max_runs integer)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    token text;
BEGIN
    FOR token IN
        UPDATE acemq.saga_run SET retry_at = NULL, sent_at = clock_timestamp()
        WHERE id = ANY (ARRAY(SELECT id FROM acemq.saga_run
                              WHERE problem IS NOT NULL AND name = saga AND step_index = step AND retry_at <= due_by
                              ORDER BY retry_at LIMIT max_runs FOR UPDATE SKIP LOCKED))
        RETURNING id || ':' || request
    LOOP
        PERFORM acemq.outbox_add('', queue, '{}'::json, 'acemq.saga.step', correlation_id => token);
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_try_stalled IS 'internal: sends the orders of the runs that have been due longest at a step';

CREATE OR REPLACE FUNCTION acemq._saga_try_due(saga text, queue text, max_runs integer) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step integer := -1;
BEGIN
    -- Each step has its own share, so that a crowd at one step does not hide that another has been fixed.
    LOOP
        SELECT step_index INTO step FROM acemq.saga_run
        WHERE problem IS NOT NULL AND name = saga AND step_index > step ORDER BY step_index LIMIT 1;
        EXIT WHEN NOT FOUND;
        PERFORM acemq._saga_try_stalled(saga, step, queue, clock_timestamp(), max_runs);
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_try_due IS 'internal: tries the stalled runs of a saga that are due, up to max_runs for each step';
