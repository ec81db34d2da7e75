-- What a deploy cannot make safe.  It warns, names the objects and gives the cure, and the doctor
-- reports what goes on.
--
-- `successions` is the result of _succeed().

CREATE OR REPLACE FUNCTION acemq._share_keys(a acemq.consumer, b acemq.consumer) RETURNS boolean
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT a.idempotency_scope = b.idempotency_scope AND a.idempotency_key = b.idempotency_key
           AND a.idempotency_key <> 'none'
$$;
COMMENT ON FUNCTION acemq._share_keys IS
    'internal: whether a message that reaches two consumers takes effect only once';

-- ---- two consumers that get the same message ----

-- `groups` maps the names of consumers to any text, and only those with the same text are compared.
--
-- A plugin's exchange, such as a consistent-hash one, may give a message to only one of two equal
-- bindings.  One that is declared elsewhere is recognised by its keys, which are weights.  Two
-- consumers of one queue share its messages.
CREATE OR REPLACE FUNCTION acemq._overlapping_consumers(groups jsonb)
    RETURNS TABLE (a acemq.consumer, b acemq.consumer)
    LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp SET jit = off
    SET enable_nestloop = off
AS $$
    WITH RECURSIVE member AS MATERIALIZED (
        SELECT name, queue, stream_offset, events, value AS among
        FROM jsonb_each_text(groups) JOIN acemq.consumer ON name = key),
    bound AS MATERIALIZED (
        SELECT meant FROM acemq.declaration, acemq._without_stand_ins(definition) meant
        WHERE kind = 'binding' AND meant @> '{"bound": true}'
          AND coalesce(acemq._exchange_type(meant ->> 'exchange') NOT LIKE 'x-%',
                       meant ->> 'routing_key' !~ '^[0-9]+$')),
    -- Upstream through the bindings between exchanges.  Two sets of demands agree if their order
    -- does not matter.
    route (binding) AS (
        SELECT meant || jsonb_build_object('among', among, 'consumer', name)
        FROM bound JOIN member ON queue = meant ->> 'queue'
        UNION
        SELECT binding
               || jsonb_build_object('exchange', meant -> 'exchange', 'demands', own || upstream)
        FROM route JOIN bound ON meant ->> 'destination' = binding ->> 'exchange',
             LATERAL (SELECT coalesce(binding -> 'demands', acemq._binding_demands(binding)),
                             acemq._binding_demands(meant)) d (own, upstream)
        WHERE own || upstream = upstream || own),
    pair (one, other) AS (
        SELECT one ->> 'consumer' COLLATE "C", other ->> 'consumer' COLLATE "C"
        FROM acemq._overlapping(ARRAY(TABLE route), ARRAY(TABLE route))
        WHERE one ->> 'queue' <> other ->> 'queue'
        UNION
        SELECT x.name, y.name FROM member x JOIN member y USING (among, queue)
        WHERE x.stream_offset IS NOT NULL AND (x.events && y.events) IS NOT FALSE)
    SELECT a, b
    FROM pair JOIN acemq.consumer a ON a.name = one JOIN acemq.consumer b ON b.name = other
    WHERE one < other
$$;
COMMENT ON FUNCTION acemq._overlapping_consumers IS
    'internal: the pairs of consumers that one message could both reach';

