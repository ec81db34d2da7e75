-- As in sql/extension/state/state_backlog.sql, but in the terms of the index outbox_by_lane.
CREATE OR REPLACE FUNCTION acemq._state_is_behind(t acemq._state_target) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    prefix constant text := t.exchange || ':' || t.name;
BEGIN
    RETURN (SELECT coalesce(sum(messages), 0) > 1000 FROM (
        SELECT count(*)
        FROM acemq.outbox o,
             LATERAL (SELECT coalesce(ordering_key, nullif(o.exchange, ''), ' ' || routing_key)) l (lane)
        WHERE lane >= prefix || ':' AND lane < prefix || ';'
          AND greatest(retired_at, published_at) IS NULL
          AND +id > (SELECT last_value - 100000 FROM acemq.outbox_id_seq)
        GROUP BY lane HAVING count(next_attempt_at) = 0 ORDER BY lane LIMIT 1001) AS lanes (messages));
END $$;
COMMENT ON FUNCTION acemq._state_is_behind IS
    'internal: whether the long jobs of a view must wait for the relay';
