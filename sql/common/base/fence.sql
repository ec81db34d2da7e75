-- Whether this database may relay: it must be neither paused nor a copy of another one.

CREATE OR REPLACE FUNCTION acemq._own_identity(OUT system_identifier bigint, OUT database oid) LANGUAGE plpgsql STABLE AS $$
BEGIN
    SELECT s.system_identifier, d.oid INTO system_identifier, database
    FROM pg_control_system() s, pg_database d WHERE d.datname = current_database();
END $$;
COMMENT ON FUNCTION acemq._own_identity IS 'internal: the key of this database in acemq.identity';

-- Where the table may have been transferred to another role, use _is_fenced() instead.
CREATE OR REPLACE FUNCTION acemq._fence(OUT fenced boolean, OUT paused boolean) LANGUAGE plpgsql STABLE AS $$
BEGIN
    SELECT bool_or(own IS NULL) IS NOT FALSE, bool_or(i.paused AND own IS NOT NULL) IS TRUE INTO fenced, paused
    FROM acemq.identity i LEFT JOIN acemq._own_identity() own USING (system_identifier, database);
END $$;
COMMENT ON FUNCTION acemq._fence IS 'internal: whether this database is a copy, and whether relaying is paused';
