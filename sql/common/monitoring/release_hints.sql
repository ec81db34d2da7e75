-- What the doctor says about messages that only wait for a release.  See failure/waiting.sql.

CREATE OR REPLACE FUNCTION acemq._release_hint(consumer text, is_endpoint boolean, awaits jsonb)
    RETURNS text LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN jsonb_exists(awaits, 'event')
                THEN format('Messages wait because consumer "%s" defers "%s".  Deploy a release that '
                            'handles this event, and does not call acemq.consumer_defer() for it.  ',
                            consumer, awaits ->> 'event')
                ELSE format('Messages wait because consumer "%s" has no schema for version %s of "%s".  '
                            'Deploy a release that registers this version.  ',
                            consumer, awaits ->> 'version', awaits ->> 'subject') END
        || CASE WHEN is_endpoint
                THEN 'When the old instances of the application have gone, run '
                     || acemq._statement('consumer_resume', acemq._literal(consumer))
                ELSE 'They are then delivered automatically, so do not discard or skip them.' END
$$;
COMMENT ON FUNCTION acemq._release_hint IS 'internal: what ends the wait for a release; null if none is awaited';

CREATE OR REPLACE FUNCTION acemq._stop_release_hint(consumer text) RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._release_hint(c.name, acemq._is_endpoint(c.handler), halt -> 'awaits')
    FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS c (id uuid, name text, handler text, stopped jsonb)
    LEFT JOIN jsonb_to_recordset(acemq._rows_now('consumer_position')) AS p (consumer uuid, error text, stop jsonb)
        ON p.consumer = c.id,
    acemq._stop_record(c.stopped, p.error, p.stop) halt
    WHERE c.name = $1
$$;
COMMENT ON FUNCTION acemq._stop_release_hint IS
    'internal: the advice for a consumer whose stop only waits for a release; otherwise null';

-- It counts up to 1000 for each consumer.  Those of a removed consumer are "stranded messages".
CREATE OR REPLACE FUNCTION acemq._check_awaited_releases() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_bitmapscan = off SET jit = off
AS $$
DECLARE
    consumers jsonb;
    worst record;
BEGIN
    SELECT example::jsonb INTO consumers FROM acemq._find($q$
        SELECT jsonb_agg(awaiting)::text FROM (
            SELECT c.name, c.handler, messages, awaits::jsonb, acemq._has_critical_keys(c, true) AS is_critical
            FROM acemq.consumer c, LATERAL (
                SELECT count(*), min(awaits) FROM (
                    SELECT awaits FROM acemq.dead_letter
                    WHERE consumer_id = c.id AND awaits IS NOT NULL LIMIT 1000) page) AS counted (messages, awaits)
            WHERE messages > 0) awaiting
        $q$, VARIADIC ARRAY['dead_letter', 'consumer']);
    IF NOT FOUND THEN
        RETURN;  -- a table is locked
    END IF;
    SELECT *, count(*) OVER () INTO worst
    FROM jsonb_to_recordset(consumers)
         AS (name text, handler text, messages integer, awaits jsonb, is_critical boolean)
    ORDER BY is_critical DESC, messages DESC, name LIMIT 1;
    PERFORM acemq._note_severity('awaited releases', worst.is_critical);
    RETURN QUERY SELECT 'awaited releases', worst.name IS NULL,
        acemq._findings_in('acemq.held_messages', coalesce(worst.count, 0),
                           'with messages that wait for a release',
                           format('consumer "%s" has %s%s', worst.name,
                                  CASE WHEN worst.messages = 1000 THEN 'at least ' END, worst.messages)),
        acemq._release_hint(worst.name, acemq._is_endpoint(worst.handler), worst.awaits);
END $$;
COMMENT ON FUNCTION acemq._check_awaited_releases IS
    'internal: checks that no message waits for a release of its consumer';
