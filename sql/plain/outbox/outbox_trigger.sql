-- Row changes as messages, as src/outbox/outbox_trigger.c adds them.
--
-- The function runs as the writer, because rendering a row can call a cast that anybody has
-- defined.  For the same reason it is in one piece: a writer may have been granted nothing but
-- outbox_add().
--
-- Nothing is kept from one row to the next, so DDL can outdate nothing.  A query costs as much as
-- dozens of PL/pgSQL's simple expressions, and EXECUTE as much as many queries.  So the usual row
-- takes a few index lookups, is rendered whole, and has its key and its omitted columns taken from
-- that text.  Where this could fail or give another result, EXECUTE selects the columns instead.
CREATE OR REPLACE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
    SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
    SET extra_float_digits = 1 SET bytea_output = 'hex' SET quote_all_identifiers = off
AS $$
DECLARE
    column_pattern constant text := E'"(([^"]|"")*)"|([^\\s,"]+)';
    -- After "only:" come the columns to send.  A list without it names those to omit.
    sends constant boolean := starts_with(TG_ARGV[2], 'only:') IS TRUE;
    list constant text := CASE WHEN sends THEN ltrim(substr(TG_ARGV[2], 6)) ELSE TG_ARGV[2] END;
    words text[] := '{}';
    word text;
    omitted text[] := '{}';
    column_name text;
    column_number smallint;
    column_type oid;
    names name[];
    unlisted name[];
    -- Searching the text of a large row costs more than EXECUTE.
    must_select boolean := greatest(pg_column_size(OLD), pg_column_size(NEW), 0) > 4096;

    fired record;
    may_be_chunk constant boolean :=
        TG_TABLE_NAME ~ '[0-9]_chunk$' OR TG_TABLE_SCHEMA = '_timescaledb_internal';
    source_oid oid := TG_RELID;
    source_schema text := TG_TABLE_SCHEMA;
    source_table text := TG_TABLE_NAME;
    one_lane boolean;
    key_numbers smallint[];
    key_names text[] := '{}';

    row_keys jsonb[]; -- of the old and the new row
    row_images text[];
    image json;
    member json;
    members text;
    parts text[];
    key_columns text;
    sent_columns text;
    selected record;

    operation text;
    lane text;
    added_id text;
    last_id text := current_setting('acemq_outbox.lastval', true);
