-- Each message reads the path, so the other columns leave the row before the path is compressed.
ALTER TABLE acemq.schema_validator
    ADD nodes jsonb, ADD paths jsonpath[], ADD measured_above integer, ALTER path SET STORAGE MAIN;
COMMENT ON COLUMN acemq.schema_validator.path IS
    'proves that a small payload fits; without nodes it alone decides, and null lets all payloads pass';
COMMENT ON COLUMN acemq.schema_validator.nodes IS
    'the schema as the walker reads it; empty if it cannot be compiled, and null in a row of 2.0.0';
COMMENT ON COLUMN acemq.schema_validator.paths IS 'the path of each node, unless it would be large';
COMMENT ON COLUMN acemq.schema_validator.measured_above IS
    'the paths need to be told the lengths of longer strings; null if they need none';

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
