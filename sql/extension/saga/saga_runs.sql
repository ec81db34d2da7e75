-- Starting, canceling, retrying and purging the runs of sagas.

CREATE OR REPLACE FUNCTION acemq._saga_inherited_correlation() RETURNS text
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_saga_inherited_correlation';
COMMENT ON FUNCTION acemq._saga_inherited_correlation IS 'internal: the correlation id that a message added now would inherit';

CREATE OR REPLACE FUNCTION acemq.saga_start(name text, data jsonb, key text = NULL)
RETURNS uuid LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
DECLARE
    -- Version 7: ids that rise with time keep inserts at one end of the index, however many runs are kept.
    run_id constant uuid := lpad(to_hex((date_part('epoch', clock_timestamp()) * 1000)::bigint), 12, '0')
                            || '7' || substr(gen_random_uuid()::text, 16);
    saga record;
    r acemq.saga_run;
BEGIN
    IF jsonb_typeof(data) IS DISTINCT FROM 'object' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "data" must be a JSON object',
            HINT = 'The results of the steps are merged into it. Pass ''{}'' for none.';
    ELSIF key IS NOT NULL THEN
        PERFORM acemq._check_broker_name('key', key);
    END IF;
    -- The lock keeps saga_drop() out.  A second look finds a saga that was dropped and defined while we waited.
    FOR look IN 1 .. 2 LOOP
        SELECT s.version, s.steps, c.queue INTO saga FROM acemq.saga s, acemq.consumer c
        WHERE s.name = saga_start.name COLLATE "C" AND c.name = 'saga:' || saga_start.name COLLATE "C"
        ORDER BY s.version DESC LIMIT 1 FOR KEY SHARE OF s;
        EXIT WHEN FOUND;
    END LOOP;
    IF saga.version IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('saga "%s" does not exist', name),
            HINT = 'Call acemq.saga_define() first.';
    END IF;
    LOOP
        INSERT INTO acemq.saga_run (id, started_at, name, version, key, state, step_index, data, waits_until, correlation_id)
        VALUES (run_id, now(), name, saga.version, key, 'running', 0, data, acemq._saga_deadline(saga.steps -> 0),
                acemq._saga_inherited_correlation())
        ON CONFLICT DO NOTHING RETURNING * INTO r;
        EXIT WHEN FOUND;
        SELECT * INTO r FROM acemq.saga_run t WHERE t.name = saga_start.name COLLATE "C" AND t.key = saga_start.key COLLATE "C";
        IF FOUND THEN
            RETURN r.id;
        END IF;
    END LOOP;
    PERFORM acemq._saga_send(r, saga.steps, saga.queue);
    RETURN r.id;
END $$;
COMMENT ON FUNCTION acemq.saga_start IS
    'starts a run when this transaction commits, and returns its id. A second call with the same key returns the same run';

CREATE OR REPLACE FUNCTION acemq.saga_id(name text, key text)
RETURNS uuid LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET jit = off AS $$
    SELECT id FROM acemq.saga_run r WHERE r.name = $1 COLLATE "C" AND r.key = $2 COLLATE "C"
$$;
COMMENT ON FUNCTION acemq.saga_id IS 'returns the id of the run that was started with this key, or null if there is none';

