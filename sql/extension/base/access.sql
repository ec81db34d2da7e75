-- Closes a new install to everybody.  The privilege sets are in sql/common/base/access.sql.

CREATE OR REPLACE FUNCTION acemq._extension_created() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_extension_created';
COMMENT ON FUNCTION acemq._extension_created() IS
    'internal: takes back what default privileges have granted, and has the launcher look at this database when the transaction commits';
