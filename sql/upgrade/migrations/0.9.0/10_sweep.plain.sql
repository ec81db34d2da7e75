-- Claims find lanes by a sweep: see sql/plain/relay/choose_messages.sql.

DROP INDEX acemq.outbox_by_route;
DROP FUNCTION IF EXISTS acemq._branches, acemq._lanes_behind, acemq._candidates, acemq._candidate,
    acemq._lane_hash, acemq._lane_entry, acemq._scheduled_for, acemq._first_due;

CREATE TYPE acemq._claim AS (
    at          timestamptz,
    relay       text,
    batch       integer,        -- the free room in the relay's window
    holding     bigint[],       -- the messages in that window
    held_lanes  bigint[],       -- the lanes and routes that the relay cannot send now
    held_routes bigint[],
    latest      timestamptz,    -- no back-off can end after this
    ids         int8multirange, -- the ranges of the bookmark
    times       tstzmultirange
);
COMMENT ON TYPE acemq._claim IS 'internal: what the steps of one claim of acemq-relay share';

COMMENT ON TABLE acemq.outbox_head IS 'the oldest due message, and when a relay first saw it there';
