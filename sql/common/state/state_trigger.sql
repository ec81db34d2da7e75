-- Publishing a view in the writer's transaction.

-- The writer needs SELECT on the source, which shows it all that the source's owner sees.  This runs
-- for each changed row, so it follows only views, and OFFSET 0 makes each step an index lookup.
CREATE OR REPLACE FUNCTION acemq._state_guarded_table(written regclass, source regclass)
RETURNS regclass
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = force_generic_plan SET jit = off SET enable_seqscan = off
    SET enable_bitmapscan = off
AS $$
BEGIN
    RETURN (
        WITH RECURSIVE used (relation) AS (
            SELECT source::oid
            UNION
            SELECT refobjid FROM used,
                LATERAL (SELECT oid FROM pg_rewrite
                         WHERE ev_class = relation AND ev_type = '1' OFFSET 0) rule,
                LATERAL (SELECT refclassid, refobjid FROM pg_depend
                         WHERE (classid, objid) = ('pg_rewrite'::regclass, rule.oid) OFFSET 0) read
            WHERE refclassid = 'pg_class'::regclass)
        SELECT relation FROM (SELECT written::oid UNION ALL TABLE used) AS tables (relation)
        WHERE row_security_active(relation) OR row_security_active(pg_partition_root(relation))
        LIMIT 1);
END $$;
COMMENT ON FUNCTION acemq._state_guarded_table IS
    'internal: the written table, or one of the source''s, if its row security applies to the caller';

-- state_add() for the ids that a changed row belongs to.
--
-- An order with n changed lines must not be read n times.  If the transaction has not written the
-- trigger's table since it last read an id, that read has seen the change.  The statistics count
-- those writes.  TRUNCATE resets the counts, but it also gives the table a new file.
CREATE OR REPLACE FUNCTION acemq.state_trigger() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET array_nulls = on
AS $$
DECLARE
    writes constant text := CASE WHEN current_setting('track_counts')::boolean THEN
        pg_relation_filenode(TG_RELID) || ' ' || pg_stat_get_xact_tuples_inserted(TG_RELID)
        + pg_stat_get_xact_tuples_updated(TG_RELID) + pg_stat_get_xact_tuples_deleted(TG_RELID) END;
    source_name text := TG_ARGV[2];
    source regclass;
    guarded regclass;
    ids text[] COLLATE "C";
    id text COLLATE "C";
    t acemq._state_target;
    ignored bigint;
BEGIN
    IF TG_WHEN <> 'AFTER' OR TG_LEVEL <> 'ROW' THEN
        RAISE trigger_protocol_violated USING
            MESSAGE = 'acemq.state_trigger() must be fired after each row',
            HINT = 'Use AFTER INSERT OR UPDATE OR DELETE ... FOR EACH ROW. After a TRUNCATE, call '
                   'acemq.state_send_all().';
    ELSIF TG_NARGS NOT IN (4, 5) OR TG_ARGV[4] !~ '^[0-9]{1,9}$' OR '' IN (source_name, TG_ARGV[3])
    THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('trigger "%s" has invalid arguments', TG_NAME),
            HINT = 'Use acemq.state_trigger(''exchange'', ''name'', ''view'', ''column'' '
                   '[, version]).';
    END IF;

    IF cardinality(parse_ident(source_name)) = 1 THEN
        source_name := (pg_identify_object('pg_class'::regclass, coalesce(
            pg_partition_root(TG_RELID), TG_RELID), 0)).schema || '.' || source_name;
    END IF;
    source := to_regclass(source_name);
    IF source IS NULL THEN
        RAISE undefined_table USING
            MESSAGE = format('source %s of trigger "%s" does not exist', source_name, TG_NAME),
            HINT = 'Name its schema, unless that is the table''s. Put a name with capital letters '
                   'in double quotes.';
    END IF;
    guarded := acemq._state_guarded_table(TG_RELID, source);
    IF guarded IS NOT NULL THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('trigger "%s" cannot publish for a role under row security', TG_NAME),
            DETAIL = format('Row security applies to this role on table %s.', guarded),
            HINT = 'The role would have to read all rows of the view. Use acemq.state_define() '
                   'instead, and revoke the grant on the view.';
    END IF;

    BEGIN
        -- The array's text keeps the padding of a char(n), which a cast to text would remove.
        EXECUTE format('SELECT ARRAY[($1).%1$I, ($2).%1$I]::text', btrim(TG_ARGV[3], '"'))
        INTO ids USING OLD, NEW;
    EXCEPTION WHEN undefined_column THEN
        RAISE undefined_column USING
            MESSAGE = format('column "%s", which trigger "%s" reads, does not exist',
                             TG_ARGV[3], TG_NAME),
            HINT = format('Name the column of table "%s" that holds the id, in its exact case.',
                          TG_TABLE_NAME);
    END;
    IF ids = '{NULL, NULL}' THEN
        IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = TG_RELID AND attgenerated = 'v'
                                              AND attname = btrim(TG_ARGV[3], '"')::name) THEN
            RAISE feature_not_supported USING
                MESSAGE = format('column "%s", which trigger "%s" reads, is virtual',
                                 TG_ARGV[3], TG_NAME),
                HINT = 'A trigger gets no value for it. Make the generated column STORED.';
        END IF;
    END IF;
    -- All writers lock two ids in the same order.
    id := least(ids[1], ids[2]);
    FOREACH id IN ARRAY ARRAY[id, nullif(greatest(ids[1], ids[2]), id)] LOOP
        CONTINUE WHEN id IS NULL;
        t := acemq._state_target_of(TG_ARGV[0], TG_ARGV[1] COLLATE "C", source,
                                    coalesce(TG_ARGV[4]::integer, 1), NULL);
        ignored := acemq._state_send_ids(t, ARRAY[id], reading => CASE
            WHEN writes IS NOT NULL THEN jsonb_build_object(TG_RELID || ' ' || t.channel, writes) END);
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq.state_trigger() IS
    'calls state_add() for the old and the new value of a column, as an AFTER trigger. The trigger '
    'takes the exchange, the name, the source, the column, and optionally the version';
