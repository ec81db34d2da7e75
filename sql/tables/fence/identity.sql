-- Which server and database these tables belong to, and whether relaying is paused.
--
-- The script adds the row of this database.  A dump carries the row of the database it was taken
-- from, so a restored copy has a foreign row: the worker stays fenced until relay_resume() removes
-- it.  The name sorts before `outbox` because pg_dump restores tables in that order.
--
-- A feature that must act in relay_resume() has its own trigger on DELETE from this table.

CREATE TABLE acemq.identity (
    system_identifier bigint NOT NULL,
    database          oid NOT NULL,
    paused            boolean NOT NULL DEFAULT false,
    CONSTRAINT identity_pkey PRIMARY KEY (system_identifier, database)
);
COMMENT ON TABLE acemq.identity IS
    'the server and database that may relay from here; a foreign row means a restored copy';
COMMENT ON COLUMN acemq.identity.system_identifier IS
    'of the server, as pg_control_system() shows it';
COMMENT ON COLUMN acemq.identity.database IS 'oid of the database';
COMMENT ON COLUMN acemq.identity.paused IS 'relay_pause() was called; relay_resume() ends it';

INSERT INTO acemq.identity (system_identifier, database)
SELECT s.system_identifier, d.oid
FROM pg_catalog.pg_control_system() s, pg_catalog.pg_database d
WHERE d.datname = pg_catalog.current_database();

CREATE FUNCTION acemq._identity_insert() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER identity_insert BEFORE INSERT ON acemq.identity
    FOR EACH ROW EXECUTE FUNCTION acemq._identity_insert();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_insert;

CREATE FUNCTION acemq._identity_truncate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER identity_before_truncate BEFORE TRUNCATE ON acemq.identity
    EXECUTE FUNCTION acemq._identity_truncate();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_before_truncate;
CREATE TRIGGER identity_after_truncate AFTER TRUNCATE ON acemq.identity
    EXECUTE FUNCTION acemq._identity_truncate();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_after_truncate;
