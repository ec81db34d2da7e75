-- How acemq-relay reports the state and counters of its consumers.  sql/common/consumer/reports.sql reads them.

-- One role's report must not be able to make the readers fail for everybody.  So it is small and flat, except for the
-- buckets of its histogram, and has a count wherever a reader expects one.
CREATE OR REPLACE FUNCTION acemq._is_readable_report(report jsonb) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    counters constant jsonb := acemq._empty_report();
    count_pattern constant text := '^[0-9]{1,16}$';
BEGIN
    RETURN pg_column_size(report) <= 65536
       AND isfinite((report ->> 'last_error_at')::timestamptz) IS NOT FALSE
       AND isfinite((report ->> 'read_until')::timestamptz) IS NOT FALSE
       AND NOT EXISTS (
        SELECT FROM jsonb_each(report) AS field (key, value), jsonb_typeof(value) kind
        WHERE CASE WHEN key = 'buckets' AND kind = 'object'
                   THEN EXISTS (SELECT FROM jsonb_each(value) bucket WHERE bucket.value::text !~ count_pattern)
                   WHEN key = 'buckets' OR kind IN ('object', 'array') THEN true
                   WHEN kind = 'number' OR jsonb_exists(counters, key) OR key LIKE '%_not_kept' THEN value::text !~ count_pattern END);
END $$;
COMMENT ON FUNCTION acemq._is_readable_report IS 'internal: whether a report has the form that its readers rely on';

CREATE OR REPLACE FUNCTION acemq._consume_report(process text, handlers integer, consumers json) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off
    SET datestyle = ISO
AS $$
#variable_conflict use_column
DECLARE
    at constant timestamptz := clock_timestamp();
    r record;
BEGIN
    PERFORM acemq._require_text('process', process, 255);
    FOR r IN
        SELECT c.id, given.report, old.consumer IS NULL AS is_first
        -- The times get a form that every session reads alike.
        FROM (SELECT e || jsonb_build_object('last_error_at', (e ->> 'last_error_at')::timestamptz,
                                             'accepted_at', (e ->> 'accepted_at')::timestamptz,
                                             'read_until', (e ->> 'read_until')::timestamptz,
                                             'moved_at', (e ->> 'moved_at')::timestamptz,
                                             'since', (e ->> 'since')::timestamptz)
              FROM jsonb_array_elements(consumers::jsonb) e) AS given (report)
        JOIN acemq.consumer c ON c.id = (given.report ->> 'id')::uuid AND c.run_as = session_user
        LEFT JOIN acemq._renewed_reports old ON old.consumer = c.id AND old.process = $1
        WHERE (old.report = given.report AND old.handlers = $2 AND old.seen_at > at - interval '5 s') IS NOT TRUE
    LOOP
        IF NOT acemq._is_readable_report(r.report) THEN
            PERFORM acemq._refuse('22023', 'consumers', 'has a malformed report', 'Only acemq-relay calls this function.');
        END IF;
        INSERT INTO acemq.consumer_reports (consumer, process, handlers, report) VALUES (r.id, $1, $2, r.report)
        ON CONFLICT ON CONSTRAINT consumer_reports_pkey
        DO UPDATE SET seen_at = excluded.seen_at, handlers = excluded.handlers, report = excluded.report;
        IF r.is_first THEN
            PERFORM acemq._fold_reports(r.id);
        END IF;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._consume_report IS 'internal: records the state and counters of the consumers that a process serves';

-- A process reports only the consumers whose state or counters have changed.  This says that its other reports still
-- hold, and returns how many it has.
CREATE OR REPLACE FUNCTION acemq._consume_renew_reports(
    process text, handlers integer, endpoints boolean = false) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
    SET plan_cache_mode = force_generic_plan
AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    own constant uuid[] := ARRAY(
        SELECT consumer FROM acemq.consumer_reports r WHERE r.process = $1
           AND consumer = ANY (ARRAY(SELECT id FROM acemq.consumer
                                     WHERE acemq._is_served(run_as, handler, endpoints))));
BEGIN
    UPDATE acemq.consumer_reports r SET seen_at = at, handlers = $2
    WHERE r.process = $1 AND r.handlers <> $2 AND r.consumer = ANY (own);
    INSERT INTO acemq.consumer_process (process, role, seen_at, consumers)
    SELECT $1, session_user, at, own WHERE own <> '{}' AND NOT EXISTS (
        SELECT FROM acemq.consumer_process p
        WHERE p.process = $1 AND role = session_user AND seen_at > at - interval '3 s')
    ON CONFLICT ON CONSTRAINT consumer_process_pkey DO UPDATE SET seen_at = at, consumers = own;
    RETURN cardinality(own);
END $$;
COMMENT ON FUNCTION acemq._consume_renew_reports IS 'internal: records that a process is still running';

-- Only a new process adds a row, so that is when old rows go.  A silent process may still return with its counters.
CREATE OR REPLACE FUNCTION acemq._fold_reports(id uuid) RETURNS void LANGUAGE sql AS $$
    DELETE FROM acemq.consumer_reports WHERE consumer NOT IN (SELECT c.id FROM acemq.consumer c);
    DELETE FROM acemq.consumer_process p
    WHERE seen_at < now() - interval '1 min' AND p.process NOT IN (SELECT process FROM acemq.consumer_reports);

    WITH gone AS (
        DELETE FROM acemq._renewed_reports
        WHERE consumer = id AND process <> '' AND seen_at < now() - CASE WHEN handlers < 0 THEN interval '1 min' ELSE '1 day' END
        RETURNING report)
    INSERT INTO acemq.consumer_reports AS t (consumer, process, seen_at, handlers, report)
    SELECT id, '', '-infinity', -1, acemq._sum_reports(array_agg(report)) FROM gone HAVING count(*) > 0
    ON CONFLICT ON CONSTRAINT consumer_reports_pkey DO UPDATE SET report = acemq._sum_reports(ARRAY[t.report, excluded.report]);
$$;
COMMENT ON FUNCTION acemq._fold_reports IS 'internal: merges the reports of a consumer''s former processes into one row';
