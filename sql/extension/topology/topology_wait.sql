-- Waiting until the declarations are applied.

CREATE OR REPLACE FUNCTION acemq.topology_wait(timeout interval = '10 s') RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_topology_wait';
COMMENT ON FUNCTION acemq.topology_wait IS
    'waits until the broker has applied all committed declarations, and raises an error if it refuses one';
