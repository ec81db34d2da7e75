-- Whether more than a page of a view's messages is waiting for the relay.  The keys of their lanes
-- begin with the exchange and the name: see _state_send_rows().
--
-- A lane in which a message has failed is held, and does not count.  Many fresh changes could keep a job
-- waiting for ever.  So after five seconds it is enough that the relay keeps up with them to a second.
--
-- The bound on the id limits the held and the dead rows that this reads.  CASE saves the subquery.
CREATE OR REPLACE FUNCTION acemq._state_is_behind(t acemq._state_target, since timestamptz)
RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
BEGIN
    RETURN (SELECT is_behind FROM acemq._on_outbox($q$
        WITH lanes (messages, oldest) AS (
            SELECT count(*), min(created_at) FROM acemq.outbox o
            WHERE ordering_key >= ($1 ->> 0) || ':' AND ordering_key < ($1 ->> 0) || ';'
              AND retired_at IS NULL AND published_at IS NULL
              AND id > (SELECT last_value - 50000 FROM acemq.outbox_id_seq)
            GROUP BY ordering_key HAVING CASE count(next_attempt_at) WHEN 0 THEN (
                SELECT count(next_attempt_at) = 0 FROM acemq.outbox
                WHERE ordering_key = o.ordering_key AND retired_at IS NULL AND published_at IS NULL) END
            ORDER BY ordering_key)
        SELECT (SELECT coalesce(sum(messages), 0) > 1000 FROM (TABLE lanes LIMIT 1001) first)
           AND (($1 ->> 1)::timestamptz > clock_timestamp() - interval '5 s'
                OR EXISTS (SELECT FROM lanes WHERE oldest < clock_timestamp() - interval '1 s'))
        $q$, jsonb_build_array(t.exchange || ':' || t.name, since)) AS (is_behind boolean));
END $$;
COMMENT ON FUNCTION acemq._state_is_behind IS
    'internal: whether the long jobs of a view must wait for the relay';
