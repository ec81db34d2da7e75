-- Take the locks first, and all of them or none: those of the views, and of the tables that the missing migrations alter.
--
-- Transactions that overlap never leave a relation free, so an attempt must wait until the running ones have ended.  New
-- ones wait meanwhile.  Each attempt therefore waits longer than the last, and is followed by a pause of its own length.
-- The caller's lock_timeout limits the whole wait.
DECLARE
    altered constant name[] := ARRAY(
        SELECT unnest(tables::name[]) FROM (VALUES
            ('{0, 4, 0}', '{consumer, identity, relays, saga_run}'),
            ('{0, 5, 0}', '{consumer, declaration, saga_run}'),
            ('{0, 6, 0}', '{_consumer_call, dead_letter, deploy, deploy_item, saga_run, settings}'),
            ('{0, 7, 0}', '{deploy_claim}'),
            ('{0, 8, 0}', '{}')
        ) AS migrations (release, tables) WHERE release::integer[] > installed_release);
    relations oid[] := ARRAY(
        SELECT oid FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND (relkind = 'v' OR relname = ANY (altered))
        ORDER BY relkind DESC, relname);
    caller_timeout constant text := current_setting('lock_timeout');
    deadline constant timestamptz := clock_timestamp() + nullif(caller_timeout::interval, '0');
    -- A session looks for a deadlock once, after deadlock_timeout, and fails if it finds one.  This script finds those
    -- that arise before its own check.  It must give up before a session that began to wait after that check has its turn.
    safe_wait constant interval := 1.75 * current_setting('deadlock_timeout')::interval;
    patience interval := '250 ms';
    began_at timestamptz;
    wanted oid;
BEGIN
    LOOP
        began_at := clock_timestamp();
        BEGIN
            FOREACH wanted IN ARRAY relations LOOP
                -- A holder that already waits for this script could find the deadlock first.  One that begins to wait
                -- between this test and the request for the lock still can, and no pause would keep the script's place.
                IF wanted <> relations[1] AND pg_backend_pid() IN (
                    WITH RECURSIVE awaited (pid) AS (
                        SELECT unnest(pg_blocking_pids(l.pid)) FROM pg_locks l JOIN pg_database d ON d.oid = l.database
                        WHERE l.relation = wanted AND d.datname = current_database() AND l.granted
                        UNION SELECT unnest(pg_blocking_pids(a.pid)) FROM awaited a)
                    TABLE awaited) THEN
                    RAISE lock_not_available USING MESSAGE = format('could not obtain lock on relation "%s"', wanted::regclass),
                        HINT = 'Run the upgrade again, with a longer lock_timeout.';
                END IF;
                PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM least(
                    patience, deadline - clock_timestamp(), CASE WHEN wanted <> relations[1] THEN safe_wait END)))::integer::text, true);
                -- LOCK on a view would also lock its tables, and so stop the application.
                EXECUTE (SELECT CASE relkind WHEN 'v' THEN format('ALTER VIEW %s OWNER TO %s', oid::regclass, relowner::regrole)
                                             ELSE format('LOCK %s', oid::regclass) END
                         FROM pg_class WHERE oid = wanted);
            END LOOP;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF clock_timestamp() > deadline THEN
                RAISE;
            END IF;
        END;
        -- The first relation is awaited with no other lock held, so that wait cannot deadlock.
        relations := wanted || array_remove(relations, wanted);
        patience := least(4 * patience, '16 s');
        PERFORM pg_sleep_for(least(clock_timestamp() - began_at, (deadline - clock_timestamp()) / 2));
    END LOOP;
    PERFORM set_config('lock_timeout', caller_timeout, true);
END;
