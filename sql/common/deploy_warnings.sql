-- What a deploy cannot make safe.  It warns, names the objects and gives the cure, and the doctor reports what goes on.
--
-- `successions` is the result of _succeed().

CREATE OR REPLACE FUNCTION acemq._share_keys(a acemq.consumer, b acemq.consumer) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT a.idempotency_scope = b.idempotency_scope AND a.idempotency_key = b.idempotency_key AND a.idempotency_key <> 'none'
$$;
COMMENT ON FUNCTION acemq._share_keys IS 'internal: whether a message that reaches two consumers takes effect only once';

-- ---- two consumers that do the same ----

-- A plugin's exchange, such as a consistent-hash one, may give a message to only one of two equal bindings.  One that is
-- declared elsewhere is recognised by its keys, which are weights.  Two consumers of one queue share its messages.
CREATE OR REPLACE FUNCTION acemq._duplicate_consumers() RETURNS TABLE (deploys text[], finding text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH alike AS MATERIALIZED (
        SELECT a, b FROM acemq.consumer a JOIN acemq.consumer b USING (handler)
        WHERE a.name < b.name AND a.mode <> 'saga' AND NOT acemq._share_keys(a, b)),
    routed AS MATERIALIZED (
        SELECT array_agg(meant) AS bindings FROM acemq.declaration, acemq._without_stand_ins(definition) meant
        WHERE kind = 'binding' AND meant @> '{"bound": true}'
          AND meant ->> 'queue' IN (SELECT (a).queue FROM alike UNION SELECT (b).queue FROM alike)
          AND coalesce(acemq._exchange_type(meant ->> 'exchange') NOT LIKE 'x-%', meant ->> 'routing_key' !~ '^[0-9]+$')),
    overlap AS MATERIALIZED (
        SELECT DISTINCT one ->> 'queue', other ->> 'queue' FROM routed, acemq._overlapping(bindings, bindings)
        WHERE one -> 'queue' <> other -> 'queue')
    SELECT ARRAY[(a).deploy, (b).deploy], format('consumers "%s" and "%s" both call %s for the same messages', (a).name, (b).name, (a).handler)
    FROM alike
    WHERE (a).queue = (b).queue AND (a).stream_offset IS NOT NULL OR ((a).queue, (b).queue) IN (TABLE overlap)
$$;
COMMENT ON FUNCTION acemq._duplicate_consumers IS 'internal: pairs of consumers through which one message takes effect twice';

CREATE OR REPLACE FUNCTION acemq._duplicate_consumers_hint() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT 'Each message takes effect twice.  If one is left over, run your correct file, and then remove that consumer and its '
           'bindings: an empty deploy under a misspelt name does that.  If both are wanted, give them one idempotency_scope, '
           'or a function each.'
$$;
COMMENT ON FUNCTION acemq._duplicate_consumers_hint IS 'internal: the cure for _duplicate_consumers()';

-- ---- bindings that a consumer has lost ----

-- `reader` is the consumer that finishes or still reads the binding's queue; null if there is none.
CREATE OR REPLACE FUNCTION acemq._lost_bindings(deploy text, successions jsonb)
RETURNS TABLE (binding jsonb, reader text, old_handler text)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH lost AS MATERIALIZED (
        SELECT before FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = $1 AND kind = 'binding' AND before IS NOT NULL AND definition @> '{"bound": false}'),
    reads AS MATERIALIZED (
        SELECT DISTINCT ON (old_queue) old_queue, c.name, c.queue, old ->> 'handler' AS old_handler
        FROM acemq.consumer c, jsonb_array_elements(coalesce(successions -> c.name -> 'was', '[]') || to_jsonb(c))
                               WITH ORDINALITY AS was (old, n),
             LATERAL (SELECT old ->> 'queue') AS q (old_queue)
        WHERE EXISTS (TABLE lost) ORDER BY old_queue, c.queue = old_queue DESC, c.name, n)
    SELECT before, r.name, r.old_handler FROM lost LEFT JOIN reads r ON r.old_queue = before ->> 'queue'
    WHERE NOT EXISTS (SELECT FROM acemq.declaration d
                      WHERE d.kind = 'binding' AND d.name = acemq._binding_name(before || jsonb_build_object('queue', r.queue))
                        AND d.definition @> '{"bound": true}' AND r.queue IS NOT NULL)
$$;
COMMENT ON FUNCTION acemq._lost_bindings IS 'internal: the bindings that the open deploy has removed, and not moved with their consumer';

-- The new binding is made before the old one is removed, so a few messages reach both queues.  And the first consumer
-- may still have older messages of the kind that the second one gets now.
CREATE OR REPLACE FUNCTION acemq._warn_of_splits(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    s record;
    steps constant text := 'docs/how-to/reorganize.md has the steps.';
BEGIN
    FOR s IN
        WITH lost AS MATERIALIZED (SELECT * FROM acemq._lost_bindings(deploy, successions) WHERE reader IS NOT NULL),
        added AS MATERIALIZED (
            SELECT definition FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
            JOIN acemq.consumer c ON c.queue = definition ->> 'queue'
            WHERE i.deploy = $1 AND kind = 'binding' AND before IS NULL AND definition @> '{"bound": true}' AND EXISTS (TABLE lost)
              -- It has only moved with its consumer.
              AND NOT EXISTS (SELECT FROM acemq.deploy_item o, jsonb_array_elements(successions -> c.name -> 'was') old
                              WHERE o.deploy = $1 AND o.kind = 'binding' AND o.before IS NOT NULL
                                AND o.name = acemq._binding_name(definition || jsonb_build_object('queue', old -> 'queue'))))
        SELECT DISTINCT giver, taker, old_handler, one ->> 'queue' AS queue
        FROM acemq._overlapping(ARRAY(SELECT binding FROM lost), ARRAY(TABLE added)) JOIN lost ON binding = one
        JOIN acemq.consumer giver ON giver.name = reader JOIN acemq.consumer taker ON taker.queue = other ->> 'queue'
        WHERE giver.queue <> taker.queue
    LOOP
        PERFORM acemq._warn(
            format('consumer "%s" takes messages over from "%s", and a few may take effect twice', (s.taker).name, (s.giver).name),
            format('Give both the same idempotency_key, and the option "idempotency_scope": %s.', to_json((s.giver).idempotency_scope)))
        WHERE NOT acemq._share_keys(s.giver, s.taker);
        PERFORM acemq._warn(
            format('consumer "%s" takes messages over from "%s", and may handle them out of order', (s.taker).name, (s.giver).name),
            format('Keep "%s" paused until "%s" has handled the older ones: %s', (s.taker).name, (s.giver).name, steps))
        WHERE (s.taker).ordered_by IS NOT NULL AND NOT (s.taker).paused;
        PERFORM acemq._warn(
            format('consumer "%s" has a new handler, but queue "%s" may still have messages for "%s"',
                   (s.giver).name, s.queue, (s.taker).name),
            format('Change the handler in a later deploy: %s', steps))
        WHERE s.old_handler <> (s.giver).handler;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_splits IS 'internal: warns of bindings that pass from one consumer to another';

-- A message is routed when it is sent.  One that is due already is on its way, and counts only if its consumer stays.
CREATE OR REPLACE FUNCTION acemq._warn_of_waiting_messages(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    lost constant jsonb[] := ARRAY(
        SELECT binding || jsonb_build_object('reader', reader, 'reads', c.queue)
        FROM acemq._lost_bindings(deploy, successions) LEFT JOIN acemq.consumer c ON c.name = reader);
    exchanges constant jsonb := (
        SELECT jsonb_object_agg(exchange, acemq._exchange_type(exchange)) FROM (SELECT DISTINCT b ->> 'exchange' FROM unnest(lost) b) e (exchange));
    waiting jsonb[];
    takers text[];
BEGIN
    waiting := ARRAY(SELECT w.* FROM acemq._on_outbox($q$
        SELECT to_jsonb(w) FROM (
            SELECT exchange, routing_key, CASE $1 ->> exchange WHEN 'headers' THEN headers END AS headers, count(*),
                   bool_or(coalesce(not_before, ladder_due_at) IS NOT NULL) AS is_scheduled
            FROM acemq.outbox WHERE jsonb_exists($1, exchange) AND published_at IS NULL GROUP BY 1, 2, 3) w
        $q$, exchanges) AS w (messages jsonb));
    IF waiting = '{}' THEN
        RETURN;
    END IF;
    takers := ARRAY(SELECT definition ->> 'queue' FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
                    WHERE i.deploy = $1 AND kind = 'binding' AND before IS NULL AND definition @> '{"bound": true}');

    PERFORM acemq._warn(
        format('scheduled or waiting messages for exchange "%s" will miss %s: %s with routing key "%s"', binding ->> 'exchange',
               coalesce('consumer "' || (binding ->> 'reader') || '"', 'queue "' || (binding ->> 'queue') || '"',
                        'exchange "' || (binding ->> 'destination') || '"'), missed ->> 'count', missed ->> 'routing_key'),
        format('Keep a binding like "%s" until acemq.outbox_pending no longer has them, or remove them with acemq.outbox_cancel().',
               acemq._binding_name(binding)))
    FROM unnest(lost) binding, LATERAL (
        SELECT other FROM acemq._overlapping(ARRAY[binding], waiting)
        WHERE CASE WHEN NOT (other @> '{"is_scheduled": true}' OR binding ->> 'reader' IS NOT NULL) THEN false
                   WHEN exchanges ->> (binding ->> 'exchange') = 'headers'
                        AND NOT acemq._headers_match(binding -> 'arguments', other -> 'headers') THEN false
                   ELSE NOT acemq._routed_queues(binding ->> 'exchange', other ->> 'routing_key', other -> 'headers')
                            && (takers || ARRAY[binding ->> 'reads', binding ->> 'queue']) END
        LIMIT 1) AS first (missed);
END
$$;
COMMENT ON FUNCTION acemq._warn_of_waiting_messages IS 'internal: warns of messages in the outbox whose binding the open deploy has removed';

-- If another queue takes the messages too, nothing else shows that this one has stopped getting them.  Two keys are one
-- slip apart if leaving out at most one letter of each makes them equal.  Digits do not count, as in v1 and v2.
CREATE OR REPLACE FUNCTION acemq._warn_of_misspelt_keys(deploy text) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH changed AS (
        SELECT coalesce(before, definition) AS binding, before IS NULL AS is_new
        FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = $1 AND kind = 'binding' AND (before IS NULL) = (definition @> '{"bound": true}')),
    alike AS (
        SELECT binding ->> 'queue' AS queue, binding ->> 'exchange' AS exchange,
               min(key) FILTER (WHERE is_new) AS new_key, min(key) FILTER (WHERE NOT is_new) AS old_key
        FROM changed, LATERAL (SELECT binding ->> 'routing_key') AS k (key), generate_series(1, length(key) + 1) place
        WHERE length(key) > 3 AND substr(key, place, 1) !~ '[0-9*#]'
        GROUP BY 1, 2, overlay(key PLACING '' FROM place FOR 1))
    SELECT acemq._warn(
        format('queue "%s" is now bound to exchange "%s" with key "%s", and no longer with "%s"', queue, exchange, new_key, old_key),
        'If the new key is misspelt, correct it and run the file again.  Until then the queue misses those messages.')
    FROM (SELECT DISTINCT * FROM alike WHERE new_key <> old_key AND queue IS NOT NULL ORDER BY 1, 2, 3, 4 LIMIT 10) pairs
$$;
COMMENT ON FUNCTION acemq._warn_of_misspelt_keys IS 'internal: warns of a binding that the open deploy has replaced by one with nearly the same key';

-- ---- removed consumers that a new one may be meant to replace ----

CREATE OR REPLACE FUNCTION acemq._warn_of_new_readers(deploy text, successions jsonb) RETURNS void
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._warn(
        format('consumer "%s" begins at "%s", and not where "%s" has stopped in stream "%s"', c.name, c.stream_offset, f.name, c.queue),
        format('If it is to replace that reader, give it the option "idempotency_scope": %s before it starts.', to_json(f.idempotency_scope)))
    FROM acemq.deploy_item i JOIN acemq.consumer c USING (name) JOIN acemq.former_consumers f USING (queue)
    WHERE i.deploy = $1 AND i.kind = 'consumer' AND i.before IS NULL AND f.deploy = $1 AND f.removed_at = now()
      AND c.stream_offset IS NOT NULL AND NOT EXISTS (SELECT FROM acemq.consumer_position p WHERE p.consumer = c.id);

    SELECT acemq._warn(
        format('consumer "%s" does not finish queue "%s" of the removed consumer "%s"', c.name, f.queue, f.name),
        format('If it is to replace that consumer, give it the option "idempotency_scope": %s.  The doctor reports messages '
               'that stay in the queue.', to_json(f.idempotency_scope)))
    FROM acemq._binding_heirs($1, ARRAY(SELECT consumer ->> 'queue' FROM acemq.former_consumer
                                        WHERE removed_at = now() AND consumer ->> 'stream_offset' IS NULL)) h
    JOIN acemq.former_consumers f ON f.queue = h.old_queue JOIN acemq.consumer c ON c.queue = h.queue
    WHERE newly AND f.deploy = $1 AND f.removed_at = now() AND successions #> ARRAY[c.name, 'was', '0'] IS NULL;
$$;
COMMENT ON FUNCTION acemq._warn_of_new_readers IS 'internal: warns of a new consumer that gets the messages of a removed one, but not its state';

CREATE OR REPLACE FUNCTION acemq._warn_of_changes(deploy text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = on
AS $$
BEGIN
    PERFORM acemq._warn_of_splits(deploy, successions), acemq._warn_of_waiting_messages(deploy, successions),
            acemq._warn_of_new_readers(deploy, successions), acemq._warn_of_misspelt_keys(deploy);
    PERFORM acemq._warn(finding, acemq._duplicate_consumers_hint())
    FROM (SELECT finding FROM acemq._duplicate_consumers() WHERE deploy = ANY (deploys) ORDER BY 1 LIMIT 10) d;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_changes IS 'internal: warns of the dangers in what the open deploy has done';

-- ---- the doctor ----

CREATE OR REPLACE FUNCTION acemq._check_deploys() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'duplicate consumers', count = 0, acemq._findings_text(count, 'that handle a message twice', example),
        acemq._duplicate_consumers_hint()
    FROM acemq._find('SELECT finding FROM acemq._duplicate_consumers()', VARIADIC ARRAY['consumer', 'declaration']);

    RETURN QUERY SELECT 'unfinished deploys', count = 0, acemq._findings_text(count, 'left over for lack of deploy_end()', example),
        'Run the whole file again in one transaction, and end it with acemq.deploy_end().'
    FROM acemq._find($q$
        SELECT format('%s "%s" of deploy "%s"', kind, name, deploy) FROM acemq.deploy_item JOIN acemq._deployable USING (deploy, kind, name)
        WHERE NOT is_named AND deploy IN (SELECT name FROM acemq.deploy WHERE open_in IS NOT NULL AND began_at <> now())
        $q$, VARIADIC ARRAY['deploy_item', 'deploy', 'consumer', 'declaration', 'saga']);
END
$$;
COMMENT ON FUNCTION acemq._check_deploys IS 'internal: checks for what a wrong definitions file has left running';
