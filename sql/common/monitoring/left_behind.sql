-- The doctor's checks for what a change of definitions can leave behind: a queue that nobody reads, or one consumer too many.

-- A consumer that should be reading the queue, and is not, is reported by the check "consumers".
CREATE OR REPLACE FUNCTION acemq._unread_queues() RETURNS TABLE (name text, messages bigint, cure text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET intervalstyle = postgres
AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH unread AS (
        SELECT convert_from(decode(name, 'hex'), 'UTF8') AS name, messages
        FROM jsonb_to_recordset(acemq._queue_report())
             AS (name text, messages bigint, consumers integer, unix_us bigint, held boolean)
        WHERE held AND consumers = 0 AND to_timestamp(unix_us / 1e6) > clock_timestamp() - interval '1 minute'),
    declared AS MATERIALIZED (SELECT * FROM jsonb_populate_recordset(NULL::acemq.declaration, acemq._rows_now('declaration'))),
    consumer AS MATERIALIZED (SELECT * FROM jsonb_populate_recordset(NULL::acemq.consumer, acemq._rows_now('consumer'))),
    known AS MATERIALIZED (
        SELECT DISTINCT ON (name) name, definition -> 'arguments' AS arguments, is_declared, last_consumer
        FROM (SELECT name, definition, true AS is_declared, NULL AS last_consumer FROM declared WHERE kind = 'queue'
              UNION ALL
              SELECT name, definition, false, last_consumer
              FROM jsonb_populate_recordset(NULL::acemq.former_queue, acemq._rows_now('former_queue'))) q
        ORDER BY name, is_declared DESC),
    dead_letter_route AS (
        SELECT DISTINCT arguments ->> 'x-dead-letter-exchange' AS exchange, arguments ->> 'x-dead-letter-routing-key' AS key FROM known),
    dead_letter_queue AS (
        SELECT b.queue FROM declared, jsonb_to_record(definition) AS b (queue text, exchange text, routing_key text)
        JOIN dead_letter_route r USING (exchange) WHERE r.key IS NULL OR r.key = b.routing_key OR b.routing_key ~ '^$|[*#]'
        UNION ALL
        SELECT key FROM dead_letter_route WHERE exchange = '')
    SELECT u.name, u.messages, coalesce(
        (SELECT format('Its consumer is paused.  When the reason for that is over, run %s',
                       acemq._statement('consumer_resume', acemq._literal(c.name)))
         FROM consumer c WHERE u.name = ANY (moving_from || queue) AND paused LIMIT 1),
        (SELECT format('Consumer "%s" reads it after "%s": see acemq.consumers.  If that queue never runs empty, stop what '
                       'still sends to it.', c.name, moving_from[1])
         FROM consumer c WHERE u.name = ANY (moving_from || queue) LIMIT 1),
        concat_ws('  ',
            CASE WHEN last.name IS NULL THEN 'If an application should read the queue, start it.' END,
            CASE WHEN last.name IS NULL AND NOT is_declared THEN acemq._move_messages_hint(u.name)
                 ELSE 'To handle the messages in SQL, run ' || acemq._statement(
                     'consumer_define', acemq._literal('drain ' || acemq._shortened(u.name, 30)), acemq._literal(u.name),
                     CASE WHEN last.name IS NULL THEN acemq._literal('YOUR_HANDLER')
                          ELSE acemq._literal(acemq._consumer_signature(last)) || '::regprocedure, ' || acemq._literal(
                              (acemq._options_to_recreate(last)
                               || jsonb_build_object('idempotency_scope', last.idempotency_scope))::text) END) END,
            'Read docs/reference/doctor.md#unread-queues first, because a message can take effect twice.',
            CASE WHEN NOT is_declared THEN 'If the queue belongs to somebody else now, run '
                                           || acemq._statement('undeclare', '''queue''', acemq._literal(u.name)) END))
    FROM unread u JOIN known USING (name), jsonb_populate_record(NULL::acemq.consumer, last_consumer) last
    WHERE u.name !~ '[.](dlq|parked)$' AND arguments ->> 'x-queue-type' <> 'stream' AND NOT jsonb_exists(arguments, 'x-message-ttl')
      AND (u.name IN (TABLE dead_letter_queue)) IS NOT TRUE
      AND u.name NOT IN (SELECT coalesce(moving_from[1], queue) FROM consumer WHERE NOT paused);
END
$$;
COMMENT ON FUNCTION acemq._unread_queues IS 'internal: present and former queues that have held messages for five minutes and have no consumer';

CREATE OR REPLACE FUNCTION acemq._check_left_behind() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'unread queues', count(*) = 0,
        acemq._findings_in('acemq.queues', count(*), 'with messages for five minutes and no consumer',
                             (array_agg(format('queue "%s" holds %s', name, messages) ORDER BY messages DESC, name))[1]),
        (array_agg(cure ORDER BY messages DESC, name))[1]
    FROM acemq._unread_queues();

    -- Every reader of a stream gets all its messages.  A consumer that no deploy names is the likely leftover.
    RETURN QUERY SELECT 'competing consumers', count(*) = 0,
        acemq._findings_in('acemq.consumers', count(*), 'read by different handlers, or out of order',
                             (array_agg(format('queue "%s" has the consumers "%s"', queue, array_to_string(names, '", "'))
                                        ORDER BY cardinality(names) DESC, queue))[1]),
        format('Each gets only some of the messages, so those of one ordering key can be handled out of '
               'order.  If all need every message, give each its own queue.  '
               'If they share the work, keep one and raise its '
               '"concurrency", or give all "ordered_by": "none".  Otherwise remove the one that is left '
               'over, for example with %s',
               acemq._statement('consumer_drop', acemq._literal((array_agg(names[1] ORDER BY cardinality(names) DESC, queue))[1])))
    FROM (SELECT queue, array_agg(name ORDER BY deploy IS NOT NULL, name) AS names
          FROM jsonb_to_recordset(acemq._rows_now('consumer'))
               AS (name text, queue text, handler text, paused boolean, stream_offset text, deploy text,
                   ordered_by text)
          WHERE NOT paused AND stream_offset IS NULL
          GROUP BY queue
          HAVING count(DISTINCT handler) > 1 OR count(*) > 1 AND count(ordered_by) > 0) shared;

    RETURN QUERY SELECT * FROM acemq._check_deploys();
END
$$;
COMMENT ON FUNCTION acemq._check_left_behind IS 'internal: checks for queues without a consumer, and with competing ones';
