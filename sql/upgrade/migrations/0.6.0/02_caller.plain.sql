-- The function _consumer_manage() replaces this table.  A role that could insert into it, or that was granted a public
-- function and could insert through another role, gets the function, even if it holds no whole privilege set.
carried_grants := carried_grants || ARRAY(
    SELECT DISTINCT format('GRANT EXECUTE ON FUNCTION acemq._consumer_manage TO %s', role)
    FROM (SELECT relacl, relowner FROM pg_class WHERE oid = 'acemq._consumer_call'::regclass
          UNION ALL
          SELECT proacl, proowner FROM pg_proc
          WHERE pronamespace = 'acemq'::regnamespace AND starts_with(proname, 'consumer_')
         ) AS objects (acl, owner),
         aclexplode(acl),
         LATERAL (SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END) AS named (role)
    WHERE installed_release = '{0, 5, 0}' AND grantee <> owner
      AND has_table_privilege(grantee, 'acemq._consumer_call', 'INSERT'));

DROP TABLE acemq._consumer_call;
DROP FUNCTION acemq._consumer_call_identify, acemq._consumer_call_run;
