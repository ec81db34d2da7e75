-- With room on its page, a lease is a heap-only update and writes to no index.
ALTER TABLE acemq.outbox SET (fillfactor = 50);

-- A claim finds the messages that have no due time.
CREATE INDEX outbox_unscheduled ON acemq.outbox (id)
    WHERE (not_before IS NULL OR not_before <= created_at)
      AND retired_at IS NULL AND published_at IS NULL;
-- A claim and outbox_release_all() find the messages that wait for another attempt.
CREATE INDEX outbox_backing_off ON acemq.outbox (next_attempt_at) WHERE next_attempt_at IS NOT NULL;

-- A claim reads a lane through this index: see sql/plain/relay/lanes.sql.  Each INSERT plans its
-- expressions anew, so those are as small as they can be.
--
-- The planner often takes the outbox for empty, and then any index is as good as another.  The
-- unusual form of the condition keeps other statements off this one, and +id keeps claims off the
-- primary key.
CREATE INDEX outbox_by_lane ON acemq.outbox (
    coalesce(ordering_key, nullif(exchange, ''), ' ' || routing_key),
    (CASE WHEN not_before > created_at THEN not_before ELSE '-infinity' END),
    (+id))
WHERE greatest(retired_at, published_at) IS NULL;
COMMENT ON INDEX acemq.outbox_by_lane IS 'the waiting messages of each lane, in order';

-- Other sessions see a sequence's value at once: see sql/plain/outbox/hints.sql.
CREATE SEQUENCE acemq.hint_until;
COMMENT ON SEQUENCE acemq.hint_until IS
    'internal: until when an idle acemq-relay wants a notification, in milliseconds since 1970';
