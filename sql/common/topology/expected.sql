-- Noticing that one object is gone, before a declaration restores it and so hides the loss.
--
-- _declaration_requests() puts a request with the method 'expect queue', 'expect exchange' or
-- 'expect message' before the one that restores the object.  If the broker lacks it, the relay calls
-- _record_missing() before it goes on.

-- ---- transient exchanges ----

-- A restart of the broker deletes an exchange that other services have declared as transient, and
-- their bindings.  A durable one in its place would refuse those services.  So the relay creates it
-- as they would, and its messages wait a minute for them to bind again.
CREATE OR REPLACE FUNCTION acemq._says_transient(answer text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    -- acemq asks for durable objects, so the values, which a long name cuts off, need no look.
    SELECT answer ~ '^406 [A-Z_]+ - inequivalent arg ''durable'' '
$$;
COMMENT ON FUNCTION acemq._says_transient IS
    'internal: whether the broker has refused a declaration because it has the object as a transient one';

CREATE OR REPLACE FUNCTION acemq._transient_exchanges() RETURNS TABLE (revision uuid, name text)
LANGUAGE sql STABLE AS $$
    SELECT revision, name FROM acemq.declaration JOIN acemq.declaration_result USING (revision)
    WHERE kind = 'exchange' AND acemq._says_transient(error)
$$;
COMMENT ON FUNCTION acemq._transient_exchanges IS
    'internal: the declared exchanges that the broker has as transient ones';

-- The first service that is back creates the exchange again, perhaps before the relay looks for it.
-- This transient exchange still tells of the restart.  It is recorded like _own_witness().
CREATE OR REPLACE FUNCTION acemq._restart_witness(OUT revision uuid, OUT name text, OUT is_applied boolean)
LANGUAGE sql STABLE AS $$
    SELECT own, w.name || '.transient', EXISTS (SELECT FROM acemq.declaration_result WHERE revision = own)
    FROM acemq._own_witness() w, CAST('ffffffff-ffff-ffff-ffff-fffffffffffe' AS uuid) own
$$;
COMMENT ON FUNCTION acemq._restart_witness IS
    'internal: the exchange that tells whether the broker has deleted the transient ones';

-- ---- the queues of published views ----

CREATE OR REPLACE FUNCTION acemq._is_view_queue(kind text, name text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT kind = 'queue' AND starts_with(name, 'acemq.state.')
$$;
COMMENT ON FUNCTION acemq._is_view_queue IS
    'internal: whether a declaration is that of the queue in which the keys of a published view wait';

-- A new broker that has imported the old one's definitions has each exchange and queue, but no
-- message.  So the relay keeps one message in this queue.  A policy can remove that message too.
-- Its loss therefore raises no alarm and holds nothing, and only causes a refresh of the views.
CREATE OR REPLACE FUNCTION acemq._message_witness() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT replace(name, 'acemq.witness.', 'acemq.state.witness.') FROM acemq._own_witness()
$$;
COMMENT ON FUNCTION acemq._message_witness IS
    'internal: the queue that tells whether the broker has lost its messages';

-- ---- the requests, and their answers ----

-- The columns are those of _declaration_requests(), which sorts by `step` and `place`.
CREATE OR REPLACE FUNCTION acemq._further_witness_requests(scope text)
RETURNS TABLE (revision uuid, step integer, place integer, method text, name text, source text, arguments jsonb)
LANGUAGE sql STABLE AS $$
    SELECT revision, 0, place, method, name, 'fanout', NULL::jsonb
    FROM acemq._restart_witness(),
         (VALUES (1, 'expect exchange'), (2, 'transient exchange')) AS request (place, method)
    WHERE (scope = 'all' OR scope = 'refused' AND NOT is_applied)
      AND EXISTS (SELECT FROM acemq._transient_exchanges())
    UNION ALL
    -- These come last, because a broker that is short of memory blocks a connection that publishes.
    -- The queue expires after a week, so that a dropped database does not leave it behind.
    SELECT '00000000-0000-0000-0000-000000000000', 7, place, method, acemq._message_witness(), NULL,
           '{"x-queue-type": "classic", "x-expires": 604800000}'
    FROM (VALUES (1, 'queue'), (2, 'expect message'), (3, 'message')) AS request (place, method)
    WHERE EXISTS (SELECT FROM acemq.declaration d LEFT JOIN acemq.declaration_result r USING (revision)
                  WHERE acemq._is_view_queue(d.kind, d.name) AND (scope = 'all' OR r.revision IS NULL))
$$;
COMMENT ON FUNCTION acemq._further_witness_requests IS
    'internal: the requests that look for the witnesses of a restart and of lost messages, and restore them';

CREATE OR REPLACE FUNCTION acemq._record_missing(missing text) RETURNS void LANGUAGE sql AS $$
    -- If the broker has had the queue of a published view, keys may be lost.  The revision of the
    -- queue's declaration is part of the view's fingerprint, so a refresh follows.
    UPDATE acemq.declaration d SET revision = DEFAULT
    WHERE acemq._is_view_queue(kind, name) AND missing IN (name, acemq._message_witness()) AND EXISTS (
        SELECT FROM acemq.declaration_result r WHERE r.revision = d.revision AND (
            error IS NULL OR error LIKE '%inequivalent arg%'
            OR starts_with(error, acemq._error_text('holds_messages'))));

    UPDATE acemq.declaration_result SET held_until = now() + interval '1 min'
    WHERE revision IN (SELECT e.revision FROM acemq._transient_exchanges() e, acemq._restart_witness() w
                       WHERE missing = e.name OR missing = w.name AND w.is_applied);
    -- If the broker refuses the witness from now on, each pass would otherwise find another restart.
    DELETE FROM acemq.declaration_result
    WHERE revision = (SELECT revision FROM acemq._restart_witness() WHERE name = missing);
$$;
COMMENT ON FUNCTION acemq._record_missing IS 'internal: notes that the broker lacks what a request has expected';
