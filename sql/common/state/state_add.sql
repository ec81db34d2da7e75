-- Sending the current row of a view or table, the source, with a revision.
--
-- The rule is to lock the id first, and to read its row afterwards.  Every writer keeps that lock
-- until it commits, so the highest revision has seen the changes of all other writers.
--
-- The source is read as the caller.  state.sql has the parts that need the owner's privileges.

-- A domain has the output function of its base type.
CREATE OR REPLACE FUNCTION acemq._state_check(
    exchange text, name text, source regclass, version integer, queue text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    id_type text;
    reserved text;
BEGIN
    -- Short names need no closer look.
    IF (name <> '' AND version >= 1 AND queue IS DISTINCT FROM '' AND source IS NOT NULL
        AND octet_length(exchange || concat(name, queue)) <= 60) IS NOT TRUE THEN
        PERFORM acemq._check_broker_name('exchange', exchange, true),
                acemq._check_broker_name('name', name, false, 255 - length('.changed')),
                acemq._require('source', source), acemq._require_at_least('version', version, 1),
                acemq._check_broker_name('queue', coalesce(queue, 'none'));
    END IF;
    SELECT max(CASE WHEN typoutput = ANY ('{int2out, int4out, int8out}'::regproc[]) THEN 'bigint'
                    WHEN typoutput = ANY ('{textout, varcharout}'::regproc[]) THEN 'text'
                    WHEN typoutput = 'bpcharout'::regproc THEN 'bpchar'
                    WHEN typoutput = 'uuid_out'::regproc THEN 'uuid' ELSE 'other' END)
               FILTER (WHERE attname = 'id'),
           max(attname::text) FILTER (WHERE attname <> 'id')
    INTO id_type, reserved FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
    WHERE attrelid = source AND attname IN ('id', 'revision', 'deleted');

    IF reserved IS NOT NULL THEN
        PERFORM acemq._refuse('42701', 'source', format('has a column "%s"', reserved),
            format('The message has a field of that name. Publish a view of %s that renames the '
                   'column or leaves it out.', source));
    ELSIF id_type = 'other' THEN
        PERFORM acemq._refuse('42804', 'source', 'has an id that is not an integer, text or uuid',
            format('Publish a view of %s that casts the column "id" to text, and create an index on '
                   'that expression. Without one, each change scans the table.', source));
    ELSIF id_type IS NULL THEN
        -- Unlike a query, the function sees a relation that is newer than the snapshot.
        IF NOT EXISTS (SELECT FROM pg_class WHERE oid = source)
           AND pg_describe_object('pg_class'::regclass, source, 0) IS NOT NULL THEN
            PERFORM acemq._refuse('40001', 'source', 'is newer than this transaction''s snapshot',
                                  'Retry the transaction.');
        END IF;
        PERFORM acemq._refuse('42703', 'source', 'has no column "id"',
                              format('Publish a view of %s that names its key "id".', source));
    END IF;
    RETURN id_type;
END $$;
COMMENT ON FUNCTION acemq._state_check IS
    'internal: checks the arguments of state_add, and returns the type as which ids are compared';

-- With row_security off, a policy raises an error instead of hiding rows.  The functions that a
-- view calls can rely on its schema, so the query must qualify every function and operator.
CREATE OR REPLACE FUNCTION acemq._state_read(
    source regclass, query text, wanted text, path text = NULL) RETURNS SETOF text[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET row_security = off
    SET timezone = 'UTC' SET datestyle = 'ISO, MDY' SET intervalstyle = 'postgres'
    SET extra_float_digits = 1 SET bytea_output = 'hex' SET quote_all_identifiers = off
    SET lc_monetary = 'C' SET jit = off
AS $$
BEGIN
    -- The locale says what a stored amount means, so this returns to the session's first one.
    PERFORM set_config('lc_monetary', NULL, true), set_config('search_path', coalesce(path, concat(
        'pg_catalog, ', (pg_identify_object('pg_class'::regclass, source, 0)).schema, ', pg_temp')),
        true);
    RETURN QUERY EXECUTE query USING wanted;
END $$;
COMMENT ON FUNCTION acemq._state_read IS
    'internal: runs a query on the source, with settings that do not depend on the caller';

-- One query reads all ids, with a subquery for each, because PostgreSQL does not push
-- `id = ANY (...)` into the grouped side of a join.  A single id is a constant, so that planning
-- drops partitions.  With `may_spare`, an id without a row is not always deleted: see _state_spare().
CREATE OR REPLACE FUNCTION acemq._state_send_set(
    exchange text, name text, source regclass, ids text[], version integer, queue text,
    is_forced boolean, may_spare boolean, writer oid = NULL, writes text = NULL) RETURNS bigint
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off
AS $$
DECLARE
    id_type constant text := acemq._state_check(exchange, name, source, version, queue);
    channel constant text := concat_ws(' ', version, source, exchange);
    keys text[];
    last_revisions bigint[];
    place integer := 0;
    key text;
    revision bigint;
    found_rows text[] COLLATE "C"; -- the id and the body of each
    spelling text COLLATE "C";
    body text;
    type text;
    lane text;
    ignored text; -- an assignment is a simple expression, while PERFORM would be a query
BEGIN
    FOREACH key IN ARRAY ids LOOP
        key := CASE id_type WHEN 'bigint' THEN key::bigint::text
                            WHEN 'uuid' THEN key::uuid::text ELSE key END;
        revision := acemq._state_lock(name, key, CASE WHEN writes IS NOT NULL THEN
                                      jsonb_build_object(writer || ' ' || channel, writes) END);
        CONTINUE WHEN revision IS NULL;
        keys := keys || key;
        last_revisions := last_revisions || revision;
    END LOOP;
    IF keys IS NULL THEN
        RETURN NULL;
    END IF;

    FOR found_rows IN SELECT acemq._state_read(source, format(
        'SELECT ARRAY(SELECT ARRAY[pg_catalog.concat(s.id) COLLATE "C",
                                   pg_catalog.row_to_json(s.*)::text]
                      FROM %s s WHERE s.id OPERATOR(pg_catalog.=) '
        || CASE cardinality(keys) WHEN 1 THEN '$1::%s LIMIT 2)'
           ELSE 'k.id::%s LIMIT 2) FROM pg_catalog.unnest($1::text[]) k (id)' END, source, id_type),
        CASE cardinality(keys) WHEN 1 THEN keys[1] ELSE keys::text END)
    LOOP
        place := place + 1;
        key := keys[place];
        spelling := found_rows[1][1];
        IF cardinality(found_rows) > 2 THEN
            RAISE cardinality_violation USING
                MESSAGE = format('source %s has more than one row with the id "%s"', source, key),
                HINT = 'Collect the rows of a joined table in one column, as with json_agg().';
        END IF;

        -- A case-insensitive id can find a row that spells it differently.  Copies compare bytes,
        -- so this spelling is deleted if it was ever sent, and the row goes out under its own.
        body := CASE WHEN spelling = key THEN found_rows[1][2] END;
        revision := CASE
            WHEN body IS NULL AND may_spare AND acemq._state_spare(name, key, channel, is_forced)
              OR spelling <> key AND last_revisions[place] = 0 THEN NULL
            ELSE acemq._state_stamp(
                name, key, channel,
                coalesce(encode(sha256(convert_to(body, 'UTF8')), 'base64'), 'deleted'),
                queue IS NULL, is_forced) END;
        IF revision IS NOT NULL THEN
            type := name || CASE WHEN body IS NULL THEN '.deleted' ELSE '.changed' END;
            lane := concat_ws(':', exchange, name, key);
            body := format('%s,"revision":%s,"deleted":%s}',
                           coalesce(left(body, -1),
                                    '{"id":' || CASE id_type WHEN 'bigint' THEN key
                                                             ELSE to_json(key)::text END),
                           revision, (body IS NULL)::text);
            -- Without a key, all messages to one queue share a lane, which holds up no other.
            ignored := acemq.outbox_add(
                CASE WHEN queue IS NULL THEN exchange ELSE '' END, coalesce(queue, type), body::json,
                type => type, version => version, ordering_key => CASE
                    WHEN queue IS NOT NULL THEN NULL
                    WHEN octet_length(convert_to(lane, 'UTF8')) <= 255 THEN lane
                    ELSE encode(sha256(convert_to(lane, 'UTF8')), 'hex') END);
        END IF;
        IF spelling <> key THEN
            revision := acemq._state_send_set(exchange, name, source, ARRAY[spelling], version, queue,
                                              is_forced OR revision IS NOT NULL, may_spare);
        END IF;
    END LOOP;
    RETURN revision;
END $$;
COMMENT ON FUNCTION acemq._state_send_set IS
    'internal: locks ids, reads their rows, and adds a message for each that has changed or is_forced';

CREATE OR REPLACE FUNCTION acemq._state_send(
    exchange text, name text, source regclass, id text, version integer, queue text,
    is_forced boolean, writer oid = NULL, writes text = NULL) RETURNS bigint
    LANGUAGE sql
    RETURN acemq._state_send_set(exchange, name, source, ARRAY[id], version, queue, is_forced, false,
                                 writer, writes);
COMMENT ON FUNCTION acemq._state_send IS
    'internal: _state_send_set() for an id that the caller has named, and its revision';

CREATE OR REPLACE FUNCTION acemq.state_add(
    exchange text, name text, source regclass, id anycompatible, version integer DEFAULT 1,
    queue text DEFAULT NULL) RETURNS bigint
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "id" must not be null',
            HINT = 'Pass the id of the row to send.';
    END IF;
    RETURN acemq._state_send(exchange, name, source, concat(id) COLLATE "C", coalesce(version, 1),
                             queue, queue IS NOT NULL);
END $$;
COMMENT ON FUNCTION acemq.state_add IS
    'adds a message with the current row of a view or table, unless that was the last one sent, '
    'and returns its revision or null. With queue, it always sends, and only to that queue';
