-- Adding the rows of held keys.  held_read.sql reads them, and core/receiver/held.c uses both.
--
-- A row of acemq.dead_letter with a `lane`, the hash of its ordering key, keeps its place: the rows
-- of a consumer and lane are handled in the order of their ids.  One of the kind "held" is no dead
-- letter.  It has the message as it was delivered, the `attempts` that have failed since then, and
-- perhaps a `due_at`.  One of any other kind waits for a person, unless it `awaits` a release.
--
-- The lane -1 has the rows whose key is not known.  They come after all others, and the receiver
-- sorts them into their lanes.  It also does that with all rows if one has another `lane_rule` than
-- its own, as after a change of ordered_by or a move to the other install.  Sorting also renews a
-- row's idempotency `key`, so the rule covers the options that make those keys.
--
-- A row that the receiver has read for a handler is taken: see `taken_until` in held_read.sql.

-- Keeps a deploy from giving the consumer's rows to a successor while another one is added.
CREATE OR REPLACE FUNCTION acemq._held_lock_consumer(id uuid, OUT c acemq.consumer)
    LANGUAGE plpgsql
AS $$
BEGIN
    SELECT * INTO c FROM acemq.consumer t WHERE t.id = $1 FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = 'the consumer has been dropped',
            HINT = 'The view acemq.consumers lists the consumers.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._held_lock_consumer IS
    'internal: a consumer, which cannot be dropped or redefined until this transaction ends';

CREATE OR REPLACE FUNCTION acemq._claim_of_body(body bytea) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN substr(body, 1, 3) = decode('ac0101', 'hex')
                THEN encode(substr(body, 4, 129), 'escape') END;
COMMENT ON FUNCTION acemq._claim_of_body IS 'internal: the key of the claim check in a body, or null';

-- The receiver passes times as it has them.  Zero is none.
CREATE OR REPLACE FUNCTION acemq._held_time(microseconds bigint) RETURNS timestamptz
    LANGUAGE sql STABLE
    RETURN timestamptz '2000-01-01 UTC' + nullif(microseconds, 0) * interval '1 us';
COMMENT ON FUNCTION acemq._held_time IS 'internal: the time that is so long after the year 2000 began';

-- Of `messages` this ignores the id, the kind and the columns that describe the consumer.  Their `key`
-- is the stored one.  Duplicates are dropped now, because their keys could expire while they wait.
-- Another body under the same key is another message, which may be the correction of the first.
CREATE OR REPLACE FUNCTION acemq._held_append(c acemq.consumer, messages acemq.dead_letter[])
    RETURNS void LANGUAGE plpgsql
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    has_types constant boolean := c.idempotency_key = 'id';
    keys constant text[] := ARRAY(SELECT key FROM unnest(messages) WHERE key IS NOT NULL);
    marks jsonb;
    is_complete boolean;
