-- For test_drain(): what happens to a message before and after its handler, as in bgworker/handler/admit.c and
-- core/verdict.  That code needs transactions of its own, so it cannot run here.  test_drain_twins.py compares the two.

CREATE OR REPLACE FUNCTION acemq._test_lane(c acemq.consumer, m acemq.message) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN 'acemq.test ' || c.id || ' ' || CASE WHEN c.stream_offset IS NOT NULL THEN 'stream'
                                                ELSE (acemq._test_place(c, m)).lane::text END;
END $$;
COMMENT ON FUNCTION acemq._test_lane IS 'internal: names the messages that must keep their order with this one; null if none must';

CREATE OR REPLACE FUNCTION acemq._test_message_name(m acemq.message) RETURNS text
    LANGUAGE sql STABLE
AS $$
    SELECT hashtextextended(ROW(m.id, m.routing_key, m.body)::text, 0)::text
$$;
COMMENT ON FUNCTION acemq._test_message_name IS
    'internal: the name by which a drain recognizes the message at which a consumer has stopped';

CREATE OR REPLACE FUNCTION acemq._test_consumer(name text) RETURNS acemq.consumer LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    RETURN (SELECT c FROM acemq.consumer c WHERE c.name = _test_consumer.name);
END $$;
COMMENT ON FUNCTION acemq._test_consumer IS 'internal: a consumer of a database that does not relay';

-- Behind a message that waits in the outbox, the later ones of its lane become copies that are due at the same time.
-- Behind a held row they become held rows.
CREATE OR REPLACE FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    lane constant text := acemq._test_lane(c, m);
    held constant record := acemq._test_stands_for(row_id);
    held_until timestamptz;
BEGIN
    IF held.id IS NOT NULL THEN
        -- An earlier row of its key may have failed since it got its stand-in.
        IF (acemq._test_first_held(c.id, held.lane)).id = held.id THEN
            RETURN false;
        END IF;
        PERFORM acemq._test_withdraw(row_id), acemq._test_release(c.id, held.lane, NULL);
        RETURN true;
    END IF;
    -- For test_queue().  _test_take() runs as the owner, and so may not read the content itself.
    UPDATE acemq.test_arrival a SET message = m WHERE a.row_id = _test_hold.row_id;
    IF lane IS NOT NULL THEN
        SELECT due_at INTO held_until FROM acemq._on_outbox($q$
            SELECT max(other.not_before) FROM acemq.outbox other, acemq.outbox own
            WHERE own.id = ($1 ->> 0)::bigint AND other.ordering_key = $1 ->> 1 AND other.published_at IS NULL
              AND other.retired_at IS NULL AND (own.ordering_key IS DISTINCT FROM other.ordering_key OR other.not_before > own.not_before)
            $q$, jsonb_build_array(row_id, lane)) AS (due_at timestamptz);
    END IF;
    IF held_until IS NOT NULL THEN
        PERFORM acemq._test_add_copy(row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt), held_until, lane);
    ELSIF lane IS NOT NULL AND acemq._test_lane_to_join(c.id, (acemq._test_place(c, m)).lane) IS NOT NULL THEN
        PERFORM acemq._test_append(row_id, c, m, 0, NULL, NULL, NULL);
        RETURN true;
    END IF;
    RETURN held_until IS NOT NULL;
END $$;
COMMENT ON FUNCTION acemq._test_hold IS 'internal: lets a message wait behind an earlier one of an ordered consumer; false if it need not';

