-- The session in which acemq-relay calls handlers.  managed/handler/handler_process.c shows the order of these functions.
--
-- RESET ALL undoes what a handler has set.  But behind a pooler the session belongs to the application too, and the
-- pooler may have configured it with SET, as PgBouncer's connect_query does.  So the settings that a round of calls
-- finds are kept in acemq_handler.settings, as pairs of name and value, and are set again after each call.
--
-- Another client may have left settings too, as pg_dump leaves an empty search_path.  In a session that handlers have
-- used before, they are reset.  In any other, nothing tells them from the pooler's, except that the pooler makes its own
-- in each new session.  So a session with unfamiliar settings is ended, and they count only if a newer one has them too.
-- Busy clients can reach every new session first, which only the user knows, so that gives a warning.

-- PostgreSQL does not list custom settings such as app.tenant.  So this takes the string constants of whatever calls
-- current_setting(), whose OIDs are 2077 and 3294.  Stored expressions are read as they are, because pg_get_expr()
-- would wait for locks.  There a string is its four bytes of length and its characters, all as numbers.
-- Behind a pooler that resets the session after every transaction, this search runs again for each round of calls.
CREATE OR REPLACE FUNCTION acemq._consume_custom_settings() RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH expressions (tree) AS (
        SELECT concat(polqual, polwithcheck) FROM pg_policy
        UNION ALL SELECT adbin::text FROM pg_attrdef
        UNION ALL SELECT ev_action::text FROM pg_rewrite r
                  WHERE oid >= 16384 AND (SELECT relnamespace FROM pg_class WHERE oid = r.ev_class) <> 'acemq'::regnamespace
        UNION ALL SELECT prosqlbody::text FROM pg_proc WHERE oid >= 16384 AND pronamespace <> 'acemq'::regnamespace),
    constants (name) AS (
        SELECT (SELECT string_agg(chr(code::integer), '' ORDER BY place)
                FROM string_to_table(rtrim(parts[2]), ' ') WITH ORDINALITY AS c (code, place))
        FROM (SELECT DISTINCT tree FROM expressions WHERE tree LIKE '%funcid 2077 %' OR tree LIKE '%funcid 3294 %') e,
             regexp_matches(tree, E'\\[ (\\S+ ){4}(([1-9]\\d{1,2} )+)\\]', 'g') parts
        UNION
        SELECT parts[1] FROM pg_proc, regexp_matches(prosrc, E'''(\\w+\\.[\\w.]+)''', 'g') parts
        WHERE oid >= 16384 AND pronamespace <> 'acemq'::regnamespace AND prosrc ILIKE '%current_setting%'
        UNION
        SELECT 'acemq.' || unnest('{origin, owner, idempotency_lease, idempotency_retention}'::text[]))
    SELECT name FROM constants
    WHERE name LIKE '%.%' AND name NOT LIKE E'acemq\\_handler.%'
      AND CASE WHEN 'NO_SHOW_ALL' = ANY (pg_settings_get_flags(name)) THEN current_setting(name) <> '' END
$$;
COMMENT ON FUNCTION acemq._consume_custom_settings IS 'internal: the custom settings of this session that the database''s own code reads';

-- Records the settings of a pooled session, and returns since when sessions have had these.  If each
-- new session has other settings, one must be accepted in the end, which `may_check` ensures.
CREATE OR REPLACE FUNCTION acemq._consume_settings_since(settings text, may_check boolean)
RETURNS timestamptz
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms'
AS $$
DECLARE
    checksum_now constant bigint := hashtextextended(settings, 0);
    known acemq.pool_settings;
BEGIN
    SELECT * INTO known FROM acemq.pool_settings
    WHERE login = session_user AND since <= clock_timestamp();
    IF known.checksum = checksum_now THEN
        RETURN known.since;
    ELSIF NOT FOUND OR may_check IS NOT FALSE OR known.since < clock_timestamp() - interval '10 s' THEN
        known.since := clock_timestamp();
    END IF;
    INSERT INTO acemq.pool_settings VALUES (session_user, checksum_now, known.since)
    ON CONFLICT (login) DO UPDATE SET checksum = excluded.checksum, since = excluded.since;
    RETURN known.since;
END $$;
COMMENT ON FUNCTION acemq._consume_settings_since IS
    'internal: the time before which a pooled session with these settings must not have begun';

-- Begins a round of calls, in a transaction of its own.  `client_pid` is what the program was told when it connected,
-- which is this backend unless a pooler is in between.  This function has no SET clause, since it reads the settings.
--
-- Constant DDL must not end each new session before its first call.  So the program turns `may_check`
-- off if a check for the same messages has already ended a session.  Only a session's first round
-- can go unchecked, since a pooler may hand out an old one.
-- With null, the program has just checked on its other connection, which holds for any round.
CREATE OR REPLACE FUNCTION acemq._consume_open(
    client_pid bigint, may_check boolean = true,
    OUT backend integer, OUT began_at timestamptz, OUT outdated_at timestamptz, OUT is_outdated boolean)
    LANGUAGE plpgsql
AS $$
DECLARE
    settings text[] := nullif(current_setting('acemq_handler.settings', true), '');
    names text[] := settings[:][1:1];
    has_opened constant boolean := current_setting('acemq_handler.outdated', true) IS NOT NULL;
    is_familiar boolean;
    unusual text;  -- the settings that not every client of a pooler gets
    settings_since timestamptz;
    changed_at timestamptz;
