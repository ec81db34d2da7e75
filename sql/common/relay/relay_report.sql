-- How acemq-relay reports on the messages that it has leased with relay_claim.sql.

-- Ends leases.  The last four arguments describe the rows that were not published, with these outcomes:
--
--   failed      costs an attempt, unless it was an early try (retry_early.sql).  After the
--               last one a consumer's copy is not retired, but stops holding its lane
--   timed out   holds its lane for a while, at no cost
--   released    is as it was before the claim
--   postponed   cannot go onto the ladder now, and waits in the table until it is due or twice as old
--
-- With any outcome a queue may have the message all the same, after a nack, a lost connection or an
-- earlier attempt.  Unless `in_doubt` denies that, the row keeps an expired lease, which makes
-- outbox_cancel() refuse it.
CREATE OR REPLACE FUNCTION acemq._relay_report(
    relay text, published bigint[], ids bigint[], outcomes text[], reasons text[],
    in_doubt boolean[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET lock_timeout = '800ms' SET jit = off SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    s record;
    locked bigint[];
    row_id bigint;
    outcome text;
    reason text;
    may_have_arrived boolean;
    settled bigint;
BEGIN
    PERFORM acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN ROW SHARE MODE; -- see _relay_has_row_locks()
    PERFORM acemq._keep_sent_payloads(published);
    s := acemq._relay_settings();
    -- Most reports have only published rows that nobody has locked.
    IF s.outbox_retention = '0' AND ids = '{}' THEN
        DELETE FROM acemq.outbox WHERE id = ANY (published) AND leased_by = relay AND xmax = '0';
        GET DIAGNOSTICS settled = ROW_COUNT;
        IF settled = cardinality(published) THEN
            RETURN;
        END IF;
    END IF;
    -- Waiting for somebody's row lock would stop all lanes.  Such a row keeps its lease, and is
    -- claimed again later.
    locked := ARRAY(
        SELECT id FROM acemq.outbox o WHERE id = ANY (published || ids) AND CASE WHEN xmax <> '0' THEN
            NOT EXISTS (SELECT FROM acemq.outbox WHERE id = o.id FOR UPDATE SKIP LOCKED) END);
    IF s.outbox_retention > '0' THEN
        UPDATE acemq.outbox SET published_at = at, attempts = abs(attempts), next_attempt_at = NULL,
                                leased_until = NULL, leased_by = NULL
        WHERE id = ANY (published) AND leased_by = relay AND id <> ALL (locked);
    ELSE
        DELETE FROM acemq.outbox
        WHERE id = ANY (published) AND leased_by = relay AND id <> ALL (locked);
    END IF;
    GET DIAGNOSTICS settled = ROW_COUNT;
    FOR row_id, outcome, reason, may_have_arrived IN
        SELECT r.id, r.outcome, r.reason, r.doubt IS NOT FALSE
        FROM unnest(ids, outcomes, reasons, in_doubt) AS r (id, outcome, reason, doubt)
    LOOP
        UPDATE acemq.outbox
        SET leased_by = NULL,
            -- This lease stays expired if the clock is set back.
            leased_until = CASE WHEN may_have_arrived THEN timestamptz 'epoch' END,
            attempts = CASE WHEN attempts >= 0 THEN attempts + (outcome = 'failed')::integer
                            WHEN outcome IN ('failed', 'timed out') AND last_error IS NOT NULL
                            THEN -attempts ELSE attempts END,
            last_error = coalesce(nullif(reason, ''), last_error),
            -- A consumer's retry, dead letter or reply is never retired.  It only stops holding
            -- its lane.  A message with an ordering key goes on holding it.
            (retired_at, next_attempt_at, not_before) = (
                SELECT CASE WHEN exhausted AND NOT is_copy THEN at END,
                       CASE WHEN exhausted THEN NULL
                            WHEN outcome IN ('failed', 'timed out') THEN again_at
                            ELSE next_attempt_at END,
                       CASE WHEN outcome = 'postponed' THEN least(
                                ladder_due_at, at + least(greatest(at - created_at, '100 ms'), '1 min'))
                            WHEN exhausted AND is_copy THEN again_at ELSE not_before END
                FROM (SELECT outcome = 'failed' AND attempts + 1 >= s.max_attempts
                             AND (ordering_key IS NULL OR properties IS NOT NULL AND mandatory IS NOT TRUE),
                             properties IS NOT NULL AND mandatory IS NOT TRUE,
                             acemq._back_off_end(attempts, next_attempt_at, at, s.retry_delay,
                                                 s.retry_delay_max))
                     AS verdict (exhausted, is_copy, again_at))
        WHERE id = row_id AND leased_by = relay AND id <> ALL (locked);
        settled := settled + FOUND::integer;
    END LOOP;
    -- A row that keeps its lease would be claimed and sent again without end.
    IF settled < cardinality(published || ids) THEN
        IF EXISTS (SELECT FROM acemq.outbox
                   WHERE id = ANY (published || ids) AND leased_by = relay AND id <> ALL (locked)
                     AND coalesce(retired_at, published_at) IS NULL) THEN
            RAISE triggered_data_change_violation USING
                MESSAGE = 'a trigger on table acemq.outbox has kept a message from being changed or removed',
                HINT = 'Look at what has been put on table acemq.outbox.';
        END IF;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_report IS
    'internal: records what became of the messages that acemq-relay has leased';
