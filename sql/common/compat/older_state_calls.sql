-- For a call of 1.3.0's functions that is under way while the upgrade commits.

CREATE OR REPLACE FUNCTION acemq._state_query(source regclass, query text, wanted text)
RETURNS SETOF text[] LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT acemq._state_read(source, query, wanted)
$$;
COMMENT ON FUNCTION acemq._state_query IS 'internal: the former name of _state_read()';

CREATE OR REPLACE FUNCTION acemq._state_send_set(
    exchange text, name text, source regclass, ids text[], version integer, queue text,
    is_forced boolean, may_spare boolean, writer oid = NULL, writes text = NULL) RETURNS bigint
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT max(acemq._state_send_row(t, id, body, spelling, is_forced))
    FROM acemq._state_target_of(exchange, name, source, version, queue) t,
         acemq._state_rows(t, acemq._state_lock_ids(t, ids))
    WHERE spelling IS NOT NULL OR NOT may_spare
       OR NOT acemq._state_spare(t.name, id, t.channel, is_forced)
$$;
COMMENT ON FUNCTION acemq._state_send_set IS 'internal: locks, reads and sends ids for a call of 1.4.0';
