-- Dead letters as rows, for consumers with the option "dead_letters": "table".

-- As stored_key() in bgworker/handler/admit.c.
CREATE OR REPLACE FUNCTION acemq._scoped_key(scope text, key text) RETURNS text LANGUAGE sql STABLE AS $$
    -- Without a FROM clause, so that it is inlined.
    SELECT CASE WHEN scope = '' THEN '' ELSE scope || ':' END
        || CASE WHEN length(scope) + (scope <> '')::integer + length(key) <= 255 THEN key
                ELSE encode(sha256(convert_to(key, 'UTF8')), 'hex') END
$$;
COMMENT ON FUNCTION acemq._scoped_key IS 'internal: a consumer''s key as acemq.idempotency holds it';

-- A message may be delivered again after its row is committed, and two deliveries may run at once.  Its idempotency key
-- decides between them, as it does between two successes: a failure holds the key while it adds the row, and a success
-- holds it while it deletes the row.  So a message with a key takes effect once, or is one row.
--
-- A key that is missing, or an expired claim, is written and deleted again, because that makes every other writer of it wait.
-- The table may have been transferred together with the outbox.
CREATE OR REPLACE FUNCTION acemq._dead_letter_hold_key(key text, OUT has_taken_effect boolean) LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        INSERT INTO acemq.idempotency AS old (message_id, state, recorded_at, expires_at) VALUES ($1 #>> '{}', 'CLAIMED', now(), now())
        ON CONFLICT (message_id) DO UPDATE SET recorded_at = now()
        WHERE old.state <> 'CONFIRMED' AND old.expires_at <= clock_timestamp() RETURNING true
        $q$, to_jsonb(key)) AS r (added boolean);
    SELECT bool_or(confirmed) IS TRUE INTO has_taken_effect FROM acemq._on_outbox(CASE WHEN FOUND
        THEN $q$ DELETE FROM acemq.idempotency WHERE message_id = $1 #>> '{}' RETURNING false $q$
        ELSE $q$ SELECT state = 'CONFIRMED' FROM acemq.idempotency WHERE message_id = $1 #>> '{}' $q$
        END, to_jsonb(key)) AS r (confirmed boolean);
END $$;
COMMENT ON FUNCTION acemq._dead_letter_hold_key IS
    'internal: keeps others from writing an idempotency key until this transaction ends, and tells whether it is confirmed';

-- A row that is locked is being retried or discarded.  One of an earlier consumer of this name may be another role's.
-- One of another type is another event under the same id: see message_keys.sql.
CREATE OR REPLACE FUNCTION acemq._dead_letter_settle(consumer text, keys text[]) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    marks jsonb;
BEGIN
    IF EXISTS (SELECT FROM acemq.dead_letter WHERE key = ANY (keys)) THEN
        marks := acemq._key_marks(keys);
        DELETE FROM acemq.dead_letter WHERE id = ANY (ARRAY(
            SELECT d.id FROM acemq.dead_letter d, acemq.consumer c
            WHERE key = ANY (keys) AND c.name = $1 COLLATE "C"
              AND (d.consumer = $1 AND (d.consumer_id = c.id OR d.run_as = c.run_as)) IS TRUE
              AND acemq._id_conflict(marks ->> key, d.type) IS NULL
            FOR UPDATE OF d SKIP LOCKED));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_settle IS 'internal: deletes the dead letters whose keys this transaction has confirmed';

-- Its arguments `properties` and `body` are those of the copy that would have gone to the dead-letter or parked queue.
-- The headers are edited here as acemq.replay() would edit them, so that a retry only has to add its time.
-- `key` is the stored idempotency key, if the attempt came as far as that.  The caller has checked that it may write for the consumer.
--
-- `place` is from core/jobs/place.c.  It has the `ordering_key`.  For a dead letter that holds its key it also has the `lane`,
-- the `lane_rule`, the time `received`, and the `id` of the held message that it replaces, if there is one.
CREATE OR REPLACE FUNCTION acemq._dead_letter_add(
    consumer uuid, kind text, m acemq.message, error text, error_code text, error_context text, properties bytea, body bytea,
    key text = NULL, place jsonb = NULL)
RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
#variable_conflict use_variable
DECLARE
    replays constant bigint := coalesce(substring(m.headers ->> 'acemq-replay-count' FROM '^[0-9]{1,18}$')::bigint, 0);
    removed constant text[] := '{x-acemq-error, x-acemq-attempt, acemq-error-code, acemq-error-context, acemq-failed-at,
                                 acemq-replayed-from, acemq-replayed-at, acemq-replay-count}';
    stamps constant bytea := acemq._amqp_header('x-acemq-attempt', 'I', int4send(1))
        || acemq._amqp_header('acemq-replayed-from', 'S', 'acemq.dead_letters')
        || acemq._amqp_header('acemq-replay-count', 'I', int4send(least(replays + 1, 2147483647)::integer));
    claim constant text := acemq._claim_of_body(body);
    lane constant bigint := place -> 'lane';
    former_id constant bigint := place -> 'id';
    claimed_body bytea;
    key_type text;
    former_key text;
    c acemq.consumer;
BEGIN
    IF lane IS NOT NULL THEN
        c := acemq._held_lock_consumer(consumer);
    ELSE
        SELECT * INTO c FROM acemq.consumer t WHERE t.id = consumer AND t.dead_letters = 'table';
        IF NOT FOUND THEN
            RETURN false;
        END IF;
    END IF;
    -- This comes first, or the row would count as its own duplicate.  One that is gone has been discarded.
    IF former_id IS NOT NULL THEN
        DELETE FROM acemq.dead_letter d WHERE d.id = former_id AND (d.consumer_id = c.id AND d.lane IS NOT NULL) IS TRUE
        RETURNING coalesce(key, d.key) INTO former_key;
        IF NOT FOUND THEN
            RETURN true;
        END IF;
        key := former_key;
    END IF;
    IF c.idempotency_key = 'id' THEN
        key := coalesce(key, acemq._scoped_key(c.idempotency_scope, m.id));
        key_type := m.type;
    END IF;
    IF key IS NOT NULL THEN
        IF acemq._dead_letter_hold_key(key) THEN
            IF acemq._is_spent(acemq._key_marks(ARRAY[key]) ->> key, key_type, body) THEN
                RETURN true;
            END IF;
        END IF;
        -- Another body is another message, which may be the correction of the first.  A row that keeps its place
        -- and one that does not cannot stand in for each other.
        IF former_id IS NULL AND EXISTS (SELECT FROM acemq.dead_letter d WHERE d.key = key
                   AND (d.consumer = c.name AND (d.consumer_id = c.id OR d.run_as = c.run_as)
                        AND (d.lane IS NULL) = (lane IS NULL) AND (lane IS NULL OR d.consumer_id = c.id)
                        AND d.body = body AND (key_type IS NULL OR d.type = key_type)) IS TRUE) THEN
            RETURN true;
        END IF;
    END IF;
    -- A view on the store would keep its owner from altering it.
    IF claim IS NOT NULL THEN
        SELECT r.payload INTO claimed_body FROM acemq._on_outbox($q$
            SELECT payload::bytea FROM acemq.claim_check WHERE key = $1 ->> 'key' AND octet_length(payload) <= ($1 -> 'limit')::bigint
            $q$, jsonb_build_object('key', claim, 'limit', acemq._max_body_size())) AS r (payload bytea);
    END IF;
    -- If the received headers nearly fill a frame, ours give way.
    properties := coalesce(acemq._amqp_edit_headers(properties, removed, stamps),
                           acemq._amqp_edit_headers(properties, removed, ''), properties);
    LOOP
        INSERT INTO acemq.dead_letter (id, consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, type, attempts,
                                       error, error_code, error_context, headers, payload, properties, body, key, claim, claimed_body,
                                       lane, lane_rule, ordering_key, received_at)
        VALUES (coalesce(former_id, nextval('acemq.dead_letter_id_seq')),
                c.id, c.name, c.run_as, coalesce(m.queue, c.queue), kind, m.id, m.correlation_id, m.type, m.attempt,
                error, error_code, error_context, coalesce(m.headers, '{}'), m.payload, properties, body, key, claim, claimed_body,
                lane, coalesce((place -> 'lane_rule')::integer, 0), place ->> 'ordering_key',
                acemq._held_time((place -> 'received')::bigint))
        ON CONFLICT (id) DO NOTHING;
        IF FOUND THEN
            RETURN true;
        ELSIF former_id IS NOT NULL
              OR NOT EXISTS (SELECT FROM acemq.dead_letter d WHERE d.id = currval('acemq.dead_letter_id_seq')) THEN
            RAISE triggered_data_change_violation USING HINT = 'Change the trigger so that it returns the row.',
                MESSAGE = 'a trigger on table acemq.dead_letter has kept a message from being added';
        END IF;
        -- Logical replication copies the rows, but not the sequence.
        PERFORM setval('acemq.dead_letter_id_seq', max(d.id)) FROM acemq.dead_letter d;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_add IS
    'internal: stores a dead letter, unless it is a duplicate; false if its consumer is gone or keeps its dead letters in queues';

