CREATE TYPE acemq._refusal AS (sqlstate text, message text, hint text);
COMMENT ON TYPE acemq._refusal IS 'internal: the error for a message that the registry refuses';

-- These returned an array.
DROP FUNCTION IF EXISTS acemq._schema_verdict(text, integer, jsonb, boolean, boolean);
DROP FUNCTION IF EXISTS acemq._schema_refusal(text, integer, bytea, boolean);
