-- A definition of state_define() compared with the catalogs, for that call and for the doctor.
-- Nothing here takes a lock on a user's table, or runs a user's code.  The doctor calls these functions
-- for each view, and planning their queries takes longer than running them, so they keep their plans.
-- Hash and merge joins would read whole catalogs.

-- pg_depend omits a reference to a whole row, as in json_agg(l), so that is looked up in the view's
-- parse tree.  A trigger cannot compare a virtual column, so those behind it count in its place.
-- A trigger does not fire for the tables that inherit from its own, unless they are partitions or
-- TimescaleDB's chunks.
CREATE OR REPLACE FUNCTION acemq._state_reads(source regclass)
RETURNS TABLE (relation regclass, columns name[])
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = force_generic_plan SET jit = off SET enable_seqscan = off
    SET enable_hashjoin = off SET enable_mergejoin = off
AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH RECURSIVE used (class, object, part, rule) AS (
        SELECT 'pg_class'::regclass::oid, source::oid, 0, NULL::oid
        UNION
        SELECT refclassid, refobjid, refobjsubid, r.oid FROM used
        LEFT JOIN pg_class v ON (class, object, relkind) = (v.tableoid, v.oid, 'v')
        LEFT JOIN pg_rewrite r ON (ev_class, ev_type) = (v.oid, '1')
        LEFT JOIN pg_attribute
        ON (class, object, part, attgenerated) = ('pg_class'::regclass, attrelid, attnum, 'v')
        LEFT JOIN pg_attrdef e ON (adrelid, adnum) = (attrelid, attnum)
        JOIN pg_depend ON classid = coalesce(r.tableoid, e.tableoid, class)
                      AND objid = coalesce(r.oid, e.oid, object)
        WHERE coalesce(r.oid, e.oid) IS NOT NULL OR class = 'pg_proc'::regclass),
    tables AS (
        SELECT c.oid, array_agg(part) AS parts, bool_or(
                   c.oid = source OR ev_action::text ~ format('varattno 0 .vartype %s ', reltype)
               ) AS is_whole
        FROM used JOIN pg_class c ON (class, object) = (c.tableoid, c.oid)
        LEFT JOIN pg_rewrite r ON r.oid = rule
        WHERE relkind IN ('r', 'p', 'm', 'f') GROUP BY c.oid),
    reads (relation, columns) AS (
        SELECT oid, ARRAY(SELECT attname FROM pg_attribute
                          WHERE attrelid = oid AND attnum > 0 AND NOT attisdropped
                            AND attgenerated <> 'v' AND (is_whole OR attnum = ANY (parts)))
        FROM tables
        UNION
        SELECT inhrelid, columns FROM reads JOIN pg_inherits ON inhparent = relation
        JOIN pg_class c ON c.oid = inhrelid
        WHERE NOT relispartition AND relnamespace::regnamespace::text <> '_timescaledb_internal')
    SELECT relation::regclass, columns FROM reads;
END $$;
COMMENT ON FUNCTION acemq._state_reads IS
    'internal: the tables that the catalogs show a view to read, and their columns';

-- PostgreSQL keeps a body in quotes only as text.  Its comments are left out, but not its strings, which
-- EXECUTE may run.  A false alarm is loud, and clock_timestamp() or another name ends it.
CREATE OR REPLACE FUNCTION acemq._state_mentions_time(body text) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    a_string constant text := $p$'[^']*'$p$;
    a_comment constant text := E'--[^\\n]*|/[*]([^*]|[*]+[^*/])*[*]+/';
    moment constant text := $p$'(now|today|tomorrow|yesterday)'$p$;
    mentions constant text[] := ARRAY[
        E'\\m(now|transaction_timestamp|statement_timestamp)"{0,1}\\s*[(]\\s*[)]',
        E'(^|[^."''])\\m(current_date|(current_|local)time(stamp){0,1})\\M',
        E'\\mage\\s*[(]([^(),]|[(][^()]*[)])+[)]', -- with one argument
        moment || E'\\s*::\\s*(date|time)',
        E'\\m(date|time|timestamp|timestamptz|zone)\\s*' || moment];
BEGIN
    RETURN regexp_replace(body COLLATE "C", format('(%s)|%s', a_string, a_comment), E'\\1 ', 'g')
           ~* ANY (mentions);
END $$;
COMMENT ON FUNCTION acemq._state_mentions_time IS
    'internal: whether the text of a function seems to read the time of the transaction';

CREATE OR REPLACE FUNCTION acemq._state_problems(v acemq.state_view)
RETURNS TABLE (code text, problem text, hint text)
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = force_generic_plan SET jit = off SET enable_seqscan = off
    SET enable_hashjoin = off SET enable_mergejoin = off
AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH named AS (
        SELECT key AS name, c.oid AS relation, relkind, entry.*
        FROM jsonb_each(v.tables) LEFT JOIN pg_class c ON c.oid = acemq._state_relation(key),
             jsonb_to_record(value) AS entry (query text, keys name[], columns name[])),
    reads AS (
        SELECT r.relation, r.columns AS read, n.name, n.keys, n.columns
        FROM acemq._state_reads(acemq._state_relation(v.source)) r LEFT JOIN named n
        ON n.relation = r.relation OR n.relation IN (SELECT pg_partition_ancestors(r.relation)))
    SELECT '42P01', format('%s does not exist', name),
           'Create it again, or call acemq.state_define() with the present names.'
    FROM (SELECT v.source UNION ALL SELECT name FROM named) AS wanted (name)
    WHERE acemq._state_relation(name) IS NULL
    UNION ALL
    SELECT '22023', format('argument "tables" lacks %s, which %s reads',
                           string_agg(DISTINCT relation::text, ', '), v.source),
           'Give acemq.state_define() a query for each table, or null if its rows never change.'
    FROM reads WHERE name IS NULL HAVING count(*) > 0
    UNION ALL
    SELECT '42710', format('argument "tables" names both %s and its partition %s', a.name, b.name),
           'Name only the partitioned table.'
    FROM named a JOIN named b
    ON a.name <> b.name AND a.relation IN (SELECT pg_partition_ancestors(b.relation))
    UNION ALL
    SELECT '42809', format('argument "tables" has a query for %s, which is not a local table', name),
           'Name the tables behind a view. For a materialized view or a foreign table, pass null, '
           'and call acemq.state_refresh() after it has changed.'
    FROM named WHERE query IS NOT NULL AND relkind NOT IN ('r', 'p')
    UNION ALL
    SELECT CASE WHEN attname IS NULL THEN '42703' ELSE '0A000' END,
           format('column %I of %s %s', wanted, name,
                  CASE WHEN attname IS NULL THEN 'does not exist' ELSE 'is virtual' END),
           CASE WHEN attname IS NULL THEN 'Call acemq.state_define() with the present columns.'
                ELSE 'A trigger gets no value for it. Make the generated column STORED.' END
    FROM named CROSS JOIN unnest(keys || columns) wanted
    LEFT JOIN pg_attribute ON (attrelid, attname) = (relation, wanted) AND attnum > 0
    WHERE relation IS NOT NULL AND (attname IS NULL OR attgenerated = 'v')
    UNION ALL
    SELECT '22023', format('argument "columns" lacks %I of %s, which %s reads', wanted, name, v.source),
           'Add the column to the list of acemq.state_define(), or leave the list out.'
    FROM reads, unnest(read) wanted WHERE columns IS NOT NULL AND wanted <> ALL (keys || columns)
    UNION ALL
    -- Up to 8, a value function is CURRENT_DATE or the like.  age() of one argument reads that too.
    SELECT '0A000', format('%s reads the time of the transaction, in %s', v.source, min(
               pg_describe_object(coalesce(c.tableoid, class), coalesce(c.oid, object), 0))),
           'No write tells when such a row changes. Use clock_timestamp() and a timer: see '
           'docs/outbox/scheduling.md#rows-that-appear-or-end-at-a-time.'
    FROM acemq._state_uses(v) LEFT JOIN pg_rewrite r ON (class, object) = (r.tableoid, r.oid)
    LEFT JOIN pg_class c ON c.oid = ev_class
    LEFT JOIN pg_proc p ON (class, object) = (p.tableoid, p.oid)
    WHERE is_run AND (
        concat(ev_action, prosqlbody, proargdefaults) COLLATE "C" ~ format(
            'SQLVALUEFUNCTION .op [0-8] |FUNCEXPR .funcid (%s) ', array_to_string(
                '{now(), transaction_timestamp(), statement_timestamp(), age(timestamp),
                  age(timestamptz)}'::regprocedure[]::oid[], '|'))
        OR acemq._state_mentions_time(prosrc))
    HAVING count(*) > 0;
END $$;
COMMENT ON FUNCTION acemq._state_problems IS
    'internal: where a definition does not fit its view and tables';

CREATE OR REPLACE FUNCTION acemq._state_may_read(role name, source regclass) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT bool_and(has_column_privilege(role, source, attnum, 'SELECT'))
    FROM pg_attribute WHERE attrelid = source AND attnum > 0
$$;
COMMENT ON FUNCTION acemq._state_may_read IS 'internal: whether a role may read all columns of a source';

CREATE OR REPLACE FUNCTION acemq._state_trigger_name(key text) RETURNS text LANGUAGE sql STABLE
    RETURN 'acemq_state_' || left(encode(sha256(convert_to(key, 'UTF8')), 'hex'), 12);
COMMENT ON FUNCTION acemq._state_trigger_name IS
    'internal: how the names of a definition''s triggers begin';

-- Only the plain install has _state_lastval().  A partition or a chunk has a copy of the trigger.
-- pg_trigger has no index on the function, so pg_depend finds them without reading other triggers.
CREATE OR REPLACE FUNCTION acemq._state_triggers(with_copies boolean DEFAULT false)
RETURNS SETOF pg_trigger
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    RETURN QUERY
    SELECT t.* FROM pg_depend, LATERAL (SELECT * FROM pg_trigger WHERE oid = objid OFFSET 0) t
    WHERE (classid, refclassid) = ('pg_trigger'::regclass, 'pg_proc'::regclass)
      AND refobjid IN ('acemq._state_keys'::regproc::oid, to_regproc('acemq._state_lastval')::oid)
      AND (with_copies OR tgparentid = 0 AND '_timescaledb_internal' <> (
               SELECT relnamespace::regnamespace::text FROM pg_class c WHERE c.oid = tgrelid));
END $$;
COMMENT ON FUNCTION acemq._state_triggers IS 'internal: the triggers that state_define() has created';

-- A trigger that is already right gets no command, because that would lock its table.  The arguments
-- of _state_keys() are the definition's key, the table, the number of keys and their columns.  With a
-- list, the columns to compare follow.  The triggers fire in the order of their names.
--
-- A logical subscription fires only triggers that are enabled always, and replacing one resets that.
-- If the subscription has the outbox too, the keys come from its publisher.
CREATE OR REPLACE FUNCTION acemq._state_trigger_changes(views acemq.state_view[])
RETURNS TABLE (key text, relation regclass, command text)
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = force_generic_plan SET jit = off
AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH defined AS (SELECT key, tables, acemq._state_trigger_name(key) AS prefix FROM unnest(views)),
    wanted AS (
        SELECT d.key, acemq._state_relation(t.key) AS relation, f.*
        FROM defined d, jsonb_each(tables) t,
             jsonb_to_record(value) AS entry (query text, keys text[], columns text[]),
             LATERAL (VALUES
                 (prefix, 'acemq._state_lastval', '{}'),
                 (prefix || '_keys', 'acemq._state_keys',
                  ARRAY[d.key, t.key, cardinality(keys)::text] || keys
                  || CASE WHEN columns IS NOT NULL THEN keys || columns END)
             ) AS f (name, function, arguments)
        WHERE query IS NOT NULL AND to_regproc(function) IS NOT NULL),
    present AS (SELECT key, tgrelid, tgname, tgargs FROM acemq._state_triggers()
                JOIN defined ON prefix = left(tgname, 24) COLLATE "default"),
    subscribed AS (
        SELECT srrelid AS copy, coalesce(relid, srrelid) AS tgrelid
        FROM pg_subscription_rel s LEFT JOIN pg_partition_ancestors(srrelid) ON true
        WHERE NOT EXISTS (SELECT FROM pg_subscription_rel
                          WHERE (srsubid, srrelid) = (s.srsubid, 'acemq.outbox'::regclass))),
    copies AS (SELECT tgname, tgrelid AS copy, coalesce(relid, tgrelid) AS tgrelid, tgenabled
               FROM acemq._state_triggers(with_copies => true)
               LEFT JOIN pg_partition_ancestors(tgrelid) ON true
               WHERE tgenabled <> 'O' OR tgrelid IN (SELECT copy FROM subscribed))
    SELECT coalesce(w.key, p.key), coalesce(relation, tgrelid::regclass), CASE WHEN name IS NULL
        THEN format('DROP TRIGGER %I ON %s', tgname, tgrelid::regclass)
        ELSE format('CREATE OR REPLACE TRIGGER %I AFTER INSERT OR UPDATE OR DELETE ON %s '
                    'FOR EACH ROW EXECUTE FUNCTION %s(%s)%s', name, relation, function, literals, (
            SELECT string_agg(format('; ALTER TABLE %s ENABLE ALWAYS TRIGGER %I',
                                     copy::regclass, name), '')
            FROM (SELECT copy FROM subscribed s WHERE s.tgrelid = relation
                  UNION SELECT copy FROM copies c
                  WHERE (c.tgname, c.tgrelid) = (p.tgname, p.tgrelid) AND c.tgenabled IN ('A', 'R')) a)) END
    FROM wanted w FULL JOIN present p ON (tgrelid, tgname) = (relation::oid, name::name),
         LATERAL (SELECT string_agg(quote_literal(a), ', '),
                         string_agg(convert_to(a, getdatabaseencoding()) || decode('00', 'hex'), '')
                  FROM unnest(arguments) a) AS given (literals, bytes)
    WHERE name IS NULL OR relation IS NOT NULL AND (
        tgargs IS DISTINCT FROM coalesce(bytes, '')
        OR (tgname, tgrelid) IN (SELECT tgname, tgrelid FROM copies WHERE tgenabled <> 'A'))
    ORDER BY name IS NOT NULL, 2, 3;
END $$;
COMMENT ON FUNCTION acemq._state_trigger_changes IS
    'internal: the commands that make the triggers match these definitions';
