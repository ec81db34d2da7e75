-- The consumer of a view that state_define() publishes.  It runs as the consumer's role.
--
-- Its messages are jobs, which docs/internals/published-views.md lists.  A job gives one page of ids
-- at a time, and then returns to the back of the queue.  So a fresh change waits for about one page.
-- Only the queue says which definition applies, and a message holds nothing but values.

-- It never changes within a database.  IMMUTABLE lets a trigger's saved plan keep it.
CREATE OR REPLACE FUNCTION acemq._state_queue_suffix() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT format('.%s-%s', to_hex(system_identifier), database) FROM acemq._own_identity()
$$;
COMMENT ON FUNCTION acemq._state_queue_suffix IS 'internal: tells this database from its copies';

-- As in src/state/state_keys.c.
CREATE OR REPLACE FUNCTION acemq._state_queue(key text) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN 'acemq.state.' || key || acemq._state_queue_suffix();
COMMENT ON FUNCTION acemq._state_queue IS 'internal: the queue that a view has in this database alone';

CREATE OR REPLACE VIEW acemq._published_view AS
SELECT v.key, 'state:' || v.key AS consumer, v.exchange, v.name, v.version, v.source, v.tables,
       v.search_path
FROM acemq.state_view v;
COMMENT ON VIEW acemq._published_view IS
    'internal: the definitions of state_define(), with the name of the consumer that each has';

CREATE OR REPLACE FUNCTION acemq._state_view_of(queue text) RETURNS acemq.state_view
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN (SELECT v FROM acemq.state_view v JOIN acemq._published_view p USING (key)
            JOIN acemq.consumer c ON c.name = p.consumer WHERE c.queue = $1 COLLATE "C");
END $$;
COMMENT ON FUNCTION acemq._state_view_of IS 'internal: the definition whose consumer reads a queue';

-- Keys no longer matter if a deploy has removed their table from the view, or has changed their columns
-- and begun a refresh.  A job that has a page once fitted, so it is older than that deploy too.
CREATE OR REPLACE FUNCTION acemq._state_is_obsolete(
    v acemq.state_view, job jsonb, added_at timestamptz) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF v.tables -> (job ->> 'table') ->> 'query' IS NULL AND to_regclass(job ->> 'table') IS NOT NULL
       OR added_at <= v.refreshed_at OR jsonb_exists(job, 'page') AND v.refreshed_at IS NOT NULL THEN
        RETURN true;
    END IF;
    -- A dead letter keeps only the message, and the usual cure, a retry, would fail again.
    RAISE SQLSTATE 'AQ100' USING
        MESSAGE = format('the keys of table %s do not fit the definition of %s, so define or refresh '
                         'the view instead of retrying this message', job ->> 'table', v.source),
        HINT = 'After a migration, call acemq.state_define().';
END $$;
COMMENT ON FUNCTION acemq._state_is_obsolete IS
    'internal: true for keys that do not fit the definition and may be dropped; else raises an error';

