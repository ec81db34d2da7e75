-- Take the locks first, and all of them or none.  A reader that holds one view while it waits for a table or another
-- view would otherwise deadlock with this script.  The caller's lock_timeout limits the whole wait.
DECLARE
    caller_timeout constant text := current_setting('lock_timeout');
    deadline constant timestamptz := clock_timestamp() + nullif(caller_timeout::interval, '0');
    -- The tables that migrations alter.
    altered constant name[] := CASE WHEN is_upgrade
        THEN '{_consumer_call, consumer, dead_letter, declaration, deploy, deploy_item, saga_run, relays, settings}'::name[] END;
    lock_command text;
BEGIN
    PERFORM set_config('lock_timeout', least(greatest(setting::integer / 4, 1), 250)::text, true)
    FROM pg_show_all_settings() WHERE name = 'deadlock_timeout';
    LOOP
        BEGIN
            -- LOCK on a view would also lock its tables, and so stop the application.
            FOR lock_command IN
                SELECT CASE relkind WHEN 'v' THEN format('ALTER VIEW %s OWNER TO %s', oid::regclass, relowner::regrole)
                                    ELSE format('LOCK %s', oid::regclass) END
                FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND (relkind = 'v' OR relname = ANY (altered))
                ORDER BY relkind DESC, relname
            LOOP
                EXECUTE lock_command;
            END LOOP;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF clock_timestamp() > deadline THEN
                RAISE;
            END IF;
            PERFORM pg_sleep(0.1);
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', caller_timeout, true);
END;
