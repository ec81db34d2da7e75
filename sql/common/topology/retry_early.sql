-- A message that has failed for want of an exchange, queue or binding is tried again as soon as that
-- is declared.  It gets its last attempt back, because the declaration may not be all that it needs.
--
--   applied    the declarations that the broker has just accepted for the first time
--   repeated   those that were declared again.  They count only if they lead the message to a queue,
--              or else a program that repeats them regularly would keep it from being retired
CREATE OR REPLACE FUNCTION acemq._retry_early(applied uuid[], repeated uuid[]) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    ids bigint[];
BEGIN
    -- The extension has no index on failures, so it reads a large outbox only with a reason.
    IF applied || repeated = '{}'
       OR NOT acemq._may_hold_lanes() AND pg_relation_size('acemq.outbox') > pg_size_bytes('16 MB') THEN
        RETURN;
    END IF;
    WITH route AS MATERIALIZED (
        SELECT *, revision = ANY (applied) AS is_new
        FROM acemq._routes_to(applied || ARRAY(
            SELECT revision FROM acemq.declaration_result
            WHERE revision = ANY (repeated) AND error IS NULL))),
    failed AS (
        SELECT * FROM acemq._on_outbox($q$
            SELECT exchange::text, routing_key::text, array_agg(id::bigint) FROM acemq.outbox
            WHERE next_attempt_at > ($1 #>> '{}')::timestamptz
              AND (last_error ~ 'NO_ROUTE|NOT_FOUND') IS TRUE
            GROUP BY 1, 2
            $q$, to_jsonb(clock_timestamp())) AS f (exchange text, routing_key text, members bigint[]))
    SELECT array_agg(id) INTO ids FROM failed f, unnest(members) id
    WHERE EXISTS (
        SELECT FROM route r
        WHERE r.exchange = f.exchange AND CASE
            WHEN pattern = f.routing_key OR is_topic AND acemq._topic_matches(pattern, f.routing_key)
            THEN is_new OR acemq._routed_queues(f.exchange, f.routing_key, '{}') <> '{}' END);
    IF ids IS NULL THEN
        RETURN;
    END IF;

    -- A stuck copy has its back-off in not_before too.
    SELECT array_agg(id) INTO ids FROM acemq._on_outbox($q$
        UPDATE acemq.outbox
        SET attempts = attempts - 1, next_attempt_at = NULL,
            not_before = nullif(not_before, next_attempt_at)
        WHERE id = ANY (ARRAY(
            SELECT id FROM acemq.outbox
            WHERE id = ANY (($1 #>> '{}')::bigint[])
              AND (attempts > 0 AND next_attempt_at > clock_timestamp() AND retired_at IS NULL) IS TRUE
            FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING id::bigint
        $q$, to_jsonb(ids::text)) AS r (id bigint);
    PERFORM acemq._outbox_note(ids, 0, 0, true);
END $$;
COMMENT ON FUNCTION acemq._retry_early IS
    'internal: ends the back-off of the messages that may have lacked these declarations';
