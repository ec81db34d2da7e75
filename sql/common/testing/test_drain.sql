-- acemq.test_drain(): delivers the outbox to this database's consumers, in the caller's transaction.
--
-- The functions here call users' code, so they are not SECURITY DEFINER.  What needs the owner's privileges is in
-- test_outbox.sql and test_verdicts.sql, and each install has its own part in hooks.sql.
-- A restored dump grants the set tester only the functions of its own release, so none of these may call a newer one.

-- Each call ends with SET CONSTRAINTS ALL IMMEDIATE in place of a commit, and no command undoes that.  A name that
-- also belongs to a constraint that is not deferred cannot be given.
CREATE OR REPLACE FUNCTION acemq._test_defer_again() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    names text;
BEGIN
    SELECT string_agg(name, ', ') INTO names FROM (
        SELECT format('%s.%I', connamespace::regnamespace, conname) FROM pg_constraint c
        WHERE condeferred AND has_schema_privilege(connamespace, 'USAGE') AND NOT pg_is_other_temp_schema(connamespace)
          AND NOT EXISTS (SELECT FROM pg_constraint WHERE conname = c.conname AND connamespace = c.connamespace AND NOT condeferred)
        ) AS deferred (name);
    IF names IS NOT NULL THEN
        EXECUTE format('SET CONSTRAINTS %s DEFERRED', names);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_defer_again IS 'internal: defers the constraints that are initially deferred';

-- As in production, a long value is not inherited: it could make the handler's outbox_add() fail on the size of its headers.
CREATE OR REPLACE FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) RETURNS text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    inherited constant text[] := ARRAY(
        SELECT CASE WHEN octet_length(value) BETWEEN 1 AND 1024 THEN value END
        FROM unnest(ARRAY[m.correlation_id, m.id, m.headers ->> 'traceparent', m.headers ->> 'tracestate']) value);
    result constant text := acemq._test_run_as(role, path, query, m, inherited[1], inherited[2], inherited[3], inherited[4]);
BEGIN
    PERFORM acemq._test_defer_again();
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._test_execute IS 'internal: runs a query as the handler of a message, which is its $1';

