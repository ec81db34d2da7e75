-- The doctor's checks for messages that wait in the database, and may not go on without a person.

-- consumer_resume() would also end a pause, which may have another reason.
CREATE OR REPLACE FUNCTION acemq._held_keys_hint(consumer text, is_endpoint boolean, is_paused boolean)
    RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT concat(
        'The later messages of those keys wait in acemq.held_messages, and all other keys go on.  '
        'See the errors in acemq.dead_letters.  If a message itself is at fault, correct it with '
        'acemq.dead_letter_retry(id, payload), or remove it with acemq.dead_letter_discard(id).  ',
        CASE WHEN is_endpoint
             THEN 'If the route has answered with a 2xx other than 204, its work may be done, so '
                  'that message needs one of these two calls.  ' END,
        'For the others, deal with the cause and run ',
        CASE WHEN is_paused
             THEN format('SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letters '
                         'WHERE consumer = %s AND held IS NOT NULL;', acemq._literal(consumer))
             ELSE acemq._statement('consumer_resume', acemq._literal(consumer)) END)
$$;
COMMENT ON FUNCTION acemq._held_keys_hint IS 'internal: the advice for a consumer with held keys';

-- The rows of a removed consumer go to the next one of their queue.  A stream reader takes none.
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
                ORDER BY consumer_id LIMIT 1) later)
        SELECT format('consumer "%s" has left messages of queue "%s"', o.consumer, o.queue)
        FROM owners o LEFT JOIN acemq.consumer own ON own.id = o.consumer_id
        WHERE own.stream_offset IS NOT NULL
           OR own.id IS NULL AND NOT EXISTS (
                  SELECT FROM acemq.consumer c WHERE o.queue = ANY (c.moving_from || c.queue))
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
    FROM acemq._held_keys() JOIN jsonb_to_recordset(acemq._rows_now('consumer'))
         AS c (id uuid, name text, handler text, paused boolean) ON id = consumer_id
    ORDER BY keys DESC, name LIMIT 1;
    RETURN QUERY SELECT 'held keys', worst.name IS NULL,
        acemq._findings_in('acemq.consumers', coalesce(worst.count, 0), 'with a held key',
                           format('consumer "%s": %s', worst.name, worst.problem)),
        CASE WHEN worst.name IS NOT NULL
             THEN acemq._with_release_hint(worst.name, acemq._held_keys_hint(
                      worst.name, acemq._is_endpoint(worst.handler), worst.paused)) END;

    RETURN QUERY SELECT 'stranded messages', stranded.count = 0,
        acemq._findings_in('acemq.held_messages', stranded.count, 'with held messages and no consumer',
                           stranded.example),
        CASE WHEN stranded.count > 0 THEN
            'Define a consumer of that queue, which handles them first and in their order.  To give them up '
            'instead, call acemq.dead_letter_discard() for its rows in acemq.held_messages, and then '
            'for those in acemq.dead_letters.' END;
END $$;
COMMENT ON FUNCTION acemq._check_held_keys IS
    'internal: checks that no dead letter holds a key, and that all held messages have a consumer';

-- A handler that postpones a message until a later one of its key has come waits for ever.
-- The condition on the times is that of the index dead_letter_long_postponed.
CREATE OR REPLACE FUNCTION acemq._check_postponed_keys() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN QUERY SELECT 'postponed keys', count = 0,
        acemq._findings_in('acemq.held_messages', count, 'postponed for over a day', example),
        CASE WHEN count > 0 THEN
            'The later messages of that key wait behind it.  If the handler waits for one of them, let it '
            'accept the message and finish the work later, or set "ordered_by": "none".  To give the '
            'message up, call acemq.dead_letter_discard(id).  The option give_up_after limits such waits.'
        END
    FROM acemq._find($q$
        SELECT first_value(format('consumer "%s" keeps postponing message %s with the key "%s"',
                                  consumer, id, left(ordering_key, 255)))
                   OVER (ORDER BY postponed_since)
        FROM acemq.dead_letter d, LATERAL (
            SELECT FROM acemq.dead_letter behind
            WHERE behind.consumer_id = d.consumer_id AND (behind.lane, behind.id) > (d.lane, d.id)
              AND behind.lane <= d.lane LIMIT 1) later
        WHERE postponed_at - postponed_since > interval '1 day' AND (kind = 'held') IS TRUE
        $q$, VARIADIC ARRAY['dead_letter']);
END $$;
COMMENT ON FUNCTION acemq._check_postponed_keys IS
    'internal: checks that no message has been postponed for over a day while others wait behind it';