CREATE OR REPLACE FUNCTION acemq._duplicate_consumers() RETURNS TABLE (deploys text[], finding text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    SELECT ARRAY[(a).deploy, (b).deploy],
           format('consumers "%s" and "%s" both call %s for the same messages',
                  (a).name, (b).name, (a).handler)
    FROM acemq._overlapping_consumers((
        SELECT jsonb_object_agg(name, handler) FROM acemq.consumer
        WHERE handler IN (SELECT handler FROM acemq.consumer WHERE mode <> 'saga' GROUP BY handler
                          HAVING count(DISTINCT (idempotency_scope, idempotency_key)) > 1
                              OR count(*) FILTER (WHERE idempotency_key = 'none') > 1)))
    WHERE NOT acemq._share_keys(a, b)
$$;
COMMENT ON FUNCTION acemq._duplicate_consumers IS
    'internal: pairs of consumers through which one message takes effect twice';

CREATE OR REPLACE FUNCTION acemq._duplicate_consumers_hint() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT 'Each message takes effect twice.  If one is left over, run your correct file, and then '
           'remove that consumer and its bindings: an empty deploy under a misspelt name '
           'does that.  If both calls are wanted, give each consumer a function of its own.  '
           'Otherwise change the bindings so that each message reaches only one.'
$$;
COMMENT ON FUNCTION acemq._duplicate_consumers_hint IS
    'internal: the cure for _duplicate_consumers()';

-- Different selectors count too, because they can give the same key, as id and correlation_id often
-- do.
CREATE OR REPLACE FUNCTION acemq._shared_scopes() RETURNS TABLE (deploys text[], finding text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH keyed AS (SELECT name, handler, idempotency_scope FROM acemq.consumer
                   WHERE idempotency_key <> 'none')
    SELECT ARRAY[(a).deploy, (b).deploy],
           format('consumers "%s" and "%s" share the idempotency_scope "%s", so only one of them '
                  'handles a message that reaches both',
                  (a).name, (b).name, (a).idempotency_scope)
    FROM acemq._overlapping_consumers((
        SELECT jsonb_object_agg(name, idempotency_scope) FROM keyed
        WHERE idempotency_scope IN (SELECT idempotency_scope FROM keyed GROUP BY 1
                                    HAVING count(DISTINCT handler) > 1)))
    WHERE (a).handler <> (b).handler
$$;
COMMENT ON FUNCTION acemq._shared_scopes IS
    'internal: pairs of consumers with different handlers that skip each other''s messages';

CREATE OR REPLACE FUNCTION acemq._shared_scopes_hint() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT 'Give each consumer an idempotency_scope of its own.  First pause the one that changes '
           'and copy the keys, as docs/deploys/deploys.md#split-merge-or-move-a-consumer shows for a split.'
$$;
COMMENT ON FUNCTION acemq._shared_scopes_hint IS 'internal: the cure for _shared_scopes()';

-- ---- bindings that a consumer has lost ----

-- `reader` is the consumer that finishes or still reads the binding's queue; null if there is none.
CREATE OR REPLACE FUNCTION acemq._lost_bindings(deploy text, successions jsonb)
RETURNS TABLE (binding jsonb, reader text, old_handler text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH lost AS MATERIALIZED (
        SELECT before FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = $1 AND kind = 'binding' AND before IS NOT NULL
          AND definition @> '{"bound": false}'),
    reads AS MATERIALIZED (
        SELECT DISTINCT ON (old_queue) old_queue, c.name, c.queue, old ->> 'handler' AS old_handler
        FROM acemq.consumer c,
             jsonb_array_elements(coalesce(successions -> c.name -> 'was', '[]') || to_jsonb(c))
                 WITH ORDINALITY AS was (old, n),
             LATERAL (SELECT old ->> 'queue') AS q (old_queue)
        WHERE EXISTS (TABLE lost) ORDER BY old_queue, c.queue = old_queue DESC, c.name, n)
    SELECT before, r.name, r.old_handler
    FROM lost LEFT JOIN reads r ON r.old_queue = before ->> 'queue'
    WHERE NOT EXISTS (
        SELECT FROM acemq.declaration d
        WHERE d.kind = 'binding'
          AND d.name = acemq._binding_name(before || jsonb_build_object('queue', r.queue))
          AND d.definition @> '{"bound": true}' AND r.queue IS NOT NULL)
$$;
COMMENT ON FUNCTION acemq._lost_bindings IS
    'internal: the bindings that the open deploy has removed, and not moved with their consumer';

CREATE OR REPLACE FUNCTION acemq._added_bindings(deploy text, successions jsonb) RETURNS SETOF jsonb
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    SELECT DISTINCT definition FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
    LEFT JOIN acemq.consumer c ON c.queue = definition ->> 'queue'
    WHERE i.deploy = $1 AND kind = 'binding' AND before IS NULL AND definition @> '{"bound": true}'
      AND NOT EXISTS (
          SELECT FROM acemq.deploy_item o, jsonb_array_elements(successions -> c.name -> 'was') old
          WHERE o.deploy = $1 AND o.kind = 'binding' AND o.before IS NOT NULL
            AND o.name = acemq._binding_name(definition || jsonb_build_object('queue', old -> 'queue')))
$$;
COMMENT ON FUNCTION acemq._added_bindings IS
    'internal: the bindings that the open deploy has added, and not only moved with their consumer';

-- The new binding is made before the old one is removed, so a few messages reach both queues.  And
-- the first consumer may still have older messages of the kind that the second one gets now.
CREATE OR REPLACE FUNCTION acemq._warn_of_splits(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    s record;
    steps constant text := 'docs/deploys/deploys.md#split-merge-or-move-a-consumer has the steps.';
BEGIN
    FOR s IN
        WITH lost AS MATERIALIZED (SELECT * FROM acemq._lost_bindings(deploy, successions)
                                   WHERE reader IS NOT NULL),
        added AS MATERIALIZED (
            SELECT acemq._added_bindings(deploy, successions) WHERE EXISTS (TABLE lost))
        SELECT DISTINCT giver, taker, old_handler, one ->> 'queue' AS queue
        FROM acemq._overlapping(ARRAY(SELECT binding FROM lost), ARRAY(TABLE added))
        JOIN lost ON binding = one
        JOIN acemq.consumer giver ON giver.name = reader
        JOIN acemq.consumer taker ON taker.queue = other ->> 'queue'
        WHERE giver.queue <> taker.queue
    LOOP
        PERFORM acemq._warn(
            format('consumer "%s" takes messages over from "%s", and a few may take effect twice',
                   (s.taker).name, (s.giver).name),
            format('If this is a split, give both the same idempotency_key and, for a while, the '
                   'option "idempotency_scope": %s.  %s',
                   to_json((s.giver).idempotency_scope), steps))
        WHERE NOT acemq._share_keys(s.giver, s.taker);
        -- A pause helps only if each ordering key moves as a whole, and the taker has no older
        -- messages itself.
        PERFORM acemq._warn_of_order(
            format('consumer "%s" takes messages over from "%s", and may handle them out of order',
                   (s.taker).name, (s.giver).name),
            acemq._has_default_order(s.taker))
        WHERE (s.taker).ordered_by IS NOT NULL
          AND NOT ((s.taker).paused AND (s.taker).ordered_by = 'routing_key'
                   AND successions #> ARRAY[(s.taker).name, 'was', '0'] IS NULL);
        PERFORM acemq._warn(
            format('consumer "%s" has a new handler, but queue "%s" may still have messages for "%s"',
                   (s.giver).name, s.queue, (s.taker).name),
            format('Change the handler in a later deploy: %s', steps))
        WHERE s.old_handler <> (s.giver).handler;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_splits IS
    'internal: warns of bindings that pass from one consumer to another';

-- A message is routed when it is sent.  One that is due already is on its way, and counts only if
-- its consumer stays.
CREATE OR REPLACE FUNCTION acemq._warn_of_waiting_messages(deploy text, successions jsonb)
    RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    lost constant jsonb[] := ARRAY(
        SELECT binding || jsonb_build_object('reader', reader, 'reads', c.queue)
        FROM acemq._lost_bindings(deploy, successions) LEFT JOIN acemq.consumer c ON c.name = reader);
    exchanges constant jsonb := (
        SELECT jsonb_object_agg(exchange, acemq._exchange_type(exchange))
        FROM (SELECT DISTINCT b ->> 'exchange' FROM unnest(lost) b) e (exchange));
    waiting jsonb[];
    takers text[];
BEGIN
    waiting := ARRAY(SELECT w.* FROM acemq._on_outbox($q$
        SELECT to_jsonb(w) FROM (
            SELECT exchange, routing_key,
                   CASE $1 ->> exchange WHEN 'headers' THEN headers END AS headers, count(*),
                   bool_or(coalesce(not_before, ladder_due_at) IS NOT NULL) AS is_scheduled
            FROM acemq.outbox
            WHERE jsonb_exists($1, exchange) AND (published_at IS NULL AND retired_at IS NULL) IS TRUE
            GROUP BY 1, 2, 3) w
        $q$, exchanges) AS w (messages jsonb));
    IF waiting = '{}' THEN
        RETURN;
    END IF;
    takers := ARRAY(SELECT definition ->> 'queue'
                    FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
                    WHERE i.deploy = $1 AND kind = 'binding' AND before IS NULL
                      AND definition @> '{"bound": true}');

    PERFORM acemq._warn(
        format('scheduled or waiting messages for exchange "%s" will miss %s: %s with '
               'routing key "%s"',
               binding ->> 'exchange',
               coalesce('consumer "' || (binding ->> 'reader') || '"',
                        'queue "' || (binding ->> 'queue') || '"',
                        'exchange "' || (binding ->> 'destination') || '"'),
               missed ->> 'count', missed ->> 'routing_key'),
        format('Keep a binding like "%s" until acemq.outbox_pending no longer has them, or remove '
               'them with acemq.outbox_cancel().',
               acemq._binding_name(binding)))
    FROM (SELECT one, array_agg(other) FROM acemq._overlapping(lost, waiting)
          GROUP BY one) AS hit (binding, messages),
    LATERAL (
        SELECT other FROM unnest(messages) other
        WHERE CASE WHEN NOT (other @> '{"is_scheduled": true}' OR binding ->> 'reader' IS NOT NULL)
                   THEN false
                   WHEN exchanges ->> (binding ->> 'exchange') = 'headers'
                        AND NOT acemq._headers_match(binding -> 'arguments', other -> 'headers')
                   THEN false
                   ELSE NOT acemq._routed_queues(binding ->> 'exchange', other ->> 'routing_key',
                                                 other -> 'headers')
                            && (takers || ARRAY[binding ->> 'reads', binding ->> 'queue']) END
        LIMIT 1) AS first (missed);
END
$$;
COMMENT ON FUNCTION acemq._warn_of_waiting_messages IS
    'internal: warns of messages in the outbox whose binding the open deploy has removed';

-- If another queue takes the messages too, nothing else shows that this one has stopped getting
-- them.  Two keys are one slip apart if leaving out at most one letter of each makes them equal.
-- Digits do not count, as in v1 and v2.
CREATE OR REPLACE FUNCTION acemq._warn_of_misspelt_keys(deploy text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH changed AS (
        SELECT coalesce(before, definition) AS binding, before IS NULL AS is_new
        FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = $1 AND kind = 'binding'
          AND (before IS NULL) = (definition @> '{"bound": true}')),
    alike AS (
        SELECT binding ->> 'queue' AS queue, binding ->> 'exchange' AS exchange,
               min(key) FILTER (WHERE is_new) AS new_key,
               min(key) FILTER (WHERE NOT is_new) AS old_key
        FROM changed, LATERAL (SELECT binding ->> 'routing_key') AS k (key),
             generate_series(1, length(key) + 1) place
        WHERE length(key) > 3 AND substr(key, place, 1) !~ '[0-9*#]'
        GROUP BY 1, 2, overlay(key PLACING '' FROM place FOR 1))
    SELECT acemq._warn(
        format('queue "%s" is now bound to exchange "%s" with key "%s", and no longer with "%s"',
               queue, exchange, new_key, old_key),
        'If the new key is misspelt, correct it and run the file again.  Until then the queue '
        'misses those messages.')
    FROM (SELECT DISTINCT * FROM alike WHERE new_key <> old_key AND queue IS NOT NULL
          ORDER BY 1, 2, 3, 4 LIMIT 10) pairs
$$;
COMMENT ON FUNCTION acemq._warn_of_misspelt_keys IS
    'internal: warns of a binding that the open deploy has replaced by one with nearly the same key';

-- ---- a queue that passes to another consumer ----

-- A consumer with another handler is prepared for a queue's messages if it takes over its bindings.
-- A queue that was only being finished has none, so there the consumer must be the successor, or
-- have the handler that the queue had last.
CREATE OR REPLACE FUNCTION acemq._warn_of_taken_queues(deploy text, successions jsonb) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH had AS MATERIALIZED (
        SELECT old.name, old.handler, q AS queue, q = old.queue AS was_own
        FROM acemq.deploy_item i, jsonb_populate_record(NULL::acemq.consumer, i.before) old,
             unnest(old.moving_from || old.queue) q
        WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NOT NULL
          AND old.stream_offset IS NULL),
    taken AS MATERIALIZED (
        SELECT c.name, c.queue AS own_queue, c.handler, had.name AS old_name, had.queue, was_own
        FROM acemq.consumer c, unnest(c.moving_from || c.queue) q JOIN had ON had.queue = q
        WHERE c.deploy = $1 AND c.handler <> had.handler
          AND (c.name, q) NOT IN (SELECT name, queue FROM had)),
    lost AS MATERIALIZED (SELECT binding FROM acemq._lost_bindings($1, successions))
    SELECT acemq._warn_of_foreign_messages(name, old_name, queue) FROM taken t
    WHERE CASE WHEN was_own THEN EXISTS (
                   SELECT FROM lost WHERE binding ->> 'queue' = t.queue AND NOT EXISTS (
                       SELECT FROM acemq.declaration d
                       WHERE CASE WHEN d.definition @> jsonb_build_object(
                                           'queue', own_queue, 'exchange', binding -> 'exchange',
                                           'bound', true)
                                  THEN acemq._binding_demands(d.definition)
                                       <@ acemq._binding_demands(binding) END))
               ELSE NOT coalesce(successions -> t.name -> 'was', '[]')
                        @> jsonb_build_array(jsonb_build_object('name', old_name))
                    AND NOT EXISTS (
                        SELECT FROM acemq.former_queue f
                        WHERE f.name = t.queue AND f.last_consumer ->> 'handler' = t.handler) END
$$;
COMMENT ON FUNCTION acemq._warn_of_taken_queues IS
    'internal: warns of a consumer to which the open deploy gives the backlog of another';

-- ---- removed consumers that a new one may be meant to replace ----

CREATE OR REPLACE FUNCTION acemq._warn_of_new_readers(deploy text, successions jsonb) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('consumer "%s" begins at "%s", and not where "%s" has stopped in stream "%s"',
               c.name, c.stream_offset, f.name, c.queue),
        format('If it is to replace that reader, give it the option "idempotency_scope": %s '
               'before it starts.', to_json(f.idempotency_scope)))
    FROM acemq.deploy_item i JOIN acemq.consumer c USING (name)
    JOIN acemq.former_consumers f USING (queue)
    WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NULL AND f.deploy = $1
      AND f.removed_at = now() AND c.stream_offset IS NOT NULL
      AND NOT EXISTS (SELECT FROM acemq.consumer_position p WHERE p.consumer = c.id);

    SELECT acemq._warn(
        format('consumer "%s" does not finish queue "%s" of the removed consumer "%s"',
               c.name, f.queue, f.name),
        format('If it is to take over the work of "%s", first give both one idempotency_scope, as '
               'docs/deploys/deploys.md#split-merge-or-move-a-consumer shows for a merge.  The doctor reports messages '
               'that stay in the queue.', f.name))
    FROM acemq._binding_heirs($1, ARRAY(SELECT consumer ->> 'queue' FROM acemq.former_consumer
                                        WHERE removed_at = now()
                                          AND consumer ->> 'stream_offset' IS NULL)) h
    JOIN acemq.former_consumers f ON f.queue = h.old_queue JOIN acemq.consumer c ON c.queue = h.queue
    WHERE newly AND f.deploy = $1 AND f.removed_at = now()
      -- The bindings of a consumer that has moved look new too.
      AND (successions #> ARRAY[c.name, 'was', '0'] IS NULL
           OR successions #> ARRAY[c.name, 'was']
               @> jsonb_build_array(jsonb_build_object('queue', c.queue)));
$$;
COMMENT ON FUNCTION acemq._warn_of_new_readers IS
    'internal: warns of a consumer that gets the messages of a removed one, but not its state';

-- A predecessor that an earlier deploy has removed does not count.
CREATE OR REPLACE FUNCTION acemq._replaced_definitions(deploy text, successions jsonb) RETURNS jsonb
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH item AS MATERIALIZED (
        SELECT name, before FROM acemq.deploy_item i WHERE i.deploy = $1 AND kind = 'consumer')
    SELECT jsonb_object_agg(name, ARRAY(
        SELECT old FROM jsonb_array_elements(successions -> name -> 'was') old
        WHERE old ->> 'name' IN (SELECT name FROM item WHERE before IS NOT NULL)))
    FROM item
$$;
COMMENT ON FUNCTION acemq._replaced_definitions IS
    'internal: for each consumer of the open deploy, the definitions whose place it takes';

CREATE OR REPLACE FUNCTION acemq._warn_of_changes(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = on
AS $$
BEGIN
    PERFORM acemq._consumer_check_rivals(c, jsonb_populate_record(NULL::acemq.consumer, i.before))
    FROM acemq.deploy_item i JOIN acemq.consumer c USING (name)
    WHERE i.deploy = $1 AND i.kind = 'consumer' ORDER BY i.before IS NOT NULL, name;
    PERFORM acemq._consumer_check_order(acemq._replaced_definitions(deploy, successions));
    PERFORM acemq._warn_of_splits(deploy, successions),
            acemq._warn_of_waiting_messages(deploy, successions),
            acemq._warn_of_new_readers(deploy, successions),
            acemq._report_changed_events(successions),
            acemq._warn_of_taken_queues(deploy, successions),
            acemq._warn_of_misspelt_keys(deploy),
            acemq._warn_of_abandoned_messages(deploy);
    PERFORM acemq._warn(finding, acemq._duplicate_consumers_hint())
    FROM (SELECT finding FROM acemq._duplicate_consumers() WHERE deploy = ANY (deploys)
          ORDER BY 1 LIMIT 10) d;
    PERFORM acemq._warn(finding, acemq._shared_scopes_hint())
    FROM (SELECT finding FROM acemq._shared_scopes() WHERE deploy = ANY (deploys)
          ORDER BY 1 LIMIT 10) d;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_changes IS
    'internal: warns of the dangers in what the open deploy has done';