CREATE OR REPLACE FUNCTION acemq._saga_run_missing(id uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE undefined_object USING MESSAGE = format('saga run "%s" does not exist', id),
        HINT = 'Its transaction may not have committed, or it was purged.';
END $$;
COMMENT ON FUNCTION acemq._saga_run_missing IS 'internal: raises the error for an unknown run';

CREATE OR REPLACE FUNCTION acemq._saga_for_update(run_id uuid, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO run FROM acemq.saga_run WHERE id = run_id FOR UPDATE;
    SELECT s.steps, c.queue INTO steps, queue FROM acemq.saga s, acemq.consumer c
    WHERE s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name;
    IF NOT FOUND THEN
        PERFORM acemq._saga_run_missing(run_id);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_for_update IS 'internal: locks a run, and returns it with its definition and queue';

CREATE OR REPLACE FUNCTION acemq.saga_cancel(id uuid)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    locked constant record := acemq._saga_for_update(id);
    r acemq.saga_run := locked.run;
BEGIN
    IF r.state <> 'running' THEN
        RETURN false;
    ELSIF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' OR r.waits_until IS NOT NULL THEN
        r.in_doubt := r.waits_until IS NULL;
        PERFORM acemq._saga_withdraw(r);
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, 'canceled');
    ELSE
        -- Left to the handler, because the caller may be this very action, which then has to be compensated too.
        UPDATE acemq.saga_run t SET failure = 'canceled', retry_at = NULL, sent_at = now() WHERE t.id = r.id;
        PERFORM acemq._saga_send(r, locked.steps, locked.queue);
    END IF;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq.saga_cancel IS 'stops a run and compensates its steps. Returns false if it was not running';

CREATE OR REPLACE FUNCTION acemq.saga_retry(id uuid)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    locked constant record := acemq._saga_for_update(id);
    r acemq.saga_run := locked.run;
BEGIN
    IF r.state = 'unresolved' THEN
        -- After a restore, the run may not have been converted yet.
        IF acemq._is_fenced() THEN
            r.unanswered := acemq._saga_unanswered(r, locked.steps);
        END IF;
        PERFORM acemq._warn(format('saga run "%s" repeats the compensation of step "%s" under a new message id', id, key),
            detail => 'It timed out under an earlier release of acemq, which did not keep its id.',
            hint => 'If the service has acted on the first request, it may now act again.')
        FROM jsonb_each_text(r.unanswered) WHERE value IS NULL;
        r.unanswered := nullif(jsonb_strip_nulls(r.unanswered), '{}');
        r.last_request := r.request;
        r.to_compensate := ARRAY(SELECT i FROM generate_series(jsonb_array_length(locked.steps) - 1, 0, -1) i
                                 WHERE locked.steps -> i ->> 'name' = ANY (r.unresolved));
        r.state := 'compensating';
        r.unresolved := '{}';
        r.compensation_errors := NULL;
        r.finished_at := NULL;
        PERFORM acemq._saga_advance(r, locked.steps, locked.queue, false);
    ELSIF r.finished_at IS NULL THEN
        -- Written, so that saga_wait() can tell that this transaction holds the run, even from a subtransaction.
        UPDATE acemq.saga_run t SET retry_at = NULL WHERE t.id = r.id;
        PERFORM acemq._saga_withdraw(r, will_repeat => true);
        PERFORM acemq._saga_send(r, locked.steps, locked.queue);
    END IF;
    RETURN r.finished_at IS NULL;
END $$;
COMMENT ON FUNCTION acemq.saga_retry IS
    'repeats the failed compensations of an unresolved run. For an unfinished run, it sends the message for the current step again. Returns false if there is nothing to repeat';

-- The default is not the nil UUID, which a failed look-up gives in Go and .NET.
CREATE OR REPLACE FUNCTION acemq.saga_purge(older_than interval, id uuid = 'ffffffff-ffff-ffff-ffff-ffffffffffff')
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - older_than;
    purged bigint;
BEGIN
    PERFORM acemq._consumer_require(older_than >= '0', 'older_than', older_than, 'Use an interval such as ''30 days''.');
    PERFORM acemq._require('id', id);
    IF id = 'ffffffff-ffff-ffff-ffff-ffffffffffff' THEN
        DELETE FROM acemq.saga_run WHERE finished_at <= cutoff AND state <> 'unresolved';
    ELSE
        DELETE FROM acemq.saga_run r WHERE r.id = saga_purge.id AND r.finished_at <= cutoff;
    END IF;
    GET DIAGNOSTICS purged = ROW_COUNT;
    PERFORM acemq._saga_erase_errors();
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.saga_purge IS
    'deletes complete and compensated runs that finished longer ago than older_than. Given an id, it deletes only that run, even if it is unresolved';
