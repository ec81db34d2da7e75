-- Which consumer inherits the state of a removed one (former_consumer.sql), and what it gets.
--
-- A removed consumer has one successor, which finishes its queues and gets its dead letters, pause and stream position.
-- A consumer can succeed several, which is a merge.  In a split, the other new consumers get the pause and the position.
--
-- State that an earlier deploy has left returns only to the same consumer.  The deploy that removes a consumer can also
-- pass its state to another one.  Only there can state change its role, because the caller has then acted for both roles.

CREATE OR REPLACE FUNCTION acemq._warn_of_foreign_messages(consumer text, old_consumer text, queue text) RETURNS text
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('consumer "%s" may get messages that were meant for "%s", from queue "%s"', consumer, old_consumer, queue),
        format('Its handler must accept them, unless that queue is empty.  If "%s" is unrelated, give it a queue, and an '
               'idempotency_scope, that "%s" did not have.', consumer, old_consumer))
$$;
COMMENT ON FUNCTION acemq._warn_of_foreign_messages IS 'internal: warns that a handler may get the backlog of another one';

-- `newly` is false if the queue had such a binding all along, and so got copies of the old queue's messages.
CREATE OR REPLACE FUNCTION acemq._binding_heirs(deploy text, old_queues text[]) RETURNS TABLE (old_queue text, queue text, newly boolean)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT one ->> 'queue', other ->> 'queue', bool_or(other @> '{"is_newcomer": true}')
    FROM acemq._overlapping(
        ARRAY(SELECT before FROM acemq.deploy_item WHERE deploy = $1 AND kind = 'binding' AND before ->> 'queue' = ANY (old_queues)),
        ARRAY(SELECT definition || jsonb_build_object('is_newcomer', is_newcomer)
              FROM acemq.declaration d JOIN acemq.deploy_item i USING (kind, name)
              WHERE i.deploy = $1 AND kind = 'binding' AND definition @> '{"bound": true}' AND old_queues <> '{}'))
    GROUP BY 1, 2
$$;
COMMENT ON FUNCTION acemq._binding_heirs IS 'internal: the queues of the open deploy that get messages which these got before it';

CREATE OR REPLACE FUNCTION acemq._is_same_consumer(c acemq.consumer, old acemq.consumer) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT c.run_as = old.run_as AND (c.name = old.name OR c.idempotency_scope = old.idempotency_scope AND c.idempotency_scope <> '')
       AND (c.queue = old.queue OR c.handler = old.handler)
$$;
COMMENT ON FUNCTION acemq._is_same_consumer IS 'internal: whether a new consumer is one that an earlier deploy has removed';

