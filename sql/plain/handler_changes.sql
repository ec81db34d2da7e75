-- How acemq-relay notices migrations, without the event triggers that a managed server refuses.
--
-- PostgreSQL makes a session follow nearly all DDL.  But PL/pgSQL resolves the type of a variable only once, and so it
-- does for the target of an assignment.  After a column has changed, both "a invoices.amount%TYPE" and "NEW.amount := x"
-- would round values in silence.  And a role's settings apply only at login.  Such a session is outdated, and has to
-- end before it calls a handler.
--
-- So acemq.watched_function has what the functions name, and acemq.watched_definition what those names last stood for.
-- They are compared with the catalogs before each round of calls.  That reads the list of functions, but no table that
-- they do not name.  Names are matched in all schemas, because the search_path of a later call is not known.

-- ---- outdated sessions ----

CREATE OR REPLACE FUNCTION acemq._unquoted(identifier text) RETURNS name LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN left(identifier, 1) = '"' THEN replace(left(substr(identifier, 2), -1), '""', '"')
                ELSE lower(identifier COLLATE "C") END::name
$$;
COMMENT ON FUNCTION acemq._unquoted IS 'internal: the name that an SQL identifier stands for';

-- Quoted words are found both with and without their quotes, so that a stray quote in a comment hides nothing.
CREATE OR REPLACE FUNCTION acemq._names_in(source text) RETURNS SETOF name LANGUAGE sql IMMUTABLE ROWS 20 AS $$
    SELECT lower(word COLLATE "C")::name
    FROM string_to_table(translate(source, E'\t\n\r"''.,;:()[]%*/=<>|+-', repeat(' ', 22)), ' ') word WHERE word <> ''
    UNION
    SELECT word::name FROM string_to_table(source, '"') word WHERE octet_length(word) BETWEEN 1 AND 63
$$;
COMMENT ON FUNCTION acemq._names_in IS 'internal: every word of a text that may be the name of an object';

-- The regular expressions may find too much, which at worst ends a session that could have stayed.
CREATE OR REPLACE FUNCTION acemq._read_function(f pg_proc) RETURNS acemq.watched_function LANGUAGE plpgsql STABLE AS $$
DECLARE
    identifier constant text := E'(("[^"]*")+|[^\\s".,;:()%*/=<>+-]+)';
    words constant name[] := ARRAY(SELECT acemq._names_in(
        concat_ws(' ', f.prosrc, pg_get_function_arguments(f.oid), pg_get_function_result(f.oid))));
    result acemq.watched_function := ROW(f.oid, '0', '{}', '{}', '{}', '{}');
    ours constant oid := 'acemq'::regnamespace;
    assigned name[];
BEGIN
    -- A function with an SQL body has dependencies in place of a text.
    result.relations := ARRAY(
        SELECT typname FROM pg_type WHERE typname = ANY (words) AND oid >= 16384 AND typtype = 'c' AND typnamespace <> ours
        UNION
        SELECT relname FROM pg_depend JOIN pg_class c ON c.oid = refobjid
        WHERE classid = 'pg_proc'::regclass AND objid = f.oid AND refclassid = 'pg_class'::regclass);
    IF f.prolang <> (SELECT oid FROM pg_language WHERE lanname = 'plpgsql') THEN
        RETURN result;
    END IF;

    -- An assignment may also be written with "=", which elsewhere than at the start of a statement is a comparison.
    assigned := ARRAY(
        SELECT acemq._unquoted(parts[1]) FROM regexp_matches(f.prosrc, E'[.]\\s*' || identifier || E'\\s*:=', 'g') parts
        UNION
        SELECT acemq._unquoted(parts[3])
        FROM regexp_matches(f.prosrc, E'(\\n|;|\\m(begin|then|else|loop)\\s)\\s*\\w+[.]' || identifier || E'\\s*=', 'gi') parts);
    IF f.prorettype = 'trigger'::regtype THEN
        result.new_fields := assigned;
    END IF;

    SELECT coalesce(array_agg(name), '{}'), coalesce(array_agg(attribute), '{}') INTO result.names, result.attributes
    FROM (SELECT acemq._unquoted(parts[1]), acemq._unquoted(parts[3])
          FROM regexp_matches(f.prosrc, identifier || E'\\s*[.]\\s*' || identifier || E'\\s*%\\s*type\\M', 'gi') parts
          WHERE f.prosrc ~* E'%\\s*type'
          UNION
          SELECT typname, attname FROM pg_type JOIN pg_attribute ON attrelid = typrelid
          WHERE typname = ANY (result.relations) AND attname = ANY (assigned)
          UNION
          -- PL/pgSQL looks up a row type again by itself.
          SELECT typname, '' FROM pg_type
          WHERE typname = ANY (words) AND oid >= 16384 AND typtype <> 'c' AND typnamespace <> ours) AS named (name, attribute);
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._read_function IS 'internal: the row of acemq.watched_function for a function, without its version';

