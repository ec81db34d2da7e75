-- A relay that is merely stopped leaves real messages behind, so any row counts.  The last one is never purged.
CREATE OR REPLACE FUNCTION acemq._refuse_if_relaying(function_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (TABLE acemq.relays) AND NOT (acemq._fence()).fenced THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = format('acemq.%s() cannot be used in a database that relays', function_name),
                  HINT = 'For a test database, stop acemq-relay and run DELETE FROM acemq.relays.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._refuse_if_relaying IS 'internal: raises an error if acemq-relay has served this database';

-- What sql/common/testing needs from the plain SQL install.

CREATE OR REPLACE FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean,
    OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    o acemq.outbox;
BEGIN
    PERFORM acemq._refuse_if_relaying('test_drain');
    SELECT * INTO STRICT o FROM acemq.outbox WHERE id = row_id;
    o.properties := acemq._wire_properties(o);
    properties := o.properties;
    message := acemq._as_received(o);
    message.queue := queue;
    undecodable := message.payload IS NULL AND concat(message.content_type) ~* '^[^;]*[/+]json *(;|$)';
    problem := 'the body is not uncompressed JSON in UTF-8';
END $$;
COMMENT ON FUNCTION acemq._test_read IS 'internal: a row of the outbox as it would be received, and why it has no payload';

CREATE OR REPLACE FUNCTION acemq._test_role_problem(role name) RETURNS text LANGUAGE sql AS $$
    SELECT format('role "%s" needs the privilege TEMPORARY on the database for test_drain()', role)
    WHERE NOT has_database_privilege(role, current_database(), 'TEMPORARY')
$$;
COMMENT ON FUNCTION acemq._test_role_problem IS 'internal: why _test_run_as() cannot switch to a role, or null';

-- A drain begins with a call without a message, and ends with one without a query.
--
-- After SET ROLE alone, a handler could return to the caller's role.  Inside a SECURITY DEFINER function it cannot, so
-- each role gets a temporary one for the drain.  The role owns that and could alter it, so it is checked before each call.
--
-- Only a rollback undoes all settings, and RESET ALL would take the test's own too.  So they are compared and put back
-- one by one.  PostgreSQL does not list custom settings, so their names have to come from the code that uses them.
CREATE OR REPLACE FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message,
                                              correlation_id text, causation_id text, traceparent text, tracestate text)
RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    caller_role constant text := current_setting('role');
    switches constant boolean := role <> current_user;
    wrapper constant name := 'acemq_test_call_' || to_regrole(quote_ident(role))::oid;
    -- An ack other than accept rolls the call back before deferred triggers could fire.
    wrapper_body constant text := $body$
        BEGIN
            EXECUTE query INTO result USING m;
            IF result IS NULL OR result OPERATOR(pg_catalog.~) '^([^(]|$|[(](accept){0,1},)' THEN
                SET CONSTRAINTS ALL IMMEDIATE;
            END IF;
        END $body$;
    settings text[] := nullif(current_setting('acemq_handler.setting_names', true), '');
    former_values text[];
    setting record;
    made record;
    constraints text;
    result text;
