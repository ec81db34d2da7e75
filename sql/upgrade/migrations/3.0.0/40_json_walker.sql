CREATE TYPE acemq._json_question AS (
    name   text,   -- of a property, or the position of an item
    number integer -- of a node
);
COMMENT ON TYPE acemq._json_question IS 'internal: whether a member of a value fits a node';

CREATE TYPE acemq._json_findings AS (
    verdict        text,  -- the latest: fits, open, or a breach
    applied        jsonb, -- its keys are the nodes that apply in place, if that verdict collects them
    known          jsonb, -- the verdict and "applied" of each node that has been judged
    questions      acemq._json_question[],
    has_open_trial boolean, -- a member may break its node although the value fits
    answers        jsonb  -- the breaches of the members by name and node; null until they are known
);
COMMENT ON TYPE acemq._json_findings IS 'internal: what the walker has found out about one value';

CREATE TYPE acemq._json_visit AS (
    parent       integer,   -- the position on the stack of the visit that has asked
    depth        integer,
    name         text,      -- within the parent's value
    place        text,      -- such as $.lines[3]
    numbers      integer[], -- the nodes that the parent has asked about
    value        jsonb,     -- null while its members are visited
    breaches     jsonb,     -- by node, as far as they are known
    findings     acemq._json_findings,
    first_answer integer    -- where the answers of its members begin
);
COMMENT ON TYPE acemq._json_visit IS 'internal: a value of a payload on the walker''s stack';

COMMENT ON COLUMN acemq.validator_detail.nodes IS
    'the schema as the walker reads it, if it can be compiled, and the release that has compiled it';
