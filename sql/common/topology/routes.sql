-- Which messages could take a binding or reach a queue, and which of them have to wait.
--
-- RabbitMQ confirms a message that has reached any of its queues, even if it has left out one that is missing or not
-- available.  So a relay holds a message while something on its route
--
--   - is a queue that exists but is not available, as a stream is for a moment after a restart of the broker, or
--   - was declared again, perhaps to restore it, and has not been sent to the broker since.
--
-- Messages also wait for the bindings of other services: those for all named exchanges after the broker was replaced
-- (broker_loss.sql), and those for a transient exchange after the broker has lost it (expected.sql).
--
-- The database lists those routes, and core/topology/holds.c compares messages with them.  The answer errs on the side of
-- "could": it ignores the headers of a message, and cannot know bindings and policies that were made elsewhere.

-- ---- bindings ----

CREATE OR REPLACE FUNCTION acemq._exchange_type(exchange text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT coalesce((SELECT definition ->> 'type' FROM acemq.declaration WHERE kind = 'exchange' AND name = exchange),
                    CASE exchange WHEN 'amq.direct' THEN 'direct' WHEN 'amq.fanout' THEN 'fanout' WHEN 'amq.topic' THEN 'topic'
                                  WHEN 'amq.headers' THEN 'headers' WHEN 'amq.match' THEN 'headers' END)
$$;
COMMENT ON FUNCTION acemq._exchange_type IS 'internal: the type of an exchange; NULL if it is declared elsewhere';

-- An exchange of unknown type is taken for a topic exchange, which routes plain keys as a direct one does.  But a binding
-- without a key suggests a type that ignores keys.
CREATE OR REPLACE FUNCTION acemq._binding_keys(type text, key text) RETURNS TABLE (pattern text, is_topic boolean)
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN type IN ('direct', 'topic') OR type IS NULL AND key <> '' THEN key ELSE '#' END,
           type IS DISTINCT FROM 'direct'
$$;
COMMENT ON FUNCTION acemq._binding_keys IS 'internal: the routing keys that could take a binding, as one key or a topic pattern';

-- The search goes through the pairs of positions that the words of one routing key can lead to.
CREATE OR REPLACE FUNCTION acemq._patterns_overlap(a text[], b text[]) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    WITH RECURSIVE reached (i, j) AS (
        VALUES (1, 1)
        UNION
        SELECT next_i, next_j
        FROM reached, LATERAL (VALUES (i + 1, j, a[i] = '#' OR b[j] = '#'),
                                      (i, j + 1, a[i] = '#' OR b[j] = '#'),
                                      (i + 1, j + 1, a[i] = b[j] OR a[i] = '*' OR b[j] = '*')) AS step (next_i, next_j, fits)
        WHERE fits AND next_i <= cardinality(a) + 1 AND next_j <= cardinality(b) + 1)
    SELECT EXISTS (SELECT FROM reached WHERE i > cardinality(a) AND j > cardinality(b))
$$;
COMMENT ON FUNCTION acemq._patterns_overlap IS 'internal: whether some routing key matches two topic patterns, given as words';

CREATE OR REPLACE FUNCTION acemq._bindings_overlap(a jsonb, b jsonb) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    type constant text := coalesce(acemq._exchange_type(a ->> 'exchange'), 'topic');
BEGIN
    IF a ->> 'exchange' <> b ->> 'exchange' THEN
        RETURN false;
    ELSIF type = 'topic' AND concat(a ->> 'routing_key', b ->> 'routing_key') !~ '[*#]' THEN
        RETURN a ->> 'routing_key' = b ->> 'routing_key';
    ELSIF type = 'headers' AND concat(a #>> '{arguments, x-match}', b #>> '{arguments, x-match}') NOT LIKE '%any%' THEN
        RETURN NOT EXISTS (SELECT FROM acemq._compared_headers(a -> 'arguments') x
                           JOIN acemq._compared_headers(b -> 'arguments') y USING (key)
                           WHERE x.value <> y.value);
    END IF;
    RETURN (SELECT x.pattern = y.pattern
                OR x.is_topic AND acemq._patterns_overlap(string_to_array(x.pattern, '.'), string_to_array(y.pattern, '.'))
            FROM acemq._binding_keys(type, a ->> 'routing_key') x, acemq._binding_keys(type, b ->> 'routing_key') y);
END $$;
COMMENT ON FUNCTION acemq._bindings_overlap IS 'internal: whether one message could take both bindings, given as definitions';

-- ---- routes ----

-- It goes from each declaration upstream, through bindings between exchanges and through alternate exchanges.  A message
-- keeps its routing key on the way, so the first pattern that restricts the key stays.  A message can therefore wait
-- although an earlier exchange would not have passed it on.  One with the header CC or BCC could take any binding.
--
-- The hash table of the recursion is allocated for the estimated rows, which would grow with the
-- cube of the declarations.  The first two settings keep the estimate low, and the others keep the
-- plan fast although it is too low.
CREATE OR REPLACE FUNCTION acemq._routes_to(revisions uuid[])
    RETURNS TABLE (revision uuid, exchange text, pattern text, is_topic boolean) LANGUAGE sql STABLE
    SET plan_cache_mode = force_generic_plan SET recursive_worktable_factor = 0.001
    SET enable_nestloop = off SET jit = off
AS $$
    WITH RECURSIVE wanted AS MATERIALIZED (
        SELECT revision, kind, name FROM acemq.declaration WHERE revision IN (SELECT unnest(revisions))),
    link AS MATERIALIZED (
        SELECT revision, definition ->> 'exchange' COLLATE "C" AS source, definition ->> 'queue' COLLATE "C" AS queue,
               definition ->> 'destination' COLLATE "C" AS destination, pattern COLLATE "C", is_topic
        FROM acemq.declaration, acemq._binding_keys(acemq._exchange_type(definition ->> 'exchange'), definition ->> 'routing_key')
        WHERE kind = 'binding' AND definition @> '{"bound": true}'
          AND (jsonb_exists(definition, 'destination') OR revision IN (SELECT revision FROM wanted)
               OR definition ->> 'queue' IN (SELECT name FROM wanted WHERE kind = 'queue'))
        UNION ALL
        SELECT NULL, name, NULL, definition #>> '{arguments, alternate-exchange}', '#', true FROM acemq.declaration
        WHERE kind = 'exchange' AND jsonb_exists(definition -> 'arguments', 'alternate-exchange')),
    route (revision, exchange, pattern, is_topic) AS (
        (SELECT revision, '' COLLATE "C", name, false FROM wanted WHERE kind = 'queue'
         UNION ALL
         SELECT revision, name, '#', true FROM wanted WHERE kind = 'exchange'
         UNION ALL
         SELECT revision, source, pattern, is_topic FROM wanted JOIN link USING (revision)
         UNION ALL
         SELECT w.revision, source, pattern, is_topic FROM wanted w JOIN link ON w.kind = 'queue' AND queue = w.name)
        UNION
        SELECT r.revision, l.source, CASE WHEN takes_all THEN l.pattern ELSE r.pattern END,
               CASE WHEN takes_all THEN l.is_topic ELSE r.is_topic END
        FROM route r JOIN link l ON l.destination = r.exchange, LATERAL (SELECT r.is_topic AND r.pattern = '#') AS k (takes_all))
    SELECT * FROM route
$$;
COMMENT ON FUNCTION acemq._routes_to IS 'internal: the exchanges and routing keys of the messages that could need these declarations';

-- ---- repeated declarations ----

-- Deleting a queue or an exchange deletes its bindings, so these count as repeated with it.  A binding needs its queue.
--
-- A repeat that no relay has taken yet serves for a later one too, because the declaration is still to be sent.  An old
-- snapshot cannot tell that, and looking would make serializable transactions conflict.  A read-only transaction cannot
-- record a repeat, so no message waits for one that is made there.
CREATE OR REPLACE FUNCTION acemq._note_repeat(kind text, name text, definition jsonb) RETURNS void LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    revisions uuid[];
BEGIN
    PERFORM acemq._declaration_repeated();
    IF current_setting('transaction_read_only')::boolean OR definition @> '{"bound": false}' THEN
        RETURN;
    END IF;
    revisions := ARRAY(
        SELECT d.revision FROM acemq.declaration d WHERE d.kind = kind AND d.name = name
        UNION ALL
        SELECT d.revision FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = definition ->> 'queue'
        UNION ALL
        SELECT d.revision FROM acemq.declaration d
        WHERE kind <> 'binding' AND d.kind = 'binding'
          AND (d.definition ->> kind = name OR kind = 'exchange' AND d.definition ->> 'destination' = name)
          AND d.definition @> '{"bound": true}');
    IF current_setting('transaction_isolation') = 'read committed' THEN
        revisions := ARRAY(SELECT unnest(revisions) EXCEPT SELECT r.revision FROM acemq.declaration_repeat r
                           WHERE r.revision = ANY (revisions) AND NOT r.taken AND r.since <= now());
    END IF;
    INSERT INTO acemq.declaration_repeat (revision) SELECT unnest(revisions);
END $$;
COMMENT ON FUNCTION acemq._note_repeat IS 'internal: makes later messages wait until a repeated declaration has been sent again';

-- A relay calls this before it loads requests, and passes the result to _record_answers() when it has sent them.
--
--   wanted       the revisions that messages wait for; _declaration_requests() then includes them
--   everything   the relay is about to send all declarations
CREATE OR REPLACE FUNCTION acemq._take_repeats(wanted uuid[], everything boolean) RETURNS uuid[] LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM acemq.declaration_repeat WHERE everything AND revision NOT IN (SELECT revision FROM acemq.declaration);
    UPDATE acemq.declaration_repeat SET taken = true, awaited = awaited OR revision = ANY (wanted)
    WHERE everything AND NOT taken OR NOT awaited AND revision = ANY (wanted);
    RETURN ARRAY(SELECT id FROM acemq.declaration_repeat WHERE awaited OR everything AND taken);
END $$;
COMMENT ON FUNCTION acemq._take_repeats IS 'internal: marks the repeats that a relay is about to send, and returns their ids';

-- ---- holds ----

-- RabbitMQ answers 404 both for an object that does not exist, as in "no queue", and for a queue whose node is down, or
-- whose process has stopped, has crashed or does not answer.
CREATE OR REPLACE FUNCTION acemq._says_unavailable(answer text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT starts_with(answer, '404 NOT_FOUND - ') AND NOT starts_with(answer, '404 NOT_FOUND - no ')
$$;
COMMENT ON FUNCTION acemq._says_unavailable IS 'internal: whether the broker says that a queue exists but is not available';

-- A relay asks often, so there is no row if the answer is still the one with the version `known`.  Otherwise there is at
-- least one, which may have only the version.  Messages that were due before `since` do not wait.  A hold without an
-- `exchange` is on all named ones.
CREATE OR REPLACE FUNCTION acemq._holds(known text)
RETURNS TABLE (version text, revision text, name text, exchange text, pattern text, is_topic boolean,
               since timestamptz)
LANGUAGE plpgsql STABLE SET jit = off AS $$
#variable_conflict use_column
DECLARE
    ids uuid[];
    revisions uuid[];
    times timestamptz[];
    is_replaced boolean;
BEGIN
    SELECT array_agg(id), array_agg(revision), array_agg(since), bool_or(is_loss)
    INTO ids, revisions, times, is_replaced
    FROM (SELECT id, revision, since, false AS is_loss FROM acemq.declaration_repeat
          UNION ALL
          SELECT revision, revision, '-infinity', false FROM acemq.declaration_result
          WHERE starts_with(error, acemq._error_text('holds_messages'))
             OR held_until > now()
          UNION ALL
          SELECT revision, revision, '-infinity', true FROM acemq._own_witness()
          WHERE (SELECT held_until > now() FROM acemq.broker_loss)) cause;
    version := '';
    IF ids IS NOT NULL THEN
        ids := ARRAY(SELECT unnest(ids) ORDER BY 1)
               || ARRAY(SELECT revision FROM acemq.declaration ORDER BY 1);
        version := encode(sha256(array_send(ids)), 'hex');
    END IF;
    IF version = known THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT version, revision::text, 'each service''s queue on the replaced broker', NULL, '#', true,
           timestamptz '-infinity'
    FROM acemq._own_witness() WHERE is_replaced;
    RETURN QUERY
    SELECT version, revision::text,
           format(CASE WHEN kind = 'exchange' AND since = '-infinity' THEN 'each service''s queue on the transient %s "%s"'
                       ELSE '%s "%s"' END, kind, name), exchange, pattern, is_topic, since
    FROM (SELECT revision, min(since) AS since
          FROM unnest(revisions, times) AS c (revision, since) GROUP BY revision) cause
         JOIN acemq._routes_to(revisions) USING (revision) JOIN acemq.declaration USING (revision)
    ORDER BY since, kind DESC;
    IF NOT FOUND AND is_replaced IS NOT TRUE THEN
        RETURN NEXT;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._holds IS 'internal: the routes on which messages have to wait';
