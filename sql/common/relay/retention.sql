-- Deletes the saga runs, dead letters, claim checks and repairs whose retention has passed, and the
-- results of idempotency keys that are gone.  The worker and acemq-relay call _purge_expired() between their
-- other jobs, so each call does one small batch of each kind.  A batch is limited in bytes too,
-- because deleting a large value costs as much as deleting many rows.  Locked rows are left to a
-- later pass.
--
-- A *pass* over a table takes many calls.  The caller keeps `places`, a JSON object with a position
-- for each kind: saga, dead_letter, claim_check, repair and result.  _purge_keys_and_messages() adds the
-- kinds idempotency and outbox for acemq-relay.  Each _purge_ function gets the position in its own table,
-- and returns the next one.  A running relay brings the positions of the previous release to an
-- upgraded schema, so their keys keep their names.  Each may be missing.
--
--   retention  the setting for which the position holds.  With another one the purge starts over
--   resume_at  the pass has ended, and the next one may begin at this time
--   error      the text of the last error, until a pass ends without one
--
-- All kinds but the results are read in the order of a time.  See _purge_advance().
--
--   from       where the next batch begins, so that it skips the index entries of deleted rows
--   since      when the purge last started over from the oldest row
--   pages      how many pages of the table it has read since then
--
-- A pass over the claim checks first looks for the payloads that are still needed, in the dead
-- letters and then in the outbox.  See sql/common/outbox/payload_age.sql.
--
--   cutoff     payloads up to this time have expired.  It stays the same during a pass
--   claim      the payload's key up to which the dead letters have been read
--   id         the id up to which the outbox has been read, or null if it fits into one batch.  The
--              key is missing until the dead letters have been read
--   behind     whether the outbox has more rows to read.  Payloads are deleted only while it is false
--   spared     payloads that are needed, but were locked when their age was to be reset
--   read       how many rows the pass has read.  The pause after it grows with them
--
-- A pass over the results has `read` too.  See _delete_orphaned_results().
--
--   key, time  the idempotency key of the last result that was read, and when it was recorded

CREATE OR REPLACE FUNCTION acemq._purge_pause(pause interval) RETURNS jsonb LANGUAGE sql AS $$
    SELECT jsonb_build_object('resume_at', clock_timestamp() + pause)
$$;
COMMENT ON FUNCTION acemq._purge_pause IS 'internal: the position of a purge that has ended and begins again after a pause';

CREATE OR REPLACE FUNCTION acemq._pages_read(table_name text) RETURNS bigint LANGUAGE sql AS $$
    SELECT pg_stat_get_xact_blocks_fetched(to_regclass('acemq.' || table_name))
$$;
COMMENT ON FUNCTION acemq._pages_read IS 'internal: a count of the session''s reads of a table';

-- An old snapshot keeps deleted rows in the index, so `from` also outlasts a pass.  It moves to the
-- cutoff if the last batch has read many pages in vain.
--
-- Rows that were locked, committed late or stored with an old time are found only by starting over.
-- That reads again the `pages` that were read `since` the last start, so each of them puts it off.
CREATE OR REPLACE FUNCTION acemq._purge_advance(
    previous jsonb, place jsonb, cutoff timestamptz, batch_pages bigint)
RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    few_pages constant integer := 10; -- so many are cheap enough to read in every pass
    delay_per_page constant interval := interval '1 s';
    most_counted_pages constant integer := 600; -- the delay is at most ten minutes

    has_ended constant boolean := jsonb_exists(place, 'resume_at');
    since constant timestamptz := coalesce((previous ->> 'since')::timestamptz, now());
    pages constant bigint := coalesce((previous -> 'pages')::bigint, 0) + batch_pages;
    start_over_at constant timestamptz :=
        since + least(pages - few_pages, most_counted_pages) * delay_per_page;
BEGIN
    -- The time is before `since` if the clock was set back.
    IF has_ended AND now() NOT BETWEEN since AND start_over_at THEN
        RETURN place - 'from';
    END IF;
    RETURN place || jsonb_build_object('since', since, 'pages', pages, 'from', coalesce(
        (place ->> 'from')::timestamptz,
        CASE WHEN has_ended AND batch_pages > few_pages THEN cutoff END,
        (previous ->> 'from')::timestamptz));
END $$;
COMMENT ON FUNCTION acemq._purge_advance IS 'internal: the position of a purge after a batch';

