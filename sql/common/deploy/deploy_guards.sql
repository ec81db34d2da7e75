-- What a consumer must not get once its deploy has stopped naming a subject.
--
-- A file without the subject may be that of an earlier release, and after a rollback a consumer
-- takes no message that only the newer release could read.  A row of acemq.schema_guard says what
-- it could read without the subject:
--
--   - nothing, if the subject came in the same deploy as the binding that brings it.  Only that
--     deploy can tell, so it writes the row, which is not active yet.
--   - otherwise the first version, and those that are compatible with it.
--
-- _guard_refusal() applies the rows that are active.

-- ---- a subject that comes with its binding ----

-- `bindings` is an array of definitions.  A route is exact if one of its bindings spells out the
-- routing key, and does not just match it by a wildcard or by ignoring keys.
CREATE OR REPLACE FUNCTION acemq._routes_through(bindings jsonb, queues text[], keys text[])
    RETURNS TABLE (exchange text, routing_key text, is_exact boolean)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH RECURSIVE binding AS MATERIALIZED (
        SELECT b.queue, b.destination, b.exchange, k.pattern,
               -- _topic_matches() would build this again for each key.
               CASE WHEN k.is_topic AND k.pattern ~ '[*#]' THEN acemq._topic_regex(k.pattern) END
                   AS wildcard_regex
        FROM jsonb_to_recordset(bindings)
             AS b (queue text, destination text, exchange text, routing_key text),
             acemq._binding_keys(acemq._exchange_type(b.exchange), b.routing_key) k
        WHERE b.queue = ANY (queues) OR b.destination IS NOT NULL),
    -- It begins at the queues, for which a null exchange stands.
    reached (exchange, key, is_exact) AS (
        SELECT NULL::text, key, false FROM unnest(keys) key
        UNION
        SELECT b.exchange, r.key, r.is_exact OR b.wildcard_regex IS NULL
        FROM reached r JOIN binding b ON b.destination IS NOT DISTINCT FROM r.exchange
        WHERE CASE WHEN b.wildcard_regex IS NULL THEN b.pattern = r.key
                   ELSE concat(nullif(r.key, '') || '.') COLLATE "C" ~ b.wildcard_regex END)
    SELECT * FROM reached WHERE exchange IS NOT NULL
$$;
COMMENT ON FUNCTION acemq._routes_through IS
    'internal: the exchanges from which messages with these routing keys reach one of these queues';

CREATE OR REPLACE FUNCTION acemq._bindings_around(this text, OUT before jsonb, OUT after jsonb)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT jsonb_agg(earlier) FILTER (WHERE earlier IS NOT NULL),
           jsonb_agg(d.definition) FILTER (WHERE d.definition IS NOT NULL)
    FROM (SELECT name, definition FROM acemq._deployable WHERE kind = 'binding') d
    FULL JOIN (SELECT deploy, name, before FROM acemq.deploy_item
               WHERE deploy = this AND kind = 'binding') i USING (name),
    LATERAL (SELECT CASE WHEN i.deploy IS NULL THEN d.definition ELSE i.before END) AS e (earlier)
$$;
COMMENT ON FUNCTION acemq._bindings_around IS
    'internal: all bindings as they were before the open deploy, and as they are now';

-- A type is usually its routing key.  If the consumer's new binding spells out the subject, and
-- none of its earlier ones matched that, it has never handled the event.
--
-- Otherwise only a message can tell how it has come, so the guard is limited to the routes that are
-- new.  `other_keys` are those of new bindings that are not named after a subject, and so may bring
-- any.  A key that has only moved to another exchange is not new.
CREATE OR REPLACE FUNCTION acemq._new_events(
    subjects text[], other_keys text[], before jsonb, old_queues text[], after jsonb, queue text)
    RETURNS TABLE (subject text, is_whole boolean, routes jsonb)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    WITH earlier AS MATERIALIZED (
        SELECT * FROM acemq._routes_through(before, old_queues, subjects || other_keys)),
    added AS MATERIALIZED (
        SELECT * FROM acemq._routes_through(after, ARRAY[queue], subjects || other_keys)
        WHERE (exchange, routing_key) NOT IN (SELECT exchange, routing_key FROM earlier)
          AND routing_key NOT IN (SELECT routing_key FROM earlier WHERE is_exact)),
    fresh AS (
        SELECT subject, subject NOT IN (SELECT routing_key FROM earlier) AS was_unbound
        FROM unnest(subjects) subject)
    SELECT subject,
           bool_or(was_unbound AND is_exact AND routing_key = subject)
           -- A queue without bindings has got its messages in a way that we cannot see.
           AND EXISTS (SELECT FROM jsonb_array_elements(before) b
                       WHERE b ->> 'queue' = ANY (old_queues)),
           jsonb_agg(DISTINCT jsonb_build_object('exchange', exchange, 'routing_key', routing_key))
    FROM fresh JOIN added ON routing_key = subject OR was_unbound AND routing_key = ANY (other_keys)
    GROUP BY subject
