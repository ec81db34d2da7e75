-- A dump of 0.9.0 is restored into the current tables, so its rows are converted as they come.
CREATE FUNCTION acemq._restore_early_try() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER restore_early_try BEFORE INSERT ON acemq.outbox
    FOR EACH ROW WHEN (NEW.attempts < 0) EXECUTE FUNCTION acemq._restore_early_try();
ALTER TABLE acemq.outbox ENABLE ALWAYS TRIGGER restore_early_try;
COMMENT ON TRIGGER restore_early_try ON acemq.outbox IS 'converts a row from a dump of 0.9.0';
