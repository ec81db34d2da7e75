-- What an operator does with messages that have failed, or that were published and kept.
-- Every statement on the table goes through _on_outbox(): see sql/extension/outbox_hooks.sql.

-- A stuck copy has its back-off in not_before too.
CREATE OR REPLACE FUNCTION acemq._release(condition text, argument text) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    released record;
BEGIN
    SELECT * INTO released FROM acemq._on_outbox(format($q$
        WITH failed AS (
            SELECT id, retired_at IS NOT NULL AS was_retired FROM acemq.outbox
            WHERE id = ANY (ARRAY(SELECT id FROM acemq.outbox WHERE %s))
              AND (published_at IS NULL AND (retired_at IS NOT NULL OR attempts > 0 AND next_attempt_at > clock_timestamp())) IS TRUE
            ORDER BY id FOR NO KEY UPDATE),
        changed AS (
            UPDATE acemq.outbox
            SET attempts = 0, last_error = NULL, retired_at = NULL, next_attempt_at = NULL, not_before = nullif(not_before, next_attempt_at)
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
--   exchange   only those for this exchange; NULL: all
--
-- Returns how many there were.
CREATE OR REPLACE FUNCTION acemq.outbox_release_all(exchange text DEFAULT NULL) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN acemq._release(concat('(retired_at IS NOT NULL OR next_attempt_at IS NOT NULL)',
                                 CASE WHEN exchange IS NOT NULL THEN $q$ AND exchange = $1 #>> '{}' $q$ END), coalesce(exchange, ''));
END $$;
COMMENT ON FUNCTION acemq.outbox_release_all(text) IS
    'does what outbox_release() does for all messages, or for those of one exchange, and returns how many there were';

-- acemq.outbox_discard: drop a retired message for good.
--
--   reason   why, for the server's log, where the message is recorded at level LOG
--
-- A consumer's copy is never retired.  It can be dropped once the broker has refused it, and while it waits for a retry
-- or is postponed, unless a relay has taken it: it would be sent all the same.
-- Any other waiting message is cancelled instead.
--
--   22023   reason is empty
CREATE OR REPLACE FUNCTION acemq.outbox_discard(message_id text, reason text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    delayed bigint[];
    gone record;
BEGIN
    PERFORM acemq._require('message_id', message_id), acemq._require_text('reason', btrim(reason, E' \t\r\n'));
    SELECT acemq._outbox_not_fetched(ids) INTO delayed FROM acemq._on_outbox($q$
        SELECT ARRAY(SELECT id::bigint FROM acemq.outbox
                     WHERE message_id = $1 #>> '{}' AND NOT caller_id AND not_before IS NOT NULL AND properties IS NOT NULL
                       AND mandatory IS NOT TRUE AND published_at IS NULL AND leased_until IS NULL FOR UPDATE)
        $q$, to_jsonb(message_id)) AS r (ids bigint[]);
    -- Each of the three subqueries has the condition of one index.
    FOR gone IN SELECT * FROM acemq._on_outbox($q$
        DELETE FROM acemq.outbox
        WHERE id = ANY (($1 ->> 'delayed')::bigint[] || ARRAY(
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
        RETURNING id::bigint, retired_at IS NOT NULL, exchange::text, routing_key::text, attempts::integer, last_error::text
        $q$, jsonb_build_object('id', message_id, 'delayed', delayed::text))
        AS r (id bigint, retired boolean, exchange text, routing_key text, attempts integer, error text)
    LOOP
        PERFORM acemq._outbox_note(ARRAY[gone.id], -(NOT gone.retired)::integer, -gone.retired::integer, false);
        RAISE LOG 'acemq: role "%" discards % message "%" for exchange "%", routing key "%": %',
            coalesce(nullif(current_setting('role'), 'none'), session_user),
            CASE WHEN gone.retired THEN 'retired' WHEN gone.error IS NULL THEN 'delayed' ELSE 'stuck' END,
            message_id, gone.exchange, gone.routing_key, reason
            USING DETAIL = format('It had failed %s times; the last error was: %s', gone.attempts, coalesce(gone.error, 'unknown'));
    END LOOP;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.outbox_discard(text, text) IS
    'deletes a retired message, a stuck follow-up message, or one that a consumer has postponed or will retry, and logs the reason. Returns false if there is none';

-- acemq.outbox_purge: remove published messages that acemq.outbox_retention keeps.
--
--   older_than   published at least so long ago; '0' removes all published ones
--
-- Never touches one that waits or is retired.  Passes over rows that somebody
-- has locked.  Returns how many it removed.
--
--   22023   older_than is negative, infinite or over 100 years
CREATE OR REPLACE FUNCTION acemq.outbox_purge(older_than interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN purged FROM acemq._on_outbox($q$
        WITH gone AS (
            DELETE FROM acemq.outbox WHERE id = ANY (ARRAY(
                SELECT id FROM acemq.outbox WHERE published_at < ($1 #>> '{}')::timestamptz FOR UPDATE SKIP LOCKED))
            RETURNING 1)
        SELECT count(*) FROM gone
        $q$, to_jsonb(clock_timestamp() - acemq._duration('older_than', older_than, 0))) AS r (purged bigint);
END $$;
COMMENT ON FUNCTION acemq.outbox_purge(interval) IS
    'deletes sent messages that have been kept for longer than older_than, and returns how many';