-- The rule of saga_purge().
CREATE OR REPLACE FUNCTION acemq._purge_runs(retention interval, place jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    most_rows constant integer := 500;
    most_bytes constant integer := 8000000;
    start constant timestamptz := coalesce(place ->> 'from', '-infinity');
    ids uuid[];
    last timestamptz;
BEGIN
    SELECT array_agg(id), max(finished_at) INTO ids, last
    FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
          FROM (SELECT id, finished_at, pg_column_size(data) AS size FROM acemq.saga_run
                WHERE finished_at BETWEEN start AND now() - retention AND state <> 'unresolved'
                ORDER BY finished_at LIMIT most_rows FOR UPDATE SKIP LOCKED) expired) batch
    WHERE bytes_before < most_bytes;
    IF ids IS NOT NULL THEN
        DELETE FROM acemq.saga_run WHERE id = ANY (ids);
        IF FOUND THEN
            PERFORM acemq._saga_erase_errors();
            RETURN jsonb_build_object('from', last);
        END IF;
    END IF;
    RETURN acemq._purge_pause('0');
END $$;
COMMENT ON FUNCTION acemq._purge_runs IS 'internal: deletes a batch of finished saga runs';

-- Without a row that has a lane, the later messages of its key would take effect out of order.
CREATE OR REPLACE FUNCTION acemq._purge_dead_letters(retention interval, place jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    most_rows constant integer := 500;
    most_bytes constant integer := 8000000;
    start constant timestamptz := coalesce(place ->> 'from', '-infinity');
    ids bigint[];
    last timestamptz;
BEGIN
    SELECT array_agg(id), max(failed_at) INTO ids, last
    FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
          FROM (SELECT id, failed_at, pg_column_size(body) + coalesce(pg_column_size(claimed_body), 0) AS size FROM acemq.dead_letter
                WHERE failed_at BETWEEN start AND now() - retention AND lane IS NULL
                  AND num_nonnulls(awaits) = 0
                ORDER BY failed_at LIMIT most_rows FOR UPDATE SKIP LOCKED) expired) batch
    WHERE bytes_before < most_bytes;
    IF ids IS NOT NULL THEN
        DELETE FROM acemq.dead_letter WHERE id = ANY (ids);
        IF FOUND THEN
            RETURN jsonb_build_object('from', last);
        END IF;
    END IF;
    RETURN acemq._purge_pause('0');
END $$;
COMMENT ON FUNCTION acemq._purge_dead_letters IS 'internal: deletes a batch of old dead letters';

-- Without the directory, the row of a file stays, so that a session that has it can delete both.
CREATE OR REPLACE FUNCTION acemq._expired_payloads(start timestamptz, cutoff timestamptz, spared text[], OUT keys text[], OUT last timestamptz)
LANGUAGE plpgsql AS $$
DECLARE
    most_rows constant integer := 500;
    most_bytes constant integer := 8000000;
    file_bytes constant integer := 100000; -- what a payload counts as if it is a file
BEGIN
    SELECT * INTO keys, last FROM acemq._on_outbox($q$
        SELECT array_agg(key::text), max(created_at::timestamptz)
        FROM (SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS bytes_before
              FROM (SELECT key, created_at,
                           coalesce(pg_column_size(payload), ($1 -> 'file_bytes')::integer) AS size
                    FROM acemq.claim_check
                    WHERE created_at BETWEEN ($1 ->> 'start')::timestamptz AND ($1 ->> 'cutoff')::timestamptz
                      AND key <> ALL (($1 ->> 'spared')::text[]) AND (payload IS NOT NULL OR ($1 -> 'files')::boolean)
                    ORDER BY created_at LIMIT ($1 -> 'most_rows')::bigint
                    FOR UPDATE SKIP LOCKED) expired) batch
        WHERE bytes_before < ($1 -> 'most_bytes')::bigint
        $q$, jsonb_build_object(
            'start', start, 'cutoff', cutoff, 'spared', spared::text,
            'files', acemq._has_claim_check_directory(),
            'most_rows', most_rows, 'most_bytes', most_bytes, 'file_bytes', file_bytes))
        AS r (keys text[], last timestamptz);
END $$;
COMMENT ON FUNCTION acemq._expired_payloads IS 'internal: locks the next batch of old payloads';

-- A row that a policy hides still needs its payload, so that is an error.
CREATE OR REPLACE FUNCTION acemq._purge_payloads(retention interval, place jsonb) RETURNS jsonb
LANGUAGE plpgsql SET row_security = off AS $$
DECLARE
    batch constant integer := 1000; -- dead letters or messages
    pause_per_row constant interval := interval '100 us';
    pause_per_page constant interval := interval '1 ms';
    longest_pause_for_pages constant interval := interval '10 min';

    cutoff constant timestamptz := coalesce((place ->> 'cutoff')::timestamptz, now() - retention);
    spared text[] := coalesce(place ->> 'spared', '{}');
    is_first constant boolean := NOT jsonb_exists(place, 'behind');
    is_behind constant boolean := NOT place @> '{"behind": false}';
    expired text[];
    last timestamptz;
    needed text[];
    messages record;
    pages constant bigint := acemq._pages_read('outbox');
    rows_read bigint := coalesce((place -> 'read')::bigint, 0);