-- 16384 is the first OID of an object that is not built in.  12 and 13 are the languages internal and C.
CREATE OR REPLACE FUNCTION acemq._users_functions() RETURNS TABLE (id oid, version xid) LANGUAGE sql STABLE AS $$
    SELECT oid, xmin FROM pg_catalog.pg_proc
    WHERE oid >= 16384 AND pronamespace <> 'acemq'::pg_catalog.regnamespace
      AND NOT pg_catalog.pg_is_other_temp_schema(pronamespace) AND pronamespace <> pg_catalog.pg_my_temp_schema()
      AND prolang <> 12 AND prolang <> 13
$$;
COMMENT ON FUNCTION acemq._users_functions IS 'internal: the functions that are neither built in, written in C, temporary nor acemq''s';

-- One trigger function often serves all tables, so it counts only for those that some function names.
CREATE OR REPLACE FUNCTION acemq._watched_names() RETURNS TABLE (name name, attribute name, version xid) LANGUAGE sql STABLE AS $$
    SELECT unnest(names), unnest(attributes), version FROM acemq.watched_function w
    WHERE names <> '{}' AND EXISTS (SELECT FROM pg_catalog.pg_proc p WHERE p.oid = w.id)
    UNION ALL
    SELECT relname, unnest(new_fields), version
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_trigger ON tgrelid = c.oid JOIN acemq.watched_function ON id = tgfoid
    WHERE EXISTS (SELECT FROM acemq.watched_function WHERE new_fields <> '{}')
      AND relname = ANY (ARRAY(SELECT DISTINCT unnest(relations) FROM acemq.watched_function))
$$;
COMMENT ON FUNCTION acemq._watched_names IS 'internal: the columns and types that a session may keep, with the version of the function';

-- Reading thousands of functions could outlast a statement_timeout, and would then begin anew each time.  So this
-- stops after a moment and returns false, and the next call continues.
CREATE OR REPLACE FUNCTION acemq._watch_functions() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    until constant timestamptz := clock_timestamp() + interval '500 ms';
    unread oid;
BEGIN
    FOR unread IN SELECT id FROM acemq._users_functions() f
                  WHERE NOT EXISTS (SELECT FROM acemq.watched_function w WHERE w.id = f.id AND w.version = f.version) ORDER BY id
    LOOP
        IF clock_timestamp() > until THEN
            RETURN false;
        END IF;
        INSERT INTO acemq.watched_function
        SELECT p.oid, p.xmin, w.names, w.attributes, w.relations, w.new_fields FROM pg_proc p, acemq._read_function(p) w
        WHERE p.oid = unread
        ON CONFLICT (id) DO UPDATE SET version = excluded.version, names = excluded.names, attributes = excluded.attributes,
                                       relations = excluded.relations, new_fields = excluded.new_fields;
    END LOOP;
    IF FOUND THEN
        DELETE FROM acemq.watched_function w WHERE NOT EXISTS (SELECT FROM pg_proc WHERE oid = w.id);
        DELETE FROM acemq.watched_definition
        WHERE kind = 'type' AND (name, attribute) NOT IN (SELECT name, attribute FROM acemq._watched_names());
    END IF;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._watch_functions IS 'internal: reads the functions that are new or have been replaced';

