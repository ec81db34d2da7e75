-- What a consumer does with an idempotency key that it already has.  bgworker/handler/admit.c has the
-- same rules for the extension's handlers.
--
-- A sender may give two events one id, such as that of their order, and the second must not vanish as a
-- duplicate.  So a key that is a message's id is stored with a mark of the message's type.  The mark is
-- in claimed_by, which the AceMQ libraries neither read nor keep once a key is confirmed.
--
-- In these functions `type` is null if the key is not the id, or if the message states no type.

CREATE OR REPLACE FUNCTION acemq._type_mark(type text) RETURNS text LANGUAGE sql STABLE
    RETURN 'type:' || CASE WHEN length(type) <= 59 THEN type
                           ELSE left(encode(sha256(convert_to(type, 'UTF8')), 'hex'), 59) END;
COMMENT ON FUNCTION acemq._type_mark IS 'internal: what a consumer stores in claimed_by of a new key';

CREATE OR REPLACE FUNCTION acemq._id_conflict(mark text, type text) RETURNS text LANGUAGE sql STABLE
    RETURN CASE WHEN starts_with(mark COLLATE "C", 'discarded:') THEN acemq._error_text('discarded')
                WHEN starts_with(mark COLLATE "C", 'type:') AND mark COLLATE "C" <> acemq._type_mark(type)
                THEN 'its id is already used by a message of the type "' || substr(mark, 6)
                     || '", so give each event an id of its own' END;
COMMENT ON FUNCTION acemq._id_conflict IS
    'internal: why a message is no duplicate of the confirmed key with this mark; null if it is one';

-- A copy of a discarded message must not take effect after the messages that were behind it.  So the
-- discard of a row with a lane confirms its key with this mark.  Consumers reject every message with
-- that key.  An equal copy then adds no dead letter, and another body does.
CREATE OR REPLACE FUNCTION acemq._discard_mark(body bytea) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN 'discarded:' || left(encode(sha256(body), 'hex'), 40);
COMMENT ON FUNCTION acemq._discard_mark IS 'internal: what a discard stores in claimed_by';

CREATE OR REPLACE FUNCTION acemq._is_spent(mark text, type text, body bytea) RETURNS boolean
    LANGUAGE sql STABLE
    RETURN acemq._id_conflict(mark, type) IS NULL OR mark COLLATE "C" = acemq._discard_mark(body);
COMMENT ON FUNCTION acemq._is_spent IS
    'internal: whether a message whose key is confirmed with this mark has been handled or discarded';

-- The table may have been transferred together with the outbox.
CREATE OR REPLACE FUNCTION acemq._key_marks(keys text[]) RETURNS jsonb
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN jsonb_object_agg(key, mark) FROM acemq._on_outbox($q$
        SELECT message_id::text, claimed_by::text FROM acemq.idempotency
        WHERE message_id = ANY (($1 #>> '{}')::text[])
        $q$, to_jsonb(keys::text)) AS r (key text, mark text);
END $$;
COMMENT ON FUNCTION acemq._key_marks IS 'internal: the marks of these idempotency keys, by key';

-- A sender repeats a message for as long as another subscriber's queue refuses it, which can outlast the
-- retention.  Only a key in the second half of that costs a write.  Its recorded_at stays, because a
-- stored result and a stream reader's seek go by it.
CREATE OR REPLACE FUNCTION acemq._renew_keys(keys text[], retention interval) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    UPDATE acemq.idempotency SET expires_at = at + retention WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.idempotency
        WHERE message_id = ANY (keys)
          AND (state = 'CONFIRMED' AND expires_at < at + retention / 2) IS TRUE
        FOR NO KEY UPDATE SKIP LOCKED));
END $$;
COMMENT ON FUNCTION acemq._renew_keys IS
    'internal: gives the keys of duplicates their whole retention again, if they have less than half';
