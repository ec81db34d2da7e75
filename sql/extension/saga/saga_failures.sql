-- Steps at which run after run fails.
--
-- A violated constraint or a timeout may concern one run, so it fails the step.  If that happens to
-- every run, the code or a service is broken, and the doctor says so.  A refusal, such as "sold
-- out", neither counts nor shows that the step works.  Nor does a wait that times out count: the
-- signals of a batch of runs come early, and all its timeouts at the end.
--
-- Each failure is a row of its own, so that no run waits for another to update a counter.

CREATE OR REPLACE FUNCTION acemq._saga_error_is_own() RETURNS boolean
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_saga_error_is_own';
COMMENT ON FUNCTION acemq._saga_error_is_own IS
    'internal: whether the step that has just failed has raised the error itself';

CREATE OR REPLACE FUNCTION acemq._saga_note_failure(r acemq.saga_run, steps jsonb, reason text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step_name constant text := steps -> r.step_index ->> 'name';
BEGIN
    IF r.state = 'running' AND r.failure IS NULL AND NOT acemq._saga_error_is_own() THEN
        INSERT INTO acemq.saga_failure SELECT r.name, step_name, r.id, acemq._shortened(concat(reason), 300)
        FROM acemq.saga_failure WHERE saga = r.name AND step = step_name HAVING count(*) < 10
        ON CONFLICT DO NOTHING;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_note_failure IS
    'internal: records that a run has failed at its action, unless the function has refused';

CREATE OR REPLACE FUNCTION acemq._saga_forget_failures(saga_name text, step_name text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM acemq.saga_failure WHERE saga = saga_name AND step = step_name AND run = ANY (ARRAY(
        SELECT run FROM acemq.saga_failure WHERE saga = saga_name AND step = step_name
        FOR UPDATE SKIP LOCKED));
EXCEPTION WHEN serialization_failure THEN
    -- Another run has deleted them since this transaction began, or the next one will.
    RETURN;
END $$;
COMMENT ON FUNCTION acemq._saga_forget_failures IS 'internal: records that a run has got past a step';

CREATE OR REPLACE FUNCTION acemq._saga_reset_failures() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NEW.paused IS NOT TRUE THEN
        DELETE FROM acemq.saga_failure WHERE saga = substr(OLD.name, 6);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_reset_failures IS 'internal: the trigger reset_saga_failures of acemq.consumer';
