-- Row changes as messages, as src/outbox/outbox_trigger.c adds them.
--
-- The trigger and its steps run as the writer, because rendering a row can call a cast that anybody
-- has defined.  The steps rely on the trigger's settings.
--
-- Nothing is kept from one row to the next, so DDL can outdate nothing.  A query costs as much as
-- dozens of PL/pgSQL's simple expressions, and EXECUTE as much as many queries.  So the usual row
-- takes a few index lookups, is rendered whole, and has its key and its omitted columns taken from
-- that text.  Where this could fail or give another result, EXECUTE selects the columns instead.
-- The steps are called in assignments, which are simple expressions, while PERFORM is a query.

-- After "only:" come the columns to send.  A list without it names those to omit.
CREATE OR REPLACE FUNCTION acemq._trigger_list(trigger_name text, arguments text[])
    RETURNS text[] LANGUAGE plpgsql
AS $$
DECLARE
    -- A name with or without double quotes, as in: id, "Order ""No"""
    column_pattern constant text := E'"(([^"]|"")*)"|([^\\s,"]+)';
    sends constant boolean := starts_with(arguments[2], 'only:');
    list constant text := CASE WHEN sends THEN ltrim(substr(arguments[2], 6)) ELSE arguments[2] END;
BEGIN
    IF cardinality(arguments) = 3 THEN
        IF list ~ '^[A-Za-z0-9_]+(, *[A-Za-z0-9_]+)*$' THEN
            RETURN string_to_array(replace(list, ' ', ''), ',');
        ELSIF regexp_replace(list, column_pattern, 'c', 'g') ~ E'^\\s*(c\\s*(,\\s*c\\s*)*){0,1}$'
              AND NOT (sends AND list !~ E'\\S') THEN
            RETURN ARRAY(SELECT coalesce(replace(m[1], '""', '"'), m[3])
                         FROM regexp_matches(list, column_pattern, 'g') m);
        END IF;
    END IF;
    RAISE invalid_parameter_value USING
        MESSAGE = format('trigger "%s" has invalid arguments', trigger_name),
        HINT = 'Use acemq.outbox_trigger(''exchange'' [, ''prefix'' '
               '[, ''only: columns,to,send'']]).';
END $$;
COMMENT ON FUNCTION acemq._trigger_list IS
    'internal: the column names in the third argument of outbox_trigger()';

-- A partition publishes under the name of the table on which the trigger was created.  So does a
-- chunk of a TimescaleDB hypertable, whose copy of the trigger is not marked as one.
CREATE OR REPLACE FUNCTION acemq._trigger_source(
    relation oid, trigger_name text, lists_columns boolean,
    INOUT schema_name text, INOUT table_name text, OUT has_one_lane boolean)
    LANGUAGE plpgsql
AS $$
DECLARE
    may_be_chunk constant boolean :=
        table_name ~ '[0-9]_chunk$' OR schema_name = '_timescaledb_internal';
    fired record;
    source oid := relation;
    names text[];
BEGIN
    SELECT tgrelid, tgparentid, tgfoid INTO fired FROM pg_trigger
    WHERE tgrelid = relation AND tgname = trigger_name::name;
    -- At REPEATABLE READ, queries miss a trigger or table that is newer than the snapshot, and no
    -- function tells where the trigger came from, or which index is the primary key.
    IF NOT FOUND THEN
        IF pg_partition_root(relation) <> relation OR may_be_chunk
           OR (pg_indexes_size(relation) > 0 OR lists_columns)
              AND NOT EXISTS (SELECT FROM pg_class WHERE oid = relation) THEN
            RAISE serialization_failure USING
                MESSAGE = format('trigger "%s" on table "%s" is newer than the snapshot of this '
                                 'transaction', trigger_name, table_name),
                HINT = 'Retry the transaction.';
        END IF;
    END IF;

    WHILE fired.tgparentid <> 0 LOOP
        SELECT tgrelid, tgparentid, tgfoid INTO fired FROM pg_trigger WHERE oid = fired.tgparentid;
        source := fired.tgrelid;
    END LOOP;
    IF may_be_chunk THEN
        source := coalesce((
            SELECT inhparent
            FROM pg_inherits
            JOIN pg_class c ON c.oid = inhrelid
            JOIN pg_trigger ON tgrelid = inhparent
            WHERE inhrelid = relation AND inhseqno = 1 AND NOT relispartition
              AND tgname = trigger_name::name AND tgfoid = fired.tgfoid), source);
    END IF;
    IF source <> relation THEN
        -- Unlike a query, this function sees a name that is newer than the snapshot.
        names := (pg_identify_object_as_address('pg_class'::regclass, source, 0)).object_names;
        schema_name := names[1];
        table_name := names[2];
    END IF;

    -- A table that publishes TRUNCATE (bit 32) has one lane.
    PERFORM FROM pg_trigger WHERE tgrelid = source AND tgfoid = fired.tgfoid AND tgtype & 32 <> 0;
    has_one_lane := FOUND;
