-- It replaces hint_request, which open producers keep locked.  See sql/script/plain_end.sql.
CREATE SEQUENCE acemq.hint_until;
COMMENT ON SEQUENCE acemq.hint_until IS
    'internal: until when an idle acemq-relay wants a notification, in milliseconds since 1970';

-- pg_dump reads it.  A role may have its privileges for that without holding the set "backup".
carried_grants := carried_grants || ARRAY(
    SELECT format('GRANT SELECT ON acemq.hint_until TO %s',
                  CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM pg_class c, aclexplode(relacl)
    WHERE c.oid IN ('acemq.identity'::regclass, to_regclass('acemq.hint_request'))
      AND c.tableoid || '/' || c.oid = ANY (old_objects)
      AND privilege_type = 'SELECT' AND grantee <> relowner);
