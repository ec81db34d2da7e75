-- Saga steps that sleep, or wait for a signal.
--
-- A run at such a step has waits_until set, and a message in the outbox that is due at that time.  A signal moves
-- the run on in the caller's own transaction.  Both the signal and that message lock the run and raise its request
-- number, so whichever comes second finds nothing left to do.

CREATE OR REPLACE FUNCTION acemq._saga_checked_waiting_step(label text, step jsonb)
RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
    field constant text := CASE WHEN jsonb_exists(step, 'sleep') THEN 'sleep' ELSE 'timeout' END;
    milliseconds numeric;
BEGIN
    IF field = 'sleep' THEN
        PERFORM acemq._check_fields(label, step, 'name', 'sleep');
    ELSE
        PERFORM acemq._check_fields(label, step, 'name', 'wait', 'timeout'),
                acemq._check_step(jsonb_typeof(step -> 'wait') = 'string' AND length(step ->> 'wait') BETWEEN 1 AND 100,
                                  label, 'field "wait" must be a string of 1 to 100 characters',
                                  'It is the name that acemq.saga_signal() will be called with.');
    END IF;
    BEGIN
        milliseconds := extract(epoch FROM coalesce(step ->> field, '1 year')::interval) * 1000;
    EXCEPTION WHEN data_exception THEN
        milliseconds := NULL;
    END;
    PERFORM acemq._check_step(milliseconds BETWEEN 1 AND extract(epoch FROM interval '366 days') * 1000, label,
                              format('field "%s" must be an interval of 1 ms to 366 days', field), 'For example: "2 days".');
    PERFORM acemq._warn_without_unit(format('%s: field "%s"', label, field), step ->> field);
    RETURN step - field || jsonb_build_object(field || '_ms', ceil(milliseconds));
END $$;
COMMENT ON FUNCTION acemq._saga_checked_waiting_step IS 'internal: a step that sleeps or waits, as it is stored';

CREATE OR REPLACE FUNCTION acemq._saga_deadline(step jsonb) RETURNS timestamptz LANGUAGE sql AS $$
    SELECT CASE WHEN step -> 'action' IS NULL
                THEN clock_timestamp() + coalesce(step -> 'sleep_ms', step -> 'timeout_ms')::bigint * interval '1 ms' END
$$;
COMMENT ON FUNCTION acemq._saga_deadline IS 'internal: the end of a sleep or wait that begins now; null for other steps';

CREATE OR REPLACE FUNCTION acemq._saga_take_signals(INOUT r acemq.saga_run, steps jsonb) LANGUAGE plpgsql AS $$
DECLARE
    signal text := steps -> r.step_index ->> 'wait';
BEGIN
    WHILE r.signals -> signal IS NOT NULL LOOP
        r.data := r.data || (r.signals -> signal);
        r.signals := r.signals - signal;
        r.completed := r.completed || (steps -> r.step_index ->> 'name');
        r.step_index := nullif(r.step_index + 1, jsonb_array_length(steps));
        signal := steps -> r.step_index ->> 'wait';
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_take_signals IS 'internal: moves a run past the steps whose signals have already come';

CREATE OR REPLACE FUNCTION acemq._saga_wake(r acemq.saga_run, steps jsonb, queue text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    signal constant text := steps -> r.step_index ->> 'wait';
    reason constant text := format('timed out waiting for the signal "%s"', signal);
BEGIN
    -- A message can be early after point-in-time recovery, or if the clock was set back.  If no other one comes,
    -- _saga_resend_overdue() sends it again.
    IF clock_timestamp() < r.waits_until THEN
        RETURN;
    ELSIF signal IS NULL THEN
        PERFORM acemq._saga_succeeded(r, steps, queue, NULL, false);
    ELSE
        PERFORM acemq._saga_give_up(r, steps, queue, reason);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_wake IS 'internal: ends a sleep, or fails a wait, if its time has come';

CREATE OR REPLACE FUNCTION acemq.saga_signal(id uuid, name text, data jsonb = NULL)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
DECLARE
    to_merge constant jsonb := coalesce(nullif(data, 'null'), '{}');
    waiting_step constant jsonb := jsonb_build_array(jsonb_build_object('wait', name));
    locked record;
    r acemq.saga_run;
    step_index integer;
BEGIN
    PERFORM acemq._require('name', name);
    IF jsonb_typeof(to_merge) <> 'object' THEN
        PERFORM acemq._refuse('22023', 'data', 'must be a JSON object', 'It is merged into the run''s data. Leave it out for none.');
    END IF;
    locked := acemq._saga_for_update(id);
    r := locked.run;
    SELECT n - 1 INTO step_index FROM jsonb_array_elements(locked.steps) WITH ORDINALITY AS s (step, n)
    WHERE step ->> 'wait' = name COLLATE "C";

    -- A run that is older or newer than the step is no mistake of the caller's.
    IF step_index IS NULL AND NOT EXISTS (SELECT FROM acemq.saga s WHERE s.name = r.name AND s.steps @> waiting_step) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('saga "%s" waits for no signal "%s"', r.name, name),
            HINT = 'Argument "name" must equal the field "wait" of a step.';
    ELSIF r.state <> 'running' OR r.failure IS NOT NULL THEN
        RETURN false;
    ELSIF step_index = r.step_index AND clock_timestamp() < r.waits_until THEN
        PERFORM acemq._saga_withdraw(r);
        PERFORM acemq._saga_succeeded(r, locked.steps, locked.queue, to_merge, false);
        RETURN true;
    ELSIF step_index > r.step_index AND r.signals -> name IS NULL THEN
        r.signals := coalesce(r.signals, '{}') || jsonb_build_object(name, to_merge);
        UPDATE acemq.saga_run t SET signals = r.signals WHERE t.id = r.id;
        RETURN true;
    END IF;
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq.saga_signal IS
    'sends a run the signal that one of its steps waits for. Returns false if the signal has no effect';