-- `items` are the consumers that have been named, and those that the same deploy has removed.  The best pairs come first.
--
--   is_merge    the pair counts even if the consumer is not new, or has a better predecessor
--   is_split    the consumer gets the pause and the position even if another one is the successor
--   is_stated   the file says that this consumer replaces just that one, so nothing is a guess
--   was_beside  the consumer has been reading the same queue
CREATE OR REPLACE FUNCTION acemq._succession_pairs(items acemq.deploy_item[])
RETURNS TABLE (heir text, former acemq.former_consumer, is_new boolean, is_merge boolean, is_split boolean, is_stated boolean,
               was_beside boolean)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH removed AS MATERIALIZED (
        SELECT name, before FROM unnest(items) i
        WHERE NOT is_named AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE c.name = i.name)),
    kept AS MATERIALIZED (
        SELECT f, (f).id, in_deploy, jsonb_populate_record(NULL::acemq.consumer, (f).consumer) AS old FROM (
            SELECT f, removed_at = now() AND NOT has_successor AND name IN (SELECT name FROM removed)
            FROM acemq.former_consumer f WHERE saga_name IS NULL
            UNION ALL
            -- The file itself has dropped it, so only its queues and dead letters are left.
            SELECT (md5(name)::uuid, now(), false, name, before ->> 'run_as', before, NULL, NULL, NULL)::acemq.former_consumer, true
            FROM removed WHERE name NOT IN (SELECT name FROM acemq.former_consumer WHERE removed_at = now() AND NOT has_successor)
        ) AS k (f, in_deploy)),
    named AS MATERIALIZED (
        SELECT c, i.before ->> 'queue' AS queue_before FROM unnest(items) i JOIN acemq.consumer c USING (name)
        WHERE i.is_named AND c.mode <> 'saga'),
    pair AS MATERIALIZED (
        SELECT (c).name, (c).queue, id, (old).queue AS old_queue, in_deploy, same.*, rule.*,
               queue_before IS NULL OR same_stream AND (c).stream_offset IS NOT NULL AND queue_before <> (c).queue AS is_new,
               (same_queue OR same_stream) AND queue_before IS NOT DISTINCT FROM (c).queue AS was_beside
        FROM named, kept,
             -- A stream has any number of readers, so it does not identify one.
             LATERAL (VALUES ((old).run_as = (c).run_as, (old).name = (c).name, (old).handler = (c).handler,
                              (old).idempotency_scope = (c).idempotency_scope AND (c).idempotency_scope <> '',
                              (old).queue = (c).queue AND (old).stream_offset IS NULL,
                              (old).queue = (c).queue AND (old).stream_offset IS NOT NULL))
                 AS same (same_role, same_name, same_handler, same_scope, same_queue, same_stream),
             LATERAL (VALUES (in_deploy AND same_scope, in_deploy AND same_queue, in_deploy AND same_role AND same_handler))
                 AS rule (takes_scope, takes_queue, takes_handler)
        WHERE takes_scope OR takes_queue OR takes_handler
           OR acemq._is_same_consumer(c, old) AND (same_stream OR NOT (f).has_successor)),
    judged AS MATERIALIZED (
        SELECT pair.*, takes_bindings,
               takes_queue OR takes_bindings AND (takes_scope OR same_handler) OR takes_scope AND (is_new OR same_handler) AS is_merge,
               takes_scope OR takes_bindings AND same_handler AS is_split
        FROM pair LEFT JOIN acemq._binding_heirs((items[1]).deploy, ARRAY(SELECT before ->> 'queue' FROM removed)) USING (old_queue, queue),
             LATERAL (VALUES ((in_deploy AND (newly OR same_scope AND newly IS NOT NULL)) IS TRUE)) AS rule (takes_bindings))
    SELECT name, f, is_new, is_merge, is_split,
           takes_scope AND is_new AND count(*) FILTER (WHERE is_merge) OVER (PARTITION BY name) = 1, was_beside
    FROM judged JOIN kept USING (id) WHERE is_new OR is_merge
    ORDER BY same_name OR same_scope DESC, same_queue OR same_stream DESC, same_handler DESC, takes_bindings DESC,
             (f).removed_at DESC, same_name DESC, is_new DESC, name, (f).name
$$;
COMMENT ON FUNCTION acemq._succession_pairs IS 'internal: the consumers that could inherit from removed ones';

CREATE OR REPLACE FUNCTION acemq._inherit_pause(heir text, old_name text, is_stated boolean) RETURNS SETOF text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    UPDATE acemq.consumer SET paused = true WHERE name = heir AND NOT paused;
    IF FOUND THEN
        RETURN NEXT format('it is paused, as "%s" was', old_name);
        PERFORM acemq._notice(format('consumer "%s" is paused, as "%s" was when it was removed', heir, old_name),
                              format('If it is to run, call this after the commit: %s',
                                     acemq._statement('consumer_resume', acemq._literal(heir))))
        WHERE NOT is_stated;
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._inherit_pause IS 'internal: pauses a consumer because its predecessor was paused, and returns a note on that';

-- A reader that returns under its own name, as in a rollback, is expected to continue.
CREATE OR REPLACE FUNCTION acemq._warn_of_position(heir text, old_name text, p acemq.consumer_position) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._notice(
        format('consumer "%s" continues %s in stream "%s", at the position of "%s", and does not begin at "%s"', heir,
               coalesce('after offset ' || p.handled, 'from ' || p.start), queue, old_name, stream_offset),
        format('If it is to begin anew, as when you rebuild its table, run this once before acemq.deploy_end() or the commit: %s',
               acemq._statement('consumer_seek', acemq._literal(heir), acemq._literal(stream_offset))),
        warns => heir <> old_name)
    FROM acemq.consumer
    WHERE name = heir AND (p.handled IS NOT NULL OR p.error IS NOT NULL OR p.start <> acemq._stream_start(stream_offset))
$$;
COMMENT ON FUNCTION acemq._warn_of_position IS 'internal: warns that a reader has inherited a position';

