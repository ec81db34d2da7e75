-- Dropping a message that has failed.

-- `condition` has the `arguments` as its $1.
CREATE OR REPLACE FUNCTION acemq._discard_unsent(condition text, arguments jsonb, reason text)
    RETURNS boolean LANGUAGE plpgsql
AS $$
DECLARE
    caller constant text COLLATE "default" := coalesce(nullif(current_setting('role'), 'none'), session_user);
    gone record;
BEGIN
    FOR gone IN SELECT * FROM acemq._on_outbox(format($q$
        DELETE FROM acemq.outbox WHERE %s
        RETURNING id::bigint, message_id::text, retired_at IS NOT NULL, exchange::text, routing_key::text,
                  attempts::integer, last_error::text, correlation_id::text, type::text, ordering_key::text
        $q$, condition), arguments)
        AS r (id bigint, message_id text, retired boolean, exchange text, routing_key text,
              attempts integer, error text, correlation_id text, type text, ordering_key text)
    LOOP
        PERFORM acemq._outbox_note(ARRAY[gone.id], -(NOT gone.retired)::integer, -gone.retired::integer, false);
        PERFORM acemq._record_repair(
            caller, 'discarded', NULL, NULL, gone.message_id, gone.correlation_id,
            coalesce(gone.type, nullif(gone.routing_key, '')), gone.ordering_key);
        -- It may be the retry of a correction: see sql/common/failure/first_body.sql.
        DELETE FROM acemq.dead_letter d
        WHERE d.message_id = gone.message_id COLLATE "C"
          AND (d.kind = 'retried' AND gone.exchange = '' AND d.queue = gone.routing_key) IS TRUE;
        RAISE LOG 'acemq: role "%" discards % message "%" for exchange "%", routing key "%": %',
            caller,
            CASE WHEN gone.retired THEN 'retired' WHEN gone.error IS NULL THEN 'delayed' ELSE 'stuck' END,
            gone.message_id, gone.exchange, gone.routing_key, reason
            USING DETAIL = format('It had failed %s times; the last error was: %s', gone.attempts, coalesce(gone.error, 'unknown'));
    END LOOP;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq._discard_unsent IS
    'internal: deletes and records the rows of the outbox that meet a condition; false if there are none';

-- acemq.outbox_discard: drop a retired message for good.
--
--   reason   why, for the server's log, where the message is recorded at level LOG
--
-- A consumer's copy is never retired.  It can be dropped once the broker has refused it, and while it waits for a retry
-- or is postponed, unless a relay has taken it: it would be sent all the same.  Nor is a message with an
-- ordering key retired, so it can be dropped between its attempts.
-- So can one that outbox_cancel() refuses because the worker may have sent it before a restart.
-- Any other waiting message is cancelled instead.
--
--   22023   reason is empty
CREATE OR REPLACE FUNCTION acemq.outbox_discard(message_id text, reason text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    delayed bigint[];
BEGIN
    PERFORM acemq._require('message_id', message_id), acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    SELECT acemq._outbox_not_fetched(ids || acemq._outbox_lock_forgotten(message_id COLLATE "default"))
    INTO delayed FROM acemq._on_outbox($q$
        WITH indexed AS (
            SELECT id, published_at FROM acemq.outbox WHERE message_id = $1 #>> '{}' AND caller_id
            UNION ALL
            SELECT id, published_at FROM acemq.outbox
            WHERE message_id = $1 #>> '{}' AND NOT caller_id AND (not_before IS NOT NULL OR retired_at IS NOT NULL))
        SELECT ARRAY(SELECT id::bigint FROM acemq.outbox
                     WHERE message_id = $1 #>> '{}' AND NOT caller_id AND not_before IS NOT NULL AND properties IS NOT NULL
                       AND mandatory IS NOT TRUE AND published_at IS NULL AND leased_until IS NULL FOR UPDATE)
            -- Only a generated id needs a search among the waiting messages.
            || ARRAY(SELECT id::bigint FROM acemq.outbox
                     WHERE id = ANY (ARRAY(
                               SELECT id FROM indexed UNION ALL
                               SELECT id FROM acemq.outbox
                               WHERE next_attempt_at IS NOT NULL AND (message_id = $1 #>> '{}') IS TRUE
                                 AND NOT EXISTS (SELECT FROM indexed WHERE published_at IS NULL)))
                       AND num_nonnulls(ordering_key, next_attempt_at) = 2
                       AND num_nonnulls(published_at, leased_by) = 0 FOR UPDATE)
        $q$, to_jsonb(message_id)) AS r (ids bigint[]);
    -- Each of the three subqueries has the condition of one index.
    RETURN acemq._discard_unsent($q$
        id = ANY (($1 ->> 'delayed')::bigint[] || ARRAY(
            SELECT id FROM acemq.outbox WHERE message_id = $1 ->> 'id' AND caller_id
            UNION ALL
            SELECT id FROM acemq.outbox
            WHERE message_id = $1 ->> 'id' AND NOT caller_id AND (not_before IS NOT NULL OR retired_at IS NOT NULL)
            UNION ALL
            SELECT id FROM acemq.outbox
            WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
              AND retired_at IS NULL AND published_at IS NULL AND (message_id = $1 ->> 'id') IS TRUE))
        AND (id = ANY (($1 ->> 'delayed')::bigint[]) OR retired_at IS NOT NULL
             OR properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL AND published_at IS NULL) IS TRUE
        $q$, jsonb_build_object('id', message_id, 'delayed', delayed::text), reason COLLATE "default");
END $$;
COMMENT ON FUNCTION acemq.outbox_discard(text, text) IS
    'deletes a retired message, one that has failed and holds its lane, a stuck follow-up message, one that a consumer has postponed or will retry, or one that a restart keeps from being cancelled, and logs the reason. Returns false if there is none';
