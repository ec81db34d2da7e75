-- Which consumer inherits the state of a removed one (former_consumer.sql), and what it gets.
--
-- A removed consumer has one successor, which finishes its queues and gets its dead letters, pause and stream position.
-- A consumer can succeed several, which is a merge.  In a split, the other new consumers get the pause and the position.
--
-- The name or the idempotency_scope of a new consumer claims the kept state of its own role at any time.  The queue or
-- the handler does so only in the deploy that removes the predecessor.  Only there can state change its role, because
-- the caller has then acted for both roles.

-- A deploy can compare thousands of bindings, so most pairs are settled by their keys, or by the words before a wildcard.
CREATE OR REPLACE FUNCTION acemq._overlapping(some_bindings jsonb[], others jsonb[]) RETURNS TABLE (one jsonb, other jsonb)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH binding AS MATERIALIZED (
        SELECT is_other, b, exchange, routing_key AS key, substring(routing_key FROM '^[^*#]*[.]') AS prefix,
               routing_key ~ '[*#]' AS has_wildcard,
               coalesce(acemq._exchange_type(exchange) IN ('direct', 'topic'), routing_key <> '') AS uses_key
        FROM (SELECT false, unnest(some_bindings) UNION ALL SELECT true, unnest(others)) AS given (is_other, b),
             jsonb_to_record(b) AS (exchange text, routing_key text))
    SELECT x.b, y.b FROM binding x JOIN binding y USING (exchange)
    WHERE NOT x.is_other AND y.is_other
      AND CASE WHEN NOT (x.uses_key AND y.uses_key) THEN acemq._bindings_overlap(x.b, y.b)
               WHEN x.key = y.key THEN true
               WHEN NOT (x.has_wildcard OR y.has_wildcard) THEN false
               WHEN NOT (starts_with(x.prefix, y.prefix) OR starts_with(y.prefix, x.prefix)) THEN false
               ELSE acemq._bindings_overlap(x.b, y.b) END
$$;
COMMENT ON FUNCTION acemq._overlapping IS 'internal: the pairs of bindings from two lists that one message could both take';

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

-- `items` are the consumers that have been named, and those that the same deploy has removed.  The best pairs come first.
-- `is_merge` says that the pair counts even if the consumer is not new, or has a better predecessor.
CREATE OR REPLACE FUNCTION acemq._succession_pairs(items acemq.deploy_item[])
RETURNS TABLE (heir text, former acemq.former_consumer, is_new boolean, is_merge boolean, is_split boolean)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH removed AS MATERIALIZED (
        SELECT name, before FROM unnest(items) i
        WHERE NOT is_named AND NOT EXISTS (SELECT FROM acemq.consumer c WHERE c.name = i.name)),
    kept AS MATERIALIZED (
        SELECT f, removed_at = now() AND NOT has_successor AND name IN (SELECT name FROM removed) AS in_deploy
        FROM acemq.former_consumer f WHERE saga_name IS NULL
        UNION ALL
        -- The file itself has dropped it, so only its queues and dead letters are left.
        SELECT (md5(name)::uuid, now(), false, name, before ->> 'run_as', before, NULL, NULL, NULL)::acemq.former_consumer, true
        FROM removed WHERE name NOT IN (SELECT name FROM acemq.former_consumer WHERE removed_at = now() AND NOT has_successor)),
    pair AS MATERIALIZED (
        SELECT c.name, f, in_deploy, c.queue, old.queue AS old_queue, same.*,
               i.before IS NULL OR c.stream_offset IS NOT NULL AND same.stream AND i.before ->> 'queue' <> c.queue AS is_new
        FROM unnest(items) i JOIN acemq.consumer c USING (name), kept,
             jsonb_to_record((f).consumer) AS old (queue text, handler text, idempotency_scope text, stream_offset text),
             LATERAL (VALUES ((f).run_as = c.run_as, (f).name = c.name, old.idempotency_scope = nullif(c.idempotency_scope, '') IS TRUE,
                              old.handler = c.handler, old.queue = c.queue AND old.stream_offset IS NULL,
                              old.queue = c.queue AND old.stream_offset IS NOT NULL))
                 AS same (role, own_name, scope, handler, own_queue, stream)
        -- A stream has any number of readers, so it does not identify one.
        WHERE i.is_named AND c.mode <> 'saga' AND (NOT (f).has_successor OR same.stream)
          AND (same.role AND (same.own_name OR same.scope)
               OR in_deploy AND (same.scope OR same.own_queue OR same.role AND same.handler))),
    ranked AS MATERIALIZED (
        SELECT pair.*, (in_deploy AND (newly OR scope AND newly IS NOT NULL)) IS TRUE AS bindings
        FROM pair LEFT JOIN acemq._binding_heirs((items[1]).deploy, ARRAY(SELECT before ->> 'queue' FROM removed)) USING (old_queue, queue))
    SELECT name, f, is_new,
           in_deploy AND (bindings AND (scope OR handler) OR scope AND (handler OR is_new) OR own_queue),
           scope AND in_deploy OR handler AND bindings
    FROM ranked
    ORDER BY own_name OR scope DESC, own_queue OR stream DESC, handler DESC, bindings DESC, (f).removed_at DESC,
             own_name DESC, is_new DESC, name, (f).name
