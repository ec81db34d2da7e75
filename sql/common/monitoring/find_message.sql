-- acemq.find_message(): what this database knows about one message.
--
-- The outbox has no index for it, because one would slow down adding.  find_stored.sql and
-- find_related.sql have the other parts of the search.

-- The table may have been transferred, so it is read through _find(), with the privileges of its owner.
CREATE OR REPLACE FUNCTION acemq._find_rows(query text, table_name text) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    found_rows jsonb;
BEGIN
    SELECT example::jsonb INTO found_rows
    FROM acemq._find(format('SELECT jsonb_agg(r)::text FROM (%s) r', query), VARIADIC ARRAY[table_name]);
    IF NOT FOUND THEN
        RAISE lock_not_available USING MESSAGE = format('could not read table acemq.%s', table_name),
            HINT = 'Another transaction has locked it. Try again when that has ended.';
    END IF;
    RETURN found_rows;
END $$;
COMMENT ON FUNCTION acemq._find_rows IS 'internal: the rows of a query on one table, as a JSON array';

-- See _discard_mark().
CREATE OR REPLACE FUNCTION acemq._key_state(mark text) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN CASE WHEN starts_with(mark, 'discarded:') THEN 'discarded' ELSE 'handled' END;
COMMENT ON FUNCTION acemq._key_state IS 'internal: what a confirmed idempotency key says of its message';

CREATE OR REPLACE FUNCTION acemq._find_handled(ids text[])
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    -- Keys without a scope also come from idempotency_confirm() and from the AceMQ libraries.
    WITH scopes AS (
        SELECT coalesce(nullif(scope, '') || ':', '') AS prefix, 'consumer ' || string_agg(name, ', ' ORDER BY name) AS place
        FROM (SELECT idempotency_scope, name FROM acemq.consumer UNION ALL SELECT '', NULL) AS c (scope, name)
        GROUP BY scope)
    -- Each key is made and looked up in turn, and only in scopes that have keys.  A key that would be too long is a hash.
    SELECT id, acemq._key_state(claimed_by), recorded_at, place, 'idempotency key ' || key
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             WITH used AS MATERIALIZED (
                 SELECT prefix FROM unnest(%L::text[]) prefix
                 WHERE starts_with((SELECT min(message_id) FROM acemq.idempotency WHERE message_id >= prefix), prefix))
             SELECT id, prefix, k.* FROM used, unnest(%L::text[]) id, LATERAL (
                 SELECT message_id AS key, claimed_by, recorded_at FROM acemq.idempotency
                 WHERE state = 'CONFIRMED' AND message_id = prefix || CASE WHEN length(prefix || id) <= 255 THEN id
                                                                           ELSE encode(sha256(convert_to(id, 'UTF8')), 'hex') END
                 LIMIT 1) k
             $q$, ARRAY(SELECT prefix FROM scopes), ids), 'idempotency'))
         AS confirmed (id text, prefix text, key text, claimed_by text, recorded_at timestamptz)
    JOIN scopes USING (prefix)
$$;
COMMENT ON FUNCTION acemq._find_handled IS 'internal: the rows of find_message() that come from idempotency keys';

-- A queue's message is named only by the problem, as core/verdict/stop.c has written that.
CREATE OR REPLACE FUNCTION acemq._find_stops(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT $1, 'stopped', NULL::timestamptz, 'consumer ' || name, stopped ->> 'problem'
    FROM acemq.consumer WHERE starts_with(stopped ->> 'problem', format('failed at message "%s": ', $1))
    UNION ALL
    SELECT $1, 'stopped', NULL, 'consumer ' || c.name, p.error
    FROM acemq.consumer c JOIN acemq.consumer_position p ON p.consumer = c.id
    WHERE p.error IS NOT NULL AND p.failed_message_id = $1
$$;
COMMENT ON FUNCTION acemq._find_stops IS 'internal: the rows of find_message() for the consumers that have stopped at it';

CREATE OR REPLACE FUNCTION acemq.find_message_rows(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text,
               consumer text, ordering_key text, role text, view_name text, row_id bigint)
    LANGUAGE plpgsql ROWS 5 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
DECLARE
    wanted constant text COLLATE "default" := id;
    spellings constant text[] COLLATE "default" := acemq._id_spellings(wanted);
    stored acemq._finding[];
    ids text[] COLLATE "default";
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "id" must not be null',
            HINT = 'Pass a message id, a correlation id or an ordering key.';
    END IF;
    stored := acemq._listed(ARRAY(SELECT f FROM acemq._find_in_outbox(wanted) f), wanted, 'outbox');
    ids := spellings || ARRAY(SELECT s.message_id FROM unnest(stored) s WHERE s.message_id IS NOT NULL);
    stored := stored
        || acemq._listed(ARRAY(SELECT f FROM acemq._find_dead_letters(wanted, ids) f), wanted,
                         'dead letters and held messages')
        || acemq._listed(ARRAY(SELECT f FROM acemq._find_repairs(wanted, ids) f), wanted, 'repairs');
    ids := ARRAY(SELECT unnest(spellings)
                 UNION SELECT s.message_id FROM unnest(stored) s WHERE s.message_id IS NOT NULL);

    RETURN QUERY
    -- The keys that one call finds are held in memory together, and every consumer may have one for every message.
    WITH parts AS (SELECT array_agg(i.id) AS part FROM unnest(ids) WITH ORDINALITY AS i (id, number)
                   GROUP BY number / 100),
    others AS (SELECT k.* FROM parts, acemq._find_handled(part) k
               UNION ALL SELECT * FROM acemq._find_application_keys(ids)
               UNION ALL SELECT stop.* FROM unnest(spellings) spelling, acemq._find_stops(spelling) stop
               UNION ALL SELECT * FROM acemq._find_runs(wanted))
    SELECT * FROM (
        SELECT * FROM unnest(stored)
        UNION ALL
        -- The record of a discard says more than its idempotency key.
        SELECT o.*, NULL, NULL, NULL, NULL, NULL FROM others o
        WHERE o.state <> 'discarded' OR o.message_id NOT IN (
            SELECT s.message_id FROM unnest(stored) s WHERE s.state = 'discarded' AND s.message_id IS NOT NULL)
    ) f ORDER BY f.state = 'more', f.at, f.message_id;
END $$;
COMMENT ON FUNCTION acemq.find_message_rows IS
    'is find_message() with five more columns, which name the view and the row of each result';

-- Its columns cannot grow, because views may depend on it.
CREATE OR REPLACE FUNCTION acemq.find_message(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql ROWS 5 SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT message_id, state, at, place, detail FROM acemq.find_message_rows(id)
$$;
COMMENT ON FUNCTION acemq.find_message IS
    'looks for a message id, correlation id or ordering key in the outbox, the dead letters, the held messages, the records of repairs and the idempotency keys';
