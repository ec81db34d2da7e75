-- Whether this database may relay: it must be neither paused nor a copy of another one.

CREATE OR REPLACE FUNCTION acemq._own_identity(OUT system_identifier bigint, OUT database oid)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    system_identifier := (pg_control_system()).system_identifier;
    SELECT d.oid INTO database FROM pg_database d WHERE d.datname = current_database();
END $$;
COMMENT ON FUNCTION acemq._own_identity IS 'internal: the key of this database in acemq.identity';

-- Where the table may have been transferred to another role, use _is_fenced() instead.
CREATE OR REPLACE FUNCTION acemq._fence(OUT fenced boolean, OUT paused boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    own constant record := acemq._own_identity();
BEGIN
    -- Only the plain install has the column `relation`.  The extension notices its own restore.
    SELECT every(is_own) IS NOT TRUE, bool_or(is_own AND i.paused) IS TRUE INTO fenced, paused
    FROM acemq.identity i, LATERAL (
        SELECT i.system_identifier = own.system_identifier AND i.database = own.database
               AND (to_jsonb(i) ->> 'relation' <> i.tableoid::text) IS NOT TRUE) o (is_own);
END $$;
COMMENT ON FUNCTION acemq._fence IS 'internal: whether this database is a copy, and whether relaying is paused';
