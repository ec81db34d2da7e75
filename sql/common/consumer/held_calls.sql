-- What a retry, a discard and consumer_resume() do to the rows that keep the order of a key.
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

-- The row of a message is deleted a moment after its handler has committed.  This waits for a
-- handler that is running, and keeps the next one waiting until the caller has committed.
CREATE OR REPLACE FUNCTION acemq._has_had_its_turn(d acemq.dead_letter) RETURNS boolean
    LANGUAGE plpgsql
AS $$
BEGIN
    IF d.key IS NULL THEN
        RETURN false;
    ELSIF NOT acemq._dead_letter_hold_key(d.key) THEN
        RETURN false;
    END IF;
    RETURN acemq._id_conflict(acemq._key_marks(ARRAY[d.key]) ->> d.key, d.type) IS NULL;
END $$;
COMMENT ON FUNCTION acemq._has_had_its_turn IS
    'internal: whether a held message has taken effect, as far as its idempotency key tells';

-- A copy of a discarded message must not take effect after the messages that were behind it.  So
-- its idempotency key is confirmed, with a mark that tells a copy from another body.
CREATE OR REPLACE FUNCTION acemq._mark_discarded(key text, body bytea) RETURNS void
    LANGUAGE plpgsql STRICT
AS $$
DECLARE
    retention constant interval :=
        (acemq._consume_settings() -> 'retention')::bigint * interval '1 us';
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
    'internal: confirms the idempotency key of a discarded message, so that its copies are dropped';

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
        PERFORM acemq._unmark_discarded(d.key);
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
        claimed_body = d.claimed_body
    WHERE r.id = d.id;
END $$;
COMMENT ON FUNCTION acemq._retry_in_place IS
    'internal: lets a row with a lane be handled as soon as it has its turn';

-- Only a person can tell whether a route that has answered with the wrong status has done its work.
CREATE OR REPLACE FUNCTION acemq._may_be_done(error text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT starts_with(error, acemq._error_text('unusable') || ': ' || acemq._error_text('not_204')) IS TRUE
$$;
COMMENT ON FUNCTION acemq._may_be_done IS
    'internal: whether a dead letter with this error may have taken effect at its endpoint';

-- The caller has locked the consumer, and gives its row a new version.
CREATE OR REPLACE FUNCTION acemq._resume_held_keys(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    d acemq.dead_letter;
BEGIN
    -- The conditions on kind and lane are those of the index dead_letter_holder.
    FOR d IN SELECT * FROM acemq.dead_letter
             WHERE consumer_id = c.id AND kind <> 'held' AND num_nonnulls(lane) = 1
               AND NOT acemq._may_be_done(error)
             ORDER BY id FOR UPDATE
    LOOP
        PERFORM acemq._retry_in_place(d);
    END LOOP;

    -- After a stop each message gets all its attempts again, like one that has waited in the queue.
    IF c.stopped IS NOT NULL THEN
        UPDATE acemq.dead_letter SET attempts = 0, due_at = NULL
        WHERE consumer_id = c.id AND lane IS NOT NULL AND (kind = 'held' AND attempts > 0) IS TRUE;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._resume_held_keys IS
    'internal: retries the dead letters that hold the keys of a consumer';
