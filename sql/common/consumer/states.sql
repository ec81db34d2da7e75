-- The state and counters of the consumers that acemq-relay serves, from the reports of reports.sql.

CREATE OR REPLACE FUNCTION acemq._needs_lease(c acemq.consumer) RETURNS boolean LANGUAGE sql IMMUTABLE
AS $$ SELECT c.ordered_by IS NOT NULL OR c.stream_offset IS NOT NULL $$;
COMMENT ON FUNCTION acemq._needs_lease IS 'internal: whether only one process at a time is to serve a consumer';

-- A process that has started during a pause does not know when that began.
CREATE OR REPLACE FUNCTION acemq._paused_since(id uuid, generation jsonb) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT report ->> 'since' FROM acemq.consumer_reports
            WHERE consumer = id AND report ->> 'state' = 'paused' AND report -> 'generation' = generation
            ORDER BY (report ->> 'since')::timestamptz LIMIT 1);
END $$;
COMMENT ON FUNCTION acemq._paused_since IS 'internal: when a process has first reported the present pause of a consumer';

-- The state is the best of any process.  A problem of any process counts, since that one may hold messages.
-- The doctor reads only this, because summing the counters is most of the cost of a scrape.
CREATE OR REPLACE FUNCTION acemq._reported_states()
RETURNS TABLE (id uuid, name text, queue text, since text, in_flight numeric, subscriptions bigint,
               state text, problem text) LANGUAGE sql STABLE AS $$
    SELECT c.id, c.name, c.queue,
           coalesce(CASE WHEN best.report ->> 'state' = 'paused'
                         THEN acemq._paused_since(c.id, best.report -> 'generation') END, best.report ->> 'since'),
           live.in_flight, lately.subscriptions,
           -- An idle process may not have heard of a stop yet.
           coalesce(CASE WHEN c.stopped IS NOT NULL AND NOT c.paused THEN 'stopped' END,
                    best.report ->> 'state', CASE WHEN c.paused THEN 'paused' ELSE 'waiting' END),
           CASE WHEN c.stopped IS NOT NULL AND NOT c.paused THEN c.stopped ->> 'problem'
                WHEN best.report IS NOT NULL OR c.paused
                THEN coalesce(nullif(best.report ->> 'problem', ''), live.problem, unleased.problem)
                ELSE format('no process serves it: run "acemq-relay consume" as role %I%s', c.run_as,
                            CASE WHEN acemq._is_endpoint(c.handler) THEN ', with ACEMQ_ENDPOINT_URL' END) END
    FROM acemq.consumer c
    CROSS JOIN LATERAL (SELECT least(coalesce(sum((report -> 'in_flight')::numeric), 0), 1e18) AS in_flight,
                               min(format('%s: ', process) || nullif(report ->> 'problem', '')) AS problem
                        FROM acemq._live_reports WHERE consumer = c.id) live
    -- The broker's last count may include a process that has just ended.
    CROSS JOIN LATERAL (SELECT sum(n::integer) AS subscriptions
                        FROM acemq._renewed_reports, substring(report ->> 'subscriptions' FROM '^[0-9]{1,9}$') n
                        WHERE consumer = c.id AND seen_at > clock_timestamp() - interval '30 s') lately
    LEFT JOIN LATERAL (SELECT report FROM acemq._live_reports WHERE consumer = c.id
                       ORDER BY array_position('{consuming, stopped, paused, waiting}', report ->> 'state'), seen_at DESC LIMIT 1) best ON true
    -- A process without the lease reports no problem, because it expects another one to have it.
    LEFT JOIN LATERAL (SELECT 'no process serves it: none has its lease.  A process gives that up while it cannot reach the broker'
                       WHERE acemq._needs_lease(c) AND NOT c.paused AND best.report ->> 'state' = 'waiting'
                         AND NOT EXISTS (SELECT FROM acemq.consumer_lease WHERE consumer = c.id AND until > clock_timestamp())
                      ) AS unleased (problem) ON true
    WHERE acemq._relay_calls_functions() OR acemq._is_endpoint(c.handler)
$$;
COMMENT ON FUNCTION acemq._reported_states IS 'internal: the consumers that acemq-relay serves, without their counters';

CREATE OR REPLACE FUNCTION acemq._consumer_reports() RETURNS SETOF jsonb LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT acemq._empty_report() || acemq._sum_reports(ARRAY(
                     SELECT report FROM acemq.consumer_reports WHERE consumer = s.id)) || to_jsonb(s)
                     || CASE WHEN c.stream_offset IS NULL THEN '{}' ELSE acemq._reported_progress(s.id) END
                 FROM acemq._reported_states() s JOIN acemq.consumer c USING (id);
END $$;
COMMENT ON FUNCTION acemq._consumer_reports IS 'internal: one report for each consumer, made of those of its processes';

CREATE OR REPLACE FUNCTION acemq._reported_stats() RETURNS TABLE (
    id uuid, state text, problem text, last_error text, last_error_at timestamptz, in_flight bigint, acked bigint,
    duplicates bigint, unkeyed bigint, retried bigint, rejected bigint, dead_lettered bigint, parked bigint,
    skipped bigint, answered bigint, unanswerable bigint)
    LANGUAGE sql PARALLEL RESTRICTED ROWS 10 SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    SELECT r.* FROM acemq._consumer_reports() report, jsonb_to_record(report) AS r (
        id uuid, state text, problem text, last_error text, last_error_at timestamptz, in_flight bigint, acked bigint,
        duplicate bigint, unkeyed bigint, retried bigint, rejected bigint, dead_lettered bigint, parked bigint,
        skipped bigint, answered bigint, unanswerable bigint)
$$;
COMMENT ON FUNCTION acemq._reported_stats IS 'internal: the state and counters of the consumers, as their processes report them';
