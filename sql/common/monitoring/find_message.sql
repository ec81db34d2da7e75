-- acemq.find_message(): what this database knows about one message.
--
-- The outbox has no index for it, because one would slow down adding.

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

CREATE OR REPLACE FUNCTION acemq._find_in_outbox(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT message_id, state,
           CASE WHEN state = 'scheduled' THEN greatest(not_before, ladder_due_at)
                ELSE coalesce(published_at, retired_at, greatest(created_at, not_before)) END,
           CASE exchange WHEN '' THEN 'queue ' || routing_key
                         ELSE format('exchange %s, routing key %s', exchange, routing_key) END,
           nullif(concat_ws('; ', 'the ladder delivers it at ' || ladder_due_at,
                            'attempt ' || nullif(abs(attempts), 0) || ' failed: ' || last_error), '')
    FROM jsonb_to_recordset(acemq._find_rows(format(
             'SELECT message_id, exchange, routing_key, attempts, last_error, created_at, not_before, ladder_due_at, '
             'retired_at, published_at FROM acemq.outbox WHERE %L IN (message_id, correlation_id)', id), 'outbox'))
         AS o (message_id text, exchange text, routing_key text, attempts integer, last_error text, created_at timestamptz,
               not_before timestamptz, ladder_due_at timestamptz, retired_at timestamptz, published_at timestamptz),
         LATERAL (SELECT CASE WHEN published_at IS NOT NULL THEN 'sent'
                              WHEN retired_at IS NOT NULL THEN 'retired'
                              WHEN greatest(not_before, ladder_due_at) > statement_timestamp() THEN 'scheduled'
                              ELSE 'waiting' END) AS s (state)
$$;
COMMENT ON FUNCTION acemq._find_in_outbox IS 'internal: the rows of find_message() that come from the outbox';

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
    SELECT id, 'handled', recorded_at, place, 'idempotency key ' || key
    FROM jsonb_to_recordset(acemq._find_rows(format($q$
             WITH used AS MATERIALIZED (
                 SELECT prefix FROM unnest(%L::text[]) prefix
                 WHERE starts_with((SELECT min(message_id) FROM acemq.idempotency WHERE message_id >= prefix), prefix))
             SELECT id, prefix, k.* FROM used, unnest(%L::text[]) id, LATERAL (
                 SELECT message_id AS key, recorded_at FROM acemq.idempotency
                 WHERE state = 'CONFIRMED' AND message_id = prefix || CASE WHEN length(prefix || id) <= 255 THEN id
                                                                           ELSE encode(sha256(convert_to(id, 'UTF8')), 'hex') END
                 LIMIT 1) k
             $q$, ARRAY(SELECT prefix FROM scopes), ids), 'idempotency'))
         AS confirmed (id text, prefix text, key text, recorded_at timestamptz)
    JOIN scopes USING (prefix)
$$;
COMMENT ON FUNCTION acemq._find_handled IS 'internal: the rows of find_message() that come from idempotency keys';

CREATE OR REPLACE FUNCTION acemq._find_dead_letters(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    SELECT d.message_id, kind, failed_at, 'consumer ' || consumer, CASE
        WHEN kind = 'held' THEN concat_ws('; ',
            format('held message %s of the key "%s"', d.id, ordering_key), 'due at ' || due_at, error)
        WHEN lane IS NOT NULL THEN format('dead letter %s holds the key "%s": %s', d.id, ordering_key, error)
        ELSE format('dead letter %s: %s', d.id, error) END
    FROM acemq.dead_letter d
    WHERE d.message_id = $1 OR left(correlation_id, 100) = left($1, 100) AND correlation_id = $1
       OR left(ordering_key, 100) = left($1, 100) AND ordering_key = $1
$$;
COMMENT ON FUNCTION acemq._find_dead_letters IS
    'internal: the rows of find_message() that come from acemq.dead_letters and acemq.held_messages';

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

CREATE OR REPLACE FUNCTION acemq.find_message(id text)
RETURNS TABLE (message_id text, state text, at timestamptz, place text, detail text)
    LANGUAGE plpgsql ROWS 5 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "id" must not be null',
            HINT = 'Pass a message id, a correlation id or an ordered_by value.';
    END IF;
    RETURN QUERY
    WITH stored AS (SELECT * FROM acemq._find_in_outbox(id)
                    UNION ALL SELECT * FROM acemq._find_dead_letters(id COLLATE "default")),
    known (all_ids) AS MATERIALIZED (SELECT ARRAY(SELECT $1 COLLATE "default" UNION SELECT s.message_id FROM stored s)),
    -- The keys that one call finds are held in memory together, and every consumer may have one for every message.
    parts AS (SELECT array_agg(i.id) AS ids FROM known, unnest(all_ids) WITH ORDINALITY AS i (id, number) GROUP BY number / 100)
    TABLE stored
    UNION ALL SELECT k.* FROM parts, acemq._find_handled(ids) k
    UNION ALL SELECT k.* FROM known, acemq._find_application_keys(all_ids) k
    UNION ALL SELECT * FROM acemq._find_stops(id COLLATE "default")
    UNION ALL SELECT * FROM acemq._find_runs(id COLLATE "default")
    ORDER BY 3, 1;
END $$;
COMMENT ON FUNCTION acemq.find_message IS
    'looks for a message id or correlation id in the outbox, the dead letters, the held messages and the idempotency keys that consumers have recorded';
