-- Sending kept messages again.
-- Every statement on the table goes through _on_outbox(): see sql/extension/outbox/hooks.sql.

CREATE OR REPLACE FUNCTION acemq._check_resend(
    exchange text, since timestamptz, until timestamptz, to_exchange text, routing_keys text[])
    RETURNS void LANGUAGE plpgsql
AS $$
BEGIN
    PERFORM acemq._check_broker_name('exchange', exchange, may_be_empty => true),
            acemq._require('since', since), acemq._require('until', until),
            acemq._check_broker_name('to_exchange', to_exchange, may_be_empty => exchange = ''),
            acemq._require('routing_keys', routing_keys);
    PERFORM acemq._check_broker_name('routing_keys', key, may_be_empty => true)
    FROM unnest(routing_keys) key;
    IF until < since THEN
        PERFORM acemq._refuse('22023', 'until', 'is before "since"', 'Pass the earlier time first.');
    ELSIF cardinality(routing_keys) = 0 THEN
        PERFORM acemq._refuse('22023', 'routing_keys', 'must not be empty',
                              'Pass the keys of the receiver''s bindings.');
    -- Retries and dead letters of all consumers go through the default exchange too.
    ELSIF exchange = '' AND '#' = ANY (routing_keys) THEN
        PERFORM acemq._refuse('22023', 'routing_keys', 'must name the queues of the default exchange',
                              'Pass the receiver''s queue, as in routing_keys => ''{billing}''.');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_resend IS 'internal: checks the arguments of outbox_resend()';

-- The setting may have been lower until recently, or outbox_purge() may have run.  Both delete the
-- oldest messages first, so a kept one from before the period shows that they have not reached it.
CREATE OR REPLACE FUNCTION acemq._check_kept_since(since timestamptz) RETURNS void
    LANGUAGE plpgsql
AS $$
DECLARE
    oldest constant timestamptz := (
        SELECT at FROM acemq._on_outbox('SELECT min(published_at)::timestamptz FROM acemq.outbox', '{}')
        AS r (at timestamptz));
    retention constant interval := (acemq._relay_settings()).outbox_retention;
    kept_since constant timestamptz := clock_timestamp() - retention;
BEGIN
    IF retention = '0' THEN
        PERFORM acemq._refuse('22023', 'since', 'is before the retention, which keeps no sent message',
                              'Set outbox_retention, so that future messages can be sent again.');
    ELSIF since < kept_since THEN
        PERFORM acemq._refuse('22023', 'since', 'is before the retention of sent messages', format(
            'outbox_retention keeps those since %s.  Pass a later time, and add the earlier '
            'messages again from your own tables.', kept_since));
    ELSIF oldest IS NULL OR oldest > since THEN
        RAISE WARNING 'no message is kept that was sent before %', coalesce(oldest, now())
            USING HINT = 'If outbox_retention was lower then, or outbox_purge() has run, '
                         'the earlier messages of the period are missing.';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_kept_since IS
    'internal: refuses a time from before the retention, and warns of one before the oldest kept message';

-- It adds copies, so the record of what was sent stays.  A copy that went to the same exchange is kept
-- beside its original.  The first of these rows stands for all, so a repeated call adds each message
-- once, and in its first place.  A copy begins with the expired lease of a message that may have
-- arrived (_relay_report), so outbox_cancel() refuses it even after its original has been purged.
--
-- A copy keeps created_at and its due time, because both are headers.  But with an old not_before it
-- would leave its place in the lane.  So the due time goes into a column in which a past time only
-- sets that header: next_attempt_at for the worker, and ladder_due_at for any other relay.
--
-- The order is that of a lane: by id, with a scheduled message at its due time.  The running maximum
-- keeps the order of the ids where the clock disagrees with them.  The sorts spill to disk.
CREATE OR REPLACE FUNCTION acemq.outbox_resend(
    exchange text, since timestamptz, until timestamptz, to_exchange text,
    routing_keys text[] DEFAULT '{#}')
    RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET row_security = off
AS $$
DECLARE
    batch constant integer := 10000;
    patterns jsonb;
    added record;
