-- The doctor's check that due messages are being sent.  It does not depend on knowing a cause: each install's _stall()
-- sees only the lack of progress, and the check adds what is known.

-- Row locks are not in pg_locks, but in the row's xmax.  It keeps the id after the transaction ends.
CREATE OR REPLACE FUNCTION acemq._first_messages_xmax() RETURNS xid[]
LANGUAGE plpgsql SET lock_timeout = '100ms' SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN example::xid[] FROM acemq._find($q$
        SELECT ARRAY(
            (SELECT xmax FROM acemq.outbox
             WHERE (not_before IS NULL OR not_before <= created_at)
               AND retired_at IS NULL AND published_at IS NULL ORDER BY id LIMIT 1)
            UNION ALL
            (SELECT xmax FROM acemq.outbox
             WHERE not_before > created_at AND not_before <= statement_timestamp()
               AND retired_at IS NULL AND published_at IS NULL ORDER BY not_before, id LIMIT 1))::text
        $q$, VARIADIC ARRAY['outbox']);
EXCEPTION WHEN lock_not_available THEN
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._first_messages_xmax IS
    'internal: the xmax of the first due message with a due time, and of the first without';

-- The id of a released savepoint is not in pg_locks.  If it is in progress, it belongs to a
-- transaction with an older id that has a lock on the outbox, which is known if there is only one.
CREATE OR REPLACE FUNCTION acemq._row_locker(row_xmax xid) RETURNS text LANGUAGE sql AS $$
    WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted),
    writers AS (
        SELECT virtualtransaction, bool_or(transactionid = row_xmax) AS has_id FROM locks
        WHERE age(transactionid) >= age(row_xmax) AND virtualtransaction IN (
            SELECT virtualtransaction FROM locks
            WHERE relation = 'acemq.outbox'::regclass AND mode IN ('RowShareLock', 'RowExclusiveLock')
              AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))
        GROUP BY virtualtransaction)
    SELECT virtualtransaction
    FROM writers, pg_snapshot_xmax(pg_current_snapshot()) AS recent,
         CAST((recent::text::bigint + age(recent::xid) - age(row_xmax)) AS text) AS with_epoch
    WHERE has_id OR CASE WHEN age(row_xmax) > 0 AND (SELECT count(*) FROM writers) = 1
                         THEN pg_xact_status(with_epoch::xid8) = 'in progress' END
$$;
COMMENT ON FUNCTION acemq._row_locker IS
    'internal: the virtual id of the transaction that has locked a message; null if none is known';

-- A transaction that only adds messages, or locks a table that sending does not use, is in nobody's way.  The owner of
-- a plain install cannot see when the transaction of another role began, so `ages` has that by process.
CREATE OR REPLACE FUNCTION acemq._outbox_lockers(ages jsonb) RETURNS text LANGUAGE sql AS $$
    WITH held AS MATERIALIZED (
        SELECT l.pid, virtualtransaction, relname, relkind, mode
        FROM pg_locks l JOIN pg_class c ON c.oid = l.relation LEFT JOIN pg_stat_activity a ON a.pid = l.pid
        WHERE granted AND mode <> 'AccessShareLock' AND relnamespace = 'acemq'::regnamespace
          AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
          AND relname !~ '^(idempotency|schema_|dead_letter|saga|deploy)'
          AND (l.pid IS NULL OR coalesce(xact_start, (ages ->> l.pid::text)::timestamptz)
                                < clock_timestamp() - interval '3 s'))
    SELECT string_agg(holder, '; ') FROM (
        SELECT DISTINCT format('%s holds locks in acemq.%s',
                               coalesce('process ' || pid, 'a prepared transaction'), relname)
        FROM held
        WHERE relname = '_claim_lock' AND mode <> 'RowShareLock'
           OR relkind = 'r'
              AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
           OR relname = 'outbox' AND virtualtransaction = ANY (ARRAY(
                  SELECT acemq._row_locker(row_xmax) FROM unnest(acemq._first_messages_xmax()) row_xmax))
        ORDER BY 1 LIMIT 5) AS holders (holder)
$$;
COMMENT ON FUNCTION acemq._outbox_lockers IS 'internal: the transactions that keep a relay from a message';
