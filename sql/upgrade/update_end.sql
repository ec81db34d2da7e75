DROP FUNCTION acemq._changes_view;

SELECT acemq._carry_over_schemas(), acemq._convert_rows();

-- Close the new objects, then grant them to the roles that hold their privilege set.
CREATE FUNCTION acemq._extension_updated(old_objects text[], grants text[]) RETURNS void
    LANGUAGE c STRICT
    AS 'MODULE_PATHNAME', 'acemq_finish_update';
SELECT acemq._extension_updated(old_objects, ARRAY(
    SELECT acemq._missing_set_grants(old_objects, current_setting('acemq_update.old_members')::text[],
                                     current_setting('acemq_update.old_acls')::jsonb)
    UNION ALL SELECT acemq._missing_backup_grants(old_objects)
    -- As in install_end.sql.
    UNION ALL VALUES ('GRANT USAGE ON SCHEMA acemq TO pg_database_owner'),
                     ('GRANT SELECT ON ALL SEQUENCES IN SCHEMA acemq TO pg_database_owner')))
FROM CAST(current_setting('acemq_update.old_objects') AS text[]) old_objects;
DROP FUNCTION acemq._extension_updated;
