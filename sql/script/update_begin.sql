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

-- The end of this script must tell its own objects from these, whose privileges are the user's.
CREATE TABLE acemq._before_update AS
SELECT tableoid || '/' || oid AS object FROM pg_namespace WHERE nspname = 'acemq'
UNION ALL SELECT tableoid || '/' || oid FROM pg_class WHERE relnamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_type WHERE typnamespace = 'acemq'::regnamespace;