BEGIN
    IF query IS NULL THEN
        FOR made IN
            SELECT p.oid::regprocedure AS wrapper, pg_get_userbyid(proowner) AS owner FROM pg_depend JOIN pg_proc p ON p.oid = objid
            WHERE refclassid = 'pg_namespace'::regclass AND refobjid = pg_my_temp_schema() AND classid = 'pg_proc'::regclass
              AND starts_with(proname, 'acemq_test_call_')
        LOOP
            PERFORM set_config('role', made.owner, true) WHERE made.owner <> current_user;
            EXECUTE format('DROP FUNCTION %s', made.wrapper);
            PERFORM set_config('role', caller_role, true) WHERE current_setting('role') <> caller_role;
        END LOOP;
        RETURN NULL;
    END IF;

    IF m IS NULL THEN
        WITH code (source) AS MATERIALIZED (
                SELECT lower(coalesce(pg_get_function_sqlbody(oid), prosrc) COLLATE "C") FROM pg_proc
                WHERE oid >= 16384 AND pronamespace <> 'acemq'::regnamespace
                UNION ALL
                SELECT lower(pg_get_expr(expression, relation) COLLATE "C")
                FROM (SELECT polqual, polrelid FROM pg_policy UNION ALL SELECT polwithcheck, polrelid FROM pg_policy
                      UNION ALL SELECT adbin, adrelid FROM pg_attrdef) AS e (expression, relation)
                WHERE expression::text ~ 'funcid (2077|3294) '),  -- current_setting()
            named (name, is_set_here) AS (
                SELECT parts[2], strpos(source, 'set_config') > 0
                FROM code, regexp_matches(replace(source, '"', ''), '(''|set +|local +|session +)([a-z0-9_]+[.][a-z0-9_.]*)', 'g') parts),
            -- A name may also be put together, as in set_config('app.' || key, ...).
            prefixes AS (SELECT DISTINCT name FROM named WHERE name LIKE '%.' AND is_set_here),
            custom AS (
                SELECT name FROM named WHERE name NOT LIKE '%.'
                UNION SELECT name || word[1] FROM prefixes, code, regexp_matches(source, '''([a-z0-9_]+)''', 'g') word
                      WHERE EXISTS (TABLE prefixes)
                UNION SELECT 'acemq.' || unnest('{origin, owner, traceparent, tracestate, idempotency_lease, idempotency_retention}'::text[])
                UNION SELECT 'acemq_handler.' || unnest('{message, setting_names}'::text[]))
        SELECT ARRAY(
            SELECT name FROM custom WHERE coalesce('NO_SHOW_ALL' = ANY (pg_settings_get_flags(name)), true)
            UNION ALL
            SELECT name COLLATE "C" FROM pg_settings
            WHERE (context = 'user' OR context = 'superuser' AND has_parameter_privilege(name, 'SET'))
              AND name !~ '^(search_path|temp_buffers|transaction_.*)$') INTO settings;
        PERFORM set_config('acemq_handler.setting_names', settings::text, true);
    END IF;
    former_values := ARRAY(SELECT concat(current_setting(name, true)) FROM unnest(settings) name);
    PERFORM set_config('acemq_handler.message', jsonb_build_object(
        'correlation_id', correlation_id, 'causation_id', causation_id, 'traceparent', traceparent, 'tracestate', tracestate)::text, true);

    PERFORM set_config('role', role, true) WHERE switches;
    IF (SELECT bool_and(prosecdef AND prosrc = wrapper_body AND proconfig IS NULL AND pg_get_userbyid(proowner) = role)
        FROM pg_proc WHERE proname = wrapper AND pronamespace = pg_my_temp_schema()) IS NOT TRUE
    THEN
        IF to_regproc('pg_temp.' || wrapper) IS NOT NULL THEN
            EXECUTE format('DROP FUNCTION pg_temp.%I', wrapper);
        END IF;
        EXECUTE format('CREATE FUNCTION pg_temp.%I(query text, m anyelement, OUT result text) LANGUAGE plpgsql SECURITY DEFINER AS %L',
                       wrapper, wrapper_body);
        -- The handlers of other roles must not call it, whatever the default privileges.
        EXECUTE format('REVOKE ALL ON FUNCTION pg_temp.%I FROM %s', wrapper, (
            SELECT concat_ws(', ', 'PUBLIC', string_agg(grantee::regrole::text, ', ')) FROM pg_proc, aclexplode(proacl)
            WHERE proname = wrapper AND pronamespace = pg_my_temp_schema() AND grantee NOT IN (0, proowner)));
    END IF;
    PERFORM set_config('search_path', path, true);
    EXECUTE pg_catalog.format('SELECT pg_temp.%I($1, $2)', wrapper) INTO result USING query, m;

    -- A SET in the handler would outlast this function.
    IF pg_catalog.current_setting('search_path') OPERATOR(pg_catalog.<>) path THEN
        PERFORM pg_catalog.set_config('search_path', path, false);
    END IF;
    PERFORM set_config('role', caller_role, true) WHERE switches;
    FOR setting IN SELECT * FROM unnest(settings, former_values) AS s (name, value) WHERE concat(current_setting(name, true)) <> value LOOP
        IF concat(set_config(setting.name, NULL, true)) = setting.value THEN
            PERFORM set_config(setting.name, NULL, false);
        ELSE
            -- The test has set it, and if the transaction has had earlier statements, perhaps with SET LOCAL.
            PERFORM set_config(setting.name, setting.value, statement_timestamp() <> now());
        END IF;
    END LOOP;

    -- _test_defer_again() runs as the owner, who cannot name the constraints of a schema that is closed to it.
    SELECT string_agg(format('%s.%I', n.oid::regnamespace, conname), ', ') INTO constraints
    FROM pg_namespace n, LATERAL (SELECT conname FROM pg_constraint WHERE connamespace = n.oid
                                  GROUP BY conname HAVING bool_and(condeferred)) deferred
    WHERE NOT starts_with(nspname, 'pg_') AND has_schema_privilege(n.oid, 'USAGE')
      AND NOT has_schema_privilege((SELECT nspowner FROM pg_namespace WHERE nspname = 'acemq'), n.oid, 'USAGE');
    IF constraints IS NOT NULL THEN
        EXECUTE format('SET CONSTRAINTS %s DEFERRED', constraints);
    END IF;
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._test_run_as IS
    'internal: runs a query on a message, and then the deferred triggers, as a role that the caller may become';
