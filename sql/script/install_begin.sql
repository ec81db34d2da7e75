-- complain if this script is sourced in psql instead of by CREATE EXTENSION
\echo Use "CREATE EXTENSION acemq" to load this file. \quit

-- A member of the extension, so that it comes and goes with it and pg_dump leaves
-- it out.  Schema files of migration tools create it first.  Such a schema is taken
-- only if no other role could put functions among ours.
DO $$
DECLARE
    existing pg_namespace;
    problem text;
BEGIN
    SELECT * INTO existing FROM pg_namespace WHERE nspname = 'acemq';
    IF NOT FOUND THEN
        CREATE SCHEMA acemq;
        RETURN;
    END IF;

    IF EXISTS (SELECT existing.nspowner
               UNION SELECT grantee FROM aclexplode(existing.nspacl) WHERE privilege_type = 'CREATE'
               EXCEPT SELECT oid FROM pg_roles WHERE rolsuper) THEN
        problem := 'A role that is not a superuser owns it or can create objects in it.';
    ELSIF EXISTS (SELECT FROM pg_depend
                  WHERE refclassid = 'pg_namespace'::regclass AND refobjid = existing.oid AND deptype = 'n') THEN
        problem := 'It is not empty.';
    ELSE
        ALTER EXTENSION acemq ADD SCHEMA acemq;
        RETURN;
    END IF;
    RAISE duplicate_schema USING MESSAGE = 'schema "acemq" already exists', DETAIL = problem,
        HINT = 'Drop or rename the schema; the extension creates its own.';
END
$$;
COMMENT ON SCHEMA acemq IS 'acemq: transactional messaging with RabbitMQ';