END $$;
COMMENT ON FUNCTION acemq._trigger_source IS
    'internal: the table under whose name outbox_trigger() publishes a change';

-- Turns the columns to send into those to omit.  An unknown name stays, to be refused later.
CREATE OR REPLACE FUNCTION acemq._trigger_unlisted(
    relation oid, table_name text, listed text[], OUT unlisted name[], OUT are_all_known boolean)
    LANGUAGE plpgsql
AS $$
DECLARE
    names constant name[] := ARRAY(
        SELECT CASE WHEN NOT attisdropped THEN attname END FROM pg_attribute
        WHERE attrelid = relation AND attnum > 0);
    word text;
BEGIN
    -- A column that this query has missed would be sent.
    IF current_setting('transaction_isolation') <> 'read committed'
       AND (pg_identify_object_as_address('pg_class'::regclass, relation, cardinality(names) + 1)
           ).object_names[3] IS NOT NULL THEN
        RAISE serialization_failure USING
            MESSAGE = format('a column of table "%s" is newer than the snapshot of this '
                             'transaction', table_name),
            HINT = 'Retry the transaction.';
    END IF;
    unlisted := array_remove(names, NULL);
    FOREACH word IN ARRAY listed LOOP
        unlisted := CASE WHEN word::name = ANY (names) THEN array_remove(unlisted, word::name)
                         WHEN lower(word COLLATE "C")::name = ANY (names)
                         THEN array_remove(unlisted, lower(word COLLATE "C")::name)
                         ELSE word::name || unlisted END;
    END LOOP;
    are_all_known := unlisted <@ names;
END $$;
COMMENT ON FUNCTION acemq._trigger_unlisted IS
    'internal: the columns that the list after "only:" leaves out';

CREATE OR REPLACE FUNCTION acemq._trigger_omitted(
    relation oid, trigger_name text, table_name text, listed text[], sends boolean,
    OUT columns text[], OUT must_select boolean)
    LANGUAGE plpgsql
AS $$
DECLARE
    others record;
    word text;
    column_name text;
    column_type oid;
BEGIN
    columns := '{}';
    must_select := false;
    IF sends THEN
        others := acemq._trigger_unlisted(relation, table_name, listed);
        listed := others.unlisted;
        -- EXECUTE costs less than looking up and cutting out so many.
        IF cardinality(listed) > 12 AND others.are_all_known THEN
            columns := listed;
            must_select := true;
            listed := '{}';
        END IF;
    END IF;

    -- A misspelt or renamed secret must not be published.
    FOREACH word IN ARRAY listed LOOP
        FOREACH column_name IN ARRAY ARRAY[word, lower(word COLLATE "C")] LOOP
            SELECT atttypid INTO column_type FROM pg_attribute
            WHERE attrelid = relation AND attname = column_name::name AND attnum > 0;
            EXIT WHEN FOUND;
        END LOOP;
        IF column_type IS NULL THEN
            RAISE undefined_column USING
                MESSAGE = format('column "%s", which trigger "%s" lists, does not exist',
                                 word, trigger_name),
                HINT = 'Correct the third argument with CREATE OR REPLACE TRIGGER.';
        END IF;
        columns := columns || column_name::name::text;
        -- A user's type can have a cast to json, which must not run for an omitted column.
        must_select := must_select OR column_type >= 16384;
    END LOOP;

    -- A trigger sees no value for a virtual generated column.
    IF current_setting('server_version_num')::integer >= 180000 THEN
        FOR column_name IN
            SELECT attname FROM pg_attribute
            WHERE attrelid = relation AND attnum > 0 AND attgenerated = 'v'
        LOOP
            columns := columns || column_name;
        END LOOP;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._trigger_omitted IS
    'internal: the columns that outbox_trigger() does not send, and whether that needs a query';

CREATE OR REPLACE FUNCTION acemq._trigger_key_columns(relation oid) RETURNS text[] LANGUAGE plpgsql
AS $$
DECLARE
    numbers smallint[];
    number smallint;
    names text[] := ARRAY[]::text[];
