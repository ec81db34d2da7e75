-- Publishing a view by one call.  A trigger on each table sends the keys of a changed row to a queue
-- (state_keys.sql), and a consumer reads the view after the commit (state_consume.sql).
--
-- These functions run as the caller, because they resolve its names, plan its queries and create
-- triggers on its tables.  Where one takes `path`, that is the caller's search_path.

CREATE OR REPLACE FUNCTION acemq._state_resolve(argument text, given jsonb, path text) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off
AS $$
DECLARE
    result jsonb := '{}'::jsonb;
    written text;
    value jsonb;
    relation regclass;
    name text;
BEGIN
    IF jsonb_typeof(given) IS DISTINCT FROM 'object' THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('argument "%s" must be a JSON object', argument),
            HINT = 'Its keys are the names of tables.';
    END IF;
    FOR written, value IN SELECT * FROM jsonb_each(given) LOOP
        PERFORM set_config('search_path', path, true);
        BEGIN
            relation := pg_catalog.to_regclass(written);
        EXCEPTION WHEN invalid_name OR syntax_error OR feature_not_supported THEN
            relation := NULL;
        END;
        SET LOCAL search_path = pg_catalog, pg_temp;
        name := (pg_identify_object('pg_class'::regclass, relation, 0)).identity;
        IF relation IS NULL THEN
            RAISE undefined_table USING
                MESSAGE = format('table %s in argument "%s" does not exist', written, argument),
                HINT = coalesce(acemq._state_quotes_hint(written, '{}'),
                                'Name its schema, unless that is in the search_path.');
        ELSIF jsonb_exists(result, name) THEN
            RAISE duplicate_object USING
                MESSAGE = format('argument "%s" names %s twice', argument, name),
                HINT = 'Name each table once. Join two queries with UNION.';
        END IF;
        result := result || jsonb_build_object(name, value);
    END LOOP;
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._state_resolve IS
    'internal: an object whose keys are tables, with their names qualified';

CREATE OR REPLACE FUNCTION acemq._state_quotes_hint(written text, tables jsonb) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'In SQL these names need double quotes: ' || string_agg(quote_ident(name), ', ') || '.'
    FROM (SELECT nspname FROM pg_namespace
          UNION SELECT relname FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'f')
          UNION SELECT attname FROM jsonb_object_keys(tables) t
                JOIN pg_attribute ON attrelid = t::regclass
          ORDER BY 1) AS known (name)
    WHERE name !~ '^[a-z0-9_]*$' AND lower(name) IN (
        SELECT lower(word COLLATE "C") FROM regexp_split_to_table(
            regexp_replace(written, '"[^"]*"', ' ', 'g'), E'[\\s.,()=<>|]+') word
        UNION SELECT lower(written COLLATE "C"))
$$;
COMMENT ON FUNCTION acemq._state_quotes_hint IS
    'internal: a hint at the names that a text has without the quotes they need; null if it has none';

-- The pattern only proposes the keys.  If it misses one, _state_try() refuses the query.
CREATE OR REPLACE FUNCTION acemq._state_entries(tables jsonb, columns jsonb) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    letter constant text := E'([a-z_]|[^\\x01-\\x7f])';
    pattern constant text := format(E'changed"{0,1}\\s*[.]\\s*(("[^"]+")+|%1$s(%1$s|[0-9$])*)', letter);
    result jsonb := '{}'::jsonb;
    t record;
    names text[];
    listed text[];
    wrong text;
