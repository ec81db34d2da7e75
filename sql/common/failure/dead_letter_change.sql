-- Changing a dead letter or a held message only if it is still what a person has seen.
--
-- A row that holds a key keeps its id when it is repaired or fails again.  So each statement that
-- records a failure or a repair gives the row a new token.  A condition on the token in the caller's
-- query would not do: that reads its snapshot before the call waits for the row.

-- A whole group may be changed with this, so it reads no more of a row than it needs.  The change that
-- follows checks the privileges.  It finds the row locked, and so cannot wait for a handler that has it.
CREATE OR REPLACE FUNCTION acemq._lock_if_unchanged(id bigint, token text, must_be_idle boolean)
    RETURNS boolean LANGUAGE plpgsql
AS $$
DECLARE
    seen record;
BEGIN
    -- The token is as in dead_letter_views.sql.
    SELECT d.consumer_id, d.lane, d.taken_until INTO seen FROM acemq.dead_letter d
    WHERE d.id = $1 AND coalesce(d.token::text, 'none') = $2;
    IF NOT FOUND THEN
        PERFORM acemq._require('id', id), acemq._require('token', token);
        RETURN false;
    ELSIF must_be_idle AND seen.taken_until IS NOT NULL THEN
        PERFORM acemq._await_taken_row(id);
    END IF;
    -- The consumer is locked before its row, as in _dead_letter_lock().
    IF seen.lane IS NOT NULL THEN
        PERFORM acemq._announce_held_change(seen.consumer_id);
    END IF;
    SELECT d.consumer_id, d.lane, d.taken_until INTO seen FROM acemq.dead_letter d
    WHERE d.id = $1 AND coalesce(d.token::text, 'none') = $2 FOR UPDATE;
    IF must_be_idle AND seen.taken_until > clock_timestamp() THEN
        PERFORM acemq._refuse_running_row(id);
    END IF;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq._lock_if_unchanged IS 'internal: locks a row, and tells whether it has this token';

CREATE OR REPLACE FUNCTION acemq._dead_letter_change(
    caller acemq._caller, id bigint, token text, action text)
    RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require_one_of('action', action COLLATE "default", '{retry, discard, restore}');
    IF NOT acemq._lock_if_unchanged(id, token COLLATE "default", action COLLATE "C" <> 'retry') THEN
        RETURN false;
    END IF;
    RETURN CASE action COLLATE "C"
               WHEN 'retry' THEN acemq._retry_row(caller, id, NULL, NULL)
               WHEN 'discard' THEN acemq._dead_letter_discard(caller, id)
               WHEN 'restore' THEN acemq._dead_letter_restore(caller, id)
           END;
END $$;
COMMENT ON FUNCTION acemq._dead_letter_change IS 'internal: dead_letter_change() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_change(id bigint, token text, action text) RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_change(current_user::acemq._caller, id, token, action);
COMMENT ON FUNCTION acemq.dead_letter_change IS
    'retries, discards or restores a row of acemq.dead_letters or acemq.held_messages, if it still has this token. Returns false if it has changed or is gone';

CREATE OR REPLACE FUNCTION acemq._dead_letter_correct(
    caller acemq._caller, id bigint, payload text, token text)
    RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    body constant bytea := acemq._json_body(payload COLLATE "default");
BEGIN
    IF token IS NOT NULL THEN
        IF NOT acemq._lock_if_unchanged(id, token COLLATE "default", true) THEN
            RETURN false;
        END IF;
    END IF;
    RETURN acemq._retry_row(caller, id, NULL, body);
END $$;
COMMENT ON FUNCTION acemq._dead_letter_correct IS 'internal: dead_letter_correct() on behalf of the caller';

CREATE OR REPLACE FUNCTION acemq.dead_letter_correct(id bigint, payload text, token text = NULL)
    RETURNS boolean
    LANGUAGE sql RETURN acemq._dead_letter_correct(current_user::acemq._caller, id, payload, token);
COMMENT ON FUNCTION acemq.dead_letter_correct IS
    'retries a row of acemq.dead_letters or acemq.held_messages with exactly this JSON text as its body. Returns false if there is no such row, or it no longer has the token';
