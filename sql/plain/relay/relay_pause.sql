-- Pausing and resuming the relay.  With row_security off, their inserts would count as a restore.

CREATE OR REPLACE FUNCTION acemq.relay_pause() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET row_security = on
AS $$
BEGIN
    INSERT INTO acemq.identity SELECT *, true FROM acemq._own_identity();
END $$;
COMMENT ON FUNCTION acemq.relay_pause() IS
    'stops relaying in this database until relay_resume() is called, even across a restart';

CREATE OR REPLACE FUNCTION acemq.relay_resume() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET row_security = on
AS $$
BEGIN
    PERFORM acemq._close_to_public();
    PERFORM acemq._warn_without_definitions() FROM acemq._fence() WHERE fenced;
    PERFORM acemq._carry_over_schemas();
    PERFORM acemq._disown_heartbeats() FROM acemq._fence() WHERE fenced;
    -- Our own row is updated in place, so that a call that waits for it still finds it.
    DELETE FROM acemq.identity
    WHERE (system_identifier, database, relation) NOT IN (SELECT *, tableoid FROM acemq._own_identity());
    INSERT INTO acemq.identity SELECT *, false FROM acemq._own_identity();
    UPDATE acemq.identity SET paused = false WHERE true;  -- pg-safeupdate demands a WHERE
    -- A schema-only dump lacks these two rows as well.
    PERFORM acemq._settings();
    INSERT INTO acemq.schema_registry_seq SELECT 1, 0
    WHERE NOT EXISTS (TABLE acemq.schema_registry_seq) AND NOT EXISTS (TABLE acemq.schema_registry)
    ON CONFLICT DO NOTHING;
    -- Logical replication copies rows, but not the sequence.
    PERFORM setval('acemq.outbox_id_seq', max(id)) FROM acemq.outbox
    HAVING max(id) > coalesce(pg_sequence_last_value('acemq.outbox_id_seq'), 0);
END $$;
COMMENT ON FUNCTION acemq.relay_resume() IS
    'starts relaying in this database again, or allows a fenced copy to use the broker';
