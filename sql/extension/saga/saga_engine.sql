-- The state machine of a saga run.
--
-- A run awaits one message at a time in its saga's queue: the order to call a local function, the reply to a
-- remote request or its timeout, or the end of a sleep or wait (saga_waiting.sql).  The correlation id of that
-- message is the token "RUN:REQUEST".  Each transition raises the request number in the transaction of its effect,
-- so duplicates and late replies match nothing, except as saga_unanswered.sql describes.
--
-- The exception is a transition "in place", from one local step to the next: it keeps the request number and sends
-- nothing.  The handler process goes on with the same order, which stays unacknowledged and so survives a crash.
--
-- Entry points turn off enable_seqscan, because handler processes keep plans that were made for empty tables.

CREATE OR REPLACE FUNCTION acemq._saga_count(name text, state text, started_at timestamptz) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_count';
COMMENT ON FUNCTION acemq._saga_count IS 'internal: counts a finished run for acemq.metrics';

CREATE OR REPLACE FUNCTION acemq._saga_target(r acemq.saga_run, steps jsonb) RETURNS jsonb LANGUAGE sql IMMUTABLE
AS $$ SELECT steps -> r.step_index -> CASE r.state WHEN 'running' THEN 'action' ELSE 'compensation' END $$;
COMMENT ON FUNCTION acemq._saga_target IS 'internal: the current action or compensation: a function name or a destination';

CREATE OR REPLACE FUNCTION acemq._saga_send(r acemq.saga_run, steps jsonb, queue text, not_before timestamptz = NULL)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target constant jsonb := acemq._saga_target(r, steps);
    token constant text := r.id || ':' || r.request;
    timeout interval;
BEGIN
    IF jsonb_typeof(target) = 'string' THEN
        PERFORM acemq.outbox_add('', queue, '{}'::json, 'acemq.saga.step', correlation_id => token, not_before => not_before);
        RETURN;
    ELSIF r.waits_until IS NOT NULL THEN
        PERFORM acemq.outbox_add('', queue, to_jsonb(r.attempt), 'acemq.saga.timeout', message_id => token || ':' || r.attempt,
                                 correlation_id => token, not_before => r.waits_until);
        RETURN;
    END IF;
    timeout := (steps -> r.step_index -> 'timeout_ms')::integer * interval '1 ms';
    -- These ids have been used before, and the outbox would skip one that it has retained.
    IF r.in_doubt THEN
        PERFORM acemq._saga_is_unsent(id, will_repeat => true) FROM unnest(ARRAY[token, token || ':' || r.attempt]) id;
    END IF;
    -- The request expires, so that a responder that was down does not act after the compensation.
    PERFORM acemq.outbox_add(concat(target ->> 'exchange'), concat(target ->> 'routing_key'), r.data, message_id => token,
                             correlation_id => token, reply_to => queue, expiration => timeout, not_before => not_before),
            acemq.outbox_add('', queue, to_jsonb(r.attempt), 'acemq.saga.timeout', message_id => token || ':' || r.attempt,
                             correlation_id => token, not_before => coalesce(not_before, clock_timestamp()) + timeout);
END $$;
COMMENT ON FUNCTION acemq._saga_send IS 'internal: adds the messages for the current step to the outbox';

CREATE OR REPLACE FUNCTION acemq._saga_is_unsent(message_id text, will_repeat boolean) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_is_unsent';
COMMENT ON FUNCTION acemq._saga_is_unsent IS 'internal: whether the message still waits in the outbox';

CREATE OR REPLACE FUNCTION acemq._saga_withdraw(r acemq.saga_run, will_repeat boolean = false) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    token constant text := r.id || ':' || r.request;
BEGIN
    -- outbox_cancel() would read the whole outbox for a request that the relay has just deleted.
    PERFORM acemq._cancel_by_caller_id(id) FROM unnest(ARRAY[token, token || ':' || r.attempt]) id
    WHERE acemq._saga_is_unsent(id, will_repeat);
END $$;
COMMENT ON FUNCTION acemq._saga_withdraw IS 'internal: takes the request and the timeout of the current step out of the outbox';

