-- Taking a message back.

-- The first two conditions are those of partial indexes.
CREATE OR REPLACE FUNCTION acemq._rows_of(message_id text) RETURNS bigint[] LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._require('message_id', message_id);
    RETURN coalesce(
        (SELECT array_agg(id) FROM acemq.outbox o WHERE o.message_id = $1 AND caller_id
            OR o.message_id = $1 AND NOT caller_id AND (not_before IS NOT NULL OR retired_at IS NOT NULL)),
        (SELECT array_agg(id) FROM acemq.outbox o
         WHERE o.message_id = $1 AND not_before IS NULL AND retired_at IS NULL AND published_at IS NULL));
END $$;
COMMENT ON FUNCTION acemq._rows_of IS 'internal: the rows of a message';

CREATE OR REPLACE FUNCTION acemq.outbox_cancel(message_id text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    ids bigint[];
    ids_before bigint[];
    is_out boolean;
    held_lane boolean;
BEGIN
    -- Whoever has deleted the rows while we waited may have added the message again.
    WHILE is_out IS NULL LOOP
        ids := acemq._rows_of(message_id COLLATE "default");
        -- Look without a lock first.  The relay's report passes over a locked row, which is then sent again.
        IF ids IS NOT DISTINCT FROM ids_before
           OR EXISTS (SELECT FROM acemq.outbox WHERE id = ANY (ids) AND (properties IS NULL OR mandatory)
                                                 AND coalesce(published_at, leased_until) IS NOT NULL) THEN
            RETURN false;
        END IF;
        WITH gone AS (DELETE FROM acemq.outbox WHERE id = ANY (ids) AND (properties IS NULL OR mandatory) RETURNING *)
        SELECT bool_or(published_at IS NOT NULL OR leased_until IS NOT NULL), bool_or(next_attempt_at IS NOT NULL)
        INTO is_out, held_lane FROM gone;
        ids_before := ids;
    END LOOP;
    -- A claim has come in between.  The rollback also frees the row locks.
    IF is_out THEN
        RAISE object_in_use;
    ELSIF held_lane THEN
        PERFORM acemq._outbox_note(ids, -1, 0, true);
    END IF;
    RETURN true;
EXCEPTION WHEN object_in_use THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq.outbox_cancel(text) IS
    'removes an unsent message from the outbox. Returns false if it is unknown or may already have been sent';