$$;
COMMENT ON FUNCTION acemq._succession_pairs IS 'internal: the consumers that could inherit from removed ones';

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
    INSERT INTO acemq.consumer_position (consumer, handled, fingerprint, start, error)
    VALUES (p.consumer, p.handled, p.fingerprint, p.start, p.error);
    RETURN true;
END
$$;
COMMENT ON FUNCTION acemq._inherit_position IS 'internal: lets a reader continue where a removed one stopped; false if it does not';

CREATE OR REPLACE FUNCTION acemq._inherit(heir text, f acemq.former_consumer, is_successor boolean) RETURNS SETOF text
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
DECLARE
    old constant acemq.consumer := jsonb_populate_record(NULL::acemq.consumer, f.consumer);
    has_position boolean := false;
    c acemq.consumer;
BEGIN
    IF EXISTS (SELECT FROM acemq.consumer WHERE name = heir AND queue = old.queue AND stream_offset IS NOT NULL) THEN
        has_position := acemq._inherit_position(heir, jsonb_populate_record(NULL::acemq.consumer_position, f.stream_state));
    END IF;
    SELECT * INTO c FROM acemq.consumer WHERE name = heir;

    IF is_successor AND old.name <> c.name THEN
        RETURN NEXT format('it replaces consumer "%s"', old.name);
    END IF;
    IF has_position AND f.stream_state ->> 'handled' IS NOT NULL THEN
        RETURN NEXT format('it continues after offset %s', f.stream_state ->> 'handled');
    ELSIF NOT has_position AND f.stream_state IS NOT NULL AND old.queue = c.queue THEN
        RETURN NEXT acemq._warn(
            format('consumer "%s" keeps its own position in stream "%s", not that of "%s"', c.name, c.queue, old.name),
            'It may repeat or skip messages.  To move it, see acemq.former_consumers and call acemq.consumer_seek().');
    END IF;
    IF old.paused AND NOT c.paused THEN
        UPDATE acemq.consumer SET paused = true WHERE name = c.name;
        RETURN NEXT format('it is paused, as "%s" was', old.name);
    END IF;
    IF NOT is_successor THEN
        RETURN;
    END IF;

    UPDATE acemq.dead_letter SET consumer = c.name, consumer_id = c.id
    WHERE NOT f.has_successor AND consumer = old.name AND (consumer_id = old.id OR run_as = old.run_as)
      AND consumer_id NOT IN (SELECT id FROM acemq.consumer WHERE name <> heir);
    -- A position is valid only in its own stream, and stays for a rollback.
    IF has_position OR f.stream_state IS NULL THEN
        DELETE FROM acemq.former_consumer WHERE id = f.id;
    ELSE
        UPDATE acemq.former_consumer SET has_successor = true, consumer = consumer || '{"paused": false}' WHERE id = f.id;
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._inherit IS 'internal: gives a consumer the state of a removed one, and returns notes on that';

-- `old` is a consumer's own earlier definition, or a predecessor.  `since` and `rank` say how recent and how close it is.
CREATE OR REPLACE FUNCTION acemq._choose_successors(items acemq.deploy_item[])
RETURNS TABLE (heir text, old jsonb, since timestamptz, rank integer, note text)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    pair record;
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
        is_first := pair.is_new AND pair.heir <> ALL (heirs);
        is_successor := (pair.former).id <> ALL (inherited);
        CONTINUE WHEN NOT CASE WHEN is_successor THEN is_first OR pair.is_merge ELSE is_first AND pair.is_split END;
        heir := pair.heir;
        heirs := heirs || heir;
        inherited := inherited || (pair.former).id;
        old := CASE WHEN is_successor THEN (pair.former).consumer END;
        since := (pair.former).removed_at;
        rank := cardinality(heirs);
        note := (SELECT string_agg(n, '; ') FROM acemq._inherit(heir, pair.former, is_successor) n);
        RETURN NEXT;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._choose_successors IS 'internal: hands kept state to its heirs, and returns what each consumer was before';

-- For each consumer, the result has `was`, its predecessors and earlier definition, and `note` for deploy_end().
CREATE OR REPLACE FUNCTION acemq._succeed(items acemq.deploy_item[]) RETURNS jsonb
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    h record;
    result jsonb := '{}';
BEGIN
    FOR h IN SELECT heir, string_agg(note, '; ' ORDER BY rank) AS note,
                    jsonb_agg(old ORDER BY since, rank DESC) FILTER (WHERE old IS NOT NULL) AS was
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
