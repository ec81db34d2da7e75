-- One checksum of the catalogs replaces the search in the source of functions.

CREATE TABLE acemq.catalog_state (
    only_row    boolean PRIMARY KEY DEFAULT true CHECK (only_row),
    checksum    numeric NOT NULL,
    definitions numeric NOT NULL,
    changed_at  timestamptz NOT NULL,
    changed_in  xid8 NOT NULL
);
COMMENT ON TABLE acemq.catalog_state IS 'internal: the catalogs as acemq-relay last saw them. It fills this table again if it is emptied';
COMMENT ON COLUMN acemq.catalog_state.checksum IS 'of all that a session may have cached';
COMMENT ON COLUMN acemq.catalog_state.definitions IS 'a checksum of the consumers and deploys, whose change forces a check';
COMMENT ON COLUMN acemq.catalog_state.changed_at IS 'when a new checksum was noticed; sessions that began before it are outdated';
COMMENT ON COLUMN acemq.catalog_state.changed_in IS 'the transaction that noticed it';

CREATE SEQUENCE acemq.round_check_due;
COMMENT ON SEQUENCE acemq.round_check_due IS 'internal: when a round of calls may next check the catalogs, in microseconds since 1970';
CREATE SEQUENCE acemq.failure_check_due;
COMMENT ON SEQUENCE acemq.failure_check_due IS 'internal: the same for the check after a failed call';

-- _consume_open and _consume_outdated_at get a second argument, with a default for the program of 0.6.0.
carried_grants := carried_grants || ARRAY(
    SELECT format('GRANT EXECUTE ON FUNCTION acemq.%I TO %s', proname, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM pg_proc, aclexplode(proacl)
    WHERE pronamespace = 'acemq'::regnamespace AND proname IN ('_consume_open', '_consume_outdated_at') AND grantee <> proowner);
DROP FUNCTION IF EXISTS acemq._consume_open, acemq._consume_outdated_at, acemq._read_function, acemq._unquoted, acemq._names_in,
    acemq._users_functions, acemq._watched_names, acemq._watch_functions, acemq._watch_types, acemq._watch_value, acemq._watch_role;

DELETE FROM acemq.watched_function;
DELETE FROM acemq.watched_definition;
COMMENT ON TABLE acemq.watched_function IS 'internal: a placeholder for older dumps';
COMMENT ON TABLE acemq.watched_definition IS 'internal: a placeholder for older dumps';
