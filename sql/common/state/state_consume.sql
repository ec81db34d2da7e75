-- The consumer of a view that state_define() publishes.  It runs as the consumer's role.
--
-- A trigger sends {"table": ..., "keys": [...]}, with the old and the new values of the columns that
-- the table's query uses.  The query turns them into ids, which are then sent as by state_add().
-- Only the queue says which definition applies, and a message holds nothing but values.

-- It never changes within a database.  IMMUTABLE lets a trigger's saved plan keep it.
CREATE OR REPLACE FUNCTION acemq._state_queue_suffix() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT format('.%s-%s', to_hex(system_identifier), database) FROM acemq._own_identity()
$$;
COMMENT ON FUNCTION acemq._state_queue_suffix IS 'internal: tells this database from its copies';

-- As in src/state/state_keys.c.
CREATE OR REPLACE FUNCTION acemq._state_queue(key text) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN 'acemq.state.' || key || acemq._state_queue_suffix();
COMMENT ON FUNCTION acemq._state_queue IS 'internal: the queue that a view has in this database alone';

CREATE OR REPLACE VIEW acemq._published_view AS
SELECT v.key, 'state:' || v.key AS consumer, v.exchange, v.name, v.version, v.source, v.tables,
       v.search_path
FROM acemq.state_view v;
COMMENT ON VIEW acemq._published_view IS
    'internal: the definitions of state_define(), with the name of the consumer that each has';

CREATE OR REPLACE FUNCTION acemq._state_view_of(queue text) RETURNS acemq.state_view
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN (SELECT v FROM acemq.state_view v JOIN acemq._published_view p USING (key)
            JOIN acemq.consumer c ON c.name = p.consumer WHERE c.queue = $1 COLLATE "C");
END $$;
COMMENT ON FUNCTION acemq._state_view_of IS 'internal: the definition whose consumer reads a queue';

-- A FROM list in which `changed` has a row for each element of the JSON array `keys`.  The parser then
-- refuses all uses but changed.COLUMN: any name without the prefix is ambiguous, and the whole row
-- includes a division by zero, which the planner evaluates.
CREATE OR REPLACE FUNCTION acemq._state_changed(relation regclass, columns jsonb, keys text)
RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT format(
        '(SELECT %s pg_catalog.int4div(1, 0) AS " "
          FROM (SELECT DISTINCT * FROM pg_catalog.jsonb_array_elements(%s::pg_catalog.jsonb)) k (j)
         ) changed, (SELECT %s NULL AS changed, NULL AS changed) " "',
        string_agg(format('(k.j OPERATOR(pg_catalog.->>) %L)::%s %s AS %1$I,', attname,
                          format_type(atttypid, -1),
                          'COLLATE ' || nullif(attcollation, 0)::regcollation), ' '),
        keys, string_agg(format('NULL AS %I,', attname), ' '))
    FROM pg_attribute WHERE attrelid = relation AND jsonb_exists(columns, attname)
$$;
COMMENT ON FUNCTION acemq._state_changed IS 'internal: the SQL that gives a query its changed rows';

-- OFFSET makes the query run once for each key, and so use its indexes.
CREATE OR REPLACE FUNCTION acemq._state_find(v acemq.state_view, table_name text, keys jsonb)
RETURNS SETOF text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    entry constant jsonb := v.tables -> table_name;
BEGIN
    -- A deploy has removed this table from the view since.
    IF entry ->> 'query' IS NULL AND to_regclass(table_name) IS NOT NULL THEN
        RETURN;
    ELSIF entry IS NULL OR EXISTS (
        SELECT FROM jsonb_array_elements(keys) key, jsonb_array_elements_text(entry -> 'keys') name
        WHERE jsonb_exists(key, name) IS NOT TRUE) THEN
        -- A dead letter keeps only the message, and the usual cure, a retry, would fail again.
        RAISE SQLSTATE 'AQ100' USING
            MESSAGE = format('the keys of table %s do not fit the definition of %s, so send all its '
                             'rows and discard this message', table_name, v.source),
            HINT = 'After a migration, call acemq.state_define() and acemq.state_send_all().';
    END IF;
    RETURN QUERY SELECT r[1] FROM acemq._state_read(NULL, format(
        E'SELECT ARRAY[pg_catalog.concat(q.id) COLLATE "default"]
          FROM %s, LATERAL (SELECT * FROM (%s\n) q OFFSET 0) q (id) WHERE q.id IS NOT NULL',
        acemq._state_changed(table_name::regclass, entry -> 'keys', '$1'), entry ->> 'query'),
        keys::text, v.search_path) r;
