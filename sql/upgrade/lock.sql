-- Whether a CREATE OR REPLACE VIEW statement would change its view.  It is tried under another name,
-- and rolled back.  The end of the script drops this function.
CREATE FUNCTION acemq._changes_view(statement text) RETURNS boolean LANGUAGE plpgsql AS $function$
DECLARE
    name constant text := split_part(statement, ' ', 5);
    is_same boolean := false;
BEGIN
    IF to_regclass(name) IS NULL THEN
        RETURN true;
    END IF;
    EXECUTE regexp_replace(statement, name, 'acemq._trial_view');
    SELECT count(DISTINCT (pg_get_viewdef(oid), reloptions)) = 1 INTO is_same
    FROM pg_class WHERE oid IN (to_regclass(name), to_regclass('acemq._trial_view'));
    RAISE raise_exception;
-- The statement may need a column or function that the script has yet to add.
EXCEPTION WHEN raise_exception OR syntax_error_or_access_rule_violation THEN
    RETURN NOT is_same;
END
$function$;

-- Take the locks first, and all of them or none: those of the views that change, and of the tables
-- that the missing migrations alter.
--
-- Transactions that overlap never leave a relation free, so an attempt must wait until the running ones have ended.  New
-- ones wait meanwhile.  Each attempt therefore waits longer than the last, and is followed by a pause of its own length.
-- The caller's lock_timeout limits the whole wait.
--
-- Waiting for one lock while holding another can close a cycle.  A session looks for a deadlock
-- once, when it has waited for deadlock_timeout, and fails if it finds one.  So such a wait ends
-- before the next session is due to look.
DECLARE
    -- Whether each table can still be read.  It can if it only gets a new index or trigger.
    is_readable constant jsonb := (
        SELECT jsonb_object_agg(name, readable) FROM (
            SELECT name, bool_and(readable) AS readable FROM (VALUES
                ('{0, 4, 0}', false, '{consumer, identity, relays, saga_run}'),
                ('{0, 5, 0}', false, '{consumer, declaration, saga_run}'),
                ('{0, 6, 0}', false, '{_consumer_call, dead_letter, deploy, deploy_item, saga_run, settings}'),
                ('{0, 7, 0}', false, '{deploy_claim}'),
                -- Only the plain install has settings, and only its outbox gets indexes.
                ('{0, 8, 0}', true, CASE WHEN to_regclass('acemq.settings') IS NOT NULL THEN '{outbox, settings}' END),
                ('{0, 8, 0}', false, '{catalog_state}'),
                ('{0, 9, 0}', true, '{dead_letter, identity}'),
                ('{0, 9, 0}', false, '{consumer, saga_run, test_arrival}'),
                ('{0, 9, 0}', false, CASE WHEN to_regclass('acemq.settings') IS NOT NULL THEN '{outbox}' END),
                ('{0, 9, 1}', false, '{}'),
                ('{1, 0, 0}', false, '{}'),
                ('{1, 1, 0}', true, CASE WHEN to_regclass('acemq.settings') IS NULL THEN '{outbox}' END),
                ('{1, 1, 0}', false, '{consumer}'),
                ('{1, 1, 1}', false, '{}'),
                ('{1, 2, 0}', true, '{deploy_claim, deploy_item, identity, settings}'),
                ('{1, 2, 0}', false, '{}'),
                ('{1, 2, 1}', false, '{deploy}'),
                ('{1, 3, 0}', false, '{}'),
                ('{1, 4, 0}', true, '{identity}'),
                ('{1, 4, 0}', false, '{}'),
                ('{1, 5, 0}', false, '{state_view}'),
                ('{2, 0, 0}', false, CASE WHEN to_regclass('acemq.settings') IS NOT NULL THEN '{identity}' END),
                ('{2, 0, 0}', false, '{broker_loss, state_view}'),
                ('{2, 1, 0}', false, '{declaration_result}'),
                ('{3, 0, 0}', false, '{consumer_position, dead_letter, deploy_schema}'),
                ('{4, 0, 0}', false, '{consumer, consumer_position, dead_letter, deploy_schema, settings}'),
                ('{5, 0, 0}', false, '{consumer, dead_letter}')
            ) AS migrations (release, readable, tables), unnest(tables::text[]) name
            WHERE release::integer[] > installed_release GROUP BY name) altered);
    changed_views constant oid[] := ARRAY(
        SELECT to_regclass(split_part(statement, ' ', 5)) FROM unnest(ARRAY[
            @VIEWS@
        ]) statement WHERE acemq._changes_view(statement));
    -- Tables come first.  Otherwise a view and its table can take turns at failing, and the attempts
    -- never reach the table at which the view's readers begin their transactions.
    relations oid[] := ARRAY(
        SELECT oid FROM pg_class
        WHERE relnamespace = 'acemq'::regnamespace
          AND (oid = ANY (changed_views) OR jsonb_exists(is_readable, relname))
        ORDER BY relkind, relname);
    caller_timeout constant text := current_setting('lock_timeout');
    deadline constant timestamptz := clock_timestamp() + nullif(caller_timeout::interval, '0');
    check_after constant interval := current_setting('deadlock_timeout');
    margin constant interval := check_after / 10;
    patience interval := '250 ms';
    began_at timestamptz;
    wanted oid;
    allows_readers boolean;
    is_view boolean;
    owner regrole;
    is_held boolean;
    safe_until timestamptz;
BEGIN
    LOOP
        began_at := clock_timestamp();
        safe_until := NULL;
        BEGIN
            FOREACH wanted IN ARRAY relations LOOP
                SELECT (is_readable -> relname)::boolean IS TRUE, relkind = 'v', relowner
                INTO allows_readers, is_view, owner FROM pg_class WHERE oid = wanted;

                IF wanted <> relations[1] THEN
                    is_held := EXISTS (
                        SELECT FROM pg_locks JOIN pg_database d ON d.oid = database
                        WHERE relation = wanted AND datname = current_database()
                          AND pid IS DISTINCT FROM pg_backend_pid()
                          AND NOT (allows_readers AND mode IN ('AccessShareLock', 'RowShareLock')));
                    -- The quick attempts have failed.  Let those who wait look now, while there is no cycle.
                    IF is_held AND patience > check_after THEN
                        PERFORM pg_sleep_for(least(check_after + 2 * margin, deadline - clock_timestamp()));
                    END IF;
                    SELECT least(min(waitstart), clock_timestamp()) + check_after - margin INTO safe_until
                    FROM pg_locks WHERE waitstart + check_after + margin > clock_timestamp();
                    IF is_held AND safe_until < clock_timestamp() THEN
                        RAISE lock_not_available USING
                            MESSAGE = format('could not obtain lock on relation "%s"', wanted::regclass),
                            HINT = 'Run the upgrade again, with a longer lock_timeout.';
                    END IF;
                END IF;

                PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM least(
                    patience, least(deadline, safe_until) - clock_timestamp())))::integer::text, true);
                -- LOCK on a view would also lock its tables, and so stop the application.
                EXECUTE format(CASE WHEN is_view THEN 'ALTER VIEW %s OWNER TO %s'
                                    WHEN allows_readers THEN 'LOCK %s IN SHARE ROW EXCLUSIVE MODE'
                                    ELSE 'LOCK %s' END, wanted::regclass, owner);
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
