-- DDL can change what a view shows without firing a trigger, but it leaves traces in the catalogs.
-- The relay looks for those all the time, so nothing here may lock a user's relation, as
-- pg_get_viewdef() would.  docs/internals/published-views.md lists what each command leaves.

-- A column is an object of the class pg_attribute, whose number is the `part`.  pg_depend omits a
-- reference to a whole row, so that comes from the parse tree, as the row's type.  `is_run` marks the
-- rules and functions that reading the source runs.
CREATE OR REPLACE FUNCTION acemq._state_uses(v acemq.state_view)
RETURNS TABLE (class regclass, object oid, part integer, is_run boolean)
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = force_generic_plan SET jit = off SET enable_seqscan = off
    SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
AS $$
#variable_conflict use_column
DECLARE
    source constant oid := acemq._state_relation(v.source);
BEGIN
    RETURN QUERY
    WITH RECURSIVE used (class, object, part, is_run) AS (
        VALUES ('pg_class'::regclass, source, 0, true),
               ('pg_type', (SELECT reltype FROM pg_class WHERE oid = source), 0, false)
        UNION
        SELECT 'pg_class', acemq._state_relation(name), 0, false FROM jsonb_object_keys(v.tables) name
        UNION
        SELECT next.*, is_run AND next.class <> 'pg_type'::regclass FROM used, LATERAL (
            SELECT CASE refobjsubid WHEN 0 THEN refclassid ELSE 'pg_attribute'::regclass END::regclass,
                   refobjid, refobjsubid
            FROM pg_depend
            WHERE classid = CASE part WHEN 0 THEN class ELSE 'pg_class'::regclass END
              AND (objid, objsubid) = (object, part) AND refclassid <> 'pg_language'::regclass
              AND (classid <> 'pg_class'::regclass OR refclassid <> classid) -- not a table's parent
            UNION ALL
            SELECT 'pg_class', object, 0 WHERE part <> 0
            UNION ALL
            SELECT 'pg_class', inhrelid, 0 FROM pg_inherits
            WHERE class = 'pg_class'::regclass AND inhparent = object
            UNION ALL
            SELECT r.tableoid, r.oid, 0 FROM pg_class c JOIN pg_rewrite r ON ev_class = c.oid
            WHERE class = 'pg_class'::regclass AND (c.oid, relkind, ev_type) = (object, 'v', '1')
            UNION ALL
            SELECT 'pg_type', split_part(var, ' ', 2)::oid, 0
            FROM pg_rewrite, unnest((string_to_array(ev_action, 'varattno 0 '))[2 : ]) var
            WHERE class = 'pg_rewrite'::regclass AND oid = object
            UNION ALL
            SELECT 'pg_attribute', attrelid, attnum FROM pg_type t JOIN pg_attribute ON attrelid = typrelid
            WHERE class = 'pg_type'::regclass AND t.oid = object AND attnum > 0
            UNION ALL
            SELECT tableoid, oid, 0 FROM pg_cast -- row_to_json() calls it
            WHERE class = 'pg_type'::regclass AND (castsource, casttarget) = (object, 'json'::regtype)
        ) AS next (class, object, part))
    SELECT class, object, part, bool_or(is_run) FROM used GROUP BY 1, 2, 3;
END $$;
COMMENT ON FUNCTION acemq._state_uses IS
    'internal: all objects on which the catalogs show the rows of a published view to depend';

-- Each write gives a catalog's row another xmin or ctid, so a change that was undone counts too.
-- GRANT writes pg_class and pg_namespace, so only some of their columns count.  TRUNCATE gives a
-- table a new file, while REFRESH ... CONCURRENTLY only writes the row.
--
-- Until state_define() is called again, the triggers may miss some of the writes that the view shows.
-- Their count from the statistics then follows the digest, after a space.
CREATE OR REPLACE FUNCTION acemq._state_fingerprint(v acemq.state_view) RETURNS text
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = force_generic_plan SET jit = off SET enable_seqscan = off
    SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
