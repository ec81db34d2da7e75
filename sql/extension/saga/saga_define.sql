-- Defining and dropping sagas.

CREATE OR REPLACE FUNCTION acemq._saga_function(label text, written text, role name, schemas name[])
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    hint constant text := 'Name a function that takes jsonb and returns jsonb or void.';
    parts name[];
    f record;
BEGIN
    BEGIN
        parts := parse_ident(regexp_replace(written, E'\\(\\s*jsonb\\s*\\)\\s*$', '', 'i'));
    EXCEPTION WHEN invalid_parameter_value THEN
        parts := NULL;
    END;
    PERFORM acemq._check_step(cardinality(parts) <= 2, label, format('"%s" is not a function name', written), hint);
    IF cardinality(parts) = 2 THEN
        schemas := parts[1:1];
    END IF;
    SELECT p.*, nspname INTO f FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE proname = parts[cardinality(parts)] AND nspname = ANY (schemas) AND nspname !~ '^pg_temp_'
      AND pronargs = 1 AND proargtypes[0] = 'jsonb'::regtype AND prokind = 'f'
    ORDER BY array_position(schemas, nspname) LIMIT 1;
    PERFORM acemq._check_step(FOUND, label, format('function %s(jsonb) does not exist', array_to_string(parts, '.')), hint);
    PERFORM acemq._check_step(f.prorettype IN ('jsonb'::regtype, 'void'::regtype) AND NOT f.proretset, label,
                              format('function %s has the wrong result type', f.oid::regprocedure), hint);
    IF NOT (has_function_privilege(role, f.oid, 'EXECUTE') AND has_schema_privilege(role, f.pronamespace, 'USAGE')) THEN
        RAISE insufficient_privilege
            USING MESSAGE = format('%s: role "%s" may not execute function %s', label, role, f.oid::regprocedure),
                  HINT = 'Grant it EXECUTE on the function and USAGE on its schema.';
    END IF;
    RETURN format('%I.%I', f.nspname, f.proname);
END $$;
COMMENT ON FUNCTION acemq._saga_function IS 'internal: the qualified name of a step''s function, checked';

CREATE OR REPLACE FUNCTION acemq._saga_checked_step(label text, step jsonb, role name, schemas name[])
RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
    attempts constant text := coalesce(step ->> 'attempts', '1');
    timeout interval;
    field text;
    place text;
BEGIN
    PERFORM acemq._check_fields(label, step, 'name', 'action', 'compensation', 'timeout', 'attempts', 'sleep', 'wait');
    step := jsonb_strip_nulls(step);
    PERFORM acemq._check_step(jsonb_typeof(step -> 'name') = 'string' AND length(step ->> 'name') BETWEEN 1 AND 100, label,
                              'field "name" must be a string of 1 to 100 characters', 'Give each step its own name.');
    IF jsonb_exists_any(step, '{sleep,wait}') THEN
        RETURN acemq._saga_checked_waiting_step(label, step);
    END IF;
    BEGIN
        timeout := coalesce(step ->> 'timeout', '30 s')::interval;
    EXCEPTION WHEN data_exception THEN
        timeout := NULL;
    END;
    PERFORM acemq._check_step(step ? 'action', label, 'field "action" is missing',
                              'Name a function, or give {"exchange": ..., "routing_key": ...}. Or give "sleep" or "wait" instead.'),
            acemq._check_step(timeout BETWEEN '1 ms' AND '24 days', label,
                              'field "timeout" must be an interval of 1 ms to 24 days', 'For example: "30 s".'),
            acemq._check_step(attempts ~ '^([1-9][0-9]{0,2}|1000)$', label,
                              'field "attempts" must be an integer from 1 to 1000', 'The first attempt counts.');
    PERFORM acemq._warn_without_unit(label || ': field "timeout"', step ->> 'timeout');
    FOREACH field IN ARRAY '{action,compensation}'::text[] LOOP
        place := format('%s, field "%s"', label, field);
        IF jsonb_typeof(step -> field) = 'string' THEN
            step := step || jsonb_build_object(field, acemq._saga_function(place, step ->> field, role, schemas));
        ELSIF step ? field THEN
            PERFORM acemq._check_fields(place, step -> field, 'exchange', 'routing_key');
            PERFORM acemq._check_destination(place, step -> field);
        END IF;
    END LOOP;
    RETURN step - 'timeout'
        || jsonb_build_object('attempts', attempts::integer, 'timeout_ms', ceil(extract(epoch FROM timeout) * 1000));
