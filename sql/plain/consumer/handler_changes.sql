-- How acemq-relay notices migrations, without the event triggers that a managed server refuses.
--
-- A session keeps parsed expressions, the types of variables and the role's settings, and PostgreSQL does not renew all
-- of them after DDL.  Nothing says what a session has kept.  So any change of the catalogs outdates all sessions that
-- began before it was noticed, and those end before they call a handler.

-- DDL gives the catalog rows that it writes a new xmin, so the sum also changes if a second migration undoes the first.
-- TRUNCATE and VACUUM FULL write pg_class, which therefore only selects the relations.  Renaming one writes its row type.
-- A partition has the columns of its parent.  16384 is the first OID of an object that is not built in.
CREATE OR REPLACE FUNCTION acemq._catalog_checksum() RETURNS numeric
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off
    SET jit = off
AS $$
BEGIN
    RETURN (
        WITH ignored AS (
            SELECT oid FROM pg_namespace WHERE nspname = 'acemq' OR starts_with(nspname, 'pg_temp_') OR starts_with(nspname, 'pg_toast')),
        objects (id, version, schema) AS (
            SELECT oid, xmin, oid FROM pg_namespace
            UNION ALL SELECT oid, xmin, pronamespace FROM pg_proc WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, oprnamespace FROM pg_operator WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, collnamespace FROM pg_collation WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, cfgnamespace FROM pg_ts_config WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, dictnamespace FROM pg_ts_dict WHERE oid >= 16384
            UNION ALL SELECT oid, xmin, typnamespace FROM pg_type WHERE oid >= 16384 AND typrelid = 0 AND typarray <> 0
            UNION ALL SELECT oid, xmin, (SELECT typnamespace FROM pg_type WHERE oid = enumtypid) FROM pg_enum
            UNION ALL SELECT oid, xmin, connamespace FROM pg_constraint WHERE contypid >= 16384
            UNION ALL SELECT oid, xmin, (SELECT typnamespace FROM pg_type WHERE oid = greatest(castsource, casttarget))
                      FROM pg_cast WHERE oid >= 16384
            UNION ALL SELECT setrole, xmin, 0 FROM pg_db_role_setting
                      WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
                        AND (setrole = 0 OR pg_get_userbyid(setrole) IN (SELECT run_as FROM acemq.consumer))),
        versions (id, version) AS (
            SELECT id, version FROM objects WHERE schema NOT IN (TABLE ignored)
            UNION ALL
            SELECT c.oid, part.xmin FROM pg_class c, LATERAL (
                SELECT xmin FROM pg_type WHERE oid = c.reltype
                UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0) part
            WHERE c.oid >= 16384 AND relkind NOT IN ('i', 'I', 't') AND NOT relispartition AND relnamespace NOT IN (TABLE ignored))
        SELECT sum(hashoidextended(id, version::text::bigint)) FROM versions);
END $$;
COMMENT ON FUNCTION acemq._catalog_checksum IS 'internal: a number that changes with all that a session may have cached';

-- Checks the catalogs if that is due, and returns when they were last seen to change.
--
-- A check takes longer with each table.  So rounds of calls may spend a twentieth of the time on it, and failed calls
-- another, which rounds cannot use up.  Each can save the allowance of four seconds.  consumer_resume() and deploy_end()
-- write a consumer or a deploy, and that forces a check as soon as they have committed.
--
-- A time in the future is from the clock of another server, or from before the clock was set back.
CREATE OR REPLACE FUNCTION acemq._consume_outdated_at(after_failure boolean, may_check boolean = true) RETURNS timestamptz
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off
AS $$
DECLARE
    allowance constant regclass := CASE WHEN after_failure THEN 'acemq.failure_check_due' ELSE 'acemq.round_check_due' END;
    began constant bigint := extract(epoch FROM clock_timestamp()) * 1e6;
    due bigint := coalesce(pg_sequence_last_value(allowance), 0);
    known acemq.catalog_state;
    definitions_now numeric;
    checksum_now numeric;
BEGIN
    SELECT * INTO known FROM acemq.catalog_state WHERE changed_at <= clock_timestamp();
    SELECT coalesce(sum(hashtextextended(xmin::text, 0)), 0) INTO definitions_now
    FROM (SELECT xmin FROM acemq.consumer UNION ALL SELECT xmin FROM acemq.deploy) written;
    IF due > began + 60e6 THEN
        due := 0;
    END IF;
    IF known.definitions = definitions_now AND (due > began OR NOT may_check) THEN
        RETURN known.changed_at;
    END IF;

    checksum_now := acemq._catalog_checksum();
    due := greatest(least(due, began), began - 4e6) + 20 * (extract(epoch FROM clock_timestamp()) * 1e6 - began);
    PERFORM setval(allowance, due);
    IF checksum_now IS DISTINCT FROM known.checksum THEN
        INSERT INTO acemq.catalog_state AS old VALUES (true, checksum_now, definitions_now, clock_timestamp(), pg_current_xact_id())
        ON CONFLICT (only_row) DO UPDATE
        SET checksum = checksum_now, definitions = definitions_now, changed_at = clock_timestamp(), changed_in = excluded.changed_in
        WHERE old.checksum <> checksum_now OR old.changed_at > clock_timestamp();
    ELSIF definitions_now <> known.definitions THEN
        UPDATE acemq.catalog_state SET definitions = definitions_now;
    END IF;
    RETURN (SELECT changed_at FROM acemq.catalog_state);
END $$;
COMMENT ON FUNCTION acemq._consume_outdated_at IS 'internal: the time before which a session that calls handlers must not have begun';

-- ---- for older programs, which keep running while the schema is upgraded ----

CREATE OR REPLACE FUNCTION acemq._consume_met_migration(since pg_snapshot, handler text, error text) RETURNS boolean
    LANGUAGE sql STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consume_outdated_at(true);
    SELECT NOT pg_visible_in_snapshot(changed_in, since) FROM acemq.catalog_state;
$$;
COMMENT ON FUNCTION acemq._consume_met_migration IS 'internal: for acemq-relay 0.6.0, whether a migration was noticed after a snapshot';

-- That program asks both between rounds and after a failure.
CREATE OR REPLACE FUNCTION acemq._consume_schema(OUT ddl bigint, OUT session bigint, OUT began_at timestamptz, OUT ended_at timestamptz)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    began_at := clock_timestamp();
    session := extract(epoch FROM acemq._consume_outdated_at(true)) * 1e6;
    ddl := session;
    ended_at := clock_timestamp();
END $$;
COMMENT ON FUNCTION acemq._consume_schema IS 'internal: for acemq-relay 0.5.0, numbers that change with a migration';
