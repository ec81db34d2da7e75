-- How acemq-relay notices migrations.  An event trigger cannot do that: an ordinary owner may not
-- create one, and providers that allow one skip it for some roles, or refuse a major upgrade.
--
-- A session keeps parsed expressions, the types of variables and the role's settings, and PostgreSQL does not renew all
-- of them after DDL.  Nothing says what a session has kept.  So any change of the catalogs outdates all sessions that
-- began before it was noticed, and those end before they call a handler.
--
-- DDL gives the catalog rows that it writes a new xmin, so a checksum of those also changes if a
-- second migration undoes the first.  16384 is the first OID of an object that is not built in.
-- Most objects are in the built-in schema public, for which a comparison with it saves a lookup.

CREATE OR REPLACE FUNCTION acemq._ignored_schemas() RETURNS SETOF oid LANGUAGE sql STABLE AS $$
    SELECT oid FROM pg_namespace
    WHERE nspname = 'acemq' OR starts_with(nspname, 'pg_temp_') OR starts_with(nspname, 'pg_toast')
$$;
COMMENT ON FUNCTION acemq._ignored_schemas IS 'internal: the schemas whose changes outdate no session';

-- ---- relations and types ----

-- TRUNCATE and VACUUM FULL write pg_class, so its xmin is of no use.  Renaming a relation writes its
-- row type.  A partition that was attached as it was created has only ever had its parent's columns.
CREATE OR REPLACE FUNCTION acemq._sum_relations(relations oid[]) RETURNS numeric[]
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$
BEGIN
    RETURN (
        SELECT ARRAY[coalesce(sum(parts.checksum), 0),
                     coalesce(sum(hashoidextended(c.relfilenode, c.oid::bigint)), 0)]
        FROM pg_class c JOIN pg_type t ON t.oid = c.reltype, LATERAL (
            SELECT sum(hashoidextended(c.oid, version::text::bigint)) AS checksum
            FROM (SELECT t.xmin UNION ALL
                  SELECT xmin FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0) part (version)
            WHERE NOT c.relispartition
               OR (SELECT i.xmin FROM pg_inherits i WHERE inhrelid = c.oid LIMIT 1) <> t.xmin) parts
        WHERE c.oid = ANY (relations));
END $$;
COMMENT ON FUNCTION acemq._sum_relations IS 'internal: checksums of the definitions and of the files of relations';

-- This is marked IMMUTABLE so that the planner calls it.  The inner function is VOLATILE so that it
-- takes a new snapshot: a change that it does not see is then sure to invalidate the plan.
CREATE OR REPLACE FUNCTION acemq._sum_relations_when_planned(relations oid[]) RETURNS numeric[]
    LANGUAGE plpgsql IMMUTABLE
AS $$
BEGIN
    RETURN acemq._sum_relations(relations);
END $$;
COMMENT ON FUNCTION acemq._sum_relations_when_planned IS 'internal: _sum_relations() as a constant of a plan';

-- The beginning of the statement that _type_checksums() prepares.  The number in its comment changes
-- with every type, and so with a new relation.  That number is quick to compute, but is of no use as a
-- checksum, because it also depends on partitions and on the order of the rows.
CREATE OR REPLACE FUNCTION acemq._types_statement_head() RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    versions constant xid[] :=
        ARRAY(SELECT xmin FROM pg_type
              WHERE oid >= 16384
                AND (typnamespace < 16384 OR typnamespace NOT IN (SELECT * FROM acemq._ignored_schemas())))
        || ARRAY(SELECT xmin FROM pg_enum);
BEGIN
    RETURN format('/* %s */ PREPARE acemq_types AS'
                  ' SELECT acemq._sum_relations_when_planned(ARRAY[0::pg_catalog.oid',
                  hash_array_extended(versions, 0));
END $$;
COMMENT ON FUNCTION acemq._types_statement_head IS 'internal: how _types_statement() would begin';

