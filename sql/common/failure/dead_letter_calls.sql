-- dead_letter_retry() and dead_letter_discard().
--
-- A row with a lane keeps its place among the messages of its key: see held.sql.  Its retry changes
-- the row, and the consumer reads it from there.  Any other row is sent through the outbox.
-- correction.sql replaces a payload.

CREATE OR REPLACE FUNCTION acemq._dead_letter_check_role(caller name, run_as name, id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF acemq._may_become(caller, run_as) IS NOT TRUE THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for dead letter %s', id),
            HINT = 'You need the privilege set operator, or must be able to SET ROLE to the role of its consumer.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_check_role IS 'internal: raises an error unless the caller may act for a consumer''s role';

CREATE OR REPLACE FUNCTION acemq._dead_letter_check_access(caller name, d acemq.dead_letter) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    IF d.id IS NOT NULL AND NOT acemq._is_operator(caller) THEN
        PERFORM acemq._dead_letter_check_role(
            caller, coalesce((SELECT c.run_as FROM acemq.consumer c WHERE c.id = d.consumer_id), d.run_as), d.id);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_check_access IS 'internal: raises an error unless the caller may handle a row';

-- Of two sessions that lock the same row, the second waits for the first, and then finds none, or a
-- message that is no dead letter any more.
CREATE OR REPLACE FUNCTION acemq._dead_letter_lock(caller name, id bigint) RETURNS acemq.dead_letter LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    locked acemq.dead_letter;
BEGIN
    IF id IS NULL THEN
        PERFORM acemq._refuse('22004', 'id', 'must not be null',
                              'Pass an id from the view acemq.dead_letters or acemq.held_messages.');
    END IF;
    -- The consumer is locked before its row, as a deploy does it.  That may give the row to a successor meanwhile.
    -- With "lane IS NOT NULL" the planner could take the index of the lanes.
    PERFORM acemq._announce_held_change(d.consumer_id) FROM acemq.dead_letter d
    WHERE d.id = id AND num_nonnulls(d.lane) = 1;
    SELECT d.* INTO locked FROM acemq.dead_letter d WHERE d.id = id AND d.kind <> 'retried' FOR UPDATE;
    IF locked.lane IS NOT NULL THEN
        PERFORM acemq._announce_held_change(locked.consumer_id);
    END IF;
    PERFORM acemq._dead_letter_check_access(caller, locked);
    RETURN locked;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_lock IS 'internal: locks and returns a row that the caller may handle';

CREATE OR REPLACE FUNCTION acemq._dead_letter_take(caller name, id bigint) RETURNS acemq.dead_letter LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    taken acemq.dead_letter;
BEGIN
    -- Without IS TRUE the planner could take the index of the retention.
    DELETE FROM acemq.dead_letter d WHERE d.id = id AND (d.lane IS NULL AND d.kind <> 'retried') IS TRUE
    RETURNING d.* INTO taken;
    IF NOT FOUND THEN
        RETURN acemq._dead_letter_lock(caller, id);
    END IF;
    PERFORM acemq._dead_letter_check_access(caller, taken);
    RETURN taken;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_take IS
    'internal: returns a row that the caller may handle, and deletes it, or only locks it if it has a lane';

-- A consumer that was renamed has a successor on the same queue.  One whose state is still kept may have lost its name to another.
CREATE OR REPLACE FUNCTION acemq._dead_letter_destination(caller name, d acemq.dead_letter)
    RETURNS acemq.consumer LANGUAGE plpgsql
AS $$
DECLARE
    c acemq.consumer;
BEGIN
    -- A row that holds a key stays with its consumer, and needs another only if that one is gone.
    IF d.lane IS NOT NULL THEN
        SELECT * INTO c FROM acemq.consumer WHERE id = d.consumer_id;
        IF FOUND THEN
            RETURN c;
        END IF;
    END IF;
    SELECT * INTO c FROM acemq.consumer
    WHERE name = d.consumer
      AND NOT EXISTS (SELECT FROM acemq.former_consumer f WHERE f.consumer ->> 'id' = d.consumer_id::text AND NOT f.has_successor);
    IF NOT FOUND THEN
        SELECT * INTO c FROM acemq.consumer WHERE queue = d.queue ORDER BY name LIMIT 1;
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
    RETURN c;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_destination IS 'internal: the consumer to which the caller may retry a dead letter';

CREATE OR REPLACE FUNCTION acemq._retry_properties(d acemq.dead_letter) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    stamp constant bytea := convert_to(to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24":"MI":"SS.MS"Z"'), 'UTF8');
BEGIN
    -- As remove_deaths() in src/queue/replay.c.  A row without that header has its first route only there.
    IF jsonb_exists(d.headers, 'x-death')
       AND position(acemq._amqp_header('x-acemq-original-exchange', 'S', 'acemq.dlx') IN d.properties) = 0 THEN
        d.properties := coalesce(acemq._amqp_edit_headers(d.properties, '{x-death}', ''), d.properties);
    END IF;
    RETURN coalesce(
        acemq._amqp_edit_headers(d.properties, '{}', acemq._amqp_header('acemq-replayed-at', 'S', stamp)), d.properties);
END $$;
COMMENT ON FUNCTION acemq._retry_properties IS 'internal: the encoded properties with which a dead letter is retried now';

-- `d` has no lane, and has just been deleted.
CREATE OR REPLACE FUNCTION acemq._retry_through_outbox(c acemq.consumer, d acemq.dead_letter) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    d.properties := acemq._retry_properties(d);
    PERFORM acemq._outbox_add_copy(c.queue, d.message_id, d.properties, d.body);
    IF d.first_body IS NOT NULL THEN
        PERFORM acemq._keep_first_body(c, d);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._retry_through_outbox IS 'internal: sends a dead letter to the queue of a consumer';

-- One statement may call this for every row of the table.  So nothing here starts a subtransaction or queues a trigger,
-- and the plans must not depend on how many rows the table had when the session first used it.
--
-- A correction is either a `payload` or a `body`, as correction.sql explains.
CREATE OR REPLACE FUNCTION acemq._retry_row(caller name, id bigint, payload jsonb, body bytea) RETURNS boolean
    LANGUAGE plpgsql
AS $$
DECLARE
    is_correction constant boolean := payload IS NOT NULL OR body IS NOT NULL;
    d acemq.dead_letter;
    c acemq.consumer;
BEGIN
    -- Only a warning, so that a statement can retry all other rows.
    IF EXISTS (SELECT FROM acemq.dead_letter r
               WHERE r.id = $2 AND r.kind <> 'held' AND starts_with(r.headers ->> 'acemq-reply-to', 'acemq.saga.')) THEN
        PERFORM acemq._warn(format('dead letter %s is the request of a saga, and was not sent again', id),
            detail => 'Its run has already repeated or compensated the step.',
            hint => 'Remove it with acemq.dead_letter_discard().  acemq.saga_retry() repeats a failed compensation.');
        RETURN false;
    END IF;
    IF is_correction THEN
        PERFORM acemq._await_taken_row(id);
    END IF;
    d := acemq._dead_letter_take(caller, id);
    IF d.id IS NULL THEN
        RETURN false;
    END IF;
    c := acemq._dead_letter_destination(caller, d);
    IF is_correction THEN
        -- The consumer drops it as a duplicate, and its key goes on.
        IF d.lane IS NOT NULL AND acemq._has_had_its_turn(d) THEN
            PERFORM acemq._retry_in_place(d);
            RETURN false;
        END IF;
        d := acemq._corrected_row(caller, c, d, payload, body);
    END IF;

    IF d.lane IS NOT NULL THEN
        PERFORM acemq._retry_in_place(d);
        RETURN true;
    ELSIF d.cause = 'discarded' THEN
        PERFORM acemq._unmark_discarded(acemq._current_key(d));
    END IF;
    PERFORM acemq._retry_through_outbox(c, d);
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._retry_row IS 'internal: retries a row, perhaps with a correction; false if it is gone';

CREATE OR REPLACE FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN acemq._retry_row(caller, id, payload, NULL);
END $$;
COMMENT ON FUNCTION acemq._dead_letter_retry IS 'internal: dead_letter_retry() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb = NULL) RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_retry(current_user::acemq._caller, id, payload);
COMMENT ON FUNCTION acemq.dead_letter_retry IS
    'retries a row of acemq.dead_letters, optionally with a corrected payload, or ends the delay of '
    'a row of acemq.held_messages. Returns false if there is no such row';

CREATE OR REPLACE FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    d acemq.dead_letter;
BEGIN
    PERFORM acemq._await_taken_row(id);
    d := acemq._dead_letter_take(caller, id);
    IF d.id IS NULL THEN
        RETURN false;
    ELSIF d.lane IS NOT NULL THEN
        DELETE FROM acemq.dead_letter r WHERE r.id = d.id;
        PERFORM acemq._note_freed_key(d.consumer_id) WHERE d.kind <> 'held';
        IF acemq._has_had_its_turn(d) THEN
            RETURN false;
        END IF;
        PERFORM acemq._mark_discarded(acemq._current_key(d), d.body);
        -- It may be the retry of a correction, which has waited for its key.
        PERFORM acemq._take_first_body(d.consumer, d.consumer_id, d.run_as, d.message_id, d.headers, d.body);
    END IF;
    PERFORM acemq._record_row_repair(caller, 'discarded', d);
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_discard IS 'internal: dead_letter_discard() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_discard(id bigint) RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_discard(current_user::acemq._caller, id);
COMMENT ON FUNCTION acemq.dead_letter_discard IS
    'deletes a row of acemq.dead_letters or acemq.held_messages, so that later messages with its '
    'ordering key no longer wait for it. Returns false if there is no such row';