BEGIN
    PERFORM acemq._check_resend(exchange COLLATE "default", since, until, to_exchange, routing_keys);
    PERFORM acemq._check_kept_since(since);
    SELECT jsonb_object_agg(key, acemq._topic_regex(key COLLATE "default")) INTO patterns FROM unnest(routing_keys) key;
    SELECT * INTO added FROM acemq._on_outbox($q$
        WITH kept AS NOT MATERIALIZED (
            SELECT id, created_at, published_at, message_id, routing_key,
                   greatest(published_at, ladder_due_at)
                       BETWEEN (SELECT ($1 ->> 'since')::timestamptz)
                           AND (SELECT ($1 ->> 'until')::timestamptz) AS in_period
            FROM acemq.outbox
            WHERE published_at <= (SELECT ($1 ->> 'until')::timestamptz)
              AND exchange = (SELECT $1 ->> 'exchange')),
        copies AS (
            INSERT INTO acemq.outbox (
                exchange, leased_until, next_attempt_at, ladder_due_at,
                created_at, version, persistent, message_id, routing_key,
                content_type, body, headers, type, origin, correlation_id, causation_id, reply_to,
                ordering_key, expiration, priority, properties, mandatory)
            SELECT $1 ->> 'to_exchange', 'epoch',
                   CASE WHEN $1 -> 'worker' = 'true' THEN greatest(not_before, ladder_due_at) END,
                   CASE WHEN $1 -> 'worker' = 'false' THEN greatest(not_before, ladder_due_at) END,
                   created_at, version, persistent, message_id, routing_key,
                   content_type, body, headers, type, origin, correlation_id, causation_id, reply_to,
                   ordering_key, expiration, priority, properties, mandatory
            FROM (SELECT min(id) AS id FROM kept
                  WHERE published_at >= (SELECT min(least(created_at, published_at)) FROM kept
                                         WHERE in_period)
                  GROUP BY created_at, message_id, routing_key
                  -- Matching is slow, and without CASE the planner would do it first.
                  HAVING CASE WHEN bool_or(in_period)
                              THEN concat(nullif(routing_key, '') || '.') ~ ($1 ->> 'keys') END
                  ) first_rows
            JOIN acemq.outbox USING (id)
            ORDER BY greatest(max(created_at) OVER (ORDER BY id), not_before, ladder_due_at), id
            RETURNING id::bigint, routing_key),
        copied_keys AS MATERIALIZED (SELECT DISTINCT routing_key FROM copies)
        SELECT count(*), min(id), max(id),
               (SELECT string_agg(to_json(key)::text, ', ' ORDER BY key COLLATE "C")
                FROM jsonb_each_text($1 -> 'patterns')
                WHERE NOT EXISTS (SELECT FROM copied_keys
                                  WHERE concat(nullif(routing_key, '') || '.') ~ value))
        FROM copies
        $q$, jsonb_build_object(
            'exchange', exchange, 'to_exchange', to_exchange, 'worker', acemq._worker_sends(),
            'since', since, 'until', least(until, clock_timestamp()),
            'patterns', patterns,
            'keys', (SELECT string_agg(value, '|') FROM jsonb_each_text(patterns))))
        AS r (total bigint, first_id bigint, last_id bigint, unmatched text);
    -- Only the caller knows whether a name is misspelt, or just had no messages.
    IF added.unmatched IS NOT NULL THEN
        RAISE WARNING 'no kept message of exchange "%" in that period matches %',
            exchange, added.unmatched
            USING HINT = 'Compare "exchange" and "routing_keys" with acemq.outbox_sent.';
    END IF;

    PERFORM acemq._outbox_note('{}', added.total, 0, false);
    PERFORM acemq._outbox_note(ARRAY(SELECT generate_series(id, least(id + batch - 1, added.last_id))),
                               0, 0, true)
    FROM generate_series(added.first_id, added.last_id, batch) id;
    RETURN added.total;
END $$;
COMMENT ON FUNCTION acemq.outbox_resend(text, timestamptz, timestamptz, text, text[]) IS
    'sends the kept messages of an exchange and a period again, to to_exchange, and returns how many';
