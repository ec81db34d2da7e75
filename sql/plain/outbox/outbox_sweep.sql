-- Waiting until the outbox is sent.

CREATE OR REPLACE FUNCTION acemq.outbox_sweep(timeout interval DEFAULT '10 s') RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    began constant timestamptz := clock_timestamp();
    deadline constant timestamptz := began + acemq._duration('timeout', timeout, 0);
    ids bigint[];
    total bigint;
    failure text;
BEGIN
    -- A stuck copy was due, and has its back-off in not_before.
    SELECT array_agg(id), count(*) INTO ids, total FROM acemq.outbox
    WHERE retired_at IS NULL AND published_at IS NULL
      AND (not_before IS NULL OR not_before <= began OR attempts > 0)
      AND (pg_current_xact_id_if_assigned() IS NULL OR NOT acemq._is_uncommitted(xmin));
    LOOP
        SELECT array_agg(id), min(format('message "%s" could not be delivered: %s', message_id, last_error))
            FILTER (WHERE retired_at IS NOT NULL
                       OR attempts > 0 AND greatest(next_attempt_at, not_before) > clock_timestamp())
        INTO ids, failure FROM acemq.outbox WHERE id = ANY (ids) AND published_at IS NULL;
        IF failure IS NOT NULL THEN
            RAISE SQLSTATE 'AQ005' USING MESSAGE = failure,
                HINT = 'It is tried again, or at once after acemq.outbox_release(); see acemq.outbox_pending and acemq.outbox_retired.';
        END IF;
        EXIT WHEN ids IS NULL;
        PERFORM acemq._await_relay(began, deadline, format('not everything was sent in time: %s of %s messages left', cardinality(ids), total));
    END LOOP;
    RETURN total;
END $$;
COMMENT ON FUNCTION acemq.outbox_sweep(interval) IS
    'waits until all messages that are committed and due have been sent, and returns how many it waited for';
