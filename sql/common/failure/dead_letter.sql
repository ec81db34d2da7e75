-- Dead letters as rows, unless their consumer sends them to queues.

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
-- A key that an earlier idempotency_key has made may be equal only by chance.
CREATE OR REPLACE FUNCTION acemq._dead_letter_settle(consumer text, keys text[]) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    marks jsonb;
BEGIN
    -- A healthy system has no rows, and then the size is cheaper than a lookup of each key.
    IF pg_relation_size('acemq.dead_letter') > 0 AND EXISTS (SELECT FROM acemq.dead_letter WHERE key = ANY (keys)) THEN
        marks := acemq._key_marks(keys);
        DELETE FROM acemq.dead_letter WHERE id = ANY (ARRAY(
            SELECT d.id FROM acemq.dead_letter d, acemq.consumer c
            WHERE key = ANY (keys) AND c.name = $1 COLLATE "C"
              AND (d.consumer = $1 AND (d.consumer_id = c.id OR d.run_as = c.run_as)) IS TRUE
              AND (d.key_selector = c.idempotency_key) IS NOT FALSE
              AND acemq._id_conflict(marks ->> key, d.type) IS NULL
              AND NOT acemq._may_get_another_key(c, d.type, d.first_routing_key)
            FOR UPDATE OF d SKIP LOCKED));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_settle IS 'internal: deletes the dead letters whose keys this transaction has confirmed';

-- Its arguments `properties` and `body` are those of the copy that would have gone to the dead-letter or parked queue.
-- The headers are edited here as acemq.replay() would edit them, so that a retry only has to add its time.
-- `key` is the stored idempotency key, if the attempt came as far as that.  The caller has checked that it may write for the consumer.
--
-- `place` is from core/verdict/verdict.c.  It has the `cause`, an endpoint's `http_status`, the `ordering_key`,
-- and the constraint or column that the handler has `violated`.
-- For a message that waits for a release it has what that `awaits`, when it `expires`, and if it is deferred its `key`.
-- For a dead letter that holds its key it has the `lane`, the `lane_rule`, the time `received`, and the `id` of the held
-- message that it replaces.
CREATE OR REPLACE FUNCTION acemq._dead_letter_add(
    consumer uuid, kind text, m acemq.message, error text, error_code text, error_context text, properties bytea, body bytea,
    key text, place jsonb)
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
    claim text := acemq._claim_of_body(body);
    lane bigint := place -> 'lane';
    former_id bigint := place -> 'id';
    mark text;
    claimed_body bytea;
    key_type text;
    former acemq.dead_letter;
    corrected acemq.dead_letter;
    ordering_key text := place ->> 'ordering_key';
    c acemq.consumer;
