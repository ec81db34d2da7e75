-- Closed by default: this revokes what PUBLIC has and what ALTER DEFAULT PRIVILEGES has granted.
FOR command IN
    SELECT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, name, grantee)
    FROM acemq._grantable_objects(), LATERAL (
        SELECT grantee::regrole::text FROM aclexplode(acl) WHERE grantee NOT IN (0, owner) UNION SELECT 'PUBLIC') g
    WHERE kind <> 'TYPE'
LOOP
    EXECUTE command;
END LOOP;
PERFORM set_config('search_path', caller_search_path, true), set_config('check_function_bodies', caller_checks_bodies, true);