$$;
COMMENT ON FUNCTION acemq._new_events IS
    'internal: the subjects that the new bindings of a consumer bring, with their routes';

CREATE OR REPLACE FUNCTION acemq._guard_new_events(this text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    subjects constant text[] := ARRAY(
        SELECT DISTINCT name::jsonb ->> 0 FROM acemq.deploy_item
        WHERE deploy = this AND kind = 'schema' AND before @> '{"is_first": true}');
    new_keys constant text[] := ARRAY(
        SELECT DISTINCT d.definition ->> 'routing_key'
        FROM acemq.deploy_item i JOIN acemq.declaration d USING (kind, name)
        WHERE i.deploy = this AND kind = 'binding' AND i.before IS NULL);
    other_keys text[];
    bindings record;
    c record;
BEGIN
    IF subjects = '{}' OR new_keys = '{}' THEN
        RETURN;
    END IF;
    other_keys := ARRAY(SELECT key FROM unnest(new_keys) key WHERE key !~ '[*#]'
                        EXCEPT SELECT subject::text COLLATE "default" FROM acemq.schema_validator);
    bindings := acemq._bindings_around(this);
    -- A consumer without an earlier definition or a predecessor is no older than the subjects.
    FOR c IN
        SELECT id, queue, array_agg(old ->> 'queue') AS old_queues
        FROM acemq.consumer, jsonb_array_elements(successions -> name -> 'was') old
        GROUP BY id, queue
    LOOP
        INSERT INTO acemq.schema_guard (subject, consumer, readable, routes, is_active)
        SELECT subject, c.id, CASE WHEN is_whole THEN 0 END, CASE WHEN NOT is_whole THEN routes END,
               false
        FROM acemq._new_events(subjects, other_keys, bindings.before, c.old_queues,
                               bindings.after, c.queue COLLATE "default")
        ON CONFLICT DO NOTHING;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._guard_new_events IS
    'internal: notes the subjects that the open deploy brings to its older consumers';

-- ---- each deploy ----

CREATE OR REPLACE FUNCTION acemq._update_guards(this text, successions jsonb) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = on
AS $$
BEGIN
    PERFORM acemq._guard_new_events(this, successions);
    IF NOT EXISTS (TABLE acemq.schema_guard) THEN
        RETURN;
    END IF;

    -- A consumer that is renamed, or that returns, has a new id.
    INSERT INTO acemq.schema_guard (subject, consumer, readable, routes, is_active)
    SELECT g.subject, c.id, g.readable, g.routes, g.is_active
    FROM acemq.deploy_item i JOIN acemq.consumer c USING (name),
         jsonb_array_elements(successions -> name -> 'was') old
    JOIN acemq.schema_guard g ON g.consumer = (old ->> 'id')::uuid
    WHERE i.deploy = this AND i.kind = 'consumer' AND i.before IS NULL
    ON CONFLICT DO NOTHING;
    DELETE FROM acemq.schema_guard
    WHERE consumer NOT IN (SELECT id FROM acemq.consumer UNION ALL
                           SELECT (f.consumer ->> 'id')::uuid FROM acemq.former_consumer f);

    UPDATE acemq.schema_guard SET is_active = false
    WHERE is_active AND consumer IN (SELECT id FROM acemq.consumer WHERE deploy = this)
      AND subject IN (SELECT subject COLLATE "C" FROM acemq._named_schemas(this));
END
$$;
COMMENT ON FUNCTION acemq._update_guards IS
    'internal: hands guards on to successors, and suspends those of the subjects that are named';

-- ---- a subject that is omitted ----

-- Null unless the deploy has named a later version that this one cannot read.
CREATE OR REPLACE FUNCTION acemq._version_before_break(this text, subject text) RETURNS integer
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT first FROM (
        SELECT coalesce(min(d.checked_up_to), min(version)), max(v.oldest_reader)
        FROM acemq.deploy_schema d LEFT JOIN acemq.validator_detail v USING (subject, version)
        WHERE d.deploy = this AND d.subject = $2) AS named (first, oldest_reader)
    WHERE oldest_reader > first
$$;
COMMENT ON FUNCTION acemq._version_before_break IS
    'internal: the version that a deploy''s consumers read before it named a subject';

-- The result is null if no consumer is guarded.  `is_by_route` means that the guards may concern no
-- message at all.
CREATE OR REPLACE FUNCTION acemq._activate_guards(
    this text, subject text, OUT note text, OUT is_by_route boolean)
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    first constant integer := acemq._version_before_break(this, subject);
BEGIN
    INSERT INTO acemq.schema_guard AS g (subject, consumer, readable, is_active)
    SELECT $2, id, first, true FROM acemq.consumer WHERE deploy = this AND first IS NOT NULL
    ON CONFLICT ON CONSTRAINT schema_guard_pkey
    DO UPDATE SET readable = least(g.readable, excluded.readable);

    WITH activated AS (
        UPDATE acemq.schema_guard g SET is_active = true FROM acemq.consumer c
        WHERE g.subject = $2 AND g.consumer = c.id AND c.deploy = this
        RETURNING c.name, g.readable, g.routes),
    described AS (
        SELECT CASE WHEN readable = 0 THEN 'its messages' ELSE concat_ws(' and ',
                   'messages that version ' || readable || ' cannot read',
                   (SELECT 'messages of this type with the routing key '
                           || string_agg(DISTINCT format('"%s"', r ->> 'routing_key'), ' or ')
                    FROM jsonb_array_elements(routes) r)) END AS messages,
               string_agg(format('"%s"', name), ', ' ORDER BY name) AS consumers,
               bool_and(readable IS NULL) AS by_route
        FROM activated GROUP BY 1)
    SELECT string_agg(format('%s become dead letters for %s', messages, consumers), '; '
                      ORDER BY messages)
           || ', or stop an ordered consumer, because an earlier release may not be able to read '
           || 'them; if the handlers can, run ' || acemq._stop_check_statement($2),
           bool_and(by_route)
    INTO note, is_by_route FROM described;
END
$$;
COMMENT ON FUNCTION acemq._activate_guards IS
    'internal: guards the consumers of a deploy that omits a subject, and describes the effect';

-- ---- ending it on purpose ----

CREATE OR REPLACE FUNCTION acemq._stop_check_statement(subject text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT acemq._statement('schema_stop_check', acemq._literal(subject)) $$;
COMMENT ON FUNCTION acemq._stop_check_statement IS 'internal: the call that ends a subject''s check';

-- In a deploy it first withdraws that deploy's versions, so that deploy_end() finds nothing omitted.
CREATE OR REPLACE FUNCTION acemq.schema_stop_check(subject text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    this constant text := (acemq._open_deploy()).name;
    has_ended boolean;
BEGIN
    PERFORM acemq._require_text('subject', subject, 255);
    PERFORM acemq._schema_lock();
    UPDATE acemq.deploy_schema d SET is_named = false
    WHERE d.subject = $1 COLLATE "C" AND d.deploy = this COLLATE "C" AND d.is_named;
    has_ended := FOUND;
    DELETE FROM acemq.schema_guard g
    WHERE g.subject = $1 COLLATE "C"
      AND (g.is_active OR g.consumer IN (SELECT id FROM acemq.consumer WHERE deploy = this COLLATE "C"));
    has_ended := has_ended OR FOUND;

    IF (SELECT NOT bool_or(is_named) FROM acemq.deploy_schema d WHERE d.subject = $1 COLLATE "C") THEN
        has_ended := has_ended OR acemq._schema_is_checked(subject COLLATE "default");
        UPDATE acemq.deploy_schema d SET checked_up_to = NULL WHERE d.subject = $1 COLLATE "C";
        PERFORM acemq._schema_stop_checks(subject COLLATE "default");
    END IF;
    RETURN has_ended;
END
$$;
COMMENT ON FUNCTION acemq.schema_stop_check IS
    'ends the checks that remain after a deploy has stopped naming a subject. Returns false if there are none';
