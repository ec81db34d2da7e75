-- See sql/plain/relay/sweep.sql.
DROP FUNCTION IF EXISTS acemq._sweep, acemq._free_lanes;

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

COMMENT ON COLUMN acemq.outbox_head.scheduled IS
    'only the key of the one row; it stays because data-only dumps name it';
