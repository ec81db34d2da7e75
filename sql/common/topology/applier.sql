-- The database's side of core/topology/applier.c: which requests to send to the broker, and what the answers mean.
-- The worker calls these functions directly, and acemq-relay through _relay_declarations() and _relay_declared().

-- While RabbitMQ starts a quorum queue for one relay, it already confirms another relay's declaration
-- and binding of that queue, but refuses its messages.  So each relay that has asked must have its answer.
CREATE OR REPLACE FUNCTION acemq._starting_queues() RETURNS SETOF text LANGUAGE sql STABLE AS $$
    SELECT d.name FROM acemq.binding_request JOIN acemq.declaration d USING (revision)
    WHERE kind = 'queue' AND requested_at > now() - interval '30 s'
$$;
COMMENT ON FUNCTION acemq._starting_queues IS 'internal: the new replicated queues that the broker may not have started yet';

-- Replacing a binding must leave no gap.  So an unbind is held back until the broker has confirmed each binding that
-- may be its replacement: one of the same transaction, or one that a message of the old binding could take too.
--
-- A confirmed binding does not count while another relay may still send an older unbind of it.  A relay sends an unbind
-- within 15 s of reading it, or not at all.  A binding of a queue that is starting counts as pending.
--
-- The old queue of an ordered consumer is unbound only when no relay may still bind it again.  Otherwise it would miss
-- some messages and get later ones, which the consumer would handle first.  Messages wait for such an unbind.  A relay
-- that has died never reports its request, so that counts for 30 s.
CREATE OR REPLACE FUNCTION acemq._held_unbinds() RETURNS TABLE (revision uuid, reason text) LANGUAGE sql STABLE AS $$
    WITH binding AS MATERIALIZED (
        SELECT revision, name, changed_in, error, is_pending, definition @> '{"bound": true}' AS bound, definition
        FROM acemq.declaration LEFT JOIN acemq.declaration_result r USING (revision),
             LATERAL (SELECT r.revision IS NULL OR error IS NULL AND definition @> '{"bound": true}'
                             AND (definition ->> 'queue' IN (SELECT acemq._starting_queues())) IS TRUE) p (is_pending)
        WHERE kind = 'binding' AND (is_pending OR error IS NOT NULL OR definition @> '{"bound": true}' AND name IN (
            SELECT name FROM acemq.binding_request WHERE NOT bound AND requested_at > now() - interval '30 s'))),
    unconfirmed AS MATERIALIZED (SELECT * FROM binding WHERE bound ORDER BY is_pending, name)
    SELECT u.revision,
           CASE WHEN NOT b.is_pending
                THEN format('%s binding "%s" is applied: %s', acemq._error_text('unbind_held'),
                            b.name, coalesce(b.error, 'another relay may still remove it')) END
    FROM binding u LEFT JOIN LATERAL (
        SELECT * FROM unconfirmed b
        WHERE b.changed_in = u.changed_in
           OR b.definition -> 'exchange' = u.definition -> 'exchange' AND acemq._bindings_overlap(b.definition, u.definition)
        LIMIT 1) b ON true
    WHERE NOT u.bound AND (
        b.name IS NOT NULL
        OR u.name IN (SELECT name FROM acemq.binding_request WHERE bound AND requested_at > now() - interval '30 s')
           AND u.definition ->> 'queue' IN (SELECT unnest(moving_from) FROM acemq.consumer WHERE ordered_by IS NOT NULL))
$$;
COMMENT ON FUNCTION acemq._held_unbinds IS 'internal: the unbinds that wait for a binding, with a reason if that may take long';

-- Messages wait for a declaration that has no result.  An unbind that is held for long therefore counts as refused.
CREATE OR REPLACE FUNCTION acemq._update_held_unbinds() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM acemq.declaration WHERE definition @> '{"bound": false}') THEN
        WITH held AS (SELECT * FROM acemq._held_unbinds()),
        freed AS (DELETE FROM acemq.declaration_result
                  WHERE starts_with(error, acemq._error_text('unbind_held'))
                    AND revision NOT IN (SELECT revision FROM held))
        INSERT INTO acemq.declaration_result (revision, error)
        SELECT * FROM held WHERE reason IS NOT NULL EXCEPT SELECT revision, error FROM acemq.declaration_result
        ON CONFLICT (revision) DO UPDATE SET error = excluded.error;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._update_held_unbinds IS 'internal: records why unbinds are held back, and makes the others pending again';

