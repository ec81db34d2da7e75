-- The types of choose_messages.sql and sweep.sql in sql/plain/relay.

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

-- Each array names lanes by the ids of their messages.  A claim takes from the arrays in turn.
CREATE TYPE acemq._found AS (
    swept   bigint[], -- at the sweep's position
    scouted bigint[], -- at the scout's position
    newest  bigint[],
    long    bigint[], -- one message of each lane that is remembered
    state   jsonb     -- what the next claim needs to go on
);
COMMENT ON TYPE acemq._found IS 'internal: the lanes that a claim of acemq-relay has found';

CREATE TYPE acemq._search AS (immediate acemq._found, scheduled acemq._found, state jsonb);
COMMENT ON TYPE acemq._search IS 'internal: those lanes for both kinds of message';