BEGIN
    IF TG_WHEN <> 'AFTER' OR TG_LEVEL <> 'ROW' AND TG_OP <> 'TRUNCATE' THEN
        RAISE trigger_protocol_violated USING
            MESSAGE = 'acemq.outbox_trigger() must be fired after each row or after TRUNCATE',
            HINT = 'Use AFTER INSERT OR UPDATE OR DELETE ... FOR EACH ROW, or AFTER TRUNCATE.';
    ELSIF TG_NARGS = 3 AND list ~ '^[A-Za-z0-9_]+(, *[A-Za-z0-9_]+)*$' THEN
        words := string_to_array(replace(list, ' ', ''), ',');
    ELSIF TG_NARGS = 3 AND regexp_replace(list, column_pattern, 'c', 'g')
                           ~ E'^\\s*(c\\s*(,\\s*c\\s*)*){0,1}$'
          AND NOT (sends AND list !~ E'\\S') THEN
        words := ARRAY(SELECT coalesce(replace(m[1], '""', '"'), m[3])
                       FROM regexp_matches(list, column_pattern, 'g') m);
    ELSIF TG_NARGS NOT IN (1, 2) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('trigger "%s" has invalid arguments', TG_NAME),
            HINT = 'Use acemq.outbox_trigger(''exchange'' [, ''prefix'' '
                   '[, ''only: columns,to,send'']]).';
    END IF;

    -- A partition publishes under the name of the table on which the trigger was created.
    SELECT tgrelid, tgparentid, tgfoid INTO fired FROM pg_trigger
    WHERE tgrelid = TG_RELID AND tgname = TG_NAME;
    -- At REPEATABLE READ, queries miss a trigger or table that is newer than the snapshot, and no
    -- function tells where the trigger came from, or which index is the primary key.
    IF NOT FOUND THEN
        IF pg_partition_root(TG_RELID) <> TG_RELID OR may_be_chunk
           OR (pg_indexes_size(TG_RELID) > 0 OR words <> '{}')
              AND NOT EXISTS (SELECT FROM pg_class WHERE oid = TG_RELID) THEN
            RAISE serialization_failure USING
                MESSAGE = format('trigger "%s" on table "%s" is newer than the snapshot of this '
                                 'transaction', TG_NAME, TG_TABLE_NAME),
                HINT = 'Retry the transaction.';
        END IF;
    END IF;
    WHILE fired.tgparentid <> 0 LOOP
        SELECT tgrelid, tgparentid, tgfoid INTO fired FROM pg_trigger WHERE oid = fired.tgparentid;
        source_oid := fired.tgrelid;
    END LOOP;
    -- So does a chunk of a TimescaleDB hypertable, whose copy of the trigger is not marked as one.
    IF may_be_chunk THEN
        source_oid := coalesce((
            SELECT inhparent
            FROM pg_inherits
            JOIN pg_class c ON c.oid = inhrelid
            JOIN pg_trigger ON tgrelid = inhparent
            WHERE inhrelid = TG_RELID AND inhseqno = 1 AND NOT relispartition
              AND tgname = TG_NAME AND tgfoid = fired.tgfoid), source_oid);
    END IF;
    IF source_oid <> TG_RELID THEN
        -- Unlike a query, this function sees a name that is newer than the snapshot.
        parts := (pg_identify_object_as_address('pg_class'::regclass, source_oid, 0)).object_names;
        source_schema := parts[1];
        source_table := parts[2];
    END IF;

    -- Turn the columns to send into those to omit.  An unknown name stays, and is refused below.
    IF sends THEN
        names := ARRAY(SELECT CASE WHEN NOT attisdropped THEN attname END FROM pg_attribute
                       WHERE attrelid = TG_RELID AND attnum > 0);
        -- A column that this query has missed would be sent.
        IF current_setting('transaction_isolation') <> 'read committed'
           AND (pg_identify_object_as_address('pg_class'::regclass, TG_RELID, cardinality(names) + 1)
               ).object_names[3] IS NOT NULL THEN
            RAISE serialization_failure USING
                MESSAGE = format('a column of table "%s" is newer than the snapshot of this '
                                 'transaction', TG_TABLE_NAME),
                HINT = 'Retry the transaction.';
        END IF;
        unlisted := array_remove(names, NULL);
        FOREACH word IN ARRAY words LOOP
            unlisted := CASE WHEN word::name = ANY (names) THEN array_remove(unlisted, word::name)
                             WHEN lower(word COLLATE "C")::name = ANY (names)
                             THEN array_remove(unlisted, lower(word COLLATE "C")::name)
                             ELSE word::name || unlisted END;
        END LOOP;
        words := unlisted;
        -- EXECUTE costs less than looking up and cutting out so many.
        IF cardinality(unlisted) > 12 AND unlisted <@ names THEN
            must_select := true;
            omitted := unlisted;
            words := '{}';
        END IF;
    END IF;

    -- A misspelt or renamed secret must not be published.
    FOREACH word IN ARRAY words LOOP
        FOREACH column_name IN ARRAY ARRAY[word, lower(word COLLATE "C")] LOOP
            SELECT atttypid INTO column_type FROM pg_attribute
            WHERE attrelid = TG_RELID AND attname = column_name::name AND attnum > 0;
            EXIT WHEN FOUND;
        END LOOP;
        IF column_type IS NULL THEN
            RAISE undefined_column USING
                MESSAGE = format('column "%s", which trigger "%s" lists, does not exist',
                                 word, TG_NAME),
                HINT = 'Correct the third argument with CREATE OR REPLACE TRIGGER.';
        END IF;
        omitted := omitted || column_name::name::text;
        -- A user's type can have a cast to json, which must not run for an omitted column.
        must_select := must_select OR column_type >= 16384;
    END LOOP;
    -- A trigger sees no value for a virtual generated column.
    IF current_setting('server_version_num')::integer >= 180000 THEN
        FOR column_name IN
            SELECT attname FROM pg_attribute
            WHERE attrelid = TG_RELID AND attnum > 0 AND attgenerated = 'v'
        LOOP
            omitted := omitted || column_name;
        END LOOP;
    END IF;

    -- A table that publishes TRUNCATE (bit 32) has one lane.
    PERFORM FROM pg_trigger
    WHERE tgrelid = source_oid AND tgfoid = fired.tgfoid AND tgtype & 32 <> 0;
    one_lane := FOUND;
    SELECT conkey INTO key_numbers FROM pg_constraint
    WHERE conrelid = TG_RELID AND contype = 'p' AND NOT condeferrable;
    FOREACH column_number IN ARRAY coalesce(key_numbers, '{}') LOOP
        key_names := key_names || (pg_identify_object_as_address(
            'pg_class'::regclass, TG_RELID, column_number)).object_names[3];
    END LOOP;

    -- Render the old and the new row whole, unless one of them turns out to need EXECUTE.
    <<rendering>>
    FOR side IN 1..2 LOOP
        EXIT WHEN must_select;
        image := CASE side WHEN 1 THEN row_to_json(OLD) ELSE row_to_json(NEW) END;
        CONTINUE WHEN image IS NULL;
        row_images[side] := image;
        -- The operator -> refuses some Unicode escapes that a json column can hold.
        must_select := strpos(row_images[side], E'\\u') > 0;
        EXIT WHEN must_select;

        FOREACH column_name IN ARRAY key_names LOOP
            row_keys[side] := coalesce(row_keys[side], '{}')
                              || jsonb_build_object(column_name, image -> column_name);
        END LOOP;
        CONTINUE WHEN omitted = '{}';

        -- With commas in place of the braces, the first and the last member are like the others.
        members := ',' || substr(left(row_images[side], -1), 2) || ',';
        FOREACH column_name IN ARRAY omitted LOOP
            member := image -> column_name;
            parts := string_to_array(members, ',' || to_json(column_name)::text || ':');
            -- A nested object can have a member of the same name, and a json value outer blanks.
            must_select := (cardinality(parts) = 2
                            AND starts_with(parts[2], member::text || ',')) IS NOT TRUE;
            EXIT rendering WHEN must_select;
            members := parts[1] || substr(parts[2], length(member::text) + 1);
        END LOOP;
        row_images[side] := '{' || btrim(members, ',') || '}';
    END LOOP;

    IF must_select AND TG_OP <> 'TRUNCATE' THEN
        SELECT string_agg(format('(r.whole).%I', attname), ', ')
                   FILTER (WHERE attnum = ANY (key_numbers)),
               string_agg(format('(r.whole).%I', attname), ', ' ORDER BY attnum)
                   FILTER (WHERE attname <> ALL (omitted) AND NOT attisdropped),
               coalesce(max(attnum), 0)
        INTO key_columns, sent_columns, column_number
        FROM pg_attribute WHERE attrelid = TG_RELID AND attnum > 0;
        -- At REPEATABLE READ that query misses columns that are newer than the snapshot.  These
        -- functions see them, and the second returns null for one that was dropped again.
        LOOP
            column_number := column_number + 1;
            column_name := (pg_identify_object_as_address(
                'pg_class'::regclass, TG_RELID, column_number)).object_names[3];
            EXIT WHEN column_name IS NULL;
            CONTINUE WHEN has_column_privilege(TG_RELID, column_number, 'SELECT') IS NULL
                          OR column_name = ANY (omitted);
            sent_columns := concat_ws(', ', sent_columns, format('(r.whole).%I', column_name));
        END LOOP;
        FOR selected IN EXECUTE format(
            'SELECT r.side, to_jsonb(k.*) AS key, row_to_json(s.*)::text AS image
             FROM (VALUES (1, $1), (2, $2)) AS r (side, whole),
                  LATERAL (SELECT %s) k, LATERAL (SELECT %s) s', key_columns, sent_columns)
            USING OLD, NEW
        LOOP
            row_keys[selected.side] := nullif(selected.key, '{}');
            row_images[selected.side] := selected.image;
        END LOOP;
    END IF;

    -- See lastval.sql.
    IF last_id IS DISTINCT FROM 'unreadable' THEN
        BEGIN
            last_id := lastval();
        EXCEPTION
            WHEN object_not_in_prerequisite_state THEN last_id := '0';
            WHEN insufficient_privilege THEN last_id := 'unreadable';
        END;
        last_id := set_config('acemq_outbox.lastval', last_id, true);
    END IF;
    -- A changed key is a delete and an insert, each in the lane of its key.
    FOREACH operation IN ARRAY
        CASE WHEN TG_OP = 'UPDATE' AND row_keys[1] <> row_keys[2] THEN '{delete,insert}'
             ELSE ARRAY[lower(TG_OP COLLATE "C")] END
    LOOP
        lane := concat(source_schema, '.', source_table, CASE WHEN NOT one_lane THEN
            ':' || lpad(to_hex(jsonb_hash(row_keys[CASE operation WHEN 'delete' THEN 1 ELSE 2 END])),
                        8, '0') END);
        -- An assignment is a simple expression, while PERFORM would be a query.
        added_id := acemq.outbox_add(
            TG_ARGV[0],
            coalesce(nullif(TG_ARGV[1], ''), source_schema || '.' || source_table) || '.' || operation,
            format('{"before":%s,"after":%s,"op":"%s","ts_ms":%s,'
                   '"source":{"db":%s,"schema":%s,"table":%s}}',
                   CASE WHEN operation IN ('update', 'delete') THEN row_images[1] ELSE 'null' END,
                   CASE WHEN operation IN ('update', 'insert') THEN row_images[2] ELSE 'null' END,
                   translate(left(operation, 1), 'i', 'c'),
                   floor(extract(epoch FROM clock_timestamp()) * 1000),
                   to_json(current_database()), to_json(source_schema), to_json(source_table))::json,
            headers => jsonb_build_object('ordering-key', lane), ordering_key => lane);
    END LOOP;
    IF last_id <> 'unreadable' THEN
        last_id := set_config('acemq_outbox.lastval', '', true);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq.outbox_trigger() IS
    'adds a message for each change, as an AFTER trigger. The trigger takes the exchange, a routing key prefix and the columns to send';
