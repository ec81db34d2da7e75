-- Other sessions see a sequence's value at once, and setting an unlogged one writes no WAL.
CREATE UNLOGGED SEQUENCE acemq.hint_request;
COMMENT ON SEQUENCE acemq.hint_request IS
    'internal: until when an idle acemq-relay wants a notification, in milliseconds since 1970';

CREATE TABLE acemq.consumer_process (
    process   text COLLATE "C",
    role      name,
    seen_at   timestamptz NOT NULL,
    consumers uuid[] NOT NULL,
    CONSTRAINT consumer_process_pkey PRIMARY KEY (process, role)
);
COMMENT ON TABLE acemq.consumer_process IS 'the last sign of life of each acemq-relay process that serves consumers';
COMMENT ON COLUMN acemq.consumer_process.consumers IS 'those whose reports still held at that time';

-- pg_dump reads both.  A role may have its privileges for that through PUBLIC or several other roles,
-- none of which holds the whole set "backup".
carried_grants := carried_grants || ARRAY(
    SELECT format('GRANT SELECT ON acemq.hint_request, acemq.consumer_process TO %s',
                  CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM pg_class c, aclexplode(relacl)
    WHERE c.oid = 'acemq.identity'::regclass AND c.tableoid || '/' || c.oid = ANY (old_objects)
      AND privilege_type = 'SELECT' AND grantee <> relowner);
