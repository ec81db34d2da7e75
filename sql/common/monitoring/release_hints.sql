-- What the doctor says about messages that only wait for a release.  See consumer/waiting.sql.

CREATE OR REPLACE FUNCTION acemq._release_hint(consumer text, is_endpoint boolean, awaits jsonb)
    RETURNS text LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN jsonb_exists(awaits, 'event')
                THEN format('Messages wait because consumer "%s" defers "%s".  Deploy the release that '
                            'handles them, whose file has no acemq.consumer_defer() for that event.  ',
                            consumer, awaits ->> 'event')
                ELSE format('Messages wait because consumer "%s" could not read version %s of "%s".  '
                            'Deploy the release whose file registers that version.  ',
                            consumer, awaits ->> 'version', awaits ->> 'subject') END
        || CASE WHEN is_endpoint
                THEN 'When the old instances of the application have gone, run '
                     || acemq._statement('consumer_resume', acemq._literal(consumer))
                ELSE 'They then go on by themselves, so do not discard or skip them.' END
$$;
COMMENT ON FUNCTION acemq._release_hint IS 'internal: what ends the wait for a release; null if none is awaited';

-- `usual` is the advice for the rows that need a person, and is left out if there are none.
CREATE OR REPLACE FUNCTION acemq._with_release_hint(consumer text, usual text) RETURNS text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_bitmapscan = off SET jit = off
AS $$
DECLARE
    facts jsonb;
BEGIN
    SELECT example::jsonb INTO facts FROM acemq._find(format($q$
        SELECT jsonb_build_object(
            'is_endpoint', acemq._is_endpoint(c.handler), 'awaits', waiting.awaits::jsonb,
            'has_others', EXISTS (SELECT FROM acemq.dead_letter d
                                  WHERE d.consumer = c.name AND d.kind IN ('dead_lettered', 'parked')
                                    AND (d.awaits IS NULL OR d.consumer_id <> c.id)))::text
        FROM acemq.consumer c, LATERAL (
            SELECT awaits FROM acemq.dead_letter WHERE consumer_id = c.id AND awaits IS NOT NULL
            ORDER BY awaits LIMIT 1) waiting
        WHERE c.name = %L
        $q$, consumer), VARIADIC ARRAY['dead_letter', 'consumer']);
    IF facts IS NULL THEN
        RETURN usual;
    END IF;
    RETURN acemq._release_hint(consumer, (facts -> 'is_endpoint')::boolean, facts -> 'awaits')
        || CASE WHEN (facts -> 'has_others')::boolean
                THEN '  The rows without awaits_release need a person.  ' || usual ELSE '' END;
END $$;
COMMENT ON FUNCTION acemq._with_release_hint IS
    'internal: the advice for the dead letters of a consumer, of which some may wait for a release';

CREATE OR REPLACE FUNCTION acemq._stop_release_hint(consumer text) RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN halt ->> 'cause' = 'held_keys' THEN acemq._with_release_hint(c.name, NULL)
                ELSE acemq._release_hint(c.name, acemq._is_endpoint(c.handler), halt -> 'awaits') END
    FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS c (id uuid, name text, handler text, stopped jsonb)
    LEFT JOIN jsonb_to_recordset(acemq._rows_now('consumer_position')) AS p (consumer uuid, error text, stop jsonb)
        ON p.consumer = c.id,
    acemq._stop_record(c.stopped, p.error, p.stop) halt
    WHERE c.name = $1
$$;
COMMENT ON FUNCTION acemq._stop_release_hint IS
    'internal: the advice for a consumer whose stop only waits for a release; otherwise null';