-- The rest is only numbers: the OIDs of the relations, and the checksum of the other types.  This
-- function is STABLE, so all parts of the text are from one snapshot.
CREATE OR REPLACE FUNCTION acemq._types_statement() RETURNS text LANGUAGE sql STABLE AS $$
    WITH types AS (
        SELECT oid, xmin AS version, typrelid FROM pg_type
        WHERE oid >= 16384 AND typarray <> 0 AND typnamespace NOT IN (SELECT * FROM acemq._ignored_schemas()))
    SELECT format('%s%s]),%s', acemq._types_statement_head(),
                  (SELECT string_agg(format(',%L', typrelid), '') FROM types WHERE typrelid <> 0),
                  coalesce(sum(hashoidextended(oid, version::text::bigint)), 0))
    FROM (SELECT oid, version FROM types WHERE typrelid = 0
          UNION ALL SELECT oid, xmin FROM pg_enum WHERE enumtypid IN (SELECT oid FROM types)) others
$$;
COMMENT ON FUNCTION acemq._types_statement IS 'internal: the text of the statement that _type_checksums() prepares';

-- There are too many columns to read them before each round of calls.  So their checksum is kept as
-- a constant in the plan of a prepared statement.  A statement depends on each relation that it names
-- by an OID constant, without locking it, and PostgreSQL plans it again when one of them changes.
-- For a new relation or any other change of a type, the statement is replaced.
CREATE OR REPLACE FUNCTION acemq._type_checksums(OUT definitions numeric, OUT storage numeric)
    LANGUAGE plpgsql
AS $$
DECLARE
    head constant bytea := convert_to(acemq._types_statement_head(), 'UTF8');
    is_current boolean;
    of_relations numeric[];
