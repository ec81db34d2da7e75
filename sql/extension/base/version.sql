-- The versions of the library and of the SQL objects.

CREATE OR REPLACE FUNCTION acemq.version() RETURNS text
    LANGUAGE c STABLE PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_version';
COMMENT ON FUNCTION acemq.version() IS 'returns the installed version of acemq';
