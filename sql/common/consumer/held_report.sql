-- What operators are told of held keys.  It comes from the rows, so it is also true while no process
-- serves the consumer.  A key that only waits for a retry or a postponement is not reported.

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
           || format(' "%s": %s', left(d.ordering_key, 255), left(d.error, 500))
    -- These conditions are those of the index dead_letter_holder.
    FROM (SELECT r.consumer_id, count(*) AS keys, min(r.id) AS oldest FROM acemq.dead_letter r
          WHERE r.kind <> 'held' AND num_nonnulls(r.lane) = 1 GROUP BY r.consumer_id) h,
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
