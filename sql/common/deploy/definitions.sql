-- acemq.definitions(): the SQL that recreates this database's topology, schemas, consumers, sagas and
-- published views.
--
-- Each helper returns the statements of one deploy, or with NULL those of none, in the order in which they must run.
-- Defaults are left out.

CREATE OR REPLACE FUNCTION acemq._binding_statement(binding jsonb) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._statement(
        concat(CASE WHEN bound THEN 'bind' ELSE 'unbind' END, CASE WHEN queue IS NULL THEN '_exchange' END),
        acemq._literal(coalesce(queue, destination)), acemq._literal(exchange), acemq._literal(routing_key),
        acemq._named_argument('arguments', arguments::text, '{}'))
    FROM jsonb_to_record(binding)
         AS b (queue text, destination text, exchange text, routing_key text, arguments jsonb, bound boolean)
$$;
COMMENT ON FUNCTION acemq._binding_statement IS 'internal: the statement that makes or removes a binding';

CREATE OR REPLACE FUNCTION acemq._declaration_statement(kind text, name text, definition jsonb) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE
        WHEN kind = 'binding' THEN acemq._binding_statement(definition)
        WHEN route IS NOT NULL
        THEN acemq._statement('declare_pipeline', quoted, acemq._literal(string_to_array(route, ',')::text))
        WHEN kind = 'exchange'
        THEN acemq._statement('declare_exchange', quoted, acemq._named_argument('type', type, 'topic'),
                              acemq._named_argument('arguments', arguments::text, '{}'),
                              acemq._named_argument('unroutable', unroutable, 'retry'))
        WHEN type = 'stream'
        THEN acemq._statement('declare_stream', quoted,
                              acemq._named_argument('max_age', lower(arguments ->> 'x-max-age')),
                              'max_bytes => ' || (arguments -> 'x-max-length-bytes')::bigint,
                              'segment_bytes => ' || (arguments -> 'x-stream-max-segment-size-bytes')::bigint)
        ELSE acemq._statement('declare_queue', quoted, acemq._named_argument('type', type, 'quorum'),
                              CASE WHEN NOT dead_letter THEN 'dead_letter => false' END,
                              acemq._named_argument('arguments', (arguments - implied)::text, '{}')) END
    FROM jsonb_to_record(definition)
         AS d (type text, unroutable text, route text, dead_letter boolean, arguments jsonb),
         acemq._literal(name) quoted,
         array_append(CASE WHEN dead_letter THEN '{x-dead-letter-exchange, x-dead-letter-routing-key}'::text[] END,
                      'x-queue-type') implied
$$;
COMMENT ON FUNCTION acemq._declaration_statement IS 'internal: the statement that makes a declaration';

CREATE OR REPLACE FUNCTION acemq._topology_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH every_declared AS (
        SELECT kind, CASE kind WHEN 'binding' THEN acemq._binding_name(meant) ELSE name END AS name, deploy, meant, d.*
        FROM acemq.declaration, acemq._without_stand_ins(definition) meant,
             jsonb_to_record(meant) AS d (route text, exchange text, queue text, routing_key text, bound boolean)
        -- An unbind stays only until the broker has done it.  The queue of a saga or view is named after the database.
        WHERE meant IS NOT NULL AND bound IS NOT FALSE
          AND (kind, name) NOT IN (SELECT 'queue', c.queue FROM acemq.consumer c
                                   WHERE c.mode = 'saga' OR c.name IN (SELECT consumer FROM acemq._published_view))),
    declared AS (SELECT * FROM every_declared WHERE deploy IS NOT DISTINCT FROM of_deploy)
    SELECT statement FROM (
        SELECT CASE WHEN route IS NOT NULL THEN 2 WHEN kind = 'exchange' THEN 1 WHEN kind = 'queue' THEN 4 ELSE 5 END,
               name, acemq._declaration_statement(kind, name, meant)
        FROM declared
        UNION ALL
        -- declare_pipeline() also declares and binds a queue for each step, which may have been removed since.
        SELECT 3, step_queue,
               CASE WHEN EXISTS (SELECT FROM every_declared q WHERE q.kind = 'queue' AND q.name = step_queue)
                    THEN acemq._statement('unbind', acemq._literal(step_queue), acemq._literal(name), acemq._literal(step))
                    ELSE acemq._statement('undeclare', acemq._literal('queue'), acemq._literal(step_queue)) END
        FROM declared p, string_to_table(route, ',') step, concat(name, '.', step) step_queue
        WHERE NOT EXISTS (SELECT FROM every_declared b WHERE (b.queue, b.exchange, b.routing_key) = (step_queue, p.name, step))
    ) AS statements (part, name, statement)
    ORDER BY part, name COLLATE "C", statement COLLATE "C"
$$;
COMMENT ON FUNCTION acemq._topology_definitions IS 'internal: the statements that declare exchanges, queues and bindings';

