-- acemq's functions run the code on its tables with the privileges of acemq's owner.  A role can put
-- code there if it owns a table or has TRIGGER on it.  With REFERENCES, a cascading foreign key fires
-- the triggers of the role's own table.  Such a role may be trusted, so it fails no check.
CREATE OR REPLACE FUNCTION acemq._check_privileges(problem text) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    owner constant regrole := (SELECT proowner FROM pg_proc WHERE oid = 'acemq.doctor'::regproc);
    roles text;
    statements text;
BEGIN
    WITH tables AS (
        SELECT oid, relowner, relacl FROM pg_class
        WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'p', 'v')),
    lists (relowner, acl) AS (
        SELECT relowner, relacl FROM tables
        UNION ALL
        -- A join could read the columns of all the application's tables.
        SELECT relowner, attacl FROM tables t, LATERAL (
            SELECT attacl FROM pg_attribute
            WHERE attrelid = t.oid AND attacl IS NOT NULL AND NOT attisdropped OFFSET 0) columns),
    holders (role, owned) AS (
        SELECT relowner, oid FROM tables
        UNION
        SELECT grantee, NULL FROM lists, aclexplode(acl)
        WHERE privilege_type IN ('TRIGGER', 'REFERENCES') AND grantee <> relowner)
    SELECT string_agg(DISTINCT name, ', '),
           string_agg(CASE WHEN owned IS NOT NULL
                      THEN format('ALTER TABLE %s OWNER TO %s;', owned::regclass, owner)
                      ELSE format('REVOKE TRIGGER, REFERENCES ON ALL TABLES IN SCHEMA acemq FROM %s CASCADE;', name)
                      END, ' ' ORDER BY name, owned::regclass::text)
    INTO roles, statements
    FROM holders, LATERAL (SELECT CASE role WHEN 0 THEN 'PUBLIC' ELSE role::regrole::text END) n (name)
    WHERE role = 0 OR NOT pg_has_role(role, owner, 'USAGE');

    RETURN QUERY SELECT 'privileges', problem IS NULL,
        concat_ws('; ', problem, CASE
            WHEN roles IS NULL THEN 'no other role owns a table, or has TRIGGER or REFERENCES on one'
            ELSE format('these roles can run code as %s: %s. To revoke that, run: %s',
                        owner, roles, statements) END),
        'Run the script of "acemq-relay sql" again.';
END $$;
COMMENT ON FUNCTION acemq._check_privileges IS
    'internal: reports this problem, and names the roles that can act as acemq''s owner';
