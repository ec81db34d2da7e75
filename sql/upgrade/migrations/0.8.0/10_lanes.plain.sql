-- Claims find and read lanes through these indexes: see sql/plain/relay/lanes.sql.  Each INSERT
-- plans their expressions anew, so those are as small as they can be.
--
-- The planner often takes the outbox for empty, and then any index is as good as another.  The
-- unusual form of the condition keeps other statements off these two, and +id keeps claims off the
-- primary key.
CREATE INDEX outbox_by_lane ON acemq.outbox (
    coalesce(ordering_key, nullif(exchange, ''), ' ' || routing_key),
    (CASE WHEN not_before > created_at THEN not_before ELSE '-infinity' END),
    (+id))
WHERE greatest(retired_at, published_at) IS NULL;
COMMENT ON INDEX acemq.outbox_by_lane IS 'the waiting messages of each lane, in order';

CREATE INDEX outbox_by_route ON acemq.outbox (
    (coalesce(next_attempt_at, not_before) IS NULL),
    hashtext(exchange), hashtext(routing_key), hashtext(ordering_key), id)
WHERE least(retired_at, published_at) IS NULL;
COMMENT ON INDEX acemq.outbox_by_route IS 'the waiting messages by exchange, routing key and key';

-- With room on its page, a lease is a heap-only update and writes to no index.  An outbox that keeps
-- its sent messages may be large, so an upgrade must not double it.
IF NOT EXISTS (SELECT FROM acemq.settings WHERE outbox_retention > '0') THEN
    ALTER TABLE acemq.outbox SET (fillfactor = 50);
END IF;