CREATE OR REPLACE FUNCTION acemq._saga_store(r acemq.saga_run) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_store';
COMMENT ON FUNCTION acemq._saga_store IS 'internal: replaces the row of a locked run; false if an UPDATE has to do that';

CREATE OR REPLACE FUNCTION acemq._saga_advance(r acemq.saga_run, steps jsonb, queue text, INOUT in_place boolean)
LANGUAGE plpgsql AS $$
BEGIN
    IF r.state = 'running' THEN
        r.step_index := nullif(r.step_index + 1, jsonb_array_length(steps));
        IF r.signals IS NOT NULL THEN
            r := acemq._saga_take_signals(r, steps);
        END IF;
    ELSE
        r.step_index := r.to_compensate[1];
        r.to_compensate := r.to_compensate[2:];
    END IF;
    r.attempt := 1;
    r.in_doubt := r.unanswered ->> (steps -> r.step_index ->> 'name') IS NOT NULL;
    r.uncallable_since := NULL;
    r.problem := NULL;
    r.retry_at := NULL;
    r.sent_at := clock_timestamp();
    r.waits_until := acemq._saga_deadline(steps -> r.step_index);
    in_place := in_place AND (jsonb_typeof(acemq._saga_target(r, steps)) = 'string') IS TRUE;
    IF r.step_index IS NULL THEN
        r.request := greatest(r.request, r.last_request) + 1;
        r.state := CASE WHEN r.state = 'running' THEN 'complete' WHEN r.unresolved = '{}' THEN 'compensated'
                        ELSE 'unresolved' END;
        r.finished_at := clock_timestamp();
        PERFORM acemq._saga_count(r.name, r.state, r.started_at);
    ELSIF NOT in_place THEN
        r.last_request := CASE WHEN r.last_request IS NOT NULL THEN greatest(r.request, r.last_request) END;
        r.request := coalesce((r.unanswered ->> (steps -> r.step_index ->> 'name'))::integer,
                              greatest(r.request, r.last_request) + 1);
        PERFORM acemq._saga_send(r, steps, queue);
    END IF;
    IF NOT acemq._saga_store(r) THEN
        UPDATE acemq.saga_run
        SET state = r.state, step_index = r.step_index, request = r.request, attempt = r.attempt, in_doubt = r.in_doubt,
            data = r.data, completed = r.completed, failed_at = r.failed_at, failure = r.failure,
            to_compensate = r.to_compensate, unresolved = r.unresolved, compensation_errors = r.compensation_errors,
            finished_at = r.finished_at, sent_at = r.sent_at, uncallable_since = r.uncallable_since,
            waits_until = r.waits_until, signals = r.signals, problem = r.problem, retry_at = r.retry_at,
            unanswered = r.unanswered, last_request = r.last_request
        WHERE id = r.id;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_advance IS 'internal: goes on to the next action or compensation, or finishes, and stores the run';