BEGIN
    PERFORM acemq._check_payloads_owner();
    IF place ->> 'from' IS NULL AND NOT acemq._has_old_payloads(retention) THEN
        RETURN acemq._purge_pause('0');
    END IF;

    IF NOT jsonb_exists(place, 'id') THEN
        needed := ARRAY(SELECT claim FROM acemq.dead_letter
                        WHERE claim > coalesce(place ->> 'claim', '') ORDER BY claim LIMIT batch);
        spared := spared || acemq._keep_payloads(needed, retention, cutoff);
        rows_read := rows_read + cardinality(needed);
        IF cardinality(needed) = batch THEN
            RETURN jsonb_build_object('cutoff', cutoff, 'spared', spared::text, 'read', rows_read,
                                      'claim', needed[batch]);
        END IF;
    END IF;

    -- The messages are read after the payloads are locked, so that one that was added meanwhile
    -- keeps its payload.  They have also been read before, because a relay that sends one meanwhile
    -- passes over its locked payload.
    IF NOT is_behind THEN
        SELECT * INTO expired, last FROM acemq._expired_payloads(
            coalesce(place ->> 'from', '-infinity')::timestamptz, cutoff, spared);
    END IF;
    needed := ARRAY(SELECT claim FROM acemq.dead_letter WHERE claim = ANY (expired));
    -- The body of a message with a claim check is a mark of 3 bytes, and a key of up to 128.
    SELECT * INTO messages FROM acemq._on_outbox($q$
        SELECT count(*), max(id::bigint),
               array_agg(encode(substr(body, 4), 'escape')) FILTER (WHERE CASE
                   WHEN published_at IS NULL AND octet_length(body) <= 131
                   THEN substr(body, 1, 3) = decode('ac0101', 'hex') END)
        FROM (SELECT id, published_at, body FROM acemq.outbox
              WHERE id > coalesce(($1 ->> 'after')::bigint, -9223372036854775807)
              ORDER BY id LIMIT ($1 -> 'batch')::bigint) o
        $q$, jsonb_build_object('after', place -> 'id', 'batch', batch))
        AS r (count bigint, last_id bigint, keys text[]);
    needed := needed || messages.keys;
    spared := ARRAY(SELECT DISTINCT unnest(spared || acemq._keep_payloads(needed, retention, cutoff)));

    -- An outbox that fits into one batch is read from its start each time.  That also finds the
    -- rows that commit late.
    place := place || jsonb_build_object(
        'cutoff', cutoff, 'spared', spared::text, 'read', rows_read + messages.count,
        'behind', messages.count = batch,
        'id', CASE WHEN messages.count = batch OR place ->> 'id' IS NOT NULL
                   THEN coalesce(to_jsonb(messages.last_id), place -> 'id') END);
    IF is_first AND messages.count < batch THEN
        RETURN acemq._purge_payloads(retention, place);
    ELSIF is_behind OR messages.count = batch THEN
        RETURN place;
    ELSIF expired IS NULL THEN
        -- The next pass reads the same rows again, so the pause grows with them, and with the sent
        -- rows that an old snapshot keeps.  A position would hide the messages that commit late.
        RETURN acemq._purge_pause((rows_read + messages.count) * pause_per_row + least(
            (acemq._pages_read('outbox') - pages) * pause_per_page, longest_pause_for_pages));
    END IF;
    IF acemq._delete_payloads(ARRAY(SELECT unnest(expired) EXCEPT SELECT unnest(needed))) THEN
        RETURN place || jsonb_build_object('read', rows_read, 'from', last);
    END IF;
    RETURN acemq._purge_pause('0');
END $$;
COMMENT ON FUNCTION acemq._purge_payloads IS 'internal: looks at a batch of messages, and deletes a batch of payloads that none needs';