END $$;
COMMENT ON FUNCTION acemq._state_find IS 'internal: the ids that the keys of a table belong to';

-- Both hosts call the handler at READ COMMITTED, but test_drain() and acemq-relay 1.3.0 may not.
-- To an older snapshot, a table that has been rewritten looks empty.
CREATE OR REPLACE FUNCTION acemq._state_check_snapshot() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF current_setting('transaction_isolation') LIKE 'read %' THEN
        RETURN;
    ELSIF EXISTS (
        SELECT FROM pg_locks LEFT JOIN pg_class c ON c.oid = relation
        WHERE pid = pg_backend_pid() AND relation >= 16384
          AND pg_relation_filenode(relation) <> coalesce(relfilenode, 0)) THEN
        RAISE serialization_failure USING HINT = 'Retry the transaction.',
            MESSAGE = 'a table of the view is newer than this transaction''s snapshot';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._state_check_snapshot IS
    'internal: raises an error if this transaction has read a table that its snapshot cannot see';

-- Ids go back into the queue, as a message {"id": ...} each, if there are too many for one
-- transaction.  So do those of a single message: a batch that fails is split until its messages are
-- alone, and then a row that fails must take no other with it.
CREATE OR REPLACE FUNCTION acemq._state_handle(messages acemq.message[]) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    queue constant text := (messages[1]).queue;
    v constant acemq.state_view := acemq._state_view_of(queue);
    most constant integer := CASE cardinality(messages) WHEN 1 THEN 1 ELSE 1000 END;
    t acemq._state_target;
    part record;
BEGIN
    IF v.key IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('queue "%s" has no published view', queue),
            HINT = 'Call acemq.state_define().';
    END IF;
    FOR part IN
        WITH keys AS (
            SELECT payload ->> 'table' AS table_name, jsonb_agg(key) AS keys
            FROM unnest(messages) LEFT JOIN jsonb_array_elements(payload -> 'keys') key ON true
            WHERE payload ->> 'id' IS NULL GROUP BY 1),
        ids (id) AS (
            SELECT payload ->> 'id' FROM unnest(messages) WHERE payload ->> 'id' IS NOT NULL
            UNION SELECT acemq._state_find(v, table_name, keys) COLLATE "C" FROM keys)
        SELECT array_agg(id ORDER BY id) AS ids, max(total) AS total
        FROM (SELECT id, row_number() OVER () AS number, count(*) OVER () AS total FROM ids) numbered
        GROUP BY (number - 1) / 1000
    LOOP
        IF part.total <= most THEN
            t := acemq._state_target_of(v.exchange, v.name, v.source::regclass, v.version, NULL);
            PERFORM acemq._state_send_row(t, id, body, spelling, is_forced => false)
            FROM acemq._state_rows(t, acemq._state_lock_ids(t, part.ids))
            WHERE spelling IS NOT NULL OR NOT acemq._state_spare(t.name, id, t.channel, false);
        ELSE
            PERFORM acemq.outbox_add_many(
                '', queue, ARRAY(SELECT jsonb_build_object('id', id) FROM unnest(part.ids) id));
        END IF;
    END LOOP;
    PERFORM acemq._state_check_snapshot();
END $$;
COMMENT ON FUNCTION acemq._state_handle IS
    'internal: the handler of a published view, which sends the rows that keys belong to';
