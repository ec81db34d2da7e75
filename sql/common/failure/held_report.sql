-- What operators are told of held keys.  It comes from the rows, so it is also true while no process
-- serves the consumer.  A key that only waits for a retry or a postponement is not reported.

-- As MAX_DEAD_LETTERS in core/receiver/held.c.
CREATE OR REPLACE FUNCTION acemq._most_held_keys() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 10000;
COMMENT ON FUNCTION acemq._most_held_keys IS 'internal: at how many held keys a consumer stops';

-- The conditions on kind and lane are those of the index dead_letter_holder.
CREATE OR REPLACE FUNCTION acemq._holders(consumer uuid, OUT dead_letters bigint, OUT awaiting bigint)
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    SELECT count(*) - count(r.awaits), count(r.awaits) INTO dead_letters, awaiting FROM acemq.dead_letter r
    WHERE r.consumer_id = $1 AND r.kind <> 'held' AND num_nonnulls(r.lane) = 1;
END $$;
COMMENT ON FUNCTION acemq._holders IS
    'internal: how many keys of a consumer are held by dead letters, and by messages that await a release';

CREATE OR REPLACE FUNCTION acemq._too_many_keys_problem(consumer uuid) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'too many ordering keys are held: ' || concat_ws('; ',
        CASE WHEN dead_letters > 0 THEN format(
            '%s, so fix the cause, and then retry or discard the groups in acemq.dead_letter_groups',
            CASE dead_letters WHEN 1 THEN '1 dead letter holds a key'
                              ELSE dead_letters || ' dead letters hold a key each' END) END,
        CASE WHEN awaiting > 0 THEN format(
            '%s for a release, so deploy one that handles these events',
            CASE awaiting WHEN 1 THEN '1 message waits' ELSE awaiting || ' messages wait' END) END)
    FROM acemq._holders(consumer)
$$;
COMMENT ON FUNCTION acemq._too_many_keys_problem IS
    'internal: why a consumer has stopped at too many held keys, and what will help';

-- acemq.consumers, the doctor and the metrics must neither wait for a lock on the table nor keep
-- one.  So this reads in a block that it rolls back, and returns no row while the table is locked.
CREATE OR REPLACE FUNCTION acemq._held_keys()
RETURNS TABLE (consumer_id uuid, keys bigint, problem text)
    LANGUAGE plpgsql ROWS 1 SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms'
    SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN QUERY
    SELECT h.consumer_id, h.keys,
           CASE h.keys WHEN 1 THEN format('dead letter %s holds the key', d.id)
                ELSE format('%s dead letters hold their keys, such as dead letter %s with the key',
                            h.keys, d.id) END
           || format(' "%s": %s', acemq._shortened(d.ordering_key, 255), acemq._shortened(d.error, 500))
    -- These conditions are those of the index dead_letter_holder.
    FROM (SELECT r.consumer_id, count(*) AS keys, min(r.id) AS oldest FROM acemq.dead_letter r
          WHERE r.kind <> 'held' AND num_nonnulls(r.lane) = 1 AND r.awaits IS NULL
          GROUP BY r.consumer_id) h,
         LATERAL (SELECT * FROM acemq.dead_letter r WHERE r.id = h.oldest LIMIT 1) d;
    RAISE transaction_rollback USING MESSAGE = 'the held keys were only read', HINT = 'This error is caught.';
EXCEPTION WHEN transaction_rollback OR lock_not_available THEN
    RETURN;
END $$;
COMMENT ON FUNCTION acemq._held_keys IS
    'internal: for each consumer whose dead letters hold keys, their number and a description';

-- Null if the consumer has no row that keeps the order of a key.
CREATE OR REPLACE FUNCTION acemq._held_rows_note(consumer uuid) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT format('its held messages (%s) stay in this database, for the next consumer of its queue',
                  count(*))
    FROM acemq.dead_letter WHERE consumer_id = $1 AND lane IS NOT NULL HAVING count(*) > 0
$$;
COMMENT ON FUNCTION acemq._held_rows_note IS
    'internal: what becomes of the held messages of a consumer that is removed';