-- A view calls functions with the reader's privileges, so it repeats the rule of _may_become().
CREATE OR REPLACE VIEW acemq.dead_letters WITH (security_barrier) AS
WITH own_roles AS (
    SELECT rolname FROM pg_catalog.pg_roles
    WHERE pg_catalog.pg_has_role(oid, CASE WHEN pg_catalog.current_setting('server_version_num')::integer >= 160000
                                           THEN 'SET' ELSE 'MEMBER' END))
SELECT d.id, d.consumer, d.queue, d.kind, d.message_id, d.correlation_id, d.type, d.payload,
       CASE WHEN d.claim IS NOT NULL THEN coalesce(d.claimed_body, d.body)
            WHEN pg_catalog.substr(d.body, 1, 3) = pg_catalog.decode('ac0100', 'hex') THEN pg_catalog.substr(d.body, 4)
            ELSE d.body END AS body,
       d.headers, d.attempts, d.error, d.error_code, d.error_context, d.failed_at
FROM acemq.dead_letter d
WHERE (SELECT pg_catalog.has_function_privilege('acemq.relay_pause()'::regprocedure, 'EXECUTE')
              OR pg_catalog.has_table_privilege('acemq.dead_letter'::regclass, 'SELECT'))
   OR d.consumer_id IN (SELECT c.id FROM acemq.consumer c WHERE c.run_as IN (TABLE own_roles))
   OR d.consumer_id NOT IN (SELECT c.id FROM acemq.consumer c) AND d.run_as IN (SELECT rolname::text FROM own_roles);

COMMENT ON VIEW acemq.dead_letters IS
    'the dead-lettered and parked messages of consumers with "dead_letters": "table". An operator sees all, another role those of its consumers';
