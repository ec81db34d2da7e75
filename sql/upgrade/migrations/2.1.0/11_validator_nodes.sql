-- Not columns of schema_validator, because adding those would wait for all senders, and stop them.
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
    'the rest of each row of schema_validator, unless 2.0.0 has compiled that';
COMMENT ON COLUMN acemq.validator_detail.subject IS 'as in the registry';
COMMENT ON COLUMN acemq.validator_detail.version IS 'as in the registry';
COMMENT ON COLUMN acemq.validator_detail.nodes IS
    'the schema as the walker reads it; empty if it cannot be compiled';
COMMENT ON COLUMN acemq.validator_detail.paths IS 'the path of each node, unless it would be large';
COMMENT ON COLUMN acemq.validator_detail.measured_above IS
    'the paths need to be told the lengths of longer strings; null if they need none';
COMMENT ON COLUMN acemq.validator_detail.oldest_reader IS
    'its messages'' header acemq-oldest-reader; null if no earlier version is known to misread them';
COMMENT ON COLUMN acemq.validator_detail.compared_with IS
    'the ids of the schemas from which oldest_reader was found; null if it has not been looked for';
COMMENT ON COLUMN acemq.schema_validator.path IS
    'proves that a small payload fits; without nodes it alone decides, and null lets all pass';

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

CREATE TYPE acemq._json_task AS (
    number  integer, -- of the node
    value   jsonb,
    place   text,    -- such as $.lines[3]
    keyword text     -- the one that has led here
);
COMMENT ON TYPE acemq._json_task IS 'internal: a value of a payload that must fit a node of its schema';

-- The result of the first has changed, and the name of an argument of the second.
DROP FUNCTION IF EXISTS acemq._json_compile(jsonb);
DROP FUNCTION IF EXISTS acemq._json_expected(text, jsonb, integer);
