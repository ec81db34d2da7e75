-- Taking a message back, the fence, and what sql/common/relay_program.sql needs.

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
BEGIN
    -- Whoever has deleted the rows while we waited may have added the message again.
    WHILE is_out IS NULL LOOP
        ids := acemq._rows_of(message_id);
        -- Look without a lock first.  The relay's report passes over a locked row, which is then sent again.
        IF ids IS NOT DISTINCT FROM ids_before
           OR EXISTS (SELECT FROM acemq.outbox WHERE id = ANY (ids) AND (properties IS NULL OR mandatory)
                                                 AND coalesce(published_at, leased_until) IS NOT NULL) THEN
            RETURN false;
        END IF;
        WITH gone AS (DELETE FROM acemq.outbox WHERE id = ANY (ids) AND (properties IS NULL OR mandatory) RETURNING *)
        SELECT bool_or(published_at IS NOT NULL OR leased_until IS NOT NULL) INTO is_out FROM gone;
        ids_before := ids;
    END LOOP;
    -- A claim has come in between.  The rollback also frees the row locks.
    IF is_out THEN
        RAISE object_in_use;
    END IF;
    RETURN true;
EXCEPTION WHEN object_in_use THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq.outbox_cancel(text) IS
    'removes an unsent message from the outbox. Returns false if it is unknown or may already have been sent';

-- ---- the fence ----

CREATE OR REPLACE FUNCTION acemq.relay_pause() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    INSERT INTO acemq.identity SELECT *, true FROM acemq._own_identity();
END $$;
COMMENT ON FUNCTION acemq.relay_pause() IS
    'stops relaying in this database until relay_resume() is called, even across a restart';

CREATE OR REPLACE FUNCTION acemq.relay_resume() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._close_to_public();
    PERFORM acemq._warn_without_definitions() FROM acemq._fence() WHERE fenced;
    -- Our own row is updated in place, so that a call that waits for it still finds it.
    DELETE FROM acemq.identity WHERE (system_identifier, database) NOT IN (SELECT * FROM acemq._own_identity());
    INSERT INTO acemq.identity SELECT *, false FROM acemq._own_identity();
    UPDATE acemq.identity SET paused = false;
    -- Logical replication copies rows, but not the sequence.
    PERFORM setval('acemq.outbox_id_seq', max(id)) FROM acemq.outbox
    HAVING max(id) > coalesce(pg_sequence_last_value('acemq.outbox_id_seq'), 0);
END $$;
COMMENT ON FUNCTION acemq.relay_resume() IS
    'starts relaying in this database again, or allows a fenced copy to use the broker';

CREATE OR REPLACE FUNCTION acemq._identity_insert() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.identity SET paused = paused OR NEW.paused WHERE (system_identifier, database) = (NEW.system_identifier, NEW.database);
    RETURN CASE WHEN NOT FOUND THEN NEW END;
END $$;
COMMENT ON FUNCTION acemq._identity_insert() IS 'internal: takes a row of acemq.identity that is there already for the same one';

CREATE OR REPLACE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    -- A server that preloads the library refuses unknown settings with the prefix acemq.
    IF TG_WHEN = 'BEFORE' THEN
        PERFORM set_config('acemq_plain.truncated_identity', ARRAY(SELECT i FROM acemq.identity i)::text, true);
    ELSE
        INSERT INTO acemq.identity SELECT * FROM unnest(current_setting('acemq_plain.truncated_identity')::acemq.identity[]);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';

-- ---- acemq-relay ----

-- Both concern only the background worker.
CREATE OR REPLACE FUNCTION acemq._declaration_repeated() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$ BEGIN END $$;
COMMENT ON FUNCTION acemq._declaration_repeated IS 'internal: asks the worker to apply all declarations again';

CREATE OR REPLACE FUNCTION acemq._relay_check_allowed() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$ BEGIN END $$;
COMMENT ON FUNCTION acemq._relay_check_allowed IS 'internal: raises an error unless acemq-relay may serve this database';

CREATE OR REPLACE FUNCTION acemq._relay_settings(
    OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval)
 STABLE
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    SELECT s.max_attempts, s.retry_delay, s.retry_delay_max, s.outbox_retention
    INTO max_attempts, retry_delay, retry_delay_max, outbox_retention FROM acemq._settings() s;
END $$;
COMMENT ON FUNCTION acemq._relay_settings IS 'internal: the settings for retries and retention';
