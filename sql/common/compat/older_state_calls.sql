-- For a call of 1.3.0's functions that is under way while the upgrade commits.

CREATE OR REPLACE FUNCTION acemq._state_query(source regclass, query text, wanted text)
RETURNS SETOF text[] LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT acemq._state_read(source, query, wanted)
$$;
COMMENT ON FUNCTION acemq._state_query IS 'internal: the former name of _state_read()';
