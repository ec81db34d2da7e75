-- A message that has failed for want of an exchange, queue or binding is tried again as soon as
-- something on the way from its exchange is declared.  That may not be what it needs, so the try is an
-- extra one: the message keeps its attempts and the end of its back-off.  Until it has been tried,
-- the number of its attempts is negative.  That try may be under way when the next declaration comes.
-- Its last_error is then removed, which tells the relay to leave it due for another one.
-- A column for this would fail the calls of the plain outbox_add() that wait for its migration.
--
--   applied    the declarations that the broker has just accepted for the first time
--   repeated   those that were declared again
--
-- A repeat helps only if it has restored something, and comes with every deploy.  So it gives the try
-- only to the messages that could have lacked it: those that found no exchange, and those that it routes.
CREATE OR REPLACE FUNCTION acemq._retry_early(applied uuid[], repeated uuid[]) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    destinations jsonb;
    ids bigint[];
BEGIN
    -- The extension has no index on failures, so it reads a large outbox only with a reason.
    IF applied || repeated = '{}'
       OR NOT acemq._may_hold_lanes() AND pg_relation_size('acemq.outbox') > pg_size_bytes('16 MB') THEN
        RETURN;
    END IF;
    -- Each destination gets a regular expression for its routing keys, or JSON's null for none.
    SELECT jsonb_object_agg(destination, routing_keys) INTO destinations
    FROM (SELECT acemq._lane(NULL, false, exchange, pattern) AS destination,
                 CASE WHEN bool_or(revision = ANY (applied) OR exchange = '') THEN ''
                      ELSE string_agg(DISTINCT acemq._topic_regex(pattern), '|')
                               FILTER (WHERE kind <> 'exchange') END AS routing_keys
          FROM acemq._routes_to(applied || ARRAY(SELECT revision FROM acemq.declaration_result
                                                 WHERE revision = ANY (repeated) AND error IS NULL))
               JOIN acemq.declaration USING (revision)
          GROUP BY 1) routes;

    -- A stuck copy has its back-off in not_before too.
    SELECT array_agg(id) INTO ids FROM acemq._on_outbox($q$
        UPDATE acemq.outbox
        SET attempts = -abs(attempts), last_error = CASE WHEN attempts > 0 THEN last_error END,
            not_before = nullif(not_before, next_attempt_at)
        WHERE id = ANY (ARRAY(
            SELECT id
            FROM acemq.outbox,
                 LATERAL (SELECT CASE WHEN exchange = '' THEN 'queue ' || routing_key
                                      ELSE 'exchange ' || exchange END) AS d (destination)
            WHERE next_attempt_at > (SELECT clock_timestamp())
              AND (attempts <> 0 AND retired_at IS NULL AND jsonb_exists($1, destination)
                   AND (strpos(last_error, 'NOT_FOUND') > 0
                        OR strpos(last_error, 'NO_ROUTE') > 0
                           AND (concat(nullif(routing_key, '') || '.') COLLATE "C" ~ ($1 ->> destination)
                                OR jsonb_exists_any(headers, '{CC, BCC}')))) IS TRUE
            FOR NO KEY UPDATE OF outbox SKIP LOCKED))
        RETURNING id::bigint
        $q$, destinations) AS r (id bigint);
    PERFORM acemq._outbox_note(ids, 0, 0, true);
END $$;
COMMENT ON FUNCTION acemq._retry_early IS
    'internal: gives an extra try to the messages that may have lacked these declarations';