-- A position that the consumer has already, or that the file has set with consumer_seek(), stays.
--
-- A fingerprint depends on the reader's id, so the heir takes that id.  If another consumer has it, the heir gets the
-- fingerprint 1, which core/receiver/stream.c takes for any message.
CREATE OR REPLACE FUNCTION acemq._inherit_position(heir text, p acemq.consumer_position) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    own_id constant uuid := (SELECT id FROM acemq.consumer WHERE name = heir);
BEGIN
    IF p.consumer IS NULL OR EXISTS (SELECT FROM acemq.consumer_position WHERE consumer = own_id) THEN
        RETURN false;
    ELSIF EXISTS (SELECT FROM acemq.consumer WHERE id = p.consumer AND name <> heir) THEN
        p.consumer := own_id;
        p.fingerprint := CASE WHEN p.fingerprint IS NOT NULL THEN 1 END;
    ELSIF p.consumer <> own_id THEN
        UPDATE acemq.consumer SET id = p.consumer WHERE name = heir;
        UPDATE acemq.dead_letter SET consumer_id = p.consumer WHERE consumer = heir AND consumer_id = own_id;
    END IF;
    INSERT INTO acemq.consumer_position (consumer, handled, fingerprint, start, error, failed_message_id, stop)
    VALUES (p.consumer, p.handled, p.fingerprint, p.start, p.error, p.failed_message_id, p.stop);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._inherit_position IS 'internal: lets a reader continue where a removed one stopped; false if it does not';

CREATE OR REPLACE FUNCTION acemq._inherit(heir text, f acemq.former_consumer, is_successor boolean, is_stated boolean)
RETURNS SETOF text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    old constant acemq.consumer := jsonb_populate_record(NULL::acemq.consumer, f.consumer);
    p constant acemq.consumer_position := jsonb_populate_record(NULL::acemq.consumer_position, f.stream_state);
    has_position boolean := false;
    c acemq.consumer;
BEGIN
    IF EXISTS (SELECT FROM acemq.consumer WHERE name = heir AND queue = old.queue AND stream_offset IS NOT NULL) THEN
        has_position := acemq._inherit_position(heir, p);
        PERFORM acemq._warn_of_position(heir, old.name, p) WHERE has_position AND NOT is_stated;
    END IF;
    SELECT * INTO c FROM acemq.consumer WHERE name = heir;

    IF is_successor AND old.name <> c.name THEN
        RETURN NEXT format('it replaces consumer "%s"', old.name);
    END IF;
    IF has_position AND p.handled IS NOT NULL THEN
        RETURN NEXT format('it continues after offset %s', p.handled);
    ELSIF NOT has_position AND p.consumer IS NOT NULL AND old.queue = c.queue
          -- A position that this transaction has set with consumer_seek() is meant.
          AND NOT EXISTS (SELECT FROM acemq.consumer_position WHERE consumer = c.id AND handled IS NULL AND epoch >= txid_current()) THEN
        RETURN NEXT acemq._warn(
            format('consumer "%s" keeps its own position in stream "%s", not that of "%s"', c.name, c.queue, old.name),
            'It may repeat or skip messages.  To move it, see acemq.former_consumers and call acemq.consumer_seek().');
    END IF;
    RETURN QUERY SELECT acemq._inherit_pause(heir, old.name, is_stated) WHERE old.paused;
    RETURN QUERY SELECT acemq._inherit_stop(heir, old);
    IF NOT is_successor THEN
        RETURN;
    END IF;

    UPDATE acemq.dead_letter SET consumer = c.name, consumer_id = c.id
    WHERE NOT f.has_successor AND consumer = old.name AND (consumer_id = old.id OR run_as = old.run_as)
      AND consumer_id NOT IN (SELECT id FROM acemq.consumer WHERE name <> heir
                              UNION ALL
                              SELECT (k.consumer ->> 'id')::uuid FROM acemq.former_consumer k WHERE k.id <> f.id AND NOT k.has_successor);
    -- Held messages are among those rows.  The deploy has locked the removed consumer, so none is being added.
    PERFORM acemq._announce_held_change(c.id) WHERE FOUND;
    -- A position is valid only in its own stream, and stays for a rollback.
    IF has_position OR f.stream_state IS NULL THEN
        DELETE FROM acemq.former_consumer WHERE id = f.id;
    ELSE
        UPDATE acemq.former_consumer SET has_successor = true, consumer = consumer || '{"paused": false}' WHERE id = f.id;
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._inherit(text, acemq.former_consumer, boolean, boolean) IS
    'internal: gives a consumer the state of a removed one, and returns notes on that';

