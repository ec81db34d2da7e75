-- How acemq-relay learns which consumers it serves.

-- A consuming program states its number in a setting.
CREATE OR REPLACE FUNCTION acemq._caller_misfit() RETURNS text LANGUAGE sql AS $$
    SELECT message || '.  ' || hint FROM acemq._program_misfit(current_setting('acemq_relay.version', true))
$$;
COMMENT ON FUNCTION acemq._caller_misfit IS
    'internal: why the acemq-relay that is calling may serve no consumer, or null';

-- Here and below, `endpoints` says that the program has ACEMQ_ENDPOINT_URL.  It has a default because
-- the program of an earlier release must get as far as its refusal.
CREATE OR REPLACE FUNCTION acemq._is_served(run_as name, handler text, endpoints boolean)
    RETURNS boolean LANGUAGE sql STABLE
AS $$
    SELECT run_as = session_user
       AND CASE WHEN acemq._is_endpoint(handler) THEN endpoints ELSE acemq._relay_calls_functions() END
$$;
COMMENT ON FUNCTION acemq._is_served IS
    'internal: whether the acemq-relay that is calling serves a consumer';

-- An ordered consumer or a stream reader is served by the process that has its lease.  `action` is one of these:
--
--   take      renew the process's leases, and take those that are free or have expired
--   keep      take no expired ones: after an outage, their holders need a moment to renew them
--   release   give them all up
CREATE OR REPLACE FUNCTION acemq._consume_lease(
    process text, lease interval, action text, endpoints boolean)
    RETURNS void LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    IF action = 'release' THEN
        DELETE FROM acemq.consumer_lease l
        WHERE l.process = $1 AND NOT EXISTS (SELECT FROM acemq.consumer c
                                             WHERE c.id = l.consumer AND c.run_as <> session_user)
           OR l.until < at - interval '1 day'
              AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE c.id = l.consumer);
        RETURN;
    END IF;
    INSERT INTO acemq.consumer_lease AS old (consumer, process, until)
    SELECT c.id, $1, at + lease FROM acemq.consumer c
    LEFT JOIN acemq.consumer_lease l ON l.consumer = c.id
    WHERE acemq._is_served(c.run_as, c.handler, endpoints) AND acemq._needs_lease(c)
      AND (SELECT acemq._caller_misfit()) IS NULL
      AND (l.consumer IS NULL OR CASE WHEN l.process = $1 THEN l.until < at + lease * 0.75
                                      ELSE l.until < at AND action = 'take' END)
    ORDER BY c.id
    ON CONFLICT (consumer) DO UPDATE
    SET process = $1, until = excluded.until, took_over = old.took_over OR old.process <> $1
    WHERE old.process = $1 OR old.until < at;
END $$;
COMMENT ON FUNCTION acemq._consume_lease IS
    'internal: takes, renews or releases the leases of a process on ordered consumers and stream readers';

-- The result is JSON, so that a later release can add keys.  managed/consumer/consumers.c reads it.
CREATE OR REPLACE FUNCTION acemq._consume_definitions(
    process text, lease interval, action text, endpoints boolean = false)
    RETURNS jsonb
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET lock_timeout = '100ms' SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    misfit constant text := acemq._caller_misfit();
    consumers jsonb;
