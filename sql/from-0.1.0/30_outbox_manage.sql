COMMENT ON FUNCTION acemq.grant_access(name, text) IS
    'grants a role a privilege set (producer, consumer, topology, requester, stores, operator, tester, tables, backup, admin); revoke_access() has to come before DROP ROLE';
