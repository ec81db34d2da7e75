-- What repair_retention deletes, in batches as retention.sql describes them.

-- The claim check of a corrected row belongs to its first body.
CREATE OR REPLACE FUNCTION acemq._purge_first_bodies(retention interval) RETURNS boolean
    LANGUAGE plpgsql
AS $$
DECLARE
    most_rows constant integer := 500;
    most_bytes constant integer := 8000000;
    ids bigint[];
BEGIN
    SELECT array_agg(id) INTO ids
    FROM (SELECT id, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
          FROM (SELECT id, pg_column_size(first_body) + coalesce(pg_column_size(claimed_body), 0) AS size
                FROM acemq.dead_letter WHERE corrected_at <= now() - retention
                ORDER BY corrected_at LIMIT most_rows FOR UPDATE SKIP LOCKED) expired) batch
    WHERE bytes_before < most_bytes;
    IF ids IS NULL THEN
        RETURN false;
    END IF;
    UPDATE acemq.dead_letter
    SET corrected_at = NULL, first_properties = NULL, first_body = NULL, first_payload = NULL,
        claim = NULL, claimed_body = NULL
    WHERE id = ANY (ids);
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    DELETE FROM acemq.dead_letter WHERE id = ANY (ids) AND (kind = 'retried') IS TRUE;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq._purge_first_bodies IS
    'internal: erases a batch of old first bodies; false if there was none';

-- The first bodies go first, because the worker purges only while there are records.
CREATE OR REPLACE FUNCTION acemq._purge_repairs(retention interval, place jsonb) RETURNS jsonb
    LANGUAGE plpgsql
AS $$
DECLARE
    most_rows constant integer := 500;
    start constant timestamptz := coalesce(place ->> 'from', '-infinity')::timestamptz;
    last timestamptz;
BEGIN
    IF acemq._purge_first_bodies(retention) THEN
        RETURN '{}'::jsonb;
    END IF;
    WITH gone AS (
        DELETE FROM acemq.repair WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM acemq.repair WHERE at BETWEEN start AND now() - retention
            ORDER BY at LIMIT most_rows FOR UPDATE SKIP LOCKED))
        RETURNING at)
    SELECT max(at) INTO last FROM gone;
    RETURN CASE WHEN last IS NULL THEN acemq._purge_pause('0') ELSE jsonb_build_object('from', last) END;
END $$;
COMMENT ON FUNCTION acemq._purge_repairs IS 'internal: deletes a batch of old first bodies or records of repairs';
