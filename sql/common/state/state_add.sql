-- Sending the current row of a view or table, the source, with a revision.
--
-- The rule is to lock the id first, and to read its row afterwards.  Every writer keeps that lock
-- until it commits, so the highest revision has seen the changes of all other writers.  Each sender
-- therefore calls _state_send_ids(), which takes each step for a whole set of ids.
--
-- The source is read as the caller.  state.sql has the parts that need the owner's privileges.

-- A domain has the output function of its base type.
CREATE OR REPLACE FUNCTION acemq._state_target_of(
    exchange text, name text, source regclass, version integer, queue text)
RETURNS acemq._state_target
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET quote_all_identifiers = off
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
    RETURN ROW(exchange, name, source, version, queue, id_type,
               acemq._state_channel(version, source::text, exchange));
END $$;
COMMENT ON FUNCTION acemq._state_target_of IS 'internal: checks and bundles the arguments of state_add';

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
    IF wanted IS NULL THEN
        RETURN QUERY EXECUTE query; -- so that a user's query with $1 is refused
    ELSE
        RETURN QUERY EXECUTE query USING wanted;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._state_read IS
    'internal: runs a query on the source, with settings that do not depend on the caller';

-- One query reads all ids, with a subquery for each, because PostgreSQL does not push
-- `id = ANY (...)` into the grouped side of a join.  A single id is a constant, so that planning
-- drops partitions.  A case-insensitive id can find a row that spells it differently.  Copies compare
-- bytes, so such an id has no body.
CREATE OR REPLACE FUNCTION acemq._state_rows(t acemq._state_target, ids text[])
RETURNS TABLE (id text, body text, spelling text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    place integer := 0;
    found_rows text[] COLLATE "C"; -- the id and the body of each
BEGIN
    FOR found_rows IN SELECT acemq._state_read(t.source, format(
        'SELECT ARRAY(SELECT ARRAY[pg_catalog.concat(s.id) COLLATE "C",
                                   pg_catalog.row_to_json(s.*)::text]
                      FROM %s s WHERE s.id OPERATOR(pg_catalog.=) '
        || CASE cardinality(ids) WHEN 1 THEN '$1::%s LIMIT 2)'
           ELSE 'k.id::%s LIMIT 2) FROM pg_catalog.unnest($1::text[]) k (id)' END,
        t.source, t.id_type), CASE cardinality(ids) WHEN 1 THEN ids[1] ELSE ids::text END)
    LOOP
        place := place + 1;
        id := ids[place];
        IF cardinality(found_rows) > 2 THEN
            RAISE cardinality_violation USING
                MESSAGE = format('source %s has more than one row with the id "%s"', t.source, id),
                HINT = 'Collect the rows of a joined table in one column, as with json_agg().';
        END IF;
        spelling := found_rows[1][1];
        body := CASE WHEN spelling = id COLLATE "C" THEN found_rows[1][2] END;
        RETURN NEXT;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._state_rows IS
    'internal: for each id, the JSON of its row and the id as that row spells it';

-- An id without a row is sent as deleted, unless the sender `spares` it: see _state_deletions().
-- Another spelling than the row's is deleted if it was ever sent, and the row goes out under its own.
-- The rows are sent a megabyte at a time, so that a page of large ones fits into memory.
CREATE OR REPLACE FUNCTION acemq._state_send_ids(
    t acemq._state_target, ids text[], is_forced boolean = false, spares boolean = false,
    takes_over boolean = false, reading jsonb = NULL) RETURNS bigint
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    locked constant text[] := acemq._state_lock_set(t, ids, reading, takes_over);
    r record;
    missing text[];
    present text[];
    bodies text[];
    bytes bigint := 0;
    revision bigint;
BEGIN
    IF cardinality(locked) = 0 THEN
        RETURN NULL;
    END IF;
    FOR r IN SELECT * FROM acemq._state_rows(t, locked) LOOP
        IF r.body IS NOT NULL THEN
            present := present || r.id;
            bodies := bodies || r.body;
            bytes := bytes + octet_length(r.body);
            CONTINUE WHEN bytes < 1024 * 1024;
            revision := acemq._state_send_rows(t, present, bodies, is_forced);
            SELECT NULL::text[], NULL::text[], 0 INTO present, bodies, bytes;
        ELSIF r.spelling IS NULL THEN
            missing := missing || r.id;
        ELSE
            revision := acemq._state_send_rows(
                t, acemq._state_deletions(t, ARRAY[r.id], is_forced), NULL, is_forced);
            revision := acemq._state_send_ids(t, ARRAY[r.spelling], is_forced OR revision IS NOT NULL);
        END IF;
    END LOOP;
    IF missing IS NOT NULL THEN
        revision := acemq._state_send_rows(
            t, CASE WHEN spares THEN acemq._state_deletions(t, missing, is_forced) ELSE missing END,
            NULL, is_forced);
    END IF;
    IF present IS NOT NULL THEN
        revision := acemq._state_send_rows(t, present, bodies, is_forced);
    END IF;
    RETURN revision;
END $$;
COMMENT ON FUNCTION acemq._state_send_ids IS
    'internal: locks, reads and sends ids. For a single one, it returns the revision if it has sent it';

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
    RETURN acemq._state_send_ids(
        acemq._state_target_of(exchange, name COLLATE "C", source, coalesce(version, 1), queue),
        ARRAY[concat(id) COLLATE "C"], is_forced => queue IS NOT NULL);
END $$;
COMMENT ON FUNCTION acemq.state_add IS
    'adds a message with the current row of a view or table, unless that was the last one sent, '
    'and returns its revision or null. With queue, it always sends, and only to that queue';
