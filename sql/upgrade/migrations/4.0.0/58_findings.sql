CREATE TYPE acemq._finding AS (
    message_id text, state text, at timestamptz, place text, detail text,
    consumer text, ordering_key text, role text, view_name text, row_id bigint);
COMMENT ON TYPE acemq._finding IS 'internal: a row of find_message_rows()';

-- They have returned only the first five of those columns.
DROP FUNCTION IF EXISTS acemq._find_in_outbox(text);
DROP FUNCTION IF EXISTS acemq._find_dead_letters(text);
