-- Closed by default: this revokes what PUBLIC has and what ALTER DEFAULT PRIVILEGES
-- has granted, and tells the launcher.  acemq.grant_access() opens it.
SELECT acemq._extension_created();

-- pg_dump reads the sequences even with --schema-only, and a database's owner must
-- be able to dump its structure.
GRANT USAGE ON SCHEMA acemq TO pg_database_owner;
GRANT SELECT ON SEQUENCE acemq.outbox_id_seq, acemq.dead_letter_id_seq, acemq.state_lastval,
    acemq.consumer_flush, acemq.repair_id_seq TO pg_database_owner;
