-- acemq @VERSION@ without the extension.  Run it as the owner of the database, or of an empty schema acemq.
--
-- It installs acemq, upgrades an earlier release, or repairs the functions of this one.  It is a single statement,
-- so it is atomic under any migration tool.
DO $acemq$
DECLARE
    setting_names constant pg_catalog.text[] := '{search_path, check_function_bodies, client_min_messages}';
    caller_settings constant pg_catalog.text[] := ARRAY[
        pg_catalog.current_setting('search_path'), pg_catalog.current_setting('check_function_bodies'),
        pg_catalog.current_setting('client_min_messages')];
    installed_release integer[] := '{0}';
    old_objects pg_catalog.text[] := '{}';
    old_members pg_catalog.text[] := '{}';
    old_acls pg_catalog.jsonb;
    carried_grants pg_catalog.text[] := '{}';
    command pg_catalog.text;
BEGIN
SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL check_function_bodies = off;
SET LOCAL client_min_messages = warning;

-- Several instances of an application may migrate at once.  The key spells "acemq".
PERFORM pg_advisory_xact_lock(418279419249);

IF current_setting('server_version_num')::integer < 150000 OR current_setting('server_encoding') <> 'UTF8' THEN
    RAISE feature_not_supported USING MESSAGE = 'acemq needs PostgreSQL 15 or later and a UTF8 database',
        HINT = 'Create the database with ENCODING ''UTF8''.';
ELSIF EXISTS (SELECT FROM pg_extension WHERE extname = 'acemq') THEN
    RAISE duplicate_object USING MESSAGE = 'this database has the acemq extension',
        HINT = 'acemq-relay can serve it without this script.';
END IF;

-- IF NOT EXISTS would demand the privilege even if the schema exists.
IF to_regnamespace('acemq') IS NULL THEN
    IF NOT has_database_privilege(current_database(), 'CREATE') THEN
        RAISE insufficient_privilege USING MESSAGE = 'permission denied to create schema "acemq"',
            HINT = format('Run this script as the owner of the database, or let that role run '
                          'CREATE SCHEMA acemq AUTHORIZATION %I first.', current_user);
    END IF;
    CREATE SCHEMA acemq;
END IF;

-- Reading another role's view, or calling its function, would run its code with the privileges of this role.
SELECT pg_get_userbyid(owner) INTO command
FROM (SELECT nspowner FROM pg_namespace WHERE nspname = 'acemq'
      UNION ALL SELECT proowner FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
      UNION ALL SELECT relowner FROM pg_class WHERE relnamespace = 'acemq'::regnamespace) AS objects (owner)
WHERE pg_get_userbyid(owner) <> current_user;
IF FOUND THEN
    RAISE duplicate_schema USING MESSAGE = 'schema "acemq" already exists',
        DETAIL = format('The schema, or an object in it, belongs to role "%s".', command),
        HINT = format('If that role installed acemq, log in as that role to run this script. If the schema is empty and '
                      'meant for you, have that role run ALTER SCHEMA acemq OWNER TO %I. Otherwise drop or rename it.',
                      current_user);
END IF;

IF to_regclass('acemq.installation') IS NOT NULL THEN
    SELECT string_to_array(version, '.') INTO STRICT installed_release FROM acemq.installation;
    old_objects := ARRAY(
        SELECT tableoid || '/' || oid FROM pg_namespace WHERE nspname = 'acemq'
        UNION ALL SELECT tableoid || '/' || oid FROM pg_class WHERE relnamespace = 'acemq'::regnamespace
        UNION ALL SELECT tableoid || '/' || oid FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace);
    SELECT jsonb_object_agg(oid::regprocedure, proacl::text) INTO old_acls
    FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace;
    IF to_regproc('acemq._privilege_sets') IS NOT NULL THEN
        old_members := ARRAY(SELECT concat_ws(' ', access, privilege, member) FROM acemq._privilege_sets());
    END IF;
ELSIF EXISTS (SELECT FROM pg_depend
              WHERE refclassid = 'pg_namespace'::regclass AND refobjid = 'acemq'::regnamespace AND deptype = 'n') THEN
    RAISE duplicate_schema USING MESSAGE = 'schema "acemq" already exists',
        DETAIL = 'It is not empty.', HINT = 'Drop or rename the schema.';
END IF;

-- A migration tool that resets a database leaves this schema, and then replays the older scripts.
IF installed_release > string_to_array('@VERSION@', '.')::integer[] THEN
    RAISE WARNING 'acemq % is installed, so this script of @VERSION@ changes nothing',
        array_to_string(installed_release, '.')
        USING HINT = 'To go back to an earlier release, restore its dump into an empty database.';
    PERFORM set_config(name, value, true) FROM unnest(setting_names, caller_settings) AS s (name, value);
    RETURN;
END IF;

