-- It runs as the writer, because rendering a row can call a cast that anybody has defined.
CREATE OR REPLACE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
    SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
SET extra_float_digits = 1 SET bytea_output = 'hex'
AS $$
DECLARE
    column_name constant text := E'"(([^"]|"")*)"|([^\\s,"]+)';
    fired pg_trigger;
    source record;
    key_columns text;
    sent_columns text;
    row_keys jsonb[]; -- of the old and the new row
    row_images text[];
    omitted text[] := '{}';
    word text;
    event record;
BEGIN
    IF TG_WHEN <> 'AFTER' OR TG_LEVEL <> 'ROW' AND TG_OP <> 'TRUNCATE' THEN
        RAISE trigger_protocol_violated USING MESSAGE = 'acemq.outbox_trigger() must be fired after each row or after TRUNCATE',
            HINT = 'Use AFTER INSERT OR UPDATE OR DELETE ... FOR EACH ROW, or AFTER TRUNCATE.';
    ELSIF TG_NARGS NOT BETWEEN 1 AND 3 OR regexp_replace(TG_ARGV[2], column_name, 'c', 'g') !~ E'^\\s*(c\\s*(,\\s*c\\s*)*){0,1}$' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('trigger "%s" has invalid arguments', TG_NAME),
            HINT = 'Use acemq.outbox_trigger(''exchange'' [, ''prefix'' [, ''columns,to,omit'']]).';
    END IF;
    -- A misspelt or renamed secret must not be published.
    FOR word IN SELECT coalesce(replace(m[1], '""', '"'), m[3]) FROM regexp_matches(TG_ARGV[2], column_name, 'g') m LOOP
        SELECT omitted || attname::text INTO omitted FROM pg_attribute
        WHERE attrelid = TG_RELID AND attnum > 0 AND attname IN (word, lower(word COLLATE "C")) ORDER BY attname <> word LIMIT 1;
        IF NOT FOUND THEN
            RAISE undefined_column USING MESSAGE = format('column "%s", which trigger "%s" omits, does not exist', word, TG_NAME),
                HINT = 'Correct the third argument with CREATE OR REPLACE TRIGGER.';
        END IF;
    END LOOP;

    -- A partition publishes under the name of the table on which the trigger was created.
    SELECT * INTO fired FROM pg_trigger WHERE tgrelid = TG_RELID AND tgname = TG_NAME;
    WHILE fired.tgparentid <> 0 LOOP
        SELECT * INTO fired FROM pg_trigger WHERE oid = fired.tgparentid;
    END LOOP;
    -- So does a chunk of a TimescaleDB hypertable, whose copy of the trigger is not marked as one.
    IF TG_TABLE_NAME ~ '[0-9]_chunk$' OR TG_TABLE_SCHEMA = '_timescaledb_internal' THEN
        fired := coalesce((SELECT t FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid JOIN pg_trigger t ON tgrelid = inhparent
                           WHERE inhrelid = TG_RELID AND inhseqno = 1 AND NOT relispartition
                             AND tgname = TG_NAME AND tgfoid = fired.tgfoid), fired);
    END IF;
    SELECT current_database() AS db, nspname AS schema, relname AS table INTO STRICT source
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = coalesce(fired.tgrelid, TG_RELID);
    SELECT string_agg(format('(r.whole).%I', attname), ', ') FILTER (WHERE attnum = ANY (conkey)),
           string_agg(format('(r.whole).%I', attname), ', ' ORDER BY attnum) FILTER (WHERE attname <> ALL (omitted) AND attgenerated <> 'v')
    INTO key_columns, sent_columns
    FROM pg_attribute LEFT JOIN pg_constraint ON conrelid = TG_RELID AND contype = 'p' AND NOT condeferrable
    WHERE attrelid = TG_RELID AND attnum > 0 AND NOT attisdropped;

    -- The columns are selected, because the functions that take JSON apart refuse some that a json column can hold.
    IF TG_OP <> 'TRUNCATE' THEN
        EXECUTE format('SELECT array_agg(nullif(to_jsonb(k.*), ''{}'') ORDER BY r.n), array_agg(row_to_json(s.*)::text ORDER BY r.n)
                        FROM (VALUES (1, $1), (2, $2)) AS r (n, whole), LATERAL (SELECT %s) k, LATERAL (SELECT %s) s',
                       key_columns, sent_columns)
        INTO row_keys, row_images USING OLD, NEW;
    END IF;

    -- A changed key is a delete and an insert.  A table that publishes TRUNCATE (bit 32) has one lane.
    FOR event IN
        WITH images AS (
            SELECT 'delete' AS side, row_keys[1] AS row_key, row_images[1] AS image WHERE TG_OP IN ('UPDATE', 'DELETE')
            UNION ALL SELECT 'insert', row_keys[2], row_images[2] WHERE TG_OP IN ('INSERT', 'UPDATE')
            UNION ALL SELECT 'truncate', NULL, NULL WHERE TG_OP = 'TRUNCATE')
        SELECT CASE count(*) WHEN 2 THEN 'update' ELSE min(side) END AS operation,
               min(image) FILTER (WHERE side = 'delete') AS before, min(image) FILTER (WHERE side = 'insert') AS after,
               concat(source.schema, '.', source.table,
                      CASE WHEN NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = fired.tgrelid AND tgfoid = fired.tgfoid AND tgtype & 32 <> 0)
                           THEN ':' || lpad(to_hex(jsonb_hash(row_key)), 8, '0') END) AS lane
        FROM images GROUP BY row_key ORDER BY operation
    LOOP
        PERFORM acemq.outbox_add(TG_ARGV[0],
            coalesce(nullif(TG_ARGV[1], ''), source.schema || '.' || source.table) || '.' || event.operation,
            format('{"before":%s,"after":%s,"op":"%s","ts_ms":%s,"source":%s}', coalesce(event.before, 'null'),
                   coalesce(event.after, 'null'), translate(left(event.operation, 1), 'i', 'c'),
                   floor(extract(epoch FROM clock_timestamp()) * 1000), row_to_json(source))::json,
            headers => jsonb_build_object('ordering-key', event.lane), ordering_key => event.lane);
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq.outbox_trigger() IS
    'adds a message for each change, as an AFTER trigger. The trigger takes the exchange, and optionally a routing key prefix and the columns to omit';
