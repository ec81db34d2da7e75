-- Whether more than a page of a view's messages is waiting for the relay.  The keys of their lanes
-- begin with the exchange and the name: see _state_send_rows().  A lane in which a message has failed
-- is held, and does not count.  The bound on the id limits the held and the dead rows that this reads.
CREATE OR REPLACE FUNCTION acemq._state_is_behind(t acemq._state_target) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
BEGIN
    RETURN (SELECT messages > 1000 FROM acemq._on_outbox($q$
        SELECT coalesce(sum(messages), 0)::bigint FROM (
            SELECT count(*) FROM acemq.outbox
            WHERE ordering_key >= ($1 ->> 0) || ':' AND ordering_key < ($1 ->> 0) || ';'
              AND retired_at IS NULL AND published_at IS NULL
              AND id > (SELECT last_value - 100000 FROM acemq.outbox_id_seq)
            GROUP BY ordering_key HAVING count(next_attempt_at) = 0
            ORDER BY ordering_key LIMIT 1001) AS lanes (messages)
        $q$, jsonb_build_array(t.exchange || ':' || t.name)) AS (messages bigint));
END $$;
COMMENT ON FUNCTION acemq._state_is_behind IS
    'internal: whether the long jobs of a view must wait for the relay';
