-- Creating, altering, pausing and dropping consumers.  Each public function calls the internal one of its name with
-- current_user as the first argument: see src/consumer/consumer_table.c.

CREATE FUNCTION acemq._consumer_for_update(caller name, name text, or_operator boolean = false) RETURNS acemq.consumer
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer;
BEGIN
    PERFORM acemq._consumer_require(name IS NOT NULL, 'name', name, 'Give the name of a consumer.');
    SELECT * INTO c FROM acemq.consumer t WHERE t.name = name FOR UPDATE;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('consumer "%s" does not exist', name),
            HINT = 'The view acemq.consumers lists the consumers.';
    ELSIF NOT (acemq._may_become(caller, c.run_as)
               OR or_operator AND has_function_privilege(caller, 'acemq.relay_pause'::regproc, 'EXECUTE')) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for consumer "%s"', name),
            HINT = format('You must be able to SET ROLE to "%s", the role that it runs as.', c.run_as);
    END IF;
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_for_update IS 'internal: locks and returns a consumer that the caller may change';

CREATE FUNCTION acemq._consumer_create(
    caller name, name text, queue text, handler regproc,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer;
    existing acemq.consumer;
    is_stream constant boolean :=
        (SELECT d.definition ->> 'type' = 'stream' FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = queue);
BEGIN
    c.name := name;
    c.id := gen_random_uuid();
    c.queue := queue;
    c.run_as := coalesce(run_as, caller);
    c.paused := false;
    c.concurrency := coalesce(concurrency, 1);
    c.prefetch := coalesce(prefetch, 100);
    c.max_attempts := coalesce(max_attempts, 1);
    c.retry_delay := coalesce(retry_delay, least('1 s', greatest(coalesce(retry_delay_max, '1 s'), '0')));
    c.retry_backoff := coalesce(retry_backoff, 2);
    c.retry_delay_max := coalesce(retry_delay_max, greatest('5 min', retry_delay));
    c.give_up_after := nullif(give_up_after, '0');
    c.timeout := coalesce(timeout, '30 s');
    c.idempotency_key := coalesce(idempotency_key, CASE WHEN stream_offset IS NULL THEN 'id' ELSE 'none' END);
    c.idempotency_scope := coalesce(idempotency_scope, name);
    c.ordered_by := nullif(ordered_by, 'none');
    c.log := coalesce(log, false);
    c.mode := coalesce(lower(mode COLLATE "C"), 'handle');
    c.pipeline := nullif(pipeline, '');
    c.slip_form := nullif(lower(slip_form COLLATE "C"), '');
    IF stream_offset IS NOT NULL THEN
        c.stream_offset := acemq._stream_offset(stream_offset);
    END IF;
    c.on_error := coalesce(lower(on_error COLLATE "C"), CASE WHEN stream_offset IS NOT NULL THEN 'stop' END);
    c := acemq._consumer_checked(caller, c, handler);

    -- Read as a queue, a stream would keep no position and grow by every retry.
    PERFORM acemq._consumer_require(coalesce(is_stream = (stream_offset IS NOT NULL), true), 'stream_offset', stream_offset,
        CASE WHEN is_stream THEN 'The queue is declared as a stream: say where to start, such as ''first'' or ''next''.'
             ELSE 'The queue is not declared as a stream.' END);

    INSERT INTO acemq.consumer SELECT c.* ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        -- The same definition again changes nothing, so that a migration can be rerun.
        SELECT * INTO existing FROM acemq.consumer t WHERE t.name = name;
        c.id := existing.id;
        c.paused := existing.paused;
        IF c IS DISTINCT FROM existing THEN
            RAISE duplicate_object USING MESSAGE = format('consumer "%s" already exists with another definition', name),
                HINT = 'Change it with acemq.consumer_alter().';
        END IF;
    ELSIF (SELECT count(*) FROM acemq.consumer) > 256 THEN
        RAISE program_limit_exceeded USING MESSAGE = 'a database can have at most 256 consumers',
            HINT = 'Bind several routing keys to one queue, and let its handler tell them apart.';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_create IS 'internal: consumer_create() on behalf of the caller';

CREATE FUNCTION acemq.consumer_create(
    name text, queue text, handler regproc,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_create IS
    'has a function handle the messages of a queue, from the commit on; an option that is null gets its default';

CREATE FUNCTION acemq._consumer_alter(
    caller name, name text, handler regproc = NULL,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer := acemq._consumer_for_update(caller, name);
    signature constant text := c.handler || CASE WHEN c.takes_message THEN '(acemq.message)' ELSE '(jsonb)' END;
BEGIN
    PERFORM acemq._consumer_require(stream_offset IS NULL OR stream_offset = c.stream_offset, 'stream_offset',
                                    stream_offset, 'Move a stream reader with acemq.consumer_seek().');
    c.run_as := coalesce(run_as, c.run_as);
    c.concurrency := coalesce(concurrency, c.concurrency);
    c.prefetch := coalesce(prefetch, c.prefetch);
    c.max_attempts := coalesce(max_attempts, c.max_attempts);
    c.retry_delay := coalesce(retry_delay, c.retry_delay);
    c.retry_backoff := coalesce(retry_backoff, c.retry_backoff);
    c.retry_delay_max := coalesce(retry_delay_max, greatest(c.retry_delay_max, retry_delay));
    c.give_up_after := nullif(coalesce(give_up_after, c.give_up_after), '0');
    c.timeout := coalesce(timeout, c.timeout);
    c.idempotency_key := coalesce(idempotency_key, c.idempotency_key);
    c.idempotency_scope := coalesce(idempotency_scope, c.idempotency_scope);
    c.ordered_by := nullif(coalesce(ordered_by, c.ordered_by), 'none');
    c.log := coalesce(log, c.log);
    c.mode := coalesce(lower(mode COLLATE "C"), c.mode);
    c.pipeline := nullif(coalesce(pipeline, c.pipeline), '');
    c.slip_form := nullif(coalesce(lower(slip_form COLLATE "C"), c.slip_form), '');
    c.on_error := coalesce(lower(on_error COLLATE "C"), c.on_error);
    IF handler IS NULL THEN
        handler := signature::regprocedure;
    END IF;
    c := acemq._consumer_checked(caller, c, handler);

    UPDATE acemq.consumer t
    SET handler = c.handler, takes_message = c.takes_message, run_as = c.run_as, concurrency = c.concurrency,
        prefetch = c.prefetch, max_attempts = c.max_attempts, retry_delay = c.retry_delay,
        retry_backoff = c.retry_backoff, retry_delay_max = c.retry_delay_max, give_up_after = c.give_up_after,
        timeout = c.timeout, idempotency_key = c.idempotency_key, idempotency_scope = c.idempotency_scope,
        ordered_by = c.ordered_by, log = c.log, mode = c.mode, pipeline = c.pipeline, slip_form = c.slip_form,
        on_error = c.on_error
    WHERE t.name = c.name;
END
$$;
COMMENT ON FUNCTION acemq._consumer_alter IS 'internal: consumer_alter() on behalf of the caller';

CREATE FUNCTION acemq.consumer_alter(
    name text, handler regproc = NULL,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_alter IS 'changes the handler or options of a consumer; what is null stays as it is';

CREATE FUNCTION acemq._consumer_pause(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = true WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_pause IS 'internal: consumer_pause() on behalf of the caller';

CREATE FUNCTION acemq.consumer_pause(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_pause IS 'stops a consumer until it is resumed; its messages stay in the queue';

CREATE FUNCTION acemq._consumer_resume(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = false WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_resume IS 'internal: consumer_resume() on behalf of the caller';

CREATE FUNCTION acemq.consumer_resume(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_resume IS 'resumes a paused consumer, or a stream reader that has stopped at an error';

CREATE FUNCTION acemq._consumer_drop(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name);
    DELETE FROM acemq.consumer WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_drop IS 'internal: consumer_drop() on behalf of the caller';

CREATE FUNCTION acemq.consumer_drop(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_drop IS 'removes a consumer; its queues and their messages stay';
