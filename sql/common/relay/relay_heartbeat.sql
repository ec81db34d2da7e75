-- The heartbeat of acemq-relay.  sql/common/fence/gone_back.sql explains the times in `heartbeats`.

CREATE OR REPLACE FUNCTION acemq._renew_leases(relay text, lease interval, ids bigint[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
BEGIN
    LOCK acemq._claim_lock IN ROW SHARE MODE; -- see _relay_has_row_locks()
    -- Another relay may be claiming the rows of an expired lease right now.
    IF EXISTS (SELECT FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until <= at) THEN
        LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE NOWAIT;
    END IF;
    UPDATE acemq.outbox SET leased_until = clock_timestamp() + lease WHERE id = ANY (ARRAY(
        SELECT id FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until < at + lease / 2
        FOR NO KEY UPDATE SKIP LOCKED));
    RETURN count(*) = cardinality(ids) FROM acemq.outbox WHERE id = ANY (ids) AND leased_by = relay AND leased_until >= at + lease / 2;
END $$;
COMMENT ON FUNCTION acemq._renew_leases IS 'internal: true if the relay holds all these rows for at least half a lease from now';

CREATE OR REPLACE FUNCTION acemq._write_heartbeat(
    relay text, status jsonb, counters jsonb, INOUT heartbeats jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    longest_interval constant interval := interval '15 s'; -- between the heartbeats of a healthy relay
    previous constant timestamptz :=
        coalesce((heartbeats ->> 'latest')::timestamptz, acemq._stored_heartbeat(relay));
    gap_at timestamptz := (heartbeats ->> 'gap_at')::timestamptz;
    reached timestamptz := (heartbeats ->> 'reached')::timestamptz;
    latest timestamptz;
BEGIN
    -- The clock was set back.  The relay must learn that before an earlier time is stored, because
    -- the answer to that write could be lost.
    IF reached > clock_timestamp() THEN
        heartbeats := heartbeats || jsonb_build_object('reached', clock_timestamp());
        RETURN;
    END IF;

    PERFORM acemq._relay_record(relay, status, counters);
    latest := acemq._stored_heartbeat(relay);
    IF latest IS NULL THEN
        RETURN;
    ELSIF latest - previous > longest_interval THEN
        gap_at := latest;
    END IF;
    reached := CASE WHEN latest - gap_at BETWEEN '0' AND '1 min' THEN coalesce(reached, previous)
                    ELSE least(latest, clock_timestamp()) END;
    heartbeats := jsonb_build_object('latest', latest, 'gap_at', gap_at, 'reached', reached);
END $$;
COMMENT ON FUNCTION acemq._write_heartbeat IS
    'internal: records the state of a relay, and returns the times that the relay has to remember';

-- A program of any release learns here that it does not fit the schema.  So the arguments and the
-- column `bookmark` must stay as they are.
--
--   bookmark           where claims start.  The program does not read it, but passes it back
--   lasting_bookmark   the part of it that holds after a crash of the server, which can set ids back
--   renewed            the answer of _renew_leases()
--   stall              a problem for the program to log
--   gone_back          the time that the database has lost, if that has fenced it: see gone_back.sql
CREATE OR REPLACE FUNCTION acemq._relay_heartbeat(
    program_version text, relay text, lease interval, holding bigint[], status text[], counters text[],
    OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text,
    OUT lasting_bookmark text, OUT renewed boolean, OUT stall text, OUT gone_back text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off AS $$
DECLARE
    misfit constant record := acemq._program_misfit(program_version);
    mark jsonb := coalesce(bookmark::jsonb, '{}');
    heartbeats jsonb := mark -> 'heartbeats';
BEGIN
    IF misfit.message IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = misfit.message, HINT = misfit.hint;
    END IF;
    PERFORM acemq._relay_check_allowed();
    gone_back := date_trunc('second', acemq._fence_if_gone_back(relay, heartbeats));
    -- No error may keep the status from being recorded.  A lock stops claims too, which report it.
    BEGIN
        BEGIN
            mark := acemq._advance_bookmark(mark);
        EXCEPTION
            WHEN lock_not_available THEN
                RAISE; -- the next steps would wait for it again
            WHEN OTHERS THEN
                stall := 'could not advance the position in the outbox: ' || SQLERRM;
        END;
        IF cardinality(holding) > 0 THEN
            renewed := acemq._renew_leases(relay, lease, holding);
        END IF;
        BEGIN
            IF status IS NOT NULL THEN
                stall := coalesce(acemq._note_progress(mark), stall);
            END IF;
        EXCEPTION WHEN OTHERS THEN
            NULL; -- the leases stay renewed
        END;
    EXCEPTION
        WHEN lock_not_available THEN
            NULL;
        WHEN OTHERS THEN
            stall := 'could not renew the leases: ' || SQLERRM;
    END;
    BEGIN
        IF status IS NOT NULL THEN
            heartbeats := acemq._write_heartbeat(relay, jsonb_object(status), jsonb_object(counters), heartbeats);
        END IF;
    EXCEPTION WHEN lock_not_available THEN
        NULL; -- sending matters more
    END;
    lasting_bookmark := jsonb_build_object('heartbeats', heartbeats);
    bookmark := mark || lasting_bookmark::jsonb;
    SELECT f.*, own.database INTO fenced, paused, database FROM acemq._fence() f, acemq._own_identity() own;
END $$;
COMMENT ON FUNCTION acemq._relay_heartbeat IS 'internal: checks the version of acemq-relay, renews its leases and records its state';