CREATE OR REPLACE FUNCTION acemq._saga_give_up(r acemq.saga_run, steps jsonb, queue text, reason text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step constant text := steps -> r.step_index ->> 'name';
BEGIN
    IF r.state = 'running' THEN
        r.state := 'compensating';
        r.failed_at := step;
        r.failure := reason;
        r.to_compensate := ARRAY(SELECT i FROM generate_series(r.step_index, 0, -1) i
                                 WHERE steps -> i ? 'compensation' AND (i < cardinality(r.completed) OR r.in_doubt));
    ELSE
        r.unresolved := r.unresolved || step;
        r.compensation_errors := coalesce(r.compensation_errors, '{}') || jsonb_build_object(step, reason);
        IF r.in_doubt THEN
            r.unanswered := coalesce(r.unanswered, '{}') || jsonb_build_object(step, r.request);
        END IF;
    END IF;
    BEGIN
        PERFORM acemq._saga_advance(r, steps, queue, false);
    EXCEPTION WHEN program_limit_exceeded OR data_exception THEN
        -- The data cannot be sent to the next, remote, compensation, which therefore fails too.
        IF r.to_compensate = '{}' THEN
            RAISE;
        END IF;
        r.step_index := r.to_compensate[1];
        r.to_compensate := r.to_compensate[2:];
        r.in_doubt := false;
        PERFORM acemq._saga_give_up(r, steps, queue, SQLERRM);
    END;
END $$;
COMMENT ON FUNCTION acemq._saga_give_up IS 'internal: the current action or compensation has failed for good';

CREATE OR REPLACE FUNCTION acemq._saga_succeeded(r acemq.saga_run, steps jsonb, queue text, result jsonb, in_place boolean)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    step_name constant text := steps -> r.step_index ->> 'name';
BEGIN
    IF r.problem IS NOT NULL THEN
        PERFORM acemq._saga_try_stalled(r.name, r.step_index, queue, 'infinity', 4);
    END IF;
    IF jsonb_typeof(result) = 'object' THEN
        r.data := r.data || result;
    END IF;
    IF r.state = 'running' THEN
        r.completed := r.completed || step_name;
        -- Asking first saves a subtransaction.
        IF EXISTS (SELECT FROM acemq.saga_failure WHERE saga = r.name AND step = step_name) THEN
            PERFORM acemq._saga_forget_failures(r.name, step_name);
        END IF;
        -- An action may cancel its own run.
        IF r.failure IS NOT NULL THEN
            PERFORM acemq._saga_give_up(r, steps, queue, r.failure);
            RETURN false;
        END IF;
    ELSE
        r.unanswered := nullif(r.unanswered - step_name, '{}');
    END IF;
    RETURN acemq._saga_advance(r, steps, queue, in_place);
END $$;
COMMENT ON FUNCTION acemq._saga_succeeded IS 'internal: the current action or compensation has succeeded; true to go on in place';

CREATE OR REPLACE FUNCTION acemq._saga_attempt_failed(r acemq.saga_run, steps jsonb, queue text, reason text, timed_out boolean = false)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    r.in_doubt := r.in_doubt OR timed_out;
    IF r.attempt >= coalesce((steps -> r.step_index -> 'attempts')::integer, 1) THEN
        IF timed_out OR jsonb_typeof(acemq._saga_target(r, steps)) = 'string' THEN
            PERFORM acemq._saga_note_failure(r, steps, reason);
        END IF;
        PERFORM acemq._saga_give_up(r, steps, queue, reason);
        RETURN;
    END IF;
    -- After a timeout the request keeps its id: the responder can recognize it, and a late reply still counts.
    -- A refusal does not end that, because it answers only one of the copies.
    UPDATE acemq.saga_run SET attempt = attempt + 1, request = request + (NOT r.in_doubt)::integer, in_doubt = r.in_doubt,
        problem = NULL, retry_at = NULL, uncallable_since = NULL,
        sent_at = clock_timestamp() + least(2 ^ (attempt - 1), 60) * interval '1 s'
    WHERE id = r.id RETURNING * INTO r;
    PERFORM acemq._saga_send(r, steps, queue, r.sent_at);
END $$;
COMMENT ON FUNCTION acemq._saga_attempt_failed IS 'internal: schedules the next attempt, or gives up after the last';

CREATE OR REPLACE FUNCTION acemq._saga_run_id(token text) RETURNS uuid LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN translate(left(token, 37), '123456789abcdef', '000000000000000') = '00000000-0000-0000-0000-000000000000:'
                THEN left(token, 36)::uuid END
$$;
COMMENT ON FUNCTION acemq._saga_run_id IS 'internal: the run that a token names; null for any other text';

CREATE OR REPLACE FUNCTION acemq._saga_is_tested() RETURNS boolean LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_saga_is_tested';
COMMENT ON FUNCTION acemq._saga_is_tested IS 'internal: whether test_drain() is calling a handler';

-- Outside a test, only the saga's own role gets the run, because every role of the consumer set may call the entry points.
CREATE OR REPLACE FUNCTION acemq._saga_definition(run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT s.steps, c.queue INTO steps, queue FROM acemq.saga s, acemq.consumer c
    WHERE s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name
      AND (c.run_as = session_user OR acemq._saga_is_tested());
    IF NOT FOUND THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for saga "%s"', run.name),
            HINT = 'Only the consumer of a saga runs its steps.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_definition IS 'internal: the steps and the queue of a run, for the role that may run it';

CREATE OR REPLACE FUNCTION acemq._saga_lock(token text, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
DECLARE
    run_id uuid;
    definition record;
BEGIN
    run_id := acemq._saga_run_id(token);
    SELECT * INTO run FROM acemq.saga_run WHERE id = run_id AND request::text = substr(token, 38) FOR UPDATE;
    IF run.step_index IS NOT NULL THEN
        definition := acemq._saga_definition(run);
        steps := definition.steps;
        queue := definition.queue;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_lock IS 'internal: locks the run that awaits this token; steps is null if none does';

-- Whatever its content type: a reply that is neither empty nor JSON raises an error, which fails the step.
CREATE OR REPLACE FUNCTION acemq._saga_result(m acemq.message) RETURNS jsonb LANGUAGE sql STABLE
AS $$ SELECT coalesce(m.payload, nullif(convert_from(m.body, 'UTF8'), '')::jsonb) $$;
COMMENT ON FUNCTION acemq._saga_result IS 'internal: the data in a reply';

CREATE OR REPLACE FUNCTION acemq._saga_reply(r acemq.saga_run, steps jsonb, queue text, m acemq.message)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- After point-in-time recovery, the queue can hold an order from a run that took another course.
    IF m.type = 'acemq.saga.step' OR m.type = 'acemq.saga.timeout' AND m.payload <> to_jsonb(r.attempt) THEN
        RETURN;
    END IF;
    PERFORM acemq._saga_withdraw(r);
    IF m.type = 'acemq.saga.timeout' AND acemq._saga_is_unsent(m.correlation_id, false) THEN
        -- The relay is trying the request right now.  If that fails, it must not go out after the compensation.
        PERFORM acemq.schedule_in('300 ms', '', queue, m.payload, m.type, correlation_id => m.correlation_id);
    ELSIF m.type = 'acemq.saga.timeout' THEN
        PERFORM acemq._saga_attempt_failed(r, steps, queue, 'timed out waiting for the reply', timed_out => true);
    ELSIF m.headers ->> 'acemq-error' IS NOT NULL THEN
        PERFORM acemq._saga_attempt_failed(r, steps, queue, m.headers ->> 'acemq-error');
    ELSE
        PERFORM acemq._saga_succeeded(r, steps, queue, acemq._saga_result(m), false);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_reply IS 'internal: acts on the reply or the timeout of a remote step';

CREATE OR REPLACE FUNCTION acemq._saga_begin_step(m acemq.message) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
DECLARE
    locked record := acemq._saga_lock(m.correlation_id);
    r acemq.saga_run;
BEGIN
    -- A responder may echo the property and have a correlation header of its own.
    IF locked.steps IS NULL THEN
        locked := acemq._saga_lock(m.properties ->> 'correlation_id');
    END IF;
    r := locked.run;
    IF locked.steps IS NULL THEN
        PERFORM acemq._saga_late_reply(token, m)
        FROM (SELECT m.correlation_id UNION SELECT m.properties ->> 'correlation_id') AS tokens (token);
    ELSIF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        PERFORM acemq._saga_reply(r, locked.steps, locked.queue, m);
    ELSIF r.waits_until IS NOT NULL THEN
        PERFORM acemq._saga_wake(r, locked.steps, locked.queue);
    ELSIF r.state = 'running' AND r.failure IS NOT NULL THEN
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, r.failure);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_begin_step IS 'internal: acts on a message that leads to no local call';

CREATE OR REPLACE FUNCTION acemq._saga_end_step(token text, result jsonb)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
DECLARE
    locked record;
BEGIN
    locked := acemq._saga_lock(token);
    IF locked.steps IS NOT NULL THEN
        PERFORM acemq._saga_succeeded(locked.run, locked.steps, locked.queue, result, false);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_end_step IS 'internal: records the result of a local call that has changed its own run';

-- Neither SECURITY DEFINER nor with settings: the user's function runs as the saga's role, with its search_path.
CREATE OR REPLACE FUNCTION acemq._saga_handle(m acemq.message) RETURNS void LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_handle';
COMMENT ON FUNCTION acemq._saga_handle IS 'internal: the handler of every saga''s consumer';

CREATE OR REPLACE FUNCTION acemq._saga_message_failed(token text, reason text, final boolean, called_step integer,
                                           is_fault boolean)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    locked record;
    r acemq.saga_run;
BEGIN
    locked := acemq._saga_lock(token);
    r := locked.run;
    -- A duplicate of the order has got past the step meanwhile, and carries the run on.
    IF called_step IS NOT NULL AND called_step IS DISTINCT FROM r.step_index THEN
        RETURN true;
    ELSIF locked.steps IS NULL THEN
        RETURN false;
    END IF;
    -- A run that was canceled since the call does not need the broken action any more.
    IF is_fault AND r.state = 'running' AND r.failure IS NOT NULL THEN
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, r.failure);
        RETURN true;
    ELSIF is_fault THEN
        PERFORM acemq._saga_stall(r, reason);
        RETURN true;
    END IF;
    -- A reply that cannot be read or acted on does not say that the action failed.
    IF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        r.in_doubt := true;
        PERFORM acemq._saga_withdraw(r);
    END IF;
    IF final OR r.in_doubt THEN
        PERFORM acemq._saga_note_failure(r, locked.steps, reason);
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, reason);
    ELSE
        PERFORM acemq._saga_attempt_failed(r, locked.steps, locked.queue, reason);
    END IF;
    RETURN true;
