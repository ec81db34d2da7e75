-- The beginning of the DO block, before the parts of sql/.
DECLARE
    caller_search_path constant text := pg_catalog.current_setting('search_path');
    caller_checks_bodies constant text := pg_catalog.current_setting('check_function_bodies');
    command text;
BEGIN
-- Several instances of an application may migrate at once.  The key spells "acemq".
PERFORM pg_catalog.pg_advisory_xact_lock(418279419249);
IF current_setting('server_version_num')::integer < 150000 OR current_setting('server_encoding') <> 'UTF8' THEN
    RAISE feature_not_supported USING MESSAGE = 'acemq needs PostgreSQL 15 or later and a UTF8 database',
        HINT = 'Create the database with ENCODING ''UTF8''.';
ELSIF EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'acemq') THEN
    RAISE duplicate_object USING MESSAGE = 'this database has the acemq extension',
        HINT = 'acemq-relay can serve it without this script.';
ELSIF EXISTS (SELECT FROM pg_catalog.pg_views WHERE schemaname = 'acemq' AND viewname = 'installation') THEN
    IF (SELECT version FROM acemq.installation) <> '@VERSION@' THEN
        RAISE object_not_in_prerequisite_state USING HINT = 'Use the script of that version or a later one.',
            MESSAGE = format('acemq %s is installed, and this script is of @VERSION@', (SELECT version FROM acemq.installation));
    END IF;
    PERFORM acemq._close_to_public();
    RAISE NOTICE 'acemq @VERSION@ is already installed';
    RETURN;
ELSIF pg_catalog.to_regnamespace('acemq') IS NULL THEN
    CREATE SCHEMA acemq;
ELSIF EXISTS (SELECT FROM pg_catalog.pg_namespace n
              WHERE nspname = 'acemq' AND (pg_catalog.pg_get_userbyid(nspowner) <> current_user OR EXISTS (
                  SELECT FROM pg_catalog.pg_depend WHERE refclassid = n.tableoid AND refobjid = n.oid AND deptype = 'n'))) THEN
    RAISE duplicate_schema USING MESSAGE = 'schema "acemq" already exists',
        DETAIL = 'It is not empty, or another role owns it.', HINT = 'Drop or rename the schema.';
END IF;
COMMENT ON SCHEMA acemq IS 'acemq: transactional messaging with RabbitMQ';
SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL check_function_bodies = off;
