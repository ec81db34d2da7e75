-- acemq.sagas: the runs of sagas.

CREATE OR REPLACE VIEW acemq.sagas WITH (security_barrier) AS
SELECT r.id, r.name, r.key, r.state, s.steps -> r.step_index ->> 'name' AS step, r.data, r.completed, r.failed_at,
       r.failure, r.unresolved, r.started_at, r.finished_at, r.compensation_errors,
       s.steps -> r.step_index ->> 'wait' AS waits_for, r.waits_until, r.problem, r.version
FROM acemq.saga_run r LEFT JOIN acemq.saga s ON s.name = r.name AND s.version = r.version
WHERE (SELECT has_function_privilege('acemq.relay_pause'::regproc, 'EXECUTE'))
   OR 'saga:' || r.name IN (SELECT c.name FROM acemq.consumer c JOIN pg_roles o ON o.rolname = c.run_as
                            WHERE pg_has_role(o.oid, 'USAGE'))
   OR r.name IN (SELECT f.saga_name FROM acemq.former_consumer f JOIN pg_roles o ON o.rolname = f.run_as
                 WHERE pg_has_role(o.oid, 'USAGE'));
COMMENT ON VIEW acemq.sagas IS 'the runs of the sagas whose role''s privileges you have; for operators, of all sagas';
COMMENT ON COLUMN acemq.sagas.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.sagas.name IS 'of the saga';
COMMENT ON COLUMN acemq.sagas.key IS 'as given to saga_start()';
COMMENT ON COLUMN acemq.sagas.state IS 'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.sagas.step IS 'the step whose action or compensation the run waits for';
COMMENT ON COLUMN acemq.sagas.data IS 'the initial data, merged with what the steps have returned';
COMMENT ON COLUMN acemq.sagas.completed IS 'steps whose action has succeeded, in order';
COMMENT ON COLUMN acemq.sagas.failed_at IS 'the step at which the run failed or was canceled';
COMMENT ON COLUMN acemq.sagas.failure IS 'the error of that step';
COMMENT ON COLUMN acemq.sagas.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.sagas.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.sagas.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.sagas.compensation_errors IS 'the error of each unresolved step, by name';
COMMENT ON COLUMN acemq.sagas.waits_for IS 'the signal that the current step waits for';
COMMENT ON COLUMN acemq.sagas.waits_until IS 'when the current step''s sleep ends, or its wait times out';
COMMENT ON COLUMN acemq.sagas.problem IS 'the error that has stalled the run at its step; null unless it is stalled';
COMMENT ON COLUMN acemq.sagas.version IS 'of the definition that the run began with, from 1';

-- It is here because its result is a row of the view.  In the plain SQL install, _saga_run_missing() raises 0A000.
CREATE OR REPLACE FUNCTION acemq.saga_wait(id uuid, timeout interval = '30 s')
RETURNS acemq.sagas LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    deadline constant timestamptz := clock_timestamp() + coalesce(timeout, '30 s');
    pause interval := '2 ms';
    own_xid constant xid8 := pg_current_xact_id_if_assigned();
    held boolean;
    run acemq.sagas;
BEGIN
    -- The run cannot go on while this transaction has locked or written its row.  A visible row whose writer is still
    -- in progress is ours; the id of a subtransaction follows own_xid closely, but that of a frozen row can be anything.
    SELECT r.xmax = own_xid::xid
           OR CASE WHEN later < 1000000 THEN pg_xact_status((own_xid::text::bigint + later)::text::xid8) = 'in progress' END
    INTO held
    FROM acemq.saga_run r, LATERAL (SELECT (r.xmin::text::bigint - own_xid::text::bigint) & 4294967295) x (later)
    WHERE r.id = saga_wait.id;
    LOOP
        SELECT * INTO run FROM acemq.sagas s WHERE s.id = saga_wait.id;
        IF NOT FOUND THEN
            PERFORM acemq._saga_run_missing(id);
        ELSIF run.finished_at IS NOT NULL THEN
            RETURN run;
        ELSIF held OR current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
            RAISE active_sql_transaction USING MESSAGE = 'this transaction cannot see the saga run finish',
                HINT = 'Commit acemq.saga_start(), saga_signal(), saga_cancel() or saga_retry() first, '
                       'and wait at isolation level READ COMMITTED.';
        ELSIF clock_timestamp() >= deadline THEN
            RAISE SQLSTATE 'AQ007' USING MESSAGE = format('saga run "%s" did not finish in time', id),
                DETAIL = format('It is %s step "%s"%s.', run.state, run.step, ', and stalled: ' || run.problem),
                HINT = 'The run continues. If it makes no progress, see acemq.doctor().';
        END IF;
        PERFORM pg_sleep_for(least(pause, deadline - clock_timestamp()));
        pause := least(pause * 1.5, '100 ms');
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq.saga_wait IS 'waits until a run has finished, in whatever state, and returns it';