COMMENT ON COLUMN acemq.dead_letters.id IS 'the argument of dead_letter_retry() and dead_letter_discard()';
COMMENT ON COLUMN acemq.dead_letters.consumer IS 'the consumer that gave up on the message, which may have been dropped since';
COMMENT ON COLUMN acemq.dead_letters.queue IS 'the queue or stream that the message was read from';
COMMENT ON COLUMN acemq.dead_letters.kind IS 'dead_lettered or parked';
COMMENT ON COLUMN acemq.dead_letters.message_id IS 'the id of acemq.message';
COMMENT ON COLUMN acemq.dead_letters.correlation_id IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.type IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.payload IS 'the body as JSON; null if it could not be read as JSON when it failed';
COMMENT ON COLUMN acemq.dead_letters.body IS 'the bytes of the message, after redeeming a claim check from the table if that is within max_body_size';
COMMENT ON COLUMN acemq.dead_letters.headers IS 'the application''s headers, as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.attempts IS 'the number of the last attempt';
COMMENT ON COLUMN acemq.dead_letters.error IS 'why the consumer gave up';
COMMENT ON COLUMN acemq.dead_letters.error_code IS 'the SQLSTATE, if the last attempt raised an error';
COMMENT ON COLUMN acemq.dead_letters.error_context IS 'the functions in which that error was raised, innermost first';
COMMENT ON COLUMN acemq.dead_letters.failed_at IS 'when the consumer gave up';