CREATE OR REPLACE FUNCTION acemq._delete_payloads(keys text[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    deleted bigint;
    files text[];
BEGIN
    SELECT count(*), array_agg(key) FILTER (WHERE is_file) INTO deleted, files FROM acemq._on_outbox($q$
        DELETE FROM acemq.claim_check WHERE key = ANY (($1 #>> '{}')::text[]) RETURNING key::text, payload IS NULL
        $q$, to_jsonb(keys::text)) AS r (key text, is_file boolean);
    PERFORM acemq.claim_check_delete(key) FROM unnest(files) key;
    RETURN deleted = cardinality(keys);
END $$;
COMMENT ON FUNCTION acemq._delete_payloads IS 'internal: deletes payloads and their files; false if a trigger has kept some';

CREATE OR REPLACE FUNCTION acemq._purge_results(place jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    pause_per_row constant interval := interval '1 ms';
    more boolean := acemq._has_results();
BEGIN
    IF more THEN
        SELECT * INTO place, more FROM acemq._delete_orphaned_results(place);
    END IF;
    IF more THEN
        RETURN place;
    END IF;
    -- The next pass reads the same rows again, so the pause grows with them.
    RETURN acemq._purge_pause(coalesce(place ->> 'read', '0')::bigint * pause_per_row);
END $$;
COMMENT ON FUNCTION acemq._purge_results IS 'internal: deletes a batch of results whose keys are gone';

-- ---- all kinds ----

-- A deferred foreign key has to fail the batch of its own table, and not the commit.  But this
-- command also fires the triggers that the caller has pending, with the privileges of the purge.  A
-- transaction that has not written has none, and the relays begin each purge in a new one.
CREATE OR REPLACE FUNCTION acemq._begin_purge() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF pg_current_xact_id_if_assigned() IS NULL THEN
        SET CONSTRAINTS ALL IMMEDIATE;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._begin_purge IS
    'internal: makes all constraints immediate, unless the transaction has written';

-- `more` says that the caller should come again soon.  An error in one table holds up neither the others nor the caller.
-- It stays in the position until a pass ends without one, and the caller shows it to the doctor.
CREATE OR REPLACE FUNCTION acemq._purge_expired(INOUT places jsonb, OUT more boolean)
LANGUAGE plpgsql SET lock_timeout = '5ms' SET jit = off SET enable_seqscan = off
SET enable_bitmapscan = off SET enable_sort = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    pause_after_error constant interval := interval '1 min';
    kind text;
    retention interval;
    place jsonb;
    error text;
    table_name text;
    pages bigint;
    reached jsonb;
BEGIN
    PERFORM acemq._begin_purge();
    more := false;
    -- The results of idempotency keys have no retention of their own, and go with their keys.
    FOR kind, retention IN SELECT * FROM acemq._retentions() UNION ALL SELECT 'result', '0' LOOP
        IF retention IS NULL THEN
            places := places - kind;
            CONTINUE;
        END IF;
        -- A copy may be half restored, and may share the directory of payloads with the original.
        EXIT WHEN acemq._is_fenced();
        place := CASE WHEN places -> kind -> 'retention' = to_jsonb(retention)
                      THEN places -> kind ELSE '{}' END;
        CONTINUE WHEN (place ->> 'resume_at')::timestamptz > now();
        error := place ->> 'error';
        place := place - 'resume_at';
        table_name := CASE kind WHEN 'saga' THEN 'saga_run' ELSE kind END;
        BEGIN
            IF kind = 'result' THEN
                place := acemq._purge_results(place);
            ELSE
                pages := acemq._pages_read(table_name);
                reached := CASE kind
                    WHEN 'saga' THEN acemq._purge_runs(retention, place)
                    WHEN 'dead_letter' THEN acemq._purge_dead_letters(retention, place)
                    WHEN 'repair' THEN acemq._purge_repairs(retention, place)
                    ELSE acemq._purge_payloads(retention, place) END;
                place := acemq._purge_advance(
                    place, reached, coalesce((place ->> 'cutoff')::timestamptz, now() - retention),
                    acemq._pages_read(table_name) - pages);
            END IF;
            error := CASE WHEN NOT jsonb_exists(place, 'resume_at') THEN error END;
        EXCEPTION
            WHEN lock_not_available THEN
                place := acemq._purge_pause('0');
            WHEN OTHERS THEN
                RAISE WARNING 'acemq: could not delete the rows that acemq.%_retention has expired: %',
                    CASE kind WHEN 'result' THEN 'idempotency' ELSE kind END, SQLERRM
                    USING HINT = 'Look for a foreign key, trigger or policy on the table.  '
                                 'The purge is tried again in a minute.';
                place := acemq._purge_pause(pause_after_error);
                error := SQLERRM;
        END;
        place := place || jsonb_strip_nulls(jsonb_build_object('error', error));
        more := more OR NOT jsonb_exists(place, 'resume_at');
        places := coalesce(places, '{}')
            || jsonb_build_object(kind, place || jsonb_build_object('retention', retention));
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._purge_expired IS 'internal: deletes a batch of each kind of row that has a retention';