EXCEPTION WHEN insufficient_privilege THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._saga_message_failed IS 'internal: records that the handler''s transaction was rolled back';

-- A run's message is lost if its queue is purged, or if it was consumed after the point to which the database is
-- recovered.  Sending it twice does no harm.  A consumer with a backlog may just not have reached it.
CREATE OR REPLACE FUNCTION acemq._saga_resend_overdue()
RETURNS void LANGUAGE plpgsql SET jit = off SET enable_seqscan = off AS $$
DECLARE
    cutoff constant timestamptz := now() - interval '20 s';
    late record;
BEGIN
    PERFORM acemq._saga_try_due(substr(c.name, 6), c.queue, 100)
    FROM acemq.consumer c JOIN acemq._all_consumer_stats() stats ON stats.id = c.id
    WHERE c.mode = 'saga' AND stats.state = 'consuming' AND stats.in_flight <= c.prefetch / 2;

    FOR late IN
        SELECT r.id, r.attempt, c.queue, is_local, token, token || ':' || r.attempt AS message_id
        FROM acemq.saga_run r JOIN acemq.saga s USING (name, version)
        JOIN acemq.consumer c ON c.name = 'saga:' || s.name JOIN acemq._all_consumer_stats() stats ON stats.id = c.id,
             LATERAL (SELECT jsonb_typeof(acemq._saga_target(r, s.steps)) = 'string', r.id || ':' || r.request)
                 AS step (is_local, token)
        WHERE r.state IN ('running', 'compensating') AND r.sent_at < cutoff
          AND CASE WHEN r.retry_at IS NULL THEN coalesce(r.waits_until, '-infinity') END < cutoff
          AND (is_local OR r.waits_until IS NOT NULL
               OR r.sent_at + (s.steps -> r.step_index -> 'timeout_ms')::bigint * interval '1 ms' < cutoff)
          AND stats.state = 'consuming' AND stats.in_flight <= c.prefetch / 2
        LIMIT 500 FOR UPDATE OF r SKIP LOCKED
    LOOP
        -- A step that is not local is past its deadline, so what it lacks is its timeout.
        PERFORM acemq.outbox_add('', late.queue, to_jsonb(late.attempt),
                                 CASE WHEN late.is_local THEN 'acemq.saga.step' ELSE 'acemq.saga.timeout' END,
                                 message_id => late.message_id, correlation_id => late.token)
        WHERE NOT acemq._saga_is_unsent(late.message_id, will_repeat => true);
        UPDATE acemq.saga_run SET sent_at = now() WHERE id = late.id;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_resend_overdue IS 'internal: tries stalled runs, and sends again the messages that runs have awaited for too long';
