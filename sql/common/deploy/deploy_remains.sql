-- What outlasts the definitions that a deploy removes: a queue's messages and clients, and a saga's runs.

-- ---- messages ----

CREATE OR REPLACE FUNCTION acemq._move_messages_hint(queue text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT format('To move its messages to another queue, use a RabbitMQ shovel with the plain SQL '
                  'install, or with the extension run SELECT * FROM acemq.replay(%s, '
                  'routing_key => ''NEW_QUEUE'', restart => false);', acemq._literal(queue))
$$;
COMMENT ON FUNCTION acemq._move_messages_hint IS 'internal: how each install moves a backlog';

-- A file that removes a SQL consumer with its queue states that this work ends here, unless it
-- gives the bindings to an application's queue.  A delay queue passes its messages on by itself.
CREATE OR REPLACE FUNCTION acemq._abandoned_queues(deploy text) RETURNS SETOF text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH consumed_before (queue) AS (
        SELECT unnest(old.moving_from || old.queue)
        FROM acemq.deploy_item i, jsonb_populate_record(NULL::acemq.consumer, i.before) old
        WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NOT NULL),
    consumed_now (queue) AS (SELECT unnest(moving_from || queue) FROM acemq.consumer),
    removed AS (
        SELECT name FROM acemq.deploy_item i JOIN acemq.former_queue f USING (name)
        WHERE i.deploy = $1 AND i.kind = 'queue' AND f.by_deploy
          AND name NOT IN (SELECT name FROM acemq.declaration WHERE kind = 'queue')
          AND name NOT IN (TABLE consumed_now)
          AND f.definition ->> 'type' <> 'stream'
          AND NOT (f.definition @> '{"dead_letter": false}' AND jsonb_exists_all(
                       f.definition -> 'arguments', '{x-message-ttl, x-dead-letter-exchange}')))
    SELECT name FROM removed
    WHERE name NOT IN (TABLE consumed_before)
       OR name IN (SELECT old_queue FROM acemq._binding_heirs($1, ARRAY(TABLE removed))
                   WHERE newly AND queue NOT IN (TABLE consumed_now))
$$;
COMMENT ON FUNCTION acemq._abandoned_queues IS
    'internal: the queues that the open deploy has removed, and that only an application could finish';

-- A subscription in the last count proves nothing: it may be that of the release being replaced.
-- _warn_of_waiting_messages() covers the messages that are addressed to an exchange.
-- Neither counts retired messages, which are not sent and which the doctor reports.
-- The messages wait in the queue, so removing a subscriber is safe.  Renaming its queue skips them.
CREATE OR REPLACE FUNCTION acemq._warn_of_abandoned_messages(deploy text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    queues constant text[] := ARRAY(SELECT acemq._abandoned_queues(deploy));
BEGIN
    IF queues = '{}' THEN
        RETURN;
    END IF;
    PERFORM acemq._notice(
        format('queue "%s" is removed, but messages remain for it: %s', name,
               concat_ws(', and ', nullif(counted.messages, 0) || ' in the broker at the last count',
                         unsent.messages || ' scheduled or waiting in the outbox')),
        'Keep its declare_queue() in the file, without bindings, and let your application read it '
        'until acemq.queues and acemq.outbox_pending show nothing for it.  '
        || acemq._move_messages_hint(name),
        warns => name IN (SELECT old_queue FROM acemq._binding_heirs(deploy, queues) WHERE newly))
    FROM unnest(queues) name
    LEFT JOIN acemq._queue_depths() counted USING (name)
    LEFT JOIN acemq._on_outbox($q$
        SELECT routing_key, count(*) FROM acemq.outbox
        WHERE exchange = '' AND jsonb_exists($1, routing_key)
          AND (published_at IS NULL AND retired_at IS NULL) IS TRUE
        GROUP BY 1
        $q$, to_jsonb(queues)) AS unsent (name text, messages bigint) USING (name)
    WHERE counted.messages > 0 OR unsent.messages > 0
    ORDER BY name;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_abandoned_messages IS
    'internal: warns of messages for an application''s queue that the open deploy has removed';

-- ---- other clients ----

-- Only the user knows whether such a client is another service or the release that is being replaced,
-- so this is for a note in the result, and no warning.  The count of a queue that had a consumer of
-- this database may include that one, and _spare_bindings() looks after such a queue.
CREATE OR REPLACE FUNCTION acemq._queues_consumed_elsewhere(deploy text) RETURNS text[]
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_seqscan = on SET jit = off
AS $$
    SELECT ARRAY(
        SELECT name COLLATE "C" FROM acemq._queue_depths() WHERE consumers > 0
        EXCEPT
        SELECT unnest(moving_from || queue) FROM acemq.consumer
        EXCEPT
        SELECT unnest(old.moving_from || old.queue)
        FROM acemq.deploy_item i, jsonb_populate_record(NULL::acemq.consumer, i.before) old
        WHERE i.deploy = $1 AND i.kind IN ('consumer', 'saga'))
$$;
COMMENT ON FUNCTION acemq._queues_consumed_elsewhere IS
    'internal: the queues that only other clients consumed at the last count';

-- A binding whose declaration is gone, and has not become an unbind, was undeclared or spared.
CREATE OR REPLACE FUNCTION acemq._removal_note(item acemq.deploy_item, consumed_elsewhere text[]) RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE
        WHEN item.kind = 'queue' AND item.name = ANY (consumed_elsewhere)
        THEN 'it stays in the broker, where another client consumes it'
        WHEN item.kind <> 'binding'
          OR NOT EXISTS (SELECT FROM acemq.declaration WHERE kind = 'binding' AND name = item.name)
        THEN 'it stays in the broker'
        WHEN item.before ->> 'queue' = ANY (consumed_elsewhere)
        THEN format('another client consumes queue "%s", and loses this binding; to leave it in the '
                    'broker, put this before acemq.deploy_end(): %s', item.before ->> 'queue',
                    acemq._statement('undeclare', '''binding''', acemq._literal(item.name))) END
$$;
COMMENT ON FUNCTION acemq._removal_note IS
    'internal: what the removal of a declaration means in the broker, for the result of a deploy';

-- ---- saga runs ----

-- Nothing shows what a step's function sends, so these are notes for the result, and no warnings.
-- A rollback adds a version with the steps of an earlier one, so the steps are compared.
-- The keys of `kept` are the sagas that the open deploy would have removed but for their runs.
CREATE OR REPLACE FUNCTION acemq._outdated_runs(kept jsonb) RETURNS jsonb
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
    WITH latest AS (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC),
    outdated AS (
        SELECT name, array_agg(version) AS versions FROM acemq.saga s JOIN latest USING (name)
        WHERE s.steps <> latest.steps OR jsonb_exists(kept, name) GROUP BY name)
    SELECT coalesce(jsonb_object_agg(name, format(
               'saga "%s" has unfinished runs with its earlier steps (%s), which may need the '
               'earlier bindings', name, runs)), '{}')
    FROM outdated o, LATERAL (
        SELECT count(*) AS runs FROM acemq.saga_run r
        WHERE state IN ('running', 'compensating', 'unresolved')
          AND r.name = o.name AND r.version = ANY (o.versions)) counted
    WHERE runs > 0
$$;
COMMENT ON FUNCTION acemq._outdated_runs IS
    'internal: a note for each saga with unfinished runs whose steps are no longer the wanted ones';
