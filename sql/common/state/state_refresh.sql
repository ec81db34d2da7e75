-- A refresh: the view's consumer compares each row with what was last sent, and sends the difference.
--
-- It has two passes.  "sent" goes through the ids in acemq.state, and finds the rows that have changed
-- or gone.  "view" goes through the view's ids, and finds the new ones.  Both compare without a lock,
-- so they leave a row that is right alone.  Whoever sends a row meanwhile has read it later.

CREATE OR REPLACE FUNCTION acemq.state_refresh(exchange text, name text, version integer DEFAULT 1)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    v constant acemq.state_view := acemq._state_definition(exchange COLLATE "default", name,
                                                           coalesce(version, 1));
BEGIN
    PERFORM acemq.outbox_add(''::text, acemq._state_queue(v.key), '{"refresh": "begin"}'::jsonb);
END $$;
COMMENT ON FUNCTION acemq.state_refresh IS
    'has the consumer of a published view send each row that differs from what was last sent, and a '
    'deletion for each that has gone, once this transaction commits';

-- An open transaction may be sending a row that it has read before the refresh, and no pass would see
-- its digest.  So the passes begin once those `writers` have ended.
CREATE OR REPLACE FUNCTION acemq._state_begin_refresh(
    t acemq._state_target, queue text, writers jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    SELECT jsonb_agg(DISTINCT w.transaction) INTO writers
    FROM acemq._state_writers() w
    JOIN pg_locks x ON x.transactionid::text = w.transaction AND x.mode = 'ExclusiveLock'
    JOIN pg_locks l USING (virtualtransaction)
    WHERE l.relation = t.source AND w.pid IS DISTINCT FROM pg_backend_pid()
      AND jsonb_exists(writers, w.transaction) IS NOT FALSE;
    IF writers IS NULL THEN
        PERFORM acemq.outbox_add('', queue, jsonb_build_object('refresh', pass))
        FROM unnest(ARRAY['sent', 'view']) pass;
    ELSE
        PERFORM acemq.outbox_add('', queue, jsonb_build_object('refresh', 'begin', 'writers', writers),
                                 not_before => clock_timestamp() + interval '250 ms');
    END IF;
END $$;
COMMENT ON FUNCTION acemq._state_begin_refresh IS
    'internal: adds the passes of a refresh, or looks again later if rows of the view are being sent';

-- The ids that the copies have from this source, or from one that is gone or replaced, with digests.
-- One that another existing source has sent must not be deleted, so it is left to the pass "view".
-- A row that was sent to a single queue may have no digest.  As in _state_digests(), only those get
-- the digests who may read the source.
CREATE OR REPLACE FUNCTION acemq._state_sent_page(
    caller acemq._caller, t acemq._state_target, after text, size integer, OUT sent json, OUT last text)
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$
DECLARE
    own constant text := (acemq._state_target_of(t.exchange, t.name, t.source, t.version, NULL)).channel;
    may_read constant boolean := acemq._state_may_read(caller, t.source);
    replaced constant text[] := (SELECT coalesce(max(v.replaced), '{}') FROM acemq.state_view v
                                 WHERE key = acemq._state_key(t.exchange, t.name, t.version));
BEGIN
    SELECT CASE count(*) WHEN size THEN max(id) END,
           json_object_agg(id, CASE WHEN may_read AND (digests - own = '{}' OR NOT EXISTS (
               SELECT FROM acemq._state_rivals(digests, own))) THEN digests ->> own END)
           FILTER (WHERE coalesce(
               CASE WHEN digests - own <> '{}' THEN (
                   SELECT bool_and(source = ANY (replaced) OR acemq._state_relation(source) IS NULL)
                   FROM acemq._state_rivals(digests, own) WHERE is_live) END,
               digests ->> own NOT LIKE '%deleted',
               digests = '{}' AND revision > 0 AND deleted_at IS NULL))
    INTO last, sent
    FROM (SELECT id, digests, revision, deleted_at FROM acemq.state s
          WHERE s.name = t.name AND s.id >= coalesce(after, '') AND s.id IS DISTINCT FROM after
          ORDER BY s.id LIMIT size) AS page;
END $$;
COMMENT ON FUNCTION acemq._state_sent_page IS
    'internal: a page of the ids that a refresh must look up, and the last one unless no more follow';

CREATE OR REPLACE FUNCTION acemq._state_unsent(t acemq._state_target, ids text[]) RETURNS text[]
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
AS $$
BEGIN
    RETURN ARRAY(
        SELECT k.id FROM unnest(ids) AS k (id) WHERE (
            SELECT digests ->> t.channel NOT LIKE '%deleted' AND (digests - t.channel = '{}'
                       OR NOT EXISTS (SELECT FROM acemq._state_rivals(digests, t.channel)))
            FROM acemq.state s WHERE s.name = t.name AND s.id = k.id COLLATE "C") IS NOT TRUE);
END $$;
COMMENT ON FUNCTION acemq._state_unsent IS
    'internal: those ids of which the copies may have no row from this source';

-- If a row raises an error, all count as differing, and the sending finds out which row it is.
CREATE OR REPLACE FUNCTION acemq._state_differing(t acemq._state_target, sent json) RETURNS text[]
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN ARRAY(SELECT r[1] FROM acemq._state_read(t.source, format(
        'SELECT ARRAY[k.id] FROM pg_catalog.json_each_text($1::pg_catalog.json) k (id, digest)
         WHERE (k.digest OPERATOR(pg_catalog.=) (
             SELECT acemq._state_digest(pg_catalog.row_to_json(s.*)::text) FROM %s s
             WHERE s.id OPERATOR(pg_catalog.=) k.id::%s)) IS NOT TRUE',
        t.source, t.id_type), coalesce(sent::text, '{}')) r);
EXCEPTION
    WHEN lock_not_available OR transaction_rollback THEN
        RAISE;
    WHEN OTHERS OR assert_failure THEN
        RETURN ARRAY(SELECT json_object_keys(sent));
END $$;
COMMENT ON FUNCTION acemq._state_differing IS 'internal: those ids whose row no longer has this digest';

-- Pages with little to send are joined for a moment, to save turns through the queue.
--
-- For each query on the view's ids, a merge join reads a child table from its start.  So the queries
-- must be few.  Their `reach` doubles while they take under a second and find less than a page.
CREATE OR REPLACE FUNCTION acemq._state_refresh_page(
    t acemq._state_target, job jsonb, compares boolean, OUT ids text[], OUT rest jsonb)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    size constant integer := 1000;
    until constant timestamptz := clock_timestamp() + interval '100 ms';
    reach integer := greatest(size, CASE WHEN compares THEN (job ->> 'reach')::integer END);
    last text := job ->> 'after';
    began timestamptz;
    page text[];
    unsent text[];
    sent json;
BEGIN
    ids := '{}'::text[];
    LOOP
        IF job ->> 'refresh' = 'view' THEN
            began := clock_timestamp();
            page := ARRAY(SELECT r[1] FROM acemq._state_read(t.source, format(
                'SELECT ARRAY[pg_catalog.concat(s.id) COLLATE "default"] FROM %s s WHERE s.id %s
                 ORDER BY s.id USING OPERATOR(pg_catalog.<) LIMIT %s', t.source,
                CASE WHEN last IS NULL THEN 'IS NOT NULL'
                     ELSE 'OPERATOR(pg_catalog.>) $1::' || t.id_type END, reach), last) r);
            unsent := acemq._state_unsent(t, page);
            ids := ids || unsent[ : size];
            last := coalesce(unsent[size], page[reach]);
            reach := CASE WHEN cardinality(unsent) >= size THEN array_position(page, last)
                          WHEN clock_timestamp() > began + interval '1 s' THEN reach
                          ELSE least(2 * reach, 128 * size) END;
            job := job || jsonb_build_object('reach', reach);
        ELSE
            SELECT * INTO sent, last
            FROM acemq._state_sent_page(current_user::acemq._caller, t, last, size);
            ids := ids || CASE WHEN compares THEN acemq._state_differing(t, sent)
                               ELSE ARRAY(SELECT json_object_keys(sent)) END;
        END IF;
        EXIT WHEN last IS NULL OR cardinality(ids) >= size / 10 OR clock_timestamp() > until;
    END LOOP;
    rest := acemq._state_next_job(job, last);
END $$;
COMMENT ON FUNCTION acemq._state_refresh_page IS
    'internal: the next ids that a pass finds to differ, and what is left of its job';
