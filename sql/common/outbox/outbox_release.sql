-- Putting messages that have failed back into their lanes.
-- Every statement on the table goes through _on_outbox(): see sql/extension/outbox/hooks.sql.

-- A stuck copy has its back-off in not_before too, and with acemq-relay only there.
CREATE OR REPLACE FUNCTION acemq._release(condition text, argument text) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    released record;
BEGIN
    SELECT * INTO released FROM acemq._on_outbox(format($q$
        WITH failed AS (
            SELECT id, retired_at IS NOT NULL AS was_retired FROM acemq.outbox
            WHERE id = ANY (ARRAY(SELECT id FROM acemq.outbox WHERE %s))
              AND (published_at IS NULL AND (retired_at IS NOT NULL OR attempts <> 0 AND
                   coalesce(next_attempt_at, CASE WHEN properties IS NOT NULL THEN not_before END)
                   > clock_timestamp())) IS TRUE
            ORDER BY id FOR NO KEY UPDATE),
        changed AS (
            UPDATE acemq.outbox
            SET attempts = 0, last_error = NULL, retired_at = NULL,
                next_attempt_at = NULL,
                not_before = CASE WHEN coalesce(retired_at, next_attempt_at) IS NULL
                                  THEN clock_timestamp() ELSE nullif(not_before, next_attempt_at) END
            WHERE id = ANY (ARRAY(SELECT id FROM failed)) RETURNING id)
        SELECT array_agg(id::bigint), count(*), count(*) FILTER (WHERE id IN (SELECT id FROM failed WHERE was_retired)) FROM changed
        $q$, condition), to_jsonb(argument)) AS r (ids bigint[], total bigint, retired bigint);
    PERFORM acemq._outbox_note(released.ids, released.retired, -released.retired, true);
    RETURN released.total;
END $$;
COMMENT ON FUNCTION acemq._release IS 'internal: releases the failed messages that meet a condition, and counts them';

-- acemq.outbox_release: a message that failed, now that its cause is mended.
--
-- A retired one goes back into its lane, in the order of its old id, that is before
-- everything of the lane that was added later.  One that waits for its next attempt is
-- tried now.  Either starts again with no attempts.  True if there was one.
--
-- One that waits is found by an index if it has an id of the caller's or
-- not_before; for any other the waiting ones are read.
CREATE OR REPLACE FUNCTION acemq.outbox_release(message_id text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require('message_id', message_id);
    -- The conditions of the first call are those of partial indexes.
    RETURN CASE WHEN acemq._release($q$ message_id = $1 #>> '{}' AND caller_id
                                        OR message_id = $1 #>> '{}' AND NOT caller_id
                                           AND (not_before IS NOT NULL OR retired_at IS NOT NULL) $q$, message_id) > 0 THEN true
                ELSE acemq._release($q$ message_id = $1 #>> '{}' AND NOT caller_id AND not_before IS NULL
                                        AND next_attempt_at IS NOT NULL $q$, message_id) > 0 END;
END $$;
COMMENT ON FUNCTION acemq.outbox_release(text) IS
    'resets the attempts of a message that is retired or waits for its next attempt, and tries it now. Returns false if there is no such message';

-- acemq.outbox_release_all: the same for all messages that are retired or back off.
--
--   exchange   only those for this exchange; the default, which no exchange can be called: all
--
-- Returns how many there were.
CREATE OR REPLACE FUNCTION acemq.outbox_release_all(exchange text DEFAULT 'amq.any') RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    PERFORM acemq._require('exchange', exchange);
    -- The third condition is that of the index outbox_stuck.
    RETURN acemq._release(concat($q$ (retired_at IS NOT NULL OR next_attempt_at IS NOT NULL
                                      OR properties IS NOT NULL AND mandatory IS NOT TRUE
                                         AND last_error IS NOT NULL
                                         AND retired_at IS NULL AND published_at IS NULL) $q$,
                                 CASE WHEN exchange COLLATE "C" <> 'amq.any' THEN $q$ AND exchange = $1 #>> '{}' $q$ END), exchange);
END $$;
COMMENT ON FUNCTION acemq.outbox_release_all(text) IS
    'does what outbox_release() does for all messages, or for those of one exchange, and returns how many there were';