CREATE OR REPLACE FUNCTION acemq._dead_letter_check_role(caller name, run_as name, id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF acemq._may_become(caller, run_as) IS NOT TRUE THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for dead letter %s', id),
            HINT = 'You need the privilege set operator, or must be able to SET ROLE to the role of its consumer.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_check_role IS 'internal: raises an error unless the caller may act for a consumer''s role';

-- Of two sessions that take the same row, the second waits for the first, and then finds none.
CREATE OR REPLACE FUNCTION acemq._dead_letter_take(caller name, id bigint) RETURNS acemq.dead_letter LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    taken acemq.dead_letter;
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._refuse('22004', 'id', 'must not be null', 'Pass an id from the view acemq.dead_letters.');
    END IF;
    DELETE FROM acemq.dead_letter d WHERE d.id = id RETURNING d.* INTO taken;
    IF FOUND AND NOT acemq._is_operator(caller) THEN
        PERFORM acemq._dead_letter_check_role(
            caller, coalesce((SELECT c.run_as FROM acemq.consumer c WHERE c.id = taken.consumer_id), taken.run_as), id);
    END IF;
    RETURN taken;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_take IS 'internal: deletes and returns a dead letter that the caller may handle';

-- A consumer that was renamed has a successor on the same queue.  One whose state is still kept may have lost its name to another.
CREATE OR REPLACE FUNCTION acemq._dead_letter_destination(caller name, d acemq.dead_letter) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    c record;
BEGIN
    SELECT name, queue, run_as, stream_offset INTO c FROM acemq.consumer
    WHERE name = d.consumer
      AND NOT EXISTS (SELECT FROM acemq.former_consumer f WHERE f.consumer ->> 'id' = d.consumer_id::text AND NOT f.has_successor);
    IF NOT FOUND THEN
        SELECT name, queue, run_as, stream_offset INTO c FROM acemq.consumer WHERE queue = d.queue ORDER BY name LIMIT 1;
    END IF;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('consumer "%s" of dead letter %s does not exist', d.consumer, d.id),
            HINT = format('Define it again, or another consumer of queue "%s", or call acemq.dead_letter_discard().', d.queue);
    ELSIF NOT acemq._is_operator(caller) THEN
        PERFORM acemq._dead_letter_check_role(caller, c.run_as, d.id);
    END IF;
    IF c.stream_offset IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('a retry of dead letter %s would append to stream "%s"', d.id, c.queue),
            DETAIL = 'All its readers would handle the message again.',
            HINT = 'Call the handler with the row''s payload, and acemq.dead_letter_discard() in the same transaction.';
    END IF;
    RETURN c.queue;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_destination IS 'internal: the queue to which the caller may retry a dead letter';

-- The new body goes on the wire as it is, never into the claim-check store.
CREATE OR REPLACE FUNCTION acemq._dead_letter_corrected(caller name, d acemq.dead_letter, payload jsonb) RETURNS acemq.dead_letter
    LANGUAGE plpgsql
AS $$
BEGIN
    d.body := convert_to(payload::text, 'UTF8');
    d.properties := acemq._amqp_describe_json(d.properties);
    IF octet_length(d.body) > acemq._max_body_size() THEN
        PERFORM acemq._refuse('54000', 'payload', 'is too large', 'Pass a smaller payload, or raise acemq.max_body_size.');
    ELSIF d.properties IS NULL THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the headers of the message leave no room to describe a new payload',
            HINT = 'Send a new message, and remove this one with acemq.dead_letter_discard().';
    END IF;
    -- Nothing in the message shows that its payload is not the publisher's, so the log does.
    RAISE LOG 'acemq: role "%" (session user "%") retries message % of consumer "%" with a new payload',
        caller, session_user, coalesce(to_json(left(d.message_id, 255)), 'null'), d.consumer;
    RETURN d;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_corrected IS 'internal: a dead letter with another payload';

-- One statement may call this for every row of the table.  So nothing here starts a subtransaction or queues a trigger,
-- and the plans must not depend on how many rows the table had when the session first used it.
CREATE OR REPLACE FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    d acemq.dead_letter;
    queue text;
    stamp bytea;
BEGIN
    -- Only a warning, so that a statement can retry all other rows.
    IF EXISTS (SELECT FROM acemq.dead_letter r WHERE r.id = $2 AND starts_with(r.headers ->> 'acemq-reply-to', 'acemq.saga.')) THEN
        PERFORM acemq._warn(format('dead letter %s is the request of a saga, and was not sent again', id),
            detail => 'Its run has already repeated or compensated the step.',
            hint => 'Remove it with acemq.dead_letter_discard().  acemq.saga_retry() repeats a failed compensation.');
        RETURN false;
    END IF;
    d := acemq._dead_letter_take(caller, id);
    IF d.id IS NULL THEN
        RETURN false;
    END IF;
    queue := acemq._dead_letter_destination(caller, d);
    IF payload IS NOT NULL THEN
        d := acemq._dead_letter_corrected(caller, d, payload);
    END IF;
    -- As remove_deaths() in src/queue/replay.c.  A row of 0.8.0 may have its first route only there.
    IF jsonb_exists(d.headers, 'x-death')
       AND position(acemq._amqp_header('x-acemq-original-exchange', 'S', 'acemq.dlx') IN d.properties) = 0 THEN
        d.properties := coalesce(acemq._amqp_edit_headers(d.properties, '{x-death}', ''), d.properties);
    END IF;
    stamp := convert_to(to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24":"MI":"SS.MS"Z"'), 'UTF8');
    PERFORM acemq._outbox_add_copy(queue, d.message_id, coalesce(
        acemq._amqp_edit_headers(d.properties, '{}', acemq._amqp_header('acemq-replayed-at', 'S', stamp)), d.properties), d.body);
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_retry IS 'internal: dead_letter_retry() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb = NULL) RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_retry(current_user::acemq._caller, id, payload);
COMMENT ON FUNCTION acemq.dead_letter_retry IS
    'moves a row of acemq.dead_letters through the outbox to its consumer''s queue, with a corrected payload if one is given. Returns false if there is no such row';

CREATE OR REPLACE FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN (acemq._dead_letter_take(caller, id)).id IS NOT NULL;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_discard IS 'internal: dead_letter_discard() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_discard(id bigint) RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_discard(current_user::acemq._caller, id);
COMMENT ON FUNCTION acemq.dead_letter_discard IS 'deletes a row of acemq.dead_letters. Returns false if there is no such row';

-- As is_refusal() in core/verdict/verdict.c.  A request that had expired, or had no reply address, has no SQLSTATE.
CREATE OR REPLACE FUNCTION acemq._is_refusal(error_code text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT pg_catalog.left(error_code, 2) NOT IN ('0A', '3F', '40', '42', '53', '55', '57', '58', 'XX')
       AND error_code <> '23502'
$$;
COMMENT ON FUNCTION acemq._is_refusal IS 'internal: whether a responder''s error is an answer, and no fault of its code or server';
