-- The housekeeping that acemq-relay does every ten seconds.

-- Like _purge_expired(), for the two tables that the built-in relay purges in C.
CREATE OR REPLACE FUNCTION acemq._purge_keys_and_messages(
    batch integer, INOUT places jsonb, OUT more boolean)
LANGUAGE plpgsql SET lock_timeout = '5ms' SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_variable
DECLARE
    kind text;
    start timestamptz;
    cutoff timestamptz := now();
    pages bigint;
    deleted bigint;
    last timestamptz;
    reached jsonb;
    upto timestamptz;
BEGIN
    PERFORM acemq._begin_purge();
    more := false;
    FOREACH kind IN ARRAY ARRAY['idempotency', 'outbox'] LOOP
        CONTINUE WHEN (places -> kind ->> 'resume_at')::timestamptz > now();
        BEGIN
            start := coalesce(places -> kind ->> 'from', '-infinity')::timestamptz;
            upto := (SELECT acemq._spare_keys(start, cutoff, batch) FROM acemq.idempotency
                     WHERE kind = 'idempotency' AND expires_at BETWEEN start AND cutoff
                     ORDER BY expires_at LIMIT 1);
            pages := acemq._pages_read(kind);
            IF kind = 'idempotency' THEN
                WITH gone AS (
                    DELETE FROM acemq.idempotency WHERE ctid = ANY (ARRAY(
                        SELECT ctid FROM acemq.idempotency WHERE expires_at BETWEEN start AND coalesce(upto, cutoff)
                        ORDER BY expires_at LIMIT batch FOR UPDATE SKIP LOCKED))
                    RETURNING expires_at)
                SELECT count(*), max(expires_at) INTO deleted, last FROM gone;
                IF deleted < batch AND upto < cutoff THEN  -- the batch was full, with keys that are spared
                    deleted := batch;
                    last := upto + interval '1 us';
                END IF;
            ELSE
                SELECT now() - outbox_retention INTO cutoff FROM acemq._relay_settings();
                WITH gone AS (
                    DELETE FROM acemq.outbox WHERE ctid = ANY (ARRAY(
                        SELECT ctid FROM acemq.outbox
                        WHERE published_at >= start AND published_at < cutoff
                        ORDER BY published_at LIMIT batch FOR UPDATE SKIP LOCKED))
                    RETURNING published_at)
                SELECT count(*), max(published_at) INTO deleted, last FROM gone;
            END IF;
            more := more OR deleted = batch;
            reached := jsonb_build_object('from', last)
                || CASE WHEN deleted < batch THEN acemq._purge_pause('0') ELSE '{}' END;
            places := coalesce(places, '{}') || jsonb_build_object(kind, acemq._purge_advance(
                places -> kind, reached, cutoff, acemq._pages_read(kind) - pages) - 'resume_at');
        EXCEPTION
            WHEN lock_not_available THEN
                NULL;
            WHEN OTHERS THEN
                RAISE WARNING 'acemq: could not delete the rows that acemq.%_retention has expired: %',
                    kind, SQLERRM USING HINT = 'Look for a foreign key, trigger or policy on the table.  '
                                               'The purge is tried again in a minute.';
                places := coalesce(places, '{}') || jsonb_build_object(
                    kind, acemq._purge_pause('1 min') || jsonb_build_object('error', SQLERRM));
        END;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._purge_keys_and_messages IS
    'internal: deletes a batch of expired idempotency keys, and one of sent messages';

CREATE OR REPLACE FUNCTION acemq._relay_purge() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms'
SET jit = off
SET enable_seqscan = off SET enable_sort = off AS $$
DECLARE
    batch constant integer := 1000;
    -- The session keeps the position.  Behind a pooler each server session has its own, and any of
    -- them is valid.
    places constant jsonb := nullif(current_setting('acemq_relay.purge', true), '')::jsonb;
    own record;
    expired record;
BEGIN
    PERFORM acemq._relay_check_allowed();
    PERFORM acemq._state_watch();
    own := acemq._purge_keys_and_messages(batch, places);
    -- A stuck copy has its back-off in not_before, which is too far ahead if the clock was set back.
    UPDATE acemq.outbox SET not_before = now(), next_attempt_at = NULL WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.outbox
        WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
          AND retired_at IS NULL AND published_at IS NULL
          AND (attempts >= (SELECT max_attempts FROM acemq._relay_settings())
               AND not_before > (SELECT acemq._latest_back_off(now()))) IS TRUE
        ORDER BY created_at LIMIT batch FOR UPDATE SKIP LOCKED));
    -- Nothing tells a relay that the binding for which an unbind waits was undeclared.
    IF EXISTS (SELECT FROM acemq.declaration_result WHERE error IS NOT NULL) THEN
        PERFORM acemq._update_held_unbinds() WHERE acemq._begin_claim();
    END IF;
    expired := acemq._purge_expired(own.places);
    PERFORM set_config('acemq_relay.purge', expired.places::text, false) WHERE expired.places IS NOT NULL;
    RETURN own.more OR expired.more;
END $$;
COMMENT ON FUNCTION acemq._relay_purge IS 'internal: removes a batch of each kind of row that has expired; true if there may be more';
