-- The doctor's checks for messages that wait in the database, and may not go on without a person.

-- A held key needs somebody now if a message waits behind it, or if the consumer is halfway to its stop.
-- That is blamed on the kind that holds the most keys.  The caller reads the tables through _find().
CREATE OR REPLACE FUNCTION acemq._has_critical_keys(c acemq.consumer, is_awaiting boolean) RETURNS boolean
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
    SET enable_bitmapscan = off SET jit = off
AS $$
DECLARE
    holders constant record := acemq._holders(c.id);
    keys constant bigint := holders.dead_letters + holders.awaiting;
    own_keys constant bigint := CASE WHEN is_awaiting THEN holders.awaiting ELSE holders.dead_letters END;
BEGIN
    IF own_keys = 0 THEN
        RETURN false;
    ELSIF c.on_error IN ('hold', 'stop') AND 2 * keys >= acemq._most_held_keys() AND 2 * own_keys >= keys THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM acemq.dead_letter d, LATERAL (
            SELECT FROM acemq.dead_letter behind
            WHERE behind.consumer_id = d.consumer_id AND (behind.lane, behind.id) > (d.lane, d.id)
              AND behind.lane <= d.lane LIMIT 1) later
        WHERE d.consumer_id = c.id AND d.kind <> 'held' AND num_nonnulls(d.lane) = 1
          AND (d.awaits IS NOT NULL) = is_awaiting);
END $$;
COMMENT ON FUNCTION acemq._has_critical_keys IS
    'internal: whether the keys that dead letters hold, or messages that await a release, need somebody now';

CREATE OR REPLACE FUNCTION acemq._held_keys_hint(is_endpoint boolean)
    RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat(
        'Later messages with those keys wait in acemq.held_messages.  Other keys are not affected.  '
        'See the errors in acemq.dead_letters.  If a message itself is at fault, correct it with '
        'acemq.dead_letter_correct(id, text), or remove it with acemq.dead_letter_discard(id).  ',
        CASE WHEN is_endpoint
             THEN 'If the route has answered with a 2xx other than 204, its work may be done.  ' END,
        acemq._group_retry_hint())
$$;
COMMENT ON FUNCTION acemq._held_keys_hint IS 'internal: the advice for a consumer with held keys';

-- The rows of a removed consumer go to the next one of their queue.  A stream reader takes none.  One
-- that awaits a release without a lane needs a consumer of the same name too: see _adopt_waiting().
-- This skips through the index from one consumer to the next, and returns no row while a table is locked.
CREATE OR REPLACE FUNCTION acemq._stranded_messages() RETURNS TABLE (count bigint, example text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_bitmapscan = off SET jit = off
AS $$
    SELECT * FROM acemq._find($q$
        WITH RECURSIVE owners AS (
            (SELECT consumer_id, consumer, queue FROM acemq.dead_letter WHERE lane IS NOT NULL
             ORDER BY consumer_id LIMIT 1)
            UNION ALL
            SELECT later.* FROM owners o, LATERAL (
                SELECT consumer_id, consumer, queue FROM acemq.dead_letter
                WHERE lane IS NOT NULL AND consumer_id > o.consumer_id
                ORDER BY consumer_id LIMIT 1) later
        ), awaiting AS (
            (SELECT consumer_id, consumer, queue FROM acemq.dead_letter WHERE awaits IS NOT NULL
             ORDER BY consumer_id, awaits LIMIT 1)
            UNION ALL
            SELECT later.* FROM awaiting o, LATERAL (
                SELECT consumer_id, consumer, queue FROM acemq.dead_letter
                WHERE awaits IS NOT NULL AND consumer_id > o.consumer_id
                ORDER BY consumer_id, awaits LIMIT 1) later)
        SELECT DISTINCT ON (o.consumer_id) format('consumer "%s" has left messages of queue "%s"', o.consumer, o.queue)
        FROM (SELECT *, true FROM owners UNION ALL SELECT *, false FROM awaiting)
             AS o (consumer_id, consumer, queue, has_lane)
        LEFT JOIN acemq.consumer own ON own.id = o.consumer_id
        WHERE own.stream_offset IS NOT NULL
           OR own.id IS NULL AND NOT (has_lane AND EXISTS (
                  SELECT FROM acemq.consumer c WHERE o.queue = ANY (c.moving_from || c.queue)))
        $q$, VARIADIC ARRAY['dead_letter', 'consumer'])
$$;
COMMENT ON FUNCTION acemq._stranded_messages IS
    'internal: counts the former consumers whose held messages no consumer will take';

CREATE OR REPLACE FUNCTION acemq._check_held_keys() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    worst record;
    stranded record;
BEGIN
    SELECT * INTO stranded FROM acemq._stranded_messages();
    IF NOT FOUND THEN
        RETURN;  -- a table is locked
    END IF;
    SELECT *, count(*) OVER () INTO worst
    FROM acemq._held_keys() JOIN jsonb_to_recordset((SELECT example::jsonb FROM acemq._find($q$
             SELECT jsonb_agg(holding)::text FROM (
                 SELECT id, name, handler, acemq._has_critical_keys(c, false) AS is_critical
                 FROM acemq.consumer c) holding
             $q$, VARIADIC ARRAY['dead_letter', 'consumer'])))
         AS c (id uuid, name text, handler text, is_critical boolean) ON id = consumer_id
    ORDER BY is_critical DESC, keys DESC, name LIMIT 1;
    PERFORM acemq._note_severity('held keys', worst.is_critical);
    RETURN QUERY SELECT 'held keys', worst.name IS NULL,
        acemq._findings_in('acemq.consumers', coalesce(worst.count, 0), 'with a held key',
                           format('consumer "%s": %s', worst.name, worst.problem)),
        acemq._held_keys_hint(acemq._is_endpoint(worst.handler));

    RETURN QUERY SELECT 'stranded messages', stranded.count = 0,
        acemq._findings_in('acemq.held_messages', stranded.count, 'with held messages and no consumer',
                           stranded.example),
        CASE WHEN stranded.count > 0 THEN
            'Define that consumer again, and it handles them first and in their order.  To delete them '
            'instead, call acemq.dead_letter_discard() for its rows in acemq.held_messages, and then '
            'for those in acemq.dead_letters.' END;
END $$;
COMMENT ON FUNCTION acemq._check_held_keys IS
    'internal: checks that no dead letter holds a key, and that all held messages have a consumer';