-- Equal jobs become the one that has come furthest, so that it ends however often its key changes.
-- Unless all stood at the same id, it then begins `again`.  Most keys have few ids, so a new job gets a
-- short page.  Those that go on share one of 1,000.
CREATE OR REPLACE FUNCTION acemq._state_jobs(v acemq.state_view, messages acemq.message[])
RETURNS jsonb[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    RETURN ARRAY(
        WITH merged AS (
            SELECT payload - '{page, after, again}'::text[] AS job,
                   max(ARRAY[lpad(payload ->> 'page', 10, '0'), payload ->> 'after'] COLLATE "C")
                   FILTER (WHERE jsonb_exists(payload, 'page')) AS furthest,
                   min(concat(payload -> 'after')) <> max(concat(payload -> 'after'))
                   OR bool_or(payload @> '{"again": true}') AS again
            FROM unnest(messages)
            WHERE CASE
                WHEN jsonb_exists_any(payload, '{id, refresh}') THEN true
                WHEN v.tables -> (payload ->> 'table') ->> 'query' IS NOT NULL
                 AND jsonb_exists(payload, 'keys') AND NOT EXISTS (
                    SELECT FROM jsonb_array_elements(payload -> 'keys') key,
                                jsonb_array_elements_text(v.tables -> (payload ->> 'table') -> 'keys') name
                    WHERE NOT jsonb_exists(key, name)) THEN true
                ELSE NOT acemq._state_is_obsolete(v, payload, first_seen) END
            GROUP BY 1)
        SELECT job || CASE WHEN furthest IS NULL THEN '{"size": 20}' ELSE jsonb_build_object(
                   'page', furthest[1]::integer, 'after', furthest[2], 'again', again,
                   'size', greatest(20, 1000 / count(furthest) OVER ())) END
        FROM merged);
END $$;
COMMENT ON FUNCTION acemq._state_jobs IS
    'internal: the distinct jobs of a batch, each with the size of its next page';

CREATE OR REPLACE FUNCTION acemq._state_next_job(job jsonb, last text) RETURNS jsonb
    LANGUAGE sql STABLE
    RETURN CASE WHEN last IS NOT NULL THEN job - 'size' || jsonb_build_object(
                    'after', last, 'page', coalesce((job ->> 'page')::integer, 0) + 1)
                WHEN job @> '{"again": true}'
                THEN job - '{size, after, again}'::text[] || '{"page": 0}' END;
COMMENT ON FUNCTION acemq._state_next_job IS
    'internal: what is left of a job after a page that ends with this id; null if nothing is';

-- If it `isolates`, a set that fails is halved until the ids that fail are alone.
CREATE OR REPLACE FUNCTION acemq._state_send_changed(
    t acemq._state_target, ids text[], isolates boolean) RETURNS text[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    half constant integer := cardinality(ids) / 2;
    locked text[];
BEGIN
    locked := acemq._state_lock_ids(t, ids);
    PERFORM acemq._state_take_over(t, locked);
    PERFORM acemq._state_send_row(t, id, body, spelling, is_forced => false)
    FROM acemq._state_rows(t, locked)
    WHERE spelling IS NOT NULL OR NOT acemq._state_spare(t.name, id, t.channel, false);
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

-- Both hosts call the handler at READ COMMITTED, but test_drain() and acemq-relay 1.3.0 may not.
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
-- A migration may wait for a table that this has read, while this waits for one that the migration has
-- locked.  The handler gives up long before the migration looks for a deadlock.  Its host then repeats
-- the call: see blame.c.  The SET clause ends the local setting with the call.
CREATE OR REPLACE FUNCTION acemq._state_handle(messages acemq.message[]) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET lock_timeout = 0
AS $$
DECLARE
    queue constant text := (messages[1]).queue;
    has_failed constant boolean := EXISTS (
        SELECT FROM unnest(messages) WHERE attempt > 1 AND payload ->> 'id' IS NULL);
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

    FOREACH job IN ARRAY acemq._state_jobs(v, messages) LOOP
        IF jsonb_exists(job, 'id') THEN
            named := named || (job ->> 'id');
        ELSIF job ->> 'refresh' = 'begin' THEN
            PERFORM acemq._state_begin_refresh(t, queue, job -> 'writers');
        ELSIF jsonb_exists(job, 'refresh') THEN
            page := acemq._state_refresh_page(t, job, compares => NOT has_failed);
            ids := ids || page.ids;
            later := later || acemq._state_next_job(job, page.last);
        ELSE
            keys := keys || job;
        END IF;
    END LOOP;
    FOR page IN
        SELECT p.* FROM (SELECT k ->> 'table', jsonb_agg(k) FROM unnest(keys) k GROUP BY 1) g (name, jobs),
                        acemq._state_key_pages(t, name, v.tables -> name, v.search_path, jobs) p
    LOOP
        ids := ids || page.ids;
        later := later || acemq._state_next_job(page.job, page.last);
    END LOOP;
    later := array_remove(later, NULL);
    ids := ARRAY(SELECT DISTINCT unnest(ids) COLLATE "C" ORDER BY 1);
    IF cardinality(messages) = 1 AND keys <> '{}' AND cardinality(ids) = 1 AND later = '{}' THEN
        named := ids; -- these keys are as good as a job for that id
        ids := NULL;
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
