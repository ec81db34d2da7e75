-- The doctor's check that due messages are being sent.  It does not depend on knowing a cause: each install's _stall()
-- sees only the lack of progress, and the check adds what is known.

-- Row locks are not in pg_locks, but their holder also has a lock on the table.  The owner of a plain install cannot see
-- when the transaction of another role began, so `ages` has that by process.
CREATE OR REPLACE FUNCTION acemq._outbox_lockers(ages jsonb) RETURNS text LANGUAGE sql AS $$
    SELECT string_agg(holder, '; ') FROM (
        SELECT DISTINCT format('%s holds locks in acemq.%s', coalesce('process ' || l.pid, 'a prepared transaction'), relname)
        FROM pg_locks l JOIN pg_class c ON c.oid = l.relation LEFT JOIN pg_stat_activity a ON a.pid = l.pid
        WHERE granted AND mode <> 'AccessShareLock' AND relnamespace = 'acemq'::regnamespace
          AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
          AND (relname IN ('outbox', '_claim_lock') AND (mode <> 'ShareUpdateExclusiveLock' OR relkind = 'v')
               OR relkind = 'r' AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'))
          AND (l.pid IS NULL OR coalesce(xact_start, (ages ->> l.pid::text)::timestamptz) < clock_timestamp() - interval '3 s')
        ORDER BY 1 LIMIT 5) AS holders (holder)
$$;
COMMENT ON FUNCTION acemq._outbox_lockers IS 'internal: the transactions that may keep a relay from a message';
