-- The doctor's check for dead and parked messages.  Like the alert AcemqDeadLettersWaiting, it
-- leaves out the requests that a responder has refused, because their callers have had an answer,
-- and those that are known to have expired, because their callers have had a timeout.

CREATE OR REPLACE FUNCTION acemq._is_expired_saga_request(cause text, headers jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT (cause = 'expired' AND starts_with(headers ->> 'acemq-reply-to', 'acemq.saga.')) IS TRUE
$$;
COMMENT ON FUNCTION acemq._is_expired_saga_request IS
    'internal: whether a dead letter is a request that its saga has repeated or compensated after a timeout';

-- Counts up to 1000 for each consumer, where a bitmap scan would not stop.
-- Returns no row while a table is locked.
CREATE OR REPLACE FUNCTION acemq._dead_letter_counts() RETURNS SETOF jsonb
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET enable_bitmapscan = off SET jit = off
AS $$
    SELECT example::jsonb FROM acemq._find($q$
        WITH RECURSIVE names (name) AS (
            SELECT min(consumer) FROM acemq.dead_letter
            UNION ALL
            SELECT (SELECT min(consumer) FROM acemq.dead_letter WHERE consumer > name)
            FROM names WHERE name IS NOT NULL)
        SELECT jsonb_agg(counted)::text FROM (
            SELECT name, mode, ordered_by, stream_offset, CASE WHEN mode = 'serve'
                -- This is the expression of the index dead_letter_unrefused.
                THEN (SELECT count(*) FROM (
                          SELECT FROM acemq.dead_letter
                          WHERE CASE WHEN (kind = 'dead_lettered' AND acemq._is_refusal(error_code))
                                          IS NOT TRUE THEN consumer END = name
                            AND kind IN ('dead_lettered', 'parked') AND num_nonnulls(awaits) = 0
                            AND NOT acemq._is_expired_saga_request(cause, headers)
                          LIMIT 1000) faults)
                ELSE (SELECT count(*) FROM (
                          SELECT FROM acemq.dead_letter
                          WHERE consumer = name AND kind IN ('dead_lettered', 'parked') AND awaits IS NULL
                          LIMIT 1000) letters)
                END AS letters
            FROM names LEFT JOIN acemq.consumer USING (name) WHERE name IS NOT NULL) counted
        $q$, VARIADIC ARRAY['dead_letter', 'consumer'])
$$;
COMMENT ON FUNCTION acemq._dead_letter_counts IS
    'internal: for each consumer, how many of its rows in acemq.dead_letters need a person';

-- A consumer's dead letters may include some that must never take effect, such as a declined charge.  So no
-- hint has a statement that retries them all.
CREATE OR REPLACE FUNCTION acemq._group_retry_hint() RETURNS text LANGUAGE sql IMMUTABLE
    RETURN 'For each group of acemq.dead_letter_groups whose cause you have fixed, run SELECT '
           'acemq.dead_letter_retry(id) FROM acemq.dead_letters WHERE error_group = ''THE_GROUP'' ORDER BY id;';
COMMENT ON FUNCTION acemq._group_retry_hint IS 'internal: the advice on how to retry dead letters';

CREATE OR REPLACE FUNCTION acemq._dead_rows_hint(mode text, is_ordered boolean, is_stream boolean)
    RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT 'See their errors in acemq.dead_letters, and fix the cause.  ' || CASE
        WHEN mode = 'serve' THEN
            'The callers have had an error or a timeout, and may have asked again.  Call '
            'acemq.dead_letter_retry() only for a request that must still take effect, and '
            'acemq.dead_letter_discard() for the others.'
        WHEN is_stream THEN
            'Then call the handler with each row''s payload, and acemq.dead_letter_discard() in the '
            'same transaction.'
        ELSE concat(
            CASE WHEN mode IS NULL THEN 'Their consumer was removed, so a retry needs it or a successor.  ' END,
            'Remove those that must not take effect with acemq.dead_letter_discard()',
            CASE WHEN is_ordered THEN ', such as one that a later message of its key has replaced' END,
            '.  ', acemq._group_retry_hint()) END
$$;
COMMENT ON FUNCTION acemq._dead_rows_hint IS 'internal: the advice for dead letters in the table';

-- By default replay() sends to the queue that the messages came from, which a deploy may have left unread.
-- If no single consumer has succeeded that queue's, the user has to name the new queue.
CREATE OR REPLACE FUNCTION acemq._replay_target(dead_queue text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH consumer AS MATERIALIZED (
        SELECT * FROM jsonb_to_recordset(acemq._rows_now('consumer'))
                      AS (name text, queue text, moving_from text[], handler text, idempotency_scope text))
    SELECT coalesce((SELECT min(queue) FROM consumer c
                     WHERE source = ANY (moving_from)
                        OR idempotency_scope = last_consumer ->> 'idempotency_scope'
                           AND (c.name = last_consumer ->> 'name' OR handler = last_consumer ->> 'handler')
                     HAVING count(DISTINCT queue) = 1),
                    CASE WHEN by_deploy THEN 'NEW_QUEUE' END)
    FROM regexp_replace(dead_queue, '[.](dlq|parked)$', '') AS source
    LEFT JOIN jsonb_to_recordset(acemq._rows_now('former_queue'))
              AS former (name text, last_consumer jsonb, by_deploy boolean) ON name = source
    WHERE source NOT IN (SELECT queue FROM consumer)
$$;
COMMENT ON FUNCTION acemq._replay_target IS
    'internal: the queue that has replaced the one of these dead letters; null if none has';

-- Searching a long queue is costly, so that is not advised if its consumer is known to serve no requests,
-- or if this database has no saga.
CREATE OR REPLACE FUNCTION acemq._dead_queue_hint(queue text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN to_regclass('acemq.installation') IS NOT NULL THEN format(
            'Let a consumer of queue "%s" copy the messages into a table.  Fix the cause, and send them '
            'again, but never a saga''s request.  Then drop that consumer, so that this check sees the '
            'next ones.  See docs/reference/dead-letter-queues.md#keep-an-applications-dead-letters-as-rows.', queue)
        ELSE format(concat(
            CASE WHEN only_serves IS NOT FALSE AND has_sagas
            THEN 'To remove the requests of sagas, which are not replayed, run SELECT count(*) FROM (SELECT array_agg(id) AS ids '
                 'FROM acemq.peek(%1$s, 1000000) WHERE starts_with(reply_to, ''acemq.saga.'') '
                 'HAVING count(*) > 0) requests, acemq.discard(%1$s, ids);  ' END,
            'Fix the errors that acemq.peek(%1$s) shows, and acemq.discard() what must not take effect.  ',
            CASE WHEN only_serves IS NULL
            THEN 'An application gets a replayed message with the queue''s name as routing key; if it '
                 'dispatches on the key, see docs/reference/messages.md#what-is-sent-again.  Otherwise'
            ELSE 'Then' END,
            ', for each error that you have fixed, run SELECT * FROM acemq.replay(%1$s%2$s, '
            'error_like => ''%%THE_ERROR%%'');'),
            acemq._literal(queue), ', routing_key => ' || acemq._literal(acemq._replay_target(queue))) END
    -- only_serves is null if no SQL consumer reads the queue.
    FROM (SELECT bool_and(mode = 'serve') FILTER (WHERE $1 IN (c.queue || '.dlq', c.queue || '.parked')),
                 bool_or(mode = 'saga')
          FROM jsonb_to_recordset(acemq._rows_now('consumer')) AS c (queue text, mode text)
         ) consumers (only_serves, has_sagas)
$$;
COMMENT ON FUNCTION acemq._dead_queue_hint IS 'internal: the advice for dead letters in a queue';

CREATE OR REPLACE FUNCTION acemq._check_dead_letters() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    counts jsonb;
BEGIN
    SELECT c INTO counts FROM acemq._dead_letter_counts() c;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH waiting (finding, rows_hint, queue, letters) AS (
        SELECT format('consumer "%s" has %s%s in acemq.dead_letters',
                      name, CASE WHEN letters = 1000 THEN 'at least ' END, letters),
               acemq._dead_rows_hint(mode, ordered_by IS NOT NULL, stream_offset IS NOT NULL),
               NULL, letters
        FROM jsonb_to_recordset(counts)
             AS (name text, mode text, ordered_by text, stream_offset text, letters integer)
        WHERE letters > 0
        UNION ALL
        SELECT format('queue "%s" holds %s', queue, max(value)), NULL, queue, max(value)
        FROM acemq._queue_metrics(), jsonb_extract_path_text(labels, 'queue') AS queue
        WHERE queue ~ '.[.](dlq|parked)$' AND value > 0
        GROUP BY queue HAVING NOT bool_or(name = 'acemq.queue.refused.messages')),
    worst AS (TABLE waiting ORDER BY letters DESC, finding LIMIT 1)
    SELECT 'dead letters', count(*) = 0,
           acemq._findings_in('acemq.dead_letters and acemq.queues', count(*),
                              'with dead or parked messages', (SELECT finding FROM worst)),
           (SELECT coalesce(rows_hint, acemq._dead_queue_hint(queue)) FROM worst)
    FROM waiting;
END $$;
COMMENT ON FUNCTION acemq._check_dead_letters IS 'internal: checks that no dead or parked message waits';