BEGIN
    SELECT conkey INTO numbers FROM pg_constraint
    WHERE conrelid = relation AND contype = 'p' AND NOT condeferrable;
    FOREACH number IN ARRAY coalesce(numbers, '{}') LOOP
        names := names || (pg_identify_object_as_address(
            'pg_class'::regclass, relation, number)).object_names[3];
    END LOOP;
    RETURN names;
END $$;
COMMENT ON FUNCTION acemq._trigger_key_columns IS
    'internal: the columns of the primary key, unless that is deferrable';

-- The image is null if the text of this row does not allow the cut.
CREATE OR REPLACE FUNCTION acemq._trigger_cut(
    whole json, key_columns text[], omitted text[], OUT key jsonb, OUT image text)
    LANGUAGE plpgsql
AS $$
DECLARE
    column_name text;
    members text;
    parts text[];
    value text;
BEGIN
    -- The operator -> refuses some Unicode escapes that a json column can hold.
    IF strpos(whole::text, E'\\u') > 0 THEN
        RETURN;
    END IF;
    FOREACH column_name IN ARRAY key_columns LOOP
        key := coalesce(key, '{}') || jsonb_build_object(column_name, whole -> column_name);
    END LOOP;
    IF omitted = '{}' THEN
        image := whole;
        RETURN;
    END IF;

    -- With commas in place of the braces, the first and the last member are like the others.
    members := ',' || substr(left(whole::text, -1), 2) || ',';
    FOREACH column_name IN ARRAY omitted LOOP
        value := whole -> column_name;
        parts := string_to_array(members, ',' || to_json(column_name)::text || ':');
        -- A nested object can have a member of the same name, and a json value outer blanks.
        IF (cardinality(parts) = 2 AND starts_with(parts[2], value || ',')) IS NOT TRUE THEN
            RETURN;
        END IF;
        members := parts[1] || substr(parts[2], length(value) + 1);
    END LOOP;
    image := '{' || btrim(members, ',') || '}';
END $$;
COMMENT ON FUNCTION acemq._trigger_cut IS
    'internal: the key of a rendered row, and its text without the omitted columns';

-- The query takes the old and the new row, and returns the side (1 or 2), key and image of each.
CREATE OR REPLACE FUNCTION acemq._trigger_query(relation oid, key_columns text[], omitted text[])
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    key_list text;
    sent_list text;
    number smallint;
    column_name text;
