-- Requests and their results, beside the keys of the idempotency store.
--
-- The libraries, the consumers and the other calls write keys without knowing of results.  But each
-- of them gives the key a new recorded_at.  So a row of acemq.idempotency_result counts only while
-- its key has the same recorded_at, and idempotency_finish changes both together.  Any other row is
-- an orphan.  A new claim adds a new row, so it never waits for a purge.
--
-- An orphan that still has an owner is an attempt that may have died after its work.  It stays for
-- a day, and until then the key takes no other request.  A finish of the key deletes it.
--
-- So does idempotency_forget, whoever calls it, if the key has no running claim and no confirmation in
-- force.  Giving up a running claim deletes only its own row.  That is the usual end of a failed attempt,
-- and an earlier one may still be at work, and would store its result for another request.

CREATE OR REPLACE FUNCTION acemq.idempotency_begin(
    key uuid, request text, lease interval DEFAULT NULL, owner text DEFAULT NULL,
    OUT claim acemq.claim, OUT result text)
    LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_begin(key::text, request, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_begin(uuid, text, interval, text) IS
    'idempotency_begin for a uuid key';

CREATE OR REPLACE FUNCTION acemq.idempotency_finish(
    key uuid, result text, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_finish(key::text, result, retention, owner);
COMMENT ON FUNCTION acemq.idempotency_finish(uuid, text, interval, text) IS
    'idempotency_finish for a uuid key';

-- Nothing tells us that a key has gone, so a pass reads all results.  One call reads at most 500 rows
-- or 8 MB.  `place` is what the previous call has returned, and "read" counts the rows of the pass.
CREATE OR REPLACE FUNCTION acemq._delete_orphaned_results(INOUT place jsonb, OUT more boolean)
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    after_key text COLLATE "C" := coalesce(place ->> 'key', '');
    after_time timestamptz := coalesce(place ->> 'time', '-infinity')::timestamptz;
    rows_read bigint := coalesce(place ->> 'read', '0')::bigint;
    bytes bigint := 0;
    orphans tid[];
    stored record;
BEGIN
    more := false;
    FOR stored IN
        SELECT ctid, message_id, recorded_at, coalesce(pg_column_size(result), 0) AS size,
               recorded_at IS DISTINCT FROM acemq._key_recorded_at(message_id)
               AND (owner IS NULL OR recorded_at < now() - interval '24 h') AS is_orphan
        FROM acemq.idempotency_result WHERE (message_id, recorded_at) > (after_key, after_time)
        ORDER BY message_id, recorded_at LIMIT 500
    LOOP
        more := true;
        rows_read := rows_read + 1;
        CONTINUE WHEN NOT stored.is_orphan;
        orphans := orphans || stored.ctid;
        bytes := bytes + stored.size;
        EXIT WHEN bytes > 8000000;
    END LOOP;
    place := jsonb_build_object('key', stored.message_id, 'time', stored.recorded_at,
                                'read', rows_read);
    IF orphans IS NOT NULL THEN
        -- The test is repeated, because another row may have taken the place of one that was deleted.
        DELETE FROM acemq.idempotency_result WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM acemq.idempotency_result
            WHERE ctid = ANY (orphans)
              AND recorded_at IS DISTINCT FROM acemq._key_recorded_at(message_id)
              AND (owner IS NULL OR recorded_at < now() - interval '24 h')
            FOR UPDATE SKIP LOCKED));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._delete_orphaned_results IS
    'internal: looks at a batch of results, and deletes those whose keys are gone';

CREATE OR REPLACE FUNCTION acemq._delete_all_orphaned_results() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    place jsonb;
    more boolean := true;
BEGIN
    WHILE more LOOP
        SELECT * INTO place, more FROM acemq._delete_orphaned_results(place);
    END LOOP;
-- At an old snapshot, a row may have been deleted or finished since.  The keys are purged even so.
EXCEPTION WHEN serialization_failure THEN
    RAISE WARNING 'could not delete the results of purged keys, because of a concurrent change'
        USING HINT = 'Call acemq.idempotency_purge() again, at READ COMMITTED.';
END $$;
COMMENT ON FUNCTION acemq._delete_all_orphaned_results IS
    'internal: the part of idempotency_purge() that deletes results';
