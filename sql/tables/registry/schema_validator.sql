-- The compiled JSON schemas, and the types of the functions that check a payload against one.

-- Every sender reads this table, so a migration that altered it would stop them all.  A path of up
-- to 8 kB stays uncompressed, since each message reads it.
CREATE TABLE acemq.schema_validator (
    subject     text COLLATE "C" NOT NULL,
    version     integer NOT NULL,
    fingerprint text COLLATE "C" NOT NULL,
    path        jsonpath,
    CONSTRAINT schema_validator_pkey PRIMARY KEY (subject, version)
) WITH (toast_tuple_target = 8160);
COMMENT ON TABLE acemq.schema_validator IS 'the JSON schemas that messages are checked against';
COMMENT ON COLUMN acemq.schema_validator.subject IS 'as in the registry';
COMMENT ON COLUMN acemq.schema_validator.version IS 'as in the registry';
COMMENT ON COLUMN acemq.schema_validator.fingerprint IS
    'of the definition; the row refuses nothing if this is empty, or once the registry has lost that';
COMMENT ON COLUMN acemq.schema_validator.path IS
    'proves that a small payload fits; without nodes it alone decides, and null lets all pass';

CREATE TABLE acemq.validator_detail (
    subject        text COLLATE "C" NOT NULL,
    version        integer NOT NULL,
    nodes          jsonb NOT NULL,
    paths          jsonpath[],
    measured_above integer,
    oldest_reader  integer,
    compared_with  integer[],
    CONSTRAINT validator_detail_pkey PRIMARY KEY (subject, version)
);
COMMENT ON TABLE acemq.validator_detail IS
    'the rest of each row of schema_validator, unless that has only a path';
COMMENT ON COLUMN acemq.validator_detail.subject IS 'as in the registry';
COMMENT ON COLUMN acemq.validator_detail.version IS 'as in the registry';
COMMENT ON COLUMN acemq.validator_detail.nodes IS
    'the schema as the walker reads it, if it can be compiled, and the release that has compiled it';
COMMENT ON COLUMN acemq.validator_detail.paths IS 'the path of each node, unless it would be large';
COMMENT ON COLUMN acemq.validator_detail.measured_above IS
    'the paths need to be told the lengths of longer strings; null if they need none';
COMMENT ON COLUMN acemq.validator_detail.oldest_reader IS
    'its messages'' header acemq-oldest-reader; null if no earlier version is known to misread them';
COMMENT ON COLUMN acemq.validator_detail.compared_with IS
    'the ids of the schemas from which oldest_reader was found; null if it has not been looked for';

CREATE TYPE acemq._validator AS (
    subject        text COLLATE "C",
    version        integer,
    fingerprint    text COLLATE "C",
    path           jsonpath,
    nodes          jsonb,
    paths          jsonpath[],
    measured_above integer,
    oldest_reader  integer,
    compared_with  integer[]
);
COMMENT ON TYPE acemq._validator IS 'internal: a row of schema_validator with its details';

CREATE TYPE acemq._refusal AS (sqlstate text, message text, hint text, awaits text COLLATE "C");
COMMENT ON TYPE acemq._refusal IS 'internal: the error for a message that the registry refuses';

CREATE TYPE acemq._json_task AS (
    number  integer, -- of the node
    value   jsonb,
    place   text,    -- such as $.lines[3]
    keyword text     -- the one that has led here
);
COMMENT ON TYPE acemq._json_task IS
    'internal: a value of a payload that must fit a node of its schema';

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
