-- For an application's own tests.  They raise 55000 in a database that relays.

CREATE OR REPLACE FUNCTION acemq.test_messages() RETURNS SETOF acemq.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'acemq_test_messages';
COMMENT ON FUNCTION acemq.test_messages() IS
    'returns the messages in the outbox, oldest first, as a handler would receive them';