-- A name that is seen for the first time has no former definition.  It may have changed if its catalog rows were
-- written after a function that names it.  The row type's row changes when a relation is renamed or moved.
CREATE OR REPLACE FUNCTION acemq._watch_types() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acemq.watched_definition AS old
    SELECT 'type', named.name, named.attribute, n.nspname, present.definition,
           CASE WHEN coalesce((SELECT bool_or(d.definition <> present.definition) FROM acemq.watched_definition d
                               WHERE (d.kind, d.name, d.attribute) = ('type', named.name, named.attribute)),
                              least(age(present.version), age(present.type_version)) < named.age)
                THEN clock_timestamp() END
    FROM (SELECT name, attribute, max(age(version)) AS age FROM acemq._watched_names() GROUP BY 1, 2) named
    CROSS JOIN LATERAL (
        SELECT t.typnamespace, concat_ws(' ', a.atttypid, a.atttypmod, a.attcollation), a.xmin, t.xmin
        FROM pg_type t JOIN pg_attribute a ON a.attrelid = t.typrelid AND a.attname = named.attribute WHERE t.typname = named.name
        UNION ALL
        SELECT t.typnamespace, t.oid::text, t.xmin, t.xmin FROM pg_type t
        WHERE t.typname = named.name AND t.typtype <> 'c' AND named.attribute = '') AS present (schema, definition, version, type_version)
    JOIN pg_namespace n ON n.oid = present.schema AND NOT starts_with(n.nspname, 'pg_temp_')
    WHERE NOT EXISTS (SELECT FROM acemq.watched_definition d
                      WHERE (d.kind, d.name, d.attribute, d.schema, d.definition)
                            = ('type', named.name, named.attribute, n.nspname, present.definition))
    ORDER BY 2, 3, 4
    ON CONFLICT (kind, name, attribute, schema) DO UPDATE SET definition = excluded.definition, changed_at = excluded.changed_at
    WHERE old.definition <> excluded.definition;
END $$;
COMMENT ON FUNCTION acemq._watch_types IS 'internal: records the present types behind the names that functions use';

CREATE OR REPLACE FUNCTION acemq._watch_value(kind text, name name, definition text, first_is_change boolean) RETURNS void
    LANGUAGE plpgsql
AS $$
#variable_conflict use_column
BEGIN
    INSERT INTO acemq.watched_definition AS old
    SELECT $1, $2, '', '', $3, CASE WHEN first_is_change THEN clock_timestamp() END
    WHERE NOT EXISTS (SELECT FROM acemq.watched_definition WHERE kind = $1 AND name = $2 AND definition = $3)
    ON CONFLICT (kind, name, attribute, schema) DO UPDATE SET definition = $3, changed_at = clock_timestamp()
    WHERE old.definition <> $3;
END $$;
COMMENT ON FUNCTION acemq._watch_value IS 'internal: records a definition that is not a type, and the time if it has changed';

-- The first record has nothing to be compared with.  So _consume_definitions() makes it before a handler's session begins.
CREATE OR REPLACE FUNCTION acemq._watch_role() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._watch_value('role', session_user, coalesce(string_agg(setconfig::text, '' ORDER BY setrole, setdatabase), ''), false)
    FROM pg_db_role_setting
    WHERE setrole IN (0, to_regrole(quote_ident(session_user)))
      AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()));
END $$;
COMMENT ON FUNCTION acemq._watch_role IS 'internal: records the settings that a new session of this login gets';

-- Returns null if no session is outdated, and infinity if that is not known yet.  A recorded time in the future is from
-- the clock of another server, or from before the clock was set back, and would end every session at once.
--
-- With `stale_plan`, a call has failed in the way that PL/pgSQL does when the field of a record has changed its type.
-- No function's text says which column that came from, so only then are all of them compared.
CREATE OR REPLACE FUNCTION acemq._consume_outdated_at(stale_plan boolean) RETURNS timestamptz
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off
    SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
