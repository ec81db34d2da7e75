-- The first body of a corrected message, which is kept so that the correction can be undone.
--
-- It is in the columns first_* of the message's row.  A row with a lane stays until its message has
-- taken effect.  Any other is retried through the broker, and meanwhile leaves a row of the kind
-- "retried", which no view shows.  That row goes in one of three ways:
--
--   - The message fails again, and its new dead letter takes the first body.
--   - The message takes effect, and _dead_letter_settle() finds the row by its idempotency key.
--   - repair_retention passes, which also ends the first bodies of all other rows.

-- `d` has just been deleted and sent to the consumer `c`.
CREATE OR REPLACE FUNCTION acemq._keep_first_body(c acemq.consumer, d acemq.dead_letter) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    INSERT INTO acemq.dead_letter (
        id, kind, attempts, consumer_id, consumer, run_as, queue, message_id, type, key, key_selector,
        headers, properties, body, claim, claimed_body,
        corrected_at, first_properties, first_body, first_payload)
    VALUES (d.id, 'retried', 0, c.id, c.name, c.run_as, c.queue, d.message_id, d.type,
            acemq._current_key(d), c.idempotency_key,
            jsonb_build_object('acemq-replayed-at', acemq._amqp_header_text(d.properties, 'acemq-replayed-at')),
            decode('0000', 'hex'), d.body, d.claim, d.claimed_body,
            d.corrected_at, d.first_properties, d.first_body, d.first_payload);
END $$;
COMMENT ON FUNCTION acemq._keep_first_body IS
    'internal: keeps the first body of a corrected message that is on its way to its consumer';

-- A row of an earlier consumer of this name may be another role's.
CREATE OR REPLACE FUNCTION acemq._take_first_body(
    consumer text, consumer_id uuid, run_as text, message_id text, headers jsonb, body bytea)
    RETURNS acemq.dead_letter LANGUAGE plpgsql
AS $$
#variable_conflict use_variable
DECLARE
    corrected acemq.dead_letter;
BEGIN
    -- The first condition is that of the index dead_letter_first_body.
    SELECT d.* INTO corrected FROM acemq.dead_letter d
    WHERE left(coalesce(d.message_id, d.headers ->> 'acemq-replayed-at', ''), 100)
          = left(coalesce(message_id, headers ->> 'acemq-replayed-at', ''), 100) COLLATE "C"
      AND d.first_body IS NOT NULL
      AND (d.consumer = consumer AND (d.consumer_id = consumer_id OR d.run_as = run_as)
           AND d.message_id IS NOT DISTINCT FROM message_id AND d.body = body) IS TRUE
    ORDER BY d.kind = 'retried' DESC, d.id LIMIT 1;
    IF corrected.kind = 'retried' THEN
        DELETE FROM acemq.dead_letter d WHERE d.id = corrected.id;
    END IF;
    RETURN corrected;
END $$;
COMMENT ON FUNCTION acemq._take_first_body IS
    'internal: the row that has the first body of a message, or null; deletes a row of the kind "retried"';

-- `d` has a first body.
CREATE OR REPLACE FUNCTION acemq._restored_row(caller name, d acemq.dead_letter) RETURNS acemq.dead_letter
    LANGUAGE plpgsql
AS $$
BEGIN
    d := acemq._with_payload(d, d.first_payload);
    d.body := d.first_body;
    d.properties := coalesce(acemq._amqp_describe_like(d.properties, d.first_properties), d.first_properties);
    d.corrected_at := NULL;
    d.first_properties := NULL;
    d.first_body := NULL;
    d.first_payload := NULL;
    PERFORM acemq._record_row_repair(caller, 'restored', d);
    RETURN d;
END $$;
COMMENT ON FUNCTION acemq._restored_row IS 'internal: a row with its first body back, which this records';

CREATE OR REPLACE FUNCTION acemq._dead_letter_restore(caller acemq._caller, id bigint) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    d acemq.dead_letter;
BEGIN
    PERFORM acemq._await_taken_row(id);
    d := acemq._dead_letter_lock(caller, id);
    IF d.first_body IS NULL OR d.lane IS NOT NULL AND acemq._has_had_its_turn(d) THEN
        RETURN false;
    END IF;
    d := acemq._restored_row(caller, d);
    UPDATE acemq.dead_letter r
    SET body = d.body, payload = d.payload, properties = d.properties,
        key = d.key, key_scope = d.key_scope, key_selector = d.key_selector,
        corrected_at = NULL, first_properties = NULL, first_body = NULL, first_payload = NULL,
        token = DEFAULT
    WHERE r.id = d.id;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_restore IS 'internal: dead_letter_restore() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_restore(id bigint) RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_restore(current_user::acemq._caller, id);
COMMENT ON FUNCTION acemq.dead_letter_restore IS
    'undoes the corrections of a row of acemq.dead_letters or acemq.held_messages, and does not retry it. Returns false if there is no such row, or it has no first_body';