END $$;
COMMENT ON FUNCTION acemq._saga_checked_step IS 'internal: a step as it is stored';

CREATE OR REPLACE FUNCTION acemq._saga_declare_queue(name text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    queue constant text := (SELECT format('acemq.saga.%s.%s-%s', name, to_hex(s.system_identifier), d.oid)
                            FROM pg_control_system() s, pg_database d WHERE d.datname = current_database());
BEGIN
    -- By default RabbitMQ 4 drops a message after 20 lost connections, which would strand its run.
    PERFORM acemq.declare_queue(queue, arguments => '{"x-delivery-limit": 1000000}');
    RETURN queue;
END $$;
COMMENT ON FUNCTION acemq._saga_declare_queue IS 'internal: declares the queue that a saga has in this database alone';

CREATE OR REPLACE FUNCTION acemq._saga_define(caller acemq._caller, name text, steps jsonb, run_as name, schemas name[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    latest acemq.saga;
    checked jsonb := '[]';
    queue text;
    label text;
    step jsonb;
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 100);
    LOCK acemq.saga IN SHARE ROW EXCLUSIVE MODE;
    PERFORM acemq._deploy_note('saga', name);
    SELECT * INTO latest FROM acemq.saga s WHERE s.name = name ORDER BY s.version DESC LIMIT 1;
    queue := acemq._saga_declare_queue(name);
    IF latest IS NULL THEN
        PERFORM acemq._consumer_create(caller, 'saga:' || name, queue, 'acemq._saga_handle'::regproc, jsonb_build_object(
            'idempotency_key', 'none', 'run_as', coalesce(run_as, caller), 'mode', 'saga'));
        PERFORM acemq._restore_saga(name);
        SELECT * INTO latest FROM acemq.saga s WHERE s.name = name ORDER BY s.version DESC LIMIT 1;
    ELSIF run_as IS NOT NULL THEN
        PERFORM acemq._consumer_alter(caller, 'saga:' || name, NULL::regproc, jsonb_build_object('run_as', run_as));
    END IF;
    -- Not the caller: runs in flight must not gain the rights of a superuser who changes the definition.
    run_as := (acemq._consumer_for_update(caller, 'saga:' || name)).run_as;

    FOR label, step IN SELECT * FROM acemq._numbered_steps(steps) LOOP
        step := acemq._saga_checked_step(label, step, run_as, schemas);
        PERFORM acemq._check_step(NOT checked @> jsonb_build_array(jsonb_build_object('name', step -> 'name')), label,
                                  'field "name" is used twice', 'Give each step its own name.'),
                acemq._check_step(NOT checked @> jsonb_build_array(jsonb_build_object('wait', step -> 'wait')), label,
                                  'field "wait" is used twice', 'Only the first signal of a name counts, so use another name.');
        checked := checked || step;
    END LOOP;
    IF checked IS DISTINCT FROM latest.steps THEN
        INSERT INTO acemq.saga VALUES (name, coalesce(latest.version, 0) + 1, checked);
        -- A transaction whose snapshot misses this version then fails to lock the consumer.
        UPDATE acemq.consumer c SET mode = c.mode WHERE c.name = 'saga:' || name;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_define IS 'internal: saga_define() for this caller';

-- The default of "schemas" is evaluated with the caller's search_path, which _saga_define() does not have.
CREATE OR REPLACE FUNCTION acemq.saga_define(name text, steps jsonb, run_as name = NULL, schemas name[] = current_schemas(true))
RETURNS void LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.saga_define IS 'defines a saga, or replaces its steps for the runs that start from now on';

CREATE OR REPLACE FUNCTION acemq._saga_has_runs(name text, only_open boolean) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_runs_exist';
COMMENT ON FUNCTION acemq._saga_has_runs IS 'internal: whether the saga has runs now, whatever the transaction''s snapshot';

CREATE OR REPLACE FUNCTION acemq._saga_drop(caller acemq._caller, name text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    keeps_runs constant boolean := (acemq._open_deploy()).is_ending IS TRUE;
    versions jsonb;
    c acemq.consumer;
BEGIN
    LOCK acemq.saga IN SHARE ROW EXCLUSIVE MODE;
    -- Waits for transactions that are starting a run.
    WITH deleted AS (DELETE FROM acemq.saga s WHERE s.name = name RETURNING s.*) SELECT jsonb_agg(deleted) INTO versions FROM deleted;
    IF versions IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('saga "%s" does not exist', name), HINT = 'Check the name.';
    END IF;
    c := acemq._consumer_for_update(caller, 'saga:' || name);
    IF EXISTS (SELECT FROM acemq.saga_run r WHERE r.name = name AND r.state IN ('running', 'compensating', 'unresolved')) THEN
        RAISE object_in_use USING MESSAGE = format('saga "%s" has unfinished or unresolved runs', name),
            HINT = 'See acemq.sagas, and end them with acemq.saga_cancel() or saga_retry().  '
                   'To delete an unresolved run, put its id into '
                   'SELECT acemq.saga_purge(''0'', id) FROM acemq.sagas WHERE id = ''...'';';
    END IF;
    DELETE FROM acemq.saga_run r WHERE NOT keeps_runs AND r.name = name;
    IF acemq._saga_has_runs(name, only_open => keeps_runs) THEN
        RAISE serialization_failure USING MESSAGE = format('a run of saga "%s" was started concurrently', name),
            HINT = 'Repeat the transaction.';
    END IF;
    PERFORM acemq._consumer_drop(caller, 'saga:' || name), acemq.undeclare('queue', c.queue);
    UPDATE acemq.former_consumer f SET saga_name = name, saga_versions = versions WHERE f.consumer ->> 'id' = c.id::text;
END $$;
COMMENT ON FUNCTION acemq._saga_drop IS 'internal: saga_drop() for this caller';

CREATE OR REPLACE FUNCTION acemq.saga_drop(name text) RETURNS void LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.saga_drop IS 'removes a saga, its consumer and its finished runs';

CREATE OR REPLACE FUNCTION acemq._saga_keep_consumer() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF (NEW.mode, NEW.max_attempts, NEW.idempotency_key) IS DISTINCT FROM ('saga', 1, 'none')
       AND EXISTS (SELECT FROM acemq.saga WHERE 'saga:' || name = OLD.name) THEN
        RAISE dependent_objects_still_exist USING MESSAGE = format('consumer "%s" belongs to a saga', OLD.name),
            HINT = 'Use acemq.saga_define() or acemq.saga_drop().';
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_keep_consumer IS 'internal: refuses changes to a saga''s consumer that would strand its runs';

CREATE OR REPLACE FUNCTION acemq._saga_redirect(old_queue text, new_queue text) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_redirect';
COMMENT ON FUNCTION acemq._saga_redirect IS 'internal: readdresses the outbox rows for a saga''s queue';

-- A copy must not take the original's messages, and those that its runs await are not in the dump.
CREATE OR REPLACE FUNCTION acemq._saga_adopt() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    saga record;
    own_queue text;
BEGIN
    FOR saga IN SELECT DISTINCT s.name, c.queue FROM acemq.saga s JOIN acemq.consumer c ON c.name = 'saga:' || s.name LOOP
        own_queue := acemq._saga_declare_queue(saga.name);
        CONTINUE WHEN own_queue = saga.queue;
        PERFORM acemq.undeclare('queue', saga.queue);
        UPDATE acemq.consumer SET queue = own_queue WHERE name = 'saga:' || saga.name;
        PERFORM acemq._saga_redirect(saga.queue, own_queue);
        PERFORM acemq.saga_retry(id) FROM acemq.saga_run WHERE name = saga.name AND state IN ('running', 'compensating');
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_adopt IS 'internal: gives the sagas of a resumed copy their own queues';