BEGIN
    FOR t IN SELECT key, q.value AS query, nullif(c.value, 'null') AS list
             FROM jsonb_each(tables) q FULL JOIN jsonb_each(columns) c USING (key) LOOP
        IF t.query IS NULL OR jsonb_typeof(t.query) NOT IN ('string', 'null') THEN
            RAISE invalid_parameter_value USING
                MESSAGE = format('argument "tables" has no query for %s', t.key),
                HINT = 'Give the query as a string, or null for a table that never changes.';
        ELSIF jsonb_typeof(t.list) <> 'array' THEN
            RAISE invalid_parameter_value USING
                MESSAGE = format('argument "columns" has no array for %s', t.key),
                HINT = 'For example: {"customers": ["name"]}.';
        END IF;
        names := ARRAY(SELECT attname FROM pg_attribute
                       WHERE attrelid = t.key::regclass AND attnum > 0 AND NOT attisdropped);
        -- A listed column has its exact name, or is quoted as in SQL.
        listed := ARRAY(
            SELECT DISTINCT CASE WHEN name <> ALL (names) AND name ~ '^("[^"]+")+$'
                                 THEN (parse_ident(name))[1] ELSE concat(name) END COLLATE "C"
            FROM jsonb_array_elements_text(t.list) name ORDER BY 1);
        FOR wrong IN SELECT unnest(listed) EXCEPT SELECT unnest(names) LOOP
            RAISE undefined_column USING
                MESSAGE = format('column "%s" of %s in argument "columns" does not exist',
                                 wrong, t.key),
                HINT = format('Its columns are %s.', to_json(names));
        END LOOP;
        result := result || jsonb_build_object(t.key, jsonb_build_object(
            'query', rtrim(t.query #>> '{}', E'; \t\r\n'),
            'keys', ARRAY(SELECT (parse_ident(m[1]))[1]::name
                          FROM regexp_matches((t.query #>> '{}') COLLATE "C", pattern, 'gi') m
                          INTERSECT SELECT unnest(names)::name ORDER BY 1),
            'columns', CASE WHEN t.list IS NOT NULL THEN listed END));
    END LOOP;
    RETURN result;
END $$;
COMMENT ON FUNCTION acemq._state_entries IS 'internal: the value of acemq.state_view.tables';

-- Runs the consumer's own statements for no id and no key, which plans them.  Inside a SECURITY DEFINER
-- function the role cannot be set, so there the caller stands in for it.  22012 comes from the trap of
-- _state_changed().
CREATE OR REPLACE FUNCTION acemq._state_try(
    source regclass, id_type text, tables jsonb, path text, role name) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    caller_role constant text := current_setting('role');
    target acemq._state_target;
    t record;
BEGIN
    target.source := source;
    target.id_type := id_type;
    BEGIN
        PERFORM set_config('role', role, true) WHERE role <> current_user;
    EXCEPTION WHEN insufficient_privilege THEN
        role := current_user;
    END;
    FOR t IN SELECT NULL AS name, NULL AS entry UNION ALL
             SELECT * FROM jsonb_each(tables) WHERE value ->> 'query' IS NOT NULL LOOP
        DECLARE
            query constant text := t.entry ->> 'query';
        BEGIN
            IF query IS NULL THEN
                PERFORM FROM acemq._state_rows(target, '{}');
            ELSE
                PERFORM FROM acemq._state_key_pages(target, t.name, t.entry, path, NULL);
            END IF;
        EXCEPTION WHEN OTHERS THEN
            RAISE USING ERRCODE = replace(SQLSTATE, '22012', '42P10'),
                MESSAGE = format('could not plan %s: %s',
                                 coalesce('the query for ' || t.name, source::text),
                                 CASE SQLSTATE WHEN '22012' THEN 'it uses the whole row "changed"'
                                               ELSE SQLERRM END),
                HINT = CASE WHEN query IS NULL AND SQLSTATE IN ('42P01', '42883', '42704')
                    THEN 'A function of the view finds names only in the view''s schema. Qualify '
                         'them, or give the function a SET search_path.'
                    WHEN SQLSTATE = '42501' OR query IS NULL
                    THEN format('The consumer''s role "%s" must be able to read all rows. Grant it '
                                'SELECT, or give a role in argument "run_as" to which row security '
                                'does not apply.', role)
                    ELSE concat_ws(
                        ' ', 'Select one column with the view''s ids, and use the row only as '
                             'changed.COLUMN.',
                        CASE WHEN SQLSTATE IN ('42703', '42P01', '42601')
                             THEN acemq._state_quotes_hint(query, tables) END) END;
        END;
    END LOOP;
    PERFORM set_config('role', caller_role, true) WHERE current_setting('role') <> caller_role;
END $$;
COMMENT ON FUNCTION acemq._state_try IS 'internal: raises the errors that the consumer would meet';

CREATE OR REPLACE FUNCTION acemq._state_alter_triggers(commands text[]) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    command text;
BEGIN
    FOREACH command IN ARRAY commands LOOP
        EXECUTE command;
    END LOOP;
EXCEPTION WHEN insufficient_privilege THEN
    RAISE insufficient_privilege USING MESSAGE = SQLERRM,
        HINT = 'Call it as the owner of the view''s tables, who may create and drop their triggers.';
END $$;
COMMENT ON FUNCTION acemq._state_alter_triggers IS 'internal: runs these commands as the caller';

CREATE OR REPLACE FUNCTION acemq._state_define(
    exchange text, name text, source regclass, tables jsonb, version integer, columns jsonb,
    run_as name, schemas name[]) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off
AS $$
DECLARE
    path constant text := array_to_string(array_append(ARRAY(
        SELECT quote_ident(s) FROM unnest(schemas) s WHERE s !~ '^pg_temp_'), 'pg_temp'), ', ');
    stored record;
BEGIN
    -- PHP encodes an empty map as [], and many drivers a missing one as JSON null.
    columns := coalesce(nullif(nullif(columns, 'null'), '[]'), '{}');
    tables := acemq._state_entries(acemq._state_resolve('tables', tables, path),
                                   acemq._state_resolve('columns', columns, path));
    stored := acemq._state_store(current_user::acemq._caller, exchange, name, source, version, tables,
                                 path, run_as);
    PERFORM acemq._state_try(source, stored.id_type, tables, path, stored.role);
    PERFORM acemq._state_alter_triggers(stored.commands);
    PERFORM acemq._state_heal(current_user::acemq._caller, exchange, name, version, stored.former_source);
END $$;
COMMENT ON FUNCTION acemq._state_define IS 'internal: state_define() with the caller''s schemas';

CREATE OR REPLACE FUNCTION acemq.state_define(
    exchange text, name text, source regclass, tables jsonb, version integer DEFAULT 1,
    columns jsonb DEFAULT NULL, run_as name DEFAULT NULL) RETURNS void
    LANGUAGE sql
AS $$
    SELECT acemq._state_define(exchange COLLATE pg_catalog."default", name, source, tables,
                               coalesce(version, 1), columns, run_as, pg_catalog.current_schemas(false))
$$;
COMMENT ON FUNCTION acemq.state_define IS
    'publishes a view, by making its triggers, its queue and its consumer match, and refreshes copies '
    'that may be stale. For each table, tables has the query that finds the ids of a changed row';

CREATE OR REPLACE FUNCTION acemq.state_drop(exchange text, name text, version integer DEFAULT 1)
RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT acemq._state_alter_triggers(acemq._state_remove(
        current_user::acemq._caller, exchange COLLATE "default", name, coalesce(version, 1)))
$$;
COMMENT ON FUNCTION acemq.state_drop IS
    'removes the triggers, the queue and the consumer that state_define() has made';