BEGIN
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the database is read-only',
            HINT = 'The consumer resumes when acemq-relay reaches a server that it may write to.';
    END IF;
    backend := pg_backend_pid();

    -- A pooler configures a session when it opens it, so the names are searched only once.  The role is set last.
    IF backend <> client_pid THEN
        is_familiar := settings IS NOT DISTINCT FROM
                       ARRAY(SELECT ARRAY[name, current_setting(name)] FROM unnest(names) name);
        IF is_familiar THEN
            PERFORM acemq._consume_finish(settings::text, NULL);
        ELSE
            -- Another client's temporary table would take the writes to a table of the same name.
            EXECUTE 'CLOSE ALL';
            DISCARD TEMP;
            names := ARRAY(SELECT name FROM pg_settings
                           WHERE source = 'session' AND setting IS DISTINCT FROM reset_val
                             AND 'NO_RESET_ALL' <> ALL (pg_settings_get_flags(name))
                             AND (context = 'user' OR has_parameter_privilege(session_user, name, 'SET')))
                     || ARRAY(SELECT acemq._consume_custom_settings()) || '{session_authorization, role}'::text[];
            settings := ARRAY(SELECT ARRAY[name, current_setting(name)] FROM unnest(names) name);
        END IF;
        unusual := ARRAY(SELECT ARRAY[name, current_setting(name)] FROM unnest(names) name
                         WHERE name NOT IN ('application_name', 'client_encoding', 'session_authorization')
                           AND (name, current_setting(name)) <> ('role', 'none') ORDER BY name);
        settings_since := acemq._consume_settings_since(unusual, may_check);
    END IF;

    -- If a crash loses what this records, the next round records it again.
    SET LOCAL synchronous_commit = off;
    changed_at := acemq._consume_outdated_at(false, may_check IS NOT NULL AND (may_check OR has_opened));
    outdated_at := acemq._consume_outdated_at(true, may_check => false);  -- to compare with after a failure

    -- A role that the login has switched to may not see the login's sessions.
    SET LOCAL ROLE NONE;
    IF NOT is_familiar AND unusual <> '{}' THEN
        changed_at := greatest(changed_at, settings_since);
    END IF;
    is_outdated := (SELECT backend_start < changed_at FROM pg_stat_get_activity(backend));
    IF NOT is_familiar AND is_outdated IS NOT TRUE THEN
        PERFORM set_config('acemq_handler.settings', settings::text, false);
        IF unusual <> '{}' THEN
            RAISE WARNING 'acemq handlers use the settings of a pooled session: %',
                array_to_string((unusual::text[])[:][1:1], ', ')
                USING HINT = 'Unless the pooler makes these settings, run the handlers as a role '
                             'that no other client uses.';
        END IF;
    END IF;
    PERFORM set_config('acemq_handler.outdated', is_outdated::text, false);
    began_at := clock_timestamp();
END $$;
COMMENT ON FUNCTION acemq._consume_open IS 'internal: checks the session before a round of calls, and notes its settings';

-- A pooler gives up a backend only if that ends.  _consume_open() cannot end it, because what it has recorded must commit.
CREATE OR REPLACE FUNCTION acemq._consume_quit_if_outdated() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('acemq_handler.outdated', true) = 'true' THEN
        SET LOCAL ROLE NONE;
        PERFORM pg_terminate_backend(pg_backend_pid());
    END IF;
END $$;
COMMENT ON FUNCTION acemq._consume_quit_if_outdated IS 'internal: ends this session if _consume_open() has found it outdated';

-- Takes acemq_handler.settings as it was before the call, and the handler's result as text.  It fires the deferred
-- triggers while the timeout still runs, and undoes what the handler has done to the session.  It always returns null.
CREATE OR REPLACE FUNCTION acemq._consume_finish(settings text, result text) RETURNS integer[] LANGUAGE plpgsql AS $$
DECLARE
    commit_mode constant text := pg_catalog.current_setting('synchronous_commit');
    setting text[];
    ignored text;  -- an assignment is faster than PERFORM, which starts the executor
BEGIN
    IF result <> '' AND result !~ '^[(](accept){0,1},' THEN
        -- The handler may have switched to a role that cannot use this schema.
        RESET ROLE;
        PERFORM set_config('role', pairs[place][2], true)
        FROM CAST(nullif(settings, '') AS text[]) pairs, generate_subscripts(pairs, 1) place WHERE pairs[place][1] = 'role';
        RAISE raise_exception USING DATATYPE = 'acemq.ack', COLUMN = (result::acemq.ack).kind,
            MESSAGE = 'the handler did not accept the message', DETAIL = coalesce((result::acemq.ack).reason, ''),
            HINT = 'acemq-relay carries out its decision.';
    END IF;
    SET CONSTRAINTS ALL IMMEDIATE;
    RESET SESSION AUTHORIZATION;
    RESET ROLE;
    RESET ALL;
    EXECUTE 'CLOSE ALL';
    DISCARD TEMP;
    DISCARD SEQUENCES;
    ignored := pg_advisory_unlock_all();
    IF settings <> '' THEN
        ignored := set_config('acemq_handler.settings', settings, false);
        FOREACH setting SLICE 1 IN ARRAY settings::text[] LOOP
            ignored := set_config(setting[1], setting[2], false);
        END LOOP;
    END IF;
    -- RESET ALL has also undone the choice of how this transaction commits.
    ignored := set_config('synchronous_commit', commit_mode, true);
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._consume_finish IS 'internal: rolls a call back unless the handler accepted it, and resets the session';
