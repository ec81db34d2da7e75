-- The state and counters of consumers.  Each acemq-relay process reports its own, and the readers combine them into
-- what the extension reads from shared memory.
--
-- A report has the keys that put_consumer() in the library writes, and id, last_error and last_error_at.

-- It adds up whichever numbers the reports have, so that a new counter needs no change here.
-- It skips zeros, which most of them are, because _empty_report() supplies those.
CREATE OR REPLACE FUNCTION acemq._sum_reports(reports jsonb[]) RETURNS jsonb
LANGUAGE plpgsql STABLE SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (SELECT coalesce(jsonb_object_agg(key, total), '{}') FROM (
        SELECT key, to_jsonb(least(sum(value::numeric), 1e18)) FROM unnest(reports) r, jsonb_each(r)
        WHERE CASE WHEN jsonb_typeof(value) = 'number' THEN value::numeric > 0 END GROUP BY key
        UNION ALL
        SELECT 'buckets', jsonb_object_agg(key, total)
        FROM (SELECT key, least(sum(value::numeric), 1e18) AS total
              FROM unnest(reports) r, jsonb_each(r -> 'buckets') GROUP BY key) b HAVING count(*) > 0
        UNION ALL
        SELECT 'accepted_at', to_jsonb(max((r ->> 'accepted_at')::timestamptz)) FROM unnest(reports) r
        UNION ALL
        (SELECT key, r -> key FROM unnest(reports) r, unnest('{last_error, last_error_at}'::text[]) key
         WHERE r ->> 'last_error' <> '' ORDER BY (r ->> 'last_error_at')::timestamptz DESC NULLS LAST, r LIMIT 2)) AS t (key, total));
END $$;
COMMENT ON FUNCTION acemq._sum_reports IS 'internal: the sums of the counters in these reports, their latest error, and when a message was last accepted';

-- A report that does not change is not written again.  It holds while its process gives signs of life.
CREATE OR REPLACE VIEW acemq._renewed_reports AS
SELECT consumer, process, greatest(seen_at, (
           SELECT max(p.seen_at) FROM acemq.consumer_process p
           WHERE p.process = r.process AND r.consumer = ANY (p.consumers))) AS seen_at, handlers, report
FROM acemq.consumer_reports r;
COMMENT ON VIEW acemq._renewed_reports IS 'internal: the reports, with the time until which each is known to have held';

-- A process that was killed counts as running until its report is old.  Each process judges its own problems, so the
-- failed messages in a row of several processes do not add up.
CREATE OR REPLACE VIEW acemq._live_reports AS
SELECT * FROM acemq._renewed_reports WHERE handlers >= 0 AND seen_at > clock_timestamp() - interval '10 s';
COMMENT ON VIEW acemq._live_reports IS 'internal: the reports of the processes that are running';

CREATE OR REPLACE FUNCTION acemq._empty_report() RETURNS jsonb LANGUAGE sql IMMUTABLE AS $$
    SELECT jsonb_object_agg(key, 0)
    FROM (SELECT outcome || unit
          FROM unnest('{acked, duplicate, retried, in_progress, rejected, dead_lettered, parked, skipped}'::text[]) outcome,
               unnest('{"", _us}'::text[]) unit
          UNION ALL SELECT unnest('{in_flight, attempts, unkeyed, answered, unanswerable, set_aside_failed, crashes, batches, batched,
                                     absorbed, refused, unordered, passed_over}'::text[])) AS k (key)
$$;
COMMENT ON FUNCTION acemq._empty_report IS 'internal: the counters of a consumer that no process has reported';