-- The registry's tables may belong to another role, whose index expressions must not run as the extension's owner.
CREATE OR REPLACE FUNCTION acemq._store_rows(table_name text) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    result jsonb;
BEGIN
    -- _find() skips a table that is locked, so wait for it first.
    EXECUTE format('LOCK acemq.%I IN ACCESS SHARE MODE', table_name);
    SELECT example INTO STRICT result
    FROM acemq._find(format('SELECT jsonb_agg(t)::text FROM acemq.%I t', table_name), VARIADIC ARRAY[table_name]);
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._store_rows IS 'internal: the rows of a table as a JSON array, read as the table''s owner';

-- An import outside a deploy counts as a migration's, which no rollback withdraws.  So a version that
-- deploys have brought is imported by the first that registers it, or by '' if none does any more.
CREATE OR REPLACE FUNCTION acemq._schema_imports() RETURNS TABLE (importer text, id integer, statement text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT (SELECT CASE WHEN NOT bool_or(d.deploy = '' AND d.is_named)
                        THEN coalesce(min(d.deploy) FILTER (WHERE d.is_named), '') END
            FROM acemq.deploy_schema d WHERE d.subject = r.subject AND d.version = r.schema_version),
           id, acemq._statement('schema_import', id::text, acemq._literal(subject), acemq._literal(format),
                                acemq._literal(definition), 'version => ' || schema_version)
    FROM jsonb_to_recordset(acemq._store_rows('schema_registry'))
         AS r (id integer, subject text, format text, definition text, schema_version integer)
$$;
COMMENT ON FUNCTION acemq._schema_imports IS 'internal: the statements that import schemas, each with its deploy';

-- The versions that all files omit get into that state by a deploy that registers and then omits them.
CREATE OR REPLACE FUNCTION acemq._schema_definitions() RETURNS SETOF text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH imports AS MATERIALIZED (SELECT * FROM acemq._schema_imports())
    (SELECT statement FROM imports WHERE importer IS NULL ORDER BY id)
    UNION ALL
    SELECT unnest(begin_it || array_agg(statement ORDER BY id) || ARRAY[end_it, begin_it, end_it])
    FROM imports, LATERAL (VALUES (acemq._statement('deploy_begin', acemq._literal('omitted schemas')),
                                   'SELECT * FROM acemq.deploy_end();')) AS v (begin_it, end_it)
    WHERE importer = '' GROUP BY begin_it, end_it
    UNION ALL
    (SELECT acemq._statement('schema_set_compatibility', acemq._literal(subject), acemq._literal(level))
     FROM jsonb_to_recordset(acemq._store_rows('schema_compatibility')) AS r (subject text, level text)
     ORDER BY subject COLLATE "C")
$$;
COMMENT ON FUNCTION acemq._schema_definitions IS
    'internal: the statements that import the schemas that no deploy registers, and set compatibility levels';

-- Without these the deploy would omit the schemas that were imported before it.
CREATE OR REPLACE FUNCTION acemq._named_schema_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('SELECT acemq.schema_register_as(subject, schema_version, format, definition) '
                  'FROM acemq.schema_by_id(%s);', s.id)
    FROM acemq.deploy_schema d,
         LATERAL (SELECT max(id) AS id FROM acemq.schema_versions(d.subject) WHERE schema_version = d.version) s
    WHERE d.deploy = of_deploy AND d.is_named AND s.id IS NOT NULL ORDER BY d.subject, d.version
$$;
COMMENT ON FUNCTION acemq._named_schema_definitions IS 'internal: the statements with which a deploy names its JSON schemas';

CREATE OR REPLACE FUNCTION acemq._consumer_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT statement FROM acemq.consumer c, LATERAL (
        SELECT 1, acemq._statement('consumer_define', acemq._literal(name), acemq._literal(queue),
                                   acemq._literal(acemq._consumer_signature(c)) || '::regprocedure',
                                   acemq._literal(acemq._options_to_recreate(c)::text))
        UNION ALL
        SELECT 2, acemq._defer_statement(name, event) FROM jsonb_object_keys(deferred) event
    ) AS statements (part, statement)
    WHERE mode <> 'saga' AND name NOT IN (SELECT consumer FROM acemq._published_view)
      AND deploy IS NOT DISTINCT FROM of_deploy ORDER BY name, part, statement COLLATE "C"
$$;
COMMENT ON FUNCTION acemq._consumer_definitions IS 'internal: the statements that define consumers';

-- A step is stored as it was given, except that an interval NAME becomes the number NAME_ms.
CREATE OR REPLACE FUNCTION acemq._step_as_given(step jsonb) RETURNS jsonb
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT jsonb_object_agg(regexp_replace(key, '_ms$', ''),
                            CASE WHEN key ~ '_ms$' THEN to_jsonb(value::text || ' ms') ELSE value END)
    FROM jsonb_each(step)
$$;
COMMENT ON FUNCTION acemq._step_as_given IS 'internal: a stored saga step in the form that saga_define() takes';

CREATE OR REPLACE FUNCTION acemq._saga_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT statement
    FROM (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC) s
    JOIN acemq.consumer c ON c.name = 'saga:' || s.name AND c.deploy IS NOT DISTINCT FROM of_deploy,
    LATERAL (
        SELECT 1, acemq._statement('saga_define', acemq._literal(s.name),
                                   acemq._literal(jsonb_agg(acemq._step_as_given(step) ORDER BY n)::text),
                                   acemq._named_argument('run_as', c.run_as))
        FROM jsonb_array_elements(s.steps) WITH ORDINALITY AS e (step, n)
        UNION ALL
        SELECT 2, acemq._statement('consumer_alter', acemq._literal(c.name),
                                   string_agg(acemq._named_argument(key, value), ', ' ORDER BY key COLLATE "C"))
        FROM jsonb_each_text(acemq._options_to_recreate(c) - '{run_as, mode, idempotency_key}'::text[]) HAVING count(*) > 0
    ) AS statements (part, statement)
    ORDER BY s.name, part
$$;
COMMENT ON FUNCTION acemq._saga_definitions IS 'internal: the statements that define sagas and change the options of their consumers';

-- The queries find their names in the search_path, so the statement sets that for its call alone.
CREATE OR REPLACE FUNCTION acemq._state_definitions(of_deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT statement
    FROM acemq._published_view v
    JOIN acemq.consumer c ON c.name = v.consumer AND c.deploy IS NOT DISTINCT FROM of_deploy,
    LATERAL (
        SELECT 1, format(
            'SELECT set_config(%1$L, %2$s, true), acemq.state_define(%3$s), set_config(%1$L, path, true) '
            'FROM current_setting(%1$L) path;', 'search_path', acemq._literal(v.search_path),
            concat_ws(', ', acemq._literal(v.exchange), acemq._literal(v.name), acemq._literal(v.source),
                      acemq._literal(coalesce(jsonb_object_agg(t.key, value -> 'query'), '{}')::text),
                      'version => ' || nullif(v.version, 1),
                      acemq._named_argument('columns', (jsonb_object_agg(t.key, value -> 'columns')
                                                        FILTER (WHERE value -> 'columns' <> 'null'))::text),
                      acemq._named_argument('run_as', c.run_as)))
        FROM jsonb_each(v.tables) t
        UNION ALL
        SELECT 2, acemq._statement('consumer_alter', acemq._literal(c.name), string_agg(
                      acemq._named_argument(option, to_jsonb(c) ->> option), ', ' ORDER BY option COLLATE "C"))
        FROM jsonb_concat(acemq._consumer_defaults(c.name, false, c.batch_size), acemq._state_options()) defaults,
             jsonb_object_keys(defaults - 'run_as') option
        WHERE to_jsonb(c) -> option <> to_jsonb(jsonb_populate_record(c, defaults)) -> option
        HAVING count(*) > 0
    ) AS statements (part, statement)
    ORDER BY v.key, part
$$;
COMMENT ON FUNCTION acemq._state_definitions IS
    'internal: the statements that publish views and change the options of their consumers';

CREATE OR REPLACE FUNCTION acemq.definitions() RETURNS text
    LANGUAGE sql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres SET extra_float_digits = 1 SET jit = off
AS $$
    WITH imports AS MATERIALIZED (SELECT * FROM acemq._schema_imports())
    SELECT coalesce(string_agg(statement || E'\n', '' ORDER BY deploy NULLS FIRST, part, n), '')
    FROM (SELECT deploy FROM acemq.declaration UNION SELECT deploy FROM acemq.consumer
          UNION SELECT deploy FROM acemq.deploy_schema WHERE is_named AND deploy <> '' UNION SELECT NULL) deploys,
    LATERAL (
        SELECT 0, acemq._statement('deploy_begin', acemq._literal(deploy)), 1 WHERE deploy IS NOT NULL
        UNION ALL SELECT 1, * FROM acemq._topology_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 2, * FROM acemq._schema_definitions() WITH ORDINALITY WHERE deploy IS NULL
        UNION ALL SELECT 2, statement, id FROM imports WHERE importer = deploy
        UNION ALL SELECT 3, * FROM acemq._named_schema_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 4, * FROM acemq._consumer_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 5, * FROM acemq._saga_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 6, * FROM acemq._state_definitions(deploy) WITH ORDINALITY
        UNION ALL SELECT 7, 'SELECT * FROM acemq.deploy_end();', 1 WHERE deploy IS NOT NULL
    ) AS statements (part, statement, n)
$$;
COMMENT ON FUNCTION acemq.definitions IS
    'returns SQL that recreates the topology, schemas, compatibility levels, consumers, sagas and published views';

CREATE OR REPLACE FUNCTION acemq._warn_without_definitions() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF EXISTS (TABLE acemq.declaration) OR EXISTS (TABLE acemq.consumer) THEN
        RETURN;
    ELSIF acemq.definitions() = '' THEN
        PERFORM acemq._warn('this restored database has no definitions',
            detail => 'Exchanges, queues, consumers, sagas and schemas are rows, so a schema-only dump omits them.',
            hint => 'If the original has any, call acemq.definitions() there and run the result here.');
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._warn_without_definitions IS 'internal: what relay_resume() says after a schema-only dump was loaded';
