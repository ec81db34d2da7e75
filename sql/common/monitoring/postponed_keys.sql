-- A handler that postpones a message until a later one of its key has come waits for ever.  One that
-- postpones for a rate limit looks the same, except that it accepts some messages meanwhile.

-- The condition on the times is that of the index dead_letter_long_postponed.  The caller reads the
-- table through _find().
CREATE OR REPLACE FUNCTION acemq._long_postponed(consumer uuid, since timestamptz)
    RETURNS TABLE (id bigint, ordering_key text, postponed_at timestamptz) LANGUAGE sql STABLE
AS $$
    SELECT d.id, d.ordering_key, d.postponed_at FROM acemq.dead_letter d, LATERAL (
        SELECT FROM acemq.dead_letter behind
        WHERE behind.consumer_id = d.consumer_id AND (behind.lane, behind.id) > (d.lane, d.id)
          AND behind.lane <= d.lane LIMIT 1) later
    WHERE d.consumer_id = $1 AND d.postponed_since > $2
      AND d.postponed_at - d.postponed_since >= interval '5 minutes' AND (d.kind = 'held') IS TRUE
    ORDER BY d.postponed_since
$$;
COMMENT ON FUNCTION acemq._long_postponed IS
    'internal: the messages with others behind them that were postponed again five minutes after the first '
    'time, which was later than `since`';

-- A restart may have forgotten the last success.  So a key counts only if it has been tried since.
CREATE OR REPLACE FUNCTION acemq._only_postpones(consumer uuid) RETURNS boolean
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET datestyle = ISO
AS $$
    SELECT EXISTS (
        SELECT FROM jsonb_to_recordset(acemq._all_consumer_reports())
                    AS r (id uuid, state text, since timestamptz, accepted_at timestamptz),
                    acemq._find(format($q$
                        SELECT '' FROM acemq._long_postponed(%L, %L) WHERE postponed_at >= %L LIMIT 10
                        $q$, r.id, coalesce(accepted_at, '-infinity'), since), VARIADIC ARRAY['dead_letter'])
        WHERE r.id = $1 AND state = 'consuming' AND count = 10)
$$;
COMMENT ON FUNCTION acemq._only_postpones IS
    'internal: whether a running consumer has accepted no message since it began to postpone ten keys';

-- It counts up to 1000 for each consumer, and returns no row while a table is locked.
CREATE OR REPLACE FUNCTION acemq._postponed_keys()
    RETURNS TABLE (consumer_id uuid, consumer text, keys integer, first_id bigint, first_key text,
                   is_critical boolean)
    LANGUAGE sql ROWS 1 SET search_path = pg_catalog, pg_temp SET enable_bitmapscan = off SET jit = off
AS $$
    SELECT counted.*, CASE WHEN keys >= 10 THEN acemq._only_postpones(id) ELSE false END
    FROM acemq._find($q$
             SELECT jsonb_agg(counted)::text FROM (
                 SELECT c.id, c.name, page.* FROM acemq.consumer c, LATERAL (
                     SELECT count(*) AS keys, (array_agg(id))[1] AS first_id,
                            (array_agg(acemq._shortened(ordering_key, 255)))[1] AS first_key
                     FROM (SELECT * FROM acemq._long_postponed(c.id, '-infinity') LIMIT 1000) postponed) page
                 WHERE keys > 0) counted
             $q$, VARIADIC ARRAY['dead_letter', 'consumer']),
         jsonb_to_recordset(example::jsonb)
             AS counted (id uuid, name text, keys integer, first_id bigint, first_key text)
$$;
COMMENT ON FUNCTION acemq._postponed_keys IS
    'internal: the consumers that keep postponing keys, and whether that needs somebody now';

CREATE OR REPLACE FUNCTION acemq._check_postponed_keys() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    worst record;
BEGIN
    IF NOT EXISTS (SELECT FROM acemq._find($q$ SELECT '' $q$, VARIADIC ARRAY['dead_letter', 'consumer'])) THEN
        RETURN;  -- a table is locked
    END IF;
    SELECT *, sum(keys) OVER () AS total INTO worst FROM acemq._postponed_keys()
    ORDER BY is_critical DESC, keys DESC, consumer LIMIT 1;
    PERFORM acemq._note_severity('postponed keys', worst.is_critical);
    RETURN QUERY SELECT 'postponed keys', worst.consumer IS NULL,
        acemq._findings_in('acemq.held_messages', coalesce(worst.total, 0), 'postponed for over five minutes',
            format('consumer "%s" keeps postponing message %s with the key "%s"%s',
                   worst.consumer, worst.first_id, worst.first_key,
                   CASE WHEN worst.is_critical THEN ', and has accepted no message meanwhile' END)),
        'The later messages of that key wait behind it.  If the handler waits for one of them, let it '
        'accept the message and finish the work later, or set "ordered_by": "none".  To delete the '
        'message, call acemq.dead_letter_discard(id).  The option give_up_after limits such waits.';
END $$;
COMMENT ON FUNCTION acemq._check_postponed_keys IS
    'internal: checks that no message is postponed again and again while others wait behind it';
