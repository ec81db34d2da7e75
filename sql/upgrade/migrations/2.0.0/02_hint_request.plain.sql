-- Only dumps need this sequence, which 1.1.0 created unlogged.  Before PostgreSQL 15.19 and 18.6, a
-- recovery that replays the creation of such a sequence can damage it, and then pg_dump fails.  The
-- dump of a damaged database has had to leave it out.
carried_grants := carried_grants || ARRAY(
    SELECT format('GRANT %s ON SEQUENCE acemq.hint_request TO %s %s', privilege_type,
                  CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                  CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
    FROM pg_class c, aclexplode(relacl)
    WHERE c.oid = to_regclass('acemq.hint_request') AND c.tableoid || '/' || c.oid = ANY (old_objects)
      AND grantee <> relowner);
DROP SEQUENCE IF EXISTS acemq.hint_request;
CREATE SEQUENCE acemq.hint_request;
COMMENT ON SEQUENCE acemq.hint_request IS 'internal: a placeholder for older dumps';
