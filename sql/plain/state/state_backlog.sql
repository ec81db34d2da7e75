-- As in sql/extension/state/state_backlog.sql, but in the terms of the index outbox_by_lane.
CREATE OR REPLACE FUNCTION acemq._state_is_behind(t acemq._state_target, since timestamptz)
RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    prefix constant text := t.exchange || ':' || t.name;
BEGIN
    RETURN (
        WITH unsent AS NOT MATERIALIZED (
            SELECT coalesce(ordering_key, nullif(exchange, ''), ' ' || routing_key) AS lane,
                   +id AS id, created_at, next_attempt_at
            FROM acemq.outbox WHERE greatest(retired_at, published_at) IS NULL),
        lanes (messages, oldest) AS (
            SELECT count(*), min(created_at) FROM unsent o
            WHERE lane >= prefix || ':' AND lane < prefix || ';'
              AND id > (SELECT last_value - 50000 FROM acemq.outbox_id_seq)
            GROUP BY lane HAVING CASE count(next_attempt_at) WHEN 0 THEN (
                SELECT count(next_attempt_at) = 0 FROM unsent WHERE lane = o.lane) END
            ORDER BY lane)
        SELECT (SELECT coalesce(sum(messages), 0) > 1000 FROM (TABLE lanes LIMIT 1001) first)
           AND (since > clock_timestamp() - interval '5 s'
                OR EXISTS (SELECT FROM lanes WHERE oldest < clock_timestamp() - interval '1 s')));
END $$;
COMMENT ON FUNCTION acemq._state_is_behind IS
    'internal: whether the long jobs of a view must wait for the relay';
