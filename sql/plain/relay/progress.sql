-- The plain install's side of sql/common/relay/progress.sql.
--
-- Sending makes progress while the first due message keeps changing.  Each heartbeat notes which one that is.  The table
-- keeps that over a restart of the relay, and is not written while messages leave at once.

CREATE OR REPLACE FUNCTION acemq._first_due(at timestamptz, ids int8multirange, times tstzmultirange)
RETURNS TABLE (scheduled boolean, id bigint) LANGUAGE sql STABLE AS $$
    WITH first (scheduled, id) AS (
        (SELECT false, id FROM acemq._due_ids(ids, '{}', at) id LIMIT 1)
        UNION ALL
        (SELECT true, id FROM acemq._due_ids('{}', times, at) id LIMIT 1))
    SELECT scheduled, id FROM (
        SELECT *, (SELECT greatest(created_at, not_before) FROM acemq.outbox WHERE id = first.id) AS due
        FROM first) f
    WHERE due <= at ORDER BY due, id LIMIT 1
$$;
COMMENT ON FUNCTION acemq._first_due IS 'internal: the oldest due message, if it was due at that time';

-- A consumer's copy that has used up its attempts gets a new due time at each failure, and is never the first for long.
CREATE OR REPLACE FUNCTION acemq._stalled_messages()
RETURNS TABLE (message_id text, due_at timestamptz, last_error text, leased_by text) LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    SELECT message_id, greatest(created_at, not_before), last_error, CASE WHEN leased_until > clock_timestamp() THEN leased_by END
    FROM acemq.outbox_head h, LATERAL (SELECT * FROM acemq.outbox WHERE id = h.id LIMIT 1) o
    WHERE since < clock_timestamp() - interval '8 s' AND coalesce(retired_at, published_at) IS NULL
    UNION ALL
    (SELECT message_id, created_at, last_error, NULL FROM acemq.outbox
     WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL AND retired_at IS NULL AND published_at IS NULL
       AND created_at < clock_timestamp() - interval '8 s' AND attempts >= (SELECT max_attempts FROM acemq.settings)
     ORDER BY created_at LIMIT 1);
END $$;
COMMENT ON FUNCTION acemq._stalled_messages IS 'internal: the due messages at which sending has made no progress';

CREATE OR REPLACE FUNCTION acemq._note_progress(bookmark jsonb) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    at constant timestamptz := now() - interval '500 ms';
    ids constant int8multirange := acemq._bookmarked_ids(bookmark);
    times constant tstzmultirange := acemq._bookmarked_times(bookmark);
BEGIN
    IF NOT EXISTS (SELECT FROM acemq._due_ids(ids, times, at)) AND NOT EXISTS (TABLE acemq.outbox_head) THEN
        RETURN NULL;
    END IF;
    WITH head AS (SELECT f.* FROM acemq._first_due(at, ids, times) f, acemq._fence() WHERE NOT (fenced OR paused)),
    gone AS (DELETE FROM acemq.outbox_head WHERE scheduled NOT IN (SELECT scheduled FROM head))
    INSERT INTO acemq.outbox_head (scheduled, id) SELECT * FROM head EXCEPT SELECT scheduled, id FROM acemq.outbox_head
    ON CONFLICT (scheduled) DO UPDATE SET id = excluded.id, since = excluded.since WHERE outbox_head.id <> excluded.id;
    RETURN (SELECT concat(format('a due message is not being sent: "%s"', message_id), ', leased to ' || leased_by,
                          '; ' || acemq._outbox_lockers((SELECT jsonb_object_agg(pid, since) FROM acemq._open_transactions())))
            FROM acemq._stalled_messages() WHERE last_error IS NULL LIMIT 1);
END $$;
COMMENT ON FUNCTION acemq._note_progress IS 'internal: notes the oldest due message, and describes a stall that has left no error';

-- A relay that is silent, or cannot get at the outbox, notes nothing.
CREATE OR REPLACE FUNCTION acemq._stall(facts jsonb) RETURNS text LANGUAGE plpgsql
SET lock_timeout = '100ms' SET enable_seqscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN coalesce(
        (SELECT concat(format('message "%s", due since %s, is not being sent', message_id, due_at), '; its last error: ' || last_error)
         FROM acemq._stalled_messages() ORDER BY due_at LIMIT 1),
        (SELECT format('a message that is due since %s is not being sent', facts ->> 'oldest')
         WHERE (facts ->> 'oldest')::timestamptz < clock_timestamp() - interval '8 s'
           AND (jsonb_exists_any(facts, '{silent, obstacle}') OR NOT jsonb_exists(facts, 'relay'))));
EXCEPTION WHEN lock_not_available THEN
    RETURN CASE WHEN jsonb_exists(facts, 'obstacle') THEN 'no message can be sent' END;
END $$;
COMMENT ON FUNCTION acemq._stall IS 'internal: describes a lack of progress in sending; NULL if there is none';
