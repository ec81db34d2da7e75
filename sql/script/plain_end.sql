COMMENT ON SCHEMA acemq IS 'acemq: transactional messaging with RabbitMQ';

-- A view, so that a schema-only dump has it and no TRUNCATE loses it.
CREATE OR REPLACE VIEW acemq.installation AS SELECT text '@VERSION@' AS version;
COMMENT ON VIEW acemq.installation IS 'the version of the plain SQL install';

DROP FUNCTION acemq._changes_view;

-- New objects are closed by default: this revokes what PUBLIC has and what ALTER DEFAULT PRIVILEGES has granted.
FOR command IN
    SELECT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, name, grantee)
    FROM acemq._grantable_objects(), LATERAL (
        SELECT grantee::regrole::text FROM aclexplode(acl) WHERE grantee NOT IN (0, owner) UNION SELECT 'PUBLIC') g
    WHERE kind <> 'TYPE' AND key <> ALL (old_objects)
LOOP
    EXECUTE command;
END LOOP;
PERFORM acemq._close_to_public();

-- A role that holds every old member of a privilege set gets the new ones, as in src/admin/access.c.
FOR command IN
    WITH members AS (
        SELECT *, key = ANY (old_objects) AS is_old
        FROM acemq._privilege_sets() JOIN acemq._grantable_objects() USING (member)
        WHERE (privilege = 'EXECUTE') = (kind = 'ROUTINE')),
    holders AS (
        SELECT access, grantee FROM members m, aclexplode(acl)
        WHERE is_old AND starts_with(privilege, privilege_type) AND grantee <> 0
        GROUP BY access, grantee
        HAVING count(DISTINCT (key, privilege)) = (SELECT count(*) FROM members WHERE is_old AND access = m.access)
           AND bool_or(is_marker))
    SELECT format('GRANT %s ON %s %s TO %s', privilege, kind, name, grantee::regrole)
    FROM members JOIN holders USING (access) WHERE NOT is_old AND grantee <> owner
LOOP
    EXECUTE command;
END LOOP;

-- A migration that replaces an object has noted who is to have the new one.
FOREACH command IN ARRAY carried_grants LOOP
    EXECUTE command;
END LOOP;

FOR command IN
    SELECT acemq._missing_program_grants() UNION ALL SELECT acemq._missing_backup_grants(old_objects)
LOOP
    EXECUTE command;
END LOOP;

PERFORM set_config(name, value, true)
FROM unnest('{search_path, check_function_bodies, client_min_messages}'::text[], caller_settings) AS s (name, value);
END
$acemq$;