-- `old` is a consumer's own earlier definition, or a predecessor.  `since` and `rank` say how recent and how close it is.
CREATE OR REPLACE FUNCTION acemq._choose_successors(items acemq.deploy_item[])
RETURNS TABLE (heir text, old jsonb, since timestamptz, rank integer, note text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    pair record;
    f acemq.former_consumer;
    inherited uuid[] := '{}';
    heirs text[] := '{}';
    is_first boolean;
    is_successor boolean;
BEGIN
    RETURN QUERY SELECT name::text, before, timestamptz 'infinity', 0, NULL FROM unnest(items) WHERE is_named AND before IS NOT NULL;
    IF NOT EXISTS (TABLE acemq.former_consumer) AND NOT EXISTS (SELECT FROM unnest(items) WHERE NOT is_named) THEN
        RETURN;
    END IF;
    PERFORM FROM acemq.former_consumer WHERE id IN (SELECT (former).id FROM acemq._succession_pairs(items)) ORDER BY id FOR UPDATE;

    FOR pair IN SELECT * FROM acemq._succession_pairs(items) LOOP
        f := pair.former;
        is_first := pair.is_new AND pair.heir <> ALL (heirs);
        is_successor := f.id <> ALL (inherited);
        CONTINUE WHEN NOT CASE WHEN is_successor THEN is_first OR pair.is_merge ELSE is_first AND pair.is_split END;
        IF pair.was_beside THEN
            f.consumer := f.consumer || '{"paused": false, "stopped": null}';
        END IF;
        heir := pair.heir;
        heirs := heirs || heir;
        inherited := inherited || f.id;
        old := CASE WHEN is_successor THEN f.consumer END;
        since := f.removed_at;
        rank := cardinality(heirs);
        note := (SELECT string_agg(n, '; ') FROM acemq._inherit(heir, f, is_successor, pair.is_stated) n);
        RETURN NEXT;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._choose_successors IS 'internal: hands kept state to its heirs, and returns what each consumer was before';

-- For each consumer, the result has `was`, its predecessors and earlier definition, and `note` for deploy_end().
--
-- `was` is in the order of the age of their messages.  An ordered consumer that is split off waits, paused, for the
-- backlog of the other one.  So when that deploy is rolled back, the paused one has the newest messages.
CREATE OR REPLACE FUNCTION acemq._succeed(items acemq.deploy_item[]) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    h record;
    result jsonb := '{}';
BEGIN
    FOR h IN SELECT heir, string_agg(note, '; ' ORDER BY rank) AS note,
                    jsonb_agg(old ORDER BY since = now() AND old @> '{"paused": true}' AND old ->> 'ordered_by' IS NOT NULL, since, rank DESC)
                        FILTER (WHERE old IS NOT NULL) AS was
             FROM acemq._choose_successors(items) GROUP BY heir ORDER BY heir LOOP
        result := result || jsonb_build_object(h.heir, jsonb_build_object('was', coalesce(h.was, '[]'), 'note', concat_ws('; ', h.note, (
            SELECT string_agg(note, '; ') FROM acemq.consumer c, acemq._begin_move(c, h.was) note
            WHERE c.name = h.heir AND h.was IS NOT NULL))));
    END LOOP;
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._succeed IS 'internal: lets consumers inherit from removed ones, and begins their moves';

-- A deploy waits until its end, when it knows what it has removed.
CREATE OR REPLACE FUNCTION acemq._inherit_by_hand(name text, before jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    items constant acemq.deploy_item[] := ARRAY[(NULL, 'consumer', name, true, before, false)::acemq.deploy_item];
BEGIN
    IF (acemq._open_deploy()).name IS NULL AND EXISTS (SELECT FROM acemq._succession_pairs(items) WHERE is_new) THEN
        PERFORM acemq._undo_stand_ins();
        PERFORM acemq._succeed(items);
        PERFORM acemq._make_stand_ins();
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._inherit_by_hand IS 'internal: gives kept state to a consumer that is defined outside a deploy';
