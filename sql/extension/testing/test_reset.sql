-- Emptying acemq's tables between an application's tests.

CREATE OR REPLACE FUNCTION acemq.test_reset() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_test_reset';
COMMENT ON FUNCTION acemq.test_reset() IS
    'deletes messages, dead letters, idempotency keys, claim checks, revisions and saga runs, but keeps definitions';
