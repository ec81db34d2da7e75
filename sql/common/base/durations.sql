-- Durations, which the C code has in microseconds.

CREATE OR REPLACE FUNCTION acemq._microseconds(duration interval) RETURNS bigint
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT coalesce(extract(epoch FROM duration) * 1000000, 0)::bigint
$$;
COMMENT ON FUNCTION acemq._microseconds IS 'internal: the length of an interval; 0 for null';