-- No row if the message has to wait behind another.
CREATE OR REPLACE FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamptz, path text)
RETURNS TABLE (consumer text, message_id text, outcome text, error text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    received constant record := acemq._test_read(row_id, c.queue, true);
    m constant acemq.message := received.message;
    handler constant record := acemq._test_prepare(current_user, c.name);
    repeat_until constant timestamptz := clock_timestamp() + c.timeout;
    verdict text;
    cause text;
    reason text;
    code text;
    result text;
    ack acemq.ack;

    -- What production removes from a session after each message, as the commands that remove it.  The plain install's
    -- functions acemq_test_call_OID last for the whole drain.
    session_objects CURSOR FOR
        SELECT format('CLOSE %I', name) AS command FROM pg_cursors
        UNION ALL
        SELECT format('DEALLOCATE %I', name) FROM pg_prepared_statements WHERE from_sql
        UNION ALL
        SELECT format('DROP %s IF EXISTS %s CASCADE', replace(replace(o.type, ' object', ''), 'composite ', ''), o.identity)
        FROM pg_depend, pg_identify_object(classid, objid, 0) o
        WHERE refclassid = 'pg_namespace'::regclass AND refobjid = pg_my_temp_schema() AND o.identity !~ 'acemq_test_call_';
    of_the_test text[] := '{}';
    leftovers text[];
    removal text;
BEGIN
    IF acemq._test_hold(row_id, c.name, m) THEN
        RETURN;
    END IF;
    -- The cursor sees itself, so it needs the same name each time.
    session_objects := 'acemq.test_drain';
    FOR object IN session_objects LOOP
        of_the_test := of_the_test || object.command;
    END LOOP;

    FOR repeats IN 0 .. 100 LOOP
        SELECT 'stop', NULL, handler.problem, NULL, NULL INTO verdict, cause, reason, code, result;
        BEGIN
            IF handler.problem IS NULL THEN
                SELECT * INTO verdict, cause, reason FROM acemq._test_admit(row_id, c.name, m, received.problem, received.undecodable);
            END IF;
            IF verdict = 'accept' AND c.batch_size IS NOT NULL THEN
                -- What a batch sends has no single cause, and inherits nothing.
                PERFORM acemq._test_run_as(handler.role, path, handler.call, m, NULL, NULL, NULL, NULL);
                PERFORM acemq._test_defer_again();
            ELSIF verdict = 'accept' THEN
                result := acemq._test_execute(handler.role, path, handler.call, m);
                PERFORM acemq._test_forward(row_id, c.name, result, handler.result_type);
            END IF;
            ack := CASE WHEN handler.result_type = 'acemq.ack'::regtype THEN result END::acemq.ack;
            IF ack.kind IN ('retry', 'reject', 'park') OR ack.kind = 'postpone' AND ack.reason ~ '^[0-9]{1,10}([.][0-9]+){0,1} s$' THEN
                SELECT ack.* INTO verdict, reason;
            ELSIF ack.kind <> 'accept' THEN
                RAISE invalid_parameter_value USING
                    MESSAGE = CASE ack.kind WHEN 'postpone' THEN 'invalid delay in an ack of kind "postpone"'
                                            ELSE format('unrecognized kind of ack: "%s"', ack.kind) END,
                    HINT = 'Return acemq.accept(), acemq.retry(), acemq.postpone(), acemq.reject() or acemq.park().';
            END IF;
            IF verdict NOT IN ('accept', 'duplicate', 'passed_over') THEN
                RAISE transaction_rollback;
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            IF verdict = 'accept' THEN
                SELECT CASE WHEN SQLSTATE = 'AQ100' THEN 'reject' WHEN SQLSTATE = 'AQ010' THEN 'park'
                            WHEN SQLSTATE IN ('AQ011', '53100') THEN 'stop' ELSE 'retry' END,
                       CASE SQLSTATE WHEN 'AQ010' THEN 'undecodable' END, SQLERRM, SQLSTATE INTO verdict, cause, reason, code;
            ELSIF SQLSTATE <> '40000' THEN
                RAISE;
            END IF;
        END;

        leftovers := '{}';
        FOR object IN session_objects LOOP
            CONTINUE WHEN object.command = ANY (of_the_test);
            leftovers := leftovers || object.command;
        END LOOP;
        FOREACH removal IN ARRAY leftovers LOOP
            DECLARE
                shown constant text := current_setting('client_min_messages');
            BEGIN
                SET LOCAL client_min_messages = warning;
                EXECUTE removal;
                PERFORM set_config('client_min_messages', shown, true);
            EXCEPTION WHEN insufficient_privilege THEN
                -- This removes the objects of any owner, but would take the test's own too.
                IF NOT EXISTS (SELECT FROM unnest(of_the_test) own WHERE starts_with(own, 'DROP')) THEN
                    DISCARD TEMP;
                END IF;
            END;
        END LOOP;

        -- A conflict with another transaction costs no attempt.
        EXIT WHEN code IS NULL OR code NOT IN ('40001', '40P01', '55P03') OR clock_timestamp() > repeat_until;
    END LOOP;

    outcome := CASE WHEN verdict = 'accept' THEN 'acked' WHEN verdict IN ('duplicate', 'passed_over') THEN verdict END;
    IF outcome IS NULL AND c.mode = 'saga' AND handler.problem IS NULL THEN
        outcome := acemq._test_execute(current_user, path, format(
            'SELECT acemq._test_saga_failed(($1).correlation_id, %L, %L)', reason, verdict <> 'retry'), m);
        error := reason;
    END IF;
    IF outcome IS NULL THEN
        SELECT * INTO outcome, error FROM acemq._test_fail(row_id, c.name, m, present, verdict, cause, reason, code);
    END IF;
    RETURN QUERY SELECT c.name COLLATE "default", m.id, outcome, error;
END $$;
COMMENT ON FUNCTION acemq._test_deliver IS 'internal: gives one row of the outbox to one consumer, in a subtransaction';

-- Messages without a delay go first, and again after each one whose delay is over.  So a reply is ahead of its timeout.
-- A loop shows in the number of generations, each caused by the one before, or else in that of the messages.
CREATE OR REPLACE FUNCTION acemq._test_drain(advance interval, path text)
RETURNS TABLE (consumer text, message_id text, outcome text, error text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    present timestamptz;
    ready bigint[];
    last_ready bigint := 0;
    timers bigint[] := '{}';
    last_timer bigint := 0;
    timer_generations integer := 0;
    generations integer := 0;
    messages_left bigint;
    row_id bigint;
    c acemq.consumer;
    -- Nothing tells a session's advisory locks from a transaction's, or a handler's from the test's.
    may_unlock constant boolean := NOT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid());
BEGIN
    -- What the test has done so far counts as committed, and must not run as part of a handler.
    PERFORM acemq._test_execute(current_user, path, 'SELECT NULL::pg_catalog.text', NULL);
    PERFORM set_config('acemq_test.is_draining', 'on', true); -- see _state_handle()
    present := acemq._test_advance(advance);
    messages_left := 5000 + 100::bigint * cardinality(acemq._test_due(present, 0, false) || acemq._test_due(present, 0, true));
    LOOP
        ready := acemq._test_due(present, last_ready, false);
        last_ready := coalesce(ready[cardinality(ready)], last_ready);
        generations := generations + 1;
        IF ready = '{}' AND timers = '{}' THEN
            timers := acemq._test_due(present, last_timer, true);
            EXIT WHEN timers = '{}';
            last_timer := (SELECT max(id) FROM unnest(timers) id);
            timer_generations := timer_generations + 1;
        END IF;
        IF ready = '{}' THEN
            SELECT ARRAY[timers[1]], timers[2 : ], timer_generations INTO ready, timers, generations;
        END IF;
        FOREACH row_id IN ARRAY ready LOOP
            FOR c IN SELECT * FROM acemq._test_take(row_id) LOOP
                IF generations > 2000 OR messages_left <= 0 THEN
                    RAISE program_limit_exceeded USING MESSAGE = 'the handlers do not stop adding messages',
                        DETAIL = format('The next one is for consumer "%s".', c.name),
                        HINT = 'Look for a handler that sends to its own queue, or that postpones a message without a delay.';
                END IF;
                RETURN QUERY SELECT * FROM acemq._test_deliver(row_id, c, present, path);
                PERFORM pg_advisory_unlock_all() WHERE may_unlock;
            END LOOP;
            IF FOUND THEN
                messages_left := messages_left - 1;
                PERFORM acemq._test_remove(row_id);
            END IF;
        END LOOP;
    END LOOP;
    PERFORM set_config('acemq_test.is_draining', '', true);
    PERFORM acemq._test_run_as(current_user, path, NULL, NULL, NULL, NULL, NULL, NULL);
END $$;
COMMENT ON FUNCTION acemq._test_drain IS 'internal: test_drain() with the search path for the handlers';

CREATE OR REPLACE FUNCTION acemq.test_drain(advance interval = '0')
RETURNS TABLE (consumer text, message_id text, outcome text, error text)
    LANGUAGE sql ROWS 10
AS $$
    SELECT * FROM acemq._test_drain(advance, pg_catalog.current_setting('search_path'))
$$;
COMMENT ON FUNCTION acemq.test_drain IS
    'delivers the due messages of the outbox to this database''s consumers and sagas until none is left. It first acts as if the interval "advance" had passed, so that retries and scheduled messages fall due';