BEGIN
    SELECT jsonb_object_agg(key, mark) INTO marks FROM acemq._on_outbox($q$
        SELECT message_id::text, claimed_by::text FROM acemq.idempotency
        WHERE message_id = ANY ((SELECT $1 #>> '{}')::text[]) AND (state = 'CONFIRMED') IS TRUE
        $q$, to_jsonb(keys::text)) AS r (key text, mark text);

    WITH numbered AS (
        SELECT m.*, CASE WHEN has_types THEN m.type END AS key_type,
               row_number() OVER (PARTITION BY m.key, CASE WHEN has_types THEN m.type END, m.body
                                  ORDER BY m.ordinality) AS copy_number
        FROM unnest(messages) WITH ORDINALITY m
    ), wanted AS (
        SELECT * FROM numbered m
        WHERE m.key IS NULL OR acemq._may_get_another_key(c, m.type, m.first_routing_key)
           OR m.copy_number = 1
              AND (jsonb_exists(marks, m.key)
                   AND acemq._id_conflict(marks ->> m.key, m.key_type) IS NULL) IS NOT TRUE
              -- OFFSET keeps this a lookup for each message, whatever the size of the table.
              AND NOT EXISTS (SELECT FROM acemq.dead_letter d
                              WHERE d.key = m.key
                                AND (d.consumer_id = c.id AND d.lane IS NOT NULL AND d.body = m.body
                                     AND (m.key_type IS NULL OR d.type = m.key_type)) IS TRUE
                              OFFSET 0)
    ), added AS (
        INSERT INTO acemq.dead_letter (
            consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, type, attempts,
            error, error_code, key, claim, headers, payload, properties, body, lane, lane_rule,
            ordering_key, due_at, received_at, expires_at, exchange, routing_key, key_scope,
            key_selector, payload_version, first_routing_key, postponed_since)
        SELECT c.id, c.name, c.run_as, coalesce(queue, c.queue), 'held', message_id, correlation_id,
               type, coalesce(attempts, 0), error, error_code, key, acemq._claim_of_body(body),
               coalesce(headers, '{}'), payload, properties, body, lane, coalesce(lane_rule, 0),
               ordering_key, due_at, coalesce(received_at, now()), expires_at, exchange, routing_key,
               c.idempotency_scope, c.idempotency_key, payload_version, first_routing_key,
               CASE WHEN due_at IS NOT NULL AND coalesce(attempts, 0) = 0 THEN now() END
        FROM wanted ORDER BY ordinality
        RETURNING true)
    SELECT (SELECT count(*) FROM added) = (SELECT count(*) FROM wanted) INTO is_complete;
    IF NOT is_complete THEN
        RAISE triggered_data_change_violation USING
            MESSAGE = 'a trigger on table acemq.dead_letter has kept a message from being added',
            HINT = 'Change the trigger so that it returns the row.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._held_append IS
    'internal: adds messages to the ends of their lanes, except for duplicates';

-- A full disk, a lock or a trigger shows only when a row is written.
CREATE OR REPLACE FUNCTION acemq._held_try_append(c acemq.consumer) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    d acemq.dead_letter;
BEGIN
    d.lane := -1;
    d.properties := decode('0000', 'hex');
    d.body := ''::bytea;
    PERFORM acemq._held_append(c, ARRAY[d]);
    RAISE no_data_found USING MESSAGE = 'the row was only tried', HINT = 'This error is caught.';
EXCEPTION WHEN no_data_found THEN
    RETURN;
END $$;
COMMENT ON FUNCTION acemq._held_try_append IS
    'internal: raises the error that a message would meet if it were appended now';

-- `range` has the start and the length.
CREATE OR REPLACE FUNCTION acemq._held_slice(bytes bytea, range jsonb) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    RETURN substr(bytes, (range -> 0)::integer + 1, (range -> 1)::integer);
COMMENT ON FUNCTION acemq._held_slice IS 'internal: a part of the bytes of a request';

-- `messages` is from core/jobs/place.c.  Its binary values are ranges of `bytes`.
CREATE OR REPLACE FUNCTION acemq._held_rows(c acemq.consumer, messages jsonb, bytes bytea)
    RETURNS acemq.dead_letter[] LANGUAGE plpgsql
AS $$
DECLARE
    ranges constant text[] := '{properties, body, json, exchange, routing_key}'::text[];
    message jsonb;
    d acemq.dead_letter;
    result acemq.dead_letter[];
BEGIN
    FOR message IN SELECT jsonb_array_elements(messages) LOOP
        d := jsonb_populate_record(NULL::acemq.dead_letter, message - ranges);
        d.key := acemq._scoped_key(c.idempotency_scope, d.key);
        d.due_at := clock_timestamp() + nullif((message -> 'delay_us')::bigint, 0) * interval '1 us';
        d.received_at := acemq._held_time((message -> 'received')::bigint);
        d.expires_at := acemq._held_time((message -> 'expires')::bigint);
        d.properties := acemq._held_slice(bytes, message -> 'properties');
        d.body := acemq._held_slice(bytes, message -> 'body');
        d.exchange := acemq._held_slice(bytes, message -> 'exchange');
        d.routing_key := acemq._held_slice(bytes, message -> 'routing_key');
        d.payload := (acemq._parse_payload(acemq._held_slice(bytes, message -> 'json'))).payload;
        result := array_append(result, d);
    END LOOP;
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._held_rows IS 'internal: the messages of a request as rows';

-- A row keeps its id, and so its place.  One that is gone has been discarded.
CREATE OR REPLACE FUNCTION acemq._held_delay(c acemq.consumer, failed acemq.dead_letter)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    UPDATE acemq.dead_letter d
    SET attempts = failed.attempts, due_at = failed.due_at, error = failed.error,
        error_code = failed.error_code, taken_until = NULL, token = DEFAULT,
        postponed_since = CASE WHEN failed.attempts = d.attempts
                               THEN coalesce(d.postponed_since, now()) END,
        postponed_at = CASE WHEN failed.attempts = d.attempts THEN now() END,
        key = coalesce(failed.key, acemq._current_key(d)),
        key_scope = c.idempotency_scope, key_selector = c.idempotency_key,
        -- An endpoint may have added the key of its request.  A correction has its own properties.
        properties = CASE WHEN d.body = failed.body THEN failed.properties ELSE d.properties END
    WHERE d.id = failed.id AND (d.consumer_id = c.id AND d.kind = 'held') IS TRUE;
END $$;
COMMENT ON FUNCTION acemq._held_delay IS 'internal: has a held message wait for another attempt';

-- A deploy may have given the rows to a successor meanwhile, so they need only be of the same role.
CREATE OR REPLACE FUNCTION acemq._held_finish(request jsonb, login name) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    IF jsonb_exists(request, 'finished') THEN
        DELETE FROM acemq.dead_letter d
        WHERE d.id = ANY (ARRAY(SELECT jsonb_array_elements(request -> 'finished')::bigint))
          AND (d.kind = 'held' AND (login = '' OR d.consumer_id = ANY (ARRAY(
                   SELECT c.id FROM acemq.consumer c WHERE c.run_as = login)))) IS TRUE;
    END IF;
    IF jsonb_exists(request, 'returned') THEN
        UPDATE acemq.dead_letter SET taken_until = NULL WHERE id = ANY (ARRAY(
            SELECT d.id FROM acemq.dead_letter d
            WHERE d.id = ANY (ARRAY(SELECT jsonb_array_elements(request -> 'returned')::bigint))
              AND (num_nonnulls(d.taken_until) = 1 AND (login = '' OR d.consumer_id = ANY (ARRAY(
                       SELECT c.id FROM acemq.consumer c WHERE c.run_as = login)))) IS TRUE
            FOR NO KEY UPDATE SKIP LOCKED));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._held_finish IS
    'internal: deletes held messages that have had their turn, and frees those that were returned';

-- `login` is the role of acemq-relay, or empty for the extension.  Each member of the request is optional:
--
--   finished   the ids of rows that have had their turn
--   returned   the ids of taken rows that the receiver will not handle without reading them again
--   sorted     the id, lane, ordering_key and key of rows whose ordering key has become known
--   failed     one held message that is to be tried again
--   appended   messages that have come from the broker
--   trial      asks whether a message could be appended
CREATE OR REPLACE FUNCTION acemq._held_write(consumer uuid, request jsonb, bytes bytea, login name)
    RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    c constant acemq.consumer := acemq._held_lock_consumer($1);
    sorted record;
BEGIN
    PERFORM acemq._held_finish(request, login);
    IF jsonb_exists(request, 'sorted') THEN
        FOR sorted IN
            SELECT * FROM jsonb_to_recordset(request -> 'sorted')
                AS r (id bigint, lane bigint, ordering_key text, key text)
        LOOP
            UPDATE acemq.dead_letter d
            SET lane = sorted.lane, ordering_key = sorted.ordering_key,
                key = coalesce(acemq._scoped_key(c.idempotency_scope, sorted.key), acemq._current_key(d)),
                key_scope = c.idempotency_scope, key_selector = c.idempotency_key
            WHERE d.id = sorted.id AND (d.consumer_id = c.id AND d.lane = -1) IS TRUE;
        END LOOP;
    END IF;
    IF jsonb_exists(request, 'failed') THEN
        PERFORM acemq._held_delay(c, (acemq._held_rows(c, request -> 'failed', bytes))[1]);
    END IF;
    IF jsonb_exists(request, 'appended') THEN
        PERFORM acemq._held_append(c, acemq._held_rows(c, request -> 'appended', bytes));
    END IF;
    IF jsonb_exists(request, 'trial') THEN
        PERFORM acemq._held_try_append(c);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._held_write IS 'internal: adds, changes and deletes the rows of held keys';