AS $$
BEGIN
    IF NOT acemq._watch_functions() THEN
        RETURN 'infinity';
    END IF;
    IF EXISTS (SELECT FROM acemq.watched_function WHERE names <> '{}' OR new_fields <> '{}') THEN
        PERFORM acemq._watch_types();
    END IF;
    PERFORM acemq._watch_role();
    IF stale_plan THEN
        PERFORM acemq._watch_value('catalog', '', coalesce(sum(hashtext(concat_ws(' ', c.oid, attname, atttypid))), 0)::text, true)
        FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0
        WHERE c.oid >= 16384 AND reltype <> 0 AND relpersistence <> 't';
    END IF;
    RETURN (SELECT max(changed_at) FROM acemq.watched_definition
            WHERE (kind <> 'role' OR name = session_user) AND changed_at <= clock_timestamp());
END $$;
COMMENT ON FUNCTION acemq._consume_outdated_at IS 'internal: the time before which a session of this role must not have begun';

-- ---- DDL during a call ----

-- Says whether DDL that may explain a failure has committed after the snapshot `since`.  It looks at all functions, at
-- the newest relation, and at the relations that the error, the handler or the functions that those call have in their text.
-- DDL gives the catalog rows that it writes a new xmin, and VACUUM and ANALYZE do not.
CREATE OR REPLACE FUNCTION acemq._consume_met_migration(since pg_snapshot, handler text, error text) RETURNS boolean
    LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
    SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off
AS $$
DECLARE
    present constant pg_snapshot := pg_current_snapshot();
    -- A snapshot does not list subtransactions, but they are younger than their parents.
    oldest constant integer := age(least(pg_snapshot_xmax(since), (
        SELECT min(running) FROM pg_snapshot_xip(since) running WHERE pg_visible_in_snapshot(running, present)))::xid);
    youngest constant integer := age(pg_snapshot_xmax(present)::xid);
BEGIN
    RETURN EXISTS (
        WITH RECURSIVE words (word) AS (
            SELECT acemq._names_in(handler || ' ' || error) COLLATE "C"
            UNION
            SELECT acemq._names_in(prosrc) FROM words JOIN pg_proc ON proname = word
            WHERE pronamespace NOT IN ('pg_catalog'::regnamespace, 'acemq'::regnamespace)),
        relations AS (
            SELECT c.oid, c.xmin FROM words JOIN pg_class c ON relname = word
            WHERE relpersistence <> 't' AND relnamespace <> 'acemq'::regnamespace
            UNION ALL
            (SELECT oid, xmin FROM pg_class WHERE reltype <> 0 AND relpersistence <> 't' ORDER BY oid DESC LIMIT 1))
        SELECT FROM (
            SELECT version FROM acemq._users_functions()
            UNION ALL
            SELECT part.xmin FROM relations r, LATERAL (
                SELECT r.xmin
                UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = r.oid
                UNION ALL SELECT xmin FROM pg_constraint WHERE conrelid = r.oid
                UNION ALL SELECT xmin FROM pg_trigger WHERE tgrelid = r.oid
                UNION ALL SELECT xmin FROM pg_policy WHERE polrelid = r.oid
                UNION ALL SELECT xmin FROM pg_rewrite WHERE ev_class = r.oid) part) AS catalog_rows (version)
        WHERE age(version) BETWEEN youngest AND oldest);
END $$;
COMMENT ON FUNCTION acemq._consume_met_migration IS 'internal: whether a failed call has overlapped DDL that may explain the failure';

-- The program of 0.5.0 keeps running while the schema is upgraded, and compares these two numbers with earlier ones.
CREATE OR REPLACE FUNCTION acemq._consume_schema(OUT ddl bigint, OUT session bigint, OUT began_at timestamptz, OUT ended_at timestamptz)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
BEGIN
    began_at := clock_timestamp();
    session := coalesce(extract(epoch FROM nullif(acemq._consume_outdated_at(false), 'infinity')) * 1000000, 0);
    ddl := session + (SELECT coalesce(sum(hashtext(version::text)), 0) FROM acemq._users_functions());
    ended_at := clock_timestamp();
END $$;
COMMENT ON FUNCTION acemq._consume_schema IS 'internal: for acemq-relay 0.5.0, numbers that change with a migration';