BEGIN
    IF lane IS NOT NULL THEN
        c := acemq._held_lock_consumer(consumer);
    ELSE
        SELECT * INTO c FROM acemq.consumer t WHERE t.id = consumer AND (t.dead_letters = 'table' OR jsonb_exists(place, 'awaits'));
        IF NOT FOUND THEN
            RETURN false;
        END IF;
    END IF;
    -- This comes first, or the row would count as its own duplicate.  One that is gone has been discarded.
    IF former_id IS NOT NULL THEN
        DELETE FROM acemq.dead_letter d WHERE d.id = former_id AND (d.consumer_id = c.id AND d.lane IS NOT NULL) IS TRUE
        RETURNING d.* INTO former;
        IF NOT FOUND THEN
            RETURN true;
        END IF;
        key := coalesce(key, acemq._current_key(former));
        -- A correction may have changed the message's ordered_by value, but not the key that it holds.
        IF former.lane = lane AND lane <> -1 THEN
            ordering_key := former.ordering_key;
        END IF;
    END IF;
    corrected := CASE WHEN former.first_body IS NOT NULL THEN former
                      ELSE acemq._take_first_body(c.name, c.id, c.run_as, m.id, m.headers, body) END;
    IF c.idempotency_key = 'id' THEN
        key := coalesce(key, acemq._scoped_key(c.idempotency_scope, m.id));
        key_type := m.type;
    ELSIF jsonb_exists(place -> 'awaits', 'event') THEN
        key := coalesce(key, acemq._scoped_key(c.idempotency_scope, place ->> 'key'));
        place := place || jsonb_build_object('awaits', acemq._awaited_event(place -> 'awaits', key));
        key := NULL;
    END IF;
    IF key IS NOT NULL THEN
        IF acemq._dead_letter_hold_key(key) THEN
            mark := acemq._key_marks(ARRAY[key]) ->> key;
            IF acemq._id_conflict(mark, key_type) IS NULL THEN
                RETURN true;
            ELSIF mark = acemq._discard_mark(body) AND NOT jsonb_exists(place, 'awaits') THEN
                lane := NULL;
                former_id := NULL;
                place := place || '{"cause": "discarded"}';
            END IF;
        END IF;
        -- Another body is another message, which may be the correction of the first.  A row that keeps its place
        -- and one that does not cannot stand in for each other.
        IF former_id IS NULL AND EXISTS (SELECT FROM acemq.dead_letter d WHERE d.key = key
                   AND (d.consumer = c.name AND (d.consumer_id = c.id OR d.run_as = c.run_as)
                        AND (d.lane IS NULL) = (lane IS NULL) AND (lane IS NULL OR d.consumer_id = c.id)
                        AND d.kind <> 'retried' AND d.body = body AND (key_type IS NULL OR d.type = key_type)) IS TRUE) THEN
            RETURN true;
        END IF;
    END IF;
    IF corrected.first_body IS NOT NULL THEN
        claim := corrected.claim;
        claimed_body := corrected.claimed_body;
    ELSIF claim IS NOT NULL THEN
        -- A view on the store would keep its owner from altering it.
        SELECT r.payload INTO claimed_body FROM acemq._on_outbox($q$
            SELECT payload::bytea FROM acemq.claim_check WHERE key = $1 ->> 'key' AND octet_length(payload) <= ($1 -> 'limit')::bigint
            $q$, jsonb_build_object('key', claim, 'limit', acemq._max_body_size())) AS r (payload bytea);
    END IF;
    -- If the received headers nearly fill a frame, ours give way.
    properties := coalesce(acemq._amqp_edit_headers(properties, removed, stamps),
                           acemq._amqp_edit_headers(properties, removed, ''), properties);
    LOOP
        INSERT INTO acemq.dead_letter (cause, http_status, awaits, expires_at,
                                       id, consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, type, attempts,
                                       error, error_code, error_context, headers, payload, properties, body, key, claim, claimed_body,
                                       lane, lane_rule, ordering_key, received_at, key_scope, key_selector,
                                       payload_version, first_routing_key, error_group,
                                       corrected_at, first_properties, first_body, first_payload)
        VALUES (place ->> 'cause', (place -> 'http_status')::smallint, place ->> 'awaits',
                acemq._held_time((place -> 'expires')::bigint),
                coalesce(former_id, nextval('acemq.dead_letter_id_seq')),
                c.id, c.name, c.run_as, coalesce(m.queue, c.queue), kind, m.id, m.correlation_id, m.type, m.attempt,
                error, error_code, error_context, coalesce(m.headers, '{}'), m.payload, properties, body, key, claim, claimed_body,
                lane, coalesce((place -> 'lane_rule')::integer, 0), ordering_key,
                acemq._held_time((place -> 'received')::bigint), c.idempotency_scope, c.idempotency_key,
                m.version, m.routing_key,
                acemq._error_group(c.name, m.type, kind, place ->> 'cause', jsonb_exists(place, 'awaits'),
                                   error_code, (place ->> 'http_status')::integer, error_context,
                                   place ->> 'violated', error),
                corrected.corrected_at, corrected.first_properties, corrected.first_body,
                corrected.first_payload)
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

-- As is_refusal() in core/verdict/verdict.c.  A request that had expired, or had no reply address, has no SQLSTATE.
CREATE OR REPLACE FUNCTION acemq._is_refusal(error_code text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT pg_catalog.left(error_code, 2) NOT IN ('0A', '3F', '40', '42', '53', '55', '57', '58', 'XX')
       AND error_code <> '23502'
$$;
COMMENT ON FUNCTION acemq._is_refusal IS 'internal: whether a responder''s error is an answer, and no fault of its code or server';