-- A handler must never run with the privileges of acemq's owner, unless those are its own.
CREATE OR REPLACE FUNCTION acemq._test_prepare(caller name, consumer text,
                                               OUT role name, OUT call text, OUT result_type regtype, OUT problem text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c acemq.consumer := acemq._test_consumer(consumer);
    f pg_proc;
    is_ambiguous boolean;
    preparation text;
    results constant regtype[] := CASE WHEN c.batch_size IS NOT NULL THEN '{void}' WHEN c.mode = 'serve' THEN '{jsonb,json,bytea}'
                                       WHEN c.mode = 'step' THEN '{jsonb,json,bytea,void}' ELSE '{void,acemq.ack}' END;
BEGIN
    role := CASE WHEN acemq._may_become(caller, c.run_as) THEN c.run_as ELSE caller END;
    IF c.mode = 'saga' AND role <> c.run_as THEN
        c.handler := 'acemq._test_saga_handle';
    END IF;
    SELECT * INTO f FROM pg_proc WHERE oid = (SELECT acemq._consumer_function(c));
    is_ambiguous := EXISTS (SELECT FROM pg_proc WHERE proname = f.proname AND pronamespace = f.pronamespace AND oid <> f.oid
                                                  AND proargtypes[0] = f.proargtypes[0] AND pronargs - pronargdefaults <= 1);
    problem := CASE
        WHEN to_regrole(quote_ident(c.run_as)) IS NULL THEN format('role "%s" does not exist', c.run_as)
        WHEN NOT (SELECT rolcanlogin FROM pg_roles WHERE rolname = c.run_as) THEN format('role "%s" is not permitted to log in', c.run_as)
        WHEN role <> c.run_as AND pg_has_role(role, (SELECT nspowner FROM pg_namespace WHERE nspname = 'acemq'), 'MEMBER')
        THEN format('role "%s" owns acemq, and may not SET ROLE to "%s"', role, c.run_as)
        WHEN f.oid IS NULL THEN format('function %s does not exist', acemq._consumer_signature(c))
        WHEN f.prokind <> 'f' OR f.proretset OR f.prorettype <> ALL (results::oid[])
        THEN format('%s cannot be a handler', acemq._consumer_signature(c))
        WHEN NOT (has_function_privilege(role, f.oid, 'EXECUTE') AND has_schema_privilege(role, f.pronamespace, 'USAGE'))
        THEN format('role "%s" may not execute function %s', role, acemq._consumer_signature(c))
        WHEN is_ambiguous AND to_regclass('acemq.installation') IS NOT NULL  -- acemq-relay calls it by its name
        THEN format('function %s is not unique, because another of that name has default arguments', acemq._consumer_signature(c))
        ELSE acemq._test_role_problem(role) END;

    call := CASE WHEN c.takes_message THEN '$1' WHEN c.takes_body THEN '($1).body' ELSE '($1).payload' END;
    IF c.batch_size IS NOT NULL THEN
        call := format('ARRAY[%s]', call);
    END IF;
    -- The extension calls a function by its OID, and so does an operator.
    IF is_ambiguous THEN
        preparation := format('CREATE OPERATOR pg_temp.@@@ (FUNCTION = %s, RIGHTARG = %s); ', c.handler, f.proargtypes[0]::regtype);
        call := format('(OPERATOR(pg_temp.@@@) %s)', call);
    ELSE
        call := format('%s(%s%s)', c.handler, CASE WHEN f.provariadic <> 0 THEN 'VARIADIC ' END, call);
    END IF;
    call := concat(preparation, format(CASE f.prorettype WHEN 'bytea'::regtype THEN 'SELECT pg_catalog.encode(%s, ''hex'')'
                                                         ELSE 'SELECT %s::pg_catalog.text' END, call));
    result_type := f.prorettype;
END $$;
COMMENT ON FUNCTION acemq._test_prepare IS 'internal: the role and the query with which to call a handler, or why its consumer would stop';

-- An acemq.message has no reserved headers, and its attributes have defaults where those are missing.
CREATE OR REPLACE FUNCTION acemq._test_has_header(row_id bigint, name text) RETURNS boolean
    LANGUAGE plpgsql
AS $$
DECLARE
    properties constant bytea := (acemq._test_read(row_id, NULL, false)).properties;
BEGIN
    RETURN acemq._amqp_edit_headers(properties, ARRAY[name], '')
           IS DISTINCT FROM acemq._amqp_edit_headers(properties, '{}', '');
END $$;
COMMENT ON FUNCTION acemq._test_has_header IS 'internal: whether a row of the outbox has a header';

CREATE OR REPLACE FUNCTION acemq._test_stored_key(row_id bigint, c acemq.consumer, m acemq.message)
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    part text;
BEGIN
    FOREACH part IN ARRAY coalesce(regexp_split_to_array(c.idempotency_key, ', *'), '{}') LOOP
        CONTINUE WHEN NOT starts_with(part, 'header:x-acemq-');
        IF NOT acemq._test_has_header(row_id, substr(part, length('header:') + 1)) THEN
            RETURN NULL;
        END IF;
    END LOOP;
    RETURN acemq._scoped_key(c.idempotency_scope, acemq._selected_key(c.idempotency_key, m));
END $$;
COMMENT ON FUNCTION acemq._test_stored_key IS
    'internal: the idempotency key of a row of the outbox, as it is stored; null if it has none';

-- The verdict is that of _key_verdict().  Like a consumer, this waits a second for a key that an open
-- transaction has written.
CREATE OR REPLACE FUNCTION acemq._test_take_key(key text, type text, OUT verdict text, OUT reason text)
    LANGUAGE plpgsql SET lock_timeout = '1s'
AS $$
DECLARE
    retention constant interval := (acemq._consume_settings() -> 'retention')::bigint * interval '1 us';
    recorded record;
BEGIN
    recorded := acemq._record_keys(ARRAY[key], ARRAY[type], retention, '{}');
    verdict := CASE WHEN recorded.is_in_progress THEN 'in_progress'
                    WHEN recorded.first_reused IS NOT NULL THEN 'reused'
                    WHEN recorded.duplicates IS NOT NULL THEN 'duplicate'
                    ELSE 'new' END;
    reason := recorded.reason;
EXCEPTION WHEN lock_not_available THEN
    verdict := 'in_progress';
END $$;
COMMENT ON FUNCTION acemq._test_take_key IS 'internal: _record_keys() for the one message of a drain';

-- As defer() in core/verdict/attempt.c.
CREATE OR REPLACE FUNCTION acemq._test_deferred_event(c acemq.consumer, m acemq.message) RETURNS text
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT CASE WHEN jsonb_exists(c.deferred, m.type) THEN m.type
                WHEN jsonb_exists(c.deferred, m.routing_key) THEN m.routing_key END
$$;
COMMENT ON FUNCTION acemq._test_deferred_event IS
    'internal: the name under which a consumer defers a message, or null';

CREATE OR REPLACE FUNCTION acemq._test_refusal(c acemq.consumer, m acemq.message, key text,
                                               OUT cause text, OUT reason text, OUT awaits jsonb)
    LANGUAGE plpgsql
AS $$
DECLARE
    event constant text := acemq._test_deferred_event(c, m);
    lacks_key constant boolean := (key IS NULL AND c.idempotency_key ~ '(header|property|payload):') IS TRUE;
    checked bytea;
    refusal acemq._refusal;
BEGIN
    IF event IS NOT NULL THEN
        SELECT 'deferred', format('the consumer defers the event "%s"', event),
               jsonb_build_object('event', event) INTO cause, reason, awaits;
        RETURN;
    ELSIF lacks_key THEN
        SELECT 'unusable', format('its idempotency key %s is missing', c.idempotency_key) INTO cause, reason;
    ELSIF c.mode = 'serve' AND m.reply_to IS NULL THEN
        SELECT 'unusable', 'the request has no reply address' INTO cause, reason;
        RETURN;
    END IF;

    IF m.payload IS NOT NULL AND concat(m.content_type) !~* 'vnd[.]acemq[.]avro' THEN
        checked := convert_to(m.payload::text, 'UTF8');
    ELSIF c.takes_message AND acemq._is_generic_type(m.content_type) THEN
        checked := m.body;
    ELSE
        RETURN;
    END IF;
    -- As attempt_lacks_key() explains, only the version of such a message is checked.
    refusal := acemq._received_refusal(
        c.deploy COLLATE "default", m.type, m.version, CASE WHEN lacks_key THEN 'null' ELSE checked END,
        acemq._schema_envelope(m, c.name, c.mode = 'saga'));
    IF NOT lacks_key OR refusal.awaits IS NOT NULL THEN
        SELECT acemq._refusal_cause(refusal), coalesce(reason, refusal.message), refusal.awaits::jsonb
        INTO cause, reason, awaits;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_refusal IS
    'internal: why a consumer rejects a message without calling its handler; or nulls';

CREATE OR REPLACE FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean,
                                             OUT verdict text, OUT cause text, OUT reason text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    key constant text := acemq._test_stored_key(row_id, c, m);
    -- A handler of bytea gets any body, except a claim check that was not redeemed.
    is_parsed constant boolean := NOT c.takes_body OR c.idempotency_key ~ '(^|, *)payload:'
                                  OR acemq._claim_of_body(m.body) IS NOT NULL;
    key_type text;
    key_verdict text;
BEGIN
    IF acemq._passes_over(c, m.type, m.routing_key) THEN
        verdict := 'passed_over';
        RETURN;
    ELSIF c.skips IS NOT NULL AND jsonb_exists(c.skips, acemq._test_message_name(m)) THEN
        verdict := 'skip';
        RETURN;
    ELSIF acemq._test_deferred_event(c, m) IS NOT NULL THEN
        SELECT 'reject', r.cause, r.reason INTO verdict, cause, reason FROM acemq._test_refusal(c, m, key) r;
        RETURN;
    END IF;
    -- As attempt_key_type(): the routing key that stands in for a missing type does not count.
    IF c.idempotency_key = 'id'
       AND (m.properties ->> 'type' <> '' OR acemq._test_has_header(row_id, 'x-acemq-type')) THEN
        key_type := m.type;
    END IF;
    IF key IS NOT NULL THEN
        SELECT * INTO key_verdict, reason FROM acemq._test_take_key(key, key_type);
    END IF;
    IF key_verdict = 'new' AND c.dead_letters = 'table' THEN
        PERFORM acemq._dead_letter_settle(c.name, ARRAY[key]);
    END IF;
    IF key_verdict = 'duplicate' THEN
        verdict := 'duplicate';
    ELSIF key_verdict = 'reused' THEN
        SELECT 'reject', acemq._conflict_cause(acemq._key_marks(ARRAY[key]) ->> key) INTO verdict, cause;
    ELSIF key_verdict = 'in_progress' THEN
        SELECT 'postpone', 'in_progress', '5 s' INTO verdict, cause, reason;
    ELSIF undecodable AND is_parsed OR m.payload IS NULL AND NOT c.takes_message AND NOT c.takes_body THEN
        SELECT 'park', 'undecodable', problem INTO verdict, cause, reason;
    ELSE
        SELECT r.cause, r.reason INTO cause, reason FROM acemq._test_refusal(c, m, key) r;
        IF cause IS NULL AND c.mode = 'step' THEN
            reason := acemq._test_slip_step(row_id, c.queue, c.pipeline, c.slip_form, NULL, NULL);
            cause := CASE WHEN reason IS NOT NULL THEN 'unusable' END;
        END IF;
        verdict := CASE WHEN cause IS NULL THEN 'accept' ELSE 'reject' END;
    END IF;
    -- A failure of the handler rolls this back.
    IF verdict = 'accept' AND c.drain_failures IS NOT NULL THEN
        UPDATE acemq.consumer SET drain_failures = NULL WHERE name = c.name;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_admit IS 'internal: records the idempotency key, and decides whether the handler is called';

CREATE OR REPLACE FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    body bytea;
    content_type text := 'application/json';
BEGIN
    IF result_type = 'bytea'::regtype THEN
        SELECT decode(result, 'hex'), 'application/octet-stream' INTO body, content_type;
    ELSIF result_type <> 'void'::regtype THEN
        body := convert_to(result, 'UTF8');
    END IF;
    IF c.mode = 'serve' THEN
        PERFORM acemq._test_add_reply(row_id, body, content_type, NULL);
    ELSIF c.mode = 'step' THEN
        PERFORM acemq._test_slip_step(row_id, c.queue, c.pipeline, c.slip_form, body, content_type);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_forward IS 'internal: sends the result of a handler as the reply, or to the next step of its slip';

-- With a `held_lane`, the dead letter holds that key.  `failure` has its cause, and what it awaits.
CREATE OR REPLACE FUNCTION acemq._test_set_aside(row_id bigint, c acemq.consumer, m acemq.message, parked boolean, error text, code text,
                                                 held_lane bigint, failure jsonb)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    properties constant bytea := acemq._test_copy_properties(row_id, m.attempt, jsonb_build_object(
        'x-acemq-error', error, 'acemq-error-code', code,
        'acemq-failed-at', to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24":"MI":"SS.MS"Z"')));
    place constant jsonb := jsonb_strip_nulls(failure || to_jsonb(acemq._test_place(c, m)) || jsonb_build_object(
        'lane', held_lane, 'id', CASE WHEN held_lane IS NOT NULL THEN (acemq._test_stands_for(row_id)).id END));
BEGIN
    IF NOT acemq._dead_letter_add(c.id, CASE WHEN parked THEN 'parked' ELSE 'dead_lettered' END, m, error, code, NULL, properties,
        acemq._test_body(row_id), acemq._test_stored_key(row_id, c, m), place)
    THEN
        PERFORM acemq._test_add_copy(row_id, c.queue || CASE WHEN parked THEN '.parked' ELSE '.dlq' END, properties, NULL, NULL);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_set_aside IS 'internal: keeps a dead letter as a row of the table, or as a copy for its queue';

-- The message returns to the head of its queue, followed by the others that the consumer holds.  The
-- oldest messages of a lane have the latest due time, because those behind a retry get it one by one.
-- Attempts that were made in place begin anew.  A held message stays in its row instead.
CREATE OR REPLACE FUNCTION acemq._test_stop(row_id bigint, c acemq.consumer, m acemq.message,
                                            error text, code text, failure jsonb) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    head constant text := format('acemq.test %s returned', c.id);
    attempt constant integer := CASE WHEN (acemq._test_place(c, m)).lane IS NULL THEN m.attempt ELSE 1 END;
    ordering_key constant text := (acemq._test_place(c, m)).ordering_key;
    is_held constant boolean := (acemq._test_stands_for(row_id)).id IS NOT NULL;
    behind record;
BEGIN
    PERFORM acemq._consumer_stop(c.id, 0, jsonb_strip_nulls(failure || jsonb_build_object(
        'problem', format('failed at %s: %s%s',
                          coalesce('message "' || m.id || '"', 'a message without an id'), error,
                          ' (its ordered_by value is "' || ordering_key || '")'),
        'message', acemq._test_message_name(m), 'error', error, 'error_code', code)));
    FOR behind IN
        SELECT row_id AS id, acemq._test_copy_properties(row_id, attempt) AS properties WHERE NOT is_held
        UNION ALL
        SELECT * FROM acemq._on_outbox($q$
            SELECT id, properties FROM acemq.outbox
            WHERE starts_with(ordering_key, $1 ->> 0) AND published_at IS NULL AND retired_at IS NULL
              AND (not_before IS NOT NULL OR ordering_key = $1 ->> 1) IS TRUE
            ORDER BY not_before DESC NULLS LAST, id
            $q$, jsonb_build_array('acemq.test ' || c.id, head)) AS (id bigint, properties bytea)
    LOOP
        PERFORM acemq._test_add_copy(behind.id, c.queue, behind.properties, NULL, head);
        PERFORM acemq._test_remove(behind.id) WHERE behind.id <> row_id;
    END LOOP;
    PERFORM acemq._test_withdraw(row_id) WHERE is_held;
END $$;
COMMENT ON FUNCTION acemq._test_stop IS 'internal: stops the consumer of a queue before a message';

-- What follows when a message gets no further attempt.  This is the one twin of give_up() in
-- core/verdict/verdict.c, for test_drain() and test_requests().
--
--   counts           it counts toward stop_after, which is 1 under "on_error": "hold"
--   holds_key        its row keeps the later messages of its lane waiting
--   awaits_release   it is no dead letter, and is delivered again once the consumer can read it.
--                    If it counts too, it stops the consumer at once
CREATE OR REPLACE FUNCTION acemq._test_policy(
    c acemq.consumer, m acemq.message, lane bigint, cause text,
    OUT counts boolean, OUT holds_key boolean, OUT awaits_release boolean)
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    -- It is never sent again, and its compensation would wait behind it.
    is_request_of_saga constant boolean := starts_with(m.reply_to, 'acemq.saga.') IS TRUE;
    has_order constant boolean := c.ordered_by IS NOT NULL AND acemq._test_asks_no_order(c, m) IS NOT TRUE;
    must_be_waited_for constant boolean := (c.on_error = 'hold') IS TRUE AND has_order AND NOT is_request_of_saga;
BEGIN
    awaits_release := cause IN ('unknown_version', 'deferred') AND c.mode <> 'serve' AND NOT is_request_of_saga;
    holds_key := (must_be_waited_for OR awaits_release) AND (lane <> -1) IS TRUE;  -- that of an unknown key
    -- A person has already decided about the original of a discarded message.
    counts := cause <> 'discarded' AND ((c.on_error = 'stop') IS TRUE OR must_be_waited_for AND NOT holds_key)
              OR awaits_release AND c.stream_offset IS NOT NULL;
END $$;
COMMENT ON FUNCTION acemq._test_policy IS 'internal: what follows the last failure of a message';

-- The verdict is retry, postpone (the reason is then the delay), reject, park, skip or stop.  Retries have no jitter.
-- The cause is null if it is the usual one of the verdict.
CREATE OR REPLACE FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamptz, verdict text,
                                            cause text, reason text, code text, OUT outcome text, OUT error text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._test_consumer(consumer);
    stands_for constant record := acemq._test_stands_for(row_id);
    lane constant bigint := CASE WHEN c.ordered_by IS NOT NULL
                                 THEN coalesce(stands_for.lane, (acemq._test_place(c, m)).lane) END;
    seconds float8 := 0;
    heading text;  -- of the error, if there is no further attempt
    awaits jsonb;
    stops boolean := false;
    counts boolean;
    holds boolean;
    awaits_release boolean;
BEGIN
    cause := coalesce(cause, CASE verdict WHEN 'retry' THEN 'failed' WHEN 'postpone' THEN 'postponed'
                                          WHEN 'reject' THEN 'rejected' WHEN 'park' THEN 'parked' END);
    IF verdict = 'skip' THEN
        SELECT skip ->> 'cause', skip ->> 'error', skip ->> 'error_code' INTO cause, reason, code
        FROM jsonb_extract_path(c.skips, acemq._test_message_name(m)) skip;
        PERFORM acemq._consumer_use_skip(c.id, acemq._test_message_name(m));
    ELSIF cause IN ('unknown_version', 'deferred') THEN
        awaits := (acemq._test_refusal(c, m, acemq._test_stored_key(row_id, c, m))).awaits;
    END IF;
    IF verdict = 'postpone' THEN
        SELECT split_part(reason, ' ', 1)::float8, 'the handler postponed it' INTO seconds, reason;
    ELSIF verdict = 'retry' THEN
        seconds := least(extract(epoch FROM c.retry_delay) * exp(least((m.attempt - 1) * ln(c.retry_backoff), 100)),
                         extract(epoch FROM c.retry_delay_max));
    END IF;
    reason := coalesce(nullif(acemq._shortened(reason, 900), ''), 'no reason given');
    WHILE octet_length(reason) > 900 LOOP
        reason := acemq._shortened(reason, length(reason) - 1);
    END LOOP;
    heading := CASE WHEN verdict = 'retry' AND m.attempt >= c.max_attempts
                    THEN format('exhausted %s attempt%s', m.attempt, CASE WHEN m.attempt > 1 THEN 's' END)
                    WHEN verdict IN ('retry', 'postpone') AND present - acemq._test_first_due(row_id) >= c.give_up_after
                    THEN format('exceeded the maximum message age of %s s', trim_scale(extract(epoch FROM c.give_up_after)))
                    WHEN verdict NOT IN ('reject', 'park') THEN NULL
                    WHEN cause IN ('rejected', 'parked') THEN format('the handler %s it', cause)
                    WHEN cause = 'undecodable' THEN 'could not be decoded'
                    ELSE acemq._error_text('unusable') END;
    error := concat_ws(': ', heading, reason);
    IF heading IS NOT NULL THEN
        SELECT * INTO counts, holds, awaits_release FROM acemq._test_policy(c, m, lane, cause);
        stops := counts AND (awaits_release OR coalesce(c.drain_failures, 0) + 1 >= c.stop_after);
        UPDATE acemq.consumer SET drain_failures = coalesce(drain_failures, 0) + 1
        WHERE name = c.name AND counts AND NOT stops;
    END IF;
    outcome := CASE WHEN verdict = 'stop' OR stops THEN 'stopped'
                    WHEN heading IS NULL AND verdict <> 'skip' THEN CASE verdict WHEN 'retry' THEN 'retried' ELSE 'postponed' END
                    WHEN awaits_release THEN 'postponed'
                    WHEN c.on_error = 'skip' THEN 'skipped'
                    WHEN verdict = 'park' THEN 'parked'
                    WHEN verdict = 'reject' OR c.mode = 'serve' THEN 'rejected'
                    ELSE 'dead_lettered' END;

    IF stops AND c.stream_offset IS NULL THEN
        PERFORM acemq._test_stop(row_id, c, m, error, code, jsonb_build_object('cause', cause, 'awaits', awaits));
        RETURN;
    END IF;
    -- What has stopped its consumer is due just after this drain.
    IF outcome = 'stopped' THEN
        seconds := 1e-6;
    END IF;
    IF awaits_release AND NOT stops THEN
        PERFORM acemq._test_set_aside(row_id, c, m, false, error, code, CASE WHEN holds THEN lane END,
                                      jsonb_build_object('cause', cause, 'awaits', awaits));
        RETURN;
    ELSIF outcome IN ('retried', 'postponed') AND lane IS NOT NULL OR outcome = 'stopped' AND stands_for.id IS NOT NULL THEN
        PERFORM acemq._test_delay(row_id, c, m, (outcome = 'retried')::integer,
                                  present + make_interval(secs => nullif(seconds, 0)), reason, code);
        RETURN;
    ELSIF outcome IN ('retried', 'postponed', 'stopped') THEN
        PERFORM acemq._test_add_copy(
            row_id, c.queue, acemq._test_copy_properties(row_id, m.attempt + (outcome = 'retried')::integer),
            present + make_interval(secs => seconds), acemq._test_lane(c, m));
        RETURN;
    END IF;
    IF c.mode = 'serve' AND ((acemq._test_read(row_id, NULL, false)).message).reply_to IS NOT NULL THEN
        PERFORM acemq._test_add_reply(row_id, NULL, NULL, reason);
    END IF;
    IF outcome <> 'skipped' THEN
        PERFORM acemq._test_set_aside(row_id, c, m, verdict = 'park', error, code, CASE WHEN holds THEN lane END,
                                      jsonb_build_object('cause', cause));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._test_fail IS 'internal: follows the consumer''s policy for a message whose work was rolled back';