BEGIN
    FOREACH column_name IN ARRAY key_columns LOOP
        key_list := concat_ws(', ', key_list, format('(r.whole).%I', column_name));
    END LOOP;
    SELECT string_agg(format('(r.whole).%I', attname), ', ' ORDER BY attnum)
               FILTER (WHERE attname <> ALL (omitted) AND NOT attisdropped),
           coalesce(max(attnum), 0)
    INTO sent_list, number
    FROM pg_attribute WHERE attrelid = relation AND attnum > 0;
    -- At REPEATABLE READ that query misses columns that are newer than the snapshot.  These
    -- functions see them, and the second returns null for one that was dropped again.
    LOOP
        number := number + 1;
        column_name := (pg_identify_object_as_address(
            'pg_class'::regclass, relation, number)).object_names[3];
        EXIT WHEN column_name IS NULL;
        CONTINUE WHEN has_column_privilege(relation, number, 'SELECT') IS NULL
                      OR column_name = ANY (omitted);
        sent_list := concat_ws(', ', sent_list, format('(r.whole).%I', column_name));
    END LOOP;
    RETURN format('SELECT r.side, to_jsonb(k.*) AS key, row_to_json(s.*)::text AS image
                   FROM (VALUES (1, $1), (2, $2)) AS r (side, whole),
                        LATERAL (SELECT %s) k, LATERAL (SELECT %s) s', key_list, sent_list);
END $$;
COMMENT ON FUNCTION acemq._trigger_query IS
    'internal: the query that selects the key and the sent columns of a changed row';

-- `keys` and `images` have the old row at 1 and the new one at 2.  A changed key is a delete and an
-- insert, each in the lane of its key.
CREATE OR REPLACE FUNCTION acemq._trigger_add(
    exchange text, prefix text, change text, schema_name text, table_name text,
    has_one_lane boolean, keys jsonb[], images text[])
    RETURNS text LANGUAGE plpgsql
AS $$
DECLARE
    source constant text := schema_name || '.' || table_name;
    last_id text := current_setting('acemq_outbox.lastval', true);
    operation text;
    lane text;
    added_id text;
BEGIN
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

    FOREACH operation IN ARRAY
        CASE WHEN change = 'UPDATE' AND keys[1] <> keys[2] THEN '{delete,insert}'
             ELSE ARRAY[lower(change COLLATE "C")] END
    LOOP
        lane := concat(source, CASE WHEN NOT has_one_lane THEN ':' || lpad(
            to_hex(jsonb_hash(keys[CASE operation WHEN 'delete' THEN 1 ELSE 2 END])), 8, '0') END);
        added_id := acemq.outbox_add(
            exchange, coalesce(nullif(prefix, ''), source) || '.' || operation,
            format('{"before":%s,"after":%s,"op":"%s","ts_ms":%s,'
                   '"source":{"db":%s,"schema":%s,"table":%s}}',
                   CASE WHEN operation IN ('update', 'delete') THEN images[1] ELSE 'null' END,
                   CASE WHEN operation IN ('update', 'insert') THEN images[2] ELSE 'null' END,
                   translate(left(operation, 1), 'i', 'c'),
                   floor(extract(epoch FROM clock_timestamp()) * 1000),
                   to_json(current_database()), to_json(schema_name), to_json(table_name))::json,
            ordering_key => lane);
    END LOOP;

    IF last_id <> 'unreadable' THEN
        last_id := set_config('acemq_outbox.lastval', '', true);
    END IF;
    RETURN added_id;
END $$;
COMMENT ON FUNCTION acemq._trigger_add IS
    'internal: adds the messages of a changed row, and returns the id of the last';

CREATE OR REPLACE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
    SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
    SET extra_float_digits = 1 SET bytea_output = 'hex' SET quote_all_identifiers = off
AS $$
DECLARE
    -- As arguments, values of the type name would give the steps their collation.
    trigger_name constant text := TG_NAME;
    schema_name constant text := TG_TABLE_SCHEMA;
    table_name constant text := TG_TABLE_NAME;
    listed text[] := '{}';
    source record;
    omitted record;
    key_columns text[];
    must_select boolean;
    whole json;
    rendered record;
    keys jsonb[];
    images text[];
    added_id text;
BEGIN
    IF TG_WHEN <> 'AFTER' OR TG_LEVEL <> 'ROW' AND TG_OP <> 'TRUNCATE' THEN
        RAISE trigger_protocol_violated USING
            MESSAGE = 'acemq.outbox_trigger() must be fired after each row or after TRUNCATE',
            HINT = 'Use AFTER INSERT OR UPDATE OR DELETE ... FOR EACH ROW, or AFTER TRUNCATE.';
    ELSIF TG_NARGS NOT IN (1, 2) THEN
        listed := acemq._trigger_list(trigger_name, TG_ARGV);
    END IF;
    source := acemq._trigger_source(TG_RELID, trigger_name, listed <> '{}', schema_name, table_name);
    omitted := acemq._trigger_omitted(TG_RELID, trigger_name, table_name, listed,
                                      starts_with(TG_ARGV[2], 'only:'));
    key_columns := acemq._trigger_key_columns(TG_RELID);

    -- Searching the text of a large row costs more than EXECUTE.
    must_select := omitted.must_select OR greatest(pg_column_size(OLD), pg_column_size(NEW), 0) > 4096;
    FOR side IN 1..2 LOOP
        EXIT WHEN must_select;
        whole := CASE side WHEN 1 THEN row_to_json(OLD) ELSE row_to_json(NEW) END;
        CONTINUE WHEN whole IS NULL;
        rendered := acemq._trigger_cut(whole, key_columns, omitted.columns);
        keys[side] := rendered.key;
        images[side] := rendered.image;
        must_select := rendered.image IS NULL;
    END LOOP;
    IF must_select AND TG_OP <> 'TRUNCATE' THEN
        FOR rendered IN
            EXECUTE acemq._trigger_query(TG_RELID, key_columns, omitted.columns) USING OLD, NEW
        LOOP
            keys[rendered.side] := nullif(rendered.key, '{}');
            images[rendered.side] := rendered.image;
        END LOOP;
    END IF;

    added_id := acemq._trigger_add(TG_ARGV[0], TG_ARGV[1], TG_OP, source.schema_name,
                                   source.table_name, source.has_one_lane, keys, images);
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq.outbox_trigger() IS
    'adds a message for each change, as an AFTER trigger. The trigger takes the exchange, a routing key prefix and the columns to send';
