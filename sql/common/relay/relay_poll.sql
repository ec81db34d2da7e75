-- How an idle acemq-relay asks for work.  relay_claim.sql says why these functions fix their plans.

-- Most polls find nothing, and this tells so for a fraction of a claim's cost.  With the bookmark's
-- key `ahead`, a message also counts if it is due within that time.
CREATE OR REPLACE FUNCTION acemq._relay_has_work(bookmark jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_sort = off AS $$
DECLARE
    at constant timestamptz := clock_timestamp() + coalesce((bookmark ->> 'ahead')::interval, '0');
    ids constant int8multirange := acemq._bookmarked_ids(bookmark);
    times constant tstzmultirange := acemq._bookmarked_times(bookmark);
BEGIN
    IF acemq._is_transferred() THEN
        PERFORM acemq._relay_check_allowed();
    END IF;
    RETURN EXISTS (SELECT FROM acemq._due_ids(ids, times, at))
        OR EXISTS (SELECT FROM acemq.declaration
                   WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result));
END $$;
COMMENT ON FUNCTION acemq._relay_has_work IS 'internal: whether a message is due, or a declaration pending';

-- `quiet` is a hash of the snapshot, bookmark and second of the last empty poll.  A poll that
-- brings it back reads no table, unless one of them has changed.  The end of any transaction that
-- has written changes the snapshot, which is taken before the tables are read.
--
-- A request for a hint writes WAL, so it is made for ten seconds more than the relay asks.  Its
-- commit waits for neither the disk nor a standby.
CREATE OR REPLACE FUNCTION acemq._relay_poll(
    bookmark text, hint_ms integer, OUT has_work boolean, INOUT quiet bigint)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    present constant bigint := hashtextextended(concat(pg_current_snapshot(), bookmark),
                                                date_part('epoch', now())::bigint);
BEGIN
    IF quiet IS DISTINCT FROM present THEN
        quiet := CASE WHEN NOT acemq._relay_has_work(coalesce(bookmark::jsonb, '{}') || '{"ahead": "1 s"}')
                      THEN present END;
    END IF;
    has_work := quiet IS NULL AND acemq._relay_has_work(bookmark::jsonb);
    IF hint_ms > 0 AND NOT has_work AND acemq._needs_hint_request(hint_ms) THEN
        SET LOCAL synchronous_commit = off;
        PERFORM acemq._request_hint(hint_ms + 10000);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_poll IS
    'internal: like _relay_has_work(), and requests a notification if there is none';
