-- The handler of a view that state_define() publishes, which does a page of each job (state_jobs.sql).
-- It runs as the consumer's role.  Only the queue says which definition applies, and a message holds
-- nothing but values.

-- If it `isolates`, a set that fails is halved until the ids that fail are alone.
CREATE OR REPLACE FUNCTION acemq._state_send_changed(
    t acemq._state_target, ids text[], isolates boolean) RETURNS text[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    half constant integer := cardinality(ids) / 2;
BEGIN
    PERFORM acemq._state_send_ids(t, ids, spares => true, takes_over => true);
    RETURN '{}'::text[];
EXCEPTION
    WHEN lock_not_available OR transaction_rollback THEN
        RAISE;
    WHEN OTHERS OR assert_failure THEN
        IF NOT isolates THEN
            RAISE;
        ELSIF half = 0 THEN
            RETURN ids;
        END IF;
        RETURN acemq._state_send_changed(t, ids[ : half], true)
               || acemq._state_send_changed(t, ids[half + 1 : ], true);
END $$;
COMMENT ON FUNCTION acemq._state_send_changed IS
    'internal: sends the ids whose rows differ from what was last sent, and returns those that fail';

-- Both hosts call the handler at READ COMMITTED, but test_drain() may not.
-- To an older snapshot, a table that has been rewritten looks empty.
CREATE OR REPLACE FUNCTION acemq._state_check_snapshot() RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF current_setting('transaction_isolation') LIKE 'read %' THEN
        RETURN;
    ELSIF EXISTS (
        SELECT FROM pg_locks LEFT JOIN pg_class c ON c.oid = relation
        WHERE pid = pg_backend_pid() AND relation >= 16384
          AND pg_relation_filenode(relation) <> coalesce(relfilenode, 0)) THEN
        RAISE serialization_failure USING HINT = 'Retry the transaction.',
            MESSAGE = 'a table of the view is newer than this transaction''s snapshot';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._state_check_snapshot IS
    'internal: raises an error if this transaction has read a table that its snapshot cannot see';

-- An id that fails becomes a job of its own, which is retried and then a dead letter.  So do all ids
-- of a job that has failed before, because a timeout cannot be caught here.
--
-- A long job waits while the relay is behind, or it would fill the outbox ahead of fresh changes.  It
-- returns to the queue after a pause, in which equal jobs gather in the next batch.  Delayed messages
-- would come from a slow broker one by one, and never merge.
--
-- A migration may wait for a table that this has read, while this waits for one that the migration has
-- locked.  The handler gives up long before the migration looks for a deadlock.  Its host then repeats
-- the call: see blame.c.  The SET clause ends the local setting with the call.
CREATE OR REPLACE FUNCTION acemq._state_handle(messages acemq.message[]) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET lock_timeout = 0
AS $$
DECLARE
    queue constant text := (messages[1]).queue;
    has_failed boolean;
    since timestamptz; -- when the long jobs began to wait
    waits boolean; -- null until a long job asks
    waiting jsonb[];
    v acemq.state_view;
    t acemq._state_target;
    job jsonb;
    keys jsonb[];
    page record;
    later jsonb[];
    named text[]; -- an error of these ids fails the call
    ids text[];
BEGIN
    PERFORM set_config('lock_timeout', ceil(
        extract(epoch FROM current_setting('deadlock_timeout')::interval) * 250)::text, true);
    v := acemq._state_view_of(queue);
    IF v.key IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('queue "%s" has no published view', queue),
            HINT = 'Call acemq.state_define().';
    END IF;
    t := acemq._state_target_of(v.exchange, v.name, v.source::regclass, v.version, NULL);
    SELECT count(*) FILTER (WHERE attempt > 1 AND payload ->> 'id' IS NULL) > 0,
           least(min((payload ->> 'since')::timestamptz), clock_timestamp())
    INTO has_failed, since FROM unnest(messages);
    -- A new message would forget the failure, and in test_drain() no relay sends anything.
    IF has_failed OR current_setting('acemq_test.is_draining', true) = 'on' THEN
        waits := false;
    END IF;

    FOREACH job IN ARRAY acemq._state_jobs(v, messages) LOOP
        IF jsonb_exists(job, 'id') THEN
            named := named || (job ->> 'id');
        ELSIF job ->> 'refresh' = 'begin' THEN
            PERFORM acemq._state_begin_refresh(t, queue, job -> 'writers');
        ELSIF NOT jsonb_exists_any(job, '{page, refresh}') THEN
            keys := keys || job;
        ELSE
            waits := coalesce(waits, acemq._state_is_behind(t, since));
            IF waits THEN
                waiting := waiting || job;
            ELSIF jsonb_exists(job, 'refresh') THEN
                page := acemq._state_refresh_page(t, job, compares => NOT has_failed);
                ids := ids || page.ids;
                later := later || page.rest;
            ELSE
                keys := keys || job;
            END IF;
        END IF;
    END LOOP;
    FOR page IN
        SELECT p.* FROM (SELECT k ->> 'table', jsonb_agg(k) FROM unnest(keys) k GROUP BY 1) g (name, jobs),
                        acemq._state_key_pages(t, name, v.tables -> name, v.search_path, jobs) p
    LOOP
        IF page.last IS NOT NULL THEN -- a new job may only now prove to be long
            waits := coalesce(waits, acemq._state_is_behind(t, since));
        END IF;
        IF page.last IS NOT NULL AND waits THEN
            waiting := waiting || page.job;
        ELSE
            ids := ids || page.ids;
            later := later || acemq._state_next_job(page.job, page.last);
        END IF;
    END LOOP;
    later := array_remove(later, NULL);
    ids := ARRAY(SELECT DISTINCT unnest(ids) COLLATE "C" ORDER BY 1);
    IF cardinality(messages) = 1 AND keys <> '{}' AND cardinality(ids) = 1 AND later = '{}' THEN
        named := ids; -- these keys are as good as a job for that id
        ids := NULL;
    END IF;

    IF waits THEN
        PERFORM pg_sleep(0.1);
        later := later || ARRAY(SELECT '{"page": 0}' || (w - 'size') || jsonb_build_object('since', since)
                                FROM unnest(waiting) w);
    END IF;
    -- These go first, so that the next page can begin while the relay sends this one.
    IF later <> '{}' THEN
        PERFORM acemq.outbox_add_many('', queue, later);
    END IF;
    IF named <> '{}' THEN
        PERFORM acemq._state_send_changed(
            t, ARRAY(SELECT unnest(named) COLLATE "C" ORDER BY 1), isolates => false);
    END IF;
    IF ids <> '{}' THEN
        PERFORM acemq.outbox_add('', queue, jsonb_build_object('id', id)) FROM unnest(
            CASE WHEN has_failed THEN ids ELSE acemq._state_send_changed(t, ids, isolates => true) END) id;
    END IF;
    PERFORM acemq._state_check_snapshot();
END $$;
COMMENT ON FUNCTION acemq._state_handle IS
    'internal: the handler of a published view, which does a page of each job';
