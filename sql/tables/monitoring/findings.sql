-- The results of the functions that doctor() and find_message() are made of.

CREATE TYPE acemq._check AS (name text, ok boolean, detail text, hint text);
COMMENT ON TYPE acemq._check IS 'internal: a row of acemq.doctor()';

CREATE TYPE acemq._finding AS (
    message_id text, state text, at timestamptz, place text, detail text,
    consumer text, ordering_key text, role text, view_name text, row_id bigint);
COMMENT ON TYPE acemq._finding IS 'internal: a row of find_message_rows()';