--   scope            the 'pending' declarations, the 'refused' ones too, or 'all'.
--                    Repeated ones that messages wait for count as pending
--   missing_queues   .dlq and .parked queues of consumers, which are no declarations and get the nil revision
--
-- `source` is the type of an exchange or queue, or the exchange of a binding.  A .dlq or .parked queue has none: it is
-- created as classic whatever the default of the virtual host, but one that exists may be of any type.
CREATE OR REPLACE FUNCTION acemq._declaration_requests(scope text, missing_queues text[])
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb, to_exchange boolean)
LANGUAGE sql STABLE AS $$
    WITH d AS (
        SELECT revision, kind, name, definition, kind = 'exchange' AND acemq._says_transient(error) AS is_transient,
               CASE WHEN definition @> '{"dead_letter": true}' THEN name || '.dlq' END AS dlq
        FROM acemq.declaration LEFT JOIN acemq.declaration_result r USING (revision)
        WHERE (r.revision IS NULL OR scope = 'all' OR scope = 'refused' AND error IS NOT NULL
               OR revision IN (SELECT revision FROM acemq.declaration_repeat WHERE awaited))
          AND (NOT definition @> '{"bound": false}' OR revision NOT IN (SELECT revision FROM acemq._held_unbinds()))
        UNION ALL
        -- See broker_loss.sql.  Only a pass that has looked for the witness may restore it.
        SELECT revision, 'exchange', name, '{"type": "fanout"}', false, NULL FROM acemq._own_witness()
        WHERE scope = 'all'
        UNION ALL
        SELECT '00000000-0000-0000-0000-000000000000', NULL, name, '{}', false, name FROM unnest(missing_queues) name),
    request AS (
        SELECT q.step, kind, d.name AS declared, q.place,
               -- The durable declaration follows, and its refusal is to stay the result.
               CASE q.method WHEN 'transient exchange' THEN '00000000-0000-0000-0000-000000000000'
                             ELSE d.revision END AS revision,
               q.method, q.name, q.source, q.routing_key, q.arguments, f.destination IS NOT NULL AS to_exchange
        FROM d, jsonb_to_record(definition) AS f (type text, queue text, destination text, exchange text,
                                                  routing_key text, bound boolean, arguments jsonb),
             LATERAL (VALUES
                 (1, 1, dlq IS NOT NULL, 'exchange', 'acemq.dlx', 'direct', NULL, NULL),
                 (2, 1, dlq IS NOT NULL, 'queue', dlq, NULL, NULL, coalesce(
                     (SELECT o.definition -> 'arguments' FROM acemq.declaration o WHERE o.kind = 'queue' AND o.name = dlq),
                     '{"x-queue-type": "classic"}')),
                 (3, 1, dlq IS NOT NULL, 'bind', dlq, 'acemq.dlx', dlq, NULL),
                 -- See expected.sql for the next two.
                 (4, 1, is_transient OR acemq._is_view_queue(kind, d.name), 'expect ' || kind, d.name, NULL, NULL, NULL),
                 (4, 2, is_transient, 'transient exchange', d.name, f.type, NULL, f.arguments),
                 (4, 3, kind <> 'binding', kind, d.name, f.type, NULL, f.arguments),
                 (5, 1, f.bound, 'bind', coalesce(f.queue, f.destination), f.exchange, f.routing_key, f.arguments),
                 (6, 1, NOT f.bound, concat_ws(' ', 'unbind', definition ->> 'if'), coalesce(f.queue, f.destination),
                  f.exchange, f.routing_key, f.arguments))
                 AS q (step, place, needed, method, name, source, routing_key, arguments)
        WHERE needed
        UNION ALL
        SELECT step, NULL, name, place, revision, method, name, source, NULL, arguments, false
        FROM acemq._further_witness_requests(scope))
    SELECT revision::text, method, name, source, routing_key, arguments, to_exchange
    FROM request ORDER BY step, kind, declared, place
$$;
COMMENT ON FUNCTION acemq._declaration_requests IS 'internal: the requests to the broker that declarations stand for, in order';

