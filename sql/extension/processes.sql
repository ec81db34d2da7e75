-- The processes: restart, version, and the first start after CREATE EXTENSION.

CREATE OR REPLACE FUNCTION acemq.worker_restart() RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL RESTRICTED
    AS 'MODULE_PATHNAME', 'acemq_worker_restart';
COMMENT ON FUNCTION acemq.worker_restart() IS
    'restarts the worker of this database, which then sees settings made with ALTER DATABASE. Returns true if a worker was running';

CREATE OR REPLACE FUNCTION acemq.version() RETURNS text
    LANGUAGE c STABLE PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_version';
COMMENT ON FUNCTION acemq.version() IS 'returns the installed version of acemq';

CREATE OR REPLACE FUNCTION acemq._extension_created() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_extension_created';
COMMENT ON FUNCTION acemq._extension_created() IS
    'internal: takes back what default privileges have granted, and has the launcher look at this database when the transaction commits';
