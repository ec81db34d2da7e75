-- Releasing or discarding one unsent row, only if it is still what a person has seen.
--
-- The token is derived from the row, as in views.sql.  It leaves out the attempts, because the relay
-- repeats a failing message by itself, and would often do so between the look and the call.

-- Null if there is no such row.  A relay cannot record the outcome of a row that is locked, so each
-- look that finds the row in flight is rolled back.
CREATE OR REPLACE FUNCTION acemq._outbox_lock_unsent(
    row_id bigint, OUT token text, OUT has_failed boolean)
    LANGUAGE plpgsql
AS $$
DECLARE
    is_leased boolean;
    locked record;
BEGIN
    FOR look IN 1 .. 100 LOOP
        BEGIN
            SELECT r.is_leased INTO is_leased FROM acemq._on_outbox($q$
                SELECT leased_until > clock_timestamp() FROM acemq.outbox
                WHERE id = ($1 #>> '{}')::bigint AND num_nonnulls(published_at) = 0
                $q$, to_jsonb(row_id)) AS r (is_leased boolean);
            IF NOT FOUND THEN
                RETURN;
            ELSIF is_leased IS NOT TRUE THEN
                SELECT * INTO locked FROM acemq._on_outbox($q$
                    SELECT last_error::text, retired_at::timestamptz FROM acemq.outbox
                    WHERE id = ($1 #>> '{}')::bigint AND num_nonnulls(published_at) = 0
                      AND (leased_until > clock_timestamp()) IS NOT TRUE FOR UPDATE
                    $q$, to_jsonb(row_id)) AS r (last_error text, retired_at timestamptz);
                IF FOUND AND acemq._outbox_not_fetched(ARRAY[row_id]) <> '{}' THEN
                    token := to_hex(hash_array_extended(ARRAY[
                        row_id::text, locked.last_error, extract(epoch FROM locked.retired_at)::text], 0));
                    has_failed := num_nonnulls(locked.last_error, locked.retired_at) > 0;
                    RETURN;
                END IF;
            END IF;
            RAISE object_in_use USING MESSAGE = 'the row is in flight', HINT = 'This error is caught.';
        EXCEPTION WHEN object_in_use THEN
            PERFORM pg_sleep(0.02);
        END;
    END LOOP;
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('the message of row %s is being sent', row_id),
        HINT = 'Try again when the broker has answered.';
END $$;
COMMENT ON FUNCTION acemq._outbox_lock_unsent IS
    'internal: locks an unsent row when no relay has it, and returns its token; waits up to two seconds';

CREATE OR REPLACE FUNCTION acemq.outbox_change(id bigint, token text, action text, reason text = NULL)
    RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    this_row constant text := $q$ id = ($1 #>> '{}')::bigint $q$;
    locked record;
BEGIN
    PERFORM acemq._require('id', id), acemq._require('token', token),
            acemq._require_one_of('action', action COLLATE "default", '{release, discard}');
    IF action COLLATE "C" = 'discard' THEN
        PERFORM acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    END IF;

    locked := acemq._outbox_lock_unsent(id);
    IF locked.token IS DISTINCT FROM token COLLATE "C" THEN
        RETURN false;
    ELSIF action COLLATE "C" = 'discard' THEN
        RETURN acemq._discard_unsent(this_row, to_jsonb(id), reason COLLATE "default");
    END IF;
    -- A failed row whose back-off is over needs no release.
    PERFORM acemq._release(this_row, id::text);
    RETURN locked.has_failed;
END $$;
COMMENT ON FUNCTION acemq.outbox_change IS
    'releases or discards a row of acemq.outbox_pending or acemq.outbox_retired, if it still has this token. Returns false if it has changed or is gone';