-- A declaration gets the first error of its requests, unless it has to hold messages (see routes.sql).  Its last request
-- decides that, because the earlier ones are about its .dlq.  Only the broker ends a hold: a request without an answer
-- does not.  Nor does it make a relay forget that an exchange is transient.
--
-- Messages flow through an object that another client has declared as transient, so that refusal
-- looks harmless.  The advice is part of the error, which the doctor and topology_wait() both show.
CREATE OR REPLACE FUNCTION acemq._declaration_errors(revisions uuid[], errors text[]) RETURNS TABLE (revision uuid, error text)
LANGUAGE sql STABLE AS $$
    SELECT revision, CASE WHEN acemq._says_unavailable(last_answer) AND NOT definition @> '{"bound": false}'
                          THEN acemq._error_text('holds_messages') || ': ' || last_answer
                          WHEN (starts_with(r.error, acemq._error_text('holds_messages'))
                                OR kind = 'exchange' AND acemq._says_transient(r.error))
                               AND last_answer !~ '^(40[3-6] |$)' THEN r.error
                          WHEN acemq._says_transient(first_error)
                          THEN first_error || '; it is transient, so a restart of the broker can delete it'
                               || CASE kind WHEN 'exchange' THEN ' with its bindings'
                                  ELSE '; acemq then creates it as durable, and the other services get 406' END
                               || '; make it durable in every service first, or do not declare it'
                          ELSE first_error END
    FROM (SELECT revision, (array_agg(error ORDER BY n DESC))[1] AS last_answer,
                 (array_agg(error ORDER BY n) FILTER (WHERE error <> ''))[1] AS first_error
          FROM unnest(revisions, errors) WITH ORDINALITY AS a (revision, error, n) GROUP BY revision) answers
         JOIN acemq.declaration USING (revision) LEFT JOIN acemq.declaration_result r USING (revision)
$$;
COMMENT ON FUNCTION acemq._declaration_errors IS 'internal: the results of declarations, from the answers to their requests';

-- `repeats` is the result of _take_repeats().  Answers that change nothing write no WAL.
CREATE OR REPLACE FUNCTION acemq._record_answers(revisions uuid[], errors text[], repeats uuid[])
RETURNS void LANGUAGE sql AS $$
    -- If a relay has sent the opposite of what is declared by now, a new revision makes that pending again.
    WITH answered AS (
        DELETE FROM acemq.binding_request
        WHERE (revision, requested_at) IN (
                  SELECT revision, max(requested_at) FROM acemq.binding_request
                  WHERE revision IN (SELECT unnest(revisions)) GROUP BY revision)
           OR requested_at < now() - interval '1 hour'
        RETURNING name, bound)
    UPDATE acemq.declaration SET revision = DEFAULT WHERE revision = ANY (ARRAY(
        SELECT revision FROM acemq.declaration d JOIN answered USING (name)
        WHERE kind = 'binding' AND definition -> 'bound' <> to_jsonb(bound) FOR UPDATE OF d SKIP LOCKED));

    WITH changed AS (
        INSERT INTO acemq.declaration_result (revision, error)
        SELECT * FROM acemq._declaration_errors(revisions, errors) EXCEPT SELECT revision, error FROM acemq.declaration_result
        ON CONFLICT (revision) DO UPDATE SET error = excluded.error RETURNING *),
    repeated AS (DELETE FROM acemq.declaration_repeat WHERE id IN (SELECT unnest(repeats)) RETURNING *)
    -- A repeat that messages have waited for can come with every transaction, which is too often for this.
    SELECT acemq._retry_early(ARRAY(SELECT revision FROM changed WHERE error IS NULL),
                              ARRAY(SELECT revision FROM repeated WHERE NOT awaited));

    -- An unbind stays, and is repeated every minute, while a relay may still send the bind or has died over it.
    -- One that the relay has spared (core/topology/unused.c) is never repeated.
    DELETE FROM acemq.declaration WHERE revision = ANY (ARRAY(
        SELECT revision FROM acemq.declaration d JOIN acemq.declaration_result USING (revision)
        WHERE definition @> '{"bound": false}'
          AND (error IS NULL AND name NOT IN (SELECT name FROM acemq.binding_request WHERE bound)
               OR error = acemq._error_text('unbind_spared'))
        FOR UPDATE OF d SKIP LOCKED));
    INSERT INTO acemq.declaration_result (revision)
    SELECT revision FROM unnest(revisions, errors) AS a (revision, error)
    WHERE error = '' AND revision IN (SELECT revision FROM acemq._own_witness()
                                      UNION ALL SELECT revision FROM acemq._restart_witness())
    ON CONFLICT DO NOTHING;
    DELETE FROM acemq.declaration_result WHERE revision NOT IN (
        SELECT revision FROM acemq.declaration
        UNION ALL SELECT revision FROM acemq._own_witness()
        UNION ALL SELECT w.revision FROM acemq._restart_witness() w, acemq._transient_exchanges());
    SELECT acemq._update_held_unbinds();
$$;
COMMENT ON FUNCTION acemq._record_answers IS 'internal: records the broker''s answers to those requests; an empty error is none';
