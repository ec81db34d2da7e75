-- What a retry and a discard do to the rows that keep the order of a key.
-- held.sql describes those rows.

-- A receiver lists its keys again when the consumer's row has a new version.  One version is enough
-- for a transaction, and one for each of 10,000 retries would take quadratic time.  In a savepoint
-- the row has another xmin than the transaction's id, so a local setting remembers it.
CREATE OR REPLACE FUNCTION acemq._announce_held_change(consumer uuid) RETURNS void
    LANGUAGE plpgsql
AS $$
DECLARE
    written_by xid;
BEGIN
    UPDATE acemq.consumer c SET stop_after = c.stop_after
    WHERE c.id = $1
      AND c.xmin::text COLLATE "C" IS DISTINCT FROM current_setting('acemq_held.announced_by', true)
    RETURNING c.xmin INTO written_by;
    IF FOUND THEN
        PERFORM set_config('acemq_held.announced_by', written_by::text, true);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._announce_held_change IS
    'internal: tells a consumer that this transaction changes its held rows';

-- Only the stop at too many held keys names no message.  If as many remain, the receiver stops again
-- before it runs anything.
CREATE OR REPLACE FUNCTION acemq._note_freed_key(consumer uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE acemq.consumer c SET stopped = NULL WHERE c.id = $1 AND NOT jsonb_exists(c.stopped, 'message');
END $$;
COMMENT ON FUNCTION acemq._note_freed_key IS
    'internal: ends the stop of a consumer at too many held keys, because it has one less';

-- The receiver renews the keys of its rows when its definition changes, but a paused one does not.
-- A row does not show a message's properties, so a new idempotency_key that needs those gives null.
CREATE OR REPLACE FUNCTION acemq._current_key(d acemq.dead_letter) RETURNS text
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    c record;
    m acemq.message;
BEGIN
    SELECT idempotency_scope AS scope, idempotency_key AS selector INTO c
    FROM acemq.consumer WHERE id = d.consumer_id;
    IF NOT FOUND OR d.key_selector IS NULL OR (c.scope, c.selector) = (d.key_scope, d.key_selector) THEN
        RETURN d.key;
    ELSIF c.selector = d.key_selector AND c.selector <> 'id' THEN
        RETURN acemq._scoped_key(c.scope, substr(d.key, length(acemq._scoped_key(d.key_scope, '')) + 1));
    END IF;
    m.id := d.message_id;
    m.correlation_id := d.correlation_id;
    m.type := d.type;
    m.headers := d.headers;
    m.payload := d.payload;
    RETURN acemq._scoped_key(c.scope, acemq._selected_key(c.selector, m));
END $$;
COMMENT ON FUNCTION acemq._current_key IS
    'internal: the idempotency key that a row has under the present definition of its consumer';

CREATE OR REPLACE FUNCTION acemq._refuse_running_row(row_id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('the message of row %s is being handled', row_id),
        HINT = 'Try again later.  If the error persists, call acemq.consumer_pause() and commit '
               'before you try again.';
END $$;
COMMENT ON FUNCTION acemq._refuse_running_row IS 'internal: refuses a correction or a discard';

-- A correction or a discard does this before it locks the row, which the receiver must yet change.
CREATE OR REPLACE FUNCTION acemq._await_taken_row(row_id bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    FOR look IN 1 .. 100 LOOP
        IF NOT EXISTS (SELECT FROM acemq.dead_letter
                       WHERE id = row_id AND (taken_until > clock_timestamp()) IS TRUE) THEN
            RETURN;
        END IF;
        PERFORM pg_sleep(0.02);
    END LOOP;
    PERFORM acemq._refuse_running_row(row_id);
END $$;
COMMENT ON FUNCTION acemq._await_taken_row IS
    'internal: waits up to two seconds until no process has a held message, or raises an error';

-- `d` is locked, so no receiver can take it until the caller has committed.  Its key shows the work
-- of a handler whose receiver was killed, and that of a route which has outlasted its timeout.
CREATE OR REPLACE FUNCTION acemq._has_had_its_turn(d acemq.dead_letter) RETURNS boolean
    LANGUAGE plpgsql
AS $$
DECLARE
    own_key constant text := acemq._current_key(d);
    verdict text;
BEGIN
    IF d.taken_until > clock_timestamp() THEN
        verdict := 'in_progress';
    ELSIF own_key IS NOT NULL THEN
        PERFORM acemq._dead_letter_hold_key(own_key);
        SELECT v.verdict INTO verdict
        FROM acemq._key_verdicts(ARRAY[own_key], ARRAY[d.type], clock_timestamp()) v;
    END IF;
    PERFORM acemq._refuse_running_row(d.id) WHERE verdict = 'in_progress';
    RETURN verdict IS NOT DISTINCT FROM 'duplicate';
END $$;
COMMENT ON FUNCTION acemq._has_had_its_turn IS
    'internal: whether a row with a lane has taken effect; raises an error if it may be doing so';

-- A copy of a discarded message must not take effect after the messages that were behind it.  So
-- its idempotency key is confirmed, with a mark that tells a copy from another body.
CREATE OR REPLACE FUNCTION acemq._mark_discarded(key text, body bytea) RETURNS void
    LANGUAGE plpgsql STRICT
AS $$
DECLARE
    retention constant interval := acemq._microseconds(acemq._key_retention()) * interval '1 us';
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        INSERT INTO acemq.idempotency AS old (message_id, state, claimed_by, recorded_at, expires_at)
        VALUES ($1 ->> 'key', 'CONFIRMED', $1 ->> 'mark', now(), ($1 ->> 'until')::timestamptz)
        ON CONFLICT (message_id) DO UPDATE
        SET state = excluded.state, claimed_by = excluded.claimed_by,
            recorded_at = excluded.recorded_at, expires_at = excluded.expires_at
        WHERE old.state <> 'CONFIRMED' RETURNING true
        $q$, jsonb_build_object('key', key, 'mark', acemq._discard_mark(body),
                                'until', clock_timestamp() + retention)) AS r (is_marked boolean);
END $$;
COMMENT ON FUNCTION acemq._mark_discarded IS
    'internal: confirms the idempotency key of a discarded message, so that no copy takes effect by itself';

CREATE OR REPLACE FUNCTION acemq._unmark_discarded(key text) RETURNS void
    LANGUAGE plpgsql STRICT
AS $$
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        DELETE FROM acemq.idempotency
        WHERE message_id = $1 #>> '{}' AND starts_with(claimed_by, 'discarded:') RETURNING true
        $q$, to_jsonb(key)) AS r (is_deleted boolean);
END $$;
COMMENT ON FUNCTION acemq._unmark_discarded IS
    'internal: lets another body take effect under the idempotency key of a discarded message';

-- `d` is a locked row, perhaps with a corrected payload.  A dead letter begins anew, and looks to
-- its handler as if it had come through the outbox, like any other retried one.
CREATE OR REPLACE FUNCTION acemq._retry_in_place(d acemq.dead_letter) RETURNS void
    LANGUAGE plpgsql
AS $$
BEGIN
    IF d.kind <> 'held' THEN
        PERFORM acemq._unmark_discarded(acemq._current_key(d)), acemq._note_freed_key(d.consumer_id);
        d.properties := acemq._retry_properties(d);
        d.attempts := 0;
        d.received_at := clock_timestamp();
        d.expires_at := NULL;
        d.exchange := NULL;
        d.routing_key := NULL;
    END IF;
    UPDATE acemq.dead_letter r
    SET kind = 'held', due_at = NULL, attempts = d.attempts, received_at = d.received_at,
        expires_at = d.expires_at, exchange = d.exchange, routing_key = d.routing_key,
        properties = d.properties, body = d.body, payload = d.payload, claim = d.claim,
        claimed_body = d.claimed_body, awaits = NULL, corrected_at = d.corrected_at,
        first_properties = d.first_properties, first_body = d.first_body,
        first_payload = d.first_payload, key = d.key, key_scope = d.key_scope,
        key_selector = d.key_selector, token = DEFAULT
    WHERE r.id = d.id;
END $$;
COMMENT ON FUNCTION acemq._retry_in_place IS
    'internal: lets a row with a lane be handled as soon as it has its turn';
