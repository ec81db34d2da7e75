-- The names of a published view's queue and consumer, and the way back from a queue to its view.

-- It never changes within a database.  IMMUTABLE lets a trigger's saved plan keep it.
CREATE OR REPLACE FUNCTION acemq._state_queue_suffix() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT format('.%s-%s', to_hex(system_identifier), database) FROM acemq._own_identity()
$$;
COMMENT ON FUNCTION acemq._state_queue_suffix IS 'internal: tells this database from its copies';

-- As in src/state/state_keys.c.
CREATE OR REPLACE FUNCTION acemq._state_queue(key text) RETURNS text LANGUAGE sql IMMUTABLE
    RETURN 'acemq.state.' || key || acemq._state_queue_suffix();
COMMENT ON FUNCTION acemq._state_queue IS 'internal: the queue that a view has in this database alone';

CREATE OR REPLACE VIEW acemq._published_view AS
SELECT v.key, 'state:' || v.key AS consumer, v.exchange, v.name, v.version, v.source, v.tables,
       v.search_path
FROM acemq.state_view v;
COMMENT ON VIEW acemq._published_view IS
    'internal: the definitions of state_define(), with the name of the consumer that each has';

CREATE OR REPLACE FUNCTION acemq._state_view_of(queue text) RETURNS acemq.state_view
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN (SELECT v FROM acemq.state_view v JOIN acemq._published_view p USING (key)
            JOIN acemq.consumer c ON c.name = p.consumer WHERE c.queue = $1 COLLATE "C");
END $$;
COMMENT ON FUNCTION acemq._state_view_of IS 'internal: the definition whose consumer reads a queue';
