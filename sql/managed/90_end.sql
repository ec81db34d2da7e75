-- A restore with --no-acl recreates the functions with PostgreSQL's default, EXECUTE for PUBLIC.  Only the missing
-- USAGE on the schema protects them then, so they are closed before that is granted.
CREATE FUNCTION acemq._is_open_to_public() RETURNS boolean LANGUAGE sql AS $$
    SELECT has_function_privilege('public', 'acemq._is_open_to_public()', 'EXECUTE')
$$;
COMMENT ON FUNCTION acemq._is_open_to_public IS 'internal: whether the functions have lost their access lists';

CREATE FUNCTION acemq._close_to_public() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF acemq._is_open_to_public() THEN
        REVOKE ALL ON ALL ROUTINES IN SCHEMA acemq FROM PUBLIC;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._close_to_public IS 'internal: revokes what a restore has left to PUBLIC';

ALTER FUNCTION acemq._access_check_call RENAME TO _access_check_arguments;
CREATE FUNCTION acemq._access_check_call(role name, access text, function_name text) RETURNS void LANGUAGE sql AS $$
    SELECT acemq._access_check_arguments(role, access, function_name);
    SELECT acemq._close_to_public();
$$;
COMMENT ON FUNCTION acemq._access_check_call IS 'internal: what grant_access and revoke_access do first';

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
