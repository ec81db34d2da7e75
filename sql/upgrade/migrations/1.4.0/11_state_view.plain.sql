-- pg_dump reads the sequence.  A role may have its privileges for that without the set "backup".
carried_grants := carried_grants || ARRAY(
    SELECT format('GRANT SELECT ON acemq.state_lastval TO %s',
                  CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM pg_class c, aclexplode(relacl)
    WHERE c.oid = 'acemq.identity'::regclass AND c.tableoid || '/' || c.oid = ANY (old_objects)
      AND privilege_type = 'SELECT' AND grantee <> relowner);