BEGIN
    PERFORM acemq._consume_check_owner();
    IF EXISTS (SELECT FROM acemq.consumer c WHERE run_as = session_user AND acemq._needs_lease(c)) THEN
        PERFORM acemq._consume_lease(process, lease, action, endpoints);
        PERFORM acemq._add_positions();
    END IF;
    SELECT jsonb_agg(to_jsonb(c) || jsonb_build_object(
               'generation', c.xmin::text::bigint, 'is_endpoint', acemq._is_endpoint(c.handler),
               'deferred', ARRAY(SELECT jsonb_object_keys(c.deferred)),
               'source', coalesce(c.moving_from[1], c.queue),
               'shape', hashtextextended(
                   ROW(coalesce(c.moving_from[1], c.queue), c.ordered_by, r.rolcanlogin,
                       acemq._is_endpoint(c.handler), p.epoch, wanted_events)::text,
                   (misfit IS NOT NULL)::integer),
               'epoch', p.epoch, 'wanted_events', wanted_events,
               'timeout', acemq._microseconds(c.timeout),
               'give_up_after', acemq._microseconds(c.give_up_after),
               'retry_delay', acemq._microseconds(c.retry_delay),
               'retry_delay_max', acemq._microseconds(c.retry_delay_max),
               'standby', acemq._needs_lease(c) AND l.process IS DISTINCT FROM $1
                          AND misfit IS NULL,
               -- The default order must not stop a queue that other clients share.
               'took_over', l.took_over AND NOT acemq._has_default_order(c),
               'prefetch', acemq._subscription_prefetch(c.prefetch, c.concurrency, c.ordered_by),
               'halted', c.stopped IS NOT NULL OR p.error IS NOT NULL,
               'problem', CASE
                   WHEN misfit IS NOT NULL THEN misfit
                   WHEN p.error IS NOT NULL THEN p.error
                   WHEN c.stopped IS NOT NULL THEN c.stopped ->> 'problem'
                   WHEN NOT r.rolcanlogin
                   THEN format('role "%s" is not permitted to log in', c.run_as) END)
           ORDER BY c.name) INTO consumers
    FROM acemq.consumer c JOIN pg_roles r ON r.rolname = c.run_as
    CROSS JOIN acemq._wanted_events(c.events, c.deferred) wanted_events
    LEFT JOIN acemq.consumer_lease l ON l.consumer = c.id
    LEFT JOIN acemq.consumer_position p ON p.consumer = c.id
    WHERE acemq._is_served(c.run_as, c.handler, endpoints);

    RETURN jsonb_build_object(
        'consumers', consumers, 'fenced', f.fenced, 'paused', f.paused,
        'database', (SELECT oid::bigint FROM pg_database WHERE datname = current_database()),
        'message_type', 'acemq.message'::regtype::oid::bigint,
        'subjects', ARRAY(SELECT DISTINCT subject FROM acemq.schema_validator ORDER BY 1),
        'subjects_digest', acemq._subjects_digest(),
        'declaring', consumers IS NOT NULL
            AND EXISTS (SELECT FROM acemq.declaration
                        WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result)))
        || acemq._consume_settings()
    FROM acemq._fence() f;
END $$;
COMMENT ON FUNCTION acemq._consume_definitions IS
    'internal: the consumers that run as the role of this login, for acemq-relay';

-- Most polls find the definitions unchanged, and this tells so for a fraction of their cost.  It
-- must cover all that _consume_definitions() reads.  A change of a row gives it a new xmin, but a
-- copy of the database keeps those.  The version covers an upgrade of that function.
CREATE OR REPLACE FUNCTION acemq._consume_version(
    process text, lease interval, action text, endpoints boolean = false)
    RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms'
    SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    leases text;
    positions text;
    memo constant jsonb := nullif(current_setting('acemq_waiting.memo', true), '')::jsonb;
    polled record;
BEGIN
    PERFORM acemq._consume_check_owner();
    IF EXISTS (SELECT FROM acemq.consumer c WHERE run_as = session_user AND acemq._needs_lease(c)) THEN
        PERFORM acemq._consume_lease(process, lease, action, endpoints);
        leases := ARRAY(SELECT (consumer, l.process, took_over) FROM acemq.consumer_lease l
                        ORDER BY consumer);
    END IF;
    IF EXISTS (SELECT FROM acemq.consumer WHERE run_as = session_user AND stream_offset IS NOT NULL) THEN
        -- Each message changes the rest of a position, which the program reads only to subscribe.
        positions := ARRAY(SELECT (consumer, epoch, error) FROM acemq.consumer_position ORDER BY consumer);
    END IF;
    polled := acemq._poll_waiting(memo);
    IF polled.memo IS DISTINCT FROM memo THEN
        PERFORM set_config('acemq_waiting.memo', coalesce(polled.memo::text, ''), false);
    END IF;
    IF polled.is_releasing THEN
        RETURN NULL;  -- The program asks again soon.
    END IF;
    RETURN hashtextextended(concat(
        leases, positions, pg_postmaster_start_time(), acemq.version(),
        (SELECT oid FROM pg_database WHERE datname = current_database()),
        ARRAY(SELECT xmin FROM acemq.consumer UNION ALL SELECT xmin FROM acemq.identity),
        acemq._consume_settings_version(), acemq._subjects_digest(),
        (SELECT rolcanlogin FROM pg_roles WHERE rolname = session_user),
        EXISTS (SELECT FROM acemq.declaration
                WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result))), 0);
END $$;
COMMENT ON FUNCTION acemq._consume_version IS
    'internal: serves the leases, and returns a number that changes with _consume_definitions()';

-- acemq-relay never switches roles, so the login says whose consumers it serves.
CREATE OR REPLACE FUNCTION acemq._consumer_own(id uuid, OUT c acemq.consumer) LANGUAGE plpgsql STABLE AS $$
BEGIN
    SELECT * INTO c FROM acemq.consumer t WHERE t.id = _consumer_own.id;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = 'the consumer has been dropped', HINT = 'The view acemq.consumers lists the consumers.';
    ELSIF c.run_as <> session_user THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for consumer "%s"', c.name),
            HINT = format('Log in as "%s", the role that it runs as.', c.run_as);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._consumer_own IS 'internal: a consumer that runs as the role of this login';
