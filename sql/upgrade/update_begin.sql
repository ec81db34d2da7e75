-- complain if this script is sourced in psql instead of by ALTER EXTENSION
\echo Use "ALTER EXTENSION acemq UPDATE" to load this file. \quit

-- See placeholders.sql.
DO $$
DECLARE
    placeholder regprocedure;
BEGIN
    FOR placeholder IN
        SELECT oid FROM pg_proc
        WHERE pronamespace = 'acemq'::regnamespace AND obj_description(oid, 'pg_proc') = 'internal: a placeholder for older dumps'
    LOOP
        EXECUTE format('DROP FUNCTION %s', placeholder);
    END LOOP;
END
$$;

-- The end of this script must tell its own objects from these, whose privileges are the user's.  A table
-- could not hold the list, because a publication FOR ALL TABLES would send its rows to the subscribers.
SELECT set_config('acemq_update.old_objects', ARRAY(
    SELECT tableoid || '/' || oid FROM pg_namespace WHERE nspname = 'acemq'
    UNION ALL SELECT tableoid || '/' || oid FROM pg_class WHERE relnamespace = 'acemq'::regnamespace
    UNION ALL SELECT tableoid || '/' || oid FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
    UNION ALL SELECT tableoid || '/' || oid FROM pg_type WHERE typnamespace = 'acemq'::regnamespace)::text, true);
SELECT set_config('acemq_update.old_acls', jsonb_object_agg(oid::regprocedure, proacl::text)::text, true)
FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace;

-- Before 0.3.0 the sets were defined in C.
DO $$
DECLARE
    members text[] := '{}';
BEGIN
    IF to_regproc('acemq._privilege_sets') IS NOT NULL THEN
        members := ARRAY(SELECT concat_ws(' ', access, privilege, member) FROM acemq._privilege_sets());
    END IF;
    PERFORM set_config('acemq_update.old_members', members::text, true);
END
$$;