BEGIN
    -- This runs as the owner, and the caller could have prepared code of its own under the name.  So
    -- nothing but numbers may follow the head.
    SELECT from_sql AND rtrim(convert_to(statement, 'UTF8'), ''',0123456789])-') = head INTO is_current
    FROM pg_prepared_statements WHERE name = 'acemq_types';
    IF NOT is_current THEN
        DEALLOCATE acemq_types;
    END IF;
    IF is_current IS NOT TRUE THEN
        EXECUTE acemq._types_statement();
    END IF;
    -- With a constant string, plpgsql_check would report that EXECUTE returns no rows.
    EXECUTE concat('EXECUTE acemq_types') INTO of_relations, definitions;
    definitions := definitions + of_relations[1];
    storage := of_relations[2];
END $$;
COMMENT ON FUNCTION acemq._type_checksums IS 'internal: checksums of all relations and types, computed only after a change';

-- ---- other objects ----

CREATE OR REPLACE FUNCTION acemq._catalog_checksum() RETURNS numeric
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off
    SET jit = off
AS $$
DECLARE
    -- There are many functions, and hashing one array is several times as fast as a sum of hashes.
    functions constant xid[] :=
        ARRAY(SELECT xmin FROM pg_proc
              WHERE oid >= 16384 AND pronamespace <> 'acemq'::regnamespace
                AND (pronamespace < 16384 OR pronamespace NOT IN (SELECT * FROM acemq._ignored_schemas()))
              ORDER BY oid);
BEGIN
    RETURN hash_array_extended(functions, 0) + (
        -- Otherwise each part would read the ignored schemas again.
        WITH objects (id, version, schema) AS MATERIALIZED (
            SELECT oid, xmin, oid FROM pg_namespace
            UNION ALL SELECT oid, xmin, oprnamespace FROM pg_operator WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, collnamespace FROM pg_collation WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, cfgnamespace FROM pg_ts_config WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, dictnamespace FROM pg_ts_dict WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, connamespace FROM pg_constraint WHERE contypid >= 16384
            UNION ALL SELECT oid, xmin, (SELECT typnamespace FROM pg_type WHERE oid = greatest(castsource, casttarget))
                      FROM pg_cast WHERE oid >= 16384
            UNION ALL SELECT setrole, xmin, 0 FROM pg_db_role_setting
                      WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
                        AND (setrole = 0 OR pg_get_userbyid(setrole) IN (SELECT run_as FROM acemq.consumer)))
        SELECT sum(hashoidextended(id, version::text::bigint))
        FROM objects WHERE schema NOT IN (SELECT * FROM acemq._ignored_schemas()));
END $$;
COMMENT ON FUNCTION acemq._catalog_checksum IS 'internal: a number that changes with all that a session may have cached, except relations and types';

-- ---- the check ----

-- Checks the catalogs, and returns when they were last seen to change.  TRUNCATE and the like outdate
-- no session, but a call with an older snapshot finds the table empty.  So they count `after_failure`.
--
-- A time in the future is from the clock of another server, or from before the clock was set back.
CREATE OR REPLACE FUNCTION acemq._consume_outdated_at(after_failure boolean, may_check boolean = true) RETURNS timestamptz
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off
AS $$
DECLARE
    known acemq.catalog_state;
    checksum_now numeric;
    storage_now numeric;
BEGIN
    SELECT * INTO known FROM acemq.catalog_state WHERE changed_at <= clock_timestamp();
    IF may_check OR NOT FOUND THEN
        SELECT definitions + acemq._catalog_checksum(), storage INTO checksum_now, storage_now
        FROM acemq._type_checksums();
        IF checksum_now IS DISTINCT FROM known.checksum THEN
            INSERT INTO acemq.catalog_state AS old (checksum, changed_at, changed_in, storage)
            VALUES (checksum_now, clock_timestamp(), pg_current_xact_id(), storage_now)
            ON CONFLICT (only_row) DO UPDATE
            SET checksum = checksum_now, changed_at = clock_timestamp(), changed_in = excluded.changed_in,
                storage = storage_now, storage_changed_at = NULL
            WHERE old.checksum <> checksum_now OR old.changed_at > clock_timestamp();
        ELSIF storage_now IS DISTINCT FROM known.storage THEN
            UPDATE acemq.catalog_state
            SET storage = storage_now, storage_changed_at = clock_timestamp(), changed_in = pg_current_xact_id()
            WHERE storage IS DISTINCT FROM storage_now;
        END IF;
        SELECT * INTO known FROM acemq.catalog_state;
    END IF;
    RETURN greatest(known.changed_at, CASE WHEN after_failure THEN known.storage_changed_at END);
END $$;
COMMENT ON FUNCTION acemq._consume_outdated_at IS 'internal: the time before which a session that calls handlers must not have begun';

-- Follows each call, because one that has waited for a migration's lock goes on with the old code.
-- The error makes the program check the catalogs, and so repeat the call in a new session.
--
-- This is STABLE, so it sees the rows of pg_proc as they were when the call began.  One that has been
-- replaced since has the xmax of a committed transaction, at any isolation level.  Reading all
-- functions would be too dear for a quick call, so that only looks at the handler.
CREATE OR REPLACE FUNCTION acemq._consume_check_code(handler regprocedure) RETURNS integer[]
    LANGUAGE plpgsql STABLE
AS $$
DECLARE
    writers xid[];
BEGIN
    IF pg_catalog.clock_timestamp() < pg_catalog.statement_timestamp() + interval '10 ms' THEN
        SELECT ARRAY[xmax] INTO writers FROM pg_catalog.pg_proc WHERE oid = handler::oid AND xmax <> '0';
    ELSE
        SELECT array_agg(p.xmax) INTO writers
        FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = pronamespace
        WHERE p.oid >= 16384 AND p.xmax <> '0' AND nspname !~ '^(acemq$|pg_temp_)';
    END IF;
    IF writers IS NULL THEN
        RETURN NULL;
    END IF;
    -- An xmax lacks the upper half of the transaction's id, which is that of a recent one.
    PERFORM FROM unnest(writers) writer, pg_snapshot_xmax(pg_current_snapshot()) recent
    WHERE pg_xact_status((recent::text::bigint + age(recent::xid) - age(writer))::text::xid8)
          = 'committed';
    IF FOUND THEN
        RAISE object_not_in_prerequisite_state USING HINT = 'acemq-relay repeats the call.',
            MESSAGE = 'a function was replaced during the call';
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._consume_check_code IS
    'internal: rolls back a call that may have run the code from before a migration';
