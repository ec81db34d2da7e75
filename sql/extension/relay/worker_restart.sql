-- Restarting the worker.

CREATE OR REPLACE FUNCTION acemq.worker_restart() RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL RESTRICTED
    AS 'MODULE_PATHNAME', 'acemq_worker_restart';
COMMENT ON FUNCTION acemq.worker_restart() IS
    'restarts the worker of this database, which then sees settings made with ALTER DATABASE. '
    'Messages that await their confirms are sent again, so it can cause duplicates. '
    'Returns true if a worker was running';
