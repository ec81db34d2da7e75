-- complain if this script is sourced in psql instead of by ALTER EXTENSION
\echo Use "ALTER EXTENSION acemq UPDATE" to load this file. \quit

-- The end of this script must tell its own objects from these, whose privileges are the user's.
CREATE TABLE acemq._before_update AS
SELECT tableoid || '/' || oid AS object FROM pg_namespace WHERE nspname = 'acemq'
UNION ALL SELECT tableoid || '/' || oid FROM pg_class WHERE relnamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_type WHERE typnamespace = 'acemq'::regnamespace;