AS $$
DECLARE
    queue constant text := acemq._state_queue(v.key);
    triggers constant text := acemq._state_trigger_name(v.key);
    role constant oid := (SELECT to_regrole(quote_ident(run_as)) FROM acemq._published_view p
                          JOIN acemq.consumer c ON c.name = p.consumer WHERE p.key = v.key);
    digest text;
BEGIN
    digest := acemq._state_digest(concat(queue, v.source, v.tables, ARRAY(
        SELECT concat_ws(' ', class::oid, object, part, CASE class
            WHEN 'pg_class'::regclass THEN ARRAY(
                SELECT concat_ws(' ', relname, relfilenode, CASE relkind WHEN 'm' THEN xmin END)
                FROM pg_class WHERE oid = object
                UNION ALL SELECT concat(xmin, ctid) FROM pg_inherits WHERE inhrelid = object
                UNION ALL SELECT concat(xmin, ctid) FROM pg_foreign_table WHERE ftrelid = object
                UNION ALL SELECT srsubid::text FROM pg_subscription_rel WHERE srrelid = object
                UNION ALL SELECT concat(xmin, ctid) FROM pg_trigger
                WHERE tgrelid = object AND starts_with(tgname, triggers))
            WHEN 'pg_attribute'::regclass THEN ARRAY(
                SELECT concat(xmin, ctid) FROM pg_attribute WHERE (attrelid, attnum) = (object, part))
            WHEN 'pg_namespace'::regclass THEN ARRAY(SELECT nspname::text FROM pg_namespace WHERE oid = object)
            ELSE ARRAY(SELECT concat(xmin, ctid) FROM (
                SELECT oid, xmin, ctid FROM pg_rewrite
                UNION ALL SELECT oid, xmin, ctid FROM pg_proc
                UNION ALL SELECT oid, xmin, ctid FROM pg_type
                UNION ALL SELECT enumtypid, xmin, ctid FROM pg_enum
                UNION ALL SELECT oid, xmin, ctid FROM pg_collation
                UNION ALL SELECT mapcfg, xmin, ctid FROM pg_ts_config_map
                UNION ALL SELECT oid, xmin, ctid FROM pg_ts_dict
                UNION ALL SELECT oid, xmin, ctid FROM pg_foreign_server
                UNION ALL SELECT oid, xmin, ctid FROM pg_foreign_data_wrapper
                UNION ALL SELECT oid, xmin, ctid FROM pg_extension) rows
                WHERE oid = object) END) COLLATE "C"
        FROM acemq._state_uses(v)
        UNION ALL
        SELECT revision::text FROM acemq.declaration -- see _record_missing()
        WHERE kind = 'queue' AND name = queue
        UNION ALL
        SELECT datcollversion FROM pg_database WHERE datname = current_database()
        UNION ALL
        SELECT concat(s.xmin, setting) FROM pg_db_role_setting s, unnest(setconfig) setting
        WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
          AND setrole IN (0, role) AND setting NOT LIKE 'acemq.%'
          AND setting ~ '^([^=]*[.]|lc_|default_text_search_config)'
        ORDER BY 1)));
    IF digest = v.fingerprint THEN
        RETURN digest;
    END IF;
    RETURN concat_ws(' ', digest, (
        SELECT sum(pg_stat_get_tuples_inserted(object) + pg_stat_get_tuples_updated(object)
                   + pg_stat_get_tuples_deleted(object))
        FROM acemq._state_uses(v)
        WHERE class = 'pg_class'::regclass AND is_run
          AND (EXISTS (SELECT FROM acemq._state_problems(v) WHERE code = '22023')
               OR EXISTS (SELECT FROM acemq._state_trigger_changes(ARRAY[v])))));
END $$;
COMMENT ON FUNCTION acemq._state_fingerprint IS
    'internal: a digest that changes with whatever can change a view''s rows and fires no trigger';
